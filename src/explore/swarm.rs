//! Swarm testing of real systems: each run draws a few kinds of faults and a load, and leaves out
//! the rest. The system's settings and claims are never drawn. Pure.

use super::{
    patterns::{Draw, PATTERNS, Pattern},
    terrain::{Experiment, LEAD, Terrain, fault, step},
};
use crate::trial::swarm::{self, MIXES, one_of, retry};
use nemesis::{AnyFault, AnyKind, FaultKind, Range, Span};
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

/// The usual length of the load, in milliseconds.
const LENGTH: u64 = 14_000;
/// With less time left than this, nothing is drawn.
pub(super) const SHORTEST: u64 = 10_000;
/// Of every so many consecutive turns, one goes to each pattern and the rest to random faults.
pub(super) const TURNS: usize = PATTERNS.len() + 4;

/// The experiment of a turn, if what was drawn can be run.
pub(super) fn draw(mut terrain: Terrain<'_>, turn: usize, rng: &mut ChaCha8Rng) -> Option<Experiment> {
    draw_load(&mut terrain, rng);
    let slow =
        terrain.is_cluster() && terrain.subject.repertoire.has(FaultKind::Slow) && rng.random_ratio(1, 2);
    let delays = [("2ms", "8ms"), ("4ms", "2ms"), ("12ms", "4ms")];
    let (delay, jitter) = if slow { one_of(rng, &delays) } else { ("0s", "0s") };
    let mut draw = Draw { terrain: &terrain, rng };
    let (name, (mut plan, limit)) = match PATTERNS.get(turn) {
        Some((name, pattern)) => (*name, repeated(*pattern, &mut draw)?),
        None => ("random faults", lanes(&mut draw)?),
    };
    plan["links"] = json!({"delay": delay, "jitter": jitter});
    Some(Experiment { name: name.to_owned(), test: terrain.with_plan(&plan, limit)? })
}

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
    if rng.random_ratio(1, 3) && test.system.definition().deduplicates() {
        subject.vary(test, &["load.retries", "load.op-timeout", "load.attempt-timeout"], |test| {
            retry(&mut test.load)
        });
    }
}

/// A plan that draws a pattern several times, with time to recover in between, and the length of its load.
fn repeated(pattern: Pattern, draw: &mut Draw<'_, '_>) -> Option<(Json, u64)> {
    let (mut start, mut steps) = (LEAD, Vec::new());
    while start < LENGTH {
        let script = pattern(draw)?;
        steps.extend(script.iter().map(|(at, lasts, fault)| step(start + at, *lasts, fault)));
        let length = script.iter().map(|(at, lasts, _)| at + lasts).max()?;
        start += length + (draw.terrain.pace.quiet + 500).max(length * 3 / 4);
    }
    Some((json!({"steps": steps}), start + 1_000))
}

/// One to three kinds of faults in lanes that overlap at random.
fn lanes(draw: &mut Draw<'_, '_>) -> Option<(Json, u64)> {
    let (terrain, pace) = (draw.terrain, draw.terrain.pace);
    let repertoire = &terrain.subject.repertoire;
    let is_repeatable = |kind: &&AnyKind| !kind.built_in().is_some_and(FaultKind::damages);
    let mut kinds: Vec<AnyKind> = repertoire.kinds.iter().filter(is_repeatable).cloned().collect();
    if kinds.is_empty() {
        return Some((json!({}), LENGTH));
    }
    // These reveal most, so they are drawn three times as often.
    let usual = [FaultKind::Kill, FaultKind::Pause, FaultKind::Partition].repeat(2);
    kinds.extend(usual.into_iter().filter(|kind| repertoire.has(*kind)).map(AnyKind::from));
    let mut pool: Vec<AnyFault> = Vec::new();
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
        pool.extend(
            [(); 2]
                .map(|()| serde_json::from_value::<AnyFault>(one_of(draw.rng, &variants)).ok())
                .into_iter()
                .flatten(),
        );
    }
    let longest =
        if draw.rng.random_ratio(1, 2) { draw.election() } else { draw.between(50, 2 * pace.failover) };
    let range = |min: u64, max: u64| Range { min: Span::ms(min), max: Span::ms(max) };
    let rest = pace.quiet.max(longest);
    let times = |rng: &mut ChaCha8Rng| {
        (range(rest / 2, rest * 2), range(longest * rng.random_range(2..=3) / 4, longest))
    };
    let lanes = swarm::lanes(draw.rng, (!pool.is_empty()).then_some(&pool)?, times);
    Some((json!({"start-after": "1s", "lanes": lanes}), LENGTH.max(LEAD + 2 * rest + longest)))
}
