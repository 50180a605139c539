//! Many seeds, several at a time: the first that fails, and what all of them together prove.
//!
//! ```text
//! next seed ─▶ job 1 ─ simulate, judge ─┐
//!           └▶ job 2 ─ simulate, judge ─┴▶ Summary { seeds, first failing one, guards that all of them tripped }
//! ```
//!
//! The answer does not depend on the number of jobs: seeds are taken in ascending order, and after
//! a failing one those before it are finished.

use super::run_jobs;
#[doc(hidden)]
pub use crate::compat::functions::run_seeds as run;
use crate::{
    analysis::guards::{Guard, GuardKind},
    scenario::{Test, plan::RunPlan},
    sim::{self, Judged, Run},
};
use anyhow::Result;
use checkers::Validity;
use sorted::Map;
use std::{ops::RangeInclusive, sync::Arc};

/// What came of the seeds up to the first that is not valid.
#[derive(Debug, Default)]
pub struct Summary {
    /// How many seeds were simulated.
    pub seeds: u64,
    /// Simulated time, in nanoseconds.
    pub simulated_ns: u64,
    /// Messages, ticks, syncs, calls, answers, timers.
    pub events: u64,
    /// Operations that arrived under load.
    pub operations: u64,
    /// Faults that had an effect.
    pub faults: u64,
    /// Messages and answers of nodes that were told to lie, and did.
    pub lies: u64,
    /// The first seed with a finding, or that is not decided.
    pub first: Option<(u64, Judged)>,
    /// What guards said, and of how many seeds.
    pub guards: Map<String, u64>,
    /// How many seeds planned each kind of fault.
    pub planned: Map<String, u64>,
}

/// Simulates the plans of the seeds from 1 to `seeds`, and returns what was made of each run.
pub(crate) fn each<T: Send>(
    plan: &(dyn Fn(u64) -> Result<RunPlan> + Sync),
    seeds: u64,
    jobs: usize,
    make: &(dyn Fn(&Run) -> Result<T> + Sync),
) -> Result<Vec<T>> {
    let work = |seed| make(&sim::execute(&plan(seed)?, None));
    run_jobs(1..=seeds, jobs, work, Result::is_ok).into_iter().collect()
}

/// So many seeds must have planned a fault before it is held against them that it never bit.
const ENOUGH: u64 = 5;

impl Summary {
    /// Of everything.
    pub fn validity(&self) -> Validity {
        match &self.first {
            Some((_, judged)) => judged.validity(),
            None if self.seeds == 0 || !self.vain().is_empty() => Validity::Unknown,
            None => Validity::Valid,
        }
    }

    /// What no seed proved.
    ///
    /// A guard speaks of all seeds together: what one seed did not prove, another may have. One
    /// that speaks of a fault speaks of the seeds that planned it.
    pub fn vain(&self) -> Vec<&str> {
        let of_all = |why: &str, n: u64| {
            let mut faults = self.planned.iter().filter(|(_, planned)| **planned >= ENOUGH && **planned == n);
            n == self.seeds || faults.any(|(fault, _)| why == without_effect(fault))
        };
        self.guards.iter().filter(|(why, n)| of_all(why, **n)).map(|(why, _)| why.as_str()).collect()
    }
}

/// Simulates seeds until one fails. `test` gives the test of a seed; `told` is shown how many are
/// done.
///
/// # Errors
/// If the tester made a mistake.
pub(crate) fn summarise(
    test: &(dyn Fn(u64) -> Result<Test> + Sync),
    seeds: RangeInclusive<u64>,
    jobs: usize,
    only: Option<Arc<[u64]>>,
    told: &(dyn Fn(u64) + Sync),
) -> Result<Summary> {
    let mut done = 0;
    let go_on = |one: &Result<Summary>| {
        done += 1;
        told(done);
        one.as_ref().is_ok_and(|one| one.first.is_none())
    };
    let mut all = Summary::default();
    for one in run_jobs(seeds, jobs, |seed| one(&test(seed)?, seed, only.clone()), go_on) {
        let one = one?;
        all.seeds += one.seeds;
        all.simulated_ns += one.simulated_ns;
        all.events += one.events;
        all.operations += one.operations;
        all.faults += one.faults;
        all.lies += one.lies;
        for (sums, counts) in [(&mut all.planned, one.planned), (&mut all.guards, one.guards)] {
            counts.into_iter().for_each(|(key, count)| *sums.entry(key).or_default() += count);
        }
        all.first = one.first;
        if all.first.is_some() {
            break;
        }
    }
    Ok(all)
}

/// The key of [`Summary::guards`] under which a guard is counted: the same for all seeds, whatever
/// their times and counts.
fn heading(guard: &Guard) -> String {
    use GuardKind::*;
    let operation = guard.operation.as_deref().unwrap_or("operation");
    match (guard.kind, &guard.fault) {
        (FaultWithoutEffect, Some(fault)) => without_effect(fault.name()),
        (FaultUnhealed, Some(fault)) => format!("`{fault}` could not be healed"),
        (LowCoverage | LongOutage | ClientsUnserved, _) => "too little of the load was served".to_owned(),
        (NoSuccessBeforeFaults, _) => format!("no {operation} succeeded before the first fault"),
        (NoSuccessDuringFaults, _) => {
            format!("no {operation} succeeded during faults that left a majority connected")
        }
        (NoSuccessAfterFaults, _) => format!("no {operation} succeeded after the last fault was healed"),
        _ => guard.message.clone(),
    }
}

fn without_effect(fault: &str) -> String {
    format!("no `{fault}` took effect")
}

fn one(scenario: &Test, seed: u64, only: Option<Arc<[u64]>>) -> Result<Summary> {
    let plan = RunPlan::new(scenario, seed)?;
    let run = sim::execute(&plan, only);
    let judged = sim::check(&run, &plan)?;
    Ok(Summary {
        seeds: 1,
        planned: plan.faults.kinds().iter().map(|kind| (kind.name().to_owned(), 1)).collect(),
        guards: Guard::all_in(&judged.guards).iter().map(|guard| (heading(guard), 1)).collect(),
        simulated_ns: run.simulated_ns,
        events: run.events,
        operations: run.record.arrived - run.record.dropped_arrivals,
        faults: run.record.faults.iter().filter(|fault| fault.effect.seen).count() as u64,
        lies: run.lies,
        first: (judged.validity() != Validity::Valid).then_some((seed, judged)),
    })
}
