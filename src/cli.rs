//! The command line: one file a command.
//!
//! Data goes to stdout, progress and errors to stderr; exit codes are those of [`exit`].

mod arguments;
mod batch;
mod bench;
pub(crate) mod check;
mod clean;
mod compare;
mod completions;
mod convert;
mod copies;
mod demo;
mod doctor;
mod dry_run;
mod explore;
mod flags;
mod heading;
mod image;
mod init;
mod isolation;
mod kubernetes;
mod list;
mod logging;
mod maelstrom;
mod merge;
mod pods;
mod run;
mod schema;
mod serve;
mod settings;
mod shrink;
mod sim;
mod spellings;
mod store;
mod try_system;
mod words;

use crate::{
    adapter::guarded::said,
    campaign::Runner,
    exit::{self, Refused},
    scenario::{Environment, limits},
    task,
    trial::{Options, helper::Helper},
};
use clap::{Parser, Subcommand, error::ErrorKind};
use demo::Demo;
pub use demo::bugs;
use std::{
    num::NonZeroUsize,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    process::ExitCode,
    sync::OnceLock,
    time::Duration,
};
use tokio::sync::watch;

/// A Jepsen-style tester for distributed systems: runs concurrent clients under faults, and checks
/// the recorded history for consistency violations
#[derive(Debug, Parser)]
#[command(version = crate::version::VERSION)]
#[command(after_help = EXIT_CODES, max_term_width = 100, mut_subcommands = arrange)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

/// Arranges the help, and hides the helper processes and the demonstrations outside `demo`.
fn arrange(command: clap::Command) -> clap::Command {
    let hidden = Demo::has_subcommand(command.get_name()) || Helper::has_subcommand(command.get_name());
    let hidden = hidden || command.get_name() == "shard";
    heading::arrange(if hidden { command } else { spellings::add(command) }).hide(hidden)
}

const EXIT_CODES: &str = "Exit codes: 0 valid, 1 invalid, 2 unknown (inconclusive), \
3 an objective was missed, 254 bad arguments or test file, 255 the tester itself failed.\n\n\
Set RUST_LOG, for example to tribunal=debug, for a diagnostic log on stderr.";

#[derive(Debug, Subcommand)]
enum Command {
    // Write and run tests.
    /// Write a commented test file to start from, for HTTP, gRPC, a client program, a Compose file, an embedded engine or an application
    Init(init::Args),
    /// Invoke each operation and declared fault of a system once, and show how the responses are
    /// interpreted
    Try(Box<try_system::Args>),
    /// Run a test and check its history. By default: the bundled cluster, five nodes, ten clients, thirty
    /// seconds of faults
    #[command(visible_alias = "test")]
    Run(Box<run::Args>),
    /// Run a test in deterministic simulation over many seeds, and shrink failures
    Sim(Box<sim::Args>),
    // Search and measure.
    /// Search for violations without a hand-written plan, and shrink each to a small test file
    Explore(Box<explore::Args>),
    /// Reduce a failed run to the fewest faults and nodes that show the same anomaly
    Shrink(shrink::Args),
    /// Measure latency against throughput at rising rates, up to saturation
    Bench(Box<bench::Args>),
    /// Find the anomalies at each isolation level of a running SQL database, given its URL
    Isolation(Box<isolation::Args>),
    // Work with results.
    /// Check a stored history
    Check(check::Args),
    /// Compare the performance of two builds by running them alternately, or that of stored runs or benchmarks
    Compare(Box<compare::Args>),
    /// Combine the stores of shards into one store, one summary and one exit code
    Merge(merge::Args),
    /// Browse stored runs through a local web server
    Serve(serve::Args),
    /// Convert a history to jsonl, edn (Jepsen's format) or json
    Convert(convert::Args),
    // Look things up, and maintain this machine.
    /// List tests, workloads, systems, faults, plans, checkers and models, or injected bugs
    List(list::Args),
    /// Show which environments and faults this machine or a Kubernetes namespace supports, and what is missing
    Doctor(doctor::Args),
    /// Remove the leftovers of aborted runs: containers, networks, namespaces, mounts, processes, Jobs
    Clean(clean::Args),
    /// Build the Docker image of the bundled cluster from this program, without a registry
    Image(image::Args),
    /// Run a demonstration: protocol comparisons, injected bugs, known violations
    #[command(subcommand)]
    Demo(Demo),
    /// Print the JSON Schema of test files, for completion and validation in editors
    Schema,
    /// Print a shell completion script
    Completions(completions::Args),
    /// Runs a shard of `--pods` in its pod
    Shard(pods::WorkerArgs),
    // The demonstrations under their earlier names.
    #[command(flatten)]
    TopLevelDemo(Demo),
    #[command(flatten)]
    Helper(Helper),
}

/// How a command failed.
enum Failure {
    /// The arguments or a test file are wrong, or ask for what cannot be done here; nothing was
    /// started.
    Arguments(anyhow::Error),
    /// The tester could not do its work.
    Tester(anyhow::Error),
}

impl<E: Into<anyhow::Error>> From<E> for Failure {
    fn from(error: E) -> Self {
        let error = error.into();
        if error.is::<Refused>() { Failure::Arguments(error) } else { Failure::Tester(error) }
    }
}

/// Marks errors as mistakes in the arguments.
trait OrArguments<T> {
    fn or_arguments(self) -> Result<T, Failure>;
}

impl<T, E: Into<anyhow::Error>> OrArguments<T> for Result<T, E> {
    fn or_arguments(self) -> Result<T, Failure> {
        self.map_err(|e| Failure::Arguments(e.into()))
    }
}

/// Carries out the command line.
pub fn main() -> ExitCode {
    ExitCode::from(run_command())
}

/// How a program that embeds the tester was invoked, quoted for a shell.
static PROGRAM: OnceLock<String> = OnceLock::new();

/// The first word of the commands that are printed for the user to run.
fn program() -> &'static str {
    PROGRAM.get().map_or("tribunal", String::as_str)
}

fn run_command() -> u8 {
    if let Some(path) = std::env::args_os().next().filter(|path| !Path::new(path).ends_with("tribunal")) {
        PROGRAM.get_or_init(|| batch::quoted(&path.to_string_lossy()));
    }
    let words = Vec::from_iter(std::env::args_os());
    let cli = match arguments::parse(&words) {
        Ok(cli) => cli,
        Err(e) => {
            let _ = e.print();
            return match e.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => exit::VALID,
                _ => exit::BAD_ARGUMENTS,
            };
        }
    };
    if !matches!(cli.command, Command::Helper(_)) {
        logging::init();
    }
    // A panic's own exit code, 101, is not documented.
    let result = catch_unwind(AssertUnwindSafe(|| carry_out(cli.command)));
    let result = result.unwrap_or_else(|panic| {
        Err(Failure::Tester(anyhow::anyhow!("the tester panicked: {}", said(&*panic))))
    });
    let (error, code) = match result {
        Ok(code) => return code,
        Err(Failure::Arguments(error)) => (error, exit::BAD_ARGUMENTS),
        Err(Failure::Tester(error)) => (error, exit::FAILED),
    };
    errln!("error: {}", arguments::unquoted(format!("{error:#}"), &words));
    code
}

fn carry_out(command: Command) -> Result<u8, Failure> {
    match command {
        Command::Run(args) => run::main(*args),
        Command::Explore(args) => explore::main(*args),
        Command::Merge(args) => merge::main(args),
        Command::Shard(args) => pods::work(args),
        Command::Shrink(args) => shrink::main(args),
        Command::Bench(args) => bench::main(*args),
        Command::Isolation(args) => isolation::main(*args),
        Command::Init(args) => init::main(args),
        Command::Try(args) => try_system::main(*args),
        Command::Sim(args) => sim::main(*args),
        Command::Check(args) => check::main(args),
        Command::Compare(args) => compare::main(*args),
        Command::Serve(args) => serve::main(args),
        Command::Convert(args) => convert::main(args),
        Command::Demo(demo) | Command::TopLevelDemo(demo) => demo::main(demo),
        Command::Completions(args) => completions::main(args),
        Command::List(args) => list::main(args),
        Command::Clean(args) => clean::main(args),
        Command::Schema => schema::main(),
        Command::Doctor(args) => doctor::main(args),
        Command::Image(args) => image::main(args),
        Command::Helper(helper) => {
            helper.serve()?;
            Ok(exit::VALID)
        }
    }
}

/// Parses `--jobs`.
fn jobs(text: &str) -> Result<NonZeroUsize, String> {
    let jobs = text.parse().ok().filter(|jobs: &NonZeroUsize| jobs.get() <= limits::JOBS);
    jobs.ok_or_else(|| format!("it must be 1 to {}", limits::JOBS))
}

/// Parses `--budget`.
fn budget(text: &str) -> Result<nemesis::Span, String> {
    let budget: nemesis::Span = text.parse()?;
    if budget.is_zero() { Err("nothing can be run in no time".to_owned()) } else { Ok(budget) }
}

/// A runtime for commands that run tests.
fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    Ok(tokio::runtime::Builder::new_multi_thread().enable_all().build()?)
}

/// Runs tests on `runtime` until the first Ctrl-C.
fn runner(runtime: &tokio::runtime::Runtime, options: Options) -> Runner {
    let _entered = runtime.enter();
    Runner { runtime: runtime.handle().clone(), options: Options { interrupt: interrupts(), ..options } }
}

/// Gains the privileges that an environment needs. Call it before any thread is started.
fn gain_privileges(on: Environment) -> Result<(), Failure> {
    let gained = if on == Environment::Netns { hosts::machine::become_root() } else { Ok(()) };
    gained.map_err(|why| anyhow::anyhow!("`--on netns`: {why}")).or_arguments()
}

/// Signals within this time are one wish to end: `timeout` and a closed terminal send two.
const ONE_WISH: Duration = Duration::from_secs(1);

/// Becomes true at the first Ctrl-C, SIGTERM or SIGHUP. A Ctrl-C or SIGTERM that comes later than
/// [`ONE_WISH`] after it ends the process at once. A process that was started to ignore SIGHUP, as
/// by `nohup`, goes on ignoring it.
fn interrupts() -> watch::Receiver<bool> {
    let (pressed, interrupt) = watch::channel(false);
    if std::env::var_os(crate::pods::worker::SUPERVISED).is_some() {
        let pressed = pressed.clone();
        std::thread::spawn(move || {
            let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
            pressed.send(true)
        });
    }
    task::spawn(async move {
        use tokio::signal::unix::{SignalKind, signal};
        let hup_heeded = !ignores(SignalKind::hangup());
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        let [Ok(mut int), Ok(mut term), Ok(mut hup)] = kinds.map(signal) else { return };
        // SIGXFSZ: a file that may not grow any more is an error, not the end of the process.
        let _too_large = signal(SignalKind::from_raw(25));
        let mut next = async |with_hup: bool| {
            tokio::select! {
                _ = int.recv() => {}
                _ = term.recv() => {}
                _ = hup.recv(), if with_hup && hup_heeded => {}
            }
        };
        next(true).await;
        errln!(
            "\ninterrupted: healing, tearing down and checking the history so far (again to quit at once)"
        );
        let _ = pressed.send(true);
        let same_wish = async {
            loop {
                next(true).await;
            }
        };
        let _ = tokio::time::timeout(ONE_WISH, same_wish).await;
        next(false).await;
        errln!("quitting; `tribunal clean` removes what is left");
        std::process::exit(i32::from(exit::FAILED));
    });
    interrupt
}

/// Whether this process was started to ignore a signal; not where the system does not tell.
fn ignores(signal: tokio::signal::unix::SignalKind) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    mask >> (signal.as_raw_value() - 1) & 1 == 1
}

#[cfg(test)]
mod docs;
