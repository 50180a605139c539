//! Where the nodes live. The controller sees only [`TestedCluster`].
//!
//! ```text
//! Assembly = Processes + Network + Disks + Clocks
//!   process   children          TCP proxies       a local agent
//!   netns     children          iptables, tc      agents in the namespaces and a local one
//!   docker    containers        iptables, tc      agents in holder containers and a local one
//!   ssh       an agent's        iptables, tc      the agent on the host
//!   kubernetes: as ssh, with agents in pods or in ephemeral containers
//! ```
//! An external cluster has no such parts: the tester can neither start nor break it.

// Some helpers serve only the slow tests.
#![cfg_attr(all(test, not(feature = "slow-tests")), allow(unused))]
// What is printed goes through `console`.
#![cfg_attr(not(test), deny(clippy::print_stdout, clippy::print_stderr))]

#[macro_use]
pub mod console;

pub mod agent;
pub mod agents;
pub mod assembly;
pub mod blueprint;
pub mod capabilities;
pub mod children;
pub mod clean;
pub mod clocks;
pub mod command;
mod deaths;
mod descriptors;
pub mod disks;
pub mod docker;
mod durability;
mod endpoint;
mod excerpt;
pub mod external;
mod file_system;
mod file_watch;
pub mod firewall;
pub mod footprint;
#[doc(hidden)]
pub mod images;
mod interrupt;
pub mod kubernetes;
pub mod machine;
mod messages;
pub mod netns;
pub mod network;
mod node_traps;
pub mod owner;
pub mod ports;
pub mod process;
mod process_table;
mod process_tree;
pub mod processes;
pub mod program;
pub mod proxy;
mod roles;
pub mod secrets;
mod sharing;
pub mod spawner;
pub mod ssh;
pub mod store;

pub mod system;
pub mod timer;
#[cfg_attr(not(target_os = "linux"), path = "trap/elsewhere.rs")]
pub mod trap;
pub mod twins;

use anyhow::Result;
use async_trait::async_trait;
pub use blueprint::Blueprint;
pub use deaths::{Ending, Exit, quote_log};
#[doc(hidden)]
pub use descriptors::reserve as reserve_descriptors;
#[doc(hidden)]
pub use excerpt::excerpt;
pub use file_system::FileSystem;
use nemesis::{Capability, Cluster};
pub use node_traps::IO_URING_REFUSED;
pub use roles::{Listening, Role};
pub use sharing::SharedDirectory;
use sorted::Map;
use std::{
    fs::File,
    io::{Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    sync::Arc,
};
pub use system::{Claim, Node, Peer, System};

/// The file in a data directory that marks its set-up as complete. It lists the configuration files
/// that the tester wrote, one per line. Faults that damage data leave those alone.
pub const SET_UP_MARKER: &str = ".tribunal-made";

/// Ends the name of the data directory of a node's second process, a copy of the first one's.
pub const TWIN_SUFFIX: &str = "-twin";

/// What a test file says of the places where nodes live. Its section `cluster` explains each field.
#[derive(Clone, Debug, Default)]
#[allow(missing_docs)]
pub struct HostSpec {
    pub base_port: Option<u16>,
    pub image: Option<String>,
    pub compose: Option<PathBuf>,
    pub services: Vec<String>,
    pub ports: Map<String, u16>,
    pub hosts: Vec<String>,
    pub ssh_key: Option<PathBuf>,
    pub ssh_options: Vec<String>,
}

/// A cluster on trial: what the nemesis may do to it, and what only the controller does.
#[async_trait]
pub trait TestedCluster: Cluster {
    /// The nodes as adapters know them.
    fn members(&self) -> &[Node];
    /// The same, reached by what no fault cuts: for the tester's own looks.
    fn uncut(&self) -> &[Node] {
        self.members()
    }
    /// Starts everything and returns when every process exists.
    async fn set_up(&self) -> Result<()>;
    /// Makes all that the nodes have written so far safe from power failures.
    async fn sync_disks(&self) {}
    /// Ends everything. Never fails: what could not be ended is returned in words.
    async fn tear_down(&self) -> Vec<String>;
    /// Fetches the logs as `tear_down` does, but leaves everything running. Returns what has broken, in words.
    #[doc(hidden)]
    async fn collect(&self) -> Vec<String> {
        vec![]
    }
    /// Forgets the first `exits` exits and the warnings about the nodes, so that the next run sees only its own.
    #[doc(hidden)]
    fn forget_run(&self, _exits: usize) {}
    /// Nodes that ended by themselves, in words.
    async fn deaths(&self) -> Vec<String>;
    /// The entry of the last [`TestedCluster::deaths`] that is about this node.
    fn death_of(&self, _node: &nemesis::NodeName) -> Option<String> {
        None
    }
    /// The exits that have been noticed so far, in that order and without the first `skip`.
    /// [`TestedCluster::deaths`] looks for new ones.
    fn exits(&self, _skip: usize) -> Vec<Exit> {
        vec![]
    }
    /// Whether a restart policy has answered this node's latest exit, so that it is not down for good.
    #[doc(hidden)]
    fn is_restarting(&self, _node: &nemesis::NodeName) -> bool {
        false
    }
    /// Turns the restart policies off.
    #[doc(hidden)]
    async fn end_restarts(&self) {}
    /// Why a node fails its healthcheck, if it has one.
    #[doc(hidden)]
    async fn unhealthy(&self, _node: &nemesis::NodeName) -> Option<Unready> {
        None
    }
    /// Whether a node has asked for io_uring, and was refused because its calls are trapped or traced.
    #[doc(hidden)]
    fn refused_io_uring(&self) -> bool {
        false
    }
    /// The nodes that have died of a fatal signal while they were being stopped, since the last call, with that signal.
    #[doc(hidden)]
    fn take_shutdown_crashes(&self) -> Vec<(nemesis::NodeName, &'static str)> {
        vec![]
    }
    /// What happened differently from the plan without making the run inconclusive.
    fn warnings(&self) -> Vec<String> {
        vec![]
    }
    /// Deletes a node's pod and waits until it is gone. The node is dead until it is started.
    async fn delete_pod(&self, _node: &nemesis::NodeName) -> Result<(), String> {
        Err(processes::NO_PODS.to_owned())
    }
    /// What updates the nodes, if they are attached pods.
    fn rollouts(&self) -> Option<&dyn Rollouts> {
        None
    }
    /// Returns when a node is lost for good and its address may lead elsewhere, so that nothing more may be
    /// sent to it. [`TestedCluster::deaths`] says why.
    async fn lost_node(&self) -> nemesis::NodeName {
        std::future::pending().await
    }
    /// What each node uses, where that can be measured.
    async fn footprints(&self) -> Vec<Option<footprint::Footprint>> {
        vec![None; self.members().len()]
    }
    /// Brings the local copy of a node's log up to date, if the node logs elsewhere.
    async fn fetch_log(&self, _node: &Node) {}
    /// The last lines of a node's log, if it has one.
    fn log_tail(&self, node: &Node) -> String;
    /// As the nemesis sees it.
    fn as_cluster(self: Arc<Self>) -> Arc<dyn Cluster>;
}

/// A container that has run for this long has started successfully, by Docker's definition.
#[doc(hidden)]
pub const STABLE_AFTER: std::time::Duration = std::time::Duration::from_secs(10);

/// A failed healthcheck.
#[doc(hidden)]
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Unready {
    /// The failure in words.
    pub why: String,
    /// How long the check lets the node start. Zero once the engine has declared it unhealthy.
    pub allowance: std::time::Duration,
}

/// Rolling updates of the workloads that nodes belong to.
#[doc(hidden)]
#[async_trait]
pub trait Rollouts: Send + Sync {
    /// Replaces all pods of the targets' workloads, with another image if one is given, and waits for that.
    /// Returns what was done.
    async fn roll_out(
        &self,
        step: usize,
        targets: &[nemesis::NodeName],
        image: Option<&str>,
    ) -> Result<String, String>;
    /// Restores the images that a step has changed, also if it has failed, and waits for their pods.
    async fn roll_back(&self, step: usize) -> Result<(), String>;
}

/// One of the parts that a cluster is assembled from.
#[async_trait]
pub trait Part: Send + Sync {
    /// Whether it can do such a thing, and if not, why, and who can; `None` if that is not its
    /// business.
    fn supports(&self, _capability: Capability) -> Option<Result<(), String>> {
        None
    }
    /// Fetches the logs as `tear_down` does, but leaves everything running. Returns what has broken, in words.
    #[doc(hidden)]
    async fn collect(&self) -> Vec<String> {
        vec![]
    }
    /// Removes what it made. What could not be removed is returned in words.
    async fn tear_down(&self) -> Vec<String> {
        vec![]
    }
}

/// Nothing: for a cluster whose last part is put in later.
struct NoPart;

impl Part for NoPart {}

/// The last `wanted` bytes of a file as text, but at most `limit`. An ellipsis marks a line that the limit has cut,
/// so that the rest of a secret is recognised there.
fn end_of(path: &Path, wanted: u64, limit: u64) -> std::io::Result<String> {
    let most = wanted.min(limit);
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut before = *b"\n";
    if length > most {
        file.seek(SeekFrom::Start(length - most - 1))?;
        file.read_exact(&mut before)?;
    }
    let mut end = Vec::from(if before == *b"\n" || most == 0 || wanted <= limit { "" } else { "…" });
    file.take(most).read_to_end(&mut end)?;
    Ok(String::from_utf8_lossy(&end).into_owned())
}

/// The last lines of a file, for error messages.
pub fn tail(path: &Path) -> String {
    tail_within(path, u64::MAX)
}

/// [`tail`], of no more than the last `bytes` of the file.
pub fn tail_within(path: &Path, bytes: u64) -> String {
    const LINES: usize = 8;
    // A log may have any size.
    let text = end_of(path, bytes, 16 << 10).unwrap_or_default();
    let text = secrets::mask_output(&text);
    // Stack frames would crowd out the message above them.
    let useful =
        |line: &&str| !line.trim_matches([' ', '\t', '\r', '^', '~']).is_empty() && !is_stack_frame(line);
    let all: Vec<&str> = text.lines().filter(useful).collect();
    all[all.len().saturating_sub(LINES)..].join("\n")
}

/// Whether a line is a frame of Java's or Rust's stack traces.
fn is_stack_frame(line: &str) -> bool {
    let text = line.trim_start();
    let is_numbered = text.split_once(": ").is_some_and(|(number, _)| number.parse::<u16>().is_ok());
    text.len() < line.len() && (text.starts_with("at ") || is_numbered)
}

/// Waits until a condition holds, for ten seconds at most.
///
/// A socket that a test closes can stay open for a moment. A child process that another test is
/// starting has a copy of the socket until `exec`.
#[cfg(test)]
fn eventually(mut holds: impl FnMut() -> bool) {
    let begin = std::time::Instant::now();
    while !holds() {
        assert!(begin.elapsed().as_secs() < 10, "it does not come to hold");
        std::thread::yield_now();
    }
}
