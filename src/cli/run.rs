//! `tribunal run [FILE|NAME]`: the main job.

mod caveats;
mod next;
mod sharding;

use super::{
    Failure, OrArguments, batch, dry_run,
    flags::{CampaignFlags, Cell, FormatFlags, OutputFlags, Purpose, SeedsFlag, Shard, TestFlags},
    gain_privileges, heading,
    pods::Pods,
    runner, runtime,
    words::without,
};
use crate::{
    analysis::judge::Results,
    campaign::{RunSummary, run_jobs},
    diagnostic::{Diagnostic, notice},
    exit::{self, Refused},
    installed, report,
    scenario::{ANY, Test, claims, legacy::STAND_INS, limits, plan::RunPlan},
    shards::record::Recorder,
    trial::{Options, fresh_seed},
};
use anyhow::Result;
use nemesis::Span;
use std::{cell::Cell as Slot, io::IsTerminal, ops::RangeInclusive, path::Path};

/// Without a terminal, only a longer run prints its progress, so that a CI job is not silent for long.
const SHORT_RUN: Span = Span::ms(60_000);

/// Flags override what the test file says.
#[derive(Clone, Debug, clap::Args)]
#[command(mut_arg("seeds", |arg| arg.conflicts_with_all(["seed", "repeat"])))]
pub(super) struct Args {
    #[command(flatten)]
    flags: TestFlags,
    /// Run N times with consecutive seeds. If no test is named, each seed generates a randomised one
    #[arg(long, visible_alias = "test-count", default_value_t = 1, value_name = "N", help_heading = heading::RUNS)]
    repeat: u32,
    #[command(flatten)]
    seeds: SeedsFlag,
    #[command(flatten)]
    campaign: CampaignFlags,
    #[command(flatten)]
    output: OutputFlags,
    /// Accepted for compatibility; see docs/upgrading.md
    #[arg(long, hide = true)]
    stand_ins: bool,
}

impl Args {
    /// The test of a seed.
    pub(super) fn test(&self, seed: u64) -> Result<Test, Diagnostic> {
        self.test_in(&self.flags, seed)
    }

    /// The same with the flags of a cell of the matrix.
    fn test_in(&self, flags: &TestFlags, seed: u64) -> Result<Test, Diagnostic> {
        let test = flags.configure(seed)?;
        let scenario = test.finish()?;
        scenario.unreachable_throughput().map_or(Ok(()), |why| Err(Diagnostic::plain(why)))?;
        if self.stand_ins {
            notice(format!("`--stand-ins`: {STAND_INS}"));
        }
        if (self.campaign.fail_fast || scenario.fail_fast && test.user_sets("fail-fast"))
            && !claims::is_checked_online(&scenario)
        {
            notice(format!(
                "`fail-fast` cannot end this run of `{}` early: only linearizability is checked during a run",
                scenario.workload.name
            ));
        }
        Ok(scenario)
    }
}

/// All runs that are asked for: each cell of the matrix with each seed.
struct Runs<'a> {
    args: &'a Args,
    cells: Vec<Cell>,
    seeds: RangeInclusive<u64>,
    shard: Shard,
}

impl Runs<'_> {
    fn new(args: &Args) -> Result<Runs<'_>, Diagnostic> {
        // Without flags: they may be meant for the systems of the matrix.
        let test = args.flags.load(installed::default_test)?.scenario;
        let first = args.flags.seed.seed.or(test.seed).unwrap_or_else(fresh_seed);
        let seeds = match (args.seeds.get(), args.repeat) {
            (Some(seeds), _) => seeds,
            (None, 0) => return Err(Diagnostic::plain("`--repeat 0` would check nothing")),
            (None, more) => {
                let last = first.checked_add(u64::from(more) - 1);
                first..=last.ok_or_else(|| Diagnostic::plain("`--repeat` runs past the largest seed"))?
            }
        };
        let cells = Cell::all(&args.flags, &test.matrix)?;
        let runs =
            Runs { args, cells, seeds, shard: args.campaign.shard.unwrap_or(Shard { number: 1, of: 1 }) };
        match runs.count() {
            0 => Err(Diagnostic::plain("this shard of the runs is empty")),
            n if n > limits::RUNS => {
                Err(Diagnostic::plain(format!("{n} runs exceed the limit of {}", limits::RUNS)))
            }
            _ => Ok(runs),
        }
    }

    /// The cell and the seed of each run, in order.
    fn all(&self) -> impl Iterator<Item = (usize, u64)> + '_ {
        let each = (0..self.cells.len()).flat_map(|cell| self.seeds.clone().map(move |seed| (cell, seed)));
        each.skip(self.shard.number - 1).step_by(self.shard.of)
    }

    /// How many there are.
    fn count(&self) -> u64 {
        let seeds = (self.seeds.end() - self.seeds.start()).saturating_add(1);
        let all = seeds.saturating_mul(self.cells.len() as u64);
        all.saturating_sub(self.shard.number as u64 - 1).div_ceil(self.shard.of as u64)
    }

    fn test(&self, (cell, seed): (usize, u64)) -> Result<Test, Diagnostic> {
        let Cell { args, suffix, .. } = &self.cells[cell];
        let test = self.args.test_in(args, seed)?;
        Ok(Test { name: test.name + suffix, matrix: Default::default(), seed: Some(seed), ..test })
    }

    /// The command that makes a run again whose folder is unknown.
    fn again(&self, (cell, seed): (usize, u64)) -> String {
        let words = std::env::args().skip(1).map(super::settings::redacted).collect();
        let mut words =
            without(words, &["--seeds", "--seed", "--repeat", "--test-count", "--shard", "--jobs"], &[]);
        let node_args = words.split_off(words.iter().position(|word| word == "--").unwrap_or(words.len()));
        let args = &self.cells[cell].args;
        if args.common.test.is_none() && args.common.bundled.bug.is_none() && args.default_test() == ANY {
            // Which test is the default depends on how many runs there are.
            words.insert(words.len().min(1), ANY.to_owned());
        }
        for (flag, value) in &self.cells[cell].flags {
            words.extend([(*flag).to_owned(), value.clone()]);
        }
        words.extend(["--seed".to_owned(), seed.to_string()]);
        let words: Vec<String> = words.iter().chain(&node_args).map(|word| batch::quoted(word)).collect();
        format!("{} {}", super::program(), words.join(" "))
    }
}

pub(super) fn main(mut args: Args) -> Result<u8, Failure> {
    args.flags.common.use_default_file(&args.flags.system);
    if args.repeat > 1 || args.seeds.get().is_some() {
        args.flags.purpose = Purpose::Series;
    }
    let pods = args.campaign.pods.take(&mut args.flags.system.hosts.kubernetes).or_arguments()?;
    if pods.is_some() {
        let test = args.flags.load(installed::default_test).or_arguments()?.scenario;
        Pods::admit(args.flags.system.hosts.on.unwrap_or(test.cluster.on)).or_arguments()?;
    } else if let Some(file) = args.flags.common.test.as_deref().and_then(resolve_latest) {
        args.flags.common.test = Some(file);
    }
    let runs = Runs::new(&args).or_arguments()?;
    // What is wrong with a cell is reported before anything starts.
    let tests = runs.first_tests().or_arguments()?;
    let pods = pods.map(|pods| runs.for_pods(pods, &tests)).transpose().or_arguments()?;
    if args.output.dry_run {
        pods.inspect(|pods| pods.describe());
        for run in runs.all() {
            let plan = RunPlan::new(&runs.test(run).or_arguments()?, run.1).or_arguments()?;
            dry_run::print(
                &plan,
                &args.output,
                &plan.describe(),
                serde_json::json!({"schedule": plan.schedule}),
            )?;
        }
        return Ok(exit::VALID);
    }
    super::store::admit(args.output.store.get())?;
    if let Some(pods) = pods {
        return pods.run();
    }
    tests.iter().try_for_each(|test| gain_privileges(test.cluster.on))?;
    if runs.count() > 1
        && args.campaign.jobs.get() > 1
        && let Some(why) = tests
            .iter()
            .filter(|test| test.cluster.compose.is_some() || test.may_share_small_keys())
            .filter(|test| test.cluster.base_port.is_none())
            .find_map(|test| test.shares_nodes())
    {
        return Err(Refused(format!("`--jobs` must be 1: {why}")).into());
    }
    if runs.count() > 1 && args.campaign.jobs.get() > 1 && tests[0].is_attached() {
        return Err(
            Refused("`--jobs` cannot be used with `attach`: all runs use the same pods".to_owned()).into()
        );
    }
    let is_long = tests.iter().any(|test| test.load.time_limit > SHORT_RUN);
    let shows_progress = is_long || args.output.format.verbose || std::io::stderr().is_terminal();
    let jobs = args.campaign.jobs.safe_for(&tests[0]).unwrap_or(1);
    run_all(&runs, runs.recorder(&tests)?, jobs, shows_progress)
}

/// A path through a store's link `latest`, without that link. Each run moves the link, and the file is read for each seed.
fn resolve_latest(file: &str) -> Option<String> {
    let file = Path::new(file);
    let link = file.parent()?.ancestors().find(|part| part.ends_with("latest") && part.is_symlink())?;
    let resolved = link.canonicalize().ok()?.join(file.strip_prefix(link).ok()?);
    batch::shown(&resolved).to_str().map(str::to_owned)
}

/// Makes the runs, reports them, and returns the exit code.
fn run_all(
    runs: &Runs<'_>,
    recorder: Option<Recorder>,
    jobs: usize,
    shows_progress: bool,
) -> Result<u8, Failure> {
    let Args { flags, campaign, output, .. } = runs.args;
    let (several, json) = (runs.count() > 1, output.format.json);
    let (quiet, fail_fast, store) = (json || jobs > 1, campaign.fail_fast, output.store.get());
    let runtime = runtime()?;
    let options =
        Options { quiet: quiet || !shows_progress, fail_fast, online: flags.online, ..Options::new(store)? };
    let runner = runner(&runtime, options);
    let work = |(cell, seed)| {
        let (summary, results) = match runs.test((cell, seed)) {
            Ok(test) => {
                if !quiet {
                    errln!("test {} with seed {seed}{}", test.name, load_in_words(&test));
                }
                runner.run(&test)
            }
            Err(why) => {
                let error = Refused(why.to_string()).into();
                (RunSummary::failed("", seed, &error), Err(error))
            }
        };
        let summary =
            RunSummary { cell, again: results.is_err().then(|| runs.again((cell, seed))), ..summary };
        recorder.iter().for_each(|recorder| recorder.add(&summary));
        let suite = batch::suite(&summary, results.as_ref().ok());
        ((summary, suite), Slot::new(results.ok().map(Box::new)))
    };
    // The results are dropped once they are printed: those of many seeds would not fit into memory.
    let go_on = |((summary, _), results): &((RunSummary, _), Slot<Option<Box<Results>>>)| {
        match &results.take() {
            Some(results) => {
                let test = runs.test((summary.cell, results.seed)).ok();
                let passed = test.as_ref().filter(|_| !several && summary.exit_code == exit::VALID);
                let caveats = passed.map(|test| caveats::of_pass(test, [summary])).unwrap_or_default();
                tell(
                    results,
                    test.and_then(|test| next::command(&test, results)),
                    &caveats,
                    several,
                    &output.format,
                );
            }
            None => errln!("error: {}", summary.reason),
        }
        !fail_fast || summary.exit_code == exit::VALID
    };
    let waiting = runs.all().take_while(|_| !runner.is_interrupted());
    let (all, suites): (Vec<_>, Vec<_>) =
        run_jobs(waiting, jobs, work, go_on).into_iter().map(|(kept, _)| kept).unzip();
    if several && !json {
        outln!("\n{}", batch::summarise(&all, "runs"));
    }
    let has_passed = all.iter().all(|run| run.exit_code == exit::VALID);
    for cell in all.chunk_by(|a, b| a.cell == b.cell).filter(|_| several && has_passed) {
        let caveats = runs
            .test((cell[0].cell, cell[0].seed))
            .map(|test| caveats::of_pass(&test, cell))
            .unwrap_or_default();
        let name = if cell.len() < all.len() { format!("{}: ", cell[0].name) } else { String::new() };
        caveats
            .iter()
            .for_each(|caveat| if json { errln!("{name}{caveat}") } else { outln!("{name}{caveat}") });
    }
    // The verdict stands, whatever becomes of these.
    if let Err(error) = batch::write_junit(&all, suites, store).and_then(|()| batch::tell_github(&all)) {
        errln!("warning: {error:#}");
    }
    let mut codes: Vec<u8> = all.iter().map(|run| run.exit_code).collect();
    let left = runs.count() - all.len() as u64;
    if runner.is_interrupted() && left > 0 {
        errln!("interrupted: {left} runs were not made");
        codes.push(exit::UNKNOWN);
    }
    Ok(exit::worst(codes))
}

/// How long the user will wait, and the rate, whose default depends on the system and the build.
fn load_in_words(test: &Test) -> String {
    match test.load.rate {
        _ if test.recover_from.is_some() => String::new(),
        0.0 => format!(": {} in a closed loop", test.load.time_limit),
        rate => format!(": {} at {rate} operations per second", test.load.time_limit),
    }
}

/// Prints what came of a run. Among several, a run that is valid has a line.
fn tell(results: &Results, next: Option<String>, caveats: &[String], several: bool, format: &FormatFlags) {
    if format.json {
        match serde_json::to_string(results) {
            Ok(json) => outln!("{json}"),
            Err(error) => errln!("error: {error}"),
        }
        caveats.iter().for_each(|caveat| errln!("{caveat}"));
    } else if format.verbose {
        let next = next.map(|command| format!("Next: {command}\n")).unwrap_or_default();
        let caveats: String = caveats.iter().map(|caveat| format!("{caveat}\n")).collect();
        hosts::console::painted(&(report::text::render(results) + &caveats + &next), report::text::style);
    } else if several && results.exit_code() == exit::VALID {
        outln!(
            "{} {} (seed {}): {}",
            results.word(),
            results.test,
            results.seed,
            batch::shown(&results.folder).display()
        );
        results.record.warnings.iter().for_each(|warning| outln!("  warning: {warning}"));
    } else {
        let gap = if several { "\n" } else { "" };
        let summary = report::brief::render(results, batch::shown(&results.folder), next.as_deref(), caveats);
        hosts::console::painted(&format!("{gap}{summary}{gap}"), report::text::style);
    }
}
