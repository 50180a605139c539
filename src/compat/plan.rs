//! [`TestPlan`], the released form of a [`RunPlan`].

use super::scenario::Scenario;
use crate::scenario::plan::{ClientPlan, RunPlan};
use anyhow::Result;
use nemesis::{AnyFault, NodeName, Plan, Schedule, Span};

/// A run, decided.
#[derive(Clone, Debug)]
pub struct TestPlan {
    /// The test file, fully resolved: seed and fault plan included.
    pub scenario: Scenario,
    /// The seed.
    pub seed: u64,
    /// The nodes' names.
    pub nodes: Vec<NodeName>,
    /// How many of them, the first, decide and serve clients. Those behind them are learners.
    pub voters: usize,
    /// The fault plan.
    pub full_plan: Plan<AnyFault>,
    /// The built-in faults of `full_plan`.
    pub faults: Plan,
    /// The faults of this run with their times, counted from the beginning of the load.
    pub full_schedule: Schedule<AnyFault>,
    /// The built-in faults of `full_schedule`.
    pub schedule: Schedule,
    /// The clients.
    pub clients: Vec<ClientPlan>,
    /// The length of the leader faults that were stretched to outlast a failover, if any were.
    pub stretched: Option<Span>,
    /// Where the run differs from what was asked. Shown before the run and next to its verdict.
    pub caveats: Vec<String>,
}

impl From<&TestPlan> for RunPlan {
    fn from(plan: &TestPlan) -> Self {
        let TestPlan {
            scenario,
            seed,
            nodes,
            voters,
            full_plan,
            full_schedule,
            clients,
            stretched,
            caveats,
            ..
        } = plan.clone();
        let (scenario, faults, schedule) = ((&scenario).into(), full_plan, full_schedule);
        RunPlan {
            scenario,
            seed,
            nodes,
            voters,
            faults,
            schedule,
            clients,
            stretched,
            caveats: caveats.into_iter().map(crate::warning::Warning::less_coverage).collect(),
            adaptation: None,
            for_leader: Default::default(),
        }
    }
}

impl TestPlan {
    /// Plans a run.
    pub fn new(scenario: &Scenario, seed: u64) -> Result<TestPlan> {
        let RunPlan { scenario, nodes, voters, faults, schedule, clients, stretched, caveats, .. } =
            RunPlan::new(&scenario.into(), seed)?;
        Ok(TestPlan {
            scenario: (&scenario).into(),
            seed,
            nodes,
            voters,
            faults: faults.built_in(),
            full_plan: faults,
            schedule: schedule.built_in(),
            full_schedule: schedule,
            clients,
            stretched,
            caveats: caveats.into_iter().map(|warning| warning.message).collect(),
        })
    }

    /// The nodes that vote and serve clients: faults are drawn among them.
    pub fn voters(&self) -> &[NodeName] {
        &self.nodes[..self.voters]
    }

    /// What is known, before anything is started, to prevent a pass or to have no effect.
    pub fn warnings(&self) -> Vec<String> {
        RunPlan::from(self).warnings()
    }

    /// The plan as `--dry-run` prints it.
    pub fn describe(&self) -> String {
        RunPlan::from(self).describe()
    }
}
