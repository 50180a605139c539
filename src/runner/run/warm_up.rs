//! Before the load: every kind of operation succeeds, and the test reads its results correctly.

use super::{NoProgress, Trial, keys, script};
use crate::{
    adapter::{
        Session,
        hooks::{MappingCheck, is_read},
    },
    exit::Refused,
    runner::worker::{self, HOLD_BACK, Shared, WARM_UP},
    time::sleep,
};
use anyhow::Result;
use checkers::{Meta, Op};
use std::sync::Arc;
use workloads::Outcome;

/// How many more operations may be sent to see a result of each kind.
const OPERATIONS: usize = 60;
/// How long a suspicion must last, in nanoseconds: a replica may only be behind.
const PATIENCE: u64 = 3_000_000_000;

/// Returns warnings for the report.
pub(super) async fn warm_up(trial: &Trial, shared: &Arc<Shared>) -> Result<Vec<String>> {
    let scenario = &trial.plan.scenario;
    // What a result should be is known of built-in and declared workloads only.
    let rehearsal = shared.rehearsal.as_ref().map(|rehearsal| rehearsal as &dyn MappingCheck);
    let mapping = trial.hooks.mapping().filter(|_| scenario.has_built_in_workload() || rehearsal.is_some());
    let mapping = mapping.filter(|_| !trial.options.trusts_mapping);
    mapping.inspect(|mapping| mapping.start(shared.workload));
    let mut warnings = Vec::from_iter(keys::choose(trial, shared).await?);
    if mapping.is_some() {
        send(shared, script::of_register(shared, &scenario.operations())).await;
        // An invariant that fails before any write is the test's mistake.
        if scenario.own_operations().is_some_and(|own| own.has_invariants()) {
            send(shared, shared.arrivals.final_ops().into_iter().take(OPERATIONS / 4).collect()).await;
        }
    }
    let refusal = |why: String| {
        Refused(format!("warm-up shows a likely mapping error, so the system was not tested: {why}"))
    };
    let within = scenario.bounds.set_up;
    let cold =
        worker::each_kind(shared.clone(), WARM_UP, &scenario.operations(), shared.clock.now() + within.ns())
            .await;
    if let Some(first) = cold.first() {
        if let Some(why) = mapping.and_then(MappingCheck::unusable) {
            return Err(refusal(why).into());
        }
        let (cold, error) = (cold.join(", no "), shared.last_error(first));
        let mut why = format!("no {cold} succeeded within {within} before the load began{error}");
        why.extend(trial.hooks.unanswered().map(|cause| format!("\n  {cause}")));
        let log = trial.hooks.client_log().and_then(|log| log.get()).map(|log| hosts::tail(log));
        if let Some(log) = log.filter(|log| !log.is_empty()) {
            why += &format!("\n  the end of clients.log:\n    {}", log.replace('\n', "\n    "));
        }
        return Err(match keys::are_out_of_range(trial, shared).await {
            true => Refused(why).into(),
            false => NoProgress(why).into(),
        });
    }
    if let Some(mapping) = mapping {
        confirm(shared, rehearsal.unwrap_or(mapping), mapping, &scenario.operations()).await;
        let (own, mut reads) = (scenario.own_operations(), scenario.all_operations());
        reads.retain(|f| own.map_or(*f == "read", |own| own.is_read(f)));
        let mut missing = mapping.missing_key(&reads);
        // The final read of a key that has been emptied would never succeed.
        let fatal = missing
            .take_if(|_| own.map_or(scenario.operations().contains(&"delete"), |own| own.empties_keys()));
        warnings.extend(missing.map(|_| "a read of a missing key gets a status that `ok` does not name, such as 404, so it is not checked".to_owned()));
        let (unusable, suspicion) = (mapping.unusable().or(fatal), mapping.finish());
        if let Some(why) = unusable.or(rehearsal.map_or(suspicion, MappingCheck::finish)) {
            return Err(refusal(why).into());
        }
    }
    Ok(warnings)
}

fn meta(session: &Session) -> Meta {
    Meta { node: Some(session.home.name.clone()), phase: Some(WARM_UP.into()), ..Meta::default() }
}

/// Sends operations in order through the first node that takes writes, until a write's outcome is unknown.
async fn send(shared: &Shared, script: Vec<Op>) {
    for node in (0..shared.voters).filter(|_| !script.is_empty()) {
        let mut open =
            shared.spare.lock().take_if(|(home, _)| *home == node).map(|(_, connection)| connection);
        let mut wrote = false;
        for op in &script {
            let process = open.as_ref().map_or_else(|| shared.new_process(), |(process, _)| *process);
            let session = shared.session(process, node, false);
            let connected = match open.take() {
                Some((_, client)) => Ok(client),
                None => shared.connect(&session).await,
            };
            let Ok(mut client) = connected else { break };
            match shared.ask(&mut *client, process, op.clone(), meta(&session)).await {
                Outcome::Ok(..) => wrote |= !is_read(op),
                Outcome::Fail(_) => {}
                Outcome::Info(_) if is_read(op) => continue,
                Outcome::Info(_) => return,
            }
            open = Some((process, client));
        }
        if wrote {
            *shared.spare.lock() = open.map(|connection| (node, connection));
            return;
        }
    }
}

/// Sends operations one by one until the mapping is confirmed, or a suspicion has lasted. `responses`
/// also sees those that gave no result.
async fn confirm(shared: &Shared, mapping: &dyn MappingCheck, responses: &dyn MappingCheck, kinds: &[&str]) {
    // A load without reads still ends with them.
    let mut reads = shared.arrivals.final_ops();
    reads.retain(|op| (is_read(op) || shared.rehearsal.is_some()) && !kinds.contains(&op.f()));
    reads.truncate(OPERATIONS / 4);
    let goes_on = |sent: usize| {
        sent < 2 * reads.len()
            || mapping.suspicion().is_some()
            || responses.unusable().is_some()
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
            if !matches!(shared.ask(&mut *client, process, op, meta(&session)).await, Outcome::Ok(..)) {
                break;
            }
        }
    }
}
