//! Runs one client during the load: it takes arrivals, counts their outcomes, and reconnects or moves to another node.

use super::{Connection, HOLD_BACK, SETTLE, Shared, arrivals};
use crate::{
    adapter::exchange::Refusal,
    runner::{record::Stint, traffic::Fate},
    scenario::plan::ClientPlan,
    time::timeout,
};
use checkers::Meta;
use nemesis::Timeline;
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;
use workloads::Outcome;

/// Connects a client of the load before the load begins.
pub(crate) async fn connect_early(shared: &Shared, plan: &ClientPlan) -> Option<Connection> {
    let session = shared.session(shared.new_process(), plan.home, plan.fails_over);
    Some((session.process, shared.connect(&session).await.ok()?))
}

/// Works until the arrivals end or `stop` is cancelled. Returns how the client fared.
pub async fn load(shared: Arc<Shared>, plan: ClientPlan, stop: CancellationToken) -> Stint {
    load_on(None, shared, plan, None, stop).await
}

/// [`load`], starting with a connection that is already open. A client of a `surge` ends with it.
pub(crate) async fn load_on(
    mut early: Option<Connection>,
    shared: Arc<Shared>,
    plan: ClientPlan,
    surge: Option<Arc<Mutex<arrivals::Extra>>>,
    stop: CancellationToken,
) -> Stint {
    let (start, end) = shared.arrivals.window();
    // With fewer clients than nodes, each serves several nodes, for equal parts of the load.
    let nodes = (shared.voters - plan.home).div_ceil(shared.clients) as u64;
    let mut moves = (1..nodes)
        .map(|i| (start + (end - start) / nodes * i, plan.home + i as usize * shared.clients))
        .peekable();
    let (mut home, mut was_focused) = (plan.home, false);
    let turn = |home: usize| match plan.fails_over {
        true => shared.arrivals.focus().unwrap_or((home + 1) % shared.voters),
        false => home,
    };
    let mut process = early.as_ref().map_or_else(|| shared.new_process(), |(process, _)| *process);
    let (mut stint, mut kind, mut class) = (Stint::default(), String::new(), String::new());
    let mut uncounted = surge.as_ref();
    // Whether each operation goes to the client's own node only.
    let stays = !plan.fails_over || shared.retries == 0 && !shared.client_programs && shared.sender.is_none();
    while !stop.is_cancelled() && surge.as_ref().is_none_or(|it| !it.lock().is_over(shared.clock.now())) {
        let session = shared.session(process, home, plan.fails_over);
        let began = shared.clock.now();
        let connected = match early.take() {
            Some((_, client)) => Some(Ok(client)),
            // A program that is slow to start must not hold up the end of the load.
            None if shared.client_programs => {
                let left = Duration::from_nanos(shared.arrivals.window().1.saturating_sub(began));
                stop.run_until_cancelled(timeout(left, shared.connect(&session))).await.flatten()
            }
            None => Some(shared.connect(&session).await),
        };
        let Some(Ok(mut client)) = connected else {
            if let Some(extra) = surge.as_ref().filter(|_| !shared.client_programs) {
                extra.lock().refused_at = Some(shared.clock.now());
            }
            home = turn(home);
            let stopped = rest(&stop).await;
            stint.unserved_ns += shared.clock.now() - began;
            // A surge replaces its clients, and so connects no faster than its requests are due.
            if stopped || surge.is_some() || shared.clock.now() >= shared.arrivals.window().1 {
                return stint;
            }
            continue;
        };
        if let Some(extra) = uncounted.take() {
            extra.lock().clients += 1;
        }
        loop {
            // A system that answers at once leaves the others no turn: neither faults nor timers.
            tokio::task::consume_budget().await;
            let now = shared.clock.now();
            let focus = shared.arrivals.focus().filter(|_| plan.fails_over);
            let returning = std::mem::replace(&mut was_focused, focus.is_some()).then_some(plan.home);
            let moving = focus.or(returning).filter(|node| *node != home);
            let moving = moving.or_else(|| moves.next_if(|(at, _)| *at <= now).map(|(_, node)| node));
            let arrival = match &surge {
                _ if moving.is_some() => None,
                Some(extra) => {
                    shared.arrivals.next_in_surge(&mut extra.lock(), now, process, &session.home.name)
                }
                None => shared.arrivals.next(now, process, &session.home.name),
            };
            let Some((due, op)) = arrival else {
                if let Some(op) = shared.arrivals.parting(process) {
                    let phase = Some(SETTLE.into());
                    let meta = Meta { node: Some(session.home.name.clone()), phase, ..Meta::default() };
                    shared.ask(&mut *client, process, op, meta).await;
                }
                let Some(node) = moving else { return stint };
                (home, process) = (node, shared.new_process());
                break;
            };
            if due > shared.clock.now() {
                tokio::select! {
                    biased;
                    () = Timeline::sleep_until(&shared.clock, due) => shared.lateness.note(shared.note_wake_up(due)),
                    () = stop.cancelled() => return stint,
                }
            }
            let began = shared.clock.now();
            let op = shared.arrivals.admit((due, op), began, process, &session.home.name);
            let meta = Meta { node: Some(session.home.name.clone()), intended: Some(due), ..Meta::default() };
            let access = shared.access(&op);
            kind.clear();
            kind.push_str(op.f());
            op.class().clone_into(&mut class);
            let (outcome, refusal) =
                shared.ask_in_detail(&mut *client, process, op, meta, shared.op_timeout).await;
            let is_conflict = refusal == Some(Refusal::Conflict);
            let fate = shared.fate(&outcome, refusal);
            {
                let (mut service, now) = (shared.service.lock(), shared.clock.now());
                if is_conflict && began < shared.arrivals.window().1 {
                    *service.conflicts.entry(kind.clone()).or_default() += 1;
                }
                service.count(&kind, &outcome, began.saturating_sub(due), now);
                if let Some(traffic) = &mut service.traffic {
                    traffic.count(&class, home, began..now, fate);
                    service.count_share(
                        (&kind, access),
                        home,
                        began,
                        (&outcome, shared.fate_for_shares(&outcome, refusal)),
                    );
                }
                match outcome {
                    Outcome::Ok(..) => service.succeeded(access, stays.then_some(home), began, now),
                    Outcome::Fail(_) => drop(service.refused.insert(access, began)),
                    Outcome::Info(_) => {}
                }
            }
            let mut over = stop.is_cancelled() || shared.journal.failed();
            let mut reconnects = false;
            match outcome {
                Outcome::Ok(..) => stint.ok += 1,
                Outcome::Fail(_) if is_conflict => {}
                Outcome::Fail(_) => {
                    stint.refused += 1;
                    home = turn(home);
                    over |= rest(&stop).await;
                    reconnects = plan.fails_over || refusal == Some(Refusal::Disconnected);
                }
                Outcome::Info(_) => {
                    stint.unanswered += 1;
                    home = turn(home);
                    reconnects = true;
                }
            }
            if fate == Fate::Failed {
                if surge.is_some() {
                    shared.arrivals.shed(&kind);
                }
                stint.unserved_ns += shared.clock.now() - began;
            }
            if over {
                return stint;
            }
            if reconnects {
                process = shared.new_process();
                break;
            }
        }
    }
    stint
}

/// Waits a little; true if the run was stopped meanwhile.
async fn rest(stop: &CancellationToken) -> bool {
    timeout(HOLD_BACK, stop.cancelled()).await.is_some()
}
