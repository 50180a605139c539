//! Replays the saved findings in turn, until each has failed or has passed often enough.

use super::{Campaign, images::ImageLab};
use crate::{
    campaign::{Outcome, RunSummary, Sighting, Symptom},
    explore::{
        choose::widened,
        conclude::{
            saved::{State, Tally, state},
            standing::{self, Standing},
        },
        record::{
            Note, Observation, Purpose, Replayed, Requirement, Role,
            attribution::{Attribution, Certainty, sites_in_plan},
            findings::{Finding, Replays, Stage},
            reported::file_text,
        },
        scope::{
            Model, Phase,
            saved::{Place, Point, Replay, Saved, Site},
        },
    },
    runner::options::{RunOptions, Waits},
    scenario::{Test, plan::stream},
    shrink::{Rate, related_sighting},
};
use nemesis::{FaultKind, FiredPoints, Planned};
use rand::RngExt;
use std::{collections::BTreeSet, sync::Arc, time::Duration};

/// The most runs in which a fault is taken through today's points once.
const MOST_SWEEP_RUNS: u32 = 8;
/// How many further replays measure what the file of a finding lacks, once it has failed.
const MEASURING_REPLAYS: u32 = 4;

/// The place of a replay among those that a finding needs.
#[derive(Clone, Copy)]
pub(super) struct Turn {
    pub(super) is_first: bool,
    pub(super) is_last: bool,
}

impl Campaign<'_> {
    /// Each finding gets one replay. Further ones leave half of the budget to a search, and those of known findings
    /// end after a quarter unless all of them fit.
    pub(super) fn replay_saved(&self, image_lab: Option<&dyn ImageLab>) {
        let (saved, budget) = (&self.settings.saved, self.settings.budget);
        let share = if self.subject.only_replays() { 1 } else { 2 };
        self.note(Note::ReplayShare(share));
        let mut order = Vec::from_iter(0..saved.len());
        // A finding that fails anywhere explains failures in the replays of the others.
        order.sort_by_key(|at| (!saved[*at].fails_anywhere(), saved[*at].is_known()));
        self.with_image_replays(image_lab, &mut |replay_images| {
            for round in 0.. {
                let mut is_done = true;
                for &at in &order {
                    let (ledger, began) = (self.ledger.lock(), self.lab.elapsed());
                    let tally = Tally::of(&ledger, at);
                    let is_due = tally.wants_replay()
                        && match saved[at].is_known() {
                            _ if tally.is_empty() => began < budget,
                            true if began + tally.time_left() > budget / share => {
                                began + tally.time_per_replay() <= budget / 4
                            }
                            _ => began + tally.time_per_replay() <= budget / share,
                        };
                    let turn = Turn {
                        is_first: !tally.has_own_pass(),
                        is_last: tally.passes() + 1 >= tally.needed(),
                    };
                    drop(ledger);
                    let Some(replay) = saved[at].replay.as_ref().ok().filter(|_| is_due && !self.is_over())
                    else {
                        continue;
                    };
                    if round == 0 {
                        self.lab.say(&format!("replaying {}", saved[at].name));
                    }
                    let result = match saved[at].file.crashes.is_empty() {
                        true => (turn.is_last.then(|| self.replay_postponed(at, replay, round)).flatten())
                            .unwrap_or_else(|| {
                                self.replay_live(at, replay, round, &mut || replay_images(at, turn))
                            }),
                        false => replay_images(at, turn),
                    };
                    is_done &= matches!(result, Replayed::CutShort);
                    self.note(Note::Replayed { saved: at, result, took: self.lab.elapsed() - began });
                    self.publish();
                }
                if is_done {
                    break;
                }
            }
            order
                .iter()
                .for_each(|&at| self.measure(at, budget / share, &mut |turn| replay_images(at, turn)));
        });
        let mut scheduler = self.scheduler.lock();
        order.retain(|at| Tally::of(&self.ledger.lock(), *at).is_cleared());
        scheduler.causes.fixed = order;
        self.avoid_saved(&scheduler.fired_points, None);
    }

    /// Measures the damage of a finding that has failed, and its rate if it had never recurred. A gate has no search that
    /// would show whether a known finding does more damage under a long load, so it replays one with that.
    fn measure(&self, at: usize, deadline: Duration, with_images: &mut dyn FnMut(Turn) -> Replayed) {
        let (saved, ledger) = (&self.settings.saved[at], self.ledger.lock());
        let (Ok(replay), true) = (&saved.replay, ledger.has_failure_of(at)) else { return };
        let tally = Tally::of(&ledger, at);
        let (mut rate, each) = (tally.rate(), tally.time_per_replay());
        let has_extent = !saved.file.symptom().is_of_node();
        let may_grow = has_extent && saved.is_known() && !ledger.has_grown(at);
        drop(ledger);
        let lacks_extent = has_extent && saved.file.extent.is_none();
        let lacks_rate = rate.failures > 0 && saved.may_recur_on(self.settings.identity.program.as_deref());
        // The rate of a single failure would need very many passes, so `--fail-fast` waits for a better one.
        let is_over = || if lacks_rate { self.lab.is_interrupted() } else { self.is_over() };
        let fits = |time: Duration| !is_over() && self.lab.elapsed() + time <= deadline;
        let mut again = |is_last: bool, number: u32| {
            let role = format!("measure {} {number}", saved.name);
            match is_last {
                _ if !saved.file.crashes.is_empty() => Some(with_images(Turn { is_first: false, is_last })),
                true => self.replay_postponed(at, replay, number),
                false => self.replay_as_saved(at, &replay.test, None, &role),
            }
        };
        for number in (0..MEASURING_REPLAYS).take_while(|_| (lacks_extent || lacks_rate) && fits(each)) {
            let result = again(false, number);
            rate.runs += u32::from(!matches!(result, Some(Replayed::CutShort)));
            rate.failures += u32::from(matches!(result, Some(Replayed::Failed)));
        }
        if (may_grow || lacks_extent) && self.subject.only_replays() && fits(each + replay.longest_load) {
            again(true, 0);
        }
        if lacks_rate {
            self.note(Note::Recurred { saved: at, rate });
        }
        if lacks_extent {
            self.ledger.lock().measure(at);
        }
        self.publish();
    }

    /// Keeps faults away from the points of the saved findings that still fail, since such a failure would hide others.
    fn avoid_saved(&self, points: &FiredPoints, except: Option<usize>) {
        let ledger = self.ledger.lock();
        for (at, saved) in ledger.saved().iter().enumerate().filter(|(at, _)| Some(*at) != except) {
            if !matches!(state(&ledger, at).0, State::Known | State::StillFailing) {
                continue;
            }
            let kills =
                saved.file.crashes.iter().filter(|it| it.crash == Some(Model::Kill) && it.io_error.is_none());
            for trigger in
                kills.filter(|it| it.recovers_from.is_none()).filter_map(|it| it.at.as_ref()?.trigger())
            {
                points.avoid(FaultKind::Kill.into(), trigger);
            }
            if let Some(last) = saved.file.faults().iter().rfind(|it| it.is_triggered()) {
                last.trigger().into_iter().for_each(|trigger| points.avoid(last.kind(), trigger.clone()));
            }
        }
    }

    fn run_replay(
        &self,
        at: usize,
        what: String,
        test: &Test,
        options: RunOptions,
        seed: u64,
    ) -> Arc<Observation> {
        let (label, test) =
            (format!("replay: {what}"), Test { seed: Some(seed), fail_fast: false, ..test.clone() });
        let observation =
            self.observe(Purpose::new(Phase::Replay, what, Role::Search), &test, &options, &label);
        let fired = observation.run.points.iter().filter(|(_, times)| **times > 0);
        let tested =
            fired.map(|(point, _)| Requirement::CrashPoint(point.clone())).chain([Requirement::AnyRun]);
        self.ledger.lock().credit(tested.collect(), vec![observation.id]);
        let RunSummary { points, messages, .. } = &*observation.run;
        let files = points.keys().filter_map(|point| Some(Place::File(Point::new(point).file()?.to_owned())));
        let sent = messages.iter().map(|it| Place::Message(it.point.request.name.clone()));
        self.note(Note::Reached { saved: at, places: files.chain(sent).collect() });
        observation
    }

    fn fresh_seed(&self, role: &str) -> u64 {
        let role = format!("{role} {} {}", self.settings.predecessors(), self.settings.shard.0);
        stream(self.settings.seed, &role).random::<u32>().into()
    }

    /// A replay with the longest load, and with the faults at its end. `None` if they do not fire that late.
    fn replay_postponed(&self, at: usize, replay: &Replay, round: u32) -> Option<Replayed> {
        let is_gone = Tally::of(&self.ledger.lock(), at).is_elsewhere();
        let test = widened::postponed(&replay.test, replay.longest_load).filter(|_| !is_gone)?;
        self.replay_as_saved(
            at,
            &test,
            None,
            &format!("replay {} {round} late", self.settings.saved[at].name),
        )
    }

    /// `with_images` takes the fault through today's points with crash images.
    fn replay_live(
        &self,
        at: usize,
        Replay { test, longest_load, .. }: &Replay,
        round: u32,
        with_images: &mut dyn FnMut() -> Replayed,
    ) -> Replayed {
        let saved = &self.settings.saved[at];
        let role = format!("replay {} {round}", saved.name);
        // A trigger that used to fire every time is not awaited again once its point is gone.
        let is_gone = saved.file.failed.failures == saved.file.failed.runs
            && Tally::of(&self.ledger.lock(), at).is_elsewhere();
        if !is_gone
            && let Some(result) =
                self.replay_as_saved(at, test, saved.file.seed.filter(|_| round == 0), &role)
        {
            return result;
        }
        // The images of a single node have each of its points, and are much quicker.
        let models = self.subject.repertoire.images.as_deref().unwrap_or_default();
        let has_images = |site: &Site| site.at.is_some() && site.crash.is_some_and(|it| models.contains(&it));
        let may_use_images =
            test.node_names().len() == 1 && sites_in_plan(saved).first().is_some_and(has_images);
        match may_use_images.then(with_images) {
            None | Some(Replayed::Missed(_) | Replayed::NoPoint(_)) => {
                // The program may only reach the point later than it used to.
                let mut long = test.clone();
                long.load.time_limit.0 = *longest_load;
                let is_due = *longest_load > test.load.time_limit.0
                    && !Tally::of(&self.ledger.lock(), at).is_elsewhere();
                let later = is_due.then(|| self.replay_as_saved(at, &long, None, &format!("{role} long")));
                later.flatten().unwrap_or_else(|| self.replay_elsewhere(at, test, &role))
            }
            Some(Replayed::Passed { .. }) => Replayed::Passed { is_elsewhere: true },
            Some(result) => result,
        }
    }

    /// `None` if the run has passed without one of its faults.
    fn replay_as_saved(&self, at: usize, test: &Test, seed: Option<u64>, role: &str) -> Option<Replayed> {
        let (saved, seed) = (&self.settings.saved[at], seed.unwrap_or_else(|| self.fresh_seed(role)));
        // The full wait for a missing effect only serves to report it.
        let waits =
            if saved.is_known() && saved.file.symptom().may_be_late() { Waits::Short } else { Waits::Full };
        let replay = self.run_replay(
            at,
            saved.name.clone(),
            test,
            RunOptions { waits, is_patient: true, ..Default::default() },
            seed,
        );
        if self.file_replay(at, &replay) {
            return Some(Replayed::Failed);
        }
        let has_fired = replay.run.guards.iter().all(|guard| !guard.kind.is_missing_fault())
            || widened::has_fired_all(test, &replay.run);
        self.objection(saved, &replay).or(has_fired.then_some(Replayed::Passed { is_elsewhere: false }))
    }

    /// Takes the fault of a finding through the points that exist now.
    fn replay_elsewhere(&self, at: usize, test: &Test, role: &str) -> Replayed {
        let (saved, points) = (&self.settings.saved[at], FiredPoints::default());
        self.avoid_saved(&points, Some(at));
        let (mut fired, mut needs_rests, mut hidden) = (BTreeSet::new(), false, None);
        for number in 0..MOST_SWEEP_RUNS {
            let Some(wide) = widened::at_any_point(test, needs_rests) else { break };
            let options =
                RunOptions { fired_points: Some(points.clone()), is_hurried: true, ..Default::default() };
            let what = format!("{} at today's points", saved.name);
            let sweep =
                self.run_replay(at, what, &wide, options, self.fresh_seed(&format!("{role} {number}")));
            self.file(&mut self.scheduler.lock(), &sweep, false);
            if let Some(seen) = related_sighting(&sweep.run, &saved.file.symptom()) {
                match self
                    .ledger
                    .lock()
                    .attribution(&sweep, &seen.symptom)
                    .filter(|it| it.certainty == Certainty::Certain)
                {
                    Some(it) if it.saved == at => return Replayed::Failed,
                    Some(_) => hidden = Some(Replayed::Missed("another finding hides it".to_owned())),
                    None => return Replayed::Moved(sweep.id),
                }
                // It can no longer pass, but one of the remaining points may show where it has moved.
                continue;
            }
            if sweep.run.lacks_rest() && !std::mem::replace(&mut needs_rests, true) {
                continue;
            } else if let Some(result) = self.objection(saved, &sweep) {
                return result;
            }
            let (before, (new, open)) = (fired.len(), widened::progress(&wide, &sweep.run, &points));
            fired.extend(new);
            if fired.is_empty() && open.is_empty() && hidden.is_none() {
                return Replayed::NoPoint("the load has no point at which its fault could fire".to_owned());
            } else if fired.is_empty() {
                break;
            } else if fired.len() == before || open.is_subset(&fired) {
                return hidden.unwrap_or(Replayed::Passed { is_elsewhere: true });
            }
        }
        let why = "its fault does not fire, neither at its own point nor at all of today's";
        hidden.unwrap_or(Replayed::Missed(why.to_owned()))
    }

    /// Why a run without the anomaly of a finding does not show that it is gone, apart from faults that did not fire.
    fn objection(&self, saved: &Saved, replay: &Observation) -> Option<Replayed> {
        let (run, ledger) = (&replay.run, self.ledger.lock());
        let mut others = standing::of_observation(&ledger, replay);
        let is_hidden = others.any(|it| it.standing != Standing::Known || it.sighting.symptom.is_of_node());
        let why = match if run.sightings.is_empty() { run.outcome } else { run.otherwise.0 } {
            Outcome::CutShort => return Some(Replayed::CutShort),
            _ if is_hidden => "another failure hides it".to_owned(),
            Outcome::Valid | Outcome::NoEffect => unchecked(&saved.file.symptom(), run)?,
            _ => run.objection.clone(),
        };
        Some(Replayed::Missed(why))
    }

    /// Files the anomalies of a replay. Returns whether it has shown that of the finding.
    fn file_replay(&self, at: usize, replay: &Observation) -> bool {
        let saved = &self.settings.saved[at];
        let lesser = saved.wanted_damage().map(|it| self.attribute_lesser(replay, it)).unwrap_or_default();
        let is_its = |seen: &&Sighting| saved.shows(&seen.symptom) && !lesser.contains(&seen.symptom.anomaly);
        let (seen, mut scheduler) = (replay.run.sightings.iter().find(is_its), self.scheduler.lock());
        let own = seen.zip(replay.test.as_deref()).filter(|_| self.takes_failures(at));
        if let Some((seen, test)) = own.filter(|(_, test)| scheduler.causes.learn(at, test, &replay.run)) {
            let attribution =
                Attribution { saved: at, certainty: Certainty::Certain, symptoms: saved.file.symptoms() };
            let mut ledger = self.ledger.lock();
            let is_reported =
                if saved.is_known() { ledger.has_grown(at) } else { Tally::of(&ledger, at).has_failed() };
            ledger.attribute(replay.id, attribution);
            let is_excused = ledger.known(replay, &seen.symptom).is_some();
            drop(ledger);
            if !is_excused && !is_reported {
                let rate = Rate { failures: 1, runs: 1 + Tally::of(&self.ledger.lock(), at).passes() };
                let remark = format!("This test replays {}.", saved.name);
                scheduler.findings.0.push(Finding {
                    stage: Stage::Done,
                    file: file_text(seen, &remark, |comment| self.lab.write(test, comment)),
                    replays: Some(Replays { rate, was_finished: true }),
                    ..Finding::new(self.next_finding_id(), test, replay, seen)
                });
            }
        }
        self.file(&mut scheduler, replay, false);
        seen.is_some()
    }
}

/// Why a run that passed could not have shown an anomaly.
pub(super) fn unchecked(symptom: &Symptom, run: &RunSummary) -> Option<String> {
    (!run.checked.contains(&symptom.checker) && !symptom.is_of_node())
        .then(|| format!("the checker `{}` no longer checks this test", symptom.checker))
}
