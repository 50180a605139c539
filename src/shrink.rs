//! Reduces a failed run of any system to the fewest faults and nodes that show the same anomaly.
//!
//! ```text
//! guess: no faults, the faults nearest to the anomaly ─ else ─▶ replay everything
//!   └▶ delta debugging ─▶ simpler faults ─▶ fewer nodes ─▶ measure the rate ─┐
//!            ▲───────── again with more runs per candidate, if it is low ────┘
//! ```
//! Real runs are not deterministic. One failure accepts a candidate, and it takes as many passes to
//! reject one as the measured rate calls for.

mod candidate;
#[cfg(test)]
mod tests;
mod trials;

use crate::{
    campaign::{RunSummary, Sighting, Symptom},
    lab::Lab,
    reduce::reduce,
    scenario::{Environment, Test},
};
use candidate::Candidate;
pub(crate) use candidate::Original;
use nemesis::{LinkShape, Planned, Span};
use serde::Serialize;
use std::{collections::BTreeSet, fmt, time::Duration};
use trials::Trials;

/// The accepted chance of keeping a fault that the failure does not need.
const RISK: f64 = 0.1;
/// The most passes that it takes to reject a candidate.
const MOST_PATIENCE: u32 = 8;
/// How often each form of the whole plan is replayed.
const REPLAYS: u32 = 5;
/// The runs after which a rate is first estimated.
const SAMPLE: u32 = 4;

/// What a shrink may spend.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// By the lab's clock.
    pub(crate) deadline: Duration,
    /// The runs that measure the result's reproduction rate.
    pub(crate) confirmations: u32,
    pub(crate) jobs: usize,
    /// The first of the consecutive seeds of its runs.
    pub(crate) seed: u64,
}

/// How often a test showed the anomaly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Rate {
    pub(crate) failures: u32,
    pub(crate) runs: u32,
}

impl fmt::Display for Rate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.runs {
            0 => f.write_str("not confirmed"),
            runs => write!(f, "reproduced in {} of {runs} runs", self.failures),
        }
    }
}

/// How large a test is.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Size {
    pub(crate) faults: usize,
    pub(crate) nodes: usize,
    pub(crate) time_limit: Span,
}

/// The result of a shrink.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Shrunk {
    /// The smallest test that failed; the original, if none did.
    #[serde(skip)]
    pub(crate) test: Test,
    /// Its latest failed run.
    #[serde(skip)]
    pub(crate) run: Option<RunSummary>,
    /// All that its failed runs showed.
    #[serde(skip)]
    pub(crate) symptoms: BTreeSet<Symptom>,
    /// Its faults in words.
    pub(crate) faults: Vec<String>,
    /// On fresh seeds.
    pub(crate) reproduced: Rate,
    /// Whether it also failed with the system's `failover` to settle in; `None` if that was not tried.
    pub(crate) after_settling: Option<bool>,
    /// Whether the search came to its end, instead of the budget.
    pub(crate) complete: bool,
    /// The runs that the search took, without those of `reproduced`.
    pub(crate) search_runs: u32,
    pub(crate) before: Size,
    pub(crate) after: Size,
    pub(crate) original: Sighting,
    /// The anomaly in `run`.
    #[serde(rename = "final")]
    pub(crate) last: Option<Sighting>,
}

impl Shrunk {
    /// The test as a file, below a comment that says what it shows and how often.
    pub(crate) fn file(&self) -> Result<String, serde_yaml::Error> {
        let Sighting { title, symptom, .. } = self.last.as_ref().unwrap_or(&self.original);
        let mut rate = self.reproduced.to_string();
        rate[..1].make_ascii_uppercase();
        self.test.brief(&format!("{title} ({symptom}). {rate}."))
    }

    /// What limits the result.
    pub(crate) fn caveats(&self) -> Vec<&'static str> {
        let reproduced = self.last.is_some();
        let all = [
            (!reproduced, "It did not appear again, so this is the original test."),
            (reproduced && !self.complete, "The search ended early, so a smaller test may exist."),
            (
                self.after_settling == Some(false),
                "It did not appear when the cluster had its full `failover` time to settle after the last fault.",
            ),
        ];
        all.into_iter().filter_map(|(applies, text)| applies.then_some(text)).collect()
    }
}

/// Shrinks a failed run until nothing more can be removed, the time is up or the lab is interrupted.
pub(crate) fn shrink(lab: &dyn Lab, original: &Original, limits: &Limits) -> Shrunk {
    let mut search = Search {
        lab,
        original,
        limits,
        budget: limits.deadline.saturating_sub(lab.elapsed()),
        trials: Trials::new(lab, original, limits),
        accepted: vec![],
    };
    if !search.reproduce() {
        return search.result(None, false);
    }
    let complete = search.converge();
    search.measure(limits.confirmations);
    search.retreat();
    let after_settling = search.settle();
    search.result(after_settling, complete)
}

/// The faults of a test in words, one for each step.
pub(crate) fn faults_in_words(test: &Test) -> Vec<String> {
    let Ok(plan) = test.plan() else { return vec![] };
    let links =
        (plan.links != LinkShape::default()).then(|| format!("links with a delay of {}", plan.links.delay));
    let steps =
        plan.steps.iter().map(|step| format!("{} at {} for {}", step.fault.describe(), step.at, step.lasts));
    let lanes = plan
        .lanes
        .iter()
        .flat_map(|lane| &lane.faults)
        .map(|fault| format!("{} at random", fault.describe()));
    let period = (!plan.repeat_every.is_zero()).then(|| format!("repeated every {}", plan.repeat_every));
    links.into_iter().chain(steps).chain(period).chain(lanes).collect()
}

/// A test in a few words, for the progress output.
fn outline(test: &Test) -> String {
    let steps = test.plan().map(|plan| plan.steps).unwrap_or_default();
    let faults = match &steps[..] {
        [] => "no faults".to_owned(),
        few @ ([_] | [_, _]) => few.iter().map(|step| step.fault.describe()).collect::<Vec<_>>().join(" + "),
        many => format!("{} faults", many.len()),
    };
    let nodes = test.node_names().len();
    format!("{faults}, {nodes} node{}, {}", if nodes == 1 { "" } else { "s" }, test.load.time_limit)
}

struct Search<'a> {
    lab: &'a dyn Lab,
    original: &'a Original,
    limits: &'a Limits,
    budget: Duration,
    trials: Trials<'a>,
    /// The candidates that failed, in order. The last is the best.
    accepted: Vec<Candidate>,
}

impl Search<'_> {
    fn best(&self) -> Candidate {
        self.accepted.last().cloned().unwrap_or_else(|| self.original.whole())
    }

    fn rate(&mut self, c: &Candidate) -> Rate {
        self.trials.tally(c).map(|tally| tally.rate()).unwrap_or_default()
    }

    /// The time that the search leaves for measuring the best candidate.
    fn reserve(&mut self) -> Duration {
        let Some(best) = self.accepted.last().cloned() else { return Duration::ZERO };
        let left =
            self.limits.confirmations.saturating_sub(self.rate(&best).runs).div_ceil(self.limits.jobs as u32);
        let each = self.original.test(&best).map_or(Duration::ZERO, |test| self.lab.estimate(&test));
        (each * left).min(self.budget / 3)
    }

    /// Makes a candidate the best if it has failed, or fails now. It gets one more chance per call,
    /// until it has passed `patience` times.
    fn attempt(&mut self, c: Candidate, patience: u32) -> bool {
        let reserve = self.reserve();
        let misses = self.trials.tally(&c).map_or(0, |tally| tally.misses);
        loop {
            let Some(tally) = self.trials.tally(&c).filter(|tally| !tally.abandoned) else { return false };
            if tally.failures > 0 {
                if self.accepted.last() != Some(&c) {
                    self.accepted.push(c);
                }
                return true;
            }
            let done = tally.misses > misses || misses >= patience;
            if done || !self.trials.sample(&c, patience - misses, reserve, false, "trying") {
                return false;
            }
        }
    }

    /// Finds a first candidate that fails.
    fn reproduce(&mut self) -> bool {
        let (whole, suspects) = (self.original.whole(), self.original.suspects());
        let of = |ranks: std::ops::Range<usize>| {
            let mut steps: Vec<usize> = suspects.iter().copied().take(ranks.end).skip(ranks.start).collect();
            steps.sort_unstable();
            Candidate { steps, compact: true, ..whole.clone() }
        };
        let longer = Candidate { stretch: 2, ..of(0..1) };
        let guesses = [of(0..0), of(0..1), of(1..2), of(0..2), longer, of(2..3), of(0..4)];
        if guesses.into_iter().any(|guess| self.attempt(guess, 1)) {
            return true;
        }
        let forms = [whole.clone(), Candidate { by_name: !whole.by_name, ..whole }];
        // If both forms are one test, it gets the runs of both.
        let replays = if self.original.test(&forms[0]) == self.original.test(&forms[1]) {
            2 * REPLAYS
        } else {
            REPLAYS
        };
        (0..REPLAYS).any(|_| forms.iter().any(|form| self.attempt(form.clone(), replays)))
    }

    /// Minimises and measures in turn, until the rate needs no more patience than was used.
    /// Returns whether there was time for that.
    fn converge(&mut self) -> bool {
        let (mut patience, mut strengthened) = (1, false);
        loop {
            self.trials.out_of_time = false;
            self.until_stable(|search| search.fewer_faults(patience));
            self.until_stable(|search| search.simpler(patience));
            self.until_stable(|search| search.fewer_nodes(patience));
            let complete = !self.trials.out_of_time;
            self.measure(SAMPLE.min(self.limits.confirmations));
            if self.patience() <= patience {
                self.measure(self.limits.confirmations);
            }
            if self.patience() > 2 && !std::mem::replace(&mut strengthened, true) {
                self.strengthen();
            }
            if self.patience() <= patience || !complete {
                return complete;
            }
            patience = self.patience();
        }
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

    /// How often a test that fails as rarely as the best must pass to be believed.
    fn patience(&mut self) -> u32 {
        let Rate { failures, runs } = self.rate(&self.best());
        let passes = 1.0 - f64::from(failures + 1) / f64::from(runs + 1);
        (1..MOST_PATIENCE).find(|tries| passes.powi(*tries as i32) <= RISK).unwrap_or(MOST_PATIENCE)
    }

    fn fewer_faults(&mut self, patience: u32) {
        for compact in [true, false] {
            let best = self.best();
            // Faults may be there only because the failure needs the time that they take.
            if !compact && best.compact && best.steps.len() <= 2 {
                return;
            }
            let least_suspect_first = self.original.suspects().into_iter().rev();
            reduce(least_suspect_first.filter(|step| best.steps.contains(step)).collect(), |left| {
                let mut steps = left.to_vec();
                steps.sort_unstable();
                let stretch = if steps.is_empty() { 1 } else { best.stretch };
                self.attempt(Candidate { steps, compact, stretch, ..best.clone() }, patience)
            });
        }
    }

    fn simpler(&mut self, patience: u32) {
        self.attempt(Candidate { compact: true, ..self.best() }, patience);
        self.attempt(Candidate { links: false, ..self.best() }, patience);
        for step in self.best().steps {
            let mut c = self.best();
            if !c.plain.contains(&step) {
                c.plain.push(step);
                self.attempt(c, patience);
            }
        }
    }

    fn fewer_nodes(&mut self, patience: u32) {
        for group in 0..self.best().nodes.len() {
            let best = self.best();
            let with = |size: usize| {
                let mut c = best.clone();
                c.nodes[group] = size;
                c
            };
            // The next smaller size that can be run; a system may refuse two nodes and accept one.
            let smaller = [3, 2, 1].into_iter().filter(|size| *size < best.nodes[group]).map(with);
            if let Some(next) =
                smaller.into_iter().find(|c| self.trials.tally(c).is_some_and(|t| !t.abandoned))
            {
                self.attempt(next, patience);
            }
        }
    }

    /// Runs the best candidate until its rate has this many runs.
    fn measure(&mut self, runs: u32) {
        let best = self.best();
        while let left @ 1.. = runs.saturating_sub(self.rate(&best).runs)
            && self.trials.sample(&best, left, Duration::ZERO, true, "confirming")
        {}
    }

    /// Replaces the best candidate by the first that fails in `needed` of five runs.
    fn replace(&mut self, alternatives: Vec<Candidate>, needed: u32) -> bool {
        let best = self.best();
        for c in alternatives.into_iter().filter(|c| self.original.test(c) != self.original.test(&best)) {
            let (mut failures, mut misses) = (0, 0);
            while failures < needed && misses <= 5 - needed {
                let (reserve, before) =
                    (self.reserve(), self.trials.tally(&c).map_or(0, |tally| tally.failures));
                if !self.trials.sample(&c, 1, reserve, true, "trying") {
                    break;
                }
                let failed = self.trials.tally(&c).is_some_and(|tally| tally.failures > before);
                *(if failed { &mut failures } else { &mut misses }) += 1;
            }
            if failures >= needed {
                self.trials.tally(&best).into_iter().for_each(|tally| tally.abandoned = true);
                self.accepted.push(c);
                return true;
            }
        }
        false
    }

    /// Looks for a more reliable test with the same faults.
    fn strengthen(&mut self) {
        let best = self.best();
        let earlier = self.accepted.iter().find(|c| c.steps == best.steps).cloned();
        let others = [
            Candidate { by_name: !best.by_name, ..best.clone() },
            Candidate { stretch: best.stretch * 2, ..best.clone() },
        ];
        self.replace(earlier.into_iter().chain(others).collect(), 4);
    }

    /// Gives up size for reliability if the best candidate hardly ever fails.
    fn retreat(&mut self) {
        let best = self.best();
        let Rate { failures, runs } = self.rate(&best);
        if failures * 5 < runs {
            let larger = self.accepted.iter().rev().find(|c| c.steps.len() > best.steps.len()).cloned();
            let repeated = Candidate { repeated: true, ..best };
            if self.replace([repeated].into_iter().chain(larger).chain([self.original.whole()]).collect(), 3)
            {
                self.measure(self.limits.confirmations);
            }
        }
    }

    /// Checks that the anomaly is not just a recovery which the shorter test cuts off.
    fn settle(&mut self) -> Option<bool> {
        let settling = Candidate { settles: true, ..self.best() };
        if self.original.test(&settling) == self.original.test(&self.best()) {
            return None;
        }
        for _ in 0..self.patience().max(2) {
            if !self.trials.sample(&settling, 1, Duration::ZERO, true, "settling") {
                return None;
            }
            if self.trials.tally(&settling)?.failures > 0 {
                return Some(true);
            }
        }
        Some(false)
    }

    fn result(mut self, after_settling: Option<bool>, complete: bool) -> Shrunk {
        let (original, best) = (self.original, self.best());
        let reproduced = self.accepted.last().and_then(|best| original.test(best));
        let tally = self.trials.tally(&best).map(std::mem::take).unwrap_or_default();
        let rate = if reproduced.is_some() { tally.rate() } else { Rate { failures: 0, runs: tally.misses } };
        let mut test = reproduced.unwrap_or_else(|| original.test.clone());
        // A simulation repeats exactly.
        test.seed = tally
            .last
            .as_ref()
            .filter(|_| test.cluster.on == Environment::Sim)
            .map(|run| run.seed)
            .or(test.seed);
        let size = |test: &Test, faults| Size {
            faults,
            nodes: test.node_names().len(),
            time_limit: test.load.time_limit,
        };
        Shrunk {
            faults: faults_in_words(&test),
            reproduced: rate,
            after_settling,
            complete,
            search_runs: self.trials.runs - rate.runs,
            before: size(&original.test, original.steps.len()),
            after: size(&test, best.steps.len()),
            original: original.sighting.clone(),
            last: tally.last.as_ref().and_then(|run| run.sighting(&original.sighting.symptom).cloned()),
            symptoms: tally.symptoms,
            run: tally.last,
            test,
        }
    }
}
