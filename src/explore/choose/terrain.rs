//! What the first runs have shown about a system, and the faults that suit its nodes. Pure.

use crate::{
    analysis::guards::LONG_ENOUGH,
    campaign::{Lack, Outcome, RunSummary},
    explore::scope::Subject,
    runner::options::{RunOptions, Waits},
    scenario::{
        NemesisSection, Test, faults::removes_leader, pacing::Pacing, plan::RunPlan, rounds::RoundsSection,
    },
    trial::swarm::shipped_faults,
};
use nemesis::{AnyKind, Capability, FaultKind, NodeName, Span, Target};
use serde_json::{Value as Json, json};

/// The load before the first fault, in milliseconds.
pub(crate) const LEAD: u64 = 2_000;

/// Faults with their starts and lengths in milliseconds.
pub(crate) type Script = Vec<(u64, u64, Json)>;

/// Scripts that run one after another, with time to recover in between.
pub(crate) struct Rounds {
    pub(crate) scripts: Vec<Script>,
    /// About how long they are to take if they are paced, in milliseconds. The others are left out then.
    pub(crate) length: u64,
    /// So many are run however long they take.
    pub(crate) least: usize,
    pub(crate) heals_early: bool,
}

pub(crate) fn length_of(script: &Script) -> u64 {
    script.iter().map(|(at, lasts, _)| at + lasts).max().unwrap_or(0)
}

/// How fast a system is. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    /// What it is given to recover between two faults.
    pub(crate) quiet: u64,
    /// The longest change of leader that was seen.
    pub(crate) election: Option<u64>,
    pub(crate) failover: u64,
    /// The position of a node that was seen to lead.
    pub(crate) leader: Option<usize>,
    /// Whether it keeps up with the load only some time after it is ready.
    pub(crate) has_slow_start: bool,
    /// Whether a leader has been away for all of `failover`, and was not replaced.
    keeps_leader: bool,
    /// Whether the faults of a probe have been too short for a failover.
    pub(crate) needs_longer_faults: bool,
}

impl Pace {
    pub(crate) fn new(test: &Test, election: Option<u64>) -> Pace {
        Pace {
            quiet: 1_500,
            election,
            failover: test.system.failover_ns() / 1_000_000,
            leader: None,
            has_slow_start: false,
            keeps_leader: false,
            needs_longer_faults: false,
        }
    }

    pub(crate) fn learn(&mut self, test: &Test, run: &RunSummary) {
        // A system that is slow to start is slow to restart.
        let start_up = run.start_up.filter(|_| run.effects.is_empty()).unwrap_or_default();
        self.quiet = self.quiet.max((start_up.as_millis() as u64).min(self.failover / 2));
        let position =
            |(_, leader): &(Span, NodeName)| test.node_names().iter().position(|node| **node == **leader);
        self.leader = self.leader.or(run.leaders.first().and_then(position));
        self.election = self.election.max(run.election().map(|time| time.ns() / 1_000_000));
        self.keeps_leader |= run.election().is_none() && self.outlasts_failover(run);
        if run.starved && !run.effects.is_empty() && run.paced.is_none() {
            self.quiet = (self.quiet * 3 / 2).min(self.failover.max(4_000));
        }
    }

    fn outlasts_failover(&self, run: &RunSummary) -> bool {
        run.executed
            .iter()
            .flatten()
            .any(|it| removes_leader(&it.planned) && it.lasts >= Span::ms(self.failover))
    }

    /// Takes the verdict from a run that was to test a failover, if the leader was back before there could be one.
    pub(crate) fn demand_failover(&mut self, run: &mut RunSummary) {
        if run.otherwise.0 == Outcome::Valid && run.election().is_none() && !self.outlasts_failover(run) {
            self.needs_longer_faults = true;
            run.withhold_pass(
                Lack::MissedFault,
                "no other node took over before the leader was back".to_owned(),
            );
        }
    }

    /// A time within which a leader is usually replaced.
    pub(crate) fn time_to_elect(&self) -> u64 {
        self.election.unwrap_or(4_000).clamp(300, self.failover.max(300))
    }

    /// A time that outlasts the slowest failover by enough for the guards to demand service, even if the fault begins late.
    pub(crate) fn long(&self) -> u64 {
        self.failover + (self.failover / 4).max(LONG_ENOUGH / 1_000_000 + 500)
    }
}

/// A test to run, and what it is for.
#[derive(Clone)]
pub(crate) struct Experiment {
    pub(crate) name: String,
    pub(crate) test: Test,
    pub(crate) options: RunOptions,
    /// Whether it tests nothing unless another node takes over from the leader.
    pub(crate) needs_failover: bool,
}

impl Experiment {
    /// One with fixed times, for a workload whose baseline has checked its mapping.
    pub(crate) fn new(name: &str, test: Test) -> Experiment {
        let options = RunOptions { trusts_mapping: true, ..RunOptions::of_search(Waits::ForLosses) };
        Experiment { name: name.to_owned(), test, options, needs_failover: false }
    }

    /// About how long its load takes.
    pub(crate) fn load(&self) -> Span {
        self.options.expected_load(&self.test)
    }
}

/// Nodes that a fault can single out. Successive faults take the targets in turn.
pub(crate) struct Victim {
    pub(crate) name: String,
    pub(crate) targets: Vec<String>,
}

/// A test without faults, to which some are to be added.
pub(crate) struct Terrain<'a> {
    pub(crate) subject: &'a Subject,
    pub(crate) test: Test,
    pub(crate) pace: Pace,
}

impl Terrain<'_> {
    pub(crate) fn is_cluster(&self) -> bool {
        self.test.node_names().len() > 1
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.pace.leader.is_some() && self.is_cluster()
    }

    /// Whether another node should take over by itself while the leader is away.
    pub(crate) fn expects_failover(&self) -> bool {
        self.elects() && (self.pace.election.is_some() || !self.pace.keeps_leader)
    }

    fn elects(&self) -> bool {
        !self.may_need_promotion() && self.has_leader() && self.replicas() > 2
    }

    /// Whether the system may replace a leader that Tribunal has no way to ask for.
    pub(crate) fn may_elect_unseen(&self) -> bool {
        !self.may_need_promotion() && !self.has_leader()
    }

    /// A system that has to be told to promote a replica may never elect one.
    fn may_need_promotion(&self) -> bool {
        self.pace.election.is_none()
            && (self.subject.repertoire.has(FaultKind::Promote) || self.test.profile().lacks_failover)
    }

    /// Whether a script can wait for another leader.
    pub(crate) fn sees_elections(&self) -> bool {
        self.elects() && self.is_paced() && !self.pace.has_slow_start
    }

    /// The number of nodes in the leader's role.
    pub(crate) fn replicas(&self) -> usize {
        let sizes = self.test.node_groups().into_iter().flat_map(|group| vec![group.len(); group.len()]);
        sizes.take(self.pace.leader.unwrap_or(0) + 1).last().unwrap_or(0)
    }

    /// The leader if it is known, and each role; otherwise each node.
    pub(crate) fn victims(&self) -> Vec<Victim> {
        let leader = self
            .has_leader()
            .then(|| Victim { name: "the leader".to_owned(), targets: vec!["leader".to_owned()] });
        let roles = self.test.roles().into_iter().map(|role| Victim {
            targets: role.node_names().iter().map(ToString::to_string).collect(),
            name: role.name,
        });
        let all: Vec<Victim> = leader.into_iter().chain(roles).collect();
        if all.is_empty() {
            vec![Victim { name: "one node".to_owned(), targets: self.test.node_names() }]
        } else {
            all
        }
    }

    /// Cuts a node, or `leader` or `follower`, off from the other nodes.
    pub(crate) fn isolate(&self, target: &str) -> Json {
        match target {
            "leader" | "follower" => json!({"fault": "partition", "shape": format!("isolate-{target}")}),
            node => json!({"fault": "partition", "shape": "isolate-one", "target": node}),
        }
    }

    /// The same, but it also resets the connections where that is possible.
    pub(crate) fn disconnect(&self, target: &str) -> Json {
        let mut fault = self.isolate(target);
        if self.subject.repertoire.can(Capability::Reset) {
            fault["reset"] = true.into();
        }
        fault
    }

    /// Whether partitions can separate its nodes from each other.
    pub(crate) fn can_isolate(&self) -> bool {
        let plan = json!({"steps": [step(LEAD, LEAD, &self.isolate("one"))]});
        self.is_cluster() && self.with_plan("", &plan, 3 * LEAD).is_some()
    }

    /// Faults of a kind with the parameters that the shipped plans give it.
    pub(crate) fn examples(&self, kind: &AnyKind) -> Vec<Json> {
        let suits = |fault: &&nemesis::Fault| {
            let named = fault.named_ends().next().is_some()
                || matches!(fault.target, Target::Named(_) | Target::Bridge);
            let between_nodes = fault.shape.is_some_and(|shape| !shape.of_clients());
            *kind == fault.fault
                && !named
                && (self.has_leader() || !fault.needs_leader())
                && (self.is_cluster() || !between_nodes)
        };
        let mut all: Vec<Json> = Vec::new();
        for fault in
            shipped_faults().filter(suits).map(|fault| json!(nemesis::Fault { weight: 1, ..fault.clone() }))
        {
            if !all.contains(&fault) {
                all.push(fault);
            }
        }
        match kind.built_in() {
            Some(FaultKind::Promote) => vec![json!({"fault": kind, "target": "follower"})],
            _ if all.is_empty() => vec![json!({"fault": kind})],
            _ => all,
        }
    }

    pub(crate) fn is_paced(&self) -> bool {
        self.test.can_be_paced()
    }

    /// The time after a script in a plan with fixed times. Most of the load must be served, even by a
    /// system that stops during each fault.
    pub(crate) fn rest_after(&self, script: &Script) -> u64 {
        (self.pace.quiet + 500).max(length_of(script) * 3 / 4)
    }

    /// The experiment with these rounds. `plan` has the other keys of the plan.
    pub(crate) fn with_rounds(&self, name: &str, rounds: &Rounds, mut plan: Json) -> Option<Experiment> {
        let (mut start, mut starts, mut steps) = (LEAD, Vec::new(), Vec::new());
        for script in &rounds.scripts {
            starts.push(Span::ms(start));
            steps.extend(script.iter().map(|(at, lasts, fault)| step(start + at, *lasts, fault)));
            start += length_of(script) + self.rest_after(script);
        }
        plan["steps"] = steps.into();
        if !self.is_paced() {
            return self.with_plan(name, &plan, start + 1_000);
        }
        // Room for a slow start, and for a slow recovery with its rest.
        let mut experiment = self.with_plan(name, &plan, start + 30_000 + 5 * self.pace.failover)?;
        experiment.options.pacing = Some(Pacing {
            rounds: starts,
            length: Span::ms(rounds.length),
            least_rounds: rounds.least,
            heals_early: rounds.heals_early,
            awaits_start: self.pace.has_slow_start,
            quiet: Span::default(),
            awaits_recovery: false,
        });
        Some(experiment)
    }

    /// The actions that suit its workload.
    pub(crate) fn actions(&self) -> Vec<String> {
        let all = self.subject.repertoire.actions.iter();
        all.filter(|name| self.test.action_obstacle(name).is_none()).cloned().collect()
    }

    /// The experiment that carries out actions again and again. Most of their bugs are races with the load.
    pub(crate) fn with_repeated(&self, name: &str, actions: &[String], limit: u64) -> Option<Experiment> {
        let plan = json!({"one-at-a-time": true, "start-after": "1s", "lanes": [lane_of(actions)]});
        self.with_plan(name, &plan, limit)
    }

    /// The experiment that repeats a script, whose time `elected_at` waits for another leader.
    pub(crate) fn with_election(
        &self,
        name: &str,
        script: &Script,
        elected_at: u64,
        mut plan: Json,
    ) -> Option<Experiment> {
        let (length, await_leader) = (length_of(script), vec![Span::ms(LEAD + elected_at)]);
        let count = (15_000 / length).clamp(1, 3);
        plan["steps"] = script.iter().map(|(at, lasts, fault)| step(LEAD + at, *lasts, fault)).collect();
        plan["rounds"] =
            json!(RoundsSection { count: count as u32, vary: 1.5, await_leader, ..Default::default() });
        self.with_plan(name, &plan, 30_000 + 5 * count * (length + self.pace.failover))
    }

    /// The experiment with a plan, if the system and this machine allow it.
    pub(crate) fn with_plan(&self, name: &str, plan: &Json, limit: u64) -> Option<Experiment> {
        let nemesis: NemesisSection = serde_json::from_value(plan.clone()).ok()?;
        let (NemesisSection::Inline(plan) | NemesisSection::InRounds(plan, _)) = nemesis.clone() else {
            return None;
        };
        let mut test = Test { nemesis, ..self.test.clone() };
        // A system that writes many files at its first start is much slower on a trapped or simulated disk.
        if plan.traps_files() || plan.needs().contains(&Capability::PowerFailure) {
            self.subject.vary(&mut test, &["bounds.set-up"], |test| test.bounds.set_up = Span::ms(120_000));
        }
        test.load.time_limit = Span::ms(limit.div_ceil(1_000) * 1_000);
        test.ignore_removal_noise();
        test.context.has_unasked_partitions =
            !self.subject.named_faults.iter().any(|name| name == FaultKind::Partition.name());
        let planned = RunPlan::new(&test, 0)
            .ok()
            .filter(|_| self.subject.repertoire.permits(&plan) && test.is_runnable())?;
        (planned.faults.kinds() == plan.kinds() && planned.left_out().is_empty())
            .then(|| Experiment::new(name, test))
    }
}

/// A step of a plan. Times are in milliseconds.
pub(crate) fn step(at: u64, lasts: u64, fault: &Json) -> Json {
    json!({"at": Span::ms(at), "for": Span::ms(lasts), "do": fault})
}

pub(crate) fn fault(kind: FaultKind, target: &str) -> Json {
    json!({"fault": kind, "target": target})
}

/// A lane of a plan that repeats these actions on random nodes.
pub(crate) fn lane_of(actions: &[String]) -> Json {
    let faults = Vec::from_iter(actions.iter().map(|name| json!({"fault": name})));
    json!({"every": "200ms", "for": "50ms", "faults": faults})
}
