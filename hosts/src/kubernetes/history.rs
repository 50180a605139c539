//! What a rollout must know to leave a workload's rollout history as it was. Pure.
//!
//! `kubectl rollout undo` goes to the revision with the second highest number, and every rollout adds a
//! revision or renumbers an old one. Without repair, a rollback after a test would deploy the tested image.

use super::{
    pod::{items, text},
    workload::{Change, Kind, RECORD, Workload},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The annotations of a ReplicaSet with its number, and with the numbers that it had before.
const NUMBER: &str = "deployment.kubernetes.io/revision";
const EARLIER_NUMBERS: &str = "deployment.kubernetes.io/revision-history";

/// A ReplicaSet of a Deployment, or a ControllerRevision of a StatefulSet.
pub(super) struct Revision {
    pub(super) kind: Kind,
    pub(super) json: Value,
}

impl Revision {
    pub(super) fn name(&self) -> &str {
        text(&self.json["metadata"]["name"])
    }

    pub(super) fn belongs_to(&self, workload: &Workload) -> bool {
        self.json["metadata"]["ownerReferences"][0]["uid"] == workload.json["metadata"]["uid"]
    }

    /// The record of a run, which the controller has copied from the workload.
    pub(super) fn change(&self) -> Option<Change> {
        Change::recorded_in(&self.json)
    }

    fn number(&self) -> u64 {
        match self.kind {
            Kind::Deployment => text(&self.json["metadata"]["annotations"][NUMBER]).parse().unwrap_or(0),
            Kind::StatefulSet => self.json["revision"].as_u64().unwrap_or(0),
        }
    }

    fn has_image(&self, container: &str, image: &str) -> bool {
        let object = if self.kind == Kind::Deployment { &self.json } else { &self.json["data"] };
        items(&object["spec"]["template"]["spec"]["containers"])
            .any(|it| it["name"] == container && it["image"] == image)
    }

    /// The merge patch that takes back what the controller does to a revision that it uses again.
    fn as_it_is(&self, workload: &Workload) -> Value {
        if self.kind == Kind::StatefulSet {
            return json!({"revision": self.number()});
        }
        let copied = workload.json["metadata"]["annotations"].as_object().into_iter().flat_map(Map::keys);
        let own = &self.json["metadata"]["annotations"];
        let keys = copied.map(String::as_str).chain([NUMBER, EARLIER_NUMBERS]);
        json!({"metadata": {"annotations": Map::from_iter(keys.map(|key| (key.to_owned(), own[key].clone())))}})
    }
}

/// The merge patch that makes a revision the oldest: the last to roll back to, and the first to be pruned.
pub(super) fn make_oldest(kind: Kind) -> Value {
    match kind {
        Kind::Deployment => json!({"metadata": {"annotations": {NUMBER: "0"}}}),
        Kind::StatefulSet => json!({"revision": 0}),
    }
}

/// The merge patch that removes the record of a run from a revision.
pub(super) fn remove_record() -> Value {
    json!({"metadata": {"annotations": {RECORD.0: null}}})
}

/// The revisions of a workload before a rollout. It is part of the [`Change`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct History {
    /// The number that the rollout's revision gets.
    pub(super) next: u64,
    /// Their names, oldest first. These are never deleted.
    pub(super) names: Vec<String>,
    /// Those that have the rollout's image, so that it may use them again, each with the patch that restores it.
    pub(super) reusable: BTreeMap<String, Value>,
    /// The workload's `revisionHistoryLimit`, if the rollout raises it to keep the oldest revision from being pruned.
    pub(super) limit: Option<u64>,
}

impl History {
    /// The history before a rollout that gives a container an image.
    pub(super) fn before(
        workload: &Workload,
        revisions: &[Revision],
        container: &str,
        image: &str,
    ) -> History {
        let mut own: Vec<&Revision> = revisions.iter().filter(|it| it.belongs_to(workload)).collect();
        own.sort_by_key(|it| it.number());
        let is_restart = workload.image(container) == Some(image);
        let reusable = own.iter().filter(|it| !is_restart && it.has_image(container, image));
        History {
            next: own.last().map_or(0, |it| it.number()) + 1,
            names: own.iter().map(|it| it.name().to_owned()).collect(),
            reusable: reusable.map(|it| (it.name().to_owned(), it.as_it_is(workload))).collect(),
            limit: workload.json["spec"]["revisionHistoryLimit"]
                .as_u64()
                .filter(|limit| *limit < own.len() as u64),
        }
    }

    /// The limit during the rollout, under which all of these revisions are kept as old ones.
    pub(super) fn raised_limit(&self) -> u64 {
        self.names.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubernetes::workload::Name;

    fn spec(image: &str) -> Value {
        json!({"template": {"spec": {"containers": [{"name": "api", "image": image}]}}})
    }

    fn before(limit: u64, image: &str) -> History {
        let mut json = json!({"metadata": {"uid": "u", "annotations": {"cause": "now", "team": "a"}}, "spec": spec("shop:3")});
        json["spec"]["revisionHistoryLimit"] = limit.into();
        let revision = |(name, owner, number, image)| Revision {
            kind: Kind::Deployment,
            json: json!({"spec": spec(image), "metadata": {
                "name": name, "ownerReferences": [{"uid": owner}], "annotations": {NUMBER: number, "cause": "then"},
            }}),
        };
        let all = [("c", "u", "10", "shop:3"), ("b", "u", "9", "shop:2"), ("other", "v", "40", "shop:2")];
        let workload = Workload { name: Name { kind: Kind::Deployment, name: "shop".to_owned() }, json };
        History::before(&workload, &all.map(revision), "api", image)
    }

    #[test]
    fn an_old_revision_with_the_image_gets_its_number_and_annotations_back() {
        let history = before(10, "shop:2");
        assert_eq!((history.next, history.names.join(" "), history.limit), (11, "b c".to_owned(), None));
        let annotations = json!({NUMBER: "9", EARLIER_NUMBERS: null, "cause": "then", "team": null});
        assert_eq!(json!(history.reusable), json!({"b": {"metadata": {"annotations": annotations}}}));
        assert!(before(10, "shop:3").reusable.is_empty() && before(10, "shop:4").reusable.is_empty());
    }

    #[test]
    fn the_limit_is_raised_only_if_a_revision_would_be_pruned() {
        assert_eq!([0, 1, 2].map(|limit| before(limit, "shop:4").limit), [Some(0), Some(1), None]);
        assert_eq!(before(1, "shop:4").raised_limit(), 2);
    }
}
