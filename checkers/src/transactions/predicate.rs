//! Checks transactions that select, update and delete rows by predicate, and so finds phantoms.
//!
//! A row holds the list of the writes that it has had, so the rows that a statement returned are checked as
//! lists. The rows that it did not return add the predicate anti-dependencies of Adya's thesis (MIT, 1999).

mod absences;
mod agreement;
mod explain;
mod group;
mod kind;
mod statement;
#[cfg(test)]
mod tests;

use self::{absences::Absence, agreement::Contradiction, explain::Explainer, group::Loaded, kind::Kind};
pub use self::{
    kind::{anomalies, forbids},
    statement::{Column, Filter, READ, ROWS_PER_KEY, Row, Statement, Table, WRITE},
};
use super::{
    Boundary, ConsistencyModel, EdgeKind, KeyAssumptions, Options, Transactions,
    graph::Edge,
    judge::{self, Found, FoundCycle},
    keys::KeyIndex,
    reasons::Reasons,
    verdict,
    words::Namer,
};
use crate::{
    Anomaly, Budget, Checker, History, Undecided, Validity, Verdict,
    registry::{Entry, Setting},
};
use serde_json::json;
use std::collections::BTreeMap;

/// The name of the checker and of its workload.
pub const NAME: &str = "predicate";
/// How many anomalies of each kind are explained. The others are only counted.
const EXPLAINED: usize = 20;
const CANCELLED: &str = "the check was cancelled";

pub(crate) const ENTRY: Entry = Entry::with(
    NAME,
    "transactions that find rows by predicate satisfy their consistency model",
    &[Setting::ConsistencyModel],
    |settings| Ok(Box::new(Predicates(Options::from(settings).consistency_model))),
);

struct Predicates(ConsistencyModel);

impl Checker for Predicates {
    fn name(&self) -> &str {
        NAME
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        let checked = Loaded::of(history, budget).and_then(|loaded| check(&loaded, self.0, budget));
        checked.unwrap_or_else(|reason| Verdict::unknown(NAME, reason))
    }
}

fn check(loaded: &Loaded, model: ConsistencyModel, budget: &Budget) -> Result<Verdict, String> {
    let lists = loaded.as_lists(budget)?;
    budget.proceed().ok_or(CANCELLED)?;
    let index = KeyIndex::new(&lists);
    // A second search has the predicate edges, so that their cycles do not hide those of items.
    let of_items = judge::judge(&lists, &index, &Options::new(model), budget);
    let contradictions = agreement::contradictions(loaded, budget);
    let (absences, has_all_absences) = absences::all(loaded, budget);
    let edges = absences.keys().map(|(reader, writer)| Edge::new(*reader, *writer, EdgeKind::Rw)).collect();
    let of_all = budget.proceed().map(|()| judge::with_edges(&lists, &index, edges, budget));
    let mut counts =
        BTreeMap::from_iter(of_items.counts().into_iter().map(|(it, count)| (Kind::Item(it), count)));
    let mut undecided = Vec::from_iter(of_items.undecided.iter().copied().map(Kind::Item));
    undecided.extend(of_all.iter().flat_map(|it| &it.undecided).copied().map(Kind::Cycle));

    let mut verdict = verdict::verdict(NAME, &lists, &index, model, of_items);
    let mut allowed: Vec<Anomaly> =
        serde_json::from_value(verdict.stats["findings"].take()).map_err(|error| error.to_string())?;
    let explainer = Explainer { loaded, absences: &absences };
    verdict.anomalies.iter_mut().chain(&mut allowed).for_each(|anomaly| explainer.reword(anomaly));
    let mut add = |kind: Kind, explain: &mut dyn FnMut() -> Anomaly| {
        let count = counts.entry(kind).or_default();
        *count += 1;
        if *count <= EXPLAINED {
            if kind.violates(model) { &mut verdict.anomalies } else { &mut allowed }.push(explain());
        }
    };
    for contradiction @ Contradiction { kind, .. } in &contradictions {
        add(*kind, &mut || explainer.contradiction(&lists, contradiction));
    }
    let mut reasons = Reasons::new(&lists, &index, KeyAssumptions::default());
    let cycles = of_all.as_ref().map(|it| predicate_cycles(&lists, it, &absences, &mut reasons, budget));
    for cycle in cycles.into_iter().flatten() {
        add(Kind::Cycle(cycle.phenomenon), &mut || explainer.cycle(&lists, &mut reasons, cycle));
    }

    let boundary = Boundary::excluding(|model| counts.keys().any(|kind| kind.violates(model)));
    verdict::describe(&mut verdict.stats, model, &[], &boundary);
    let stats = &mut verdict.stats;
    stats["anomaly_counts"] = counts.iter().map(|(kind, count)| (kind.name(), *count)).collect();
    stats["undecided"] = undecided.iter().map(|kind| kind.name()).collect();
    stats["findings"] = json!(allowed);
    stats["edges"]["predicate"] = absences.len().into();

    counts.retain(|kind, _| kind.violates(model));
    let is_cut_short = budget.is_cancelled() || undecided.iter().any(|kind| kind.violates(model));
    let (validity, reason) = if !counts.is_empty() {
        let all = Vec::from_iter(counts.iter().map(|(kind, count)| format!("{count} {}", kind.name())));
        (Validity::Invalid, format!("not {model}: {}", all.join(", ")))
    } else if verdict.validity == Validity::Valid && is_cut_short {
        (Validity::Unknown, "the search for cycles with predicate dependencies was cut short".to_owned())
    } else if verdict.validity == Validity::Valid && !has_all_absences {
        (
            Validity::Unknown,
            format!("its predicate dependencies need over {} MB of memory", budget.bytes() >> 20),
        )
    } else {
        return Ok(verdict);
    };
    let mut verdict = Verdict { validity, reason: Some(reason), ..verdict };
    if validity == Validity::Unknown {
        Undecided::OverBudget.mark(&mut verdict);
    }
    Ok(verdict)
}

/// The cycles with an anti-dependency that no returned row shows, the shortest first.
fn predicate_cycles<'a>(
    lists: &Transactions,
    found: &'a Found,
    absences: &BTreeMap<(u32, u32), Absence>,
    reasons: &mut Reasons<'_>,
    budget: &Budget,
) -> Vec<&'a FoundCycle> {
    let names = Namer::new(lists, &[]);
    let needs_predicate = |FoundCycle { cycle, .. }: &&FoundCycle| {
        let pairs = cycle.nodes.iter().zip(cycle.nodes.iter().cycle().skip(1));
        pairs.zip(&cycle.kinds).any(|((&from, &to), &kind)| {
            kind == EdgeKind::Rw
                && absences.contains_key(&(from, to))
                && reasons.dependency(from, to, kind, &names).is_none()
        })
    };
    let mut all =
        Vec::from_iter(found.cycles.iter().take_while(|_| !budget.is_cancelled()).filter(needs_predicate));
    all.sort_by_key(|found| found.cycle.nodes.len());
    all
}
