//! Notes the faults that were not quite what the plan asked for: as a warning, or as a doubt.

use super::{
    doubt::{Cause, Doubt},
    record::Record,
    run::Trial,
};
use crate::warning::Warning;
use nemesis::{AnyKind, Deviation, FaultKind, Nemesis, Receipt};

pub(super) fn note(trial: &Trial, nemesis: &Nemesis, record: &Record) {
    let (test, faults) = (&trial.plan.scenario, record.all_faults());
    let note = |kind: Deviation, is_doubt: bool, text: &str| match nemesis.deviations(kind) {
        0 => {}
        count => {
            let message = format!("{count} fault{} {text}", if count == 1 { "" } else { "s" });
            if is_doubt {
                trial.doubt(Doubt::new(Cause::Tester, message))
            } else {
                trial.warn(Warning::less_coverage(message))
            }
        }
    };
    // In a plan that the user has not chosen, these faults are a few among many.
    let is_asked =
        test.context.names_nemesis && !test.has_drawn_plan() && !test.context.has_unasked_partitions;
    // A test without a leader probe has a warning of its own.
    if trial.plan.nodes.len() > 1 && !test.profile().lacks_leader_probe {
        // A guard trips if these may have missed the leader altogether.
        note(
            Deviation::RandomTarget,
            false,
            "hit a random target, because no node was known to have the planned role, such as leader, at that moment",
        );
    }
    note(
        Deviation::TcpOnly,
        is_asked && faults.iter().any(|fault| fault.kind == FaultKind::Partition),
        "affected only TCP: the nodes also listen for UDP, which `--on process` cannot cut \
         (`--on netns` and `--on docker` can)",
    );
    test.actions()
        .iter()
        .filter_map(|name| of_action(name, &record.custom_faults))
        .for_each(|it| trial.warn(it));
}

/// A warning if only some attempts of an action succeeded. One that never did trips a guard instead.
fn of_action(name: &str, faults: &[Receipt<AnyKind>]) -> Option<Warning> {
    let attempts = || faults.iter().filter(|it| it.kind.name() == name && !it.targets.is_empty());
    let failed = attempts().find(|it| !it.effect.seen).filter(|_| attempts().any(|it| it.effect.seen))?;
    Some(Warning::less_coverage(format!(
        "some attempts of the action `{name}` failed: {}",
        failed.effect.what
    )))
}
