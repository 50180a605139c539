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
    states::{self, StateSummary},
    verdict::{Gap, verdict},
};
use crate::explore::{
    record::{Ledger, Note, Requirement, reported::Reported},
    scope::{Phase, Settings, Skipped, Subject, earlier::Progress},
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
    pub(crate) system: String,
    pub(crate) seed: u64,
    pub(crate) budget: Span,
    pub(crate) seconds: u64,
    pub(crate) finished: bool,
    pub(crate) interrupted: bool,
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
        log.warnings.extend(subject.test().context.unused_file.clone());
        let (valid, gaps) = verdict(&evidence);
        let reasons = Vec::from_iter(
            gaps.iter().filter(|_| valid == Validity::Unknown).map(|gap| gap.in_words(ledger)),
        );
        let Listing { findings, unconfirmed, lesser, explained } = Listing::of(ledger, grouped);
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
            system: subject.test().profile().title,
            seed: settings.seed,
            budget: Span(settings.budget),
            seconds: timing.elapsed.as_secs(),
            finished: ledger.is_finished(),
            interrupted: ledger.is_interrupted(),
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
            progress: Progress {
                identity: settings.identity.clone(),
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
    let lasting = gaps.iter().find(|gap| gap.is_lasting()).map(|gap| gap.in_words(ledger));
    Progress { suspicion: progress.suspicion.take().or(lasting), ..progress }
}
