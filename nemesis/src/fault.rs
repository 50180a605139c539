//! The kinds of faults, and one fault as a plan states it.
//!
//! ```yaml
//! - {fault: kill, target: leader}
//! - {fault: partition, shape: isolate-leader}
//! - {fault: slow, target: one, link: {delay: 50ms, jitter: 20ms}}
//! - {fault: clock-bump, target: leader, clock: {behind: 2s}}
//! - {fault: slow-disk, target: minority, disk: {sync-delay: 100ms}}
//! ```

use crate::{
    cluster::{Capability, ClockChange, DiskTrouble, Limits, Link, LinkShape, NodeName},
    grudge::{CLIENTS, Shape},
    inject::{clock, damage, disk, limits, members, network, process, promote, twin},
    kind::{Field, Kind},
    target::Target,
};
use serde::{Deserialize, Serialize};
use sorted::Set;
use std::fmt;

/// Makes [`FaultKind`] from one line for each kind.
macro_rules! kinds {
    ($($(#[$doc:meta])* $name:ident = $kind:path;)*) => {
        /// What can be done. `tribunal list` prints [`FaultKind::ALL`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum FaultKind {
            $($(#[$doc])* $name,)*
        }

        impl FaultKind {
            /// All kinds, in the order in which people read them.
            pub const ALL: &'static [FaultKind] = &[$(FaultKind::$name,)*];

            pub(crate) const fn kind(self) -> &'static Kind {
                match self {
                    $(FaultKind::$name => &$kind,)*
                }
            }
        }
    };
}

kinds! {
    /// SIGKILL, and a start at the end of the interval.
    Kill = process::KILL;
    /// SIGSTOP, and SIGCONT at the end of the interval.
    Pause = process::PAUSE;
    /// SIGTERM, and a start as soon as the node is gone.
    Restart = process::RESTART;
    /// SIGTERM, and a start at the end of the interval.
    Stop = process::STOP;
    /// SIGKILL and the loss of what was not synced; a start at the end of the interval.
    PowerFailure = process::POWER_FAILURE;
    /// A power failure that loses only some of the sectors that were not synced.
    TornWrite = process::TORN_WRITE;
    /// The links of a [`Shape`] are cut.
    Partition = network::PARTITION;
    /// The links from and to the target get the shape in `link`.
    Slow = network::SLOW;
    /// The links from and to the target lose packets.
    Loss = network::LOSS;
    /// The links from and to the target deliver packets twice.
    Duplicate = network::DUPLICATE;
    /// The links from and to the target deliver packets out of order.
    Reorder = network::REORDER;
    /// The links from and to the target flip bits.
    Corrupt = network::CORRUPT;
    /// The wall clock jumps, and back at the end of the interval.
    ClockBump = clock::BUMP;
    /// The wall clock jumps to and fro.
    ClockStrobe = clock::STROBE;
    /// The wall clock runs too fast or too slow, and is set right at the end of the interval.
    ClockDrift = clock::DRIFT;
    /// fsync takes its time.
    SlowDisk = disk::SLOW;
    /// No space is left for writes.
    DiskFull = disk::FULL;
    /// Writes and fsyncs fail with EIO.
    DiskError = disk::ERROR;
    /// A bit that was synced is flipped while the node is down.
    BitFlip = damage::BIT_FLIP;
    /// The end of a file that was synced is cut off while the node is down.
    Truncate = damage::TRUNCATE;
    /// All that the node had on its disk is lost while it is down, and it is started without it.
    Wipe = damage::WIPE;
    /// The node gets little processor time.
    CpuLimit = limits::CPU;
    /// The node gets little memory.
    MemoryLimit = limits::MEMORY;
    /// The node is no member of the cluster until the interval ends.
    RemoveMember = members::REMOVE;
    /// The node is told to lead.
    Promote = promote::PROMOTE;
    /// The node runs twice under one identity.
    Twin = twin::TWIN;
}

impl FaultKind {
    /// The name that plans, histories and reports use.
    pub const fn name(self) -> &'static str {
        self.kind().name
    }

    /// What it does, in one line.
    pub const fn doc(self) -> &'static str {
        self.kind().doc
    }

    /// The keys that it takes in a plan, in addition to `target` and `weight`.
    ///
    /// ```
    /// assert_eq!(nemesis::FaultKind::ClockBump.keys(), ["clock"]);
    /// ```
    pub fn keys(self) -> Vec<&'static str> {
        self.kind().takes.iter().map(|field| field.name()).collect()
    }

    /// Whether synced bytes are lost.
    pub const fn damages(self) -> bool {
        self.kind().damages
    }

    /// Whether it ends its targets' processes without warning, so that they cannot finish their work.
    pub const fn is_crash(self) -> bool {
        matches!(self, FaultKind::Kill) || self.cuts_power()
    }

    /// Whether it is a crash that also loses what was not synced.
    pub const fn cuts_power(self) -> bool {
        matches!(self, FaultKind::PowerFailure | FaultKind::TornWrite)
    }

    /// Whether it makes writes to the disk fail.
    pub const fn fails_writes(self) -> bool {
        matches!(self, FaultKind::DiskFull | FaultKind::DiskError)
    }

    /// Whether it ends its targets' processes in any way, so that they must start again.
    pub const fn ends_process(self) -> bool {
        self.is_crash() || self.damages() || matches!(self, FaultKind::Restart | FaultKind::Stop)
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// One fault of a plan: what, to whom.
///
/// ```yaml
/// - {fault: partition, shape: clients, target: leader}
/// - {fault: partition, cut: [n1>n2, n3>n1]}
/// - {fault: partition, groups: [[n1, n2], [n3, n4, n5]]}
/// - {fault: slow, target: n1, peers: n2, link: {delay: 50ms}}
/// - {fault: loss, target: all, link: {loss: 0.2}}
/// - {fault: cpu-limit, target: one, limit: {cpus: 0.1}}
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct Fault {
    /// What is done.
    pub fault: FaultKind,
    /// To whom (everything but a partition between nodes). Defaults to one node at random.
    #[serde(default)]
    pub target: Target,
    /// Which links are cut (partition).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<Shape>,
    /// These links are cut, `n1>n2` or `clients>n1`, instead of a shape's (partition).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cut: Vec<Link>,
    /// The links between nodes of different groups are cut, instead of a shape's (partition).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<Vec<NodeName>>,
    /// Reset connections instead of holding their bytes (partition).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reset: bool,
    /// What the links do (slow, loss, duplicate, reorder, corrupt).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<LinkShape>,
    /// Only the links between the target and these (slow, loss, duplicate, reorder, corrupt): one
    /// link can be slow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peers: Option<Target>,
    /// What the clock does (clock-bump, clock-strobe, clock-drift).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<ClockChange>,
    /// What the disk does (slow-disk, disk-full).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskTrouble>,
    /// What the node may use (cpu-limit, memory-limit).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<Limits>,
    /// How often this one is drawn, against the others of its lane.
    #[serde(default = "one", skip_serializing_if = "is_one")]
    pub weight: u32,
}

pub(crate) const ZERO_WEIGHT: &str = "a `weight` of 0 means never; leave the fault out instead";

pub(crate) fn one() -> u32 {
    1
}
pub(crate) fn is_one(n: &u32) -> bool {
    *n == 1
}

impl Fault {
    /// The node that an `isolate-one` names.
    pub(crate) fn isolated(&self) -> Option<&NodeName> {
        match (&self.target, self.shape) {
            (Target::Named(names), Some(Shape::IsolateOne)) if names.len() == 1 => names.first(),
            _ => None,
        }
    }

    /// What the cluster must be able to do.
    pub fn needs(&self) -> Set<Capability> {
        let mut needs = self.link.map(|l| l.needs()).unwrap_or_default();
        needs.extend(match self.shape {
            Some(shape) if shape.of_clients() => Some(Capability::Clients),
            _ => self.fault.kind().needs,
        });
        needs.extend(self.named_ends().any(|end| &**end == CLIENTS).then_some(Capability::Clients));
        needs
    }

    /// Whether its target depends on which node leads.
    pub fn needs_leader(&self) -> bool {
        let mut targets = std::iter::once(&self.target).chain(&self.peers);
        targets.any(|target| matches!(target, Target::Leader | Target::Follower))
            || self.shape.is_some_and(Shape::needs_leader)
    }

    /// The nodes that `cut` and `groups` name, and perhaps the clients.
    pub fn named_ends(&self) -> impl Iterator<Item = &NodeName> {
        self.cut.iter().flat_map(|l| [&l.from, &l.to]).chain(self.groups.iter().flatten())
    }

    /// What does not fit together in this fault, if anything.
    pub fn mistake(&self) -> Option<String> {
        let kind = self.fault.kind();
        let fields = [
            (Field::Shape, self.shape.is_some()),
            (Field::Cut, !self.cut.is_empty()),
            (Field::Groups, !self.groups.is_empty()),
            (Field::Reset, self.reset),
            (Field::Link, self.link.is_some()),
            (Field::Peers, self.peers.is_some()),
            (Field::Clock, self.clock.is_some()),
            (Field::Disk, self.disk.is_some()),
            (Field::Limit, self.limit.is_some()),
        ];
        let needless = fields.iter().find(|(field, given)| *given && !kind.takes.contains(field));
        if let Some((field, _)) = needless {
            let name = field.name();
            let whose = FaultKind::ALL.iter().filter(|other| other.kind().takes.contains(field));
            let whose: Vec<&str> = whose.map(|other| other.name()).collect();
            return Some(format!("`{}` takes no `{name}`; that belongs to {}", kind.name, whose.join(", ")));
        }
        if self.weight == 0 {
            return Some(ZERO_WEIGHT.to_owned());
        }
        self.link.and_then(|link| link.mistake()).or_else(|| (kind.mistake)(self))
    }

    /// In words: `kill leader`, `partition isolate-one`.
    pub fn describe(&self) -> String {
        let reset = if self.reset { " (reset)" } else { "" };
        match self.shape {
            Some(shape) if shape.of_clients() || self.isolated().is_some() => {
                format!("{} {shape} {}{reset}", self.fault, self.target)
            }
            Some(shape) => format!("{} {shape}{reset}", self.fault),
            None if self.fault == FaultKind::Partition => {
                let links = self.cut.iter().map(|l| format!("{}>{}", l.from, l.to)).collect::<Vec<_>>();
                let sides = self.groups.iter().map(|g| g.join(" ")).collect::<Vec<_>>().join(" | ");
                let parts = [links.join(" "), sides];
                let parts = parts.iter().filter(|p| !p.is_empty()).map(String::as_str).collect::<Vec<_>>();
                format!("{} {}{reset}", self.fault, parts.join(", "))
            }
            None => match &self.peers {
                Some(peers) => format!("{} {} to {peers}", self.fault, self.target),
                None => format!("{} {}", self.fault, self.target),
            },
        }
    }
}
