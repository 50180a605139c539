//! `on: kubernetes` and its keys.

use super::{ClusterSection, Environment, Test};
use hosts::kubernetes::Kubectl;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One value for all nodes, or one for each role.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged, expecting = "a string, or a map from roles to strings")]
pub(crate) enum PerRole {
    All(String),
    Each(BTreeMap<String, String>),
}

impl PerRole {
    pub(crate) fn of(&self, role: Option<&str>) -> Option<&str> {
        match self {
            PerRole::All(value) => Some(value),
            PerRole::Each(values) => values.get(role?).map(String::as_str),
        }
    }
}

impl ClusterSection {
    /// Drops the keys that only Kubernetes has.
    pub(crate) fn forget_kubernetes(&mut self) {
        (self.context, self.namespace, self.tribunal_image) = (None, None, None);
        (self.attach, self.container, self.relay) = (None, None, None);
    }

    /// `None` unless both the context and the namespace are named.
    pub(crate) fn kubectl(&self) -> Option<Kubectl> {
        Some(Kubectl::new(self.context.as_ref()?, self.namespace.as_ref()?))
    }
}

impl Test {
    /// Its section `cluster`, if it runs on Kubernetes.
    pub(crate) fn kubernetes(&self) -> Option<&ClusterSection> {
        (self.cluster.on == Environment::Kubernetes).then_some(&self.cluster)
    }

    /// Whether its nodes are pods that exist already.
    pub(crate) fn is_attached(&self) -> bool {
        self.kubernetes().is_some_and(|keys| keys.attach.is_some())
    }

    /// Whether something other than the tester has the nodes' commands and data.
    pub(crate) fn is_deployed(&self) -> bool {
        self.cluster.compose.is_some() || self.is_attached()
    }

    /// The image of the agents.
    pub(crate) fn tribunal_image(&self) -> Option<&str> {
        self.kubernetes()?.tribunal_image.as_deref().or(self.cluster.image.as_deref())
    }

    /// What is wrong with its Kubernetes keys.
    pub(super) fn kubernetes_mistake(&self) -> Option<String> {
        let Some(keys) = self.kubernetes() else {
            let keys = &self.cluster;
            let given = [
                ("context", keys.context.is_some()),
                ("namespace", keys.namespace.is_some()),
                ("tribunal-image", keys.tribunal_image.is_some() && keys.compose.is_none()),
                ("attach", keys.attach.is_some()),
                ("container", keys.container.is_some()),
                ("relay", keys.relay.is_some() && keys.compose.is_none()),
            ];
            let (key, _) = given.into_iter().find(|(_, given)| *given)?;
            return Some(format!("`{key}` is for `on: kubernetes`, and this is `on: {}`", self.cluster.on));
        };
        let Some(kubectl) = keys.kubectl() else {
            return Some(
                "`on: kubernetes` needs `context` and `namespace` (--context, --namespace): the current ones are never \
                 used implicitly"
                    .to_owned(),
            );
        };
        let Some(image) = self.tribunal_image().filter(|image| !image.trim().is_empty()) else {
            return Some(
                "`on: kubernetes` needs `tribunal-image` (--image): an image with Tribunal in it".to_owned(),
            );
        };
        if self.profile().embedded && self.cluster.image.as_ref().is_some_and(|other| other != image) {
            return Some(
                "`image` would have no effect: the bundled cluster runs in `tribunal-image`".to_owned(),
            );
        }
        kubectl.mistake().or_else(|| self.attachment_mistake(keys))
    }

    fn attachment_mistake(&self, keys: &ClusterSection) -> Option<String> {
        let Some(attach) = &keys.attach else {
            return keys.container.as_ref().map(|_| "`container` needs `attach`".to_owned());
        };
        let roles = self.roles();
        if self.cluster.image.is_some() || roles.iter().any(|role| role.image.is_some()) {
            return Some(
                "`image` would have no effect on pods that exist; `tribunal-image` (--image) is that of the agents"
                    .to_owned(),
            );
        }
        for (key, value) in [("attach", Some(attach)), ("container", keys.container.as_ref())] {
            if let Some(PerRole::Each(values)) = value
                && let Some(name) = values.keys().find(|name| roles.iter().all(|role| role.name != **name))
            {
                return Some(format!("`{name}` in `{key}` is not a role of this system"));
            }
        }
        let names: Vec<Option<&str>> = match &roles[..] {
            [] => vec![None],
            roles => roles.iter().map(|role| Some(&*role.name)).collect(),
        };
        if names.len() > 1 && matches!(attach, PerRole::All(_)) {
            return Some("`attach` needs a selector for each role (--attach ROLE:SELECTOR)".to_owned());
        }
        let missing =
            names.into_iter().find(|role| attach.of(*role).is_none_or(|it| it.trim().is_empty()))?;
        Some(format!(
            "`attach` has no selector for {}",
            missing.map_or("the nodes".into(), |it| format!("the role {it}"))
        ))
    }
}

#[cfg(test)]
mod tests {
    use crate::installed;

    const NAMED: &str = "on: kubernetes, context: c, namespace: test, tribunal-image: t";

    #[test]
    fn a_stored_test_keeps_its_cluster() {
        let text =
            format!("{{system: etcd, cluster: {{{NAMED}, attach: app=etcd, container: etcd, relay: true}}}}");
        let test = installed::parse("test", &text).unwrap();
        assert!(test.is_attached());
        let stored = serde_yaml::to_string(&test).unwrap();
        assert_eq!(installed::parse("test", &stored).unwrap().kubernetes(), test.kubernetes());
    }

    #[test]
    fn the_image_of_a_last_rollout_stays_until_the_load_ends() {
        let parse = |cluster: &str, steps: &str| {
            let text = format!(
                "{{system: etcd, cluster: {{{cluster}}}, load: {{time-limit: 30s}}, nemesis: {{steps: [{steps}]}}}}"
            );
            installed::parse("test", &text).map_err(|error| error.to_string())
        };
        let (attached, rollout) =
            (format!("{NAMED}, attach: a=b"), "{at: 5s, do: {fault: rollout, image: 'a/b:2'}}");
        for (steps, milliseconds) in [
            (rollout.to_owned(), 24_999),
            (rollout.replace("at:", "for: 3s, at:"), 3_000),
            (format!("{rollout}, {{at: 20s, for: 1s, do: {{fault: pause}}}}"), 0),
            ("{at: 5s, do: {fault: rollout}}".to_owned(), 0),
        ] {
            let stored = serde_yaml::to_string(&parse(&attached, &steps).unwrap()).unwrap();
            let plan = installed::parse("test", &stored).unwrap().plan().unwrap();
            assert_eq!(plan.steps[0].lasts.0.as_millis(), milliseconds, "{steps}");
        }
        for (cluster, steps, why) in [
            ("", rollout.to_owned(), "`attach`"),
            (&attached, rollout.replace("a/b:2", "a b"), "not the name of an image"),
            (&attached, rollout.replace("rollout", "restart"), "belongs to `rollout`"),
        ] {
            let error = parse(cluster, &steps).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_start_command_that_attached_pods_do_not_run_gives_a_warning() {
        let warns = |keys: &str, attach: &str| {
            let system = format!("{{name: kv, client: [cat], {keys}}}");
            let text = format!("{{system: {system}, nemesis: none, cluster: {{{NAMED}, {attach}}}}}");
            let plan =
                crate::scenario::plan::RunPlan::new(&installed::parse("test", &text).unwrap(), 1).unwrap();
            plan.warnings().iter().any(|warning| warning.contains("are not applied"))
        };
        assert!(warns("start: [cat]", "attach: a=b") && warns("user: nobody", "attach: a=b"));
        assert!(!warns("", "attach: a=b") && !warns("start: [cat]", ""));
    }

    #[test]
    fn what_is_missing_or_without_effect_is_refused() {
        for (system, cluster, why) in [
            ("etcd", "on: kubernetes, namespace: test, tribunal-image: t", "never used implicitly"),
            ("etcd", "on: kubernetes, context: c, tribunal-image: t", "never used implicitly"),
            ("etcd", "on: kubernetes, context: '', namespace: test, tribunal-image: t", "is empty"),
            ("etcd", "on: kubernetes, context: c, namespace: test", "needs `tribunal-image`"),
            ("etcd", "on: docker, image: i, context: c", "`context` is for `on: kubernetes`"),
            ("etcd", &format!("{NAMED}, hosts: [a]"), "this is `on: kubernetes`"),
            ("etcd", &format!("{NAMED}, container: c"), "needs `attach`"),
            ("etcd", &format!("{NAMED}, attach: ' '"), "no selector"),
            ("etcd", &format!("{NAMED}, attach: {{db: a=b}}"), "not a role"),
            ("etcd", &format!("{NAMED}, attach: a=b, image: i"), "no effect"),
            ("paxos-kv", &format!("{NAMED}, image: i"), "no effect"),
        ] {
            let error = installed::parse("test", &format!("{{system: {system}, cluster: {{{cluster}}}}}"))
                .unwrap_err();
            assert!(error.to_string().contains(why), "{cluster}: {error}");
        }
    }
}
