//! Decides whether the lines of a foreign history or its timestamps give the order of events.
//!
//! Jepsen's threads read the clock just before they append to the history, so its timestamps can be
//! slightly out of order while the lines are right. In concatenated client logs, and in logs that
//! are written when operations return, only the timestamps are right.

use std::time::UNIX_EPOCH;

use rustc_hash::FxHashMap;

use super::{Datum, Dialect};
use crate::{Event, Kind, Process};

const BILLION: i128 = 1_000_000_000;
const MILLISECOND: u64 = 1_000_000;

/// A timestamp in billionths of the file's unit, so that fractional seconds keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp(i128);

impl Stamp {
    pub(super) const ZERO: Stamp = Stamp(0);

    /// From a number, a number in a string, or an RFC 3339 time in UTC.
    pub(super) fn of(field: &Datum<'_>) -> Option<Stamp> {
        let float = |number: f64| (number.abs() < 1e20).then_some(Stamp((number * 1e9) as i128));
        match field.untagged() {
            Datum::Int(number) => Some(Stamp(i128::from(*number) * BILLION)),
            Datum::Float(number) => float(*number),
            Datum::Big(text) | Datum::Text(text) => {
                if let Ok(number) = text.parse::<u64>() {
                    return Some(Stamp(i128::from(number) * BILLION));
                }
                let Ok(time) = humantime::parse_rfc3339_weak(text) else { return float(text.parse().ok()?) };
                Some(Stamp(time.duration_since(UNIX_EPOCH).ok()?.as_nanos() as i128 * BILLION))
            }
            _ => None,
        }
    }
}

/// The conversion of these timestamps to times since the first of them. Timestamps with fractions
/// are taken as seconds, others as nanoseconds.
pub(super) fn scale<I: Iterator<Item = Stamp> + Clone>(stamps: I) -> impl Fn(Stamp) -> u64 {
    let [first, last] = [stamps.clone().min(), stamps.clone().max()].map(|end| end.map_or(0, |end| end.0));
    let fractional = stamps.into_iter().any(|stamp| stamp.0 % BILLION != 0);
    let unit = if fractional && last - first < i128::from(i64::MAX) { 1 } else { BILLION };
    move |stamp| ((stamp.0 - first) / unit).clamp(0, i128::from(u64::MAX - 1)) as u64
}

/// What the order of events is taken from.
pub(super) enum Order {
    /// The lines; the timestamps do not contradict them by more than jitter.
    Lines,
    /// The lines, although the timestamps contradict them: these are unusable, for this reason.
    Unusable(&'static str),
    /// These times, one for each event.
    Times(Vec<u64>),
}

/// Compares the order of `events` with their `stamps`. `indexed` says that the file numbers its
/// events in ascending order.
pub(super) fn order(events: &[Event], stamps: &[Option<Stamp>], dialect: Dialect, indexed: bool) -> Order {
    if stamps.iter().flatten().is_sorted() {
        return Order::Lines;
    }
    let scale = scale(stamps.iter().flatten().copied());
    let mut times: Vec<u64> = Vec::with_capacity(events.len());
    let mut previous: FxHashMap<Process, u64> = FxHashMap::default();
    let (mut latest, mut jump, mut durations) = (0_u64, 0, Vec::new());
    let (mut serial, mut last_process, mut unusable) = (true, None, None);
    for (event, stamp) in events.iter().zip(stamps) {
        let time = stamp.map(&scale);
        if !matches!(event.process, Process::Client(_)) {
            times.push(time.or(times.last().copied()).unwrap_or(0));
            continue;
        }
        serial &= last_process.replace(event.process) == Some(event.process) || event.kind == Kind::Invoke;
        let previous = previous.entry(event.process).or_default();
        match (event.kind, time) {
            (Kind::Invoke | Kind::Ok, Some(time)) => {
                latest = latest.max(time);
                jump = jump.max(latest - time);
                if time < *previous {
                    unusable = Some("they run backwards within one process");
                } else if event.kind == Kind::Ok {
                    durations.push(time - *previous);
                }
            }
            (Kind::Ok, None) => unusable = Some("some completions have none"),
            _ => {}
        }
        // An invocation without a time happened no earlier than its process's previous event.
        *previous = time.unwrap_or(0).max(*previous);
        times.push(*previous);
    }
    durations.sort_unstable();
    if !serial && durations.last() == Some(&0) {
        unusable = Some("completions repeat the times of their invocations");
    }
    // Lines that show concurrency were appended as things happened, and deserve more trust.
    let beyond_jitter = jump >= if serial { MILLISECOND } else { 100 * MILLISECOND };
    // Other programs than Jepsen may count in any unit, so the file itself gives the measure.
    let typical = if serial { durations.get(durations.len() / 2).copied().unwrap_or(latest) } else { latest };
    let from_jepsen = dialect == Dialect::Edn && indexed;
    if !beyond_jitter && (from_jepsen || jump <= typical / 4) {
        return Order::Lines;
    }
    unusable.map_or(Order::Times(times), Order::Unusable)
}
