//! Checks that a reused cluster still has the data of its earlier runs.
//!
//! Each run has keys of its own, so its checkers would miss a fault that destroys only old data, such as a snapshot.

use super::{Earlier, Tenancy, Trial, keys::Probe};
use crate::{
    adapter::hooks::is_read,
    runner::{
        doubt::{Cause, Doubt},
        notes::Notes,
        worker::{HOLD_BACK, Shared},
    },
    scenario::Test,
    time,
};
use checkers::{Op, Ret, Value};
use futures_util::future::join_all;
use std::collections::BTreeSet;

/// So many reads are kept of the oldest data, and as many of the latest run.
const KEPT: usize = 8;

/// How a read differs from what it returned after an earlier run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Difference {
    /// A late write of unknown outcome, a lagging replica or an expiry may explain it.
    Changed,
    Lost,
}

/// What a correct system may do to keys that get no more requests.
#[derive(Clone, Copy)]
struct Allowed {
    removals: bool,
    late_additions: bool,
}

/// Repeats the reads of earlier runs through every node, and leaves some of this run for the next.
pub(super) async fn check(trial: &Trial, shared: &Shared) {
    let (test, earlier) = (&trial.plan.scenario, &trial.earlier.samples);
    let has_failed = |notes: &Notes| !notes.doubts.is_empty() || notes.settling.given_up.is_some();
    if trial.tenancy == Tenancy::Sole
        || test.workload.expires_after.is_some()
        || has_failed(&trial.notes.lock())
    {
        return;
    }
    let only_reads = |op: &Op| test.own_operations().map_or_else(|| is_read(op), |own| own.is_read(op.f()));
    let own = shared.arrivals.final_ops().into_iter().filter(only_reads).take(KEPT);
    let reads = &Vec::from_iter(earlier.iter().map(|(read, _)| read.clone()).chain(own));
    if reads.is_empty() {
        return;
    }
    let (allowed, began, patience) =
        (Allowed::by(test), shared.clock.now(), test.bounds.final_reads.ns() / 3);
    // A loss is awaited for as long as in the final reads.
    let deadline = |difference| match difference {
        Difference::Lost if test.allows_late_effects() => {
            began.saturating_add(patience.max(test.loss_wait().ns()))
        }
        _ => began.saturating_add(patience),
    };
    let worst = |results: &[Ret]| {
        let all = earlier.iter().zip(results).enumerate().filter_map(|(at, ((read, old), new))| {
            // Late writes often change recent keys, and this run's own keys show what a fault does to recent data.
            let counts = |it: &Difference| *it == Difference::Lost || at < trial.earlier.oldest_samples;
            Some((allowed.compare(new, old).filter(counts)?, read))
        });
        all.rev().max_by_key(|(difference, _)| *difference)
    };
    let through = |node| async move {
        loop {
            let results = read(shared, node, reads, deadline(allowed.absence())).await;
            if results.as_deref().and_then(worst).is_none_or(|(it, _)| shared.clock.now() >= deadline(it)) {
                return (&shared.members[node].name, results);
            }
            time::sleep(5 * HOLD_BACK).await;
        }
    };
    let mut differences = Vec::new();
    for (node, results) in join_all((0..shared.voters).map(through)).await {
        match results.map(|it| (worst(&it), it)) {
            None if earlier.is_empty() => {}
            None => differences
                .push((allowed.absence(), format!("{node} no longer serves the keys of earlier runs"))),
            Some((Some((difference, read)), _)) => {
                let how =
                    if difference == Difference::Lost { "lacks data that" } else { "has other data than" };
                differences
                    .push((difference, format!("`{read}` through {node} {how} it had after an earlier run")));
            }
            Some((None, results)) => {
                let own = reads.iter().cloned().zip(results).skip(earlier.len());
                trial.notes.lock().samples = earlier.iter().take(KEPT).cloned().chain(own).collect();
            }
        }
    }
    let Some((difference, why)) = differences.into_iter().max() else { return };
    trial.doubt(Doubt::new(Cause::System, why + " on this cluster"));
    let settling = &mut trial.notes.lock().settling;
    (settling.changed_earlier_data, settling.lacks_earlier_data) = (true, difference == Difference::Lost);
}

impl Earlier {
    /// Whether the samples would prove it if the cluster lost all of its data.
    pub(crate) fn would_prove_loss(&self, test: &Test) -> bool {
        let mut values = self.samples.iter().flat_map(|(_, result)| values(result));
        !Allowed::by(test).removals && values.any(|it| lacks(&Value::Nil, it))
    }
}

/// Whether some node still answers a read of an earlier run. True if no such read was kept.
pub(super) async fn is_served(trial: &Trial, shared: &Shared) -> bool {
    let Some((oldest, _)) = trial.earlier.samples.first() else { return true };
    let through = |node| read(shared, node, std::slice::from_ref(oldest), 0);
    join_all((0..shared.voters).map(through)).await.iter().any(Option::is_some)
}

/// These reads stay out of the history, which does not have their writes.
async fn read(shared: &Shared, node: usize, reads: &[Op], until: u64) -> Option<Vec<Ret>> {
    let mut results = Vec::new();
    loop {
        let mut probe = Probe::of_workload(shared, shared.workload, node);
        while let Some(read) = reads.get(results.len())
            && let Some(result) = probe.send(read.clone()).await.result()
        {
            results.push(result.clone());
        }
        if results.len() == reads.len() || shared.clock.now() >= until {
            return Some(results).filter(|it| it.len() == reads.len());
        }
        time::sleep(HOLD_BACK).await;
    }
}

fn values(result: &Ret) -> &[Value] {
    match result {
        Ret::Value(value) => std::slice::from_ref(value),
        Ret::Txn(values) => values,
        _ => &[],
    }
}

impl Allowed {
    fn by(test: &Test) -> Allowed {
        Allowed {
            removals: !test.has_built_in_workload() || test.operations().contains(&"delete"),
            late_additions: test.is_eventual() || test.allows_late_effects(),
        }
    }

    /// What it means if data is gone.
    fn absence(self) -> Difference {
        if self.removals { Difference::Changed } else { Difference::Lost }
    }

    fn compare(self, new: &Ret, old: &Ret) -> Option<Difference> {
        if lacks_any(new, old) {
            return Some(self.absence());
        }
        let is_same = match (new, old) {
            // A set has no order.
            (Ret::Value(Value::List(new)), Ret::Value(Value::List(old))) => {
                let known = BTreeSet::from_iter(&old[..]);
                new.iter().filter(|it| !self.late_additions || known.contains(it)).count() == old.len()
            }
            _ => new == old,
        };
        (!is_same).then_some(Difference::Changed)
    }
}

pub(super) fn lacks_any(new: &Ret, old: &Ret) -> bool {
    values(new).iter().zip(values(old)).any(|(new, old)| lacks(new, old))
}

/// A write of unknown outcome may still change a value, but it removes nothing.
fn lacks(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::List(new), Value::List(old)) => {
            !BTreeSet::from_iter(&old[..]).is_subset(&new.iter().collect())
        }
        (_, Value::List(old)) => !old.is_empty(),
        (_, Value::Nil | Value::Int(0)) => false,
        _ => *new == Value::Nil,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_no_late_write_explains_is_a_loss() {
        let (changed, lost) = (Some(Difference::Changed), Some(Difference::Lost));
        let result = |text| Ret::Value(serde_json::from_str(text).unwrap());
        for (old, new, expected) in [
            ("[1,2]", "[2,1]", [None; 2]),
            ("[1,2]", "[2,3,1]", [changed, None]),
            ("[1,2]", "[1,2,1]", [changed; 2]),
            ("[1,2]", "[2,3]", [lost, changed]),
            ("[1]", "null", [lost, changed]),
            ("7", "7", [None; 2]),
            ("7", "3", [changed; 2]),
            ("7", "null", [lost, changed]),
            ("null", "7", [changed; 2]),
        ] {
            let systems = [false, true].map(|it| Allowed { removals: it, late_additions: it });
            assert_eq!(
                systems.map(|it| it.compare(&result(new), &result(old))),
                expected,
                "{old}, then {new}"
            );
        }
    }
}
