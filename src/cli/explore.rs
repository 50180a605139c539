//! `tribunal explore`: a campaign, and its directory in the store.

use super::{
    Failure, OrArguments,
    batch::quoted,
    budget, heading, interrupts,
    pods::{PodFlags, Pods, Request},
    run::{Selection, Shard},
    runtime,
};
use crate::{
    analysis::anomalies,
    diagnostic::{Diagnostic, did_you_mean, notice},
    exit,
    explore::{
        Settings, Subject, explore, report,
        summary::{FINDINGS, Summary},
    },
    lab::{Lab, RealLab},
    scenario::{Environment, Test},
    shards::{
        campaign::{Campaign, Kind},
        record::{Entry, Recorder, within_store},
    },
    trial::{Options, folder_name, fresh_seed, time_of_day},
};
use anyhow::{Result, anyhow};
use hosts::store::Store;
use nemesis::Span;
use std::{
    fs,
    num::NonZeroUsize,
    path::{Path, PathBuf},
    time::Duration,
};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    selection: Selection,
    /// How long to search, shrink and confirm
    #[arg(long, default_value = "15m", value_name = "TIME", value_parser = budget, help_heading = heading::RUNS)]
    budget: Span,
    /// The workloads [default: the test's; for a built-in system, all that it supports]
    #[arg(short, long, value_name = "NAME,…", value_delimiter = ',', help_heading = heading::LOAD)]
    workload: Vec<String>,
    /// Operations per second [default: the test's, or adapted to the system]
    #[arg(long, help_heading = heading::LOAD)]
    rate: Option<f64>,
    /// The kinds of faults [default: those that the system claims to tolerate]
    #[arg(long, value_name = "KIND,…", value_delimiter = ',', help_heading = heading::LOAD)]
    faults: Vec<String>,
    /// Anomalies or checkers whose violations are known, and are not reported
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', help_heading = heading::CHECKING)]
    ignore: Vec<String>,
    /// Stop once the first finding has been shrunk
    #[arg(long, help_heading = heading::CHECKING)]
    fail_fast: bool,
    /// The seed of all that is drawn [default: the test's, or random]
    #[arg(long, help_heading = heading::RUNS)]
    seed: Option<u64>,
    /// Run only the K-th of N shards of the probes and the swarm, to spread them over machines
    #[arg(long, value_name = "K/N", help_heading = heading::RUNS)]
    shard: Option<Shard>,
    #[command(flatten)]
    pods: PodFlags,
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = super::jobs, help_heading = heading::RUNS)]
    jobs: NonZeroUsize,
    /// The directory in which the report and the runs are stored
    #[arg(long, default_value = "store", value_name = "DIR", help_heading = heading::OUTPUT)]
    store: PathBuf,
    /// Print the results as JSON instead of a report
    #[arg(long, help_heading = heading::OUTPUT)]
    json: bool,
}

pub(super) fn main(mut args: Args) -> Result<u8, Failure> {
    let pods = args.pods.take(&mut args.selection.kubernetes).or_arguments()?;
    let load = |workload: Option<&str>| {
        let mut file = args.selection.load(workload)?;
        file.set("load.rate", args.rate, |test| &mut test.load.rate);
        Ok::<_, Diagnostic>(file)
    };
    let on = load(args.workload.first().map(String::as_str)).or_arguments()?.scenario.cluster.on;
    if pods.is_some() {
        Pods::admit(on).or_arguments()?;
    } else if on == Environment::Netns {
        hosts::machine::become_root().map_err(|why| anyhow!("`--on netns`: {why}")).or_arguments()?;
    }
    let subject =
        Subject::new(&load, args.selection.test.is_some(), &args.workload, &args.faults).or_arguments()?;
    if let Some(why) = subject.test().shares_nodes().filter(|_| args.jobs.get() > 1) {
        return Err(anyhow!("`--jobs` must be 1: {why}")).or_arguments();
    }
    if let Some(known) = anomalies::names(subject.test())
        && let Some(name) = args.ignore.iter().find(|name| !known.contains(&name.as_str()))
    {
        let hint = did_you_mean(name, &known);
        return Err(anyhow!("`--ignore {name}` names no anomaly and no checker{hint}")).or_arguments();
    }
    let settings = Settings {
        budget: args.budget.0,
        seed: args.seed.or(subject.test().seed).unwrap_or_else(fresh_seed),
        jobs: args.jobs.get(),
        shard: args.shard.map_or((0, 1), |shard| (shard.number - 1, shard.of)),
        ignore: args.ignore.clone(),
        fail_fast: args.fail_fast,
    };
    let tests = [Test { name: subject.name.clone(), ..subject.as_given().clone() }];
    let campaign = |shards| {
        let flags = format!("{} {:?} {:?} {:?}", args.budget, args.workload, args.faults, args.ignore);
        Campaign::new(Kind::Explore, shards, &tests, &(settings.seed..=settings.seed), &flags)
    };
    if let Some(pods) = pods {
        // A run that starts at the end of the budget still has to finish.
        let each = settings.budget.saturating_add(Duration::from_secs(600));
        let request = Request {
            campaign: campaign(pods.count),
            tests: &tests,
            named: args.selection.test.as_deref(),
            seed: Some(settings.seed),
            longest: each.saturating_mul(pods.count as u32),
            jobs: settings.jobs,
            fail_fast: args.fail_fast,
            store: &args.store,
            json: args.json,
        };
        return pods.prepare(request).or_arguments()?.run();
    }
    let recorder =
        args.shard.map(|shard| Recorder::start(&args.store, campaign(shard.of), shard.number)).transpose()?;
    let runtime = runtime()?;
    let slug = Test { name: format!("{}-explore", subject.name), ..Test::default() }.slug();
    let store = Store::create(&args.store, &slug, &folder_name(&time_of_day()))?;
    fs::rename(store.file("nodes"), store.file(FINDINGS))?;
    let options =
        Options { interrupt: runtime.block_on(async { interrupts() }), ..Options::new(store.file("runs"))? };
    let lab = RealLab::open(runtime.handle().clone(), options, settings.budget);
    lab.say(&format!("exploring {} for {} with seed {}", subject.name, args.budget, settings.seed));
    lab.say(&format!("results so far: {}", store.file("report.html").display()));
    // The verdict stands, whatever becomes of the files.
    let publish = |summary: &Summary| {
        if let Err(error) = write(summary, &store, &args.store) {
            notice(format!("{error:#}"));
        }
        recorder.iter().for_each(|recorder| recorder.add(entry(summary, &store)));
    };
    let summary = explore(&lab, &subject, &settings, &publish).inspect_err(|error| {
        store.discard_if_unused(&args.store);
        let exit_code = if error.is::<exit::Refused>() { exit::BAD_ARGUMENTS } else { exit::FAILED };
        let failed = Entry {
            seed: settings.seed,
            exit_code,
            finished: true,
            reason: format!("{error:#}"),
            ..Entry::default()
        };
        recorder.as_ref().inspect(|recorder| recorder.add(failed));
    })?;
    drop(lab);
    publish(&summary);
    if args.json {
        let mut json = serde_json::to_value(&summary)?;
        json["folder"] = store.folder().to_string_lossy().into();
        outln!("{json}");
    } else {
        let command = |file: &Path| format!("{} run {}", super::program(), quoted(&file.to_string_lossy()));
        hosts::console::painted(
            &report::text(&summary, store.folder(), &command),
            crate::report::text::style,
        );
    }
    Ok(exit::of(summary.valid))
}

/// The line of a search in its shard's record.
fn entry(summary: &Summary, store: &Store) -> Entry {
    let findings = summary
        .findings
        .iter()
        .map(|finding| format!(" {}.", finding.sighting.headline.trim_end_matches('.')));
    Entry {
        seed: summary.seed,
        exit_code: exit::of(summary.valid),
        finished: summary.finished,
        reason: findings.fold(report::headline(summary), |all, finding| all + &finding),
        folder: Some(within_store(store.folder())),
        test_files: summary.findings.iter().map(|finding| finding.test_file.clone()).collect(),
        ..Entry::default()
    }
}

fn write(summary: &Summary, store: &Store, root: &Path) -> Result<()> {
    let current: Vec<PathBuf> =
        summary.findings.iter().map(|finding| store.file(&finding.test_file)).collect();
    for (file, finding) in current.iter().zip(&summary.findings) {
        fs::write(file, &finding.test)?;
    }
    // Findings that turned out to be the same have been merged.
    for entry in
        fs::read_dir(store.file(FINDINGS))?.flatten().filter(|entry| !current.contains(&entry.path()))
    {
        fs::remove_file(entry.path())?;
    }
    store.write("explore.json", serde_json::to_vec_pretty(summary)?)?;
    store.write("report.html", report::page(summary))?;
    let junit = report::junit(summary);
    store.write("junit.xml", &junit)?;
    Ok(fs::write(root.join("junit.xml"), junit)?)
}
