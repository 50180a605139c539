//! What a system may observe of its run, and contribute to it, apart from operations.

use super::life_cycle::{Action, AgreementProbe};
use crate::warning::Warning;
use async_trait::async_trait;
use checkers::{Mop, Op, transactions::predicate};
use hosts::{Node, TestedCluster};
use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

pub(crate) type PartialReads = std::collections::BTreeMap<checkers::Key, PartialRead>;

/// A response that has announced further pages.
#[derive(Clone, Debug)]
pub(crate) struct PartialRead {
    /// What to change in the test.
    pub(crate) advice: String,
    /// The field or header.
    pub(crate) sign: String,
    /// Whether the shortest lists have that too, so that it may mean something else, such as a price.
    pub(crate) is_doubtful: bool,
}

/// Lives as long as one run.
#[async_trait]
pub(crate) trait RunHooks: Send + Sync {
    /// A fault of this kind has reached a phase: `start`, `started`, `stop` or `stopped`.
    fn on_fault(&self, _kind: &str, _phase: &'static str) {}

    /// Warnings for the report, once the load has ended.
    fn warnings(&self) -> Vec<Warning> {
        Vec::new()
    }

    /// Why a kind of operation has only ever timed out, if the client knows more than that.
    fn unanswered(&self) -> Option<String> {
        None
    }

    /// Waits, for at most `limit`, until the tester has not held up the nodes for `rest`.
    async fn quiesce(&self, _rest: Duration, _limit: Duration) -> Result<(), String> {
        Ok(())
    }

    /// Evaluates the `settled` probes once; `None` if the system declares none. The error says
    /// which probe does not hold, and what it answered.
    async fn settled(&self, _nodes: &[Node]) -> Option<Result<(), String>> {
        None
    }

    async fn act(&self, action: Action, _target: &Node) -> Result<(), String> {
        Err(action.unsupported())
    }

    fn agreement(&self) -> Option<&dyn AgreementProbe> {
        None
    }

    /// Writes many keys with one request. `None` if each has to be written by a client.
    async fn preload(&self, _via: &Node, _keys: std::ops::Range<i64>) -> Option<Result<(), String>> {
        None
    }

    /// Checks before the first write that servers which hold the user's data have space for the run's. Returns a
    /// warning if they do not tell.
    async fn check_space(&self, _nodes: &[Node]) -> Result<Option<String>, String> {
        Ok(None)
    }

    /// Returns once such a server is short of space, so that the load must end.
    async fn short_of_space(&self, _nodes: &[Node]) -> String {
        std::future::pending().await
    }

    /// Logs in the clients of the load, each at its node, so that the load need not wait for that.
    async fn log_in(&self, _homes: &[&Node]) {}

    /// Returns once the system has rejected a client's login so often that the test must be wrong.
    async fn rejected(&self) -> String {
        std::future::pending().await
    }

    /// What checks during warm-up that responses are read correctly, if a user wrote the mapping.
    fn mapping(&self) -> Option<&dyn MappingCheck> {
        None
    }

    /// A mistake in the test that makes the history worthless, once all clients have ended.
    async fn mistake(&self) -> Option<String> {
        None
    }

    /// What the clients have seen of the system, and the history does not show, that speaks against a pass.
    fn doubts(&self) -> Vec<String> {
        Vec::new()
    }

    /// The keys whose reads have returned only a part of a list, with what to change in the test.
    fn partial_reads(&self) -> PartialReads {
        PartialReads::new()
    }

    /// Removes what the run has created in the system, while the nodes still run. Returns a warning if
    /// something may be left.
    async fn clean_up(&self, _nodes: &[Node]) -> Option<String> {
        None
    }

    /// The run's directory exists, and no node has started.
    fn stored_in(&self, _store: &hosts::store::Store) {}

    /// The cluster exists, and no node has started.
    fn runs_on(&self, _cluster: &Arc<dyn TestedCluster>) {}

    /// How to start a node on data that it has already, if its command does more than that.
    fn manual_start(&self, _node: &Node) -> Option<ManualStart> {
        None
    }

    /// Where clients write their standard error, if they can.
    fn client_log(&self) -> Option<&OnceLock<PathBuf>> {
        None
    }
}

impl RunHooks for () {}

/// How to start a node without Tribunal.
#[derive(Clone, Debug, Default)]
pub(crate) struct ManualStart {
    /// They run side by side.
    pub(crate) commands: Vec<Vec<String>>,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) user: Option<String>,
    /// The first line for its standard input, if it takes its requests from there.
    pub(crate) input: Option<String>,
}

impl ManualStart {
    pub(crate) fn of(command: &std::process::Command) -> ManualStart {
        let text = |word: &std::ffi::OsStr| word.to_string_lossy().into_owned();
        let words = [command.get_program()].into_iter().chain(command.get_args()).map(text).collect();
        let environment = command.get_envs().filter_map(|(name, value)| Some((text(name), text(value?))));
        ManualStart { commands: vec![words], environment: environment.collect(), ..ManualStart::default() }
    }
}

/// Watches the responses of the warm-up for signs that they are misread.
pub(crate) trait MappingCheck: Sync {
    fn start(&self, workload: &'static str);
    /// Whether enough responses were read correctly.
    fn is_confirmed(&self) -> bool;
    fn suspicion(&self) -> Option<String>;
    /// A kind of response that has never given a result, so that its operations were unknown.
    fn unusable(&self) -> Option<String> {
        None
    }
    /// The response that one of these operations gives for a missing key, if it gives no result.
    fn missing_key(&self, _operations: &[&str]) -> Option<String> {
        None
    }
    /// A response that looks like success, but is neither `ok` nor `fail`.
    fn unclassified_success(&self) -> Option<String> {
        None
    }
    /// A sign that the system takes different keys for one. It is forgotten, since a single object may do that.
    fn take_suspicion_of_keys(&self) -> Option<String> {
        None
    }
    /// Stops watching, and returns the suspicion that remains.
    fn finish(&self) -> Option<String>;
}

/// Whether an operation changes nothing.
pub(crate) fn is_read(op: &Op) -> bool {
    match op {
        Op::Txn { mops } => mops.iter().all(|mop| matches!(mop, Mop::Read { .. })),
        Op::Custom { f, .. } => &**f == predicate::READ,
        _ => matches!(op, Op::Read { .. }),
    }
}
