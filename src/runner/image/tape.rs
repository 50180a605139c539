//! Lets a workload go on after a crash image, with the same keys and with values that it has not used.
//!
//! A generator cannot be copied. So its calls are recorded, and repeated on a new one with the same seed.

use crate::scenario::plan::stream;
use checkers::{Event, Kind, Op, Process, Ret, jsonl};
use parking_lot::Mutex;
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};
use workloads::{Asker, Generator, Keys};

/// The calls of a generator so far.
pub(crate) type Tape = Arc<Mutex<Vec<Step>>>;

/// A call that changes a generator.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Step {
    /// The process, its node, the time when the operation was due, and a checksum of the operation.
    Next(u64, String, u64, u32),
    /// The next successful operation of this process in the history.
    Completed(u64),
    Indeterminate(serde_json::Map<String, serde_json::Value>),
    Parting(u64),
}

/// A generator whose calls are recorded.
pub(crate) struct Taped {
    inner: Box<dyn Generator>,
    rng: ChaCha8Rng,
    tape: Tape,
    /// The final reads, if the replay drew other operations than the recording did.
    fixed_reads: Option<Vec<Op>>,
}

fn checksum(op: &Op) -> u32 {
    crc32fast::hash(format!("{op}").as_bytes())
}

/// The invocations that have no completion.
pub(crate) fn open_operations(history: &[Event]) -> Vec<&Event> {
    let mut open = BTreeMap::new();
    for event in history {
        match (&event.process, event.kind) {
            (Process::Client(process), Kind::Invoke) => drop(open.insert(process, event)),
            (Process::Client(process), _) => drop(open.remove(process)),
            _ => {}
        }
    }
    open.into_values().collect()
}

impl Taped {
    /// Brings a new generator to where the recorded one was at the end of `history`, with the open
    /// operations indeterminate. If it draws other operations, `final_reads` replace its own.
    pub(crate) fn resume(
        inner: Box<dyn Generator>,
        seed: u64,
        (steps, history): (&[Step], &[Event]),
        final_reads: Vec<Op>,
        tape: Tape,
    ) -> Taped {
        let mut taped = Taped { inner, rng: stream(seed, "operations"), tape, fixed_reads: None };
        let mut successes: BTreeMap<u64, VecDeque<(&Op, &Ret)>> = BTreeMap::new();
        for event in history {
            if let (Process::Client(process), Some(ret)) = (&event.process, &event.ret) {
                successes.entry(*process).or_default().push_back((&event.op, ret));
            }
        }
        let mut is_faithful = true;
        for step in steps {
            match step {
                Step::Next(process, node, due_ns, recorded) => {
                    is_faithful &=
                        taped.draw(&Asker { process: *process, node, due_ns: *due_ns }).1 == *recorded;
                }
                Step::Completed(process) => match successes.get_mut(process).and_then(VecDeque::pop_front) {
                    Some((op, ret)) => taped.completed(*process, op, ret),
                    // This step and all later ones came after the crash.
                    None => break,
                },
                Step::Indeterminate(words) => {
                    jsonl::operation(words.clone()).iter().for_each(|op| taped.indeterminate(op))
                }
                Step::Parting(process) => drop(taped.parting(*process)),
            }
        }
        for (process, rest) in successes {
            rest.into_iter().for_each(|(op, ret)| taped.completed(process, op, ret));
        }
        open_operations(history).into_iter().for_each(|open| taped.indeterminate(&open.op));
        Taped { fixed_reads: (!is_faithful).then_some(final_reads), ..taped }
    }

    /// Whether its next operations are known to use new values.
    pub(crate) fn can_continue(&self) -> bool {
        self.fixed_reads.is_none()
    }

    fn draw(&mut self, asker: &Asker<'_>) -> (Op, u32) {
        let op = self.inner.next(asker, &mut self.rng);
        let checksum = checksum(&op);
        self.tape.lock().push(Step::Next(asker.process, asker.node.to_owned(), asker.due_ns, checksum));
        (op, checksum)
    }
}

#[deny(clippy::missing_trait_methods)]
impl Generator for Taped {
    fn next(&mut self, asker: &Asker<'_>, _: &mut dyn Rng) -> Op {
        self.draw(asker).0
    }

    fn completed(&mut self, process: u64, op: &Op, ret: &Ret) {
        self.tape.lock().push(Step::Completed(process));
        self.inner.completed(process, op, ret);
    }

    fn indeterminate(&mut self, op: &Op) {
        self.tape.lock().push(Step::Indeterminate(jsonl::words(op)));
        self.inner.indeterminate(op);
    }

    fn parting(&mut self, process: u64) -> Option<Op> {
        self.tape.lock().push(Step::Parting(process));
        self.inner.parting(process)
    }

    fn final_ops(&self) -> Vec<Op> {
        self.fixed_reads.clone().unwrap_or_else(|| self.inner.final_ops())
    }

    fn lags(&self, op: &Op, ret: &Ret) -> bool {
        self.inner.lags(op, ret)
    }

    fn samples(&self) -> Vec<Op> {
        self.inner.samples()
    }

    fn keys(&mut self) -> Option<&mut Keys> {
        self.inner.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Meta, Value};
    use workloads::WorkloadSpec;

    const ASKER: Asker<'_> = Asker { process: 0, node: "n1", due_ns: 0 };

    #[test]
    fn a_resumed_generator_goes_on_as_the_recorded_one_or_only_reads() {
        let new = |keys| {
            let spec = WorkloadSpec { keys, ops_per_key: 7, ..WorkloadSpec::default() };
            spec.workload().generator(&spec)
        };
        let mut recorded = Taped::resume(new(2), 5, (&[], &[]), vec![], Tape::default());
        let mut history = Vec::new();
        for index in 0..50 {
            let (op, ret) = (recorded.draw(&ASKER).0, Ret::Value(Value::Int(index as i64)));
            recorded.completed(0, &op, &ret);
            let (process, kind, ret, meta) = (Process::Client(0), Kind::Ok, Some(ret), Meta::default());
            history.push(Event { index, time: index, process, kind, op, ret, meta });
        }
        let (steps, reads) = (recorded.tape.lock().clone(), recorded.final_ops());
        let resume = |keys| Taped::resume(new(keys), 5, (&steps, &history), reads.clone(), Tape::default());
        let (mut same, other) = (resume(2), resume(3));
        assert!(same.can_continue() && !other.can_continue());
        assert_eq!([same.final_ops(), other.final_ops()], [reads.clone(), reads]);
        for _ in 0..20 {
            assert_eq!(same.draw(&ASKER), recorded.draw(&ASKER));
        }
    }
}
