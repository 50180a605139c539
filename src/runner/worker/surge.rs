//! Sends the additional load of surges.
//!
//! A fixed number of clients would cap a surge as soon as the system slows down. In an open loop, a surge therefore
//! starts another client whenever a request is due and none is free.

use super::{Shared, arrivals::Extra, load_on};
use crate::{
    adapter::client_number,
    runner::record::Stint,
    scenario::{limits::SURGE_PROGRAMS, plan::ClientPlan},
    time::timeout,
};
use async_trait::async_trait;
use nemesis::{Effect, Step, Surge, SurgeSender};
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{
    runtime::Handle,
    task::{AbortHandle, JoinError, JoinSet},
};
use tokio_util::sync::CancellationToken;

/// How often a surge checks whether it needs more clients.
const TICK: Duration = Duration::from_millis(10);
/// The most clients that a surge adds to an open loop.
const MAX_CLIENTS: usize = 1_000;
/// More clients do not help while so many have yet to connect.
const MAX_CONNECTING: usize = 16;
/// The open files to reserve for those clients and their proxies, beside everything else.
pub(crate) const DESCRIPTORS: u64 = 16_384;
/// The share of a surge that must be sent for it to count as tested.
const DELIVERED: f64 = 0.8;
/// For this long after a refused connection, the system and not the tester is taken to limit a surge.
const REFUSING_NS: u64 = 500_000_000;

pub(crate) struct SurgeClients {
    shared: Arc<Shared>,
    /// The clients of the normal load. Additional ones are spread over the nodes in the same pattern.
    seats: Vec<ClientPlan>,
    rate: f64,
    scheduler: fn() -> Handle,
    tasks: Mutex<JoinSet<(usize, Stint)>>,
    /// The last task that had each client number. Two clients with one number would share their logins and locks.
    numbers: Mutex<BTreeMap<usize, AbortHandle>>,
}

impl SurgeClients {
    pub(crate) fn new(
        shared: Arc<Shared>,
        seats: Vec<ClientPlan>,
        rate: f64,
        scheduler: fn() -> Handle,
    ) -> Self {
        SurgeClients { shared, seats, rate, scheduler, tasks: Mutex::default(), numbers: Mutex::default() }
    }

    /// Waits for the requests that are still in flight. Returns how each client fared, with the index of its seat.
    pub(crate) async fn finish(&self) -> Result<Vec<(usize, Stint)>, JoinError> {
        let (mut tasks, mut all) = (std::mem::take(&mut *self.tasks.lock()), Vec::new());
        while let Some(ended) = tasks.join_next().await {
            all.push(ended?);
        }
        Ok(all)
    }

    fn start_client(&self, seat: usize, extra: &Arc<Mutex<Extra>>, stop: &CancellationToken) -> AbortHandle {
        let mut numbers = self.numbers.lock();
        let free = numbers.iter().find(|(_, task)| task.is_finished());
        let number = free.map_or(self.seats.len() + numbers.len(), |(number, _)| *number);
        let load =
            load_on(None, self.shared.clone(), self.seats[seat].clone(), Some(extra.clone()), stop.clone());
        let work = async move { (seat, client_number::with(number, load).await) };
        let task = self.tasks.lock().spawn_on(work, &(self.scheduler)());
        numbers.insert(number, task.clone());
        task
    }
}

#[async_trait]
impl SurgeSender for SurgeClients {
    async fn send(&self, step: &Step<Surge>, until: u64, stop: &CancellationToken) -> Effect {
        let (clock, factor, is_closed) = (self.shared.clock, step.fault.factor, self.rate == 0.0);
        let most = match (is_closed, self.shared.client_programs) {
            (true, _) => (self.seats.len() as f64 * (factor - 1.0)).ceil() as usize,
            (false, true) => SURGE_PROGRAMS,
            (false, false) => MAX_CLIENTS,
        };
        let (mut checked, mut refusing_ns) = (clock.now(), 0);
        let began = checked;
        let extra = Arc::new(Mutex::new(Extra::new(self.rate * (factor - 1.0), checked..until, step.choice)));
        let (mut clients, mut peak, mut seats) =
            (Vec::<AbortHandle>::new(), 0, (0..self.seats.len()).cycle());
        while clock.now() < until && !stop.is_cancelled() {
            clients.retain(|client| !client.is_finished());
            let now = clock.now();
            let unattended = now.saturating_sub(extra.lock().taken_until().max(checked));
            let room = (extra.lock().clients + MAX_CONNECTING).saturating_sub(clients.len());
            let wanted = if is_closed {
                most
            } else {
                (unattended as f64 / 1e9 * self.rate * factor).ceil().min(room as f64) as usize
            };
            let added = seats.by_ref().take(wanted.min(most - clients.len()));
            clients.extend(added.map(|seat| self.start_client(seat, &extra, stop)));
            if extra.lock().refused_at.is_some_and(|at| now < at + REFUSING_NS) {
                refusing_ns += now - checked;
            }
            (checked, peak) = (now, peak.max(clients.len()));
            timeout(TICK.min(Duration::from_nanos(until.saturating_sub(now))), stop.cancelled()).await;
        }
        let mut extra = extra.lock();
        let unsent = self.shared.arrivals.end_surge(&mut extra, clock.now());
        let (done, due, what) = match is_closed {
            true => {
                (extra.clients.min(most) as u64, most as u64, "additional clients sent requests".to_owned())
            }
            false => (
                extra.sent,
                extra.sent + unsent,
                format!("additional requests were sent, by up to {peak} more clients"),
            ),
        };
        let refused = due as f64 * refusing_ns as f64 / (checked - began).max(1) as f64;
        match done > 0 && done as f64 >= DELIVERED * due as f64 {
            true => Effect::seen(format!("{done} of {due} {what}")),
            false if done > 0 && (done as f64 + refused) >= DELIVERED * due as f64 => {
                Effect::seen(format!("{done} of {due} {what}; the system refused more connections"))
            }
            false if due == 0 => Effect::missing("no additional request was due; make the surge longer"),
            false => {
                Effect::missing(format!("only {done} of {due} {what}; lower `factor` or `load.op-timeout`"))
            }
        }
    }
}
