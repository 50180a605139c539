//! Reads and patches workloads and their revisions, and runs `restore.sh`, which undoes a rollout.

use super::{
    Kubectl,
    history::{self, Revision},
    pod::{items, text},
    workload::{Change, Kind, Name, Workload},
};
use crate::command;
use serde_json::Value;
use std::{process::Command, time::Duration};

/// How much of a rollout is undone.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Extent {
    /// The image and the order of the revisions, which takes no wait for pods.
    Spec,
    /// Also the rollout's revision and the records, once the pods have been replaced.
    All,
}

impl Extent {
    pub(super) fn limit(self) -> Duration {
        Duration::from_secs(if self == Extent::Spec { 90 } else { 900 })
    }
}

impl Kubectl {
    pub(super) async fn workload(&self, name: &Name) -> Result<Workload, String> {
        let json = self.json(&["get", name.kind.resource(), &name.name, "--output=json"]).await?;
        Ok(Workload { name: name.clone(), json })
    }

    /// All objects of a resource. None if the context may not list them.
    async fn list(&self, resource: &str) -> Result<Vec<Value>, String> {
        match self.json(&["get", resource, "--output=json"]).await {
            Err(_) if self.run(&["auth", "can-i", "list", resource], None).await.is_err() => Ok(Vec::new()),
            list => Ok(items(&list?["items"]).cloned().collect()),
        }
    }

    pub(super) async fn workloads(&self, kind: Kind) -> Result<Vec<Workload>, String> {
        let workload = |json: Value| Workload {
            name: Name { kind, name: text(&json["metadata"]["name"]).to_owned() },
            json,
        };
        Ok(self.list(kind.resource()).await?.into_iter().map(workload).collect())
    }

    /// The revisions of all workloads of a kind.
    pub(super) async fn revisions(&self, kind: Kind) -> Result<Vec<Revision>, String> {
        Ok(self.list(kind.revisions()).await?.into_iter().map(|json| Revision { kind, json }).collect())
    }

    /// Returns the workload as the API server has admitted it.
    pub(super) async fn patch(&self, name: &Name, patch: &Value, dry_run: bool) -> Result<Workload, String> {
        let (patch, dry_run) =
            (format!("--patch={patch}"), if dry_run { "--dry-run=server" } else { "--dry-run=none" });
        let arguments =
            ["patch", name.kind.resource(), &name.name, "--type=json", &patch, dry_run, "--output=json"];
        Ok(Workload { name: name.clone(), json: self.json(&arguments).await? })
    }

    pub(super) async fn remove_record(&self, revision: &Revision) -> Result<(), String> {
        let patch = format!("--patch={}", history::remove_record());
        self.run(&["patch", revision.kind.revisions(), revision.name(), "--type=merge", &patch], None)
            .await
            .map(drop)
    }

    /// The command that undoes a change. An image that someone else has set since is left alone.
    pub(super) fn restoring(&self, workload: &Workload, change: &Change, extent: Extent) -> Command {
        let (kind, history) = (workload.name.kind, change.history.clone().unwrap_or_default());
        let (number_path, revision_prefix) = match kind {
            Kind::Deployment => (r".metadata.annotations.deployment\.kubernetes\.io/revision", ""),
            Kind::StatefulSet => (".revision", ".data"),
        };
        let reusable = history.reusable.iter().map(|(name, patch)| format!("{name} {patch}\n"));
        let image_path = format!(".spec.template.spec.containers[?(@.name==\"{}\")].image", change.container);
        let variables: [(&str, &str); _] = [
            ("EXTENT", if extent == Extent::All { "all" } else { "spec" }),
            ("RESOURCE", kind.resource()),
            ("REVISIONS", kind.revisions()),
            ("NAME", &workload.name.name),
            ("WORKLOAD_UID", text(&workload.json["metadata"]["uid"])),
            ("IMAGE_PATH", &image_path),
            ("NUMBER_PATH", number_path),
            ("RECORD_PATH", ".metadata.annotations.tribunal/rollout"),
            ("REVISION_PREFIX", revision_prefix),
            ("RECORD", &change.record()),
            ("RUN", &change.run),
            ("CONTAINER", &change.container),
            ("FROM", &change.from),
            ("TO", &change.to),
            ("NEXT", &history.next.to_string()),
            ("NAMES", &history.names.join(" ")),
            ("REUSABLE", &reusable.collect::<String>()),
            ("RAISED_LIMIT", &history.raised_limit().to_string()),
            ("UNDO", &workload.undo(change).to_string()),
            ("FORGET", &change.forget(false).to_string()),
            ("FORGET_AND_LOWER", &change.forget(true).to_string()),
            ("MAKE_OLDEST", &history::make_oldest(kind).to_string()),
            ("REMOVE_RECORD", &history::remove_record().to_string()),
        ];
        let (mut command, kubectl) = (Command::new("/bin/sh"), self.command(&[]));
        command.envs(variables).args(["-c", include_str!("restore.sh"), "restore"]);
        command.arg(kubectl.get_program()).args(kubectl.get_args());
        command
    }

    pub(super) async fn restore(
        &self,
        workload: &Workload,
        change: &Change,
        extent: Extent,
    ) -> Result<(), String> {
        let finished = command::run(self.restoring(workload, change, extent), extent.limit()).await?;
        if finished.status.success() { Ok(()) } else { Err(finished.summary()) }
    }
}
