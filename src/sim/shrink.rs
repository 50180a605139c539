//! Shrinks a run that fails to a smaller one that fails in the same way.
//!
//! ```text
//! the plan as it was carried out (named nodes, named links, fixed times)
//!   └▶ shorter ─▶ fewer faults ─▶ fewer operations ─▶ shorter faults ─▶ once more, until nothing helps or the trials are used up
//! ```
//!
//! What is left is a plan that can be run again. The number of trials is bounded, not the time: the
//! same failure shrinks to the same plan everywhere.

use super::{Judged, Run, check, execute};
#[doc(hidden)]
pub use crate::compat::functions::{Case, Shrunk, shrink};
use crate::{
    reduce::reduce,
    runner::{
        executed::{self, Executed},
        record::Record,
    },
    scenario::{NemesisSection, Test, plan::RunPlan},
};
use anyhow::{Context, Result};
use nemesis::{AnyFault, LinkShape, Plan, Span, plan::Explicit};
use serde::Serialize;
use std::{sync::Arc, time::Duration};

/// Runs that one shrinking may take.
pub const TRIALS_MAX: u32 = 500;
/// A run with no more operations than this can be read.
const FEW_OPERATIONS: usize = 60;
/// So many more seeds are tried of what is left of a run that cannot be read yet.
const OTHER_SEEDS: u64 = 4;

/// A run that can be made again.
#[derive(Clone, Debug)]
pub(crate) struct Replay {
    /// The test, its fault plan written out.
    pub(crate) scenario: Test,
    /// Its seed.
    pub(crate) seed: u64,
    /// The arrivals that are really asked; all if there is no list.
    pub(crate) only: Option<Arc<[u64]>>,
}

/// A run that was shrunk.
#[derive(Debug)]
pub(crate) struct Minimised {
    /// What is left.
    pub(crate) case: Replay,
    /// What it does.
    pub(crate) run: Run,
    /// What is found in it.
    pub(crate) judged: Judged,
    /// The seed of the first run. That of what is left may be another.
    pub(crate) seed: u64,
    /// Runs that were made to find it.
    pub(crate) trials: u32,
    /// Faults, operations and length of the load: of the first run, and of what is left.
    pub(crate) sizes: [Size; 2],
}

/// How large a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// Faults.
    pub faults: usize,
    /// Operations that were asked under load.
    pub operations: usize,
    /// The length of the load.
    pub load: Span,
}

struct Shrinking<'a> {
    wrong: &'a str,
    trials: u32,
    most: u32,
    /// How many more seeds each case is tried with.
    others: u64,
    best: Replay,
}

/// Shrinks a run in which something is `wrong`, as [`Judged::wrong`] says it, by at most `most`
/// runs. Half of them have its own seed.
///
/// # Errors
/// If the run does not fail when it is made again, or the tester made a mistake.
pub(crate) fn minimise(case: &Replay, wrong: &str, most: u32) -> Result<Minimised> {
    let plan = RunPlan::new(&case.scenario, case.seed)?;
    let first = execute(&plan, case.only.clone());
    let all: Arc<[u64]> = case.only.clone().unwrap_or_else(|| (0..first.record.arrived).collect());
    let of = |case: &Replay, faults: usize, asked: &[u64]| Size {
        faults,
        operations: asked.len(),
        load: case.scenario.load.time_limit,
    };
    let before = of(case, plan.schedule.steps.len(), &all);
    let mut shrinking = Shrinking { wrong, trials: 0, most: most / 2, others: 0, best: case.clone() };
    let explicit = as_carried_out(&plan, &first.record);
    // With the arrivals that there were: where fewer faults hold clients up there would be more.
    shrinking.attempt(Replay { only: Some(all.clone()), ..with_plan(case, explicit) });
    shrinking.rounds()?;
    shrinking.most = most;
    // Another seed is another test there.
    if shrinking.asked()? > FEW_OPERATIONS && !case.scenario.is_drawn() {
        shrinking.others = OTHER_SEEDS;
    }
    shrinking.rounds()?;
    let Shrinking { best, trials, .. } = shrinking;
    let plan = RunPlan::new(&best.scenario, best.seed)?;
    let run = execute(&plan, best.only.clone());
    let judged = check(&run, &plan)?;
    let kept = best.only.clone().unwrap_or_else(|| (0..run.record.arrived).collect());
    let asked: Vec<u64> = kept.iter().copied().filter(|at| *at < run.record.arrived).collect();
    let after = of(&best, plan.schedule.steps.len(), &asked);
    Ok(Minimised { case: best, run, judged, seed: case.seed, trials, sizes: [before, after] })
}

impl Shrinking<'_> {
    /// Makes everything less by turns, until nothing becomes less or the trials are used up.
    fn rounds(&mut self) -> Result<()> {
        let mut size = (usize::MAX, usize::MAX, Span::default());
        loop {
            self.shorter();
            self.fewer_faults();
            self.fewer_operations()?;
            self.shorter_faults();
            let best = &self.best;
            let only = best.only.as_ref().map_or(0, |only| only.len());
            let now = (steps(&best.scenario).len(), only, best.scenario.load.time_limit);
            if now == size || self.trials >= self.most {
                return Ok(());
            }
            size = now;
        }
    }

    /// How many operations are really asked.
    fn asked(&self) -> Result<usize> {
        let plan = RunPlan::new(&self.best.scenario, self.best.seed)?;
        let arrived = execute(&plan, self.best.only.clone()).record.arrived;
        let asked = |only: &Arc<[u64]>| only.iter().filter(|at| **at < arrived).count();
        Ok(self.best.only.as_ref().map_or(arrived as usize, asked))
    }

    /// Takes a smaller case if the same is wrong with it, perhaps with another seed.
    ///
    /// Each trial is a run of its own, with the same seed. A fault that is left out moves no other,
    /// and an operation that is left out is drawn and not asked. But every message draws its delay,
    /// so that one message less moves all that come after it, and a failure that depends on exact
    /// times is gone. Where that leaves much of a run, other seeds are tried as well.
    fn attempt(&mut self, case: Replay) -> bool {
        let others = (1..=self.others).map(|more| case.seed.wrapping_add(more));
        let seeds: Vec<u64> = std::iter::once(case.seed).chain(others).collect();
        seeds.into_iter().any(|seed| self.attempt_one(Replay { seed, ..case.clone() }))
    }

    fn attempt_one(&mut self, case: Replay) -> bool {
        if self.trials >= self.most {
            return false;
        }
        self.trials += 1;
        let fails = || -> Result<bool> {
            let plan = RunPlan::new(&case.scenario, case.seed)?;
            let judged = check(&execute(&plan, case.only.clone()), &plan)?;
            Ok(judged.shows(self.wrong))
        };
        // A case that cannot be run is none.
        let fails = fails().unwrap_or(false);
        if fails {
            self.best = case;
        }
        fails
    }

    fn shorter(&mut self) {
        while [4, 8, 12, 14, 15].into_iter().any(|sixteenths| {
            let ms = self.best.scenario.load.time_limit.0.as_millis() as u64 * sixteenths / 16;
            ms > 0 && self.attempt(within(&self.best, Span::ms(ms)))
        }) {}
    }

    fn fewer_faults(&mut self) {
        let best = self.best.clone();
        reduce(steps(&best.scenario), |left| {
            let plan = Plan { steps: left.to_vec(), ..plan_of(&self.best.scenario) };
            self.attempt(with_plan(&self.best, plan))
        });
    }

    fn fewer_operations(&mut self) -> Result<()> {
        let plan = RunPlan::new(&self.best.scenario, self.best.seed)?;
        let arrived = execute(&plan, self.best.only.clone()).record.arrived;
        let only = self.best.only.clone().unwrap_or_else(|| (0..arrived).collect());
        let asked: Vec<u64> = only.iter().copied().filter(|at| *at < arrived).collect();
        reduce(asked, |left| {
            let case = Replay { only: Some(left.into()), ..self.best.clone() };
            self.attempt(case)
        });
        Ok(())
    }

    fn shorter_faults(&mut self) {
        for at in 0..steps(&self.best.scenario).len() {
            for _ in 0..4 {
                let mut plan = plan_of(&self.best.scenario);
                let Some(step) = plan.steps.get_mut(at) else { break };
                let half = Span::ms(step.lasts.0.as_millis() as u64 / 2);
                if half.is_zero() {
                    break;
                }
                step.lasts = half;
                if !self.attempt(with_plan(&self.best, plan)) {
                    break;
                }
            }
        }
    }
}

fn plan_of(scenario: &Test) -> Plan<AnyFault> {
    // It was carried out, so that it can be read.
    scenario.plan().unwrap_or_else(|_| Plan::empty())
}

fn steps(scenario: &Test) -> Vec<Explicit<AnyFault>> {
    plan_of(scenario).steps
}

fn with_plan(case: &Replay, plan: Plan<AnyFault>) -> Replay {
    let scenario = Test { nemesis: NemesisSection::of(&plan), ..case.scenario.clone() };
    Replay { scenario, ..case.clone() }
}

/// The same for a shorter time: faults that would begin later are left out, others end before.
fn within(case: &Replay, limit: Span) -> Replay {
    let mut plan = plan_of(&case.scenario);
    let last = limit.0.saturating_sub(Duration::from_millis(1));
    plan.steps.retain(|step| step.at.0 < last);
    for step in &mut plan.steps {
        let left = last.saturating_sub(step.at.0 + Duration::from_nanos(1));
        step.lasts = Span(step.lasts.0.min(Duration::from_millis(left.as_millis() as u64)));
    }
    let mut shorter = with_plan(case, plan);
    shorter.scenario.load.time_limit = limit;
    shorter
}

/// The plan that says what was really done: fixed times, and the nodes and links that were hit.
fn as_carried_out(plan: &RunPlan, record: &Record) -> Plan<AnyFault> {
    let explicit =
        |step: Executed| Explicit { at: step.at, lasts: step.lasts, fault: step.done.untriggered().clone() };
    let steps = executed::of(plan, record).into_iter().map(explicit).collect();
    Plan { links: plan.faults.links, steps, ..Plan::empty() }
}

/// A plan as a file, without what is left at its default.
///
/// # Errors
/// If it cannot be written as YAML.
pub fn yaml(plan: &Plan) -> Result<String> {
    yaml_of_any(&plan.clone().into_any())
}

/// [`yaml`] for a plan that may have surges.
pub(crate) fn yaml_of_any(plan: &Plan<AnyFault>) -> Result<String> {
    #[derive(Serialize)]
    #[serde(rename_all = "kebab-case")]
    struct File<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        links: Option<LinkShape>,
        #[serde(skip_serializing_if = "<[_]>::is_empty")]
        steps: &'a [Explicit<AnyFault>],
    }
    let links = (plan.links != LinkShape::default()).then_some(plan.links);
    serde_yaml::to_string(&File { links, steps: &plan.steps }).context("the plan cannot be written")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;
    use crate::systems::Bundled;

    /// Where faults that held clients up are left out, more operations arrive; and one that is left
    /// out may move the failure away.
    #[test]
    fn what_is_left_is_never_more_than_there_was() {
        let mut scenario = installed::load("hunt").unwrap();
        scenario.nemesis = NemesisSection::Named("kill-all".to_owned());
        scenario.system.edit(|s: &mut Bundled| s.bug = Some("accept-not-synced".to_owned()));
        (scenario.load.rate, scenario.load.time_limit) = (60.0, Span::ms(8_000));
        let fails = |seed: &u64| {
            let plan = RunPlan::new(&scenario, *seed).unwrap();
            check(&execute(&plan, None), &plan).unwrap().findings().contains(&super::super::INVARIANTS)
        };
        let seed = (1..100).find(fails).expect("the bug is found");
        let case = Replay { scenario, seed, only: None };
        let shrunk = minimise(&case, super::super::INVARIANTS, TRIALS_MAX).unwrap();
        let [before, after] = shrunk.sizes;
        assert!(
            after.faults <= before.faults && after.operations <= before.operations,
            "{before:?} {after:?}"
        );
        assert!(
            after.load <= before.load && after.operations < before.operations / 2,
            "{before:?} {after:?}"
        );
        assert!(shrunk.judged.findings().contains(&super::super::INVARIANTS) && shrunk.seed == seed);
    }

    /// Nothing is found in its history, and it is shrunk all the same.
    #[cfg(feature = "slow-tests")]
    #[test]
    fn a_cluster_that_stands_still_is_shrunk_too() {
        let mut scenario = installed::load("hunt-wide").unwrap();
        scenario.nemesis = NemesisSection::Named("flaky".to_owned());
        scenario.system.edit(|s: &mut Bundled| s.bug = Some("gaps-not-filled".to_owned()));
        (scenario.load.rate, scenario.load.time_limit) = (60.0, Span::ms(8_000));
        let stands_still = |seed: &u64| {
            let plan = RunPlan::new(&scenario, *seed).unwrap();
            check(&execute(&plan, None), &plan).unwrap().wrong() == Some(super::super::PROGRESS)
        };
        let seed = (1..200).find(stands_still).expect("the bug is found");
        let shrunk = minimise(&Replay { scenario, seed, only: None }, super::super::PROGRESS, 30).unwrap();
        let [before, after] = shrunk.sizes;
        assert!(!shrunk.judged.troubles.is_empty());
        assert!(after.faults < before.faults && after.operations < before.operations, "{before:?} {after:?}");
    }

    #[test]
    fn the_plan_as_carried_out_gives_the_same_run() {
        let mut scenario = installed::load("hunt").unwrap();
        scenario.nemesis = NemesisSection::Named("storm".to_owned());
        (scenario.load.rate, scenario.load.time_limit) = (40.0, Span::ms(8_000));
        for seed in 1..6 {
            let plan = RunPlan::new(&scenario, seed).unwrap();
            let first = execute(&plan, None);
            let explicit = as_carried_out(&plan, &first.record);
            let text = yaml_of_any(&explicit).unwrap();
            let read: Plan<AnyFault> = serde_yaml::from_str(&text).unwrap();
            let case = Replay { scenario: scenario.clone(), seed, only: None };
            let again = RunPlan::new(&with_plan(&case, read).scenario, seed).unwrap();
            let again = execute(&again, None);
            let seen = |run: &Run| run.history.operations().unwrap();
            assert_eq!(seen(&first), seen(&again), "seed {seed}: {text}");
        }
    }
}
