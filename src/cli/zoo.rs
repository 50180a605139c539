//! `tribunal zoo`: how often each known violation of a real system is found, and its control passes.

use super::{Failure, OrArguments, batch, interrupts, run, runtime};
use crate::{
    diagnostic::Diagnostic,
    exit,
    judge::Results,
    scenario::Scenario,
    trial::{Options, try_bundled},
    zoo::{Exhibit, ZOO},
};
use anyhow::Result;
use checkers::Validity;
use clap::Parser;
use std::{num::NonZeroUsize, path::PathBuf};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Which (see `tribunal list`); all of them unless told
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// How many runs of each, with the seeds from 1 on, and as many of its control
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000))]
    repeat: u32,
    /// Runs at the same time
    #[arg(long, default_value = "1", value_name = "N", value_parser = super::jobs)]
    jobs: NonZeroUsize,
    /// Where runs are kept
    #[arg(long, default_value = "store", value_name = "FOLDER")]
    store: PathBuf,
}

/// A violation is known if this share of the runs finds it.
const RELIABLE: f64 = 0.8;

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let find = |name: &String| {
        let full = format!("zoo/{}", name.trim_start_matches("zoo/"));
        Exhibit::find(&full).ok_or_else(|| Diagnostic::plain(format!("there is no test `{full}`")))
    };
    let chosen: Vec<&Exhibit> = match args.names.is_empty() {
        true => ZOO.iter().collect(),
        false => args.names.iter().map(find).collect::<Result<_, _>>().or_arguments()?,
    };
    runtime()?.block_on(async {
        let interrupt = interrupts();
        let options = Options { quiet: true, interrupt: interrupt.clone(), ..Options::new(&args.store)? };
        let mut as_known = true;
        outln!("| `tribunal run` | found | with | valid |\n|---|---|---|---|");
        for exhibit in chosen {
            let found = count(exhibit, &[], Validity::Invalid, &args, &options).await?;
            let valid = count(exhibit, exhibit.control, Validity::Valid, &args, &options).await?;
            if *interrupt.borrow() {
                return Ok(exit::UNKNOWN);
            }
            let (all, control) = (args.repeat, exhibit.control.join(" "));
            outln!("| `{}` | {found} of {all} | `{control}` | {valid} of {all} |", exhibit.name);
            as_known &= f64::from(found) >= RELIABLE * f64::from(all) && valid == all;
        }
        Ok(if as_known { exit::VALID } else { exit::INVALID })
    })
}

/// How many runs end like that.
async fn count(
    exhibit: &Exhibit,
    flags: &[&str],
    wanted: Validity,
    args: &Args,
    options: &Options,
) -> Result<u32, Failure> {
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
        tests.push(run::resolve(&Run::try_parse_from(line)?.args, seed).or_arguments()?);
    }
    let work = |test: Scenario| {
        let options = options.clone();
        async move { try_bundled(&test, &options).await }
    };
    let told = |results: &anyhow::Result<Results>| {
        if let Ok(r) = results {
            errln!("{} {} seed {}: {} ({})", exhibit.name, flags.join(" "), r.seed, r.valid, r.folder);
        }
        results.is_ok()
    };
    let mut count = 0;
    for results in batch::each(tests, args.jobs.get(), &options.interrupt, work, told).await? {
        count += u32::from(results?.valid == wanted);
    }
    Ok(count)
}
