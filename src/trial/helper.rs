//! The processes that a trial starts from its own program: agents, and nodes of the bundled
//! cluster.

use crate::{
    exit,
    systems::{
        declared::embedded::relay::{self, RelayArgs},
        maelstrom::line::{self, LineArgs},
    },
};
use anyhow::Result;
use clap::{Parser, Subcommand};
use hosts::{agent, owner};
use std::path::{Path, PathBuf};
use tokio::signal::unix::{SignalKind, signal};

/// What such a process does.
#[derive(Debug, Subcommand)]
pub(crate) enum Helper {
    /// Runs one node of the bundled cluster
    Node(Box<paxos_kv::node::NodeArgs>),
    /// Executes the controller's requests, read from standard input, on a node's host
    #[command(hide = true)]
    Agent(AgentArgs),
    /// Relays the messages of a Maelstrom node
    #[command(hide = true)]
    Line(LineArgs),
    /// Runs an embedded program, and relays the requests of its clients
    #[command(hide = true)]
    Embedded(RelayArgs),
}

/// Given by the controller.
#[derive(Debug, clap::Args)]
pub(crate) struct AgentArgs {
    /// The run that this agent belongs to
    #[arg(long)]
    run: String,
    /// Remove this directory at the end
    #[arg(long)]
    folder: Option<PathBuf>,
    /// Only keep the container, and so its network, alive
    #[arg(long)]
    hold: bool,
    /// Undo everything and end when the controller falls silent
    #[arg(long)]
    lease: bool,
    /// Only copy this program and its libraries to this directory
    #[arg(long, value_name = "DIR")]
    install: Option<PathBuf>,
    /// Only relay the clients' connections
    #[arg(long)]
    relay: bool,
    /// Only proxy the connections from other services
    #[arg(long)]
    intercept: bool,
    /// Only copy the bind mounts of a Compose project
    #[arg(long)]
    copy: bool,
}

#[derive(Debug, Parser)]
struct CommandLine {
    #[command(subcommand)]
    helper: Helper,
}

impl Helper {
    /// Works until the trial is over.
    ///
    /// # Errors
    /// If the node cannot run, or the agent cannot be asked.
    pub(crate) fn serve(self) -> Result<()> {
        match self {
            Helper::Line(args) => line::carry(&args)?,
            Helper::Embedded(args) => relay::serve(&args)?,
            Helper::Node(args) => paxos_kv::node::run(*args)?,
            Helper::Agent(args) if args.hold => agent::hold(),
            Helper::Agent(AgentArgs { install: Some(directory), .. }) => agent::install(&directory)?,
            Helper::Agent(args) if args.relay => hosts::kubernetes::relay::serve()?,
            Helper::Agent(args) if args.intercept => agent::intercept()?,
            Helper::Agent(args) if args.copy => agent::copy()?,
            Helper::Agent(args) if args.lease => agent::serve_with_lease(&args.run, args.folder.as_deref())?,
            Helper::Agent(args) => agent::serve(&args.run, args.folder.as_deref())?,
        }
        Ok(())
    }
}

/// Serves as an agent or as a node of the bundled cluster if a trial has started this process to be
/// one, and then ends the process; returns otherwise.
///
/// A trial starts the program that it is part of again: for faults that need an agent, and for the
/// nodes of the bundled cluster. A program that puts its own service on trial should therefore call
/// this first: then nothing else of it runs twice.
pub fn serve_if_asked() {
    if is_asked() {
        // The caller may be within a runtime already, and a node makes its own.
        let code = std::thread::spawn(serve).join().unwrap_or(exit::FAILED);
        std::process::exit(i32::from(code));
    }
}

fn is_asked() -> bool {
    let arguments: Vec<String> =
        std::env::args_os().skip(1).map(|argument| argument.to_string_lossy().into_owned()).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["agent", "--run", run, ..] => owner::is_run(run),
        ["node" | "line", ..] | ["embedded", "--listen", ..] => std::env::var_os("TRIBUNAL_RUN").is_some(),
        _ => false,
    }
}

// The `main` of a test binary is the test harness, which would take a helper's arguments for its own.
ctor::declarative::ctor! {
    #[ctor(unsafe)]
    fn serve_from_a_test_binary() {
        hosts::secrets::watchdog::serve_if_asked();
        if is_asked() && std::env::current_exe().is_ok_and(|program| is_test_binary(&program)) {
            // Rust ignores SIGPIPE only from `main` on. This handler stays installed.
            let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
            drop(runtime.and_then(|runtime| runtime.block_on(async { signal(SignalKind::pipe()) })));
            serve_if_asked();
        }
    }
}

/// Cargo appends a hash to the name of a test binary.
pub(crate) fn is_test_binary(program: &Path) -> bool {
    let suffix = program.to_str().and_then(|path| path.rsplit_once('-'));
    suffix.is_some_and(|(_, hash)| hash.len() == 16 && hash.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Does what the command line says, and returns the exit code.
fn serve() -> u8 {
    match CommandLine::try_parse() {
        Ok(asked) => match asked.helper.serve() {
            Ok(()) => exit::VALID,
            Err(error) => {
                errln!("error: {error:#}");
                exit::FAILED
            }
        },
        Err(error) => {
            let _ = error.print();
            exit::BAD_ARGUMENTS
        }
    }
}
