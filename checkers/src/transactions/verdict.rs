//! Turns the anomalies that were found into a verdict on the claimed model, and on the others.
//!
//! ```text
//! found        G-single, G2-item                  valid: false, if the model forbids any of these
//! not          consistent-view, repeatable-read   the weakest models that are ruled out
//! may_hold     cursor-stability, …                the strongest that nothing speaks against
//! ```
//!
//! [`verdict`] lists the statistics. Without anomalies a history is `Valid` only if there was
//! something to see, and all of it was looked at.

use serde_json::{Map, Value as Json, json};

use super::{
    explain,
    findings::Finding,
    input::{Datatype, MopKind, Transactions, TxnOutcome},
    judge::{Found, FoundCycle},
    keys::KeyIndex,
    models::{Boundary, ConsistencyModel, Phenomenon},
    orders::Answer,
    reasons::Reasons,
};
use crate::{Anomaly, Undecided, Validity, Verdict};

/// How many cycles that the model forbids are explained, how many others, and how many anomalies of
/// other kinds.
const EXPLAINED: usize = 100;
/// How many cycles are listed.
const LISTED: usize = 100_000;

/// The verdict.
///
/// The fields of `stats` are
/// `transactions ok info fail micro_operations keys edges components steps`, and:
///
/// | field | what |
/// |---|---|
/// | `consistency_model` | the claimed model |
/// | `anomaly_counts` | how many anomalies there are, by name |
/// | `not`, `also_not` | the weakest models that are ruled out, and the stronger ones |
/// | `may_hold` | the strongest models that nothing speaks against |
/// | `undecided` | anomalies that may be there unseen, since the search was cut short: then less may hold |
/// | `findings` | anomalies that the claimed model allows, as in `anomalies` |
/// | `cycles` | all cycles by name and operations, the first hundred thousand |
pub(super) fn verdict(
    name: &str,
    txns: &Transactions,
    index: &KeyIndex,
    model: ConsistencyModel,
    found: Found,
) -> Verdict {
    let forbidden = |kind: Phenomenon| kind == Phenomenon::NoOrder || model.forbids(kind);
    let mut counts = found.counts();
    // What only the claim's own promises show speaks against this claim, and against no weaker one.
    let by_claim = found.by_claim.as_deref();
    let extra = by_claim.map_or_else(Vec::new, Found::counts);
    let mut extra: Vec<_> = extra.into_iter().filter(|(kind, _)| forbidden(*kind)).collect();
    let no_order = [Some(&found), by_claim].into_iter().flatten().find_map(|found| match &found.order {
        Answer::None(txns) => {
            Some(Finding::new(Phenomenon::NoOrder, found.learned.versions.first()?.key, txns))
        }
        _ => None,
    });
    extra.extend(no_order.iter().map(|finding| (finding.kind, 1)));
    let kinds = counts.iter().map(|count| count.0);
    let boundary = Boundary::without((!extra.is_empty()).then_some(model), kinds);
    counts.extend(extra);
    counts.sort_unstable();
    let mut verdict = Verdict::valid(name);
    let (mut anomalies, findings): (Vec<_>, Vec<_>) =
        explained(txns, index, model, &found).into_iter().partition(|(kind, _)| forbidden(*kind));
    let more = by_claim.map_or_else(Vec::new, |found| explained(txns, index, model, found));
    anomalies.extend(more.into_iter().filter(|(kind, _)| forbidden(*kind)));
    anomalies.extend(no_order.iter().map(|finding| (finding.kind, explain::finding(txns, finding))));
    let anomalies: Vec<Anomaly> = anomalies.into_iter().map(|found| found.1).collect();
    let guilty: Vec<_> = counts.iter().filter(|(kind, _)| forbidden(*kind)).collect();
    let doubts = if guilty.is_empty() { doubts(txns, model, &found) } else { Vec::new() };
    (verdict.validity, verdict.reason) = match (guilty.is_empty(), doubts.is_empty()) {
        (false, _) => (Validity::Invalid, Some(summary(model, &counts, &boundary, &found))),
        (true, false) => {
            (Validity::Unknown, Some(Vec::from_iter(doubts.iter().map(|doubt| &*doubt.1)).join("; ")))
        }
        (true, true) => (Validity::Valid, None),
    };
    let Found { stats, cycles, undecided, .. } = found;
    verdict.anomalies = anomalies;
    verdict.stats = stats;
    doubts.iter().map(|doubt| doubt.0).max().inspect(|reason| reason.mark(&mut verdict));
    describe(&mut verdict.stats, model, &counts, &boundary);
    let findings: Vec<Json> = findings.into_iter().map(|found| json!(found.1)).collect();
    verdict.stats.insert("findings".into(), findings.into());
    verdict.stats.insert("undecided".into(), undecided.iter().map(|kind| kind.name()).collect());
    verdict.stats.insert("cycles".into(), listed(txns, &cycles));
    verdict
}

pub(super) fn describe(
    stats: &mut Map<String, Json>,
    model: ConsistencyModel,
    counts: &[(Phenomenon, usize)],
    boundary: &Boundary,
) {
    stats.insert("consistency_model".into(), model.name().into());
    let counts: Map<String, Json> =
        counts.iter().map(|(kind, count)| (kind.name().into(), (*count).into())).collect();
    stats.insert("anomaly_counts".into(), counts.into());
    for (field, models) in
        [("not", &boundary.not), ("also_not", &boundary.also_not), ("may_hold", &boundary.may_hold)]
    {
        stats.insert(field.into(), models.iter().map(|model| model.name()).collect());
    }
}

/// Every cycle, shortly.
fn listed(txns: &Transactions, cycles: &[FoundCycle]) -> Json {
    let one = |found: &FoundCycle| {
        let operations: Vec<usize> =
            found.cycle.nodes.iter().map(|node| txns.operation[*node as usize]).collect();
        json!([found.phenomenon.name(), operations])
    };
    cycles.iter().take(LISTED).map(one).collect()
}

/// The first of each kind, fairly: a kind that is frequent does not hide one that is rare.
fn explained(
    txns: &Transactions,
    index: &KeyIndex,
    model: ConsistencyModel,
    found: &Found,
) -> Vec<(Phenomenon, Anomaly)> {
    let mut all = Vec::new();
    let mut findings: Vec<&Finding> = found.learned.findings.kept.iter().collect();
    findings.sort_by_key(|finding| finding.kind);
    for finding in fair(&findings, |finding| finding.kind) {
        all.push((finding.kind, explain::finding(txns, finding)));
    }
    let mut reasons = Reasons::new(txns, index, found.keys);
    // What the model allows takes no room from what it forbids.
    let forbidden = |cycle: &&FoundCycle| model.forbids(cycle.phenomenon);
    let (guilty, others): (Vec<_>, Vec<_>) = found.cycles.iter().partition(forbidden);
    for cycle in [guilty, others].iter().flat_map(|cycles| fair(cycles, |cycle| cycle.phenomenon)) {
        all.push((cycle.phenomenon, explain::cycle(txns, &mut reasons, cycle)));
    }
    all.sort_by_key(|(kind, _)| *kind);
    all
}

/// At most [`EXPLAINED`] of these, which are sorted by kind.
fn fair<T: Copy>(all: &[T], kind: impl Fn(&T) -> Phenomenon) -> Vec<T> {
    let kinds: Vec<&[T]> = all.chunk_by(|a, b| kind(a) == kind(b)).collect();
    let mut taken: Vec<usize> = vec![0; kinds.len()];
    let mut room = EXPLAINED;
    while room > 0 && kinds.iter().zip(&taken).any(|(kind, taken)| *taken < kind.len()) {
        for (kind, taken) in kinds.iter().zip(&mut taken) {
            if *taken < kind.len() && room > 0 {
                *taken += 1;
                room -= 1;
            }
        }
    }
    kinds.iter().zip(taken).flat_map(|(kind, taken)| kind[..taken].iter().copied()).collect()
}

fn summary(
    model: ConsistencyModel,
    counts: &[(Phenomenon, usize)],
    boundary: &Boundary,
    found: &Found,
) -> String {
    let named: Vec<String> = counts
        .iter()
        .filter(|(kind, _)| *kind == Phenomenon::NoOrder || model.forbids(*kind))
        .map(|(kind, count)| format!("{count} {}", kind.name()))
        .collect();
    let names =
        |models: &[ConsistencyModel]| models.iter().map(|model| model.name()).collect::<Vec<_>>().join(", ");
    let left = match &boundary.may_hold[..] {
        [] => "every supported model is ruled out".into(),
        models => format!("no violation found of {}", known(models)),
    };
    let cut = cut_short(found).map(|why| format!("; but {why}: more may be ruled out than was seen"));
    format!(
        "not {model}: {}; the weakest ruled out: {}; {left}{}",
        named.join(", "),
        names(&boundary.not),
        cut.unwrap_or_default()
    )
}

/// Models by name, with a star at those of which only a part is looked for.
fn known(models: &[ConsistencyModel]) -> String {
    let partial = |model: &ConsistencyModel| model.entry().partial;
    let mark = |model: &ConsistencyModel| if partial(model) { "*" } else { "" };
    let names: Vec<_> = models.iter().map(|model| format!("{}{}", model.name(), mark(model))).collect();
    let note = if models.iter().any(partial) { " (* forbids more than is checked here)" } else { "" };
    names.join(", ") + note
}

/// Why something may have been missed, if so.
fn cut_short(found: &Found) -> Option<String> {
    if found.cancelled {
        return Some("the search was cancelled".into());
    }
    if !found.undecided.is_empty() {
        let names: Vec<_> = found.undecided.iter().map(|kind| kind.name()).collect();
        return Some(format!("a component is too large to exclude {}", names.join(", ")));
    }
    let keys = found.learned.cut_keys.len();
    (keys > 0).then(|| format!("the versions of {keys} keys could not all be followed"))
}

/// Why the absence of anomalies proves nothing.
fn doubts(txns: &Transactions, model: ConsistencyModel, found: &Found) -> Vec<(Undecided, String)> {
    let mut doubts = Vec::new();
    if !model.is_judged() {
        doubts.push((
            Undecided::Suspicious,
            format!("no anomaly that {model} forbids can be seen in such histories"),
        ));
    }
    let reads = (0..txns.len() as u32).any(|txn| {
        let read = |mop: &super::input::Mop| mop.kind == MopKind::Read && !txns.mixed[mop.key as usize];
        txns.is_ok(txn) && txns.mops_of(txn).iter().any(read)
    });
    if !reads {
        let ok = txns.outcome.contains(&TxnOutcome::Ok);
        doubts.push((
            Undecided::TooLittle,
            match (txns.is_empty(), ok) {
                (true, _) => "there is no transaction".into(),
                (_, false) => "no transaction is known to have succeeded".into(),
                _ => "no transaction that succeeded has read anything".into(),
            },
        ));
    }
    if let Some(reason) = &txns.mixed_reason {
        let keys = txns.mixed.iter().filter(|mixed| **mixed).count();
        doubts.push((Undecided::Suspicious, format!("{keys} keys were skipped: {reason}")));
    }
    if let Some((key, value)) = found.learned.ambiguous.first() {
        let (key, value) = (&txns.keys[*key as usize], &txns.values[*value as usize]);
        let what = if txns.datatype == Datatype::ListAppend { "appended to" } else { "written to" };
        doubts.push((
            Undecided::Suspicious,
            format!(
                "{value} was {what} key {key} by more than one transaction, or is its initial value, so its \
             reads are ambiguous; this affects {} keys",
                found.learned.ambiguous.len()
            ),
        ));
    }
    if let Some(key) = found.learned.cut_keys.first() {
        doubts.push((
            Undecided::OverBudget,
            format!(
                "the versions of {} keys have too many successors to follow them all, first of key {}",
                found.learned.cut_keys.len(),
                txns.keys[*key as usize]
            ),
        ));
    }
    let by_claim = found.by_claim.iter().flat_map(|found| &found.undecided);
    let undecided = found.undecided.iter().chain(by_claim).filter(|kind| model.forbids(**kind));
    let undecided: Vec<_> = undecided.map(|kind| kind.name()).collect();
    if !undecided.is_empty() {
        doubts.push((
            Undecided::OverBudget,
            format!("a component is too large to exclude {}", undecided.join(", ")),
        ));
    }
    if [Some(found), found.by_claim.as_deref()]
        .into_iter()
        .flatten()
        .any(|found| found.order == Answer::Unknown)
    {
        doubts.push((
            Undecided::OverBudget,
            format!("the order of versions is not known, and none that satisfies {model} was found in time"),
        ));
    }
    if found.cancelled {
        doubts.push((Undecided::OverBudget, "the search was cancelled".into()));
    }
    doubts
}
