//! Keeps sending operations after healing while more of them fail than before the faults, to see whether that lasts.

use super::{HOLD_BACK, SETTLE, Shared};
use crate::{
    runner::{
        shares::{Place, Series},
        traffic::Fate,
    },
    time::{sleep, timeout},
};
use checkers::Meta;
use futures_util::future::join_all;
use std::{ops::Range, time::Duration};
use workloads::Outcome;

const POLL: Duration = Duration::from_millis(20);
/// How long it may take to get the first few outcomes, if the load has ended right after a fault.
const FIRST_LOOK: Duration = Duration::from_secs(2);

/// Says what still fails after `patience`. `faults` spans all faults, and `rate` is that of the load. A search saves the
/// time of a `close_look`: at each node by itself, and at a system that the load has hardly used since the last heal.
pub(crate) async fn examine(
    shared: &Shared,
    faults: Range<u64>,
    (rate, patience): (f64, Duration),
    close_look: bool,
) -> Option<String> {
    if close_look {
        send_until(shared, rate, FIRST_LOOK, || shared.service.lock().shares[0].has_enough_since(faults.end))
            .await;
    }
    let duties = shared.service.lock().duties(shared.voters, faults.start);
    let mut open = Vec::new();
    for (operation, access) in shared.service.lock().shares[0].operations() {
        let is_everywhere = duties.contains(&(access, Some(0)));
        let each =
            (0..shared.voters).filter(|_| is_everywhere && close_look && shared.voters > 1).map(Place::Node);
        let places = [if is_everywhere { Place::AllNodes } else { Place::AnyNode }].into_iter().chain(each);
        open.extend(places.flat_map(|place| [0, 1].map(|errors| (operation.clone(), place, errors))));
    }
    let series = |(operation, place, errors): &(String, Place, usize)| {
        let mut all = shared.service.lock().shares[*errors].series(operation, *place, faults.end);
        all.retain(|it| !it.is_too_short());
        all
    };
    open.retain(|it| {
        Some(series(it)).is_some_and(|all| !all.is_empty() && all.iter().all(Series::is_suspect))
    });
    send_until(shared, rate, patience, || {
        open.retain(|it| {
            Some(series(it)).is_some_and(|all| !all.is_empty() && !all.iter().any(Series::has_recovered))
        });
        open.is_empty()
    })
    .await;
    open.into_iter().find_map(|subject| {
        let all = series(&subject);
        let raised: Option<Vec<_>> = all.iter().map(Series::raised).collect();
        let best = raised?.into_iter().map(|tally| tally.share()).reduce(f64::max)?;
        let (operation, place, _) = subject;
        let at = if let Place::Node(node) = place { format!(" at {}", shared.members[node].name) } else { String::new() };
        Some(format!(
            "{:.0} % of the `{operation}` operations{at} still failed {:.0} s after healing, against {:.0} % before the first fault{}",
            100.0 * (1.0 - best),
            (shared.clock.now() - faults.end) as f64 / 1e9,
            100.0 * (1.0 - all[0].before.share()),
            shared.last_error(&operation)
        ))
    })
}

/// Says which keys still take no write after `patience`. The workload keeps to the suspect ones from now on.
pub(crate) async fn examine_keys(shared: &Shared, (rate, patience): (f64, Duration)) -> Option<String> {
    // Each attempt may leave a write of unknown outcome for the checker.
    const RATE: f64 = 20.0;
    const KEYS: usize = 4;
    let suspects = || Vec::from_iter(shared.service.lock().stuck_keys.suspects());
    let (layout, deadline) =
        (shared.notes.lock().keys.clone(), shared.clock.now() + patience.as_nanos() as u64);
    loop {
        let tried = Vec::from_iter(suspects().into_iter().take(KEYS));
        let indices = Vec::from_iter(tried.iter().map(|key| layout.index(*key)));
        if tried.is_empty() || !shared.arrivals.confine_keys(&indices) {
            return None;
        }
        let stuck = || Vec::from_iter(suspects().into_iter().filter(|key| tried.contains(key)));
        let left = Duration::from_nanos(deadline.saturating_sub(shared.clock.now())).max(patience / 3);
        send_until(shared, if rate > 0.0 { rate.min(RATE) } else { RATE }, left, || {
            stuck().len() < tried.len()
        })
        .await;
        if stuck() == tried {
            let keys = Vec::from_iter(tried.iter().map(i64::to_string)).join(", ");
            let which = if tried.len() == 1 { "the key" } else { "the keys" };
            let error = shared.last_error(SETTLE);
            return Some(format!(
                "after healing, writes to {which} {keys} kept failing while others succeeded{error}"
            ));
        }
    }
}

/// Continues the workload with the load's number of clients, and no faster than the load.
async fn send_until(shared: &Shared, rate: f64, limit: Duration, mut is_done: impl FnMut() -> bool) {
    if is_done() {
        return;
    }
    let clients = shared.clients.max(shared.voters);
    let interval = if rate > 0.0 { Duration::from_secs_f64(clients as f64 / rate) } else { POLL / 10 };
    let (stop, stopped) = tokio::sync::watch::channel(false);
    let client = |nth: usize| {
        let offset = interval.mul_f64(nth as f64 / clients as f64);
        send(shared, nth % shared.voters, (offset, interval), stopped.clone())
    };
    let watch = async {
        let done = async {
            while !is_done() {
                sleep(POLL).await;
            }
        };
        timeout(limit, done).await;
        stop.send_replace(true);
    };
    futures_util::join!(join_all((0..clients).map(client)), watch);
}

async fn send(
    shared: &Shared,
    node: usize,
    (mut pause, interval): (Duration, Duration),
    mut stopped: tokio::sync::watch::Receiver<bool>,
) {
    let (name, mut open) = (&shared.members[node].name, None);
    let meta = || Meta { node: Some(name.clone()), phase: Some(SETTLE.into()), ..Meta::default() };
    while timeout(pause, stopped.wait_for(|it| *it)).await.is_none() {
        pause = interval.max(HOLD_BACK);
        if open.is_none() {
            let session = shared.session(shared.new_process(), node, false);
            open = shared.connect(&session).await.ok().map(|client| (session.process, client));
        }
        let Some((process, client)) = &mut open else { continue };
        let (op, call) = (shared.arrivals.any(*process, name), shared.clock.now());
        let (name_of_op, access) = (op.f().to_owned(), shared.access(&op));
        let (outcome, refusal) =
            shared.ask_in_detail(&mut **client, *process, op, meta(), shared.op_timeout).await;
        let fate = shared.fate_for_shares(&outcome, refusal);
        shared.service.lock().count_share((&name_of_op, access), node, call, (&outcome, fate));
        if fate != Fate::Failed {
            pause = interval.saturating_sub(Duration::from_nanos(shared.clock.now() - call));
        }
        open.take_if(|_| fate == Fate::Failed || matches!(outcome, Outcome::Info(_)));
    }
    if let Some((process, mut client)) = open
        && let Some(parting) = shared.arrivals.parting(process)
    {
        shared.ask(&mut *client, process, parting, meta()).await;
    }
}
