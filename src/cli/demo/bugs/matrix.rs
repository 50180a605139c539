//! `tribunal bugs --matrix` and its flags from release `9abe0e2`, as rows of today's table.

use super::Job;
use crate::scenario::{Environment, NemesisSection, limits::SEEDS_EACH};

#[derive(Debug, clap::Args)]
pub(super) struct Matrix {
    /// Look for each bug in the simulator, on real processes, and there under `chaos` too
    #[arg(long, conflicts_with = "on")]
    pub(super) matrix: bool,
    /// Only this part of the matrix; may be repeated
    #[arg(long, value_name = "PART", requires = "matrix")]
    judge: Vec<Part>,
    /// Simulated seeds under a bug's own plan after which a search gives up
    #[arg(long, default_value_t = 30, value_name = "N", requires = "matrix", value_parser = clap::value_parser!(u64).range(1..=SEEDS_EACH))]
    sim_seeds: u64,
    /// Further simulated seeds under `storm`
    #[arg(long, default_value_t = 60, value_name = "N", requires = "matrix", value_parser = clap::value_parser!(u64).range(..=SEEDS_EACH))]
    storm_seeds: u64,
    /// The maximum number of runs per bug under `chaos`
    #[arg(long, value_name = "N", requires = "matrix")]
    patience: Option<u64>,
    #[arg(long, hide = true)]
    data: Option<String>,
    #[arg(long, hide = true)]
    document: Option<String>,
    #[arg(long, hide = true)]
    draw: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    Simulator,
    Processes,
    Chaos,
    #[value(hide = true)]
    Stateright,
}

impl Matrix {
    /// The error for a flag whose feature is gone.
    pub(super) fn removed(&self) -> Option<String> {
        let table = "`tribunal bugs --matrix > FILE`, which writes the table as Markdown";
        let flags = [
            ("--draw", self.draw, table),
            ("--document", self.document.is_some(), table),
            (
                "--judge stateright",
                self.judge.contains(&Part::Stateright),
                "`cargo test --release -p tribunal-paxos-kv --lib model`",
            ),
            ("--data", self.data.is_some(), table),
        ];
        let (flag, _, replacement) = flags.into_iter().find(|(_, given, _)| *given)?;
        Some(format!("`{flag}` was removed; use {replacement} (docs/upgrading.md)"))
    }

    /// A job once for each part of the matrix.
    pub(super) fn spread(&self, job: &Job, first_seed: u64) -> Vec<Job> {
        let wanted = |part: Part| self.judge.is_empty() || self.judge.contains(&part);
        let part = |name: &str| Job { row: format!("{} ({name})", job.row), ..job.clone() };
        let nth = job.scenario.seed.unwrap_or(first_seed) - first_seed;
        let mut jobs = Vec::new();
        if wanted(Part::Simulator) {
            let mut job = part("simulator");
            job.scenario.cluster.on = Environment::Sim;
            if job.bug {
                job.tries = [self.sim_seeds, self.storm_seeds];
                // No two searches share a seed.
                job.scenario.seed = Some(first_seed.wrapping_add(nth * (self.sim_seeds + self.storm_seeds)));
            }
            jobs.push(job);
        }
        if wanted(Part::Processes) {
            jobs.push(part("processes"));
        }
        if wanted(Part::Chaos) && job.bug && self.patience.is_none_or(|runs| nth < runs) {
            let mut job = part("chaos");
            job.scenario.nemesis = NemesisSection::default();
            jobs.push(job);
        }
        jobs
    }
}
