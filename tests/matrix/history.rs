//! Generates the history of a run against the store, with a workload's own generator and in virtual time.

use crate::matrix::store::{Flaw, Reply, Store};
use checkers::{
    Event, Header, Kind, Meta, Op, Process, Ret,
    convergence::HEALED,
    jsonl,
    properties::{Ending, Waited},
};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use workloads::{Asker, Generator, WorkloadSpec};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const OPERATIONS: usize = 120;
/// Enough for stale reads to catch up.
const FINAL_ROUNDS: usize = 6;
const SECOND: u64 = 1_000_000_000;

struct Run {
    store: Store,
    generator: Box<dyn Generator>,
    /// One client for each node.
    processes: [u64; 3],
    now: u64,
    events: u64,
    text: Vec<u8>,
}

/// As `history.jsonl`. The store crashes and recovers in the middle, which loses some requests and responses.
pub(crate) fn generate(spec: &WorkloadSpec, flaw: Flaw, seed: u64) -> Vec<u8> {
    let (store, generator) = (Store::new(&spec.name, flaw), spec.workload().generator(spec));
    let mut run = Run { store, generator, processes: [0, 1, 2], now: 0, events: 0, text: Vec::new() };
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    jsonl::write_header(&mut run.text, &Header::new("matrix", seed, "", NODES.map(String::from).into()))
        .unwrap();
    for count in 0..OPERATIONS {
        let node = rng.random_range(0..NODES.len());
        let asker = Asker { process: run.processes[node], node: NODES[node], due_ns: run.now };
        let op = run.generator.next(&asker, &mut rng);
        let is_crashing = (OPERATIONS / 2..OPERATIONS / 2 + 3).contains(&count);
        let reply = (!is_crashing || rng.random_bool(0.5)).then(|| run.store.invoke(node, &op));
        run.record(node, &op, reply.filter(|_| !is_crashing), (count == 0).then_some("warm-up"));
        if is_crashing {
            run.store.recover();
        }
    }
    run.observe(Op::Custom { f: HEALED.into(), key: None, value: json!({"faults": 1}) });
    run.read_final_state(spec.samples_replicas());
    run.text
}

impl Run {
    fn read_final_state(&mut self, samples_replicas: bool) {
        let (ops, began) = (self.generator.final_ops(), self.now);
        // Convergence is judged by samples that have stood still for 10 s.
        for round in 1..=FINAL_ROUNDS * if samples_replicas { 3 } else { 1 } {
            for (node, op) in (0..NODES.len()).flat_map(|node| ops.iter().map(move |op| (node, op))) {
                // The rounds in the middle would only make the history longer.
                if (2..FINAL_ROUNDS).contains(&round) && matches!(op.f(), "txn" | "predicate-read") {
                    self.store.invoke(node, op);
                    continue;
                }
                for _attempt in 0..2 {
                    let reply = self.store.invoke(node, op);
                    if self.record(node, op, Some(reply), Some("final")) == Kind::Ok {
                        break;
                    }
                }
            }
            self.now += SECOND;
        }
        self.observe(Ending::Stable(Waited::new(false, self.now - began, SECOND)).event().unwrap());
    }

    fn record(&mut self, node: usize, op: &Op, reply: Option<Reply>, phase: Option<&str>) -> Kind {
        let process = self.processes[node];
        let (kind, ret) = match reply {
            Some(Reply::Ok(ret)) => {
                self.generator.completed(process, op, &ret);
                (Kind::Ok, Some(ret))
            }
            Some(Reply::Refused) => (Kind::Fail, None),
            Some(Reply::Hang | Reply::Panic) | None => {
                self.generator.indeterminate(op);
                self.processes[node] += NODES.len() as u64;
                (Kind::Info, None)
            }
        };
        let meta = Meta { node: Some(NODES[node].into()), phase: phase.map(Into::into), ..Meta::default() };
        self.write(Process::Client(process), Kind::Invoke, op.clone(), None, meta.clone());
        let error = (kind != Kind::Ok).then(|| "unavailable".into());
        self.write(Process::Client(process), kind, op.clone(), ret, Meta { error, ..meta });
        kind
    }

    fn observe(&mut self, op: Op) {
        self.write(Process::Observer, Kind::Info, op, None, Meta::default());
    }

    fn write(&mut self, process: Process, kind: Kind, op: Op, ret: Option<Ret>, meta: Meta) {
        let event = Event { index: self.events, time: self.now, process, kind, op, ret, meta };
        jsonl::write_event(&mut self.text, &event).unwrap();
        (self.events, self.now) = (self.events + 1, self.now + SECOND / 1000);
    }
}
