//! The command line: one file a command.
//!
//! Data goes to stdout, progress and errors to stderr; exit codes are those of [`exit`].

mod batch;
pub(crate) mod check;
mod clean;
mod compare;
mod convert;
mod copies;
mod demo;
mod doctor;
mod image;
mod list;
mod maelstrom;
mod run;
mod serve;
mod settings;
mod sim;
mod try_system;

use crate::{
    adapter::guarded::said,
    exit::{self, Refused},
    scenario::limits,
    trial::helper::Helper,
};
use clap::{Parser, Subcommand, error::ErrorKind};
pub use demo::bugs;
use demo::{lies, paths, repairs, transactions, zoo};
use std::{
    num::NonZeroUsize,
    panic::{AssertUnwindSafe, catch_unwind},
    process::ExitCode,
    time::Duration,
};
use tokio::sync::watch;

/// Puts replicated systems on trial: concurrent clients, faults, a recorded history, a verdict.
#[derive(Debug, Parser)]
#[command(version, after_help = EXIT_CODES, max_term_width = 120)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

const EXIT_CODES: &str = "Exit codes: 0 valid, 1 invalid, 2 unknown (or a pass that would mean nothing), \
3 an objective was missed, 254 bad arguments or test file, 255 the tester itself failed.";

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs a test and judges it. Without arguments: five nodes, ten clients, thirty seconds of
    /// faults
    #[command(visible_alias = "test")]
    Run(Box<run::Args>),
    /// Starts a node of a system of your own, asks each operation once, and shows how the answers
    /// are understood
    Try(try_system::Args),
    /// Runs a test against the simulated cluster, in virtual time, over many seeds; shrinks what
    /// fails
    Sim(sim::Args),
    /// Judges a stored history
    Check(check::Args),
    /// Compares two runs, or two folders of runs: faster, slower, or cannot tell
    Compare(compare::Args),
    /// Shows the store in a browser, on this machine only
    Serve(serve::Args),
    /// Writes a stored history in another format: jsonl, edn (Jepsen's) or json
    Convert(convert::Args),
    /// Compares commits in one round trip (Multi-Paxos) with commits in two (Basic Paxos)
    Paths(paths::Args),
    /// Shows what it costs that copies agree later, and what clients give up for it, in virtual
    /// time
    Repairs(repairs::Args),
    /// Compares three styles of transactions over several groups, in virtual time
    Transactions(transactions::Args),
    /// Shows what one node that lies does to each protocol, in virtual time
    Lies(lies::Args),
    /// Tries the tester on every planted bug, over many seeds
    Bugs(bugs::Args),
    /// Runs known violations of etcd, Redis, PostgreSQL, NATS and ZooKeeper, each with its control
    Zoo(zoo::Args),
    /// Lists tests, workloads, systems, faults, plans, checkers and models; `list bugs`: planted
    /// bugs
    List(list::Args),
    /// Says what this machine can do for each kind of cluster, and how to get the rest
    Doctor,
    /// Removes what dead runs have left: containers, networks, namespaces, mounts, processes
    Clean(clean::Args),
    /// Builds the image in which the bundled cluster's nodes run, from this program and without a
    /// registry
    Image(image::Args),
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

fn run_command() -> u8 {
    let cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(e) => {
            let _ = e.print();
            return match e.kind() {
                ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => exit::VALID,
                _ => exit::BAD_ARGUMENTS,
            };
        }
    };
    // A panic's own exit code, 101, is not documented.
    let result = catch_unwind(AssertUnwindSafe(|| carry_out(cli.command)));
    let result = result.unwrap_or_else(|panic| {
        Err(Failure::Tester(anyhow::anyhow!("the tester panicked: {}", said(&*panic))))
    });
    match result {
        Ok(code) => code,
        Err(Failure::Arguments(e)) => {
            errln!("error: {e:#}");
            exit::BAD_ARGUMENTS
        }
        Err(Failure::Tester(e)) => {
            errln!("error: {e:#}");
            exit::FAILED
        }
    }
}

fn carry_out(command: Command) -> Result<u8, Failure> {
    match command {
        Command::Run(args) => run::main(*args),
        Command::Try(args) => try_system::main(args),
        Command::Sim(args) => sim::main(args),
        Command::Check(args) => check::main(args),
        Command::Compare(args) => compare::main(args),
        Command::Serve(args) => serve::main(args),
        Command::Convert(args) => convert::main(args),
        Command::Paths(args) => paths::main(args),
        Command::Repairs(args) => repairs::main(args),
        Command::Transactions(args) => transactions::main(args),
        Command::Lies(args) => lies::main(args),
        Command::Bugs(args) => bugs::main(args),
        Command::Zoo(args) => zoo::main(args),
        Command::List(args) => list::main(args),
        Command::Clean(args) => clean::main(args),
        Command::Doctor => doctor::main(),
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

/// A runtime for commands that run tests.
fn runtime() -> Result<tokio::runtime::Runtime, Failure> {
    Ok(tokio::runtime::Builder::new_multi_thread().enable_all().build()?)
}

/// Signals within this time are one wish to end: `timeout` and a closed terminal send two.
const ONE_WISH: Duration = Duration::from_secs(1);

/// Becomes true at the first Ctrl-C, SIGTERM or SIGHUP. A Ctrl-C or SIGTERM that comes later than
/// [`ONE_WISH`] after it ends the process at once. A process that was started to ignore SIGHUP, as
/// by `nohup`, goes on ignoring it.
fn interrupts() -> watch::Receiver<bool> {
    let (pressed, interrupt) = watch::channel(false);
    tokio::spawn(async move {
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
        errln!("\ninterrupted: healing, tearing down and judging what there is (again to quit at once)");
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
