//! What each worker of a campaign does: the next run of the search, or the shrinking of a finding.
//!
//! A shrink takes minutes, so the search goes on beside it. If no other worker is searching, the one that shrinks
//! makes a run of the search now and then.

use super::{Campaign, runs::ShrinkLab};
use crate::{
    explore::{
        choose::scheduler::{ImageTurn, Next, TimeLeft},
        conclude::log,
        record::findings::{Exposure, Finding, Stage},
    },
    lab::Claim,
    scenario::Test,
    shrink::{Interlude, Limits, Original, Shrunk, faults_in_words, shrink_beside},
};
use parking_lot::{Mutex, RwLock};
use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

/// The runs that measure the reproduction rate of a finding.
const CONFIRMATIONS: u32 = 5;
/// The same while the end of the campaign waits for them, unless the finding is saved with its rate.
const FEW_CONFIRMATIONS: u32 = 2;
/// A worker that does both gives the search one part in so many of its time.
const SEARCH_SHARE: u32 = 4;
/// About the longest run of the search.
const LONG_RUN: Duration = Duration::from_secs(40);
/// A further finding is shrunk at the same time only if each shrink has so many clusters.
const WIDE: usize = 6;

#[derive(Default)]
pub(super) struct Workers {
    /// Those in [`Campaign::search`].
    active: AtomicUsize,
    /// Under `--fail-fast`, whether a shrink is about to end the campaign, so that the search can stop.
    is_concluding: AtomicBool,
    /// Each shrink holds it for reading, so that a worker can wait for their end.
    shrinks: RwLock<()>,
    /// The turn to which all workers give way.
    image_turn: Mutex<Option<ImageTurn>>,
}

impl Workers {
    pub(super) fn take_image_turn(&self) -> Option<ImageTurn> {
        self.image_turn.lock().take()
    }
}

impl Campaign<'_> {
    /// Works until nothing is left that fits into the budget, or until a turn of images is due.
    pub(super) fn search(&self) {
        self.workers.active.fetch_add(1, Relaxed);
        while !self.is_over() && self.workers.image_turn.lock().is_none() {
            if self.workers.is_concluding.load(Relaxed) {
                drop(self.workers.shrinks.write());
                continue;
            }
            let deferred_too = !self.scheduler.lock().has_probes();
            if !(self.investigate(deferred_too) || self.search_once() || self.investigate(true)) {
                break;
            }
        }
        self.workers.active.fetch_sub(1, Relaxed);
    }

    /// Makes the next run. Returns false if there is none.
    fn search_once(&self) -> bool {
        // Much may happen during the wait for a cluster, so the run is chosen after it.
        let _slot = self.lab.claim(Claim::Search);
        if self.is_over() || self.workers.is_concluding.load(Relaxed) {
            return true;
        }
        let left = TimeLeft { all: self.left(), overhead: self.lab.overhead() };
        let mut scheduler = self.scheduler.lock();
        if self.workers.image_turn.lock().is_some() {
            return true;
        }
        let may_pause =
            scheduler.findings.0.iter().all(|it| !matches!(it.stage, Stage::Waiting | Stage::Shrinking));
        let Some(next) = scheduler.next(left, may_pause, &mut self.ledger.lock()) else { return false };
        if let Next::Images(turn) = next {
            *self.workers.image_turn.lock() = Some(turn);
        }
        drop(scheduler);
        match next {
            Next::Run(turn) => drop(self.run(*turn, false)),
            Next::Baseline(at) => drop(self.baseline(at)),
            Next::Images(_) => {}
        }
        true
    }

    fn shrinking(&self) -> usize {
        self.scheduler.lock().findings.0.iter().filter(|finding| finding.stage == Stage::Shrinking).count()
    }

    /// Shrinks the next finding that waits for it. Returns whether there was one.
    pub(super) fn investigate(&self, deferred_too: bool) -> bool {
        let may_join = !self.settings.fail_fast && self.lab.width() >= WIDE;
        // A file that is saved without a rate would stay undecided, so `--fail-fast` waits for each.
        let is_over =
            if self.settings.findings.is_some() { self.lab.is_interrupted() } else { self.is_over() };
        let next = (!is_over).then(|| self.scheduler.lock().findings.take(deferred_too, may_join));
        let Some(mut finding) = next.flatten() else { return false };
        let in_progress = self.workers.shrinks.read();
        self.lab.say(&format!("shrinking finding {}: {}", finding.id, finding.sighting.headline));
        // A file that has failed in a replay is not given up for one that has not.
        let is_better = |shrunk: &Shrunk| finding.replays.is_none() || shrunk.unconfirmed.is_none();
        finding.shrunk = self.shrink(&finding).filter(is_better);
        if let Some((shrunk, run)) = finding.shrunk.as_ref().and_then(|it| Some((it, it.run.as_ref()?))) {
            finding.exposure = Exposure::of(&shrunk.test, Some(run));
            finding.symptoms = shrunk.symptoms.clone();
            finding.file = self.lab.write(&shrunk.test, &shrunk.comment()).unwrap_or(finding.file);
            let faults = Some(faults_in_words(&shrunk.test).join(", ")).filter(|faults| !faults.is_empty());
            let faults = faults.unwrap_or_else(|| "no faults".to_owned());
            self.lab.say(&format!("finding {}: {faults}; {}", finding.id, shrunk.confirmation()));
        }
        let masked = finding.exposure.is_fault_free().then(|| finding.test.workload.name.clone());
        let mut scheduler = self.scheduler.lock();
        // A failure that does not come back may have another form that does.
        let other =
            finding.shrunk.as_ref().filter(|it| it.unconfirmed.is_some()).and_then(|it| it.other.as_deref());
        let other =
            other.and_then(|(_, run)| self.ledger.lock().observations().rfind(|it| *it.run == *run).cloned());
        if !self.attribute_shrunk(&mut scheduler, &finding) {
            scheduler.findings.settle(finding).iter().for_each(|merged| merged.run.delete_data());
        }
        other.inspect(|other| self.file(&mut scheduler, other, false));
        drop(scheduler);
        self.publish();
        self.workers.is_concluding.store(false, Relaxed);
        drop(in_progress);
        masked.inspect(|workload| self.unmask(workload));
        true
    }

    fn shrink(&self, finding: &Finding) -> Option<Shrunk> {
        let (settings, began) = (self.settings, self.lab.elapsed());
        let test = Test { name: format!("{}-{}", self.subject.name, finding.id), ..finding.test.clone() };
        let mut original = Original::new(&test, &finding.run, &finding.sighting).ok()?;
        (original.shares_budget, original.is_urgent) = (!settings.fail_fast, settings.fail_fast);
        if log::probes_miss_work(&self.ledger.lock()) {
            original.await_losses_in_full();
        }
        // One rare failure must leave time for the others. The search in rounds gives up by itself.
        let wait = finding.run.settling.given_up.map_or(Duration::ZERO, |_| finding.test.loss_wait().0);
        let share = (self.left() * 2 / 3).max(Duration::from_secs(180)) + wait;
        let limits = Limits {
            deadline: began
                + if settings.fail_fast || original.suits_rounds() {
                    self.left()
                } else {
                    share.min(self.left())
                },
            confirmations: if settings.fail_fast && settings.findings.is_none() {
                FEW_CONFIRMATIONS
            } else {
                CONFIRMATIONS
            },
            jobs: settings.workers(),
            seed: settings.seed.wrapping_add(finding.id as u64 * 10_000),
        };
        let searched = Mutex::new(LONG_RUN / SEARCH_SHARE);
        let between = |Interlude { has_recurred, until }| {
            self.workers.is_concluding.store(settings.fail_fast && has_recurred, Relaxed);
            let (now, mut searched) = (self.lab.elapsed(), searched.lock());
            let is_unattended = (1..=self.shrinking()).contains(&self.workers.active.load(Relaxed));
            if is_unattended && *searched * SEARCH_SHARE <= now - began && now + LONG_RUN <= until {
                self.search_once();
                *searched += self.lab.elapsed() - now;
            }
        };
        let failure = self.ledger.lock().get(finding.observations[0]).clone();
        Some(shrink_beside(&ShrinkLab { campaign: self, failure }, &original, &limits, Some(&between)))
    }
}
