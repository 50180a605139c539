//! `node-invariants`: what nodes say of themselves must fit together, whatever clients saw.
//!
//! ```text
//! n1  ──slot 97: c1──applied 112: 9a─────────────
//! n3  ──slot 97: e0──promised 7.2──†──promised 6.1     two values in slot 97, and a promise that went back
//! ```
//!
//! The observer's events [`NODE_STATE`] are judged. [`node_invariants`] lists the anomalies. A
//! cluster can keep all invariants and still answer clients wrongly.

mod digests;
mod end;
#[cfg(test)]
mod oracle;
mod order;
mod prefix;
mod slots;

use rustc_hash::FxHashMap;
use serde_json::json;
use std::collections::BTreeMap;

use super::{Findings, checker_of_history};
use crate::{
    Checker, Event, Op, Process, Verdict,
    node_state::{NODE_DIGEST, NODE_STATE, NODE_WATCH, NodeState},
    registry::Entry,
};

const NAME: &str = "node-invariants";

pub(crate) const ENTRY: Entry = Entry::new(
    NAME,
    "the nodes' internal states agree: one value per slot, equal log prefixes, durable Paxos promises",
    || Box::new(node_invariants()),
);

/// The kinds of faults that lose what was not synced.
const LOSES_POWER: [&str; 2] = ["power-failure", "torn-write"];

/// One look at a node.
struct Look<'a> {
    state: &'a NodeState,
    /// When it had answered.
    time: u64,
    event: u64,
}

impl Look<'_> {
    /// Who said it, and when: `n1 at 3.204 s`.
    fn who(&self) -> String {
        format!("{} at {}", self.state.node, at(self.time))
    }
}

fn at(ns: u64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

/// Turns what was seen of nodes into anomalies. Unknown if none was seen, if no two could be
/// compared, or if no look was taken at the end.
///
/// | anomaly | what must never be |
/// |---|---|
/// | `two-values` | two values are chosen for one slot, on whatever nodes, at whatever times |
/// | `two-values-of-a-ballot` | two values are voted for under one ballot in one slot |
/// | `prefixes-differ` | two nodes, or one at two times, have other entries up to the same slot |
/// | `states-differ`, `sessions-differ` | the same entries came to other keys, or other sessions |
/// | `promise-went-back` | a node is bound by a lower ballot than it was, on the same disk |
/// | `commit-went-back`, `applied-went-back` | of one incarnation |
/// | `out-of-order` | not snapshot ≤ applied ≤ commit ≤ last, or a log that begins behind the snapshot |
/// | `chosen-not-durable` | in the end, after all faults, a chosen value is not on the disks of a majority |
///
/// Nodes are compared by what they say of the same *slot*, so it does not matter when they were
/// asked. A node is compared with itself in the order of its answers. Two things excuse a node: a
/// disk that was replaced, and a power failure, if the node had said that it does not survive one.
pub fn node_invariants() -> impl Checker {
    checker_of_history(NAME, |history, _, findings| {
        let mut judge = Judge::default();
        for index in 0..history.events.len() {
            let told = matches!(history.events.process(index as u32), Process::Observer | Process::Nemesis);
            if told {
                judge.see(&history.events.get(index), findings);
            }
        }
        judge.conclude(findings);
    })
}

/// [`node_invariants`] in bounded memory, for events that come one at a time. Log entries are
/// compared only among the newest slots; older ones are still compared by their prefix hashes.
#[derive(Default)]
pub struct NodeInvariants {
    judge: Judge,
    findings: Findings,
}

impl NodeInvariants {
    /// The least number of slots that are remembered.
    pub const SLOTS: usize = 4096;

    /// The next event.
    pub fn see(&mut self, event: &Event) {
        if matches!(event.process, Process::Observer | Process::Nemesis) {
            self.judge.see(event, &mut self.findings);
            self.judge.slots.keep_newest(Self::SLOTS);
            self.judge.prefixes.keep_newest(Self::SLOTS);
        }
    }

    /// The verdict on all that was seen.
    pub fn finish(mut self) -> Verdict {
        self.judge.conclude(&mut self.findings);
        self.findings.verdict(NAME)
    }
}

/// Once a map has twice `count` entries, removes all but those of the `count` highest slots.
/// Returns how many it removed.
fn keep_newest<K, V>(map: &mut FxHashMap<K, V>, count: usize, slot: fn(&K) -> u64) -> u64 {
    let before = map.len();
    if before >= 2 * count {
        let mut slots: Vec<u64> = map.keys().map(slot).collect();
        let oldest = *slots.select_nth_unstable(before - count).1;
        map.retain(|key, _| slot(key) >= oldest);
    }
    (before - map.len()) as u64
}

/// What is known so far.
#[derive(Default)]
struct Judge {
    /// The nodes that are looked at and vote.
    nodes: Vec<String>,
    /// Those that never vote.
    learners: Vec<String>,
    /// How many answers there were from each.
    answers: BTreeMap<String, u64>,
    power_failed: bool,
    slots: slots::Slots,
    prefixes: prefix::Prefixes,
    order: order::Orders,
    end: end::End,
    digests: Option<digests::Digests>,
}

impl Judge {
    fn see(&mut self, event: &Event, findings: &mut Findings) {
        let Op::Custom { f, value, .. } = &event.op else { return };
        match (&event.process, &**f) {
            (Process::Nemesis, kind) => self.power_failed |= LOSES_POWER.contains(&kind),
            (_, NODE_WATCH) if value["groups"].is_array() => {
                self.digests = Some(digests::Digests::of(&value["groups"]))
            }
            (_, NODE_DIGEST) => {
                let accepted = self.digests.as_mut().and_then(|all| all.see(value, event.time));
                if accepted.is_none() {
                    findings.doubt(format!("event {} is not the digest of a known replica", event.index));
                }
            }
            (_, NODE_WATCH) => {
                let named = |field: &str| {
                    let names = value[field].as_array().into_iter().flatten();
                    names.filter_map(|name| name.as_str().map(str::to_owned)).collect()
                };
                (self.nodes, self.learners) = (named("nodes"), named("learners"));
            }
            (_, NODE_STATE) => match serde_json::from_value::<NodeState>(value.clone()) {
                Ok(state) => {
                    let look = Look { state: &state, time: event.time, event: event.index };
                    self.look(&look, findings);
                }
                Err(error) => findings.doubt(format!("event {} is not a node state: {error}", event.index)),
            },
            _ => {}
        }
    }

    fn look(&mut self, look: &Look<'_>, findings: &mut Findings) {
        *self.answers.entry(look.state.node.clone()).or_default() += 1;
        self.order.see(look, self.power_failed, findings);
        self.slots.see(look, findings);
        self.prefixes.see(look, findings);
        // What is chosen rests on the disks of those that vote.
        if !self.learners.contains(&look.state.node) {
            self.end.see(look, self.power_failed);
        }
    }

    fn conclude(self, findings: &mut Findings) {
        if let Some(digests) = self.digests {
            digests.conclude(findings);
            if self.nodes.is_empty() && self.answers.is_empty() {
                return;
            }
        }
        let (slots, compared) = (self.slots.count(), self.prefixes.compared() + self.slots.compared());
        for (name, count) in [
            ("looks", self.answers.values().sum()),
            ("slots", slots),
            ("prefixes", self.prefixes.count()),
            ("compared", compared),
            ("restarts", self.order.restarts()),
        ] {
            findings.stat(name, count);
        }
        findings.stat("nodes", json!(self.answers));
        self.prefixes.conclude(findings);
        if self.answers.is_empty() {
            return findings.too_little("no node was ever seen");
        }
        let all = self.nodes.iter().chain(&self.learners);
        for unseen in all.filter(|node| !self.answers.contains_key(*node)) {
            findings.too_little(format!("{unseen} was never seen"));
        }
        let seen = self.answers.keys().filter(|node| !self.learners.contains(*node)).count();
        let voters = self.nodes.len().max(seen);
        let several = voters + self.learners.len() > 1;
        if several && compared == 0 {
            findings.too_little("no two nodes were ever seen at the same slot");
        }
        self.end.conclude(voters, &self.slots, findings);
    }
}
