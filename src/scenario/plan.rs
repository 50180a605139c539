//! From a test file and a seed to everything that is decided before the run. Pure.
//!
//! ```text
//! Test + seed ──▶ RunPlan { nodes, clients, schedule }      `--dry-run` prints it
//! ```
//! A black-box run is not deterministic: when operations meet and what they return depends on the
//! machine. The plan is: same seed, same faults at the same times, same stream of requests.

pub(crate) mod adaptation;
pub(crate) mod leader_turns;
pub(super) mod pace;
mod stretch;
pub(super) mod turns;

#[doc(hidden)]
pub use crate::compat::plan::TestPlan;
use crate::scenario::{Environment, NemesisSection, Test, claims, faults, rounds::aliases, triggers};
use crate::warning::Warning;
use adaptation::Adaptation;
use anyhow::Result;
use nemesis::{AnyFault, FaultKind, NodeName, Plan, Planned, Schedule, Span, Step};
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;
use std::collections::BTreeSet;
use std::fmt::Write;

/// A run, decided.
#[derive(Clone, Debug)]
pub(crate) struct RunPlan {
    /// The test file, fully resolved: seed and fault plan included.
    pub(crate) scenario: Test,
    /// The seed.
    pub(crate) seed: u64,
    /// The nodes' names.
    pub(crate) nodes: Vec<NodeName>,
    /// How many of them, the first, decide and serve clients. Those behind them are learners.
    pub(crate) voters: usize,
    /// The fault plan.
    pub(crate) faults: Plan<AnyFault>,
    /// The faults of this run with their times, counted from the beginning of the load.
    pub(crate) schedule: Schedule<AnyFault>,
    /// The clients.
    pub(crate) clients: Vec<ClientPlan>,
    /// The length of the leader faults that were stretched to outlast a failover, if any were.
    pub(crate) stretched: Option<Span>,
    /// Where the run differs from what was asked. Shown before the run and next to its verdict.
    pub(crate) caveats: Vec<Warning>,
    /// How the run may deviate from `schedule`.
    pub(crate) adaptation: Option<Adaptation>,
    /// The kinds of fault that must hit the leader.
    pub(crate) for_leader: BTreeSet<nemesis::AnyKind>,
}

/// One client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientPlan {
    /// The node it first talks to, as an index into those that clients talk to.
    pub home: usize,
    /// Whether it turns to another node when its own fails. Half of the clients do not: one that
    /// always finds a healthy node hides lost writes.
    pub fails_over: bool,
}

/// The randomness of one role in the run: its own stream of the run's seed, so that roles do not
/// disturb each other.
pub fn stream(seed: u64, role: &str) -> ChaCha8Rng {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    // FNV-1a: any fixed hash of the name will do.
    rng.set_stream(
        role.bytes().fold(0xcbf2_9ce4_8422_2325, |h, b| (h ^ u64::from(b)).wrapping_mul(0x100_0000_01b3)),
    );
    rng
}

/// Spreads clients over nodes: in pairs of one that sticks and one that fails over if that reaches
/// every node, otherwise singly. Fewer clients than nodes move on during the run; see `worker::load`.
fn seat(clients: usize, nodes: usize) -> Vec<ClientPlan> {
    let client = |i: usize| match clients {
        _ if clients.div_ceil(2) >= nodes => ClientPlan { home: (i / 2) % nodes, fails_over: i % 2 == 1 },
        _ if clients > nodes => ClientPlan { home: i % nodes, fails_over: i >= nodes },
        _ => ClientPlan { home: i, fails_over: i % 2 == 1 },
    };
    (0..clients).map(client).collect()
}

/// If only shapes were drawn that cut no link between so few nodes, replaces the first by one of its
/// lane that does: otherwise the seed would decide whether the run can pass.
fn cut_some_link(schedule: &mut Schedule<AnyFault>, plan: &Plan<AnyFault>, nodes: &[NodeName]) {
    let is_partition = |step: &Step<AnyFault>| step.fault.kind() == FaultKind::Partition;
    let cuts = |step: &Step<AnyFault>| is_partition(step) && !step.cut(nodes, None).is_empty();
    if schedule.steps.iter().any(cuts) {
        return;
    }
    let drawn = |step: &&mut Step<AnyFault>| {
        is_partition(step) && plan.steps.iter().all(|own| own.fault != step.fault)
    };
    let Some(step) = schedule.steps.iter_mut().find(drawn) else { return };
    let others =
        plan.lanes.iter().filter(|lane| lane.faults.contains(&step.fault)).flat_map(|lane| &lane.faults);
    if let Some(other) = others.map(|fault| Step { fault: fault.clone(), ..step.clone() }).find(cuts) {
        *step = other;
    }
}

impl RunPlan {
    /// Decides a run.
    pub(crate) fn new(scenario: &Test, seed: u64) -> Result<RunPlan> {
        scenario.try_workload().map_err(anyhow::Error::msg)?;
        let (faults, removed) = faults::resolve(scenario).map_err(anyhow::Error::msg)?;
        let mut caveats = Vec::from_iter(removed.into_iter().map(Warning::less_coverage));
        if scenario.system.has_own_claim() && claims::unchecked(scenario).is_none() {
            caveats.extend(claims::unverified(scenario).map(Warning::less_coverage));
        }
        if scenario.is_attached() && scenario.system.has_changed_settings() {
            caveats.push(Warning::information(
                "the pods exist already, so the system's settings apply to its clients only",
            ));
        } else if scenario.cluster.compose.is_some()
            && scenario.system.has_changed_settings()
            && !scenario.profile().configures_nodes_by_env
        {
            caveats.push(Warning::information(
                "the compose file starts the nodes, so the system's settings apply to its clients only",
            ));
        }
        caveats.extend(scenario.system.definition().warnings(scenario));
        caveats.extend(faults::not_injected(scenario).map(Warning::less_coverage));
        caveats.extend(scenario.lasting_changes(&faults).into_iter().map(Warning::information));
        let adaptation = Adaptation::of(scenario, &faults);
        let mut plan = RunPlan { caveats, adaptation, ..RunPlan::with_any(scenario, faults, seed) };
        let failover = std::time::Duration::from_nanos(scenario.system.failover_ns());
        let stretch =
            |wanted| stretch::schedule(&plan.faults, scenario.load.time_limit, failover, wanted, seed);
        let stretched =
            || faults::long_fault(scenario).and_then(stretch).map(|(it, length)| (it, Some(length)));
        if let Some((mut schedule, length)) = pace::schedule(scenario, &plan.faults, seed).or_else(stretched)
        {
            cut_some_link(&mut schedule, &plan.faults, plan.voters());
            (plan.schedule, plan.stretched) = (schedule, length);
            // A plan that is written out is not stretched, so the stored test keeps the name.
            plan.scenario.restate_plan(scenario.nemesis.clone());
        }
        if turns::applies(scenario) {
            turns::take(scenario, &plan.faults, &mut plan.schedule);
            plan.scenario.restate_plan(scenario.nemesis.clone());
        }
        plan.for_leader = leader_turns::demanded(scenario, &plan.faults);
        if leader_turns::complete(scenario, &mut plan) {
            plan.scenario.restate_plan(scenario.nemesis.clone());
        }
        turns::spread(scenario, &plan.faults, &plan.nodes[..plan.voters], &mut plan.schedule);
        Ok(plan)
    }

    /// Decides a run under faults that the system may not claim to survive.
    pub(crate) fn with(scenario: &Test, faults: Plan, seed: u64) -> RunPlan {
        RunPlan::with_any(scenario, faults.into_any(), seed)
    }

    fn with_any(scenario: &Test, faults: Plan<AnyFault>, seed: u64) -> RunPlan {
        let nodes: Vec<NodeName> = scenario.node_names().into_iter().map(NodeName::from).collect();
        let mut schedule =
            nemesis::schedule_any(&faults, scenario.load.time_limit, &mut stream(seed, "nemesis"));
        let rounds = scenario.nemesis.rounds().filter(|_| !faults.steps.is_empty());
        if let Some(rounds) = rounds {
            schedule.steps =
                rounds.draw(scenario, &faults, seed).into_iter().flat_map(|round| round.steps).collect();
        }
        let voters = nodes.len() - scenario.system.learners() as usize;
        cut_some_link(&mut schedule, &faults, &nodes[..voters]);
        let mut clients = seat(scenario.load.clients as usize, scenario.client_nodes().len());
        clients.iter_mut().for_each(|client| client.fails_over |= scenario.load.all_fail_over);
        let mut scenario = Test { seed: Some(seed), ..scenario.clone() };
        scenario.restate_plan(NemesisSection::with_rounds(&faults, rounds.cloned()));
        RunPlan {
            scenario,
            seed,
            nodes,
            voters,
            faults,
            schedule,
            clients,
            stretched: None,
            caveats: vec![],
            adaptation: None,
            for_leader: BTreeSet::new(),
        }
    }

    /// A name that tells this run from others on the same machine.
    pub(crate) fn run_name(&self) -> String {
        format!("{}-{}-{}", self.scenario.slug(), self.seed, std::process::id())
    }

    /// The nodes that decide and serve clients: faults are drawn among them.
    pub(crate) fn voters(&self) -> &[NodeName] {
        &self.nodes[..self.voters]
    }

    /// Why no machine can serve the plan's triggers for this kind of cluster, if so.
    pub(crate) fn unsupported_trigger(&self, on: Environment) -> Option<String> {
        self.faults.faults().find_map(|fault| {
            let why = triggers::unsupported(fault.trigger()?, on, self.scenario.cluster.compose.is_some())?;
            Some(format!("the plan has `{}`, and {why}", fault.describe()))
        })
    }

    pub(crate) fn has_surge(&self) -> bool {
        self.schedule.steps.iter().any(|step| step.fault.surge().is_some())
    }

    /// The share of the load that the stretched faults take.
    pub(crate) fn stretched_share(&self) -> f64 {
        let lengths = self.schedule.steps.iter().map(|step| Span(step.until.0 - step.at.0));
        let long: u64 = lengths.filter(|length| Some(*length) == self.stretched).map(Span::ns).sum();
        long as f64 / self.scenario.load.time_limit.ns() as f64
    }

    /// The scripted faults that do not fit into the load.
    pub(crate) fn left_out(&self) -> Vec<String> {
        let limit = self.scenario.load.time_limit;
        // A script that is repeated is done whole or not at all.
        let late = self.faults.steps.iter().filter(|step| step.at.0 + step.lasts.0 >= limit.0);
        late.map(|step| {
            format!(
                "the fault `{}` at {} for {} does not end before the load does, at {limit}: it is left out",
                step.fault.describe(),
                step.at,
                step.lasts,
            )
        })
        .collect()
    }

    /// What is known to stand in the way of a pass, or to be in vain, before anything is started.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let s = &self.scenario;
        let mut all = Vec::from_iter(self.caveats.iter().map(Warning::to_string));
        all.extend(claims::unchecked(s).map(|why| why + ": this run cannot pass"));
        for kind in self.faults.kinds() {
            if !self.schedule.steps.iter().any(|step| step.fault.kind() == kind) {
                all.push(format!(
                    "the plan names the fault `{kind}`, but a load of {} is too short for one: this run cannot pass",
                    s.load.time_limit
                ));
            }
        }
        all.extend(self.left_out());
        all.extend(s.own_operations().and_then(|declared| declared.caveat()));
        all.extend(s.workload_caveat());
        let vain = self.schedule.steps.iter().filter(|step| {
            step.fault.kind() == FaultKind::Partition && step.cut(self.voters(), None).is_empty()
        });
        let vain: BTreeSet<String> = vain.map(|step| step.fault.describe()).collect();
        for fault in vain {
            all.push(format!("the fault `{fault}` cuts no link between {} nodes", self.voters));
        }
        if s.load.clients == 1 && s.profile().needs_overlap {
            all.push("one client tests nothing concurrently: this run cannot pass".to_owned());
        }
        let judged = s.workload.read_mode.claims_linearizability() || s.samples_replicas();
        if s.operations().contains(&"read") && !judged {
            all.push(format!(
                "reads in the mode `{}` have no consistency guarantee, so none is checked: this run cannot pass",
                s.workload.read_mode
            ));
        }
        all
    }

    /// The plan for people, as `--dry-run` prints it.
    pub(crate) fn describe(&self) -> String {
        let s = &self.scenario;
        let mut out = String::new();
        let mut line = |text: String| {
            let _ = writeln!(out, "{text}");
        };
        line(format!("test      {} (seed {})", s.name, self.seed));
        line(format!("cluster   {} nodes, {}", self.nodes.len(), s.profile().summary));
        let rate = if s.load.rate > 0.0 {
            format!("{} ops/s, open loop", s.load.rate)
        } else {
            "closed loop".to_owned()
        };
        line(format!("load      {} clients, {rate}, for {}", s.load.clients, s.load.time_limit));
        let serving = s.client_nodes();
        for (i, c) in self.clients.iter().enumerate().take(10) {
            let how = if c.fails_over { "fails over" } else { "sticks" };
            line(format!("client    {i} at {}, {how}", self.nodes[serving[c.home]]));
        }
        if self.clients.len() > 10 {
            line(format!("client    … and {} more, in the same pattern", self.clients.len() - 10));
        }
        if self.clients.len() < serving.len() {
            line(format!(
                "client    fewer than nodes: they move on until all {} have had load",
                serving.len()
            ));
        }
        if self.faults.links != nemesis::LinkShape::default() {
            let l = self.faults.links;
            line(format!("links     delay {}, jitter {}, throughout", l.delay, l.jitter));
        }
        if self.schedule.steps.is_empty() {
            line("faults    none".to_owned());
        }
        if let Some(rounds) = s.nemesis.rounds() {
            line(format!("rounds    {}; the times below leave out all waits", rounds.describe()));
        }
        for step in &self.schedule.steps {
            let fault = match aliases::names(&step.fault).iter().any(|name| s.is_alias(name)) {
                true => format!("{} (chosen when it fires)", step.fault.describe()),
                false => step.preview(self.voters()),
            };
            line(format!("fault     {:>7} .. {:>7}  {fault}", step.at, step.until));
        }
        for warning in self.warnings() {
            line(format!("warning   {warning}"));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    #[test]
    fn a_seed_fixes_the_plan_and_half_of_the_clients_stick() {
        let scenario = installed::load("register").unwrap();
        let plan = RunPlan::new(&scenario, 42).unwrap();
        assert_eq!(plan.describe(), RunPlan::new(&scenario, 42).unwrap().describe());
        assert_ne!(plan.describe(), RunPlan::new(&scenario, 43).unwrap().describe());
        assert_eq!(plan.clients.iter().filter(|c| c.fails_over).count() * 2, plan.clients.len());
        for node in 0..plan.nodes.len() {
            assert!(
                plan.clients.iter().any(|c| c.home == node && !c.fails_over),
                "no client sticks to node {node}"
            );
        }
        insta::assert_snapshot!(plan.describe());
    }

    #[test]
    fn what_cannot_pass_is_said_before_the_run() {
        let warnings = |test: &str| {
            let scenario = installed::parse("test", test).unwrap();
            RunPlan::new(&scenario, 1).unwrap().warnings()
        };
        assert_eq!(warnings("{}"), Vec::<String>::new());
        assert_eq!(warnings("{nemesis: none, load: {time-limit: 1s}}"), Vec::<String>::new());
        let short = warnings("{nemesis: kill, load: {time-limit: 2s}}");
        assert_eq!(
            short,
            ["the plan names the fault `kill`, but a load of 2s is too short for one: this run cannot pass"]
        );
        let step = |at: &str, fault: &str, nodes: u32| {
            warnings(&format!(
                "{{cluster: {{nodes: {nodes}}}, nemesis: {{steps: [{{at: 1s, for: 1s, do: {{fault: partition, shape: halves}}}}, \
                 {{at: {at}, for: 1s, do: {fault}}}]}}}}"
            ))
        };
        let ring = "{fault: partition, shape: majorities-ring}";
        assert_eq!(step("3s", ring, 5), Vec::<String>::new());
        assert_eq!(
            step("3s", ring, 3),
            ["the fault `partition majorities-ring` cuts no link between 3 nodes"]
        );
        let late = step("30s", ring, 5);
        assert!(
            late[0].ends_with("at 30s for 1s does not end before the load does, at 30s: it is left out"),
            "{late:?}"
        );
        assert!(warnings("{load: {clients: 1}}")[0].contains("one client"));
        assert!(warnings("{workload: {read-mode: stale}}")[0].contains("no consistency guarantee"));
    }

    #[test]
    fn every_node_gets_a_client_if_there_are_enough() {
        for (clients, nodes) in (1..30).flat_map(|clients| (1..26).map(move |nodes| (clients, nodes))) {
            let homes: BTreeSet<usize> = seat(clients, nodes).iter().map(|client| client.home).collect();
            assert_eq!(homes.len(), clients.min(nodes), "{clients} clients, {nodes} nodes");
        }
    }

    #[test]
    fn a_short_run_of_three_nodes_always_cuts_a_link() {
        let scenario = installed::parse("test", "{cluster: {nodes: 3}, load: {time-limit: 10s}}").unwrap();
        for seed in 0..200 {
            let plan = RunPlan::new(&scenario, seed).unwrap();
            assert!(
                plan.schedule.steps.iter().any(|step| !step.cut(&plan.nodes, None).is_empty()),
                "seed {seed}"
            );
        }
    }
}
