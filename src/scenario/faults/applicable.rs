//! Takes out of a built-in plan what cannot apply to a test's cluster. Pure, except that it asks whether this machine
//! can trap connections.

use super::{Plan, Test};
use crate::scenario::{Environment, plan::stream, untrapped::DirectLinks};
use hosts::{docker::compose::DATA_IS_ITS_OWN, kubernetes, processes::NO_TWINS};
use nemesis::{AnyFault, AnyKind, Capability, FaultKind, LinkShape, Planned, Shape, Target, grudge::CLIENTS};
use sorted::Set;

pub(crate) const NO_LIMITS: &str = "CPU and memory limits need the Docker engine: use docker";
pub(crate) const NO_PACKETS: &str = "the links of `process` are TCP proxies, which lose, duplicate, reorder and corrupt no \
    packets: use netns, docker or ssh";

/// Why no machine can give a capability to real nodes outside Kubernetes, if so.
pub(crate) fn lacking(on: Environment, need: Capability) -> Option<&'static str> {
    use {Capability::*, Environment::*};
    match (on, need) {
        (Process, Loss | Scramble) => Some(NO_PACKETS),
        (Process | Netns | Ssh, Cpu | Memory) => Some(NO_LIMITS),
        (Netns | Docker | Ssh, Twin) => Some(NO_TWINS),
        _ => None,
    }
}

/// The kinds without which a built-in plan would not test what its name says: those of its steps, or else its first.
pub(super) fn purpose(plan: &Plan) -> Set<AnyKind> {
    match plan.steps.is_empty() {
        true => plan.faults().take(1).map(Planned::kind).collect(),
        false => plan.steps.iter().map(|step| step.fault.kind()).collect(),
    }
}

/// The built-in plan `name` without the faults of its lanes that cannot apply, and a warning for each kind of which none is
/// left. What the environment lacks for the plan's [`purpose`] stays in it, so that the run is refused.
pub(super) fn reduce(test: &Test, name: &str, mut plan: Plan) -> Result<(Plan, Vec<String>), String> {
    if test.has_drawn_plan() || test.system.inspect().ports().is_empty() {
        return Ok((plan, vec![]));
    }
    let (purpose, mut removed) = (purpose(&plan), Vec::<(AnyKind, String)>::new());
    for lane in &mut plan.lanes {
        // A kind that the system does not tolerate is removed later, for that reason.
        let is_tolerated = |kind| test.system.definition().tolerates(kind, test).is_ok();
        lane.faults.retain(|fault| {
            if !fault.kind().built_in().is_some_and(is_tolerated) {
                return true;
            }
            let of_environment = || in_environment(test, fault).filter(|_| !purpose.contains(&fault.kind()));
            let why = in_cluster(test, fault).or_else(of_environment);
            removed.extend(why.clone().map(|why| (fault.kind(), why)));
            why.is_none()
        });
    }
    plan.lanes.retain(|lane| !lane.faults.is_empty());
    let scripted = plan.steps.iter().filter(|step| is_between_nodes(&step.fault));
    let scripted = scripted.zip(without_links(test)).map(|(step, why)| (step.fault.kind(), why)).next();
    let (left, mut named) = (plan.kinds(), Set::new());
    removed.retain(|(kind, _)| !left.contains(kind) && named.insert(kind.clone()));
    if let Some((kind, why)) = scripted.iter().chain(&removed).find(|(kind, _)| purpose.contains(kind)) {
        return Err(format!(
            "the fault plan `{name}` needs `{kind}`, which does not apply to this cluster: {why}; choose another plan, \
             such as `nemesis: [kill, pause]`"
        ));
    }
    if without_links(test).is_some() {
        plan.links = LinkShape::default();
    }
    Ok((plan, removed.iter().map(|(kind, why)| super::removal(kind, why)).collect()))
}

pub(crate) fn is_between_nodes(fault: &AnyFault) -> bool {
    fault.built_in().is_some_and(|fault| {
        let of_clients =
            fault.shape.is_some_and(Shape::of_clients) || fault.named_ends().any(|end| &**end == CLIENTS);
        (fault.fault == FaultKind::Partition || fault.link.is_some()) && !of_clients
    })
}

/// Why its nodes have no links between them, if so.
fn without_links(test: &Test) -> Option<String> {
    match test.node_names().len() {
        1 => Some("a single node has no link to another".to_owned()),
        _ => test.profile().is_library.then(|| "embedded programs do not connect to each other".to_owned()),
    }
}

/// Why a fault would find nothing to act on, if so.
fn in_cluster(test: &Test, fault: &AnyFault) -> Option<String> {
    let (nodes, built_in) = (test.node_names(), fault.built_in()?);
    let needs_second = built_in.target == Target::Follower;
    let is_missing =
        |end: &&nemesis::NodeName| &***end != CLIENTS && nodes.iter().all(|node| **node != ***end);
    without_links(test)
        .filter(|_| is_between_nodes(fault))
        .or_else(|| (needs_second && nodes.len() == 1).then(|| "there is only one node".to_owned()))
        .or_else(|| cuts_nothing(test, built_in.shape?))
        .or_else(|| built_in.named_ends().find(is_missing).map(|node| format!("there is no node {node}")))
}

/// Why a shape needs more nodes, if it does. A simulation keeps it, so that its seeds keep their faults.
fn cuts_nothing(test: &Test, shape: Shape) -> Option<String> {
    let mut voters = Vec::from_iter(test.node_names().into_iter().map(nemesis::NodeName::from));
    voters.truncate(voters.len().saturating_sub(test.system.learners() as usize));
    let is_vain = || nemesis::grudge(shape, &voters, None, &mut stream(0, "shape")).is_empty();
    (test.cluster.on != Environment::Sim && !shape.of_clients() && is_vain())
        .then(|| format!("`{shape}` cuts no link between {} nodes", voters.len()))
}

/// Why the environment cannot inject a fault, if that is known before anything is started.
fn in_environment(test: &Test, fault: &AnyFault) -> Option<String> {
    let lacks = |need: &Capability| match need {
        _ if test.kubernetes().is_some() => kubernetes::unsupported(*need, test.is_attached()),
        Capability::Disk | Capability::PowerFailure | Capability::Damage
            if test.cluster.compose.is_some() =>
        {
            Some(DATA_IS_ITS_OWN)
        }
        _ => lacking(test.cluster.on, *need),
    };
    let needs = fault.built_in()?.needs();
    let without_proxies = || DirectLinks::of(test)?.refusal_of_needs(&needs);
    needs.iter().find_map(lacks).map(str::to_owned).or_else(without_proxies)
}

#[cfg(test)]
mod tests {
    use crate::{installed, scenario::plan::RunPlan};

    const SERVER: &str = "system: {name: kv, client: [cat], start: [cat]}";

    /// The kinds in the schedule, and the warnings about those that were removed.
    fn kinds(test: &str) -> Result<(String, Vec<String>), String> {
        let test = installed::parse("test", &format!("{{{test}}}")).map_err(|error| error.to_string())?;
        let plan = RunPlan::new(&test, 1).unwrap();
        let kinds = std::collections::BTreeSet::from_iter(
            plan.schedule.steps.iter().map(|step| nemesis::Planned::kind(&step.fault).to_string()),
        );
        let removed = plan.warnings().into_iter().filter(|warning| warning.contains("was removed"));
        Ok((Vec::from_iter(kinds).join(" "), removed.collect()))
    }

    #[test]
    fn the_default_plan_does_not_partition_what_has_no_links() {
        let library = "system: {name: kv, embedded: [cat], shared-directory: true}, cluster: {nodes: 2}, nemesis: chaos";
        for test in ["cluster: {nodes: 1}", &format!("{SERVER}, cluster: {{nodes: 1}}"), library] {
            let (kinds, warnings) = kinds(test).unwrap();
            assert_eq!((kinds.as_str(), warnings.len()), ("kill pause", 1), "{test}");
            assert!(warnings[0].starts_with("the fault `partition` was removed"), "{warnings:?}");
        }
    }

    #[test]
    fn the_default_plan_has_no_shape_that_needs_more_nodes() {
        for (nodes, has_ring) in [(3, false), (5, true)] {
            let test = installed::parse("test", &format!("cluster: {{nodes: {nodes}}}")).unwrap();
            let plans = (0..5).map(|seed| RunPlan::new(&test, seed).unwrap());
            assert!(plans.clone().all(|plan| plan.warnings().is_empty()));
            assert_eq!(plans.into_iter().any(|plan| plan.describe().contains("majorities-ring")), has_ring);
        }
    }

    #[test]
    fn a_named_plan_is_refused_without_the_fault_that_it_is_for() {
        for plan in ["partition", "[kill, partition]", "flaky", "promise-churn", "slow"] {
            let error = kinds(&format!("{SERVER}, cluster: {{nodes: 1}}, nemesis: {plan}")).unwrap_err();
            assert!(error.contains("does not apply to this cluster"), "{plan}: {error}");
        }
        let one = |plan: &str| kinds(&format!("{SERVER}, cluster: {{nodes: 1}}, nemesis: {plan}")).unwrap().0;
        assert_eq!([one("leader-churn"), one("hand-over"), one("clients")], ["kill", "stop", "partition"]);
        assert_eq!(one("{steps: [{at: 1s, for: 1s, do: {fault: partition, shape: halves}}]}"), "partition");
    }

    #[test]
    fn what_the_environment_lacks_is_left_out_unless_the_plan_is_for_it() {
        let (left, warnings) = kinds("nemesis: everything").unwrap();
        assert!(!left.contains("loss") && warnings[0].contains("TCP proxies"), "{left}: {warnings:?}");
        assert_eq!(kinds("nemesis: lossy").unwrap().0, "loss slow");
        assert_eq!(kinds("nemesis: everything, cluster: {on: sim}").unwrap().1, [""; 0]);
    }
}
