//! The key `ignore` of a test file, and how a run treats a system that no longer serves.

use super::Test;
use serde::{Deserialize, Serialize};

/// The anomalies about nodes that a test can turn off. A run that shows one is then unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum NodeAnomaly {
    Crashed,
    DoesNotRecover,
    DoesNotRestart,
}

impl Test {
    pub(crate) fn reports(&self, anomaly: NodeAnomaly) -> bool {
        !self.ignore.contains(&anomaly)
    }

    /// Whether `does-not-recover` is looked for. It needs a new cluster to recur on.
    pub(crate) fn checks_hangs(&self) -> bool {
        self.reports(NodeAnomaly::DoesNotRecover) && self.has_own_nodes()
    }

    /// Whether each run starts real nodes of its own.
    pub(crate) fn has_own_nodes(&self) -> bool {
        self.cluster.on != super::Environment::Sim
            && !self.has_existing_nodes()
            && !self.system.inspect().ports().is_empty()
    }
}
