//! The CPU and memory use of the nodes and of the tester during the load.

use crate::{
    runner::{clock::Clock, cpu_time::CpuTime},
    time,
};
use hosts::{
    TestedCluster,
    footprint::{self, Footprint},
};
use parking_lot::Mutex;
use serde::Serialize;
use std::{ops::Range, path::PathBuf, sync::Arc, time::Duration};

/// The name of the tester's own process, which includes the link proxies.
pub(crate) const TESTER: &str = "tester";
/// The name of all client programs together.
pub(crate) const CLIENTS: &str = "client programs";
const FIRST_INTERVAL: Duration = Duration::from_millis(500);
/// At this many samples, pairs are merged and the interval doubles.
const MOST_SAMPLES: usize = 400;

/// Samples over time. Each value belongs to the interval between two neighbours in `times_ns`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Resources {
    /// The cores that the tester may use.
    pub cores: usize,
    /// In nanoseconds of the run's clock.
    pub times_ns: Vec<u64>,
    /// The tester, its client programs and the nodes, as far as they could be measured.
    pub processes: Vec<Usage>,
    /// The share of the time, from 0 to 1, in which the tester's worker threads had work to do.
    pub tester_busy: Vec<Option<f64>>,
}

/// One node, or the tester. A value is `None` while it was not running.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Usage {
    /// Whose it is.
    pub name: String,
    /// In cores.
    pub cpu: Vec<Option<f64>>,
    /// Resident memory at the end of each interval, in bytes.
    pub memory: Vec<Option<u64>>,
}

impl Resources {
    pub(crate) fn is_empty(&self) -> bool {
        self.processes.is_empty()
    }

    /// The time-weighted mean of a series between two times, if it has a value there.
    pub(crate) fn mean(&self, series: &[Option<f64>], (from, to): (u64, u64)) -> Option<f64> {
        let (mut sum, mut time) = (0.0, 0.0);
        for (value, ends) in series.iter().zip(self.times_ns.windows(2)) {
            let overlap = value.map_or(0, |_| ends[1].min(to).saturating_sub(ends[0].max(from))) as f64;
            (sum, time) = (sum + value.unwrap_or(0.0) * overlap, time + overlap);
        }
        (time > 0.0).then(|| sum / time)
    }
}

/// The counters at one moment.
struct Sample {
    time: u64,
    /// The time that a worker thread has been busy, on average.
    busy: Duration,
    processes: Vec<Option<Footprint>>,
    machine: Option<CpuTime>,
}

/// Collects the samples of one run.
pub(crate) struct Sampler {
    cluster: Arc<dyn TestedCluster>,
    client_log: Option<PathBuf>,
    clock: Clock,
    samples: Mutex<Vec<Sample>>,
}

impl Sampler {
    pub(crate) fn new(
        cluster: Arc<dyn TestedCluster>,
        client_log: Option<PathBuf>,
        clock: Clock,
    ) -> Arc<Self> {
        Arc::new(Sampler { cluster, client_log, clock, samples: Mutex::default() })
    }

    /// Samples until it is dropped.
    pub(crate) async fn watch(self: Arc<Self>) {
        let mut interval = FIRST_INTERVAL;
        loop {
            let sample = self.sample().await;
            if self.keep(sample) {
                interval *= 2;
            }
            time::sleep(interval).await;
        }
    }

    async fn sample(&self) -> Sample {
        let log = self.client_log.clone();
        let local = time::busy(move || {
            [footprint::own(), log.and_then(|log| footprint::of_children_logging_to(&log))]
        });
        let (local, nodes) = tokio::join!(local, self.cluster.footprints());
        let metrics = tokio::runtime::Handle::current().metrics();
        let workers = metrics.num_workers();
        let busy: Duration = (0..workers).map(|worker| metrics.worker_total_busy_duration(worker)).sum();
        let processes = local.unwrap_or_default().into_iter().chain(nodes).collect();
        Sample { time: self.clock.now(), busy: busy / workers as u32, processes, machine: CpuTime::now() }
    }

    /// Returns whether the samples were thinned out.
    fn keep(&self, sample: Sample) -> bool {
        let mut samples = self.samples.lock();
        let is_full = samples.len() == MOST_SAMPLES;
        if is_full {
            *samples = samples.drain(..).step_by(2).collect();
        }
        samples.push(sample);
        is_full
    }

    pub(crate) fn finish(&self) -> Resources {
        let nodes = self.cluster.members().iter().map(|node| node.name.to_string());
        let names = [TESTER, CLIENTS].map(str::to_owned).into_iter().chain(nodes);
        rates(&self.samples.lock(), names)
    }

    /// For each interval, the share of the machine's CPU time that other processes left to the run.
    pub(crate) fn available_cpu(&self) -> Vec<(Range<u64>, f64)> {
        let of = |pair: &[Sample]| Some((pair[0].time..pair[1].time, available_cpu(&pair[0], &pair[1])?));
        self.samples.lock().windows(2).filter_map(of).collect()
    }
}

fn available_cpu(before: &Sample, after: &Sample) -> Option<f64> {
    let used = before.processes.iter().zip(&after.processes).filter_map(|(before, after)| {
        let total = after.as_ref()?.cpu_ns;
        // A process that has been restarted used all of its time in this interval.
        Some(before.and_then(|before| total.checked_sub(before.cpu_ns)).unwrap_or(total))
    });
    after.machine?.available_since(before.machine?, used.sum())
}

fn rates(samples: &[Sample], names: impl Iterator<Item = String>) -> Resources {
    let per_second = |ns: u64, pair: &[Sample]| {
        (ns as f64 / (pair[1].time - pair[0].time).max(1) as f64 * 1e5).round() / 1e5
    };
    let usage = |(at, name): (usize, String)| {
        let of = |pair: &[Sample]| {
            let [before, after] = [0, 1].map(|side| pair[side].processes.get(at).copied().flatten());
            // The counter of a process that has been restarted begins at zero.
            let cpu = before.zip(after).and_then(|(before, after)| after.cpu_ns.checked_sub(before.cpu_ns));
            (cpu.map(|ns| per_second(ns, pair)), after.map(|after| after.memory))
        };
        let (cpu, memory) = samples.windows(2).map(of).unzip();
        Usage { name, cpu, memory }
    };
    let busy =
        |pair: &[Sample]| per_second(pair[1].busy.saturating_sub(pair[0].busy).as_nanos() as u64, pair);
    Resources {
        cores: std::thread::available_parallelism().map_or(1, usize::from),
        times_ns: samples.iter().map(|sample| sample.time).collect(),
        processes: names
            .enumerate()
            .map(usage)
            .filter(|usage| usage.memory.iter().any(Option::is_some))
            .collect(),
        tester_busy: samples.windows(2).map(|pair| Some(busy(pair))).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_is_a_gap_and_what_was_never_measured_is_left_out() {
        let sample = |(second, cpu_ms): (u64, Option<u64>)| {
            let used = cpu_ms.map(|ms| serde_json::json!({"cpu_ns": ms * 1_000_000, "memory": 7}));
            let used = used.map(|used| serde_json::from_value(used).unwrap());
            let machine = Some(CpuTime { idle: 50 * second, total: 200 * second });
            Sample {
                time: second * 1_000_000_000,
                busy: Duration::ZERO,
                processes: vec![used, None],
                machine,
            }
        };
        let samples: Vec<Sample> =
            (0..).zip([Some(0), Some(500), None, Some(900), Some(20), Some(120)]).map(sample).collect();
        let resources = rates(&samples, ["n1", "n2"].map(str::to_owned).into_iter());
        let [node] = &resources.processes[..] else { panic!("{resources:?}") };
        assert_eq!(node.cpu, [Some(0.5), None, None, None, Some(0.1)]);
        assert_eq!(resources.mean(&node.cpu, (0, u64::MAX)), Some(0.3));
        assert_eq!(resources.mean(&node.cpu, (1_000_000_000, 2_000_000_000)), None);
        let available = samples.windows(2).map(|pair| available_cpu(&pair[0], &pair[1]).unwrap());
        assert_eq!(Vec::from_iter(available), [0.5, 0.25, 0.7, 0.26, 0.3]);
    }
}
