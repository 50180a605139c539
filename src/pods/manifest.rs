//! The Indexed Job of a campaign. Its pods satisfy the Pod Security standard `restricted`.

use super::HOME;
use crate::scenario::{Environment, Test};
use nemesis::Capability;
use serde_json::{Value as Json, json};
use std::time::Duration;

pub(super) const CONTAINER: &str = "shard";
/// `nobody`, whom most images know by name. Some servers refuse to start as a user without one.
const USER: u32 = 65_534;

#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub(crate) image: String,
    pub(crate) pods: usize,
    /// The parallel runs in each pod.
    pub(crate) jobs: usize,
    /// After this time Kubernetes ends the Job, whatever has become of the tester.
    pub(crate) deadline: Duration,
}

/// Why so many of these pods cannot run a test, if they cannot.
pub(crate) fn refusal(test: &Test, pods: usize) -> Option<String> {
    use Capability::{Cpu, Disk, Loss, Memory, PowerFailure, Scramble};
    let on = test.cluster.on;
    if pods > 1 && !test.system.addresses().is_empty() {
        return Some("`--pods` must be 1: all runs use the same servers".to_owned());
    }
    // A drawn test has only the faults that are possible where it is drawn.
    let needs = test.plan().ok().filter(|_| on == Environment::Process && !test.has_drawn_plan())?.needs();
    let is_lacking = |need: &Capability| matches!(need, Cpu | Disk | Loss | Memory | PowerFailure | Scramble);
    let (_, what) = Capability::ALL.iter().find(|(need, _)| is_lacking(need) && needs.contains(need))?;
    Some(format!("the plan needs `{what}`, which the unprivileged pods of `--pods` cannot do"))
}

/// It has nothing of the test: anyone who may list Jobs can read it.
pub(super) fn job(metadata: Json, shape: &Shape) -> Json {
    let container = json!({
        "name": CONTAINER,
        "image": shape.image,
        "command": ["tribunal", "shard", "--hold"],
        "env": [{"name": "HOME", "value": HOME}],
        // Without requests the scheduler would put any number of pods on one machine.
        "resources": {"requests": {"cpu": format!("{}m", 500 * shape.jobs), "memory": format!("{}Mi", 256 * shape.jobs)}},
        "securityContext": {"allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [{"name": "home", "mountPath": HOME}, {"name": "tmp", "mountPath": "/tmp"}],
    });
    let pod = json!({
        "restartPolicy": "Never",
        "automountServiceAccountToken": false,
        "enableServiceLinks": false,
        // Process 1 is then Kubernetes' own, which reaps orphans.
        "shareProcessNamespace": true,
        "terminationGracePeriodSeconds": 1,
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": USER,
            "runAsGroup": USER,
            "fsGroup": USER,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "containers": [container],
        "volumes": [{"name": "home", "emptyDir": {}}, {"name": "tmp", "emptyDir": {}}],
    });
    // A mesh's sidecar would keep the Job from completing. Istio reads the label, and Linkerd the annotation.
    let mut labels = metadata["labels"].clone();
    labels["sidecar.istio.io/inject"] = "false".into();
    let annotations = json!({"linkerd.io/inject": "disabled"});
    let template = json!({"metadata": {"labels": labels, "annotations": annotations}, "spec": pod});
    json!({
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": metadata,
        "spec": {
            "completionMode": "Indexed",
            "completions": shape.pods,
            "parallelism": shape.pods,
            "backoffLimitPerIndex": 0,
            "activeDeadlineSeconds": shape.deadline.as_secs().min(i32::MAX as u64),
            // Long enough for the tester to read why a pod has failed.
            "ttlSecondsAfterFinished": 30,
            "template": template,
        },
    })
}
