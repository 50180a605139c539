//! Keeps a few keys unwritten through each fault, so that a loss of data must show. Pure.
//!
//! On a busy key, a later write replaces a lost value before anybody reads it, and a removal of unknown outcome explains
//! why it is gone. A witness is a key that holds an acknowledged value and gets no operation until it has been read.
//!
//! ```text
//! write succeeds ─▶ awaits a fault ─▶ awaits its heal ─▶ is read ─┬─ still holds a value ─▶ written again
//!                        └─▶ a younger witness takes over         └─ is empty ─▶ only read from now on
//! ```
//! One witness always stands by, since a trigger gives no notice. The keys that were written last join it when a fault
//! takes effect. Witnesses only withhold operations and add reads: they use no other keys, and the checkers decide.

pub(crate) mod effects;
mod removals;
#[cfg(test)]
mod tests;

use super::key_layout::{KeyLayout, keys_of};
use crate::scenario::Test;
use checkers::Op;
use effects::{Effect, Effects};
use nemesis::{AnyFault, AnyKind, FaultKind, Planned, Step};
use removals::Removals;
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};
use workloads::{Keys, Outcome};

/// For how many nanoseconds one key stands by before another takes over.
const TURN: u64 = 500_000_000;
/// Expired data may stay until the next sweep, which is assumed to come within so many nanoseconds.
const LONGEST_SWEEP: u64 = 60_000_000_000;
/// The most witnesses at a time.
const MOST: usize = 4;
/// How many keys stay in use for transactions, whose anomalies need several.
const KEYS_FOR_TRANSACTIONS: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaits {
    Fault,
    /// The heal of this step.
    Heal(usize),
    /// This age, in a run that checks whether data expires.
    Age(u64),
    /// So many reads that show its value, and that were sent since this time.
    Reads {
        count: usize,
        since: u64,
    },
}

/// An acknowledged write that nothing has removed since.
#[derive(Clone, Debug)]
struct Written {
    key: i64,
    write: Op,
    at: u64,
    /// Once it is a witness, the read that shows it, if the load may send that.
    read: Option<Op>,
}

/// The most that is known about any time at which a node went down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Outages {
    None,
    /// No write had succeeded whose loss a read would show.
    WithoutData,
    /// Each such write may have been removed again, or have expired.
    WithoutWitness,
    Witnessed,
}

pub(crate) struct Witnesses {
    effects: Effects,
    layout: KeyLayout,
    /// How many keys may rest. With 0, one is still read before it is written after a node was down.
    room: usize,
    /// The names of the operations that the load may send.
    operations: Vec<&'static str>,
    /// Whether writes may take effect in any order, so that every earlier removal can explain an empty key.
    is_eventual: bool,
    /// In that case, the index of a key that gets no removal from the warm-up until the first outage.
    reserved: Option<i64>,
    /// How many reads end a rest. They go to random nodes.
    reads_needed: usize,
    /// How long the system keeps data. A witness is read after half of that, and given up shortly before the end.
    lifetime: u64,
    /// How long each witness rests in a run that checks whether data expires.
    fixed_rest: Option<u64>,
    all: Vec<(Written, Awaits)>,
    /// Those of other keys, the latest first.
    recent: VecDeque<Written>,
    removals: BTreeMap<i64, Removals>,
    /// A key so busy that its removals must be held back before it can become a witness, and since when.
    candidate: Option<(i64, u64)>,
    /// When the first outage is due, and whether it is near. If no key can rest, removals are held back meanwhile.
    first_outage: Option<u64>,
    is_outage_near: bool,
    load_start: u64,
    open_steps: Vec<usize>,
    /// Whether the last operation succeeded. Reads in place of writes would only distort the load of an outage.
    is_serving: bool,
    outages: Outages,
    /// Whether a witness came too close to its expiry before it could be read, and whether any has been read.
    has_given_up: bool,
    has_read: bool,
    /// The last keys that were replaced while they held a value. They rest until the final reads.
    retired: VecDeque<Written>,
    /// Whether any write has succeeded that could have become a witness.
    has_data: bool,
    /// The greatest age at which a witness was seen to hold its value, in nanoseconds.
    oldest_seen: u64,
    /// The witnesses that were last seen empty, with how long a key must rest to show whether an expiry explains that.
    vanished: BTreeMap<i64, u64>,
}

fn ends_process(kind: &AnyKind) -> bool {
    kind.built_in()
        .is_some_and(|kind| kind.is_crash() || matches!(kind, FaultKind::Restart | FaultKind::Stop))
}

impl Witnesses {
    /// `None` if no operation of the test can hide a loss, or the test says that no data is kept.
    pub(crate) fn new(test: &Test, layout: KeyLayout, fixed_rest: Option<u64>) -> Option<Witnesses> {
        let (operations, keys) = (test.operations(), test.generator().keys()?.all().count());
        let overwrites_in_transactions = test.workload().checkers().contains(&"rw-register");
        let can_hide_loss = test.own_operations().is_some()
            || test.has_built_in_workload()
                && (overwrites_in_transactions
                    || ["write", "cas", "dequeue"].iter().any(|f| operations.contains(f)));
        let lifetime = test.workload.expires_after.map_or(u64::MAX, |limit| limit.ns());
        let contended = if overwrites_in_transactions { KEYS_FOR_TRANSACTIONS } else { (keys / 2).max(1) };
        let effects = Effects::of(test);
        (can_hide_loss && lifetime > 0).then(|| Witnesses {
            operations: operations.to_vec(),
            is_eventual: test.is_eventual(),
            effects,
            layout,
            room: keys.saturating_sub(contended).min(MOST),
            reads_needed: 2 * test.client_nodes().len().max(1) - 1,
            lifetime,
            fixed_rest,
            all: Vec::new(),
            recent: VecDeque::new(),
            removals: BTreeMap::new(),
            reserved: None,
            candidate: None,
            first_outage: None,
            is_outage_near: false,
            load_start: 0,
            open_steps: Vec::new(),
            is_serving: true,
            outages: Outages::None,
            has_given_up: false,
            has_read: false,
            retired: VecDeque::new(),
            has_data: false,
            oldest_seen: 0,
            vanished: BTreeMap::new(),
        })
    }

    /// Chooses the index of a key that the warm-up must leave out. Its script uses the one at `scripted`.
    pub(crate) fn reserve(&mut self, keys: i64, scripted: i64) -> Option<i64> {
        // If there is only one key, this is the one that replaces it.
        self.reserved = (0..keys.max(2)).rfind(|index| self.is_eventual && *index != scripted);
        self.reserved
    }

    /// The steps of a load that begins at `start`. Of the warm-up, only the removals still count.
    pub(crate) fn expect(&mut self, steps: &[Step<AnyFault>], start: u64) {
        (self.all, self.recent, self.candidate, self.has_data) = Default::default();
        self.load_start = start;
        let outages = steps.iter().filter(|step| self.room == 0 && ends_process(&step.fault.kind()));
        self.first_outage = outages.map(|step| start + step.at.ns()).min();
    }

    /// A step has reached a phase: `start`, `started`, `stop` or `stopped`.
    pub(crate) fn on_fault(&mut self, step: usize, kind: &AnyKind, phase: &str, now: u64) {
        match phase {
            "start" => {
                self.open_steps.push(step);
                self.advance(Awaits::Fault, Awaits::Heal(step));
            }
            "started" if ends_process(kind) => {
                self.make_room_for_proof();
                self.enlist_recent(self.room.max(1), Awaits::Reads { count: 1, since: now });
                let mut kept = self.all.iter().map(|(written, _)| written).chain(&self.retired);
                self.outages = self.outages.max(match (kept.any(|it| self.proves_loss(it)), self.has_data) {
                    (true, _) => Outages::Witnessed,
                    (false, true) => Outages::WithoutWitness,
                    (false, false) => Outages::WithoutData,
                });
            }
            "started" => self.enlist_recent(self.room, Awaits::Reads { count: 1, since: now }),
            // What a partitioned leader has acknowledged is lost at the heal.
            "stop" => self.enlist_recent(self.room, Awaits::Heal(step)),
            _ => {
                self.open_steps.retain(|open| *open != step);
                self.advance(Awaits::Heal(step), Awaits::Reads { count: self.reads_needed, since: now });
            }
        }
    }

    /// Whether no earlier removal would explain that the key is empty.
    fn proves_loss(&self, written: &Written) -> bool {
        let removals = self.removals.get(&written.key);
        !removals.is_some_and(|it| it.explain_loss_of(&written.write, &self.effects, self.is_eventual))
    }

    /// If no witness would prove a loss but a recent key would, that is the next to be enlisted.
    fn make_room_for_proof(&mut self) {
        if self.all.iter().any(|(written, _)| self.proves_loss(written)) {
            return;
        }
        let Some(at) = self.recent.iter().position(|written| self.proves_loss(written)) else { return };
        self.recent.swap(0, at);
        self.all.truncate(self.room.saturating_sub(1));
    }

    fn advance(&mut self, from: Awaits, to: Awaits) {
        self.all.iter_mut().filter(|(_, awaits)| *awaits == from).for_each(|(_, awaits)| *awaits = to);
    }

    fn enlist_recent(&mut self, room: usize, awaits: Awaits) {
        let count = room.saturating_sub(self.all.len()).min(self.recent.len());
        for written in Vec::from_iter(self.recent.drain(..count)) {
            self.enlist(written, awaits);
        }
    }

    fn enlist(&mut self, written: Written, awaits: Awaits) {
        let read = self.effects.read_of(written.key, &written.write);
        self.all
            .push((Written { read: read.filter(|it| self.operations.contains(&it.f())), ..written }, awaits));
    }

    /// Ends the rests that are over, and tells the generator which keys to leave out.
    pub(super) fn update(&mut self, keys: &mut Keys, now: u64) {
        let is_near = |due: u64| (due.saturating_sub(2 * TURN)..due + 2 * TURN).contains(&now);
        self.is_outage_near = self.outages == Outages::None && self.first_outage.is_some_and(is_near);
        // The final reads see to a key that has been replaced.
        let is_in_use = |written: &Written| keys.is_in_use(self.layout.index(written.key));
        let age = |written: &Written| now.saturating_sub(written.at);
        let is_fresh = |(it, awaits): &(Written, Awaits)| {
            age(it) < if *awaits == Awaits::Fault { self.lifetime / 2 } else { self.lifetime / 10 * 9 }
        };
        self.has_given_up |= self.all.iter().any(|it| it.1 != Awaits::Fault && !is_fresh(it));
        let known = self.recent.iter().chain(self.all.iter().map(|it| &it.0));
        let replaced = known.filter(|it| !is_in_use(it) && !self.vanished.contains_key(&it.key));
        for written in Vec::from_iter(replaced.filter(|it| self.proves_loss(it)).cloned()) {
            self.retired.push_front(written);
        }
        self.retired.truncate(MOST);
        self.recent.retain(is_in_use);
        self.all.retain(|it| self.vanished.contains_key(&it.0.key) || is_in_use(&it.0) && is_fresh(it));
        for (written, awaits) in &mut self.all {
            let rest = match *awaits {
                Awaits::Age(rest) => rest,
                Awaits::Heal(_) => self.lifetime / 2,
                Awaits::Fault | Awaits::Reads { .. } => continue,
            };
            if age(written) >= rest {
                *awaits = Awaits::Reads { count: 1, since: now };
            }
        }
        let resting = self.all.iter().filter(|it| !self.is_due(it));
        keys.rest(resting.map(|(written, _)| self.layout.index(written.key)));
        let unread = self.all.iter().filter(|it| self.is_due(it) && !self.vanished.contains_key(&it.0.key));
        keys.keep(unread.map(|(written, _)| self.layout.index(written.key)));
    }

    /// Whether a witness is to be read now. If only the final reads can do that, it rests until then.
    fn is_due(&self, (written, awaits): &(Written, Awaits)) -> bool {
        let can_read = written.read.is_some() || self.effects.read(0).is_none();
        matches!(awaits, Awaits::Reads { .. }) && (self.room == 0 || self.is_serving && can_read)
    }

    fn touched_by(&self, op: &Op) -> impl Iterator<Item = &(Written, Awaits)> {
        let keys = keys_of(op);
        self.all.iter().filter(move |(written, _)| keys.contains(&written.key))
    }

    /// Whether an operation may be sent as it is.
    pub(super) fn admits(&self, op: &Op) -> bool {
        let reserved =
            self.reserved.filter(|_| self.outages == Outages::None).map(|index| self.layout.key(index));
        let mut spared = self.candidate.map(|(key, _)| key).into_iter().chain(reserved);
        let is_spared = self.is_outage_near || spared.any(|key| keys_of(op) == [key]);
        !(is_spared && self.effects.effect(op) == Effect::MayEmpty)
            && self
                .touched_by(op)
                .all(|it| self.is_due(it) && it.0.read.as_ref().is_none_or(|read| read == op))
    }

    /// The read of a witness that `op` would have used, if that is due.
    pub(super) fn read_in_place_of(&self, op: &Op) -> Option<Op> {
        self.touched_by(op).filter(|it| self.is_due(it)).find_map(|(written, _)| written.read.clone())
    }

    /// An operation is about to be sent.
    pub(super) fn sending(&mut self, op: &Op) {
        if self.effects.effect(op) != Effect::MayEmpty {
            return;
        }
        for key in keys_of(op) {
            self.removals.entry(key).or_default().sending();
            self.recent.retain(|written| written.key != key);
            self.retired.retain(|written| written.key != key);
            // It was admitted just before its key became a witness.
            self.all.retain(|(written, awaits)| written.key != key || matches!(awaits, Awaits::Reads { .. }));
        }
    }

    pub(super) fn ended(&mut self, op: &Op, outcome: &Outcome, during: Range<u64>) {
        let effect = self.effects.effect(op);
        self.is_serving = matches!(outcome, Outcome::Ok(..));
        for key in keys_of(op).into_iter().filter(|_| effect == Effect::MayEmpty) {
            self.removals.entry(key).or_default().ended(op, outcome, during.end, self.is_eventual);
        }
        let Outcome::Ok(ret, _) = outcome else { return };
        for key in keys_of(op) {
            let Some(at) = self.all.iter().position(|(written, _)| written.key == key) else { continue };
            let is_empty = self.effects.shows_empty(op, ret, &self.all[at].0.write);
            self.observe(at, is_empty, effect != Effect::None && self.all[at].0.read.is_none(), &during);
        }
        for key in if effect == Effect::Fills { Effects::written(op, ret) } else { Vec::new() } {
            self.filled(Written { key, write: op.clone(), at: during.end, read: None }, during.start);
        }
    }

    /// An operation on a witness has succeeded. `is_spent` says that it may have changed the key.
    fn observe(&mut self, at: usize, is_empty: Option<bool>, is_spent: bool, during: &Range<u64>) {
        let (written, awaits) = &mut self.all[at];
        if is_empty == Some(false) {
            self.oldest_seen = self.oldest_seen.max(during.start.saturating_sub(written.at));
        }
        let Awaits::Reads { count, since } = awaits else { return };
        if during.start < *since {
            return;
        }
        self.has_read = true;
        match is_empty {
            // The only key cannot be spared any longer.
            _ if self.room == 0 => *count = 0,
            Some(true) => {
                let since = self.load_start.max(written.at.saturating_sub(LONGEST_SWEEP));
                self.vanished.entry(written.key).or_insert(during.end.saturating_sub(since));
            }
            Some(false) => {
                self.vanished.remove(&written.key);
                *count -= 1;
            }
            None => *count -= usize::from(written.read.is_some()),
        }
        // A dequeue uses up what it shows.
        let is_used_up = is_empty == Some(false) && matches!(written.write, Op::Enqueue { .. });
        if *count == 0 || is_spent || is_used_up {
            let (written, _) = self.all.remove(at);
            // It can serve again, if no later write succeeds.
            if is_empty == Some(false) && !is_spent && !is_used_up && self.recent.len() < MOST {
                self.recent.push_back(written);
            }
        }
    }

    /// A write that was sent at `call` has succeeded.
    fn filled(&mut self, written: Written, call: u64) {
        let (key, now) = (written.key, written.at);
        self.has_data = true;
        if matches!(written.write, Op::Enqueue { .. }) {
            self.removals.entry(key).or_default().enqueued();
        }
        if self.all.iter().any(|(known, _)| known.key == key) {
            return;
        }
        let standing = self.all.iter().find(|(_, awaits)| !matches!(awaits, Awaits::Reads { .. }));
        let is_pending = |key: i64| self.removals.get(&key).is_some_and(Removals::is_pending);
        let is_wanted = match standing {
            Some((known, Awaits::Fault)) => now >= known.at + TURN || is_pending(known.key),
            Some((_, Awaits::Age(_))) | None => self.all.len() < self.room,
            Some(_) => false,
        };
        if self.removals.get(&key).is_some_and(|it| it.overlap(call)) {
            if is_wanted && self.candidate.is_none_or(|(_, since)| now >= since + TURN) {
                self.candidate = Some((key, now));
            }
            return;
        }
        self.recent.retain(|known| known.key != key);
        // A key with a pending removal may prove nothing, but is better than none.
        if !is_wanted || standing.is_some() && is_pending(key) {
            self.candidate.take_if(|(candidate, _)| *candidate == key);
            self.recent.push_front(written);
            return self.recent.truncate(MOST);
        }
        let awaits =
            self.open_steps.last().map(|step| Awaits::Heal(*step)).or(self.fixed_rest.map(Awaits::Age));
        self.all.retain(|(_, awaits)| *awaits != Awaits::Fault);
        self.enlist(written, awaits.unwrap_or(Awaits::Fault));
        self.candidate = None;
    }

    /// The witnesses that were last seen empty, each with a time in nanoseconds within which an expiry would recur.
    pub(crate) fn vanished(&self) -> BTreeMap<i64, u64> {
        self.vanished.clone()
    }

    pub(crate) fn oldest_seen(&self) -> u64 {
        self.oldest_seen
    }

    pub(crate) fn outages(&self) -> Outages {
        if self.has_given_up && !self.has_read {
            self.outages.min(Outages::WithoutWitness)
        } else {
            self.outages
        }
    }
}
