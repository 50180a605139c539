//! Carries out a campaign, and enters every execution in its ledger.
//!
//! ```text
//! replays ─▶ baseline ─▶ the next row of the table: a live run, another baseline, or a turn of crash images or I/O errors
//!                └────────────── a failed run that no finding explains ─▶ shrink ─▶ finding
//! ```

mod attribution;
mod baselines;
pub(super) mod images;
mod replays;
mod runs;
mod saved;
mod snapshot_installs;
mod workers;

use super::{
    choose::{open_ledger, scheduler::Scheduler},
    conclude::{
        evidence::Evidence,
        standing::is_confirmed,
        summary::{Summary, Timing},
    },
    record::{
        Ledger, Note, Requirement,
        findings::{Finding, Stage},
        reported::Reported,
    },
    scope::{Settings, Subject},
};
use crate::{
    campaign::{Outcome, RunSummary, run_jobs},
    exit::Refused,
    lab::{Claim, Lab},
    shrink::are_related,
};
use anyhow::{Result, anyhow};
use images::ImageLab;
use parking_lot::Mutex;
use std::{
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

/// Nodes that are ready within this time get a short recording first.
const QUICK_START: Duration = Duration::from_secs(1);

/// Explores until the budget is spent or the lab is interrupted. `publish` gets the results so far
/// after every run.
///
/// # Errors
/// If the first run cannot be made.
pub(crate) fn explore(
    lab: &dyn Lab,
    subject: &Subject,
    settings: &Settings,
    publish: &(dyn Fn(&mut Summary) + Sync),
) -> Result<Summary> {
    let campaign = Campaign::new(lab, subject, settings, publish);
    carry_out(&campaign, lab.runner().map(|runner| runner as &dyn ImageLab))
}

pub(super) fn carry_out(campaign: &Campaign<'_>, image_lab: Option<&dyn ImageLab>) -> Result<Summary> {
    let Campaign { lab, subject, settings, .. } = *campaign;
    campaign.replay_earlier();
    campaign.replay_saved(image_lab);
    // A gate has no search, beside which a new finding would be shrunk.
    while subject.only_replays() && campaign.investigate(true) {}
    // Without a replay that has a verdict, the baseline shows whether the test works at all. Beside a known finding, it
    // shows a new bug that needs no fault, whose damage the replays would put down to theirs.
    let has_known = settings.saved.iter().any(|saved| saved.is_known());
    if subject.only_replays()
        && !has_known
        && Evidence::of(&campaign.ledger.lock()).is_met(&Requirement::AnyRun)
    {
        return Ok(campaign.finish());
    }
    let first = campaign.short_baseline().or_else(|| campaign.baseline(0));
    let start_up = first.as_ref().and_then(|it| it.run.start_up);
    if let Some(RunSummary { outcome, objection: reason, .. }) = first.map(|it| RunSummary::clone(&it.run)) {
        match outcome {
            Outcome::Refused => return Err(Refused(reason).into()),
            Outcome::Failed if !lab.is_interrupted() => return Err(anyhow!(reason)),
            _ => {}
        }
    }
    if subject.only_replays() {
        while has_known && campaign.investigate(true) {}
        return Ok(campaign.finish());
    }
    let next = AtomicUsize::new(1);
    let on_all_workers =
        |work: &(dyn Fn() + Sync)| run_jobs(0..settings.workers(), settings.workers(), |_| work(), |()| true);
    on_all_workers(&|| {
        // Under faults, the other workloads get theirs when they are first needed.
        let is_due = |at: &usize| *at < subject.named_workloads.len() || !subject.is_live();
        let is_decided = || settings.fail_fast && !campaign.scheduler.lock().findings.0.is_empty();
        let due = std::iter::repeat_with(|| (lab.claim(Claim::Search), next.fetch_add(1, Relaxed)))
            .take_while(|(_, at)| *at < subject.workloads.len() && is_due(at) && !is_decided());
        due.for_each(|(_slot, at)| drop(campaign.baseline(at)));
    });
    campaign.scheduler.lock().list_runs(&mut campaign.ledger.lock());
    let replayed =
        Vec::from_iter(campaign.scheduler.lock().findings.0.iter().filter_map(Finding::masked_workload));
    replayed.into_iter().chain(campaign.masked_by_known()).for_each(|workload| campaign.unmask(&workload));
    // A failure without faults would end every run under faults, so it is dealt with before them.
    while subject.is_live() && campaign.investigate(false) {}
    let search = || {
        on_all_workers(&|| campaign.search());
        campaign.workers.take_image_turn()
    };
    if let Some(image_lab) = image_lab {
        campaign.scheduler.lock().list_images(start_up.unwrap_or(2 * QUICK_START));
        campaign.check_images(image_lab, start_up.is_some_and(|time| time < QUICK_START), &search);
    } else {
        search();
    }
    while settings.findings.is_some() && campaign.investigate(true) {}
    Ok(campaign.finish())
}

/// Its locks are taken in the order of its fields.
pub(super) struct Campaign<'a> {
    lab: &'a dyn Lab,
    subject: &'a Subject,
    settings: &'a Settings,
    publisher: &'a (dyn Fn(&mut Summary) + Sync),
    scheduler: Mutex<Scheduler<'a>>,
    /// The findings of earlier campaigns that the scheduler lacks: those of images, and those that have not recurred.
    carried: Mutex<Vec<Reported>>,
    images: Mutex<images::State>,
    pub(super) ledger: Mutex<Ledger>,
    /// The highest number of a finding.
    found: AtomicUsize,
    workers: workers::Workers,
}

impl<'a> Campaign<'a> {
    pub(super) fn new(
        lab: &'a dyn Lab,
        subject: &'a Subject,
        settings: &'a Settings,
        publisher: &'a (dyn Fn(&mut Summary) + Sync),
    ) -> Self {
        let mut ledger = open_ledger(subject, settings);
        let earlier = settings.earlier.iter().flat_map(|it| &it.findings);
        let carried =
            Vec::from_iter(earlier.map(|(stored, test)| replays::carry(stored, test, subject, &mut ledger)));
        Campaign {
            lab,
            subject,
            settings,
            publisher,
            scheduler: Mutex::new(Scheduler::new(subject, settings)),
            found: carried.iter().map(|finding| finding.id).max().unwrap_or(0).into(),
            carried: Mutex::new(carried),
            images: Mutex::new(images::State::new(ledger.earlier().last_tried.clone())),
            ledger: Mutex::new(ledger),
            workers: Default::default(),
        }
    }

    fn is_over(&self) -> bool {
        self.lab.is_interrupted() || self.settings.fail_fast && self.has_finished_finding()
    }

    /// Whether a confirmed finding has nothing left to shrink.
    fn has_finished_finding(&self) -> bool {
        let scheduler = self.scheduler.lock();
        let (others, ledger) = (self.other_findings(), self.ledger.lock());
        let live = scheduler.findings.0.iter().filter(|finding| finding.stage == Stage::Done);
        let others = others.iter().map(|it| (&it.observations, &it.sighting));
        live.map(|it| (&it.observations, &it.sighting)).chain(others).any(|(failures, seen)| {
            !ledger.get(failures[0]).purpose.is_lesser && is_confirmed(&ledger, failures, &seen.symptom)
        })
    }

    /// Those of images and of earlier campaigns.
    fn other_findings(&self) -> Vec<Reported> {
        let (carried, mut all) = (self.carried.lock(), self.images.lock().findings());
        let mut kept = Vec::new();
        for old in carried.iter() {
            let is_same = |new: &&mut Reported| {
                new.confirmed
                    && are_related(&new.sighting.symptom, &old.sighting.symptom)
                    && new.faults == old.faults
            };
            match all.iter_mut().find(is_same) {
                Some(new) => new.observations.extend(&old.observations),
                None => kept.push(old.clone()),
            }
        }
        [all, kept].concat()
    }

    fn next_finding_id(&self) -> usize {
        self.found.fetch_add(1, Relaxed) + 1
    }

    fn left(&self) -> Duration {
        self.settings.budget.saturating_sub(self.lab.elapsed())
    }

    fn note(&self, note: Note) {
        self.ledger.lock().note(note);
    }

    fn summary(&self, scheduler: &Scheduler<'_>) -> Summary {
        if self.lab.is_interrupted() {
            self.note(Note::Interrupted);
        }
        let grouped = scheduler.findings.0.iter().map(Reported::of).chain(self.other_findings()).collect();
        let (elapsed, ledger) = (self.lab.elapsed(), self.ledger.lock());
        let timing = Timing { elapsed, remaining: scheduler.remaining(&ledger, self.lab.overhead()) };
        Summary::of(&ledger, grouped, self.subject, self.settings, timing)
    }

    fn publish(&self) {
        // The lock keeps an older summary from replacing a newer one.
        let scheduler = self.scheduler.lock();
        (self.publisher)(&mut self.summary(&scheduler));
    }

    fn finish(&self) -> Summary {
        let is_early = self.is_over();
        let scheduler = self.scheduler.lock();
        scheduler.finish(&mut self.ledger.lock());
        self.note(Note::Finished { is_early });
        self.summary(&scheduler)
    }
}
