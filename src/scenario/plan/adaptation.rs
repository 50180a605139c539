//! Which plans adapt to a system during the run, and what such a run has done. `runner::pacer` carries them out.

use super::RunPlan;
use crate::scenario::{Environment, NemesisSection, Test, faults, untrapped};
use crate::warning::Warning;
use nemesis::{AnyFault, FaultKind, Plan, Planned, Span, Step};

/// How a built-in plan may deviate from its schedule.
#[derive(Clone, Debug)]
pub(crate) struct Adaptation {
    /// The plan as the test names it.
    named: NemesisSection,
    /// Whether the load may outlast the time limit, because the user has not given one.
    pub(crate) may_extend: bool,
    /// Whether the plan is worth running without its partitions.
    pub(crate) may_omit_partitions: bool,
    /// The kind of fault that is to reach every node, since the leader is unknown.
    pub(crate) for_each_node: Option<nemesis::AnyKind>,
}

impl Adaptation {
    /// `None` for a plan that keeps its times. Triggers and attached pods have a pace of their own.
    pub(super) fn of(test: &Test, plan: &Plan<AnyFault>) -> Option<Adaptation> {
        let is_random = plan.steps.is_empty() && plan.triggers().next().is_none() && !plan.one_at_a_time;
        let is_fixed = test.cluster.on == Environment::Sim || test.is_attached() || test.context.keeps_times;
        let has_built_in = plan.faults().any(|fault| fault.built_in().is_some());
        if !is_random || is_fixed || !has_built_in || test.has_drawn_plan() {
            return None;
        }
        let (purposes, is_partition) = (faults::purposes(test)?, |kind| kind == FaultKind::Partition);
        let (partitions, others): (Vec<_>, Vec<_>) = plan.faults().partition(|it| is_partition(it.kind()));
        Some(Adaptation {
            named: test.nemesis.clone(),
            for_each_node: super::leader_turns::main_fault(test, plan).map(Planned::kind),
            may_extend: test.context.default_time_limit == Some(test.load.time_limit),
            // Nodes that know of each other may talk over a port or a socket that the test does not declare.
            may_omit_partitions: test.profile().names_no_peers
                && !purposes.into_iter().any(is_partition)
                && !partitions.is_empty()
                && partitions.into_iter().all(faults::applicable::is_between_nodes)
                && !others.is_empty()
                // Elsewhere a link may only seem idle, because the nodes bypass its proxy.
                && test.cluster.on == Environment::Process
                && untrapped::reason(test).is_none(),
        })
    }
}

/// What a run has made of a built-in plan.
#[derive(Clone, Debug)]
pub(crate) struct Adapted {
    /// By their numbers: the planned steps and then the repeated attempts, with the actual times of those that began.
    pub(crate) steps: Vec<Step<AnyFault>>,
    /// The length of the load.
    pub(crate) length: Span,
    /// The longest time from a restart until the node served, in nanoseconds.
    pub(crate) slowest_start_ns: u64,
    /// Whether a restarted node was ready, and still did not come to serve.
    pub(crate) has_given_up: bool,
    /// Whether the partitions were left out, because no node ever connected to another.
    pub(crate) has_no_links: bool,
}

impl RunPlan {
    /// Replaces the planned times by those of the run. Returns whether they differ.
    pub(crate) fn adapt(&mut self, adapted: &Adapted) -> bool {
        let Adapted { steps, length, has_no_links, .. } = adapted;
        let limit = self.scenario.load.time_limit;
        let is_same = *steps == self.schedule.steps && length.ns() <= limit.ns() && !has_no_links;
        let Some(adaptation) = self.adaptation.as_ref().filter(|_| !is_same) else { return false };
        // A plan that is written out keeps its times, so the stored test has the name.
        self.scenario.restate_plan(adaptation.named.clone());
        self.schedule.steps.clone_from(steps);
        if *length > limit {
            self.scenario.load.time_limit = *length;
            self.caveats.push(Warning::information(format!(
                "the load was extended from {limit} to {length}, to leave time for each kind of fault and for the nodes \
                 to start again; a `time-limit` fixes its length"
            )));
        }
        if *has_no_links {
            self.faults = self.faults.clone().without(FaultKind::Partition.into());
            let why = faults::removal(&FaultKind::Partition.into(), "no node connected to another");
            self.caveats.push(Warning::less_coverage(why));
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    fn plan(test: &str) -> RunPlan {
        RunPlan::new(&installed::parse("test", test).unwrap(), 1).unwrap()
    }

    #[test]
    fn only_random_built_in_plans_on_real_nodes_adapt() {
        let of = |test: &str| plan(test).adaptation.map(|it| (it.may_extend, it.may_omit_partitions));
        let system = |word: &str| format!("{{system: {{name: s, start: [cat, '{word}'], client: [cat]}}}}");
        assert_eq!(of(&system("{{ node.main }}")), Some((true, hosts::trap::possible().is_ok())));
        assert_eq!(of(&system("{{ nodes[0].main }}")), Some((true, false)));
        assert_eq!(of("{nemesis: [kill, partition], load: {time-limit: 30s}}"), Some((false, false)));
        let written = "{nemesis: {lanes: [{every: 1s, for: 1s, faults: [{fault: kill}]}]}}";
        for test in [written, "{cluster: {on: sim}}", "{nemesis: crash-points}", "{nemesis: promise-churn}"] {
            assert_eq!(of(test), None, "{test}");
        }
    }

    #[test]
    fn the_stored_test_of_an_adapted_run_adapts_again_within_the_same_time() {
        let mut run = plan("{}");
        let (steps, length) = (run.schedule.steps.clone(), run.scenario.load.time_limit);
        let adapted =
            Adapted { steps, length, slowest_start_ns: 0, has_given_up: false, has_no_links: false };
        assert!(!run.adapt(&adapted));
        assert!(run.adapt(&Adapted { length: Span::ms(70_000), ..adapted.clone() }));
        let again = plan(&serde_yaml::to_string(&run.scenario).unwrap());
        assert_eq!(again.scenario.load.time_limit, Span::ms(70_000));
        assert!(
            again.schedule.steps.starts_with(&adapted.steps[..3]) && !again.adaptation.unwrap().may_extend
        );
    }
}
