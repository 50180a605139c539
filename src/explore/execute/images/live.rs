//! Tests that repeat the faults of a recording or of an image on running nodes. Pure.

use crate::{
    explore::{
        choose::terrain::{lane_of, step},
        record::recording::{Recorded, trigger},
        scope::Stage,
    },
    runner::image::Manifest,
    scenario::{NemesisSection, Test},
};
use nemesis::{AnyFault, IoError, Plan, Span};
use serde_json::{Value as Json, json};
use std::time::Duration;

/// How often a live plan repeats its crashes.
const ROUNDS: u64 = 5;

/// The `for` of a step. A disk stays full for as long as it did in the recording.
fn length_ms(full_ms: Option<u64>) -> u64 {
    full_ms.unwrap_or(200)
}

/// A test that does to running nodes what was done to those of a recording.
pub(super) fn of_recording(mut test: Test, recorded: &Recorded) -> Option<Test> {
    match (&recorded.injected, &recorded.parent) {
        (Some(_), _) => with_error(test, recorded),
        (None, Some(image)) => with_crashes(test, &image.manifest, recorded.took),
        (None, None) => {
            (test.load.time_limit, test.seed) = (Span::ms(1_000 * recorded.took.as_secs().max(5)), None);
            Some(test)
        }
    }
}

/// A test that injects the I/O error of a recording into running nodes, after a kill if it is of a recovery.
fn with_error(test: Test, recorded: &Recorded) -> Option<Test> {
    let injected = recorded.injected.as_ref()?;
    let ((stage, _), error) = &injected.hit.target;
    let error = if *error == IoError::SyncError { IoError::DiskError } else { *error };
    let mut fault =
        json!({"fault": error, "when": trigger(&recorded.calls[injected.call], injected.occurrence)?});
    recorded.calls[injected.call].role.iter().for_each(|role| fault["target"] = json!(role));
    let length = length_ms(injected.full_ms());
    let steps = match stage {
        Stage::Recovery => {
            vec![step(1_000, 200, &json!({"fault": "kill", "target": "all"})), step(1_100, length, &fault)]
        }
        _ => vec![step(0, length, &fault)],
    };
    let plan: Plan<AnyFault> = serde_json::from_value(json!({"steps": steps})).ok()?;
    let mut test = Test { nemesis: NemesisSection::of(&plan), seed: None, ..test };
    test.load.time_limit = Span::ms(1_000 * (5 + 2 * (injected.after.as_secs() + length / 1_000)));
    Some(test)
}

/// A test that crashes running nodes as an image says, once in each `round`. Triggers are not armed during the first start.
pub(super) fn with_crashes(test: Test, manifest: &Manifest, round: Duration) -> Option<Test> {
    let manifest = Some(manifest).filter(|it| it.had_served && it.io_error != Some(IoError::SyncError))?;
    let faults = manifest.crashes.iter().zip(&manifest.triggers).map(|(crash, when)| {
        let mut fault = match manifest.io_error.filter(|_| crash.kind.fails_writes()) {
            Some(error) => json!({"fault": error}),
            None => json!({"fault": crash.kind, "target": "all"}),
        };
        // A crash must not come before the error.
        let when = when.as_ref().filter(|_| manifest.io_error.is_none() || crash.kind.fails_writes());
        when.iter().for_each(|when| fault["when"] = json!(when));
        (fault, length_ms(manifest.full_ms.filter(|_| crash.kind.fails_writes())))
    });
    let faults: Vec<(Json, u64)> = faults.collect();
    let round = round.as_secs().max(3) * 1_000 + 2 * manifest.full_ms.unwrap_or(0);
    let steps = (0..ROUNDS).flat_map(|number| {
        let at = 2_000 + number * round;
        faults.iter().zip(0..).map(move |((fault, length), later)| match fault.get("when") {
            // One that is armed while the node is down fires during its recovery.
            Some(_) => step(at + later, *length, fault),
            None => step(at + later.min(1) * round / 2, *length, fault),
        })
    });
    let plan: Plan<AnyFault> = serde_json::from_value(json!({"steps": steps.collect::<Vec<_>>()})).ok()?;
    let mut test = Test { nemesis: NemesisSection::of(&plan), ..test };
    (test.load.time_limit, test.seed) = (Span::ms(2_000 + (ROUNDS + 1) * round), None);
    Some(test)
}

/// A test that also repeats the actions of a recording.
pub(super) fn with_actions(test: Test, actions: &[String]) -> Option<Test> {
    if actions.is_empty() {
        return Some(test);
    }
    let mut plan = test.plan().ok()?;
    plan.lanes.push(serde_json::from_value(lane_of(actions)).ok()?);
    Some(Test { nemesis: NemesisSection::of(&plan), ..test })
}
