//! `tribunal bench`: its flags, and its directory in the store.

use super::{Failure, OrArguments, budget, heading, interrupts, run::Selection, runtime, shape::Shape};
use crate::{
    bench::{
        Bound, Conditions, Goal, HeldFault, Rates, Subject, measure, report,
        summary::{self, Curve, Summary},
    },
    diagnostic::notice,
    scenario::{Environment, Test, limits},
    trial::{Options, folder_name, fresh_seed, time_of_day},
};
use anyhow::{Result, anyhow, bail};
use hosts::store::Store;
use nemesis::Span;
use std::{
    fs,
    path::{Path, PathBuf},
};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    selection: Selection,
    /// The workload, in place of the test's own
    #[arg(short, long, value_name = "NAME", help_heading = heading::LOAD)]
    workload: Option<String>,
    #[command(flatten)]
    shape: Shape,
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
    /// Number of concurrent clients [default: the test's, or as many as each rate needs]
    #[arg(long, value_name = "N", help_heading = heading::LOAD)]
    clients: Option<u32>,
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
    /// The seed of the operations and their arrival times [default: the test's, or random]
    #[arg(long, help_heading = heading::RUNS)]
    seed: Option<u64>,
    /// The directory in which the report and the runs are stored
    #[arg(long, default_value = "store", value_name = "DIR", help_heading = heading::OUTPUT)]
    store: PathBuf,
    /// Print the results as JSON instead of a report
    #[arg(long, help_heading = heading::OUTPUT)]
    json: bool,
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
        let cells = self.selection.cells(self.workload.as_deref())?;
        let first = &cells[0].1;
        let is_named = first.is_users() || self.selection.test.is_some();
        let name = if is_named { &first.scenario.name } else { &first.scenario.system.name }.clone();
        if !first.scenario.matrix.nemesis.is_empty() {
            bail!(
                "`matrix.nemesis` is for `run`: a benchmark has no fault plan, and --fault holds one fault"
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
            seed: self.seed.or(first.scenario.seed).unwrap_or_else(fresh_seed),
        };
        let highest = self.rates.iter().copied().reduce(f64::max).or(self.max_rate);
        let mut subjects = Vec::new();
        for (cell, mut file) in cells {
            self.shape.apply(&mut file);
            file.set("load.clients", self.clients, |test| &mut test.load.clients);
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

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let (name, seed, subjects) = args.subjects().or_arguments()?;
    if subjects.iter().any(|subject| subject.test.cluster.on == Environment::Netns) {
        hosts::machine::become_root().map_err(|why| anyhow!("`--on netns`: {why}")).or_arguments()?;
    }
    let slug = Test { name: format!("{name}-bench"), ..Test::default() }.slug();
    let store = Store::create(&args.store, &slug, &folder_name(&time_of_day()))?;
    fs::remove_dir(store.file("nodes"))?;
    // The verdict stands, whatever becomes of the files.
    let publish = |curves: Vec<Curve>| {
        let summary = Summary::new(&name, seed, curves, subjects.len());
        if let Err(error) = write(&summary, &store, &args.store) {
            notice(format!("{error:#}"));
        }
        summary
    };
    if let Some(warning) = crate::version::Build::current().speed_warning() {
        notice(warning.to_owned());
    }
    let mut curves: Vec<Curve> = Vec::new();
    let measured = runtime()?.block_on(async {
        let options = Options { quiet: true, interrupt: interrupts(), ..Options::new(store.file("runs"))? };
        errln!("results so far: {}", store.file("report.html").display());
        for subject in subjects.iter().take_while(|_| !*options.interrupt.borrow()) {
            let so_far = &mut |curve: &Curve| drop(publish(curves.iter().chain([curve]).cloned().collect()));
            let curve = measure(subject, &args.rates(), &store, &options, so_far).await?;
            curves.push(curve);
        }
        anyhow::Ok(())
    });
    let measured = match measured {
        Err(error) if curves.is_empty() => {
            store.discard_if_unused(&args.store);
            return Err(error.into());
        }
        measured => measured,
    };
    let summary = publish(curves);
    if args.json {
        let mut json = serde_json::to_value(&summary)?;
        json["folder"] = store.folder().to_string_lossy().into();
        outln!("{json}");
    } else {
        hosts::console::painted(&report::text(&summary, store.folder()), crate::report::text::style);
    }
    measured?;
    Ok(summary.exit_code())
}

fn write(summary: &Summary, store: &Store, root: &Path) -> Result<()> {
    store.write(summary::FILE, serde_json::to_vec_pretty(summary)?)?;
    store.write("report.html", report::page(summary))?;
    let junit = report::junit(summary);
    store.write("junit.xml", &junit)?;
    Ok(fs::write(root.join("junit.xml"), junit)?)
}
