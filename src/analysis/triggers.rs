//! When a pass would mean nothing because a trigger did not fire.

use super::guards::{Guard, GuardKind};
use crate::{
    runner::record::Record,
    scenario::{plan::RunPlan, untrapped},
};
use nemesis::{AnyFault, Ending, Miss, Planned};

/// A guard for each triggered fault of the plan that fired less often than it has explicit steps, or
/// never. Another fault of the same kind does not make up for it.
pub(super) fn unfired(plan: &RunPlan, record: &Record, misses: &[Miss]) -> Vec<Guard> {
    let mut faults: Vec<&AnyFault> = Vec::new();
    for fault in plan.faults.faults().filter(|fault| fault.trigger().is_some()) {
        if !faults.contains(&fault) {
            faults.push(fault);
        }
    }
    let reason = |fault: &AnyFault| {
        let is_its = |step: usize| plan.schedule.steps.get(step).is_some_and(|step| step.fault == *fault);
        let fired = record.triggers.fired.iter().filter(|firing| is_its(firing.step)).count();
        let wanted = plan.faults.steps.iter().filter(|step| step.fault == *fault).count();
        let (when, seen) = (fault.trigger()?, &record.triggers);
        let hint = match () {
            () if when.traps_files() && seen.points.is_empty() => {
                ": no node changed a file in its data directory during the load"
            }
            () if when.reads_messages()
                && seen.messages.is_empty()
                && untrapped::reason(&plan.scenario).is_some() =>
            {
                ": no message passed a proxy during the load. Connections cannot be trapped here, so each role must \
                 dial the addresses in `roles.NAME`"
            }
            () if when.reads_messages() && seen.messages.is_empty() => {
                ": no message passed between roles during the load"
            }
            () if let AnyFault::Message(it) = fault.untriggered()
                && matches!(it.ending(), Some(Ending::Status(_))) =>
            {
                ": a status needs HTTP/1 without TLS or pipelining, and the report lists the message points that were seen"
            }
            () if when.reads_messages() => ": the report lists the message points that were seen",
            () => "",
        };
        let skipped = misses.iter().find(|miss| miss.is_skipped && is_its(miss.step));
        if let Some(miss) = skipped.filter(|_| fired < wanted.max(1)) {
            let message =
                format!("the trigger of `{}` fired, but the fault was {}", fault.describe(), miss.why);
            return Some(Guard::new(GuardKind::StepMissed, message).of_fault(fault.kind()));
        }
        let what = match fired {
            0 => format!("never fired{hint}"),
            _ if fired < wanted => format!("fired in {fired} of its {wanted} steps"),
            _ => return None,
        };
        let message = format!("the trigger of `{}` {what}", fault.describe());
        Some(Guard::new(GuardKind::TriggerUnfired, message).of_fault(fault.kind()))
    };
    faults.into_iter().filter_map(reason).collect()
}
