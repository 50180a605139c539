//! The phases `crash-images` and `io-errors`: record the system, and check its recovery from each crash point.
//!
//! ```text
//! record ─▶ control ─▶ next image ─▶ recover, read, write, read ─▶ a new failure ─▶ confirm ─▶ finding
//!    ▲                     └ passes: the start of a recording of recovery ┐
//!    └────────────────────────────────────────────────────────────────────┘
//! ```
//! Each job has its own directory and ports, and checks only what it has recorded there. The jobs share
//! the [`State`]. Reading order: `job` and `io_errors` (the two phases), `cluster`, `lab` and `sampler` (one
//! execution), `control`, `filing`, `fewer_faults`, `evidence` and `live` (what becomes of a failure).

mod cluster;
mod control;
mod evidence;
mod fewer_faults;
mod filing;
mod io_errors;
mod job;
pub(in crate::explore) mod lab;
mod live;
mod sampler;
mod silence;
mod timing;

use super::Campaign;
use crate::{
    campaign::run_jobs,
    explore::{
        choose::{image_order::ImageOrder, injection::Injections},
        conclude::{
            evidence::Evidence,
            standing::{Standing, failures},
        },
        record::{Note, Requirement, groups::Groups, names::Names, reported::Reported},
        scope::Phase,
    },
    scenario::Test,
};
use job::Job;
pub(in crate::explore) use lab::ImageLab;
use nemesis::Span;
use parking_lot::Mutex;
use std::time::Duration;
use timing::Deadlines;

/// How often progress is printed.
const PROGRESS: Duration = Duration::from_secs(10);
/// After the probes, the phases begin only if there is so much time left, or a tenth of the budget.
const LEAST_TIME: Span = Span::ms(30_000);

/// What the jobs need to divide their work and to group their failures.
#[derive(Default)]
pub(super) struct State {
    order: ImageOrder,
    injections: Injections,
    groups: Groups<Reported>,
    unconfirmed: Vec<Reported>,
    /// The time that the trials of I/O errors have taken, and how many there were.
    injecting: (Duration, u32),
    longest_recording: Duration,
    reported: Duration,
}

impl State {
    pub(super) fn findings(&self) -> Vec<Reported> {
        let confirmed = self.groups.iter().map(|it| evidence::completed(&it.finding, &it.points, &it.images));
        confirmed.chain(self.unconfirmed.iter().cloned()).collect()
    }
}

/// What the jobs of both phases have in common.
struct Shared<'a, 'c> {
    campaign: &'a Campaign<'c>,
    lab: &'a dyn ImageLab,
    /// A test without faults for each workload.
    tests: Vec<Test>,
    /// Whether nodes start so quickly that a short recording should come first.
    starts_quickly: bool,
    /// Whether the probes have come first.
    is_late: bool,
    names: Mutex<Names>,
    /// Held while a failure is confirmed, since the next one may be its neighbour.
    confirming: Mutex<()>,
}

impl Campaign<'_> {
    /// Runs the phases `crash-images` and `io-errors`.
    pub(super) fn check_images(&self, lab: &dyn ImageLab, starts_quickly: bool, is_late: bool) {
        let (subject, settings, scheduler) = (self.subject, self.settings, self.scheduler.lock());
        let is_decided = settings.fail_fast && !scheduler.findings.0.is_empty();
        let workloads = scheduler.workloads.iter().take(subject.named_workloads.len().max(1));
        let tests = workloads.map(|(test, _)| subject.age.configured(test, || 0)).collect();
        drop(scheduler);
        let has_time = !is_late || self.lab.fits(LEAST_TIME.min(Span(settings.budget / 10)), settings.budget);
        if !subject.has_images() || is_decided || !has_time || self.is_over() {
            return;
        }
        let (names, confirming) = Default::default();
        let shared = Shared { campaign: self, lab, tests, starts_quickly, is_late, names, confirming };
        run_jobs(1..settings.image_jobs() + 1, settings.image_jobs(), |job| shared.work(job), |()| true);
        if !shared.has_obstacle() {
            shared.report(true);
        }
    }
}

impl Shared<'_, '_> {
    /// The work of one job.
    fn work(&self, number: usize) {
        let Campaign { lab, subject, .. } = self.campaign;
        let ended = Job::new(self, number).map_err(|error| format!("{error:#}")).and_then(|mut job| {
            if !subject.image_models().is_empty() {
                job.check_images()?;
            }
            subject.io_errors().map_or(Ok(()), |plan| job.inject_errors(plan))
        });
        if let Some(why) = ended.err().filter(|_| !self.is_stopped()) {
            lab.say(&format!("crash images: no verdict ({})", why.lines().next().unwrap_or_default()));
            self.campaign.note(Note::ImageObstacle(why));
        }
    }

    /// The actions that run in the recordings of a test.
    fn actions(&self, test: &Test) -> Vec<String> {
        let all = self.campaign.subject.repertoire.actions.iter();
        all.filter(|name| test.action_obstacle(name).is_none()).cloned().collect()
    }

    fn now(&self) -> Duration {
        self.campaign.lab.elapsed()
    }

    /// Whether the user or the end of the budget has stopped all executions.
    fn is_stopped(&self) -> bool {
        *self.lab.options().interrupt.borrow()
    }

    fn has_obstacle(&self) -> bool {
        self.campaign.ledger.lock().image_obstacle().is_some()
    }

    /// Whether the campaign is invalid, whatever comes next.
    fn has_violation(&self) -> bool {
        failures(&self.campaign.ledger.lock()).any(|it| it.standing == Standing::Confirmed)
    }

    /// Whether no further finding is wanted, or could be trusted.
    fn is_decided(&self) -> bool {
        self.is_stopped() || self.has_obstacle() || self.campaign.is_over()
    }

    fn is_over(&self, phase: Phase, deadlines: Deadlines) -> bool {
        let is_of_phase = |requirement: &Requirement| match requirement {
            Requirement::Recording(_) => true,
            Requirement::Image(..) => phase == Phase::CrashImages,
            Requirement::IoError(_) => phase == Phase::IoErrors,
            _ => false,
        };
        let is_needed = || {
            Evidence::of(&self.campaign.ledger.lock())
                .open()
                .any(|it| it.is_mandatory && is_of_phase(&it.requirement))
        };
        self.is_decided() || self.now() >= deadlines.mandatory || self.now() >= deadlines.all && !is_needed()
    }

    /// Shows the progress, and now and then prints and publishes it.
    fn report(&self, is_urgent: bool) {
        let (mut state, now) = (self.campaign.images.lock(), self.now());
        let text = if state.injecting.1 > 0 { state.injections.progress() } else { state.order.progress() };
        let is_due = is_urgent || now >= state.reported + PROGRESS;
        state.reported = if is_due { now } else { state.reported };
        drop(state);
        self.campaign.lab.status(&text);
        if is_due {
            self.campaign.lab.mention(&text);
            self.campaign.publish();
        }
    }

    /// Notes the budget with which the work that is `left` would have been done too, by all jobs. The phase had
    /// until `deadline`.
    fn note_needed_budget(&self, left: Duration, deadline: Duration) {
        let settings = self.campaign.settings;
        let needed = self.now() + left.mul_f64(1.2) / settings.image_jobs() as u32;
        let share = settings.budget.div_duration_f64(deadline.max(self.now()).max(Duration::from_secs(1)));
        let budget = needed.as_secs_f64() * share.max(1.0);
        let step = if budget < 120.0 { 10 } else { 60 };
        if !left.is_zero() {
            self.campaign
                .note(Note::NeededBudget(Span::ms(1000 * (budget as u64 + 1).next_multiple_of(step))));
        }
    }
}
