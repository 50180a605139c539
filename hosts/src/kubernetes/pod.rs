//! What Tribunal reads from a pod's JSON. Pure.

use serde_json::Value;
use std::{collections::BTreeMap, net::Ipv4Addr, time::Duration};

/// The reasons of a waiting container that do not pass by themselves.
const HOPELESS: [&str; 5] = [
    "ErrImageNeverPull",
    "InvalidImageName",
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
];

/// Those that may pass: the kubelet also reports its own rate limit for pulls in this way, and tries again.
const PULL_ERRORS: [&str; 2] = ["ErrImagePull", "ImagePullBackOff"];

/// A pod at one moment.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Pod {
    /// Its name. A StatefulSet gives the same name to its replacement.
    pub name: String,
    /// Tells it from its replacement.
    pub uid: String,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// `Pending`, `Running`, `Succeeded`, `Failed` or `Unknown`.
    pub phase: String,
    pub(super) json: Value,
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// How a container ended, from its `terminated` state.
fn ending(terminated: &Value) -> Option<String> {
    let code = terminated["exitCode"].as_i64()?;
    Some(match (text(&terminated["reason"]), text(&terminated["message"]).trim()) {
        ("" | "Error" | "Completed", "") => format!("exit code {code}"),
        (reason, "") => format!("exit code {code}, {reason}"),
        (_, message) => format!("exit code {code}: {message}"),
    })
}

impl Pod {
    /// How long a [pull error](Pod::pull_error) may last before the pod is given up.
    pub const PULL_PATIENCE: Duration = Duration::from_secs(60);

    pub(super) fn new(json: &Value) -> Pod {
        let metadata = &json["metadata"];
        Pod {
            name: text(&metadata["name"]).to_owned(),
            uid: text(&metadata["uid"]).to_owned(),
            labels: serde_json::from_value(metadata["labels"].clone()).unwrap_or_default(),
            phase: text(&json["status"]["phase"]).to_owned(),
            json: json.clone(),
        }
    }

    /// The pods of a `List`.
    pub(super) fn list(list: &Value) -> Vec<Pod> {
        items(&list["items"]).map(Pod::new).collect()
    }

    /// Its index in an Indexed Job, from 0.
    pub fn index(&self) -> Option<usize> {
        self.json["metadata"]["annotations"]["batch.kubernetes.io/job-completion-index"]
            .as_str()?
            .parse()
            .ok()
    }

    /// Whether its deletion has been requested.
    pub fn is_deleted(&self) -> bool {
        !self.json["metadata"]["deletionTimestamp"].is_null()
    }

    /// Its IPv4 address, once it has one.
    pub(super) fn address(&self) -> Option<Ipv4Addr> {
        items(&self.json["status"]["podIPs"]).find_map(|entry| text(&entry["ip"]).parse().ok())
    }

    /// The object that would replace it, such as a StatefulSet.
    pub(super) fn controller(&self) -> Option<&Value> {
        items(&self.json["metadata"]["ownerReferences"]).find(|owner| owner["controller"] == true)
    }

    fn statuses(&self) -> impl Iterator<Item = &Value> {
        let kinds = ["initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses"];
        kinds.into_iter().flat_map(|kind| items(&self.json["status"][kind]))
    }

    pub(super) fn status(&self, container: &str) -> &Value {
        self.statuses().find(|status| status["name"] == container).unwrap_or(&Value::Null)
    }

    /// Whether this container runs.
    pub fn is_running(&self, container: &str) -> bool {
        self.running_id(container).is_some()
    }

    /// The runtime's id of a running container. It changes with each restart.
    pub(super) fn running_id(&self, container: &str) -> Option<&str> {
        let status = self.status(container);
        status["state"].get("running")?;
        Some(status["containerID"].as_str()?.split_once("://")?.1)
    }

    /// How the latest instance of a container that has ended did so.
    pub fn ending(&self, container: &str) -> Option<String> {
        let status = self.status(container);
        ending(&status["state"]["terminated"]).or_else(|| ending(&status["lastState"]["terminated"]))
    }

    /// Why this container will not start, or that it has ended.
    pub(super) fn obstacle_of(&self, container: &str) -> Option<String> {
        let state = &self.status(container)["state"];
        let (reason, message) = (text(&state["waiting"]["reason"]), text(&state["waiting"]["message"]));
        let hopeless = HOPELESS.contains(&reason).then(|| format!("cannot start: {reason}: {message}"));
        let why = hopeless.or_else(|| Some(format!("has ended ({})", ending(&state["terminated"])?)))?;
        Some(format!("the container `{container}` of the pod {} {why}", self.name))
    }

    pub(super) fn pull_error_of(&self, container: &str) -> Option<String> {
        let waiting = &self.status(container)["state"]["waiting"];
        let (reason, message) = (text(&waiting["reason"]), text(&waiting["message"]));
        PULL_ERRORS.contains(&reason).then(|| {
            format!("the container `{container}` of the pod {} cannot start: {reason}: {message}", self.name)
        })
    }

    /// Why the last attempt to pull one of its images has failed, if it has.
    pub fn pull_error(&self) -> Option<String> {
        self.statuses().find_map(|status| self.pull_error_of(text(&status["name"])))
    }

    /// Why a new pod will not run, if that is certain.
    pub fn obstacle(&self) -> Option<String> {
        let mut failed = self.statuses().filter(|status| status["state"]["terminated"]["exitCode"] != 0);
        failed.find_map(|status| self.obstacle_of(text(&status["name"]))).or_else(|| {
            let message = text(&self.json["status"]["message"]);
            (self.phase == "Failed").then(|| format!("the pod {} has failed: {message}", self.name))
        })
    }

    /// What a pod that does not run is waiting for.
    pub fn delay(&self) -> String {
        let mut conditions = items(&self.json["status"]["conditions"]);
        let unscheduled = conditions.find(|it| it["type"] == "PodScheduled" && it["status"] == "False");
        let waiting = || self.statuses().find_map(|status| status["state"]["waiting"]["reason"].as_str());
        let why = unscheduled.map(|it| text(&it["message"])).or_else(waiting).unwrap_or(&self.phase);
        format!("the pod {}: {why}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(status: Value) -> Pod {
        Pod::new(&json!({"metadata": {"name": "db-0"}, "status": status}))
    }

    #[test]
    fn a_restarted_container_has_a_new_id_and_an_ending() {
        let pod = pod(json!({"podIPs": [{"ip": "fd00::1"}, {"ip": "10.0.0.7"}], "containerStatuses": [{
            "name": "db", "containerID": "containerd://new", "state": {"running": {}},
            "lastState": {"terminated": {"exitCode": 137, "reason": "OOMKilled"}},
        }]}));
        assert_eq!(pod.address(), Some(Ipv4Addr::new(10, 0, 0, 7)));
        assert_eq!((pod.running_id("db"), pod.running_id("other")), (Some("new"), None));
        assert_eq!(pod.ending("db").unwrap(), "exit code 137, OOMKilled");
        assert_eq!(pod.obstacle(), None);
    }

    #[test]
    fn only_what_does_not_pass_is_an_obstacle() {
        let waiting = |reason: &str| {
            pod(json!({
                "initContainerStatuses": [{"name": "install", "state": {"terminated": {"exitCode": 0}}}],
                "containerStatuses": [{"name": "db", "state": {"waiting": {"reason": reason, "message": "m"}}}],
            }))
        };
        assert_eq!(waiting("ContainerCreating").obstacle(), None);
        assert_eq!(waiting("ContainerCreating").delay(), "the pod db-0: ContainerCreating");
        assert!(
            waiting("InvalidImageName").obstacle().is_some() && waiting("ErrImagePull").obstacle().is_none()
        );
        assert_eq!(
            waiting("ErrImagePull").pull_error().unwrap(),
            "the container `db` of the pod db-0 cannot start: ErrImagePull: m"
        );
    }
}
