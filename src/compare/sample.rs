//! What one run contributes to a comparison.

use crate::{
    analysis::{judge::Results, stream::Stream},
    bench::step::tester_limit,
    runner::resources::{CLIENTS, TESTER},
};
use anyhow::Result;
use checkers::{OpOutcome, performance::Analyser};
use std::{collections::BTreeMap, path::Path};

#[derive(Clone, Debug, Default)]
pub(super) struct Sample {
    pub(super) operations: BTreeMap<String, Requests>,
    /// Successes per second.
    pub(super) throughput: f64,
    /// The CPU time of all nodes in milliseconds per success, where it can be measured.
    pub(super) node_cpu: Option<f64>,
    /// The same for client programs.
    pub(super) client_cpu: Option<f64>,
    pub(super) is_tester_saturated: bool,
    /// Whether a quarter of the median or of the p99 passed before the requests were sent.
    pub(super) is_delayed: bool,
}

/// The requests of one operation, in one run or in several.
#[derive(Clone, Debug, Default)]
pub(super) struct Requests {
    /// All that were due, including those of the warm-up and those that never found a free client.
    pub(super) due: u64,
    pub(super) succeeded: u64,
    /// How many successes after the warm-up had each latency, in nanoseconds from when they were due.
    pub(super) latencies: BTreeMap<u64, u64>,
}

impl Requests {
    pub(super) fn add(&mut self, other: &Requests) {
        self.due += other.due;
        self.succeeded += other.succeeded;
        for (ns, count) in &other.latencies {
            *self.latencies.entry(*ns).or_default() += count;
        }
    }

    pub(super) fn timed(&self) -> u64 {
        self.latencies.values().sum()
    }

    /// In milliseconds. The rank is rounded up, since the tail of a small sample is usually too short.
    pub(super) fn quantile(&self, quantile: f64) -> Option<f64> {
        let (all, mut seen) = (self.timed(), 0);
        let rank = all.min((quantile * all as f64 + 0.5).ceil() as u64);
        let found = self.latencies.iter().find(|(_, count)| {
            seen += **count;
            seen >= rank
        });
        found.map(|(ns, _)| *ns as f64 / 1e6)
    }

    /// In milliseconds. Latencies count as the p99 at most, so that a few outliers do not decide it.
    pub(super) fn mean(&self) -> Option<f64> {
        let most = self.quantile(0.99)?;
        let sum: f64 =
            self.latencies.iter().map(|(ns, count)| (*ns as f64 / 1e6).min(most) * *count as f64).sum();
        Some(sum / self.timed() as f64)
    }

    pub(super) fn error_share(&self) -> Option<f64> {
        (self.due > 0).then(|| self.due.saturating_sub(self.succeeded) as f64 / self.due as f64)
    }
}

impl Sample {
    /// Reads the history of a run, whose load is timed between these offsets in nanoseconds.
    pub(super) fn measure(results: &Results, (warm_up, length): (u64, u64)) -> Result<Sample> {
        let (record, resources) = (&results.record, &results.record.resources);
        let start = record.load_start_ns;
        let (from, to) =
            (start + warm_up, record.deadline_ns.unwrap_or(start + length).min(record.load_end_ns));
        let (mut operations, mut analyser, mut completed) =
            (BTreeMap::<_, Requests>::new(), Analyser::default(), 0_u64);
        let mut stream = Stream::open(&Path::new(&results.folder).join("history.jsonl"))?;
        for operation in stream.by_ref().filter(|operation| operation.meta.phase.is_none()) {
            let success = operation.ret.filter(|_| matches!(operation.outcome, OpOutcome::Ok(_)));
            let requests = operations.entry(operation.op.f().to_owned()).or_default();
            requests.due += 1;
            requests.succeeded += u64::from(success.is_some());
            completed += u64::from(success.is_some_and(|at| (from..=to).contains(&at)));
            if operation.meta.intended.unwrap_or(operation.call) >= from {
                analyser.add(&operation);
            }
        }
        stream.finish()?;
        for (name, planned) in record.planned.iter().filter(|_| record.dropped_arrivals > 0) {
            let requests = operations.entry(name.clone()).or_default();
            requests.due = requests.due.max(*planned);
        }
        let performance = analyser.finish();
        let (response, service) = (&performance.total.response, &performance.total.service);
        let is_delayed = 4 * service.p50_ns < 3 * response.p50_ns || 4 * service.p99_ns < 3 * response.p99_ns;
        for series in performance.by_f {
            let recorded = series.response.histogram.iter_recorded();
            operations.entry(series.f.unwrap_or_default()).or_default().latencies =
                recorded.map(|step| (step.value_iterated_to(), step.count_at_value())).collect();
        }
        let throughput = completed as f64 * 1e9 / to.saturating_sub(from).max(1) as f64;
        let cpu = |is_wanted: fn(&str) -> bool| {
            let wanted = resources.processes.iter().filter(|usage| is_wanted(&usage.name));
            let cores: f64 = wanted.filter_map(|usage| resources.mean(&usage.cpu, (from, to))).sum();
            cpu_per_operation(cores, throughput)
        };
        Ok(Sample {
            operations,
            throughput,
            is_delayed,
            node_cpu: cpu(is_node),
            client_cpu: cpu(|name| name == CLIENTS),
            is_tester_saturated: tester_limit(resources, (from, to), 0.0).is_some(),
        })
    }
}

/// Whether a process in a run's resources is a node.
pub(super) fn is_node(name: &str) -> bool {
    ![TESTER, CLIENTS].contains(&name)
}

/// In milliseconds.
pub(super) fn cpu_per_operation(cores: f64, throughput: f64) -> Option<f64> {
    (cores > 0.0 && throughput > 0.0).then(|| 1e3 * cores / throughput)
}
