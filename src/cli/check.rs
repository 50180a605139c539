//! `tribunal check FILE…`: judges stored histories.

mod encoding;
pub(crate) mod input;
mod jepsen;
mod offline;
mod online;
mod select;
mod stored;

use self::{input::Input, select::Request};
use super::{Failure, OrArguments, heading};
use crate::{analysis::program::NAME as CHECK, exit, report, sort::CompactSort};
use anyhow::{Context, Result, anyhow};
use checkers::{Validity, Verdict};
use nemesis::Span;
use serde::Serialize;
use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
};

/// Stored histories and how to judge them.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Histories (jsonl, edn, json, Jepsen's history.txt or log, call/return records; also gzipped),
    /// run directories of Tribunal, Jepsen or Maelstrom, or `-` for standard input
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten, next_help_heading = heading::CHECKING)]
    checker: select::Flags,
    /// Whether the values of an edn or json history are key-value pairs [default: detected]
    #[arg(long, help_heading = "Input")]
    keyed: Option<bool>,
    /// How long a checker may search
    #[arg(long, default_value = "2m", help_heading = heading::CHECKING)]
    time_limit: Span,
    /// How much memory a checker's search may take, in mebibytes
    #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u64).range(..=u64::MAX >> 20), help_heading = heading::CHECKING)]
    memory: u64,
    /// Print the verdict as JSON, one line for each history
    #[arg(long, help_heading = heading::OUTPUT)]
    json: bool,
    /// Also print the statistics of each checker
    #[arg(short, long, help_heading = heading::OUTPUT)]
    verbose: bool,
    /// Write the verdict and its counterexample to this HTML file
    #[arg(long, value_name = "FILE", help_heading = heading::OUTPUT)]
    html: Option<PathBuf>,
    /// For linearizable: check event by event in bounded memory, without a minimal counterexample
    #[arg(long, help_heading = heading::CHECKING)]
    online: bool,
    /// Run the program that a stored run names in `workload.check`. Use it only on runs that you trust
    #[arg(long, help_heading = heading::CHECKING)]
    run_programs: bool,
}

/// What `--json` prints for one history.
#[derive(Serialize)]
struct Output<'a> {
    #[serde(flatten)]
    worst: &'a Verdict,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    other_verdicts: &'a [Verdict],
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let request = args.checker.parse().or_arguments()?;
    if args.online && args.run_programs {
        return Err(Failure::Arguments(anyhow!("--online cannot be combined with --run-programs")));
    }
    if args.files.len() > 1 && args.html.is_some() {
        return Err(Failure::Arguments(anyhow!("--html takes one history at a time")));
    }
    if args.files.iter().filter(|file| input::is_stdin(file)).count() > 1 {
        return Err(Failure::Arguments(anyhow!("standard input can be read only once")));
    }
    // A file that is missing or broken is a wrong argument, and does not stop the others.
    let codes = args.files.iter().map(|file| {
        check(&args, &request, file).unwrap_or_else(|error| {
            let name = if args.files.len() > 1 { format!("{}: ", file.display()) } else { String::new() };
            errln!("error: {name}{error:#}");
            exit::BAD_ARGUMENTS
        })
    });
    Ok(exit::worst(codes))
}

/// Checks one history, prints the verdicts and returns their exit code.
fn check(args: &Args, request: &Request, path: &Path) -> Result<u8> {
    let input = Input::locate(path)?;
    let (mut verdicts, run) = match args.online {
        true => online::check(args, request, &input).map(|(verdict, run)| (vec![verdict], run))?,
        false => offline::check(args, request, &input)?,
    };
    if args.run_programs && run.as_ref().is_none_or(|run| run.plan.scenario.check_command().is_none()) {
        errln!("note: --run-programs: {input} belongs to no run with `workload.check`");
    }
    run.iter().for_each(|run| run.withdraw_expired(&mut verdicts));
    let mut objections: Vec<Verdict> = run.iter().flat_map(stored::StoredRun::objections).collect();
    if let Some(command) = run.as_ref().and_then(|run| run.plan.scenario.check_command()) {
        let why = format!(
            "the run's `{}` was not run again; pass --run-programs if you trust it",
            command.join(" ").escape_debug()
        );
        // A violation that the program found then still stands.
        objections.retain(|stored| {
            stored.checker != CHECK || !args.run_programs && stored.validity == Validity::Invalid
        });
        let stands = input.whole_run && objections.iter().any(|stored| stored.checker == CHECK);
        match (args.run_programs, stands || request.entry.is_some()) {
            (true, _) => {}
            (false, true) => errln!("note: {why}"),
            (false, false) => verdicts.push(Verdict::unknown(CHECK, why)),
        }
    }
    for mut stored in objections {
        let reason = stored.reason.take().unwrap_or_default();
        if input.whole_run && request.entry.is_none() {
            verdicts
                .push(Verdict { reason: Some(format!("{reason} (from the run's results.json)")), ..stored });
        } else {
            errln!("note: the run itself did not pass: {}: {}: {reason}", stored.checker, stored.validity);
        }
    }
    verdicts.compact_sort_by_key(|verdict| Reverse(verdict.validity));
    let (worst, other_verdicts) = verdicts.split_first().context("no checker applies")?;
    if let Some(page) = &args.html {
        std::fs::write(page, report::html::check(worst, &input.to_string()))
            .with_context(|| format!("cannot write {}", page.display()))?;
    }
    let file = (args.files.len() > 1).then(|| path.display().to_string());
    if args.json {
        outln!("{}", serde_json::to_string(&Output { worst, other_verdicts, file })?);
    } else {
        let more = match args.online {
            true => "check without --online for a counterexample",
            false => "--html FILE draws them, --json has them all",
        };
        if let Some(file) = file {
            outln!("==> {file} <==");
        }
        for verdict in &verdicts {
            out!("{}", report::text::verdict(verdict, more));
            if args.verbose {
                out!("{}", report::text::statistics(verdict));
            }
        }
    }
    Ok(exit::of(worst.validity))
}
