//! Decides which failing images are one finding. Pure.

use super::{
    coverage::{Choice, Model, PointKey, Stage},
    recording::{AT_REST, Recorded},
};
use crate::{analysis::restarts, campaign::Symptom};
use std::collections::BTreeSet;

/// Bounds the disk space that findings take. Further failures join one of their class.
const MOST: usize = 12;

/// Failures of different classes are never one finding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Class {
    pub(super) had_served: bool,
    pub(super) needs_power_failure: bool,
    /// How it fails to recover. `None` for wrong data, which checkers call by many names.
    pub(super) failure: Option<String>,
}

impl Class {
    pub(super) fn of(symptoms: &[Symptom], recorded: &Recorded, choice: &Choice) -> Class {
        let failure = symptoms.iter().find(|symptom| symptom.checker == restarts::NAME);
        Class {
            had_served: recorded.shots[choice.shot].stage != Stage::FirstStart,
            needs_power_failure: choice.model != Model::Kill || recorded.follows_power_failure(),
            failure: failure.map(|symptom| symptom.anomaly.clone()),
        }
    }
}

pub(super) struct Group<F> {
    class: Class,
    /// That of its first point.
    stage: Stage,
    pub(super) points: BTreeSet<PointKey>,
    pub(super) images: u32,
    pub(super) finding: F,
}

pub(super) struct Groups<F>(Vec<Group<F>>);

impl<F> Default for Groups<F> {
    fn default() -> Self {
        Groups(Vec::new())
    }
}

impl<F> Groups<F> {
    pub(super) fn iter(&self) -> impl Iterator<Item = &Group<F>> {
        self.0.iter()
    }

    pub(super) fn has(&self, class: &Class, point: &PointKey) -> bool {
        self.0.iter().any(|group| group.class == *class && group.points.contains(point))
    }

    pub(super) fn add(&mut self, class: Class, point: PointKey, finding: F) {
        self.0.push(Group { class, stage: point.0, points: [point].into(), images: 1, finding });
    }

    /// Adds a failure to the group of its point or its neighbours. Returns the findings that it has
    /// shown to be the same as an earlier one, or `None` if it belongs to no group.
    pub(super) fn join(
        &mut self,
        class: &Class,
        model: Model,
        point: PointKey,
        neighbours: &[PointKey],
    ) -> Option<Vec<F>> {
        let alike = || self.0.iter().enumerate().filter(|(_, group)| group.class == *class);
        let is_near =
            |group: &Group<F>| neighbours.iter().chain([&point]).any(|it| group.points.contains(it));
        let near: Vec<usize> = alike().filter(|(_, group)| is_near(group)).map(|(at, _)| at).collect();
        // Whether a torn image fails is chance, so it has no window. And a store that does not sync
        // fails in recovery as it does under load. A start script that cannot resume fails almost anywhere.
        let has_no_window = !class.had_served
            || model == Model::TornWrite
            || class.needs_power_failure && point.0 == Stage::Recovery;
        let is_same_or_simpler =
            |other: &Class| [class, &Class { needs_power_failure: false, ..class.clone() }].contains(&other);
        let same_name = self.0.iter().enumerate().find(|(_, group)| {
            is_same_or_simpler(&group.class) && group.points.iter().any(|it| it.1 == point.1)
        });
        let fails_at_rest = |group: &Group<F>| group.points.iter().any(|(_, point)| point == AT_REST);
        let any = alike().find(|(_, group)| has_no_window || self.0.len() >= MOST || fails_at_rest(group));
        let first = near.first().copied().or(same_name.or(any).map(|(at, _)| at))?;
        let mut merged = Vec::new();
        for at in near.into_iter().skip(1).rev() {
            if self.0[at].stage == self.0[first].stage {
                let Group { points, images, finding, .. } = self.0.remove(at);
                self.0[first].points.extend(points);
                self.0[first].images += images;
                merged.push(finding);
            }
        }
        self.0[first].points.insert(point);
        self.0[first].images += 1;
        Some(merged)
    }
}
