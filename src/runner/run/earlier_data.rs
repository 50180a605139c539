//! Checks that a reused cluster still has the data of its earlier runs.
//!
//! Each run has keys of its own, so its checkers would miss a fault that destroys only old data, such as a snapshot.

use super::{Tenancy, Trial};
use crate::{
    adapter::hooks::is_read,
    runner::{
        doubt::{Cause, Doubt},
        notes::Notes,
        worker::{HOLD_BACK, Shared},
    },
    time,
};
use checkers::{Op, Ret, Value};
use futures_util::future::join_all;
use std::collections::BTreeSet;
use workloads::Outcome;

/// So many reads are kept of the oldest data, and as many of the latest run.
const KEPT: usize = 8;

/// Repeats the reads of earlier runs through every node, and leaves some of this run for the next.
pub(super) async fn check(trial: &Trial, shared: &Shared) {
    let (test, earlier) = (&trial.plan.scenario, &trial.earlier.samples);
    let only_grows = test.has_built_in_workload() && !test.operations().contains(&"delete");
    let has_failed = |notes: &Notes| !notes.doubts.is_empty() || notes.settling.given_up.is_some();
    if trial.tenancy == Tenancy::Sole || !only_grows || has_failed(&trial.notes.lock()) {
        return;
    }
    let own = shared.arrivals.final_ops().into_iter().filter(is_read).take(KEPT);
    let reads = Vec::from_iter(earlier.iter().map(|(read, _)| read.clone()).chain(own));
    if reads.is_empty() {
        return;
    }
    // As long as the final reads await a missing write.
    let patience = (test.bounds.final_reads.ns() / 3).max(if test.allows_late_effects() {
        test.loss_wait().ns()
    } else {
        0
    });
    let until = shared.clock.now().saturating_add(patience);
    let first_loss =
        |results: &[Ret]| earlier.iter().zip(results).position(|((_, old), new)| lacks(new, old));
    let reads = &reads;
    let through = |node| async move {
        loop {
            let results = read(shared, node, reads, until).await;
            if results.as_ref().is_some_and(|it| first_loss(it).is_none()) || shared.clock.now() >= until {
                return (&shared.members[node].name, results);
            }
            time::sleep(5 * HOLD_BACK).await;
        }
    };
    for (node, results) in join_all((0..shared.voters).map(through)).await {
        let why = match results.map(|it| (first_loss(&it), it)) {
            None if earlier.is_empty() => continue,
            None => format!("{node} no longer serves the keys of earlier runs on this cluster"),
            Some((Some(at), _)) => format!(
                "`{}` through {node} lacks data that it had after an earlier run on this cluster",
                reads[at]
            ),
            Some((None, results)) => {
                let own = reads.iter().cloned().zip(results).skip(earlier.len());
                let own =
                    own.filter(|(_, result)| values(result).iter().any(|it| value_lacks(&Value::Nil, it)));
                trial.notes.lock().samples = earlier.iter().take(KEPT).cloned().chain(own).collect();
                continue;
            }
        };
        trial.notes.lock().settling.lacks_earlier_data = true;
        return trial.doubt(Doubt::new(Cause::System, why));
    }
}

/// These reads stay out of the history, which does not have their writes.
async fn read(shared: &Shared, node: usize, reads: &[Op], until: u64) -> Option<Vec<Ret>> {
    let mut results = Vec::new();
    loop {
        if let Ok(mut client) = shared.connect(&shared.session(shared.new_process(), node, false)).await {
            while let Some(read) = reads.get(results.len())
                && let Some(Outcome::Ok(result, _)) =
                    time::timeout(shared.op_timeout, client.invoke(read)).await
            {
                results.push(result);
            }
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

fn lacks(new: &Ret, old: &Ret) -> bool {
    values(new).iter().zip(values(old)).any(|(new, old)| value_lacks(new, old))
}

/// A write of unknown outcome may still change a value, but it removes nothing.
fn value_lacks(new: &Value, old: &Value) -> bool {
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
    fn a_late_write_is_no_loss() {
        let result = |text| Ret::Value(serde_json::from_str(text).unwrap());
        for (old, kept, lost) in [("[1,2]", "[2,3,1]", "[2,3]"), ("[1]", "[1]", "null"), ("7", "8", "null")] {
            assert_eq!([kept, lost].map(|new| lacks(&result(new), &result(old))), [false, true], "{old}");
        }
        assert!(!lacks(&result("null"), &result("[]")));
    }
}
