//! The manifests of Tribunal's Jobs, pods and containers. Pure.

use super::job;
use crate::agent::{LOADER, PROGRAM};
use serde_json::{Value, json};
use std::time::Duration;

/// The container with Tribunal's image.
pub(super) const AGENT: &str = "agent";
/// The container with the node's image, if that is another.
pub(super) const NODE: &str = "node";
/// The node's data directory.
pub(super) const DATA: &str = "/tribunal/data";
/// The directory of the node's log and, for another image, of the agent's program.
pub(super) const WORK: &str = "/tribunal/work";

/// What the agent's container may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Privileges {
    /// As the Pod Security level `restricted` demands, for all containers.
    Restricted,
    /// The image's defaults, or root with these capabilities.
    Added { network: bool, tracing: bool },
}

impl Privileges {
    pub(super) const DEFAULT: Privileges = Privileges::Added { network: false, tracing: false };

    fn security_context(self) -> Value {
        match self {
            Privileges::DEFAULT => json!({}),
            Privileges::Restricted => json!({
                "runAsNonRoot": true, "runAsUser": 65532, "runAsGroup": 65532, "allowPrivilegeEscalation": false,
                "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"},
            }),
            Privileges::Added { network, tracing } => {
                // The legacy iptables needs a raw socket, which not every runtime grants by default.
                let all = [("NET_ADMIN", network), ("NET_RAW", network), ("SYS_PTRACE", tracing)];
                let add: Vec<&str> =
                    all.into_iter().filter_map(|(name, wanted)| wanted.then_some(name)).collect();
                // Added capabilities have no effect for other users.
                json!({"runAsUser": 0, "runAsNonRoot": false, "capabilities": {"add": add}})
            }
        }
    }
}

/// A container whose command is an agent. It ends when the first stream that attaches to it does.
pub(super) fn agent(run: &str, name: &str, image: &str, privileges: Privileges) -> Value {
    json!({
        "name": name, "image": image, "command": ["tribunal"], "args": ["agent", "--run", run, "--lease"],
        "stdin": true, "stdinOnce": true, "securityContext": privileges.security_context(),
    })
}

/// The pod of one node. In an image of its own the node is started by a copy of the agent.
pub(super) fn pod(run: &str, tribunal_image: &str, node_image: &str, privileges: Privileges) -> Value {
    let container = |name: &str, image: &str, privileges: Privileges| {
        let mut container = agent(run, name, image, privileges);
        container["volumeMounts"] =
            json!([{"name": "data", "mountPath": DATA}, {"name": "work", "mountPath": WORK}]);
        container["terminationMessagePolicy"] = "FallbackToLogsOnError".into();
        container
    };
    let (mut containers, mut init) = (vec![container(AGENT, tribunal_image, privileges)], vec![]);
    if node_image != tribunal_image {
        let plain = if privileges == Privileges::Restricted { privileges } else { Privileges::DEFAULT };
        let mut install = container("install", tribunal_image, plain);
        install["args"] = json!(["agent", "--run", run, "--install", WORK]);
        init.push(install);
        let mut node = container(NODE, node_image, plain);
        node["command"] =
            json!([format!("{WORK}/{LOADER}"), "--library-path", WORK, format!("{WORK}/{PROGRAM}")]);
        containers.push(node);
    }
    json!({
        "restartPolicy": "Never", "terminationGracePeriodSeconds": 5, "shareProcessNamespace": true,
        "automountServiceAccountToken": false, "enableServiceLinks": false,
        "initContainers": init, "containers": containers,
        "volumes": [{"name": "data", "emptyDir": {}}, {"name": "work", "emptyDir": {}}],
    })
}

/// An Indexed Job that never replaces a pod, and removes itself when all have ended.
pub(super) fn job(run: &str, name: &str, pods: usize, lifetime: Duration, pod: Value) -> Value {
    let metadata = job::metadata(run, name);
    json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": {
        "completionMode": "Indexed", "completions": pods, "parallelism": pods, "backoffLimitPerIndex": 0,
        "activeDeadlineSeconds": lifetime.as_secs(), "ttlSecondsAfterFinished": 2,
        "template": {"metadata": {"labels": metadata["labels"]}, "spec": pod},
    }})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_agent_gets_capabilities_and_only_those_that_the_plan_needs() {
        let pod = pod("t0", "tribunal", "postgres", Privileges::Added { network: false, tracing: true });
        assert_eq!(pod["containers"][0]["securityContext"]["capabilities"]["add"], json!(["SYS_PTRACE"]));
        assert_eq!(pod["containers"][1]["image"], "postgres");
        assert_eq!(pod["containers"][1]["securityContext"], json!({}));
        assert_eq!(pod["initContainers"][0]["securityContext"], json!({}));
    }
}
