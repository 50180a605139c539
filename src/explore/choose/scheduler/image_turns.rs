//! The turns of crash images and of I/O errors. The live runs pause during each.

use super::{Scheduler, TimeLeft};
use crate::explore::{
    choose::table::Status, conclude::evidence::Evidence, record::Requirement, scope::Phase,
};
use std::time::Duration;

/// The length of a first turn, and of one that only repeats.
const TURN: Duration = Duration::from_secs(15);
/// The images of a single node that is ready within this time are the cheapest work there is.
const QUICK_START: Duration = Duration::from_secs(2);
/// How long crash images or I/O errors without other phases go on with further occurrences, unless it has a `--budget`.
const QUICK: Duration = Duration::from_secs(60);
/// Until a turn has shown better, a phase is taken to need so many starts of the nodes, and a second for each.
const USUAL_STARTS: u32 = 50;

/// When the work of a turn ends, since the campaign began.
#[derive(Clone, Copy)]
pub(crate) struct Deadlines {
    /// For further occurrences of points that have been checked.
    pub(crate) further: Duration,
    pub(crate) all: Duration,
    /// For what a pass needs.
    pub(crate) mandatory: Duration,
    /// When the turn was chosen, unless the deadlines are shares of the budget.
    chosen: Option<Duration>,
}

impl Deadlines {
    /// The same for a turn that begins `now`, since it has had to wait for the end of live runs.
    pub(crate) fn postponed(self, now: Duration, budget: Duration) -> Deadlines {
        let later = |time: Duration| {
            budget.min(time + self.chosen.map_or(Duration::ZERO, |it| now.saturating_sub(it)))
        };
        Deadlines {
            further: later(self.further),
            all: later(self.all),
            mandatory: later(self.mandatory),
            chosen: None,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct ImageTurn {
    pub(crate) phase: Phase,
    pub(crate) deadlines: Deadlines,
}

/// What is left of one of the two phases.
pub(super) struct ImageWork {
    phase: Phase,
    /// About how long its untried part takes.
    left: Duration,
    start_up: Duration,
}

impl Scheduler<'_> {
    /// Adds both phases to the table, for nodes that take so long to start.
    pub(crate) fn list_images(&mut self, start_up: Duration) {
        let phases = [
            (!self.subject.image_models().is_empty()).then_some(Phase::CrashImages),
            self.subject.io_errors().map(|_| Phase::IoErrors),
        ];
        let left = USUAL_STARTS * (start_up + Duration::from_secs(1));
        self.images = phases.into_iter().flatten().map(|phase| ImageWork { phase, left, start_up }).collect();
    }

    pub(super) fn has_cheap_images(&self) -> bool {
        !self.main_terrain().is_cluster() && self.images.iter().all(|it| it.start_up < QUICK_START)
    }

    /// The phase, the status and the cost of each row.
    pub(super) fn image_rows(
        &self,
        evidence: &Evidence<'_>,
    ) -> impl Iterator<Item = (Phase, Status, Duration)> {
        let repertoire = &self.subject.repertoire;
        let is_only_imaged = |name: &String| {
            repertoire.imaged.contains(&name.as_str()) && !repertoire.kinds.contains(&name.clone().into())
        };
        let lacks_fault =
            |goal: &Requirement| matches!(goal, Requirement::Fault(name) if is_only_imaged(name));
        let lacks_fault = evidence.open().any(|goal| goal.is_mandatory && lacks_fault(&goal.requirement));
        let goes_on = self.subject.runs(Phase::Swarm) || self.subject.runs(Phase::LifeCycle);
        let status = |work: &ImageWork| match evidence.ledger.is_mandatory(&Requirement::Phase(work.phase)) {
            _ if work.left.is_zero() => goes_on.then_some(Status::Tried(0)),
            is_named => Some(if is_named || lacks_fault { Status::Required } else { Status::Untried }),
        };
        Vec::from_iter(self.images.iter().filter_map(|work| Some((work.phase, status(work)?, work.left))))
            .into_iter()
    }

    /// The next turn of a phase, which leaves the time that is `reserved` for the live runs that a pass needs.
    pub(super) fn image_turn(
        &self,
        phase: Phase,
        status: Status,
        left: TimeLeft,
        reserved: Duration,
    ) -> Option<ImageTurn> {
        let (work, budget) = (self.images.iter().find(|it| it.phase == phase)?, self.settings.budget);
        let now = budget - left.all;
        if !self.subject.is_live() {
            return Some(ImageTurn { phase, deadlines: self.deadlines_alone(phase, now) });
        }
        let turn = TURN.max(6 * work.start_up);
        let (length, available) = match status {
            Status::Required => (left.all, left.all - reserved.min(left.all / 2)),
            Status::Untried if self.picked.has(phase.name()) => {
                (turn + 2 * work.left, left.all.saturating_sub(reserved))
            }
            _ => (turn, left.all.saturating_sub(reserved)),
        };
        let end = now + length.min(available);
        let further = if matches!(status, Status::Tried(_)) { end } else { now };
        (available >= turn.min(budget / 10)).then_some(ImageTurn {
            phase,
            deadlines: Deadlines { further, all: end, mandatory: end, chosen: Some(now) },
        })
    }

    /// Without live runs, each phase has one turn. Further images leave time for the I/O errors, if there are any.
    fn deadlines_alone(&self, phase: Phase, now: Duration) -> Deadlines {
        let (budget, is_shared) =
            (self.settings.budget, phase == Phase::CrashImages && self.subject.io_errors().is_some());
        let since = if phase == Phase::IoErrors && !self.subject.image_models().is_empty() {
            now
        } else {
            Duration::ZERO
        };
        let (further, all, mandatory) =
            if is_shared { (budget / 3, budget / 2, budget * 3 / 4) } else { (budget, budget, budget) };
        Deadlines {
            further: if self.settings.has_default_budget { budget.min(since + QUICK) } else { further },
            all,
            mandatory,
            chosen: None,
        }
    }

    /// Notes how long the untried part of a phase still takes, or with `None` that the phase cannot go on.
    pub(crate) fn images_ended(&mut self, phase: Phase, left: Option<Duration>) {
        match left.filter(|_| self.subject.is_live()) {
            Some(left) => self.images.iter_mut().filter(|it| it.phase == phase).for_each(|it| it.left = left),
            None => self.images.retain(|it| it.phase != phase),
        }
    }
}
