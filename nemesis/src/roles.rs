//! Clusters whose nodes have roles: names that stand for several nodes, and when service is expected.

use crate::{AnyFault, Link, NodeName, Plan, Planned, Target, grudge::majority_connected};
use sorted::Set;

/// The nodes of one role.
#[derive(Clone, Debug)]
pub(crate) struct Group {
    pub(crate) nodes: Vec<NodeName>,
    /// Whether a majority of them is enough to serve.
    pub(crate) quorum: bool,
}

/// Whether a cluster of these roles must still serve. A role without a quorum is not assumed to
/// tolerate any fault. A node of a quorum counts as lost once it is cut off from anything outside its role.
pub(crate) fn must_serve(roles: &[Group], cut: &Set<Link>, down: &Set<NodeName>) -> bool {
    let in_quorum = |node: &NodeName| roles.iter().any(|role| role.quorum && role.nodes.contains(node));
    let cut_from = |node: &NodeName, counts: &dyn Fn(&NodeName) -> bool| {
        cut.iter()
            .any(|link| link.from == *node && counts(&link.to) || link.to == *node && counts(&link.from))
    };
    roles.iter().all(|role| {
        let counts =
            |other: &NodeName| if role.quorum { !role.nodes.contains(other) } else { !in_quorum(other) };
        let lost = role.nodes.iter().filter(|node| down.contains(*node) || cut_from(node, &counts));
        let lost: Set<NodeName> = lost.cloned().collect();
        if role.quorum { majority_connected(&role.nodes, cut, &lost) } else { lost.is_empty() }
    })
}

impl Plan<AnyFault> {
    /// Every name in its targets, links and groups.
    pub fn names(&self) -> Set<NodeName> {
        let mut names = Set::new();
        for fault in self.faults() {
            let built_in = fault.built_in();
            for target in
                [Some(fault.target()), built_in.and_then(|f| f.peers.as_ref())].into_iter().flatten()
            {
                if let Target::Named(named) = target {
                    names.extend(named.iter().cloned());
                }
            }
            names.extend(built_in.into_iter().flat_map(|f| f.named_ends()).cloned());
        }
        names
    }

    /// Replaces each name by the nodes that it stands for.
    pub fn expand_names(&mut self, nodes_of: &dyn Fn(&NodeName) -> Vec<NodeName>) {
        let list = |names: &mut Vec<NodeName>| *names = names.iter().flat_map(nodes_of).collect();
        let target = |target: &mut Target| {
            if let Target::Named(names) = target {
                list(names);
            }
        };
        let links = |link: &Link| {
            let (from, to) = (nodes_of(&link.from), nodes_of(&link.to));
            let all = from.iter().flat_map(|from| to.iter().map(move |to| Link::new(from, to)));
            // `app>app` means the links within that role; `n1>n1` is left to validation.
            all.filter(|link| link.from != link.to || from.len() * to.len() == 1).collect::<Vec<_>>()
        };
        let in_lanes = self.lanes.iter_mut().flat_map(|lane| &mut lane.faults);
        for fault in in_lanes.chain(self.steps.iter_mut().map(|step| &mut step.fault)) {
            let fault =
                if let AnyFault::Triggered(triggered) = fault { &mut *triggered.fault } else { fault };
            let fault = match fault {
                AnyFault::BuiltIn(fault) => fault,
                AnyFault::Restart(restart) => &mut restart.fault,
                AnyFault::Damage(damage) => &mut damage.fault,
                AnyFault::Custom(custom) => {
                    target(&mut custom.target);
                    continue;
                }
                AnyFault::Call(fault) => {
                    target(&mut fault.target);
                    continue;
                }
                AnyFault::Triggered(_) | AnyFault::Message(_) | AnyFault::Surge(_) => continue,
            };
            target(&mut fault.target);
            fault.peers.iter_mut().for_each(target);
            fault.groups.iter_mut().for_each(list);
            fault.cut = fault.cut.iter().flat_map(links).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<NodeName> {
        text.split_whitespace().map(NodeName::from).collect()
    }

    #[test]
    fn only_a_quorum_is_assumed_to_tolerate_faults() {
        for (quorum, down, cut, expected) in [
            (false, "", "", true),
            (false, "db1", "", false),
            (false, "app1", "", false),
            (false, "", "app1>db1", false),
            (false, "", "clients>app1", false),
            (true, "db1", "", true),
            (true, "db1 db2", "", false),
            (true, "app1", "", false),
            (true, "", "db1>db2 db1>db3 db1>app1 db1>app2", true),
            (true, "", "app1>db1 app1>db2", false),
            (true, "db3", "db1>db2", false),
        ] {
            let roles = [
                Group { nodes: names("app1 app2"), quorum: false },
                Group { nodes: names("db1 db2 db3"), quorum },
            ];
            let links = cut.split_whitespace().map(|link| link.parse().unwrap()).collect();
            let serves = must_serve(&roles, &links, &names(down).into_iter().collect());
            assert_eq!(serves, expected, "quorum {quorum}, down [{down}], cut [{cut}]");
        }
    }

    #[test]
    fn a_role_stands_for_its_nodes_everywhere() {
        let plan = |faults: &str| -> Plan<AnyFault> {
            serde_yaml::from_str(&format!("lanes: [{{every: 1s, for: 1s, faults: [{faults}]}}]")).unwrap()
        };
        let mut written = plan(
            "{fault: mine, target: app}, {fault: slow, target: db, peers: app}, \
             {fault: partition, groups: [[app], [db]], cut: [app>app, clients>app]}",
        );
        assert_eq!(written.names(), names("app clients db").into_iter().collect());
        written.expand_names(&|name| if &**name == "app" { names("app1 app2") } else { vec![name.clone()] });
        let expected = plan(
            "{fault: mine, target: 'app1,app2'}, {fault: slow, target: db, peers: 'app1,app2'}, {fault: partition, \
             groups: [[app1, app2], [db]], cut: [app1>app2, app2>app1, clients>app1, clients>app2]}",
        );
        assert_eq!(written, expected);
    }
}
