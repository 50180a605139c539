//! The rule for systems that Tribunal did not create: they are left as they were found.
//!
//! Built-in clients write only under the run's key prefix, and a fault that cannot be undone runs only if
//! the user names it. Whatever chooses keys or faults by itself asks here.

use super::{Test, system::RunContext};
use crate::fault::rollout::ROLLOUT;
use nemesis::{AnyFault, AnyKind, FaultKind, MessageKind, Plan, Surge};

impl Test {
    /// Whether its nodes ran before the test, and go on afterwards.
    pub(crate) fn has_existing_nodes(&self) -> bool {
        self.is_attached() || !self.system.addresses().is_empty()
    }

    /// Whether built-in clients must keep to a [`key_prefix`]. A Compose project is the run's own, but its
    /// storage may be shared, or be a copy of the user's data.
    pub(crate) fn may_hold_user_data(&self) -> bool {
        self.has_existing_nodes() || self.cluster.compose.is_some()
    }

    /// Whether the servers' data is the user's own, so that built-in clients must check for side effects.
    pub(crate) fn shares_servers(&self) -> bool {
        self.has_existing_nodes() || !self.cluster.shared.is_empty()
    }

    /// Whether a fault would change existing nodes for good. Only the user may choose such a fault.
    pub(crate) fn cannot_undo(&self, kind: &AnyKind) -> bool {
        let is_reversible = |name: &str| {
            let known = self.faults(&RunContext::default()).ok()?;
            let Some(fault) = known.get(name) else {
                return Some(MessageKind::named(name).is_some() || name == Surge::NAME);
            };
            Some(fault.part.custom()?.is_reversible())
        };
        self.has_existing_nodes()
            && match kind.built_in() {
                Some(kind) => matches!(kind, FaultKind::Promote | FaultKind::Wipe | FaultKind::RemoveMember),
                None => is_reversible(kind.name()) != Some(true),
            }
    }

    /// Why `explore` leaves out a fault that it has by default, or that the user has `named`.
    pub(crate) fn not_explored(&self, kind: &AnyKind, named: bool) -> Option<&'static str> {
        match self.cannot_undo(kind) {
            true if *kind == FaultKind::Promote => {
                Some("a promoted standby stays a primary, so all later runs would test a split deployment")
            }
            true if !named => Some("it cannot be undone on nodes that exist already; name it in --faults"),
            _ if !named && self.shares_servers() && self.actions().iter().any(|it| it == kind.name()) => {
                Some("it would reach data that is not the run's own; name it in --faults")
            }
            _ => None,
        }
    }

    /// A warning for each fault of a plan that changes existing nodes for good.
    pub(super) fn lasting_changes(&self, plan: &Plan<AnyFault>) -> Vec<String> {
        let lasting = plan.kinds().into_iter().filter(|kind| self.cannot_undo(kind));
        let warning = |kind: AnyKind| match kind.name() == ROLLOUT && self.is_fault_of_pods(ROLLOUT) {
            true => {
                format!("the fault `{kind}` replaces existing pods, so any data in an `emptyDir` is lost")
            }
            false => format!("the nodes exist already, and the fault `{kind}` cannot be undone"),
        };
        lasting.map(warning).collect()
    }
}

/// A new prefix for the keys of one run: `tribunal:ID:`.
pub(crate) fn key_prefix() -> String {
    format!("tribunal:{:016x}:", rand::random::<u64>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    const ATTACHED: &str = "on: kubernetes, context: c, namespace: n, tribunal-image: t, attach: a=b";

    fn test(system: &str, cluster: &str) -> Test {
        installed::parse("test", &format!("{{system: {system}, cluster: {{{cluster}}}, nemesis: none}}"))
            .unwrap()
    }

    #[test]
    fn explore_chooses_no_fault_that_lasts() {
        let faults = "{drain: {do: [a], undo: [b]}, purge: {do: [a]}}";
        let system = format!("{{name: kv, client: [cat], start: [cat], faults: {faults}}}");
        let left_out = |test: &Test, named| {
            let mut kinds = vec!["kill", "drain", "promote", "purge"];
            kinds.extend(["delete-pod", "rollout"].into_iter().filter(|_| test.is_attached()));
            kinds.retain(|kind| test.not_explored(&(*kind).to_owned().into(), named).is_some());
            kinds
        };
        assert_eq!(left_out(&test(&system, ATTACHED), false), ["promote", "purge", "delete-pod", "rollout"]);
        assert_eq!(left_out(&test(&system, ATTACHED), true), ["promote"]);
        assert_eq!(left_out(&test(&system, ""), false), [""; 0]);
        let running = format!("{{name: kv, client: [cat], at: ['127.0.0.1:1'], faults: {faults}}}");
        assert_eq!(left_out(&test(&running, ""), false), ["promote", "purge"]);
    }

    #[test]
    fn no_shipped_plan_can_change_attached_pods_for_good() {
        let attached = test("postgres", ATTACHED);
        for (name, text) in nemesis::all_plans() {
            let plan: Plan<AnyFault> = serde_yaml::from_str(text).unwrap();
            let refused =
                plan.needs().iter().any(|need| hosts::kubernetes::unsupported(*need, true).is_some());
            assert!(refused || attached.lasting_changes(&plan).is_empty(), "{name}");
        }
    }

    #[test]
    fn every_built_in_client_has_a_prefix_where_there_may_be_user_data() {
        for system in ["etcd", "redis", "postgres", "nats", "zookeeper"] {
            let prefix = |cluster| {
                test(system, cluster).system.get::<crate::systems::declared::Declared>().unwrap().key_prefix()
            };
            assert!(prefix(ATTACHED).starts_with("tribunal:") && prefix("").is_empty(), "{system}");
            assert!(
                prefix("on: docker, compose: compose.yaml, services: [db]").starts_with("tribunal:"),
                "{system}"
            );
        }
    }
}
