//! Adds a failure to the finding that explains it, or confirms it as a new one.

use super::{
    cluster::{Checked, Patience},
    coverage::{Model, PointKey},
    evidence::{self, Failure},
    groups::{Class, error_of},
    job::{Attempt, Job},
    recording::Recorded,
};
use crate::{
    analysis::recovery,
    campaign::{Outcome, RunSummary, Symptom},
    explore::{outages::Outage, summary::Reported},
    lab::Claim,
    runner::options::RunOptions,
};
use std::sync::atomic::Ordering::Relaxed;

/// The point by which a failure is filed: that of its I/O error, or else of its crash.
fn point(recorded: &Recorded, shot: usize) -> PointKey {
    match &recorded.injected {
        Some(injected) => {
            let ((stage, point), error) = &injected.target;
            (*stage, format!("{error} at {point}"))
        }
        None => recorded.shots[shot].key(),
    }
}

impl Job<'_> {
    /// Files an attempt if it has failed. Returns its result if that failure is not confirmed.
    pub(super) fn file(&mut self, attempt: &Attempt) -> Result<Option<Checked>, String> {
        let Attempt { choice, image, checked: Checked::Failed(symptoms, detail), .. } = attempt else {
            return Ok(None);
        };
        let (phase, recorded) = (self.phase, &self.pool[choice.recording]);
        let _confirming = phase.shared.confirming.lock();
        let mut state = phase.state.lock();
        // A power failure may only return the files to a state in which a kill has failed.
        let origin = recorded.identical(choice.shot, image).map_or(*choice, |(other, _)| other);
        let (class, point) = (Class::of(symptoms, recorded, &origin), point(recorded, choice.shot));
        let mut neighbours =
            state.coverage.failing_neighbours(recorded, choice, |it| state.groups.has(&class, it));
        neighbours.push(recorded.shots[origin.shot].key());
        let error = error_of(&class, detail);
        if state.groups.join_by_error(&class, error.as_ref(), point.clone()) {
            return Ok(None);
        } else if let Some(merged) = state.groups.join(&class, choice.model, point.clone(), &neighbours) {
            merged.iter().for_each(|finding| evidence::delete(finding, &phase.settings.directory));
            return Ok(None);
        }
        let weight = u32::from(class.had_served || phase.settings.fail_on_first_start);
        state.suspects += weight;
        drop(state);
        match self.confirm(attempt, detail)? {
            Ok(finding) => self.add(class, error, point, finding),
            Err(Checked::Passed) => {
                let mut state = phase.state.lock();
                (state.unconfirmed, state.suspects) = (state.unconfirmed + 1, state.suspects - weight);
                return Ok(Some(Checked::Passed));
            }
            Err(other) => return Ok(Some(other)),
        }
        phase.state.lock().suspects -= weight;
        (phase.publish)();
        Ok(None)
    }

    /// The finding, or the result of a replay that did not fail.
    fn confirm(
        &mut self,
        Attempt { choice, image, .. }: &Attempt,
        detail: &str,
    ) -> Result<Result<Reported, Checked>, String> {
        let (phase, recorded) = (self.phase, &self.pool[choice.recording]);
        if phase.is_decided() {
            return Ok(Err(Checked::Unknown(
                "it failed once, and there was no time to confirm that".to_owned(),
                vec![],
            )));
        }
        let (id, test) = (phase.found.fetch_add(1, Relaxed) + 1, &phase.tests[recorded.workload]);
        phase.lab.say(&format!(
            "crash images: confirming a failure after {}",
            image.manifest.faults().join(", then ")
        ));
        let _alone = phase.lab.claim(Claim::Alone);
        let (control, its_test) = self.control.clone().expect("the first recording has a control");
        let is_movable =
            *self.is_movable.get_or_insert_with(|| self.cluster.passes_elsewhere(&its_test, &control));
        let failure = Failure { id, test, recorded, choice: *choice, image, detail, is_movable };
        let finding = match failure.confirm(phase, &self.cluster).map_err(|error| format!("{error:#}"))? {
            Ok(finding) => finding,
            Err(checked) => {
                self.cluster.be_more_patient();
                return Ok(Err(checked));
            }
        };
        // State outside the data directories, or an overloaded machine, would make this one fail too.
        if let Checked::Failed(_, why) | Checked::Unknown(why, _) =
            self.cluster.check(&its_test, &control, Patience::Long)
        {
            evidence::delete(&finding, &phase.settings.directory);
            return Err(format!(
                "an image that had recovered no longer does, so images prove nothing: {why}"
            ));
        }
        Ok(Ok(finding))
    }

    fn add(&self, class: Class, error: Option<String>, point: PointKey, finding: Reported) {
        let phase = self.phase;
        phase.lab.say(&format!(
            "finding {}: {}; {}",
            finding.id,
            finding.faults.join(", then "),
            finding.reproduced
        ));
        let replaced = phase.state.lock().groups.add(class, error, point, finding);
        replaced.iter().for_each(|finding| evidence::delete(finding, &phase.settings.directory));
    }

    /// Writes have had no answer since an I/O error. An ordinary run with that error decides whether the system
    /// hangs, since it waits much longer and repeats itself on a new cluster.
    pub(super) fn file_hang(&self, recorded: &Recorded) -> Checked {
        let (phase, _overtime) = (self.phase, self.phase.lab.overtime());
        let symptom =
            Symptom { checker: recovery::NAME.to_owned(), anomaly: recovery::DOES_NOT_RECOVER.to_owned() };
        if phase.settings.ignore.iter().any(|name| symptom.is_called(name)) {
            return Checked::Passed;
        }
        let _confirming = phase.shared.confirming.lock();
        let choice = super::coverage::Choice { recording: 0, shot: 0, model: Model::Kill };
        let class = Class {
            failed_file: Some(String::new()),
            ..Class::of(std::slice::from_ref(&symptom), recorded, &choice)
        };
        let (point, failed) = (point(recorded, 0), Checked::Failed(vec![symptom], String::new()));
        if phase.state.lock().groups.join(&class, Model::Kill, point.clone(), &[]).is_some() {
            return failed;
        }
        let id = phase.found.fetch_add(1, Relaxed) + 1;
        phase.lab.say(&format!("I/O errors: confirming that writes hang after {}", point.1));
        let test =
            evidence::live_error(&phase.tests[recorded.workload], recorded, &format!("{}-{id}", phase.name));
        let read = test.and_then(|test| phase.lab.read(&test.brief("").ok()?, &test).ok());
        let _alone = phase.lab.claim(Claim::Alone);
        let run = read
            .as_ref()
            .map(|test| phase.lab.run(test, &RunOptions::default(), &format!("replay of error {id}")));
        run.iter().for_each(RunSummary::delete_data);
        match read.as_ref().zip(run.as_ref()) {
            Some((test, run)) if !run.sightings.is_empty() => {
                self.add(class, None, point, evidence::of_live_run(phase, id, (test, run), recorded));
                failed
            }
            Some((_, run)) if run.outcome == Outcome::Valid => Checked::Passed,
            _ => {
                let why =
                    run.as_ref().map_or("it cannot be repeated".to_owned(), |run| run.objection.clone());
                let mut state = phase.state.lock();
                let what = format!("I/O error: {}", point.1);
                state.outages.extend(run.and_then(|run| Outage::of(what, &run.outages, run.folder.clone())));
                state.last_doubt = Some(format!(
                    "writes had no answer after {}, and its replay had no verdict: {why}",
                    point.1
                ));
                Checked::Unknown(why, Vec::new())
            }
        }
    }
}
