//! Compares the share of operations that succeed after the faults with the share before them. Pure.
//!
//! One success shows that a system is back, but not that it has recovered: it may fail a third of its requests for good.

use super::{
    service::Access,
    tally::{Tally, clearly_below, significant},
    traffic::Fate,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// So many of the latest outcomes are kept for each node and access.
const KEPT: usize = 1_000;
/// The least number of outcomes that shows whether a share is suspect, and the most that are looked at for that.
const FEW: usize = 10;
const ENOUGH: usize = 100;
/// The log-likelihood ratio at which a suspect share is normal again. After no failures at all, that takes 43 successes.
const CLEARED: f64 = 4.5;

#[derive(Default)]
pub(crate) struct Shares {
    has_faults: bool,
    before: BTreeMap<(Access, usize), Tally>,
    /// When each operation since the first fault was sent, and how it ended.
    later: BTreeMap<(Access, usize), VecDeque<(u64, Fate)>>,
}

/// The reads or writes that a set of nodes has got since the last heal, in the order in which they were sent.
pub(crate) struct Series {
    pub(crate) before: Tally,
    outcomes: Vec<Fate>,
}

impl Shares {
    pub(crate) fn on_fault(&mut self) {
        self.has_faults = true;
    }

    pub(crate) fn count(&mut self, access: Access, node: usize, call: u64, fate: Fate) {
        if !self.has_faults {
            let tally = self.before.entry((access, node)).or_default();
            return *tally = [*tally, fate.into()].into_iter().sum();
        }
        let later = self.later.entry((access, node)).or_default();
        later.drain(..(later.len() + 1).saturating_sub(KEPT));
        later.push_back((call, fate));
    }

    /// The series of which one must be normal. If only some nodes serve an access, the role may have moved, so each
    /// node has its own. A node counts from its first success, since its start-up is not judged here.
    pub(crate) fn series(&self, access: Access, at_all_nodes: bool, healed: u64) -> Vec<Series> {
        let served = self.before.iter().filter(|((of, _), tally)| *of == access && tally.ok > 0.0);
        let before: Tally = served.map(|(_, tally)| *tally).sum();
        let of_node = |all: &VecDeque<(u64, Fate)>| {
            let since = all.iter().copied().filter(|(call, _)| *call >= healed);
            BTreeSet::from_iter(since.skip_while(|(_, fate)| *fate == Fate::Failed))
        };
        let each = self.later.iter().filter(|((of, _), _)| *of == access).map(|(_, all)| of_node(all));
        let each = each.filter(|outcomes| !outcomes.is_empty());
        let groups = if at_all_nodes { vec![each.flatten().collect()] } else { Vec::from_iter(each) };
        let series =
            |all: BTreeSet<_>| Series { before, outcomes: all.into_iter().map(|(_, fate)| fate).collect() };
        groups.into_iter().map(series).collect()
    }
}

impl Series {
    fn level(&self) -> f64 {
        clearly_below(self.before.share())
    }

    fn last(&self, count: usize) -> Tally {
        self.outcomes.iter().rev().take(count).map(|fate| Tally::from(*fate)).sum()
    }

    pub(crate) fn is_too_short(&self) -> bool {
        self.outcomes.len() < FEW
    }

    /// Whether its end has so many failures that more operations should be sent.
    pub(crate) fn is_suspect(&self) -> bool {
        self.last((self.outcomes.len() / 2).clamp(2 * FEW, ENOUGH)).share() < self.level()
    }

    /// Whether it ends with a stretch that is clearly normal.
    pub(crate) fn has_recovered(&self) -> bool {
        let mut end = Tally::default();
        self.outcomes.iter().rev().any(|fate| {
            end = [end, Tally::from(*fate)].into_iter().sum();
            end.share() > self.level() && end.against(self.level()) >= CLEARED
        })
    }

    /// Its later half, if chance does not explain how much more often that fails than the load before the faults.
    pub(crate) fn raised(&self) -> Option<Tally> {
        let end = self.last(self.outcomes.len().div_ceil(2));
        // A short baseline without any failure can only be taken at its word.
        let evidence =
            if self.before.failed == 0.0 { end.against(self.level()) } else { end.below(self.before) };
        (end.all() > 0.0 && end.share() < self.level() && evidence >= significant(1)).then_some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::plan::stream;
    use rand::RngExt;

    /// Whether a system that fails these shares of its writes is reported, if it is probed as long as a run would.
    fn is_reported(seed: u64, before: f64, after: impl Fn(u64) -> f64) -> bool {
        let (mut shares, mut rng) = (Shares::default(), stream(seed, "failures"));
        let mut fate = |share| if rng.random_bool(share) { Fate::Failed } else { Fate::Succeeded };
        (0..75).for_each(|_| shares.count(Access::Write, 0, 0, fate(before)));
        shares.on_fault();
        for at in 1..600 {
            shares.count(Access::Write, 0, at, fate(after(at)));
            let series = shares.series(Access::Write, true, 0).remove(0);
            if at == 100 && !series.is_suspect() || at > 100 && series.has_recovered() {
                return false;
            }
        }
        shares.series(Access::Write, true, 0)[0].raised().is_some()
    }

    #[test]
    fn only_a_share_that_stays_clearly_raised_is_reported() {
        let count = |before, after: &dyn Fn(u64) -> f64| {
            (0..20).filter(|seed| is_reported(*seed, before, after)).count()
        };
        assert_eq!([count(0.0, &|_| 0.7), count(0.0, &|_| 0.3), count(0.2, &|_| 0.8)], [20; 3]);
        assert_eq!([count(0.0, &|_| 0.02), count(0.3, &|_| 0.3), count(0.1, &|_| 0.15)], [0; 3]);
        assert_eq!(count(0.0, &|at| if at < 400 { 0.6 } else { 0.0 }), 0);
    }

    #[test]
    fn a_primary_that_has_moved_is_compared_with_the_old_one() {
        let mut shares = Shares::default();
        let mut load = |primary, times: std::ops::Range<u64>, has_fault| {
            if has_fault {
                shares.on_fault();
            }
            for (at, node) in times.flat_map(|at| [(at, 0), (at, 1)]) {
                let serves = node == primary || at == 100;
                shares.count(Access::Write, node, at, if serves { Fate::Succeeded } else { Fate::Failed });
            }
        };
        load(0, 0..100, false);
        load(1, 100..200, true);
        let suspect = Vec::from_iter(shares.series(Access::Write, false, 100).iter().map(Series::is_suspect));
        assert_eq!(suspect, [true, false]);
    }
}
