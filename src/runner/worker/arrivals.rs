//! The operations of the load, and when each is due.

use crate::{runner::witnesses::Witnesses, scenario::plan::stream};
use checkers::{Op, Ret, properties::AcknowledgedWrites};
use parking_lot::{Mutex, MutexGuard};
use rand_chacha::ChaCha8Rng;
use sorted::Map;
use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
};
use std::{collections::BTreeMap, ops::Range};
use workloads::{Asker, Generator, Pace};

/// The stream of arrivals: what is asked, and when it is due. Workers take from it in turn.
pub struct Arrivals {
    source: Mutex<Source>,
    dropped: AtomicU64,
    /// One more than the index of the node in focus, or 0.
    focus: AtomicUsize,
    /// The numbers of those that are really asked, in ascending order; all if there is no list.
    only: Option<Arc<[u64]>>,
    /// Locked after `source`.
    witnesses: OnceLock<Mutex<Witnesses>>,
}

struct Source {
    generator: Box<dyn Generator>,
    /// What the final reads of transactions must show.
    acknowledged: Option<Arc<AcknowledgedWrites>>,
    ops: ChaCha8Rng,
    times: ChaCha8Rng,
    pace: Pace,
    rate: f64,
    start: u64,
    due: u64,
    end: u64,
    max_wait: u64,
    /// When the last surge ended. What was due before that is no longer sent.
    surge_end: u64,
    /// How many there were so far.
    arrived: u64,
    /// How many operations of each kind were due so far.
    planned: Map<String, u64>,
    /// Whether a writing transaction was among them.
    has_writing_txns: bool,
    /// When the last operation of each kind that succeeded was called; samples left out.
    succeeded: BTreeMap<String, u64>,
}

/// The arrivals that one surge adds. They have their own times, so those of the normal load stay as they are.
pub(crate) struct Extra {
    rate: f64,
    /// From the last arrival that was taken to the end of the surge.
    left: Range<u64>,
    times: ChaCha8Rng,
    pub(super) sent: u64,
    /// How many clients have connected.
    pub(super) clients: usize,
    /// When the system last refused the connection of another client.
    pub(super) refused_at: Option<u64>,
}

impl Extra {
    pub(super) fn new(rate: f64, during: Range<u64>, seed: u64) -> Extra {
        Extra { rate, left: during, times: stream(seed, "surge"), sent: 0, clients: 0, refused_at: None }
    }

    pub(super) fn taken_until(&self) -> u64 {
        self.left.start
    }

    pub(super) fn is_over(&self, now: u64) -> bool {
        now >= self.left.end
    }

    fn next_due(&mut self, pace: Pace, now: u64) -> Option<u64> {
        self.left.start = if self.rate == 0.0 {
            now
        } else {
            self.left.start.saturating_add(pace.gap_ns(self.rate, &mut self.times))
        };
        (!self.left.is_empty()).then_some(self.left.start)
    }
}

impl Source {
    /// The next operation of the load.
    fn draw(&mut self, due: u64, process: u64, node: &str) -> Op {
        let asker = Asker { process, node, due_ns: due - self.start };
        let op = self.generator.next(&asker, &mut self.ops);
        self.plan(&op);
        op
    }

    fn plan(&mut self, op: &Op) {
        self.has_writing_txns |= op.class() == Op::WRITING_TXN;
        match self.planned.get_mut(op.f()) {
            Some(count) => *count += 1,
            None => drop(self.planned.insert(op.f().to_owned(), 1)),
        }
    }

    fn unplan(&mut self, kind: &str) {
        self.planned.get_mut(kind).into_iter().for_each(|count| *count -= 1);
    }

    /// The operation to send in place of `op`, if that would disturb a witness.
    fn replacement(&mut self, witnesses: &mut Witnesses, op: &Op, asker: &Asker<'_>, now: u64) -> Option<Op> {
        const DRAWS: usize = 50;
        self.generator.keys().into_iter().for_each(|keys| witnesses.update(keys, now));
        let mut other = None;
        for _ in 0..DRAWS {
            let drawn = other.as_ref().unwrap_or(op);
            if witnesses.admits(drawn) {
                break;
            }
            if let Some(read) = witnesses.read_in_place_of(drawn) {
                return Some(read);
            }
            other = Some(self.generator.next(asker, &mut self.ops));
        }
        other
    }
}

impl Arrivals {
    /// Arrivals that begin with [`Arrivals::open`]. A `rate` of 0 is a closed loop. `max_wait` is
    /// in nanoseconds. `only` names, by their numbers in ascending order, those that are really
    /// asked.
    pub fn new(
        generator: Box<dyn Generator>,
        (ops, times): (ChaCha8Rng, ChaCha8Rng),
        (pace, rate): (Pace, f64),
        max_wait: u64,
        only: Option<Arc<[u64]>>,
    ) -> Self {
        let (planned, succeeded) = (Map::new(), BTreeMap::new());
        let (start, due, end, arrived) = (0, 0, 0, 0);
        let source = Source {
            generator,
            acknowledged: None,
            ops,
            times,
            pace,
            rate,
            start,
            due,
            end,
            max_wait,
            surge_end: 0,
            arrived,
            planned,
            has_writing_txns: false,
            succeeded,
        };
        let (dropped, focus, witnesses) = Default::default();
        Arrivals { source: Mutex::new(source), dropped, focus, only, witnesses }
    }

    /// Leaves a key out until the witnesses take over.
    pub(crate) fn rest_key(&self, index: i64) {
        self.lock().generator.keys().into_iter().for_each(|keys| keys.rest(std::iter::once(index)));
    }

    pub(crate) fn keep_witnesses(&self, witnesses: Witnesses) {
        self.witnesses.get_or_init(|| Mutex::new(witnesses));
    }

    pub(crate) fn witnesses(&self) -> Option<MutexGuard<'_, Witnesses>> {
        self.witnesses.get().map(Mutex::lock)
    }

    /// The operation to send for an arrival that is due. Its key may have become a witness since it was drawn.
    pub(crate) fn admit(&self, (due, op): (u64, Op), now: u64, process: u64, node: &str) -> Op {
        let Some(witnesses) = self.witnesses.get() else { return op };
        let mut source = self.lock();
        let asker = Asker { process, node, due_ns: due - source.start };
        let Some(other) = source.replacement(&mut witnesses.lock(), &op, &asker, now) else { return op };
        source.unplan(op.f());
        source.plan(&other);
        other
    }

    /// The node to which the clients that fail over send their operations for now.
    pub(crate) fn focus(&self) -> Option<usize> {
        self.focus.load(Relaxed).checked_sub(1)
    }

    pub(crate) fn set_focus(&self, node: Option<usize>) {
        self.focus.store(node.map_or(0, |node| node + 1), Relaxed);
    }

    /// The next operation for this process, whose client is at this node, and the time at which the
    /// operation is due; `None` when there are no more.
    pub(crate) fn next(&self, now: u64, process: u64, node: &str) -> Option<(u64, Op)> {
        let mut source = self.lock();
        let s = &mut *source;
        let only = self.only.as_deref();
        loop {
            if s.rate == 0.0 {
                // Without times, arrivals that are left out have no end.
                let is_over = only.is_some_and(|only| only.last().is_none_or(|last| *last < s.arrived));
                s.due = if is_over { s.end } else { now };
            } else {
                s.due += s.pace.gap_ns(s.rate, &mut s.times);
            }
            if s.due >= s.end {
                // The end must not move back.
                s.due = s.end;
                return None;
            }
            let op = s.draw(s.due, process, node);
            s.arrived += 1;
            if only.is_some_and(|only| only.binary_search(&(s.arrived - 1)).is_err()) {
                continue;
            }
            if s.due.saturating_add(s.max_wait) >= now && (s.due >= s.surge_end || s.rate == 0.0) {
                return Some((s.due, op));
            }
            self.dropped.fetch_add(1, Relaxed);
        }
    }

    /// [`Arrivals::next`] for a client of a surge. It also takes what the normal clients are too busy for.
    pub(super) fn next_in_surge(
        &self,
        extra: &mut Extra,
        now: u64,
        process: u64,
        node: &str,
    ) -> Option<(u64, Op)> {
        let mut source = self.lock();
        if extra.is_over(now) || now >= source.end {
            return None;
        }
        if source.rate > 0.0 && source.due < now.min(extra.taken_until()) {
            drop(source);
            return self.next(now, process, node);
        }
        let due = extra.next_due(source.pace, now)?;
        extra.sent += 1;
        Some((due, source.draw(due, process, node)))
    }

    /// Drops the backlog, which would prolong the surge. Returns how many of its own arrivals were not sent.
    pub(super) fn end_surge(&self, extra: &mut Extra, now: u64) -> u64 {
        let pace = {
            let mut source = self.lock();
            source.surge_end = now;
            source.pace
        };
        extra.left.end = extra.left.end.min(now);
        let unsent = std::iter::from_fn(|| extra.next_due(pace, now)).count() as u64;
        self.dropped.fetch_add(unsent, Relaxed);
        unsent
    }

    /// Takes a failed request of a surge out of the plan: a system that sheds excess load has not been tested less.
    pub(super) fn shed(&self, kind: &str) {
        self.lock().unplan(kind);
    }

    /// An operation outside of the schedule of arrivals.
    pub(crate) fn any(&self, process: u64, node: &str) -> Op {
        let mut source = self.lock();
        let (s, asker) = (&mut *source, Asker { process, node, due_ns: 0 });
        let op = s.generator.next(&asker, &mut s.ops);
        let other =
            self.witnesses().and_then(|mut witnesses| s.replacement(&mut witnesses, &op, &asker, s.end));
        other.unwrap_or(op)
    }

    /// How many operations of each kind were due during the load. Ends it: what no client has taken
    /// by now is dropped.
    pub(crate) fn planned(&self) -> Map<String, u64> {
        // For that moment every arrival has waited too long.
        let late = self.next(u64::MAX, u64::MAX, "");
        debug_assert!(late.is_none());
        self.lock().planned.clone()
    }

    /// Replaces the generator, before any operation was drawn.
    pub(crate) fn use_generator(&self, generator: Box<dyn Generator>) {
        self.lock().generator = generator;
    }

    /// See [`workloads::Keys::retire_half`].
    pub(crate) fn retire_keys(&self) {
        self.lock().generator.keys().into_iter().for_each(workloads::Keys::retire_half);
    }

    /// See [`workloads::Keys::confine`]. Returns whether the generator has such keys.
    pub(super) fn confine_keys(&self, keys: &[i64]) -> bool {
        self.lock().generator.keys().map(|all| all.confine(keys)).is_some()
    }

    /// See [`workloads::Keys::is_exhausted`].
    pub(crate) fn has_exhausted_keys(&self) -> bool {
        self.lock().generator.keys().is_some_and(|keys| keys.is_exhausted())
    }

    /// See [`workloads::Keys::skip_values`].
    pub(crate) fn skip_values(&self, last: i64) {
        self.lock().generator.keys().into_iter().for_each(|keys| keys.skip_values(last));
    }

    /// The load begins now (`start`) and lasts until `end`.
    pub fn open(&self, start: u64, end: u64) {
        let mut source = self.lock();
        (source.start, source.due, source.end) = (start, start, end);
    }

    /// Ends the load later than planned, unless a client has been told that it is over.
    pub(crate) fn extend(&self, end: u64) {
        let mut source = self.lock();
        if source.due < source.end {
            source.end = source.end.max(end);
        }
    }

    /// Ends the load earlier than planned.
    pub(crate) fn close(&self, end: u64) {
        let mut source = self.lock();
        source.end = source.end.min(end);
    }

    pub(crate) fn completed(&self, process: u64, op: &Op, ret: &Ret, call: u64, sample: bool) {
        let mut source = self.lock();
        source.generator.completed(process, op, ret);
        if !sample {
            match source.succeeded.get_mut(op.f()) {
                Some(last) => *last = call.max(*last),
                None => drop(source.succeeded.insert(op.f().to_owned(), call)),
            }
        }
    }

    /// See [`Generator::indeterminate`].
    pub(super) fn indeterminate(&self, op: &Op) {
        self.lock().generator.indeterminate(op);
    }

    /// Whether the load had a writing transaction.
    pub(crate) fn has_writing_txns(&self) -> bool {
        self.lock().has_writing_txns
    }

    /// Whether an operation of this kind succeeded that was called at `since` or later.
    pub fn succeeded(&self, kind: &str, since: u64) -> bool {
        self.lock().succeeded.get(kind).is_some_and(|call| *call >= since)
    }

    /// What replicas are to be asked through the run; empty if they are not watched.
    pub fn samples(&self) -> Vec<Op> {
        self.lock().generator.samples()
    }

    /// What a process of the load still does before it goes.
    pub(crate) fn parting(&self, process: u64) -> Option<Op> {
        self.lock().generator.parting(process)
    }

    /// The operations for after the faults.
    pub fn final_ops(&self) -> Vec<Op> {
        self.lock().generator.final_ops()
    }

    /// How many there were under load, the dropped ones included.
    pub(crate) fn arrived(&self) -> u64 {
        self.lock().arrived
    }

    /// Arrivals that waited too long for a free client and were dropped.
    pub fn dropped(&self) -> u64 {
        self.dropped.load(Relaxed)
    }

    /// From now on, a read that lacks one of these writes lags.
    pub(crate) fn await_writes(&self, writes: Arc<AcknowledgedWrites>) {
        self.lock().acknowledged = Some(writes);
    }

    /// See [`Generator::lags`].
    pub(super) fn lags(&self, op: &Op, ret: &Ret) -> bool {
        let source = self.lock();
        source.generator.lags(op, ret)
            || source.acknowledged.as_ref().is_some_and(|it| it.are_missing_from(op, ret))
    }

    /// When the load begins and ends.
    pub(crate) fn window(&self) -> (u64, u64) {
        let source = self.lock();
        (source.start, source.end)
    }

    fn lock(&self) -> MutexGuard<'_, Source> {
        self.source.lock()
    }
}
