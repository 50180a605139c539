//! Finds out by harmless reads which keys are empty.

use super::probe::{Probe, Sent};
use crate::{
    adapter::{client_number, exchange::Status, hooks::is_read},
    operations::{normalized, rehearsal},
    runner::{
        key_layout::map_keys,
        run::Trial,
        worker::{HOLD_BACK, Shared},
    },
    scenario::Test,
    time::{sleep, timeout},
};
use checkers::{Op, Ret, Value};
use futures_util::future::{join, join_all};
use parking_lot::Mutex;
use std::{collections::BTreeMap, ops::Range, pin::pin, time::Duration};
use workloads::WorkloadSpec;

/// How often a read without a result is sent before its key is given up.
const ATTEMPTS: usize = 3;
/// A search ends when it has passed so many more keys in use than empty ones.
const MOST_IN_USE: usize = 64;
/// With how many others the first random key is compared.
const NEIGHBOURS: i64 = 2;
/// A further client is connected for so many keys.
const KEYS_PER_CLIENT: usize = 64;
/// If a search takes longer than this, the system is slow to respond, and the load's other clients join in.
const SLOW_SEARCH: Duration = Duration::from_millis(500);
/// The HTTP statuses and gRPC codes with which a service withholds a record that is private or archived.
const OF_WITHHELD_RECORDS: [u16; 7] = [401, 403, 404, 410, 5, 7, 16];

fn has_content(result: &Ret) -> bool {
    !["", "nil", "null", "0", "false", "\"\""].contains(&result.to_string().trim_matches(['[', ']']))
}

/// The responses to all reads of one key, up to the first that has no result.
#[derive(Clone, Default)]
pub(super) struct Look(pub(super) Vec<Sent>);

impl Look {
    pub(super) fn is_served(&self) -> bool {
        self.0.iter().all(|sent| sent.result().is_some())
    }

    pub(super) fn has_results_of(&self, other: &Look) -> bool {
        self.0.iter().map(Sent::result).eq(other.0.iter().map(Sent::result))
    }

    pub(super) fn statuses(&self) -> Vec<Option<Status>> {
        self.0.iter().map(|sent| sent.exchange.status).collect()
    }

    /// Whether a response has content, but none of the fields that the test reads.
    pub(super) fn lacks_fields(&self) -> bool {
        self.0.iter().any(|sent| sent.exchange.lacking.is_some())
    }

    /// Whether the last response may hold data that was there before the run, and so must not be shown.
    pub(super) fn may_hold_data(&self) -> bool {
        self.0.last().is_some_and(|sent| {
            sent.result().is_some()
                || sent.exchange.status == Some(Status::Success)
                || sent.exchange.uninterpretable.is_some()
        })
    }

    /// Its last read and the response. Only for a key that the run has written.
    pub(super) fn quoted(&self) -> String {
        self.0.last().map(Sent::quoted).unwrap_or_default()
    }

    /// Why its key is not empty, without what the key holds.
    pub(super) fn brief(&self) -> String {
        let words = |sent: &Sent| match sent.result() {
            Some(ret) if !has_content(ret) => format!("{} returned {ret}", sent.op),
            Some(_) => format!("{} returned data", sent.op),
            None => format!("{} gave no result", sent.op),
        };
        self.0.last().map(words).unwrap_or_default()
    }

    /// Whether the results of declared operations have no content, as nil and an empty list do.
    pub(super) fn is_blank(&self) -> bool {
        self.0
            .iter()
            .all(|sent| matches!(sent.result(), Some(Ret::Custom(result)) if rehearsal::is_empty(result)))
    }

    pub(super) fn why_not_empty(&self, test: &Test) -> String {
        format!(
            "keys are not empty before any write ({}): clear the system's data, or check that the mapping passes the \
             key and reads a missing key as {}. The response is not shown, since it may hold your data",
            self.brief(),
            match test.own_operations() {
                Some(own) if own.has_model() => "the model does in its `initial` state",
                Some(_) => "an empty result that satisfies `holds`",
                None => "nil",
            }
        )
    }

    pub(super) fn why_unreadable(&self) -> String {
        format!(
            "{} before any write, although its response reports success: check that the mapping passes the key, that \
             `ok` accepts the response for a missing key, and that `value` gives nil for it. The response is not shown, \
             since it may hold your data",
            self.brief()
        )
    }
}

/// The harmless reads of a workload, and what they return for an empty key.
pub(crate) struct Reads<'a> {
    test: &'a Test,
    ops: Vec<Op>,
    /// Whether an empty key may read as 0, as a counter or an account does.
    holds_numbers: bool,
    /// The responses for a key that nothing has written, once they are known.
    pub(super) unwritten: Option<Look>,
}

impl<'a> Reads<'a> {
    /// `None` if the workload has no read without side effects, or the system does not support it.
    pub(super) fn of(trial: &'a Trial) -> Option<Reads<'a>> {
        let test = &trial.plan.scenario;
        let mut ops =
            test.workload().generator(&WorkloadSpec { keys: 1, ..test.workload.spec() }).final_ops();
        match test.own_operations() {
            Some(own) if ops.iter().any(|op| own.is_read(op.f())) => ops.retain(|op| own.is_read(op.f())),
            Some(_) => {}
            None if ops.iter().all(is_read) => {}
            None => return None,
        }
        ops.retain(|op| trial.adapter.operations().contains(&op.f()));
        let is_numeric = |name: &str| workloads::counter::is_counter(name) || name == "bank";
        let holds_numbers = test.workload().resembles().is_some_and(|it| is_numeric(it.name()));
        (!ops.is_empty()).then_some(Reads { test, ops, holds_numbers, unwritten: None })
    }

    /// Whether the test says what they return for an empty key. Otherwise only a comparison can tell.
    pub(super) fn are_modelled(&self) -> bool {
        self.test.own_operations().is_none_or(|own| self.ops.iter().all(|op| own.is_read(op.f())))
    }

    pub(super) fn names(&self) -> Vec<&str> {
        self.ops.iter().map(Op::f).collect()
    }

    pub(super) async fn look_once(&self, probe: &mut Probe<'_>, key: i64) -> Look {
        let mut look = Look::default();
        for op in &self.ops {
            if look.is_served() {
                look.0.push(probe.send(map_keys(op.clone(), |_| key)).await);
            }
        }
        look
    }

    /// The same, and again at other nodes while there is no result.
    pub(super) async fn look(&self, probe: &mut Probe<'_>, key: i64) -> Look {
        let mut look = self.look_once(probe, key).await;
        for _ in 1..ATTEMPTS {
            if !look.is_served() {
                probe.next_node();
                sleep(HOLD_BACK / 5).await;
                look = self.look_once(probe, key).await;
            }
        }
        look
    }

    /// Of a key with empty results and its neighbours, the one with the least content. Even a random key may hold a
    /// record whose fields the test does not read, and nothing is known yet to compare it with.
    pub(super) async fn emptiest(&self, probe: &mut Probe<'_>, key: i64, look: Look) -> (i64, Look) {
        let content = |look: &Look| {
            let found = look.0.iter().filter(|sent| sent.exchange.status == Some(Status::Success));
            (found.count(), look.lacks_fields())
        };
        let mut best = (key, look);
        for neighbour in key + 1..=key + NEIGHBOURS {
            if content(&best.1).0 > 0 {
                let look = self.look_once(probe, neighbour).await;
                if self.has_empty_results(&look) && content(&look) < content(&best.1) {
                    best = (neighbour, look);
                }
            }
        }
        best
    }

    /// Whether a key is empty, as soon as it is served. `deadline` is by [`crate::time::now`].
    pub(crate) async fn await_result(
        &self,
        probe: &mut Probe<'_>,
        key: i64,
        deadline: u64,
    ) -> Result<bool, String> {
        loop {
            let look = self.look(probe, key).await;
            // A record that the test cannot read is no empty key either.
            if look.is_served() || look.0.iter().all(|sent| sent.exchange.status == Some(Status::Success)) {
                return Ok(self.is_empty(&look));
            }
            if crate::time::now() >= deadline {
                return Err(look.brief());
            }
            sleep(HOLD_BACK).await;
        }
    }

    /// Whether the results are those of an empty key.
    pub(super) fn has_empty_results(&self, look: &Look) -> bool {
        match self.are_modelled() {
            true => look.0.iter().all(|sent| sent.result().is_some_and(|ret| self.is_initial(&sent.op, ret))),
            false => match &self.unwritten {
                Some(unwritten) => look.is_served() && look.has_results_of(unwritten),
                None => look.is_served() && !look.0.iter().any(|sent| self.breaks_invariant(sent)),
            },
        }
    }

    /// Whether a key is empty. A record that has other fields than the test reads gives an empty result too, so the
    /// response must also be of the kind that an unwritten key gives.
    pub(super) fn is_empty(&self, look: &Look) -> bool {
        let is_like = |unwritten: &Look| {
            look.statuses() == unwritten.statuses() && (!look.lacks_fields() || unwritten.lacks_fields())
        };
        self.has_empty_results(look) && self.unwritten.as_ref().is_none_or(is_like)
    }

    /// Whether a key that is not empty has content, or the system says that it withholds that.
    pub(super) fn shows_record(&self, look: &Look) -> bool {
        let shows_it = |sent: &Sent| match sent.result() {
            Some(ret) => has_content(ret),
            None => {
                look.may_hold_data()
                    || matches!(sent.exchange.status, Some(Status::Rejection(code)) if OF_WITHHELD_RECORDS.contains(&code))
            }
        };
        self.has_empty_results(look) || look.0.iter().any(shows_it)
    }

    fn breaks_invariant(&self, sent: &Sent) -> bool {
        let (Some(own), Some(Ret::Custom(result))) = (self.test.own_operations(), sent.result()) else {
            return false;
        };
        own.broken_invariant(&sent.op, result).is_some()
    }

    fn is_initial(&self, op: &Op, ret: &Ret) -> bool {
        let is_used = |value: &Value| match value {
            Value::Nil => false,
            Value::Int(0) => !self.holds_numbers,
            Value::List(list) => !list.is_empty(),
            _ => true,
        };
        match (ret, self.test.own_operations()) {
            (Ret::Custom(result), Some(own)) => {
                own.returns(own.initial(), op).ok().flatten().is_none_or(|it| it == normalized(result))
            }
            // The results of a transaction with predicates are lists of rows.
            (Ret::Custom(results), None) => {
                results.as_array().is_none_or(|all| all.iter().all(|rows| rows.get(0).is_none()))
            }
            (Ret::Value(value), _) => !is_used(value),
            (Ret::Txn(all), _) => !all.iter().any(is_used),
            _ => true,
        }
    }
}

/// How many empty keys a run needs.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    /// Those that are in use from the start.
    pub(super) least: usize,
    /// With those that replace them.
    pub(super) wanted: usize,
    /// For how many nanoseconds the further ones are looked for.
    pub(super) time: u64,
    /// How many unique values the load may use.
    pub(super) values: usize,
}

/// What a search has found.
#[derive(Default)]
pub(super) struct Found {
    /// In ascending order.
    pub(super) empty: Vec<i64>,
    /// The other keys that were read.
    pub(super) left_out: BTreeMap<i64, Look>,
    passed: usize,
}

/// Reads the keys of a range in order, until enough are empty.
pub(super) async fn search(shared: &Shared, reads: &Reads<'_>, keys: Range<i64>, demand: Demand) -> Found {
    let (state, until) =
        (Mutex::new((keys, 0, Found::default())), shared.clock.now().saturating_add(demand.time));
    let next_key = || {
        let (keys, pending, found) = &mut *state.lock();
        let is_enough = |count: usize| found.empty.len() + *pending >= count;
        let is_late = shared.clock.now() >= until && is_enough(demand.least + KEYS_PER_CLIENT);
        let is_hopeless = found.passed > MOST_IN_USE + found.empty.len();
        let key = keys.next().filter(|_| !is_enough(demand.wanted) && !is_late && !is_hopeless)?;
        *pending += 1;
        Some(key)
    };
    let home = shared.spare.lock().as_ref().map_or(0, |(node, _)| *node);
    let work = async || {
        let mut probe = Probe::new(shared, home);
        while let Some(key) = next_key() {
            let look = reads.look(&mut probe, key).await;
            let (_, pending, found) = &mut *state.lock();
            *pending -= 1;
            if reads.is_empty(&look) {
                found.empty.push(key);
                continue;
            }
            // Each such key has taken several timeouts.
            let is_silent =
                look.0.iter().any(|sent| sent.result().is_none() && sent.exchange.response.is_none());
            found.passed += if is_silent { MOST_IN_USE / 2 + found.empty.len() } else { 1 };
            found.left_out.insert(key, look);
        }
    };
    let clients = (demand.wanted / KEYS_PER_CLIENT).clamp(1, shared.clients.max(1));
    // All of them are client 0, as in the rest of the warm-up.
    let readers = |count: usize| join_all((0..count).map(|_| client_number::with(0, work())));
    let mut first = pin!(readers(clients));
    if timeout(SLOW_SEARCH, &mut first).await.is_none() {
        // Each further client program would be a process to start.
        let further = if shared.client_programs { 0 } else { shared.clients.saturating_sub(clients) };
        join(first, readers(further.min(demand.wanted / 4))).await;
    }
    let mut found = std::mem::take(&mut state.lock().2);
    found.empty.sort_unstable();
    found
}
