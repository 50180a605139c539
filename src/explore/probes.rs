//! The fixed list of runs with one kind of fault each, the most revealing first. Pure.

use super::terrain::{LEAD, Terrain, Victim, fault, step};
use crate::{
    scenario::Test,
    trial::swarm::{MIXES, retry},
};
use nemesis::{AnyKind, FaultKind};
use serde_json::{Value as Json, json};

/// The length of the probe of crash points, in milliseconds.
const CRASH_POINTS: u64 = 25_000;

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
    Reads,
    Retries,
    /// As many writes as the system takes.
    Flood,
}

#[derive(Clone, Copy)]
enum Times {
    /// Three times, for one to three seconds.
    Short,
    /// Four times, for a moment.
    Brief,
    /// Once, for longer than `failover`.
    Long,
    Once,
    /// The fault's `link` applies to all links throughout.
    Throughout,
    CrashPoints,
}

/// The probes that suit a system. Some may turn out not to be possible here.
pub(super) fn list(terrain: &Terrain<'_>) -> Vec<Probe> {
    use FaultKind::{Kill, Partition, Pause, PowerFailure, Restart, Slow};
    let (repertoire, victims) = (&terrain.subject.repertoire, terrain.victims());
    let probe = |name: &str, load, times, faults| Probe { name: name.to_owned(), load, faults, times };
    let each = |kind: FaultKind, load, times| {
        let of = |victim: &Victim| {
            let aimed = |target: &String| {
                if kind == Partition { terrain.isolate(target) } else { fault(kind, target) }
            };
            let verb = if kind == Partition { "isolate" } else { kind.name() };
            let long = if matches!(times, Times::Long) { " beyond failover" } else { "" };
            probe(
                &format!("{verb} {}{long}", victim.name),
                load,
                times,
                victim.targets.iter().map(aimed).collect(),
            )
        };
        victims.iter().filter(|_| kind != Partition || terrain.is_cluster()).map(of).collect::<Vec<_>>()
    };
    let crash = if repertoire.has(Kill) { Kill } else { PowerFailure };
    let at_points = json!({"fault": crash, "when": "crash-point"});
    let mut all = Vec::from_iter(
        repertoire
            .crash_points
            .then(|| probe("crash points", Load::Durable, Times::CrashPoints, vec![at_points])),
    );
    all.extend(each(Partition, Load::Reads, Times::Short));
    all.extend(each(Kill, Load::Durable, Times::Short));
    if terrain.is_cluster() {
        all.push(probe("kill all nodes", Load::Durable, Times::Brief, vec![fault(Kill, "all")]));
    }
    all.push(probe(
        "power failure of all nodes",
        Load::Durable,
        Times::Brief,
        vec![fault(PowerFailure, "all")],
    ));
    all.extend(each(Pause, Load::Retries, Times::Short));
    let probed = [Kill, Partition, Pause, PowerFailure, Restart, Slow].map(AnyKind::from);
    for kind in repertoire.kinds.iter().filter(|kind| !probed.contains(kind)) {
        let once = kind.built_in().is_some_and(|kind| kind.damages() || kind == FaultKind::Promote);
        let (load, times) = if once { (Load::Durable, Times::Once) } else { (Load::Usual, Times::Short) };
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
    }
    let is_claimed = |fault: &Json| {
        fault["fault"].as_str().is_some_and(|kind| repertoire.kinds.contains(&kind.to_owned().into()))
    };
    all.retain(|probe| probe.faults.first().is_some_and(is_claimed));
    all
}

impl Probe {
    /// Its test, which is cut to `most` milliseconds of load if that keeps its meaning.
    pub(super) fn test(&self, mut terrain: Terrain<'_>, most: u64) -> Option<Test> {
        self.shape_load(&mut terrain);
        let pace = terrain.pace;
        let lengths = match self.times {
            Times::Short => vec![1_000, 3_000, 2_000],
            Times::Brief => vec![200; 4],
            Times::Long if self.load == Load::Flood => vec![2 * pace.failover],
            Times::Long => vec![pace.long()],
            Times::Once => vec![3_000],
            Times::Throughout => return terrain.with_plan(&json!({"links": self.faults[0]["link"]}), 8_000),
            Times::CrashPoints => {
                let (_, shipped) = nemesis::all_plans().find(|(name, _)| *name == "crash-points")?;
                let mut plan: Json = serde_yaml::from_str(shipped).ok()?;
                plan["lanes"][0]["faults"] = json!(self.faults);
                return terrain.with_plan(&plan, most.clamp(10_000, CRASH_POINTS));
            }
        };
        let (mut at, mut steps) = (LEAD, Vec::new());
        for (lasts, fault) in lengths.into_iter().zip(self.faults.iter().cycle()) {
            steps.push(step(at, lasts, fault));
            // Most of the load must be served even by a system that stops during each fault.
            at += lasts + (pace.quiet + 500).max(lasts * 3 / 4);
        }
        terrain.with_plan(&json!({"one-at-a-time": true, "steps": steps}), at + 1_000)
    }

    fn shape_load(&self, Terrain { subject, test, .. }: &mut Terrain<'_>) {
        match self.load {
            Load::Usual => {}
            Load::Durable if test.operations().contains(&"add") => {}
            Load::Durable => {
                subject.vary(test, &["workload.ops-per-key"], |test| test.workload.ops_per_key = 20)
            }
            Load::Reads => {
                subject.vary(test, &["workload.mix"], |test| test.remix(MIXES[1]));
                subject.vary(test, &["load.clients"], |test| test.load.clients *= 2);
            }
            Load::Retries if !test.system.definition().deduplicates() => {}
            Load::Retries => {
                subject.vary(test, &["load.retries", "load.op-timeout", "load.attempt-timeout"], |test| {
                    retry(&mut test.load)
                });
            }
            Load::Flood => {
                subject.vary(test, &["workload.mix"], |test| {
                    *test = test.without_operation("read").unwrap_or(test.clone())
                });
                subject.vary(test, &["load.clients"], |test| test.load.clients = 24);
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
