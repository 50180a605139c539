//! The keys of the section `system` for the bundled cluster.

use crate::scenario::{SystemSection, Test, aliases, system_section::BUNDLED};
use nemesis::{Range, Span};
use paxos_kv::{
    core::{Lie, Protocol, Style},
    eventual::{Level, Repair, Stamps},
};
use serde::{Deserialize, Deserializer, Serialize, de};
use sorted::Map;
use std::{fmt, sync::Arc};

/// The bundled cluster with its settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "the settings of a system")]
pub(crate) struct Bundled {
    /// Its name.
    pub(crate) name: String,
    /// How clients speak to the nodes.
    pub(crate) interface: Interface,
    /// How the nodes agree.
    pub(crate) protocol: Protocol,
    /// When their log reaches the disk.
    pub(crate) fsync: Fsync,
    /// A bug to plant; see `tribunal list`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) bug: Option<String>,
    /// How many more nodes learn and never vote. They are numbered behind the others.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) learners: u32,
    /// Nodes that lie, and how: `{n3: equivocate}`.
    #[serde(skip_serializing_if = "Map::is_empty", alias = "byzantine")]
    pub(crate) lies: Map<String, Lie>,
    /// How often the leader is heard.
    pub(crate) heartbeat: Span,
    /// For how long an acceptor promises itself to a leader.
    pub(crate) lease: Span,
    /// After how much silence a node wants to lead.
    pub(crate) election: Range,
    /// After how many applied entries a node takes a snapshot; 0 for never.
    pub(crate) snapshot_every: u64,
    /// How many slots at least stay in its log then, for nodes that are a little behind.
    pub(crate) keep: u64,
    /// Under `multi-paxos`: among how many groups the keys are divided, each with a log of its own.
    #[serde(skip_serializing_if = "Option::is_none", alias = "shards")]
    pub(crate) groups: Option<u32>,
    /// How transactions over several groups keep their promise.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) style: Option<Style>,
    /// Under `eventual`: how many nodes have a copy of each key; all if it is left out.
    #[serde(skip_serializing_if = "Option::is_none", alias = "replicas")]
    pub(crate) copies: Option<u32>,
    /// Under `eventual`: how copies come to agree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) repair: Option<Vec<Repair>>,
    /// Under `eventual`: how often a node compares its copies with those of another one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sync: Option<Span>,
    /// Under `eventual`: where stamps come from.
    #[serde(skip_serializing_if = "Option::is_none", alias = "timestamps")]
    pub(crate) stamps: Option<Stamps>,
    /// Under `eventual`: how many copies a write waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) write_level: Option<Level>,
    /// Under `eventual`: how many copies a read waits for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) read_level: Option<Level>,
    /// Under `eventual`: whether clients that may turn to another node do so for each request, as
    /// drivers that spread their load.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) roaming: Option<bool>,
    /// Under `eventual`: whether clients forget the newest stamp that they were shown. Others tell it
    /// with each request, so that their next write is newer wherever they turn.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) forgetful: Option<bool>,
    /// Set only while a file is read; afterwards it is [`SystemSection::claims`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) claims: Option<String>,
}

impl Default for Bundled {
    fn default() -> Self {
        Bundled {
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
        }
    }
}

impl Bundled {
    /// The settings in a test of the bundled cluster. Other systems have none, and get the defaults.
    pub(crate) fn of(test: &Test) -> Bundled {
        test.system.get().cloned().unwrap_or_default()
    }

    /// The names that `--set` takes: the fields of this struct, as serde knows them.
    pub(super) fn setting_names() -> impl Iterator<Item = &'static str> {
        struct Fields<'a>(&'a mut &'static [&'static str]);
        impl<'de> Deserializer<'de> for Fields<'_> {
            type Error = de::value::Error;

            fn deserialize_any<V: de::Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
                Err(de::Error::custom("only the names are read"))
            }

            fn deserialize_struct<V: de::Visitor<'de>>(
                self,
                _: &'static str,
                fields: &'static [&'static str],
                visitor: V,
            ) -> Result<V::Value, Self::Error> {
                *self.0 = fields;
                self.deserialize_any(visitor)
            }

            serde::forward_to_deserialize_any! {
                bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
                newtype_struct seq tuple tuple_struct map enum identifier ignored_any
            }
        }
        let mut fields: &[&str] = &[];
        let _ = Bundled::deserialize(Fields(&mut fields));
        let is_setting =
            |name: &&str| !["name", "claims"].contains(name) && aliases::canonical("system", name) == *name;
        fields.iter().copied().filter(is_setting)
    }
}

impl From<Bundled> for SystemSection {
    fn from(mut bundled: Bundled) -> Self {
        let claims = bundled.claims.take();
        let mut section = SystemSection::of(Arc::new(bundled));
        section.claims = claims;
        section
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
