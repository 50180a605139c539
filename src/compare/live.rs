//! Runs two variants in pairs until the comparison is decided or its budget is used.

mod conclusion;

use super::{
    Margins, SIDES,
    pairs::{self, Pair},
    sample::Sample,
    statistics::MIN_PAIRS,
    summary::{Comparison, Run},
    variants::Variants,
};
use crate::{campaign::Runner, diagnostic::notice, exit, time, version::Build};
use anyhow::Result;
use conclusion::{End, Standing, conclude};
use hosts::store::Store;
use nemesis::Span;
use std::ops::ControlFlow::{self, Break, Continue};

pub(crate) struct Experiment<'a> {
    variants: &'a Variants,
    runner: &'a Runner,
    store: &'a Store,
    pub(crate) comparison: Comparison,
    /// One for each of the comparison's runs.
    standings: Vec<Standing>,
    pairs: Vec<Pair>,
}

impl<'a> Experiment<'a> {
    pub(crate) fn new(variants: &'a Variants, runner: &'a Runner, store: &'a Store) -> Experiment<'a> {
        let mut comparison = Comparison::new(&variants.name, variants.labels.clone());
        comparison.warnings.extend(Build::current().speed_warning().map(str::to_owned));
        if variants.are_equal() {
            comparison.warnings.push("The two variants are the same, so only noise was measured.".to_owned());
        }
        Experiment { variants, runner, store, comparison, standings: Vec::new(), pairs: Vec::new() }
    }

    pub(crate) fn run(mut self, margins: &Margins, budget: Span) -> Result<Comparison> {
        let start = time::now();
        // The time of a pair in nanoseconds. Until one has run, only that of its load is known.
        let mut each = self.variants.least_time_of_pair();
        if each.saturating_mul(MIN_PAIRS as u64) > budget.ns() {
            notice(format!(
                "a verdict needs {MIN_PAIRS} pairs of runs, which do not fit into {budget}; raise --budget or lower --time-limit"
            ));
        }
        let (end, rows) = loop {
            if time::now() - start + each > budget.ns() {
                break (End::Finished, None);
            }
            if let Break(end) = self.run_pair()? {
                break (end, None);
            }
            let (count, used) = (self.pairs.len(), time::now() - start);
            each = used / count as u64;
            errln!("pair {count}: {} of {budget} used", Span::ms(used / 1_000_000_000 * 1_000));
            if let Some(rows) = pairs::early(&self.pairs, margins) {
                break (End::Finished, Some(rows));
            }
        };
        let Experiment { mut comparison, pairs, standings, variants, .. } = self;
        comparison.figures = rows.unwrap_or_else(|| pairs::last(&pairs, margins));
        comparison.distributions = pairs::distributions(&pairs);
        let (count, plural) = (pairs.len(), if pairs.len() == 1 { "" } else { "s" });
        comparison.conditions =
            format!("{count} pair{plural} from seed {}; each run lasts {}", variants.seed, variants.words());
        conclude(&mut comparison, end, (&pairs, &standings), margins, each);
        Ok(comparison)
    }

    fn run_pair(&mut self) -> Result<ControlFlow<End>> {
        let mut pair = Pair::default();
        for side in pairs::order(self.variants.seed, self.pairs.len()) {
            match self.run_side(side)? {
                Continue(sample) => pair[side] = sample,
                Break(end) => return Ok(Break(end)),
            }
        }
        self.pairs.push(pair);
        Ok(Continue(()))
    }

    fn run_side(&mut self, side: usize) -> Result<ControlFlow<End, Sample>> {
        if self.runner.is_interrupted() {
            return Ok(Break(End::Interrupted));
        }
        let (run, results) = self.runner.run(&self.variants.test(side, self.pairs.len()));
        let within =
            |folder: &std::path::Path| folder.strip_prefix(self.store.folder()).unwrap_or(folder).to_owned();
        self.comparison.runs.push(Run {
            side: SIDES[side],
            seed: run.seed,
            exit_code: run.exit_code,
            reason: (run.exit_code != exit::VALID).then(|| run.reason.clone()),
            folder: run.folder.as_deref().map(within),
        });
        self.standings.push(results.as_ref().map_or(Standing::Unknown, Standing::of));
        let results = match results {
            _ if run.exit_code == exit::INVALID => return Ok(Break(End::LastRun)),
            _ if self.runner.is_interrupted() => return Ok(Break(End::Interrupted)),
            Ok(results) if results.coverage.is_some() => results,
            _ => return Ok(Break(End::LastRun)),
        };
        run.delete_data();
        self.comparison.sides[side].program = results.record.program.clone();
        if self.pairs.is_empty() {
            let warnings = results
                .record
                .warnings
                .iter()
                .map(|warning| format!("In the first {} run: {warning}", SIDES[side]));
            self.comparison.warnings.extend(warnings);
        }
        Sample::measure(&results, (self.variants.warm_up.ns(), self.variants.time_limit().ns())).map(Continue)
    }
}
