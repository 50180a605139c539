//! The groups of flags that several commands share. Each flag is declared once; a command that
//! needs another help text or default changes it with `mut_arg`.
//!
//! `test` has the flags that describe a test, and `apply` applies them. Those here say how tests are run.

mod apply;
mod default_file;
mod matrix;
mod test;
mod variant;

use super::{heading, pods::PodFlags};
use crate::scenario::limits;
pub(super) use apply::read_as_run;
pub(super) use default_file::default_file;
pub(super) use matrix::Cell;
use nemesis::Span;
use std::{
    num::NonZeroUsize,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    str::FromStr,
};
pub(super) use test::{
    ClusterFlags, CommonFlags, FaultFlags, HostFlags, Purpose, RateFlag, SystemFlags, TestFlags,
};
pub(super) use variant::Change;

#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct SeedFlag {
    /// The seed of all random choices [default: the test's, or random]
    #[arg(long, help_heading = heading::RUNS)]
    pub(super) seed: Option<u64>,
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct SeedsFlag {
    /// Run once with each seed of this inclusive range
    #[arg(long, value_name = "A..B", help_heading = heading::RUNS)]
    seeds: Option<Seeds>,
}

impl SeedsFlag {
    pub(super) fn get(&self) -> Option<RangeInclusive<u64>> {
        self.seeds.clone().map(|Seeds(seeds)| seeds)
    }
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct JobsFlag {
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = super::jobs, help_heading = heading::RUNS)]
    jobs: Option<NonZeroUsize>,
}

impl JobsFlag {
    pub(super) fn get(&self) -> usize {
        self.given().unwrap_or(1)
    }

    /// `None` only if the command has removed the default.
    pub(super) fn given(&self) -> Option<usize> {
        self.jobs.map(NonZeroUsize::get)
    }

    /// Like `given`, but 1 with a warning if parallel runs would see each other's writes and faults as violations.
    /// Releases accepted the flag for such systems, so it is not refused.
    pub(super) fn safe_for(&self, test: &crate::scenario::Test) -> Option<usize> {
        if self.get() > 1 && test.system.definition().instance_lock().is_some() {
            errln!(
                "warning: all runs share one adapter that starts no nodes, so they run one at a time; \
                 for `--jobs`, register a `System` that makes a service for each run"
            );
            return Some(1);
        }
        self.given()
    }
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct BudgetFlag {
    /// How long to search, shrink and confirm [default: 15m]
    #[arg(long, value_name = "TIME", value_parser = super::budget, help_heading = heading::RUNS)]
    pub(super) budget: Option<Span>,
}

impl BudgetFlag {
    pub(super) fn get(&self) -> Span {
        self.budget.unwrap_or(Span::ms(15 * 60_000))
    }
}

/// How the runs of `run` and `explore` are spread, and when they end.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct CampaignFlags {
    #[command(flatten)]
    pub(super) jobs: JobsFlag,
    /// Run only the K-th of N shards of the runs, to spread them over machines
    #[arg(long, value_name = "K/N", hide_short_help = true, help_heading = heading::RUNS)]
    pub(super) shard: Option<Shard>,
    #[command(flatten)]
    pub(super) pods: PodFlags,
    /// Stop a run at its first violation, and a series at the first run that is not valid
    #[arg(long, help_heading = heading::CHECKING)]
    pub(super) fail_fast: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct StoreFlag {
    /// The directory in which runs and reports are stored [default: store]
    #[arg(long, value_name = "DIR", help_heading = heading::OUTPUT)]
    pub(super) store: Option<PathBuf>,
}

impl StoreFlag {
    pub(super) fn get(&self) -> &Path {
        self.store.as_deref().unwrap_or("store".as_ref())
    }
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct FormatFlags {
    /// Print the results as JSON instead of a report
    #[arg(long, help_heading = heading::OUTPUT)]
    pub(super) json: bool,
    /// Print all tables and all progress instead of a summary
    #[arg(short, long, help_heading = heading::OUTPUT)]
    pub(super) verbose: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(super) struct OutputFlags {
    #[command(flatten)]
    pub(super) store: StoreFlag,
    #[command(flatten)]
    pub(super) format: FormatFlags,
    /// Print the plan and start nothing
    #[arg(long, help_heading = heading::OUTPUT)]
    pub(super) dry_run: bool,
}

/// Seeds, both ends included.
#[derive(Clone, Debug)]
pub(super) struct Seeds(pub(super) RangeInclusive<u64>);

impl FromStr for Seeds {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let wrong =
            || format!("`{text}` is not a seed range; write for example 1..1000 (both included) or 17");
        let (from, to) = text.split_once("..").unwrap_or((text, text));
        let number = |text: &str| text.trim().parse::<u64>().map_err(|_| wrong());
        let (from, to) = (number(from)?, number(to)?);
        if to.saturating_sub(from) >= limits::RUNS {
            return Err(format!("`{text}` exceeds the limit of {} seeds", limits::RUNS));
        }
        if from > to || to == u64::MAX { Err(wrong()) } else { Ok(Seeds(from..=to)) }
    }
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
