//! The Jobs and agents of a run, from their creation to their removal.

use super::{
    Deployment, Kubectl,
    job::{self, Job},
    pod::{Pod, items, text},
    watch::Watch,
};
use crate::{Part, agents::Agent, assembly::Assembly, owner::Record};
use async_trait::async_trait;
use futures_util::future::join_all;
use serde_json::Value;
use std::{net::Ipv4Addr, sync::Arc, time::Duration};

/// How long a Job may take to create its pods.
const CREATION: Duration = Duration::from_secs(30);
/// How long they may take to be scheduled, to pull their images and to start, unless the test sets a bound.
pub(super) const START: Duration = Duration::from_secs(300);

pub(super) struct Created {
    jobs: Vec<Job>,
    /// The name of a Job whose creation was requested and not confirmed.
    requested: Option<(Kubectl, String)>,
    agents: Vec<Arc<Agent>>,
    _record: Option<Record>,
}

impl Created {
    pub(super) fn new(record: Option<Record>) -> Self {
        Created { jobs: vec![], requested: None, agents: vec![], _record: record }
    }

    /// Creates Jobs and waits for their pods. Returns each pod's name and address, by Job and index.
    pub(super) async fn start(
        &mut self,
        Deployment { kubectl, start, .. }: &Deployment,
        manifests: &[Value],
    ) -> Result<Vec<(String, Ipv4Addr)>, String> {
        let first = self.jobs.len();
        for manifest in manifests {
            self.requested = Some((kubectl.clone(), text(&manifest["metadata"]["name"]).to_owned()));
            self.jobs.push(Job::create(kubectl, manifest).await?);
            self.requested = None;
        }
        let waits = self.jobs[first..]
            .iter()
            .zip(manifests)
            .map(|(job, manifest)| running(kubectl, job, manifest, *start));
        Ok(futures_util::future::try_join_all(waits).await?.concat())
    }

    /// Connects to the agents of these pods and containers.
    pub(super) async fn agents(
        &mut self,
        kubectl: &Kubectl,
        containers: &[(&str, &str)],
    ) -> Result<Vec<Arc<Agent>>, String> {
        let opened = join_all(containers.iter().map(|(pod, container)| kubectl.agent(pod, container))).await;
        self.agents.extend(opened.iter().flatten().cloned());
        opened.into_iter().collect()
    }

    /// Hands everything to a cluster, or removes it if there is none.
    pub(super) async fn finish(self, built: Result<Assembly, String>) -> Result<Assembly, String> {
        if built.is_err() {
            for trouble in self.tear_down().await {
                errln!("warning: {trouble}");
            }
        }
        Ok(built?.on_ground(Box::new(self)))
    }
}

async fn running(
    kubectl: &Kubectl,
    job: &Job,
    manifest: &Value,
    limit: Duration,
) -> Result<Vec<(String, Ipv4Addr)>, String> {
    let count = manifest["spec"]["completions"].as_u64().unwrap_or(0) as usize;
    let containers = &manifest["spec"]["template"]["spec"]["containers"];
    let runs = |pod: &Pod| items(containers).all(|container| pod.is_running(text(&container["name"])));
    let watch = Watch::start(kubectl, &job.selector()).await?;
    let creation = CREATION.min(limit);
    watch.until(creation, |pods| (pods.len() >= count).then_some(())).await.ok_or_else(|| {
        format!(
            "the Job {} has created {} of {count} pods in {creation:?}; look for a quota or an admission rule in \
             `kubectl get events`",
            job.name(),
            watch.pods().len()
        )
    })?;
    let settled = |pods: &[Pod]| match pods.iter().find_map(Pod::obstacle) {
        Some(why) => Some(Err(why)),
        None if pods.len() < count => Some(Err(format!("a pod of the Job {} was deleted", job.name()))),
        None => pods.iter().all(runs).then(|| Ok(pods.to_vec())),
    };
    let mut pods = watch.started(limit, settled, Pod::pull_error).await.ok_or_else(|| {
        let delays: Vec<String> = watch.pods().iter().filter(|pod| !runs(pod)).map(Pod::delay).collect();
        format!("the pods did not start within {limit:?} (`bounds.set-up`): {}", delays.join("; "))
    })??;
    pods.sort_by_key(Pod::index);
    let located = |pod: Pod| {
        let address = pod.address().ok_or_else(|| format!("the pod {} has no IPv4 address", pod.name))?;
        Ok((pod.name, address))
    };
    pods.into_iter().map(located).collect()
}

#[async_trait]
impl Part for Created {
    async fn tear_down(&self) -> Vec<String> {
        let closed = join_all(self.agents.iter().map(|agent| agent.close())).await;
        let mut deleted = join_all(self.jobs.iter().map(Job::delete)).await;
        if let Some((kubectl, name)) = &self.requested {
            deleted.push(job::delete(kubectl, name).await);
        }
        closed.into_iter().flatten().chain(deleted.into_iter().filter_map(Result::err)).collect()
    }
}
