//! Which way the operations of a counterexample took: who was asked, who proposed under which
//! ballot, which nodes voted for it.
//!
//! ```text
//! w 669: n2 passed it on to n5, which proposed it under ballot 2.5 (1-rtt); 3 of 5 nodes were seen
//! with that vote (n1, n2, n5)
//! ```
//! Nothing is traced. It follows from what the answer says (node, path, ballot, slot) and from the
//! votes that nodes were seen to hold. Pure.

use checkers::{
    Anomaly, History, OpOutcome, Operation, Verdict,
    node_state::{Vote, votes},
    timeline::label,
};
use serde::{Deserialize, Serialize};
use sorted::Map;
use std::collections::BTreeSet;

/// The name of the field in an anomaly's details.
pub(crate) const FIELD: &str = "ways";
/// The most operations of an anomaly that are told of: the last ones, where the evidence ends.
const TOLD: usize = 4;
/// The most anomalies of a checker.
const ANOMALIES: usize = 20;

/// The way of one operation.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Way {
    /// The operation as the timelines label it.
    pub(crate) label: String,
    /// Who asked.
    pub(crate) process: u64,
    /// The node that was asked.
    pub(crate) asked: String,
    /// The node whose ballot it is.
    pub(crate) proposer: String,
    pub(crate) ballot: String,
    pub(crate) slot: Option<u64>,
    pub(crate) path: String,
    /// The nodes that were seen with the vote.
    pub(crate) voters: Vec<String>,
    /// The nodes that voted for another value later, under a higher ballot: none may.
    pub(crate) deserters: Vec<String>,
    /// All of it in words.
    pub(crate) words: String,
}

/// Writes down the ways of what the anomalies of all checkers name, where the system tells them.
pub(crate) fn note(
    checkers: &mut Map<String, Verdict>,
    history: &History,
    operations: &[Operation],
    nodes: &[String],
) {
    let broken = checkers.get("node-invariants").map(|verdict| verdict.anomalies.clone()).unwrap_or_default();
    let anomalies = |verdict: &Verdict| verdict.anomalies.len().min(ANOMALIES);
    let named = checkers.values().flat_map(|verdict| &verdict.anomalies[..anomalies(verdict)]);
    let slots: BTreeSet<u64> =
        named.flat_map(|anomaly| known(anomaly, operations)).filter_map(|o| o.meta.slot).collect();
    let votes = votes(history, &slots);
    for verdict in checkers.values_mut() {
        let told = anomalies(verdict);
        for anomaly in &mut verdict.anomalies[..told] {
            let known = known(anomaly, operations);
            let ways: Vec<Way> = known.into_iter().filter_map(|o| way(o, nodes, &votes, &broken)).collect();
            let details = anomaly.details.as_object_mut().filter(|_| !ways.is_empty());
            if let (Some(details), Ok(ways)) = (details, serde_json::to_value(ways)) {
                details.insert(FIELD.to_owned(), ways);
            }
        }
    }
}

/// The operations of an anomaly whose way is known, in the order of their calls.
fn known<'a>(anomaly: &Anomaly, operations: &'a [Operation]) -> Vec<&'a Operation> {
    let named = anomaly.operations.iter().filter_map(|id| operations.get(*id));
    let mut known: Vec<&Operation> =
        named.filter(|o| o.meta.ballot.is_some() && o.meta.node.is_some()).collect();
    known.sort_by_key(|operation| operation.call);
    let skipped = known.len().saturating_sub(TOLD);
    known.split_off(skipped)
}

/// The round and the node of a ballot: `7.2`.
fn ballot(text: &str) -> Option<(u64, u64)> {
    let (round, node) = text.split_once('.')?;
    Some((round.parse().ok()?, node.parse().ok()?))
}

fn way(o: &Operation, nodes: &[String], votes: &[Vote], broken: &[Anomaly]) -> Option<Way> {
    let (asked, words) = (o.meta.node.as_deref()?, o.meta.ballot.as_deref()?);
    let under = ballot(words)?;
    // Nodes are numbered from 1, in the order of their names.
    let proposer = nodes.get(usize::try_from(under.1).ok()?.checked_sub(1)?)?;
    let path = o.meta.path.as_deref().unwrap_or("unknown");
    let of_slot: Vec<&Vote> = votes.iter().filter(|vote| Some(vote.slot.slot) == o.meta.slot).collect();
    let same: Vec<&Vote> = of_slot.iter().copied().filter(|vote| vote.slot.ballot == Some(under)).collect();
    let names = |votes: &mut dyn Iterator<Item = &&Vote>| {
        let names: BTreeSet<&str> = votes.map(|vote| vote.node.as_str()).collect();
        names.into_iter().map(str::to_owned).collect::<Vec<String>>()
    };
    let voters = names(&mut same.iter());
    // An acknowledged value is chosen: later votes must be for the same value.
    let chosen = same.first().filter(|_| matches!(o.outcome, OpOutcome::Ok(_))).map(|vote| &vote.slot.hash);
    let deserts = |vote: &&&Vote| {
        vote.slot.ballot > Some(under) && chosen.is_some_and(|chosen| *chosen != vote.slot.hash)
    };
    let deserters = names(&mut of_slot.iter().filter(deserts));
    let mut said = format!("{}: ", label(o));
    let voted = path.ends_with("-rtt");
    let did = if voted { "proposed it" } else { "served it locally" };
    said += &match asked == proposer {
        true => format!("{proposer} {did}"),
        false => format!("{asked} forwarded it to {proposer}, which {did}"),
    };
    said += &format!(" under ballot {words} ({path})");
    if voted && voters.is_empty() {
        said += "; no node was sampled while it held that vote";
    } else if voted {
        let (some, all) = (voters.len(), nodes.len());
        said += &format!("; {some} of {all} nodes were seen with that vote ({})", voters.join(", "));
    }
    if !deserters.is_empty() {
        said += &format!(
            "; later {} voted for another value in slot {}",
            deserters.join(", "),
            of_slot[0].slot.slot
        );
    }
    let here = |anomaly: &&Anomaly| o.meta.slot.is_some() && anomaly.details["slot"].as_u64() == o.meta.slot;
    for anomaly in broken.iter().filter(here) {
        said += &format!("; its slot violates the node invariant {}", anomaly.name);
    }
    Some(Way {
        label: label(o),
        process: o.process,
        asked: asked.to_owned(),
        proposer: proposer.clone(),
        ballot: words.to_owned(),
        slot: o.meta.slot,
        path: path.to_owned(),
        voters,
        deserters,
        words: said,
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use checkers::{Meta, Op, Ret, Value, node_state::SlotState};

    /// A write that n1 passed on to n2; n3 voted for another value later.
    pub(crate) fn example() -> Way {
        let meta = Meta {
            node: Some("n1".into()),
            path: Some("1-rtt".into()),
            ballot: Some("7.2".into()),
            slot: Some(97),
            ..Meta::default()
        };
        let operation = Operation {
            id: 0,
            process: 6,
            op: Op::Write { key: Value::Int(1), value: Value::Int(669) },
            outcome: OpOutcome::Ok(Ret::Done),
            call: 0,
            ret: Some(1),
            call_index: 0,
            ret_index: None,
            meta,
        };
        let vote = |node: &str, ballot, hash: &str| Vote {
            node: node.into(),
            slot: SlotState { slot: 97, ballot: Some(ballot), hash: hash.into(), ..SlotState::default() },
        };
        // A vote under a lower ballot for another value is no broken promise.
        let votes = [
            vote("n2", (7, 2), "a"),
            vote("n1", (7, 2), "a"),
            vote("n1", (6, 1), "c"),
            vote("n3", (8, 3), "b"),
        ];
        way(&operation, &["n1", "n2", "n3"].map(str::to_owned), &votes, &[]).unwrap()
    }

    #[test]
    fn who_voted_and_who_deserted_is_told() {
        let way = example();
        assert_eq!((way.voters.join(" "), way.deserters.join(" ")), ("n1 n2".into(), "n3".into()));
        insta::assert_snapshot!(way.words);
    }
}
