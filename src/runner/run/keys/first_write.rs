//! Writes one key and reads it back. Until that has worked, an empty read may only mean that the test looks in the
//! wrong place.

use super::{
    claim::LOWEST,
    probe::{Probe, Sent},
    vacancy::{Look, Reads},
};
use crate::{
    adapter::{
        exchange::Status,
        hooks::{MappingCheck, is_read},
    },
    operations::normalized,
    runner::{
        key_layout::{keys_of, map_keys},
        worker::{HOLD_BACK, Shared},
    },
    scenario::{Test, plan::stream},
    time::sleep,
};
use checkers::{Op, Ret, Value};
use rand_chacha::ChaCha8Rng;
use serde_json::Value as Json;
use workloads::{Asker, Generator, Outcome, WorkloadSpec};

/// For how many nanoseconds a sign of a mistake must last: a replica may only be behind.
pub(super) const PATIENCE: u64 = 3_000_000_000;
/// How many operations are drawn in search of a write.
pub(super) const DRAWS: usize = 200;
/// How many writes may succeed without a visible effect, where none is known to have one.
const BLIND_WRITES: usize = 8;
/// How often each node may refuse a write.
const REFUSALS: usize = 3;

pub(super) enum Proof {
    /// A read has shown the write.
    ReadBack,
    /// The write has succeeded, and the workload has no read that could show it.
    Accepted,
    /// The write has succeeded, but these reads do not show it.
    Unseen(Look),
    /// No write has succeeded, or its result shows that the key is not one of the system's.
    Rejected,
    /// The workload does not write.
    NotNeeded,
}

pub(super) fn numbers(text: &str) -> impl Iterator<Item = i64> {
    text.split(|c: char| !c.is_ascii_digit()).filter_map(|it| it.parse().ok())
}

/// The first operations of a run, all on one key.
pub(super) struct FirstWrite<'a> {
    test: &'a Test,
    pub(super) shared: &'a Shared,
    pub(super) probe: Probe<'a>,
    pub(super) key: i64,
    generator: Box<dyn Generator>,
    rng: ChaCha8Rng,
    /// The state of the key in a declared model.
    pub(super) state: Option<Json>,
    /// What a history with this key must have.
    pub(super) sent: Vec<Sent>,
}

impl<'a> FirstWrite<'a> {
    /// Its values are above `last_value`.
    pub(super) fn new(test: &'a Test, shared: &'a Shared, key: i64, last_value: i64) -> Self {
        let spec = WorkloadSpec { keys: 1, ops_per_key: u32::MAX, ..test.workload.spec() };
        let mut generator = test.workload().generator(&spec);
        generator.keys().into_iter().for_each(|keys| keys.skip_values(last_value));
        let home = shared.spare.lock().as_ref().map_or(0, |(node, _)| *node);
        FirstWrite {
            test,
            shared,
            probe: Probe::new(shared, home),
            key,
            generator,
            rng: stream(0, "first write"),
            state: test.own_operations().filter(|own| own.has_model()).map(|own| own.initial().clone()),
            sent: Vec::new(),
        }
    }

    /// No later operation may use a value up to this one.
    pub(super) fn last_value(&mut self) -> i64 {
        self.generator.keys().map_or(0, |keys| keys.last_value())
    }

    pub(super) fn last_write(&self) -> Option<&Sent> {
        self.sent.iter().rfind(|sent| self.is_write(&sent.op))
    }

    /// The last write that has succeeded.
    pub(super) fn acknowledged(&self) -> Option<&Sent> {
        self.sent.iter().rfind(|sent| sent.result().is_some() && self.is_write(&sent.op))
    }

    /// Whether a text has one of the large values that were written. `None` if there are none.
    pub(super) fn has_own_value(&self, text: &str) -> Option<bool> {
        let mut written = Vec::new();
        for sent in self.sent.iter().filter(|sent| self.is_write(&sent.op)) {
            written.extend(numbers(&sent.op.to_string()).filter(|it| *it >= LOWEST && *it != self.key));
        }
        (!written.is_empty()).then(|| numbers(text).any(|it| written.contains(&it)))
    }

    /// The read that has shown another number than the large one that was written, as a narrow column does.
    pub(super) fn altered_value(&self) -> Option<&Sent> {
        let should_show_it = |read: &&Sent| match (self.test.own_operations(), &self.state) {
            (None, _) => is_read(&read.op),
            (Some(own), Some(state)) if own.is_read(read.op.f()) => {
                let expected = own.returns(state, &read.op).ok().flatten().unwrap_or_default();
                self.has_own_value(&expected.to_string()) == Some(true)
            }
            _ => false,
        };
        let read = self.sent.last().filter(should_show_it)?;
        let result =
            Some(read.result()?.to_string()).filter(|it| it.contains(|c: char| c.is_ascii_digit()))?;
        (self.has_own_value(&result) == Some(false)).then_some(read)
    }

    /// Writes until a read shows it. After [`PATIENCE`], the caller may go on with [`FirstWrite::await_effect`].
    pub(super) async fn prove(
        &mut self,
        reads: Option<&Reads<'_>>,
        mapping: Option<&dyn MappingCheck>,
    ) -> Proof {
        let (clock, mut refusals, mut successes) = (self.shared.clock, 0, 0);
        let until = clock.now().saturating_add(self.test.bounds.set_up.ns());
        for attempt in 0.. {
            let Some(op) = self.draw(attempt) else { break };
            let sent = self.send(op).await;
            let Some(ret) = sent.result() else {
                if let (Some(reads), Outcome::Info(_)) = (reads, &sent.outcome)
                    && self.await_effect(reads, 0, None).await.is_ok()
                {
                    return Proof::ReadBack;
                }
                // These say what is wrong with the request. Other errors may pass.
                let is_refused = matches!(sent.exchange.status, Some(Status::Success | Status::Rejection(_)));
                refusals += usize::from(is_refused);
                if refusals > 2 * REFUSALS * self.shared.voters || clock.now() >= until {
                    return if successes > 0 { self.unseen(reads, mapping).await } else { Proof::Rejected };
                }
                if attempt % REFUSALS == REFUSALS - 1 && !self.is_create(&sent.op) || !is_refused {
                    self.probe.next_node();
                }
                sleep(if is_refused { HOLD_BACK / 5 } else { HOLD_BACK }).await;
                continue;
            };
            let is_expected = self.advance(&sent.op, ret);
            let Some(reads) = reads else {
                return if is_expected { Proof::Accepted } else { Proof::Rejected };
            };
            successes += 1;
            if self.await_effect(reads, 0, None).await.is_ok() {
                return Proof::ReadBack;
            }
            if !is_expected {
                return Proof::Rejected;
            }
            if self.must_show(&sent.op, ret, reads) || successes >= BLIND_WRITES {
                break;
            }
        }
        if successes == 0 { Proof::NotNeeded } else { self.unseen(reads, mapping).await }
    }

    async fn unseen(&mut self, reads: Option<&Reads<'_>>, mapping: Option<&dyn MappingCheck>) -> Proof {
        let Some(reads) = reads else { return Proof::Accepted };
        self.await_effect(reads, PATIENCE, mapping).await.map_or_else(Proof::Unseen, |()| Proof::ReadBack)
    }

    /// Reads the key until it is no longer empty, or until the mapping has looked wrong for long enough.
    pub(super) async fn await_effect(
        &mut self,
        reads: &Reads<'_>,
        limit: u64,
        mapping: Option<&dyn MappingCheck>,
    ) -> Result<(), Look> {
        let (clock, began) = (self.shared.clock, self.shared.clock.now());
        loop {
            let look = reads.look_once(&mut self.probe, self.key).await;
            if look.is_served() && !reads.has_empty_results(&look) {
                self.sent.extend(look.0);
                return Ok(());
            }
            let is_suspect = mapping.is_some_and(|it| it.suspicion().or_else(|| it.unusable()).is_some());
            if clock.now() - began >= if is_suspect { limit.min(PATIENCE) } else { limit } {
                return Err(look);
            }
            sleep(HOLD_BACK).await;
        }
    }

    /// Sends an operation of the generator, with this key in place of its own.
    pub(super) async fn send(&mut self, op: Op) -> Sent {
        let sent = self.probe.send(map_keys(op.clone(), |_| self.key)).await;
        if let (Some(ret), Some(process)) = (sent.result(), sent.process) {
            self.generator.completed(process, &map_keys(op, |_| 0), ret);
        }
        self.sent.push(sent.clone());
        sent
    }

    /// Gives up what the last operation has acquired.
    pub(super) async fn release(&mut self, process: Option<u64>) {
        if let Some(release) = process.and_then(|process| self.generator.parting(process)) {
            self.send(release).await;
        }
    }

    pub(super) fn next_op(&mut self) -> Op {
        self.generator.next(&Asker { process: u64::MAX, node: "", due_ns: 0 }, &mut self.rng)
    }

    /// The next write. A register is first created by `cas`, since that case is easy to map wrongly.
    fn draw(&mut self, attempt: usize) -> Option<Op> {
        let all = self.test.operations();
        let wants_create = attempt % (2 * REFUSALS) < REFUSALS || !all.contains(&"write");
        for _ in 0..DRAWS {
            let op = self.next_op();
            let is_other_kind = all.contains(&"cas") && self.is_create(&op) != wants_create;
            let is_register =
                self.test.own_operations().is_none() && matches!(op, Op::Write { .. } | Op::Cas { .. });
            if self.is_write(&op)
                && keys_of(&op).iter().all(|key| *key == 0)
                && !(is_register && is_other_kind)
            {
                return Some(op);
            }
        }
        None
    }

    fn is_create(&self, op: &Op) -> bool {
        matches!(op, Op::Cas { expected: Value::Nil, .. })
    }

    fn is_write(&self, op: &Op) -> bool {
        match (self.test.own_operations(), &self.state, op) {
            (Some(own), Some(state), _) if self.sent.iter().all(|sent| sent.op.f() != op.f()) => {
                own.next(state, op).is_ok_and(|next| next != *state)
            }
            (Some(own), Some(_), _) => own.rule(op.f()).is_some_and(|rule| rule.writes()),
            (Some(own), None, _) => !own.is_final_read(op.f()),
            (None, _, Op::Delete { .. } | Op::Dequeue { .. } | Op::Add { value: Value::Int(0), .. }) => false,
            (None, ..) => {
                !is_read(op) && op.key().is_some() != matches!(op, Op::Txn { .. }) && op.f() != "poll"
            }
        }
    }

    /// Applies a write to the model. Returns whether its result is the expected one.
    pub(super) fn advance(&mut self, op: &Op, ret: &Ret) -> bool {
        let is_certain = self.sent.iter().all(|sent| !matches!(sent.outcome, Outcome::Info(_)));
        let (Some(own), Some(state)) = (self.test.own_operations(), &mut self.state) else { return true };
        let expected = own.returns(state, op).ok().flatten().filter(|_| is_certain);
        *state = own.next(state, op).unwrap_or(state.clone());
        !matches!((expected, ret), (Some(expected), Ret::Custom(result)) if expected != normalized(result))
    }

    /// Whether reads are known to show this write, once it has arrived.
    fn must_show(&self, op: &Op, ret: &Ret, reads: &Reads<'_>) -> bool {
        match (self.test.own_operations(), &self.state) {
            (Some(own), Some(state)) => {
                reads.unwritten.iter().flat_map(|look| &look.0).any(|read| {
                    own.returns(state, &read.op).ok() != own.returns(own.initial(), &read.op).ok()
                })
            }
            (Some(_), None) => false,
            (None, _) => {
                !matches!((op, ret), (Op::Custom { .. }, _) | (_, Ret::Swapped { swapped: false, .. }))
            }
        }
    }
}
