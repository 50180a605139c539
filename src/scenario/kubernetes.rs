//! `on: kubernetes` and its keys.
//!
//! [`On`] and [`ClusterSpec`](super::ClusterSpec) are exhaustive in a release and cannot grow. Such a test
//! has [`On::Ssh`] there, which it resembles most, and the rest in its extensions.

use super::{On, Scenario};
use hosts::kubernetes::Kubectl;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// Where the nodes run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Environment {
    /// Child processes on loopback.
    #[default]
    Process,
    /// Processes in network namespaces (Linux, root).
    Netns,
    /// Containers.
    Docker,
    /// Hosts reached over OpenSSH.
    Ssh,
    /// Pods, new or existing.
    Kubernetes,
    /// Deterministic simulation (the bundled cluster only).
    Sim,
}

impl From<On> for Environment {
    fn from(on: On) -> Self {
        match on {
            On::Process => Environment::Process,
            On::Netns => Environment::Netns,
            On::Docker => Environment::Docker,
            On::Ssh => Environment::Ssh,
            On::Sim => Environment::Sim,
        }
    }
}

impl From<Environment> for On {
    fn from(environment: Environment) -> Self {
        match environment {
            Environment::Process => On::Process,
            Environment::Netns => On::Netns,
            Environment::Docker => On::Docker,
            Environment::Ssh | Environment::Kubernetes => On::Ssh,
            Environment::Sim => On::Sim,
        }
    }
}

impl fmt::Display for Environment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Environment::Kubernetes => f.write_str("kubernetes"),
            other => On::from(*other).fmt(f),
        }
    }
}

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

/// The keys of the section `cluster` that only Kubernetes has.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Keys {
    /// Whether `on` is `kubernetes`.
    pub(super) selected: bool,
    pub(crate) context: Option<String>,
    pub(crate) namespace: Option<String>,
    pub(crate) tribunal_image: Option<String>,
    pub(crate) attach: Option<PerRole>,
    pub(crate) container: Option<PerRole>,
    pub(crate) relay: Option<bool>,
}

impl Keys {
    /// `None` unless both the context and the namespace are named.
    pub(crate) fn kubectl(&self) -> Option<Kubectl> {
        Some(Kubectl::new(self.context.as_ref()?, self.namespace.as_ref()?))
    }
}

impl Scenario {
    pub(crate) fn environment(&self) -> Environment {
        if self.kubernetes().is_some() { Environment::Kubernetes } else { self.cluster.on.into() }
    }

    pub(crate) fn set_environment(&mut self, environment: Environment) {
        self.cluster.on = environment.into();
        self.system.extensions.kubernetes.selected = environment == Environment::Kubernetes;
    }

    /// Its Kubernetes keys, if it runs there.
    pub(crate) fn kubernetes(&self) -> Option<&Keys> {
        Some(&self.system.extensions.kubernetes).filter(|keys| keys.selected && self.cluster.on == On::Ssh)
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
            let keys = &self.system.extensions.kubernetes;
            let given = [
                ("context", keys.context.is_some()),
                ("namespace", keys.namespace.is_some()),
                ("tribunal-image", keys.tribunal_image.is_some()),
                ("attach", keys.attach.is_some()),
                ("container", keys.container.is_some()),
                ("relay", keys.relay.is_some()),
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

    fn attachment_mistake(&self, keys: &Keys) -> Option<String> {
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
    use super::*;

    const NAMED: &str = "on: kubernetes, context: c, namespace: test, tribunal-image: t";

    #[test]
    fn a_stored_test_keeps_its_cluster() {
        let text =
            format!("{{system: etcd, cluster: {{{NAMED}, attach: app=etcd, container: etcd, relay: true}}}}");
        let test = Scenario::parse("test", &text).unwrap();
        assert!(test.is_attached());
        let stored = serde_yaml::to_string(&test).unwrap();
        assert_eq!(Scenario::parse("test", &stored).unwrap().kubernetes(), test.kubernetes());
    }

    #[test]
    fn a_start_command_that_attached_pods_do_not_run_gives_a_warning() {
        let warns = |keys: &str, attach: &str| {
            let system = format!("{{name: kv, client: [cat], {keys}}}");
            let text = format!("{{system: {system}, nemesis: none, cluster: {{{NAMED}, {attach}}}}}");
            let plan =
                crate::scenario::plan::TestPlan::new(&Scenario::parse("test", &text).unwrap(), 1).unwrap();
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
            let error = Scenario::parse("test", &format!("{{system: {system}, cluster: {{{cluster}}}}}"))
                .unwrap_err();
            assert!(error.to_string().contains(why), "{cluster}: {error}");
        }
    }
}
