//! The results of the phase, for `explore.json`, the terminal and the page.

use super::{
    ImageEvidence, State,
    coverage::{Counts, Model, Point, Stage},
    evidence::without_secrets,
};
use crate::{
    explore::summary::{Phase, Skipped, Tried, Unit},
    report::{columns::Table, html::table},
};
use hosts::FileSystem;
use maud::{Markup, html};
use nemesis::Span;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// How many names a sentence lists.
const NAMED: usize = 5;

#[derive(Clone, Debug, Serialize)]
pub(crate) struct ImageSummary {
    /// Including those that were `identical` to an earlier one, and got its result.
    pub(crate) images: u32,
    identical: u32,
    /// Failures that did not recur when the system was given more time.
    unconfirmed: u32,
    recordings: u32,
    /// The mean for those that passed, apart from first starts.
    seconds_per_image: Option<f64>,
    models: Vec<Model>,
    file_system: FileSystem,
    /// Those that were written through shared mappings.
    unseen_files: BTreeSet<String>,
    /// Those that changed without a call of a node, and for each stage those of them that recovery needs.
    unexplained_files: BTreeSet<String>,
    uncovered: BTreeMap<Stage, BTreeSet<String>>,
    pub(in crate::explore) needed_budget: Option<Span>,
    outside_files: Vec<String>,
    warnings: BTreeSet<String>,
    points: Vec<Covered>,
}

#[derive(Clone, Debug, Serialize)]
struct Covered {
    stage: Stage,
    point: String,
    #[serde(flatten)]
    results: Point,
}

pub(super) fn some<S: AsRef<str>>(names: impl IntoIterator<Item = S>) -> String {
    let all: Vec<String> = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
    let more = if all.len() > NAMED { format!(" and {} more", all.len() - NAMED) } else { String::new() };
    all[..all.len().min(NAMED)].join(", ") + &more
}

impl State {
    fn images(&self) -> u32 {
        self.coverage.points.values().flat_map(|point| point.images.values()).map(Counts::total).sum()
    }

    pub(super) fn progress(&self) -> String {
        if self.injecting.1 > 0 {
            let count =
                |test: fn(&Counts) -> bool| self.injections.0.values().filter(|it| test(&it.results)).count();
            let (begun, failing) = (count(|it| it.total() > 0), count(|it| it.invalid > 0));
            return format!("I/O errors: {begun} of {} injected, {failing} failing", self.injections.0.len());
        }
        let points = &self.coverage.points;
        let checked = points.values().filter(|point| !point.images.is_empty()).count();
        let failing = points.values().filter(|point| point.has_failed(Model::TornWrite)).count();
        format!(
            "crash images: {} checked, at {checked} of {} points; failing points: {failing}",
            self.images(),
            points.len()
        )
    }

    /// `None` if nothing has been recorded.
    pub(in crate::explore) fn summary(
        &self,
        models: &[Model],
        file_system: FileSystem,
    ) -> Option<ImageSummary> {
        let covered = |((stage, point), results): (&(Stage, String), &Point)| Covered {
            stage: *stage,
            point: hosts::secrets::mask(point).into_owned(),
            results: results.clone(),
        };
        let (time, checks) = self.checking;
        (self.recordings > 0 || !self.unseen.is_empty() || !self.outside.is_empty()).then(|| ImageSummary {
            images: self.images(),
            identical: self.identical,
            unconfirmed: self.unconfirmed,
            recordings: self.recordings,
            seconds_per_image: (checks > 0).then(|| (time / checks).as_millis() as f64 / 1e3),
            models: models.to_vec(),
            file_system,
            unseen_files: without_secrets(&self.unseen),
            unexplained_files: self.unexplained.clone(),
            uncovered: self.uncovered.clone(),
            needed_budget: self.needed_budget,
            outside_files: without_secrets(self.outside.iter().map(|path| path.to_string_lossy())),
            warnings: self.warnings.clone(),
            points: self.coverage.points.iter().map(covered).collect(),
        })
    }
}

impl ImageSummary {
    fn open_points(&self) -> impl Iterator<Item = &Covered> {
        let is_open = |it: &&Covered| it.results.lacks(it.stage, &self.models).next().is_some();
        self.points.iter().filter(move |it| is_open(it) || self.uncovered.contains_key(&it.stage))
    }

    /// Whether an image under the model of this fault had a verdict.
    pub(in crate::explore) fn has_checked(&self, fault: &str) -> bool {
        let mut models = Model::ALL.into_iter().filter(|model| model.fault().name() == fault);
        models.any(|model| self.points.iter().any(|it| it.results.has_verdict(model)))
    }

    pub(in crate::explore) fn tried(&self) -> Vec<Tried> {
        let stages = [Stage::FirstStart, Stage::Load, Stage::Recovery];
        let row = |(stage, model): (Stage, Model)| {
            let all = self
                .points
                .iter()
                .filter(|it| it.stage == stage)
                .filter_map(|it| it.results.images.get(&model));
            let sum = |field: fn(&Counts) -> u32| all.clone().map(field).sum();
            (sum(Counts::total) > 0).then(|| Tried {
                phase: Phase::CrashImages,
                what: format!("{} during {}", model.fault().name(), stage.name()),
                valid: sum(|it| it.valid),
                invalid: sum(|it| it.invalid),
                inconclusive: sum(|it| it.inconclusive),
            })
        };
        stages.into_iter().flat_map(|stage| Model::ALL.map(|model| (stage, model))).filter_map(row).collect()
    }

    /// The points without a verdict, and why a pass does or does not need them. `is_needed` says that it needs
    /// those of the first load and the first recovery.
    pub(in crate::explore) fn not_tried(&self, is_needed: bool, with_first_start: bool) -> Vec<Skipped> {
        let why = |it: &Covered| match it.stage {
            stage if self.uncovered.contains_key(&stage) => {
                "recovery needs files whose changes were not seen"
            }
            Stage::FirstStart if !with_first_start => {
                "they are of the first start, which a pass needs only with --fail-on-first-start"
            }
            _ if !it.results.is_required => {
                "only further recordings reached them; a pass needs the first load and the first recovery"
            }
            _ if !is_needed => "no time was left; a pass needs them all only if --phases names crash-images",
            _ => "no time was left, or they had no verdict",
        };
        let mut counts = BTreeMap::<&str, usize>::new();
        self.open_points().for_each(|point| *counts.entry(why(point)).or_default() += 1);
        counts
            .into_iter()
            .map(|(why, count)| {
                Skipped::new(
                    format!("crash images of {count} point{}", if count == 1 { "" } else { "s" }),
                    why,
                )
                .counted(count, Unit::ImagePoint)
            })
            .collect()
    }

    /// How many points were covered, and under which models.
    pub(in crate::explore) fn covered(&self) -> Option<String> {
        let (all, models) = (self.points.len(), some(self.models.iter().map(|model| model.fault().name())));
        let file_system = match self.models[..] {
            [Model::Kill] => String::new(),
            _ => format!("; file system: {}", self.file_system),
        };
        let covered = all - self.open_points().count();
        let is_required = |it: &Covered| it.results.is_required && it.stage != Stage::FirstStart;
        let required = self.points.iter().filter(|it| is_required(it)).count();
        let enough = match covered < all && required > 0 && !self.open_points().any(is_required) {
            true => format!(", including all {required} required points of the load and the recovery"),
            false => String::new(),
        };
        (all > 0 && !self.models.is_empty())
            .then(|| format!("{covered} of {all} points covered ({models}{file_system}){enough}"))
    }

    /// The same with the number of images.
    pub(in crate::explore) fn note(&self) -> Option<String> {
        let each =
            self.seconds_per_image.map(|seconds| format!(", at {seconds:.2} s each")).unwrap_or_default();
        let (all, distinct) = (self.images, self.images - self.identical);
        Some(format!(
            "Crash images: {}. Distinct images checked: {distinct} of {all}{each}.",
            self.covered()?
        ))
    }

    /// What limits the meaning of a pass.
    pub(in crate::explore) fn caveats(&self) -> Vec<String> {
        let notes = [
            (
                !self.unexplained_files.is_empty() && self.uncovered.is_empty(),
                format!(
                    "These files changed without a system call of a node, and recovery does not need them: {}.",
                    some(&self.unexplained_files)
                ),
            ),
            (
                !self.outside_files.is_empty(),
                format!("Files outside the data directories are in no image: {}.", some(&self.outside_files)),
            ),
            (
                self.unconfirmed > 0,
                format!(
                    "{} images failed once, and passed when they were given more time.",
                    self.unconfirmed
                ),
            ),
        ];
        let notes = notes.into_iter().filter_map(|(applies, note)| applies.then_some(note));
        notes.chain(self.warnings.iter().map(|warning| format!("Warning: {warning}."))).collect()
    }

    /// Every point, with the results of its images. Those that fail come first.
    pub(in crate::explore) fn coverage(&self) -> Markup {
        let cell = |point: &Covered, model: &Model| match point.results.images.get(model) {
            Some(Counts { invalid: 0, .. })
                if *model != Model::Kill && self.uncovered.contains_key(&point.stage) =>
            {
                "not covered".to_owned()
            }
            Some(counts) => counts.in_words(),
            None if point.results.has_failed(*model) || point.stage == Stage::FirstStart => String::new(),
            None => "not checked".to_owned(),
        };
        let row = |it: &Covered| {
            let fixed = [it.point.clone(), it.stage.name().to_owned(), it.results.seen.to_string()];
            fixed.into_iter().chain(self.models.iter().map(|model| cell(it, model))).collect()
        };
        let mut points: Vec<&Covered> = self.points.iter().collect();
        points.sort_by_key(|it| !it.results.has_failed(Model::TornWrite));
        let header =
            ["point", "stage", "reached"].into_iter().chain(self.models.iter().map(|it| it.fault().name()));
        let rows = Table {
            header: header.collect(),
            rows: points.into_iter().map(row).collect(),
            numbers: self.models.len() + 1,
        };
        html! {
            @if !self.points.is_empty() && !self.models.is_empty() {
                details open[self.points.len() <= 60] { summary { "Crash points" } (table(&rows)) }
            }
        }
    }
}

impl ImageEvidence {
    /// Where it fails, and what the crash took.
    pub(in crate::explore) fn facts(&self) -> Vec<String> {
        let mut lost = Vec::from_iter(
            (!self.lost_data_in.is_empty()).then(|| format!("unsynced data in {}", some(&self.lost_data_in))),
        );
        lost.extend(
            (self.undone_entries > 0)
                .then(|| format!("the last {} unsynced changes of directories", self.undone_entries)),
        );
        let lost = (!lost.is_empty()).then(|| format!("The image lacks {}.", lost.join(", and ")));
        (self.losses.in_words().map(|share| format!("{share}.")).into_iter())
            .chain([format!("Failing points ({}): {}.", self.stage.name(), some(&self.points))])
            .chain(lost)
            .collect()
    }

    /// The calls around the crash, with the window marked.
    pub(in crate::explore) fn sequence(&self) -> Markup {
        let has_nodes =
            self.calls.iter().any(|line| !line.node.is_empty() && line.node != self.calls[0].node);
        html! {
            figure {
                ol.calls {
                    @for line in &self.calls {
                        li.vulnerable[line.vulnerable] {
                            code { @if has_nodes { (line.node) " " } (line.call) }
                            @if line.crash { " " span.broken { "← the image is from here" } }
                            @else if line.vulnerable { " " span.quiet { "← vulnerable" } }
                        }
                    }
                }
                figcaption { "File system calls in order. A crash just before a marked call has failed." }
            }
        }
    }
}
