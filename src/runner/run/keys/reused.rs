//! The keys of a run on a cluster that has served earlier runs, and to which nothing else writes.

use super::{
    Allocation, demand,
    probe::Probe,
    vacancy::{Reads, search},
};
use crate::{
    exit::Refused,
    runner::{
        key_layout::KeyLayout,
        run::{Earlier, NoProgress, Trial, earlier_data},
        worker::{self, HOLD_BACK, Shared, WARM_UP},
    },
    time::sleep,
};
use anyhow::{Result, bail};
use std::sync::Arc;

/// The keys and the values of each run begin this far above those of the run before.
const PER_RUN: i64 = 1_000_000;
/// For how many nanoseconds the keys of the first run are tried again.
const PATIENCE: u64 = 5_000_000_000;

pub(super) async fn choose(trial: &Trial, shared: &Shared) -> Result<Allocation> {
    let (test, earlier) = (&trial.plan.scenario, &trial.earlier);
    let first = i64::from(earlier.runs) * PER_RUN;
    // The warm-up checks the model of declared operations that have no plain read.
    if let Some(mut reads) = Reads::of(trial).filter(Reads::are_modelled) {
        // A limit on keys must show at the first reuse, since it would later be taken for damage.
        let last = (earlier.runs == 1).then_some(i64::from(Earlier::MOST_RUNS) * PER_RUN);
        for key in last.into_iter().chain([first]) {
            await_service(trial, shared, &mut reads, key).await?;
        }
        let mut demand = demand(test, &trial.options, 0);
        demand.wanted = demand.least.min(8);
        match search(shared, &reads, first..first + PER_RUN, demand).await.left_out.pop_first() {
            Some((_, look)) if look.is_served() => {
                bail!(Refused(format!("keys that no run has written hold data ({})", look.brief())))
            }
            Some((key, _)) => bail!(Refused(format!("the keys from {key} on are not served"))),
            None => {}
        }
    }
    // An application may take a value for the id of an order, whatever its key.
    Ok(Allocation { layout: KeyLayout::from(first), last_value: first, ..Allocation::default() })
}

/// Waits until a key is served.
async fn await_service(trial: &Trial, shared: &Shared, reads: &mut Reads<'_>, key: i64) -> Result<()> {
    let limit = trial.plan.scenario.bounds.heal;
    let (until, mut serves_old_keys) = (shared.clock.now().saturating_add(limit.ns()), false);
    let mut probe = Probe::new(shared, 0);
    loop {
        for _ in 0..shared.voters {
            let look = reads.look_once(&mut probe, key).await;
            if look.is_served() {
                reads.unwritten = reads.has_empty_results(&look).then_some(look);
                return Ok(());
            }
            probe.next_node();
        }
        if serves_old_keys {
            bail!(Refused(format!("the keys from {key} on are not served")));
        }
        sleep(HOLD_BACK).await;
        serves_old_keys = trial.earlier.runs == 1 && earlier_data::is_served(trial, shared).await;
        if !serves_old_keys && shared.clock.now() >= until {
            bail!(NoProgress(format!("no read of the keys from {key} on was served for {limit}")));
        }
    }
}

/// Whether the operations that fail in a cluster's second run succeed with the keys and values of its first, as with
/// 16-bit columns. The run cannot go on afterwards.
pub(in crate::runner::run) async fn are_out_of_range(trial: &Trial, shared: &Arc<Shared>) -> bool {
    // After a crash the history is checked, so it must not show the data of another run.
    if trial.earlier.runs != 1 || !trial.defendant.deaths().await.is_empty() {
        return false;
    }
    let test = &trial.plan.scenario;
    shared.arrivals.use_generator(trial.earlier.first_keys.apply(test.generator()));
    worker::each_kind(shared.clone(), WARM_UP, &test.operations(), shared.clock.now() + PATIENCE)
        .await
        .is_empty()
}
