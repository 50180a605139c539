//! What a cluster or an adapter cannot do is refused before the run, or named if it only shows during it.

use super::Trial;
use crate::{
    adapter::Adapter,
    exit::Refused,
    runner::{record::Stint, worker::Shared},
    scenario::plan::RunPlan,
};
use anyhow::Result;

pub(super) fn refuse_the_impossible(trial: &Trial) -> Result<()> {
    // What only the cluster itself knows: its hosts' kernels, its compose file.
    let supported = trial.plan.faults.supported_by(&*trial.defendant.clone().as_cluster());
    supported.map_err(|e| Refused(e.to_string()))?;
    refuse_unsupported_operations(&trial.plan, &*trial.adapter)
}

/// A warning about a node whose clients were never served while others were.
pub(super) fn unserved_node(trial: &Trial, shared: &Shared, stints: &[Stint]) -> Option<String> {
    let advice =
        trial.plan.scenario.roles_advice().filter(|_| trial.adapter.refuses_by_design().is_none())?;
    let staying = || trial.plan.clients.iter().zip(stints).filter(|(client, _)| !client.fails_over);
    let is_served = |home: usize| staying().any(|(client, stint)| client.home == home && stint.ok > 0);
    let (client, _) =
        staying().find(|(client, stint)| stint.refused + stint.unanswered > 0 && !is_served(client.home))?;
    let node = &shared.members[client.home].name;
    stints.iter().any(|stint| stint.ok > 0).then(|| format!("{node} served none of its clients: {advice}"))
}

/// Refuses a workload that asks for operations which an adapter does not speak.
pub(crate) fn refuse_unsupported_operations(plan: &RunPlan, adapter: &dyn Adapter) -> Result<()> {
    let (speaks, workload) = (adapter.operations(), &plan.scenario.workload);
    if plan.scenario.samples_replicas() && !adapter.shows_replicas() {
        return Err(Refused(format!(
            "the workload `{}` samples replicas, which `{}` does not support: a read would need the mode `stale`",
            workload.name,
            adapter.name()
        ))
        .into());
    }
    match plan.scenario.all_operations().into_iter().find(|op| !speaks.contains(op)) {
        None => Ok(()),
        Some(op) if plan.scenario.own_operations().is_some() => Err(Refused(format!(
            "`{op}` is declared in `operations`, but `{}` supports only {}",
            adapter.name(),
            speaks.join(", ")
        ))
        .into()),
        Some(op) => Err(Refused(format!(
            "the workload `{}` needs `{op}`, which the adapter `{}` does not support; it supports {} (a weight of 0 in `mix` leaves an operation out)",
            workload.name,
            adapter.name(),
            speaks.join(", ")
        ))
        .into()),
    }
}
