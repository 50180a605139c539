//! Replaces the counterexamples of a declared model with their [reductions](super::conflict), which
//! start at a recent read of the whole state if that makes them shorter. The verdict stays the checker's.

use super::{
    Declared,
    conflict::{Conflict, Unreduced, Window},
    model::DeclaredModel,
    normalized,
    search::result,
};
use checkers::{
    Anomaly, Budget, Checker, History, Kind, OpOutcome, Operation, Process, Verdict, linearizable_by,
};
use serde_json::json;
use std::collections::BTreeSet;

/// A counterexample of up to so many operations starts from the initial state.
const SHORT: usize = 4;
/// Which reads are tried, counted back from the violation.
const TRIES: [usize; 9] = [0, 1, 2, 3, 4, 8, 16, 32, 64];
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
        if verdict.anomalies.is_empty() || history.events.len() > MAX_EVENTS {
            return verdict;
        }
        let all = history.operations().unwrap_or_default();
        let mut changed = Vec::new();
        for anomaly in &mut verdict.anomalies {
            match self.reduce(anomaly, &all, budget) {
                Some((shown, conflict)) if conflict.start.is_none() && shown.ids() == anomaly.operations => {
                    anomaly.details[Conflict::FIELD] = json!(conflict);
                }
                Some((shown, conflict)) => changed.push((anomaly, shown, conflict)),
                None => {}
            }
        }
        if !changed.is_empty() {
            self.replace(changed, history, budget);
        }
        verdict
    }
}

impl Anchored {
    /// The shorter of two reductions: of the checker's counterexample, and from the latest read that has one.
    fn reduce<'a>(
        &'a self,
        anomaly: &Anomaly,
        all: &'a [Operation],
        budget: &'a Budget,
    ) -> Option<(Window<'a>, Conflict)> {
        let (declared, offender) =
            (&self.declared, all.get(anomaly.details["operation"].as_u64()? as usize)?);
        let size = |reduction: &(Window<'_>, Conflict)| reduction.0.ids().len();
        let anchored = (anomaly.operations.len() > SHORT)
            .then(|| self.reduce_from_read(offender, all, budget))
            .flatten()
            .filter(|reduction| size(reduction) < anomaly.operations.len());
        if anchored.as_ref().is_some_and(|reduction| size(reduction) <= SHORT) {
            return anchored;
        }
        let operations = anomaly.operations.iter().filter_map(|id| all.get(*id)).collect();
        let whole = Window { declared, start: None, operations, offender }.reduce(budget).ok();
        whole.into_iter().chain(anchored).min_by_key(size)
    }

    fn reduce_from_read<'a>(
        &'a self,
        offender: &'a Operation,
        all: &'a [Operation],
        budget: &'a Budget,
    ) -> Option<(Window<'a>, Conflict)> {
        let matters = |o: &&Operation| {
            o.op.key() == offender.op.key() && o.outcome != OpOutcome::Fail && Some(o.call) <= offender.ret
        };
        let of_key: Vec<&Operation> = all.iter().filter(matters).collect();
        let is_start = |read: &&Operation| {
            self.declared.rule(read.op.f()).is_some_and(|rule| rule.shows_state())
                && result(read).is_some()
                && read.ret < Some(offender.call)
        };
        let reads: Vec<&Operation> = of_key.iter().copied().rev().filter(is_start).collect();
        for read in TRIES.into_iter().filter_map(|back| reads.get(back).copied()) {
            let may_follow = |o: &&Operation| o.id != read.id && o.ret.is_none_or(|ret| ret >= read.call);
            let operations = of_key.iter().copied().filter(may_follow).collect();
            match (Window { declared: &self.declared, start: Some(read), operations, offender })
                .reduce(budget)
            {
                Ok(reduction) => return Some(reduction),
                Err(Unreduced::Inconclusive) => {}
                // An earlier read is no easier.
                Err(Unreduced::TooHard) => break,
            }
        }
        None
    }

    /// Lets the checker confirm and explain the reductions, and puts them in place of the originals.
    fn replace(&self, all: Vec<(&mut Anomaly, Window<'_>, Conflict)>, history: &History, budget: &Budget) {
        let starts =
            all.iter().filter_map(|(_, it, _)| Some((it.offender.op.key()?.clone(), normalized(it.state()))));
        let model = DeclaredModel::new(self.declared.clone()).for_reductions(starts.collect());
        let kept = all.iter().flat_map(|(_, shown, _)| &shown.operations);
        let kept = kept.flat_map(|o| [Some(o.call_index), o.ret_index]).flatten().collect();
        let mut explained = linearizable_by(model).check(&only(&kept, history), budget).anomalies;
        for (anomaly, shown, conflict) in all {
            let Some(new) = explained.iter_mut().find(|it| it.details["operation"] == shown.offender.id)
            else {
                continue;
            };
            let start = shown.start.map(|read| {
                format!(" This starts from the state {}, which operation {} read.", shown.state(), read.id)
            });
            let note =
                start.unwrap_or_default() + " Operations that cannot resolve the conflict are omitted.";
            new.message.insert_str(new.message.find('\n').unwrap_or(new.message.len()), &note);
            (anomaly.message, anomaly.picture) = (std::mem::take(&mut new.message), new.picture.take());
            anomaly.operations = shown.ids();
            for field in ["minimal", "origin", "orders", "window"] {
                anomaly.details[field] = new.details[field].take();
            }
            anomaly.details[Conflict::FIELD] = json!(conflict);
        }
    }
}

/// The history in which all operations fail at once but those with these events, so that ids stay the same.
fn only(kept: &BTreeSet<u64>, history: &History) -> History {
    let of_clients = history.events.iter().filter(|event| matches!(event.process, Process::Client(_)));
    let events = of_clients.flat_map(|event| match (kept.contains(&event.index), event.kind) {
        (true, _) => [Some(event), None],
        (false, Kind::Invoke) => {
            let mut failure = event.clone();
            failure.kind = Kind::Fail;
            [Some(event), Some(failure)]
        }
        (false, _) => [None, None],
    });
    let numbered = events.flatten().zip(0..).map(|(mut event, index)| {
        event.index = index;
        event
    });
    History::new(history.header.clone(), numbered)
}
