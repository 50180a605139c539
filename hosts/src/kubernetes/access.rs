//! The rights that Tribunal needs in a namespace, and what Pod Security admits there.

use super::{
    Kubectl,
    job::Job,
    manifest::{self, Privileges},
};
use crate::owner::fresh_run;
use serde_json::json;
use std::time::Duration;

/// A way to use Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Use {
    /// Nodes in pods of Tribunal's own.
    Nodes,
    /// Runs that are spread over pods.
    Campaigns,
    /// Faults in existing pods.
    Attaching,
    /// The fault `delete-pod`.
    DeletingPods,
    /// The fault `rollout`.
    RollingOut,
}

impl Use {
    /// The first four of [`Use::all`].
    pub const ALL: [(Use, &'static str); 4] = [
        (Use::Nodes, "nodes as pods"),
        (Use::Campaigns, "campaigns over pods"),
        (Use::Attaching, "attaching to pods"),
        (Use::DeletingPods, "deleting pods"),
    ];

    /// All, with their descriptions.
    pub fn all() -> impl Iterator<Item = (Use, &'static str)> {
        Use::ALL.into_iter().chain([(Use::RollingOut, "rollouts")])
    }
}

/// API group, resource, verbs, and the uses that need them.
type Rule = (&'static str, &'static str, &'static [&'static str], &'static [Use]);

const RULES: [Rule; 12] = [
    ("", "pods", &["get", "list", "watch"], &[Use::Nodes, Use::Campaigns, Use::Attaching]),
    ("", "pods/log", &["get"], &[Use::Attaching]),
    ("", "pods/attach", &["get", "create"], &[Use::Nodes, Use::Attaching]),
    ("", "pods/exec", &["get", "create"], &[Use::Nodes, Use::Campaigns]),
    ("batch", "jobs", &["create", "get", "list", "delete"], &[Use::Nodes, Use::Campaigns]),
    ("", "pods/ephemeralcontainers", &["get", "patch"], &[Use::Attaching]),
    ("", "pods", &["delete"], &[Use::DeletingPods]),
    ("apps", "deployments", &["get", "list", "patch"], &[Use::RollingOut]),
    ("apps", "statefulsets", &["get", "list", "watch", "patch"], &[Use::RollingOut]),
    ("apps", "replicasets", &["get", "list", "patch", "delete"], &[Use::RollingOut]),
    ("apps", "controllerrevisions", &["get", "list", "patch", "delete"], &[Use::RollingOut]),
    // Optional: tells a Pod Security level that is enforced from one that only warns.
    ("", "namespaces", &["get"], &[]),
];

/// The Role that allows everything, as YAML.
pub fn role(namespace: Option<&str>) -> String {
    let namespace = namespace.map(|name| format!(", namespace: \"{name}\"")).unwrap_or_default();
    let rule = |(group, resource, verbs, _): &Rule| {
        format!("  - {{apiGroups: [\"{group}\"], resources: [{resource}], verbs: [{}]}}\n", verbs.join(", "))
    };
    let rules: String = RULES.iter().map(rule).collect();
    format!(
        "apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {{name: tribunal{namespace}}}\nrules:\n{rules}"
    )
}

/// The rights for these uses that the context does not have, such as `create jobs`.
///
/// # Errors
/// If the API server cannot be asked.
pub async fn lacking(kubectl: &Kubectl, uses: &[Use]) -> Result<Vec<String>, String> {
    lacking_of(kubectl, |rule| rule.3.iter().any(|it| uses.contains(it))).await
}

/// [`lacking`] for one resource, such as `replicasets.apps`.
pub(super) async fn lacking_on(kubectl: &Kubectl, resource: &str) -> Result<Vec<String>, String> {
    lacking_of(kubectl, |rule| resource.split_once('.') == Some((rule.1, rule.0))).await
}

async fn lacking_of(kubectl: &Kubectl, is_needed: impl Fn(&Rule) -> bool) -> Result<Vec<String>, String> {
    let needed = RULES.iter().filter(|rule| is_needed(rule));
    let rights: Vec<_> = needed.flat_map(|rule| rule.2.iter().map(|verb| (rule.0, rule.1, *verb))).collect();
    let review = |&(group, resource, verb): &(&str, &str, &str)| {
        let (resource, subresource) = resource.split_once('/').unwrap_or((resource, ""));
        json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": {
            "resourceAttributes": {
                "namespace": kubectl.namespace(), "group": group, "resource": resource,
                "subresource": subresource, "verb": verb,
            },
        }})
    };
    let list =
        json!({"apiVersion": "v1", "kind": "List", "items": Vec::from_iter(rights.iter().map(review))});
    let arguments = ["create", "--filename=-", "--validate=false", "--output=jsonpath={.status.allowed} "];
    let answers = kubectl.run(&arguments, Some(&list.to_string())).await?;
    let answers: Vec<&str> = answers.split_whitespace().collect();
    if answers.len() != rights.len() {
        return Err(format!("the API server answered {} of {} access reviews", answers.len(), rights.len()));
    }
    let denied = rights.iter().zip(answers).filter(|(_, allowed)| *allowed != "true");
    Ok(denied.map(|((_, resource, verb), _)| format!("{verb} {resource}")).collect())
}

/// Whether the namespace admits pods with the privileges of each group of faults. Creates nothing.
pub async fn admission(kubectl: &Kubectl) -> Vec<(&'static str, Result<(), String>)> {
    let kinds = [
        ("kills and pauses in own pods, campaigns", Privileges::Restricted),
        ("partitions, traffic shaping (NET_ADMIN)", Privileges::Added { network: true, tracing: false }),
        (
            "clocks, signals to attached pods (SYS_PTRACE)",
            Privileges::Added { network: false, tracing: true },
        ),
    ];
    let mut all = Vec::new();
    for (what, privileges) in kinds {
        let run = fresh_run();
        let pod = manifest::pod(&run, "tribunal", "tribunal", privileges);
        let job = manifest::job(&run, "check", 1, Duration::from_secs(60), pod);
        all.push((what, Job::try_out(kubectl, &job).await));
    }
    all
}
