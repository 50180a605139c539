//! When a pass would mean nothing because a trigger did not fire.

use crate::{runner::record::Record, scenario::plan::TestPlan};
use nemesis::{AnyFault, Planned};

/// How these reasons begin.
pub(crate) const UNFIRED: &str = "the trigger of";

/// A reason for each triggered fault of the plan that fired less often than it has explicit steps, or
/// never. Another fault of the same kind does not make up for it.
pub(super) fn unfired(plan: &TestPlan, record: &Record) -> Vec<String> {
    let mut faults: Vec<&AnyFault> = Vec::new();
    for fault in plan.full_plan.faults().filter(|fault| fault.trigger().is_some()) {
        if !faults.contains(&fault) {
            faults.push(fault);
        }
    }
    let reason = |fault: &AnyFault| {
        let is_its =
            |step: usize| plan.full_schedule.steps.get(step).is_some_and(|step| step.fault == *fault);
        let fired = record.triggers.fired.iter().filter(|firing| is_its(firing.step)).count();
        let wanted = plan.full_plan.steps.iter().filter(|step| step.fault == *fault).count();
        let no_calls = fault.trigger()?.traps_files() && record.triggers.points.is_empty();
        let hint =
            if no_calls { ": no node changed a file in its data directory during the load" } else { "" };
        match fired {
            0 => Some(format!("{UNFIRED} `{}` never fired{hint}", fault.describe())),
            _ if fired < wanted => {
                Some(format!("{UNFIRED} `{}` fired in {fired} of its {wanted} steps", fault.describe()))
            }
            _ => None,
        }
    };
    faults.into_iter().filter_map(reason).collect()
}
