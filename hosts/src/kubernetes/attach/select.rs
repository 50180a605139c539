//! Finds the pods, containers and ports of the nodes, and refuses those that faults must not touch.

use crate::kubernetes::{
    Deployment, Kubectl, Selection,
    job::MANAGED_BY,
    pod::{Pod, items, text},
};
use nemesis::{FaultKind, NodeName};
use serde_json::Value;
use std::net::Ipv4Addr;

/// A node's pod at the start of the run.
#[derive(Clone, Debug)]
pub(super) struct Chosen {
    pub(super) node: NodeName,
    pub(super) pod: Pod,
    pub(super) container: String,
    pub(super) address: Ipv4Addr,
}

/// Whether a pod can stand for a node: not one of Tribunal's, and neither finished nor being deleted.
pub(super) fn is_candidate(pod: &Pod) -> bool {
    pod.labels.get(MANAGED_BY.0).is_none_or(|manager| manager != MANAGED_BY.1)
        && !pod.is_deleted()
        && !matches!(&*pod.phase, "Succeeded" | "Failed")
}

/// The pods of a selector, with `db-2` before `db-10`.
pub(in crate::kubernetes) async fn candidates(kubectl: &Kubectl, selector: &str) -> Result<Vec<Pod>, String> {
    if selector.trim().is_empty() {
        return Err("an empty selector would match every pod of the namespace".to_owned());
    }
    let mut pods = kubectl.pods(selector).await?;
    pods.retain(is_candidate);
    pods.sort_by_key(|pod| (pod.name.len(), pod.name.clone()));
    if pods.is_empty() {
        return Err(format!("`{selector}` matches no pod in the namespace `{}`", kubectl.namespace()));
    }
    Ok(pods)
}

/// The pods of all nodes, in order.
pub(super) async fn all(deployment: &Deployment, selections: &[Selection]) -> Result<Vec<Chosen>, String> {
    let mut all: Vec<Chosen> = Vec::new();
    for Selection { nodes, selector, container } in selections {
        let pods = candidates(&deployment.kubectl, selector).await?;
        if pods.len() != nodes.len() {
            let names: Vec<&str> = pods.iter().map(|pod| &*pod.name).collect();
            return Err(format!(
                "`{selector}` matches {} pods ({}), but the test has these nodes for it: {}; see `nodes`",
                pods.len(),
                names.join(", "),
                nodes.join(", ")
            ));
        }
        for (node, pod) in nodes.iter().zip(pods) {
            if let Some(other) = all.iter().find(|other| other.pod.uid == pod.uid) {
                return Err(format!("the pod {} is selected for both {} and {node}", pod.name, other.node));
            }
            let chosen = choose(node, pod, container.as_deref(), deployment.deletes_pods)?;
            deployment
                .faults
                .iter()
                .find_map(|fault| chosen.would_not_survive(*fault))
                .map_or(Ok(()), Err)?;
            all.push(chosen);
        }
    }
    Ok(all)
}

fn choose(node: &NodeName, pod: Pod, container: Option<&str>, deletes: bool) -> Result<Chosen, String> {
    let (spec, name) = (&pod.json["spec"], &pod.name);
    if let Some(key) = ["hostNetwork", "hostPID"].into_iter().find(|key| spec[key] == true) {
        return Err(format!("the pod {name} has `{key}`, so faults would hit its whole machine"));
    }
    if deletes && pod.controller().is_none() {
        return Err(format!("the plan has `delete-pod`, but no controller would replace the pod {name}"));
    }
    let known: Vec<&str> = items(&spec["containers"]).map(|it| text(&it["name"])).collect();
    let default = pod.json["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"].as_str();
    let container = container.or(default).or(known.first().copied().filter(|_| known.len() == 1));
    let Some(container) = container.filter(|container| known.contains(container)).map(str::to_owned) else {
        return Err(format!(
            "the pod {name} has the containers {}: name one with `container`",
            known.join(", ")
        ));
    };
    if !pod.is_running(&container) {
        return Err(format!("the container `{container}` is not running ({})", pod.delay()));
    }
    let address = pod.address().ok_or_else(|| format!("the pod {name} has no IPv4 address"))?;
    Ok(Chosen { node: node.clone(), pod, container, address })
}

impl Chosen {
    fn container_spec(&self) -> &Value {
        items(&self.pod.json["spec"]["containers"])
            .find(|it| it["name"] == self.container)
            .unwrap_or(&Value::Null)
    }

    /// Why a fault could end the node for good, if so.
    fn would_not_survive(&self, fault: FaultKind) -> Option<String> {
        let container = self.container_spec();
        let policy =
            container["restartPolicy"].as_str().or(self.pod.json["spec"]["restartPolicy"].as_str())?;
        // A Job counts each restart, and fails at its limit.
        let in_job = self.pod.controller().is_some_and(|controller| controller["kind"] == "Job");
        let survives = match fault {
            _ if policy == "Always" => true,
            FaultKind::Kill => policy == "OnFailure" && !in_job,
            FaultKind::Stop | FaultKind::Restart => false,
            // The kubelet stops a container whose probe fails.
            FaultKind::Pause => container["livenessProbe"].is_null(),
            _ => true,
        };
        (!survives).then(|| {
            format!(
                "the plan has `{fault}`, which could end the pod {} for good: its `restartPolicy` is {policy}",
                self.pod.name
            )
        })
    }

    /// The number of one of the node's `count` ports: the container's port of that name, the system's
    /// usual one, or the only one.
    pub(super) fn port(&self, name: &str, count: usize, usual: &[(&str, u16)]) -> Result<u16, String> {
        let ports: Vec<&Value> = items(&self.container_spec()["ports"]).collect();
        let number = |port: &&Value| u16::try_from(port["containerPort"].as_u64()?).ok();
        let named = ports.iter().find(|port| port["name"] == name).and_then(number);
        let usual = usual.iter().find(|port| port.0 == name).map(|port| port.1);
        let only = ports.first().filter(|_| count == 1 && ports.len() == 1).and_then(number);
        named.or(only).or(usual).ok_or_else(|| {
            format!(
                "the pod {} has no port named `{name}`: give its number in `cluster.ports`",
                self.pod.name
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn chosen(spec: Value, container: Option<&str>, deletes: bool) -> Result<Chosen, String> {
        let running = json!([{"name": "db", "containerID": "containerd://1", "state": {"running": {}}}]);
        let status = json!({"podIPs": [{"ip": "10.0.0.7"}], "containerStatuses": running});
        let pod = Pod::new(&json!({"metadata": {"name": "db-0"}, "spec": spec, "status": status}));
        choose(&"n1".into(), pod, container, deletes)
    }

    #[test]
    fn pods_that_faults_must_not_touch_are_refused() {
        let (one, two) = (json!([{"name": "db"}]), json!([{"name": "mesh"}, {"name": "db"}]));
        for (spec, container, deletes, why) in [
            (json!({"containers": one, "hostNetwork": true}), None, false, "whole machine"),
            (json!({"containers": one, "hostPID": true}), None, false, "whole machine"),
            (json!({"containers": one}), None, true, "no controller"),
            (json!({"containers": one}), Some("bd"), false, "name one"),
            (json!({"containers": two}), None, false, "name one"),
            (json!({"containers": two}), Some("mesh"), false, "not running"),
        ] {
            let error = chosen(spec, container, deletes).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
        assert_eq!(chosen(json!({"containers": two}), Some("db"), false).unwrap().container, "db");
    }

    #[test]
    fn a_fault_is_refused_unless_the_container_would_be_restarted() {
        use FaultKind::{Kill, Partition, Pause, Restart, Stop};
        let (plain, probed) = (json!({"name": "db"}), json!({"name": "db", "livenessProbe": {}}));
        for (policy, container, refused) in [
            ("Always", &probed, &[][..]),
            ("OnFailure", &plain, &[Stop, Restart]),
            ("Never", &plain, &[Kill, Stop, Restart]),
            ("Never", &probed, &[Kill, Stop, Restart, Pause]),
            ("Always", &json!({"name": "db", "restartPolicy": "Never"}), &[Kill, Stop, Restart]),
        ] {
            let pod =
                chosen(json!({"restartPolicy": policy, "containers": [container]}), None, false).unwrap();
            let mut faults = vec![Kill, Stop, Restart, Pause, Partition];
            faults.retain(|fault| pod.would_not_survive(*fault).is_some());
            assert_eq!(faults, refused, "{policy} {container}");
        }
    }

    #[test]
    fn a_port_is_found_by_name_or_custom_and_never_guessed() {
        let ports = json!([{"name": "client", "containerPort": 4001}, {"containerPort": 9090}]);
        let pod = chosen(json!({"containers": [{"name": "db", "ports": ports}]}), None, false).unwrap();
        let usual = [("client", 2379), ("peer", 2380)];
        assert_eq!((pod.port("client", 2, &usual), pod.port("peer", 2, &usual)), (Ok(4001), Ok(2380)));
        assert!(pod.port("http", 1, &usual).unwrap_err().contains("cluster.ports"));
    }
}
