//! `tribunal run [FILE|NAME]`: the main job.

mod resolve;
mod selection;
mod sharding;

use super::{
    Failure, OrArguments,
    batch::{self, Ended},
    copies::Copies,
    heading, interrupts,
    pods::{PodFlags, Pods},
    runtime,
    settings::Settings,
    sim::Seeds,
    words::without,
};
use crate::{
    analysis::judge::Results,
    diagnostic::Diagnostic,
    exit::{self, Refused},
    installed, report,
    scenario::{ANY, Environment, MatrixSection, Test, limits, plan::RunPlan},
    systems::{BUNDLED, Fsync, Protocol},
    trial::{Options, execute, fresh_seed, refuse_anywhere},
};
use anyhow::Result;
use nemesis::Span;
pub(super) use resolve::resolve;
use resolve::{Clients, default};
pub(super) use selection::Selection;
use std::{
    num::NonZeroUsize,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
};

/// Flags override what the test file says.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Args {
    /// A test file, a built-in test or a workload (see `tribunal list`)
    #[arg(value_name = "FILE|NAME")]
    test: Option<String>,
    /// The system under test: a name (see `tribunal list`), or a file that declares one
    #[arg(long, value_name = "FILE|NAME", help_heading = heading::SYSTEM)]
    system: Option<String>,
    /// The workload, in place of the test's own
    #[arg(short, long, value_name = "NAME", help_heading = heading::LOAD)]
    workload: Option<String>,
    /// An option of the workload (see `tribunal list`)
    #[arg(long, value_name = "NAME=VALUE", value_parser = super::settings::setting, help_heading = heading::LOAD)]
    option: Vec<(String, serde_json::Value)>,
    #[command(flatten)]
    settings: Settings,
    /// The consistency model to check, in place of the system's default: an isolation level for
    /// transactions; `linearizable`, `sequential`, `causal` or a session guarantee for registers
    #[arg(long, visible_alias = "consistency-models", value_name = "MODEL", value_delimiter = ',', help_heading = heading::CHECKING)]
    claims: Vec<String>,
    /// Where the nodes run
    #[arg(long, help_heading = heading::SYSTEM)]
    on: Option<Environment>,
    /// Test the services of this Compose file
    #[arg(long, value_name = "FILE", help_heading = heading::SYSTEM)]
    compose: Option<PathBuf>,
    /// The Compose services that clients talk to, unless the system has roles; a scaled service counts as several nodes
    #[arg(long, value_name = "NAME,…", requires = "compose", value_delimiter = ',', help_heading = heading::SYSTEM)]
    service: Vec<String>,
    /// Number of nodes
    #[arg(long, visible_alias = "node-count", value_parser = super::maelstrom::node_count, help_heading = heading::SYSTEM)]
    nodes: Option<u32>,
    /// Number of additional non-voting nodes
    #[arg(long, value_name = "N", help_heading = heading::BUNDLED)]
    learners: Option<u32>,
    /// Number of concurrent clients; `2n` is two per node
    #[arg(long, visible_alias = "concurrency", help_heading = heading::LOAD)]
    clients: Option<Clients>,
    #[command(flatten)]
    shape: super::shape::Shape,
    /// Operations per second over all clients, open loop; 0 for a closed loop
    #[arg(long, help_heading = heading::LOAD)]
    rate: Option<f64>,
    /// How long load and faults last, for example 30s
    #[arg(long, help_heading = heading::LOAD)]
    time_limit: Option<Span>,
    /// A fault plan: a name (see `tribunal list`), a file, or `none`; several are separated by commas
    #[arg(long, value_name = "PLAN", help_heading = heading::LOAD)]
    nemesis: Option<String>,
    /// The replication protocol
    #[arg(long, help_heading = heading::BUNDLED)]
    protocol: Option<Protocol>,
    /// When the write-ahead log is synced to disk
    #[arg(long, help_heading = heading::BUNDLED)]
    fsync: Option<Fsync>,
    /// Inject a bug (see `tribunal list bugs`); test and fault plan default to those that reveal it
    #[arg(long, value_name = "NAME", help_heading = heading::BUNDLED)]
    bug: Option<String>,
    /// The seed for the workload and the fault schedule [default: the test's, or random]
    #[arg(long, help_heading = heading::RUNS)]
    seed: Option<u64>,
    /// The directory in which runs are stored
    #[arg(long, default_value = "store", value_name = "DIR", help_heading = heading::OUTPUT)]
    store: PathBuf,
    /// Run N times with consecutive seeds. If no test is named, each seed generates a randomised one
    #[arg(long, visible_alias = "test-count", default_value_t = 1, value_name = "N", help_heading = heading::RUNS)]
    repeat: u32,
    /// Run once with each seed of this inclusive range
    #[arg(long, value_name = "A..B", conflicts_with_all = ["seed", "repeat"], help_heading = heading::RUNS)]
    seeds: Option<Seeds>,
    /// Run only the K-th of N shards of the runs, to spread them over machines
    #[arg(long, value_name = "K/N", help_heading = heading::RUNS)]
    shard: Option<Shard>,
    #[command(flatten)]
    pods: PodFlags,
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = super::jobs, help_heading = heading::RUNS)]
    jobs: NonZeroUsize,
    /// Stop a run at its first violation, and a series at the first run that is not valid
    #[arg(long, help_heading = heading::CHECKING)]
    fail_fast: bool,
    /// Check linearizability during the run, in bounded memory
    #[arg(long, help_heading = heading::CHECKING)]
    online: bool,
    /// Print results as JSON, one document per run, instead of a report
    #[arg(long, help_heading = heading::OUTPUT)]
    json: bool,
    /// Print the plan and start nothing
    #[arg(long, help_heading = heading::OUTPUT)]
    dry_run: bool,
    /// Accepted for compatibility; see docs/upgrading.md
    #[arg(long, hide = true)]
    stand_ins: bool,
    #[command(flatten)]
    kubernetes: super::kubernetes::Flags,
    // Last, since a heading applies to every flag after it.
    #[command(flatten)]
    eventual: Copies,
    #[command(flatten)]
    maelstrom: super::maelstrom::MaelstromFlags,
}

/// A share of all runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shard {
    pub(super) number: usize,
    pub(super) of: usize,
}

impl FromStr for Shard {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("`{text}` is not a shard; write for example 2/5, the second of five");
        let (number, of) = text.split_once('/').ok_or_else(wrong)?;
        let (number, of) = (number.parse().map_err(|_| wrong())?, of.parse().map_err(|_| wrong())?);
        if of as u64 > limits::RUNS {
            return Err(format!("`{text}` exceeds the limit of {} shards", limits::RUNS));
        }
        if (1..=of).contains(&number) { Ok(Shard { number, of }) } else { Err(wrong()) }
    }
}

impl Args {
    /// These arguments for each cell of a test's matrix. What a flag says does not vary.
    fn cells(&self, matrix: &MatrixSection) -> Vec<Args> {
        fn vary<T: Clone>(all: Vec<Args>, values: &[T], of: fn(&mut Args) -> &mut Option<T>) -> Vec<Args> {
            let each = |mut args: Args| {
                if values.is_empty() || of(&mut args).is_some() {
                    return vec![args];
                }
                let with = |value: &T| {
                    let mut cell = args.clone();
                    *of(&mut cell) = Some(value.clone());
                    cell
                };
                values.iter().map(with).collect()
            };
            all.into_iter().flat_map(each).collect()
        }
        let all = vary(vec![self.clone()], &matrix.system, |args| &mut args.system);
        // Only the bundled cluster has a choice of protocols.
        let own = |args: &Args| args.system.as_ref().is_none_or(|system| system == BUNDLED);
        let (own, others): (Vec<Args>, Vec<Args>) = all.into_iter().partition(own);
        let mut all = vary(own, &matrix.protocol, |args| &mut args.protocol);
        all.extend(others);
        let all = vary(all, &matrix.nemesis, |args| &mut args.nemesis);
        vary(all, &matrix.nodes, |args| &mut args.nodes)
    }

    /// The flags that make this cell, for the command that runs it again.
    fn of_cell(&self, matrix: &MatrixSection) -> Vec<(&'static str, String)> {
        let system = self.system.clone().filter(|_| !matrix.system.is_empty());
        let protocol = self.protocol.filter(|_| !matrix.protocol.is_empty());
        let nemesis = self.nemesis.clone().filter(|_| !matrix.nemesis.is_empty());
        let nodes = self.nodes.filter(|_| !matrix.nodes.is_empty());
        let all = [
            ("--system", system),
            ("--protocol", protocol.map(|protocol| protocol.to_string())),
            ("--nemesis", nemesis),
            ("--nodes", nodes.map(|nodes| nodes.to_string())),
        ];
        all.into_iter().filter_map(|(flag, value)| Some((flag, value?))).collect()
    }

    /// The test of a seed in this cell, under the cell's name.
    fn test(&self, suffix: &str, seed: u64) -> Result<Test, Diagnostic> {
        let mut test = resolve(self, seed)?;
        test.name += suffix;
        test.matrix = MatrixSection::default();
        test.seed = Some(seed);
        Ok(test)
    }
}

/// A cell of the matrix.
struct Cell {
    args: Args,
    /// What the test's name ends in here.
    suffix: String,
    /// What makes this cell, as flags.
    flags: Vec<(&'static str, String)>,
}

impl Cell {
    fn all(args: &Args, matrix: &MatrixSection) -> Result<Vec<Cell>, Diagnostic> {
        let MatrixSection { system, protocol, nemesis, nodes } = matrix;
        if !protocol.is_empty() && !system.is_empty() && !system.iter().any(|name| name == BUNDLED) {
            return Err(Diagnostic::plain(format!(
                "`matrix.protocol` is for {BUNDLED}, which is not in `matrix.system`"
            )));
        }
        let sizes = [system.len(), protocol.len(), nemesis.len(), nodes.len()];
        if sizes.into_iter().fold(1, |cells: usize, n| cells.saturating_mul(n.max(1))) > limits::CELLS {
            return Err(Diagnostic::plain(format!(
                "`matrix` has more than the limit of {} cells",
                limits::CELLS
            )));
        }
        let mut cells: Vec<Cell> = Vec::new();
        for cell in args.cells(matrix) {
            let flags = cell.of_cell(matrix);
            let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' };
            let stem = |value: &String| {
                Path::new(value).file_stem().unwrap_or_default().to_string_lossy().into_owned()
            };
            let part = |(flag, value): &(&str, String)| match *flag {
                "--nodes" => format!("-{value}-nodes"),
                _ => format!("-{}", stem(value).chars().map(plain).collect::<String>()),
            };
            let mut suffix: String = flags.iter().map(part).collect();
            // Two files in different folders may have the same name.
            if cells.iter().any(|other| other.suffix == suffix) {
                suffix += &format!("-{}", cells.len() + 1);
            }
            cells.push(Cell { args: cell, suffix, flags });
        }
        Ok(cells)
    }
}

/// All runs that are asked for: each cell of the matrix with each seed.
struct Runs {
    cells: Vec<Cell>,
    seeds: RangeInclusive<u64>,
    shard: Shard,
}

impl Runs {
    fn new(args: &Args) -> Result<Runs, Diagnostic> {
        let drawn = args.seed.unwrap_or_else(fresh_seed);
        // Without flags: they may be meant for the systems of the matrix.
        let test = resolve::load(args, installed::default_test)?.scenario;
        let first = args.seed.or(test.seed).unwrap_or(drawn);
        let seeds = match (&args.seeds, args.repeat) {
            (Some(Seeds(seeds)), _) => seeds.clone(),
            (None, 0) => return Err(Diagnostic::plain("`--repeat 0` would check nothing")),
            (None, more) => {
                let last = first.checked_add(u64::from(more) - 1);
                first..=last.ok_or_else(|| Diagnostic::plain("`--repeat` runs past the largest seed"))?
            }
        };
        let cells = Cell::all(args, &test.matrix)?;
        // What is wrong with a cell is told before anything starts.
        cells.iter().try_for_each(|cell| cell.args.test(&cell.suffix, *seeds.start()).map(drop))?;
        let runs = Runs { cells, seeds, shard: args.shard.unwrap_or(Shard { number: 1, of: 1 }) };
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
        args.test(suffix, seed)
    }

    /// The command that makes a run again whose folder is unknown.
    fn again(&self, (cell, seed): (usize, u64)) -> String {
        let words = std::env::args().skip(1).map(super::settings::redacted).collect();
        let mut words =
            without(words, &["--seeds", "--seed", "--repeat", "--test-count", "--shard", "--jobs"], &[]);
        let node_args = words.split_off(words.iter().position(|word| word == "--").unwrap_or(words.len()));
        let args = &self.cells[cell].args;
        if args.test.is_none() && args.bug.is_none() && default(args) == ANY {
            // Which test is the default depends on how many runs there are.
            words.insert(words.len().min(1), default(args).to_owned());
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
    let pods = args.pods.take(&mut args.kubernetes).or_arguments()?;
    if pods.is_some() {
        let test = resolve::load(&args, installed::default_test).or_arguments()?.scenario;
        Pods::admit(args.on.unwrap_or(test.cluster.on)).or_arguments()?;
    }
    let runs = Runs::new(&args).or_arguments()?;
    let tests = runs.first_tests().or_arguments()?;
    let pods = pods.map(|pods| runs.for_pods(pods, &args, &tests)).transpose().or_arguments()?;
    if args.dry_run {
        match &pods {
            Some(pods) if args.json => errln!("{}", pods.describe()),
            Some(pods) => outln!("{}", pods.describe()),
            None => {}
        }
        let runtime = runtime()?;
        for run in runs.all() {
            let test = runs.test(run).or_arguments()?;
            let plan = RunPlan::new(&test, run.1).or_arguments()?;
            refuse_anywhere(&plan)?;
            let pods = runtime.block_on(crate::trial::kubernetes::check(&plan))?;
            if args.json {
                let mut json = serde_json::json!({"test": plan.scenario, "schedule": plan.schedule, "warnings": plan.warnings()});
                if !pods.is_empty() {
                    json["pods"] = pods.into();
                }
                outln!("{json}");
            } else {
                out!("{}", plan.describe());
                pods.iter().for_each(|pod| outln!("pod       {pod}"));
            }
        }
        return Ok(exit::VALID);
    }
    if let Some(pods) = pods {
        return pods.run();
    }
    if tests.iter().any(|test| test.cluster.on == Environment::Netns) {
        hosts::machine::become_root()
            .map_err(|why| Diagnostic::plain(format!("`--on netns`: {why}")))
            .or_arguments()?;
    }
    let several = runs.count() > 1;
    let recorder = runs.recorder(&args, &tests)?.map(Arc::new);
    if several && args.jobs.get() > 1 && tests[0].is_attached() {
        return Err(
            Refused("`--jobs` cannot be used with `attach`: all runs use the same pods".to_owned()).into()
        );
    }
    runtime()?.block_on(async {
        let options = Options {
            quiet: args.json || args.jobs.get() > 1,
            fail_fast: args.fail_fast,
            online: args.online,
            interrupt: interrupts(),
            ..Options::new(&args.store)?
        };
        let work = |run: (usize, u64)| {
            let (options, test, again) = (options.clone(), runs.test(run), runs.again(run));
            let ended = async move {
                let test = match test {
                    Ok(test) => test,
                    Err(why) => {
                        return Ended::without_results(
                            String::new(),
                            run.1,
                            Refused(why.to_string()).into(),
                            again,
                        );
                    }
                };
                if !options.quiet {
                    errln!("test {} with seed {}", test.name, run.1);
                }
                let name = test.name.clone();
                // A panic is the end of one run, not of all.
                let results = tokio::spawn(async move { execute(&test, &options).await }).await;
                match results.map_err(anyhow::Error::from).flatten() {
                    Ok(results) => Ended::judged(results),
                    Err(error) => Ended::without_results(name, run.1, error, again),
                }
            };
            let recorder = recorder.clone();
            async move {
                let ended = ended.await;
                recorder.inspect(|recorder| recorder.add(sharding::entry(run.0, &ended)));
                ended
            }
        };
        let go_on = |ended: &Ended| {
            match &ended.outcome {
                Ok(results) => tell(results, several, args.json),
                Err(failed) => errln!("error: {}", failed.why),
            }
            !args.fail_fast || ended.code() == exit::VALID
        };
        let all = batch::each(runs.all(), args.jobs.get(), &options.interrupt, work, go_on).await?;
        let rows: Vec<_> = all.iter().map(Ended::row).collect();
        if several && !args.json {
            outln!("\n{}", batch::summarise(&rows, "runs"));
        }
        // The verdict stands, whatever becomes of these.
        let told = batch::write_junit(&all, &args.store).and_then(|()| batch::tell_github(&rows));
        if let Err(error) = told {
            errln!("warning: {error:#}");
        }
        let mut codes: Vec<u8> = all.iter().map(Ended::code).collect();
        let left = runs.count() - all.len() as u64;
        if *options.interrupt.borrow() && left > 0 {
            errln!("interrupted: {left} runs were not made");
            codes.push(exit::UNKNOWN);
        }
        Ok(exit::worst(codes))
    })
}

/// Prints what came of a run. Among several, a run that is valid has a line.
fn tell(results: &Results, several: bool, json: bool) {
    if json {
        match serde_json::to_string(results) {
            Ok(json) => outln!("{json}"),
            Err(error) => errln!("error: {error}"),
        }
    } else if several && results.exit_code() == exit::VALID {
        outln!("{} {} (seed {}): {}", results.word(), results.test, results.seed, results.folder);
        results.record.warnings.iter().for_each(|warning| outln!("  warning: {warning}"));
    } else {
        hosts::console::painted(&report::text::render(results), report::text::style);
    }
}
