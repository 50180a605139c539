//! `tribunal demo zoo`: how often each known violation of a real system is found, and its control passes.

use crate::{
    analysis::judge::Results,
    campaign::{Runner, run_jobs},
    cli::{Failure, OrArguments, batch, run, runner, runtime},
    diagnostic::Diagnostic,
    exit,
    scenario::zoo::{Exhibit, ZOO},
    trial::Options,
};
use anyhow::Result;
use checkers::Validity;
use clap::Parser;
use std::{num::NonZeroUsize, path::PathBuf};

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// Only these entries (see `tribunal list`) [default: all]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Number of runs of each entry and of its control, with seeds from 1
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    repeat: u32,
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = crate::cli::jobs)]
    jobs: NonZeroUsize,
    /// The directory of the servers' programs, as for `run`
    #[arg(long, value_name = "DIR", requires = "names")]
    bin: Option<String>,
    /// Fail also if a violation is not found because the installed release has fixed it
    #[arg(long)]
    require_affected: bool,
    /// The directory in which runs are stored
    #[arg(long, default_value = "store", value_name = "DIR")]
    store: PathBuf,
}

/// A violation is known if this share of the runs finds it.
const RELIABLE: f64 = 0.8;

pub(in crate::cli) fn main(args: Args) -> Result<u8, Failure> {
    let find = |name: &String| {
        let full = format!("zoo/{}", name.trim_start_matches("zoo/"));
        Exhibit::find(&full).ok_or_else(|| Diagnostic::plain(format!("there is no test `{full}`")))
    };
    let chosen: Vec<&Exhibit> = match args.names.is_empty() {
        true => ZOO.iter().collect(),
        false => args.names.iter().map(find).collect::<Result<_, _>>().or_arguments()?,
    };
    let runtime = runtime()?;
    let runner = runner(&runtime, Options { quiet: true, ..Options::new(&args.store)? });
    let mut as_known = true;
    outln!("| `tribunal run` | found | with | valid |\n|---|---|---|---|");
    for exhibit in chosen {
        let runs = verdicts(exhibit, &[], &args, &runner)?;
        let controls = verdicts(exhibit, exhibit.control, &args, &runner)?;
        if runner.is_interrupted() {
            return Ok(exit::UNKNOWN);
        }
        let (row, as_expected) = row(exhibit, &runs, &controls, args.require_affected);
        outln!("{row}");
        as_known &= as_expected;
    }
    Ok(if as_known { exit::VALID } else { exit::INVALID })
}

/// The verdict of a run, and the version of the server.
type Verdict = (Validity, Option<String>);

/// A row of the table, and whether the runs ended as expected.
fn row(exhibit: &Exhibit, runs: &[Verdict], controls: &[Verdict], require_affected: bool) -> (String, bool) {
    let count = |runs: &[Verdict], wanted| runs.iter().filter(|(valid, _)| *valid == wanted).count();
    let (all, found, valid) = (runs.len(), count(runs, Validity::Invalid), count(controls, Validity::Valid));
    let fixed = runs.iter().all(|(valid, version)| {
        *valid == Validity::Valid && version.as_ref().is_some_and(|v| exhibit.is_fixed_in(v))
    });
    let note = if fixed { " (fixed in this version)" } else { "" };
    let control = exhibit.control.iter().map(|word| batch::quoted(word)).collect::<Vec<_>>().join(" ");
    let row = format!("| `{}` | {found} of {all}{note} | `{control}` | {valid} of {all} |", exhibit.name);
    (row, (fixed && !require_affected || found as f64 >= RELIABLE * all as f64) && valid == all)
}

/// Runs an exhibit with these flags, once for each seed.
fn verdicts(
    exhibit: &Exhibit,
    flags: &[&str],
    args: &Args,
    runner: &Runner,
) -> Result<Vec<Verdict>, Failure> {
    /// The arguments of `tribunal run`, by themselves.
    #[derive(Parser)]
    struct Run {
        #[command(flatten)]
        args: run::Args,
    }
    let mut tests = Vec::new();
    for seed in 1..=u64::from(args.repeat) {
        let number = seed.to_string();
        let line = ["run", exhibit.name, "--seed", &number].into_iter().chain(flags.iter().copied());
        let line = line.chain(args.bin.iter().flat_map(|bin| ["--bin", bin]));
        tests.push(Run::try_parse_from(line)?.args.test(seed).or_arguments()?);
    }
    let told = |results: &anyhow::Result<Results>| {
        if let Ok(r) = results {
            errln!("{} {} seed {}: {} ({})", exhibit.name, flags.join(" "), r.seed, r.valid, r.folder);
        }
        results.is_ok()
    };
    let mut verdicts = Vec::new();
    let waiting = tests.iter().take_while(|_| !runner.is_interrupted());
    for results in run_jobs(waiting, args.jobs.get(), |test| runner.run(test).1, told) {
        let results = results?;
        verdicts.push((results.valid, results.record.program.and_then(|program| program.version)));
    }
    Ok(verdicts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_violation_may_be_absent_only_from_a_fixed_version() {
        let valid_in = |version: &str, require_affected| {
            let runs = [(Validity::Valid, Some(version.to_owned()))];
            row(Exhibit::find("zoo/nats-double-cas").unwrap(), &runs, &runs, require_affected)
        };
        let fixed =
            "| `zoo/nats-double-cas` | 0 of 1 (fixed in this version) | `--set 'replicas=1'` | 1 of 1 |";
        assert_eq!(valid_in("v2.15.1", false), (fixed.to_owned(), true));
        assert!(!valid_in("v2.9.10", false).1 && !valid_in("v2.15.1", true).1);
    }

    #[test]
    fn the_flags_of_a_control_can_be_pasted_into_a_shell() {
        let exhibit = Exhibit::find("zoo/postgres-read-skew").unwrap();
        let (row, as_expected) = row(exhibit, &[(Validity::Invalid, None)], &[(Validity::Valid, None)], true);
        assert!(as_expected && row.contains("`--set 'isolation=repeatable read'`"), "{row}");
    }
}
