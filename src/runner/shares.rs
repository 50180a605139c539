//! Compares the share of operations that succeed after the faults with the share before them. Pure.
//!
//! One success shows that a system is back, but not that it has recovered: it may fail a third of its requests for good.

use super::{
    service::Access,
    tally::{Tally, clearly_below, significant},
    traffic::Fate,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// So many of the latest outcomes are kept for each node and operation.
const KEPT: usize = 1_000;
/// The least number of outcomes that shows whether a share is suspect, and the most that are looked at for that.
const FEW: usize = 10;
const ENOUGH: usize = 100;
/// The log-likelihood ratio at which a suspect share is normal again. After no failures at all, that takes 43 successes.
const CLEARED: f64 = 4.5;

#[derive(Default)]
pub(crate) struct Shares {
    has_faults: bool,
    /// By the name of the operation and the index of its node.
    operations: BTreeMap<String, (Access, BTreeMap<usize, Outcomes>)>,
}

#[derive(Default)]
struct Outcomes {
    before: Tally,
    /// When each operation since the first fault was sent, and how it ended.
    later: VecDeque<(u64, Fate)>,
}

impl Outcomes {
    fn has_served_since(&self, time: u64) -> bool {
        self.later.iter().any(|(call, fate)| *call >= time && *fate != Fate::Failed)
    }
}

/// Where an operation must work as well as it did.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    AllNodes,
    Node(usize),
    /// Only some nodes serve it, and that role may have moved.
    AnyNode,
}

/// The outcomes of one operation at a set of nodes since the last heal, in the order in which they were sent.
pub(crate) struct Series {
    pub(crate) before: Tally,
    outcomes: Vec<Fate>,
}

impl Shares {
    pub(crate) fn on_fault(&mut self) {
        self.has_faults = true;
    }

    pub(crate) fn count(&mut self, (operation, access): (&str, Access), node: usize, call: u64, fate: Fate) {
        let (_, nodes) = match self.operations.get_mut(operation) {
            Some(known) => known,
            None => self.operations.entry(operation.to_owned()).or_insert((access, BTreeMap::new())),
        };
        let Outcomes { before, later } = nodes.entry(node).or_default();
        if self.has_faults {
            later.drain(..(later.len() + 1).saturating_sub(KEPT));
            later.push_back((call, fate));
        } else {
            *before = [*before, fate.into()].into_iter().sum();
        }
    }

    pub(crate) fn operations(&self) -> Vec<(String, Access)> {
        self.operations.iter().map(|(name, (access, _))| (name.clone(), *access)).collect()
    }

    fn all(&self) -> impl Iterator<Item = &Outcomes> {
        self.operations.values().flat_map(|(_, nodes)| nodes.values())
    }

    /// Whether enough has been sent since a time to notice frequent failures.
    pub(crate) fn has_enough_since(&self, healed: u64) -> bool {
        self.all().flat_map(|it| &it.later).filter(|(call, _)| *call >= healed).count() >= 2 * FEW
    }

    /// When a node first served a read or a write again.
    fn back_at(&self, node: usize, access: Access, healed: u64) -> Option<u64> {
        let alike = self.operations.values().filter(|(own, _)| *own == access);
        let later = alike.filter_map(|(_, nodes)| nodes.get(&node)).flat_map(|it| &it.later);
        later.filter(|(call, fate)| *call >= healed && *fate != Fate::Failed).map(|(call, _)| *call).min()
    }

    /// The series of which one must be normal. A node counts from when it was back, since its start-up is not judged here.
    /// One that has not served this operation is left out if another has, since a role may have moved.
    pub(crate) fn series(&self, operation: &str, place: Place, healed: u64) -> Vec<Series> {
        let Some((access, nodes)) = self.operations.get(operation) else { return Vec::new() };
        let is_served = nodes.values().any(|it| it.has_served_since(healed));
        let nodes = nodes.iter().filter(|(node, _)| !matches!(place, Place::Node(own) if own != **node));
        let served = |it: &Outcomes| Some(it.before).filter(|tally| tally.ok > 0.0);
        let (own, general): (Tally, Tally) =
            (nodes.clone().filter_map(|(_, it)| served(it)).sum(), self.all().filter_map(served).sum());
        let before = match own.all() as usize {
            // Without any load before the faults, nothing shows that failures are normal.
            0 if general.all() == 0.0 => Fate::Succeeded.into(),
            count if count == 0 || count < 2 * FEW && general.share() < own.share() => general,
            _ => own,
        };
        let of_node = |(node, it): (&usize, &Outcomes)| {
            let back = self.back_at(*node, *access, healed)?;
            Some(BTreeSet::from_iter(it.later.iter().copied().filter(|(call, _)| *call >= back)))
        };
        let each = nodes.filter(|(_, it)| it.has_served_since(healed) || !is_served).filter_map(of_node);
        let each = each.filter(|outcomes| !outcomes.is_empty());
        let groups =
            if place == Place::AnyNode { Vec::from_iter(each) } else { vec![each.flatten().collect()] };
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
        self.outcomes.len() < FEW && self.last(FEW).failed < 2.0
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

    /// Its later half, if that fails clearly more often than the load before the faults, or is too short to rule that out.
    pub(crate) fn raised(&self) -> Option<Tally> {
        let end = self.last(self.outcomes.len().div_ceil(2));
        // A short baseline without any failure can only be taken at its word.
        let evidence =
            if self.before.failed == 0.0 { end.against(self.level()) } else { end.below(self.before) };
        // Failures can themselves make an operation rare, as releases do that leave their locks held.
        let is_rare = end.all() <= FEW as f64 && end.failed >= 2.0 && self.before.failed == 0.0;
        (end.all() > 0.0 && end.share() < self.level() && (is_rare || evidence >= significant(1)))
            .then_some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::plan::stream;
    use rand::RngExt;

    const WRITE: (&str, Access) = ("write", Access::Write);

    /// Whether a system that fails these shares of its writes is reported, if it is probed as long as a run would.
    fn is_reported(seed: u64, before: f64, after: impl Fn(u64) -> f64) -> bool {
        let (mut shares, mut rng) = (Shares::default(), stream(seed, "failures"));
        let mut fate = |share| if rng.random_bool(share) { Fate::Failed } else { Fate::Succeeded };
        (0..75).for_each(|_| shares.count(WRITE, 0, 0, fate(before)));
        shares.on_fault();
        for at in 1..600 {
            shares.count(WRITE, 0, at, fate(after(at)));
            let series = shares.series("write", Place::AllNodes, 0).remove(0);
            if at == 100 && !series.is_suspect() || at > 100 && series.has_recovered() {
                return false;
            }
        }
        shares.series("write", Place::AllNodes, 0)[0].raised().is_some()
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
    fn an_operation_that_its_failures_have_made_rare_is_reported() {
        let raised = |failures: &[u64]| {
            let mut shares = Shares::default();
            (0..50).for_each(|_| shares.count(WRITE, 0, 0, Fate::Succeeded));
            shares.on_fault();
            (1..=10).for_each(|at| {
                shares.count(
                    WRITE,
                    0,
                    at,
                    if failures.contains(&at) { Fate::Failed } else { Fate::Succeeded },
                );
            });
            shares.series("write", Place::AllNodes, 0)[0].raised().is_some()
        };
        assert_eq!([raised(&[2, 4, 8, 10]), raised(&[2, 3, 4]), raised(&[9])], [true, false, false]);
    }

    #[test]
    fn failures_count_once_the_node_has_taken_any_write() {
        let is_suspect = |first: (&str, Access)| {
            let mut shares = Shares::default();
            shares.on_fault();
            shares.count(first, 0, 1, Fate::Succeeded);
            (2..6).for_each(|at| shares.count(WRITE, 0, at, Fate::Failed));
            let is_suspect = |shares: &Shares| {
                shares
                    .series("write", Place::AllNodes, 0)
                    .iter()
                    .any(|it| !it.is_too_short() && it.is_suspect())
            };
            let without_success = is_suspect(&shares);
            shares.count(WRITE, 0, 6, Fate::Succeeded);
            [without_success, is_suspect(&shares)]
        };
        assert_eq!([("cas", Access::Write), ("read", Access::Read)].map(is_suspect), [[true; 2], [false; 2]]);
    }

    #[test]
    fn one_operation_at_one_node_is_not_hidden_by_the_others() {
        let mut shares = Shares::default();
        shares.on_fault();
        for (at, node, f) in
            (0..200).flat_map(|at| (0..5).flat_map(move |node| [(at, node, "cas"), (at, node, "write")]))
        {
            let fails = (f, node, at % 3) == ("cas", 2, 1);
            shares.count(
                (f, Access::Write),
                node,
                5 * at + node as u64,
                if fails { Fate::Failed } else { Fate::Succeeded },
            );
        }
        let is_raised = |(f, place)| shares.series(f, place, 0)[0].raised().is_some();
        let places = [
            ("cas", Place::Node(2)),
            ("cas", Place::Node(1)),
            ("write", Place::Node(2)),
            ("cas", Place::AllNodes),
        ];
        assert_eq!(places.map(is_raised), [true, false, false, false]);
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
                shares.count(WRITE, node, at, if serves { Fate::Succeeded } else { Fate::Failed });
            }
        };
        load(0, 0..100, false);
        load(1, 100..200, true);
        let suspect =
            Vec::from_iter(shares.series("write", Place::AnyNode, 100).iter().map(Series::is_suspect));
        assert_eq!(suspect, [true, false]);
    }
}
