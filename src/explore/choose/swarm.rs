//! Swarm testing of real systems: each run draws a few kinds of faults and a load, and leaves out
//! the rest. Of the system's settings, only those that may vary are drawn. Pure.

use super::{
    patterns::{Draw, PATTERNS},
    terrain::{Experiment, LEAD, Rounds, Script, Terrain, fault, length_of},
};
use crate::{
    explore::{record::RANDOM_FAULTS, scope::Subject},
    scenario::{Test, plan::stream},
    trial::swarm::{MIXES, one_of, retry},
};
use nemesis::{AnyKind, FaultKind, Span};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

/// The usual length of the load, in milliseconds.
const LENGTH: u64 = 10_000;
/// Without time for so much load, nothing is drawn.
pub(super) const SHORTEST: Span = Span::ms(LENGTH * 5 / 4);
/// Of every so many consecutive turns, one goes to each pattern and the rest to random faults.
pub(super) const TURNS: usize = PATTERNS.len() + 4;

/// The experiment of a turn, if what was drawn can be run.
pub(super) fn draw(mut terrain: Terrain<'_>, turn: usize, rng: &mut ChaCha8Rng) -> Option<Experiment> {
    if is_impossible(&terrain, turn, &mut rng.clone()) {
        return None;
    }
    draw_load(&mut terrain, rng);
    let slow =
        terrain.is_cluster() && terrain.subject.repertoire.has(FaultKind::Slow) && rng.random_ratio(1, 2);
    let delays = [("2ms", "8ms"), ("4ms", "2ms"), ("12ms", "4ms")];
    let (delay, jitter) = if slow { one_of(rng, &delays) } else { ("0s", "0s") };
    let mut draw = Draw { terrain: &terrain, rng, elected_at: None };
    let (name, rounds) = match PATTERNS.get(turn) {
        Some((name, pattern)) => (*name, repeated(&mut draw, pattern)?),
        None => {
            let pool = pool(&mut draw);
            (RANDOM_FAULTS, repeated(&mut draw, |draw| Some(random_faults(draw, &pool)))?)
        }
    };
    let plan = json!({"links": {"delay": delay, "jitter": jitter}});
    match rounds.scripts[0].is_empty() {
        true => terrain.with_plan(name, &plan, LENGTH),
        false if let Some(at) = draw.elected_at => terrain.with_election(name, &rounds.scripts[0], at, plan),
        false => terrain.with_rounds(name, &rounds, plan),
    }
}

/// Whether the turn's pattern needs nodes or faults that no load would provide. Drawing a load is slow, since each
/// change is validated.
fn is_impossible(terrain: &Terrain<'_>, turn: usize, rng: &mut ChaCha8Rng) -> bool {
    let has_fixed_nodes = terrain.subject.is_fixed("cluster.nodes") || !terrain.test.roles().is_empty();
    let mut draw = Draw { terrain, rng, elected_at: None };
    has_fixed_nodes
        && PATTERNS.get(turn).is_some_and(|(_, pattern)| (0..8).all(|_| pattern(&mut draw).is_none()))
}

/// The most to which `op-timeout` is raised.
const LONGEST_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);

fn draw_load(Terrain { subject, test, .. }: &mut Terrain<'_>, rng: &mut ChaCha8Rng) {
    if test.roles().is_empty() && rng.random_ratio(1, 4) {
        subject.vary(test, &["cluster.nodes"], |test| *test = test.with_nodes(&[5]).unwrap_or(test.clone()));
    }
    let (mix, operations) = (one_of(rng, &MIXES), test.operations());
    subject.vary(test, &["workload.mix"], |test| test.remix(mix));
    if operations.len() > 2 && rng.random_ratio(1, 5) {
        let left_out = one_of(rng, &operations);
        subject.vary(test, &["workload.mix"], |test| {
            *test = test.without_operation(left_out).unwrap_or(test.clone())
        });
    }
    let (keys, lifetime) = (rng.random_range(3..=6), one_of(rng, &[4, 20, 120, 200]));
    subject.vary(test, &["workload.keys"], |test| test.workload.keys = keys);
    subject.vary(test, &["workload.ops-per-key"], |test| test.workload.ops_per_key = lifetime);
    // Each key is read through each node in the end, so short-lived keys must be few.
    let factor = if test.workload.ops_per_key < 10 { 0.5 } else { one_of(rng, &[0.25, 0.5, 1.0, 1.0, 1.5]) };
    subject.vary(test, &["load.rate"], |test| test.load.rate = (test.load.rate * factor).ceil());
    let factor = rng.random_range(1..=2);
    subject.vary(test, &["load.clients"], |test| test.load.clients *= factor);
    let mut forms = test.system.definition().forms();
    // A bug that needs a few forms together is more frequent without the others.
    if !forms.is_empty() && rng.random_ratio(3, 4) {
        forms.retain(|_| rng.random_ratio(3, 5));
        subject.vary(test, &["system.sql.forms"], |test| {
            *test = test.with_forms(&forms).unwrap_or(test.clone())
        });
    }
    if rng.random_ratio(1, 3) && test.system.definition().deduplicates() {
        subject.vary(test, &["load.retries", "load.op-timeout", "load.attempt-timeout"], |test| {
            retry(&mut test.load)
        });
    }
    // A request that outlasts an election can be answered by a node that no longer leads.
    if stream(rng.clone().random(), "timeout").random_ratio(1, 3) && test.has_replicas() {
        let longer = Span((3 * test.load.op_timeout.0).min(LONGEST_TIMEOUT));
        subject
            .vary(test, &["load.op-timeout"], |test| test.load.op_timeout = test.load.op_timeout.max(longer));
    }
    // With a generator of its own, so that a life cycle changes none of the other draws.
    let rng = &mut stream(rng.clone().random(), "age");
    if rng.random_ratio(3, 4) {
        *test = subject.age.applied(test, || rng.random::<u16>().into());
        draw_value_size(subject, test, rng);
    }
}

/// Large values fill pages and logs sooner. A user's mapping may take only numbers, and lists would grow too large.
pub(super) fn takes_large_values(test: &Test) -> bool {
    test.life_cycle().preload > 0
        && test.has_own_nodes()
        && !test.shares_servers()
        && test.operations().contains(&"write")
}

pub(super) fn draw_value_size(subject: &Subject, test: &mut Test, rng: &mut ChaCha8Rng) {
    if takes_large_values(test) {
        let size = one_of(rng, &["", "300", "1000"]).parse().ok();
        subject.vary(test, &["workload.value-size"], |test| test.workload.value_size = size);
    }
}

/// Draws a script as often as it may fit into the load.
fn repeated(draw: &mut Draw<'_, '_>, script: impl Fn(&mut Draw<'_, '_>) -> Option<Script>) -> Option<Rounds> {
    let (mut time, mut scripts) = (LEAD, Vec::new());
    while time < LENGTH {
        let script = scripts.push_mut(script(draw)?);
        time +=
            length_of(script) + if draw.terrain.is_paced() { 300 } else { draw.terrain.rest_after(script) };
    }
    let length = LENGTH.max(LEAD + length_of(&scripts[0]) * 5 / 4);
    Some(Rounds { scripts, length, least: 1, heals_early: false })
}

/// One to three of these faults, which overlap at random.
fn random_faults(draw: &mut Draw<'_, '_>, pool: &[Json]) -> Script {
    let longest = match draw.rng.random_range(0..8) {
        0 => draw.between(50, 2 * draw.terrain.pace.failover),
        1..4 => draw.between(50, 2_000),
        _ => draw.election(),
    };
    let count = if pool.is_empty() { 0 } else { draw.rng.random_range(1..=3) };
    let one = |index: u64| {
        let at = if index == 0 { 0 } else { draw.rng.random_range(0..longest) };
        (at, draw.between(longest / 3 + 20, longest), one_of(draw.rng, pool))
    };
    (0..count).map(one).collect()
}

/// Variants of one to three kinds of faults.
fn pool(draw: &mut Draw<'_, '_>) -> Vec<Json> {
    let terrain = draw.terrain;
    let repertoire = &terrain.subject.repertoire;
    let is_repeatable = |kind: &&AnyKind| !kind.built_in().is_some_and(FaultKind::damages);
    let mut kinds: Vec<AnyKind> = repertoire.kinds.iter().filter(is_repeatable).cloned().collect();
    if kinds.is_empty() {
        return vec![];
    }
    // These reveal most, so they are drawn three times as often.
    let usual = [FaultKind::Kill, FaultKind::Pause, FaultKind::Partition].repeat(2);
    kinds.extend(usual.into_iter().filter(|kind| repertoire.has(*kind)).map(AnyKind::from));
    let mut pool = Vec::new();
    for _ in 0..draw.rng.random_range(1..=3) {
        let kind = one_of(draw.rng, &kinds);
        let mut variants = terrain.examples(&kind);
        match kind.built_in() {
            Some(FaultKind::Partition) if terrain.is_cluster() => {
                variants.extend([(); 4].map(|()| terrain.isolate(&draw.victim())))
            }
            Some(crash @ (FaultKind::Kill | FaultKind::PowerFailure)) => {
                variants.extend([fault(crash, "all"), fault(crash, &draw.victim())]);
                variants
                    .extend(repertoire.crash_points.then(|| json!({"fault": crash, "when": "crash-point"})));
            }
            _ => {}
        }
        pool.extend([(); 2].map(|()| one_of(draw.rng, &variants)));
    }
    pool
}
