//! The one run loop: set up, wait until ready, load and faults, heal, final reads, tear down.
//! Judging comes after, in [`judge`](crate::analysis::judge).
//!
//! ```text
//! set_up ─ load ─┬─ workers ── journal ─┐                     ┌▶ history.jsonl
//!                ├─ nemesis ── receipts ┼─ healing ─ closing ─┤
//!                └─ leader watch        ┘                     └▶ Record
//! ```
//! Every phase is bounded, and every way out of it tears the cluster down.

mod agreement;
mod closing;
mod earlier_data;
mod exits;
mod faults;
mod from_image;
mod healing;
pub(crate) mod keys;
mod load;
pub(crate) mod preload;
mod readiness;
mod recorded_actions;
mod recovery;
mod refusal;
pub(crate) mod script;
mod server_error;
mod set_up;
mod settling;
mod start;
pub(crate) mod warm_up;
mod watchers;

use crate::{
    adapter::{Adapter, guarded::caught, hooks::RunHooks},
    operations::rehearsal::Rehearsal,
    runner::{
        clock::Clock,
        crashes::ExitWatch,
        doubt::{Cause, Doubt},
        excuses::Excuses,
        explanations::HarmlessLines,
        image::ImageRun,
        journal::{Book, Journal},
        key_layout::KeyLayout,
        notes::Notes,
        options::RunOptions,
        progress::Progress,
        record::Record,
        responses::{self, Responses},
        worker::{self, Arrivals, Shared, declared::Sender},
    },
    scenario::plan::{RunPlan, stream},
    warning::Warning,
};
use anyhow::{Result, anyhow};
pub(crate) use faults::nemesis;
use hosts::TestedCluster;
use parking_lot::Mutex;
use rand::RngExt;
pub(crate) use readiness::all_ready;
use refusal::refuse_the_impossible;
pub(crate) use refusal::refuse_unsupported_operations;
pub(crate) use start::start;
use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicU64},
};
use tokio::sync::watch;
pub(crate) use watchers::interrupted;

/// A cluster that does not serve, though nothing has been done to it yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoProgress(pub String);

/// Who starts a run's cluster, and who tears it down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tenancy {
    /// The run does both.
    Sole,
    /// The run starts it, and leaves it to the caller.
    First,
    /// It has served an earlier run, and is left to the caller.
    Later,
}

/// What a run takes over from the earlier runs on its cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Earlier {
    pub(crate) runs: u32,
    /// How long the nodes took to start.
    pub(crate) set_up_ns: u64,
    pub(crate) harmless_lines: HarmlessLines,
    /// When the last fault was healed, by [`crate::time::now`].
    pub(crate) healed_at: Option<u64>,
    /// See [`Notes::samples`].
    pub(crate) samples: Vec<(checkers::Op, checkers::Ret)>,
    /// How many of those are from the first run.
    pub(crate) oldest_samples: usize,
    pub(crate) preload_sample: Option<Arc<preload::sample::Sample>>,
    /// The keys of the first run.
    pub(crate) first_keys: KeyLayout,
}

impl Earlier {
    /// A cluster is ended after so many runs.
    pub(crate) const MOST_RUNS: u32 = 1_000;
}

/// How a run checks its own history before it has ended.
#[derive(Clone, Copy)]
pub(crate) struct InterimChecks {
    /// Whether the replicas have converged.
    pub(crate) convergence: fn(&RunPlan, &Book) -> Option<checkers::Validity>,
    /// Whether it lacks an effect that may still come.
    pub(crate) lacks_effects: fn(&RunPlan, &Book) -> worker::Lacks,
}

/// What a run needs from outside.
pub(crate) struct Trial {
    /// What is to be done.
    pub(crate) plan: RunPlan,
    /// How to speak to the system.
    pub(crate) adapter: Arc<dyn Adapter>,
    /// What else the system observes and contributes.
    pub(crate) hooks: Arc<dyn RunHooks>,
    pub(crate) checks: InterimChecks,
    pub(crate) options: RunOptions,
    /// Receives the nodes' file system calls, if the plan has a trigger for those.
    pub(crate) tripwire: Option<Arc<nemesis::Tripwire>>,
    /// The crash image that the nodes start from, in place of the usual phases.
    pub(crate) image: Option<ImageRun>,
    /// Whether the cluster outlives the run.
    pub(crate) tenancy: Tenancy,
    pub(crate) earlier: Earlier,
    /// The system.
    pub(crate) defendant: Arc<dyn TestedCluster>,
    /// Where the history is kept.
    pub(crate) book: Book,
    /// The files that grow with the run beside it: the nodes' logs.
    pub(crate) logs: Vec<PathBuf>,
    /// When it began, for the history's header (RFC 3339).
    pub(crate) started: String,
    /// Becomes true when the run shall end early.
    pub(crate) interrupt: watch::Receiver<bool>,
    /// Whether to stop at the first violation.
    pub(crate) fail_fast: bool,
    /// Whether to judge while the run goes on.
    pub(crate) online: bool,
    /// The numbers of the arrivals that are really asked, in ascending order; all if there is no
    /// list.
    pub(crate) only: Option<Arc<[u64]>>,
    /// Filled during the run.
    pub(crate) notes: Arc<Mutex<Notes>>,
    /// The keys that other runs must leave alone.
    pub(crate) claims: Arc<Mutex<Vec<keys::Claim>>>,
}

impl Trial {
    /// A run on a cluster of its own, which has no logs and is never interrupted.
    pub(crate) fn new(
        plan: RunPlan,
        adapter: Arc<dyn Adapter>,
        defendant: Arc<dyn TestedCluster>,
        book: Book,
        checks: InterimChecks,
    ) -> Trial {
        Trial {
            plan,
            adapter,
            hooks: Arc::new(()),
            checks,
            options: RunOptions::default(),
            tripwire: None,
            image: None,
            tenancy: Tenancy::Sole,
            earlier: Earlier::default(),
            defendant,
            book,
            logs: vec![],
            started: String::new(),
            interrupt: watch::channel(false).1,
            fail_fast: false,
            online: false,
            only: None,
            notes: Arc::default(),
            claims: Arc::default(),
        }
    }

    pub(crate) fn doubt(&self, doubt: Doubt) {
        self.notes.lock().doubts.push(doubt);
    }

    pub(crate) fn warn(&self, warning: Warning) {
        self.notes.lock().warnings.push(warning);
    }

    /// The steps by the numbers in their receipts. Those that the run has added are known once the load has ended.
    pub(super) fn steps(&self) -> Vec<nemesis::Step<nemesis::AnyFault>> {
        let notes = self.notes.lock();
        let steps = notes.adapted.as_ref().map_or(&self.plan.schedule.steps, |adapted| &adapted.steps);
        steps.iter().chain(&notes.retries).cloned().collect()
    }

    pub(super) fn excuses(&self) -> Excuses {
        Excuses::new(&self.plan.scenario, &self.steps()).with_returns(&self.notes.lock().returns)
    }

    /// The notes so far, without secrets.
    pub(crate) fn take_notes(&self) -> Notes {
        let mut notes = std::mem::take(&mut *self.notes.lock());
        notes.doubts = notes.doubts.into_iter().map(Doubt::without_secrets).collect();
        notes.raised_errors = notes.raised_errors.map(|why| hosts::secrets::mask_message(&why).into_owned());
        for Warning { message, .. } in &mut notes.warnings {
            *message = hosts::secrets::mask_message(message).into_owned();
        }
        notes
    }
}

/// Runs a trial up to the teardown. Once the load has begun there is something to judge: then
/// whatever ends the run early is a doubt in the trial's notes.
///
/// # Errors
/// If the trial ended before the load began. The cluster is torn down all the same.
pub(crate) async fn run(trial: &Trial, progress: &Progress) -> Result<Record> {
    let (mut record, mut exit_watch) = (Record::default(), None);
    let ended = match (refuse_the_impossible(trial), &trial.image) {
        (Ok(()), None) => caught(phases(trial, progress, &mut record, &mut exit_watch)).await,
        (Ok(()), Some(image)) => caught(from_image::phases(trial, image, progress, &mut record)).await,
        (Err(refused), _) => Ok(Err(refused)),
    };
    // Before the last look for exits, so that the logs have no last words of an exit that this run does not know.
    let broken = if trial.tenancy == Tenancy::Sole { vec![] } else { trial.defendant.collect().await };
    // Before the teardown, which may end a node that others depend on.
    trial.defendant.deaths().await;
    let classified =
        exit_watch.as_ref().map(|watch| exits::classify(trial, watch, &mut record)).unwrap_or_default();
    // The images of a recording must not show the clean-up.
    if trial.tenancy == Tenancy::Sole && trial.image.is_none() {
        let left = trial.hooks.clean_up(trial.defendant.members()).await;
        left.iter().filter(|_| !matches!(ended, Ok(Ok(())))).for_each(|left| errln!("warning: {left}"));
        left.into_iter().for_each(|left| trial.warn(Warning::information(left)));
    }
    let left = if trial.tenancy == Tenancy::Sole { trial.defendant.tear_down().await } else { broken };
    if let Some(why) = trial.hooks.mistake().await {
        return Err(crate::exit::Refused([why].into_iter().chain(left).collect::<Vec<_>>().join("\n")).into());
    }
    let ended = ended.unwrap_or_else(|panic| Err(anyhow!("the tester panicked: {panic}")));
    if let Err(mut error) = ended {
        let has_finding = !record.crashes.is_empty() || !trial.notes.lock().corruption.is_empty();
        // A reused cluster is refused if its keys cannot be read, for example since a node has crashed.
        let may_be_its_effect = error.is::<NoProgress>() || trial.tenancy == Tenancy::Later;
        if record.load_start_ns == 0 && !(has_finding && may_be_its_effect) {
            if let Some(NoProgress(why)) = error.downcast_mut() {
                // A node that exited during warm-up explains why nothing succeeded.
                let mut deaths = trial.defendant.deaths().await;
                deaths.retain(|death| !why.contains(death));
                why.extend(deaths.iter().map(|death| format!("\n{death}")));
            }
            return Err(error);
        }
        record.load_end_ns = record.load_end_ns.max(record.load_start_ns);
        let cause = if error.is::<NoProgress>() { Cause::System } else { Cause::Tester };
        trial.doubt(Doubt::new(cause, format!("the run ended early: {error:#}")));
    }
    trial.notes.lock().partial_reads = trial.hooks.partial_reads();
    trial.hooks.doubts().into_iter().for_each(|why| trial.doubt(Doubt::new(Cause::System, why)));
    let may_be_cut = |during: &_| exit_watch.as_ref().is_none_or(|watch| watch.was_disturbed(during));
    let uninterpretable = trial.notes.lock().uninterpretable.doubt(may_be_cut);
    uninterpretable.into_iter().for_each(|doubt| trial.doubt(doubt));
    let damage = trial.notes.lock().damaged_old_data.take();
    damage.into_iter().for_each(|why| trial.doubt(Doubt::new(Cause::System, why)));
    exits::note_doubts(trial, &classified, &mut record).await;
    trial.defendant.warnings().into_iter().for_each(|it| trial.warn(Warning::less_coverage(it)));
    left.into_iter().for_each(|left| trial.doubt(Doubt::new(Cause::Machine, left)));
    if trial.tenancy != Tenancy::Sole {
        trial.defendant.forget_run(classified.count);
    }
    Ok(record)
}

async fn phases(
    trial: &Trial,
    progress: &Progress,
    record: &mut Record,
    exit_watch: &mut Option<Arc<ExitWatch>>,
) -> Result<()> {
    let Some((run, connections)) = set_up::prepare(trial, progress, record, exit_watch).await? else {
        return Ok(());
    };
    let load = load::apply(&run, connections, record).await?;
    keys::exhaustion(trial, &run.shared).into_iter().for_each(|it| trial.warn(Warning::information(it)));
    healing::heal(&run, &load, record).await;
    closing::close(run, load, record).await;
    Ok(())
}

/// The nodes that clients talk to, and then the learners.
fn replicas(trial: &Trial) -> Vec<hosts::Node> {
    let members = trial.defendant.members();
    let positions = trial.plan.scenario.client_nodes().into_iter().chain(trial.plan.voters..members.len());
    positions.map(|at| members[at].clone()).collect()
}

pub(crate) fn shared(trial: &Trial, journal: &Journal, clock: Clock) -> Shared {
    let load = &trial.plan.scenario.load;
    let seed = trial.plan.seed;
    let system = trial.plan.scenario.system.definition();
    let arrivals = Arrivals::new(
        trial.plan.scenario.generator(),
        (stream(seed, "operations"), stream(seed, "arrivals")),
        (load.pace, load.rate),
        load.max_wait.ns(),
        trial.only.clone(),
    );
    let client_programs = trial.plan.scenario.profile().client_programs;
    let start_up = if client_programs { trial.plan.scenario.bounds.set_up } else { load.op_timeout };
    let (declared, is_mapped) = (trial.plan.scenario.own_operations(), trial.hooks.mapping().is_some());
    Shared {
        sender: declared.map(|declared| Sender::new(declared.clone(), trial.adapter.clone(), is_mapped)),
        rehearsal: declared
            .filter(|_| is_mapped)
            .map(|all| Rehearsal::new(all.clone(), trial.plan.scenario.is_eventual())),
        refuses_by_design: trial
            .adapter
            .refuses_by_design()
            .or(trial.plan.scenario.expected_refusals())
            .map(str::to_owned),
        adapter: trial.adapter.clone(),
        members: replicas(trial).into(),
        voters: trial.plan.scenario.client_nodes().len(),
        clock,
        journal: journal.clone(),
        op_timeout: load.op_timeout.0,
        attempt_timeout: load.attempt(),
        sessions: load.sessions,
        retries: load.retries,
        // Must differ between runs against a cluster that lives on; a plan's seed would not.
        run: u64::from(rand::rng().random::<u32>()),
        workload: trial.plan.scenario.workload_for_clients(),
        next_process: AtomicU64::new(0),
        arrivals,
        clients: trial.plan.clients.len(),
        client_programs,
        responses: match &trial.book {
            Book::File(history) => {
                Some(Responses::new(history.with_file_name(responses::FILE), trial.defendant.members()))
            }
            Book::Memory(_) => None,
        },
        // The rows of `predicate` are numbered within the lifetime of a key, so that cannot be used again.
        watches_keys: !trial.plan.schedule.steps.is_empty()
            && (declared.is_some() || trial.plan.scenario.has_built_in_workload())
            && !trial.plan.scenario.workload().checkers().contains(&checkers::transactions::predicate::NAME),
        deduplicates: system.deduplicates(),
        value_size: trial.plan.scenario.workload.value_size,
        connect_timeout: start_up.max(load.op_timeout).0,
        spare: Mutex::default(),
        declared_reads: declared
            .map(|all| all.rules().iter().map(|rule| rule.name).filter(|name| all.is_read(name)).collect())
            .unwrap_or_default(),
        service: Mutex::default(),
        errors: Mutex::default(),
        notes: trial.notes.clone(),
        catch_up: Mutex::default(),
        lateness: worker::Lateness::default(),
    }
}
