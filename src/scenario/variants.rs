//! The changes that `shrink` and `explore` make to a test.

use super::{Environment, Test, unused};
use workloads::Mix;

impl Test {
    /// The test with this many nodes in each role, or in all. `None` if its nodes are given by
    /// address, host or service.
    pub(crate) fn with_nodes(&self, sizes: &[usize]) -> Option<Test> {
        let (mut test, has_roles) = (self.clone(), !self.roles().is_empty());
        let listed = self.cluster.compose.is_some() && !has_roles
            || !self.cluster.hosts.is_empty()
            || self.is_attached();
        if listed || !self.system.addresses().is_empty() || self.system.learners() > 0 {
            return None;
        }
        if has_roles {
            test.system.replace(self.system.definition().with_role_sizes(sizes)?);
        }
        test.cluster.nodes = sizes.iter().sum::<usize>() as u32;
        Some(test)
    }

    /// The test with only these forms of its system's operations, if that has forms.
    pub(crate) fn with_forms(&self, forms: &[&str]) -> Option<Test> {
        let mut test = self.clone();
        test.system.replace(self.system.definition().with_forms(forms)?);
        Some(test)
    }

    /// The test without one kind of operation, if others are left. `None` with a checker program, which
    /// may check nothing but that operation, and for the last declared operation with a checked result.
    pub(crate) fn without_operation(&self, name: &str) -> Option<Test> {
        if self.check_command().is_some() {
            return None;
        }
        let before = self.operations();
        let is_without = |test: &Test| {
            test.is_runnable() && test.operations().iter().eq(before.iter().filter(|other| **other != name))
        };
        let mut test = self.clone();
        if let Some(declared) = &mut test.workload.operations {
            declared.get_mut(name)?.weight = 0;
            test.compile_operations();
            let checks = |test: &Test| {
                let mut rules = test.own_operations().into_iter().flat_map(|declared| declared.rules());
                rules.any(|rule| rule.has_weight() && rule.has_checked_result())
            };
            if checks(self) && !checks(&test) {
                return None;
            }
        } else {
            let mix = &mut test.workload.mix;
            *match name {
                "read" => &mut mix.read,
                "cas" => &mut mix.cas,
                "delete" => &mut mix.delete,
                _ => &mut mix.write,
            } = 0;
        }
        Some(test).filter(is_without)
    }

    /// Gives its operations these weights, without adding one that it does not have.
    pub(crate) fn remix(&mut self, weights: Mix) {
        let (has_cas, mix) = (self.operations().contains(&"cas"), &mut self.workload.mix);
        let kept = |old: u32, new: u32| if old == 0 { 0 } else { new };
        (mix.read, mix.write) = (kept(mix.read, weights.read), kept(mix.write, weights.write));
        mix.cas = if has_cas { weights.cas } else { mix.cas };
    }

    /// Why two of its runs at the same time would disturb each other, if they would.
    pub(crate) fn shares_nodes(&self) -> Option<&'static str> {
        if self.is_attached() {
            Some("all runs use the same pods")
        } else if self.cluster.base_port.is_some() && self.kubernetes().is_none() {
            Some("`base-port` gives all runs the same ports")
        } else if !self.cluster.hosts.is_empty() || !self.system.addresses().is_empty() {
            Some("all runs use the same servers")
        } else if self.may_share_small_keys() {
            Some(
                "with `allow-side-effects` all runs use the same keys; if each has data of its own, add `shares-nothing: true` to `system`",
            )
        } else if super::compose::review(self).is_ok_and(|review| review.is_exclusive) {
            Some(
                "all runs use the same host ports, names, addresses or storage of the Compose project; see --dry-run",
            )
        } else {
            None
        }
    }

    /// Whether its runs certainly have no port and no path in common. Any code of the user's may fix one.
    pub(crate) fn shares_nothing(&self) -> bool {
        matches!(self.cluster.on, Environment::Process | Environment::Netns)
            && self.system.definition().shares_nothing()
            && self.shares_nodes().is_none()
            && self.check_command().is_none()
            && self.extra_checkers().is_empty()
            && self.registry().faults.own().next().is_none()
    }

    /// Whether several of its clusters may run at once although `--jobs` does not ask for that.
    pub(crate) fn allows_several_clusters(&self) -> bool {
        let is_local = matches!(self.cluster.on, Environment::Process | Environment::Netns);
        self.shares_nothing()
            || is_local && self.system.definition().claims_to_share_nothing() && self.shares_nodes().is_none()
    }

    /// Whether it is valid, and none of its keys is without effect.
    pub(crate) fn is_runnable(&self) -> bool {
        let of_load = |key: &str| key.starts_with("workload.") || key.starts_with("load.");
        self.mistake().or_else(|| self.bundled_mistake()).or_else(|| unused::key(self, &of_load)).is_none()
    }
}

#[cfg(test)]
mod tests {
    use crate::installed;

    #[test]
    fn the_last_checked_operation_stays() {
        let seats = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/seats/seats.yaml");
        let mut test = installed::load(seats).unwrap();
        while let Some(fewer) = test.operations().into_iter().find_map(|op| test.without_operation(op)) {
            test = fewer;
            let declared = test.own_operations().unwrap();
            assert!(test.operations().iter().any(|op| declared.rule(op).unwrap().is_checked()));
        }
    }

    #[test]
    fn only_unchanged_built_in_systems_certainly_share_nothing() {
        for (test, expected) in [
            ("{}", true),
            ("system: {name: redis, settings: {wait: 1}}", true),
            ("{system: etcd, cluster: {base-port: 21000}}", false),
            ("system: {name: redis, start: [redis-server, --pidfile, /tmp/one]}", false),
            ("{system: {name: mysql, settings: {flags: --pid-file=/tmp/one}}, cluster: {nodes: 1}}", false),
            ("system: {name: mine, start: [cat], client: [cat]}", false),
        ] {
            assert_eq!(installed::parse("t", test).unwrap().shares_nothing(), expected, "{test}");
        }
    }

    #[test]
    fn no_operation_is_hidden_from_a_checker_program() {
        let without_reads = |more: &str| {
            installed::parse("t", &format!("workload: {{name: register{more}}}"))
                .unwrap()
                .without_operation("read")
        };
        assert!(without_reads("").is_some() && without_reads(", check: [cat]").is_none());
    }
}
