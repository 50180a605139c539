//! What may be done to a cluster, to which nodes, and when.
//!
//! ```text
//!   plan file (YAML) ─▶ Plan ─ schedule() ─▶ Schedule = Step { at, until, fault, target }, …
//!   Schedule ─▶ Nemesis::run: resolve target, inject, observe, wait, heal, observe ─▶ Receipt
//! ```
//! Reading order: [`fault`], [`target`], [`mod@grudge`], [`plan`], [`mod@schedule`], [`cluster`]
//! (the trait that the controller implements), [`receipt`], [`inject`] (a module for each family of
//! faults). This crate knows nodes and links, never operations: it cannot tell a read from a write.
//! [`custom`] and [`any`] add user-defined faults, and [`trigger`] faults that wait for an event.

pub mod any;
pub mod cluster;
pub mod custom;
mod ending;
pub mod fault;
mod file_damage;
pub mod grudge;
pub mod inject;
mod io_error;
mod kind;
mod message;
#[doc(hidden)]
pub mod names;
pub mod plan;
mod point;
pub mod receipt;
mod restart;
mod roles;
pub mod schedule;
pub mod span;
mod surge;
mod tap;
pub mod target;
pub mod trigger;
mod tripwire;

pub use any::{AnyFault, AnyKind, Planned};
pub use cluster::{
    Capability, ClockChange, Cluster, ClusterError, Cut, Damage, DiskStats, DiskTrouble, Limits, Link,
    LinkShape, LinkStats, NodeName, NodeState, Probe, Usage,
};
pub use custom::{CustomFault, FaultError, Injector};
pub use ending::{Ending, Statuses};
pub use fault::{Fault, FaultKind};
pub use file_damage::FileDamage;
pub use grudge::{Shape, grudge};
pub use inject::{Firing, LogFollower, Logs, Miss, Nemesis, Notice, Timeline};
pub use io_error::{CallFault, IoError};
#[doc(hidden)]
pub use io_error::{FullDisk, TrappedCall};
pub use message::{Batch, MessageFault, MessageKind, MessagePattern, MessagePoint, Request, Side};
pub use plan::{Lane, Plan, PlanError};
pub use point::{After, Call};
#[doc(hidden)]
pub use point::{mask as masked, selects_file};
pub use receipt::{Deviation, Effect, Receipt};
pub use restart::Restart;
pub use schedule::{Schedule, Step, schedule, schedule_any};
pub use span::{Range, Span};
pub use surge::{Surge, SurgeSender};
pub use tap::{HeldMessage, MessageCount, Tap};
pub use target::Target;
pub use trigger::{CallPattern, Trigger, Triggered};
pub use tripwire::{FiredPoints, HeldCall, PointCount, Tripwire};

/// The fault plans that ship with the crate: name and YAML text, in the order in which
/// `tribunal list` shows them.
pub const PLANS: &[(&str, &str)] = &[
    ("chaos", include_str!("../chaos.yaml")),
    ("none", include_str!("../none.yaml")),
    ("kill", include_str!("../kill.yaml")),
    ("pause", include_str!("../pause.yaml")),
    ("partition", include_str!("../partition.yaml")),
    ("clients", include_str!("../clients.yaml")),
    ("kill-all", include_str!("../kill-all.yaml")),
    ("leader-churn", include_str!("../leader-churn.yaml")),
    ("leader-pause", include_str!("../leader-pause.yaml")),
    ("split-leader", include_str!("../split-leader.yaml")),
    ("split-long", include_str!("../split-long.yaml")),
    ("duel", include_str!("../duel.yaml")),
    ("flaky", include_str!("../flaky.yaml")),
    ("promise-churn", include_str!("../promise-churn.yaml")),
    ("everything", include_str!("../everything.yaml")),
    ("lossy", include_str!("../lossy.yaml")),
    ("netem", include_str!("../netem.yaml")),
    ("rest", include_str!("../rest.yaml")),
    ("clock", include_str!("../clock.yaml")),
    ("disk", include_str!("../disk.yaml")),
    ("limits", include_str!("../limits.yaml")),
    ("memory", include_str!("../memory.yaml")),
    ("bit-rot", include_str!("../bit-rot.yaml")),
    ("bit-churn", include_str!("../bit-churn.yaml")),
    ("disk-churn", include_str!("../disk-churn.yaml")),
    ("hand-over", include_str!("../hand-over.yaml")),
    ("wipe", include_str!("../wipe.yaml")),
    ("members", include_str!("../members.yaml")),
    ("cut-off", include_str!("../cut-off.yaml")),
    ("skewed-split", include_str!("../skewed-split.yaml")),
    ("promise-power", include_str!("../promise-power.yaml")),
    ("storm", include_str!("../storm.yaml")),
];

/// The plans that have triggers. Unlike [`PLANS`], they can only be read as a `Plan<AnyFault>`.
const TRIGGERED_PLANS: &[(&str, &str)] = &[
    ("crash-points", include_str!("../crash-points.yaml")),
    ("message-points", include_str!("../message-points.yaml")),
];

/// [`PLANS`], and the shipped plans that have triggers. Each can be read as a `Plan<AnyFault>`.
pub fn all_plans() -> impl Iterator<Item = &'static (&'static str, &'static str)> {
    PLANS.iter().chain(TRIGGERED_PLANS)
}
