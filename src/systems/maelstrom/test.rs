//! What is particular to a test of Maelstrom nodes: its defaults, its validation, and the
//! environment of its nodes.

use super::{
    MAELSTROM, command, hub,
    settings::{Distribution, Environment, Settings, Topology, is_gossip},
};
use crate::{
    scenario::{self, NemesisSection, Test, TestFile},
    systems::declared::Declared,
};
use nemesis::{LinkShape, Range, Span};
use serde_json::json;
use std::time::Duration;
use workloads::Generator;

/// How long Maelstrom's clients wait for a response.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Maelstrom's mean time between the steps of its nemesis.
const INTERVAL: Duration = Duration::from_secs(10);

/// Whether a test is one of Maelstrom nodes.
pub(crate) fn applies(s: &Test) -> bool {
    s.system.name == MAELSTROM.name && s.system.get::<Declared>().is_some()
}

fn parse(s: &Test) -> Option<serde_json::Result<Settings>> {
    applies(s)
        .then(|| serde_json::from_value(serde_json::to_value(s.system.get::<Declared>())?["settings"].take()))
}

/// The settings of a valid test of Maelstrom nodes.
pub(crate) fn settings(s: &Test) -> Option<Settings> {
    parse(s)?.ok()
}

/// Whether a pass needs operations that overlap. Echo and gossip test what happens between them.
pub(crate) fn needs_overlap(s: &Test) -> bool {
    !(applies(s) && (is_gossip(&s.workload.name) || s.workload.name == "echo"))
}

/// The operations of a built-in workload without options, as Maelstrom's clients issue them.
pub(crate) fn generator(s: &Test) -> Option<Box<dyn Generator>> {
    let settings = settings(s).filter(|_| s.has_built_in_workload() && s.workload.options.is_empty())?;
    Some(workloads::maelstrom::generator(&s.workload.spec(), settings.max_txn_length))
}

/// Applies Maelstrom's defaults to the keys that a test does not set.
pub(crate) fn apply_defaults(s: &mut Test, file: &TestFile) {
    if !applies(s) {
        return;
    }
    let sets = |key: &str| file.sets(key);
    if !file.is_users() {
        if !sets("nemesis") {
            s.nemesis = NemesisSection::Named("none".to_owned());
        }
        if !file.user_sets("load.rate") {
            s.load.rate = 10.0;
        }
        if s.workload.name == "lock" && !sets("workload.keys") {
            // There is one lock.
            (s.workload.keys, s.workload.ops_per_key) = (1, u32::MAX);
        }
    }
    if !sets("load.op-timeout") {
        s.load.op_timeout = Span(TIMEOUT);
    }
    let gossips = is_gossip(&s.workload.name);
    if gossips && !sets("load.clients") {
        s.load.clients = s.cluster.nodes;
    }
    if (gossips || s.workload.name == "log") && !sets("workload.mix") {
        // Messages per operation depend on the share of writes.
        s.workload.mix.read = s.workload.mix.write;
    }
    if matches!(&s.nemesis, NemesisSection::Named(name) if name == "partition") {
        let shapes = [("isolate-one", 1), ("majority-minority", 3), ("majorities-ring", 5)];
        let shapes = shapes.into_iter().filter(|(_, nodes)| *nodes <= s.cluster.nodes);
        let faults: Vec<_> = shapes.map(|(shape, _)| json!({"fault": "partition", "shape": shape})).collect();
        let interval = around(INTERVAL.min(s.load.time_limit.0 / 4));
        let plan = json!({"lanes": [{"every": interval, "for": interval, "faults": faults}]});
        s.nemesis = NemesisSection::Inline(serde_json::from_value(plan).expect("the plan is well-formed"));
    }
}

/// Times with this mean.
pub(crate) fn around(mean: Duration) -> Range {
    let half = (mean.as_millis() as u64 / 2).max(1);
    Range { min: Span::ms(half), max: Span::ms(half.saturating_mul(3)) }
}

/// The first setting that is malformed or would have no effect.
pub(crate) fn mistake(s: &Test) -> Option<String> {
    let settings = match parse(s)? {
        Ok(settings) => settings,
        Err(error) => return Some(format!("in the `settings` of maelstrom: {error}")),
    };
    let workload = s.workload.name.as_str();
    let is_fraction = settings.required_availability().is_some_and(|share| (0.0..=1.0).contains(&share));
    let mistakes = [
        (
            matches!(workload, "set" | "counter"),
            "Maelstrom's sets and counters are `g-set`, `g-counter` and `pn-counter`",
        ),
        (
            matches!(s.cluster.on, scenario::Environment::Netns | scenario::Environment::Docker)
                || s.kubernetes().is_some(),
            "`on` must be `process`: Maelstrom nodes reach their services over loopback",
        ),
        (settings.latency > 3_600_000, "`latency` is in milliseconds, and at most an hour"),
        (
            settings.latency == 0 && settings.latency_dist != Distribution::Constant,
            "`latency-dist` needs a `latency`",
        ),
        (
            settings.topology != Topology::Grid && workload != "broadcast",
            "`topology` applies only to the workload broadcast",
        ),
        (
            !settings.availability.is_null() && !is_fraction,
            "`availability` must be total, or a fraction from 0 to 1",
        ),
        (
            settings.max_txn_length != 4 && !s.workload.options.is_empty(),
            "`max-txn-length` is given both as a setting and as a workload option",
        ),
        (!(1..=1000).contains(&settings.max_txn_length), "`max-txn-length` must be 1 to 1000"),
        (
            settings.max_txn_length != 4 && !matches!(workload, "append" | "wr"),
            "`max-txn-length` applies only to txn-list-append and txn-rw-register",
        ),
    ];
    mistakes.into_iter().find(|(wrong, _)| *wrong).map(|(_, message)| message.to_owned())
}

/// Prepares the environment of a run's nodes, if they are Maelstrom's.
pub(crate) fn prepare(s: &Test, run: &str) -> Result<Option<hub::Registration>, String> {
    let Some(settings) = settings(s) else { return Ok(None) };
    command::resolve(&settings.bin)?;
    let faults = s.plan()?.built_in();
    let delay = |link: LinkShape| link.delay.0 + link.jitter.0;
    let slowest = faults.faults().filter_map(|fault| fault.link).map(delay).max().unwrap_or_default();
    let environment = Environment {
        settings,
        sends_topology: s.workload.name == "broadcast",
        has_faults: !faults.kinds().is_empty() || faults.links != LinkShape::default(),
        link_delay: delay(faults.links) + slowest,
    };
    Ok(Some(hub::register(run, environment)))
}
