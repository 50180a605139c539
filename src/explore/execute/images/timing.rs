//! How much of a campaign's budget crash images and I/O errors get, and when.

use crate::explore::execute::Campaign;
use std::time::Duration;

/// How long crash images or I/O errors without other phases go on with further occurrences, unless it has a `--budget`.
const QUICK: Duration = Duration::from_secs(60);

/// When the work of a phase ends, since the campaign began.
#[derive(Clone, Copy)]
pub(super) struct Deadlines {
    /// For further occurrences of points that have been checked.
    pub(super) further: Duration,
    pub(super) all: Duration,
    /// For what a pass needs.
    pub(super) mandatory: Duration,
}

impl Campaign<'_> {
    /// Whether expensive images have waited long enough: for the probes, and for one turn of each pattern.
    pub(in crate::explore::execute) fn are_images_due(&self) -> bool {
        let (scheduler, spent) =
            (self.scheduler.lock(), self.lab.elapsed().div_duration_f64(self.settings.budget));
        match self.subject.phases.is_empty() {
            true => !scheduler.has_probes() && (scheduler.has_tried_patterns() && spent > 0.5 || spent > 0.8),
            // A pass needs the phases that were named.
            false => !scheduler.has_probes() || spent > 0.5,
        }
    }

    /// Those of `crash-images`, if it begins now. It leaves most of the budget to later phases, if there are any.
    pub(super) fn image_deadlines(&self, is_late: bool) -> Deadlines {
        let (subject, now, budget) = (self.subject, self.lab.elapsed(), self.settings.budget);
        let (further, all) = match (subject.is_live(), subject.io_errors()) {
            (true, _) if is_late && subject.phases.is_empty() => (now, now + budget / 6),
            (true, _) => (now + budget / 10, now + budget / 3),
            (false, Some(_)) => (self.further_alone(Duration::ZERO, budget / 3), budget / 2),
            (false, None) => (self.further_alone(Duration::ZERO, budget), budget),
        };
        self.deadlines(further, all, is_late)
    }

    /// The same for `io-errors`.
    pub(super) fn error_deadlines(&self, is_late: bool) -> Deadlines {
        let (subject, now, budget) = (self.subject, self.lab.elapsed(), self.settings.budget);
        let (further, all) = match subject.is_live() {
            true if subject.phases.is_empty() => (now, now + budget / 10),
            true => (now, now + budget / 3),
            false if subject.image_models().is_empty() => {
                (self.further_alone(Duration::ZERO, budget), budget)
            }
            false => (self.further_alone(now, budget), budget),
        };
        self.deadlines(further, all, is_late)
    }

    fn further_alone(&self, from: Duration, with_budget: Duration) -> Duration {
        if self.settings.has_default_budget { from + QUICK } else { with_budget }
    }

    fn deadlines(&self, further: Duration, all: Duration, is_late: bool) -> Deadlines {
        let budget = self.settings.budget;
        // The phases that follow have requirements too.
        let mandatory = if is_late { budget } else { all.clamp(budget * 3 / 4, budget) };
        Deadlines { further: further.min(budget), all: all.min(budget), mandatory }
    }
}
