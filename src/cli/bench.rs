//! `tribunal bench`: its flags, and its directory in the store.

use super::{
    Failure, OrArguments, budget, dry_run,
    flags::{Cell, CommonFlags, OutputFlags, Purpose, SeedFlag, SystemFlags, TestFlags},
    gain_privileges, heading, runner, runtime,
};
use crate::{
    bench::{
        Bound, Conditions, Goal, HeldFault, Rates, Subject, measure, report,
        summary::{self, Curve, Summary},
    },
    campaign::run_jobs,
    diagnostic::notice,
    exit, installed,
    scenario::{Test, limits, plan::RunPlan},
    trial::{Options, folder_name, fresh_seed, time_of_day},
};
use anyhow::{Result, bail};
use hosts::store::Store;
use nemesis::Span;
use parking_lot::Mutex;
use serde_json::json;
use std::{fs, path::Path};

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("test", |arg| arg.help("A test file or a built-in test [default: tribunal.yaml, or else the bundled cluster]")),
    mut_arg("verbose", |arg| arg.help("Print the progress within each load level")),
    mut_arg("clients", |arg| {
        arg.help("Number of concurrent clients; `2n` is two per node [default: the test's, or as many as each rate needs]")
    }),
)]
pub(super) struct Args {
    #[command(flatten)]
    system: SystemFlags,
    #[command(flatten)]
    common: CommonFlags,
    /// Run these rates, in operations per second, instead of searching
    #[arg(long, visible_alias = "rate", value_name = "N,…", value_delimiter = ',', value_parser = rate,
        conflicts_with_all = ["start_rate", "max_rate"], help_heading = heading::LOAD)]
    rates: Vec<f64>,
    /// The first rate of the search [default: 50]
    #[arg(long, value_name = "N", value_parser = rate, help_heading = heading::LOAD)]
    start_rate: Option<f64>,
    /// Never offer more than this rate
    #[arg(long, value_name = "N", value_parser = rate, help_heading = heading::LOAD)]
    max_rate: Option<f64>,
    /// How long each rate is measured [default: the test's time limit, or 10s]
    #[arg(long, visible_alias = "time-limit", value_name = "TIME", value_parser = budget, help_heading = heading::LOAD)]
    step_time: Option<Span>,
    /// The load before each measurement [default: 1s; with --fault, the system's failover time]
    #[arg(long, value_name = "TIME", help_heading = heading::LOAD)]
    warm_up: Option<Span>,
    /// The one-way delay of the links between nodes
    #[arg(long, value_name = "TIME", help_heading = heading::LOAD)]
    link_delay: Option<Span>,
    /// Hold this fault throughout: KIND:TARGET such as kill:follower, partition:SHAPE, or a fault of a plan in braces
    #[arg(long, value_name = "FAULT", help_heading = heading::LOAD)]
    fault: Option<HeldFault>,
    /// A latency objective such as p99=50ms or write:p50=5ms, in place of the test's
    #[arg(long, value_name = "BOUND,…", value_delimiter = ',', help_heading = heading::CHECKING)]
    objective: Vec<Bound>,
    /// Exit with 3 unless this rate is sustained within the objective [default: the test's throughput objective]
    #[arg(long, value_name = "N", value_parser = rate, help_heading = heading::CHECKING)]
    min_rate: Option<f64>,
    #[command(flatten)]
    seed: SeedFlag,
    #[command(flatten)]
    output: OutputFlags,
}

fn rate(text: &str) -> Result<f64, String> {
    let rate = text.trim().parse().ok().filter(|rate| limits::RATE.contains(rate));
    rate.ok_or_else(|| {
        format!("it must be {} to {} operations per second", limits::RATE.start(), limits::RATE.end())
    })
}

impl Args {
    fn rates(&self) -> Rates {
        match self.rates.is_empty() {
            true => {
                Rates::Searched { first: self.start_rate, most: self.max_rate.unwrap_or(*limits::RATE.end()) }
            }
            false => Rates::Given(self.rates.clone()),
        }
    }

    /// The benchmark's name, its seed, and a subject for each cell of the test's matrix.
    fn subjects(&self) -> Result<(String, u64, Vec<Subject>)> {
        let (system, common) = (self.system.clone(), self.common.clone());
        let flags = TestFlags { purpose: Purpose::Search, system, common, ..TestFlags::default() };
        let mut cells = Vec::new();
        for cell in Cell::all(&flags, &flags.load(installed::default_test)?.scenario.matrix)? {
            cells.push((cell.suffix.trim_start_matches('-').to_owned(), cell.args.configure(0)?));
        }
        let first = &cells[0].1;
        let is_named = first.is_users() || self.common.test.is_some();
        let name = if is_named { &first.scenario.name } else { &first.scenario.system.name }.clone();
        if !first.scenario.matrix.nemesis.is_empty() {
            bail!(
                "`matrix.nemesis` is for `run`: a benchmark has no fault plan, and --fault holds one fault"
            );
        }
        if self.system.file_system.is_some() {
            bail!(
                "--file-system is for `run` and `explore`: a benchmark does not recover from power failures"
            );
        }
        if self.start_rate.zip(self.max_rate).is_some_and(|(first, most)| first > most) {
            bail!("--start-rate is above --max-rate");
        }
        let conditions = Conditions {
            step_time: self.step_time,
            warm_up: self.warm_up,
            link_delay: self.link_delay,
            fault: self.fault.clone(),
            goal: Goal { latency: self.objective.clone(), rate: self.min_rate },
            seed: self.seed.seed.or(first.scenario.seed).unwrap_or_else(fresh_seed),
        };
        let highest = self.rates.iter().copied().reduce(f64::max).or(self.max_rate);
        let mut subjects = Vec::new();
        for (cell, file) in cells {
            let subject = Subject::new(if cell.is_empty() { name.clone() } else { cell }, file, &conditions)?;
            if let Some((required, highest)) =
                subject.goal.rate.zip(highest).filter(|(required, highest)| required > highest)
            {
                bail!("a rate of {required} is required, but none above {highest} would be tried");
            }
            subjects.push(subject);
        }
        Ok((name, conditions.seed, subjects))
    }
}

pub(super) fn main(mut args: Args) -> Result<u8, Failure> {
    args.common.use_default_file(&args.system);
    let (name, seed, subjects) = args.subjects().or_arguments()?;
    if args.output.dry_run {
        subjects.iter().try_for_each(|subject| describe(subject, seed, &args))?;
        return Ok(exit::VALID);
    }
    super::store::admit(args.output.store.get())?;
    subjects.iter().try_for_each(|subject| gain_privileges(subject.test.cluster.on))?;
    let root = args.output.store.get();
    let slug = Test { name: format!("{name}-bench"), ..Test::default() }.slug();
    let store = Store::create(root, &slug, &folder_name(&time_of_day()))?;
    fs::remove_dir(store.file("nodes"))?;
    // The verdict stands, whatever becomes of the files.
    let publish = |curves: Vec<Curve>| {
        let summary = Summary::new(&name, seed, curves, subjects.len());
        if let Err(error) = write(&summary, &store, root) {
            notice(format!("{error:#}"));
        }
        summary
    };
    if let Some(warning) = crate::version::Build::current().speed_warning() {
        notice(warning.to_owned());
    }
    let runtime = runtime()?;
    let runner =
        runner(&runtime, Options { quiet: !args.output.format.verbose, ..Options::new(store.file("runs"))? });
    errln!("results so far: {}", store.file("report.html").display());
    let curves = Mutex::new(Vec::new());
    let work = |subject| {
        let so_far =
            &mut |curve: &Curve| drop(publish(curves.lock().iter().chain([curve]).cloned().collect()));
        measure(subject, &args.rates(), &store, &runner, so_far).map(|curve| curves.lock().push(curve))
    };
    // One worker: measurements would disturb each other.
    let measured = run_jobs(subjects.iter().take_while(|_| !runner.is_interrupted()), 1, work, Result::is_ok);
    let (measured, curves) = (measured.into_iter().collect::<Result<()>>(), curves.into_inner());
    let measured = match measured {
        Err(error) if curves.is_empty() => {
            store.discard_if_unused(root);
            return Err(error.into());
        }
        measured => measured,
    };
    let summary = publish(curves);
    if args.output.format.json {
        let mut json = serde_json::to_value(&summary)?;
        json["folder"] = store.folder().to_string_lossy().into();
        outln!("{json}");
    } else {
        hosts::console::painted(&report::text(&summary, store.folder()), crate::report::text::style);
    }
    measured?;
    Ok(summary.exit_code())
}

/// Prints what would be measured for one curve, and the test of its first step.
fn describe(subject: &Subject, seed: u64, args: &Args) -> Result<(), Failure> {
    let plan = RunPlan::new(&subject.first_test(&args.rates()), seed).or_arguments()?;
    let (first, clients) = (plan.scenario.load.rate, plan.scenario.load.clients);
    let rates = match args.rates() {
        Rates::Given(all) => all.iter().map(f64::to_string).collect::<Vec<_>>().join(", ") + " ops/s",
        Rates::Searched { most, .. } => format!("from {first} ops/s until it saturates, at most {most}"),
    };
    let required = subject.goal.rate.map(|rate| format!("at least {rate} ops/s"));
    let lines = [
        ("bench", format!("{} (seed {seed})", subject.name)),
        ("levels", subject.words()),
        ("rates", rates),
        ("clients", format!("{clients} at the first load level")),
        ("objective", subject.goal.words().into_iter().chain(required).collect::<Vec<_>>().join(", ")),
    ];
    let warnings = plan.warnings().into_iter().map(|warning| ("warning", warning));
    let fields = json!({
        "name": subject.name, "seed": seed, "conditions": subject.words(), "rates": args.rates,
        "max_rate": args.max_rate, "min_rate": subject.goal.rate, "schedule": plan.schedule,
    });
    dry_run::print(&plan, &args.output, &dry_run::lines(lines.into_iter().chain(warnings)), fields)
}

fn write(summary: &Summary, store: &Store, root: &Path) -> Result<()> {
    store.write(summary::FILE, serde_json::to_vec_pretty(summary)?)?;
    store.write("report.html", report::page(summary))?;
    let junit = report::junit(summary);
    store.write("junit.xml", &junit)?;
    super::store::write_junit(root, &junit)
}
