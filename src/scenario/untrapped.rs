//! Which links between processes can be faulted on a machine that cannot trap connections.
//!
//! There, a node passes a proxy only if it dials the address that it was given. That is assumed between roles. The
//! nodes of one role often learn each other's real addresses, so for them the test has to opt in.

use crate::scenario::{Environment, Test};
use nemesis::{AnyFault, Capability, Fault, FaultKind, NodeName, Plan, Planned, Target, Trigger, grudge};
use sorted::Set;

/// Why the connections of a test's nodes cannot be trapped, if they are local processes.
pub(crate) fn reason(test: &Test) -> Option<String> {
    (test.cluster.on == Environment::Process && test.has_own_nodes()).then(hosts::trap::possible)?.err()
}

/// The links of a test that have no proxy.
#[derive(Clone, Debug)]
pub(crate) struct DirectLinks {
    why: String,
    /// The roles whose nodes can reach each other directly. Empty if all nodes can.
    roles: Vec<(String, Vec<NodeName>)>,
}

impl DirectLinks {
    /// `None` if every link has a proxy.
    pub(crate) fn of(test: &Test) -> Option<DirectLinks> {
        DirectLinks::new(test, reason(test)?)
    }

    fn new(test: &Test, why: String) -> Option<DirectLinks> {
        let (roles, workers) = (test.roles(), test.system.definition().workers());
        if test.cluster.proxy_peers || test.system.inspect().heeds_peers() {
            return None;
        } else if roles.len() < 2 {
            return Some(DirectLinks { why, roles: vec![] });
        }
        let mut roles = Vec::from_iter(roles.iter().map(|role| (role.name.clone(), role.node_names())));
        roles.retain(|(_, nodes)| nodes.len() > 1 && !workers.contains(&nodes[0]));
        (!roles.is_empty()).then_some(DirectLinks { why, roles })
    }

    /// Which links they are, if others have proxies.
    pub(crate) fn within_roles(&self) -> Option<String> {
        let names = Vec::from_iter(self.roles.iter().map(|(name, _)| name.as_str())).join(" and of ");
        (!names.is_empty()).then(|| format!("the links between the nodes of {names}"))
    }

    /// Why they cannot be faulted, and what to do.
    pub(crate) fn explanation(&self) -> String {
        format!(
            "{}. The nodes of one role may learn each other's real addresses, and bypass a proxy; if they dial only \
             those in `peers`, set `cluster: {{proxy-peers: true}}`",
            self.why
        )
    }

    /// Why no plan with these needs can be carried out, if so.
    pub(crate) fn refusal_of_needs(&self, needs: &Set<Capability>) -> Option<String> {
        use Capability::{Cut, Delay, Rate, Reset};
        let uses_links = needs.iter().any(|need| matches!(need, Cut | Delay | Rate | Reset));
        (uses_links && self.roles.is_empty())
            .then(|| format!("the links between the nodes cannot be faulted here: {}", self.explanation()))
    }

    /// Why a plan cannot be carried out, if so.
    pub(crate) fn refusal(&self, plan: &Plan<AnyFault>) -> Option<String> {
        let of_role = |(role, nodes): &(String, Vec<NodeName>)| {
            let fault = plan.faults().find(|fault| is_within(fault, role, nodes)).map(Planned::describe);
            let what = fault.or_else(|| (!plan.links.needs().is_empty()).then(|| "links".to_owned()))?;
            Some(format!("`{what}` needs the links between the nodes of {role}, but {}", self.explanation()))
        };
        self.refusal_of_needs(&plan.needs()).or_else(|| self.roles.iter().find_map(of_role))
    }
}

/// Whether a fault may affect a link between two nodes of a role, or waits for a message on one.
fn is_within(fault: &AnyFault, role: &str, nodes: &[NodeName]) -> bool {
    let is_member = |name: &str| name == role || nodes.iter().any(|node| &**node == name);
    let may_include = |target: &Target| match target {
        Target::Named(names) => names.iter().any(|name| is_member(name)),
        _ => true,
    };
    let affects = |fault: &Fault| match (fault.fault, fault.shape) {
        (FaultKind::Partition, Some(shape)) => !shape.of_clients() && may_include(&fault.target),
        (FaultKind::Partition, None) => grudge::explicit(&fault.cut, &fault.groups)
            .iter()
            .any(|link| is_member(&link.from) && is_member(&link.to)),
        _ => {
            fault.link.is_some() && may_include(&fault.target) && fault.peers.as_ref().is_none_or(may_include)
        }
    };
    let awaits = matches!(fault.trigger(), Some(Trigger::Message(pattern))
        if [&pattern.from, &pattern.to].iter().all(|end| end.as_deref().is_some_and(is_member)));
    awaits || fault.built_in().is_some_and(affects)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{installed, scenario::plan::RunPlan};

    fn is_refused(cluster: &str, nodes: &str, fault: &str) -> bool {
        let text = format!(
            "{{cluster: {{{cluster}}}, system: {{name: s, client: [cat], {nodes}}}, \
             nemesis: {{steps: [{{at: 1s, for: 1s, do: {{fault: {fault}}}}}]}}}}"
        );
        let test = installed::file("test", &text).unwrap().with_defaults();
        let plan = RunPlan::new(&test, 1).unwrap();
        DirectLinks::new(&test, String::new()).and_then(|links| links.refusal(&plan.faults)).is_some()
    }

    #[test]
    fn only_faults_between_the_listening_nodes_of_one_role_are_refused() {
        let roles = "roles: {db: {nodes: 2, start: [cat]}, api: {clients: true, start: [cat]}, \
                     worker: {nodes: 2, ports: [], start: [cat]}}";
        for (fault, expected) in [
            ("partition, groups: [[api, worker1], [db, worker2]]", false),
            ("partition, groups: [[api, db1], [db2]]", true),
            ("partition, shape: isolate-one", true),
            ("partition, shape: isolate-one, target: api", false),
            ("partition, shape: clients, target: api", false),
            ("slow, target: db1, link: {delay: 1ms}", true),
            ("slow, target: db1, peers: api, link: {delay: 1ms}", false),
            ("drop-reply, when: {request: SET, to: db}", false),
            ("drop-reply, when: {request: SET, from: db1, to: db}", true),
            ("kill, target: db1", false),
        ] {
            assert_eq!(is_refused("", roles, fault), expected, "{fault}");
            assert!(!is_refused("proxy-peers: true", roles, fault), "{fault}");
        }
        assert!(is_refused("", "start: [cat]", "drop-reply, when: message-point"));
        assert!(!is_refused("", "start: [cat]", "kill"));
    }
}
