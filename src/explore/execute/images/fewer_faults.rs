//! Tries the failure of an image with fewer or milder faults, so that its finding lists only those that it needs.

use super::{evidence, job::Job, live};
use crate::{
    adapter::hooks::is_read,
    campaign::Outcome,
    explore::{
        record::{
            Observation, Role,
            recording::{Check, Choice, Clients, Recorded},
            reported::Reported,
        },
        scope::{Model, Stage},
    },
    runner::options::RunOptions,
    scenario::{NemesisSection, Test},
    shrink::related_sighting,
};
use checkers::{Kind, Process};
use nemesis::IoError;
use std::sync::Arc;

fn fails_alike(failure: &Observation, other: &Observation) -> bool {
    failure.run.sightings.iter().any(|seen| related_sighting(&other.run, &seen.symptom).is_some())
}

/// Whether the system still acknowledged writes at the end, apart from those that the end itself has cut off. `then` is
/// the state of its `clients` at the error.
fn went_on_writing(recorded: &Recorded, then: Clients, clients: usize) -> bool {
    let events =
        recorded.history.iter().skip(then.events).filter(|it| matches!(it.process, Process::Client(_)));
    let writes = events.filter(|it| it.kind != Kind::Invoke && !is_read(&it.op)).map(|it| it.kind);
    let outcomes = Vec::from_iter(writes.skip(then.open));
    outcomes[outcomes.len().saturating_sub(clients + 1)..].contains(&Kind::Ok)
}

impl Job<'_, '_> {
    /// Checks the same crash without the faults before it, and a kill in place of a power failure, unless that has
    /// been done. Returns whether one of them fails in the same way, and has thus become the finding.
    pub(super) fn fails_in_simpler_image(&mut self, failed: &Check) -> Result<bool, String> {
        let (campaign, choice) = (self.shared.campaign, failed.choice);
        let recorded = &self.pool[choice.recording];
        let (shot, load) = (&recorded.shots[choice.shot], recorded.workload);
        let has_earlier_faults = recorded.injected.is_some() || recorded.parent.is_some();
        let same_point = self.pool[load].shots.iter().rposition(|it| {
            has_earlier_faults
                && it.stage == Stage::Load
                && (&it.point, it.is_under_way) == (&shot.point, shot.is_under_way)
        });
        let alone = same_point.map(|shot| Choice { recording: load, shot, ..choice });
        let may_kill = choice.model != Model::Kill
            && recorded.injected.is_none()
            && campaign.subject.image_models().contains(&Model::Kill);
        for simpler in alone.into_iter().chain(may_kill.then_some(Choice { model: Model::Kill, ..choice })) {
            let shot = &self.pool[simpler.recording].shots[simpler.shot];
            if shot.checks.contains_key(&simpler.model) || shot.is_postponed || self.shared.is_decided() {
                continue;
            }
            campaign.images.lock().order.start(&self.pool, &simpler);
            let attempt = self.attempt(simpler);
            let check = self.conclude(attempt)?;
            if check.outcome == Outcome::Invalid && fails_alike(&failed.observation, &check.observation) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Injects the I/O error of a recording into running nodes, and does not crash them afterwards. Returns a finding
    /// if they show the failure of its image all the same.
    pub(super) fn without_crash(&self, failure: &Observation, recorded: &Recorded) -> Option<Reported> {
        let (campaign, injected) = (self.shared.campaign, recorded.injected.as_ref()?);
        let plain = &self.shared.tests[recorded.workload];
        // A run restarts a node that has exited or refuses to write, so it would not be without a crash.
        if injected.hit.target.1 == IoError::SyncError
            || !went_on_writing(recorded, injected.clients, plain.load.clients as usize)
        {
            return None;
        }
        let test =
            live::with_actions(live::of_recording(plain.clone(), recorded)?, &self.shared.actions(plain))?;
        let live = self.run_reduced(failure, &test, recorded, "the I/O error without the crash")?;
        (fails_alike(failure, &live) && !live.run.has_deliberate_exit).then(|| {
            let id = campaign.next_finding_id();
            let named = Test { name: format!("{}-{id}", campaign.subject.name), ..test };
            self.without_faults(id, &named, failure, recorded).unwrap_or_else(|| {
                evidence::of_live_test(campaign.lab, id, &named, recorded, failure, &[live])
            })
        })
    }

    /// Runs a failing live test without its I/O error. It lasts longer than the baseline, so the system may fail anyway.
    pub(super) fn without_faults(
        &self,
        id: usize,
        test: &Test,
        failure: &Observation,
        recorded: &Recorded,
    ) -> Option<Reported> {
        recorded.injected.as_ref()?;
        let plain = Test { nemesis: NemesisSection::Named("none".to_owned()), ..test.clone() };
        let live = self.run_reduced(failure, &plain, recorded, "the same load without faults")?;
        fails_alike(failure, &live)
            .then(|| evidence::without_faults(self.shared.campaign.lab, id, &plain, failure, live))
    }

    fn run_reduced(
        &self,
        failure: &Observation,
        test: &Test,
        recorded: &Recorded,
        label: &str,
    ) -> Option<Arc<Observation>> {
        let campaign = self.shared.campaign;
        let file = campaign.lab.read(&campaign.lab.write(test, "").ok()?, test).ok()?;
        let seeded = Test { seed: Some(recorded.manifest.seed), ..file };
        let live =
            campaign.observe(failure.follow_up(Role::Reduction), &seeded, &RunOptions::default(), label);
        live.run.delete_data();
        Some(live)
    }
}
