//! The fixed list of runs with one kind of fault each, the most revealing first. Pure.

use super::{
    swarm::takes_large_values,
    terrain::{Experiment, LEAD, Rounds, Terrain, Victim, fault, step},
};
use crate::{
    scenario::{Test, faults::removes_leader},
    trial::swarm::{MIXES, retry},
};
use nemesis::{AnyFault, AnyKind, FaultKind, Link, Shape};
use serde_json::{Value as Json, json};

/// The length of a probe that repeats its fault, in milliseconds, and the most faults that it has then.
const LENGTH: u64 = 6_000;
const MOST_FAULTS: usize = 12;
/// The most clients that a probe adds up to.
const CROWD: u32 = 24;
/// The same during a failover: for each node that takes requests, and in all.
const FAILOVER_CLIENTS: (u32, u32) = (32, 96);

pub(super) struct Probe {
    pub(super) name: String,
    pub(super) load: Load,
    /// Injected in turn.
    faults: Vec<Json>,
    times: Times,
}

/// The load that is most likely to reveal what a probe is after.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Load {
    Usual,
    /// Writes that no later write hides.
    Durable,
    /// Keys that are still in use when the maintenance that may have damaged them is over.
    Lasting,
    Reads,
    Retries,
    /// So many clients that a node which does not answer still gets new requests.
    Crowded,
    /// So many clients that a deposed leader still gets new requests when its successor has taken writes.
    Failover,
    /// As many writes as the system takes.
    Flood,
}

#[derive(Clone, Copy)]
enum Times {
    /// Repeatedly, for a few seconds or until the system has failed over.
    Short,
    /// Repeatedly, for a moment.
    Brief,
    /// Repeatedly, all of its faults in quick succession.
    Bursts,
    /// Once, for longer than `failover`.
    Long,
    /// Once on each target, for the time of an election or for longer than `failover`.
    InTurn { is_long: bool },
    /// For so many milliseconds.
    Once(u64),
    /// As an action is: on random nodes, soon after the last has ended.
    BackToBack,
    /// The fault's `link` applies to all links throughout.
    Throughout,
}

/// The probes that suit a system. Some may turn out not to be possible here.
pub(super) fn list(terrain: &Terrain<'_>) -> Vec<Probe> {
    use FaultKind::{Kill, Partition, Pause, PowerFailure, Restart, Slow, TornWrite};
    let (repertoire, victims) = (&terrain.subject.repertoire, terrain.victims());
    let probe = |name: &str, load, times, faults| Probe { name: name.to_owned(), load, faults, times };
    let each = |kind: FaultKind, load, times| {
        let of = |victim: &Victim| {
            let aimed = |target: &String| {
                if kind == Partition { terrain.isolate(target) } else { fault(kind, target) }
            };
            let verb = if kind == Partition { "isolate" } else { kind.name() };
            let long = if matches!(times, Times::Long) { " beyond failover" } else { "" };
            // Any of them may be a primary, which is replaced only if it stays away for long enough.
            let is_in_turn =
                (kind == Partition || !long.is_empty()) && victim.targets.len() > 1 && !terrain.has_leader();
            let times = if is_in_turn { Times::InTurn { is_long: !long.is_empty() } } else { times };
            probe(
                &format!("{verb} {}{long}", victim.name),
                load,
                times,
                victim.targets.iter().map(aimed).collect(),
            )
        };
        victims.iter().filter(|_| kind != Partition || terrain.is_cluster()).map(of).collect::<Vec<_>>()
    };
    let mut all = each(Partition, Load::Reads, Times::Short);
    let (one, name) = if terrain.has_leader() { ("follower", "a follower") } else { ("one", "one node") };
    if terrain.test.has_replicas() {
        // The others live on, and remember what it has acknowledged.
        all.push(probe(
            &format!("power failure of {name}"),
            Load::Durable,
            Times::Brief,
            vec![fault(PowerFailure, one)],
        ));
    }
    all.push(probe(
        "torn writes",
        Load::Durable,
        Times::Brief,
        [one, "all"].map(|it| fault(TornWrite, it)).into(),
    ));
    all.extend(each(Kill, Load::Durable, Times::Short));
    all.push(probe(
        "power failure of all nodes",
        Load::Durable,
        Times::Brief,
        vec![fault(PowerFailure, "all")],
    ));
    if terrain.is_cluster() {
        all.push(probe("kill all nodes", Load::Durable, Times::Brief, vec![fault(Kill, "all")]));
    }
    all.extend(each(Pause, Load::Retries, Times::Short));
    if terrain.test.has_replicas() {
        // A leader that can only send gets no acknowledgement for writes that its successor then commits.
        let shapes: &[&str] =
            if terrain.has_leader() { &["leader-deaf", "leader-mute"] } else { &["one-way"] };
        let faults = shapes.iter().map(|shape| json!({"fault": Partition, "shape": shape})).collect();
        all.push(probe("one-way partitions", Load::Durable, Times::Short, faults));
        // Messages that were held up arrive together, and slow ones overtake the timers that wait for them.
        all.push(probe(
            "brief cuts towards one node",
            Load::Crowded,
            Times::Bursts,
            cuts_towards_each(terrain),
        ));
        let slow = json!({"fault": Slow, "target": one, "link": {"delay": "200ms"}});
        all.push(probe(&format!("slow links of {name}"), Load::Usual, Times::Once(5_000), vec![slow]));
    }
    let probed = [Kill, Partition, Pause, PowerFailure, Restart, Slow, TornWrite].map(AnyKind::from);
    for kind in repertoire.kinds.iter().filter(|kind| !probed.contains(kind)) {
        let once = kind.built_in().is_some_and(|kind| kind.damages() || kind == FaultKind::Promote);
        let (load, times) = match () {
            () if once => (Load::Durable, Times::Once(3_000)),
            () if repertoire.is_action(kind) => (Load::Lasting, Times::BackToBack),
            () => (Load::Usual, Times::Short),
        };
        all.push(probe(kind.name(), load, times, terrain.examples(kind)));
    }
    all.push(probe(
        "slow links",
        Load::Usual,
        Times::Throughout,
        vec![json!({"fault": Slow, "link": {"delay": "5ms"}})],
    ));
    all.extend(each(Partition, Load::Usual, Times::Long));
    let deaf = json!({"fault": Partition, "shape": "clients-deaf"});
    all.push(probe("drop responses to clients", Load::Retries, Times::Short, vec![deaf]));
    all.extend(each(Restart, Load::Durable, Times::Short));
    // Without partitions, only these show whether the rest serves while any one node stays away.
    let stand_in = [Kill, Pause].into_iter().find(|it| repertoire.has(*it) && !repertoire.has(Partition));
    // Only where another node may take over meanwhile.
    if terrain.has_leader() {
        all.extend(each(Pause, Load::Usual, Times::Long).into_iter().take(1));
        all.extend(each(Kill, Load::Durable, Times::Long).into_iter().take(1));
        all.push(probe(
            "isolate a follower under heavy writes",
            Load::Flood,
            Times::Long,
            vec![terrain.isolate("follower")],
        ));
        all.extend(stand_in.filter(|_| terrain.replicas() > 2).map(|kind| {
            let name = format!("{kind} a follower beyond failover");
            probe(&name, Load::Durable, Times::Long, vec![fault(kind, "follower")])
        }));
    } else if let Some(kind) = stand_in.filter(|_| terrain.may_elect_unseen()) {
        all.extend(each(kind, Load::Durable, Times::Long).into_iter().find(|it| it.faults.len() > 2));
    }
    let is_claimed = |fault: &Json| {
        fault["fault"].as_str().is_some_and(|kind| repertoire.kinds.contains(&kind.to_owned().into()))
    };
    all.retain(|probe| probe.faults.first().is_some_and(is_claimed));
    all
}

/// For each replica, the partition that holds all that the others send to it.
fn cuts_towards_each(terrain: &Terrain<'_>) -> Vec<Json> {
    let mut all = Vec::new();
    for group in terrain.test.node_groups().iter().filter(|group| group.len() > 1) {
        for node in group.iter().rev() {
            let links = group.iter().filter(|other| *other != node).map(|other| Link::new(other, node));
            all.push(json!({"fault": FaultKind::Partition, "cut": Vec::from_iter(links)}));
        }
    }
    all
}

impl Probe {
    /// The name of its kind of fault.
    pub(super) fn kind(&self) -> &str {
        self.faults[0]["fault"].as_str().unwrap_or_default()
    }

    /// Whether it crashes all nodes at once, so that no replica can make up for another.
    pub(super) fn crashes_all(&self) -> bool {
        self.faults[0]["target"] == "all"
    }

    /// Its kind in the table. A fault that lasts a moment, a few seconds or longer than `failover` shows different bugs.
    pub(super) fn table_kind(&self) -> String {
        match self.times {
            Times::Long | Times::InTurn { is_long: true } => "beyond failover".to_owned(),
            _ if self.crashes_all() => "crash of all nodes".to_owned(),
            Times::Brief | Times::Bursts => format!("brief {}", self.kind()),
            // A graceful restart does less than a kill.
            _ if self.kind() == FaultKind::Restart.name() => FaultKind::Kill.to_string(),
            _ => self.kind().to_owned(),
        }
    }

    pub(super) fn cuts_only_clients(&self) -> bool {
        serde_json::from_value(self.faults[0]["shape"].clone()).is_ok_and(Shape::of_clients)
    }

    fn removes_leader(&self) -> bool {
        serde_json::from_value::<AnyFault>(self.faults[0].clone()).is_ok_and(|fault| removes_leader(&fault))
    }

    /// Its experiment, which is cut to `most` milliseconds of load if that keeps its meaning.
    pub(super) fn experiment(&self, mut terrain: Terrain<'_>, most: u64) -> Option<Experiment> {
        self.load.shape(&mut terrain);
        if self.load == Load::Flood || matches!(self.times, Times::BackToBack) {
            terrain.test = terrain.subject.age.preloaded(terrain.test);
        }
        let pace = terrain.pace;
        let repeats = matches!(self.times, Times::Short | Times::Brief);
        let needs_failover = self.removes_leader() && terrain.expects_failover();
        if needs_failover
            && repeats
            && [FaultKind::Partition.name(), FaultKind::Pause.name()].contains(&self.kind())
        {
            Load::Failover.shape(&mut terrain);
        }
        let lengths = match self.times {
            Times::Short if terrain.is_paced() && terrain.is_cluster() => {
                vec![self.until_failover(&terrain).min(most).max(3_000), 1_000, 3_000, 300]
            }
            Times::Short if terrain.is_paced() => vec![1_000, 300, 2_000, 300],
            Times::Short if needs_failover && pace.needs_longer_faults => vec![pace.long(), 1_000],
            Times::Short => vec![1_000, 3_000, 2_000],
            Times::InTurn { is_long } => {
                let lasts = if is_long { pace.long() } else { pace.time_to_elect().max(4_000) };
                let count = self.faults.len().min((most / lasts).max(1) as usize);
                let scripts =
                    self.faults[..count].iter().map(|fault| vec![(0, lasts, fault.clone())]).collect();
                let rounds = Rounds {
                    scripts,
                    length: LEAD + count as u64 * lasts * 5 / 4,
                    least: count,
                    heals_early: false,
                };
                return terrain.with_rounds(&self.name, &rounds, json!({"one-at-a-time": true}));
            }
            Times::BackToBack => {
                // Then the action meets pages that are being split or reused.
                if takes_large_values(&terrain.test) {
                    let enlarge = |test: &mut Test| test.workload.value_size = "1000".parse().ok();
                    terrain.subject.vary(&mut terrain.test, &["workload.value-size"], enlarge);
                }
                return terrain.with_repeated(&self.name, &[self.kind().to_owned()], LENGTH * 3 / 2);
            }
            Times::Bursts => {
                let burst = Vec::from_iter(
                    (0..).step_by(160).zip(&self.faults).map(|(at, it)| (at, 120, it.clone())),
                );
                let scripts = vec![burst; if terrain.is_paced() { MOST_FAULTS } else { 4 }];
                let rounds = Rounds { scripts, length: LENGTH * 4 / 3, least: 1, heals_early: false };
                return terrain.with_rounds(&self.name, &rounds, json!({}));
            }
            Times::Brief => vec![200; 4],
            Times::Long if self.load == Load::Flood => vec![2 * pace.failover],
            // Only a promotion replaces this leader, so the fault ends before anything has to be served without one.
            Times::Long if self.removes_leader() && terrain.test.profile().never_elects => {
                vec![pace.failover + 500]
            }
            Times::Long => vec![pace.long()],
            // The nodes' roles may change for good, so there is no recovery to wait for.
            Times::Once(lasts) => {
                let step = step(LEAD, lasts, &self.faults[0]);
                return terrain.with_plan(
                    &self.name,
                    &json!({"steps": [step]}),
                    LEAD + lasts * 4 / 3 + (pace.quiet + 500).max(2_250),
                );
            }
            Times::Throughout => {
                return terrain.with_plan(&self.name, &json!({"links": self.faults[0]["link"]}), 8_000);
            }
        };
        let count = if repeats && terrain.is_paced() { MOST_FAULTS } else { lengths.len() };
        // So that each target meets each length.
        let shift =
            |round: usize| if self.faults.len().is_multiple_of(2) { round / lengths.len() } else { 0 };
        let script = |round: usize| {
            let fault = &self.faults[(round + shift(round)) % self.faults.len()];
            vec![(0, lengths[round % lengths.len()], fault.clone())]
        };
        let length =
            if repeats { LENGTH.max(1_500 * self.faults.len() as u64) } else { LEAD + lengths[0] * 5 / 4 };
        let rounds = Rounds {
            scripts: (0..count).map(script).collect(),
            length,
            least: 1 + usize::from(repeats),
            heals_early: repeats,
        };
        let experiment = terrain.with_rounds(&self.name, &rounds, json!({"one-at-a-time": true}))?;
        Some(Experiment { needs_failover, ..experiment })
    }

    /// The longest that its first fault lasts, in milliseconds. It is healed as soon as another node has taken over.
    fn until_failover(&self, terrain: &Terrain<'_>) -> u64 {
        match self.removes_leader() {
            true if terrain.expects_failover() => terrain.pace.long(),
            true => terrain.pace.time_to_elect(),
            false => terrain.pace.time_to_elect().min(4_000),
        }
    }
}

impl Load {
    pub(super) fn shape(self, Terrain { subject, test, .. }: &mut Terrain<'_>) {
        match self {
            Load::Usual => {}
            Load::Durable if test.operations().contains(&"add") => {}
            Load::Durable => {
                subject.vary(test, &["workload.ops-per-key"], |test| test.workload.ops_per_key = 20)
            }
            Load::Lasting => {
                // Nobody polls a key that has been replaced.
                let least = if test.operations().contains(&"poll") { 100_000 } else { 100 };
                subject.vary(test, &["workload.ops-per-key"], |test| {
                    test.workload.ops_per_key = test.workload.ops_per_key.max(least)
                });
            }
            Load::Reads => {
                // A set shows lost writes rather than stale reads, so it keeps its writes.
                if !test.operations().contains(&"add") {
                    subject.vary(test, &["workload.mix"], |test| test.remix(MIXES[1]));
                }
                subject.vary(test, &["load.clients"], |test| test.load.clients *= 2);
            }
            Load::Retries if !test.system.definition().deduplicates() => {}
            Load::Retries => {
                subject.vary(test, &["load.retries", "load.op-timeout", "load.attempt-timeout"], |test| {
                    retry(&mut test.load)
                });
            }
            // A system that needs a lower rate may fail most requests of many clients.
            Load::Crowded | Load::Failover if test.load.rate < subject.test().load.rate => {}
            // Without a rate, more clients would mean more load.
            Load::Failover
                if test.load.rate > 0.0 && test.has_own_nodes() && !test.profile().client_programs =>
            {
                let (each, all) = FAILOVER_CLIENTS;
                let clients = all.min(each * test.client_nodes().len() as u32);
                subject
                    .vary(test, &["load.clients"], |test| test.load.clients = test.load.clients.max(clients));
            }
            Load::Crowded | Load::Failover => subject.vary(test, &["load.clients"], |test| {
                test.load.clients = test.load.clients.max(CROWD.min(4 * test.load.clients));
            }),
            Load::Flood => {
                subject.vary(test, &["workload.mix"], |test| {
                    *test = test.without_operation("read").unwrap_or(test.clone())
                });
                let is_slow = test.load.rate < subject.test().load.rate;
                let clients = if is_slow { test.cluster.nodes } else { CROWD };
                subject.vary(test, &["load.clients"], |test| test.load.clients = clients);
                subject
                    .vary(test, &["load.op-timeout"], |test| test.load.op_timeout = nemesis::Span::ms(5_000));
                subject.vary(test, &["load.rate"], |test| test.load.rate = 0.0);
                if test.workload.name == "watch" {
                    subject.vary(test, &["workload.mix"], |test| test.workload.mix.read = 0);
                    subject
                        .vary(test, &["workload.ops-per-key"], |test| test.workload.ops_per_key = 1_000_000);
                }
            }
        }
    }
}
