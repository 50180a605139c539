//! Adds a failure to the finding that explains it, or makes the executions that can confirm it as a new one.

use super::{
    evidence::{self, Failure},
    job::{Attempt, Job},
    lab::Order,
    live,
};
use crate::{
    analysis::recovery,
    campaign::{Outcome, Sighting},
    explore::{
        conclude::standing::{self, Standing, failures, is_confirmed, suspects},
        record::{
            Observation, Role, Shortcut,
            groups::{Class, error_of},
            recording::{Choice, Recorded},
            reported::{Reported, Search},
        },
        scope::{Model, PointKey, node_errors::detail},
    },
    lab::Claim,
    runner::options::RunOptions,
    scenario::Test,
    shrink::are_related,
};
use std::{sync::Arc, time::Duration};

/// So many failures that did not recur keep their files. Later ones also get only one replay.
const MOST_UNCONFIRMED: usize = 3;
/// No further replay of a failure begins after this time.
const REPLAY_TIME: Duration = Duration::from_secs(30);
/// The most live runs for the failure of a recording, and the most further recordings.
const REPLAYS: usize = 3;
const ONLY_RECORDED: &str =
    "It recurred in a second recording, whose calls are slower, but not in the runs of its test file.";

/// The point by which a failure is filed: that of its I/O error, or else of its crash.
fn point(recorded: &Recorded, shot: usize) -> PointKey {
    match &recorded.injected {
        Some(injected) => {
            let (stage, point) = recorded.key(injected.call);
            (stage, format!("{} at {point}", injected.hit.target.1))
        }
        None => recorded.shots[shot].key(),
    }
}

impl Job<'_, '_> {
    /// Files an image that has failed. It is then invalid, valid if it has been explained, or else unknown.
    pub(super) fn file_image(&mut self, Attempt { check, image, .. }: &Attempt) -> Result<Outcome, String> {
        let (shared, choice, observation) = (self.shared, check.choice, &*check.observation);
        let saved = self.attribute(observation, &self.pool[choice.recording], Some((choice, image)));
        if self.is_excused(observation) || saved.is_none() && self.fails_in_simpler_image(check)? {
            return Ok(Outcome::Invalid);
        }
        let (campaign, recorded) = (shared.campaign, &self.pool[choice.recording]);
        let (_confirming, mut state) = (shared.confirming.lock(), campaign.images.lock());
        // A power failure may only return the files to a state in which a kill has failed.
        let origin = recorded.identical(choice.shot, image).map_or(choice, |other| other.choice);
        let (class, point) = (
            Class { saved, ..Class::of(&observation.run.sightings, recorded, &origin) },
            point(recorded, choice.shot),
        );
        let mut neighbours =
            state.order.failing_neighbours(recorded, &choice, |it| state.groups.has(&class, it));
        neighbours.push(recorded.shots[origin.shot].key());
        let error = observation.run.sightings.iter().find_map(|seen| error_of(&class, &detail(seen)));
        let member = (point.clone(), observation.id);
        if state.groups.join_by_error(&class, error.as_ref(), member.clone()) {
            return Ok(Outcome::Invalid);
        } else if let Some(merged) = state.groups.join(&class, choice.model, member, &neighbours) {
            merged.iter().for_each(|finding| evidence::delete(finding, &campaign.settings.directory));
            return Ok(Outcome::Invalid);
        }
        drop(state);
        if shared.is_decided() {
            return Ok(Outcome::Unknown);
        }
        campaign.lab.say(&format!("crash images: confirming a failure after {}", observation.purpose.what));
        let _alone = campaign.lab.claim(Claim::Alone);
        if let Some(finding) =
            class.failure.is_none().then(|| self.without_crash(observation, recorded)).flatten()
        {
            return Ok(self.add(
                observation,
                (Class { needs_power_failure: false, ..class }, error, point),
                finding,
            ));
        }
        let (control, its_test) = self.control.clone().expect("the first recording has a control");
        let is_movable =
            *self.is_movable.get_or_insert_with(|| self.cluster.passes_elsewhere(&its_test, &control));
        let (id, test) = (campaign.next_finding_id(), &shared.tests[recorded.workload]);
        let failure = Failure { id, test, recorded, choice, image, observation, is_movable };
        let mut finding = failure.replay(self).map_err(|error| format!("{error:#}"))?;
        if finding.confirmed {
            self.check_control(observation)
                .inspect_err(|_| evidence::delete(&finding, &campaign.settings.directory))?;
            finding.caveats.extend(saved.is_none().then(|| self.inject_again(observation, choice)).flatten());
        }
        let outcome = self.add(observation, (class, error, point), finding);
        if outcome == Outcome::Valid {
            self.cluster.be_more_patient();
        }
        Ok(outcome)
    }

    /// The same for a recording. Its anomaly came before any crash, so an image would only repeat its history. The
    /// finding's test therefore does the same to running nodes.
    pub(super) fn file_recording(
        &self,
        failure: &Observation,
        order: &Order,
        recorded: &Recorded,
    ) -> Result<Outcome, String> {
        let (shared, campaign, seen) = (self.shared, self.shared.campaign, &failure.run.sightings[0]);
        let saved = self.attribute(failure, recorded, None);
        if self.is_excused(failure) {
            return Ok(Outcome::Invalid);
        }
        let (_overtime, _confirming) = (campaign.lab.overtime(), shared.confirming.lock());
        let mut class = Class::of(
            &[],
            recorded,
            &Choice { recording: 0, shot: recorded.shots.len() - 1, model: Model::Kill },
        );
        (class.had_served, class.failure, class.saved) = (true, Some(seen.symptom.to_string()), saved);
        // Each confirmation of a hang takes minutes, so hangs are one finding, whatever their file is.
        class
            .failed_file
            .iter_mut()
            .filter(|_| seen.symptom.anomaly == recovery::DOES_NOT_RECOVER)
            .for_each(String::clear);
        let point = point(recorded, recorded.shots.len() - 1);
        let has_joined = campaign
            .images
            .lock()
            .groups
            .join(&class, Model::Kill, (point.clone(), failure.id), &[])
            .is_some();
        if has_joined || recorded.injected.is_none() && self.is_known(seen) {
            return Ok(Outcome::Invalid);
        } else if shared.is_decided() {
            return Ok(Outcome::Unknown);
        }
        let id = campaign.next_finding_id();
        let named = Test { name: format!("{}-{id}", campaign.subject.name), ..order.test.clone() };
        let Some(test) =
            live::of_recording(named, recorded).and_then(|it| live::with_actions(it, &order.actions))
        else {
            return Ok(Outcome::Unknown);
        };
        campaign.lab.say(&format!("{}: confirming `{}`", failure.title(), seen.symptom.anomaly));
        let _alone = campaign.lab.claim(Claim::Alone);
        let replays = self.replay_live(failure, &test, order.test.seed.unwrap_or_default());
        let mut finding = evidence::of_live_test(campaign.lab, id, &test, recorded, failure, &replays);
        if finding.confirmed {
            finding = self.without_faults(id, &test, failure, recorded).unwrap_or(finding);
        } else if self.record_again(failure, order, recorded)? {
            (finding.confirmed, finding.caveats) = (true, vec![ONLY_RECORDED]);
            let search =
                Search::of(&shared.tests[order.workload], &recorded.earlier_faults(), &order.actions);
            finding.search = Some(search);
        }
        Ok(self.add(failure, (class, None, point), finding))
    }

    fn is_known(&self, seen: &Sighting) -> bool {
        failures(&self.shared.campaign.ledger.lock())
            .any(|it| it.standing == Standing::Confirmed && are_related(&it.sighting.symptom, &seen.symptom))
    }

    fn replay_live(&self, failure: &Observation, test: &Test, seed: u64) -> Vec<Arc<Observation>> {
        let (campaign, seed) = (self.shared.campaign, std::cell::Cell::new(seed));
        let Some(file) =
            campaign.lab.write(test, "").ok().and_then(|file| campaign.lab.read(&file, test).ok())
        else {
            return vec![];
        };
        self.repeat(failure, REPLAYS, &|| {
            let (test, label) = (
                Test { seed: Some(seed.replace(seed.get() + 1)), ..file.clone() },
                format!("replay of {}", failure.purpose.what),
            );
            let replay =
                campaign.observe(failure.follow_up(Role::Replay), &test, &RunOptions::default(), &label);
            replay.run.delete_data();
            replay
        })
    }

    /// Repeats a recording, since a live run cannot inject every error and has other timing. Returns whether its
    /// failure recurred, with the control still passing.
    fn record_again(
        &self,
        failure: &Observation,
        order: &Order,
        recorded: &Recorded,
    ) -> Result<bool, String> {
        let seen = &failure.run.sightings[0];
        // Only a live run rules out the other causes of a hang.
        let can_prove = seen.symptom.anomaly != recovery::DOES_NOT_RECOVER
            && suspects(failure, seen).all(|it| it == Shortcut::CopiedState);
        if !can_prove || self.control.is_none() || !recorded.outside.is_empty() {
            return Ok(false);
        }
        let mut order = order.clone();
        if let Some((trial, injected)) = order.trial.as_mut().zip(recorded.injected.as_ref()) {
            trial.aim = trial.aim.clone().only(&injected.hit.aimed);
        }
        let replays =
            self.repeat(failure, REPLAYS, &|| self.cluster.record(&order, Role::Replay(failure.id)).0);
        if replays.iter().any(|it| it.has_failed()) {
            self.check_control(failure)?;
        }
        Ok(is_confirmed(&self.shared.campaign.ledger.lock(), &[failure.id], &seen.symptom))
    }

    /// Replays a failure until it has recurred or is explained, at most so many times.
    pub(super) fn repeat(
        &self,
        failure: &Observation,
        most: usize,
        replay: &dyn Fn() -> Arc<Observation>,
    ) -> Vec<Arc<Observation>> {
        let (shared, began, mut all) = (self.shared, self.shared.now(), Vec::new());
        let is_minor =
            failure.purpose.is_lesser || shared.campaign.images.lock().unconfirmed.len() >= MOST_UNCONFIRMED;
        loop {
            let is_settled = all.push_mut(replay()).has_failed() || self.is_explained(failure);
            if is_settled
                || is_minor
                || all.len() == most
                || shared.is_stopped()
                || shared.now() > began + REPLAY_TIME
            {
                return all;
            }
        }
    }

    fn is_explained(&self, failure: &Observation) -> bool {
        standing::outcome(&self.shared.campaign.ledger.lock(), failure) == Outcome::Valid
    }

    /// Lists a finding according to the standing of its failure. The ledger keeps that in any case.
    fn add(
        &self,
        failure: &Observation,
        (class, error, point): (Class, Option<String>, PointKey),
        finding: Reported,
    ) -> Outcome {
        let (campaign, mut state) = (self.shared.campaign, self.shared.campaign.images.lock());
        let (outcome, dropped) = if finding.confirmed {
            campaign
                .lab
                .say(&format!("finding {}: {}; {}", finding.id, failure.purpose.what, finding.reproduced));
            if campaign.settings.findings.is_some() && class.saved.is_none() && !failure.purpose.is_lesser {
                state.first_found.get_or_insert(self.shared.now());
                state.unmeasured.push((finding.id, campaign.lab.overtime()));
            }
            (Outcome::Invalid, state.groups.add(class, error, (point, failure.id), finding))
        } else if self.is_explained(failure) {
            (Outcome::Valid, vec![finding])
        } else if state.unconfirmed.len() < MOST_UNCONFIRMED && !failure.purpose.is_lesser {
            state.unconfirmed.push(evidence::completed(&finding, &[point].into(), &[failure.id]));
            (Outcome::Unknown, Vec::new())
        } else {
            (Outcome::Unknown, vec![finding])
        };
        drop(state);
        dropped.iter().for_each(|finding| evidence::delete(finding, &campaign.settings.directory));
        campaign.publish();
        outcome
    }
}
