//! All commands of a declared system: where they are, and how those that run beside the tester are made.

use super::{
    Commands, Declared, Request, Template,
    init::{Init, Step},
    probe::Probe,
    template,
};
use minijinja::Value;
use std::process::Command;

impl Declared {
    /// A command that runs on the tester's machine.
    pub(super) fn local_command(&self, words: &[Template], scope: &Value) -> Result<Command, String> {
        let words = template::command(words, scope)?;
        let (program, arguments) = words.split_first().ok_or("the command is empty")?;
        let mut command = Command::new(program);
        command.args(arguments).envs(self.path_variable());
        Ok(command)
    }

    /// The probes of this view, by name.
    pub(super) fn probes(&self) -> impl Iterator<Item = (&'static str, &Probe)> {
        let all = [
            ("ready", &self.ready),
            ("leader", &self.leader),
            ("promote", &self.promote),
            ("agreement", &self.agreement),
        ];
        let settled =
            self.settled.probes.iter().filter(|_| !self.is_backend()).map(|probe| ("settled", probe));
        all.into_iter().filter_map(|(name, probe)| Some((name, probe.as_ref()?))).chain(settled)
    }

    /// Whether any role has a probe that is a request, or `init` has one.
    pub(super) fn has_request_probe(&self) -> bool {
        !self.init_requests().is_empty()
            || self.parts().iter().any(|part| part.probes().any(|(_, probe)| probe.request().is_some()))
    }

    /// The templates that start a node of this view.
    pub(super) fn start_templates(&self) -> impl Iterator<Item = &Template> {
        let commands = self.start.all().into_iter().chain(self.before.all()).flatten();
        commands.chain(self.embedded.iter().flatten()).chain(self.env.values()).chain(self.files.values())
    }

    /// Whether a node is told of another one, when it starts or by `init`.
    pub(super) fn names_other_nodes(&self) -> bool {
        let requests = self.init_requests().into_iter().flat_map(|request| request.before());
        let mut all =
            self.start_templates().chain(self.init_commands().into_iter().flatten()).chain(requests);
        all.any(|template| ["peers", "nodes", "roles"].iter().any(|name| template.wants(name)))
    }

    pub(super) fn init_commands(&self) -> Vec<&[Template]> {
        match &self.init {
            Some(Init::Run(commands)) => commands.all(),
            Some(Init::Steps(steps)) => steps
                .iter()
                .filter_map(|it| if let Step::Command(words) = it { Some(&words[..]) } else { None })
                .collect(),
            Some(Init::Client) | None => vec![],
        }
    }

    pub(super) fn init_requests(&self) -> Vec<&Request> {
        let Some(Init::Steps(steps)) = &self.init else { return vec![] };
        steps
            .iter()
            .filter_map(|it| if let Step::Request(request) = it { Some(&**request) } else { None })
            .collect()
    }

    /// Every template outside the requests of operations, in all roles.
    pub(super) fn command_templates(&self) -> Vec<Template> {
        let mut all: Vec<Template> = self.init_commands().concat();
        all.extend(self.faults.values().flat_map(|fault| fault.templates()).chain(&self.client).cloned());
        for part in self.parts() {
            all.extend(part.start_templates().chain(&part.version).cloned());
            for (_, probe) in part.probes() {
                all.extend(
                    probe
                        .command()
                        .into_iter()
                        .flat_map(|run| run.run.iter().chain(run.expressions()))
                        .cloned(),
                );
                all.extend(
                    probe
                        .request()
                        .into_iter()
                        .flat_map(|r| r.before().into_iter().chain(r.after()))
                        .cloned(),
                );
            }
        }
        all
    }

    /// The words of the commands that nodes run.
    pub(super) fn node_words_mut(&mut self) -> impl Iterator<Item = &mut Template> {
        let of_roles =
            self.roles.0.iter_mut().map(|(_, it)| (&mut it.start, &mut it.before, &mut it.embedded));
        of_roles.chain([(&mut self.start, &mut self.before, &mut self.embedded)]).flat_map(
            |(start, before, embedded)| {
                [start, before].into_iter().flat_map(Commands::words_mut).chain(embedded.iter_mut().flatten())
            },
        )
    }

    /// The words of the commands that run on the tester's machine.
    pub(super) fn local_words_mut(&mut self) -> Vec<&mut Template> {
        let mut probes = vec![&mut self.ready, &mut self.leader, &mut self.promote, &mut self.agreement];
        let mut all: Vec<&mut Template> = self.client.iter_mut().chain(&mut self.version).collect();
        for (_, role) in &mut self.roles.0 {
            probes.extend([&mut role.ready, &mut role.leader, &mut role.promote, &mut role.agreement]);
            all.extend(&mut role.version);
        }
        for probe in probes.into_iter().flatten().chain(&mut self.settled.probes) {
            if let Probe::Run(run) = probe {
                all.extend(&mut run.run);
            }
        }
        match &mut self.init {
            Some(Init::Run(commands)) => all.extend(commands.words_mut()),
            Some(Init::Steps(steps)) => {
                for step in steps {
                    if let Step::Command(words) = step {
                        all.extend(words);
                    }
                }
            }
            Some(Init::Client) | None => {}
        }
        for fault in self.faults.values_mut() {
            all.extend(fault.inject.iter_mut().chain(&mut fault.undo).chain(&mut fault.seen));
        }
        all
    }
}
