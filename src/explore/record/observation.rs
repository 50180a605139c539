//! One execution of the system: why it was made, which shortcuts it took, and what the checkers said.

use crate::{analysis::restarts, campaign::RunSummary, explore::scope::Phase, scenario::Test};
use serde::Serialize;
use std::{sync::Arc, time::Duration};

/// A position in the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ObservationId(pub(super) usize);

#[derive(Debug)]
pub(crate) struct Observation {
    pub(crate) id: ObservationId,
    pub(crate) purpose: Purpose,
    pub(crate) workload: String,
    /// It is kept only if the run has an anomaly.
    pub(crate) test: Option<Box<Test>>,
    /// Without the anomalies that are ignored.
    pub(crate) run: Arc<RunSummary>,
    /// When it ended, since the campaign began.
    pub(crate) ended: Duration,
    pub(crate) took: Duration,
}

/// The place of an execution in its campaign.
#[derive(Clone, Debug)]
pub(crate) struct Purpose {
    pub(crate) phase: Phase,
    pub(crate) what: String,
    pub(crate) role: Role,
    pub(crate) shortcuts: Vec<Shortcut>,
    /// Whether it is about a crash during the first start, which the verdict leaves out.
    pub(crate) is_lesser: bool,
    /// Whether it is a recording in which the traced nodes never came to serve.
    pub(crate) has_not_served: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// A baseline, a probe or a run of the swarm.
    Search,
    Recording,
    Image,
    /// A failure of the campaign that is continued.
    Earlier,
    /// Runs the system again through the faults of that failure.
    Replay(ObservationId),
    /// Runs a smaller test than that failure had.
    Reduction(ObservationId),
    /// Restarts the system on its real files, after that image has failed.
    InPlace(ObservationId),
    /// Checks an image that used to recover, after that failure has recurred.
    Control(ObservationId),
}

/// A way in which an execution differs from `tribunal run`, and may therefore fail although the system is correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Shortcut {
    /// The system had less time to respond than the test allows.
    ShortDeadline,
    /// A missing effect was not awaited in full.
    ShortWait,
    /// Nodes were started while the leases of their crashed processes may still have lasted.
    NoLeaseWait,
    /// It ended so soon after an I/O error that a node may have logged a panic and not exited yet.
    EarlyEnd,
    /// A hang was not repeated on a new cluster.
    NoHangReplay,
    ReusedCluster,
    /// Other clusters ran at the same time.
    SharedCpu,
    /// They may also have used its ports or paths.
    SharedPort,
    /// The system may promise less on so few nodes.
    FewerNodes,
    /// Its data directories were filled from an image, which lacks any state that is kept elsewhere.
    CopiedState,
    /// Its image was moved or had files removed, to learn what recovery depends on.
    AlteredImage,
    /// The program may have changed since.
    EarlierCampaign,
}

impl Role {
    /// The failure that it examines.
    pub(crate) fn parent(self) -> Option<ObservationId> {
        match self {
            Role::Search | Role::Recording | Role::Image | Role::Earlier => None,
            Role::Replay(id) | Role::Reduction(id) | Role::InPlace(id) | Role::Control(id) => Some(id),
        }
    }
}

impl Purpose {
    pub(crate) fn new(phase: Phase, what: impl Into<String>, role: Role) -> Purpose {
        Purpose {
            phase,
            what: what.into(),
            role,
            shortcuts: Vec::new(),
            is_lesser: false,
            has_not_served: false,
        }
    }

    pub(crate) fn with(self, shortcut: Shortcut) -> Purpose {
        self.with_if(true, shortcut)
    }

    pub(crate) fn with_if(mut self, applies: bool, shortcut: Shortcut) -> Purpose {
        self.shortcuts.extend(applies.then_some(shortcut));
        self
    }
}

impl Observation {
    /// The purpose of an execution that examines this one's failure.
    pub(crate) fn follow_up(&self, role: fn(ObservationId) -> Role) -> Purpose {
        Purpose { role: role(self.id), shortcuts: Vec::new(), has_not_served: false, ..self.purpose.clone() }
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.run.sightings.is_empty()
    }

    /// Whether nodes that were started on an image ran, but did not respond in time.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.run
            .sightings
            .iter()
            .any(|it| it.symptom.checker == restarts::NAME && it.symptom.anomaly == "does-not-serve")
    }

    pub(crate) fn took_shortcut(&self, shortcut: Shortcut) -> bool {
        self.purpose.shortcuts.contains(&shortcut)
    }

    /// For example, `probe: kill the leader`.
    pub(crate) fn title(&self) -> String {
        format!("{}: {}", self.purpose.phase.name(), self.purpose.what)
    }
}
