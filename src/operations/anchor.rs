//! Shortens counterexamples that the checker could not shrink, by starting them at a read of the
//! whole state.
//!
//! If no write that succeeded overlaps such a read, a linearization of the key goes on from the state
//! that it returned, with the operations invoked after it and perhaps earlier ones of unknown
//! outcome. If those alone cannot be ordered, they and the read are a counterexample.

use super::{Declared, model::DeclaredModel, normalized};
use checkers::{
    Anomaly, Budget, Checker, History, Key, Kind, OpOutcome, Operation, Process, Ret, Verdict,
    linearizable_by,
};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

/// A counterexample of up to so many operations is left as it is.
const SHORT: usize = 6;
/// Which reads are tried, counted back from the violation. Each try is a pass over the history.
const TRIES: [usize; 6] = [0, 1, 2, 4, 8, 16];
const MAX_EVENTS: usize = 2_000_000;

/// The linearizability checker of a declared model.
pub(crate) struct Anchored {
    pub(crate) declared: Declared,
    pub(crate) checker: Box<dyn Checker>,
}

impl Checker for Anchored {
    fn name(&self) -> &str {
        self.checker.name()
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        let mut verdict = self.checker.check(history, budget);
        let long: Vec<&mut Anomaly> =
            verdict.anomalies.iter_mut().filter(|a| a.operations.len() > SHORT).collect();
        if !long.is_empty() && history.events.len() <= MAX_EVENTS {
            self.shorten(long, history, budget);
        }
        verdict
    }
}

fn result(operation: &Operation) -> Option<&Json> {
    match &operation.outcome {
        OpOutcome::Ok(Ret::Custom(result)) => Some(result),
        _ => None,
    }
}

impl Anchored {
    fn shorten(&self, mut long: Vec<&mut Anomaly>, history: &History, budget: &Budget) {
        let operations = history.operations().unwrap_or_default();
        for back in TRIES {
            let anchor = |anomaly: &Anomaly| {
                let guilty = operations.get(anomaly.details["operation"].as_u64()? as usize)?;
                Some((guilty.op.key()?, self.anchors(&operations, guilty).nth(back)?))
            };
            let anchors: BTreeMap<&Key, &Operation> =
                long.iter().filter_map(|anomaly| anchor(anomaly)).collect();
            if anchors.is_empty() || budget.is_cancelled() {
                return;
            }
            let start = |(key, read): (&&Key, &&Operation)| Some(((*key).clone(), normalized(result(read)?)));
            let model = DeclaredModel::new(self.declared.clone())
                .starting(anchors.iter().filter_map(start).collect());
            for mut found in
                linearizable_by(model).check(&after(&anchors, &operations, history), budget).anomalies
            {
                let is_same = |old: &&mut Anomaly| old.details["operation"] == found.details["operation"];
                let Some(old) = long.iter().position(is_same).map(|at| long.swap_remove(at)) else {
                    continue;
                };
                let Some(read) = anchor_of(&found, &operations, &anchors) else { continue };
                if found.operations.len() + 1 < old.operations.len() {
                    let state = result(read).unwrap_or(&Json::Null);
                    found.message += &format!(
                        "\nEarlier operations are omitted: this starts from {state}, which {} returned (operation {}).",
                        read.op, read.id
                    );
                    found.operations.insert(found.operations.partition_point(|id| *id < read.id), read.id);
                    found.details["prefix_len"] = old.details["prefix_len"].take();
                    *old = found;
                }
            }
        }
    }

    /// The reads of the whole state that returned before an operation and overlap no successful
    /// write, the last first.
    fn anchors<'a>(
        &'a self,
        all: &'a [Operation],
        guilty: &'a Operation,
    ) -> impl Iterator<Item = &'a Operation> {
        let rule = |o: &Operation| self.declared.rule(o.op.f());
        let of_key = move || {
            all.iter().filter(|o| o.op.key() == guilty.op.key() && matches!(o.outcome, OpOutcome::Ok(_)))
        };
        let writes: Vec<&Operation> = of_key().filter(|o| rule(o).is_none_or(|rule| rule.writes())).collect();
        of_key().rev().filter(move |read| {
            let shows_state = rule(read).is_some_and(|rule| {
                !rule.writes() && rule.returns.as_ref().is_some_and(|it| it.source().trim() == "state")
            });
            shows_state
                && read.ret < Some(guilty.call)
                && writes.iter().all(|write| write.ret < Some(read.call) || read.ret < Some(write.call))
        })
    }
}

fn anchor_of<'a>(
    found: &Anomaly,
    all: &[Operation],
    anchors: &BTreeMap<&Key, &'a Operation>,
) -> Option<&'a Operation> {
    anchors.get(all.get(*found.operations.first()?)?.op.key()?).copied()
}

/// The history in which all has failed but what follows the anchors, so that ids stay the same.
fn after(anchors: &BTreeMap<&Key, &Operation>, all: &[Operation], history: &History) -> History {
    let follows = |o: &&Operation| {
        let anchor = o.op.key().and_then(|key| anchors.get(key));
        anchor.is_some_and(|read| o.outcome == OpOutcome::Info || read.ret < Some(o.call))
    };
    let kept: BTreeSet<u64> = all.iter().filter(follows).filter_map(|o| o.ret_index).collect();
    let events =
        history.events.iter().filter(|event| matches!(event.process, Process::Client(_))).map(|mut event| {
            if event.kind != Kind::Invoke && !kept.contains(&event.index) {
                (event.kind, event.ret) = (Kind::Fail, None);
            }
            event
        });
    History::new(history.header.clone(), events)
}
