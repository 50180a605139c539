//! What a campaign has left out, and each of its goals that lacks evidence.

use super::{evidence::Evidence, images::ImageSummary, log, role_traffic::RoleTraffic, states};
use crate::explore::{
    record::{Ledger, Note, OWN_PLAN, Requirement},
    scope::{Phase, Skipped, Stage, Unit},
};
use std::collections::BTreeMap;

/// `with_first_start` says that a pass needs the images of the first start.
pub(super) fn not_tried(
    evidence: &Evidence<'_>,
    images: Option<&ImageSummary>,
    with_first_start: bool,
) -> Vec<Skipped> {
    let ledger = evidence.ledger;
    let noted =
        ledger.notes().filter_map(|it| if let Note::Skipped(row) = it { Some(row.clone()) } else { None });
    let mut all = Vec::from_iter(noted.chain(unmet_goals(evidence)));
    all.extend(RoleTraffic::of(ledger).and_then(|(traffic, why)| {
        let pairs = Some(traffic.silent_pairs()).filter(|pairs| !pairs.is_empty())?.join(", ");
        let why = format!("none passed a proxy; any sent to a real address were missed, since {why}");
        Some(Skipped::new(format!("messages between {pairs}"), why))
    }));
    all.extend(ledger.image_obstacle().map(|why| Skipped::new("crash images", why)));
    all.extend(images.into_iter().flat_map(|images| open_points(ledger, images, with_first_start)));
    all
}

/// Why a goal has not been attempted.
fn pending(evidence: &Evidence<'_>) -> &'static str {
    let ledger = evidence.ledger;
    if ledger.is_interrupted() || !ledger.notes().any(|it| matches!(it, Note::Finished { is_early: false })) {
        "it has not had its turn"
    } else if !evidence.is_met(&Requirement::AnyRun) && evidence.results(&Requirement::AnyRun).total() > 0 {
        "no workload has a verdict without faults"
    } else {
        "no time was left"
    }
}

fn unmet_goals(evidence: &Evidence<'_>) -> Vec<Skipped> {
    let (ledger, pending) = (evidence.ledger, pending(evidence));
    let (mut all, mut messages, mut errors) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    let (states, mut aims) = (states::all(evidence), BTreeMap::new());
    let goals = || ledger.goals().iter().map(|goal| &goal.requirement);
    let of_workload = |name: &String| evidence.results(&Requirement::Workload(name.clone()));
    let was_run =
        |name: &String| log::runs(ledger).any(|it| it.purpose.what == *name && it.run.outcome.is_verdict());
    let lacks_recording =
        !evidence.is_met(&Requirement::Recording(Stage::Load)) && ledger.image_obstacle().is_none();
    for requirement in goals().filter(|it| !evidence.is_met(it)) {
        let why = match requirement {
            Requirement::UnderFaults(name) if of_workload(name).invalid > 0 => "it fails without faults",
            Requirement::UnderFaults(name) if of_workload(name).valid == 0 => {
                "it has no verdict without faults"
            }
            Requirement::Probe(name) | Requirement::Pattern(name) if was_run(name) => {
                "a step missed its target"
            }
            _ if evidence.results(requirement).total() > 0 => {
                evidence.waiver(requirement).unwrap_or("it had no verdict")
            }
            _ => evidence.waiver(requirement).unwrap_or(pending),
        };
        let mut add = |what: String, unit: Option<Unit>| {
            all.push(Skipped { amount: unit.map(|unit| (1, unit)), ..Skipped::new(what, why) });
        };
        match requirement {
            Requirement::Workload(name) if of_workload(name).total() == 0 => {
                add(format!("workload {name}"), Some(Unit::Workload))
            }
            Requirement::UnderFaults(name) if of_workload(name).total() > 0 => {
                add(format!("faults under the workload {name}"), Some(Unit::Workload));
            }
            Requirement::Pair { workload, fault } => {
                add(format!("{fault} under the workload {workload}"), None)
            }
            Requirement::Probe(name) if name == OWN_PLAN => add(name.clone(), None),
            Requirement::Probe(name) => add(format!("probe: {name}"), Some(Unit::Probe)),
            Requirement::Pattern(name) => add(format!("swarm: {name}"), Some(Unit::Pattern)),
            Requirement::Setting(setting) => add(format!("the setting {setting}"), None),
            // The table of states has those that were tried but not reached.
            Requirement::State(name)
                if states.iter().any(|it| it.name == *name && (it.reached || it.detail.is_none())) =>
            {
                add(format!("state: {name}"), Some(Unit::State));
            }
            Requirement::Aim { state, .. } => *aims.entry((state, why)).or_insert(0) += 1,
            Requirement::CrashPoint(point) => add(format!("crash point: {point}"), Some(Unit::CrashPoint)),
            Requirement::Phase(Phase::CrashImages) if lacks_recording => add("crash images".to_owned(), None),
            Requirement::Phase(Phase::IoErrors) if lacks_recording => add("I/O errors".to_owned(), None),
            Requirement::Message { fault, .. } => *messages.entry((fault, why)).or_insert(0) += 1,
            Requirement::IoError(_) => *errors.entry(why).or_insert(0) += 1,
            _ => {}
        }
    }
    all.extend(messages.into_iter().map(|((fault, why), count)| {
        Skipped::new(format!("{fault} at {count} message point{}", plural(count)), why)
            .counted(count, Unit::MessageFault)
    }));
    all.extend(aims.into_iter().map(|((state, why), count)| {
        Skipped::new(format!("{count} fault{} aimed at {state}", plural(count)), why)
            .counted(count, Unit::AimedFault)
    }));
    let total = goals().filter(|it| matches!(it, Requirement::IoError(_))).count();
    all.extend(errors.into_iter().map(|(why, count)| {
        Skipped::new(format!("{count} of {total} I/O errors"), why).counted(count, Unit::IoError)
    }));
    all
}

/// The points of crash images without a verdict, and why a pass does or does not need them.
fn open_points(
    ledger: &Ledger,
    images: &ImageSummary,
    with_first_start: bool,
) -> impl Iterator<Item = Skipped> {
    let is_needed = ledger.is_mandatory(&Requirement::Phase(Phase::CrashImages));
    let mut counts = BTreeMap::new();
    for point in images.open_points() {
        let why = match point.stage {
            stage if images.uncovered.contains_key(&stage) => {
                "recovery needs files whose changes were not seen"
            }
            Stage::FirstStart if !with_first_start => {
                "they are of the first start, which a pass needs only with --fail-on-first-start"
            }
            _ if !point.is_required => {
                "only further recordings reached them; a pass needs the first load and the first recovery"
            }
            _ if !is_needed => "no time was left; a pass needs them all only if --phases names crash-images",
            _ => "no time was left, or they had no verdict",
        };
        *counts.entry(why).or_insert(0) += 1;
    }
    counts.into_iter().map(|(why, count)| {
        Skipped::new(format!("crash images of {count} point{}", plural(count)), why)
            .counted(count, Unit::ImagePoint)
    })
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
