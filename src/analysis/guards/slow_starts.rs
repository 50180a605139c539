//! Names slow starts as the cause of a run that tested too little. Pure.

use super::{Guard, GuardKind, seconds};
use crate::runner::{notes::Notes, pacer::timetable::SLOW_START, record::Record};
use nemesis::FaultKind;

/// Starts are a cause if they can account for one part in so many of the load.
const PARTS: u64 = 5;

/// Adds the cause, and what to do about it, to the first guard that slow starts explain.
pub(in crate::analysis) fn blame_slow_starts(
    guards: &mut [Guard],
    record: &Record,
    notes: &Notes,
    may_extend: bool,
) {
    if notes.adapted.as_ref().is_some_and(|adapted| adapted.has_given_up) {
        return;
    }
    let measured = notes.adapted.as_ref().map_or(0, |adapted| adapted.slowest_start_ns);
    // A plan that does not wait may never let a start end, so the first start stands in for the others.
    let start = if measured > 0 { measured } else { record.set_up_ns };
    let restarts = record.faults.iter().filter(|fault| FaultKind::ends_process(fault.kind)).count() as u64;
    let load = record.load_end_ns.saturating_sub(record.load_start_ns);
    let is_explained = |guard: &&mut Guard| {
        use GuardKind::*;
        matches!(guard.kind, LowCoverage | LongOutage | ClientsUnserved)
            || guard.kind == FaultWithoutEffect && measured > 0
    };
    let is_slow = start >= SLOW_START && PARTS * restarts * start >= load;
    let Some(guard) = guards.iter_mut().find(is_explained).filter(|_| is_slow) else { return };
    let advice = match notes.adapted {
        Some(_) if may_extend => {
            "if requests are slow too, raise `load.op-timeout`; otherwise write a plan with more time between its faults"
        }
        Some(_) => "leave out `time-limit`; if requests are slow too, raise `load.op-timeout`",
        None => "leave more time between the faults of the plan",
    };
    guard.message += &format!(
        "; the nodes are slow to start (about {}, with {} in a load of {}): {advice}",
        seconds(start),
        if restarts == 1 { "one restart".to_owned() } else { format!("{restarts} restarts") },
        seconds(load)
    );
}
