//! A finding as the reports and `explore.json` have it.

use super::{Observation, ObservationId, findings::Finding, losses::Losses};
use crate::{
    adapter::hooks::ManualStart,
    campaign::{Sighting, Symptom},
    explore::scope::{
        FINDINGS, Model, Phase, PointKey, Stage,
        saved::{FindingFile, Source},
    },
    runner::image::Manifest,
    scenario::Test,
    shrink::{Rate, Shrunk},
};
use hosts::FileSystem;
use nemesis::{FaultKind, IoError};
use serde::Serialize;
use std::path::PathBuf;

pub(crate) const RECURRED: &str = "An earlier campaign found it, and its file has failed again.";
pub(crate) const NOT_SHRUNK: &str = "It has not been shrunk. `tribunal shrink` does that, given its run.";

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Reported {
    /// As in the progress output. Those of findings that were merged are missing.
    pub(crate) id: usize,
    /// As the smallest test showed it.
    #[serde(flatten)]
    pub(crate) sighting: Sighting,
    /// Other anomalies of the same runs.
    pub(crate) also: Vec<Symptom>,
    pub(crate) workload: String,
    pub(crate) faults: Vec<String>,
    /// How its file repeats those, in words.
    pub(crate) rounds: Option<String>,
    pub(crate) nodes: usize,
    /// Whether it appeared again in a later run.
    pub(crate) confirmed: bool,
    /// Whether it has decided the verdict of this campaign, or of one that this continues.
    pub(crate) established: bool,
    /// Whether its shrink came to an end, with a file that fails.
    pub(crate) finished: bool,
    /// In runs of its file as `tribunal run` makes them.
    pub(crate) reproduced: Rate,
    /// In further runs, which did not wait as long for late effects.
    pub(crate) shorter_replays: Rate,
    /// How long a missing effect was awaited, and how to wait longer.
    pub(crate) wait: Option<String>,
    pub(crate) caveats: Vec<&'static str>,
    pub(crate) occurrences: u32,
    pub(crate) found_after_seconds: u64,
    /// Relative to the campaign's directory.
    pub(crate) test_file: String,
    pub(crate) test: String,
    pub(crate) first_run: Option<PathBuf>,
    /// The latest failed run of `test_file`.
    pub(crate) run: Option<PathBuf>,
    pub(crate) shrink: Option<Shrunk>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) image: Option<ImageEvidence>,
    /// The Markdown report for the system's maintainers, relative to the campaign's directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) report_file: Option<String>,
    /// The directory with the files that the report's commands need.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) report_directory: Option<String>,
    /// The name of the saved finding that it is a failure of.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) saved_as: Option<String>,
    /// The form in which it is applied to another build, and what that is made from.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) portable: Option<FindingFile>,
    #[serde(skip)]
    pub(crate) source: Option<Source>,
    #[serde(skip)]
    pub(crate) bug_report: Option<BugReport>,
    /// How to cause the failure again, if its test file does not.
    #[serde(skip)]
    pub(crate) search: Option<Search>,
    /// The failures that it stands for.
    #[serde(skip)]
    pub(crate) observations: Vec<ObservationId>,
}

/// The text of a test file, below a comment that names its anomaly and ends with `remark`.
pub(crate) fn file_text(
    sighting: &Sighting,
    remark: &str,
    write: impl Fn(&str) -> Result<String, serde_yaml::Error>,
) -> String {
    let comment = format!("{} ({}). {remark}", sighting.title, sighting.symptom);
    write(&comment).unwrap_or_else(|error| format!("# {error}\n"))
}

/// The path of a finding's test file, within the campaign's directory.
fn test_file(id: usize, sighting: &Sighting) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let slug: String = sighting.symptom.anomaly.chars().take(60).map(plain).collect();
    format!("{FINDINGS}/{id}-{slug}.yaml")
}

impl Reported {
    /// A failure that has been seen once. The caller adds its faults and the text of its file.
    pub(crate) fn new(id: usize, test: &Test, failure: &Observation, sighting: &Sighting) -> Reported {
        let symptoms = failure.run.sightings.iter().map(|seen| seen.symptom.clone());
        Reported {
            id,
            sighting: sighting.clone(),
            also: symptoms.filter(|other| *other != sighting.symptom).collect(),
            workload: test.workload.name.clone(),
            faults: Vec::new(),
            rounds: test.nemesis.rounds().map(|rounds| rounds.describe()),
            nodes: test.node_names().len(),
            confirmed: false,
            established: false,
            finished: false,
            reproduced: Rate::default(),
            shorter_replays: Rate::default(),
            wait: failure.run.settling.loss_in_words(),
            caveats: Vec::new(),
            occurrences: 1,
            found_after_seconds: failure.ended.as_secs(),
            test_file: test_file(id, sighting),
            test: String::new(),
            first_run: failure.run.folder.clone(),
            run: failure.run.folder.clone(),
            shrink: None,
            image: None,
            report_file: None,
            report_directory: None,
            search: None,
            saved_as: None,
            portable: None,
            source: None,
            bug_report: None,
            observations: vec![failure.purpose.role.parent().unwrap_or(failure.id)],
        }
    }

    pub(crate) fn of(finding: &Finding) -> Reported {
        let shrunk = finding.shrunk.as_ref();
        let test = shrunk.map_or(&finding.test, |shrunk| &shrunk.test);
        let recurred = shrunk.filter(|shrunk| shrunk.has_recurred());
        let sighting = recurred.and_then(|shrunk| shrunk.last.clone()).unwrap_or(finding.sighting.clone());
        let run = recurred.and_then(|shrunk| shrunk.run.as_ref()).unwrap_or(&finding.run);
        let rate = shrunk.map(Shrunk::rate).or(finding.replays.map(|it| it.rate));
        Reported {
            id: finding.id,
            also: finding.symptoms.iter().filter(|other| **other != sighting.symptom).cloned().collect(),
            workload: test.workload.name.clone(),
            faults: finding.faults(),
            rounds: test.nemesis.rounds().map(|rounds| rounds.describe()),
            nodes: test.node_names().len(),
            confirmed: recurred.is_some() || finding.replays.is_some(),
            established: false,
            finished: finding.is_minimal(),
            shorter_replays: shrunk.map(|shrunk| shrunk.shorter_replays).unwrap_or_default(),
            wait: run.settling.loss_in_words().filter(|_| sighting.symptom.may_be_late()),
            reproduced: shrunk
                .map(|shrunk| shrunk.reproduced)
                .or(finding.replays.map(|it| it.rate))
                .unwrap_or_default(),
            caveats: match shrunk.filter(|shrunk| shrunk.search_runs + shrunk.reproduced.runs > 0) {
                Some(shrunk) => shrunk.caveats(),
                None if finding.replays.is_some() => vec![RECURRED],
                None => vec![NOT_SHRUNK],
            },
            occurrences: finding.observations.len() as u32,
            observations: finding.observations.clone(),
            found_after_seconds: finding.found_after.as_secs(),
            test_file: test_file(finding.id, &sighting),
            test: finding.file.clone(),
            first_run: finding.run.folder.clone(),
            run: run.folder.clone(),
            shrink: shrunk.cloned(),
            image: None,
            report_file: None,
            report_directory: None,
            search: None,
            saved_as: None,
            portable: None,
            source: Some(Source::live(test, rate.unwrap_or_default())),
            bug_report: None,
            sighting,
        }
    }

    /// Gives it a Markdown report.
    pub(crate) fn add_report(&mut self) {
        self.report_file = Some(format!("{}.md", self.test_file.trim_end_matches(".yaml")));
        self.report_directory = Some(format!("{FINDINGS}/{}-report", self.id));
    }

    /// The paths and the texts of its test files.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&String, &String)> {
        let live = self.image.as_ref().and_then(|it| it.live_test_file.as_ref().zip(it.live_test.as_ref()));
        [(&self.test_file, &self.test)].into_iter().chain(live)
    }
}

/// What a finding from a crash image has beyond other findings.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ImageEvidence {
    /// Relative to the campaign's directory, like `live_test_file`.
    pub(crate) directory: String,
    pub(crate) stage: Stage,
    pub(crate) model: Model,
    pub(crate) file_system: FileSystem,
    /// The anomaly in words, with the end of the log of a node that did not recover.
    pub(crate) detail: String,
    /// All points at which it was seen.
    pub(crate) points: Vec<String>,
    pub(crate) io_error: Option<IoError>,
    #[serde(flatten)]
    pub(crate) losses: Losses,
    pub(crate) lost_data_in: Vec<String>,
    pub(crate) undone_entries: usize,
    pub(crate) calls: Vec<CallLine>,
    pub(crate) live_test_file: Option<String>,
    pub(crate) live_test: Option<String>,
}

/// A call near the crash.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct CallLine {
    pub(crate) node: String,
    pub(crate) call: String,
    /// Whether a crash just before it fails.
    pub(crate) vulnerable: bool,
    /// Whether the saved image was taken just before it.
    pub(crate) crash: bool,
    #[serde(skip)]
    pub(crate) point: PointKey,
}

/// A campaign that is narrowed to the faults of one finding. Unlike a plan, it can repeat any crash image without root,
/// and it still has a verdict after a fix has removed the call at which the system failed.
#[derive(Clone, Debug)]
pub(crate) struct Search {
    /// It has no faults of its own.
    pub(crate) test: Box<Test>,
    pub(crate) phase: Phase,
    /// For `--faults`. If it is empty, those of the whole campaign apply.
    pub(crate) faults: Vec<String>,
    pub(crate) is_of_first_start: bool,
}

impl Search {
    /// The search for the faults of a manifest, while these actions run.
    pub(crate) fn of(test: &Test, manifest: &Manifest, actions: &[String]) -> Search {
        let is_in_manifest = |kind: &FaultKind| manifest.crashes.iter().any(|crash| crash.kind == *kind);
        let crashes = Model::ALL.map(Model::fault).into_iter().filter(is_in_manifest);
        // The images of a power failure include torn ones, and systems list only that among what they tolerate.
        let crashes =
            crashes.map(|kind| if kind.cuts_power() { FaultKind::PowerFailure } else { kind }.name());
        let mut faults = Vec::from_iter(
            manifest.io_error.map(IoError::name).into_iter().chain(crashes).map(str::to_owned),
        );
        faults.dedup();
        if !faults.is_empty() {
            faults.extend_from_slice(actions);
        }
        Search {
            test: Box::new(test.clone()),
            phase: if manifest.io_error.is_some() { Phase::IoErrors } else { Phase::CrashImages },
            is_of_first_start: !manifest.had_served && manifest.io_error.is_none() && !faults.is_empty(),
            faults,
        }
    }
}

/// What the report of a finding says about the recording in which it was made.
#[derive(Clone, Debug)]
pub(crate) struct BugReport {
    /// What was done to the system, as sentences in order.
    pub(crate) faults: Vec<String>,
    pub(crate) calls: Vec<String>,
    pub(crate) crash: Option<Crash>,
}

/// What only a finding with an image has.
#[derive(Clone, Debug)]
pub(crate) struct Crash {
    pub(crate) model: Model,
    pub(crate) file_system: FileSystem,
    pub(crate) losses: Losses,
    pub(crate) lost_data_in: Vec<String>,
    pub(crate) undone_entries: usize,
    /// The directory that has each node's files, relative to the report.
    pub(crate) files: String,
    /// Where the nodes were recorded, and whether they recover only there.
    pub(crate) site: PathBuf,
    pub(crate) is_pinned: bool,
    pub(crate) starts: Vec<ManualStart>,
}

/// The names of files as they may be stored.
pub(crate) fn without_secrets<All: FromIterator<String>>(names: impl IntoIterator<Item: AsRef<str>>) -> All {
    names.into_iter().map(|name| hosts::secrets::mask(name.as_ref()).into_owned()).collect()
}
