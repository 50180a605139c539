//! Compares the digests that replicas of any system report for equal positions.

use super::{Findings, at};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Bounds the memory of a long run. Older positions are forgotten.
const MOST_POSITIONS: usize = 100_000;

/// The index of a group of replicas, and a position as JSON text.
type Position = (usize, String);

#[derive(Clone)]
struct Sample {
    node: String,
    digest: Json,
    time: u64,
}

#[derive(Default)]
pub(super) struct Digests {
    groups: Vec<Vec<String>>,
    /// The first sample of each node at each position.
    samples: BTreeMap<Position, Vec<Sample>>,
    oldest_first: VecDeque<Position>,
    /// The nodes that were at each position after the load.
    finals: BTreeMap<Position, BTreeSet<String>>,
    /// The first difference of each pair of nodes. A node can differ from itself.
    differences: BTreeMap<[String; 2], (Json, [Sample; 2])>,
    count: u64,
    compared: u64,
}

impl Digests {
    pub(super) fn of(groups: &Json) -> Digests {
        Digests { groups: Vec::deserialize(groups).unwrap_or_default(), ..Digests::default() }
    }

    /// `None` if the event is malformed.
    pub(super) fn see(&mut self, event: &Json, time: u64) -> Option<()> {
        let field = |name| event.get(name).filter(|value| !value.is_null());
        let new = Sample { node: event["node"].as_str()?.to_owned(), digest: field("digest")?.clone(), time };
        let group = self.groups.iter().position(|group| group.contains(&new.node))?;
        let position = (group, field("position")?.to_string());
        if event["final"] == true {
            self.finals.entry(position.clone()).or_default().insert(new.node.clone());
        }
        let known = self.samples.entry(position.clone()).or_default();
        self.oldest_first.extend(known.is_empty().then_some(position));
        for old in known.iter().filter(|old| old.digest != new.digest) {
            let mut pair = [old.node.clone(), new.node.clone()];
            pair.sort();
            self.differences
                .entry(pair)
                .or_insert_with(|| (event["position"].clone(), [old.clone(), new.clone()]));
        }
        self.count += 1;
        if known.iter().all(|old| old.node != new.node) {
            self.compared += u64::from(known.len() == 1);
            known.push(new);
        }
        if self.oldest_first.len() > MOST_POSITIONS {
            self.samples.remove(&self.oldest_first.pop_front()?);
        }
        Some(())
    }

    /// The one of two nodes whose digest no other had at a position, and the several that agree against it.
    fn outvoted<'a>(&'a self, position: &Json, pair: [&'a Sample; 2]) -> Option<(&'a str, Vec<&'a str>)> {
        let group = self.groups.iter().position(|group| group.contains(&pair[0].node))?;
        let all = self.samples.get(&(group, position.to_string()))?;
        let [a, b] = pair.map(|one| {
            BTreeSet::from_iter(all.iter().filter(|it| it.digest == one.digest).map(|it| &*it.node))
        });
        match (a.len(), b.len()) {
            (2.., 1) => Some((&pair[1].node, Vec::from_iter(a))),
            (1, 2..) => Some((&pair[0].node, Vec::from_iter(b))),
            _ => None,
        }
    }

    pub(super) fn conclude(self, findings: &mut Findings) {
        findings.stat("digests", self.count);
        findings.stat("positions_compared", self.compared);
        let unsteady =
            Vec::from_iter(self.differences.keys().filter(|[a, b]| a == b).map(|[node, _]| &**node));
        if unsteady.len() > 1 {
            findings.stat("doubtful_differences", self.differences.len() as u64);
            return findings.doubt(format!(
                "{} each reported different digests for one position, so either their data changed, or the \
                 position lacks something that the digest depends on",
                unsteady.join(" and ")
            ));
        }
        let mut differences = Vec::from_iter(self.differences.values());
        differences.sort_by_key(|(_, [_, later])| later.time);
        for (position, [a, b]) in differences {
            let [first, second] =
                [a, b].map(|it| format!("{} had the digest {} at {}", it.node, it.digest, at(it.time)));
            let mut details = json!({
                "position": position, "nodes": [a.node, b.node], "values": [a.digest, b.digest],
                "times_ns": [a.time, b.time],
            });
            let mut message = format!("at position {position}, {first}, but {second}");
            if let Some((odd, others)) = self.outvoted(position, [a, b]) {
                message += &format!("; {} agree", others.join(" and "));
                details["node"] = odd.into();
            }
            findings.guilty("states-differ", vec![], message, details);
        }
        if self.groups.is_empty() {
            findings.doubt("no replicas were named");
        }
        for (index, group) in self.groups.iter().enumerate() {
            if !self.finals.iter().any(|((of, _), nodes)| *of == index && nodes.len() == group.len()) {
                findings.too_little(format!(
                    "{} were not compared at one position after the load",
                    group.join(", ")
                ));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Validity;
    use rand::{RngExt, SeedableRng};

    /// The node, the position, the digest, and whether it is final.
    type Seen = (u8, u8, u8, bool);

    fn oracle(all: &[Seen]) -> Validity {
        let differ = |a: &Seen, b: &Seen| a.0 / 2 == b.0 / 2 && a.1 == b.1 && a.2 != b.2;
        let any = |test: &dyn Fn(&Seen, &Seen) -> bool| all.iter().any(|a| all.iter().any(|b| test(a, b)));
        let unsteady =
            (0..4).filter(|node| any(&|a, b| (a.0, b.0) == (*node, *node) && differ(a, b))).count();
        let have_met = |first| any(&|a, b| (a.0, b.0) == (first, first + 1) && a.1 == b.1 && a.3 && b.3);
        match () {
            () if unsteady < 2 && any(&differ) => Validity::Invalid,
            () if unsteady < 2 && have_met(0) && have_met(2) => Validity::Valid,
            () => Validity::Unknown,
        }
    }

    #[test]
    fn the_node_that_differs_from_the_others_is_named() {
        let (mut digests, mut findings) = (Digests::of(&json!([["n1", "n2", "n3"]])), Findings::default());
        for (node, digest) in [("n1", 5), ("n3", 6), ("n2", 5)] {
            digests.see(&json!({"node": node, "position": 1, "digest": digest}), 0).unwrap();
        }
        digests.conclude(&mut findings);
        assert_eq!(findings.told.len(), 2);
        for anomaly in findings.told {
            assert!(
                anomaly.details["node"] == "n3" && anomaly.message.ends_with("n1 and n2 agree"),
                "{anomaly:?}"
            );
        }
    }

    #[test]
    fn the_verdict_is_that_of_comparing_all_pairs() {
        let (mut rng, mut verdicts) = (rand_chacha::ChaCha8Rng::seed_from_u64(1), BTreeSet::new());
        for _ in 0..3_000 {
            let all = Vec::from_iter((0..rng.random_range(0..30)).map(|_| -> Seen {
                let (node, position) = (rng.random_range(0..4), rng.random_range(0..3));
                (node, position, node / 2 + position + u8::from(rng.random_ratio(1, 15)), rng.random())
            }));
            let (mut digests, mut findings) =
                (Digests::of(&json!([["0", "1"], ["2", "3"]])), Findings::default());
            for (node, position, digest, is_final) in &all {
                let event = json!({"node": node.to_string(), "position": position, "digest": digest, "final": is_final});
                digests.see(&event, 0).unwrap();
            }
            digests.conclude(&mut findings);
            let validity = findings.verdict("").validity;
            assert_eq!(validity, oracle(&all), "{all:?}");
            verdicts.insert(validity.to_string());
        }
        assert_eq!(verdicts.len(), 3);
    }
}
