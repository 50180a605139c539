//! Whether throughput came back after each fault. The results become part of the verdict `availability`. Pure.
//!
//! ```text
//! |-- baseline --|== fault ==|-- fault-free window --|== fault ==|-- fault-free window --|
//! ```
//! Every window is compared with the load before the first fault, so that lasting damage never becomes the norm.

mod counts;
mod rate;
mod share;
#[cfg(test)]
mod tests;

use super::guards::{Guard, GuardKind};
use crate::{
    runner::{
        doubt::{Cause, Doubt, Outage},
        notes::Notes,
        record::Record,
    },
    scenario::plan::RunPlan,
    warning::Warning,
};
use checkers::{Anomaly, Validity, Verdict, properties::DOUBTS};
use counts::{Load, Ticks};
use nemesis::{AnyKind, Receipt, Surge};
pub(crate) use rate::{Dip, Return};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use sorted::Map;

const CHECKER: &str = "availability";
/// The field of that checker's `stats` that has a [`Dip`] for each fault.
const STAT: &str = "throughput";

/// A fault that was injected.
struct Fault {
    receipt: Receipt<AnyKind>,
    during: Ticks,
    /// From its heal to the next fault or the end of the load. `None` if another fault outlasted it.
    window: Option<Ticks>,
}

#[derive(Default)]
struct Findings {
    misses: Vec<Anomaly>,
    doubts: Vec<String>,
    warnings: Vec<Warning>,
}

impl Findings {
    /// Notes a missed objective, unless the tester was too slow during the ticks that show it.
    fn miss(&mut self, load: &Load, evidence: &Ticks, name: &str, message: String, details: Json) {
        match load.has_stalled(evidence) {
            true => self.doubts.push(format!("the tester itself fell behind, which may be why {message}")),
            false => self.misses.push(Anomaly { details, ..Anomaly::new(name, message, []) }),
        }
    }
}

/// The figures that [`judge`] has stored.
pub(crate) fn stored(verdicts: &Map<String, Verdict>) -> Vec<Dip> {
    verdicts.get(CHECKER).and_then(|it| Vec::deserialize(it.stats.get(STAT)?).ok()).unwrap_or_default()
}

/// Adds the figures and the missed objectives to the verdicts. Returns whether it has found any such miss.
pub(super) fn judge(
    plan: &RunPlan,
    record: &Record,
    notes: &Notes,
    verdicts: &mut Map<String, Verdict>,
    all_warnings: &mut Vec<Warning>,
) -> bool {
    let Some(verdict) = verdicts.get_mut(CHECKER) else { return false };
    let mut findings = Findings::default();
    match notes.traffic.as_ref().and_then(|traffic| Load::new(plan, record, traffic)) {
        Some(load) => {
            share::judge(plan, &load, &mut findings);
            verdict.stats.insert(STAT.to_owned(), json!(rate::judge(plan, &load, &mut findings)));
        }
        None if plan.scenario.objectives.recovery == Default::default() => {}
        None => findings
            .doubts
            .push("`objectives.recovery` was not measured, since no fault was injected".to_owned()),
    }
    let Findings { misses, doubts, warnings } = findings;
    let is_missed = !misses.is_empty();
    all_warnings.extend(warnings);
    let Some(reason) = misses.first().map(|miss| &miss.message).or(doubts.first()) else { return false };
    verdict.reason = Some(verdict.reason.take().map_or(reason.clone(), |other| format!("{other}; {reason}")));
    if is_missed {
        // Recovery has now been measured, except after a kind of fault that never happened.
        let (faults, bounds) = (record.all_faults(), &plan.scenario.objectives.availability.recover_after);
        match bounds.keys().filter(|kind| faults.iter().all(|it| it.kind.name() != *kind)).count() {
            0 => verdict.stats.remove(DOUBTS),
            untested => verdict.stats.insert(DOUBTS.to_owned(), untested.into()),
        };
    }
    verdict.validity =
        Validity::merge([verdict.validity, if is_missed { Validity::Invalid } else { Validity::Unknown }]);
    verdict.anomalies.extend(misses);
    is_missed
}

/// Whether a guard only restates that the system did not recover, in a run that missed an objective for that reason.
pub(super) fn restates_miss(guard: &Guard, plan: &RunPlan, record: &Record, notes: &Notes) -> bool {
    use GuardKind::*;
    let is_overload = |doubt: &&Doubt| {
        doubt.cause == Cause::System
            && doubt.outage.as_ref().map_or(record.lost_progress, |it| *it == Outage::Down)
    };
    match guard.kind {
        LowCoverage | LongOutage | ClientsUnserved | NoSuccessAfterFaults => true,
        // Without a surge, a system that serves nothing at all may be broken rather than slow.
        Trouble if record.lost_progress && !plan.has_surge() => false,
        // A part of the surge was enough.
        FaultWithoutEffect | StepMissed if plan.has_surge() => {
            guard.fault.as_ref().is_some_and(|kind| kind.name() == Surge::NAME)
        }
        Trouble => notes.doubts.iter().filter(is_overload).any(|doubt| Guard::of_doubt(doubt) == *guard),
        _ => false,
    }
}
