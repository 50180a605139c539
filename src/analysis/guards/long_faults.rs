//! A system has to serve during faults that leave it a majority and outlast its failover. Pure.

use super::{Evidence, Guard, GuardKind, LONG_ENOUGH, classes, load, ok, seconds};
use crate::{runner::record::Record, scenario::Test, warning::Warning};
use checkers::Operation;
use nemesis::{AnyKind, FaultKind, Link, NodeName, Receipt, grudge::CLIENTS};
use sorted::Set;

/// How much shorter than planned a fault can be because injecting it takes time, in nanoseconds.
const INJECTION: u64 = 250_000_000;
/// So many requests that all fail show that a system has stopped serving. Fewer may have failed by chance.
const ENOUGH_FAILURES: usize = 10;

pub(super) struct LongFaults {
    /// The times in which a majority stayed connected under faults for longer than a failover.
    periods: Vec<(u64, u64)>,
    /// The nodes that a partition left without a majority, with its start and its end.
    minorities: Vec<(NodeName, u64, u64)>,
    failover_ns: u64,
    has_leader: bool,
}

/// A system that loses a minority of its nodes has to serve again within its failover time, whatever it does under
/// other faults. If it did not, the guard that says so replaces those on all long faults together. A system without a
/// known leader may not be meant to fail over, so it gets a warning instead, if it has served under some long fault.
pub(in crate::analysis) fn demand_failover(
    test: &Test,
    e: &Evidence<'_>,
    guards: &mut Vec<Guard>,
) -> Option<Warning> {
    // The evidence allows more time if Tribunal has stretched the faults, for the sake of systems that never elect.
    let failover_ns = if has_elected(e.record) { test.system.failover_ns() } else { e.failover_ns };
    let guard = unserved_fault(e, failover_ns)
        .filter(|_| !test.profile().lacks_failover && !e.record.stopped_early)?;
    let is_replaced = |it: &Guard| it.kind == GuardKind::NoSuccessDuringFaults;
    if e.record.leaders.is_empty() && !guards.iter().any(is_replaced) {
        let advice = "add a `leader` probe if the system should fail over";
        return Some(Warning::less_coverage(format!("{}; {advice}", guard.message)));
    }
    guards.retain(|it| !is_replaced(it));
    guards.push(guard);
    None
}

/// Whether the system has replaced a leader by itself.
fn has_elected(record: &Record) -> bool {
    record.leaders.len() > 1 && record.faults.iter().all(|f| f.kind != FaultKind::Promote)
}

/// The first loss of a minority during which the majority was asked for a kind of operation and served none, or
/// served none once the time for a failover had passed.
pub(super) fn unserved_fault(e: &Evidence<'_>, failover_ns: u64) -> Option<Guard> {
    let faults = e.record.all_faults();
    let (long_faults, kinds, asked) = (LongFaults::of(e, &faults), classes(e), asked_nodes(e));
    faults.iter().filter(|f| f.effect.seen && removes_nodes(f, &asked)).find_map(|fault| {
        // Another fault may start another failover.
        let starts = faults.iter().map(|f| f.start_ns).filter(|start| *start > fault.start_ns);
        let (from, to) = (fault.start_ns, starts.chain(e.record.deadline_ns).fold(fault.end_ns, u64::min));
        let has_majority = faults.iter().all(|f| f.majority || f.end_ns <= from || to <= f.start_ns);
        if !has_majority || to + INJECTION < from + failover_ns + LONG_ENOUGH {
            return None;
        }
        let sent = load(e).filter(|o| (from..=to).contains(&o.call));
        let sent = Vec::from_iter(sent.filter(|o| long_faults.node_without_majority(o).is_none()));
        let time_unserved = |kind: &&'static str| {
            let asked = || sent.iter().filter(|o| o.op.f() == *kind || o.op.class() == *kind);
            let Some(last) = asked().filter(|o| has_succeeded_by(o, to)).filter_map(|o| o.ret).max() else {
                return asked().next().map(|_| (*kind, seconds(to - from)));
            };
            let is_target =
                |node: &NodeName| fault.links.is_empty() && fault.targets.iter().any(|it| **it == **node);
            let due = asked()
                .filter(|o| o.call >= from + failover_ns && !o.meta.node.as_ref().is_some_and(is_target));
            let has_stopped = last < from + failover_ns && due.filter(|o| !ok(o)).count() >= ENOUGH_FAILURES;
            has_stopped.then(|| (*kind, format!("the last {}", seconds(to - last))))
        };
        let (kind, time) = kinds.iter().find_map(time_unserved)?;
        let message = format!(
            "the majority served no {kind} in {time} of `{}` ({}), and `failover` is {}",
            fault.kind,
            fault.on,
            seconds(failover_ns)
        );
        Some(
            Guard::new(GuardKind::NoSuccessDuringFaults, message)
                .of_fault(fault.kind.clone())
                .of_operation(kind),
        )
    })
}

/// Whether a fault takes some nodes away completely, and leaves the others alone. Many correct systems stall under a
/// partition that is one-way or partial.
fn removes_nodes(fault: &Receipt<AnyKind>, asked: &Set<&NodeName>) -> bool {
    match fault.kind.built_in() {
        Some(FaultKind::Partition) => {
            let cut = cut_links(fault);
            let removed = minority(&cut, asked);
            let is_clean = |Link { from, to }: &Link| {
                cut.contains(&Link::new(to, from)) && (removed.contains(from) || removed.contains(to))
            };
            !removed.is_empty() && cut.iter().all(is_clean)
        }
        kind => {
            kind.is_some_and(|kind| kind.is_crash() || matches!(kind, FaultKind::Pause | FaultKind::Stop))
        }
    }
}

fn has_succeeded_by(operation: &Operation, end: u64) -> bool {
    ok(operation) && operation.ret.is_some_and(|ret| ret <= end)
}

impl LongFaults {
    pub(super) fn of(e: &Evidence<'_>, faults: &[Receipt<AnyKind>]) -> LongFaults {
        let mut periods =
            union(faults.iter().filter(|f| f.majority).map(|f| (f.start_ns, f.end_ns)).collect());
        periods.retain(|(from, to)| to - from > e.failover_ns);
        let asked = asked_nodes(e);
        let partitions = faults.iter().filter(|f| f.kind == FaultKind::Partition);
        let minorities = partitions
            .flat_map(|f| {
                minority(&cut_links(f), &asked).into_iter().map(|node| (node, f.start_ns, f.end_ns))
            })
            .collect();
        LongFaults {
            periods,
            minorities,
            failover_ns: e.failover_ns,
            has_leader: !e.record.leaders.is_empty(),
        }
    }

    /// Says when none of these operations succeeded, if one should have. A success shows that the system served only
    /// if its request was sent during the fault, and in a system with a leader, an isolated node does not make up for a
    /// majority whose requests all failed.
    pub(super) fn lack_of_service(&self, operations: &[&Operation]) -> Option<String> {
        let total: u64 = self.periods.iter().map(|(from, to)| to - from).sum();
        if total - self.periods.len() as u64 * self.failover_ns < LONG_ENOUGH {
            return None;
        }
        let (mut has_asked_majority, mut serving) = (false, Set::new());
        for o in operations {
            let Some(&(_, end)) = self.periods.iter().find(|(from, to)| (*from..=*to).contains(&o.call))
            else {
                continue;
            };
            let has_succeeded = has_succeeded_by(o, end);
            match self.node_without_majority(o).filter(|_| self.has_leader) {
                None if has_succeeded => return None,
                None => has_asked_majority = true,
                Some(node) => serving.extend(has_succeeded.then_some(node)),
            }
        }
        let exception = match Vec::from_iter(serving).join(" and ") {
            nodes if nodes.is_empty() => String::new(),
            _ if !has_asked_majority => return None,
            nodes => format!(", except at {nodes}, which had no majority"),
        };
        let (total, most) = (seconds(total), seconds(self.failover_ns));
        Some(format!(
            " during the {total} of faults that left a majority connected and lasted over {most}{exception}"
        ))
    }

    fn node_without_majority<'a>(&self, operation: &'a Operation) -> Option<&'a str> {
        let asked = operation.meta.node.as_ref()?;
        let applies = |(node, from, to): &(NodeName, u64, u64)| {
            node == asked && (*from..=*to).contains(&operation.call)
        };
        self.minorities.iter().any(applies).then_some(asked)
    }
}

/// The links between nodes that a partition cuts.
fn cut_links(partition: &Receipt<AnyKind>) -> Set<Link> {
    let links = partition.links.iter().filter_map(|link| link.parse::<Link>().ok());
    links.filter(|link| *link.from != *CLIENTS && *link.to != *CLIENTS).collect()
}

/// The nodes that are cut off from at least half of those that were `asked` or have a `cut` link, in either direction.
fn minority(cut: &Set<Link>, asked: &Set<&NodeName>) -> Set<NodeName> {
    let cut: Set<Link> =
        cut.iter().flat_map(|link| [Link::new(&link.to, &link.from), link.clone()]).collect();
    let nodes: Set<&NodeName> = cut.iter().map(|link| &link.from).chain(asked.iter().copied()).collect();
    let is_cut_off =
        |node: &&NodeName| 2 * cut.iter().filter(|link| link.from == **node).count() >= nodes.len();
    nodes.iter().copied().filter(is_cut_off).cloned().collect()
}

fn asked_nodes<'a>(e: &Evidence<'a>) -> Set<&'a NodeName> {
    e.operations.iter().filter_map(|o| o.meta.node.as_ref()).collect()
}

fn union(mut intervals: Vec<(u64, u64)>) -> Vec<(u64, u64)> {
    intervals.sort_unstable();
    let mut out: Vec<(u64, u64)> = Vec::new();
    for (a, b) in intervals {
        match out.last_mut() {
            Some(last) if a <= last.1 => last.1 = last.1.max(b),
            _ => out.push((a, b)),
        }
    }
    out
}
