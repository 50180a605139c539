//! Counts of outcomes, and the statistics that compare two of them. Pure.

use super::traffic::Fate;
use std::iter::Sum;

/// The accepted probability that chance alone makes a run miss an objective.
const FALSE_ALARMS: f64 = 0.001;

/// The log-likelihood ratio that one of so many comparisons must reach, by the bounds of Chernoff and Bonferroni.
pub(crate) fn significant(comparisons: usize) -> f64 {
    (comparisons.max(1) as f64 / FALSE_ALARMS).ln()
}

/// The log-likelihood ratio of a Poisson count against its expectation. Sums of it give the G-test.
pub(crate) fn surprise(seen: f64, expected: f64) -> f64 {
    if seen > 0.0 { seen * (seen / expected).ln() - seen + expected } else { expected }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Tally {
    pub(crate) ok: f64,
    pub(crate) declined: f64,
    pub(crate) failed: f64,
}

impl Tally {
    pub(crate) fn all(self) -> f64 {
        self.served() + self.failed
    }

    pub(crate) fn served(self) -> f64 {
        self.ok + self.declined
    }

    /// The share that was served, which is 0 if there were no operations.
    pub(crate) fn share(self) -> f64 {
        self.served() / self.all().max(f64::MIN_POSITIVE)
    }

    /// The evidence that its true share is not this one.
    pub(crate) fn against(self, share: f64) -> f64 {
        surprise(self.served(), self.all() * share) + surprise(self.failed, self.all() * (1.0 - share))
    }

    /// The evidence that its true share is lower than that of `other`.
    pub(crate) fn below(self, other: Tally) -> f64 {
        let pooled = [self, other].into_iter().sum::<Tally>().share();
        if self.share() < other.share() { self.against(pooled) + other.against(pooled) } else { 0.0 }
    }
}

impl Sum for Tally {
    fn sum<I: Iterator<Item = Tally>>(all: I) -> Tally {
        all.fold(Tally::default(), |a, b| Tally {
            ok: a.ok + b.ok,
            declined: a.declined + b.declined,
            failed: a.failed + b.failed,
        })
    }
}

/// The level under which a share is clearly below `earlier`. An operation that fails by itself tends to drift, so
/// its failures may also double.
pub(crate) fn clearly_below(earlier: f64) -> f64 {
    (0.9 * earlier - (1.0 - earlier)).max(earlier / 2.0)
}

impl From<Fate> for Tally {
    fn from(fate: Fate) -> Tally {
        let [ok, declined, failed] =
            [Fate::Succeeded, Fate::Declined, Fate::Failed].map(|it| f64::from(it == fate));
        Tally { ok, declined, failed }
    }
}
