//! The flags that choose a test and override its keys.

use super::SeedFlag;
use crate::{
    cli::{
        copies::Copies,
        heading, kubernetes,
        maelstrom::{MaelstromFlags, node_count},
        settings::setting,
    },
    scenario::{Environment, recovery::NodeAnomaly},
    systems::{Fsync, Protocol},
};
use hosts::FileSystem;
use nemesis::Span;
use std::{path::PathBuf, str::FromStr};
use workloads::{Distribution, ValueSize};

/// All of them, as `run` has them. Another command fills in the groups that it has.
#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct TestFlags {
    #[arg(skip)]
    pub(in crate::cli) purpose: Purpose,
    #[command(flatten)]
    pub(in crate::cli) system: SystemFlags,
    #[command(flatten)]
    pub(in crate::cli) common: CommonFlags,
    #[command(flatten)]
    pub(in crate::cli) rate: RateFlag,
    #[command(flatten)]
    pub(in crate::cli) faults: FaultFlags,
    #[command(flatten)]
    pub(in crate::cli) seed: SeedFlag,
    /// Check linearizability during the run, in bounded memory
    #[arg(long, hide_short_help = true, help_heading = heading::CHECKING)]
    pub(in crate::cli) online: bool,
    /// Anomalies about nodes that make a run unknown instead of invalid
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', hide_short_help = true, help_heading = heading::CHECKING)]
    pub(in crate::cli) ignore: Vec<NodeAnomaly>,
    #[command(flatten)]
    pub(in crate::cli) maelstrom: MaelstromFlags,
}

/// What a test is loaded for. That decides which test is taken if none is named.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(in crate::cli) enum Purpose {
    /// One run.
    #[default]
    Run,
    /// Runs with several seeds.
    Series,
    Simulation,
    /// The command makes its own fault plans, so `--bug` chooses no test and no plan.
    Search,
    /// The test is the file of the system.
    Try,
}

/// The flags of `run`, `sim`, `explore` and `bench`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct CommonFlags {
    /// A test file, a built-in test or a workload (see `tribunal list`) [default: tribunal.yaml, or else the bundled cluster]
    #[arg(value_name = "FILE|NAME")]
    pub(in crate::cli) test: Option<String>,
    #[command(flatten)]
    pub(in crate::cli) cluster: ClusterFlags,
    /// The workload, in place of the test's own
    // Only `explore` takes several.
    #[arg(short, long, value_name = "NAME", action = clap::ArgAction::Set, help_heading = heading::LOAD)]
    pub(in crate::cli) workload: Vec<String>,
    /// An option of the workload (see `tribunal list workloads`)
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting, help_heading = heading::LOAD)]
    pub(in crate::cli) option: Vec<(String, serde_json::Value)>,
    /// Number of concurrent clients; `2n` is two per node
    #[arg(long, visible_alias = "concurrency", value_name = "N", help_heading = heading::LOAD)]
    pub(in crate::cli) clients: Option<Clients>,
    /// Number of keys in use at any moment
    #[arg(long, visible_alias = "key-count", value_name = "N", hide_short_help = true, help_heading = heading::LOAD)]
    pub(in crate::cli) keys: Option<u32>,
    /// How operations are spread over the keys: uniform, zipfian or zipfian:EXPONENT
    #[arg(long, visible_alias = "key-distribution", value_name = "NAME", hide_short_help = true, help_heading = heading::LOAD)]
    pub(in crate::cli) distribution: Option<Distribution>,
    /// Write strings of this size in place of small integers, for example 256 or 4KiB
    #[arg(long, value_name = "BYTES", hide_short_help = true, help_heading = heading::LOAD)]
    pub(in crate::cli) value_size: Option<ValueSize>,
    /// The consistency model to check, in place of the system's default: an isolation level for
    /// transactions; `linearizable`, `sequential`, `causal` or a session guarantee for registers; `regular` for
    /// sets; `eventual` if effects may come late
    #[arg(long, visible_alias = "consistency-models", value_name = "MODEL", value_delimiter = ',', help_heading = heading::CHECKING)]
    pub(in crate::cli) claims: Vec<String>,
    #[command(flatten)]
    pub(in crate::cli) bundled: BundledFlags,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct ClusterFlags {
    /// Number of nodes
    #[arg(long, visible_alias = "node-count", value_name = "N", value_parser = node_count, help_heading = heading::SYSTEM)]
    pub(super) nodes: Option<u32>,
    /// Change a setting of the system, such as tls=true; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = setting, help_heading = heading::SYSTEM)]
    pub(super) set: Vec<(String, serde_json::Value)>,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct SystemFlags {
    /// The system under test: a name (see `tribunal list systems`), or a file that declares one
    #[arg(long, value_name = "FILE|NAME", help_heading = heading::SYSTEM)]
    pub(in crate::cli) system: Option<String>,
    /// Which unsynced creations, renames and deletions a power failure undoes: durable-entries (none),
    /// ordered (those since any sync) or strict (those since a sync of their directory)
    #[arg(long, value_name = "MODEL", hide_short_help = true, help_heading = heading::SYSTEM)]
    pub(in crate::cli) file_system: Option<FileSystem>,
    #[command(flatten)]
    pub(in crate::cli) hosts: HostFlags,
}

/// Where real nodes run, and with which programs.
#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct HostFlags {
    /// Where the nodes run
    #[arg(long, help_heading = heading::SYSTEM)]
    pub(in crate::cli) on: Option<Environment>,
    /// Test the services of this Compose file
    #[arg(long, value_name = "FILE", help_heading = heading::SYSTEM)]
    pub(in crate::cli) compose: Option<PathBuf>,
    /// The Compose services that clients talk to, unless the system has roles; a scaled service counts as several nodes
    #[arg(long, value_name = "NAME,…", requires = "compose", value_delimiter = ',', help_heading = heading::SYSTEM)]
    pub(in crate::cli) service: Vec<String>,
    /// The command of a Maelstrom node; for another system, the directory of its programs
    #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new(), help_heading = heading::SYSTEM)]
    pub(super) bin: Option<String>,
    #[command(flatten)]
    pub(in crate::cli) kubernetes: kubernetes::Flags,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct BundledFlags {
    /// The replication protocol
    #[arg(long, help_heading = heading::BUNDLED)]
    pub(super) protocol: Option<Protocol>,
    /// Inject a bug (see `tribunal list bugs`); in `run` and `sim`, test and fault plan default to those that reveal it
    #[arg(long, value_name = "NAME", help_heading = heading::BUNDLED)]
    pub(in crate::cli) bug: Option<String>,
    /// Number of additional non-voting nodes
    #[arg(long, value_name = "N", help_heading = heading::BUNDLED)]
    pub(super) learners: Option<u32>,
    /// When the write-ahead log is synced to disk
    #[arg(long, help_heading = heading::BUNDLED)]
    pub(super) fsync: Option<Fsync>,
    #[command(flatten)]
    pub(super) eventual: Copies,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct RateFlag {
    /// Operations per second over all clients, open loop; 0 for a closed loop
    #[arg(long, help_heading = heading::LOAD)]
    pub(super) rate: Option<f64>,
}

#[derive(Clone, Debug, Default, clap::Args)]
pub(in crate::cli) struct FaultFlags {
    /// How long load and faults last, for example 30s
    #[arg(long, value_name = "TIME", help_heading = heading::LOAD)]
    pub(in crate::cli) time_limit: Option<Span>,
    /// A fault plan or a fault (see `tribunal list plans` and `list faults`), a file, or `none`; several are separated by commas
    #[arg(long, value_name = "PLAN", help_heading = heading::LOAD)]
    pub(super) nemesis: Option<String>,
}

/// A number of clients: `10`, or `2n` for two per node.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli) struct Clients {
    pub(super) count: u32,
    pub(super) per_node: bool,
}

impl FromStr for Clients {
    type Err = &'static str;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let count = text.strip_suffix('n').unwrap_or(text).parse();
        let count = count.map_err(|_| "write a number such as 10, or 2n for two clients per node")?;
        Ok(Clients { count, per_node: text.ends_with('n') })
    }
}
