//! Finds acknowledged data that a healed system answers with errors, while it serves other keys.
//!
//! A store that detects its own corruption shows a loss in this way, and no checker objects to a failed read.

use super::{Hang, PAUSE, applies, logs, patience, strain::Strain};
use crate::runner::{
    doubt::{Cause, Doubt},
    key_layout::keys_of,
    record::Record,
    run::{Trial, keys::Probe},
    service::Access,
    witnesses::effects::{Effect, Effects},
    worker::{FINAL, Shared},
};
use checkers::{Op, OpOutcome, Operation};
use nemesis::Span;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};
use workloads::Outcome;

/// So many failing reads are repeated, and as many other keys are tried.
const TRIED: usize = 8;

/// Reads that have failed although their keys hold acknowledged data.
pub(in crate::runner) struct Suspects {
    /// The workload whose client sends them.
    pub(in crate::runner) workload: &'static str,
    /// Each with the index of its node.
    pub(in crate::runner) failing: Vec<(usize, Op)>,
    /// Reads of other keys.
    pub(in crate::runner) others: Vec<Op>,
    /// Since when they fail, by the run's clock.
    pub(in crate::runner) since: u64,
}

/// The final reads that have never succeeded at some node, with its name and their first attempt. Only keys count that
/// an acknowledged write has filled and that nothing may have emptied, since a missing key may be an error by design.
pub(in crate::runner) fn failed_final_reads(
    operations: impl Iterator<Item = Operation>,
    effects: &Effects,
) -> Vec<(String, Op, u64)> {
    let (mut filled, mut emptied, mut failing) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for operation in operations {
        let keys = keys_of(&operation.op);
        match (effects.effect(&operation.op), &operation.outcome) {
            (Effect::None, outcome) if operation.meta.phase.as_deref() == Some(FINAL) => {
                let place = (
                    operation.meta.node.as_deref().unwrap_or_default().to_owned(),
                    keys,
                    operation.op.f().to_owned(),
                );
                let first =
                    failing.entry(place).or_insert_with(|| Some((operation.op.clone(), operation.call)));
                first.take_if(|_| matches!(outcome, OpOutcome::Ok(_)));
            }
            (Effect::None, _) | (_, OpOutcome::Fail) => {}
            (Effect::Fills, OpOutcome::Ok(ret)) => {
                filled.extend(
                    Effects::written(&operation.op, ret).into_iter().map(|key| (key, operation.call)),
                );
            }
            (Effect::Fills, _) => {}
            (Effect::MayEmpty, outcome) => {
                let end = operation.ret.filter(|_| matches!(outcome, OpOutcome::Ok(_))).unwrap_or(u64::MAX);
                for key in keys {
                    emptied.entry(key).and_modify(|last: &mut u64| *last = end.max(*last)).or_insert(end);
                }
            }
        }
    }
    let holds_data =
        |key: &i64| filled.get(key).is_some_and(|call| emptied.get(key).is_none_or(|end| end < call));
    let failing = failing.into_iter().filter(|((_, keys, _), _)| keys.iter().any(holds_data));
    failing.filter_map(|((node, ..), first)| first.map(|(op, call)| (node, op, call))).collect()
}

/// Repeats the reads on new connections for as long as a hang would be awaited. `None` if one may only be slow.
pub(in crate::runner) async fn examine(
    trial: &Trial,
    shared: &Shared,
    record: &Record,
    Suspects { workload, failing, mut others, since }: Suspects,
) -> Option<Hang> {
    if !applies(trial, shared, record) {
        return None;
    }
    let keys = BTreeSet::from_iter(failing.iter().flat_map(|(_, op)| keys_of(op)));
    others.retain(|op| keys_of(op).iter().all(|key| !keys.contains(key)));
    let (patience, mut strain) = (patience(trial, record), Strain::default());
    let mut failing =
        Vec::from_iter(failing.into_iter().take(TRIED).map(|(node, op)| (node, op, String::new())));
    loop {
        let mut left = Vec::new();
        for (node, op, _) in failing {
            if let Some(error) = error_of(shared, workload, node, &op).await {
                left.push((node, op, error));
            }
        }
        failing = left;
        if failing.is_empty() || Duration::from_nanos(shared.clock.now() - since) >= patience {
            break;
        }
        strain.watch_for(2 * PAUSE).await;
    }
    let mut nodes = BTreeSet::new();
    for node in BTreeSet::from_iter(failing.iter().map(|(node, ..)| *node)) {
        let mut probe = Probe::of_workload(shared, workload, node);
        // The latest keys and the earliest are the least alike.
        for op in others.iter().rev().take(TRIED).chain(others.iter().take(TRIED)) {
            if nodes.contains(&node) || probe.send(op.clone()).await.result().is_some() {
                nodes.insert(node);
            }
        }
    }
    failing.retain(|(node, ..)| nodes.contains(node));
    let name = |node: usize| shared.members[node].name.clone();
    let error = |(node, op, why): &(usize, Op, String)| {
        format!("{op} at {}: {}", name(*node), hosts::secrets::mask(why))
    };
    let errors = Some(Vec::from_iter(failing.iter().map(error))).filter(|all| !all.is_empty())?;
    let at = vec![(Access::Read, Vec::from_iter(nodes.into_iter().map(name)))];
    let faults = record.all_faults();
    let busy = strain.doubt(record, trial.logs.first().and_then(|log| log.parent())).await;
    Some(Hang {
        keys: BTreeSet::from_iter(failing.iter().flat_map(|(_, op, _)| keys_of(op))).into_iter().collect(),
        logs: logs(trial, &at).await,
        failing: at,
        since_ns: faults.iter().map(|fault| fault.start_ns).min().unwrap_or(since),
        healed_ns: faults.iter().map(|fault| fault.end_ns).max().unwrap_or(record.load_end_ns),
        waited: Span(patience),
        errors,
        doubt: busy.map(|why| Doubt::new(Cause::Machine, why)),
        has_recurred: false,
    })
}

/// The error with which a node answers a read. A timeout, a rate limit or a response that the test cannot read is none.
async fn error_of(shared: &Shared, workload: &'static str, node: usize, op: &Op) -> Option<String> {
    let sent = Probe::of_workload(shared, workload, node).send(op.clone()).await;
    let is_answer = sent.process.is_some()
        && sent.took < shared.attempt_timeout.min(shared.op_timeout) * 9 / 10
        && !sent.exchange.reports_overload
        && sent.exchange.uninterpretable.is_none();
    match sent.outcome {
        Outcome::Fail(why) | Outcome::Info(why) if is_answer => Some(why),
        _ => None,
    }
}
