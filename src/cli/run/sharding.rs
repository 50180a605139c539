//! The runs of `tribunal run` as a campaign of shards.

use super::{Args, Runs};
use crate::{
    cli::{
        batch::Ended,
        pods::{Pods, Prepared, Request},
    },
    diagnostic::Diagnostic,
    scenario::Test,
    shards::{
        campaign::{Campaign, Kind},
        record::{Entry, Recorder, within_store},
    },
};
use anyhow::Result;
use std::time::Duration;

impl Runs {
    /// The test of each cell with the first seed.
    pub(super) fn first_tests(&self) -> Result<Vec<Test>, Diagnostic> {
        (0..self.cells.len()).map(|cell| self.test((cell, *self.seeds.start()))).collect()
    }

    /// Starts the record of `--shard`.
    pub(super) fn recorder(&self, args: &Args, tests: &[Test]) -> Result<Option<Recorder>> {
        let Some(shard) = args.shard else { return Ok(None) };
        let campaign = Campaign::new(Kind::Run, shard.of, tests, &self.seeds, "");
        Recorder::start(&args.store, campaign, shard.number).map(Some)
    }

    pub(super) fn for_pods<'a>(&self, pods: Pods, args: &'a Args, tests: &'a [Test]) -> Result<Prepared<'a>> {
        let longest = |test: &Test| {
            let b = &test.bounds;
            let phases = [b.set_up, test.load.time_limit, b.heal, b.final_reads, b.check];
            phases.iter().fold(Duration::ZERO, |sum, phase| sum.saturating_add(phase.0))
        };
        // Twice, since several checkers may each use their time, and drawn tests differ.
        let each = tests.iter().map(longest).max().unwrap_or_default().saturating_mul(2);
        let request = Request {
            campaign: Campaign::new(Kind::Run, pods.count, tests, &self.seeds, ""),
            tests,
            named: args.test.as_deref(),
            seed: args.seeds.is_none().then(|| *self.seeds.start()),
            longest: each.saturating_mul(self.count().try_into().unwrap_or(u32::MAX)),
            jobs: args.jobs.get(),
            fail_fast: args.fail_fast,
            store: &args.store,
            json: args.json,
        };
        pods.prepare(request)
    }
}

/// The line of a run in its shard's record.
pub(super) fn entry(cell: usize, ended: &Ended) -> Entry {
    let row = ended.row();
    let folder = ended.outcome.as_ref().ok().map(|results| within_store(results.folder.as_ref()));
    Entry {
        cell,
        seed: ended.seed,
        exit_code: row.code,
        finished: true,
        reason: row.reason,
        test_files: folder.iter().map(|_| "test.yaml".to_owned()).collect(),
        again: row.again.into_iter().next().filter(|_| folder.is_none()),
        folder,
    }
}
