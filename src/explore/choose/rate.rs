//! Chooses the rate that a system sustains, from what each run has shown. Pure.

use crate::campaign::{Outcome, RunSummary};

/// With fewer prompt operations than this, the clients always had a backlog.
const SATURATED: f64 = 0.1;
/// With more than this, the system has time to spare.
const IDLE: f64 = 0.5;
/// With more unknown outcomes than this, the system was blocked, or its requests got in each other's way.
const UNANSWERED: f64 = 0.2;

/// What a run without faults says about its rate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Calibration {
    Sustained,
    /// It was sustained after a while.
    SlowStart,
    /// The system hardly answered, and a longer run may show more.
    Blocked,
    /// This rate would suit the system.
    Overloaded(f64),
}

/// `is_long` says that the run has outlasted a slow start.
pub(crate) fn calibrate(rate: f64, run: &RunSummary, is_long: bool) -> Calibration {
    let (peak, unanswered) = run.capacity.map_or((run.throughput, 0.0), |it| (it.peak, it.unanswered));
    match () {
        () if rate == 0.0 => Calibration::Sustained,
        () if unanswered > UNANSWERED && peak < 0.25 * rate && !is_long => Calibration::Blocked,
        () if unanswered > UNANSWERED && peak > 0.0 => Calibration::Overloaded((peak.min(rate) / 3.0).ceil()),
        () if peak >= 0.9 * rate && is_long => Calibration::SlowStart,
        () if peak >= 0.9 * rate && run.outcome == Outcome::Unknown && run.starved => Calibration::Blocked,
        () if run.throughput >= 0.75 * rate || peak >= 0.9 * rate => Calibration::Sustained,
        () if peak > 0.0 => Calibration::Overloaded((peak / 2.0).ceil()),
        () => Calibration::Sustained,
    }
}

/// The rate for later runs, after one at the rate `used`. It never exceeds `asked`.
pub(crate) fn adjust(current: f64, asked: f64, used: f64, run: &RunSummary) -> f64 {
    match run.capacity.filter(|it| used > 0.0 && it.peak > 0.0) {
        // A system that has worked off a backlog faster than the load arrives was held up by faults.
        Some(it) if it.prompt < SATURATED && it.peak < 1.2 * used => current.min((0.6 * it.peak).ceil()),
        Some(it) if run.starved && it.unanswered > 2.0 * UNANSWERED => current.min((0.6 * used).ceil()),
        Some(it)
            if it.prompt > IDLE
                && it.unanswered < UNANSWERED
                && used >= current
                && run.outcome == Outcome::Valid =>
        {
            asked.min((1.25 * current).max(it.peak / 2.0).ceil())
        }
        _ => current,
    }
}

#[cfg(test)]
mod tests {
    use super::{Calibration::*, *};
    use crate::runner::service::Capacity;

    fn run(throughput: f64, peak: f64, prompt: f64, unanswered: f64) -> RunSummary {
        let capacity = Some(Capacity { peak, prompt, unanswered });
        RunSummary { outcome: Outcome::Valid, throughput, capacity, ..RunSummary::default() }
    }

    #[test]
    fn a_slow_start_is_not_overload() {
        assert_eq!(calibrate(400.0, &run(8.0, 10.0, 0.0, 0.5), false), Blocked);
        assert_eq!(calibrate(400.0, &run(220.0, 900.0, 0.5, 0.02), true), SlowStart);
        assert_eq!(calibrate(400.0, &run(8.0, 10.0, 0.0, 0.5), true), Overloaded(4.0));
        assert_eq!(calibrate(400.0, &run(290.0, 300.0, 0.1, 0.7), false), Overloaded(100.0));
        assert_eq!(calibrate(400.0, &run(60.0, 64.0, 0.0, 0.0), false), Overloaded(32.0));
        assert_eq!(calibrate(400.0, &run(395.0, 420.0, 1.0, 0.0), false), Sustained);
    }

    #[test]
    fn the_rate_follows_the_system_in_both_directions() {
        assert_eq!(adjust(32.0, 400.0, 32.0, &run(30.0, 150.0, 0.7, 0.1)), 75.0);
        assert_eq!(adjust(380.0, 400.0, 380.0, &run(380.0, 390.0, 1.0, 0.0)), 400.0);
        assert_eq!(adjust(200.0, 400.0, 200.0, &run(90.0, 100.0, 0.01, 0.0)), 60.0);
        assert_eq!(adjust(200.0, 400.0, 200.0, &run(90.0, 600.0, 0.05, 0.1)), 200.0);
        assert_eq!(adjust(200.0, 400.0, 50.0, &run(50.0, 55.0, 1.0, 0.0)), 200.0);
    }
}
