//! The section `bounds` of a test file.

use nemesis::Span;
use serde::{Deserialize, Serialize};

/// How long each phase may take. A bound that is hit is reported, and is never a pass.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "struct Bounds")]
pub(crate) struct BoundsSection {
    /// Until every node can serve clients.
    pub(crate) set_up: Span,
    /// Until every node can serve clients again after the faults.
    pub(crate) heal: Span,
    /// Those of `set-up` and `heal` that the user has set to their default value. On Kubernetes, a bound that was
    /// not set is extended to what the pods need.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) fixed: Vec<Extensible>,
    /// Until the `settled` probes hold, and then until a missing effect counts as lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) settle: Option<Span>,
    /// The final reads.
    pub(crate) final_reads: Span,
    /// How long replicas must have stood still, and differed, to have diverged for good. Within the
    /// final reads.
    #[serde(alias = "stable-for")]
    pub(crate) stand_still: Span,
    /// Judging.
    pub(crate) check: Span,
    /// What the judges may keep in memory, in mebibytes.
    pub(crate) check_memory_mb: u64,
    /// What the history and the nodes' logs may take on the disk, in mebibytes. The load ends when
    /// they take more.
    pub(crate) store_mb: u64,
    /// The most that is copied of a Compose project's bind mounts, in mebibytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) copy_mb: Option<u64>,
}

/// A bound that Kubernetes or a healthcheck may extend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Extensible {
    SetUp,
    Heal,
}

impl BoundsSection {
    /// Whether the test has chosen this bound.
    pub(crate) fn is_fixed(&self, bound: Extensible) -> bool {
        let value = |of: &BoundsSection| if bound == Extensible::SetUp { of.set_up } else { of.heal };
        self.fixed.contains(&bound) || value(self) != value(&BoundsSection::default())
    }

    /// `settle`, or its default.
    pub(crate) fn settle(&self) -> Span {
        self.settle.unwrap_or(Span::ms(180_000))
    }
}

impl Default for BoundsSection {
    fn default() -> Self {
        BoundsSection {
            set_up: Span::ms(30_000),
            heal: Span::ms(30_000),
            fixed: Vec::new(),
            settle: None,
            final_reads: Span::ms(30_000),
            stand_still: Span::ms(10_000),
            check: Span::ms(120_000),
            check_memory_mb: 4096,
            store_mb: 16_384,
            copy_mb: None,
        }
    }
}
