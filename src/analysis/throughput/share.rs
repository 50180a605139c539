//! Finds an operation whose share of successes stays low for longer than `recover-within` or `recover-after`.

use super::{
    Fault, Findings,
    counts::{Counts, Load, Tally, Ticks, doubling, parts, significant},
};
use crate::{runner::tally::clearly_below, scenario::plan::RunPlan};
use nemesis::FaultKind;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// A baseline with fewer operations cannot show that a low share is normal.
const FEW: f64 = 20.0;
/// The log-likelihood ratio at which a share counts as below a level. Chance reaches it once in 20 times at most.
const LIKELY: f64 = 3.0;
/// At so many points of a window, a relapse may begin.
const ONSETS: usize = 16;

/// The counts of one operation, by node.
type Nodes = BTreeMap<usize, Counts>;

/// A span in which an operation's share was low.
struct Shortfall {
    span: Ticks,
    /// The part of the span beyond the bound.
    late: Ticks,
    node: Option<usize>,
    before: Tally,
    after: Tally,
    doubt: Option<&'static str>,
}

/// A fault-free window, as far as it is judged.
struct Window<'a> {
    load: &'a Load<'a>,
    span: Ticks,
    bound: usize,
    /// The nodes that were still down, and may be.
    absent: BTreeSet<usize>,
    needed_evidence: f64,
}

pub(super) fn judge(plan: &RunPlan, load: &Load, findings: &mut Findings) {
    let wanted = &plan.scenario.objectives.availability;
    if wanted.recover_within.is_none() && wanted.recover_after.is_empty() {
        return;
    }
    let names = Vec::from_iter(plan.scenario.client_nodes().into_iter().map(|at| plan.nodes[at].to_string()));
    let operations = BTreeMap::from_iter(load.traffic.series.iter().map(|(name, nodes)| {
        (
            name.as_str(),
            Nodes::from_iter(nodes.iter().map(|(node, it)| (*node, Counts::new([it].into_iter())))),
        )
    }));
    let needed_evidence = significant(load.faults.len() * operations.len() * names.len() * ONSETS);
    for Fault { receipt, window, .. } in &load.faults {
        let limit = wanted.recover_after.get(receipt.kind.name()).copied().or(wanted.recover_within);
        let (Some(limit), Some(span)) = (limit, window.clone()) else { continue };
        let mut window =
            Window { load, span, bound: load.ticks(limit.0), absent: BTreeSet::new(), needed_evidence };
        window.await_nodes(&names, &operations);
        for (operation, nodes) in &operations {
            let Some(Shortfall { span, late, node, before, after, doubt }) =
                window.shortfall(nodes, names.len())
            else {
                continue;
            };
            let (fault, node) = (&receipt.fault, node.map(|at| &names[at]));
            let what = format!(
                "only {:.0} % of the `{operation}` operations{} succeeded for {:.1} s after `{fault}` ended at {:.1} s",
                100.0 * after.share(),
                node.map(|node| format!(" at {node}")).unwrap_or_default(),
                load.seconds(span.len()),
                receipt.end_ns as f64 / 1e9,
            );
            if let Some(doubt) = doubt {
                findings.doubts.push(format!("{what}, but {doubt}"));
                continue;
            }
            let message = format!(
                "{what}, against {:.0} % before the first fault; the objective is {limit}",
                100.0 * before.share()
            );
            let details = json!({
                "fault": fault, "at_ns": receipt.end_ns, "kind": operation, "node": node, "ns": load.ns(span.len()),
                "limit_ns": limit.0, "share_before": before.share(), "share_after": after.share(),
            });
            findings.miss(load, &late, "partial-recovery", message, details);
        }
    }
}

impl Window<'_> {
    /// Starts the window when the nodes are back. The bounds have never applied to one node's start-up while others serve.
    fn await_nodes(&mut self, names: &[String], operations: &BTreeMap<&str, Nodes>) {
        let (load, whole) = (self.load, self.span.clone());
        for (node, name) in names.iter().enumerate().filter(|_| names.len() > 1) {
            let until = |end: usize| -> Tally {
                operations
                    .values()
                    .filter_map(|it| Some(it.get(&node)?.sent.during(&(whole.start..end))))
                    .sum()
            };
            let keeps_it_down = |Fault { receipt, .. }: &Fault| {
                receipt.kind == FaultKind::Promote || receipt.targets.contains(name) && !receipt.healed.seen
            };
            match whole.clone().find(|tick| until(tick + 1).ok > 0.0) {
                Some(back) if until(back).failed > 0.0 => self.span.start = self.span.start.max(back),
                None if until(load.end).ok > 0.0 || load.faults.iter().any(keeps_it_down) => {
                    self.absent.extend([node])
                }
                _ => {}
            }
        }
    }

    fn shortfall(&self, nodes: &Nodes, node_count: usize) -> Option<Shortfall> {
        let present = || nodes.iter().filter(|(node, _)| !self.absent.contains(node));
        let all = Vec::from_iter(present().map(|(_, counts)| counts));
        let served =
            Vec::from_iter(nodes.values().filter(|it| it.ended.during(&self.load.baseline).ok > 0.0));
        if served.len() == node_count {
            let at_one = |(node, counts): (&usize, &Counts)| {
                let found = self.compare(&[counts], &[counts], |earlier| earlier / 2.0)?;
                Some(Shortfall { node: Some(*node), ..found })
            };
            return self.compare(&all, &all, clearly_below).or_else(|| present().find_map(at_one));
        }
        // The operation depends on a role, which may have moved. One node that serves it well is enough.
        let serving = Vec::from_iter(all.iter().filter(|it| it.sent.during(&self.span).ok > 0.0));
        let earlier = if served.is_empty() { &all } else { &served };
        let each: Option<Vec<_>> =
            serving.iter().map(|it| self.compare(earlier, &[it], clearly_below)).collect();
        each?.pop().or_else(|| self.compare(earlier, &all, clearly_below))
    }

    /// Compares the window at the nodes `now` with the baseline at the nodes `earlier`.
    fn compare(&self, earlier: &[&Counts], now: &[&Counts], level: fn(f64) -> f64) -> Option<Shortfall> {
        let ended = |span: Ticks| earlier.iter().map(|it| it.ended.during(&span)).sum::<Tally>();
        let sent = |span: &Ticks| now.iter().map(|it| it.sent.during(span)).sum::<Tally>();
        let halves = Vec::from_iter(parts(&self.load.baseline, 2).map(ended));
        let before = ended(self.load.baseline.clone());
        let level = level(if before.all() > 0.0 { before.share() } else { 1.0 });
        let later = Vec::from_iter(parts(&self.span, 2).map(|half| sent(&half)));
        let is_falling = [&halves, &later].iter().any(|it| it[1].below(it[0]) >= LIKELY);
        let stays_low = |span: &Ticks| parts(span, 3).all(|part| sent(&part).share() < level);
        let found = self.candidates().filter_map(|span| {
            let late = span.start + self.bound..span.end;
            let (after, beyond) = (sent(&span), self.without_backlog(sent(&late), &late));
            let is_low = beyond.share() < level && beyond.against(level) >= LIKELY;
            if !(is_low && stays_low(&(span.start..late.start)) && stays_low(&late)) {
                return None;
            }
            let doubt = match after.below(before) >= self.needed_evidence {
                true => (is_falling && !is_collapse(halves[1], after)).then_some(
                    "they failed before the first fault too, and their share also falls without faults",
                ),
                false if before.all() < FEW || after.against(level) >= 3.0 * self.needed_evidence => {
                    Some("too few were sent before the first fault to compare with; start the faults later")
                }
                false => return None,
            };
            Some(Shortfall { span, late, node: None, before, after, doubt })
        });
        found.max_by_key(|it| (it.doubt.is_none(), it.span.len()))
    }

    /// The spans longer than the bound that begin with the window or last to its end. A dip in between is no
    /// failure to recover.
    fn candidates(&self) -> impl Iterator<Item = Ticks> {
        let (Ticks { start, end }, bound) = (self.span.clone(), self.bound);
        let initial = doubling(bound / 10, self.span.len().saturating_sub(bound))
            .map(move |late| start..start + bound + late);
        let relapses = parts(&self.span, ONSETS).take(ONSETS * 3 / 4).map(move |part| part.start..end);
        let last = doubling(bound / 2, self.span.len().saturating_sub(bound))
            .map(move |late| end.saturating_sub(bound + late).max(start)..end);
        initial.chain(relapses).chain(last).filter(move |span| span.len() > bound)
    }

    /// While Tribunal catches up with its backlog, it sends more than is due. The system may refuse the excess.
    fn without_backlog(&self, tally: Tally, span: &Ticks) -> Tally {
        let sent = self.load.all.sent.during(span).all().max(1.0);
        let excess = tally.all() * self.load.due(span).map_or(0.0, |due| (1.0 - due / sent).max(0.0));
        // The excess falls on the operations and nodes at random, so three standard deviations are allowed.
        Tally { failed: (tally.failed - excess - 3.0 * excess.sqrt()).max(0.0), ..tally }
    }
}

/// Whether the failures have grown by more than any trend within the baseline explains.
fn is_collapse(before: Tally, after: Tally) -> bool {
    1.0 - after.share() > 20.0 * (1.0 - before.share())
}
