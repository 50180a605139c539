//! Creates the Job of a campaign, gives each pod its shard as it starts, and deletes the Job.

pub(crate) use super::link::Work;
use super::{
    link::{self, Delivery},
    manifest::{self, CONTAINER, Shape},
};
use crate::{exit::Refused, runner::run::interrupted, shards::gather::Source};
use anyhow::{Result, anyhow};
use hosts::kubernetes::{
    Kubectl, Pod,
    access::{Use, lacking},
    job::{Job, metadata},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet};

const POLL: Duration = Duration::from_secs(1);
/// How many polls a pod may wait while no shard runs, and so none could make room for it.
const PATIENCE: u32 = 300;

/// What has come back from the pods.
#[derive(Default)]
pub(crate) struct Harvest {
    pub(crate) sources: Vec<Source>,
    /// Why shards ended early, if they did.
    pub(crate) causes: BTreeMap<usize, String>,
    /// How many shards could not run as they were asked to.
    refused: usize,
}

/// # Errors
/// If the cluster refuses the Job, or no pod can run its shard.
pub(crate) async fn dispatch(
    kubectl: &Kubectl,
    run: &str,
    shape: &Shape,
    work: &Arc<Work>,
    interrupt: watch::Receiver<bool>,
) -> Result<Harvest> {
    let manifest = manifest::job(metadata(run, "shards"), shape);
    let lacking = lacking(kubectl, &[Use::Campaigns]).await.map_err(Refused)?.join(", ");
    if !lacking.is_empty() {
        let hint = "`tribunal doctor --role` prints a Role with them";
        return Err(Refused(format!("{kubectl} lacks these rights: {lacking}; {hint}")).into());
    }
    Job::try_out(kubectl, &manifest).await.map_err(Refused)?;
    let job = Job::create(kubectl, &manifest).await.map_err(|why| anyhow!(why))?;
    errln!("starting {} pods of the Job {}", shape.pods, job.name());
    let harvest = supervise(kubectl, &job.selector(), work, &interrupt).await;
    if let Err(why) = job.delete().await {
        errln!("warning: the Job {} remains until its pods have ended: {why}", job.name());
    }
    match harvest.causes.values().next() {
        Some(why) if harvest.refused == shape.pods => {
            Err(Refused(format!("no shard could run: {why}")).into())
        }
        _ => Ok(harvest),
    }
}

async fn supervise(
    kubectl: &Kubectl,
    selector: &str,
    work: &Arc<Work>,
    interrupt: &watch::Receiver<bool>,
) -> Harvest {
    let shards = work.campaign.shards;
    // The shards that have not started, and whether each has had a pod.
    let mut waiting: BTreeMap<usize, bool> = (1..=shards).map(|shard| (shard, false)).collect();
    let (mut running, mut harvest, mut polls, mut idle) = (JoinSet::new(), Harvest::default(), 0_u64, 0);
    // For how long the pull of each shard's image has been failing.
    let mut pulls: BTreeMap<usize, Duration> = BTreeMap::new();
    while !waiting.is_empty() || !running.is_empty() {
        work.stop.fetch_or(*interrupt.borrow(), Relaxed);
        if work.stop.load(Relaxed) {
            let stopped = |shard| (shard, "the campaign was stopped before its pod started".to_owned());
            harvest.causes.extend(std::mem::take(&mut waiting).into_keys().map(stopped));
        }
        let mut stop = interrupt.clone();
        let pods = tokio::select! {
            pods = kubectl.pods(selector), if !waiting.is_empty() => pods,
            () = interrupted(&mut stop), if !waiting.is_empty() => continue,
            else => Ok(Vec::new()),
        };
        polls += 1;
        idle = if running.is_empty() { idle + 1 } else { 0 };
        for (shard, seen) in std::mem::take(&mut waiting) {
            let pod = pods.iter().flatten().find(|pod| pod.index() == Some(shard - 1));
            if let Some(pod) = pod.filter(|pod| pod.is_running(CONTAINER)) {
                running.spawn(attend(
                    kubectl.clone(),
                    selector.to_owned(),
                    pod.name.clone(),
                    shard,
                    work.clone(),
                ));
                continue;
            }
            let delay = match (&pods, pod) {
                (Err(why), _) => why.clone(),
                (_, Some(pod)) => pod.delay(),
                (_, None) => "the Job has not created it; `kubectl get events` may say why".to_owned(),
            };
            let (pull_error, failing) = (pod.and_then(Pod::pull_error), pulls.entry(shard).or_default());
            *failing = if pull_error.is_some() { *failing + POLL } else { Duration::ZERO };
            let pull_error = pull_error.filter(|_| *failing > Pod::PULL_PATIENCE);
            if pod.map_or(seen && pods.is_ok(), Pod::is_deleted) {
                harvest.causes.insert(shard, "its pod was deleted before it started".to_owned());
            } else if let Some(why) = pod
                .and_then(Pod::obstacle)
                .or(pull_error)
                .or_else(|| (idle > PATIENCE).then(|| delay.clone()))
            {
                harvest.causes.insert(shard, format!("its pod cannot start: {why}"));
                harvest.refused += 1;
            } else {
                if polls % 30 == 15 {
                    errln!("shard {shard}/{shards} is waiting: {delay}");
                }
                waiting.insert(shard, seen || pod.is_some());
            }
        }
        tokio::time::sleep(POLL).await;
        while let Some(joined) = running.try_join_next() {
            // A shard whose task panicked has no record, and is unknown.
            let Ok((shard, delivery, cause)) = joined else { continue };
            harvest.refused += usize::from(delivery.refused && delivery.record.is_none());
            harvest.causes.extend(cause.map(|cause| (shard, cause)));
            let store = work.incoming.join(shard.to_string());
            harvest.sources.extend(delivery.record.map(|record| Source { store, record }));
        }
    }
    harvest
}

/// Runs a shard once. Returns what it delivered, and why it ended early if it did.
async fn attend(
    kubectl: Kubectl,
    selector: String,
    pod: String,
    shard: usize,
    work: Arc<Work>,
) -> (usize, Delivery, Option<String>) {
    let (done, delivered) = tokio::sync::oneshot::channel();
    let (with, name, shared) = (kubectl.clone(), pod.clone(), work.clone());
    // Not the runtime's pool, which has fewer threads than there may be pods.
    std::thread::spawn(move || drop(done.send(link::run(&with, &name, shard, &shared))));
    let delivery = delivered.await.unwrap_or_default();
    let finished = delivery.record.as_ref().map_or(0, |record| record.finished().count() as u64);
    let error = delivery.error.as_ref().map(|error| format!(": {error}")).unwrap_or_default();
    let cause = match &delivery.exit {
        _ if finished == work.campaign.runs_in(shard) => return (shard, delivery, None),
        _ if delivery.refused && delivery.error.is_some() => format!("in its pod{error}"),
        Some(_) if work.stop.load(Relaxed) => "the campaign was stopped".to_owned(),
        Some(exit) => format!("it ended early (exit status {exit}){error}"),
        None => {
            // Time for the API server to learn what became of the pod.
            tokio::time::sleep(3 * POLL).await;
            match kubectl.pods(&selector).await.map(|pods| pods.into_iter().find(|found| found.name == pod)) {
                Ok(None) => format!("its pod {pod} was deleted"),
                Ok(Some(found)) if found.is_deleted() => format!("its pod {pod} was deleted"),
                Ok(Some(found)) => match found.obstacle() {
                    Some(why) if delivery.record.is_some() => why,
                    _ => format!("its pod {pod} was lost{error}"),
                },
                Err(_) => format!("the connection to its pod {pod} broke{error}"),
            }
        }
    };
    errln!("shard {shard}/{}: {cause}", work.campaign.shards);
    (shard, delivery, Some(cause))
}
