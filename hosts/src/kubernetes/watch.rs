//! Keeps the list of the pods that match a selector up to date.

use super::{
    Kubectl,
    pod::{Pod, text},
};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use std::{process::Stdio, time::Duration};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::unix::pipe,
    sync::watch,
    task::JoinSet,
};

/// Longer than any run.
pub(super) const FOREVER: Duration = Duration::from_secs(365 * 24 * 3600);

/// A watch, which ends when it is dropped.
pub(super) struct Watch {
    pods: watch::Receiver<Vec<Pod>>,
    _task: JoinSet<()>,
}

impl Watch {
    pub(super) async fn start(kubectl: &Kubectl, selector: &str) -> Result<Watch, String> {
        let selector = utf8_percent_encode(selector, NON_ALPHANUMERIC);
        let path = format!("/api/v1/namespaces/{}/pods?labelSelector={selector}", kubectl.namespace());
        let mut list = kubectl.json(&["get", "--raw", &path]).await?;
        let ((sender, pods), kubectl) = (watch::channel(Pod::list(&list)), kubectl.clone());
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                // The API server ends watches as it likes. Listing again misses nothing that still holds.
                follow(&kubectl, &path, text(&list["metadata"]["resourceVersion"]), &sender).await;
                tokio::time::sleep(Duration::from_millis(200)).await;
                if let Ok(new) = kubectl.json(&["get", "--raw", &path]).await {
                    sender.send_replace(Pod::list(&new));
                    list = new;
                }
            }
        });
        Ok(Watch { pods, _task: task })
    }

    /// The pods as last seen.
    pub(super) fn pods(&self) -> Vec<Pod> {
        self.pods.borrow().clone()
    }

    /// Waits until `find` finds something among the pods. `None` after `limit`.
    pub(super) async fn until<T>(
        &self,
        limit: Duration,
        mut find: impl FnMut(&[Pod]) -> Option<T>,
    ) -> Option<T> {
        let (mut pods, mut found) = (self.pods.clone(), None);
        let wait = pods.wait_for(|pods| {
            found = find(pods);
            found.is_some()
        });
        drop(tokio::time::timeout(limit, wait).await);
        found
    }

    /// [`Watch::until`] for containers that start. It also ends with a pull error that lasts.
    pub(super) async fn started<T>(
        &self,
        limit: Duration,
        settled: impl FnMut(&[Pod]) -> Option<Result<T, String>>,
        pull_error: impl Fn(&Pod) -> Option<String>,
    ) -> Option<Result<T, String>> {
        let failing = |pods: &[Pod]| pods.iter().find_map(&pull_error);
        let lasting = async {
            loop {
                let why = self.until(FOREVER, &failing).await?;
                if self
                    .until(Pod::PULL_PATIENCE, |pods| failing(pods).is_none().then_some(()))
                    .await
                    .is_none()
                {
                    return Some(Err(why));
                }
            }
        };
        let ended = tokio::select! {
            ended = self.until(limit, settled) => ended,
            failed = lasting => failed,
        };
        ended.or_else(|| failing(&self.pods.borrow()).map(Err))
    }
}

/// Applies events until the watch ends.
async fn follow(kubectl: &Kubectl, path: &str, since: &str, pods: &watch::Sender<Vec<Pod>>) -> Option<()> {
    let path = format!("{path}&watch=1&timeoutSeconds=120&resourceVersion={since}");
    let mut call = kubectl.spawn(&["get", "--raw", &path], Stdio::piped()).await.ok()?;
    let mut lines = BufReader::new(pipe::Receiver::from_owned_fd(call.0.stdout.take()?.into()).ok()?).lines();
    while let Some(line) = lines.next_line().await.ok()? {
        let event: Value = serde_json::from_str(&line).ok()?;
        if event["type"] == "ERROR" {
            break;
        }
        let pod = Pod::new(&event["object"]);
        pods.send_modify(|pods| {
            pods.retain(|known| known.uid != pod.uid);
            pods.extend((event["type"] != "DELETED").then_some(pod));
        });
    }
    Some(())
}
