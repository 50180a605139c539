//! Replays the findings of the campaign that is continued. None is ever dropped: one that does not come back stays
//! as an unconfirmed failure, so continuing cannot turn a failure into a pass.

use super::{
    Campaign,
    earlier::StoredFinding,
    findings::{Exposure, Finding, Stage},
    summary::{Phase, Reported},
};
use crate::{
    campaign::{Outcome, RunSummary, Sighting},
    runner::options::RunOptions,
    scenario::{Test, plan::stream},
    shrink::{Rate, related_sighting},
};
use rand::RngExt;

/// The most runs of one file.
const REPLAYS: u32 = 3;
pub(super) const RECURRED: &str = "An earlier campaign found it, and its file has failed again.";
const PENDING: &str = "An earlier campaign saw it, and its file has not failed in this one. That does not show that it \
    is gone; after a fix, start a campaign without --continue.";

/// How an earlier finding is reported until its file fails again.
pub(super) fn pending((stored, test): &(StoredFinding, Test)) -> Reported {
    let StoredFinding { id, sighting, faults, test_file, test: text, first_run, finished } = stored.clone();
    Reported {
        id,
        sighting,
        also: vec![],
        workload: test.workload.name.clone(),
        faults,
        rounds: test.nemesis.rounds().map(|rounds| rounds.describe()),
        nodes: test.node_names().len(),
        confirmed: false,
        finished,
        reproduced: Rate::default(),
        shorter_replays: Rate::default(),
        wait: None,
        caveats: vec![PENDING],
        occurrences: 0,
        found_after_seconds: 0,
        test_file,
        test: text,
        run: first_run.clone(),
        first_run,
        shrink: None,
        image: None,
        report_file: None,
        bug_report: None,
    }
}

impl Campaign<'_> {
    /// Each file gets one run before any gets a second, and second runs leave half of the budget to the search.
    pub(super) fn replay_earlier(&self) {
        let Some(earlier) = &self.settings.earlier else { return };
        (self.publish)(&self.summary(&self.agenda.lock(), false));
        for attempt in 0..REPLAYS {
            let deadline = self.settings.budget / if attempt == 0 { 1 } else { 2 };
            for (stored, test) in &earlier.findings {
                let is_pending =
                    self.agenda.lock().carried.iter().any(|it| it.id == stored.id && !it.confirmed);
                let load =
                    if test.recover_from.is_some() { Default::default() } else { test.expected_load() };
                if is_pending && !self.is_over() && self.lab.fits(load, deadline) {
                    let role = format!("replay {} {} {attempt}", earlier.progress.campaigns, stored.id);
                    let fresh: u32 = stream(self.settings.seed, &role).random();
                    self.replay(stored, test, test.seed.unwrap_or(fresh.into()));
                }
            }
        }
    }

    fn replay(&self, stored: &StoredFinding, test: &Test, seed: u64) {
        let what = format!("earlier finding {}", stored.id);
        let run = self.lab.run(
            &Test { seed: Some(seed), ..test.clone() },
            &RunOptions::default(),
            &format!("replay: {what}"),
        );
        let seen = related_sighting(&run, &stored.sighting.symptom).or(self.heeded(&run).first().copied());
        let mut agenda = self.agenda.lock();
        agenda.log.note(Phase::Replay, &what, &test.workload.name, &run);
        let Some(at) = agenda.carried.iter().position(|it| it.id == stored.id) else { return };
        let reported = &mut agenda.carried[at];
        reported.reproduced.runs += u32::from(run.outcome != Outcome::CutShort);
        if let Some(sighting) = seen {
            (reported.confirmed, reported.reproduced.failures, reported.occurrences) = (true, 1, 1);
            (reported.sighting, reported.run, reported.caveats) =
                (sighting.clone(), run.folder.clone(), vec![RECURRED]);
            // The recovery from an image has no faults by which it could explain the failures of later runs.
            if test.recover_from.is_none() {
                let finding = self.recurred(agenda.carried.remove(at), test, &run, sighting);
                agenda.findings.0.push(finding);
            }
        }
        (self.publish)(&self.summary(&agenda, false));
    }

    fn recurred(&self, earlier: Reported, test: &Test, run: &RunSummary, sighting: &Sighting) -> Finding {
        Finding {
            id: earlier.id,
            stage: if earlier.finished { Stage::Done } else { Stage::Deferred },
            sighting: sighting.clone(),
            symptoms: self.heeded(run).iter().map(|seen| seen.symptom.clone()).collect(),
            exposure: Exposure::of(test, Some(run)),
            test: test.clone(),
            run: run.clone(),
            found_after: self.lab.elapsed(),
            file: earlier.test,
            shrunk: None,
            replays: Some(Replays { rate: earlier.reproduced, was_finished: earlier.finished }),
            occurrences: 1,
        }
    }
}

/// How the file of an earlier finding has fared in this campaign.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replays {
    pub(super) rate: Rate,
    pub(super) was_finished: bool,
}
