//! Decides which pod replaces another. Pure.

use crate::kubernetes::pod::{Pod, text};

/// How far a pod is known to replace another.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Succession {
    Certain,
    /// Their controller may run pods of several kinds, so the user's selector decides.
    IfSelected,
}

/// Whether `new` can replace `old`. Their labels do not matter: operators change them at a failover.
pub(super) fn succession(old: &Pod, new: &Pod) -> Option<Succession> {
    let (kind, _) = workload(old).filter(|it| workload(new).as_ref() == Some(it))?;
    match kind {
        _ if old.name == new.name => Some(Succession::Certain),
        "StatefulSet" => None,
        "ReplicaSet" => Some(Succession::Certain),
        _ => Some(Succession::IfSelected),
    }
}

/// The kind and name of a pod's controller. All ReplicaSets of a Deployment count as one: each is named
/// after it and the hash of its template, which its pods have as a label.
fn workload(pod: &Pod) -> Option<(&str, &str)> {
    let controller = pod.controller()?;
    let (kind, name) = (text(&controller["kind"]), text(&controller["name"]));
    let mut hashes =
        pod.labels.iter().filter(|(key, _)| kind == "ReplicaSet" && key.ends_with("pod-template-hash"));
    // The dash stays, so that a ReplicaSet without a Deployment has another name.
    Some((kind, hashes.find_map(|(_, hash)| name.strip_suffix(hash.as_str())).unwrap_or(name)))
}

#[cfg(test)]
mod tests {
    use super::{Succession::*, *};
    use serde_json::json;

    fn pod(name: &str, kind: &str, controller: &str) -> Pod {
        let labels = json!({"pod-template-hash": controller.rsplit('-').next()});
        let owners = json!([{"kind": kind, "name": controller, "controller": true}]);
        Pod::new(&json!({"metadata": {"name": name, "labels": labels, "ownerReferences": owners}}))
    }

    #[test]
    fn a_successor_belongs_to_the_same_workload() {
        for (kind, old, new, expected) in [
            ("ReplicaSet", ("api-5f-a", "api-5f"), ("api-77-b", "api-77"), Some(Certain)),
            ("ReplicaSet", ("api-5f-a", "api-5f"), ("api-canary-77-b", "api-canary-77"), None),
            ("StatefulSet", ("db-0", "db"), ("db-0", "db"), Some(Certain)),
            ("StatefulSet", ("db-0", "db"), ("db-3", "db"), None),
            ("Cluster", ("pg-1", "pg"), ("pg-4", "pg"), Some(IfSelected)),
            ("Cluster", ("pg-1", "pg"), ("pg-1", "other"), None),
        ] {
            assert_eq!(
                succession(&pod(old.0, kind, old.1), &pod(new.0, kind, new.1)),
                expected,
                "{old:?} {new:?}"
            );
        }
    }
}
