//! Applies the flags of `tribunal run` to its test.

use super::Args;
use crate::{
    cli::{
        copies::default_test,
        settings::{self, apply_claim},
    },
    diagnostic::{Diagnostic, notice},
    installed,
    scenario::{ANY, Environment, NemesisSection, Test, TestFile, claims, legacy::STAND_INS},
    sim::bugs,
    systems::{BUNDLED, Bundled},
    trial::swarm,
};
use std::{path::Path, str::FromStr};

/// A number of clients: `10`, or `2n` for two per node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clients {
    count: u32,
    per_node: bool,
}

impl FromStr for Clients {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let count = text.strip_suffix('n').unwrap_or(text).parse();
        let count = count.map_err(|_| "write a number such as 10, or 2n for two clients per node")?;
        Ok(Clients { count, per_node: text.ends_with('n') })
    }
}

/// The test that is taken if none is named.
pub(super) fn default(args: &Args) -> &str {
    let registry = installed::registry();
    // A drawn test varies the settings of the bundled cluster, so it suits no other system.
    let bundled =
        args.system.as_ref().map_or(registry.default_system().is_none(), |system| system == BUNDLED)
            && args.settings.bin.is_none()
            && args.compose.is_none()
            && args.on != Some(Environment::Kubernetes);
    let usual = if bundled && (args.repeat > 1 || args.seeds.is_some()) { ANY } else { "register" };
    let protocol = args.protocol.or(settings::protocol(&args.settings.set).filter(|_| bundled));
    args.workload.as_deref().or(registry.default_workload()).unwrap_or(default_test(protocol, usual))
}

/// The test that the arguments name, against the system that they name.
pub(super) fn load(args: &Args, any: impl FnOnce() -> Test) -> Result<TestFile, Diagnostic> {
    let mut test = bugs::file_of(args.test.as_deref(), args.bug.as_deref(), default(args), any)?;
    let chosen = !test.scenario.system.is_bundled() || test.chooses_system();
    if let Some(system) = &args.system {
        let system = TestFile::of_system(system, installed::registry())?;
        let whole =
            args.test.is_none() && args.workload.is_none() && args.bug.is_none() && system.chooses_system();
        test = if whole { system } else { test.against(system)? };
    } else if test.use_default_system() {
        // Nodes that are not started here are not the tester's to break.
        if test.scenario.system.inspect().ports().is_empty() && args.test.is_none() {
            test.scenario.nemesis = NemesisSection::Named("none".to_owned());
        }
    } else if !chosen && args.settings.bin.as_ref().is_some_and(|bin| !Path::new(bin).is_dir()) {
        test = test.against(TestFile::of_system("maelstrom", installed::registry())?)?;
    }
    if let Some(workload) = &args.workload {
        test.set_workload(workload);
    }
    Ok(test)
}

/// The test of a seed with the flags laid over it, not yet validated.
pub(super) fn configure(args: &Args, seed: u64) -> Result<TestFile, Diagnostic> {
    let mut test = load(args, || swarm::draw(seed, args.on.unwrap_or_default().into()))?;
    if let Some(file) = &args.compose {
        let c = &mut test.scenario.cluster;
        (c.compose, c.services) = (Some(file.clone()), args.service.clone());
        test.set("cluster.on", Some(Environment::Docker), |s| &mut s.cluster.on);
        let alike = test.scenario.roles().is_empty();
        test.set("cluster.nodes", Some(args.service.len() as u32).filter(|n| alike && *n > 1), |s| {
            &mut s.cluster.nodes
        });
    }
    test.set("cluster.on", args.on, |s| &mut s.cluster.on);
    test.set("cluster.nodes", args.nodes, |s| &mut s.cluster.nodes);
    args.kubernetes.apply(&mut test)?;
    for (name, value) in &args.option {
        let options = &mut test.scenario.workload.options;
        *options = options.clone().with(name, value.clone());
    }
    apply_bundled(args, &mut test)?;
    args.settings.apply(&mut test)?;
    apply_claim(&args.claims, &mut test.scenario).map_err(Diagnostic::plain)?;
    let nodes = |per_node: bool| if per_node { test.with_defaults().cluster.nodes } else { 1 };
    let clients = args.clients.map(|clients| clients.count.saturating_mul(nodes(clients.per_node)));
    test.set("load.clients", clients, |s| &mut s.load.clients);
    test.set("load.rate", args.rate, |s| &mut s.load.rate);
    test.set("load.time-limit", args.time_limit, |s| &mut s.load.time_limit);
    args.shape.apply(&mut test);
    test.set("nemesis", args.nemesis.clone().map(NemesisSection::Named), |s| &mut s.nemesis);
    test.set("online", args.online.then_some(true), |s| &mut s.online);
    test.set("seed", args.seed.map(Some), |s| &mut s.seed);
    args.maelstrom.apply(&mut test)?;
    Ok(test)
}

/// The test of a seed with the flags laid over it.
pub(in crate::cli) fn resolve(args: &Args, seed: u64) -> Result<Test, Diagnostic> {
    let test = configure(args, seed)?;
    let scenario = test.finish()?;
    if args.stand_ins {
        notice(format!("`--stand-ins`: {STAND_INS}"));
    }
    if (args.fail_fast || scenario.fail_fast && test.user_sets("fail-fast"))
        && !claims::is_checked_online(&scenario)
    {
        notice(format!(
            "`fail-fast` cannot end this run of `{}` early: only linearizability is checked during a run",
            scenario.workload.name
        ));
    }
    Ok(scenario)
}

fn apply_bundled(args: &Args, test: &mut TestFile) -> Result<(), Diagnostic> {
    let given = [
        args.protocol.map(|_| "protocol"),
        args.fsync.map(|_| "fsync"),
        args.bug.as_ref().map(|_| "bug"),
        args.learners.map(|_| "learners"),
        args.eventual.given().into_iter().find_map(|(name, value)| value.and(Some(name))),
    ];
    let system = &test.scenario.system;
    if let (false, Some(flag)) = (system.is_bundled(), given.into_iter().flatten().next()) {
        return Err(Diagnostic::plain(format!(
            "`--{flag}` is for the bundled cluster, and this is {}",
            system.name
        )));
    }
    test.set_in("system.protocol", args.protocol, |s: &mut Bundled| &mut s.protocol);
    test.set_in("system.fsync", args.fsync, |s: &mut Bundled| &mut s.fsync);
    test.set_in("system.bug", args.bug.clone().map(Some), |s: &mut Bundled| &mut s.bug);
    test.set_in("system.learners", args.learners, |s: &mut Bundled| &mut s.learners);
    args.eventual.lay_over(test);
    Ok(())
}
