//! `tribunal explore`: a campaign, and its directory in the store.

use super::{
    Failure, OrArguments,
    batch::{run_command, shown, tell_github_with},
    dry_run,
    flags::{
        BudgetFlag, CampaignFlags, CommonFlags, OutputFlags, Purpose, RateFlag, SeedFlag, SystemFlags,
        TestFlags, read_as_run,
    },
    gain_privileges, heading,
    pods::{Pods, Request},
    runner, runtime,
    words::this_command,
};
use crate::{
    analysis::anomalies,
    campaign::RunSummary,
    diagnostic::{did_you_mean, notice},
    exit,
    explore::{
        FINDINGS, Phase, Settings, Subject, Summary,
        earlier::{Earlier, Identity},
        explore, predecessor,
        report::{
            self,
            brief::{self, Next},
            files::FindingFiles,
            job_summary,
            saved_files::SavedFiles,
        },
        saved::{Saved, Today, directory},
        without_faults,
    },
    lab::{Lab, RealLab},
    portable::Project,
    scenario::{Test, plan::RunPlan},
    shards::{
        campaign::{Campaign, Kind},
        record::Recorder,
    },
    trial::{Options, folder_name, fresh_seed, time_of_day},
};
use anyhow::{Context, Result, anyhow, bail};
use hosts::store::Store;
use nemesis::FaultKind;
use serde_json::json;
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("test", |arg| arg.help("A test file or a built-in test [default: tribunal.yaml, or else the bundled cluster]")),
    mut_arg("nodes", |arg| arg.help("Number of nodes [default: the test's, or mostly 3]")),
    mut_arg("workload", |arg| {
        let help = "The workloads [default: the test's; for a built-in system, all that it supports]";
        arg.help(help).value_name("NAME,…").value_delimiter(',').action(clap::ArgAction::Append)
    }),
    mut_arg("rate", |arg| arg.help("Operations per second [default: the test's, or adapted to the system]")),
    mut_arg("jobs", |arg| {
        arg.default_value(None).help("Number of clusters at once [default: as many as fit for a built-in system, otherwise 1]")
    }),
    mut_arg("fail_fast", |arg| arg.help("Stop once the first finding has been shrunk")),
)]
pub(super) struct Args {
    #[command(flatten)]
    system: SystemFlags,
    #[command(flatten)]
    common: CommonFlags,
    #[command(flatten)]
    rate: RateFlag,
    /// The kinds of faults [default: those that the system claims to tolerate]
    #[arg(long, value_name = "KIND,…", value_delimiter = ',', help_heading = heading::LOAD)]
    faults: Vec<String>,
    /// The phases to run after the baseline [default: all]. `findings` alone only replays those of --findings. Without --budget, crash-images and io-errors alone each end after a minute, or when they have covered every point
    #[arg(long, value_name = "PHASE,…", value_delimiter = ',', help_heading = heading::RUNS)]
    phases: Vec<Phase>,
    /// Count a failure to recover from a crash during the first start as a violation
    #[arg(long, help_heading = heading::CHECKING)]
    fail_on_first_start: bool,
    /// Anomalies or checkers whose violations are known, and are not reported
    #[arg(long, value_name = "NAME,…", value_delimiter = ',', help_heading = heading::CHECKING)]
    ignore: Vec<String>,
    /// Replay the findings in this directory first, and save new ones there
    #[arg(long, value_name = "DIR", conflicts_with = "pods", help_heading = heading::RUNS)]
    findings: Option<PathBuf>,
    /// Continue this test's campaign in this directory, or its latest one below it, even if the program or the test has changed
    #[arg(long = "continue", value_name = "DIR", conflicts_with = "pods", help_heading = heading::RUNS)]
    earlier: Option<PathBuf>,
    #[command(flatten)]
    budget: BudgetFlag,
    #[command(flatten)]
    seed: SeedFlag,
    #[command(flatten)]
    campaign: CampaignFlags,
    #[command(flatten)]
    output: OutputFlags,
}

pub(super) fn main(mut args: Args) -> Result<u8, Failure> {
    args.common.use_default_file(&args.system);
    let pods = args.campaign.pods.take(&mut args.system.hosts.kubernetes).or_arguments()?;
    let (common, budget, shard) = (&args.common, args.budget.get(), args.campaign.shard);
    let (root, json) = (args.output.store.get(), args.output.format.json);
    let load = |workload: Option<&str>| {
        let common = CommonFlags { workload: Vec::from_iter(workload.map(str::to_owned)), ..common.clone() };
        let (system, rate) = (args.system.clone(), args.rate.clone());
        TestFlags { purpose: Purpose::Search, system, common, rate, ..TestFlags::default() }.configure(0)
    };
    let on = load(common.workload.first().map(String::as_str)).or_arguments()?.scenario.cluster.on;
    match pods {
        Some(_) => Pods::admit(on).or_arguments()?,
        None => gain_privileges(on)?,
    }
    let subject = Subject::new(&load, common.test.is_some(), &common.workload, &args.faults, &args.phases)
        .or_arguments()?;
    if args.fail_on_first_start
        && !subject.only_replays()
        && subject.image_models().iter().all(|model| model.fault() != FaultKind::Kill)
    {
        return Err(anyhow!("`--fail-on-first-start` needs the phase `crash-images` and the fault `kill`"))
            .or_arguments();
    }
    if let Some(why) = subject.test().shares_nodes().filter(|_| args.campaign.jobs.get() > 1) {
        return Err(anyhow!("`--jobs` must be 1: {why}")).or_arguments();
    }
    if let Some(known) = anomalies::names(subject.test())
        && let Some(name) = args.ignore.iter().find(|name| !known.contains(&name.as_str()))
    {
        let hint = did_you_mean(name, &known);
        return Err(anyhow!("`--ignore {name}` names no anomaly and no checker{hint}")).or_arguments();
    }
    let today = Today {
        subject: &subject,
        with_workload: &|name| without_faults(&load(Some(name))?),
        ignore: &args.ignore,
        fail_on_first_start: args.fail_on_first_start,
    };
    let slug = Test { name: format!("{}-explore", subject.name), ..Test::default() }.slug();
    let (project, mut saved) =
        (Project::of(subject.test(), common.test.as_deref()), read_findings(&args, &today).or_arguments()?);
    let identity = identify(&args, &subject, &project, &saved).or_arguments()?;
    let read = |path: &PathBuf| {
        let read =
            |it: PathBuf| Earlier::read(&it, &identity, &|file| Ok(read_as_run(file, subject.test())?));
        let earlier =
            predecessor::choose(path, &root.join(&slug), &subject).and_then(|it| it.map(read).transpose());
        earlier.with_context(|| format!("cannot continue {}", path.display()))
    };
    let mut earlier = args.earlier.as_ref().map(read).transpose().or_arguments()?.flatten();
    match &mut earlier {
        Some(earlier) => earlier.hand_over(&mut saved, args.findings.as_deref(), &today),
        None if args.earlier.is_some() && subject.only_replays() => notice(
            "`--phases findings` continues only a campaign with that flag, and there is none yet".to_owned(),
        ),
        None => {}
    }
    let allows_several = subject.workloads.iter().all(Test::allows_several_clusters);
    let mut settings = Settings {
        budget: budget.0,
        seed: args
            .seed
            .seed
            .or(earlier.as_ref().map(|it| it.seed))
            .or(subject.test().seed)
            .unwrap_or_else(fresh_seed),
        jobs: args
            .campaign
            .jobs
            .safe_for(subject.test())
            .or((!allows_several || pods.is_some()).then_some(1)),
        shard: shard.map_or((0, 1), |shard| (shard.number - 1, shard.of)),
        ignore: args.ignore.clone(),
        fail_fast: args.campaign.fail_fast,
        fail_on_first_start: args.fail_on_first_start,
        has_default_budget: args.budget.budget.is_none(),
        directory: PathBuf::new(),
        identity,
        earlier,
        findings: args.findings.clone(),
        saved,
    };
    let tests = [Test { name: subject.name.clone(), ..subject.as_given().clone() }];
    let campaign = |shards| {
        let mut flags = format!("{} {:?} {:?} {:?}", budget, common.workload, args.faults, args.ignore);
        if !args.phases.is_empty() || args.fail_on_first_start {
            flags += &format!(" {:?} {}", args.phases, args.fail_on_first_start);
        }
        flags += if args.findings.is_some() { " findings" } else { "" };
        Campaign::new(Kind::Explore, shards, &tests, &(settings.seed..=settings.seed), &flags)
    };
    let prepare = |pods: Pods| {
        // A run that starts at the end of the budget still has to finish.
        let each = settings.budget.saturating_add(Duration::from_secs(600));
        let request = Request {
            campaign: campaign(pods.count),
            tests: &tests,
            named: common.test.as_deref(),
            seed: Some(settings.seed),
            longest: each.saturating_mul(pods.count as u32),
            jobs: args.campaign.jobs.get(),
            fail_fast: settings.fail_fast,
            store: root,
            json,
        };
        pods.prepare(request)
    };
    let pods = pods.map(prepare).transpose().or_arguments()?;
    if args.output.dry_run {
        pods.inspect(|pods| pods.describe());
        return describe(&subject, &settings, &args.output).map(|()| exit::VALID);
    }
    super::store::admit(root)?;
    if let Some(pods) = pods {
        return pods.run();
    }
    let recorder = shard.map(|shard| Recorder::start(root, campaign(shard.of), shard.number)).transpose()?;
    let runtime = runtime()?;
    if let Some(directory) = args.findings.as_ref().filter(|it| !it.exists()) {
        let created =
            fs::create_dir_all(directory).with_context(|| format!("cannot create {}", directory.display()));
        created.or_arguments()?;
        notice(format!("{} is new, so there is no finding to replay", directory.display()));
    }
    let store = Store::create(root, &slug, &folder_name(&time_of_day()))?;
    fs::rename(store.file("nodes"), store.file(FINDINGS))?;
    settings.directory = store.folder().to_owned();
    settings.earlier.iter().try_for_each(|earlier| earlier.copy_images(store.folder()))?;
    let lab = RealLab::open(
        runner(&runtime, Options { quiet: !args.output.format.verbose, ..Options::new(store.file("runs"))? }),
        read_as_run,
        settings.budget,
        settings.jobs,
    );
    lab.say(&format!("exploring {} for {} with seed {}", subject.name, budget, settings.seed));
    lab.say(&format!("results so far: {}", shown(&store.file("report.html")).display()));
    if args.campaign.jobs.given().is_none() && !allows_several && subject.test().shares_nodes().is_none() {
        lab.say("one cluster at a time; if the test fixes no port and no path, `system.shares-nothing: true` explores faster");
    }
    let files = FindingFiles::new(project, &settings, &args.faults);
    let saved_files = SavedFiles::new(&settings);
    // The verdict stands, whatever becomes of the files.
    let publish = |summary: &mut Summary| {
        saved_files.update(summary);
        if let Err(error) = write(summary, &files, &store, root) {
            notice(format!("{error:#}"));
        }
        recorder.iter().for_each(|recorder| recorder.add(&entry(summary, &store)));
    };
    let mut summary = explore(&lab, &subject, &settings, &publish).inspect_err(|error| {
        store.discard_if_unused(root);
        recorder.iter().for_each(|recorder| recorder.add(&RunSummary::failed("", settings.seed, error)));
    })?;
    drop(lab);
    publish(&mut summary);
    let row = RunSummary { name: summary.name.clone(), ..entry(&summary, &store) };
    if let Err(error) = tell_github_with(&job_summary::markdown(&summary), &[row]) {
        notice(format!("cannot write the job summary: {error:#}"));
    }
    if json {
        let mut json = serde_json::to_value(&summary)?;
        json["folder"] = store.folder().to_string_lossy().into();
        outln!("{json}");
    } else {
        let next = brief::next(&summary).map(|next| next_command(next, shown(store.folder())));
        let text = match args.output.format.verbose {
            true => report::text(&summary, store.folder(), &run_command),
            false => brief::render(&summary, shown(store.folder()), next.as_deref()),
        };
        hosts::console::painted(&text, crate::report::text::style);
    }
    Ok(exit::of(summary.valid))
}

fn next_command(next: Next<'_>, directory: &Path) -> String {
    let replaced = ["--budget", "--continue"];
    match next {
        Next::Inspect => this_command(&["--continue"], &["--verbose"]),
        Next::Run(file) => run_command(&directory.join(file)),
        Next::Continue(budget) => this_command(
            &replaced,
            &["--continue", &directory.to_string_lossy(), "--budget", &budget.to_string()],
        ),
        Next::Repeat(budget) => this_command(&replaced, &["--budget", &budget.to_string()]),
    }
}

fn read_findings(args: &Args, today: &Today<'_>) -> Result<Vec<Saved>> {
    match &args.findings {
        None if args.phases.contains(&Phase::Replay) => bail!("the phase `findings` needs `--findings DIR`"),
        None => Ok(Vec::new()),
        Some(path) if today.subject.only_replays() => directory::read_for_gate(path, today),
        Some(path) => directory::read_for_search(path, today),
    }
}

/// What is explored. A failure that a saved finding has excused is evidence only as long as that finding is there.
fn identify(args: &Args, subject: &Subject, project: &Project, saved: &[Saved]) -> Result<Identity> {
    let phases = Vec::from_iter(args.phases.iter().map(|phase| phase.name().to_owned()));
    let [faults, phases, ignore] = [&args.faults, &phases, &args.ignore].map(BTreeSet::from_iter);
    let shard = args.campaign.shard.map(|shard| (shard.number, shard.of));
    let mut flags =
        json!([args.common.workload, faults, phases, ignore, args.fail_on_first_start, shard]).to_string();
    flags.extend(saved.iter().map(|it| json!([it.name, it.file]).to_string()));
    // Identifying the program runs its `version` command.
    Ok(match args.output.dry_run && args.earlier.is_none() {
        true => Identity::default(),
        false => Identity::of(subject, &flags, &Options::new(PathBuf::new())?.program, project),
    })
}

/// Prints what would be searched. The runs themselves depend on what the earlier ones show.
fn describe(subject: &Subject, settings: &Settings, output: &OutputFlags) -> Result<(), Failure> {
    let Settings { seed, jobs, shard: (shard, shards), ignore, fail_fast, .. } = settings;
    let plan = RunPlan::new(subject.as_given(), *seed).or_arguments()?;
    let (workloads, faults, skipped) = subject.scope();
    let images: Vec<&str> = subject.image_models().iter().map(|model| model.fault().name()).collect();
    let errors =
        Vec::from_iter(subject.io_errors().iter().flat_map(|plan| &plan.errors).map(|error| error.name()));
    let (budget, shard) = (nemesis::Span(settings.budget), format!("{}/{shards}", shard + 1));
    let clusters = jobs.map_or("as many clusters at once as fit".to_owned(), |jobs| format!("--jobs {jobs}"));
    let continues = settings.earlier.as_ref().map(|earlier| &earlier.directory);
    let replays = Vec::from_iter(settings.saved.iter().map(|it| it.name.as_str()));
    let lines = [
        ("explore", format!("{} (seed {seed}), for {budget} with {clusters}", subject.name)),
        ("continues", continues.map(|it| it.display().to_string()).unwrap_or_default()),
        ("replays", replays.join(", ")),
        ("shard", if *shards > 1 { shard.clone() } else { String::new() }),
        (
            "cluster",
            format!("{} nodes, {}", subject.test().node_names().len(), subject.test().profile().summary),
        ),
        ("workloads", workloads.join(", ")),
        ("faults", if faults.is_empty() { "none".to_owned() } else { faults.join(", ") }),
        ("varied", subject.age.in_words()),
        ("images", images.join(", ")),
        ("errors", errors.join(", ")),
        ("ignored", ignore.join(", ")),
    ];
    let not_tried = skipped.iter().map(|it| ("not tried", format!("{}: {}", it.what, it.why)));
    let warnings = plan.warnings().into_iter().map(|warning| ("warning", warning));
    let fields = json!({
        "name": subject.name, "seed": seed, "budget": budget, "jobs": jobs.unwrap_or(1), "adapts_jobs": jobs.is_none(),
        "shard": shard, "fail_fast": fail_fast, "continues": continues, "replays": replays,
        "workloads": workloads, "faults": faults, "crash_images": images, "io_errors": errors, "ignore": ignore, "not_tried": skipped,
    });
    dry_run::print(&plan, output, &dry_run::lines(lines.into_iter().chain(not_tried).chain(warnings)), fields)
}

/// The line of a search in its shard's record.
fn entry(summary: &Summary, store: &Store) -> RunSummary {
    let findings = summary
        .findings
        .iter()
        .map(|finding| format!(" {}.", finding.sighting.headline.trim_end_matches('.')));
    RunSummary {
        seed: summary.seed,
        exit_code: exit::of(summary.valid),
        finished: summary.finished,
        reason: findings.fold(report::headline(summary), |all, finding| all + &finding),
        folder: Some(store.folder().to_owned()),
        test_files: summary.findings.iter().map(|finding| finding.test_file.clone()).collect(),
        ..RunSummary::default()
    }
}

fn write(summary: &Summary, files: &FindingFiles<'_>, store: &Store, root: &Path) -> Result<()> {
    files.write(summary)?;
    // Before any file is removed: a campaign that is killed here can still be continued.
    store.write("explore.json", serde_json::to_vec_pretty(summary)?)?;
    files.remove_others(summary)?;
    store.write("report.html", report::page(summary))?;
    let junit = report::junit(summary);
    store.write("junit.xml", &junit)?;
    super::store::write_junit(root, &junit)
}
