//! Before the load: every kind of operation succeeds, and the test reads its results correctly.

use super::{
    NoProgress, Trial,
    keys::{self, Allocation, Sent},
    script, server_error,
};
use crate::{
    adapter::{
        Session,
        exchange::{self, Exchange},
        hooks::{MappingCheck, is_read},
    },
    exit::Refused,
    runner::{
        key_layout::keys_of,
        service::Access,
        worker::{self, HOLD_BACK, Shared, WARM_UP},
    },
    scenario::Test,
    time::sleep,
};
use anyhow::Result;
use async_trait::async_trait;
use checkers::{Meta, Op};
use std::{sync::Arc, time::Duration};
use workloads::{Client, Outcome};

/// How many more operations may be sent to see a result of each kind.
const OPERATIONS: usize = 60;
/// How long a suspicion must last, in nanoseconds: a replica may only be behind.
const PATIENCE: u64 = 3_000_000_000;

/// How often an operation of a script is sent while it fails.
const ATTEMPTS: usize = 3;

/// What watches the responses, if a user has mapped them. What a result should be is known of built-in and declared
/// workloads only.
pub(super) fn mapping<'a>(trial: &'a Trial, shared: &Shared) -> Option<&'a dyn MappingCheck> {
    trial
        .hooks
        .mapping()
        .filter(|_| trial.plan.scenario.has_built_in_workload() || shared.rehearsal.is_some())
}

pub(super) fn refusal(why: String) -> Refused {
    Refused(format!("warm-up shows a likely mapping error, so the system was not tested: {why}"))
}

/// Why the run cannot begin, if these kinds of operation have never succeeded.
pub(super) fn no_progress(trial: &Trial, shared: &Shared, kinds: &[&str]) -> String {
    let (within, error) = (trial.plan.scenario.bounds.set_up, shared.last_error(kinds[0]));
    let mut why =
        format!("no {} succeeded within {within} before the load began{error}", kinds.join(", no "));
    why.extend(trial.hooks.unanswered().map(|cause| format!("\n  {cause}")));
    let log = trial.hooks.client_log().and_then(|log| log.get()).map(|log| hosts::tail(log));
    if let Some(log) = log.filter(|log| !log.is_empty()) {
        why += &format!("\n  the end of clients.log:\n    {}", log.replace('\n', "\n    "));
    }
    why
}

/// `run` and `try` both apply it, after the allocator has chosen `keys`.
pub(crate) async fn warm_up(trial: &Trial, shared: &Arc<Shared>, keys: &Allocation) -> Result<()> {
    let scenario = &trial.plan.scenario;
    let rehearsal = shared.rehearsal.as_ref().map(|rehearsal| rehearsal as &dyn MappingCheck);
    let mut mapping = mapping(trial, shared);
    mapping.take_if(|_| trial.options.trusts_mapping).map(MappingCheck::finish);
    if mapping.is_some() {
        let mut sent = keys.recorded.clone();
        // An invariant that fails before any write is the test's mistake.
        if scenario.own_operations().is_some_and(|own| own.has_invariants()) {
            send(shared, shared.arrivals.final_ops().into_iter().take(OPERATIONS / 4).collect()).await;
        }
        sent.extend(send(shared, first_operations(trial, shared, keys)).await);
        if let Some(why) = script::unchecked_case(scenario, &sent) {
            return Err(refusal(why).into());
        }
        if let Some(why) = server_error::lasting(scenario, shared, &sent, keys.writer).await {
            return Err(refusal(why).into());
        }
    }
    let until = shared.clock.now() + scenario.bounds.set_up.ns();
    let cold = worker::each_kind(shared.clone(), WARM_UP, &scenario.operations(), until).await;
    if !cold.is_empty() {
        if let Some(why) = mapping.and_then(MappingCheck::unusable) {
            return Err(refusal(why).into());
        }
        let why = no_progress(trial, shared, &cold) + &keys::way_to_small_keys(scenario);
        return Err(match keys::are_out_of_range(trial, shared).await {
            true => Refused(why).into(),
            false => NoProgress(why).into(),
        });
    }
    if let Some(mapping) = mapping {
        confirm(shared, rehearsal.unwrap_or(mapping), mapping, &scenario.operations()).await;
        let (own, mut reads) = (scenario.own_operations(), scenario.all_operations());
        reads.retain(|f| own.map_or(*f == "read", |own| own.is_read(f)));
        let (unusable, suspicion) =
            (mapping.unusable().or_else(|| mapping.missing_key(&reads)), mapping.finish());
        let unexpected = |it: &dyn MappingCheck| Some(it.finish()? + &keys::way_to_small_keys(scenario));
        if let Some(why) = unusable.or(rehearsal.map_or(suspicion, unexpected)) {
            return Err(refusal(why).into());
        }
    }
    Ok(())
}

/// The index of the key for the first operations, which is still empty if there is such a key.
pub(super) fn scripted_key(test: &Test, keys: &Allocation) -> i64 {
    let is_first_used = keys.recorded.iter().any(|sent| keys_of(&sent.op).contains(&keys.layout.key(0)));
    i64::from(is_first_used && test.workload.keys > 1)
}

/// The operations that show each case of the workload.
fn first_operations(trial: &Trial, shared: &Shared, keys: &Allocation) -> Vec<Op> {
    let test = &trial.plan.scenario;
    let index = scripted_key(test, keys);
    let Some(own) = test.own_operations().filter(|own| own.has_model()) else {
        return script::of_register(shared, &test.operations(), index > 0);
    };
    let mut last_value = keys.last_value;
    let script = own.script(keys.layout.key(index), &mut last_value);
    shared.arrivals.skip_values(last_value);
    script
}

/// A client that keeps what its last operation has noted.
struct Noting<'a>(&'a mut dyn Client, Exchange);

#[async_trait]
impl Client for Noting<'_> {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let (outcome, exchange) = exchange::capture(self.0.invoke(op)).await;
        self.1 = exchange.clone();
        exchange::restore(exchange);
        outcome
    }
}

fn meta(session: &Session) -> Meta {
    Meta { node: Some(session.home.name.clone()), phase: Some(WARM_UP.into()), ..Meta::default() }
}

/// Sends operations in order through the first node that takes writes, until a write's outcome is unknown.
async fn send(shared: &Shared, script: Vec<Op>) -> Vec<Sent> {
    let (mut all, home) = (Vec::new(), shared.spare.lock().as_ref().map_or(0, |(node, _)| *node));
    for node in (0..shared.voters).map(|nth| (home + nth) % shared.voters).filter(|_| !script.is_empty()) {
        let mut open =
            shared.spare.lock().take_if(|(home, _)| *home == node).map(|(_, connection)| connection);
        let mut wrote = false;
        'script: for op in &script {
            for _ in 0..ATTEMPTS {
                let process = open.as_ref().map_or_else(|| shared.new_process(), |(process, _)| *process);
                let session = shared.session(process, node, false);
                let connected = match open.take() {
                    Some((_, client)) => Ok(client),
                    None => shared.connect(&session).await,
                };
                let Ok(mut client) = connected else { break 'script };
                let (mut noting, began) = (Noting(&mut *client, Exchange::default()), shared.clock.now());
                let outcome = shared.ask(&mut noting, process, op.clone(), meta(&session)).await;
                let (exchange, is_write) = (noting.1, shared.access(op) == Access::Write);
                all.push(Sent {
                    op: op.clone(),
                    outcome: outcome.clone(),
                    exchange,
                    node,
                    process: Some(process),
                    took: Duration::from_nanos(shared.clock.now() - began),
                });
                match outcome {
                    Outcome::Ok(..) => wrote |= is_write,
                    Outcome::Fail(_) => {}
                    Outcome::Info(_) if is_write => return all,
                    Outcome::Info(_) => break,
                }
                open = Some((process, client));
                if !matches!(outcome, Outcome::Fail(_)) {
                    break;
                }
            }
        }
        if wrote {
            *shared.spare.lock() = open.map(|connection| (node, connection));
            break;
        }
    }
    all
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
