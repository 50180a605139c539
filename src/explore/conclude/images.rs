//! The results of the phase `crash-images`.

use super::{
    evidence::{Counts, Evidence},
    log::Tried,
    standing,
};
use crate::{
    campaign::Outcome,
    explore::{
        record::{Ledger, Note, Requirement, Role, reported::without_secrets},
        scope::{Model, Phase, PointKey, Stage},
    },
};
use hosts::FileSystem;
use nemesis::Span;
use serde::Serialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How many names a sentence lists.
const NAMED: usize = 5;

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct ImageSummary {
    /// Including those that were `identical` to an earlier one, and got its result.
    pub(crate) images: u32,
    pub(crate) identical: u32,
    /// Failures that did not recur when the system was given more time.
    pub(crate) unconfirmed: u32,
    pub(crate) recordings: u32,
    /// The mean for those that passed, apart from first starts.
    pub(crate) seconds_per_image: Option<f64>,
    pub(crate) models: Vec<Model>,
    pub(crate) file_system: FileSystem,
    /// Those that were written through shared mappings.
    pub(crate) unseen_files: BTreeSet<String>,
    /// Those that changed without a call of a node, and for each stage those of them that recovery needs.
    pub(crate) unexplained_files: BTreeSet<String>,
    pub(crate) uncovered: BTreeMap<Stage, BTreeSet<String>>,
    pub(crate) needed_budget: Option<Span>,
    pub(crate) outside_files: BTreeSet<String>,
    pub(crate) warnings: BTreeSet<String>,
    pub(crate) points: Vec<Covered>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Covered {
    pub(crate) stage: Stage,
    pub(crate) point: String,
    pub(crate) seen: u64,
    pub(crate) images: BTreeMap<Model, Counts>,
    /// Whether the first load or the first recovery has it. Points that later recordings add may come too late.
    #[serde(skip)]
    pub(crate) is_required: bool,
    /// How many of the models that decide have no verdict for it.
    #[serde(skip)]
    pub(crate) missing: u32,
}

pub(crate) fn some<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    let all: Vec<String> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
    let more = if all.len() > NAMED { format!(" and {} more", all.len() - NAMED) } else { String::new() };
    all[..all.len().min(NAMED)].join(", ") + &more
}

/// For each stage, the files that recovery needs and whose changes were not seen.
pub(crate) fn uncovered(ledger: &Ledger) -> BTreeMap<Stage, BTreeSet<String>> {
    let mut all = BTreeMap::<_, BTreeSet<_>>::new();
    for note in ledger.notes() {
        if let Note::Unexplained { stage, files, are_needed: true } = note {
            all.entry(*stage).or_default().extend(files.iter().cloned());
        }
    }
    all
}

pub(super) fn needed_budget(ledger: &Ledger) -> Option<Span> {
    ledger
        .notes()
        .filter_map(|it| if let Note::NeededBudget(budget) = it { Some(*budget) } else { None })
        .max()
}

/// The mean time of the images that passed.
pub(crate) fn time_per_image(ledger: &Ledger) -> Option<Duration> {
    let images = ledger.observations().filter(|it| it.purpose.role == Role::Image && !it.purpose.is_lesser);
    let times = Vec::from_iter(images.filter(|it| it.run.outcome == Outcome::Valid).map(|it| it.took));
    times.iter().sum::<Duration>().checked_div(times.len() as u32)
}

impl Covered {
    fn of(evidence: &Evidence<'_>, key: &PointKey, models: &[Model]) -> Covered {
        let image = |model: Model| Requirement::Image(key.clone(), model);
        let results = Model::ALL.into_iter().map(|model| (model, evidence.results(&image(model))));
        let missing = models.iter().filter(|it| it.decides(key.0, models) && !evidence.is_met(&image(**it)));
        Covered {
            stage: key.0,
            point: hosts::secrets::mask(&key.1).into_owned(),
            seen: 0,
            images: results.filter(|(_, counts)| counts.total() > 0).collect(),
            is_required: false,
            missing: missing.count() as u32,
        }
    }

    /// Whether it has failed under this model, or under one that loses less.
    pub(crate) fn has_failed(&self, model: Model) -> bool {
        self.images.range(..=model).any(|(_, counts)| counts.invalid > 0)
    }
}

impl ImageSummary {
    /// `None` if nothing has been recorded.
    pub(crate) fn of(evidence: &Evidence<'_>, models: &[Model], file_system: FileSystem) -> Option<Self> {
        let (ledger, mut all, mut points) = (evidence.ledger, ImageSummary::default(), BTreeMap::new());
        for note in ledger.notes() {
            match note {
                Note::Points { seen, are_required } => {
                    all.recordings += 1;
                    for (key, times) in seen {
                        let point = points.entry(key).or_insert_with(|| Covered::of(evidence, key, models));
                        point.seen += times;
                        point.is_required |= are_required;
                    }
                }
                Note::Files { mapped, outside } => {
                    all.unseen_files.append(&mut without_secrets(mapped));
                    all.outside_files
                        .append(&mut without_secrets(outside.iter().map(|it| it.to_string_lossy())));
                }
                Note::Unexplained { files, .. } => all.unexplained_files.extend(files.iter().cloned()),
                Note::ImageWarning(warning) => drop(all.warnings.insert(warning.clone())),
                _ => {}
            }
        }
        let is_image = |it: &Requirement| matches!(it, Requirement::Image(..));
        let credits = ledger.credits().iter().filter(|credit| credit.requirements.iter().any(is_image));
        let distinct = BTreeSet::from_iter(credits.clone().flat_map(|credit| &credit.observations));
        let failed = distinct.iter().map(|id| ledger.get(**id)).filter(|it| it.has_failed());
        let images = credits.count() as u32;
        (all.recordings > 0 || !all.unseen_files.is_empty() || !all.outside_files.is_empty()).then(|| {
            ImageSummary {
                images,
                identical: images - distinct.len() as u32,
                unconfirmed: failed.filter(|it| standing::outcome(ledger, it) == Outcome::Valid).count()
                    as u32,
                seconds_per_image: time_per_image(ledger).map(|time| time.as_millis() as f64 / 1e3),
                models: models.to_vec(),
                file_system,
                uncovered: uncovered(ledger),
                needed_budget: needed_budget(ledger),
                points: points.into_values().collect(),
                ..all
            }
        })
    }

    pub(crate) fn open_points(&self) -> impl Iterator<Item = &Covered> {
        self.points.iter().filter(|it| it.missing > 0 || self.uncovered.contains_key(&it.stage))
    }

    pub(super) fn tried(&self) -> Vec<Tried> {
        let row = |(stage, model): (Stage, Model)| Tried {
            phase: Phase::CrashImages,
            what: format!("{} during {}", model.fault().name(), stage.name()),
            results: self
                .points
                .iter()
                .filter(|it| it.stage == stage)
                .filter_map(|it| it.images.get(&model).copied())
                .sum(),
        };
        let stages = [Stage::FirstStart, Stage::Load, Stage::Recovery].into_iter();
        let rows = stages.flat_map(|stage| Model::ALL.map(|model| (stage, model))).map(row);
        rows.filter(|row| row.results.total() > 0).collect()
    }
}
