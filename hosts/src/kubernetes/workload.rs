//! Deployments and StatefulSets: what a rollout reads from them, and the patches that begin and undo it. Pure.

use super::{
    history::History,
    pod::{Pod, items, text},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::fmt;

/// The annotation of a workload that has a [`Change`], as a key and as a JSON pointer.
pub(super) const RECORD: (&str, &str) = ("tribunal/rollout", "/metadata/annotations/tribunal~1rollout");
const LIMIT: &str = "/spec/revisionHistoryLimit";
/// What `kubectl rollout restart` sets.
const RESTARTED: (&str, &str) = (
    "kubectl.kubernetes.io/restartedAt",
    "/spec/template/metadata/annotations/kubectl.kubernetes.io~1restartedAt",
);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Deployment,
    StatefulSet,
}

impl Kind {
    pub(super) fn resource(self) -> &'static str {
        match self {
            Kind::Deployment => "deployments.apps",
            Kind::StatefulSet => "statefulsets.apps",
        }
    }

    /// The resource in which it keeps its rollout history.
    pub(super) fn revisions(self) -> &'static str {
        match self {
            Kind::Deployment => "replicasets.apps",
            Kind::StatefulSet => "controllerrevisions.apps",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub(super) kind: Kind,
    pub(super) name: String,
}

impl Name {
    /// The workload of a pod. A ReplicaSet is named after its Deployment and the hash of its template.
    pub(super) fn of(pod: &Pod) -> Option<Name> {
        let controller = pod.controller().filter(|it| text(&it["apiVersion"]) == "apps/v1")?;
        let (kind, name) = match (text(&controller["kind"]), text(&controller["name"])) {
            ("StatefulSet", name) => (Kind::StatefulSet, name),
            ("ReplicaSet", name) => {
                (Kind::Deployment, name.strip_suffix(&format!("-{}", pod.labels.get("pod-template-hash")?))?)
            }
            _ => return None,
        };
        Some(Name { kind, name: name.to_owned() })
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {:?} {}", self.kind, self.name)
    }
}

/// A rollout that a run has begun. It is recorded in the same patch, so `tribunal clean` can undo it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) run: String,
    pub(super) owner: String,
    pub(super) container: String,
    pub(super) from: String,
    /// The image as the API server admits it, which a webhook may have rewritten. For a restart it is `from`.
    pub(super) to: String,
    /// Missing in the records of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) history: Option<History>,
}

impl Change {
    /// The change in the annotations of a workload or of a revision.
    pub(super) fn recorded_in(object: &Value) -> Option<Change> {
        serde_json::from_str(object["metadata"]["annotations"][RECORD.0].as_str()?).ok()
    }

    pub(super) fn is_restart(&self) -> bool {
        self.from == self.to
    }

    pub(super) fn record(&self) -> String {
        json!(self).to_string()
    }

    fn test_record(&self) -> Value {
        json!({"op": "test", "path": RECORD.1, "value": self.record()})
    }

    /// The JSON patch that replaces its record with that of another change.
    pub(super) fn amend(&self, other: &Change) -> Value {
        json!([self.test_record(), {"op": "replace", "path": RECORD.1, "value": other.record()}])
    }

    /// The JSON patch that removes its record and, if asked to, lowers a history limit that it has raised.
    pub(super) fn forget(&self, lowers_limit: bool) -> Value {
        let limit = self.history.as_ref().and_then(|history| history.limit).filter(|_| lowers_limit);
        let lower = limit.map(|limit| json!({"op": "replace", "path": LIMIT, "value": limit}));
        [self.test_record(), json!({"op": "remove", "path": RECORD.1})].into_iter().chain(lower).collect()
    }
}

/// A workload at one moment.
pub(super) struct Workload {
    pub(super) name: Name,
    pub(super) json: Value,
}

impl Workload {
    /// The JSON pointer of a container, and its image.
    fn container(&self, name: &str) -> Option<(String, &str)> {
        let mut all = items(&self.json["spec"]["template"]["spec"]["containers"]).enumerate();
        let (at, container) = all.find(|(_, container)| container["name"] == name)?;
        Some((format!("/spec/template/spec/containers/{at}"), text(&container["image"])))
    }

    pub(super) fn image(&self, container: &str) -> Option<&str> {
        Some(self.container(container)?.1)
    }

    pub(super) fn change(&self) -> Option<Change> {
        Change::recorded_in(&self.json)
    }

    fn wanted(&self) -> u64 {
        self.json["spec"]["replicas"].as_u64().unwrap_or(1)
    }

    /// How many pods it has, how many of them are up to date, and how many are available.
    pub(super) fn counts(&self) -> [u64; 3] {
        ["replicas", "updatedReplicas", "availableReplicas"]
            .map(|key| self.json["status"][key].as_u64().unwrap_or(0))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.json["status"]["observedGeneration"].as_u64() >= self.json["metadata"]["generation"].as_u64()
            && self.counts() == [self.wanted(); 3]
    }

    pub(super) fn grace_seconds(&self) -> u64 {
        let spec = &self.json["spec"];
        let grace = spec["template"]["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or(30);
        grace + spec["minReadySeconds"].as_u64().unwrap_or(0)
    }

    /// Why it must not be rolled out, if `attached` of its pods are nodes.
    pub(super) fn obstacle(&self, attached: usize, container: &str) -> Option<String> {
        let (spec, name) = (&self.json["spec"], &self.name);
        let strategy = &spec["updateStrategy"];
        let [pods, updated, _] = self.counts();
        Some(if let Some(Change { run, from, .. }) = self.change() {
            format!("{name} still has a rollout of the run {run}; `tribunal clean` restores {from}")
        } else if spec["paused"] == true {
            format!("{name} is paused")
        } else if strategy["type"] == "OnDelete" {
            format!("{name} has the update strategy OnDelete, so it would replace no pod; use `delete-pod`")
        } else if strategy["rollingUpdate"]["partition"].as_u64().is_some_and(|partition| partition > 0) {
            format!("{name} has a `partition`, so it would replace only some of its pods")
        } else if self.wanted() != attached as u64 {
            format!(
                "{name} has {} replicas, of which {attached} are nodes; attach to all of them",
                self.wanted()
            )
        } else if updated < pods {
            format!("{name} is in the middle of another rollout")
        } else if self.container(container).is_none() {
            format!("the template of {name} has no container `{container}`")
        } else {
            return None;
        })
    }

    /// Adds an annotation, and the map of annotations if there is none.
    fn annotate(&self, (key, pointer): (&str, &str), value: String) -> Value {
        let (map, _) = pointer.rsplit_once('/').unwrap_or_default();
        match self.json.pointer(map).is_some_and(Value::is_object) {
            true => json!({"op": "add", "path": pointer, "value": value}),
            false => json!({"op": "add", "path": map, "value": {key: value}}),
        }
    }

    /// The operation of a JSON patch that gives a container an image.
    pub(super) fn set_image(&self, container: &str, image: &str) -> Value {
        let (container, _) = self.container(container).unwrap_or_default();
        json!({"op": "replace", "path": format!("{container}/image"), "value": image})
    }

    /// The JSON patch that makes a change, with `image` as the user wrote it. It fails if the spec has changed
    /// since it was read.
    pub(super) fn begin(&self, change: &Change, image: &str, now: String) -> Value {
        let unchanged = json!({"op": "test", "path": "/metadata/generation", "value": self.json["metadata"]["generation"]});
        let template = if change.is_restart() {
            self.annotate(RESTARTED, now)
        } else {
            self.set_image(&change.container, image)
        };
        let raised = change.history.as_ref().filter(|history| history.limit.is_some());
        let raise =
            raised.map(|history| json!({"op": "replace", "path": LIMIT, "value": history.raised_limit()}));
        [unchanged, template, self.annotate(RECORD, change.record())].into_iter().chain(raise).collect()
    }

    /// The JSON patch that restores the image. It fails if the image is no longer that of the change.
    pub(super) fn undo(&self, change: &Change) -> Value {
        let (container, _) = self.container(&change.container).unwrap_or_default();
        json!([
            {"op": "test", "path": format!("{container}/name"), "value": change.container},
            {"op": "test", "path": format!("{container}/image"), "value": change.to},
            self.set_image(&change.container, &change.from),
            change.test_record(),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(pointer: &str, value: Value) -> Workload {
        let containers = json!([{"name": "mesh", "image": "envoy"}, {"name": "api", "image": "shop:1"}]);
        let mut json = json!({
            "metadata": {"generation": 4, "annotations": null},
            "spec": {"replicas": 2, "paused": false, "updateStrategy": null, "template": {"spec": {"containers": containers}}},
            "status": {"observedGeneration": 4, "replicas": 2, "updatedReplicas": 2, "availableReplicas": 2},
        });
        *json.pointer_mut(pointer).unwrap() = value;
        Workload { name: Name { kind: Kind::Deployment, name: "shop".to_owned() }, json }
    }

    fn change() -> Change {
        let [run, owner, container, from, to] = ["t1", "o", "api", "shop:1", "shop:2"].map(str::to_owned);
        Change { run, owner, container, from, to, history: None }
    }

    #[test]
    fn a_workload_that_would_not_replace_exactly_the_nodes_is_refused() {
        for (pointer, value, why) in [
            ("/spec/paused", json!(true), "paused"),
            ("/spec/updateStrategy", json!({"type": "OnDelete"}), "OnDelete"),
            ("/spec/updateStrategy", json!({"rollingUpdate": {"partition": 1}}), "partition"),
            ("/spec/replicas", json!(3), "attach to all"),
            ("/status/updatedReplicas", json!(1), "another rollout"),
            ("/spec/template/spec/containers/1/name", json!("web"), "no container"),
            ("/metadata/annotations", json!({RECORD.0: json!(change()).to_string()}), "restores shop:1"),
        ] {
            let obstacle = workload(pointer, value).obstacle(2, "api");
            assert!(obstacle.as_ref().is_some_and(|it| it.contains(why)), "{pointer}: {obstacle:?}");
        }
        assert_eq!(workload("/status/availableReplicas", json!(1)).obstacle(2, "api"), None);
    }

    #[test]
    fn only_the_nodes_container_changes_and_a_stale_status_is_not_complete() {
        let stale = workload("/metadata/generation", json!(5));
        assert!(!stale.is_complete() && workload("/spec/paused", json!(false)).is_complete());
        let image = |to: &str| json!({"op": "replace", "path": "/spec/template/spec/containers/1/image", "value": to});
        assert_eq!(stale.begin(&change(), "shop:2", String::new())[1], image("shop:2"));
        assert_eq!(stale.undo(&change())[2], image("shop:1"));
    }
}
