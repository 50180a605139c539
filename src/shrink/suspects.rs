//! Which of the faults that a run executed may have caused an anomaly. Pure.

use crate::{
    campaign::{Moment, Sighting},
    fault::ends_process,
    runner::executed::Executed,
    sort::CompactSort,
};
use nemesis::{AnyFault, CallPattern, Planned, Span, Target, Trigger};
use std::{cmp::Reverse, time::Duration};

/// The times of steps are those of the plan, and an anomaly's are those of the nearest operations.
const SLACK: Duration = Duration::from_millis(250);
/// Faults with no more time than this between them belong to one episode.
const CLOSE: Duration = Duration::from_millis(500);
/// How long a state such as a catch-up is taken to outlast the fault that has caused it.
const STATE: Duration = Duration::from_secs(6);
/// How long after its start a node is taken to be recovering.
const RECOVERY: Duration = Duration::from_secs(3);

/// The faults of a run, and one of its anomalies.
pub(crate) struct Suspects<'a> {
    steps: &'a [Executed],
    moments: Vec<Moment>,
}

impl<'a> Suspects<'a> {
    pub(crate) fn new(steps: &'a [Executed], sighting: &Sighting) -> Self {
        // A node that does not restart has no operations to show, but the crash from which it did not recover.
        let blamed = sighting.example.as_ref().and_then(|anomaly| anomaly.details["step"].as_u64());
        let crash =
            steps.iter().find(|step| Some(step.step as u64) == blamed && ends_process(&step.done.kind()));
        let moments = match crash {
            Some(crash) if sighting.moments.is_empty() => {
                vec![Moment { at: crash.start(), until: crash.start() }]
            }
            _ => sighting.moments.clone(),
        };
        Suspects { steps, moments }
    }

    pub(super) fn moments(&self) -> &[Moment] {
        &self.moments
    }

    /// When the anomaly was first complete, if that is known.
    pub(super) fn first_complete(&self) -> Option<Duration> {
        self.moments.iter().map(|moment| moment.until.0).min()
    }

    /// The indexes of the steps that began before that.
    pub(crate) fn in_time(&self) -> Vec<usize> {
        let until = self.first_complete();
        let began = |step: &usize| until.is_none_or(|until| self.steps[*step].start().0 <= until + SLACK);
        (0..self.steps.len()).filter(began).collect()
    }

    pub(super) fn are_at_messages(&self) -> bool {
        self.steps.iter().all(|step| step.planned.reads_messages())
    }

    /// All steps, the most suspect first: nearest to the most anomalies, then by distance. Of faults at
    /// messages, those that follow the first anomaly's operation.
    pub(super) fn ranked(&self) -> Vec<usize> {
        let last = self.steps.iter().map(Executed::end).max().unwrap_or(Span::ms(0));
        let end = [Moment { at: last, until: last }];
        let moments = if self.moments.is_empty() { &end[..] } else { &self.moments };
        if let Some(first) = moments.iter().map(|moment| moment.at.0).min().filter(|_| self.are_at_messages())
        {
            // Such a fault harms a job that is under way, which may have waited in a queue since it was accepted.
            let mut all: Vec<usize> = (0..self.steps.len()).collect();
            let step = |at: &usize| &self.steps[*at];
            all.compact_sort_by_key(|at| {
                (step(at).end().0 + SLACK < first, step(at).start().0.abs_diff(first))
            });
            return all;
        }
        let distance = |step: usize, moment: &Moment| {
            let step = &self.steps[step];
            let gap =
                step.start().0.saturating_sub(moment.at.0).max(moment.at.0.saturating_sub(step.end().0));
            // Of several that overlap it, the latest.
            (step.start() > moment.until, gap, Reverse(step.start()))
        };
        let mut all: Vec<usize> = (0..self.steps.len()).collect();
        let nearest: Vec<usize> = moments
            .iter()
            .filter_map(|moment| all.iter().copied().min_by_key(|step| distance(*step, moment)))
            .collect();
        all.sort_by_cached_key(|step| {
            let votes = nearest.iter().filter(|other| *other == step).count();
            (Reverse(votes), moments.iter().map(|moment| distance(*step, moment)).min())
        });
        all
    }

    /// The steps that began in time, the most suspect first.
    pub(super) fn ranked_in_time(&self) -> Vec<usize> {
        let in_time = self.in_time();
        self.ranked().into_iter().filter(|step| in_time.contains(step)).collect()
    }

    /// The most suspect step, with the crashes from which its node was recovering.
    pub(crate) fn prime(&self) -> Vec<usize> {
        self.with_earlier_crashes(self.ranked_in_time().into_iter().take(1))
    }

    /// The most suspect step and all that overlap or adjoin it, directly or through others.
    pub(super) fn episode(&self) -> Vec<usize> {
        self.episode_of(self.prime())
    }

    /// The episode before that one, whose damage may have shown only after the next fault began.
    pub(super) fn earlier_episode(&self) -> Vec<usize> {
        self.episode_of(Vec::from_iter(self.episode().first().and_then(|first| first.checked_sub(1))))
    }

    fn episode_of(&self, mut episode: Vec<usize>) -> Vec<usize> {
        let in_time = self.in_time();
        let touch =
            |a: &Executed, b: &Executed| a.start().0 <= b.end().0 + CLOSE && b.start().0 <= a.end().0 + CLOSE;
        while let Some(next) = in_time.iter().find(|step| {
            !episode.contains(step)
                && episode.iter().any(|of| {
                    touch(&self.steps[*of], &self.steps[**step])
                        || self.provokes(**step, *of)
                        || self.provokes(*of, **step)
                })
        }) {
            episode.push(*next);
        }
        self.with_earlier_crashes(episode)
    }

    /// Whether a timed step began or ended while another waited for a call or a log line, and so may have caused that.
    pub(super) fn provokes(&self, timed: usize, waiting: usize) -> bool {
        let (timed, waiting) = (&self.steps[timed], &self.steps[waiting]);
        let armed = waiting.at.0.saturating_sub(SLACK)..=waiting.start().0;
        matches!(waiting.planned.trigger(), Some(Trigger::Call(_) | Trigger::Log { .. }))
            && !timed.planned.is_triggered()
            && [timed.start(), timed.end()].iter().any(|time| armed.contains(&time.0))
    }

    /// The timed steps that had brought a node into the state in which it reached the crash point of a step: the last
    /// fault with all that overlapped it, or else the last action.
    pub(super) fn state_of(&self, index: usize) -> Vec<usize> {
        let (step, all) = (&self.steps[index], || 0..self.steps.len());
        let timed = || {
            all().filter(|at| {
                !self.steps[*at].planned.is_triggered() && self.steps[*at].start() <= step.start()
            })
        };
        let recent = || {
            timed().filter(|at| {
                step.start().0 <= self.steps[*at].end().0 + STATE && call_of(&step.planned).is_some()
            })
        };
        let is_action = |at: &usize| self.steps[*at].planned.kind().built_in().is_none();
        let Some(last) = recent().filter(|at| !is_action(at)).max_by_key(|at| self.steps[*at].end()) else {
            let is_there = |at: &usize| self.steps[*at].done.target() == step.done.target();
            return Vec::from_iter(recent().max_by_key(|at| (is_there(at), self.steps[*at].start())));
        };
        let during = self.steps[last].start()..self.steps[last].end();
        timed().filter(|at| *at == last || during.contains(&self.steps[*at].start())).collect()
    }

    /// The steps that were in force together with this one, and itself.
    pub(super) fn overlapping(&self, index: usize) -> Vec<usize> {
        let overlaps = |a: &Executed, b: &Executed| a.start() <= b.end() && b.start() <= a.end();
        self.in_time().into_iter().filter(|at| overlaps(&self.steps[*at], &self.steps[index])).collect()
    }

    /// These steps and the crashes that their crash points may need, ascending.
    pub(super) fn with_earlier_crashes(&self, steps: impl IntoIterator<Item = usize>) -> Vec<usize> {
        let chain = |step| std::iter::successors(Some(step), |step| self.earlier_crash(*step));
        let mut all: Vec<usize> = steps.into_iter().flat_map(chain).collect();
        all.sort_unstable();
        all.dedup();
        all
    }

    /// The crash from which a node was recovering when it reached the crash point of a step.
    pub(super) fn earlier_crash(&self, index: usize) -> Option<usize> {
        let step = &self.steps[index];
        call_of(&step.planned)?;
        let same_node = |other: &Executed| match (other.done.target(), step.done.target()) {
            (Target::Named(a), Target::Named(b)) => a.iter().any(|node| b.contains(node)),
            _ => false,
        };
        let crash = self.steps[..index]
            .iter()
            .rposition(|other| ends_process(&other.done.kind()) && same_node(other))?;
        let started = self.steps[crash].end().0;
        (step.at.0 <= started + CLOSE || step.start().0 <= started + RECOVERY).then_some(crash)
    }
}

/// The file system call at which a fault begins.
pub(crate) fn call_of(fault: &AnyFault) -> Option<&CallPattern> {
    match fault.trigger()? {
        Trigger::Call(pattern) => Some(pattern),
        _ => None,
    }
}
