//! Upper bounds on what a test may ask for, listed in `docs/reference/limits.md`. They are checked before
//! anything is allocated.

use super::Test;
use nemesis::{Plan, Planned, Range, Span};

/// Runs or simulated seeds in one command.
pub(crate) const RUNS: u64 = 1_000_000;
/// Seeds for each case of a command that runs many cases, such as `bugs`.
pub(crate) const SEEDS_EACH: u64 = 10_000;
/// Runs at the same time.
pub(crate) const JOBS: usize = 1_024;
/// Cells of a matrix.
pub(crate) const CELLS: usize = 10_000;
const TIME_LIMIT_HOURS: u64 = 168;
pub(crate) const RATE: std::ops::RangeInclusive<f64> = 0.001..=1_000_000.0;
/// The client programs that a surge may add, each of which is a process.
pub(crate) const SURGE_PROGRAMS: usize = 64;
const FAULTS: u128 = 1_000_000;
const WEIGHT: u32 = 10_000;

/// The first limit that a test exceeds, apart from those of its fault plan.
pub(super) fn exceeded(s: &Test) -> Option<String> {
    let mix = s.workload.mix;
    let numbers: [(&str, u64, u64, u64); 5] = [
        ("nodes", s.cluster.nodes.into(), 1, s.profile().max_nodes.into()),
        ("keys", s.workload.keys.into(), 1, 1_000_000),
        ("mix", mix.read.max(mix.write).max(mix.cas).max(mix.delete).into(), 0, 1_000_000),
        ("check-memory-mb", s.bounds.check_memory_mb, 0, 1 << 30),
        ("store-mb", s.bounds.store_mb, 0, 1 << 30),
    ];
    if let Some((key, n, min, max)) = numbers.into_iter().find(|(_, n, min, max)| n < min || n > max) {
        return Some(format!("`{key}` is {n}; it must be {min} to {max}"));
    }
    if s.name.chars().count() > 200 {
        return Some("`name` is longer than the limit of 200 characters".to_owned());
    }
    if s.load.time_limit > Span::ms(TIME_LIMIT_HOURS * 3_600_000) {
        return Some(format!("`time-limit` is {}; the limit is {TIME_LIMIT_HOURS}h", s.load.time_limit));
    }
    let rate = s.load.rate;
    (rate != 0.0 && !RATE.contains(&rate)).then(|| {
        format!(
            "`rate` is {rate:?}; it must be 0 (closed loop), or {} to {} a second",
            RATE.start(),
            RATE.end()
        )
    })
}

/// The limit that a load exceeds when it is multiplied.
pub(super) fn exceeded_in_surge(test: &Test, factor: f64) -> Option<String> {
    let load = &test.load;
    let (what, normal, most) = match load.rate > 0.0 {
        true => ("requests a second", load.rate, *RATE.end()),
        false if test.profile().client_programs => {
            ("client programs", load.clients.into(), f64::from(load.clients) + SURGE_PROGRAMS as f64)
        }
        false => ("clients", load.clients.into(), 10_000.0),
    };
    (normal * factor > most)
        .then(|| format!("`factor` is {factor}, which exceeds the limit of {most} {what}"))
}

/// The limit that a fault plan exceeds in a load of this length.
pub(super) fn exceeded_by(plan: &Plan<impl Planned>, load: Span) -> Option<String> {
    if let Some(fault) = plan.faults().find(|fault| fault.weight() > WEIGHT) {
        return Some(format!("`weight` is {}; the limit is {WEIGHT}", fault.weight()));
    }
    // Lanes draw whole milliseconds.
    let twice_mean = |range: Range| range.min.0.as_millis() + range.max.0.as_millis();
    let lanes = plan.lanes.iter().map(|lane| {
        (2 * load.0.as_millis())
            .checked_div(twice_mean(lane.every) + twice_mean(lane.lasts))
            .unwrap_or(FAULTS + 1)
    });
    let repeats = load.0.as_nanos().checked_div(plan.repeat_every.0.as_nanos()).unwrap_or(1);
    let faults = lanes.sum::<u128>() + repeats * plan.steps.len() as u128;
    (faults > FAULTS)
        .then(|| format!("`nemesis` would inject more than the limit of {FAULTS} faults in {load}"))
}
