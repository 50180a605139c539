//! Turns a failing image into a finding: saves it, replays it, and writes its test files.

use super::{
    Phase,
    cluster::{Checked, Cluster, Patience},
    coverage::{Choice, Model, PointKey, Stage},
    recording::Recorded,
};
use crate::{
    campaign::{Outcome, RunSummary, Sighting},
    explore::{
        summary::{FINDINGS, Reported, test_file},
        terrain::step,
    },
    runner::image::{
        CrashImage, Location,
        tape::{Tape, Taped},
    },
    runner::options::{RunOptions, Waits},
    scenario::{NemesisSection, Test},
    shrink::Rate,
    trial::time_of_day,
};
use anyhow::{Context, Result};
use checkers::jsonl;
use hosts::{FileSystem, images::CallRecord};
use nemesis::{AnyFault, Plan, Span};
use serde::Serialize;
use serde_json::{Value as Json, json};
use std::{collections::BTreeSet, fs, path::Path, time::Duration};
use workloads::Generator;

/// How many calls before and after the crash are kept for the page, and how many before it for `calls.txt`.
const NEARBY: usize = 40;
const LISTED: usize = 500;
/// How many calls are shown on each side of the window.
const CONTEXT: usize = 5;
/// How often a live plan repeats its crashes.
const ROUNDS: u64 = 5;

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
    point: PointKey,
}

impl ImageEvidence {
    pub(super) fn is_lesser(&self) -> bool {
        self.stage == Stage::FirstStart
    }
}

fn in_words(call: &CallRecord) -> String {
    let (name, path) = (call.call.name(), &call.path);
    match (&call.source, call.bytes) {
        (Some(source), _) => format!("{name} {source} to {path}"),
        (None, Some((offset, length))) => format!("{name} {path}, {length} bytes at {offset}"),
        (None, None) => format!("{name} {path}"),
    }
}

/// An image that has failed once.
pub(super) struct Failure<'a> {
    pub(super) id: usize,
    pub(super) test: &'a Test,
    pub(super) recorded: &'a Recorded,
    pub(super) choice: Choice,
    pub(super) image: &'a CrashImage,
    pub(super) detail: &'a str,
    /// Whether the system's images recover in another directory.
    pub(super) is_movable: bool,
}

impl Failure<'_> {
    /// Saves the image and runs its test file. Returns the result of that if it does not fail.
    pub(super) fn confirm(
        &self,
        phase: &Phase<'_>,
        cluster: &Cluster<'_>,
    ) -> Result<Result<Reported, Checked>> {
        let name = format!("{}-image", self.id);
        let directory = phase.settings.directory.join(FINDINGS).join(&name);
        let mut image = self.save(&directory)?;
        let mut test = cluster.bounded(self.test, &image, Patience::Long);
        (test.name, test.seed) = (format!("{}-{}", phase.name, self.id), Some(image.manifest.seed));
        let heeded = |run: &RunSummary| -> Option<Sighting> {
            let is_heeded =
                |seen: &&Sighting| !phase.settings.ignore.iter().any(|name| seen.symptom.is_called(name));
            run.sightings.iter().find(is_heeded).cloned()
        };
        let file = Test { recover_from: Some(std::path::absolute(&directory)?), ..test.clone() };
        let replayed = phase.lab.read(&file.brief("")?, &file).map_err(anyhow::Error::msg)?;
        let replay = |is_moved: bool, waits| {
            let options = RunOptions {
                site: (!is_moved).then(|| cluster.site.clone()),
                waits,
                ..RunOptions::default()
            };
            let run = phase.lab.run(&replayed, &options, &format!("replay of image {}", self.id));
            run.delete_data();
            run
        };
        // A lesser finding is not worth two runs, each of which may wait for a whole set-up.
        let is_lesser = !image.manifest.had_served && !phase.settings.fail_on_first_start;
        cluster.site.load(&Default::default())?;
        let first = replay(is_lesser && self.is_movable, Waits::Full);
        let Some(sighting) = heeded(&first) else {
            let _ = hosts::store::remove_tree(&directory);
            let has_verdict = matches!(first.outcome, Outcome::Valid | Outcome::Invalid);
            return Ok(Err(if has_verdict {
                Checked::Passed
            } else {
                Checked::Unknown(first.objection, first.outages)
            }));
        };
        let fails_again = |run: &RunSummary| run.sighting(&sighting.symptom).is_some();
        cluster.site.load(&Default::default())?;
        let moved = (self.is_movable && !is_lesser).then(|| replay(true, Waits::Short)).filter(fails_again);
        let is_pinned = if is_lesser { !self.is_movable } else { moved.is_none() };
        let second = moved.or_else(|| (!is_lesser).then(|| replay(false, Waits::Short)));
        let second = second.filter(|run| run.outcome != Outcome::CutShort);
        let (directory_then, ports) = (cluster.site.directory().to_owned(), cluster.site.ports());
        image.manifest.site = is_pinned.then_some(Location { directory: directory_then, ports });
        image.manifest.is_masked = image.mask_saved(&directory)?;
        image.manifest.save(&directory)?;

        let faults: Vec<String> = image.manifest.crashes.iter().map(|crash| crash.fault.clone()).collect();
        let comment = format!("{} ({}) after {}.", sighting.title, sighting.symptom, faults.join(", then "));
        let file = Test { recover_from: Some(name.clone().into()), ..test.clone() };
        let test_file = test_file(self.id, &sighting);
        let live = self.live(&test.name, cluster.usual.unwrap_or_default());
        let live = live
            .map(|live| live.brief(&format!("{comment}\nThis test crashes running nodes at the same call.")))
            .transpose()?;
        let caveats = [
            (
                !image.manifest.had_served,
                "The system had not served yet. Unless the engine itself creates its store, suspect the start script: it may take any existing directory for a complete one.",
            ),
            (
                is_pinned,
                "The image recovers only in the directory and with the ports that it was recorded with. Its test file uses them.",
            ),
            (
                image.manifest.is_masked,
                "Secrets in the image's files were overwritten, so its test file is refused. Use the live test.",
            ),
            (
                !self.recorded.outside.is_empty(),
                "The nodes also wrote files outside their data directories, which the image lacks.",
            ),
        ];
        let rate = |is_shortened: bool| {
            let runs = || {
                [&first].into_iter().chain(&second).filter(|run| run.settling.is_shortened() == is_shortened)
            };
            Rate { failures: runs().filter_map(heeded).count() as u32, runs: runs().count() as u32 }
        };
        let shot = &self.recorded.shots[self.choice.shot];
        Ok(Ok(Reported {
            id: self.id,
            also: first
                .sightings
                .iter()
                .map(|seen| seen.symptom.clone())
                .filter(|it| *it != sighting.symptom)
                .collect(),
            workload: test.workload.name.clone(),
            faults,
            nodes: test.node_names().len(),
            confirmed: true,
            reproduced: rate(false),
            shorter_replays: rate(true),
            wait: first.settling.loss_in_words(),
            caveats: caveats.into_iter().filter_map(|(applies, caveat)| applies.then_some(caveat)).collect(),
            occurrences: 1,
            found_after_seconds: phase.lab.elapsed().as_secs(),
            test: file.brief(&format!("{comment}\nThis test recovers from the image of that crash."))?,
            first_run: first.folder.clone(),
            run: first.folder.clone(),
            shrink: None,
            image: Some(ImageEvidence {
                directory: format!("{FINDINGS}/{name}"),
                stage: shot.stage,
                model: self.choice.model,
                file_system: test.system.file_system(),
                detail: self.detail.to_owned(),
                points: Vec::new(),
                lost_data_in: image.files.changed_files().to_vec(),
                undone_entries: image.files.undone_entries(),
                calls: self.nearby_calls(),
                live_test_file: live.as_ref().map(|_| test_file.replace(".yaml", "-live.yaml")),
                live_test: live,
            }),
            test_file,
            sighting,
        }))
    }

    /// How many calls had been made at the crash.
    fn made(&self) -> usize {
        let shot = &self.recorded.shots[self.choice.shot];
        shot.call + usize::from(shot.is_under_way)
    }

    fn save(&self, directory: &Path) -> Result<CrashImage> {
        let mut image = self.image.clone().sealed();
        let tape = (&image.manifest.generator[..], &image.history[..]);
        let generator =
            Taped::resume(self.test.generator(), image.manifest.seed, tape, vec![], Tape::default());
        image.manifest.final_reads = generator.final_ops().iter().map(jsonl::words).collect();
        image.save(directory, time_of_day())?;
        let calls = &self.recorded.calls[self.made().saturating_sub(LISTED)..self.made()];
        let calls: String = calls.iter().map(|call| format!("{} {}\n", call.node, in_words(call))).collect();
        let file = directory.join("calls.txt");
        fs::write(&file, &*hosts::secrets::mask(&calls))
            .with_context(|| format!("cannot write {}", file.display()))?;
        Ok(image)
    }

    fn nearby_calls(&self) -> Vec<CallLine> {
        let (calls, crash) = (&self.recorded.calls, self.recorded.shots[self.choice.shot].call);
        let line = |at: usize| CallLine {
            node: calls.get(at).map(|call| call.node.to_string()).unwrap_or_default(),
            call: calls.get(at).map_or("(the load has ended)".to_owned(), |call| {
                hosts::secrets::mask(&in_words(call)).into_owned()
            }),
            vulnerable: false,
            crash: at == crash,
            point: self.recorded.key(at),
        };
        (crash.saturating_sub(NEARBY)..=calls.len().min(crash + NEARBY)).map(line).collect()
    }

    /// A test that crashes running nodes in the same way. Triggers are not armed during the first start.
    fn live(&self, name: &str, recovery: Duration) -> Option<Test> {
        let manifest = Some(&self.image.manifest).filter(|manifest| manifest.had_served)?;
        let faults = manifest.crashes.iter().zip(&manifest.triggers).map(|(crash, when)| {
            let mut fault = json!({"fault": crash.kind, "target": "all"});
            when.iter().for_each(|when| fault["when"] = json!(when));
            fault
        });
        let faults: Vec<Json> = faults.collect();
        // As long as the recording needed to reach the point, and the system needs to recover.
        let round = (self.recorded.took + 2 * recovery).as_secs().max(3) * 1_000;
        let steps = (0..ROUNDS).flat_map(|number| {
            let at = 2_000 + number * round;
            faults.iter().zip(0..).map(move |(fault, later)| match fault.get("when") {
                // One that is armed while the node is down fires during its recovery.
                Some(_) => step(at + later, 200, fault),
                None => step(at + later * round / 2, 200, fault),
            })
        });
        let plan: Plan<AnyFault> =
            serde_json::from_value(json!({"steps": steps.collect::<Vec<_>>()})).ok()?;
        let mut test =
            Test { name: format!("{name}-live"), nemesis: NemesisSection::of(&plan), ..self.test.clone() };
        (test.load.time_limit, test.seed) = (Span::ms(2_000 + (ROUNDS + 1) * round), None);
        Some(test)
    }
}

/// A finding with all that its group has come to, and its calls cut to the window.
pub(super) fn completed(finding: &Reported, points: &BTreeSet<PointKey>, images: u32) -> Reported {
    let mut finding = Reported { occurrences: images, ..finding.clone() };
    if let Some(image) = &mut finding.image {
        image.points =
            BTreeSet::from_iter(points.iter().map(|(_, point)| point.clone())).into_iter().collect();
        let (calls, fails) = (&mut image.calls, |line: &CallLine| points.contains(&line.point));
        let crash = calls.iter().position(|line| line.crash).unwrap_or(0);
        let start = calls[..crash].iter().rposition(|line| !fails(line)).map_or(0, |at| at + 1);
        let end = calls[crash..].iter().position(|line| !fails(line)).map_or(calls.len(), |at| crash + at);
        calls[start..end].iter_mut().for_each(|line| line.vulnerable = true);
        calls.truncate(end + CONTEXT);
        calls.drain(..start.saturating_sub(CONTEXT));
    }
    finding
}

/// Deletes the image of a finding that is not reported after all.
pub(super) fn delete(finding: &Reported, campaign: &Path) {
    let _ = finding.image.as_ref().map(|image| hosts::store::remove_tree(campaign.join(&image.directory)));
}
