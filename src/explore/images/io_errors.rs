//! The phase `io-errors`: makes one call fail, lets the load go on, and checks images of what is left.
//!
//! ```text
//! load ─ the call fails ─ more load, or the node exits ─┬─ writes have no answer ─▶ a live run decides
//!                                                       └─ images after the next writes, and at the end
//! ```

use super::{
    State,
    cluster::Checked,
    coverage::{Choice, Counts, Model, Stage},
    injection::{Aim, Tried},
    job::{Attempt, FIRST_LOAD, Job},
    recording::Recorded,
    sampler::PATIENCE,
    schedule::Step,
};
use crate::{
    explore::summary::{self, Phase, Skipped, Unit},
    report::{columns::Table, html::table},
};
use maud::{Markup, html};
use nemesis::IoError;
use serde::Serialize;
use std::time::Duration;

/// How long a load waits for a point, and how long a recovery does once it serves.
const WAIT: Duration = FIRST_LOAD.saturating_add(Duration::from_secs(1));
const WAIT_IN_RECOVERY: Duration = Duration::from_millis(300);
/// How many images are checked of the time just after an error, each after a further acknowledged write.
const EARLY_IMAGES: usize = 2;

#[derive(Clone, Debug)]
pub(crate) struct ErrorPlan {
    pub(crate) errors: Vec<IoError>,
    /// The crashes that follow an error: a kill, a power failure or both, in this order.
    pub(crate) models: Vec<Model>,
}

/// The images of a trial, the one that needs the fewest faults first.
fn images(recorded: &Recorded, recording: usize, models: &[Model]) -> Vec<Choice> {
    let (last, mut all) = (recorded.shots.len() - 1, Vec::new());
    all.extend(models.iter().map(|&model| Choice { recording, shot: last, model }));
    let mut acknowledged = recorded.injected.as_ref().map_or(0, |it| it.clients.acknowledged_writes);
    let has_more = |shot: &usize| {
        let now = recorded.shots[*shot].clients.acknowledged_writes;
        std::mem::replace(&mut acknowledged, now) < now
    };
    let early = (0..last).filter(has_more).take(EARLY_IMAGES);
    all.extend(early.flat_map(|shot| models.last().map(|&model| Choice { recording, shot, model })));
    all
}

impl Job<'_> {
    pub(super) fn inject_errors(&mut self, plan: &ErrorPlan) -> Result<(), String> {
        let (phase, deadlines) = (self.phase, (self.phase.error_deadlines)(self.phase.lab.elapsed()));
        if self.first_look_ends.is_some() && !phase.is_over(deadlines) {
            self.record_next(Step::RecordLoad)?;
        }
        self.record_workloads(deadlines)?;
        let models = if phase.is_over(deadlines) { Vec::new() } else { self.survived_crashes(plan)? };
        if self.pool.len() == phase.tests.len() && !phase.is_over(deadlines) {
            self.record_next(Step::RecordRecovery)?;
        }
        while !phase.is_over(deadlines) && !models.is_empty() {
            let (state, began) = (phase.state.lock(), phase.lab.elapsed());
            let further =
                || (began < deadlines.further).then(|| state.injections.further(&mut self.rng)).flatten();
            let Some((workload, stage, aim)) = state.injections.open(self.number - 1).or_else(further) else {
                break;
            };
            drop(state);
            self.trial(workload, stage, aim, &models)?;
            let mut state = phase.state.lock();
            state.injecting = (state.injecting.0 + (phase.lab.elapsed() - began), state.injecting.1 + 1);
            drop(state);
            phase.report(false);
        }
        let state = phase.state.lock();
        let open = state.injections.0.values().filter(|tried| tried.is_open()).count() as u32;
        let each = state.injecting.0.checked_div(state.injecting.1).unwrap_or(state.recording);
        drop(state);
        phase.note_needed_budget(open * each, deadlines.all);
        Ok(())
    }

    /// The crashes that the idle system survives without an error. After the others, every error would be blamed.
    fn survived_crashes(&mut self, plan: &ErrorPlan) -> Result<Vec<Model>, String> {
        let mut survived = plan.models.clone();
        for (recording, &model) in
            (0..self.phase.tests.len()).flat_map(|at| plan.models.iter().map(move |it| (at, it)))
        {
            let choice = Choice { recording, shot: self.pool[recording].shots.len() - 1, model };
            if !self.pool[recording].shots[choice.shot].checks.contains_key(&model) {
                self.phase.state.lock().coverage.start(&self.pool, &choice);
                self.check(choice).and_then(|()| self.catch_up(true))?;
            }
            let result = self.pool[recording].shots[choice.shot].checks.get(&model);
            survived.retain(|other| *other != model || matches!(result, Some((_, Checked::Passed, _))));
        }
        Ok(survived)
    }

    /// Records a run until one of these errors has been injected, and checks what follows from it.
    fn trial(&mut self, workload: usize, stage: Stage, aim: Aim, models: &[Model]) -> Result<(), String> {
        let (phase, is_recovery) = (self.phase, stage == Stage::Recovery);
        let recovery = self.pool.get(phase.tests.len()).filter(|it| is_recovery && it.workload == workload);
        let (from, wait) =
            (recovery.and_then(|it| it.parent.clone()), if is_recovery { WAIT_IN_RECOVERY } else { WAIT });
        let recorded = self.record(workload, from, wait + 2 * PATIENCE, Some((aim.clone(), wait)));
        if phase.runner.is_interrupted() {
            return Ok(());
        }
        let recorded = match recorded {
            Ok(recorded) => recorded,
            Err(why) => {
                let (mut state, doubt) = (phase.state.lock(), Checked::Unknown(why.clone(), vec![]));
                aim.keys().take(1).for_each(|target| state.injections.finish(target, &doubt));
                state.last_doubt = Some(why);
                return Ok(());
            }
        };
        let Some(target) = recorded.injected.as_ref().map(|injected| injected.target.clone()) else {
            phase.state.lock().injections.missed(&aim);
            return Ok(());
        };
        let hang = if recorded.is_stuck { self.file_hang(&recorded) } else { Checked::Passed };
        let (mut choices, state) = (images(&recorded, self.pool.len(), models), phase.state.lock());
        // The error is not to blame where a crash alone fails.
        let point = |choice: &Choice| state.coverage.points.get(&recorded.shots[choice.shot].key());
        choices.retain(|choice| point(choice).is_none_or(|point| !point.has_failed(choice.model)));
        drop(state);
        if choices.is_empty() {
            choices.push(Choice {
                recording: self.pool.len(),
                shot: recorded.shots.len() - 1,
                model: models[0],
            });
        }
        let checked = self.check_trial(recorded, choices, models)?;
        let worst = match (checked, hang) {
            (_, hang @ Checked::Failed(..)) | (Some(Checked::Passed), hang) => Some(hang),
            (checked, _) => checked,
        };
        worst.inspect(|checked| phase.state.lock().injections.finish(&target, checked));
        Ok(())
    }

    /// The first result that is no pass. `None` if a check was interrupted.
    fn check_trial(
        &mut self,
        recorded: Recorded,
        choices: Vec<Choice>,
        models: &[Model],
    ) -> Result<Option<Checked>, String> {
        self.pool.push(recorded);
        let mut result = Ok(Some(Checked::Passed));
        for choice in choices {
            if result == Ok(Some(Checked::Passed)) {
                let attempt = self.attempt_with_fewest_faults(choice, models[0]);
                result = self.conclude(attempt);
            }
        }
        self.pool.pop();
        result
    }

    /// If an image fails, the `mildest` crash at that instant may do so too.
    fn attempt_with_fewest_faults(&mut self, choice: Choice, mildest: Model) -> Attempt {
        let (attempt, has_failed) =
            (self.attempt(choice), |it: &Attempt| matches!(it.checked, Checked::Failed(..)));
        let is_open = has_failed(&attempt) && choice.model != mildest;
        let milder = is_open.then(|| self.attempt(Choice { model: mildest, ..choice }));
        milder.filter(has_failed).unwrap_or(attempt)
    }
}

/// The results of the phase, for `explore.json`, the terminal and the page.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ErrorSummary {
    errors: Vec<IoError>,
    /// The crashes that followed them.
    models: Vec<Model>,
    points: Vec<Injected>,
}

#[derive(Clone, Debug, Serialize)]
struct Injected {
    stage: Stage,
    point: String,
    error: IoError,
    #[serde(flatten)]
    results: Counts,
    /// Whether its point did not occur again.
    unreached: bool,
}

impl State {
    /// `None` if nothing has been recorded.
    pub(in crate::explore) fn error_summary(&self, plan: &ErrorPlan) -> Option<ErrorSummary> {
        let row = |(((stage, point), error), tried): (&((Stage, String), IoError), &Tried)| Injected {
            stage: *stage,
            point: hosts::secrets::mask(point).into_owned(),
            error: *error,
            results: tried.results,
            unreached: tried.is_unreached(),
        };
        let (errors, models, points) =
            (plan.errors.clone(), plan.models.clone(), self.injections.0.iter().map(row));
        (self.recordings > 0).then(|| ErrorSummary { errors, models, points: points.collect() })
    }
}

impl Injected {
    fn has_verdict(&self) -> bool {
        self.results.valid + self.results.invalid > 0
    }
}

impl ErrorSummary {
    pub(in crate::explore) fn trials(&self) -> u32 {
        self.points.iter().map(|it| it.results.total()).sum()
    }

    /// Whether a trial of the error of this name had a verdict.
    pub(in crate::explore) fn has_checked(&self, fault: &str) -> bool {
        self.points.iter().any(|it| it.error.name() == fault && it.has_verdict())
    }

    pub(in crate::explore) fn tried(&self) -> Vec<summary::Tried> {
        let row = |error: &IoError| {
            let sum = |field: fn(&Counts) -> u32| {
                self.points.iter().filter(|it| it.error == *error).map(|it| field(&it.results)).sum()
            };
            (sum(Counts::total) > 0).then(|| summary::Tried {
                phase: Phase::IoErrors,
                what: format!("{error} at a call"),
                valid: sum(|it| it.valid),
                invalid: sum(|it| it.invalid),
                inconclusive: sum(|it| it.inconclusive),
            })
        };
        self.errors.iter().filter_map(row).collect()
    }

    /// `is_needed` says that a pass needs them all.
    pub(in crate::explore) fn not_tried(&self, is_needed: bool) -> Vec<Skipped> {
        let rest = if is_needed { "" } else { "; a pass needs them all only if --phases names io-errors" };
        let reasons = [
            (true, "two further runs did not reach their calls, so a pass does not need them".to_owned()),
            (false, format!("no time was left, or they had no verdict{rest}")),
        ];
        let row = |(unreached, why)| {
            let count =
                self.points.iter().filter(|it| !it.has_verdict() && it.unreached == unreached).count();
            (count > 0).then(|| {
                Skipped::new(format!("{count} of {} I/O errors", self.points.len()), why)
                    .counted(count, Unit::IoError)
            })
        };
        reasons.into_iter().filter_map(row).collect()
    }

    pub(in crate::explore) fn checked(&self) -> String {
        let errors = Vec::from_iter(self.errors.iter().map(|error| error.name())).join(", ");
        let models = Vec::from_iter(self.models.iter().map(|model| model.fault().name())).join(", ");
        let checked = self.points.iter().filter(|it| it.has_verdict()).count();
        format!("{checked} of {} checked ({errors}; each followed by {models})", self.points.len())
    }

    pub(in crate::explore) fn coverage(&self) -> Markup {
        let row = |it: &Injected| {
            let result = if it.unreached { "not reached".to_owned() } else { it.results.in_words() };
            vec![it.point.clone(), it.stage.name().to_owned(), it.error.to_string(), result]
        };
        let mut points = Vec::from_iter(&self.points);
        points.sort_by_key(|it| it.results.invalid == 0);
        let rows = Table {
            header: vec!["point", "stage", "error", "result"],
            rows: points.into_iter().map(row).collect(),
            numbers: 1,
        };
        html! {
            @if !self.points.is_empty() { details open[self.points.len() <= 60] { summary { "I/O errors" } (table(&rows)) } }
        }
    }
}
