//! Whether a run met its objectives: judged from what the checkers found.
//!
//! ```text
//! converge-within 5s     converged between 1.2 s and 1.3 s   met
//!                        converged between 5.2 s and 5.3 s   missed: Invalid
//!                        converged between 4.9 s and 5.1 s   Unknown
//!                        not converged                       says the verdict on convergence; nothing to add
//! ```
//! Availability and latencies have checkers of their own, which are told what is demanded.

#[doc(hidden)]
pub use crate::compat::functions::objectives;
use crate::{
    runner::record::Record,
    scenario::{ObjectivesSection, Test, plan::RunPlan},
};
use checkers::{
    Anomaly, Checker, Validity, Verdict,
    properties::{DOUBTS, Timeouts, latency_with},
};
use nemesis::Span;
use serde_json::{Value as Json, json};
use sorted::Map;

/// The name of the verdict.
pub const NAME: &str = "objectives";

/// All objectives of a test as one verdict; `None` if there are none, or other verdicts explain why they
/// were missed.
pub(crate) fn of_test(test: &Test, verdicts: &Map<String, Verdict>, record: &Record) -> Option<Verdict> {
    together_with(ok_fraction(test, record), (&test.objectives, test.load.rate), verdicts, record)
}

/// The checker of a run's latency objectives.
pub(super) fn latency(plan: &RunPlan) -> impl Checker + use<> {
    let (test, after_ns) = (&plan.scenario, plan.scenario.load.op_timeout.ns());
    // A node that comes back can cause another election.
    let failover = if plan.nodes.len() > 1 { test.system.failover_ns() } else { 0 };
    latency_with(test.objectives.latency.clone(), Timeouts::new(after_ns, failover.max(after_ns)))
}

/// `rate` is that of the load, or 0 if it has none.
pub(crate) fn together_with(
    other: Option<Verdict>,
    (wanted, rate): (&ObjectivesSection, f64),
    verdicts: &Map<String, Verdict>,
    record: &Record,
) -> Option<Verdict> {
    let all = [
        other,
        converge_within(wanted, verdicts),
        answers_per_second(wanted, rate, record),
        messages_per_operation(wanted, record),
    ];
    let all: Vec<Verdict> = all.into_iter().flatten().collect();
    if all.is_empty() {
        return None;
    }
    let mut merged = Verdict::valid(NAME);
    merged.validity = Validity::merge(all.iter().map(|v| v.validity));
    let unknown = all.iter().filter(|v| v.validity == Validity::Unknown).count();
    if merged.validity == Validity::Invalid && unknown > 0 {
        merged.stats.insert(DOUBTS.to_owned(), unknown.into());
    }
    let reasons: Vec<String> = all.iter().filter_map(|v| v.reason.clone()).collect();
    merged.reason = (!reasons.is_empty()).then(|| reasons.join("; "));
    for one in all {
        merged.anomalies.extend(one.anomalies);
        merged.stats.extend(one.stats);
    }
    Some(merged)
}

/// Holds a figure against its bound.
fn bounded(field: &str, figures: Json, missed: Option<String>) -> Verdict {
    let mut verdict = Verdict::valid(NAME);
    verdict.stats.insert(field.to_owned(), figures.clone());
    if let Some(reason) = missed {
        verdict.validity = Validity::Invalid;
        verdict.anomalies.push(Anomaly {
            name: field.to_owned(),
            message: reason.clone(),
            operations: vec![],
            details: figures,
            picture: None,
        });
        verdict.reason = Some(reason);
    }
    verdict
}

/// Maelstrom's `--availability`: the fraction of the load's operations that must succeed.
fn ok_fraction(scenario: &Test, record: &Record) -> Option<Verdict> {
    const FIELD: &str = "availability";
    let limit = scenario.profile().availability?;
    let ok: u64 = record.clients.iter().map(|client| client.ok).sum();
    let all = ok + record.clients.iter().map(|client| client.refused + client.unanswered).sum::<u64>();
    let reached = ok as f64 / all.max(1) as f64;
    let missed =
        (reached < limit).then(|| format!("{ok} of {all} operations succeeded; `{FIELD}` is {limit}"));
    Some(bounded(FIELD, json!({"limit": limit, "reached": reached}), missed))
}

fn answers_per_second(wanted: &ObjectivesSection, offered: f64, record: &Record) -> Option<Verdict> {
    const FIELD: &str = "answers-per-second";
    let limit = wanted.answers_per_second?;
    let answers: u64 = record.clients.iter().map(|client| client.ok).sum();
    let seconds = record.load_end_ns.saturating_sub(record.load_start_ns) as f64 / 1e9;
    let rate = if seconds > 0.0 { answers as f64 / seconds } else { 0.0 };
    let missed = (rate.max(without_chance(offered, answers, record)) < limit)
        .then(|| format!("throughput was {rate:.1} operations per second; `{FIELD}` is {limit}"));
    Some(bounded(FIELD, json!({"limit": limit, "reached": rate}), missed))
}

/// The throughput if exactly `offered` operations had arrived each second. Random arrivals fall short of that as often as
/// not, and the last responses come after the time limit.
fn without_chance(offered: f64, answers: u64, record: &Record) -> f64 {
    let planned: u64 = record.planned.values().sum();
    let Some(deadline) = record.deadline_ns.filter(|_| planned > 0) else { return 0.0 };
    // A system that could not keep up has used the time after the limit for its backlog.
    let has_backlog = record.capacity.is_some_and(|capacity| capacity.prompt < 0.5);
    let end = if has_backlog { record.load_end_ns.max(deadline) } else { deadline };
    let in_time = (deadline - record.load_start_ns) as f64 / (end - record.load_start_ns).max(1) as f64;
    offered * (answers as f64 / planned as f64).min(1.0) * in_time
}

fn messages_per_operation(wanted: &ObjectivesSection, record: &Record) -> Option<Verdict> {
    const FIELD: &str = "messages-per-operation";
    let limit = wanted.messages_per_operation?;
    let Some(needed) = record.messages_per_operation() else {
        return Some(Verdict::unknown(
            NAME,
            format!("`{FIELD}`: the messages of this system are not counted"),
        ));
    };
    let missed =
        (needed > limit).then(|| format!("each operation needed {needed:.1} messages; `{FIELD}` is {limit}"));
    Some(bounded(FIELD, json!({"limit": limit, "needed": needed}), missed))
}

fn converge_within(wanted: &ObjectivesSection, verdicts: &Map<String, Verdict>) -> Option<Verdict> {
    let limit = wanted.converge_within?;
    let converged = &verdicts.get("convergence")?.stats.get("converged")?;
    let ns = |field: &str| converged.get(field).and_then(serde_json::Value::as_u64);
    // Not converged: there is no time, and the verdict on convergence stands.
    let (at_least, at_most) = (ns("at_least_ns")?, ns("at_most_ns")?);
    let span = |ns: u64| Span(std::time::Duration::from_nanos(ns));
    let missed = (at_least > limit.ns()).then(|| {
        format!("replicas converged after more than {}; `converge-within` is {limit}", span(at_least))
    });
    let figures = json!({"limit_ns": limit.ns(), "at_least_ns": at_least, "at_most_ns": at_most});
    let mut verdict = bounded("converge-within", figures, missed);
    if at_least <= limit.ns() && at_most > limit.ns() {
        verdict.validity = Validity::Unknown;
        verdict.reason = Some(format!(
            "replicas converged after {} to {}, and `converge-within` is {limit}: they were not read often enough to tell",
            span(at_least),
            span(at_most)
        ));
    }
    Some(verdict)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(limit_ms: Option<u64>, converged: Option<(u64, u64)>) -> Option<(Validity, String)> {
        let mut convergence = Verdict::unknown("convergence", "still converging");
        let time = |(a, b): (u64, u64)| json!({"at_least_ns": a * 1_000_000, "at_most_ns": b * 1_000_000});
        convergence.stats.insert("converged".to_owned(), converged.map_or(serde_json::Value::Null, time));
        let wanted =
            ObjectivesSection { converge_within: limit_ms.map(Span::ms), ..ObjectivesSection::default() };
        let verdicts = Map::from([("convergence".to_owned(), convergence)]);
        together_with(None, (&wanted, 0.0), &verdicts, &Record::default()).map(|v| {
            assert_eq!(v.checker, NAME);
            assert_eq!(v.validity == Validity::Invalid, !v.anomalies.is_empty());
            (v.validity, v.reason.unwrap_or_default())
        })
    }

    #[test]
    fn only_what_was_certainly_too_slow_is_wrong() {
        assert_eq!(judge(Some(5000), Some((4000, 5000))), Some((Validity::Valid, String::new())));
        let slow = "replicas converged after more than 5.001s; `converge-within` is 5s".to_owned();
        assert_eq!(judge(Some(5000), Some((5001, 6000))), Some((Validity::Invalid, slow)));
        let (validity, why) = judge(Some(5000), Some((5000, 5001))).unwrap();
        assert!(validity == Validity::Unknown && why.contains("5s to 5.001s"), "{why}");
    }

    #[test]
    fn messages_are_held_against_their_bound() {
        let wanted = ObjectivesSection { messages_per_operation: Some(2.5), ..ObjectivesSection::default() };
        let judge = |messages| {
            let record = Record { messages, load_operations: 10, ..Record::default() };
            together_with(None, (&wanted, 0.0), &Map::new(), &record).map(|verdict| verdict.validity)
        };
        let [few, many, none] = [Some(25), Some(26), None].map(judge);
        assert_eq!(
            (few, many, none),
            (Some(Validity::Valid), Some(Validity::Invalid), Some(Validity::Unknown))
        );
    }

    #[test]
    fn answers_are_counted_over_the_load() {
        let wanted = ObjectivesSection { answers_per_second: Some(100.0), ..ObjectivesSection::default() };
        let judge = |ok| {
            let clients = vec![crate::runner::record::Stint { ok, ..Default::default() }; 2];
            let record = Record { clients, load_end_ns: 2_000_000_000, ..Record::default() };
            together_with(None, (&wanted, 0.0), &Map::new(), &record).map(|verdict| verdict.validity)
        };
        assert_eq!((judge(100), judge(99)), (Some(Validity::Valid), Some(Validity::Invalid)));
    }

    #[test]
    fn too_few_random_arrivals_are_no_miss_of_the_system() {
        use crate::runner::{record::Stint, service::Capacity};
        let wanted = ObjectivesSection { answers_per_second: Some(50.0), ..ObjectivesSection::default() };
        let judge = |ok, prompt, load_end_ns| {
            let record = Record {
                clients: vec![Stint { ok, ..Default::default() }],
                planned: Map::from([("read".to_owned(), 470)]),
                capacity: Some(Capacity { prompt, ..Default::default() }),
                deadline_ns: Some(10_000_000_000),
                load_end_ns,
                ..Record::default()
            };
            together_with(None, (&wanted, 50.0), &Map::new(), &record).unwrap().validity
        };
        assert_eq!(judge(470, 1.0, 10_020_000_000), Validity::Valid);
        assert_eq!(judge(460, 1.0, 10_020_000_000), Validity::Invalid);
        assert_eq!(judge(470, 0.1, 11_000_000_000), Validity::Invalid);
    }

    #[test]
    fn what_did_not_converge_is_left_to_the_verdict_on_convergence() {
        assert_eq!(judge(Some(5000), None), None);
        assert_eq!(judge(None, Some((1, 2))), None, "nothing was demanded");
    }
}
