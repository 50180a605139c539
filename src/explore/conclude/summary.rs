//! The results of a campaign, as `explore.json` has them.

use super::{
    coverage::Coverage,
    evidence::Evidence,
    images::ImageSummary,
    io_errors::ErrorSummary,
    listing::{Explained, Listing},
    log::{Log, Tried},
    not_tried::not_tried,
    outages::{self, Outage},
    saved::{self, SavedState, Tally},
    saved_list,
    states::{self, StateSummary},
    verdict::{Gap, verdict},
};
use crate::campaign::Outcome;
use crate::explore::{
    record::{Ledger, Note, Requirement, SWARM, reported::Reported},
    scope::{
        Phase, Settings, Skipped, Stage, Subject,
        earlier::{Numbers, Progress},
    },
};
use checkers::Validity;
use hosts::FileSystem;
use nemesis::{FaultKind, Span};
use serde::Serialize;
use std::{path::PathBuf, time::Duration};

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Summary {
    pub(crate) valid: Validity,
    pub(crate) schema: u32,
    /// Why there is no verdict.
    pub(crate) reason: Option<String>,
    /// All such reasons, beginning with that one.
    pub(crate) gaps: Vec<String>,
    pub(crate) name: String,
    /// Whether it only replays saved findings.
    pub(crate) is_gate: bool,
    pub(crate) system: String,
    pub(crate) seed: u64,
    pub(crate) budget: Span,
    pub(crate) seconds: u64,
    pub(crate) finished: bool,
    pub(crate) interrupted: bool,
    /// The state of each saved finding, and with `--findings` of each new one.
    pub(crate) saved_findings: Vec<SavedState>,
    /// The budget that would decide those that are undecided.
    pub(crate) deciding_budget: Option<Span>,
    pub(crate) findings: Vec<Reported>,
    /// Those of crashes before the system first served, which do not decide the verdict.
    pub(crate) first_start_findings: Vec<Reported>,
    /// Failures that a shortcut may have caused, and that have not recurred without it.
    pub(crate) unconfirmed: Vec<Reported>,
    pub(crate) explained: Vec<Explained>,
    pub(crate) outages: Vec<Outage>,
    pub(crate) coverage: Coverage,
    pub(crate) states: Vec<StateSummary>,
    /// The model of its power failures, if it has had any.
    pub(crate) file_system: Option<FileSystem>,
    pub(crate) crash_images: Option<ImageSummary>,
    pub(crate) io_errors: Option<ErrorSummary>,
    #[serde(flatten)]
    pub(crate) log: Log,
    pub(crate) tried: Vec<Tried>,
    pub(crate) not_tried: Vec<Skipped>,
    /// The directory of the campaign that it continues.
    pub(crate) continues: Option<PathBuf>,
    /// Whether the evidence of that campaign counts.
    pub(crate) is_same_build: bool,
    pub(crate) progress: Progress,
}

/// The time since a campaign began, and what its untried work would take.
#[derive(Clone, Copy)]
pub(crate) struct Timing {
    pub(crate) elapsed: Duration,
    pub(crate) remaining: Duration,
}

impl Summary {
    /// `grouped` are the failures that have been sorted into findings. They do not affect the verdict.
    pub(crate) fn of(
        ledger: &Ledger,
        grouped: Vec<Reported>,
        subject: &Subject,
        settings: &Settings,
        timing: Timing,
    ) -> Summary {
        let (evidence, mut log, outages) = (Evidence::of(ledger), Log::of(ledger), outages::all(ledger));
        let (valid, gaps) = verdict(&evidence);
        let reasons = Vec::from_iter(
            gaps.iter().filter(|_| valid == Validity::Unknown).map(|gap| gap.in_words(ledger)),
        );
        let Listing { mut findings, mut unconfirmed, lesser, explained } = Listing::of(ledger, grouped);
        findings
            .iter_mut()
            .chain(&mut unconfirmed)
            .for_each(|it| saved_list::add_file(it, ledger, subject, settings));
        let expired = settings.earlier.iter().filter_map(|it| it.expired.as_ref());
        log.warnings.extend(expired.map(|why| format!("on an earlier build, {why}")));
        let crash_images =
            ImageSummary::of(&evidence, subject.image_models(), subject.test().system.file_system());
        let io_errors = subject.io_errors().and_then(|plan| ErrorSummary::of(&evidence, plan));
        let mut tried = log.tried();
        let baselines =
            tried.iter().take_while(|row| matches!(row.phase, Phase::Replay | Phase::Baseline)).count();
        let of_images = crash_images.iter().flat_map(ImageSummary::tried);
        tried.splice(baselines..baselines, of_images.chain(io_errors.iter().flat_map(ErrorSummary::tried)));
        Summary {
            valid,
            schema: 1,
            reason: reasons.first().cloned(),
            gaps: reasons,
            name: subject.name.clone(),
            is_gate: subject.only_replays(),
            system: subject.test().profile().title,
            seed: settings.seed,
            budget: Span(settings.budget),
            seconds: timing.elapsed.as_secs(),
            finished: ledger.is_finished(),
            interrupted: ledger.is_interrupted(),
            saved_findings: saved_list::all(ledger, &findings, &unconfirmed, settings),
            deciding_budget: saved::needed_budget(ledger),
            findings,
            first_start_findings: lesser,
            unconfirmed,
            explained,
            coverage: Coverage::of(&evidence, &log, timing.remaining),
            states: states::all(&evidence),
            file_system: [FaultKind::PowerFailure, FaultKind::TornWrite]
                .iter()
                .any(|kind| evidence.is_met(&Requirement::Fault(kind.to_string())))
                .then(|| subject.test().system.file_system()),
            not_tried: not_tried(&evidence, crash_images.as_ref(), settings.fail_on_first_start),
            continues: settings.earlier.as_ref().map(|earlier| earlier.directory.clone()),
            is_same_build: settings.earlier.as_ref().is_some_and(|it| it.is_same_build),
            progress: Progress {
                identity: settings.identity.clone(),
                id: settings.campaign_id(),
                seconds: ledger.earlier().seconds + timing.elapsed.as_secs(),
                outages: ledger.earlier().outages + outages.len(),
                ..progress(&evidence, &log, &gaps)
            },
            outages,
            crash_images,
            io_errors,
            log,
            tried,
        }
    }
}

/// The work of the search so far, with that of earlier campaigns.
fn progress(evidence: &Evidence<'_>, log: &Log, gaps: &[Gap<'_>]) -> Progress {
    let ledger = evidence.ledger;
    let mut progress = ledger.earlier().clone();
    progress.campaigns += 1;
    progress.probes = evidence.earlier_probes.cloned().unwrap_or_default();
    for met in ledger.goals().iter().map(|goal| &goal.requirement).filter(|it| evidence.is_met(it)) {
        match met {
            Requirement::Probe(name) => drop(progress.probes.insert(name.clone())),
            other => progress.evidence.extend(other.stored_name()),
        }
    }
    progress
        .faults
        .extend(log.faults.iter().filter(|(_, it)| it.took_effect > 0).map(|(kind, _)| kind.clone()));
    for note in ledger.notes() {
        if let Note::Position { swarm_turns, election_ms } = *note {
            (progress.swarm_turns, progress.election_ms) = (swarm_turns, election_ms);
        }
    }
    let replays =
        ledger.saved().iter().enumerate().map(|(at, it)| (it.name.clone(), Tally::of(ledger, at).rate()));
    progress.replays = replays.collect();
    note_tried(&mut progress, evidence, log);
    let lasting = gaps.iter().find(|gap| gap.is_lasting()).map(|gap| gap.in_words(ledger));
    Progress { suspicion: progress.suspicion.take().or(lasting), ..progress }
}

/// Gives the number of this campaign to all that it has tried.
fn note_tried(Progress { campaigns, last_tried, .. }: &mut Progress, evidence: &Evidence<'_>, log: &Log) {
    for run in log.runs.iter().filter(|it| it.run.outcome != Outcome::CutShort) {
        match run.phase {
            Phase::Probe | Phase::LifeCycle => last_tried.runs.0.insert(run.what.clone(), *campaigns),
            Phase::Swarm => last_tried.runs.0.insert(SWARM.to_owned(), *campaigns),
            _ => None,
        };
    }
    // A campaign that has recorded a recovery knows all points, and forgets those that are gone.
    let (earlier, has_all_points) =
        (last_tried.clone(), evidence.is_met(&Requirement::Recording(Stage::Recovery)));
    let mut points = [Numbers::default(), Numbers::default()];
    for requirement in evidence.ledger.goals().iter().map(|goal| &goal.requirement) {
        let (numbers, earlier) = match requirement {
            Requirement::Image(..) => (&mut points[0], &earlier.images),
            Requirement::IoError(_) => (&mut points[1], &earlier.io_errors),
            _ => (&mut last_tried.runs, &earlier.runs),
        };
        let is_tried = evidence.results(requirement).total() > 0 || evidence.waiver(requirement).is_some();
        let number = if is_tried { *campaigns } else { earlier.of(|| requirement.stored_name()) };
        numbers.0.extend(requirement.stored_name().map(|name| (name, number)));
    }
    for (all, new) in [&mut last_tried.images, &mut last_tried.io_errors].into_iter().zip(points) {
        all.0.retain(|_, _| !has_all_points || new.0.is_empty());
        all.0.extend(new.0);
    }
}
