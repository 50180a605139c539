//! `tribunal demo bugs`: does the tester find each planted bug, seed after seed,
//! and does it leave the correct cluster alone under the same plans?
//!
//! ```text
//! bug                   found   median   |  the correct cluster under its plan
//! accept-below-promise  30/30   4.1 s    |  20/20 valid
//! ```

mod matrix;

use crate::{
    campaign::{Runner, run_jobs},
    cli::{Failure, OrArguments, runner, runtime},
    exit, installed,
    scenario::{Environment, NemesisSection, TESTS, Test, limits::SEEDS_EACH},
    sim::bugs::{BugInfo, catalogue, find, revealing_test},
    trial::Options,
};
use anyhow::Result;
use checkers::Validity;
use clap::{
    ValueEnum,
    builder::{PossibleValuesParser, TypedValueParser},
};
use std::{collections::BTreeSet, num::NonZeroUsize, path::PathBuf, time::Instant};

/// Which bugs, and how often.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// Only these bugs (all if none is named)
    bugs: Vec<String>,
    /// Where the nodes run
    #[arg(long, value_parser = without_kubernetes())]
    on: Option<Environment>,
    /// Seeds per bug [default: 30; 10 with --matrix]
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..=SEEDS_EACH))]
    seeds: Option<u64>,
    /// Seeds of the correct cluster per plan [default: 20; 3 with --matrix]
    #[arg(long, value_parser = clap::value_parser!(u64).range(..=SEEDS_EACH))]
    controls: Option<u64>,
    /// The first seed
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(..u64::MAX - SEEDS_EACH))]
    first_seed: u64,
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = crate::cli::jobs)]
    jobs: NonZeroUsize,
    /// The directory in which runs are stored
    #[arg(long, default_value = "store", value_name = "DIR")]
    store: PathBuf,
    #[command(flatten)]
    of_matrix: matrix::Matrix,
}

/// One cell of the matrix.
#[derive(Clone)]
struct Job {
    row: String,
    bug: bool,
    scenario: Test,
    /// How many seeds it may take to find a violation: under its own plan, then under `storm`.
    tries: [u64; 2],
}

struct Outcome {
    row: String,
    bug: bool,
    seed: u64,
    validity: Option<Validity>,
    seconds: f64,
    note: String,
}

pub(in crate::cli) fn main(args: Args) -> Result<u8, Failure> {
    if let Some(why) = args.of_matrix.removed() {
        return Err(Failure::Arguments(anyhow::anyhow!(why)));
    }
    let matrix = args.of_matrix.matrix;
    let (per_bug, controls) = if matrix { (10, 3) } else { (30, 20) };
    let (per_bug, controls, tries) =
        (args.seeds.unwrap_or(per_bug), args.controls.unwrap_or(controls), [1, 0]);
    let bugs: Vec<&BugInfo> = match args.bugs.as_slice() {
        [] => catalogue().iter().collect(),
        names => {
            let found: Result<Vec<_>, _> = names.iter().map(|n| find(n)).collect();
            found.or_arguments()?
        }
    };
    let seeds = |n: u64| args.first_seed..args.first_seed.saturating_add(n);
    let mut jobs = Vec::new();
    for bug in &bugs {
        for seed in seeds(per_bug) {
            jobs.push(Job {
                row: bug.name.to_owned(),
                bug: true,
                scenario: revealing_test(bug, true, seed)?,
                tries,
            });
        }
    }
    let mut plans: BTreeSet<String> = BTreeSet::new();
    for bug in &bugs {
        let row = format!("{} + {}", bug.workload, bug.plan);
        if plans.insert(row.clone()) {
            for seed in seeds(controls) {
                jobs.push(Job {
                    row: row.clone(),
                    bug: false,
                    scenario: revealing_test(bug, false, seed)?,
                    tries,
                });
            }
        }
    }
    if args.bugs.is_empty() {
        for seed in seeds(controls) {
            let scenario = Test { seed: Some(seed), ..installed::load(TESTS[0].0)? };
            jobs.push(Job { row: "default".to_owned(), bug: false, scenario, tries });
        }
    }
    for job in &mut jobs {
        job.scenario.cluster.on = args.on.unwrap_or(job.scenario.cluster.on);
    }
    if matrix {
        jobs = jobs.iter().flat_map(|job| args.of_matrix.spread(job, args.first_seed)).collect();
    }
    let wanted = jobs.len();
    let runtime = runtime()?;
    let runner = runner(&runtime, Options { quiet: true, ..Options::new(&args.store)? });
    let outcomes = run_all(jobs, &runner, args.jobs.get());
    let (table, mut right) = table(&outcomes);
    if matrix {
        // One part of the matrix is enough to find a bug.
        let finds = |o: &Outcome, bug: &str| {
            o.validity == Some(Validity::Invalid) && o.row.split(' ').next() == Some(bug)
        };
        right = bugs.iter().all(|bug| outcomes.iter().any(|o| finds(o, bug.name)))
            && outcomes.iter().all(|o| o.bug || o.validity == Some(Validity::Valid));
    }
    out!("{table}");
    if outcomes.len() < wanted {
        errln!("interrupted: {} of {wanted} runs were made", outcomes.len());
        return Ok(exit::UNKNOWN);
    }
    Ok(if right { exit::VALID } else { exit::INVALID })
}

/// Kubernetes needs flags that this command does not have.
fn without_kubernetes() -> impl TypedValueParser<Value = Environment> {
    let others = Environment::value_variants().iter().filter(|on| **on != Environment::Kubernetes);
    PossibleValuesParser::new(others.filter_map(ValueEnum::to_possible_value))
        .try_map(|name| Environment::from_str(&name, false))
}

fn run_all(jobs: Vec<Job>, runner: &Runner, at_once: usize) -> Vec<Outcome> {
    let total = jobs.len();
    let mut done = 0;
    let go_on = |outcome: &Outcome| {
        done += 1;
        errln!(
            "{done:>4}/{total} {} seed {}: {} in {:.1} s{}",
            outcome.row,
            outcome.seed,
            outcome.validity.map_or("failed".to_owned(), |v| v.to_string()),
            outcome.seconds,
            outcome.note
        );
        true
    };
    run_jobs(
        jobs.into_iter().take_while(|_| !runner.is_interrupted()),
        at_once,
        |job| one(job, runner),
        go_on,
    )
}

fn one(mut job: Job, runner: &Runner) -> Outcome {
    let start = Instant::now();
    let mut result = runner.run(&job.scenario).1;
    for tried in 1..job.tries.iter().sum() {
        if runner.is_interrupted() || result.as_ref().is_ok_and(|results| results.valid == Validity::Invalid)
        {
            break;
        }
        if tried == job.tries[0] {
            job.scenario.nemesis = NemesisSection::Named("storm".to_owned());
        }
        job.scenario.seed = job.scenario.seed.map(|seed| seed.wrapping_add(1));
        result = runner.run(&job.scenario).1;
    }
    let seconds = start.elapsed().as_secs_f64();
    let (validity, note) = match result {
        Ok(results) => {
            let wanted = if job.bug { Validity::Invalid } else { Validity::Valid };
            let reasons: Vec<String> = results.checkers.values().filter_map(|v| v.reason.clone()).collect();
            let odd = format!("; {}; {}", reasons.join("; "), results.folder);
            (Some(results.valid), if results.valid == wanted { String::new() } else { odd })
        }
        Err(e) => (None, format!("; {e:#}")),
    };
    Outcome {
        row: job.row,
        bug: job.bug,
        seed: job.scenario.seed.unwrap_or_default(),
        validity,
        seconds,
        note,
    }
}

/// The table, and whether every bug was found in nine of ten seeds and every control passed.
fn table(outcomes: &[Outcome]) -> (String, bool) {
    let mut out =
        String::from("| what | runs | as expected | median seconds | otherwise |\n|---|---|---|---|---|\n");
    let mut right = !outcomes.is_empty();
    let mut rows: Vec<(&str, bool)> = Vec::new();
    for o in outcomes {
        if !rows.contains(&(&o.row, o.bug)) {
            rows.push((&o.row, o.bug));
        }
    }
    for (row, bug) in rows {
        let of: Vec<&Outcome> = outcomes.iter().filter(|o| o.row == row && o.bug == bug).collect();
        let wanted = if bug { Validity::Invalid } else { Validity::Valid };
        let good = of.iter().filter(|o| o.validity == Some(wanted)).count();
        right &= if bug { good * 10 >= of.len() * 9 } else { good == of.len() };
        let mut seconds: Vec<f64> = of.iter().map(|o| o.seconds).collect();
        seconds.sort_by(f64::total_cmp);
        let odd: Vec<String> = of
            .iter()
            .filter(|o| o.validity != Some(wanted))
            .map(|o| {
                format!("seed {}: {}", o.seed, o.validity.map_or("failed".to_owned(), |v| format!("{v:?}")))
            })
            .collect();
        let kind = if bug { "bug" } else { "correct:" };
        out += &format!(
            "| {kind} {row} | {} | {good} {} | {:.1} | {} |\n",
            of.len(),
            if bug { "found" } else { "valid" },
            seconds[seconds.len() / 2],
            odd.join(", ")
        );
    }
    (out, right)
}
