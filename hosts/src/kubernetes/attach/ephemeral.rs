//! Agents in ephemeral containers.
//!
//! A container that shares a target's processes dies with the target and undoes nothing. The network
//! therefore has an agent of its own, without a target.

use crate::{
    agents::Agent,
    kubernetes::{
        Kubectl,
        manifest::{self, Privileges},
        pod::Pod,
        watch::Watch,
    },
};
use serde_json::json;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

/// What an agent is for.
#[derive(Clone, Copy)]
pub(in crate::kubernetes) enum Purpose<'a> {
    Network,
    /// The processes of this container.
    Processes(&'a str),
    /// Proving the route to a pod that has no other agent.
    Route,
    /// Removing the rules that a killed agent has left.
    Repair,
}

/// Adds the ephemeral containers of one run. Each is named `tribunal-RUN-PURPOSE-NUMBER`, since
/// Kubernetes never removes one from a pod.
pub(in crate::kubernetes) struct Ephemeral {
    pub(super) kubectl: Kubectl,
    image: String,
    pub(super) run: String,
    /// How long a container may take to start.
    start: Duration,
    next: AtomicU32,
}

impl Ephemeral {
    pub(in crate::kubernetes) fn new(kubectl: &Kubectl, image: &str, run: &str, start: Duration) -> Self {
        Ephemeral {
            kubectl: kubectl.clone(),
            image: image.to_owned(),
            run: run.to_owned(),
            start,
            next: AtomicU32::new(1),
        }
    }

    /// Returns the container's name.
    async fn add(&self, pod: &Pod, purpose: Purpose<'_>, dry_run: &str) -> Result<String, String> {
        let (word, target, number) = match purpose {
            Purpose::Network => ("network", None, self.next.fetch_add(1, Relaxed)),
            Purpose::Processes(target) => ("processes", Some(target), self.next.fetch_add(1, Relaxed)),
            Purpose::Route => ("route", None, self.next.fetch_add(1, Relaxed)),
            Purpose::Repair => ("repair", None, rand::random()),
        };
        let name = format!("tribunal-{}-{word}-{number}", self.run);
        let privileges = match purpose {
            Purpose::Route => Privileges::Restricted,
            _ => Privileges::Added { network: target.is_none(), tracing: target.is_some() },
        };
        let mut container = manifest::agent(&self.run, &name, &self.image, privileges);
        container["targetContainerName"] = target.into();
        // The uid cannot be changed, so this fails for another pod of the same name.
        let patch =
            json!({"metadata": {"uid": pod.uid}, "spec": {"ephemeralContainers": [container]}}).to_string();
        let arguments =
            ["patch", "pod", &pod.name, "--subresource=ephemeralcontainers", dry_run, "--patch", &patch];
        self.kubectl.run(&arguments, None).await.map(|_| name)
    }

    /// Asks the API server whether it would admit such a container.
    pub(super) async fn try_out(&self, pod: &Pod, purpose: Purpose<'_>) -> Result<(), String> {
        self.add(pod, purpose, "--dry-run=server").await.map(drop)
    }

    /// Adds a container to a pod that `watch` follows, and connects to its agent.
    pub(in crate::kubernetes) async fn open(
        &self,
        watch: &Watch,
        pod: &Pod,
        purpose: Purpose<'_>,
    ) -> Result<Arc<Agent>, String> {
        let name = self.add(pod, purpose, "--dry-run=none").await?;
        let settled = |pods: &[Pod]| match pods.iter().find(|now| now.uid == pod.uid && !now.is_deleted()) {
            None => Some(Err(format!("the pod {} is gone", pod.name))),
            Some(now) if now.is_running(&name) => Some(Ok(())),
            Some(now) => now.obstacle_of(&name).map(Err),
        };
        let started = watch.started(self.start, settled, |now| now.pull_error_of(&name)).await;
        started.ok_or_else(|| {
            format!(
                "an ephemeral container of the pod {} did not start within {:?} (`bounds.set-up`)",
                pod.name, self.start
            )
        })??;
        self.kubectl.agent(&pod.name, &name).await
    }
}
