//! Decides whether the lines of a foreign history or its timestamps give the order of events.
//!
//! Jepsen's threads read the clock just before they append to the history, so its timestamps can be
//! slightly out of order while the lines are right. In concatenated client logs, and in logs that
//! are written when operations return, only the timestamps are right.

use std::time::UNIX_EPOCH;

use rustc_hash::FxHashMap;

use super::{Datum, Dialect};
use crate::{Events, Kind, Process};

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

/// The timestamp of each event, if it has one. A whole number that is not negative takes 8 bytes.
#[derive(Default)]
pub(super) struct Stamps {
    /// The number itself, [`Stamps::OTHER`] plus a place in `others`, or [`Stamps::NONE`].
    codes: Vec<u64>,
    others: Vec<Stamp>,
}

impl Stamps {
    const OTHER: u64 = 1 << 63;
    const NONE: u64 = u64::MAX;

    pub(super) fn push(&mut self, stamp: Option<Stamp>) {
        let Some(stamp) = stamp else { return self.codes.push(Self::NONE) };
        match u64::try_from(stamp.0 / BILLION) {
            Ok(whole @ ..Self::OTHER) if i128::from(whole) * BILLION == stamp.0 => self.codes.push(whole),
            _ => {
                self.codes.push(Self::OTHER + self.others.len() as u64);
                self.others.push(stamp);
            }
        }
    }

    /// Adds a timestamp in the file's unit, without dividing 128-bit numbers.
    pub(super) fn push_whole(&mut self, stamp: Option<i64>) {
        match stamp {
            Some(whole @ 0..) => self.codes.push(whole as u64),
            _ => self.push(stamp.map(|whole| Stamp(i128::from(whole) * BILLION))),
        }
    }

    /// Forgets the timestamp of an event.
    pub(super) fn forget(&mut self, at: usize) {
        self.codes[at] = Self::NONE;
    }

    fn decode(&self, code: u64) -> Option<Stamp> {
        match code {
            Self::NONE => None,
            Self::OTHER.. => Some(self.others[(code - Self::OTHER) as usize]),
            whole => Some(Stamp(i128::from(whole) * BILLION)),
        }
    }

    fn known(&self) -> impl Iterator<Item = Stamp> + Clone {
        self.codes.iter().filter_map(|code| self.decode(*code))
    }

    /// The time of each event, as [`scale`] converts it.
    fn scaled(&self) -> impl Iterator<Item = Option<u64>> {
        let scale = (!self.others.is_empty()).then(|| scale(self.known()));
        let first = self.codes.iter().copied().min().unwrap_or_default();
        self.codes.iter().map(move |&code| match &scale {
            Some(scale) => self.decode(code).map(scale),
            None => (code != Self::NONE).then(|| code - first),
        })
    }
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
pub(super) fn order(events: &Events, stamps: &Stamps, dialect: Dialect, indexed: bool) -> Order {
    if stamps.known().is_sorted() {
        return Order::Lines;
    }
    let mut times: Vec<u64> = Vec::with_capacity(events.len());
    let mut previous: FxHashMap<Process, u64> = FxHashMap::default();
    let (mut latest, mut jump, mut durations) = (0_u64, 0, Vec::new());
    let (mut serial, mut last_process, mut unusable) = (true, None, None);
    for (at, time) in (0..).zip(stamps.scaled()) {
        let (process, kind) = (events.process(at), events.kind(at));
        if !matches!(process, Process::Client(_)) {
            times.push(time.or(times.last().copied()).unwrap_or(0));
            continue;
        }
        serial &= last_process.replace(process) == Some(process) || kind == Kind::Invoke;
        let previous = previous.entry(process).or_default();
        match (kind, time) {
            (Kind::Invoke | Kind::Ok, Some(time)) => {
                latest = latest.max(time);
                jump = jump.max(latest - time);
                if time < *previous {
                    unusable = Some("they run backwards within one process");
                } else if kind == Kind::Ok {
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
