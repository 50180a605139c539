//! Replays the findings of the campaign that is continued. None is ever dropped: one that does not come back stays
//! as an unconfirmed failure, so continuing cannot turn a failure into a pass.

use super::Campaign;
use crate::{
    campaign::{Outcome, RunSummary},
    explore::{
        record::{
            Ledger, Purpose, Role, Shortcut,
            findings::{Finding, Replays, Stage},
            reported::{RECURRED, Reported, Search},
        },
        scope::{Phase, Subject, earlier::StoredFinding},
    },
    runner::options::RunOptions,
    scenario::{Test, plan::stream},
    shrink::related_sighting,
};
use rand::RngExt;

/// The most runs of one file.
const REPLAYS: u32 = 3;
const PENDING: &str = "An earlier campaign saw it, and its file has not failed in this one. That does not show that it \
    is gone; after a fix, start a campaign without --continue.";

/// Enters an earlier finding in the ledger. Returns how it is reported until its file fails again.
pub(super) fn carry(stored: &StoredFinding, test: &Test, subject: &Subject, ledger: &mut Ledger) -> Reported {
    let StoredFinding { id, sighting, faults, test_file, test: text, first_run, finished, .. } =
        stored.clone();
    let purpose = Purpose::new(Phase::Replay, format!("earlier finding {id}"), Role::Earlier)
        .with(Shortcut::EarlierCampaign);
    let run = RunSummary {
        outcome: Outcome::Invalid,
        sightings: vec![sighting],
        folder: first_run,
        ..Default::default()
    };
    let failure = ledger.observe(purpose, test, run, Default::default());
    let manifest = test.recover_from.as_ref().and_then(|image| std::fs::read(image.join("image.json")).ok());
    let search = manifest.and_then(|bytes| serde_json::from_slice(&bytes).ok()).map(|manifest| {
        let live = Test { recover_from: None, bounds: subject.test().bounds.clone(), ..test.clone() };
        Search::of(&live, &manifest, &subject.repertoire.actions)
    });
    let mut finding = Reported {
        search,
        faults,
        finished,
        established: stored.established,
        portable: stored.portable.clone(),
        caveats: vec![PENDING],
        occurrences: 0,
        test_file,
        test: text,
        ..Reported::new(id, test, &failure, &stored.sighting)
    };
    if stored.report_file.is_some() {
        finding.add_report();
    }
    finding
}

impl Campaign<'_> {
    /// Each file gets one run before any gets a second, and second runs leave half of the budget to the search.
    pub(super) fn replay_earlier(&self) {
        let Some(earlier) = &self.settings.earlier else { return };
        self.publish();
        for attempt in 0..REPLAYS {
            let deadline = self.settings.budget / if attempt == 0 { 1 } else { 2 };
            for (stored, test) in &earlier.findings {
                let is_pending = self.carried.lock().iter().any(|it| it.id == stored.id && !it.confirmed);
                let load =
                    if test.recover_from.is_some() { Default::default() } else { test.expected_load() };
                if is_pending && !self.is_over() && self.lab.fits(load, deadline) {
                    let role = format!("replay {} {} {attempt}", earlier.progress.campaigns, stored.id);
                    let fresh: u32 = stream(self.settings.seed, &role).random();
                    self.replay(stored, test, test.seed.unwrap_or(fresh.into()));
                    self.publish();
                }
            }
        }
    }

    fn replay(&self, stored: &StoredFinding, test: &Test, seed: u64) {
        // Nothing else runs yet, so the locks hold up nobody.
        let (mut scheduler, mut carried) = (self.scheduler.lock(), self.carried.lock());
        let Some(at) = carried.iter().position(|it| it.id == stored.id) else { return };
        let reported = &mut carried[at];
        // An image that was never confirmed has had no control.
        let lacks_control = test.recover_from.is_some() && !stored.confirmed && !stored.finished;
        let purpose = self.ledger.lock().get(reported.observations[0]).follow_up(Role::Replay);
        let (label, seeded) =
            (format!("replay: {}", purpose.what), Test { seed: Some(seed), ..test.clone() });
        let replay = self.observe(
            purpose.with_if(lacks_control, Shortcut::CopiedState),
            &seeded,
            &RunOptions::default(),
            &label,
        );
        let run = &replay.run;
        reported.reproduced.runs += u32::from(run.outcome != Outcome::CutShort);
        let Some(sighting) = related_sighting(run, &stored.sighting.symptom).or(run.sightings.first()) else {
            return;
        };
        reported.reproduced.failures += 1;
        (reported.confirmed, reported.occurrences, reported.caveats) = (!lacks_control, 1, vec![RECURRED]);
        (reported.sighting, reported.run) = (sighting.clone(), run.folder.clone());
        // The recovery from an image has no faults by which it could explain the failures of later runs.
        if test.recover_from.is_none() {
            let earlier = carried.remove(at);
            scheduler.findings.0.push(Finding {
                stage: if earlier.finished { Stage::Done } else { Stage::Deferred },
                file: earlier.test,
                replays: Some(Replays { rate: earlier.reproduced, was_finished: earlier.finished }),
                observations: earlier.observations,
                ..Finding::new(earlier.id, test, &replay, sighting)
            });
        }
    }
}
