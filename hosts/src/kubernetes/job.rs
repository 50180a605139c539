//! The Jobs that hold all pods that Tribunal creates.

use super::{Kubectl, pod::text, watch::Watch};
use crate::owner::Owner;
use serde_json::{Value, json};
use std::time::Duration;

/// The label that all of Tribunal's Jobs have, and its value.
pub(super) const MANAGED_BY: (&str, &str) = ("app.kubernetes.io/managed-by", "tribunal");
/// The label with the name of the run.
pub(super) const RUN: &str = "tribunal/run";
/// The annotation with the tester's process.
pub(super) const OWNER: &str = "tribunal/owner";

/// The metadata of the Job `tribunal-RUN-NAME`, by which `tribunal clean` finds it.
pub fn metadata(run: &str, name: &str) -> Value {
    json!({
        "name": format!("tribunal-{run}-{name}"),
        "labels": {MANAGED_BY.0: MANAGED_BY.1, RUN: run},
        "annotations": {OWNER: Owner::this().to_string()},
    })
}

/// A Job that this process has created.
#[derive(Clone, Debug)]
pub struct Job {
    kubectl: Kubectl,
    name: String,
    uid: String,
}

impl Job {
    /// Asks the API server whether it would admit a Job and its pods. Creates nothing.
    ///
    /// # Errors
    /// If it would not.
    pub async fn try_out(kubectl: &Kubectl, manifest: &Value) -> Result<(), String> {
        let arguments = ["create", "--filename=-", "--validate=false", "--dry-run=server", "--output=name"];
        let (_, warnings) = kubectl.run_with_warnings(&arguments, Some(&manifest.to_string())).await?;
        // Pod Security admits any Job. It warns, and later refuses the pods if it enforces that level.
        let Some((_, violation)) = warnings.lines().find_map(|line| line.split_once("would violate ")) else {
            return Ok(());
        };
        let namespace = kubectl.json(&["get", "namespace", kubectl.namespace(), "--output=json"]).await;
        let Ok(namespace) = namespace else {
            return Err(format!(
                "the pods would violate {violation}; if the namespace only warns of that, allow `get` on `namespaces`"
            ));
        };
        let label =
            |mode: &str| text(&namespace["metadata"]["labels"][format!("pod-security.kubernetes.io/{mode}")]);
        match is_enforced(label("enforce"), label("warn"), violation) {
            true => Err(format!("the pods would violate {violation}")),
            false => Ok(()),
        }
    }

    /// Creates one.
    ///
    /// # Errors
    /// If the API server refuses it.
    pub async fn create(kubectl: &Kubectl, manifest: &Value) -> Result<Job, String> {
        let arguments = ["create", "--filename=-", "--validate=false", "--output=jsonpath={.metadata.uid}"];
        let uid = kubectl.run(&arguments, Some(&manifest.to_string())).await?.trim().to_owned();
        Ok(Job { kubectl: kubectl.clone(), name: text(&manifest["metadata"]["name"]).to_owned(), uid })
    }

    /// Its name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The label selector of its pods.
    pub fn selector(&self) -> String {
        format!("batch.kubernetes.io/controller-uid={}", self.uid)
    }

    /// Deletes it, and gives its pods some seconds to go.
    ///
    /// # Errors
    /// If the API server refuses.
    pub async fn delete(&self) -> Result<(), String> {
        delete(&self.kubectl, &self.name).await?;
        if let Ok(watch) = Watch::start(&self.kubectl, &self.selector()).await {
            watch.until(Duration::from_secs(15), |pods| pods.is_empty().then_some(())).await;
        }
        Ok(())
    }
}

pub(super) async fn delete(kubectl: &Kubectl, job: &str) -> Result<(), String> {
    kubectl.run(&["delete", "job", job, "--ignore-not-found", "--wait=false"], None).await.map(drop)
}

/// Whether a namespace with these Pod Security labels refuses what it has warned of.
fn is_enforced(enforce: &str, warn: &str, violation: &str) -> bool {
    match enforce {
        "restricted" => true,
        "baseline" => {
            violation.contains("\"baseline")
                || violation.contains("NET_ADMIN")
                || violation.contains("SYS_PTRACE")
        }
        "privileged" => false,
        // The cluster's default applies, unless the warning is the namespace's own.
        _ => warn.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_is_a_refusal_only_at_the_enforced_level() {
        let root = r#"PodSecurity "restricted:latest": runAsNonRoot != true"#;
        let admin =
            r#"PodSecurity "restricted:latest": unrestricted capabilities (must not include "NET_ADMIN")"#;
        assert!(is_enforced("restricted", "", root) && is_enforced("baseline", "restricted", admin));
        assert!(!is_enforced("baseline", "restricted", root));
        assert!(!is_enforced("privileged", "restricted", admin) && !is_enforced("", "restricted", admin));
    }
}
