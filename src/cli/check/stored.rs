//! What the directory of one of Tribunal's own runs says about its test and its verdict.

use super::input::Input;
use crate::{
    analysis::{durability, expiry, finding},
    installed,
    runner::record::Leader,
    scenario::{Test, claims, plan::RunPlan},
    systems::{Bundled, declared::Declared},
};
use anyhow::{Context, Result, bail};
use checkers::{Header, Validity, Verdict, transactions::ConsistencyModel};
use serde::Deserialize;
use std::{collections::BTreeMap, path::PathBuf};

/// A stored run.
pub(super) struct StoredRun {
    /// The parts of its test that choose checkers: workload, system and bounds.
    pub(super) plan: RunPlan,
    results: PathBuf,
}

#[derive(Deserialize)]
struct Results {
    checkers: BTreeMap<String, Verdict>,
    #[serde(default)]
    missed_objectives: Vec<String>,
    #[serde(default)]
    faults: Vec<finding::Interval>,
    #[serde(default)]
    leaders: Vec<Leader>,
    #[serde(default)]
    load_start_ns: u64,
}

impl StoredRun {
    /// The run that recorded a history, if its `test.yaml` is next to it.
    pub(super) fn find(input: &Input, header: &Header) -> Result<Option<StoredRun>> {
        let file = input.directory.as_ref().map(|directory| directory.join("test.yaml"));
        let Some(file) = file.filter(|file| file.is_file()) else { return Ok(None) };
        let text =
            std::fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))?;
        // Not validated as a whole: the programs and files that it names may be gone.
        let scenario = installed::file(&file.to_string_lossy(), &text).map(|test| test.scenario);
        // Next to a single file there may be an unrelated test.
        if !input.whole_run && !scenario.as_ref().is_ok_and(|scenario| scenario.seed == Some(header.seed)) {
            return Ok(None);
        }
        let scenario = scenario
            .with_context(|| format!("cannot tell what the run tested (to ignore that, check {input})"))?;
        let mistake = scenario.workload_mistake();
        let Test { workload, mut system, bounds, context, .. } = scenario;
        let claim = system
            .get::<Declared>()
            .map_or(system.claims().map(Ok), |declared| declared.claims())
            .transpose();
        let unknown =
            |claim: String| (!claims::is_extra(&claim)).then(|| claim.parse::<ConsistencyModel>().err())?;
        if let Some(mistake) = mistake.or(claim.map_or_else(Some, |claim| unknown(claim?))) {
            bail!("in {}: {mistake}", file.display());
        }
        system.edit(|bundled: &mut Bundled| bundled.learners = 0);
        let scenario = Test { workload, system, bounds, context, ..Test::default() };
        let plan = RunPlan::with(&scenario, nemesis::Plan::default(), header.seed);
        Ok(Some(StoredRun { plan, results: file.with_file_name("results.json") }))
    }

    /// The same run of a system that makes another claim.
    pub(super) fn claiming(&self, claim: &str) -> Result<StoredRun> {
        let mut plan = self.plan.clone();
        if claim == claims::EVENTUAL && !plan.scenario.is_eventual() {
            bail!(
                "this run did not wait for late effects, so they would look lost; run it again with `--claims {claim}`"
            );
        }
        plan.scenario.system.claim(claim).map_err(anyhow::Error::msg)?;
        if let Some(why) = claims::unverified(&plan.scenario) {
            bail!(why);
        }
        Ok(StoredRun { plan, results: self.results.clone() })
    }

    fn results(&self) -> Option<Results> {
        serde_json::from_slice(&std::fs::read(&self.results).ok()?).ok()
    }

    /// Its faults, logs and responses.
    pub(super) fn context<'a>(&'a self, nodes: &'a [String]) -> Option<finding::Run<'a>> {
        let Results { faults, leaders, load_start_ns, .. } = self.results()?;
        let file_system = self.plan.scenario.system.file_system();
        Some(finding::Run {
            directory: self.results.parent(),
            nodes,
            faults,
            leaders,
            load_start_ns,
            file_system,
        })
    }

    /// Replaces each violation that the run has found to be explained by an expiry.
    pub(super) fn withdraw_expired(&self, verdicts: &mut [Verdict]) {
        let stored = self.results().map(|results| results.checkers).unwrap_or_default();
        let withdrawn = stored.values().find(|it| it.stats.contains_key(expiry::WITHDRAWN));
        for verdict in verdicts.iter_mut().filter(|it| it.validity == Validity::Invalid) {
            let stands = stored.get(&verdict.checker).is_some_and(|it| it.validity == Validity::Invalid);
            if let Some(withdrawn) = withdrawn.filter(|_| !stands) {
                *verdict = Verdict { checker: verdict.checker.clone(), ..withdrawn.clone() };
            }
        }
    }

    /// The stored verdicts that kept the run from passing and are not those of its workload: the
    /// guards', and those on the nodes' logs and state.
    pub(super) fn objections(&self) -> Vec<Verdict> {
        let Some(results) = self.results() else {
            errln!(
                "note: the run has no readable results.json: only its history is checked, without the guards"
            );
            return Vec::new();
        };
        let missed = &results.missed_objectives;
        if !missed.is_empty() {
            errln!("note: the run missed objectives, which are not checked again: {}", missed.join(", "));
        }
        let about_the_run = |name: &str| {
            self.plan.scenario.registry().checkers.get(name).is_none()
                && !durability::CHECKERS.contains(&name)
                || matches!(name, "log-patterns" | "node-invariants" | "availability" | "latency")
        };
        let objects = |verdict: &Verdict| {
            verdict.validity != Validity::Valid
                && about_the_run(&verdict.checker)
                && !missed.contains(&verdict.checker)
        };
        results.checkers.into_values().filter(objects).collect()
    }
}
