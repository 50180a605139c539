//! Decides how many clusters run at once. Pure.
//!
//! A cluster under faults mostly waits for timeouts, so a machine has room for several. Too many would make nodes miss
//! their heartbeats, and runs lose their verdict.

use crate::campaign::Cost;

/// The most clusters at once, unless `--jobs` asks for more.
pub(crate) const MOST_CLUSTERS: usize = 16;
/// The share of the cores that clusters may use on average. Starts and checks need the rest.
const BUSY: f64 = 0.8;
/// With a smaller share of idle time than this, the machine is overloaded.
const OVERLOADED: f64 = 0.1;
/// So it is if clients send a larger share of their requests late.
const LATE: f64 = 0.2;
/// Each cluster is taken to need at least this part of a core.
const LEAST_CORES: f64 = 0.25;

/// What the machine had to spare since the last decision.
#[derive(Clone, Copy, Debug)]
pub(super) struct Headroom {
    /// The cores that this process may use.
    pub(super) cores: f64,
    /// The share of the CPU time that nobody used.
    pub(super) idle: f64,
    /// In bytes.
    pub(super) memory: u64,
}

/// The limit after a run with this cost, which was one of `running`.
pub(super) fn next_limit(limit: usize, running: usize, cost: Cost, headroom: Headroom) -> usize {
    if headroom.idle < OVERLOADED || cost.late > LATE || headroom.memory < cost.memory {
        return (limit - limit.div_ceil(4)).max(1);
    }
    let each = (cost.cores + cost.tester_cores / running as f64).max(LEAST_CORES);
    let by_idle_time = running + ((headroom.idle - (1.0 - BUSY)) * headroom.cores / each) as usize;
    // Under a CPU quota, the machine is idle while the clusters are throttled.
    let by_cores = (BUSY * headroom.cores / each) as usize;
    let by_memory = running - 1 + (headroom.memory / 2 / cost.memory.max(1)) as usize;
    by_idle_time.min(by_cores).max(limit).min(by_memory).clamp(1, MOST_CLUSTERS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_cpu_and_memory_and_backs_off_under_overload() {
        let cost = Cost { cores: 0.3, tester_cores: 0.0, memory: 100, late: 0.0 };
        let free = Headroom { cores: 2.0, idle: 0.85, memory: 10_000 };
        assert_eq!(next_limit(1, 1, cost, free), 5);
        assert_eq!(next_limit(1, 1, cost, Headroom { memory: 450, ..free }), 2);
        assert_eq!(next_limit(1, 1, cost, Headroom { idle: 0.2, ..free }), 1);
        assert_eq!(next_limit(5, 5, cost, Headroom { idle: 0.99, ..free }), 5);
        assert_eq!(next_limit(5, 5, cost, Headroom { idle: 0.02, ..free }), 3);
        assert_eq!(next_limit(3, 3, Cost { late: 0.5, ..cost }, free), 2);
        assert_eq!(next_limit(1, 1, cost, Headroom { memory: 0, ..free }), 1);
    }
}
