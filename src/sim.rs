//! A test in virtual time: the run loop, workers, nemesis, judges and guards of any other run,
//! against the simulated cluster.
//!
//! ```text
//! RunPlan ─▶ simulate ─▶ Run { history, record, broken } ─▶ judge ─▶ Judged
//! ```
//! A run is a pure function of its plan: the same seed gives the same history, byte for byte. It
//! does not test what surrounds the nodes' core: sockets, files and processes.

pub mod bugs;
pub(crate) mod cluster;
#[cfg(test)]
mod controls;
pub mod shrink;
mod world;

#[doc(hidden)]
pub use crate::campaign::seeds;
#[doc(hidden)]
pub use crate::compat::functions::{carry_out, judge_simulated as judge, refusal, simulate};
use crate::{
    analysis::{
        coverage::{Coverage, Served},
        guards::{Guard, GuardKind},
        judge,
        verdict::{self, Assessment},
    },
    runner::{
        journal::{Book, Kept},
        notes::Notes,
        progress::Progress,
        record::Record,
        run::{self, Trial},
    },
    scenario::plan::RunPlan,
    systems::{Bundled, Fsync, paxos_kv::words::OPERATIONS},
    time,
};
use anyhow::Result;
use checkers::{Budget, Checker, Header, History, Validity, Verdict};
use nemesis::{Capability, Fault, FaultKind, LinkShape, Plan};
use std::sync::Arc;
use tokio::{runtime::Builder, sync::watch};
use world::World;
pub(crate) use world::supports;

/// The path of this function in release `9abe0e2`.
pub mod faults {
    pub use super::unsimulated as refusal;
}

/// The name of the verdict on what must hold inside of the nodes.
pub const INVARIANTS: &str = "invariants";
/// What is wrong with a run in which the tester had trouble: above all that the cluster did not
/// serve again, though everything was healed.
pub const PROGRESS: &str = "progress";

/// What a run leaves behind.
#[derive(Debug)]
pub struct Run {
    /// What clients saw, and the faults.
    pub history: History,
    /// Faults, times and troubles, as of a real run.
    pub record: Record,
    /// Why there was no load, if so.
    pub failed: Option<anyhow::Error>,
    /// Simulated time, in nanoseconds.
    pub simulated_ns: u64,
    /// Messages, ticks, syncs, calls, answers, timers.
    pub events: u64,
    /// Messages and answers of nodes that were told to lie, and did.
    pub lies: u64,
}

/// What came of a run.
#[derive(Debug)]
pub struct Judged {
    /// Of the checkers, and of the nodes' invariants.
    pub verdicts: Vec<Verdict>,
    /// Whether a pass would mean something.
    pub guards: Verdict,
    /// Whether the tester had troubles that no other seed makes up for: the cluster did not
    /// recover.
    pub troubles: Vec<String>,
}

impl Judged {
    /// Of the verdicts and troubles; guards are for all seeds together.
    pub fn validity(&self) -> Validity {
        verdict::validity(self.verdicts.iter().chain([&self.progress()]), |_| false)
    }

    /// The troubles as a verdict of guards.
    pub(crate) fn progress(&self) -> Verdict {
        let troubles: Vec<Guard> =
            self.troubles.iter().map(|why| Guard::new(GuardKind::Trouble, why)).collect();
        Guard::verdict(&troubles)
    }

    /// The checkers that found something.
    pub fn findings(&self) -> Vec<&str> {
        let invalid = self.verdicts.iter().filter(|v| v.validity == Validity::Invalid);
        invalid.map(|v| v.checker.as_str()).collect()
    }

    /// What is worth shrinking, the surest first: a checker that found something, or [`PROGRESS`].
    pub fn wrong(&self) -> Option<&str> {
        let lost = (!self.troubles.is_empty()).then_some(PROGRESS);
        self.findings().first().copied().or(lost)
    }

    /// Whether this is wrong, as [`Judged::wrong`] calls it.
    pub fn shows(&self, wrong: &str) -> bool {
        self.findings().contains(&wrong) || (wrong == PROGRESS && !self.troubles.is_empty())
    }
}

/// Why the system of this name cannot be simulated.
pub(crate) fn only_bundled(name: &str) -> String {
    format!("only the bundled cluster can be simulated; test {name} with `run`")
}

/// Why a test cannot be simulated, if so.
pub(crate) fn unsupported(plan: &RunPlan) -> Option<String> {
    if !plan.scenario.profile().embedded {
        return Some(only_bundled(&plan.scenario.system.name));
    }
    if let Some(custom) = plan.faults.custom().next() {
        return Some(format!(
            "the user-defined fault `{}` cannot be simulated: use `run --on process`",
            custom.fault
        ));
    }
    if let Some(why) = plan.unsupported_trigger(crate::scenario::Environment::Sim) {
        return Some(why);
    }
    let workload = &plan.scenario.workload;
    if let Some(op) = plan.scenario.operations().into_iter().find(|op| !OPERATIONS.contains(op)) {
        return Some(format!(
            "the workload `{}` needs `{op}`, which the simulated cluster does not support; it supports {}",
            workload.name,
            OPERATIONS.join(", ")
        ));
    }
    let (system, faults) = (Bundled::of(&plan.scenario), plan.faults.built_in());
    if system.fsync != Fsync::Group {
        return Some("the disks of a simulated cluster sync as with `fsync: group`".to_owned());
    }
    let protocol = system.protocol;
    let fixed = !protocol.changes_members() || system.groups.is_some();
    if fixed && faults.kinds().contains(&FaultKind::RemoveMember) {
        return Some(format!("under {protocol} the members of a cluster cannot be changed"));
    }
    unsimulated(&faults)
}

/// Why a plan cannot be carried out by a simulator, if so: the fault by its name, and the reason.
pub fn unsimulated(plan: &Plan) -> Option<String> {
    let of_link = |link: &LinkShape| {
        let mut needs = link.needs().into_iter();
        let corrupt = "simulated messages cannot be corrupted: use loss";
        let corrupts = (link.corrupt > 0.0).then(|| corrupt.to_owned());
        needs.find_map(|need| supports(need).err()).or(corrupts)
    };
    let why = |fault: &Fault| match fault.fault {
        FaultKind::DiskFull => Some("simulated disks have no size: use disk-error".to_owned()),
        FaultKind::CpuLimit => supports(Capability::Cpu).err(),
        FaultKind::MemoryLimit => supports(Capability::Memory).err(),
        _ => fault.link.as_ref().and_then(of_link),
    };
    let fault = plan.faults().find_map(|fault| Some((format!("do `{}`", fault.describe()), why(fault)?)));
    let links = || Some(("shape `links` so".to_owned(), of_link(&plan.links)?));
    let (what, why) = fault.or_else(links)?;
    Some(format!("a simulated cluster cannot {what}, which the plan requires: {why}"))
}

/// How a run in virtual time is carried out.
pub struct Means<'a> {
    /// What a person sees of it.
    pub progress: &'a Progress,
    /// Becomes true when the run shall end early.
    pub interrupt: watch::Receiver<bool>,
    /// Whether to stop at the first violation.
    pub fail_fast: bool,
    /// Whether to judge while the run goes on.
    pub online: bool,
    /// The numbers of the arrivals that are really asked, in ascending order; all if there is no
    /// list.
    pub only: Option<Arc<[u64]>>,
}

/// Runs a test; `only` names the arrivals that are really asked, in ascending order.
pub(crate) fn execute(plan: &RunPlan, only: Option<Arc<[u64]>>) -> Run {
    let (progress, interrupt) = (&Progress::none(), watch::channel(false).1);
    execute_with(plan, Means { progress, interrupt, fail_fast: false, online: false, only })
}

/// Runs a test, on this thread.
pub(crate) fn execute_with(plan: &RunPlan, means: Means<'_>) -> Run {
    let (mut run, notes) = execute_with_notes(plan, means);
    run.record.troubles.extend(notes.troubles());
    run
}

/// The same, with the doubts of the run in place of the troubles in its record.
pub(crate) fn execute_with_notes(plan: &RunPlan, means: Means<'_>) -> (Run, Notes) {
    let world = Arc::new(World::new(plan));
    let kept = Kept::default();
    let trial = Trial {
        // The wall clock of a simulated world begins with that of Unix.
        started: "1970-01-01T00:00:00Z".to_owned(),
        interrupt: means.interrupt,
        fail_fast: means.fail_fast,
        online: means.online,
        only: means.only,
        ..Trial::new(plan.clone(), world.clone(), world.clone(), Book::Memory(kept.clone()), judge::SO_FAR)
    };
    let idle = world.clone();
    // Without timers and sockets of its own: what would wait for the machine's time panics.
    let runtime = Builder::new_current_thread().on_thread_park(move || idle.go_on()).build();
    let ended = time::inside(world.clone(), || {
        runtime.map_err(Into::into).and_then(|runtime| runtime.block_on(run::run(&trial, means.progress)))
    });
    let (mut record, failed) = match ended {
        Ok(record) => (record, None),
        Err(error) => (Record::default(), Some(error)),
    };
    let mut inside = Verdict::valid(INVARIANTS);
    if let Some((name, what)) = world.broken() {
        inside = Verdict { validity: Validity::Invalid, reason: Some(format!("{name}: {what}")), ..inside };
    }
    let simulated_ns = time::World::now(&*world);
    let notes = if failed.is_none() { trial.take_notes() } else { Notes::default() };
    let hanging = if failed.is_none() && notes.doubts.is_empty() { world.hanging() } else { 0 };
    if hanging > 0 {
        let why = format!("{hanging} transaction votes are waiting for an outcome, without progress");
        inside = Verdict { validity: Validity::Invalid, reason: Some(why), ..inside };
    }
    record.inside = Some(inside);
    let nodes = plan.nodes.iter().map(|node| node.to_string()).collect();
    let header = Header::new(plan.scenario.name.clone(), plan.seed, trial.started, nodes);
    let events = std::mem::take(&mut *kept.lock());
    let run = Run {
        simulated_ns,
        events: world.events(),
        lies: world.lies_told(),
        history: History::new(header, events),
        record,
        failed,
    };
    (run, notes)
}

/// Judges are bounded by memory alone: by time, the same seed would not always have the same
/// verdict.
pub(crate) fn budget() -> Budget {
    Budget::new(Arc::default(), 512 << 20)
}

/// Judges a run.
///
/// # Errors
/// A history that breaks the rules, which is a mistake of the tester.
pub(crate) fn check(run: &Run, plan: &RunPlan) -> Result<Judged> {
    let operations = run.history.operations()?;
    let mut served = Served::new(&run.record);
    operations.iter().for_each(|operation| served.add(operation));
    let coverage = Coverage::of_run(plan, &run.record, served);
    let check = |checker: &dyn Checker| checker.check(&run.history, &budget());
    let Assessment { verdicts, mut guards, .. } =
        verdict::assess(plan, (&run.record, &Notes::default()), &operations, coverage.as_ref(), &check)?;
    guards.retain(|guard| guard.kind != GuardKind::Trouble);
    let failed = run.failed.iter().map(|error| format!("{error:#}"));
    let troubles = run.record.troubles.iter().cloned().chain(failed).collect();
    Ok(Judged { verdicts, guards: Guard::verdict(&guards), troubles })
}

/// The events of a run as its file has them.
pub fn bytes(history: &History) -> std::io::Result<Vec<u8>> {
    crate::runner::journal::bytes(history)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;
    use crate::systems::Protocol;
    use checkers::Op;
    use clap::ValueEnum;

    #[test]
    fn learners_come_to_hold_what_the_members_have_decided() {
        for protocol in Protocol::value_variants().iter().copied().filter(|p| p.has_learners()) {
            let mut scenario = installed::load("convergence").unwrap();
            scenario.cluster.nodes = 3;
            scenario.system.edit(|system: &mut Bundled| (system.learners, system.protocol) = (2, protocol));
            scenario.load.rate = if protocol.has_leader() { 60.0 } else { 16.0 };
            scenario.load.time_limit = nemesis::Span::ms(8_000);
            let plan = RunPlan::new(&scenario, 1).unwrap();
            let run = execute(&plan, None);
            let judged = check(&run, &plan).unwrap();
            assert_eq!(judged.validity(), Validity::Valid, "{protocol}: {judged:?}");
            let seen = |node: &str| {
                let read = |o: &checkers::Operation| {
                    matches!(o.op, Op::Read { .. }) && o.meta.node.as_deref() == Some(node) && o.ret.is_some()
                };
                run.history.operations().unwrap().iter().filter(|o| read(o)).count()
            };
            assert!(seen("n4") > 100 && seen("n5") > 100, "{protocol}: {} reads at n4", seen("n4"));
        }
    }
}
