//! The final reads, in rounds that are repeated while the system is still catching up.

use super::{Connection, FINAL, HOLD_BACK, Shared, is_told};
use crate::{adapter::hooks::is_read, time::sleep};
use checkers::{
    Key, Kind, Meta, Op, Process, Ret,
    properties::{Ending, WaitBound, Waited},
};
use futures_util::future::BoxFuture;
use serde_json::Value as Json;
use std::{collections::HashMap, sync::Arc, time::Duration};
use tokio::task::JoinSet;
use workloads::Outcome;

/// The pause between two rounds of a long wait, which must not fill the history with reads.
const SLOW: Duration = Duration::from_secs(1);

/// Whether the history so far lacks an effect that may still come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lacks {
    No,
    /// The checkers have no verdict.
    Perhaps,
    Yes,
}

pub(crate) type LacksEffects<'a> = &'a (dyn Fn() -> BoxFuture<'a, Lacks> + Sync);

/// The wait for an effect that is still missing when the final reads have stopped changing.
#[derive(Clone, Copy)]
pub(crate) struct LossWait<'a> {
    /// The reads go on until they have taken so long, in nanoseconds.
    pub(crate) least: u64,
    pub(crate) bound: WaitBound,
    /// Is told after each round for how long the reads have gone on, if that is only because of this wait.
    pub(crate) on_round: &'a (dyn Fn(Option<u64>) + Sync),
}

/// For how long final reads are repeated. Times are in nanoseconds.
#[derive(Clone, Copy)]
pub(crate) struct Repeats<'a> {
    /// For one round.
    pub(crate) round: u64,
    /// For all rounds.
    pub(crate) limit: u64,
    /// While an effect is missing, they go on until they have not changed for so long.
    pub(crate) patience: u64,
    /// The same until they have changed once.
    pub(crate) first_patience: u64,
    /// The same while none is missing. With `None`, only keys that lack a write are read again.
    pub(crate) watch: Option<u64>,
    /// When the `settled` probes were first polled, if they held.
    pub(crate) probed: Option<u64>,
    /// Until when they go on in any case, since a redelivery may repeat an effect. By the run's clock.
    pub(crate) not_before: u64,
    /// For workloads whose generator cannot tell.
    pub(crate) lacks_effects: Option<LacksEffects<'a>>,
}

impl Repeats<'_> {
    /// Those of `bounds.final-reads` alone.
    pub(crate) fn within(limit: u64) -> Self {
        let patience = limit / 3;
        Repeats {
            round: limit,
            limit,
            patience,
            first_patience: patience,
            watch: None,
            probed: None,
            not_before: 0,
            lacks_effects: None,
        }
    }

    /// After `settled` probes have held, only a job in progress is expected, unless the reads show otherwise.
    pub(crate) fn after_probes(self, began: u64) -> Self {
        Repeats { probed: Some(began), watch: Some(0), first_patience: self.limit / 10, ..self }
    }

    fn needed(&self, lags: bool, has_changed: bool) -> u64 {
        let watch = self.watch.unwrap_or(0);
        match lags {
            true if has_changed => self.patience.max(watch),
            true => self.first_patience.max(watch),
            false => watch,
        }
    }
}

/// What the final reads left open.
#[derive(Default)]
pub(crate) struct Unfinished {
    pub(crate) unanswered: usize,
    /// Whether they reached their limit before they had stopped changing.
    pub(crate) is_changing: bool,
    /// How long they took, if they ended although an effect was missing.
    pub(crate) given_up: Option<Waited>,
    /// When they last showed something new, in nanoseconds since they began.
    pub(crate) last_change: Option<u64>,
}

/// Sends each operation through one node until it is answered, or the time is up. Returns how many
/// stayed unanswered.
///
/// The reads of a key are repeated while one of them lacks a write. That ends once no final read has shown
/// anything new for a third of the time. Checkers report a loss only then.
pub async fn final_reads(shared: Arc<Shared>, node: usize, ops: Vec<Op>, until: u64) -> usize {
    let repeats = Repeats::within(until.saturating_sub(shared.clock.now()));
    read_until_stable(&shared, vec![(node, ops)], repeats, None).await.unanswered
}

/// Sends each list of operations through a connection to its node, all lists at once. `loss_wait` is for tests
/// that allow late effects.
pub(crate) async fn read_until_stable(
    shared: &Arc<Shared>,
    lists: Vec<(usize, Vec<Op>)>,
    repeats: Repeats<'_>,
    loss_wait: Option<LossWait<'_>>,
) -> Unfinished {
    let began = shared.clock.now();
    let end = began.saturating_add(repeats.limit);
    let reader =
        |(node, ops)| Reader { shared: shared.clone(), node, ops, connection: None, last: HashMap::new() };
    let mut readers: Vec<Reader> = lists.into_iter().map(reader).collect();
    let has_reads = !readers.is_empty();
    // The answer of `lacks_effects`, and the last change before it.
    let mut checked: Option<(u64, Lacks)> = None;
    let mut is_repeat = false;
    loop {
        let until = end.min(shared.clock.now().saturating_add(repeats.round));
        let keeps_all = repeats.watch.is_some();
        let mut round = JoinSet::new();
        for mut reader in readers.drain(..) {
            round.spawn(async move { (reader.round(until, is_repeat, keeps_all).await, reader) });
        }
        let (results, rest): (Vec<_>, Vec<_>) = round.join_all().await.into_iter().unzip();
        if results.iter().any(Result::is_err) {
            note(shared, Ending::CutShort);
            let unanswered = results.into_iter().filter_map(Result::err).sum();
            return Unfinished { unanswered, is_changing: unanswered == 0, ..Unfinished::default() };
        }
        readers.extend(rest.into_iter().filter(|reader| !reader.ops.is_empty()));
        let change = shared.catch_up.lock().last_change().filter(|change| *change >= began);
        let (now, changed) = (shared.clock.now(), change.unwrap_or(began));
        let is_stable = |lags: bool| match repeats.needed(lags, change.is_some()) {
            0 => true,
            needed => is_repeat && now - changed >= needed,
        };
        let mut lacks = if results.contains(&Ok(true)) { Lacks::Yes } else { Lacks::No };
        let mut is_done = readers.is_empty() || is_stable(lacks == Lacks::Yes);
        if let Some(lacks_effects) = repeats.lacks_effects.filter(|_| is_done && !readers.is_empty())
            && lacks == Lacks::No
            && (!is_stable(true) || loss_wait.is_some())
        {
            if checked.is_none_or(|(after, _)| after != changed) {
                checked = Some((changed, lacks_effects().await));
            }
            lacks = checked.map_or(lacks, |(_, lacks)| lacks);
            is_done = lacks == Lacks::No || is_stable(true);
        }
        let wait = loss_wait.filter(|_| lacks == Lacks::Yes);
        let for_loss = wait.map_or(0, |wait| began.saturating_add(wait.least).saturating_sub(now));
        let for_duplicates = if readers.is_empty() { 0 } else { repeats.not_before.saturating_sub(now) };
        loss_wait.inspect(|wait| (wait.on_round)((is_done && for_loss > 0).then_some(now - began)));
        let left = Duration::from_nanos(for_loss.max(for_duplicates));
        if is_done && left.is_zero() {
            let waited =
                Waited::new(repeats.probed.is_some(), now - repeats.probed.unwrap_or(began), now - changed);
            let waited = waited.with_bound(wait.map(|wait| wait.bound));
            if is_repeat || has_reads && repeats.probed.is_some() {
                note(shared, Ending::Stable(waited));
            }
            let last_change = change.map(|change| change - began);
            return Unfinished { given_up: wait.map(|_| waited), last_change, ..Unfinished::default() };
        }
        is_repeat = true;
        sleep(if is_done { SLOW.min(left) } else { 5 * HOLD_BACK }).await;
    }
}

/// Tells the checkers, which have only the history, that the final reads prove no loss.
pub(crate) fn note_cut_short(shared: &Shared) {
    note(shared, Ending::CutShort);
}

pub(crate) fn note(shared: &Shared, ending: Ending) {
    if let Some(op) = ending.event() {
        shared.journal.record(Process::Observer, Kind::Info, op, None, Meta::default());
    }
}

struct Reader {
    shared: Arc<Shared>,
    node: usize,
    ops: Vec<Op>,
    connection: Option<Connection>,
    /// The last result of each operation that no model describes.
    last: HashMap<Op, Json>,
}

impl Reader {
    /// Whether a response lacks a write, or else how many are missing.
    async fn round(&mut self, until: u64, is_repeat: bool, keeps_all: bool) -> Result<bool, usize> {
        let (mut ops, mut lagging) = (std::mem::take(&mut self.ops), Vec::new());
        for (done, op) in ops.iter().enumerate() {
            let was_sent = self.shared.clock.now() < until;
            let Some(lags) = self.lags(op, until).await else {
                // Those that were not repeated have an answer from the last round.
                return Err(if is_repeat { usize::from(was_sent) } else { ops.len() - done });
            };
            lagging.extend(lags.then(|| first_key(op)));
        }
        lagging.sort();
        let is_watched = |op: &Op| keeps_all && (is_read(op) || matches!(op, Op::Custom { .. }));
        ops.retain(|op| is_watched(op) || lagging.binary_search(&first_key(op)).is_ok());
        // Under a limit on connections, another reader may be waiting for this one's.
        self.connection.take_if(|_| ops.is_empty());
        self.ops = ops;
        Ok(!lagging.is_empty())
    }

    /// Whether the response to an operation lacks a write. `None` if there is none in time.
    async fn lags(&mut self, op: &Op, until: u64) -> Option<bool> {
        let Outcome::Ok(mut ret, _) = self.send(op, until).await? else { return Some(false) };
        let shared = self.shared.clone();
        let lags = shared.arrivals.lags(op, &ret);
        if let Ret::Custom(result) = &mut ret
            && shared.sender.is_some()
            && !shared.declared_reads.contains(&op.f())
            && self.last.insert(op.clone(), result.clone()).is_some_and(|last| last != *result)
            && let Some(Outcome::Ok(Ret::Custom(again), _)) = self.send(op, until).await
        {
            *result = steady(result, &again);
        }
        shared.catch_up.lock().note(&shared.members[self.node].name, op, &ret, shared.clock.now());
        Some(lags)
    }

    async fn send(&mut self, op: &Op, until: u64) -> Option<Outcome> {
        let (shared, name) = (&*self.shared, &self.shared.members[self.node].name);
        let mut unused = None;
        while shared.clock.now() < until {
            let (process, mut client) = match self.connection.take() {
                Some(connection) => connection,
                None => {
                    let process = unused.take().unwrap_or_else(|| shared.new_process());
                    match shared.connect(&shared.session(process, self.node, false)).await {
                        Ok(client) => (process, client),
                        Err(_) => {
                            unused = Some(process);
                            sleep(HOLD_BACK).await;
                            continue;
                        }
                    }
                }
            };
            let meta = Meta { node: Some(name.clone()), phase: Some(FINAL.into()), ..Meta::default() };
            let outcome = shared.ask(&mut *client, process, op.clone(), meta).await;
            if is_told(&outcome) {
                self.connection = Some((process, client));
                return Some(outcome);
            }
            sleep(HOLD_BACK).await;
        }
        None
    }
}

/// The reads that agree in this are repeated together.
fn first_key(op: &Op) -> Option<Key> {
    match op {
        Op::Txn { mops } => mops.first().map(|mop| mop.key().clone()),
        _ => op.key().cloned(),
    }
}

/// A result without what differs in the very next one, such as a ticket number or a timestamp. That is no
/// progress of the system. The plain elements of a list stay, since they may come in any order.
fn steady(result: &Json, next: &Json) -> Json {
    match (result, next) {
        (Json::Object(fields), Json::Object(_)) => {
            fields.iter().map(|(name, field)| (name, steady(field, &next[name]))).collect()
        }
        (Json::Array(items), Json::Array(others)) => {
            let item = |(at, item): (usize, &Json)| match item.is_object() && !others.contains(item) {
                true => steady(item, &next[at]),
                false => item.clone(),
            };
            items.iter().enumerate().map(item).collect()
        }
        _ if result == next => result.clone(),
        _ => Json::Null,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn what_changes_with_every_read_is_left_out() {
        let read = |now: u8, ids: [u8; 2]| json!({"now": now, "ids": ids, "jobs": [{"id": 1, "age": now}]});
        let expected = json!({"now": null, "ids": [1, 2], "jobs": [{"id": 1, "age": null}]});
        assert_eq!(steady(&read(7, [1, 2]), &read(8, [2, 1])), expected);
        assert_eq!([steady(&json!(7), &json!(8)), steady(&json!(7), &json!(7))], [json!(null), json!(7)]);
    }
}
