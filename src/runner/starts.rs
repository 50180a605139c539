//! Reads what nodes log at the starts that succeed, since such a line cannot be why another start fails.

use super::{crashes::ExitWatch, record::Record, run::Trial, service::Access, worker::Shared};
use nemesis::{AnyKind, FaultKind, Notice, Receipt};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{Read, Seek, SeekFrom},
    ops::Range,
    path::{Path, PathBuf},
};

/// The most bytes that are read of one start.
const LONGEST: u64 = 4 << 20;

/// Learns from a part of a node's log that a successful start has written.
pub(super) fn learn(trial: &Trial, node: usize, bytes: Range<u64>) {
    let read = |log: &PathBuf| {
        let (mut file, mut text) = (File::open(log).ok()?, Vec::new());
        file.seek(SeekFrom::Start(bytes.start)).ok()?;
        file.take(bytes.end.saturating_sub(bytes.start).min(LONGEST)).read_to_end(&mut text).ok()?;
        Some(text)
    };
    let Some(text) = trial.logs.get(node).and_then(read) else { return };
    trial.notes.lock().harmless_lines.learn(&hosts::secrets::mask_output(&String::from_utf8_lossy(&text)));
}

/// Learns from the first start of each node. Call it when the system has begun to serve.
pub(super) async fn learn_from_first(trial: &Trial) {
    let (cluster, mut lengths) = (&trial.defendant, Vec::new());
    for (node, log) in cluster.uncut().iter().zip(&trial.logs) {
        cluster.fetch_log(node).await;
        lengths.push(length(log));
    }
    if lengths.is_empty() {
        return;
    }
    // Only now, so that nothing that a node logged as it gave up is included.
    cluster.deaths().await;
    for (at, (node, logged)) in cluster.uncut().iter().zip(lengths).enumerate() {
        if cluster.death_of(&node.name).is_none() {
            learn(trial, at, 0..logged);
        }
    }
}

pub(super) fn length(log: &Path) -> u64 {
    log.metadata().map_or(0, |file| file.len())
}

/// Where each node's log stood around the starts that follow crashes.
pub(super) struct RestartLogs {
    logs: Vec<PathBuf>,
    /// By step and node: what was logged between the start and the first response.
    parts: Mutex<BTreeMap<usize, Vec<Range<u64>>>>,
}

impl RestartLogs {
    pub(super) fn new(logs: Vec<PathBuf>) -> Self {
        RestartLogs { logs, parts: Mutex::default() }
    }

    pub(super) fn on_fault(&self, notice: &Notice<AnyKind>) {
        if !notice.kind.built_in().is_some_and(FaultKind::is_crash) {
            return;
        }
        let (mut parts, lengths) = (self.parts.lock(), self.logs.iter().map(|log| length(log)));
        let parts = parts.entry(notice.step).or_default();
        match notice.phase {
            "stop" => *parts = lengths.map(|length| length..length).collect(),
            "stopped" => parts.iter_mut().zip(lengths).for_each(|(part, length)| part.end = length),
            _ => {}
        }
    }

    /// Learns from the restarts that are known to have succeeded. A recovery may log what a first start does not.
    pub(super) fn learn(&self, trial: &Trial, shared: &Shared, exits: &ExitWatch, record: &Record) {
        let (exits, faults, parts) = (exits.all(), record.all_faults(), self.parts.lock());
        for (at, node) in trial.plan.nodes.iter().enumerate() {
            let first_exit =
                exits.iter().find(|(_, exit)| exit.node == *node).map_or(u64::MAX, |(at_ns, _)| *at_ns);
            let crashes =
                faults.iter().filter(|it| parts.contains_key(&it.step) && super::excuses::hit(it, node));
            let crashes = Vec::from_iter(crashes.filter(|it| it.start_ns < first_exit));
            let member = shared.members.iter().position(|member| member.name == *node);
            let last_served =
                |access| member.map_or(0, |member| shared.service.lock().last((access, Some(member))));
            let served = last_served(Access::Read).max(last_served(Access::Write));
            // A node that only accepts connections may still be about to give up.
            let has_succeeded = |crash: &Receipt<AnyKind>| match trial.defendant.only_connects(node) {
                true => crash.end_ns < served && served < first_exit,
                false => crashes.iter().any(|later| later.start_ns > crash.end_ns),
            };
            for crash in crashes.iter().filter(|crash| crash.healed.seen && has_succeeded(crash)) {
                parts[&crash.step].get(at).into_iter().for_each(|part| learn(trial, at, part.clone()));
            }
        }
    }
}
