//! `workload.preload`: fills a new cluster with keys that the load does not use.
//!
//! Maintenance on an empty store is over too quickly to meet a write or a fault. These writes are not in the history.

pub(crate) mod sample;

use super::{
    NoProgress, Tenancy, Trial,
    keys::{Allocator, Probe, Reads},
};
use crate::{
    adapter::{Session, client_number, keys::with_keys},
    exit::Refused,
    runner::worker::{HOLD_BACK, Shared},
    scenario::plan::stream,
    time,
};
use anyhow::Result;
use checkers::Op;
use futures_util::future::try_join_all;
use parking_lot::Mutex;
use std::ops::Range;
use workloads::{Asker, Client, Outcome};

/// The keys of one request, for a system that takes many at once.
const BATCH: i64 = 5_000;
/// How many declared operations are drawn to find one that writes.
const DRAWS: usize = 10_000;

struct Preloader<'a> {
    trial: &'a Trial,
    shared: &'a Shared,
    first_key: i64,
    keys: Mutex<Range<i64>>,
    workload: &'static str,
    /// What shows that a key is empty, if it may hold a user's record.
    reads: Option<&'a Reads<'a>>,
    next_write: Mutex<Box<dyn FnMut(i64) -> Option<Op> + Send + 'a>>,
    sampled: Mutex<sample::Writes>,
}

/// Returns a sample of its writes.
pub(crate) async fn preload(
    trial: &Trial,
    shared: &Shared,
    allocator: &Allocator<'_>,
) -> Result<sample::Writes> {
    let count = trial.plan.scenario.workload.preload.unwrap_or(0);
    if count == 0 || trial.tenancy == Tenancy::Later {
        return Ok(sample::Writes::default());
    }
    let (keys, reads) = allocator.for_preload(count.into());
    let preloader = Preloader::new(trial, shared, keys, reads);
    let write = async {
        preloader.in_batches().await?;
        try_join_all((0..shared.clients).map(|it| client_number::with(it, preloader.one_by_one(it)))).await
    };
    let written = tokio::select! {
        biased;
        written = write => written,
        why = trial.hooks.short_of_space(trial.defendant.uncut()) => return Err(Refused(why).into()),
    };
    let (done, limit) = (trial.notes.lock().preloaded, trial.plan.scenario.bounds.set_up);
    let stuck = |why| {
        NoProgress(format!("`preload` could not write a key for {limit}, after {done} of {count}: {why}"))
    };
    written.map_err(stuck)?;
    Ok(preloader.sampled.into_inner())
}

impl<'a> Preloader<'a> {
    fn new(trial: &'a Trial, shared: &'a Shared, keys: Range<i64>, reads: Option<&'a Reads<'a>>) -> Self {
        let test = &trial.plan.scenario;
        let workload = test.preloading_write(keys.start).map(|(workload, _)| workload);
        let (mut generator, mut rng) = (test.generator(), stream(trial.plan.seed, "preload"));
        generator.keys().into_iter().for_each(|values| values.skip_values(keys.end));
        let writes_key = |op: &Op| {
            test.own_operations()
                .and_then(|own| own.rule(op.f()))
                .is_some_and(|it| it.writes() && it.needs_key())
        };
        let next_write = move |key| {
            let asker = Asker { process: 0, node: &shared.members[0].name, due_ns: 0 };
            let write = test.preloading_write(key).map(|(_, write)| write);
            write.or_else(|| (0..DRAWS).map(|_| generator.next(&asker, &mut rng)).find(writes_key))
        };
        let workload = workload.unwrap_or(shared.workload);
        Preloader {
            trial,
            shared,
            first_key: keys.start,
            keys: Mutex::new(keys),
            workload,
            sampled: Mutex::new(sample::Writes { workload, began: time::now(), ..Default::default() }),
            reads,
            next_write: Mutex::new(Box::new(next_write)),
        }
    }

    fn is_sampled(&self, key: i64) -> bool {
        sample::includes(key - self.first_key, self.trial.plan.scenario.workload.preload.unwrap_or(0).into())
    }

    /// Leaves the keys to [`Self::one_by_one`] if the system has no such request.
    async fn in_batches(&self) -> Result<(), String> {
        let (limit, all) = (self.trial.plan.scenario.bounds.set_up, self.keys.lock().clone());
        for first in all.clone().step_by(BATCH as usize) {
            let (batch, deadline) = (first..all.end.min(first + BATCH), time::now() + limit.ns());
            loop {
                let request = self.trial.hooks.preload(&self.shared.members[0], batch.clone());
                match time::timeout(limit.0, request).await.ok_or("no response")? {
                    None => return Ok(()),
                    Some(Ok(())) => break,
                    Some(Err(why)) if time::now() >= deadline => return Err(why),
                    Some(Err(_)) => time::sleep(HOLD_BACK).await,
                }
            }
            self.keys.lock().start = batch.end;
            let sampled = batch.clone().filter(|key| self.is_sampled(*key));
            let writes = sampled.filter_map(|key| Some(self.trial.plan.scenario.preloading_write(key)?.1));
            self.sampled.lock().all.extend(writes);
            self.sampled.lock().is_batched = true;
            self.trial.notes.lock().preloaded += batch.end - first;
        }
        Ok(())
    }

    /// The work of one client, which turns to the next node after a failure.
    async fn one_by_one(&self, mut node: usize) -> Result<(), String> {
        let (mut client, next_key) = (None, || self.keys.lock().next());
        let mut probe = Probe::new(self.shared, node % self.shared.voters);
        while let Some(key) = next_key() {
            let deadline = time::now() + self.trial.plan.scenario.bounds.set_up.ns();
            // A key that holds data serves the purpose as it is.
            let is_empty = match self.reads {
                Some(reads) => reads.await_result(&mut probe, key, deadline).await?,
                None => true,
            };
            while is_empty && let Err(why) = self.write(&mut client, node % self.shared.voters, key).await {
                if time::now() >= deadline {
                    return Err(why);
                }
                (client, node) = (None, node + 1);
                time::sleep(HOLD_BACK).await;
            }
            self.trial.notes.lock().preloaded += 1;
        }
        Ok(())
    }

    async fn write(&self, client: &mut Option<Box<dyn Client>>, node: usize, key: i64) -> Result<(), String> {
        let shared = self.shared;
        let op = with_keys(self.next_write.lock()(key).ok_or("the workload draws no write")?, |it| {
            *it = key.into()
        });
        let client = match client {
            Some(client) => client,
            None => {
                let session =
                    Session { workload: self.workload, ..shared.session(shared.new_process(), node, false) };
                client.insert(shared.connect(&session).await?)
            }
        };
        // A client program that is slow to start would be replaced after each timeout, and never get to write.
        let patience = shared.op_timeout.max(self.trial.plan.scenario.bounds.set_up.0 / 4);
        let outcome = time::timeout(patience, client.invoke(&op)).await;
        let mut sampled = self.sampled.lock();
        match outcome.unwrap_or_else(|| Outcome::Info("no response".to_owned())) {
            Outcome::Ok(..) => {
                sampled.all.extend(self.is_sampled(key).then_some(op));
                Ok(())
            }
            Outcome::Fail(why) => Err(why),
            Outcome::Info(why) => {
                sampled.has_retries |= self.is_sampled(key);
                Err(why)
            }
        }
    }
}
