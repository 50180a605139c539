//! Why a run cannot pass, and whose doing that is.

use nemesis::NodeName;
use serde::{Deserialize, Serialize};

/// Where a doubt comes from, and so where to look first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Cause {
    /// Tribunal itself, or the test that it was given.
    Tester,
    /// What both run on: its disk, memory, ports and other processes.
    Machine,
    /// The system under test.
    System,
}

/// How the system was down, if that is not reported as a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outage {
    /// This node exited although nothing asked it to.
    Exit(NodeName),
    /// It did not come up, or did not serve again after healing.
    Down,
    /// A node crashed while it was shutting down.
    Shutdown,
}

/// Something that went wrong in a run and makes a pass meaningless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Doubt {
    pub(crate) cause: Cause,
    /// For people. That of an outage ends with the logs of the nodes.
    pub(crate) message: String,
    pub(crate) outage: Option<Outage>,
}

impl Doubt {
    pub(crate) fn new(cause: Cause, message: impl Into<String>) -> Doubt {
        Doubt { cause, message: message.into(), outage: None }
    }

    pub(crate) fn of_outage(cause: Cause, outage: Outage, message: impl Into<String>) -> Doubt {
        Doubt { outage: Some(outage), ..Doubt::new(cause, message) }
    }

    /// The same doubt in other words.
    pub(crate) fn reworded(self, words: impl FnOnce(&str) -> String) -> Doubt {
        Doubt { message: words(&self.message), ..self }
    }

    pub(crate) fn without_secrets(self) -> Doubt {
        self.reworded(|message| hosts::secrets::mask_message(message).into_owned())
    }
}
