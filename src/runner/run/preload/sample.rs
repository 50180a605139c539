//! Reads a sample of the preloaded keys before the load and after it. Old data is what maintenance rewrites.

use crate::{
    runner::{
        doubt::{Cause, Doubt},
        hangs::unreadable::{self, Suspects},
        key_layout::keys_of,
        record::Record,
        run::{Tenancy, Trial, earlier_data, keys::Probe},
        witnesses::effects::{Effect, Effects},
        worker::{HOLD_BACK, Shared},
    },
    scenario::{Test, retention::OldData},
    time,
    warning::Warning,
};
use checkers::{Mop, Op, ReadMode, Ret};
use futures_util::future::join_all;
use nemesis::NodeName;
use std::sync::Arc;

/// The most keys in a sample.
const SIZE: i64 = 64;
/// A node is given up when so many reads in a row get no result.
const MOST_FAILURES: usize = 8;

/// Whether this is one of the sampled ones among `count` keys. They are spread evenly, with the first and the last.
pub(super) fn includes(index: i64, count: i64) -> bool {
    // An odd stride, so that no partition by a power of two is left out.
    index % ((count / SIZE) | 1) == 0 || index == count - 1
}

/// The sampled writes of `preload`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writes {
    pub(super) workload: &'static str,
    pub(super) all: Vec<Op>,
    /// Whether a write was sent again, so that its first attempt may still take effect.
    pub(super) has_retries: bool,
    /// Whether the system has chosen the values itself.
    pub(super) is_batched: bool,
    /// When they began, by [`time::now`].
    pub(super) began: u64,
}

#[derive(Clone, Debug)]
struct Entry {
    write: Op,
    read: Op,
    /// What the read returned before the load, unless that was nothing yet.
    result: Option<Ret>,
}

#[derive(Clone, Debug)]
pub(crate) struct Sample {
    workload: &'static str,
    entries: Vec<Entry>,
    /// Whether any other result is wrong.
    is_exact: bool,
    began: u64,
}

/// Sampled keys that no longer hold their data.
#[derive(Clone, Debug)]
pub(crate) struct Loss {
    pub(crate) node: NodeName,
    pub(crate) keys: Vec<i64>,
    pub(crate) sampled: usize,
    /// The first read, with what it returned then and now.
    pub(crate) example: String,
    /// The age of the data when it was first missed, in nanoseconds. `None` if it has changed rather than vanished.
    pub(crate) vanished_after: Option<u64>,
}

fn read_of(test: &Test, effects: &Effects, write: &Op) -> Option<Op> {
    let key = *keys_of(write).first()?;
    let mode = if test.profile().any_workload { ReadMode::Default } else { test.workload.read_mode };
    match write {
        Op::Write { .. } | Op::Add { .. } => Some(Op::Read { key: key.into(), mode }),
        Op::Txn { .. } => Some(Op::Txn { mops: [Mop::Read { key: key.into() }].into() }),
        _ => effects
            .read_of(key, write)
            .filter(|read| effects.is_modelled_read(read.f()) && effects.effect(write) == Effect::Fills),
    }
}

/// What the read must return after this write to an empty key, where that does not depend on the workload.
fn written_result(write: &Op) -> Option<Ret> {
    match write {
        Op::Write { value, .. } => Some(Ret::Value(value.clone())),
        Op::Txn { mops } => match &mops[..] {
            [Mop::Write { value, .. }] => Some(Ret::Txn([value.clone()].into())),
            [Mop::Append { value, .. }] => Some(Ret::Txn([[value.clone()].into_iter().collect()].into())),
            _ => None,
        },
        _ => None,
    }
}

/// Notes what the sampled keys hold.
pub(in crate::runner::run) async fn take(trial: &Trial, shared: &Shared, writes: Writes) {
    let test = &trial.plan.scenario;
    // Locks and ids are no stored data, so such a test promises nothing about it.
    let stores = |f: &&str| !["acquire", "release", "use", "generate", "echo"].contains(f);
    if writes.all.is_empty() || test.own_operations().is_none() && !test.operations().iter().any(stores) {
        return;
    }
    let (effects, mut entries) = (Effects::of(test), Vec::new());
    let mut probe = Probe::of_workload(shared, writes.workload, 0);
    let is_known = !writes.has_retries && !writes.is_batched;
    for write in writes.all {
        let Some(read) = read_of(test, &effects, &write) else { continue };
        let mut result = None;
        for _ in 0..=shared.voters {
            result = probe.send(read.clone()).await.result().cloned();
            if result.is_some() {
                break;
            }
            probe.next_node();
        }
        let is_served = result.is_some();
        result.take_if(|ret| effects.shows_empty(&read, ret, &write) == Some(true));
        let result = result.map(|seen| written_result(&write).filter(|_| is_known).unwrap_or(seen));
        entries.push(Entry { write, read, result });
        if !is_served
            && entries.iter().rev().take(MOST_FAILURES).filter(|it| it.result.is_none()).count()
                == MOST_FAILURES
        {
            break;
        }
    }
    if entries.is_empty() {
        return trial
            .warn(Warning::less_coverage("preloaded data is not read back, since no read shows its writes"));
    }
    let is_exact = !writes.has_retries && !test.is_eventual() && !test.allows_late_effects();
    let sample = Sample { workload: writes.workload, entries, is_exact, began: writes.began };
    trial.notes.lock().preload_sample = Some(Arc::new(sample));
}

/// What is wrong with the result for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    Vanished,
    Changed,
    NoResult,
}

impl Sample {
    fn flaw(&self, effects: &Effects, entry: &Entry, ret: Option<&Ret>) -> Option<Flaw> {
        let Some(ret) = ret else { return Some(Flaw::NoResult) };
        if effects.shows_empty(&entry.read, ret, &entry.write) == Some(true) {
            return Some(Flaw::Vanished);
        }
        let is_allowed = |old: &Ret| old == ret || !self.is_exact && !earlier_data::lacks_any(ret, old);
        entry.result.as_ref().filter(|old| !is_allowed(old)).map(|_| Flaw::Changed)
    }

    /// Reads through one node, and again what is wrong until `patience` has passed. Returns what is wrong then, and
    /// when something was first missing.
    async fn read(
        &self,
        shared: &Shared,
        effects: &Effects,
        node: usize,
        patience: u64,
    ) -> (Vec<Wrong<'_>>, u64) {
        let (mut probe, deadline) = (Probe::of_workload(shared, self.workload, node), time::now() + patience);
        let (mut open, mut first_missed) = (Vec::from_iter(&self.entries), u64::MAX);
        loop {
            let (mut wrong, mut timeouts) = (Vec::new(), 0);
            for entry in open {
                let sent =
                    if timeouts < MOST_FAILURES { Some(probe.send(entry.read.clone()).await) } else { None };
                timeouts += usize::from(sent.as_ref().is_some_and(|it| it.took >= shared.op_timeout / 2));
                let ret = sent.as_ref().and_then(|sent| sent.result().cloned());
                wrong.extend(self.flaw(effects, entry, ret.as_ref()).map(|flaw| Wrong { entry, flaw, ret }));
            }
            if wrong.iter().any(|it| it.flaw == Flaw::Vanished) {
                first_missed = first_missed.min(time::now());
            }
            if wrong.is_empty() || time::now() >= deadline {
                return (wrong, first_missed);
            }
            open = wrong.iter().map(|it| it.entry).collect();
            time::sleep(5 * HOLD_BACK).await;
        }
    }
}

struct Wrong<'a> {
    entry: &'a Entry,
    flaw: Flaw,
    ret: Option<Ret>,
}

/// Reads the sample through every node. A replica gets as long to catch up as in the final reads.
pub(in crate::runner::run) async fn check(trial: &Trial, shared: &Shared, record: &mut Record) {
    let (test, began) = (&trial.plan.scenario, shared.clock.now());
    let sample = trial.notes.lock().preload_sample.clone().or(trial.earlier.preload_sample.clone());
    let Some(sample) = sample.filter(|_| record.hang.is_none() && !record.lost_progress) else { return };
    if test.workload.expires_after.is_some_and(|limit| time::now() - sample.began >= limit.ns() / 2) {
        return trial
            .warn(Warning::less_coverage("preloaded data is not read back, since it may have expired"));
    }
    let (effects, late) =
        (Effects::of(test), if test.allows_late_effects() { test.loss_wait().ns() } else { 0 });
    // Data that was never seen may be as late as any effect.
    let is_unseen = sample.entries.iter().any(|entry| entry.result.is_none());
    let patience = (test.bounds.final_reads.ns() / 3).max(if is_unseen { late } else { 0 });
    let age = time::now() - sample.began;
    let all = join_all((0..shared.voters).map(|node| sample.read(shared, &effects, node, patience))).await;
    if let Some(loss) =
        all.iter().enumerate().find_map(|(node, it)| loss(&sample, &shared.members[node].name, it))
    {
        if trial.tenancy == Tenancy::Later {
            // Only a new cluster can show which run has lost it.
            trial.doubt(Doubt::new(Cause::System, format!("{} on this cluster", loss.in_words())));
            let settling = &mut trial.notes.lock().settling;
            return (settling.changed_earlier_data, settling.lacks_earlier_data) = (true, true);
        }
        return match trial.excuses().are_tolerated(&record.all_faults()) {
            true => trial.notes.lock().preload_loss = Some(loss),
            false => trial.doubt(Doubt::new(Cause::System, loss.in_words())),
        };
    }
    let each =
        all.iter().enumerate().flat_map(|(node, (wrong, _))| wrong.iter().map(move |it| (node, it.entry)));
    let failing = Vec::from_iter(each.map(|(node, entry)| (node, entry.read.clone())));
    let Some((node, read)) = failing.first() else {
        let checks = trial.options.expiry_check.iter();
        return checks.for_each(|check| check.seen.lock().learn(OldData::Preloaded, age, false));
    };
    let why = format!(
        "preloaded data could not be read back through {}, such as by `{read}`",
        shared.members[*node].name
    );
    trial.doubt(Doubt::new(Cause::System, why + &shared.last_error(read.f())));
    let mut others = Vec::from_iter(sample.entries.iter().map(|entry| entry.read.clone()));
    if sample.workload == shared.workload {
        others
            .extend(shared.arrivals.final_ops().into_iter().filter(|op| effects.effect(op) == Effect::None));
    }
    let suspects = Suspects { workload: sample.workload, failing, others, since: began };
    record.hang = unreadable::examine(trial, shared, record, suspects).await;
}

fn loss(sample: &Sample, node: &NodeName, (wrong, first_missed): &(Vec<Wrong<'_>>, u64)) -> Option<Loss> {
    let lost = wrong.iter().filter(|it| it.flaw != Flaw::NoResult);
    let Wrong { entry, ret, .. } = lost.clone().min_by_key(|it| it.flaw == Flaw::Vanished)?;
    let before =
        entry.result.as_ref().map_or(format!("after `{}`", entry.write), |old| format!("instead of {old}"));
    Some(Loss {
        node: node.clone(),
        keys: lost.clone().flat_map(|it| keys_of(&it.entry.read)).collect(),
        sampled: sample.entries.len(),
        example: hosts::secrets::mask(&format!("`{}` returns {} {before}", entry.read, ret.as_ref()?))
            .into_owned(),
        vanished_after: lost
            .clone()
            .all(|it| it.flaw == Flaw::Vanished)
            .then(|| first_missed.saturating_sub(sample.began)),
    })
}

impl Loss {
    pub(crate) fn in_words(&self) -> String {
        let Loss { node, keys, sampled, example, .. } = self;
        format!("{} of {sampled} sampled preloaded keys lack their data at {node}: {example}", keys.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_is_bounded_and_reaches_both_ends() {
        for count in [1, 63, 64, 127, 128, 200, 4096, 100_000] {
            let sample = Vec::from_iter((0..count).filter(|index| includes(*index, count)));
            assert_eq!((sample[0], sample[sample.len() - 1]), (0, count - 1));
            assert!((count.min(SIZE / 2)..=2 * SIZE).contains(&(sample.len() as i64)), "{count}");
            assert!(count == 1 || sample.iter().any(|index| index % 2 == 1));
        }
    }
}
