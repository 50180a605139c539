//! Loads the test that the flags name, and applies them to it.

use super::test::{BundledFlags, Purpose, TestFlags};
use crate::{
    cli::{
        copies::default_test,
        settings::{self, apply_claim},
    },
    diagnostic::{Diagnostic, notice},
    installed,
    scenario::{ANY, Environment, NemesisSection, Test, TestFile},
    sim::{self, bugs},
    systems::{BUNDLED, Bundled, declared::Declared},
    trial::swarm,
    version::Build,
};
use hosts::FileSystem;
use nemesis::Capability;
use std::path::Path;

impl TestFlags {
    /// The test that is taken if none is named.
    pub(in crate::cli) fn default_test(&self) -> &str {
        let (registry, hosts, common) = (installed::registry(), &self.system.hosts, &self.common);
        let simulated = self.purpose == Purpose::Simulation;
        // A drawn test varies the settings of the bundled cluster, so it suits no other system.
        let bundled = simulated
            || self
                .system
                .system
                .as_ref()
                .map_or(registry.default_system().is_none(), |name| name == BUNDLED)
                && hosts.bin.is_none()
                && hosts.compose.is_none()
                && hosts.on != Some(Environment::Kubernetes);
        let usual = if simulated || bundled && self.purpose == Purpose::Series { ANY } else { "register" };
        let protocol =
            common.bundled.protocol.or(settings::protocol(&common.cluster.set).filter(|_| bundled));
        let own = registry.default_workload().filter(|_| !simulated);
        common.workload.first().map(String::as_str).or(own).unwrap_or(default_test(protocol, usual))
    }

    /// The test that the flags name, against the system that they name, without the other flags.
    pub(in crate::cli) fn load(&self, any: impl FnOnce() -> Test) -> Result<TestFile, Diagnostic> {
        let (name, workload) = (self.common.test.as_deref(), self.common.workload.first());
        if self.purpose == Purpose::Search && name == Some(ANY) {
            return Err(Diagnostic::plain(
                "the test `any` draws a system's settings; name a system or a test file",
            ));
        }
        let system = self.system.system.as_deref();
        if let (Purpose::Try, Some(system)) = (self.purpose, system) {
            return TestFile::of_system(system, installed::registry());
        }
        let bug = self.common.bundled.bug.as_deref().filter(|_| self.purpose != Purpose::Search);
        let mut test = bugs::file_of(name, bug, self.default_test(), any)?;
        let chosen = !test.scenario.system.is_bundled() || test.chooses_system();
        if let Some(system) = system {
            let system = TestFile::of_system(system, installed::registry())?;
            let whole = name.is_none() && workload.is_none() && bug.is_none() && system.chooses_system();
            test = if whole { system } else { test.against(system)? };
        } else if test.use_default_system() {
            // Nodes that are not started here are not the tester's to break.
            if test.scenario.system.inspect().ports().is_empty() && name.is_none() {
                test.scenario.nemesis = NemesisSection::Named("none".to_owned());
            }
        } else if !chosen && self.system.hosts.bin.as_ref().is_some_and(|bin| !Path::new(bin).is_dir()) {
            test = test.against(TestFile::of_system("maelstrom", installed::registry())?)?;
        }
        if let Some(workload) = workload {
            test.set_workload(workload);
        }
        Ok(test)
    }

    /// The test of a seed with all flags applied, not yet validated.
    pub(in crate::cli) fn configure(&self, seed: u64) -> Result<TestFile, Diagnostic> {
        let (hosts, common) = (&self.system.hosts, &self.common);
        let on = if self.purpose == Purpose::Simulation { Some(Environment::Sim) } else { hosts.on };
        let mut test = self.load(|| swarm::draw(seed, on.unwrap_or_default()))?;
        if self.purpose == Purpose::Simulation {
            simulate_instead(&mut test)?;
        }
        if let Some(file) = &hosts.compose {
            let c = &mut test.scenario.cluster;
            (c.compose, c.services) = (Some(file.clone()), hosts.service.clone());
            test.set("cluster.on", Some(Environment::Docker), |s| &mut s.cluster.on);
            let alike = test.scenario.roles().is_empty();
            test.set("cluster.nodes", Some(hosts.service.len() as u32).filter(|n| alike && *n > 1), |s| {
                &mut s.cluster.nodes
            });
        }
        test.set("cluster.on", on, |s| &mut s.cluster.on);
        test.set("cluster.nodes", common.cluster.nodes, |s| &mut s.cluster.nodes);
        hosts.kubernetes.apply(&mut test)?;
        for (name, value) in &common.option {
            let options = &mut test.scenario.workload.options;
            *options = options.clone().with(name, value.clone());
            test.mark("workload.options");
        }
        apply_bundled(&common.bundled, &mut test)?;
        settings::apply(&common.cluster.set, &mut test)?;
        hosts.bin.iter().try_for_each(|bin| settings::apply_bin(bin, &mut test))?;
        apply_claim(&common.claims, &mut test).map_err(Diagnostic::plain)?;
        let nodes = |per_node: bool| if per_node { test.with_defaults().cluster.nodes } else { 1 };
        let clients = common.clients.map(|clients| clients.count.saturating_mul(nodes(clients.per_node)));
        test.set("system.file-system", self.system.file_system, |s| &mut s.system.file_system);
        test.set("load.clients", clients, |s| &mut s.load.clients);
        test.set("load.rate", self.rate.rate, |s| &mut s.load.rate);
        test.set("load.time-limit", self.faults.time_limit, |s| &mut s.load.time_limit);
        if test.scenario.recover_from.is_some() {
            let of_load = ["clients", "rate", "time-limit"]
                .into_iter()
                .find(|it| test.flag_sets(&format!("load.{it}")));
            let why = match of_load {
                _ if self.purpose == Purpose::Search => {
                    Some("`recover-from` is for `run`: use the test without it".to_owned())
                }
                flag => flag
                    .map(|flag| format!("`--{flag}` has no effect: a test with `recover-from` has no load")),
            };
            why.map_or(Ok(()), |why| Err(Diagnostic::plain(why)))?;
        }
        test.set("workload.keys", common.keys, |s| &mut s.workload.keys);
        test.set("workload.distribution", common.distribution, |s| &mut s.workload.distribution);
        test.set("workload.value-size", common.value_size.map(Some), |s| &mut s.workload.value_size);
        test.set("nemesis", self.faults.nemesis.clone().map(NemesisSection::Named), |s| &mut s.nemesis);
        test.set("online", self.online.then_some(true), |s| &mut s.online);
        let ignored = [&test.scenario.ignore[..], &self.ignore].concat();
        test.set("ignore", (!self.ignore.is_empty()).then_some(ignored), |s| &mut s.ignore);
        test.set("seed", self.seed.seed.map(Some), |s| &mut s.seed);
        self.maelstrom.apply(&mut test)?;
        if self.purpose == Purpose::Run
            && common.test.is_none()
            && common.bundled.bug.is_none()
            && Build::current().is_unoptimised()
        {
            lower_default_rate(&mut test);
        }
        test.scenario.learn_secrets();
        if self.purpose != Purpose::Search {
            note_unused_file_system(&test);
        }
        Ok(test)
    }
}

/// The bundled nodes are this program, and unoptimised they cannot serve the usual rate on a small machine.
fn lower_default_rate(test: &mut TestFile) {
    const RATE: f64 = 100.0;
    let Test { system, cluster, load, .. } = &test.scenario;
    if system.is_bundled() && cluster.on != Environment::Sim && !test.sets("load.rate") && load.rate > RATE {
        test.scenario.load.rate = RATE;
    }
}

/// The key describes the system, whatever the plan is. The flag suggests that a power failure is expected.
fn note_unused_file_system(test: &TestFile) {
    if test.flag_sets("system.file-system")
        && test.scenario.system.file_system() != FileSystem::default()
        && test
            .finish()
            .is_ok_and(|test| test.plan().is_ok_and(|plan| !plan.needs().contains(&Capability::PowerFailure)))
    {
        notice("`--file-system` has no effect on a run without `power-failure` or `torn-write`".to_owned());
    }
}

/// Refuses a system that cannot be simulated, and drops the test's own environment.
fn simulate_instead(test: &mut TestFile) -> Result<(), Diagnostic> {
    if !test.scenario.profile().embedded {
        return Err(Diagnostic::plain(sim::only_bundled(&test.scenario.system.name)));
    }
    if !matches!(test.scenario.cluster.on, Environment::Process | Environment::Sim) {
        let on = test.scenario.cluster.on;
        test.scenario.cluster.forget_kubernetes();
        notice(format!("the test says `on: {on}`, and `tribunal sim` simulates the cluster instead"));
    }
    Ok(())
}

impl BundledFlags {
    /// The first flag that was given.
    pub(super) fn given(&self) -> Option<&'static str> {
        let all = [
            self.protocol.map(|_| "protocol"),
            self.fsync.map(|_| "fsync"),
            self.bug.as_ref().map(|_| "bug"),
            self.learners.map(|_| "learners"),
            self.eventual.given(),
        ];
        all.into_iter().flatten().next()
    }
}

fn apply_bundled(args: &BundledFlags, test: &mut TestFile) -> Result<(), Diagnostic> {
    let system = &test.scenario.system;
    if let (false, Some(flag)) = (system.is_bundled(), args.given()) {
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

/// Reads a test file as `tribunal run FILE` does, with the password that it leaves out.
pub(in crate::cli) fn read_as_run(file: &Path, written_for: &Test) -> Result<Test, Diagnostic> {
    let mut flags = TestFlags::default();
    flags.common.test = Some(file.to_string_lossy().into_owned());
    let mut file = flags.configure(0)?;
    if let Some(original) = written_for.system.get::<Declared>() {
        file.scenario.system.edit(|system: &mut Declared| system.restore_password(original));
    }
    file.finish()
}
