//! The nodes' processes, wherever they run: what can be done to them is the same everywhere.

use crate::{
    Part,
    footprint::{self, Footprint},
};
use async_trait::async_trait;
use futures_util::future::join_all;
use nemesis::{Limits, NodeState, Usage};
use std::process::Command;

/// What is said when there is nothing to start a node with.
pub const NO_COMMAND: &str = "the adapter has no command";

/// What is said where no node can run twice.
pub const NO_TWINS: &str =
    "nodes run twice only where their connections can be trapped: use `--on process`, on Linux";

/// The error where no pod can be deleted.
pub(crate) const NO_PODS: &str = "only pods that Tribunal has attached to can be deleted";

/// The processes of all nodes of a cluster, by the nodes' indices. Errors are in words.
#[async_trait]
pub trait Processes: Part {
    /// Starts a node that is not running, with this command if that is ours to say. Returns when
    /// its process exists.
    async fn start(&self, i: usize, command: Option<Command>) -> Result<(), String>;
    /// Sends a node SIGKILL or its like, and returns when that is sent. It need not be running.
    async fn strike(&self, i: usize) -> Result<(), String>;
    /// Waits until a node that was struck is gone.
    async fn reap(&self, i: usize) -> Result<(), String>;
    /// Ends a node at once and waits until it is gone. It need not be running.
    async fn kill(&self, i: usize) -> Result<(), String> {
        self.strike(i).await?;
        self.reap(i).await
    }
    /// Asks a node to end and waits until it is gone; kills it if that takes too long.
    async fn stop(&self, i: usize) -> Result<(), String>;
    /// Stops a node in its tracks.
    async fn pause(&self, i: usize) -> Result<(), String>;
    /// Lets it go on.
    async fn resume(&self, i: usize) -> Result<(), String>;
    /// What the operating system says of it.
    async fn state(&self, i: usize) -> NodeState;
    /// Until told otherwise, it is right that this node ends.
    fn excuse(&self, i: usize, excused: bool);
    /// Forgets the first `exits` exits and the warnings about the nodes, so that the next run sees only its own.
    #[doc(hidden)]
    fn forget_run(&self, _exits: usize) {}
    /// Nodes that ended by themselves, in words.
    async fn deaths(&self) -> Vec<String>;
    /// The entry of the last [`Processes::deaths`] that is about this node.
    fn death_of(&self, _node: &nemesis::NodeName) -> Option<String> {
        None
    }
    /// See [`TestedCluster::exits`](crate::TestedCluster::exits).
    fn exits(&self, _skip: usize) -> Vec<crate::Exit> {
        vec![]
    }
    /// Whether the node's calls of `sync` and `syncfs` reach its disk.
    fn traps_syncs(&self, _i: usize) -> bool {
        false
    }
    /// Whether Kubernetes or the like restarts the nodes.
    fn is_orchestrated(&self) -> bool {
        false
    }
    /// Waits until a node exits and its restart policy has started it again. `false` if that will never be.
    #[doc(hidden)]
    async fn restart_after_exit(&self, _i: usize) -> bool {
        false
    }
    /// See [`TestedCluster::is_restarting`](crate::TestedCluster::is_restarting).
    #[doc(hidden)]
    fn is_restarting(&self, _i: usize) -> bool {
        false
    }
    /// Turns the restart policies off.
    #[doc(hidden)]
    async fn end_restarts(&self) {}
    /// Why a node fails its healthcheck, if it has one.
    #[doc(hidden)]
    async fn unhealthy(&self, _i: usize) -> Option<crate::Unready> {
        None
    }
    /// Whether a node has asked for io_uring, and was refused because its calls are trapped or traced.
    #[doc(hidden)]
    fn refused_io_uring(&self) -> bool {
        false
    }
    /// What happened differently from the plan.
    fn warnings(&self) -> Vec<String> {
        vec![]
    }
    /// Deletes its pod and waits until that is gone.
    async fn delete_pod(&self, _i: usize) -> Result<(), String> {
        Err(NO_PODS.to_owned())
    }
    /// What updates the nodes, if they are attached pods.
    fn rollouts(&self) -> Option<&dyn crate::Rollouts> {
        None
    }
    /// Returns the index of a node once it is lost for good.
    async fn lost(&self) -> usize {
        std::future::pending().await
    }
    /// Brings the local copy of its log up to date, if it logs elsewhere.
    async fn fetch_log(&self, _i: usize) {}
    /// Its process id, as the agent sees it that sets clocks.
    async fn pid(&self, i: usize) -> Option<i32>;
    /// Starts a second process with this command. From now on the nodes `theirs` reach it instead
    /// of the first one.
    async fn twin(&self, _i: usize, _theirs: &[usize], _command: Command) -> Result<(), String> {
        Err(NO_TWINS.to_owned())
    }
    /// Ends the second process, if there is one.
    async fn end_twin(&self, _i: usize) -> Result<(), String> {
        Ok(())
    }
    /// Limits what it may use.
    async fn limit(&self, _i: usize, _limits: Limits) -> Result<(), String> {
        Err("this kind of cluster cannot limit what its nodes use".to_owned())
    }
    /// The CPU time and memory of the first `nodes` nodes. By default their processes are local.
    async fn footprints(&self, nodes: usize) -> Vec<Option<Footprint>> {
        footprint::measure(join_all((0..nodes).map(|i| self.pid(i))).await).await
    }
    /// What it uses.
    async fn usage(&self, _i: usize) -> Usage {
        Usage::default()
    }
    /// Whether it is dead because it exceeded its memory limit.
    async fn ran_out_of_memory(&self, _i: usize) -> bool {
        false
    }
}
