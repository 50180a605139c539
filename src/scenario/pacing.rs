//! Plans whose steps follow the system's progress instead of the clock. `explore` makes them.

use super::{NemesisSection, Test, plan::RunPlan};
use nemesis::{AnyFault, Plan, Span, Step, plan::Explicit};

/// How to run the steps of a plan in rounds. The test's time limit is then only an upper bound.
#[derive(Clone, Debug)]
pub(crate) struct Pacing {
    /// When each round begins in the plan. Its steps keep their distances.
    pub(crate) rounds: Vec<Span>,
    /// No round begins after so much load.
    pub(crate) length: Span,
    /// So many rounds are made, however long they take.
    pub(crate) least_rounds: usize,
    /// Whether a fault is healed as soon as the system has failed over.
    pub(crate) heals_early: bool,
    /// Whether the first round waits until the system has caught up with the load.
    pub(crate) awaits_start: bool,
    /// The least load without faults after each round. Up to two seconds of it also precede the first.
    pub(crate) quiet: Span,
    /// Whether the wait for a trigger outlasts the recovery from the round's other faults.
    pub(crate) awaits_recovery: bool,
}

/// What a paced run did.
#[derive(Clone, Debug, PartialEq)]
pub struct Paced {
    /// The first steps of its schedule, at their actual times.
    pub(crate) steps: Vec<Step<AnyFault>>,
    /// The length of its load.
    pub(crate) length: Span,
    /// Why it has not tested what `nemesis.rounds` asks for.
    pub(crate) shortfall: Option<String>,
}

impl Paced {
    fn plan(&self, planned: Plan<AnyFault>) -> Plan<AnyFault> {
        let explicit = |step: &Step<AnyFault>| Explicit {
            at: step.at,
            lasts: Span(step.until.0 - step.at.0),
            fault: step.fault.clone(),
        };
        Plan { steps: self.steps.iter().map(explicit).collect(), ..planned }
    }
}

impl Test {
    /// Whether its runs can follow the system's progress. That is seen through a client at each node.
    pub(crate) fn can_be_paced(&self) -> bool {
        self.has_own_nodes() && self.load.clients as usize >= self.client_nodes().len()
    }

    /// The test with fixed times that repeats a paced run of this one.
    pub(crate) fn as_executed(&self, paced: &Paced) -> Test {
        let mut test = self.clone();
        test.nemesis = NemesisSection::of(&paced.plan(self.plan().unwrap_or_else(|_| Plan::empty())));
        let end = paced.steps.iter().map(|step| step.until).fold(paced.length, Span::max);
        test.load.time_limit = Span::ms((end.0.as_secs() + 1) * 1_000);
        test
    }
}

impl RunPlan {
    /// Replaces the planned times by those of the run.
    pub(crate) fn restate(&mut self, paced: &Paced) {
        self.scenario = self.scenario.as_executed(paced);
        self.faults = paced.plan(self.faults.clone());
        self.schedule.steps.clone_from(&paced.steps);
    }
}
