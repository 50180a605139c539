//! The rule of confirmation, for runs, recordings, images and replays alike.
//!
//! An anomaly is confirmed once it has appeared in an execution none of whose shortcuts can have caused it. It is
//! explained if a shortcut in time can have caused it, and a replay without that shortcut has passed. Anything else
//! stays unconfirmed, and prevents a pass.

use crate::{
    analysis::{guards::GuardKind, recovery, restarts},
    campaign::{Outcome, RunSummary, Sighting, Symptom},
    explore::record::{Ledger, Observation, ObservationId, Role, Shortcut, attribution::Certainty},
    scenario::logs::LogsSection,
    shrink::related_sighting,
};

pub(super) const LOGS: &str = "log-patterns";
/// How often an image must fail again, while its real files recover, before the copy is held to be at fault.
pub(crate) const UNFAITHFUL_REPLAYS: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Confirmed,
    Unconfirmed,
    ExplainedBy(Shortcut),
    /// It has the cause of a finding that the user has marked as known.
    Known,
}

/// One anomaly of one execution.
pub(crate) struct Failure<'a> {
    pub(crate) observation: &'a Observation,
    pub(crate) sighting: &'a Sighting,
    pub(crate) standing: Standing,
}

/// All that can decide the verdict.
pub(crate) fn failures(ledger: &Ledger) -> impl Iterator<Item = Failure<'_>> {
    ledger.observations().filter(|it| !it.purpose.is_lesser).flat_map(|it| of_observation(ledger, it))
}

pub(crate) fn of_observation<'a>(
    ledger: &'a Ledger,
    observation: &'a Observation,
) -> impl Iterator<Item = Failure<'a>> {
    let of_one =
        |sighting| Failure { observation, sighting, standing: standing(ledger, observation, sighting) };
    observation.run.sightings.iter().map(of_one)
}

fn standing(ledger: &Ledger, failure: &Observation, seen: &Sighting) -> Standing {
    if ledger.known(failure, &seen.symptom) == Some(Certainty::Certain) {
        return Standing::Known;
    }
    if is_confirmed(ledger, &[failure.id], &seen.symptom) {
        return Standing::Confirmed;
    }
    let explanation = suspects(failure, seen).find(|shortcut| explains(ledger, failure, *shortcut));
    explanation.map_or(Standing::Unconfirmed, Standing::ExplainedBy)
}

/// Whether one of these failures, or an execution that examined one, proves this symptom or a related one. One that
/// may be of a known finding proves nothing new.
pub(crate) fn is_confirmed(ledger: &Ledger, failures: &[ObservationId], symptom: &Symptom) -> bool {
    let mut all = failures.iter().flat_map(|id| ledger.follow_ups(*id).chain([ledger.get(*id)]));
    all.any(|it| {
        related_sighting(&it.run, symptom)
            .filter(|seen| ledger.known(it, &seen.symptom) <= Some(Certainty::Distinct))
            .is_some_and(|seen| suspects(it, seen).all(|shortcut| is_ruled_out(ledger, it, seen, shortcut)))
    })
}

/// The outcome of an execution, which is valid if all of its anomalies are explained.
pub(crate) fn outcome(ledger: &Ledger, observation: &Observation) -> Outcome {
    let is_explained = |seen| matches!(standing(ledger, observation, seen), Standing::ExplainedBy(_));
    match observation.has_failed() && observation.run.sightings.iter().all(is_explained) {
        true => Outcome::Valid,
        false => observation.run.outcome,
    }
}

/// The shortcuts of an execution that can have caused one of its anomalies.
pub(crate) fn suspects(failure: &Observation, seen: &Sighting) -> impl Iterator<Item = Shortcut> {
    let (checker, anomaly) = (&*seen.symptom.checker, &*seen.symptom.anomaly);
    let is_hang = (checker, anomaly) == (recovery::NAME, recovery::DOES_NOT_RECOVER);
    let is_start = |it: &Sighting, name| it.symptom.checker == restarts::NAME && it.symptom.anomaly == name;
    let is_refusal =
        move |it: &Sighting| is_start(it, "does-not-restart") || is_start(it, restarts::FIRST_START);
    failure.purpose.shortcuts.iter().copied().filter(move |shortcut| match shortcut {
        Shortcut::ShortDeadline => {
            is_hang || is_start(seen, "does-not-serve") || is_start(seen, restarts::FIRST_START)
        }
        Shortcut::ShortWait => seen.symptom.may_be_late() && checker != LOGS,
        Shortcut::NoLeaseWait => {
            is_refusal(seen) || checker == LOGS && failure.run.sightings.iter().any(is_refusal)
        }
        Shortcut::EarlyEnd => checker == LOGS,
        Shortcut::NoHangReplay => is_hang,
        Shortcut::SharedCpu => !is_independent_of_speed(failure, seen),
        Shortcut::ReusedCluster
        | Shortcut::SharedPort
        | Shortcut::FewerNodes
        | Shortcut::CopiedState
        | Shortcut::AlteredImage
        | Shortcut::EarlierCampaign => true,
    })
}

/// Whether no correct system shows it, however slowly it runs.
fn is_independent_of_speed(failure: &Observation, seen: &Sighting) -> bool {
    let Some(test) = &failure.test else { return false };
    match &*seen.symptom.checker {
        recovery::NAME => seen.symptom.anomaly == recovery::CRASHED,
        restarts::NAME => false,
        // The default patterns match crashes. The user's may match a complaint about slowness.
        LOGS => test.logs.patterns == LogsSection::default().patterns,
        _ => {
            seen.example.as_ref().is_some_and(|anomaly| !anomaly.operations.is_empty())
                && failure.run.settling.given_up.is_none()
                && !test.samples_replicas()
        }
    }
}

/// Whether other executions show that a shortcut was not the cause.
fn is_ruled_out(ledger: &Ledger, failure: &Observation, seen: &Sighting, shortcut: Shortcut) -> bool {
    let shows_it = |other: &Observation| related_sighting(&other.run, &seen.symptom).is_some();
    match (shortcut, failure.purpose.role) {
        (Shortcut::NoHangReplay, _) => ledger.observations().any(|other| {
            other.id != failure.id && shows_it(other) && !other.took_shortcut(Shortcut::ShortDeadline)
        }),
        (Shortcut::FewerNodes, Role::Reduction(original)) => shows_it(ledger.get(original)),
        // State outside the image, or an overloaded machine, would make the control fail too.
        (Shortcut::CopiedState, Role::Replay(original)) => ledger.follow_ups(original).any(|it| {
            it.purpose.role == Role::Control(original)
                && it.id > failure.id
                && it.run.outcome == Outcome::Valid
        }),
        _ => false,
    }
}

/// Whether other executions show that a shortcut was the cause.
fn explains(ledger: &Ledger, failure: &Observation, shortcut: Shortcut) -> bool {
    let follow_ups = |id, role: fn(ObservationId) -> Role| {
        ledger.follow_ups(id).filter(move |it| it.purpose.role == role(id))
    };
    match shortcut {
        Shortcut::ShortDeadline | Shortcut::ShortWait | Shortcut::NoLeaseWait | Shortcut::EarlyEnd => {
            let replays = || follow_ups(failure.id, Role::Replay);
            replays().all(|it| !it.has_failed())
                && replays().any(|it| {
                    !it.took_shortcut(shortcut)
                        && has_survived_its_faults(&it.run)
                        && (shortcut != Shortcut::EarlyEnd || it.run.has_deliberate_exit)
                })
        }
        Shortcut::CopiedState => {
            let image = failure.purpose.role.parent().unwrap_or(failure.id);
            let replays = || follow_ups(image, Role::Replay);
            replays().count() >= UNFAITHFUL_REPLAYS
                && replays().all(|it| it.has_failed())
                && follow_ups(image, Role::InPlace).any(|it| it.run.outcome == Outcome::Valid)
        }
        Shortcut::AlteredImage => true,
        Shortcut::NoHangReplay
        | Shortcut::ReusedCluster
        | Shortcut::SharedCpu
        | Shortcut::SharedPort
        | Shortcut::FewerNodes
        | Shortcut::EarlierCampaign => false,
    }
}

/// Whether all faults of a replay happened, and the system recovered. It may have been slow meanwhile.
fn has_survived_its_faults(run: &RunSummary) -> bool {
    let is_slowness = |kind: GuardKind| kind.is_underserved() || kind == GuardKind::NoSuccessAfterFaults;
    match &run.guards[..] {
        [] => run.outcome == Outcome::Valid,
        guards => guards.iter().all(|guard| is_slowness(guard.kind)),
    }
}
