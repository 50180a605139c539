//! Reads from Linux how the whole machine has spent its CPU time.

/// The unit of CPU times in `/proc`.
const TICK_NS: f64 = 1e7;

/// The time of all cores so far, in ticks. What a hypervisor gave to other machines is not idle.
#[derive(Clone, Copy)]
pub(crate) struct CpuTime {
    pub(super) idle: u64,
    pub(super) total: u64,
}

impl CpuTime {
    pub(crate) fn now() -> Option<CpuTime> {
        let stat = std::fs::read_to_string("/proc/stat").ok()?;
        // user, nice, system, idle, iowait, irq, softirq and steal. The fields after them are parts of the first two.
        let ticks: Vec<u64> = stat.split_whitespace().skip(1).take(8).flat_map(str::parse).collect();
        Some(CpuTime { idle: ticks.get(3)? + ticks.get(4)?, total: ticks.iter().sum() })
    }

    /// The share of the time since an earlier reading that was idle, or among the caller's `own_ns`.
    pub(crate) fn available_since(self, earlier: CpuTime, own_ns: u64) -> Option<f64> {
        let total = self.total.checked_sub(earlier.total).filter(|total| *total > 0)?;
        let available = self.idle.saturating_sub(earlier.idle) as f64 + own_ns as f64 / TICK_NS;
        Some((available / total as f64).min(1.0))
    }
}
