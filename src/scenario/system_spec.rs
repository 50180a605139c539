//! The section `system` of a test file, as data. `systems::section` connects it to implementations.

use super::{
    extensions::Extensions,
    system::{RunContext, System},
};
use crate::adapter::Adapter;
use nemesis::{NodeName, Range, Span};
pub use paxos_kv::core::Protocol;
use paxos_kv::{
    core::{Lie, Style},
    eventual::{Level, Repair, Stamps},
};
use serde::{Deserialize, Serialize};
use sorted::Map;
use std::{
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    path::PathBuf,
    sync::Arc,
};
use workloads::Config;

/// The bundled cluster's name.
pub const BUNDLED: &str = "paxos-kv";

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
    #[serde(skip_serializing_if = "Map::is_empty", alias = "byzantine")]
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
    #[serde(skip_serializing_if = "Option::is_none", alias = "shards")]
    pub groups: Option<u32>,
    /// How transactions over several groups keep their promise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub style: Option<Style>,
    /// Under `eventual`: how many nodes have a copy of each key; all if it is left out.
    #[serde(skip_serializing_if = "Option::is_none", alias = "replicas")]
    pub copies: Option<u32>,
    /// Under `eventual`: how copies come to agree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repair: Option<Vec<Repair>>,
    /// Under `eventual`: how often a node compares its copies with those of another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sync: Option<Span>,
    /// Under `eventual`: where stamps come from.
    #[serde(skip_serializing_if = "Option::is_none", alias = "timestamps")]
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
    /// The consistency model that the user asks for, in place of the system's own claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) claims: Option<String>,
    /// Any other system.
    #[serde(skip)]
    pub(crate) other: Option<Other>,
    /// These belong to the whole test. They are here because this is the only part of a
    /// [`Scenario`](super::Scenario) that can gain a field without breaking struct literals.
    #[serde(skip)]
    pub(crate) extensions: Extensions,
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
            claims: None,
            other: None,
            extensions: Extensions::default(),
        }
    }
}

/// A configured system, with what the user has changed about it.
#[derive(Clone)]
pub(crate) struct Other {
    pub(crate) system: Arc<dyn System>,
    pub(crate) changed: Config,
    pub(crate) failover: Option<Span>,
}

// A system is never modified, only replaced.
impl UnwindSafe for Other {}
impl RefUnwindSafe for Other {}

impl fmt::Debug for Other {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.system.name())
    }
}

/// The section of a system that a program has registered.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct Registered {
    name: String,
    #[serde(skip_serializing_if = "Config::is_empty")]
    pub(crate) settings: Config,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) claims: Option<String>,
    /// The system's own claim, stored for programs that check the run without knowing the system.
    #[serde(skip_serializing_if = "Option::is_none")]
    own_claim: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failover: Option<Span>,
}

impl Registered {
    pub(crate) fn of(spec: &SystemSpec) -> Self {
        let system = spec.definition();
        Registered {
            name: spec.name.clone(),
            settings: system.settings(),
            claims: spec.claims.clone(),
            own_claim: system.claims(),
            failover: spec.other.as_ref().and_then(|other| other.failover),
        }
    }

    /// Applies the section to a system.
    pub(crate) fn configure(self, system: Arc<dyn System>) -> Result<SystemSpec, String> {
        let mut spec = SystemSpec { claims: self.claims, ..SystemSpec::of(system) };
        spec.set(&self.settings)?;
        spec.other.iter_mut().for_each(|other| other.failover = self.failover);
        Ok(spec)
    }
}

impl SystemSpec {
    /// The `host:port` of each node, if the servers already run.
    pub(crate) fn addresses(&self) -> Vec<String> {
        self.declared().iter().flat_map(|system| system.addresses()).map(str::to_owned).collect()
    }

    /// A system that has no settings here.
    pub fn named(name: &str) -> Self {
        SystemSpec { name: name.to_owned(), ..SystemSpec::default() }
    }

    /// By what it wants to be judged, if not by the strictest.
    pub(crate) fn claims(&self) -> Option<String> {
        self.claims.clone().or_else(|| self.definition().claims())
    }

    /// How long a healthy system may need until it serves again without its leader, in nanoseconds.
    pub fn failover_ns(&self) -> u64 {
        let given = self.other.as_ref().and_then(|other| other.failover);
        given.unwrap_or_else(|| Span(self.definition().failover())).ns()
    }

    /// The adapter that starts the nodes with these settings, by this program, and speaks to them.
    /// `run` names the run, and permits planted bugs.
    pub fn adapter(&self, program: PathBuf, run: String, seed: u64, nodes: &[NodeName]) -> Arc<dyn Adapter> {
        self.definition().adapter(&RunContext { name: run, seed, nodes: nodes.to_vec(), program })
    }

    /// An adapter that is only asked what it supports.
    pub(crate) fn inspect(&self) -> Arc<dyn Adapter> {
        self.definition().adapter(&RunContext::default())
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
    /// One fsync for each batch of records, before it is acknowledged.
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
