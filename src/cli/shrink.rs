//! `tribunal shrink RUN`: the smallest test that fails as a stored run did.

use super::{
    Failure, OrArguments,
    batch::{run_command, shown},
    flags::{BudgetFlag, FormatFlags, JobsFlag, SeedFlag, StoreFlag, read_as_run},
    gain_privileges, heading, runner, runtime,
};
use crate::{
    campaign::{Outcome, RunSummary, Sighting},
    exit, installed,
    lab::{Lab, RealLab},
    report::columns::{WIDTH, fitted, paragraph},
    runner::options::{RunOptions, Waits},
    scenario::Test,
    shrink::{Limits, Original, Shrunk, Unconfirmed, related_sighting, shrink},
    trial::{Options, fresh_seed},
};
use anyhow::{Context, Result, anyhow, bail};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// How often a run without an executed plan is repeated to get one.
const REPEATS: usize = 5;

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("budget", |arg| arg.default_value("10m").help("How long to shrink and confirm")),
    mut_arg("verbose", |arg| arg.help("Print a line for each run")),
    mut_arg("seed", |arg| arg.help("The first seed of the new runs [default: random]")),
    mut_arg("store", |arg| arg.help("The directory in which the new runs are stored [default: RUN/shrink]")),
)]
pub(super) struct Args {
    /// The directory of an invalid run, such as store/latest
    #[arg(value_name = "RUN")]
    run: PathBuf,
    #[command(flatten)]
    budget: BudgetFlag,
    /// The anomaly or checker to preserve, if the run has several [default: the first in its report]
    #[arg(long, value_name = "NAME", help_heading = heading::CHECKING)]
    anomaly: Option<String>,
    /// Where to write the test file [default: RUN/shrunk.yaml]
    #[arg(short, long, value_name = "FILE", help_heading = heading::OUTPUT)]
    output: Option<PathBuf>,
    /// Number of runs that measure the reproduction rate
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000), help_heading = heading::RUNS)]
    confirm: u32,
    #[command(flatten)]
    jobs: JobsFlag,
    #[command(flatten)]
    seed: SeedFlag,
    #[command(flatten)]
    store: StoreFlag,
    #[command(flatten)]
    format: FormatFlags,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let (folder, mut test, mut run) = read(&args.run).or_arguments()?;
    let mut sighting = choose(&run, args.anomaly.as_deref()).or_arguments()?;
    let output = args.output.clone().unwrap_or_else(|| folder.join("shrunk.yaml"));
    check_output(&output, &folder).or_arguments()?;
    if let Some(why) = test.shares_nodes().filter(|_| args.jobs.get() > 1) {
        return Err(anyhow!("`--jobs` must be 1: {why}")).or_arguments();
    }
    gain_privileges(test.cluster.on)?;
    let jobs = args.jobs.safe_for(&test).unwrap_or(1);
    let runtime = runtime()?;
    let store = args.store.store.clone().unwrap_or_else(|| folder.join("shrink"));
    let budget = args.budget.get().0;
    let lab = RealLab::open(
        runner(&runtime, Options { quiet: !args.format.verbose, ..Options::new(store)? }),
        read_as_run,
        budget,
        Some(jobs),
    );
    lab.say(&format!("shrinking {}: {}", sighting.symptom, sighting.headline));
    let mut repeats = 0;
    while repeats < REPEATS && run.executed.is_none() && lab.fits(test.load.time_limit, budget) {
        repeats += 1;
        let again = lab.run(
            &test,
            &RunOptions::of_search(Waits::Full),
            "repeating the run, which was stored without its executed plan",
        );
        if let Some(seen) = related_sighting(&again, &sighting.symptom).cloned() {
            (run, sighting) = (again, seen);
        }
    }
    if run.executed.is_none() {
        let why = match () {
            () if lab.is_interrupted() => "not confirmed: interrupted",
            () if repeats < REPEATS => "not confirmed: out of time",
            () => "not reproduced",
        };
        errln!("the anomaly was {why}, so nothing was shrunk");
        return Ok(exit::UNKNOWN);
    }
    if !test.name.ends_with("-shrunk") {
        test.name += "-shrunk";
    }
    let original = Original::new(&test, &run, &sighting).map_err(anyhow::Error::msg).or_arguments()?;
    let seed = args.seed.seed.unwrap_or_else(fresh_seed);
    let limits = Limits { deadline: budget, confirmations: args.confirm, jobs, seed };
    let shrunk = shrink(&lab, &original, &limits);
    let interrupted = lab.is_interrupted();
    drop(lab);

    let text = shrunk.file()?;
    let written = fs::write(&output, &text).with_context(|| format!("cannot write {}", output.display()));
    if args.format.json {
        let mut json = serde_json::to_value(&shrunk)?;
        (json["test_file"], json["test"]) = (output.to_string_lossy().into(), text.into());
        json["run"] = serde_json::json!(shrunk.run.as_ref().and_then(|run| run.folder.as_ref()));
        outln!("{json}");
    } else {
        out!("{}\n{text}\n", summary(&shrunk));
        outln!("Next: {}", run_command(shown(&output)));
    }
    written?;
    Ok(if shrunk.unconfirmed.is_none() && !interrupted { exit::VALID } else { exit::UNKNOWN })
}

/// The directory, the test and the results of a run.
fn read(path: &Path) -> Result<(PathBuf, Test, RunSummary)> {
    let found = path.canonicalize().with_context(|| format!("there is no run at {}", path.display()))?;
    let folder = found.parent().filter(|_| found.is_file()).unwrap_or(&found).to_owned();
    let file = folder.join("results.json");
    if !file.is_file() {
        bail!("{} has no results.json: give the directory of one run that has ended", folder.display());
    }
    let results = fs::read(&file).map_err(anyhow::Error::from).and_then(|bytes| {
        let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
        Ok(RunSummary::read(&serde_json::from_slice(bytes)?, folder.clone())?)
    });
    let run = results.with_context(|| format!("cannot read {}", file.display()))?;
    if run.outcome != Outcome::Invalid {
        bail!("the run in {} found no violation, so there is nothing to shrink", folder.display());
    }
    let test = installed::load(&folder.join("test.yaml").to_string_lossy())?;
    test.learn_secrets();
    if test.recover_from.is_some() {
        bail!("`recover-from` is for `run`: a recovery from a crash image has no faults to remove");
    }
    Ok((folder, test, run))
}

fn choose(run: &RunSummary, name: Option<&str>) -> Result<Sighting> {
    let chosen = run.sightings.iter().find(|seen| name.is_none_or(|name| seen.symptom.is_called(name)));
    chosen.cloned().ok_or_else(|| {
        let all: Vec<&str> = run.sightings.iter().map(|seen| seen.symptom.anomaly.as_str()).collect();
        anyhow!("the run has no anomaly `{}` (it has: {})", name.unwrap_or_default(), all.join(", "))
    })
}

/// Refuses a file that cannot be written or belongs to the run, before any time is spent.
fn check_output(output: &Path, run: &Path) -> Result<()> {
    let of_run = ["test.yaml", "results.json", "history.jsonl"].map(|name| run.join(name));
    if output.canonicalize().is_ok_and(|file| of_run.contains(&file)) {
        bail!("`--output` would overwrite {}, which is part of the run", output.display());
    }
    let existed = output.exists();
    let opened = fs::OpenOptions::new().append(true).create(true).open(output);
    opened
        .with_context(|| format!("cannot write {}: choose another file with --output", output.display()))?;
    if !existed {
        fs::remove_file(output)?;
    }
    Ok(())
}

fn summary(shrunk: &Shrunk) -> String {
    let Shrunk { before, after, original, .. } = shrunk;
    let Some(last) = &shrunk.last else {
        let (symptom, runs) = (&original.symptom, shrunk.search_runs + shrunk.reproduced.runs);
        let outcome = match shrunk.unconfirmed {
            Some(Unconfirmed::NotReproduced) if shrunk.reproduced.runs > 0 => {
                format!("NOT REPRODUCED: {symptom} did not appear again in {runs} runs")
            }
            _ => format!("NOT SHRUNK after {runs} runs: {symptom} was {}", shrunk.confirmation()),
        };
        return paragraph(&format!("{outcome}. The file is the original test, with its seed."), "", "");
    };
    let row = |name: &str, before: &dyn ToString, after: &dyn ToString| {
        vec![name.to_owned(), before.to_string(), after.to_string()]
    };
    let rows = [
        row("faults", &before.faults, &after.faults),
        row("nodes", &before.nodes, &after.nodes),
        row("load", &before.time_limit, &after.time_limit),
        row("anomaly", &original.symptom, &last.symptom),
        row("evidence", &original.headline, &last.headline),
    ];
    let outcome = if shrunk.unconfirmed.is_none() { "SHRUNK" } else { "UNCONFIRMED: shrunk" };
    let mut out = format!("{outcome} in {} runs; {}\n\n", shrunk.search_runs, shrunk.confirmation());
    out += &fitted(&["", "original", "shrunk"], &rows, 0, WIDTH);
    let wait = shrunk.run.as_ref().and_then(|run| run.settling.loss_in_words()).map(|wait| wait + ".");
    for caveat in shrunk.caveats().into_iter().chain(wait.as_deref()) {
        out += &format!("\n{}", paragraph(caveat, "  ", "  "));
    }
    out
}
