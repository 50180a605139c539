//! Makes the live runs of a campaign. Each enters the ledger here, with the shortcuts that it has taken.

use super::{Campaign, snapshot_installs};
use crate::{
    campaign::RunSummary,
    explore::{
        choose::{
            scheduler::{Health, Scheduler, Turn},
            terrain::Experiment,
        },
        record::{
            Observation, Purpose, Role, Shortcut,
            findings::{Exposure, Finding, Stage},
            reported::file_text,
        },
        scope::Phase,
    },
    lab::{Claim, Lab, Overtime, Slot},
    runner::options::RunOptions,
    scenario::{Test, claims},
};
use std::{sync::Arc, time::Duration};

impl Campaign<'_> {
    /// Runs a test for a purpose other than the search.
    pub(super) fn observe(
        &self,
        purpose: Purpose,
        test: &Test,
        options: &RunOptions,
        label: &str,
    ) -> Arc<Observation> {
        let began = self.lab.elapsed();
        self.enter(purpose, test, options, self.lab.run(test, options, label), began)
    }

    fn enter(
        &self,
        purpose: Purpose,
        test: &Test,
        options: &RunOptions,
        run: RunSummary,
        began: Duration,
    ) -> Arc<Observation> {
        let run = RunSummary { was_hurried: options.is_hurried, ..run };
        let purpose = purpose
            .with_if(run.settling.is_cut(), Shortcut::ShortWait)
            .with_if(options.skips_replay, Shortcut::NoHangReplay)
            .with_if(run.reused_cluster, Shortcut::ReusedCluster)
            .with_if(run.overlapped, Shortcut::SharedCpu)
            .with_if(run.overlapped && !self.subject.shares_nothing, Shortcut::SharedPort);
        let executed = run.paced.as_ref().filter(|_| options.pacing.is_some()).map(|it| test.as_executed(it));
        self.ledger.lock().observe(purpose, executed.as_ref().unwrap_or(test), run, began..self.lab.elapsed())
    }

    /// Runs an experiment of the search, and learns from it.
    pub(super) fn run(&self, mut turn: Turn, deferred: bool) -> Arc<Observation> {
        self.scheduler.lock().complete(&mut turn.experiment, &self.ledger.lock());
        let (Experiment { name, test, options, needs_failover }, phase) = (&turn.experiment, turn.phase);
        let workload = &test.workload.name;
        let label = match phase {
            Phase::Baseline => format!("baseline: {name}"),
            _ => format!("{}: {name} [{workload}]", phase.name()),
        };
        // An early end would hide other anomalies behind one that is known or ignored.
        let fails =
            |(known, health): &(Test, Health)| known.workload.name == *workload && *health == Health::Fails;
        let scheduler = self.scheduler.lock();
        let is_known =
            scheduler.workloads.iter().any(fails) || scheduler.causes.would_mask(&self.settings.saved, test);
        drop(scheduler);
        let is_ignored = self.settings.ignore.iter().any(|name| name.ends_with(claims::LINEARIZABLE));
        let (fail_fast, began) = (phase != Phase::Baseline && !is_known && !is_ignored, self.lab.elapsed());
        let mut run = self.lab.run(&Test { fail_fast, ..test.clone() }, options, &label);
        // A new member makes the calls of a first start, at which no crash is aimed.
        if run.effects.iter().any(|(kind, _)| *kind == nemesis::FaultKind::RemoveMember) {
            run.points.retain(|_, fired| *fired > 0);
        }
        let folder = run.folder.as_ref().filter(|_| self.scheduler.lock().seeks_snapshot(&turn));
        let logs = folder
            .into_iter()
            .flat_map(|it| test.node_names().into_iter().map(|node| it.join(format!("nodes/{node}.log"))));
        let install = snapshot_installs::find(logs);
        let mut scheduler = self.scheduler.lock();
        if *needs_failover {
            scheduler.pace.demand_failover(&mut run);
        }
        let observation = self.enter(Purpose::new(phase, name, Role::Search), test, options, run, began);
        scheduler.ended(&turn, &observation, install.as_deref(), &mut self.ledger.lock());
        self.file(&mut scheduler, &observation, deferred);
        drop(scheduler);
        self.publish();
        observation
    }

    /// Makes a finding of a failed run if no other explains it.
    pub(super) fn file(&self, scheduler: &mut Scheduler<'_>, observation: &Observation, deferred: bool) {
        let Observation { id, test, run, .. } = observation;
        let Some(test) = test else { return run.delete_data() };
        let (mut open, findings) = (self.attribute(scheduler, observation, test), &mut scheduler.findings);
        let own = findings.0.iter().find(|it| it.observations[0] == *id);
        open.retain(|seen| !own.is_some_and(|it| it.shows(&seen.symptom)));
        let keeps_data = own.is_some();
        let Some(sighting) = findings.attribute(*id, &open, &Exposure::of(test, Some(run))) else {
            return if !keeps_data {
                run.delete_data()
            };
        };
        findings.0.push(Finding {
            stage: if deferred { Stage::Deferred } else { Stage::Waiting },
            file: file_text(sighting, "Seen once, with this seed.", |comment| self.lab.write(test, comment)),
            ..Finding::new(self.next_finding_id(), test, observation, sighting)
        });
    }
}

/// The lab of one shrink, whose runs enter the ledger as reductions of its failure.
pub(super) struct ShrinkLab<'a, 'b> {
    pub(super) campaign: &'a Campaign<'b>,
    pub(super) failure: Arc<Observation>,
}

impl Lab for ShrinkLab<'_, '_> {
    fn run(&self, test: &Test, options: &RunOptions, label: &str) -> RunSummary {
        let is_smaller =
            self.failure.test.as_ref().is_some_and(|it| test.node_names().len() < it.node_names().len());
        let purpose = self.failure.follow_up(Role::Reduction).with_if(is_smaller, Shortcut::FewerNodes);
        let reduction = self.campaign.observe(purpose, test, options, label);
        let mut run = RunSummary::clone(&reduction.run);
        run.ignore(&self.campaign.attribute_lesser(&reduction, self.failure.run.damage_per_fault()));
        // It may be the run that establishes the violation.
        if reduction.has_failed() {
            self.campaign.publish();
        }
        run
    }

    fn read(&self, file: &str, written_for: &Test) -> Result<Test, String> {
        self.campaign.lab.read(file, written_for)
    }

    fn write(&self, test: &Test, comment: &str) -> Result<String, serde_yaml::Error> {
        self.campaign.lab.write(test, comment)
    }

    fn elapsed(&self) -> Duration {
        self.campaign.lab.elapsed()
    }

    fn overhead(&self) -> Duration {
        self.campaign.lab.overhead()
    }

    fn is_interrupted(&self) -> bool {
        self.campaign.lab.is_interrupted()
    }

    fn say(&self, text: &str) {
        self.campaign.lab.say(text);
    }

    fn mention(&self, text: &str) {
        self.campaign.lab.mention(text);
    }

    fn overtime(&self) -> Overtime {
        self.campaign.lab.overtime()
    }

    fn claim(&self, claim: Claim) -> Option<Slot<'_>> {
        self.campaign.lab.claim(claim)
    }

    fn width(&self) -> usize {
        self.campaign.lab.width()
    }
}
