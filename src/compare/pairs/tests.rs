//! Whole comparisons, with early stopping, on simulated machines where the true change is known.

use super::*;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const REQUESTS: u64 = 400;

#[derive(Clone, Copy, Debug)]
enum Machine {
    Quiet,
    Noisy,
    /// It slows down steadily, and wanders around that trend.
    Drifting,
    /// Runs are slowed by a factor with a Pareto distribution.
    HeavyTailed,
    /// A load that triples all times comes and goes.
    Shared,
    /// Such a load disturbs exactly every other run.
    Periodic,
}
use Machine::*;
const MACHINES: [Machine; 6] = [Quiet, Noisy, Drifting, HeavyTailed, Shared, Periodic];

/// A build's figures as multiples of the base's, and its share of errors.
#[derive(Clone, Copy, Debug)]
struct Build {
    p50: f64,
    p99: f64,
    throughput: f64,
    cpu: f64,
    errors: f64,
    /// The share of its runs in which it differs from the base.
    affected: f64,
}
const BASE: Build = Build { p50: 1.0, p99: 1.0, throughput: 1.0, cpu: 1.0, errors: 0.0, affected: 1.0 };

struct Simulation {
    machine: Machine,
    rng: ChaCha8Rng,
    /// The logarithm of the slowdown that outlasts a run.
    level: f64,
}

impl Simulation {
    fn normal(&mut self, deviation: f64) -> f64 {
        let (radius, angle) = (1.0 - self.rng.random::<f64>(), self.rng.random::<f64>());
        deviation * (-2.0 * radius.ln()).sqrt() * (std::f64::consts::TAU * angle).cos()
    }

    fn slowdown(&mut self) -> f64 {
        self.level = match self.machine {
            Quiet => 0.0,
            Noisy => self.normal(0.08),
            Drifting => self.level + 0.03 + self.normal(0.05),
            HeavyTailed => (0.95 + 0.05 / (1.0 - self.rng.random::<f64>())).ln(),
            Shared if self.rng.random_bool(0.8) => self.level,
            Shared | Periodic => 3_f64.ln() - self.level,
        };
        self.level.exp()
    }

    fn run(&mut self, build: Build) -> Sample {
        let build = if self.rng.random_bool(build.affected) { build } else { BASE };
        let slowdown = self.slowdown();
        let mut requests = |build: Build| {
            let [p50, p99] = [(build.p50, 0.03), (5.0 * build.p99, 0.2)]
                .map(|(ms, deviation)| (1e6 * ms * slowdown * self.normal(deviation).exp()) as u64);
            let tries = if build.errors > 0.0 { REQUESTS } else { 0 };
            let failed = (0..tries).filter(|_| self.rng.random_bool(build.errors)).count() as u64;
            Requests {
                due: REQUESTS,
                succeeded: REQUESTS - failed,
                latencies: [(p50, 380), (p99, 20)].into(),
            }
        };
        Sample {
            operations: [("read".to_owned(), requests(BASE)), ("write".to_owned(), requests(build))].into(),
            throughput: 1e3 * build.throughput / slowdown * self.normal(0.03).exp(),
            node_cpu: Some(build.cpu * self.normal(0.05).exp()),
            ..Sample::default()
        }
    }

    fn pair(&mut self, new: Build, order: [usize; 2]) -> Pair {
        let mut pair = Pair::default();
        for side in order {
            pair[side] = self.run([BASE, new][side]);
        }
        pair
    }
}

fn compare(machine: Machine, new: Build, budget: usize, seed: u64) -> Vec<Row> {
    let mut simulation = Simulation { machine, rng: ChaCha8Rng::seed_from_u64(seed), level: 0.0 };
    let (mut pairs, margins) = (Vec::new(), Margins::default());
    let decided = (0..budget).find_map(|number| {
        pairs.push(simulation.pair(new, order(!seed, number)));
        early(&pairs, &margins)
    });
    decided.unwrap_or_else(|| last(&pairs, &margins))
}

/// The share of `count` comparisons, spread over these machines, that end with this verdict.
fn share(verdict: Verdict, machines: &[Machine], new: Build, (count, budget): (u64, usize)) -> f64 {
    let all = (0..count).zip(machines.iter().cycle());
    let ended = all
        .filter(|(seed, machine)| figure::overall(&compare(**machine, new, budget, *seed)) == verdict)
        .count();
    println!("{ended} of {count} {verdict:?} within {budget} pairs: {new:?}");
    ended as f64 / count as f64
}

#[test]
fn false_alarms_are_rare_even_with_four_figures_at_their_margins() {
    for machine in MACHINES {
        assert!(share(Verdict::Slower, &[machine], BASE, (60, 25)) <= 0.05, "{machine:?}");
    }
    let at_margins = Build { p50: 1.1, p99: 1.5, throughput: 0.9, cpu: 1.2, ..BASE };
    assert!(share(Verdict::Slower, &MACHINES, at_margins, (360, 25)) <= 0.05);
}

#[test]
fn a_regression_just_beyond_a_margin_rarely_passes() {
    for budget in [6, 25] {
        assert!(share(Verdict::Ok, &MACHINES, Build { p50: 1.101, ..BASE }, (360, budget)) <= 0.05);
    }
    for new in [
        Build { p99: 1.501, ..BASE },
        Build { throughput: 0.899, ..BASE },
        Build { cpu: 1.201, ..BASE },
        Build { errors: 0.0101, ..BASE },
    ] {
        assert!(share(Verdict::Ok, &MACHINES, new, (120, 25)) <= 0.05);
    }
}

#[test]
fn a_regression_in_a_quarter_of_the_runs_is_not_trimmed_away() {
    for new in [Build { p50: 30.0, p99: 30.0, ..BASE }, Build { errors: 0.2, ..BASE }] {
        assert!(share(Verdict::Ok, &[Quiet], Build { affected: 0.25, ..new }, (100, 25)) <= 0.05);
    }
}

#[test]
fn clear_cases_are_decided() {
    assert!(share(Verdict::Ok, &[Quiet], BASE, (50, 45)) >= 0.9);
    for new in [Build { p50: 1.25, ..BASE }, Build { p99: 3.0, ..BASE }] {
        assert!(share(Verdict::Slower, &[Quiet, Noisy, Drifting, Shared], new, (60, 45)) >= 0.9);
    }
}

#[test]
fn the_suggested_budget_usually_decides() {
    let new = Build { p50: 1.25, ..BASE };
    let decided = Vec::from_iter((0..60).filter_map(|seed| {
        let rows = compare(Noisy, new, 6, seed);
        let factor = factor_to_decide(&rows).filter(|_| figure::overall(&rows) == Verdict::Inconclusive)?;
        Some(
            figure::overall(&compare(Noisy, new, (6.0 * factor).ceil() as usize, 1_000 + seed))
                == Verdict::Slower,
        )
    }));
    let count = decided.iter().filter(|decided| **decided).count();
    assert!(decided.len() > 30 && 3 * count > 2 * decided.len(), "{count} of {}", decided.len());
}

#[test]
fn the_early_checks_use_half_of_the_risk_at_most() {
    assert_eq!(Vec::from_iter((0..30).filter(|pairs| early_risk(*pairs).is_some())), [5, 7, 10, 14, 20, 28]);
    assert!((0..10_000).filter_map(early_risk).sum::<f64>() <= RISK / 2.0);
}

#[test]
fn a_rare_operation_passes_only_with_enough_requests() {
    let requests = Requests { due: 10, succeeded: 10, latencies: [(1_000, 10)].into() };
    let sample =
        Sample { operations: [("scan".to_owned(), requests)].into(), throughput: 5.0, ..Sample::default() };
    let verdicts = |pairs| {
        let rows = last(&vec![[sample.clone(), sample.clone()]; pairs], &Margins::default());
        Vec::from_iter(rows.iter().map(|row| row.verdict))
    };
    assert_eq!(
        verdicts(30),
        [Verdict::Ok, Verdict::Inconclusive, Verdict::Ok, Verdict::Inconclusive, Verdict::Ok]
    );
    assert_eq!(verdicts(50), [Verdict::Ok; 5]);
}

#[test]
fn a_slow_path_that_becomes_common_is_shown_although_no_percentile_moves() {
    let pair = [5, 35].map(|slow| {
        let requests =
            Requests { due: 100, succeeded: 100, latencies: [(20_000, 100 - slow), (220_000, slow)].into() };
        Sample { operations: [("read".to_owned(), requests)].into(), throughput: 5.0, ..Sample::default() }
    });
    let rows = last(&vec![pair; 6], &Margins::default());
    assert_eq!(
        Vec::from_iter(rows.iter().filter(|row| row.verdict == Verdict::Slower).map(|row| row.kind)),
        [Kind::Mean]
    );
}
