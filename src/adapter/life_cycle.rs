//! What a system does as it ages: maintenance, snapshots, changes of members, and keeping its replicas equal.

use async_trait::async_trait;
use hosts::Node;
use nemesis::FaultKind;
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// The values that `explore` may give to each setting.
pub(crate) type Variations = BTreeMap<String, Vec<Json>>;

#[derive(Clone, Debug, Default)]
pub(crate) struct LifeCycle {
    /// Those of its built-in client. The actions that a test declares are among its faults.
    pub(crate) actions: &'static [Action],
    pub(crate) variations: Variations,
    /// Whether the test lists those, so that a pass needs each value.
    pub(crate) has_own_variations: bool,
    /// How many keys `explore` preloads, unless the test says.
    pub(crate) preload: u32,
    /// Whether its replicas report digests of their data.
    pub(crate) has_digest: bool,
    /// What it tolerates beyond the usual faults.
    pub(crate) further_faults: Vec<FaultKind>,
    /// The pattern of a line that a member is known to log when it is removed.
    pub(crate) removal_noise: Option<&'static str>,
}

/// Maintenance that a built-in client can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Checkpoint,
    Compact,
    Defragment,
    Rebuild,
    Reindex,
    Snapshot,
    TransferLeader,
    Vacuum,
}

impl Action {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Action::Checkpoint => "checkpoint",
            Action::Compact => "compact",
            Action::Defragment => "defragment",
            Action::Rebuild => "rebuild",
            Action::Reindex => "reindex",
            Action::Snapshot => "snapshot",
            Action::TransferLeader => "transfer-leader",
            Action::Vacuum => "vacuum",
        }
    }

    /// The error of a system that lacks it.
    pub(crate) fn unsupported(self) -> String {
        format!("the system has no action `{}`", self.name())
    }
}

/// A replica's committed state. Replicas at equal positions must have equal digests.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ReplicaState {
    pub(crate) position: Json,
    pub(crate) digest: Json,
}

/// Asks replicas for their states.
#[async_trait]
pub(crate) trait AgreementProbe: Sync {
    fn covers(&self, node: &Node) -> bool;

    /// Whether the test declares it, and so may have a mistake in it.
    fn is_declared(&self) -> bool;

    async fn state(&self, node: &Node) -> Result<ReplicaState, String>;

    /// The state that a replica had at a position before its `current` one, if it keeps old versions.
    async fn earlier_state(&self, node: &Node, current: &Json, wanted: &Json) -> Option<ReplicaState>;
}
