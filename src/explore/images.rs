//! The phases `crash-images` and `io-errors`: record the system, and check its recovery from each crash point.
//!
//! ```text
//! record ─▶ control ─▶ next image ─▶ recover, read, write, read ─▶ a new failure ─▶ confirm ─▶ finding
//!    ▲                     └ passes: the start of a recording of recovery ┐
//!    └────────────────────────────────────────────────────────────────────┘
//! ```
//! Each job has its own directory and ports, and checks only what it has recorded there. The jobs share
//! the [`State`]. Reading order: `schedule` and `coverage` (what comes next), `job`, `recording`, `sampler` and
//! `names`, `cluster`, `io_errors` and `injection`, `filing`, `groups` and `evidence`, `report` and `bug_report`.

mod bug_report;
mod cluster;
mod coverage;
mod evidence;
mod filing;
mod groups;
mod injection;
mod io_errors;
mod job;
mod losses;
mod names;
mod recording;
pub(super) mod report;
mod sampler;
mod schedule;
#[cfg(test)]
mod tests;
mod verdict;

use super::{Settings, outages::Outage, summary::Reported};
use crate::{campaign::Runner, lab::Lab, scenario::Test};
pub(crate) use bug_report::BugReport;
pub(crate) use coverage::Model;
use coverage::{Coverage, Stage};
pub(crate) use evidence::ImageEvidence;
use groups::Groups;
use injection::Injections;
pub(crate) use io_errors::{ErrorPlan, ErrorSummary};
use job::Job;
use names::Names;
use nemesis::Span;
use parking_lot::Mutex;
pub(crate) use report::ImageSummary;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::atomic::AtomicUsize,
    time::Duration,
};

/// How often progress is printed.
const PROGRESS: Duration = Duration::from_secs(10);

/// What the jobs have found out.
#[derive(Default)]
pub(super) struct State {
    coverage: Coverage,
    injections: Injections,
    groups: Groups<Reported>,
    recordings: u32,
    identical: u32,
    unconfirmed: u32,
    /// The time that checks have taken, and how many there were, apart from first starts.
    checking: (Duration, u32),
    /// The same for the trials of I/O errors, and the time of the longest recording.
    injecting: (Duration, u32),
    recording: Duration,
    unseen: BTreeSet<String>,
    outside: BTreeSet<PathBuf>,
    /// The files that have changed without a traced call, and for each stage those that recovery needs.
    unexplained: BTreeSet<String>,
    uncovered: BTreeMap<Stage, BTreeSet<String>>,
    /// Whether the load changed its files only through mappings, which have no crash points.
    lacks_load_points: bool,
    warnings: BTreeSet<String>,
    /// Why the last image without a verdict had none.
    last_doubt: Option<String>,
    /// The budget with which a phase that ran out of time would have had a verdict.
    needed_budget: Option<Span>,
    /// The failures that were neither confirmed nor refuted. They stand in the way of a pass.
    suspects: u32,
    pub(super) outages: Vec<Outage>,
    /// Why images prove nothing about this system.
    pub(super) obstacle: Option<String>,
    reported: Duration,
}

/// When the work of a phase ends, since the campaign began.
#[derive(Clone, Copy)]
pub(super) struct Deadlines {
    /// For further occurrences of points that have been checked.
    pub(super) further: Duration,
    pub(super) all: Duration,
}

/// What the phases need of their campaign.
pub(super) struct Phase<'a> {
    pub(super) lab: &'a dyn Lab,
    pub(super) runner: &'a Runner,
    pub(super) settings: &'a Settings,
    pub(super) name: &'a str,
    /// A test without faults for each workload.
    pub(super) tests: Vec<Test>,
    /// Empty if `crash-images` does not run.
    pub(super) models: &'a [Model],
    pub(super) deadlines: Deadlines,
    pub(super) errors: Option<&'a ErrorPlan>,
    /// Those of `io-errors`, if it begins at this time.
    pub(super) error_deadlines: &'a (dyn Fn(Duration) -> Deadlines + Sync),
    /// Whether nodes start so quickly that a short recording should come first.
    pub(super) starts_quickly: bool,
    /// Whether a node that recovers at once from a kill at rest is taken to hold no leases.
    pub(super) may_lack_leases: bool,
    /// Runs the whole baseline of a workload, if only a short one has run.
    pub(super) complete_baseline: &'a (dyn Fn(usize) + Sync),
    pub(super) state: &'a Mutex<State>,
    /// How many findings the campaign has numbered.
    pub(super) found: &'a AtomicUsize,
    pub(super) publish: &'a (dyn Fn() + Sync),
    pub(super) shared: Shared,
}

/// What the jobs share apart from their results.
#[derive(Default)]
pub(super) struct Shared {
    names: Mutex<Names>,
    /// Held while a failure is confirmed, since the next one may be its neighbour.
    confirming: Mutex<()>,
}

impl Phase<'_> {
    /// The work of one job.
    pub(super) fn work(&self, number: usize) {
        let ended = Job::new(self, number).map_err(|error| format!("{error:#}")).and_then(|mut job| {
            if !self.models.is_empty() {
                job.check_images()?;
            }
            self.errors.map_or(Ok(()), |plan| job.inject_errors(plan))
        });
        if let Some(why) = ended.err().filter(|_| !self.runner.is_interrupted()) {
            self.lab.say(&format!("crash images: no verdict ({})", why.lines().next().unwrap_or_default()));
            self.state.lock().obstacle.get_or_insert(why);
        }
    }

    /// Whether no further finding is wanted, or could be trusted.
    fn is_decided(&self) -> bool {
        let state = self.state.lock();
        let has_finding = || !state.findings(self.settings).0.is_empty();
        self.runner.is_interrupted() || state.obstacle.is_some() || self.settings.fail_fast && has_finding()
    }

    fn is_over(&self, deadlines: Deadlines) -> bool {
        self.is_decided() || self.lab.elapsed() >= deadlines.all
    }

    /// Shows the progress, and now and then prints and publishes it.
    pub(super) fn report(&self, is_urgent: bool) {
        let mut state = self.state.lock();
        let (text, now) = (state.progress(), self.lab.elapsed());
        let is_due = is_urgent || now >= state.reported + PROGRESS;
        state.reported = if is_due { now } else { state.reported };
        drop(state);
        self.lab.status(&text);
        if is_due {
            self.lab.mention(&text);
            (self.publish)();
        }
    }

    /// Notes the budget with which the work that is `left` would have been done too, by all jobs. The phase had
    /// until `deadline`.
    fn note_needed_budget(&self, left: Duration, deadline: Duration) {
        let needed = self.lab.elapsed() + left.mul_f64(1.2) / self.settings.image_jobs() as u32;
        let budget = needed.as_secs_f64()
            * self.settings.budget.div_duration_f64(deadline.max(Duration::from_secs(1))).max(1.0);
        let step = if budget < 120.0 { 10 } else { 60 };
        let budget = Span::ms(1000 * (budget as u64 + 1).next_multiple_of(step));
        let mut state = self.state.lock();
        state.needed_budget = state.needed_budget.max(Some(budget).filter(|_| !left.is_zero()));
    }
}

impl State {
    /// The findings that decide the verdict, and the lesser ones.
    pub(super) fn findings(&self, settings: &Settings) -> (Vec<Reported>, Vec<Reported>) {
        let all =
            self.groups.iter().map(|group| evidence::completed(&group.finding, &group.points, group.images));
        all.partition(|finding| {
            settings.fail_on_first_start || !finding.image.as_ref().is_some_and(ImageEvidence::is_lesser)
        })
    }
}
