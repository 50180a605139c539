//! Decides which candidate is run next.
//!
//! ```text
//! guess ─ else ─▶ replay ─ else ─▶ repeat the pattern within a run
//!   └▶ fewer faults ─▶ simpler faults ─▶ fewer nodes and forms ─▶ reliable? ─ no ─▶ another form, or repeat it
//!            ▲──────── again, with the runs per candidate that its rate calls for ─────┘
//!   └▶ shorter faults ─▶ measure the rate
//! ```
//! Real runs are not deterministic. One failure accepts a candidate. To be rejected, it must pass under
//! three times the load in which the best candidate fails once. Failures of clusters take the way of `rounds`.

mod conclusion;
mod rounds;

use super::{
    Limits, Original, Rate, Shrunk,
    candidate::Candidate,
    confirm::further_wait,
    trials::{Between, Purpose, Trials},
};
use crate::{
    campaign::RunSummary,
    lab::{Claim, Lab},
    reduce::reduce,
};
use nemesis::Planned;
use std::time::Duration;

/// A test that fails as often as the best passes under this many times the load of one failure with a
/// chance of 5 %.
const MARGIN: u32 = 3;
/// The most passes that it takes to reject a candidate.
const MOST_PATIENCE: u32 = 8;
/// How often each form of the executed plan is replayed.
pub(super) const REPLAYS: u32 = 3;
/// The lengths of tests that repeat their faults.
const REPEAT_FOR: [Duration; 3] =
    [Duration::from_secs(30), Duration::from_secs(60), Duration::from_secs(180)];
/// A candidate is reliable if it fails so many times in a row, or two more times after one miss.
const STREAK: u32 = 3;
/// An urgent search ends after this time, or so many runs of its best test, once that has few faults. It then only
/// sees to it that the test fails reliably.
const URGENT: Duration = Duration::from_secs(45);
const URGENT_RUNS: u32 = 5;
const FEW_FAULTS: usize = 3;
/// No fault is shortened below this.
const SHORTEST: Duration = Duration::from_millis(250);

/// Shrinks a failed run until nothing more can be removed, the time is up or the lab is interrupted.
pub(crate) fn shrink(lab: &dyn Lab, original: &Original, limits: &Limits) -> Shrunk {
    shrink_beside(lab, original, limits, None)
}

/// The same within a campaign, which gets a turn `between` the steps.
pub(crate) fn shrink_beside(
    lab: &dyn Lab,
    original: &Original,
    limits: &Limits,
    between: Option<Between<'_>>,
) -> Shrunk {
    let _priority = lab.claim(Claim::Priority);
    let mut search = Search {
        lab,
        original,
        limits,
        budget: limits.deadline.saturating_sub(lab.elapsed()),
        trials: Trials::new(lab, original, limits, between),
        accepted: vec![],
        given_up: vec![],
        too_rare: vec![],
    };
    if !search.reproduce() {
        return search.unreproduced();
    }
    search.trials.out_of_time = false;
    search.reduce_in_rounds();
    if search.best().rounds.is_none() {
        search.converge();
    }
    let complete = !search.trials.out_of_time;
    search.shorten();
    search.conclude(complete)
}

struct Search<'a> {
    lab: &'a dyn Lab,
    original: &'a Original,
    limits: &'a Limits,
    budget: Duration,
    trials: Trials<'a>,
    /// The candidates that failed, in order, each with a run that shows it. The last is the best.
    accepted: Vec<(Candidate, RunSummary)>,
    /// Sets of steps that failed once, and then in no form.
    given_up: Vec<Vec<usize>>,
    /// Patterns that fail, but much more rarely than a larger one.
    too_rare: Vec<Candidate>,
}

/// How a candidate fared in runs that followed its choice.
#[derive(Clone, Copy, PartialEq)]
enum Reliability {
    Reliable,
    Sometimes,
    Never,
    /// It cannot be run, or there was no time.
    Unknown,
}

impl Search<'_> {
    fn best(&self) -> Candidate {
        self.accepted.last().map_or_else(|| self.original.everything(), |(best, _)| best.clone())
    }

    fn length(&self, c: &Candidate) -> Duration {
        self.original.test(c).map_or(Duration::ZERO, |test| test.expected_load().0)
    }

    fn estimate(&self, c: &Candidate) -> Duration {
        self.original.test(c).map_or(Duration::ZERO, |test| self.lab.estimate(test.expected_load()))
    }

    /// The failures and the misses of a candidate.
    fn counts(&mut self, c: &Candidate) -> (u32, u32) {
        self.trials.tally(c).map_or((0, 0), |tally| (tally.failures, tally.misses))
    }

    /// The load that a candidate has had, and how much of it each failure took.
    fn load(&mut self, c: &Candidate) -> (Duration, Duration) {
        self.trials.tally(c).map(|tally| (tally.load, tally.load / tally.failures.max(1))).unwrap_or_default()
    }

    /// The time that the search leaves for measuring the best candidate.
    fn reserve(&mut self) -> Duration {
        if self.accepted.is_empty() {
            return Duration::ZERO;
        }
        let best = self.best();
        // Finding the one message that matters is worth more than a second confirmation.
        let seeks_message = best.steps.len() > 1 && self.original.suspects().are_at_messages();
        let batches = if seeks_message { 1 } else { self.limits.confirmations };
        let estimate = self.estimate(&best);
        let each = self.trials.tally(&best).and_then(|tally| tally.takes).unwrap_or(estimate);
        // A wait that would leave the search no time is not attempted.
        let wait =
            Some(further_wait(&self.trials)).filter(|wait| *wait <= self.budget / 4 * 3).unwrap_or_default();
        wait + (each * batches.saturating_sub(1) + each.max(estimate)).min((self.budget - wait) / 3)
    }

    /// The time that an attempt at a smaller test has to leave.
    fn reserve_of_reduction(&mut self) -> Duration {
        let best = self.best();
        let is_small = self.original.is_urgent && !self.accepted.is_empty() && best.steps.len() <= FEW_FAULTS;
        let spare = self.budget.saturating_sub(URGENT.max(URGENT_RUNS * self.estimate(&best)));
        self.reserve().max(if is_small { spare } else { Duration::ZERO })
    }

    /// Makes a candidate that has failed the best, less the steps that its latest failure did without.
    fn accept(&mut self, c: &Candidate) {
        let Some(run) = self.trials.tally(c).and_then(|tally| tally.last.clone()) else { return };
        let trimmed = self.trials.trimmed(c, &run);
        let is_usable = !self.given_up.contains(&trimmed.indexes())
            && self.trials.tally(&trimmed).is_some_and(|tally| !tally.abandoned);
        for c in [c.clone()].into_iter().chain(is_usable.then_some(trimmed)) {
            self.accepted.pop_if(|(best, _)| *best == c);
            self.accepted.push((c, run.clone()));
        }
    }

    /// Accepts a candidate if it has failed, or fails now. It gets one more run per call, until it has
    /// passed `patience` times. `reserve` is the time that must be left afterwards.
    fn attempt_leaving(&mut self, c: Candidate, patience: u32, reserve: Duration) -> bool {
        let Some(c) = self.trials.reachable(c).filter(|c| !self.given_up.contains(&c.indexes())) else {
            return false;
        };
        let (_, misses) = self.counts(&c);
        loop {
            let Some(tally) = self.trials.tally(&c).filter(|tally| !tally.abandoned) else { return false };
            if tally.failures > 0 {
                self.accept(&c);
                return true;
            }
            let done = tally.misses > misses || misses >= patience;
            if done || !self.trials.sample(&c, patience - misses, reserve, Purpose::Trying) {
                // The run may have shown that a crash point needs a wider pattern.
                let wider = self.trials.reachable(c.clone());
                let wider = wider.filter(|wider| self.original.test(wider) != self.original.test(&c));
                return wider.is_some_and(|wider| self.attempt_leaving(wider, patience, reserve));
            }
        }
    }

    fn attempt(&mut self, c: Candidate, patience: u32) -> bool {
        let reserve = self.reserve_of_reduction();
        self.attempt_leaving(c, patience, reserve)
    }

    /// The executed plan until the anomaly, by role and by name, and the whole of it.
    fn replays(&self) -> Vec<Candidate> {
        let first = self.original.until_anomaly();
        let mut forms = vec![first.clone(), Candidate { by_name: !first.by_name, ..first }];
        forms.push(self.original.everything());
        let mut tests = Vec::new();
        forms.retain(|form| {
            let test = self.original.test(form);
            let is_new = test.is_some() && !tests.contains(&test);
            tests.push(test);
            is_new
        });
        forms
    }

    /// Finds a first candidate that fails.
    fn reproduce(&mut self) -> bool {
        if self.original.suits_rounds() {
            return self.reproduce_in_rounds();
        }
        let replays = self.replays();
        // Guesses must not take the time of the first replay.
        let replay = replays.first().map(|form| self.estimate(form)).filter(|time| *time <= self.budget / 2);
        // Faults at messages repeat well, so there a guess is nearly as likely to fail, and far more useful.
        let replay =
            replay.filter(|_| self.original.steps.is_empty() || !self.original.suspects().are_at_messages());
        let mut guesses = self.original.guesses().into_iter();
        if guesses.any(|guess| self.attempt_leaving(guess, 1, replay.unwrap_or_default())) {
            return true;
        }
        let pattern = self.original.pattern();
        let mut longer = REPEAT_FOR[1..].iter().map(|length| pattern.repeated(*length));
        (0..REPLAYS as usize).any(|round| {
            // The other forms are less likely to fail than the repeated pattern.
            let forms = &replays[..replays.len().min(if round == 0 { 1 } else { usize::MAX })];
            forms.iter().any(|form| self.attempt(form.clone(), REPLAYS))
                || longer.next().is_some_and(|repeated| self.attempt(repeated, 1))
        })
    }

    /// Minimises, makes the result reliable, and tries harder to remove each of its faults, until that
    /// changes nothing.
    fn converge(&mut self) {
        self.minimise();
        loop {
            self.make_reliable();
            if self.best().rounds.is_some() {
                return self.reduce_in_rounds();
            }
            let before = self.best().indexes();
            self.until_stable(Self::remove_each_fault);
            if self.best().indexes() == before {
                return;
            }
            self.minimise();
        }
    }

    /// Takes whatever fails at its first run.
    fn minimise(&mut self) {
        self.until_stable(|search| {
            search.fewer_faults();
            search.simpler();
        });
        self.until_stable(Self::fewer_nodes);
        self.fewer_forms();
    }

    fn until_stable(&mut self, round: impl Fn(&mut Self)) {
        loop {
            let before = (self.trials.runs, self.best());
            round(self);
            if before == (self.trials.runs, self.best()) {
                return;
            }
        }
    }

    fn fewer_faults(&mut self) {
        for compact in [true, false] {
            let best = self.best();
            // Long runs are too costly for guesses; `remove_each_fault` comes to these steps.
            if best.is_repeated() && best.steps.len() <= 4 {
                return;
            }
            // Faults may be there only because the failure needs the time that they take.
            let episode = self.original.suspects().episode();
            let is_brief = best.steps.len() <= 2 || best.indexes().iter().all(|step| episode.contains(step));
            if !compact && (best.is_repeated() || best.recorded.is_none() && is_brief) {
                return;
            }
            let recorded = best.recorded.or(self.original.until_anomaly().recorded).filter(|_| !compact);
            reduce(self.least_suspect_first(), |left| {
                // A failed run may have shown that it needs fewer steps than were left.
                let (best, c) = (self.best(), Candidate { recorded, ..self.best().keeping(left) });
                c.steps == best.steps || self.attempt(c, 1)
            });
        }
    }

    /// The steps of the best candidate.
    fn least_suspect_first(&self) -> Vec<usize> {
        let kept = self.best().indexes();
        self.original.suspects().ranked().into_iter().rev().filter(|step| kept.contains(step)).collect()
    }

    /// Gives the best candidate without each of its steps one more run, if it has not passed often enough.
    fn remove_each_fault(&mut self) {
        for step in self.least_suspect_first() {
            let best = self.best();
            let others: Vec<usize> = best.indexes().into_iter().filter(|other| *other != step).collect();
            if others.len() == best.steps.len() {
                continue;
            }
            let (total, each) = self.load(&best);
            let (mut c, mut needed) = (best.keeping(&others), each * MARGIN);
            let mut length = self.length(&best);
            if others.is_empty() {
                // A rare failure that needs no fault may have come with every run that had one.
                needed = needed.max(total).min(REPEAT_FOR[2]);
                c = c.repeated(needed.min(REPEAT_FOR[1]));
                length = self.length(&c);
            }
            let patience = needed.div_duration_f64(length).ceil() as u32;
            if self.attempt(c, patience.clamp(1, MOST_PATIENCE)) {
                // The rate of the smaller test decides how much patience the next removal takes.
                self.make_reliable();
            }
        }
    }

    fn simpler(&mut self) {
        self.attempt(self.best().compact(), 1);
        self.attempt(Candidate { links: false, ..self.best() }, 1);
        let mut at = 0;
        while at < self.best().steps.len() {
            self.attempt(self.best().changing(at, |step| step.as_kill = true), 1);
            // A message tells where in the application the bug is, and a time does not. Without its call, an
            // I/O error would be another fault.
            let step = self.best().steps.get(at).map(|step| &self.original.steps[step.index]);
            if step.is_some_and(|step| !step.planned.reads_messages() && step.planned.io_error().is_none()) {
                self.attempt(self.best().changing(at, |step| step.untriggered = true), 1);
            }
            at += 1;
        }
    }

    /// Tries the plainest forms, and then does without each other form in turn.
    fn fewer_forms(&mut self) {
        let all = self.best().forms;
        let only = |search: &Self, forms: &[&str]| {
            let forms = search.original.test.with_forms(forms)?.system.definition().forms();
            Some(Candidate { forms, ..search.best() })
        };
        if only(self, &[]).is_none_or(|plain| self.attempt(plain, 1)) {
            return;
        }
        for form in all.into_iter().rev() {
            let others: Vec<&str> = self.best().forms.into_iter().filter(|other| *other != form).collect();
            only(self, &others).map(|c| self.attempt(c, 1));
        }
    }

    fn fewer_nodes(&mut self) {
        for group in 0..self.best().nodes.len() {
            let best = self.best();
            let with = |size: usize| {
                let mut c = best.clone();
                c.nodes[group] = size;
                c
            };
            // The next smaller size that can be run; a system may refuse two nodes and accept one.
            let least = if best.is_repeated() && best.steps.len() > 1 { 3 } else { 1 };
            let smaller = [3, 2, 1].into_iter().filter(|size| (least..best.nodes[group]).contains(size));
            if let Some(next) = smaller.map(with).find(|c| self.trials.tally(c).is_some_and(|t| !t.abandoned))
            {
                self.attempt(next, 1);
            }
        }
    }

    /// Runs a candidate until it is known to be reliable, or has passed more than `misses` times. The
    /// failure for which it was chosen says nothing about its rate, and does not count.
    fn check(&mut self, c: &Candidate, misses: u32) -> Reliability {
        loop {
            let Rate { failures, runs } = self.trials.tally(c).map(|tally| tally.checked).unwrap_or_default();
            let (missing, reserve) = (
                (STREAK - u32::from(self.original.is_urgent) + 2 * (runs - failures))
                    .saturating_sub(failures),
                self.reserve(),
            );
            if missing == 0 {
                return Reliability::Reliable;
            } else if runs - failures > misses {
                return if failures > 0 { Reliability::Sometimes } else { Reliability::Never };
            } else if !self.trials.sample(c, missing, reserve, Purpose::Checking) {
                return if failures > 0 { Reliability::Sometimes } else { Reliability::Unknown };
            }
        }
    }

    /// Puts a more reliable candidate in the place of the best.
    fn replace(&mut self, c: &Candidate) {
        let best = self.best();
        if self.original.test(c) != self.original.test(&best) {
            self.trials.tally(&best).into_iter().for_each(|tally| tally.abandoned = true);
        }
        self.accept(c);
    }

    /// Looks for a form of the best candidate that fails in most runs.
    fn make_reliable(&mut self) {
        loop {
            let steps = self.best().indexes();
            self.strengthen();
            if self.best().indexes() == steps || self.best().rounds.is_some() {
                return;
            }
        }
    }

    /// The same, but it ends as soon as the best candidate has other steps.
    fn strengthen(&mut self) {
        let first = self.best();
        let reliability = self.check(&first, 1);
        self.accept(&first);
        if matches!(reliability, Reliability::Reliable | Reliability::Unknown) || self.best() != first {
            return;
        }
        for c in self.other_forms(&first) {
            if self.check(&c, 0) == Reliability::Reliable {
                return self.replace(&c);
            }
        }
        for length in REPEAT_FOR {
            let best = self.best();
            let needed = (self.load(&best).1 * 2).min(REPEAT_FOR[if best.is_repeated() { 2 } else { 1 }]);
            let longer = best.repeated(length);
            if length < needed || length <= best.repeat_for || self.length(&longer) <= self.length(&best) {
                continue;
            }
            let found = self.check(&longer, 1);
            match found {
                Reliability::Unknown => return,
                Reliability::Never if reliability == found && best == first => self.retreat(),
                Reliability::Never => {}
                Reliability::Reliable | Reliability::Sometimes => self.replace(&longer),
            }
            if found == Reliability::Reliable || self.best().steps != first.steps {
                return;
            }
        }
    }

    /// The same steps before they were simplified, with other targets, and for longer.
    fn other_forms(&self, best: &Candidate) -> Vec<Candidate> {
        let same_steps = || self.accepted.iter().map(|(c, _)| c).filter(|c| c.indexes() == best.indexes());
        let previous = same_steps().rfind(|c| self.original.test(c) != self.original.test(best));
        let mut forms: Vec<Candidate> = previous.into_iter().chain(same_steps().next()).cloned().collect();
        if !best.is_repeated() {
            forms.push(Candidate { by_name: !best.by_name, ..best.clone() });
            forms.push(Candidate { stretch: best.stretch * 2, ..best.clone() });
        }
        let mut tests = vec![self.original.test(best)];
        forms.retain(|form| {
            tests.push(self.original.test(form));
            !tests[..tests.len() - 1].contains(&tests[tests.len() - 1])
        });
        forms
    }

    /// Goes back from steps that failed only once, perhaps for another and rarer reason, if the candidate
    /// before them is reliable.
    fn retreat(&mut self) {
        let steps = self.best().indexes();
        let Some(at) = self.accepted.iter().rposition(|(c, _)| c.steps.len() > steps.len()) else { return };
        if self.check(&self.accepted[at].0.clone(), 0) == Reliability::Reliable {
            self.go_back_to(at);
        }
    }

    /// Shortens the faults, or their repetition, as far as the test stays reliable.
    fn shorten(&mut self) {
        let long = self.best();
        if long.rounds.is_some() || self.check(&long, 1) != Reliability::Reliable {
            return;
        }
        let each = self.load(&long).1;
        let mut shorter = match long.is_repeated() {
            true => [REPEAT_FOR[1], REPEAT_FOR[0], Duration::ZERO].map(|it| long.repeated(it)).to_vec(),
            false => self.shorter_faults(&long),
        };
        if long.is_repeated() {
            let margin = |c: &Candidate| if c.is_repeated() || c.steps.is_empty() { MARGIN } else { 1 };
            shorter.retain(|c| (each * margin(c)..self.length(&long)).contains(&self.length(c)));
        }
        let mut shortest_first = shorter.into_iter().rev().take(3);
        if let Some(c) = shortest_first.find(|c| self.check(c, 0) == Reliability::Reliable) {
            self.replace(&c);
        }
    }

    /// Ever shorter forms of a candidate, each of which has failed.
    fn shorter_faults(&mut self, long: &Candidate) -> Vec<Candidate> {
        let mut found: Vec<Candidate> = Vec::new();
        for at in 0..long.steps.len() {
            for divisor in [4, 4, 2] {
                let c = found.last().unwrap_or(long);
                let lasts = c.steps[at].lasts;
                if lasts <= 2 * SHORTEST {
                    break;
                }
                let rounded = Duration::from_millis((lasts / divisor).as_millis() as u64 / 50 * 50);
                let c = c.changing(at, |step| step.lasts = rounded.max(SHORTEST));
                if self.counts(&c) == (0, 0) {
                    let reserve = self.reserve_of_reduction() + self.estimate(&c) * STREAK;
                    self.trials.sample(&c, 1, reserve, Purpose::Trying);
                }
                if matches!(self.counts(&c), (1.., 0)) {
                    found.push(c);
                }
            }
        }
        found
    }
}
