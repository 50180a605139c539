//! What really happened when a fault was injected, as opposed to what was planned.

use crate::fault::FaultKind;
use serde::{Deserialize, Serialize};

/// Something that an observer saw, or did not see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effect {
    /// Whether the effect was seen.
    pub seen: bool,
    /// What was seen, in words, with figures.
    pub what: String,
}

impl Effect {
    /// It was seen.
    pub fn seen(what: impl Into<String>) -> Self {
        Effect { seen: true, what: what.into() }
    }
    /// It was not.
    pub fn missing(what: impl Into<String>) -> Self {
        Effect { seen: false, what: what.into() }
    }
}

/// One fault of a run: planned, injected, observed, healed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt<K = FaultKind> {
    /// The step's number in the schedule.
    pub step: usize,
    /// The kind of fault.
    pub kind: K,
    /// The fault in words, as the plan states it, unless its target had to be picked at random.
    pub fault: String,
    /// The nodes it was done to.
    pub targets: Vec<String>,
    /// The links it was done to, as `n1→n2`.
    pub links: Vec<String>,
    /// A short text for tables: `n3`, or the sides of a partition.
    pub on: String,
    /// When it was in force: nanoseconds since the run began. Equal for a fault that was never
    /// injected.
    pub start_ns: u64,
    /// When healing began.
    pub end_ns: u64,
    /// What the observer saw while it was in force.
    pub effect: Effect,
    /// What the observer saw after healing.
    pub healed: Effect,
    /// Whether a majority of nodes was up and connected, both when it began and when it ended.
    pub majority: bool,
    /// Why it could not be carried out, if so.
    pub error: Option<String>,
    /// Healing it failed: from then on it is unknown what was in force.
    #[serde(default)]
    pub unhealed: bool,
}

/// A way in which an injected fault was not what the plan asked for; see [`crate::Nemesis::deviations`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Deviation {
    /// The plan aimed at a role, such as the leader, that no node was known to have.
    RandomTarget,
    /// Nodes listen for UDP on the fault's links, and the fault affected only TCP.
    TcpOnly,
}

/// Ends the effect of a network fault that UDP traffic could bypass.
pub(crate) const TCP_ONLY: &str = " (TCP only: UDP was not affected)";

/// Marks the description of a fault whose target was picked at random instead of by its role.
pub(crate) const RANDOM_TARGET: &str = "random target";

impl<K> Receipt<K> {
    /// The same receipt with another type of kind.
    pub fn with_kind<L>(self, kind: L) -> Receipt<L> {
        let Receipt {
            kind: _,
            step,
            fault,
            targets,
            links,
            on,
            start_ns,
            end_ns,
            effect,
            healed,
            majority,
            error,
            unhealed,
        } = self;
        Receipt {
            kind,
            step,
            fault,
            targets,
            links,
            on,
            start_ns,
            end_ns,
            effect,
            healed,
            majority,
            error,
            unhealed,
        }
    }

    /// Whether its description mentions a [`Deviation::RandomTarget`]. A stored receipt has only that text;
    /// during a run, use [`crate::Nemesis::deviations`].
    pub fn has_random_target(&self) -> bool {
        self.fault.contains(RANDOM_TARGET)
    }

    /// The same for [`Deviation::TcpOnly`].
    pub fn missed_udp(&self) -> bool {
        self.effect.what.contains(TCP_ONLY)
    }
}
