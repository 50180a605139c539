//! Before the load: every kind of operation succeeds, and the test reads its results correctly.

use super::{NoProgress, Trial, keys};
use crate::{
    adapter::hooks::{MappingCheck, is_read},
    exit::Refused,
    runner::worker::{self, HOLD_BACK, Shared, WARM_UP},
    time::sleep,
};
use anyhow::Result;
use checkers::Meta;
use std::sync::Arc;
use workloads::Outcome;

/// How many more operations may be sent to see a result of each kind.
const OPERATIONS: usize = 60;
/// How long a suspicion must last, in nanoseconds: a replica may only be behind.
const PATIENCE: u64 = 3_000_000_000;

/// Returns a warning for the report, if there is one.
pub(super) async fn warm_up(trial: &Trial, shared: &Arc<Shared>) -> Result<Option<String>> {
    let scenario = &trial.plan.scenario;
    let warning = keys::choose(trial, shared).await?;
    // What a result should be is known of built-in and declared workloads only.
    let rehearsal = shared.rehearsal.as_ref().map(|rehearsal| rehearsal as &dyn MappingCheck);
    let mapping = trial.hooks.mapping().filter(|_| scenario.has_built_in_workload() || rehearsal.is_some());
    mapping.inspect(|mapping| mapping.start(shared.workload));
    let within = scenario.bounds.set_up;
    let cold =
        worker::each_kind(shared.clone(), WARM_UP, &scenario.operations(), shared.clock.now() + within.ns())
            .await;
    if let Some(first) = cold.first() {
        let (cold, error) = (cold.join(", no "), shared.last_error(first));
        let mut why = format!("no {cold} succeeded within {within} before the load began{error}");
        let log = trial.hooks.client_log().and_then(|log| log.get()).map(|log| hosts::tail(log));
        if let Some(log) = log.filter(|log| !log.is_empty()) {
            why += &format!("\n  the end of clients.log:\n    {}", log.replace('\n', "\n    "));
        }
        return Err(NoProgress(why).into());
    }
    if let Some(mapping) = mapping {
        confirm(shared, rehearsal.unwrap_or(mapping), &scenario.operations()).await;
        let suspicion = mapping.finish();
        if let Some(why) = rehearsal.map_or(suspicion, MappingCheck::finish) {
            return Err(Refused(format!(
                "warm-up shows a likely mapping error, so the system was not tested: {why}"
            ))
            .into());
        }
    }
    Ok(warning)
}

/// Sends operations one by one until the mapping is confirmed, or a suspicion has lasted.
async fn confirm(shared: &Shared, mapping: &dyn MappingCheck, kinds: &[&str]) {
    // A load without reads still ends with them.
    let mut reads = shared.arrivals.final_ops();
    reads.retain(|op| (is_read(op) || shared.rehearsal.is_some()) && !kinds.contains(&op.f()));
    reads.truncate(OPERATIONS / 4);
    let goes_on = |sent: usize| {
        sent < 2 * reads.len()
            || mapping.suspicion().is_some()
            || !mapping.is_confirmed() && sent < OPERATIONS
    };
    let (mut sent, mut until) = (0, u64::MAX);
    for node in (0..shared.voters).cycle().take(OPERATIONS) {
        if !goes_on(sent) || shared.clock.now() >= until {
            return;
        }
        let process = shared.new_process();
        let session = shared.session(process, node, false);
        let connected = shared.connect(&session).await;
        until = until.min(shared.clock.now() + PATIENCE);
        let Ok(mut client) = connected else { continue };
        loop {
            let op = match shared.arrivals.parting(process) {
                Some(release) => release,
                None if !goes_on(sent) || shared.clock.now() >= until => return,
                None if sent % 2 == 1 && !reads.is_empty() => reads[sent / 2 % reads.len()].clone(),
                None => shared.arrivals.any(process, &session.home.name),
            };
            sent += 1;
            if sent > OPERATIONS {
                sleep(HOLD_BACK).await;
            }
            let meta = Meta {
                node: Some(session.home.name.clone()),
                phase: Some(WARM_UP.into()),
                ..Meta::default()
            };
            if !matches!(shared.ask(&mut *client, process, op, meta).await, Outcome::Ok(..)) {
                break;
            }
        }
    }
}
