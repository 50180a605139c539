//! From a plan to what it asks of Kubernetes.

use crate::{
    exit::Refused,
    fault::{
        delete_pod::DELETE_POD,
        rollout::{IMAGE, ROLLOUT},
    },
    scenario::{Test, bounds::Extensible, plan::RunPlan, system::RunContext},
};
use hosts::kubernetes::{self, Deployment, Nodes, Selection};
use nemesis::{Capability, NodeName, Target};
use sorted::Set;
use std::time::Duration;

/// What a run may take beyond its own bounds: pulling images, and faults that heal late.
const MARGIN: Duration = Duration::from_secs(1800);

/// Why no pod can do what a test needs.
pub(super) fn refusal(test: &Test, needs: &Set<Capability>) -> Option<String> {
    Capability::ALL.iter().filter(|(capability, _)| needs.contains(capability)).find_map(
        |(capability, what)| {
            let why = kubernetes::unsupported(*capability, test.is_attached())?;
            Some(format!("the plan needs `{what}`, which `--on kubernetes` cannot do: {why}"))
        },
    )
}

/// `None` if the plan runs elsewhere.
pub(super) fn deployment(plan: &RunPlan) -> Option<Deployment> {
    let test = &plan.scenario;
    let (keys, image, roles) = (test.kubernetes()?, test.tribunal_image()?, test.roles());
    let groups: Vec<(Option<&hosts::Role>, Vec<NodeName>)> = match &roles[..] {
        [] => vec![(None, plan.nodes.clone())],
        roles => roles.iter().map(|role| (Some(role), role.node_names())).collect(),
    };
    let nodes = match &keys.attach {
        Some(attach) => {
            let select = |(role, nodes): (Option<&hosts::Role>, _)| {
                let role = role.map(|role| &*role.name);
                let container = keys.container.as_ref().and_then(|container| container.of(role));
                Selection::new(nodes, attach.of(role).unwrap_or_default(), container)
            };
            Nodes::Attached(groups.into_iter().map(select).collect())
        }
        None => {
            let with_image = |(role, nodes): (Option<&hosts::Role>, Vec<NodeName>)| {
                let own = role.and_then(|role| role.image.clone()).or(test.cluster.image.clone());
                nodes.into_iter().zip(std::iter::repeat(own.unwrap_or(image.to_owned())))
            };
            Nodes::Owned(groups.into_iter().flat_map(with_image).collect())
        }
    };
    let bounds = [
        test.load.time_limit,
        test.bounds.set_up,
        test.bounds.heal,
        test.bounds.settle(),
        test.bounds.final_reads,
    ];
    let lifetime = bounds.iter().map(|bound| bound.0).sum::<Duration>() + MARGIN;
    let mut deployment = Deployment::new(keys.kubectl()?, image.to_owned(), nodes, lifetime);
    deployment.relay = keys.relay;
    if test.bounds.is_fixed(Extensible::SetUp) {
        deployment.start = test.bounds.set_up.0;
    }
    (deployment.heal, deployment.extends_heal) =
        (test.bounds.heal.0, !test.bounds.is_fixed(Extensible::Heal));
    deployment.faults = plan.faults.built_in().kinds().into_iter().collect();
    deployment.needs = plan.faults.needs();
    let of_pods = |name: &'static str| {
        plan.faults.custom().filter(move |it| it.fault == name && test.is_fault_of_pods(name))
    };
    deployment.deletes_pods = of_pods(DELETE_POD).next().is_some();
    for fault in of_pods(ROLLOUT) {
        let nodes = if let Target::Named(nodes) = &fault.target { nodes } else { &plan.nodes };
        let image = fault.options.get(IMAGE).and_then(|image| image.as_str());
        deployment.rollouts.push((nodes.clone(), image.map(str::to_owned)));
    }
    let known = test.faults(&RunContext::default()).ok()?;
    let mut custom = plan.faults.custom().filter_map(|planned| known.get(&planned.fault)?.part.custom());
    deployment.replaces_pods = custom.any(|fault| fault.takes_down());
    Some(deployment)
}

/// Asks the cluster whether it would allow a plan, and changes nothing. Returns a line for each pod that
/// the run would create or touch: none if it runs elsewhere.
pub(crate) async fn check(plan: &RunPlan) -> Result<Vec<String>, Refused> {
    let Some(deployment) = deployment(plan) else { return Ok(vec![]) };
    refusal(&plan.scenario, &deployment.needs).map_or(Ok(()), |why| Err(Refused(why)))?;
    deployment.check().await.map_err(Refused)
}

/// Gives a refusal that comes only with the run its exit code.
pub(super) fn as_refusal(error: anyhow::Error) -> anyhow::Error {
    error.downcast::<kubernetes::Refusal>().map_or_else(|error| error, |refusal| Refused(refusal.0).into())
}

/// The existing pods of a test, for its report.
pub(super) fn attached(test: &Test) -> Option<String> {
    let keys = test.kubernetes()?;
    let role = test.roles().into_iter().find(|role| role.clients).map(|role| role.name);
    Some(format!("pods `{}` of {}", keys.attach.as_ref()?.of(role.as_deref())?, keys.kubectl()?))
}
