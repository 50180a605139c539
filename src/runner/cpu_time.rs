//! Reads from Linux how the cores that this process may use have spent their time.

/// The unit of CPU times in `/proc`.
const TICK_NS: f64 = 1e7;

/// The time of those cores so far, in ticks. What a hypervisor gave to other machines is not idle.
#[derive(Clone, Copy)]
pub(crate) struct CpuTime {
    pub(super) idle: u64,
    pub(super) total: u64,
}

impl CpuTime {
    pub(crate) fn now() -> Option<CpuTime> {
        let [stat, status] =
            ["/proc/stat", "/proc/self/status"].map(|file| std::fs::read_to_string(file).ok());
        CpuTime::parse(&stat?, &status.unwrap_or_default())
    }

    fn parse(stat: &str, status: &str) -> Option<CpuTime> {
        let of = |name: &str| {
            let line = stat.lines().find_map(|line| line.strip_prefix(name))?;
            // user, nice, system, idle, iowait, irq, softirq and steal. The fields after them are parts of the first two.
            let ticks: Vec<u64> = line.split_whitespace().take(8).flat_map(str::parse).collect();
            Some(CpuTime { idle: ticks.get(3)? + ticks.get(4)?, total: ticks.iter().sum() })
        };
        allowed_cores(status)
            .filter_map(|core| of(&format!("cpu{core} ")))
            .reduce(|a, b| CpuTime { idle: a.idle + b.idle, total: a.total + b.total })
            // A container may show only its own cores, under other numbers.
            .or_else(|| of("cpu "))
    }

    /// The share of the time since an earlier reading that was idle, or among the caller's `own_ns`.
    pub(crate) fn available_since(self, earlier: CpuTime, own_ns: u64) -> Option<f64> {
        let total = self.total.checked_sub(earlier.total).filter(|total| *total > 0)?;
        let available = self.idle.saturating_sub(earlier.idle) as f64 + own_ns as f64 / TICK_NS;
        Some((available / total as f64).min(1.0))
    }
}

/// The affinity in a process's status, which is a list such as `0-3,8`.
fn allowed_cores(status: &str) -> impl Iterator<Item = usize> {
    let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:")).unwrap_or_default();
    let ranges = list.trim().split(',').map(|item| item.split_once('-').unwrap_or((item, item)));
    ranges.filter_map(|(first, last)| Some(first.parse::<usize>().ok()?..=last.parse().ok()?)).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_allowed_cores_count() {
        let stat = "cpu  23 0 0 7 0\ncpu0 9 0 0 1 0\ncpu1 8 0 0 2 0\ncpu10 6 0 0 4 0\n";
        for (list, expected) in
            [("1", (2, 10)), ("0-3", (3, 20)), ("0,9-10", (5, 20)), ("40", (7, 30)), ("", (7, 30))]
        {
            let time = CpuTime::parse(stat, &format!("Cpus_allowed_list:\t{list}\n")).unwrap();
            assert_eq!((time.idle, time.total), expected, "{list}");
        }
    }
}
