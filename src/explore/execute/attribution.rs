//! Attributes the failures of live runs to saved findings, so that a known one is neither reported nor shrunk again.

use super::Campaign;
use crate::{
    analysis::damage::Damage,
    campaign::{RunSummary, Sighting},
    explore::{
        choose::scheduler::Scheduler,
        conclude::standing::{Standing, failures},
        record::{
            Ledger, Observation,
            attribution::{Attribution, Certainty},
            findings::{Exposure, Finding},
        },
    },
    scenario::Test,
    shrink::related_sighting,
};
use std::collections::BTreeSet;

impl Campaign<'_> {
    /// Whether the saved finding at a position has failures of its own. Those of one that has not recurred become a new
    /// finding, which is shrunk, unless nothing would be gained by that.
    pub(super) fn takes_failures(&self, at: usize) -> bool {
        let saved = &self.settings.saved[at];
        saved.has_recurred()
            || saved.is_known()
            || self.subject.only_replays()
            || saved.may_recur_on(self.settings.identity.program.as_deref())
    }

    /// Whether a failure can be one of the saved finding at a position. Greater damage than a known one has is a new
    /// finding, unless the known one's own replay does it too.
    pub(super) fn may_own(&self, ledger: &Ledger, at: usize, run: &RunSummary) -> bool {
        self.takes_failures(at) && (!ledger.is_lesser(at, run.damage_per_fault()) || ledger.has_grown(at))
    }

    fn cause(
        &self,
        (scheduler, ledger): (&Scheduler<'_>, &Ledger),
        seen: &Sighting,
        test: &Test,
        run: &RunSummary,
    ) -> Option<Attribution> {
        let (may_own, still_fails) = (|at| self.may_own(ledger, at, run), |at| ledger.has_failure_of(at));
        scheduler.causes.of_run(&self.settings.saved, seen, test, run, [&may_own, &still_fails])
    }

    /// Attributes each anomaly of a run that only shows a known finding, where one with greater damage was looked for.
    /// Returns those anomalies.
    pub(super) fn attribute_lesser(&self, failure: &Observation, wanted: Damage) -> Vec<String> {
        let Some(test) = &failure.test else { return Vec::new() };
        let (scheduler, mut ledger) = (self.scheduler.lock(), self.ledger.lock());
        let mut lesser = Vec::new();
        for seen in &failure.run.sightings {
            if let Some(it) = self.cause((&scheduler, &ledger), seen, test, &failure.run)
                && it.certainty == Certainty::Certain
                && ledger.is_lesser(it.saved, wanted)
                && !ledger.is_lesser(it.saved, failure.run.damage_per_fault())
            {
                ledger.attribute(failure.id, it);
                lesser.push(seen.symptom.anomaly.clone());
            }
        }
        lesser
    }

    /// Returns the anomalies of a run that no known finding excuses.
    pub(super) fn attribute(
        &self,
        scheduler: &Scheduler<'_>,
        failure: &Observation,
        test: &Test,
    ) -> Vec<Sighting> {
        let (mut ledger, mut open) = (self.ledger.lock(), Vec::new());
        for seen in &failure.run.sightings {
            if ledger.attribution(failure, &seen.symptom).is_none()
                && let Some(attribution) = self.cause((scheduler, &ledger), seen, test, &failure.run)
            {
                ledger.attribute(failure.id, attribution);
            }
            open.extend(
                (ledger.known(failure, &seen.symptom) != Some(Certainty::Certain)).then(|| seen.clone()),
            );
        }
        open
    }

    /// Attributes the failures of a finding by its shrunk test. Returns whether it is a known one, and has been removed.
    pub(super) fn attribute_shrunk(&self, scheduler: &mut Scheduler<'_>, finding: &Finding) -> bool {
        let (saved, symptom) = (&self.settings.saved, &finding.sighting.symptom);
        let shrunk = finding.shrunk.as_ref().filter(|it| it.has_recurred());
        let Some((test, run)) = shrunk.and_then(|it| Some((&it.test, it.run.as_ref()?))) else {
            return false;
        };
        let at = scheduler.findings.0.iter().position(|it| it.id == finding.id);
        let Some((at, seen)) = at.zip(related_sighting(run, symptom)) else { return false };
        let attribution = self.cause((scheduler, &self.ledger.lock()), seen, test, run);
        if attribution.as_ref().is_some_and(|it| it.certainty == Certainty::Possible) && !finding.is_minimal()
        {
            return false;
        }
        let (certain, mut ledger) =
            (attribution.filter(|it| it.certainty == Certainty::Certain), self.ledger.lock());
        for (number, id) in scheduler.findings.0[at].observations.iter().enumerate() {
            let earlier =
                ledger.attribution(ledger.get(*id), symptom).filter(|it| it.certainty == Certainty::Possible);
            let new = match &certain {
                Some(it) => (number == 0 || earlier.is_some()).then(|| it.clone()),
                None => earlier.map(|it| Attribution { certainty: Certainty::Distinct, ..it.clone() }),
            };
            new.into_iter().for_each(|it| ledger.attribute(*id, it));
        }
        let is_excused =
            ledger.known(ledger.get(finding.observations[0]), symptom) == Some(Certainty::Certain);
        let Some(known) = certain.filter(|_| is_excused) else { return false };
        self.lab.say(&format!("finding {} is the known {}", finding.id, saved[known.saved].name));
        scheduler.causes.clear(known.saved, Exposure::of(&finding.test, Some(&finding.run)), symptom);
        scheduler.findings.0.remove(at).run.delete_data();
        true
    }

    /// The workloads that a known finding has failed without faults.
    pub(super) fn masked_by_known(&self) -> BTreeSet<String> {
        let ledger = self.ledger.lock();
        let known = failures(&ledger).filter(|it| it.standing == Standing::Known);
        let files = known.filter_map(|it| ledger.attribution(it.observation, &it.sighting.symptom));
        let files = files.map(|it| &ledger.saved()[it.saved].file);
        files
            .filter(|it| it.crashes.is_empty() && it.faults().is_empty())
            .map(|it| it.workload.clone())
            .collect()
    }
}
