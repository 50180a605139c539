//! Who can be put on trial: the section `system` of a test file, and what is behind it.
//!
//! Most systems are declared: by a test file, or by one that ships (`shipped`). Where that does not
//! do, [`paxos_kv_grpc`] is the adapter to read first, and to copy; [`paxos_kv_http`] is the second
//! face of the same cluster.

pub(crate) mod declared;
mod etcd;
pub(crate) mod maelstrom;
mod nats;
pub mod null;
pub(crate) mod paxos_kv;
mod postgres;
mod redis;
pub(crate) mod section;
pub(crate) mod shipped;
mod support;
mod zookeeper;

use crate::adapter::Adapter;
use ::paxos_kv::codec::{level_to, style_to};
pub(crate) use ::paxos_kv::{codec::sign, core::ClientKey, eventual::Settings as Replication};
pub use ::paxos_kv::{
    core::{Backoff, Lie, Protocol, Style},
    eventual::{Level, Repair, Stamps},
};
use clap::ValueEnum;
use declared::{Declared, DeclaredAdapter};
use nemesis::{NodeName, Range, Span};
use paxos_kv::grpc::PaxosKv;
use paxos_kv::http::PaxosKvHttp;
use paxos_kv::words::Terms;
pub use paxos_kv::{grpc as paxos_kv_grpc, http as paxos_kv_http};
use serde::{Deserialize, Serialize};
use sorted::Map;
use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

/// A healthy system may need at least this long, in nanoseconds, until it serves again under a
/// fault that lasts: it elects a leader, and waits until the lease of the last one is over.
pub const FAILOVER: u64 = 2_000_000_000;

/// The same for a system of which nothing is known.
const UNKNOWN_FAILOVER: u64 = 10_000_000_000;

/// The claim of a system whose copies agree later.
pub(crate) const EVENTUAL: &str = "eventual";

/// The bundled cluster's name.
pub const BUNDLED: &str = "paxos-kv";

/// The system of the program that this library is a part of: see [`crate::main`].
static OWN: OnceLock<Arc<dyn Adapter>> = OnceLock::new();

/// From now on this program's own system can be named, and is on trial unless told otherwise.
pub(crate) fn set_own(adapter: Arc<dyn Adapter>) {
    // The first one stays: a program has one `main`.
    let _ = OWN.set(adapter);
}

/// The system of this very program, if it has one.
pub(crate) fn own() -> Option<&'static Arc<dyn Adapter>> {
    OWN.get()
}

/// Who is on trial. All settings but the name are those of the bundled cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct SystemSpec {
    /// Its name.
    pub name: String,
    /// How clients speak to the nodes.
    pub interface: Interface,
    /// How the nodes agree.
    pub protocol: Protocol,
    /// When their log reaches the disk.
    pub fsync: Fsync,
    /// A bug to plant; see `tribunal list`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bug: Option<String>,
    /// How many more nodes learn and never vote. They are numbered behind the others.
    #[serde(skip_serializing_if = "is_zero")]
    pub learners: u32,
    /// Nodes that lie, and how: `{n3: equivocate}`.
    #[serde(skip_serializing_if = "Map::is_empty")]
    pub lies: Map<String, Lie>,
    /// How often the leader is heard.
    pub heartbeat: Span,
    /// For how long an acceptor promises itself to a leader.
    pub lease: Span,
    /// After how much silence a node wants to lead.
    pub election: Range,
    /// After how many applied entries a node takes a snapshot; 0 for never.
    pub snapshot_every: u64,
    /// How many slots at least stay in its log then, for nodes that are a little behind.
    pub keep: u64,
    /// Under `multi-paxos`: among how many groups the keys are divided, each with a log of its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub groups: Option<u32>,
    /// How transactions over several groups keep their promise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub style: Option<Style>,
    /// Under `eventual`: how many nodes have a copy of each key; all if it is left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u32>,
    /// Under `eventual`: how copies come to agree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair: Option<Vec<Repair>>,
    /// Under `eventual`: how often a node compares its copies with those of another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync: Option<Span>,
    /// Under `eventual`: where stamps come from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stamps: Option<Stamps>,
    /// Under `eventual`: how many copies a write waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub write_level: Option<Level>,
    /// Under `eventual`: how many copies a read waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_level: Option<Level>,
    /// Under `eventual`: whether clients that may turn to another node do so for each request, as
    /// drivers that spread their load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub roaming: Option<bool>,
    /// Under `eventual`: whether clients forget the newest stamp that they were shown. Others tell it
    /// with each request, so that their next write is newer wherever they turn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub forgetful: Option<bool>,
    /// Any other system.
    #[serde(skip)]
    pub(crate) declared: Option<Box<Declared>>,
}

impl Default for SystemSpec {
    fn default() -> Self {
        SystemSpec {
            name: BUNDLED.to_owned(),
            interface: Interface::Grpc,
            protocol: Protocol::MultiPaxos,
            fsync: Fsync::Group,
            bug: None,
            learners: 0,
            lies: Map::new(),
            heartbeat: Span::ms(50),
            lease: Span::ms(600),
            election: Range { min: Span::ms(150), max: Span::ms(400) },
            snapshot_every: 100_000,
            keep: 10_000,
            groups: None,
            style: None,
            copies: None,
            repair: None,
            sync: None,
            stamps: None,
            write_level: None,
            read_level: None,
            roaming: None,
            forgetful: None,
            declared: None,
        }
    }
}

impl SystemSpec {
    /// A system that has no settings here.
    pub fn named(name: &str) -> Self {
        SystemSpec { name: name.to_owned(), ..SystemSpec::default() }
    }

    /// By what it wants to be judged, if not by the strictest.
    pub(crate) fn claims(&self) -> Option<String> {
        if !self.is_foreign() && !self.protocol.decides() {
            return (!self.copies_are_linearizable()).then(|| EVENTUAL.to_owned());
        }
        if !self.is_foreign() {
            return self.is_flexible().then(|| EVENTUAL.to_owned());
        }
        self.declared.as_ref()?.claims()?.ok()
    }

    /// Whether it has settings other than a built-in system's defaults.
    pub(crate) fn has_changed_settings(&self) -> bool {
        match &self.declared {
            Some(declared) => declared.has_changed_settings(),
            None => *self != SystemSpec { interface: self.interface, ..SystemSpec::named(&self.name) },
        }
    }

    /// The built-in test that reveals its planted bug.
    pub(crate) fn test_of_bug(&self) -> Option<&'static str> {
        Some(::paxos_kv::bugs::find(self.bug.as_ref()?).ok()?.info().workload)
    }

    /// Whether transactions are seen in halves until they are over.
    fn is_flexible(&self) -> bool {
        self.style.is_some_and(|style| style != Style::Rigid)
    }

    /// For how long it is left alone before the last reads: what was begun must have ended.
    pub(crate) fn rest(&self) -> Duration {
        Duration::from_secs(if self.is_flexible() { 5 } else { 0 })
    }

    /// What clients say with each command: the levels of writes and of reads, and the style of
    /// transactions, as the cluster's protocol has them.
    pub(crate) fn terms(&self) -> Terms {
        let [write, read] = self.levels();
        let style = style_to(self.style.unwrap_or_default()) as i32;
        let [roaming, forgetful] = [self.roaming, self.forgetful].map(Option::unwrap_or_default);
        Terms { write, read, style, roaming, forgetful }
    }

    /// Whether any read meets any write on some copy, in an order that no clock decides.
    fn copies_are_linearizable(&self) -> bool {
        self.levels_meet() && self.stamps == Some(Stamps::Ordered)
    }

    /// Whether a client finds what it, or another that it has heard of, has written or read before.
    pub(crate) fn levels_meet(&self) -> bool {
        let repairs = self.repair.as_ref().is_none_or(|repairs| repairs.contains(&Repair::Read));
        let [write, read] = [self.write_level, self.read_level].map(Option::unwrap_or_default);
        let quorum = |level: Level| matches!(level, Level::Quorum | Level::All);
        repairs && quorum(write) && quorum(read) && self.stamps != Some(Stamps::Raised)
    }

    /// Why some requests are refused that others would serve, if so.
    pub(crate) fn refuses_by_design(&self, nodes: usize) -> Option<&'static str> {
        let some = !self.is_foreign() && self.copies.is_some_and(|copies| (copies as usize) < nodes);
        some.then_some("not every node has a copy of each key")
    }

    /// Whether clocks decide which of two writes is newer.
    pub(crate) fn goes_by_clocks(&self) -> bool {
        !self.protocol.decides() && self.stamps != Some(Stamps::Ordered)
    }

    /// How copies are kept, where they agree later.
    pub(crate) fn replication(&self, nodes: usize) -> Replication {
        let usual = Replication::default();
        Replication {
            copies: self.copies.map_or(usual.copies, |copies| copies as usize).min(nodes),
            repairs: self.repair.clone().unwrap_or(usual.repairs),
            sync_every: self.sync.map_or(usual.sync_every, |sync| sync.0),
            stamps: self.stamps.unwrap_or_default(),
        }
    }

    /// The levels of writes and of reads, as the cluster's protocol has them.
    fn levels(&self) -> [i32; 2] {
        [self.write_level, self.read_level].map(|level| level_to(level.unwrap_or_default()) as i32)
    }

    /// What it is, in one line.
    pub(crate) fn doc(&self) -> &str {
        let declared = self.declared.as_ref().map(|declared| declared.doc.as_str());
        declared.unwrap_or(
            "the bundled cluster: Paxos in four kinds, Raft, Byzantine agreement, copies that agree later",
        )
    }

    /// Whether it is another than the bundled cluster.
    pub(crate) fn is_foreign(&self) -> bool {
        self.name != BUNDLED
    }

    /// What it is, in a few words.
    pub(crate) fn describe(&self) -> String {
        if self.is_foreign() {
            return self.name.clone();
        }
        let bug = self.bug.as_ref().map(|bug| format!(", planted bug {bug}")).unwrap_or_default();
        let learners = match self.learners {
            0 => String::new(),
            1 => ", 1 of them a learner".to_owned(),
            n => format!(", {n} of them learners"),
        };
        let lies = self.lies.iter().map(|(node, lie)| format!(", {node} lies ({})", lie.name()));
        format!("{}, fsync {}{learners}{bug}{}", self.protocol, self.fsync, lies.collect::<String>())
    }

    /// Who is on trial, for people: `etcd`, `paxos-kv (multi-paxos)`.
    pub(crate) fn title(&self) -> String {
        if self.is_foreign() { self.name.clone() } else { format!("{} ({})", self.name, self.protocol) }
    }

    /// How long a healthy system may need until it serves again without its leader, in nanoseconds.
    pub fn failover_ns(&self) -> u64 {
        if let Some(declared) = &self.declared {
            return declared.failover.ns();
        }
        if self.is_foreign() {
            return UNKNOWN_FAILOVER;
        }
        FAILOVER.max(self.lease.ns() + self.election.max.ns() + 1_000_000_000)
    }

    /// The adapter that starts the nodes with these settings, by this program, and speaks to them.
    /// `run` names the run, and permits planted bugs.
    pub fn adapter(&self, program: PathBuf, run: String, seed: u64, nodes: &[NodeName]) -> Arc<dyn Adapter> {
        if let Some(declared) = &self.declared {
            return Arc::new(DeclaredAdapter::new((**declared).clone(), run, None));
        }
        if let Some(own) = own().filter(|own| own.name() == self.name) {
            return own.clone();
        }
        let ms = |span: Span| span.0.as_millis().to_string();
        let mut arguments: Vec<String> = [
            ("--protocol", self.protocol.to_string()),
            ("--fsync", self.fsync.to_string()),
            ("--heartbeat-ms", ms(self.heartbeat)),
            ("--lease-ms", ms(self.lease)),
            ("--election-ms", format!("{}..{}", ms(self.election.min), ms(self.election.max))),
            ("--snapshot-every", self.snapshot_every.to_string()),
            ("--keep", self.keep.to_string()),
            ("--seed", seed.to_string()),
        ]
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect();
        if !self.protocol.decides() {
            let Replication { copies, repairs, sync_every, stamps } = self.replication(nodes.len());
            let names = |repair: &Repair| repair.to_possible_value().map(|value| value.get_name().to_owned());
            let repairs: Vec<String> = repairs.iter().filter_map(names).collect();
            let stamps =
                stamps.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
            arguments.extend([
                format!("--copies={copies}"),
                format!("--repair={}", repairs.join(",")),
                format!("--sync-ms={}", sync_every.as_millis()),
                format!("--stamps={stamps}"),
            ]);
        }
        arguments.extend(self.groups.map(|groups| format!("--groups={groups}")));
        arguments.extend(self.bug.iter().flat_map(|bug| ["--bug".to_owned(), bug.clone()]));
        let mut paxos = PaxosKv::new(program, arguments, run, nodes);
        (paxos.protocol, paxos.lies) = (self.protocol, self.lies.clone());
        paxos.voters = nodes.len() as u32 - self.learners;
        paxos.terms = self.terms();
        paxos.one_log = self.protocol.decides() && self.groups.is_none_or(|groups| groups == 1);
        paxos.refuses = self.refuses_by_design(nodes.len());
        match self.interface {
            Interface::Grpc => Arc::new(paxos),
            Interface::Http => Arc::new(PaxosKvHttp::new(paxos)),
        }
    }

    /// What does not fit together, if anything.
    pub fn mistake(&self) -> Option<String> {
        if let Some(declared) = &self.declared {
            return declared.mistake();
        }
        if self.is_foreign() && own().is_none_or(|own| own.name() != self.name) {
            return Some(format!("there is no system `{}` (there is {BUNDLED})", self.name));
        }
        if let Some(Err(unknown)) = self.bug.as_deref().map(::paxos_kv::bugs::find) {
            return Some(unknown.to_string());
        }
        if self.learners > 0 && !self.protocol.has_learners() {
            return Some(format!("`learners` are not for `{}`: it has none", self.protocol));
        }
        let several = self.groups.is_some_and(|groups| groups > 1);
        if several && (self.protocol != Protocol::MultiPaxos || self.learners > 0) {
            return Some("`groups` are for multi-paxos, without learners".to_owned());
        }
        if self.style.is_some() && !several {
            return Some("`style` is for transactions over several `groups`: give their number".to_owned());
        }
        let of_copies = [
            ("copies", self.copies.is_some()),
            ("repair", self.repair.is_some()),
            ("sync", self.sync.is_some()),
            ("stamps", self.stamps.is_some()),
            ("write-level", self.write_level.is_some()),
            ("read-level", self.read_level.is_some()),
            ("roaming", self.roaming.is_some()),
            ("forgetful", self.forgetful.is_some()),
        ];
        if let (true, Some((name, _))) =
            (self.protocol.decides(), of_copies.into_iter().find(|(_, given)| *given))
        {
            return Some(format!("`{name}` is for the protocol eventual, and this is {}", self.protocol));
        }
        if self.copies == Some(0) {
            return Some("`copies` is 0; each key needs at least one".to_owned());
        }
        let fractions = |span: Span| span.is_zero() || !span.ns().is_multiple_of(1_000_000);
        let spans = [
            ("heartbeat", self.heartbeat),
            ("lease", self.lease),
            ("election", self.election.min),
            ("sync", self.sync.unwrap_or(Span::ms(1))),
        ];
        if let Some((name, span)) = spans.into_iter().find(|(_, span)| fractions(*span)) {
            return Some(format!("`{name}` is {span}; it must be whole milliseconds, and at least one"));
        }
        (self.lease.0 < self.heartbeat.0 * 2).then(|| {
            format!(
                "the `lease` of {} must last for at least two heartbeats of {}",
                self.lease, self.heartbeat
            )
        })
    }
}

fn is_zero(n: &u32) -> bool {
    *n == 0
}

/// How clients speak to the bundled cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Interface {
    /// gRPC. Clients can repeat an operation under the same identity.
    #[default]
    Grpc,
    /// HTTP, one attempt for each operation.
    Http,
}

/// When the bundled cluster's log reaches the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Fsync {
    /// One fsync for each batch of records, before it is answered for.
    Always,
    /// Like `always`, with the records of many batches in one fsync.
    #[default]
    Group,
    /// Written, never synced: a power failure would lose it. For measuring only.
    None,
}

impl fmt::Display for Fsync {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Fsync::Always => "always",
            Fsync::Group => "group",
            Fsync::None => "none",
        })
    }
}
