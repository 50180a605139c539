//! `latency`: whether operations are as fast as was demanded.
//!
//! ```text
//! {operation: read, path: lease-read, p99: 5ms, max: 50ms}
//! ```
//!
//! On top of [`performance`](crate::performance), which measures; here it is only compared.
//! Response time from the intended start by default, so that a system which stalls cannot hide it.
//! About the load alone: warm-up and final reads are left out. Requests that time out count as too slow.

mod unanswered;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Findings, Span, checker_of_history, notices, set_full};
use crate::{
    Budget, Checker, History, OpOutcome, Operation,
    performance::{self, Latency, Performance, Series},
    registry::Entry,
};
#[doc(hidden)]
pub use unanswered::Timeouts;
use unanswered::Unanswered;

const NAME: &str = "latency";

pub(crate) const ENTRY: Entry = Entry::new(NAME, "latency percentiles meet their objectives", || {
    Box::new(latency(LatencyObjectives::default()))
});

/// What is demanded of latencies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct LatencyObjectives(pub Vec<LatencyObjective>);

/// Bounds for the operations of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct LatencyObjective {
    /// Of which function, `read` or `write`; of all if it is left out. [`Self::STABLE`] stands for
    /// the stable latency of a set's elements.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation: Option<String>,
    /// Of which path, `lease-read` or `1-rtt`; of all if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Only those that met a fault, or only those that met none; all if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub faults: Option<Faults>,
    /// From when it is measured.
    pub from: From,
    /// Half must be at least this fast.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p50: Option<Span>,
    /// 90 % must be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p90: Option<Span>,
    /// 99 % must be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p99: Option<Span>,
    /// 99.9 % must be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub p999: Option<Span>,
    /// All must be.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<Span>,
}

/// Whether a fault was in force at any moment from when an operation was due to its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Faults {
    /// None was.
    None,
    /// One was.
    InForce,
}

/// From when a latency is measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum From {
    /// From when the operation was due: what a user waits.
    #[default]
    Intended,
    /// From when it was sent: what the system takes.
    Call,
}

impl LatencyObjective {
    /// The `operation` that bounds how long an acknowledged element may be missing from reads.
    pub const STABLE: &str = "stable";

    /// Compares the bounds with the stable latencies that `set-full` measures.
    fn check_stable(&self, history: &History, findings: &mut Findings) {
        let stats = set_full(false).check(history, &Budget::unlimited()).stats;
        let Some(measured) = stats.get("stable_latency_ns") else {
            return findings.too_little("no element of a set became stable");
        };
        let bounds =
            [("p50", self.p50), ("p90", self.p90), ("p99", self.p99), ("p999", self.p999), ("max", self.max)];
        for (name, limit) in bounds {
            if let (Some(limit), Some(was)) = (limit, measured[name].as_u64())
                && was > limit.0
            {
                let message =
                    format!("{name} of the stable latency was {}; the objective is {limit}", Span(was));
                let details = json!({"of": Self::STABLE, "quantile": name, "ns": was, "limit_ns": limit.0});
                findings.guilty("too-slow", vec![], message, details);
            }
        }
    }

    /// Whose latencies, in words.
    fn whose(&self) -> String {
        let whose = match (&self.operation, &self.path) {
            (Some(f), Some(path)) => format!("{f} by {path}"),
            (Some(f), None) => f.clone(),
            (None, Some(path)) => format!("operations by {path}"),
            (None, None) => "all operations".to_owned(),
        };
        match self.faults {
            None => whose,
            Some(Faults::None) => whose + " without an active fault",
            Some(Faults::InForce) => whose + " with an active fault",
        }
    }

    fn covers(&self, operation: &Operation, in_force: &[(u64, u64)]) -> bool {
        let met = || {
            let (due, end) = (due(operation), operation.ret.unwrap_or(u64::MAX));
            // The first that ends after it was due.
            let next = in_force.partition_point(|(_, until)| *until < due);
            in_force.get(next).is_some_and(|(since, _)| *since <= end)
        };
        self.faults.is_none_or(|wanted| met() == (wanted == Faults::InForce)) && self.is_about(operation)
    }

    fn is_about(&self, operation: &Operation) -> bool {
        self.operation.as_ref().is_none_or(|f| f == operation.op.f())
            && self.path.as_ref().is_none_or(|path| Some(&**path) == operation.meta.path.as_deref())
    }

    fn series<'a>(&self, all: &'a Performance) -> Option<&'a Series> {
        let list = match (&self.operation, &self.path) {
            (None, None) => return Some(&all.total),
            (Some(_), None) => &all.by_f,
            (None, Some(_)) => &all.by_path,
            (Some(_), Some(_)) => &all.by_f_path,
        };
        list.iter().find(|series| series.f == self.operation && series.path == self.path)
    }

    /// Each with its name, its quantile in thousandths, and the latency of the successes there.
    fn bounds(&self, latency: Option<&Latency>) -> Vec<(&'static str, usize, Span, Option<u64>)> {
        let all = [
            ("p50", 500, self.p50, latency.map(|it| it.p50_ns)),
            ("p90", 900, self.p90, latency.map(|it| it.p90_ns)),
            ("p99", 990, self.p99, latency.map(|it| it.p99_ns)),
            ("p99.9", 999, self.p999, latency.map(|it| it.p999_ns)),
            ("max", 1000, self.max, latency.map(|it| it.max_ns)),
        ];
        all.into_iter().filter_map(|(name, rank, limit, was)| Some((name, rank, limit?, was))).collect()
    }

    /// Whether a request without a success counts against it. During faults and their recovery even a correct system
    /// times out, so an objective must ask for those.
    fn counts(&self, request: &Unanswered<'_>) -> bool {
        self.is_about(request.operation) && request.is_disturbed == (self.faults == Some(Faults::InForce))
    }

    /// How long an operation took, if it succeeded.
    fn took(&self, operation: &Operation) -> Option<u64> {
        let (OpOutcome::Ok(_), Some(ret)) = (&operation.outcome, operation.ret) else { return None };
        Some(ret - if self.from == From::Call { operation.call } else { due(operation) })
    }
}

fn due(operation: &Operation) -> u64 {
    operation.meta.intended.unwrap_or(operation.call).min(operation.call)
}

/// How many of the slowest operations are told as evidence.
const SLOWEST: usize = 3;

/// Compares. Unknown if nothing succeeded of what something is demanded of. Percentiles are those
/// of a histogram with three digits; one that exceeds a bound by less than that is let pass.
pub fn latency(objectives: LatencyObjectives) -> impl Checker {
    latency_with(objectives, Timeouts::default())
}

/// [`latency`] for a run whose clients have a timeout.
#[doc(hidden)]
pub fn latency_with(objectives: LatencyObjectives, timeouts: Timeouts) -> impl Checker {
    checker_of_history(NAME, move |history, operations, findings| {
        let load: Vec<Operation> =
            operations.iter().filter(|operation| operation.meta.phase.is_none()).collect();
        let all = performance::analyse(&load);
        for series in all.by_f_path.iter().chain([&all.total]).filter(|series| series.ok > 0) {
            let name = match (&series.f, &series.path) {
                (Some(f), Some(path)) => format!("{f} {path}"),
                (f, path) => f.clone().or(path.clone()).unwrap_or_else(|| "all".to_owned()),
            };
            let told = |latency: &Latency| {
                json!({
                    "count": latency.count, "p50_ns": latency.p50_ns, "p90_ns": latency.p90_ns, "p99_ns": latency.p99_ns,
                    "p999_ns": latency.p999_ns, "max_ns": latency.max_ns,
                })
            };
            findings
                .stat(&name, json!({"response": told(&series.response), "service": told(&series.service)}));
        }
        if all.total.ok == 0 {
            findings.too_little("nothing succeeded");
        }
        let in_force = notices::in_force(history);
        let unanswered = unanswered::all(history, &load, &in_force, timeouts);
        for objective in &objectives.0 {
            if objective.operation.as_deref() == Some(LatencyObjective::STABLE) {
                objective.check_stable(history, findings);
                continue;
            }
            let whose = objective.whose();
            let covered = |operation: &&Operation| objective.covers(operation, &in_force);
            let part = objective.faults.map(|_| {
                let part: Vec<Operation> = load.iter().filter(covered).cloned().collect();
                performance::analyse(&part)
            });
            let measured = objective.series(part.as_ref().unwrap_or(&all));
            let series = measured.filter(|series| series.ok > 0);
            let latency =
                series.map(|it| if objective.from == From::Call { &it.service } else { &it.response });
            let successes =
                || load.iter().filter(covered).filter_map(|it| Some((objective.took(it)?, it.id)));
            let (count, found) = (latency.map_or(0, |it| it.count), findings.found);
            for (name, thousandths, limit, was) in objective.bounds(latency) {
                let mut details =
                    json!({"of": whose, "quantile": name, "ns": was, "limit_ns": limit.0, "count": count});
                // What the histogram may add.
                if let Some(was) =
                    was.filter(|was| was - if name == "max" { 0 } else { was / 1000 } > limit.0)
                {
                    let mut slowest = Vec::from_iter(successes());
                    slowest.sort_unstable_by(|a, b| b.cmp(a));
                    findings.guilty(
                        "too-slow",
                        slowest.into_iter().take(SLOWEST).map(|(_, id)| id).collect(),
                        format!(
                            "{name} of {whose} was {}, over {count} of them; the objective is {limit}",
                            Span(was)
                        ),
                        details,
                    );
                    continue;
                }
                let in_time = successes().filter(|it| it.0 <= limit.0).count();
                // Aborts are answers, early or late. The bound must also hold without them, so that they hide no timeouts.
                let missed = [false, true].into_iter().find_map(|with_aborts| {
                    let counted =
                        unanswered.iter().filter(|it| objective.counts(it) && (with_aborts || !it.is_abort));
                    let (late, early): (Vec<_>, Vec<_>) = counted.partition(|it| it.exceeds(limit));
                    let aborts = early.iter().filter(|it| it.is_abort).count();
                    let all = count as usize + aborts + late.len();
                    (!late.is_empty() && in_time + aborts < (all * thousandths).div_ceil(1000))
                        .then_some((late, all))
                });
                if let Some((late, all)) = missed {
                    details["ns"] = late.iter().map(|it| it.took_ns).min().into();
                    details["timeouts"] = late.len().into();
                    findings.guilty(
                        "too-slow",
                        late.iter().take(SLOWEST).map(|it| it.operation.id).collect(),
                        format!(
                            "{name} of {whose} is not within {limit}: {} of {all} timed out or failed only later",
                            late.len()
                        ),
                        details,
                    );
                }
            }
            if series.is_none() && findings.found == found {
                findings.too_little(format!("of {whose} nothing succeeded"));
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{check, history};
    use super::*;
    use crate::{Budget, Op, ReadMode, Ret, Validity::*, Value};

    fn reads(took: &[u64]) -> crate::History {
        let rows: Vec<_> = took
            .iter()
            .zip(0..)
            .map(|(took, process)| {
                let op = Op::Read { key: Value::Nil, mode: ReadMode::Default };
                (process, 10, 10 + took, op, Some(Ret::Value(Value::Nil)))
            })
            .collect();
        history(&rows)
    }

    fn demand(text: &str) -> LatencyObjectives {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn bounds_are_compared_with_what_was_measured() {
        let history = reads(&[1_000_000, 2_000_000, 3_000_000, 50_000_000]);
        for (text, fine) in [
            (r#"[]"#, true),
            (r#"[{"operation": "read", "p50": "2ms"}]"#, true),
            (r#"[{"operation": "read", "p50": "1.9ms"}]"#, false),
            (r#"[{"max": "50ms"}]"#, true),
            (r#"[{"max": "49ms", "from": "call"}]"#, false),
            (r#"[{"p99": "50ms", "p999": "50ms"}]"#, true),
        ] {
            let verdict = latency(demand(text)).check(&history, &Budget::unlimited());
            assert_eq!(verdict.validity, if fine { Valid } else { Invalid }, "{text}: {verdict:?}");
        }
        let verdict = latency(demand(r#"[{"max": "10ms"}]"#)).check(&history, &Budget::unlimited());
        // The slowest first.
        assert_eq!(verdict.anomalies[0].operations, [3, 2, 1]);
        assert_eq!(check(&latency(demand(r#"[{"path": "1-rtt", "max": "1s"}]"#)), &history).0, Unknown);
        assert_eq!(check(&latency(demand("[]")), &reads(&[])).0, Unknown);
        assert!(serde_json::from_str::<LatencyObjectives>(r#"[{"p98": "1s"}]"#).is_err());
    }

    #[test]
    fn what_met_a_fault_is_bounded_by_itself() {
        let mut events: Vec<_> = reads(&[1_000_000, 50_000_000]).events.iter().collect();
        for (time, phase) in [(5_000_000, "start"), (6_000_000, "stop")] {
            let value = json!({"step": 0, "phase": phase, "fault": "kill one"});
            events.push(crate::Event {
                index: 0,
                time,
                process: crate::Process::Nemesis,
                kind: crate::Kind::Info,
                op: Op::Custom { f: "kill".into(), key: None, value },
                ret: None,
                meta: crate::Meta::default(),
            });
        }
        events.sort_by_key(|event| event.time);
        events.iter_mut().zip(0..).for_each(|(event, index)| event.index = index);
        let history = crate::History::new(crate::Header::new("t", 0, "", vec![]), events);
        for (text, validity) in [
            (r#"[{"faults": "none", "max": "1ms"}]"#, Valid),
            (r#"[{"faults": "in-force", "max": "49ms"}]"#, Invalid),
            (r#"[{"faults": "in-force", "max": "50ms"}]"#, Valid),
            (r#"[{"faults": "none", "operation": "write", "max": "1ms"}]"#, Unknown),
        ] {
            assert_eq!(check(&latency(demand(text)), &history).0, validity, "{text}");
        }
    }

    #[test]
    fn timeouts_count_outside_faults_and_their_recovery_unless_the_objective_is_about_those() {
        const MS: u64 = 1_000_000;
        // A fault lasts from 5 s to 6 s, and the node serves again at 7 s.
        let verdict = |at: u64, took: u64, objective: &str| {
            let mut lines = vec![(
                5_000,
                r#""process":"nemesis","type":"info","f":"kill","value":{"step":0,"phase":"start"}"#
                    .to_owned(),
            )];
            lines.push((6_000, lines[0].1.replace("start", "stop")));
            let successes = [0, 100, 5_500, 7_000, 20_000].map(|at| (at, 1, "ok"));
            for (process, (at, took, end)) in successes.into_iter().chain([(at, took, "info")]).enumerate() {
                let line =
                    |kind| format!(r#""process":{process},"type":"{kind}","f":"write","key":1,"value":1"#);
                lines.extend([(at, line("invoke")), (at + took, line(end))]);
            }
            lines.sort();
            let mut text = r#"{"format":"tribunal-history","version":1}"#.to_owned();
            for (index, (ms, line)) in lines.iter().enumerate() {
                text += &format!("\n{{\"index\":{index},\"time\":{},{line}}}", ms * MS);
            }
            let history = crate::jsonl::read((text + "\n").as_bytes()).unwrap();
            let timeouts = Timeouts { after_ns: 1_000 * MS, recovery_ns: 2_000 * MS };
            check(&latency_with(demand(&format!("[{{{objective}}}]")), timeouts), &history).0
        };
        let (any, in_force) = (r#""p99": "500ms""#, r#""p99": "500ms", "faults": "in-force""#);
        for (at, outside) in [(1_000, true), (4_500, false), (6_500, false), (8_500, false), (9_500, true)] {
            let expected = if outside { [Invalid, Valid] } else { [Valid, Invalid] };
            assert_eq!([any, in_force].map(|it| verdict(at, 1_000, it)), expected, "at {at} ms");
        }
        for (took, objective, expected) in [
            (1_000, r#""p50": "500ms""#, Valid),
            (1_000, r#""max": "5s""#, Invalid),
            (600, any, Invalid),
            (400, any, Valid),
        ] {
            assert_eq!(verdict(1_000, took, objective), expected, "{took} ms, {objective}");
        }
    }

    #[test]
    fn aborts_count_as_answers_and_hide_no_timeouts() {
        // Each row is a count, milliseconds, and an ending. The timeout is 1 s.
        let verdict = |rows: &[(usize, u64, &str)], objective: &str| {
            let each = rows.iter().flat_map(|row| std::iter::repeat_n(row, row.0)).zip(0..);
            let mut text = r#"{"format":"tribunal-history","version":1}"#.to_owned();
            for ((_, took, end), process) in each {
                for (step, ms, kind) in [(0, 0, "invoke"), (1, *took, *end)] {
                    let (index, time) = (2 * process + step, (2_000 * process + ms) * 1_000_000);
                    let op = r#""f":"txn","value":[["append",1,1]]"#;
                    text += &format!(
                        "\n{{\"index\":{index},\"time\":{time},\"process\":{process},\"type\":\"{kind}\",{op}}}"
                    );
                }
            }
            let history = crate::jsonl::read((text + "\n").as_bytes()).unwrap();
            check(&latency_with(demand(objective), Timeouts::new(1_000_000_000, 0)), &history).0
        };
        let p90 = r#"[{"p90": "100ms"}]"#;
        assert_eq!(verdict(&[(10, 1, "ok"), (3, 800, "fail")], p90), Invalid);
        assert_eq!(verdict(&[(10, 1, "ok"), (30, 1, "fail"), (3, 800, "fail")], p90), Valid);
        assert_eq!(verdict(&[(10, 1, "ok"), (30, 1, "fail"), (3, 1_000, "info")], p90), Invalid);
    }

    /// Percentiles by sorting.
    #[cfg(feature = "slow-tests")]
    #[test]
    fn agrees_with_sorting() {
        use rand::{RngExt, SeedableRng};
        let mut both = [0; 2];
        for seed in 0..1000 {
            let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(seed);
            let mut took: Vec<u64> =
                (0..rng.random_range(1..40)).map(|_| rng.random_range(1..100_000)).collect();
            let history = reads(&took);
            took.sort_unstable();
            let p90 = took[(took.len() * 9).div_ceil(10) - 1];
            let limit = rng.random_range(1..100_000);
            // Too near to tell with three digits.
            if p90.abs_diff(limit) <= p90 / 500 {
                continue;
            }
            let objective = LatencyObjective { p90: Some(Span(limit)), ..Default::default() };
            let (validity, _) = check(&latency(LatencyObjectives(vec![objective])), &history);
            assert_eq!(validity, if p90 > limit { Invalid } else { Valid }, "seed {seed}");
            both[usize::from(p90 > limit)] += 1;
        }
        assert!(both[0] > 100 && both[1] > 100, "{both:?}");
    }
}
