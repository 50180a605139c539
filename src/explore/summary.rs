//! The results of a campaign, as `explore.json` has them.

use super::{
    coverage::Coverage,
    earlier::Progress,
    findings::Finding,
    images::{BugReport, ErrorSummary, ImageEvidence, ImageSummary},
    outages::Outage,
    replays::RECURRED,
};
use crate::{
    analysis::guards::{Guard, GuardKind},
    campaign::{Outcome, RunSummary, Sighting, Symptom},
    runner::notes::Settling,
    shrink::{Rate, Shrunk},
};
use checkers::Validity;
use nemesis::Span;
use serde::{Serialize, Serializer, ser::SerializeMap};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Display,
    path::PathBuf,
    sync::Arc,
};

/// The directory of the findings' test files, within the campaign's.
pub(crate) const FINDINGS: &str = "findings";

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Summary {
    pub(crate) valid: Validity,
    pub(crate) schema: u32,
    /// Why there is no verdict.
    pub(crate) reason: Option<String>,
    pub(crate) name: String,
    pub(crate) system: String,
    pub(crate) seed: u64,
    pub(crate) budget: Span,
    pub(crate) seconds: u64,
    pub(crate) finished: bool,
    pub(crate) interrupted: bool,
    pub(crate) findings: Vec<Reported>,
    /// Those of crashes before the system first served, which do not decide the verdict.
    pub(crate) first_start_findings: Vec<Reported>,
    /// Failures that count only if they recur on a new cluster or with the full wait, and have not.
    pub(crate) unconfirmed: Vec<Reported>,
    pub(crate) outages: Vec<Outage>,
    pub(crate) coverage: Coverage,
    pub(crate) crash_images: Option<ImageSummary>,
    pub(crate) io_errors: Option<ErrorSummary>,
    #[serde(flatten)]
    pub(crate) log: Log,
    pub(crate) tried: Vec<Tried>,
    pub(crate) not_tried: Vec<Skipped>,
    /// The directory of the campaign that it continues.
    pub(crate) continues: Option<PathBuf>,
    pub(crate) progress: Progress,
}

/// What the runs of the search did. Those that shrink a finding are not among them.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Log {
    pub(crate) faults: BTreeMap<String, Injected>,
    /// How often each crash point that was seen has fired.
    pub(crate) crash_points: BTreeMap<String, u64>,
    /// How often each kind of fault has begun at each message point that was seen, in runs with a verdict.
    pub(crate) message_points: BTreeMap<String, BTreeMap<String, u64>>,
    /// In how many runs each name of `--ignore` hid an anomaly.
    pub(crate) ignored: BTreeMap<String, u32>,
    /// Those of the runs without faults.
    pub(crate) warnings: BTreeSet<String>,
    pub(crate) runs: Vec<Logged>,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Injected {
    pub(crate) injected: u32,
    pub(crate) took_effect: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Phase {
    #[value(skip)]
    Replay,
    Baseline,
    CrashImages,
    IoErrors,
    #[value(name = "probes", alias = "probe")]
    Probe,
    Swarm,
}

impl Phase {
    /// Its name in `--phases`.
    pub(super) fn flag_name(self) -> &'static str {
        if self == Phase::Probe { "probes" } else { self.name() }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Phase::Replay => "replay",
            Phase::Baseline => "baseline",
            Phase::CrashImages => "crash-images",
            Phase::IoErrors => "io-errors",
            Phase::Probe => "probe",
            Phase::Swarm => "swarm",
        }
    }
}

/// A run, and its place in the search.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Logged {
    pub(crate) phase: Phase,
    pub(crate) what: String,
    pub(crate) workload: String,
    #[serde(flatten, serialize_with = "stored")]
    pub(crate) run: Arc<RunSummary>,
}

/// The fields of a run that `explore.json` has.
fn stored<S: Serializer>(run: &RunSummary, serializer: S) -> Result<S::Ok, S::Error> {
    let mut fields = serializer.serialize_map(None)?;
    fields.serialize_entry("seed", &run.seed)?;
    fields.serialize_entry("outcome", &run.outcome)?;
    fields.serialize_entry("reason", &run.objection)?;
    fields.serialize_entry("folder", &run.folder)?;
    fields.end()
}

impl Logged {
    fn is_conclusive(&self) -> bool {
        matches!(self.run.outcome, Outcome::Valid | Outcome::Invalid)
    }
}

/// The runs of one workload's baseline, one probe or one pattern.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Tried {
    pub(crate) phase: Phase,
    pub(crate) what: String,
    pub(crate) valid: u32,
    pub(crate) invalid: u32,
    pub(crate) inconclusive: u32,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Skipped {
    pub(crate) what: String,
    pub(crate) why: String,
    /// How many things of which sort it stands for. Without this, the summary names it.
    #[serde(skip)]
    pub(super) amount: Option<(usize, Unit)>,
}

/// The sorts of things that a campaign can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unit {
    Probe,
    CrashPoint,
    ImagePoint,
    IoError,
    MessageFault,
    Pattern,
    Workload,
    FaultKind,
    Phase,
}

impl Unit {
    pub(super) fn noun(self) -> &'static str {
        match self {
            Unit::Probe => "probe",
            Unit::CrashPoint => "crash point",
            Unit::ImagePoint => "crash-image point",
            Unit::IoError => "I/O error",
            Unit::MessageFault => "message fault",
            Unit::Pattern => "fault pattern",
            Unit::Workload => "workload",
            Unit::FaultKind => "fault kind",
            Unit::Phase => "deselected phase",
        }
    }
}

impl Skipped {
    pub(super) fn new(what: impl Display, why: impl Display) -> Self {
        Skipped { what: what.to_string(), why: why.to_string(), amount: None }
    }

    pub(super) fn counted(self, number: usize, unit: Unit) -> Self {
        Skipped { amount: Some((number, unit)), ..self }
    }
}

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
    #[serde(skip)]
    pub(crate) bug_report: Option<BugReport>,
}

/// The path of a finding's test file, within the campaign's directory.
pub(super) fn test_file(id: usize, sighting: &Sighting) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let slug: String = sighting.symptom.anomaly.chars().take(60).map(plain).collect();
    format!("{FINDINGS}/{id}-{slug}.yaml")
}

impl Reported {
    pub(super) fn of(finding: &Finding) -> Reported {
        let shrunk = finding.shrunk.as_ref();
        let test = shrunk.map_or(&finding.test, |shrunk| &shrunk.test);
        let recurred = shrunk.filter(|shrunk| shrunk.has_recurred());
        let sighting = recurred.and_then(|shrunk| shrunk.last.clone()).unwrap_or(finding.sighting.clone());
        let run = recurred.and_then(|shrunk| shrunk.run.as_ref()).unwrap_or(&finding.run);
        Reported {
            id: finding.id,
            also: finding.symptoms.iter().filter(|other| **other != sighting.symptom).cloned().collect(),
            workload: test.workload.name.clone(),
            faults: finding.faults(),
            rounds: test.nemesis.rounds().map(|rounds| rounds.describe()),
            nodes: test.node_names().len(),
            confirmed: recurred.is_some() || finding.replays.is_some(),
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
                None => vec!["It has not been shrunk. `tribunal shrink` does that, given its run."],
            },
            occurrences: finding.occurrences,
            found_after_seconds: finding.found_after.as_secs(),
            test_file: test_file(finding.id, &sighting),
            test: finding.file.clone(),
            first_run: finding.run.folder.clone(),
            run: run.folder.clone(),
            shrink: shrunk.cloned(),
            image: None,
            report_file: None,
            bug_report: None,
            sighting,
        }
    }

    /// The path and the text of its Markdown report.
    pub(crate) fn markdown(&self) -> Option<(&String, String)> {
        let points = self.image.as_ref().map_or(&[][..], |image| &image.points);
        Some((self.report_file.as_ref()?, self.bug_report.as_ref()?.markdown(&self.test, points)))
    }

    /// The paths and the texts of its test files.
    pub(crate) fn files(&self) -> impl Iterator<Item = (&String, &String)> {
        let live = self.image.as_ref().and_then(|it| it.live_test_file.as_ref().zip(it.live_test.as_ref()));
        [(&self.test_file, &self.test)].into_iter().chain(live)
    }
}

impl Log {
    pub(super) fn note(&mut self, phase: Phase, what: &str, workload: &str, run: &RunSummary) {
        for (kind, took_effect) in &run.effects {
            let count = self.faults.entry(kind.to_string()).or_default();
            count.injected += 1;
            count.took_effect += u32::from(*took_effect);
        }
        self.warnings.extend(run.warnings.iter().filter(|_| phase == Phase::Baseline).cloned());
        for (point, fired) in &run.points {
            *self.crash_points.entry(point.clone()).or_default() += fired;
        }
        let (what, workload) = (what.to_owned(), workload.to_owned());
        self.runs.push(Logged { phase, what, workload, run: Arc::new(run.clone()) });
    }

    pub(super) fn outages(&self) -> Vec<Outage> {
        let of = |Logged { phase, what, run, .. }: &Logged| {
            // A workload that never succeeds without faults is listed as not tried.
            let counts = |guard: &&Guard| *phase != Phase::Baseline || guard.kind != GuardKind::NoSuccess;
            Outage::of(
                format!("{}: {what}", phase.name()),
                run.outages.iter().filter(counts),
                run.folder.clone(),
            )
        };
        self.runs.iter().filter_map(of).collect()
    }

    /// Whether an effect has come so long after the `settled` probes held that a shorter wait could miss the next.
    pub(super) fn probes_miss_work(&self) -> bool {
        const LATE_NS: u64 = 2_000_000_000;
        self.latest_arrival()
            .is_some_and(|settling| settling.probes && settling.last_effect_ns > Some(LATE_NS))
    }

    /// The wait of the run whose last effect came latest.
    pub(super) fn latest_arrival(&self) -> Option<Settling> {
        self.runs.iter().map(|it| it.run.settling).max_by_key(|settling| settling.last_effect_ns)
    }

    /// Why there is no pass if the budget ended a wait for a missing effect. That does not apply while the effect
    /// was no later than others that have arrived.
    pub(super) fn awaited_loss(&self) -> Option<String> {
        let usual = self.latest_arrival().and_then(|settling| settling.last_effect_ns);
        let longest = self.runs.iter().filter_map(|it| it.run.settling.awaited_ns).max();
        let seconds = longest.filter(|_| longest > usual)? / 1_000_000_000;
        Some(format!(
            "an effect had been missing for {seconds} s when the budget ran out, and may be lost or only late; raise \
             --budget, or lower `bounds.settle`"
        ))
    }

    /// Why there is no pass if a backlog never drained. A worker that hangs after one kind of fault shows only this way.
    pub(super) fn pending_work(&self) -> Option<String> {
        let Logged { what, run, .. } = self.runs.iter().find(|it| it.run.settling.probes_timed_out)?;
        Some(format!("work may be stuck or only slow after the run `{what}`: {}", run.objection))
    }

    pub(super) fn tried(&self) -> Vec<Tried> {
        let mut all: Vec<Tried> = Vec::new();
        for Logged { phase, what, run, .. } in &self.runs {
            let at =
                all.iter().position(|row| row.phase == *phase && row.what == *what).unwrap_or_else(|| {
                    all.push(Tried {
                        phase: *phase,
                        what: what.clone(),
                        valid: 0,
                        invalid: 0,
                        inconclusive: 0,
                    });
                    all.len() - 1
                });
            *match run.outcome {
                Outcome::Valid => &mut all[at].valid,
                Outcome::Invalid => &mut all[at].invalid,
                _ => &mut all[at].inconclusive,
            } += 1;
        }
        all
    }

    /// Why these runs are no pass, although none of them has a finding.
    pub(super) fn doubt(
        &self,
        has_faults: bool,
        (workloads, faults): &(Vec<String>, Vec<String>),
        (images, errors): (Option<&ImageSummary>, Option<&ErrorSummary>),
    ) -> Option<String> {
        let conclusive = || self.runs.iter().filter(|run| run.is_conclusive());
        let unknown: Vec<&Logged> = self
            .runs
            .iter()
            .filter(|it| matches!(it.run.outcome, Outcome::Unknown | Outcome::Failed))
            .collect();
        let took_effect = |kind: &String| {
            self.faults.get(kind).is_some_and(|count| count.took_effect > 0)
                || images.is_some_and(|it| it.has_checked(kind))
                || errors.is_some_and(|it| it.has_checked(kind))
        };
        if let Some(last) = unknown.last().filter(|_| unknown.len() > conclusive().count()) {
            Some(format!(
                "{} of {} runs had no verdict; the last: {}",
                unknown.len(),
                self.runs.len(),
                last.run.objection
            ))
        } else if conclusive().next().is_none() {
            Some("no run ended within the budget".to_owned())
        } else if has_faults && conclusive().all(|run| run.phase == Phase::Baseline) {
            Some("no run under faults had a verdict within the budget".to_owned())
        } else if let Some(workload) =
            workloads.iter().find(|name| conclusive().all(|run| run.workload != **name))
        {
            Some(format!("no run of the workload {workload} had a verdict"))
        } else {
            faults.iter().find(|kind| !took_effect(kind)).map(|kind| format!("no `{kind}` took effect"))
        }
    }
}
