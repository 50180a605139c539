//! Many seeds, several at a time: the first that fails, and what all of them together prove.
//!
//! ```text
//! next seed ─▶ job 1 ─ simulate, judge ─┐
//!           └▶ job 2 ─ simulate, judge ─┴▶ Summary { seeds, first failing one, guards that all of them tripped }
//! ```
//!
//! The answer does not depend on the number of jobs: seeds are taken in ascending order, and after
//! a failing one those before it are finished.

use super::{Judged, Run, check, execute};
#[doc(hidden)]
pub use crate::compat::functions::run_seeds as run;
use crate::{
    analysis::guards::{Guard, GuardKind},
    scenario::{Test, plan::RunPlan},
};
use anyhow::{Result, anyhow};
use checkers::Validity;
use parking_lot::Mutex;
use sorted::Map;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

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

/// Simulates the plans of the seeds from 1 to `seeds`, and returns what was made of each run, in any
/// order.
pub(crate) fn each<T: Send>(
    plan: &(dyn Fn(u64) -> Result<RunPlan> + Sync),
    seeds: u64,
    jobs: usize,
    make: &(dyn Fn(&Run) -> Result<T> + Sync),
) -> Result<Vec<T>> {
    let next = AtomicU64::new(1);
    let work = || -> Result<Vec<T>> {
        let mut all = Vec::new();
        loop {
            let seed = next.fetch_add(1, Relaxed);
            if seed > seeds {
                return Ok(all);
            }
            all.push(make(&execute(&plan(seed)?, None))?);
        }
    };
    std::thread::scope(|scope| {
        let jobs: Vec<_> = (0..jobs).map(|_| scope.spawn(work)).collect();
        let mut all = Vec::new();
        for job in jobs {
            all.extend(job.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(all)
    })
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

struct One {
    planned: Vec<String>,
    simulated_ns: u64,
    events: u64,
    operations: u64,
    faults: u64,
    lies: u64,
    judged: Judged,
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
    let (next, stop, done) = (AtomicU64::new(*seeds.start()), AtomicU64::new(u64::MAX), AtomicU64::new(0));
    let results: Mutex<BTreeMap<u64, Result<One>>> = Mutex::default();
    let work = || loop {
        let seed = next.fetch_add(1, Relaxed);
        if seed > *seeds.end() || seed > stop.load(Relaxed) || seed < *seeds.start() {
            return;
        }
        let one = test(seed).and_then(|scenario| one(&scenario, seed, only.clone()));
        if !matches!(&one, Ok(one) if one.judged.validity() == Validity::Valid) {
            stop.fetch_min(seed, Relaxed);
        }
        results.lock().insert(seed, one);
        told(done.fetch_add(1, Relaxed) + 1);
    };
    std::thread::scope(|scope| {
        // None more than there are seeds.
        let jobs = (jobs as u64).min((seeds.end() - seeds.start()).saturating_add(1));
        let others: Vec<_> = (1..jobs).map(|_| scope.spawn(work)).collect();
        work();
        others.into_iter().try_for_each(|job| job.join().map_err(|_| anyhow!("a simulation panicked")))
    })?;
    let mut summary = Summary::default();
    for (seed, one) in results.into_inner() {
        let one = one?;
        summary.seeds += 1;
        summary.simulated_ns += one.simulated_ns;
        summary.events += one.events;
        summary.operations += one.operations;
        summary.faults += one.faults;
        summary.lies += one.lies;
        for kind in one.planned {
            *summary.planned.entry(kind).or_default() += 1;
        }
        for heading in BTreeSet::from_iter(Guard::all_in(&one.judged.guards).iter().map(heading)) {
            *summary.guards.entry(heading).or_default() += 1;
        }
        if one.judged.validity() != Validity::Valid {
            summary.first = Some((seed, one.judged));
            break;
        }
    }
    Ok(summary)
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

fn one(scenario: &Test, seed: u64, only: Option<Arc<[u64]>>) -> Result<One> {
    let plan = RunPlan::new(scenario, seed)?;
    let run = execute(&plan, only);
    let judged = check(&run, &plan)?;
    Ok(One {
        planned: plan.faults.kinds().iter().map(|kind| kind.name().to_owned()).collect(),
        simulated_ns: run.simulated_ns,
        events: run.events,
        operations: run.record.arrived - run.record.dropped_arrivals,
        faults: run.record.faults.iter().filter(|fault| fault.effect.seen).count() as u64,
        lies: run.lies,
        judged,
    })
}
