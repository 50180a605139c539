//! How long reads and writes have gone without an answer, which tells whether a system hangs. Pure.

use crate::adapter::hooks::is_read;
use checkers::{Event, Kind};
use nemesis::NodeName;
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Silence {
    /// An operation that has taken so long was ended by its client.
    timeout_ns: u64,
    /// For writes and for reads: when each open one was invoked, by its process.
    open: [BTreeMap<u64, u64>; 2],
    /// For the same: since when one has been awaited, and none answered.
    since: [Option<u64>; 2],
    pub(super) has_last_read_failed: bool,
}

impl Silence {
    pub(super) fn new(op_timeout_ns: u64) -> Silence {
        Silence { timeout_ns: op_timeout_ns - op_timeout_ns / 10, ..Silence::default() }
    }

    pub(super) fn see(&mut self, process: u64, event: &Event, now_ns: u64) {
        let class = usize::from(is_read(&event.op));
        let (open, since) = (&mut self.open[class], &mut self.since[class]);
        if event.kind == Kind::Invoke {
            open.insert(process, event.time);
            since.get_or_insert(now_ns);
            return;
        }
        let took = open.remove(&process).map_or(0, |invoked| event.time.saturating_sub(invoked));
        if event.kind == Kind::Ok || took < self.timeout_ns {
            *since = (!open.is_empty()).then_some(now_ns);
        }
        if is_read(&event.op) {
            self.has_last_read_failed = event.kind != Kind::Ok;
        }
    }

    /// The longer of the two silences, counted from no earlier than `from_ns`.
    pub(super) fn length_ns(&self, from_ns: u64, now_ns: u64) -> u64 {
        self.since.iter().flatten().min().map_or(0, |since| now_ns.saturating_sub(from_ns.max(*since)))
    }
}

/// The silence of each node. Nodes that share a directory can block each other while one of them goes on serving.
pub(super) struct NodeSilences {
    op_timeout_ns: u64,
    /// The node of each process's open operation.
    asked: BTreeMap<u64, NodeName>,
    /// With the time of the node's last event.
    nodes: BTreeMap<NodeName, (Silence, u64)>,
}

impl NodeSilences {
    pub(super) fn new(op_timeout_ns: u64) -> NodeSilences {
        NodeSilences { op_timeout_ns, asked: BTreeMap::new(), nodes: BTreeMap::new() }
    }

    pub(super) fn see(&mut self, process: u64, event: &Event, now_ns: u64) {
        let node = match event.kind {
            Kind::Invoke => {
                event.meta.node.clone().inspect(|node| drop(self.asked.insert(process, node.clone())))
            }
            _ => self.asked.remove(&process),
        };
        let Some(node) = node else { return };
        let (silence, last_ns) = self.nodes.entry(node).or_insert((Silence::new(self.op_timeout_ns), 0));
        silence.see(process, event, now_ns);
        *last_ns = now_ns;
    }

    /// The longest silence of a node that clients still ask.
    pub(super) fn length_ns(&self, from_ns: u64, now_ns: u64) -> u64 {
        let asked = self.nodes.values().filter(|(_, last_ns)| now_ns <= last_ns + 3 * self.op_timeout_ns);
        asked.map(|(silence, _)| silence.length_ns(from_ns, now_ns)).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Mop, Op, Process};

    #[test]
    fn the_answers_of_one_node_do_not_end_the_silence_of_another() {
        let mut silences = NodeSilences::new(100);
        for (time, process, kind) in [(10, 1, Kind::Invoke), (20, 2, Kind::Invoke), (30, 2, Kind::Ok)] {
            let meta = checkers::Meta { node: Some(format!("n{process}").into()), ..Default::default() };
            let op = Op::Delete { key: "k".into() };
            let event =
                Event { index: 0, time, process: Process::Client(process), kind, op, ret: None, meta };
            silences.see(process, &event, time);
        }
        assert_eq!([50, 500].map(|now| silences.length_ns(0, now)), [40, 0]);
    }

    #[test]
    fn neither_a_timeout_nor_an_answered_write_ends_the_silence_of_reads() {
        let (read, write) =
            (Op::Txn { mops: [Mop::Read { key: "k".into() }].into() }, Op::Delete { key: "k".into() });
        let mut silence = Silence::new(100);
        for (time, process, kind, op, expected) in [
            (10, 0, Kind::Invoke, &read, 0),
            (20, 1, Kind::Invoke, &write, 10),
            (30, 1, Kind::Ok, &write, 20),
            (110, 0, Kind::Info, &read, 100),
            (120, 2, Kind::Invoke, &read, 110),
            (130, 2, Kind::Info, &read, 0),
        ] {
            let event = Event {
                index: 0,
                time,
                process: Process::Client(process),
                kind,
                op: op.clone(),
                ret: None,
                meta: Default::default(),
            };
            silence.see(process, &event, time);
            assert_eq!(silence.length_ns(0, time), expected, "at {time}");
        }
    }
}
