//! Which crash points have been checked, and which image comes next. Pure.

use super::{cluster::Checked, recording::Recorded};
use crate::runner::image::CrashImage;
use hosts::images::Crash;
use nemesis::FaultKind;
use rand::{Rng, RngExt};
use serde::Serialize;
use std::{cmp::Reverse, collections::BTreeMap};

/// How often a point without a verdict goes before further occurrences of others.
const ATTEMPTS: u32 = 2;
/// How many torn images are drawn from one snapshot.
const DRAWS: u32 = 4;
/// How many calls of which nothing is known may lie between two failing points of one window.
const GAP: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Stage {
    /// Until the first operation succeeds.
    FirstStart,
    Load,
    /// After a start from another image.
    Recovery,
}

impl Stage {
    pub(super) fn name(self) -> &'static str {
        match self {
            Stage::FirstStart => "first start",
            Stage::Load => "load",
            Stage::Recovery => "recovery",
        }
    }
}

/// What survives a crash. Each is named after the live fault that is most like it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Model {
    Kill,
    PowerFailure,
    TornWrite,
}

impl Model {
    pub(in crate::explore) const ALL: [Model; 3] = [Model::Kill, Model::PowerFailure, Model::TornWrite];

    pub(crate) fn fault(self) -> FaultKind {
        match self {
            Model::Kill => FaultKind::Kill,
            Model::PowerFailure => FaultKind::PowerFailure,
            Model::TornWrite => FaultKind::TornWrite,
        }
    }

    pub(super) fn crash(self, seed: u64) -> Crash {
        match self {
            Model::Kill => Crash::Kill,
            Model::PowerFailure => Crash::PowerFailure,
            Model::TornWrite => Crash::Torn(seed),
        }
    }
}

/// A crash point in one stage.
pub(super) type PointKey = (Stage, String);

/// The results of the images of one point under one model.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Counts {
    pub(crate) valid: u32,
    pub(crate) invalid: u32,
    pub(crate) inconclusive: u32,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Point {
    pub(super) seen: u64,
    pub(super) images: BTreeMap<Model, Counts>,
    /// Whether a pass needs it. Points that later recordings add may come too late.
    #[serde(skip)]
    pub(super) is_required: bool,
    /// By workload and model: the checks that have begun, and those that ended without a verdict.
    #[serde(skip)]
    begun: BTreeMap<(usize, Model), (u32, u32)>,
}

impl Point {
    pub(super) fn has_verdict(&self, model: Model) -> bool {
        self.images.get(&model).is_some_and(|counts| counts.valid + counts.invalid > 0)
    }

    /// Whether it has failed under this model, or under one that loses less.
    pub(super) fn has_failed(&self, model: Model) -> bool {
        self.images.range(..=model).any(|(_, counts)| counts.invalid > 0)
    }
}

/// An image to check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Choice {
    pub(super) recording: usize,
    pub(super) shot: usize,
    pub(super) model: Model,
    /// Whether it is more than a further occurrence.
    pub(super) is_new: bool,
    urgency: u8,
}

impl Choice {
    /// Whether it goes before any image of the first start.
    pub(super) fn precedes_first_start(&self) -> bool {
        self.is_new && self.urgency == 0
    }

    /// Whether it goes before the first recording of a recovery.
    pub(super) fn precedes_recovery(&self) -> bool {
        self.is_new && self.urgency < 2
    }
}

#[derive(Default)]
pub(super) struct Coverage {
    pub(super) points: BTreeMap<PointKey, Point>,
    /// How often a recovery has been recorded from each point and model.
    parents: BTreeMap<(String, Model), u32>,
}

/// The order of first checks: what finds the most comes first.
fn urgency(stage: Stage, model: Model) -> u8 {
    match (stage, model) {
        (Stage::FirstStart | Stage::Load, Model::Kill) => 0,
        (Stage::FirstStart | Stage::Load, Model::PowerFailure) => 1,
        (Stage::Recovery, Model::Kill) => 2,
        (Stage::FirstStart | Stage::Load, Model::TornWrite) => 3,
        (Stage::Recovery, Model::PowerFailure) => 4,
        (Stage::Recovery, Model::TornWrite) => 5,
    }
}

impl Coverage {
    pub(super) fn add(&mut self, recorded: &Recorded, is_required: bool) {
        for (key, seen) in &recorded.seen {
            let point = self.points.entry(key.clone()).or_default();
            (point.seen, point.is_required) = (point.seen + seen, point.is_required || is_required);
        }
    }

    /// The image of the point that has been checked least, in the first start or in the other stages.
    /// Later snapshots go first, since a pass also holds for an identical earlier image.
    pub(super) fn choose(&self, pool: &[Recorded], models: &[Model], of_first_start: bool) -> Option<Choice> {
        let postponed = pool.iter().flat_map(|it| &it.shots).filter(|shot| shot.is_postponed);
        let (postponed, mut best): (Vec<&String>, _) = (postponed.map(|shot| &shot.point).collect(), None);
        for (recording, recorded) in pool.iter().enumerate() {
            let shots =
                recorded.shots.iter().enumerate().filter(|(_, shot)| !postponed.contains(&&shot.point));
            for (at, shot) in shots.filter(|(_, shot)| (shot.stage == Stage::FirstStart) == of_first_start) {
                let point = &self.points[&shot.key()];
                // Set-up counts as synced, as it does in live power failures.
                for &model in models.iter().filter(|model| !of_first_start || **model == Model::Kill) {
                    let is_spent = match shot.checks.get(&model) {
                        None => false,
                        Some((count, Checked::Unknown(..), _)) => *count >= ATTEMPTS,
                        Some((count, ..)) => model != Model::TornWrite || *count >= DRAWS,
                    };
                    if is_spent || point.has_failed(model) {
                        continue;
                    }
                    let (begun, doubts) =
                        point.begun.get(&(recorded.workload, model)).copied().unwrap_or_default();
                    let is_last = at + 1 == recorded.shots.len();
                    // The end of each recovery shows whether it has lost the writes that followed it.
                    let is_end = shot.stage == Stage::Recovery && is_last && shot.checks.is_empty();
                    let is_new = begun == doubts && begun < ATTEMPTS || is_end;
                    // One image shows a store that never syncs.
                    let is_quick_test = shot.stage == Stage::Load && model == Model::PowerFailure && is_last;
                    let urgency = if is_quick_test { 0 } else { urgency(shot.stage, model) };
                    let order = (!is_new, if is_end { 0 } else { begun }, urgency, recording, Reverse(at));
                    if best.as_ref().is_none_or(|(least, _)| order < *least) {
                        best = Some((order, Choice { recording, shot: at, model, is_new, urgency }));
                    }
                }
            }
        }
        best.map(|(_, choice)| choice)
    }

    fn point(&mut self, pool: &[Recorded], choice: &Choice) -> &mut Point {
        self.points.entry(pool[choice.recording].shots[choice.shot].key()).or_default()
    }

    /// Keeps other jobs from choosing the same point.
    pub(super) fn start(&mut self, pool: &[Recorded], choice: &Choice) {
        self.point(pool, choice)
            .begun
            .entry((pool[choice.recording].workload, choice.model))
            .or_default()
            .0 += 1;
    }

    pub(super) fn finish(&mut self, pool: &[Recorded], choice: &Choice, checked: &Checked) {
        let point = self.point(pool, choice);
        let counts = point.images.entry(choice.model).or_default();
        match checked {
            Checked::Passed => counts.valid += 1,
            Checked::Failed(..) => counts.invalid += 1,
            Checked::Unknown(..) => {
                counts.inconclusive += 1;
                point.begun.entry((pool[choice.recording].workload, choice.model)).or_default().1 += 1;
            }
        }
    }

    /// An image under load that has passed, and its workload: one of a point that was chosen
    /// least for its frequency.
    pub(super) fn choose_parent(
        &mut self,
        loads: &[Recorded],
        rng: &mut dyn Rng,
    ) -> Option<(usize, CrashImage)> {
        let mut all = Vec::new();
        for recorded in loads {
            for (at, shot) in recorded.shots.iter().enumerate().filter(|(_, shot)| shot.stage == Stage::Load)
            {
                let passed = shot.checks.iter().filter(|(_, (_, checked, _))| *checked == Checked::Passed);
                all.extend(passed.map(|(model, (.., seed))| (recorded, at, *model, *seed)));
            }
        }
        let (recorded, at, model, seed) = all.into_iter().min_by_key(|(recorded, at, model, _)| {
            let shot = &recorded.shots[*at];
            let chosen = self.parents.get(&(shot.point.clone(), *model)).copied().unwrap_or(0);
            // Frequent points are those of a log, whose torn end can swallow later writes.
            let weight = 1 + recorded.seen.get(&shot.key()).map_or(0, |seen| seen.ilog2());
            // After a power failure, every later finding would need one too.
            let is_too_early = self.parents.is_empty() && *model != Model::Kill;
            (is_too_early, 100 * (1 + chosen) / weight, rng.random::<u32>())
        })?;
        *self.parents.entry((recorded.shots[at].point.clone(), model)).or_default() += 1;
        Some((recorded.workload, recorded.image(at, model, seed)))
    }

    /// The nearest points before and after a failing image that `fail_alike`, unless one that passes is nearer.
    pub(super) fn failing_neighbours(
        &self,
        recorded: &Recorded,
        choice: &Choice,
        fail_alike: impl Fn(&PointKey) -> bool,
    ) -> Vec<PointKey> {
        let shot = &recorded.shots[choice.shot];
        let seen = |key: &PointKey| recorded.seen.get(key).copied().unwrap_or(0);
        let nearest = |calls: &mut dyn Iterator<Item = usize>| {
            let mut gap = 0;
            for call in calls {
                let key = recorded.key(call);
                let mut here = recorded.shots.iter().filter(|shot| shot.call == call);
                let has_passed =
                    here.any(|shot| matches!(shot.checks.get(&choice.model), Some((_, Checked::Passed, _))));
                if key.0 != shot.stage || has_passed || gap > GAP {
                    return None;
                } else if fail_alike(&key) {
                    return Some(key);
                } else if key.1 != shot.point
                    && !self.points.get(&key).is_some_and(|it| it.has_failed(choice.model))
                {
                    // A more frequent point also occurs elsewhere, so its result there says nothing.
                    gap += if seen(&key) > seen(&shot.key()) { 1 } else { GAP + 1 };
                }
            }
            None
        };
        let both = [nearest(&mut (0..shot.call).rev()), nearest(&mut (shot.call + 1..=recorded.calls.len()))];
        both.into_iter().flatten().collect()
    }
}
