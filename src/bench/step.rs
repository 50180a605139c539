//! The figures of one run at one rate.

use super::{goal::quantile, search::Load, subject::Subject};
use crate::{
    analysis::{
        errors::{ErrorCounts, FrequentError},
        judge::Results,
        stream::Stream,
        verdict,
    },
    report::summary,
    runner::resources::{CLIENTS, Resources, TESTER},
};
use anyhow::Result;
use checkers::{
    OpOutcome, Operation, Validity,
    performance::{Analyser, Performance, Series},
};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// A rate is not sustained if a larger share of its requests is not served,
const UNSERVED: f64 = 0.01;
/// or if the wait for a response grows by more than this share of the time.
const GROWTH: f64 = 0.02;
/// Threads or cores are saturated above this utilisation.
const FULL: f64 = 0.85;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Step {
    /// The mean rate of arrivals that was asked for.
    pub(crate) rate: f64,
    pub(crate) clients: u32,
    /// The verdict on its history. Serving too little of the load does not make it unknown.
    pub(crate) valid: Validity,
    /// Why it is not valid.
    pub(crate) reason: Option<String>,
    /// Requests that were due, per second.
    pub(crate) offered: f64,
    /// Successful operations per second.
    pub(crate) throughput: f64,
    pub(crate) sustained: bool,
    /// Whether errors kept it from being sustained, without a backlog.
    #[serde(default)]
    pub(crate) limited_by_errors: bool,
    /// The most frequent ones.
    #[serde(default)]
    pub(crate) errors: Vec<FrequentError>,
    /// `None` without a latency objective, or without operations that it applies to.
    pub(crate) meets_objective: Option<bool>,
    /// Whether the system missed a latency objective by more than the tester can have caused.
    #[serde(skip)]
    pub(crate) is_clearly_slow: bool,
    /// Why the tester may have limited it.
    pub(crate) tester_limit: Option<String>,
    /// Of all operations, then by operation and by path.
    pub(crate) latency: Vec<Percentiles>,
    pub(crate) resources: Vec<Use>,
    /// Relative to the benchmark's directory.
    pub(crate) run: PathBuf,
}

/// Latencies from when requests were due. One is `None` if that many requests were not served.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Percentiles {
    pub(crate) operation: Option<String>,
    pub(crate) path: Option<String>,
    pub(crate) ok: u64,
    /// Requests that failed, timed out or were dropped.
    pub(crate) unserved: u64,
    pub(crate) p50_ns: Option<u64>,
    pub(crate) p90_ns: Option<u64>,
    pub(crate) p99_ns: Option<u64>,
    pub(crate) p999_ns: Option<u64>,
    pub(crate) max_ns: Option<u64>,
    /// From when requests were sent.
    pub(crate) service_p50_ns: Option<u64>,
}

/// What a node or the tester used.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Use {
    pub(crate) name: String,
    /// The mean, in cores.
    pub(crate) cpu: Option<f64>,
    /// The peak, in bytes.
    pub(crate) memory: Option<u64>,
}

impl Percentiles {
    fn of((series, unserved): &(&Series, u64)) -> Percentiles {
        let [p50_ns, p90_ns, p99_ns, p999_ns, max_ns] =
            [0.5, 0.9, 0.99, 0.999, 1.0].map(|at| quantile(&series.response, *unserved, at));
        let (operation, path, ok, unserved) = (series.f.clone(), series.path.clone(), series.ok, *unserved);
        let service_p50_ns = quantile(&series.service, 0, 0.5);
        Percentiles { operation, path, ok, unserved, p50_ns, p90_ns, p99_ns, p999_ns, max_ns, service_p50_ns }
    }

    /// `all`, `write`, `1-rtt` or `write 1-rtt`.
    pub(crate) fn name(&self) -> String {
        let parts: Vec<&str> = self.operation.iter().chain(&self.path).map(String::as_str).collect();
        if parts.is_empty() { "all".to_owned() } else { parts.join(" ") }
    }

    /// The percentiles that are plotted.
    pub(super) fn plotted(&self) -> [(&'static str, Option<u64>); 3] {
        [("p50", self.p50_ns), ("p99", self.p99_ns), ("p99.9", self.p999_ns)]
    }
}

/// The requests that were due between two times.
struct Window {
    from: u64,
    to: u64,
    analyser: Analyser,
    errors: ErrorCounts,
    /// Successes that were completed between those times, whenever they were due.
    completed: u64,
    /// The latencies of the first and of the last third.
    ends: [Vec<u64>; 2],
    /// How long the requests of the last third waited for a free client.
    waits: Vec<u64>,
}

impl Window {
    fn new(from: u64, to: u64) -> Window {
        Window {
            from,
            to,
            analyser: Analyser::default(),
            errors: ErrorCounts::default(),
            completed: 0,
            ends: Default::default(),
            waits: Vec::new(),
        }
    }

    fn add(&mut self, operation: &Operation) {
        let Some(due) = operation.meta.intended.filter(|_| operation.meta.phase.is_none()) else { return };
        let ret = operation.ret.filter(|_| matches!(operation.outcome, OpOutcome::Ok(_)));
        self.completed += u64::from(ret.is_some_and(|ret| (self.from..self.to).contains(&ret)));
        if (self.from..self.to).contains(&due) {
            self.analyser.add(operation);
            self.errors.add(operation);
            if let third @ (0 | 2) = 3 * (due - self.from) / (self.to - self.from) {
                self.ends[third as usize / 2].extend(ret.map(|ret| ret.saturating_sub(due)));
                self.waits.extend((third == 2).then(|| operation.call.saturating_sub(due)));
            }
        }
    }

    /// Whether a backlog is growing or standing. A stall delays some requests, but only overload delays all:
    /// so this looks at the fastest ones.
    fn is_falling_behind(&mut self) -> bool {
        let [first, last] = &mut self.ends;
        let [early, late, wait] = [first, last, &mut self.waits].map(|all| {
            let at = all.len() / 20;
            (!all.is_empty()).then(|| *all.select_nth_unstable(at).1)
        });
        let allowed = GROWTH * (self.to - self.from) as f64 * 2.0 / 3.0;
        late.is_none_or(|late| {
            late.saturating_sub(early.unwrap_or(0)).max(wait.unwrap_or(0)) as f64 > allowed
        })
    }
}

impl Step {
    /// The figures of a run, and the latencies that they come from.
    pub(super) fn measure(subject: &Subject, load: Load, results: &Results) -> Result<(Step, Performance)> {
        let record = &results.record;
        let from = record.load_start_ns + subject.warm_up.ns();
        let times = (from, from + subject.step_time.ns());
        let mut window = Window::new(times.0, times.1);
        let mut stream = Stream::open(&Path::new(&results.folder).join("history.jsonl"))?;
        stream.by_ref().for_each(|operation| window.add(&operation));
        stream.finish()?;
        let is_behind = window.is_falling_behind();
        let performance = window.analyser.finish();

        let aborts = record.refuses_by_design.is_some()
            || subject
                .test
                .operations()
                .iter()
                .any(|f| ["txn", "transfer", checkers::transactions::predicate::WRITE].contains(f));
        let asked = |series: &Series| series.ok + series.fail + series.info;
        // Which operations were dropped is not recorded.
        let dropped = |series: &Series| {
            (record.dropped_arrivals * asked(series)).div_ceil(asked(&performance.total).max(1))
        };
        let unserved = |series: &Series| series.info + dropped(series) + if aborts { 0 } else { series.fail };
        let of_paths =
            performance.by_path.iter().chain(performance.by_f_path.iter().filter(|of| of.path.is_some()));
        let series: Vec<(&Series, u64)> = ([&performance.total].into_iter().chain(&performance.by_f))
            .map(|series| (series, unserved(series)))
            .chain(of_paths.map(|series| (series, 0)))
            .collect();
        let (total, seconds) = (&performance.total, subject.step_time.0.as_secs_f64());
        let due = asked(total) + record.dropped_arrivals;
        let sustained = !is_behind && unserved(total) as f64 <= UNSERVED * due as f64;
        // Under overload requests time out or wait. Without any success in the end, no backlog shows.
        let is_refused = window.ends[1].is_empty() && total.fail > total.info;
        let limited_by_errors = !sustained && (is_refused || !is_behind && record.dropped_arrivals == 0);
        // Overload is what a benchmark looks for.
        let valid = verdict::validity(results.checkers.values(), |guard| guard.kind.is_underserved());
        let step = Step {
            rate: load.rate,
            clients: load.clients,
            valid,
            reason: (valid != Validity::Valid).then(|| summary(results)),
            offered: due as f64 / seconds,
            throughput: window.completed as f64 / seconds,
            sustained,
            limited_by_errors,
            errors: window.errors.most_frequent(),
            meets_objective: subject.goal.is_met_by(&series),
            // Responses queue in a saturated tester, and that counts as service time.
            is_clearly_slow: record
                .resources
                .mean(&record.resources.tester_busy, times)
                .is_none_or(|busy| busy <= FULL)
                && series.iter().any(|(series, _)| subject.goal.is_clearly_missed_by(series)),
            tester_limit: tester_limit(
                &record.resources,
                times,
                record.late_starts as f64 / due.max(1) as f64,
            ),
            latency: series.iter().map(Percentiles::of).collect(),
            resources: uses(&record.resources, times),
            run: PathBuf::new(),
        };
        Ok((step, performance))
    }

    /// Whether its figures may be used.
    pub(crate) fn counts(&self) -> bool {
        self.valid == Validity::Valid
    }

    /// Whether more was offered than the system could work off.
    pub(super) fn is_saturated(&self) -> bool {
        !self.sustained && !self.limited_by_errors
    }

    /// Whether it counts, was sustained and missed no objective.
    pub(super) fn passes(&self) -> bool {
        self.counts() && self.sustained && self.meets_objective != Some(false)
    }

    /// The median service time of all operations.
    pub(super) fn service_ns(&self) -> Option<u64> {
        self.latency.first()?.service_p50_ns
    }

    /// The cores that the tester with its client programs used, and those of all nodes.
    pub(crate) fn cpu(&self) -> [Option<f64>; 2] {
        split(&self.resources)
    }

    /// A valid step whose requests all take the same time.
    #[cfg(test)]
    pub(crate) fn example(rate: f64, throughput: f64, seconds_each: f64) -> Step {
        let ns = Some((seconds_each * 1e9) as u64);
        let all =
            Percentiles { p50_ns: ns, p99_ns: ns, p999_ns: ns, service_p50_ns: ns, ..Percentiles::default() };
        Step {
            rate,
            clients: 32,
            valid: Validity::Valid,
            reason: None,
            offered: rate,
            throughput,
            sustained: throughput >= rate,
            limited_by_errors: false,
            errors: vec![],
            meets_objective: None,
            is_clearly_slow: false,
            tester_limit: None,
            latency: vec![all],
            resources: vec![],
            run: PathBuf::new(),
        }
    }
}

fn uses(all: &Resources, times: (u64, u64)) -> Vec<Use> {
    let each = all.processes.iter().map(|usage| Use {
        name: usage.name.clone(),
        cpu: all.mean(&usage.cpu, times),
        memory: usage.memory.iter().flatten().copied().max(),
    });
    each.collect()
}

fn split(uses: &[Use]) -> [Option<f64>; 2] {
    [true, false].map(|of_tester| {
        let side = uses.iter().filter(|one| [TESTER, CLIENTS].contains(&one.name.as_str()) == of_tester);
        side.filter_map(|one| one.cpu).reduce(|sum, cpu| sum + cpu)
    })
}

/// `late` is the share of the requests that a free client sent late.
pub(crate) fn tester_limit(all: &Resources, times: (u64, u64), late: f64) -> Option<String> {
    let [tester, nodes] = split(&uses(all, times)).map(|cores| cores.unwrap_or(0.0));
    let (busy, cores) = (all.mean(&all.tester_busy, times).unwrap_or(0.0), all.cores);
    let of_nodes = if nodes > 0.0 { format!(" and the nodes {nodes:.1}") } else { String::new() };
    let shares = format!("the tester used {tester:.1}{of_nodes} of {cores} cores");
    if busy > FULL {
        Some(format!("the tester's threads were busy {:.0} % of the time, and {shares}", 100.0 * busy))
    } else if tester > nodes && tester + nodes > FULL * cores as f64 {
        Some(shares)
    } else {
        (late > UNSERVED)
            .then(|| format!("the tester sent {:.0} % of the requests over 10 ms late", 100.0 * late))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Meta, Op, Ret};

    const MS: u64 = 1_000_000;

    /// Ten seconds of evenly spaced requests to one server that takes 1 ms for each, and stalls for a second.
    fn served(per_second: u64, stall_ms: Option<u64>) -> Window {
        let (mut window, mut free) = (Window::new(0, 10_000 * MS), 0);
        for due in (0..10 * per_second).map(|n| n * 1_000 * MS / per_second) {
            let call = due.max(free);
            let stall = stall_ms.map(|at| at * MS..(at + 1_000) * MS).filter(|stall| stall.contains(&call));
            free = stall.map_or(call, |stall| stall.end) + MS;
            let (op, outcome) = (Op::Delete { key: 1.into() }, OpOutcome::Ok(Ret::Done));
            let (ret, meta) = (Some(free), Meta { intended: Some(due), ..Meta::default() });
            window.add(&Operation {
                id: 0,
                process: 0,
                op,
                outcome,
                call,
                ret,
                call_index: 0,
                ret_index: None,
                meta,
            });
        }
        window
    }

    #[test]
    fn overload_is_told_from_a_stall() {
        for stall in [None, Some(0), Some(4_000), Some(8_000), Some(9_500)] {
            assert!(!served(600, stall).is_falling_behind(), "{stall:?}");
        }
        let mut overloaded = served(1_050, None);
        assert!(overloaded.is_falling_behind());
        assert_eq!(overloaded.completed, 9_999);
    }

    #[test]
    fn a_stall_delays_every_request_that_was_due_meanwhile() {
        // At a utilisation u, a share (S - x) / (T (1 - u)) of the requests waits longer than x.
        let total = served(200, Some(4_000)).analyser.finish().total;
        let all = Percentiles::of(&(&total, 0));
        for (measured, share) in [(all.p90_ns, 0.1), (all.p99_ns, 0.01), (all.p999_ns, 0.001)] {
            let expected = 1.0 - share * 10.0 * 0.8;
            assert!((measured.unwrap() as f64 / 1e9 - expected).abs() < 0.01, "{measured:?} for {expected}");
        }
        assert!(total.service.p999_ns < 2 * MS);
    }
}
