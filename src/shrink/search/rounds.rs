//! The search for a failure of a cluster, whose faults are repeated in rounds.
//!
//! ```text
//! reproduce ─▶ try smaller tests, several at once ─▶ choose the number of rounds ─▶ measure the rate
//!                    ▲──── again, if the failure is rarer than it seemed ────┘
//! ```
//! Each round is a new chance to fail, so evidence is counted in rounds rather than in runs. Faults are not shortened:
//! their length is what lets an election happen, and a test at that edge fails only on the machine that shrank it.

use super::{MARGIN, Search};
use crate::shrink::{
    Rate,
    candidate::{Candidate, Repetition},
    trials::{Purpose, Tally},
};
use nemesis::{FaultKind, Planned};
use std::time::Duration;

/// The chance with which the resulting file should fail.
const WANTED: f64 = 0.85;
/// No test gets more rounds than fit into this time, unless it needs them to reach every node.
const LONGEST: Duration = Duration::from_secs(90);
/// A round that takes longer is not repeated unless one has passed.
const LONG_ROUND: Duration = Duration::from_secs(20);
/// The most runs that one test gets to reach its rounds.
const TRIES: u32 = 3;

/// What the runs of one pattern have shown, with any number of rounds.
#[derive(Clone, Copy, Default)]
struct Evidence {
    failures: u32,
    /// Of a failed run, only those until the anomaly.
    rounds: u32,
    runs: u32,
}

impl Evidence {
    /// The rounds that make a failure as likely as [`WANTED`]. A pattern is kept because it has failed, so one more
    /// passing round is assumed.
    fn rounds_needed(self) -> u32 {
        let chance = f64::from(self.failures.max(1)) / f64::from(self.rounds.max(1) + 1);
        (((1.0 - WANTED).ln() / (1.0 - chance).ln()).ceil() as u32).max(2)
    }

    /// The rounds that a smaller pattern must pass to be rejected.
    fn patience(self) -> u32 {
        (MARGIN * self.rounds.max(1)).div_ceil(self.failures.max(1))
    }
}

impl Search<'_> {
    /// Finds a first test that fails. Without one there is nothing to reduce, so it may take all but one run of the
    /// budget, or half of a budget that it shares with a search.
    pub(super) fn reproduce_in_rounds(&mut self) -> bool {
        let mut forms = self.original.reproductions();
        if self.round_length(&forms[0]) > LONG_ROUND {
            forms.insert(0, forms[0].with_count(1));
        }
        for form in forms.iter().chain(&forms) {
            let reserve = match self.trials.runs {
                0 => Duration::ZERO,
                _ if self.original.shares_budget => self.budget / 2,
                _ => self.estimate(form).min(self.budget / 2),
            };
            self.trials.sample(form, 2, reserve, Purpose::Trying);
            if self.counts(form).0 > 0 {
                self.accept(form);
                return true;
            }
        }
        false
    }

    /// Reduces the best test until nothing smaller fails, or until it needs no fault, and so no rounds.
    pub(super) fn reduce_in_rounds(&mut self) {
        while self.best().rounds.is_some() && (self.try_smaller() || self.learn_rate() || self.give_up_weak())
        {
        }
        let best = self.best();
        if best.rounds.is_some() {
            // A run that ends at its first violation pays nothing for rounds to spare.
            let margin = if self.trials.fails_fast() { 2 } else { 1 };
            let sized = self.with_rounds(&best, margin * self.rounds_needed(&best));
            // Fewer rounds must have failed themselves: a loss may look older than the round that caused it.
            if sized.round_count() > best.round_count() {
                self.accept_longer(sized);
            } else if let Some(count) = self.fewest_failing_rounds(&sized) {
                self.accept(&best.with_count(count));
            }
        }
    }

    /// More rounds of the best test need not have failed themselves.
    pub(super) fn accept_longer(&mut self, c: Candidate) {
        self.accepted.extend(self.accepted.last().map(|(_, run)| (c, run.clone())));
    }

    /// The best test with more rounds, if its file has failed in at most half of its runs, and there is time to
    /// measure that again.
    pub(super) fn with_more_rounds(&self, rate: Rate) -> Option<Candidate> {
        let best = self.best();
        let longer = self.with_rounds(&best, 3 * best.round_count());
        let end = self.lab.elapsed() + self.estimate(&longer) * self.limits.confirmations;
        let is_due = 2 * rate.failures <= rate.runs
            && 2 * longer.round_count() >= 3 * best.round_count()
            && end <= self.limits.deadline;
        is_due.then_some(longer)
    }

    /// The fewest rounds with which a pattern has failed, of those that are at least its own.
    fn fewest_failing_rounds(&self, c: &Candidate) -> Option<u32> {
        let failing = self.tallies(c).filter(|(_, tally)| tally.failures > 0).map(|(count, _)| count);
        failing.filter(|count| *count >= c.round_count()).min()
    }

    /// Two failures do not show that the same node will always be the one to fail, so some others get their turn too.
    fn rounds_needed(&self, c: &Candidate) -> u32 {
        let evidence = self.evidence(c);
        let is_once = self.round_length(c) > LONG_ROUND && evidence.rounds == evidence.failures;
        if is_once { 1 } else { evidence.rounds_needed() }.max(self.original.turns(c).min(3))
    }

    /// The runs of a pattern, by their number of rounds. Two candidates may be the same test.
    fn tallies(&self, c: &Candidate) -> impl Iterator<Item = (u32, &Tally)> {
        let test = self.original.test(&c.with_count(1));
        let same =
            self.trials.tallies().filter(move |(other, _)| self.original.test(&other.with_count(1)) == test);
        same.map(|(other, tally)| (other.round_count(), tally))
    }

    fn evidence(&self, c: &Candidate) -> Evidence {
        self.tallies(c).fold(Evidence::default(), |sum, (_, tally)| Evidence {
            failures: sum.failures + tally.failures,
            rounds: sum.rounds + tally.rounds,
            runs: sum.runs + if tally.abandoned { TRIES } else { tally.runs() },
        })
    }

    fn with_rounds(&self, c: &Candidate, count: u32) -> Candidate {
        let most = LONGEST.min(self.budget / 4).div_duration_f64(self.round_length(c)) as u32;
        c.with_count(count.min(most.max(self.original.turns(c)).max(2)))
    }

    fn round_length(&self, c: &Candidate) -> Duration {
        self.length(&c.with_count(1)).saturating_sub(self.original.lead).max(Duration::from_secs(1))
    }

    /// Runs the next smaller tests that have not passed often enough, and accepts the first that has failed. Returns
    /// whether there was any.
    fn try_smaller(&mut self) -> bool {
        let best = self.best();
        let (patience, reserve) = (self.evidence(&best).patience(), self.reserve_of_reduction());
        let due = Vec::from_iter(self.smaller(&best, patience).iter().filter_map(|c| self.due(c, patience)));
        let Some(first) = due.first() else { return false };
        // A cluster to spare goes to the rate of the best test, which is needed if none of these fails.
        let batch = Vec::from_iter(due.iter().cloned().chain(self.unmeasured()));
        if self.counts(first).0 == 0 && !self.trials.sample_each(&batch, reserve, Purpose::Trying) {
            return false;
        }
        if let Some(failed) = due.iter().find(|c| self.counts(c).0 > 0) {
            self.accept(failed);
        }
        true
    }

    /// A smaller test with the rounds in which it has failed or is to be run. `None` once it is rejected.
    fn due(&self, c: &Candidate, patience: u32) -> Option<Candidate> {
        if self.too_rare.contains(&c.with_count(1)) || self.given_up.contains(&c.indexes()) {
            return None;
        }
        if let Some((count, _)) = self.tallies(c).find(|(_, tally)| tally.failures > 0) {
            return Some(c.with_count(count));
        }
        let Evidence { rounds, runs, .. } = self.evidence(c);
        let needed = if c.rounds.is_some() { patience.max(self.original.turns(c)) } else { 1 };
        // A node too many does less harm than a fault too many, and a few missing rounds are not worth another run.
        let tries = if c.nodes == self.best().nodes { TRIES } else { 1 };
        (runs < tries && 4 * rounds < 3 * needed).then(|| self.with_rounds(c, needed))
    }

    /// The valid tests that lack one thing of the best, those that would gain most first.
    fn smaller(&self, best: &Candidate, patience: u32) -> Vec<Candidate> {
        let order = self.least_suspect_first();
        let plain = Candidate { rounds: None, by_name: true, stretch: 1, ..best.clone() };
        let mut all = Vec::new();
        let cuts = |index: &usize| self.original.steps[*index].done.kind() == FaultKind::Partition;
        if !order.iter().any(cuts) {
            all.push(Candidate { nodes: vec![1; best.nodes.len()], by_name: true, ..best.clone() });
        }
        if order.len() > 2 {
            all.push(best.keeping(&order[order.len() - 1..]));
            all.extend((order.len() > 4).then(|| best.keeping(&order[order.len() / 2..])));
        }
        let without =
            |step: &usize| best.keeping(&Vec::from_iter(order.iter().copied().filter(|it| it != step)));
        all.extend(order.iter().map(without));
        if order.len() == 1 {
            // In steps, so that a slightly lower rate does not call for another run.
            let seconds = (self.round_length(best) * patience).as_secs();
            let length = [10, 30].into_iter().find(|step| seconds < 2 * step).unwrap_or(60);
            all.push(plain.keeping(&[]).repeated(Duration::from_secs(length)));
        }
        all.push(Candidate { links: false, ..best.clone() });
        all.extend((0..best.steps.len()).map(|at| best.changing(at, |step| step.as_kill = true)));
        all.push(Candidate { nodes: best.nodes.iter().map(|size| *size.min(&3)).collect(), ..best.clone() });
        let forms = self.original.test.with_forms(&[]).map(|test| test.system.definition().forms());
        all.extend(forms.map(|forms| Candidate { forms, ..best.clone() }));
        all.retain(|c| self.original.test(c).is_some_and(|test| Some(test) != self.original.test(best)));
        all
    }

    /// The best test with the rounds that its rate calls for, unless that rate rests on two failures and about so
    /// many rounds have been tried.
    fn unmeasured(&self) -> Option<Candidate> {
        let best = self.best();
        let evidence = self.evidence(&best);
        let sized = self.with_rounds(&best, self.rounds_needed(&best).min(2 * best.round_count()));
        let is_tested =
            self.tallies(&best).any(|(count, it)| it.runs() > 0 && count <= sized.round_count() + 1);
        ((evidence.failures < 2 || !is_tested) && evidence.runs <= TRIES).then_some(sized)
    }

    /// Returns whether it made a run.
    fn learn_rate(&mut self) -> bool {
        let (Some(sized), reserve) = (self.unmeasured(), self.reserve()) else { return false };
        self.trials.sample(&sized, 2, reserve, Purpose::Checking)
    }

    /// Goes back to an earlier test if the best one fails much more rarely, and too rarely for any file.
    fn give_up_weak(&mut self) -> bool {
        let best = self.best();
        let needed = self.evidence(&best).rounds_needed();
        let is_better = |(c, _): &(Candidate, _)| {
            self.evidence(c).failures > 0 && 2 * self.evidence(c).rounds_needed() <= needed
        };
        let is_weak = needed > 2 * self.with_rounds(&best, needed).round_count();
        let Some(at) = self.accepted.iter().rposition(is_better).filter(|_| is_weak) else { return false };
        self.go_back_to(at);
        true
    }

    /// Makes an earlier candidate the best again, and rules out those that came after it.
    pub(super) fn go_back_to(&mut self, at: usize) {
        for (c, _) in self.accepted.split_off(at + 1) {
            self.given_up.extend((c.steps.len() < self.best().steps.len()).then(|| c.indexes()));
            self.too_rare.push(c.with_count(1));
        }
    }
}

impl Candidate {
    fn with_count(&self, count: u32) -> Candidate {
        Candidate { rounds: self.rounds.map(|rounds| Repetition { count, ..rounds }), ..self.clone() }
    }

    fn round_count(&self) -> u32 {
        self.rounds.map_or(1, |rounds| rounds.count)
    }
}
