//! Turns a failing image into a finding: saves it, replays it, and writes its test files.

use super::{
    Phase,
    bug_report::{BugReport, Crash, code},
    cluster::{Checked, Cluster, Patience},
    coverage::{Choice, Model, PointKey, Stage},
    losses::Losses,
    recording::{Recorded, trigger},
};
use crate::{
    campaign::{Outcome, RunSummary, Sighting},
    explore::{
        summary::{FINDINGS, Reported, test_file},
        terrain::step,
    },
    runner::image::{
        CrashImage, Location, Manifest,
        tape::{Tape, Taped},
    },
    runner::options::{RunOptions, Waits},
    scenario::{NemesisSection, Test, system::RunContext},
    shrink::Rate,
    trial::time_of_day,
};
use anyhow::{Context, Result};
use checkers::jsonl;
use hosts::{FileSystem, images::CallRecord};
use nemesis::{AnyFault, Call, FaultKind, IoError, Plan, Receipt, Span};
use serde::Serialize;
use serde_json::{Value as Json, json};
use std::{collections::BTreeSet, fs, path::Path, time::Duration};
use workloads::Generator;

/// How many calls before and after the crash are kept for the page, and how many before it for `calls.txt`.
const NEARBY: usize = 40;
const LISTED: usize = 500;
/// How many calls before the crash a report and the terminal show.
const LAST: usize = 8;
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
    point: PointKey,
}

impl ImageEvidence {
    pub(super) fn is_lesser(&self) -> bool {
        self.stage == Stage::FirstStart
    }
}

/// The names of files as they may be stored.
pub(super) fn without_secrets<All: FromIterator<String>>(names: impl IntoIterator<Item: AsRef<str>>) -> All {
    names.into_iter().map(|name| hosts::secrets::mask(name.as_ref()).into_owned()).collect()
}

fn in_words(call: &CallRecord) -> String {
    let (name, path) = (call.call.name(), &call.path);
    let words = match (&call.source, call.bytes) {
        (Some(source), _) => format!("{name} {source} to {path}"),
        (None, Some((offset, length))) => format!("{name} {path}, {length} bytes at {offset}"),
        (None, None) => format!("{name} {path}"),
    };
    let words = words + &call.detail.as_ref().map(|detail| format!(" ({detail})")).unwrap_or_default();
    let error = call.error.map(|error| format!(": it {}", error.effect())).unwrap_or_default();
    hosts::console::plain(&hosts::secrets::mask(&(words + &error))).replace('\n', "\\n")
}

/// The calls before the first `made` end, and earlier ones that explain the failure: the call that was made to
/// fail, the last write to each file that has `lost` data, and the last renames and deletions after those.
fn last_calls(recorded: &Recorded, made: usize, lost: &[String]) -> Vec<String> {
    let calls = &recorded.calls[..made];
    let last_write = |file: &String| {
        calls.iter().rposition(|it| it.call == Call::Write && *file == format!("{}/{}", it.node, it.path))
    };
    let mut shown = BTreeSet::from_iter(lost.iter().take(CONTEXT).filter_map(last_write));
    let later = shown.first().map_or(made, |first| *first)..made;
    shown.extend(
        later.rev().filter(|at| matches!(calls[*at].call, Call::Rename | Call::Unlink)).take(CONTEXT),
    );
    shown.extend(
        recorded.injected.iter().flat_map(|it| it.call.saturating_sub(2)..made.min(it.call + CONTEXT)),
    );
    shown.extend(made.saturating_sub(LAST)..made);
    let (mut lines, mut next) = (Vec::new(), None);
    for at in shown {
        let gap = next.replace(at + 1).map_or(0, |next| at - next);
        lines.extend((gap > 0).then(|| format!("(further calls: {gap})")));
        lines.push(match recorded.manifest.nodes.len() {
            1 => in_words(&calls[at]),
            _ => format!("{}: {}", calls[at].node, in_words(&calls[at])),
        });
    }
    lines
}

/// The faults of an image as sentences, each followed by what the clients did next.
fn sentences(manifest: &Manifest) -> Vec<String> {
    let sentence = |(fault, when): (&Receipt, &Option<nemesis::Trigger>)| {
        let call = match when {
            Some(nemesis::Trigger::Call(call)) => Some(code(&format!("{} {}", call.call.name(), call.file))),
            _ => None,
        };
        let place = call
            .as_ref()
            .map_or("after the clients had stopped".to_owned(), |call| format!("at the call {call}"));
        match (fault.kind, manifest.io_error) {
            (FaultKind::Kill, _) => format!("The system was killed {place}, and started again."),
            (kind, Some(error)) if kind.fails_writes() => format!(
                "One call {} of the node {} {}. The disk worked again afterwards, and the clients went on.{}",
                call.unwrap_or_default(),
                fault.on,
                error.effect(),
                if error == IoError::SyncError {
                    " As on Linux, the pages of the failed sync counted as clean."
                } else {
                    ""
                }
            ),
            _ => format!("The power failed {place}, and the system was started again."),
        }
    };
    manifest.crashes.iter().zip(&manifest.triggers).map(sentence).collect()
}

/// The report of a finding, without what only an image has.
fn bug_report(phase: &Phase<'_>, test: &Test, sighting: &Sighting) -> BugReport {
    let run = RunContext { program: phase.runner.options.program.clone(), ..RunContext::default() };
    let program = test.system.definition().program(&run).ok().flatten();
    BugReport {
        system: test.profile().title,
        program: program.map(|it| it.version.clone().unwrap_or_else(|| it.to_string())),
        title: sighting.title.clone(),
        workload: test.workload.name.clone(),
        faults: Vec::new(),
        detail: sighting.example.as_deref().map_or(sighting.headline.clone(), super::cluster::in_words),
        calls: Vec::new(),
        caveats: Vec::new(),
        crash: None,
    }
}

/// A finding that this run has shown.
fn reported(phase: &Phase<'_>, id: usize, test: &Test, run: &RunSummary, sighting: Sighting) -> Reported {
    let others = run.sightings.iter().map(|seen| seen.symptom.clone()).filter(|it| *it != sighting.symptom);
    let test_file = test_file(id, &sighting);
    Reported {
        id,
        also: others.collect(),
        workload: test.workload.name.clone(),
        faults: Vec::new(),
        nodes: test.node_names().len(),
        confirmed: true,
        finished: true,
        rounds: None,
        reproduced: Rate { failures: 1, runs: 1 },
        shorter_replays: Rate::default(),
        wait: run.settling.loss_in_words(),
        caveats: Vec::new(),
        occurrences: 1,
        found_after_seconds: phase.lab.elapsed().as_secs(),
        test: String::new(),
        first_run: run.folder.clone(),
        run: run.folder.clone(),
        shrink: None,
        image: None,
        report_file: Some(test_file.replace(".yaml", ".md")),
        bug_report: None,
        test_file,
        sighting,
    }
}

/// A test that injects the I/O error of a recording into running nodes, after a kill if it is of a recovery.
pub(super) fn live_error(test: &Test, recorded: &Recorded, name: &str) -> Option<Test> {
    let injected = recorded.injected.as_ref()?;
    let ((stage, _), error) = &injected.target;
    let error = if *error == IoError::SyncError { IoError::DiskError } else { *error };
    let fault =
        json!({"fault": error, "when": trigger(&recorded.calls[injected.call], injected.occurrence)?});
    let steps = match stage {
        Stage::Recovery => {
            vec![step(1_000, 200, &json!({"fault": "kill", "target": "all"})), step(1_001, 200, &fault)]
        }
        _ => vec![step(0, 200, &fault)],
    };
    let plan: Plan<AnyFault> = serde_json::from_value(json!({"steps": steps})).ok()?;
    let mut test =
        Test { name: name.to_owned(), nemesis: NemesisSection::of(&plan), seed: None, ..test.clone() };
    test.load.time_limit = Span::ms(1_000 * (5 + 2 * injected.after.as_secs()));
    Some(test)
}

/// The finding of a [`live_error`] whose run has an anomaly.
pub(super) fn of_live_run(
    phase: &Phase<'_>,
    id: usize,
    (test, run): (&Test, &RunSummary),
    recorded: &Recorded,
) -> Reported {
    let (sighting, mut manifest) = (run.sightings[0].clone(), recorded.at_rest().manifest);
    manifest.crashes.pop();
    let comment =
        format!("{} ({}) after {}.", sighting.title, sighting.symptom, manifest.faults().join(", then "));
    let report = BugReport {
        faults: sentences(&manifest),
        calls: last_calls(recorded, recorded.calls.len(), &[]),
        ..bug_report(phase, test, &sighting)
    };
    Reported {
        faults: manifest.faults(),
        test: test.brief(&comment).unwrap_or_else(|error| format!("# {error}\n")),
        bug_report: Some(report),
        ..reported(phase, id, test, run, sighting)
    }
}

/// What the replay of an image has lost, as far as its history tells.
fn losses(replay: &RunSummary, image: &CrashImage) -> Losses {
    let file = replay.folder.as_ref().and_then(|folder| fs::File::open(folder.join("history.jsonl")).ok());
    let events =
        file.and_then(|file| jsonl::read(std::io::BufReader::new(file)).ok()).map(|history| history.events);
    let history = events.map(|events| Vec::from_iter((0..events.len()).map(|at| events.get(at))));
    Losses::of(history.as_ref().unwrap_or(&image.history), image.crash_ns())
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

        let faults = image.manifest.faults();
        let comment = format!("{} ({}) after {}.", sighting.title, sighting.symptom, faults.join(", then "));
        let file = Test { recover_from: Some(name.clone().into()), ..test.clone() };
        let live = self.live(&test.name, cluster.usual.unwrap_or_default());
        let live = live
            .map(|live| live.brief(&format!("{comment}\nThis test crashes running nodes at the same call.")))
            .transpose()?;
        let rate = |is_shortened: bool| {
            let runs = || {
                [&first].into_iter().chain(&second).filter(|run| run.settling.is_shortened() == is_shortened)
            };
            Rate { failures: runs().filter_map(heeded).count() as u32, runs: runs().count() as u32 }
        };
        let (caveats, losses) = (self.caveats(&image.manifest), losses(&first, &image));
        let report = BugReport {
            faults: sentences(&image.manifest),
            calls: self.last_calls(),
            caveats: caveats.clone(),
            crash: Some(self.crash(&directory, cluster, losses.clone(), is_pinned)?),
            ..bug_report(phase, &test, &sighting)
        };
        let finding = reported(phase, self.id, &test, &first, sighting);
        Ok(Ok(Reported {
            faults,
            reproduced: rate(false),
            shorter_replays: rate(true),
            caveats,
            test: file.brief(&format!("{comment}\nThis test recovers from the image of that crash."))?,
            image: Some(ImageEvidence {
                directory: format!("{FINDINGS}/{name}"),
                stage: self.recorded.shots[self.choice.shot].stage,
                model: self.choice.model,
                file_system: test.system.file_system(),
                detail: self.detail.to_owned(),
                points: Vec::new(),
                io_error: image.manifest.io_error,
                losses,
                lost_data_in: without_secrets(image.files.changed_files()),
                undone_entries: image.files.undone_entries(),
                calls: self.nearby_calls(),
                live_test_file: live.as_ref().map(|_| finding.test_file.replace(".yaml", "-live.yaml")),
                live_test: live,
            }),
            bug_report: Some(report),
            ..finding
        }))
    }

    fn caveats(&self, manifest: &Manifest) -> Vec<&'static str> {
        let all = [
            (
                !manifest.had_served,
                "The system had not served yet. Unless the engine itself creates its store, suspect the start script: it may take any existing directory for a complete one.",
            ),
            (
                self.recorded.has_anomaly,
                "The clients saw an anomaly after the I/O error and before the crash. The image only keeps that history; the live test repeats the error.",
            ),
            (
                manifest.site.is_some(),
                "The failure was confirmed only in the directory and with the ports that the image was recorded with. Its test file uses them.",
            ),
            (
                manifest.is_masked,
                "Secrets in the image's files were overwritten, so its test file is refused. Use the live test.",
            ),
            (
                !self.recorded.outside.is_empty(),
                "The nodes also wrote files outside their data directories, which the image lacks.",
            ),
        ];
        all.into_iter().filter_map(|(applies, caveat)| applies.then_some(caveat)).collect()
    }

    fn crash(
        &self,
        directory: &Path,
        cluster: &Cluster<'_>,
        losses: Losses,
        is_pinned: bool,
    ) -> Result<Crash> {
        Ok(Crash {
            model: self.choice.model,
            file_system: self.test.system.file_system(),
            losses,
            lost_data_in: without_secrets(self.image.files.changed_files()),
            undone_entries: self.image.files.undone_entries(),
            files: std::path::absolute(directory.join("data"))?,
            site: cluster.site.directory().to_owned(),
            is_pinned,
            working_directory: std::path::absolute(self.test.node_directory().unwrap_or(".".into()))?,
            starts: cluster.starts.lock().clone(),
        })
    }

    /// The last calls, the crash, and the call that it has prevented.
    fn last_calls(&self) -> Vec<String> {
        let shot = &self.recorded.shots[self.choice.shot];
        let mut lines = last_calls(self.recorded, self.made(), self.image.files.changed_files());
        let crash = if self.choice.model == Model::Kill { "kill" } else { "power failure" };
        lines.push(match self.recorded.calls.get(shot.call) {
            Some(_) if shot.is_under_way => format!("-- {crash}, before that synchronous write has returned"),
            Some(next) => format!("-- {crash}, before: {}", in_words(next)),
            None => format!("-- {crash}"),
        });
        lines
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
        fs::write(&file, calls).with_context(|| format!("cannot write {}", file.display()))?;
        Ok(image)
    }

    fn nearby_calls(&self) -> Vec<CallLine> {
        let (calls, crash) = (&self.recorded.calls, self.recorded.shots[self.choice.shot].call);
        let line = |at: usize| CallLine {
            node: calls.get(at).map(|call| call.node.to_string()).unwrap_or_default(),
            call: calls.get(at).map_or("(the load has ended)".to_owned(), in_words),
            vulnerable: false,
            crash: at == crash,
            point: self.recorded.key(at),
        };
        (crash.saturating_sub(NEARBY)..=calls.len().min(crash + NEARBY)).map(line).collect()
    }

    /// A test that crashes running nodes in the same way. Triggers are not armed during the first start.
    fn live(&self, name: &str, recovery: Duration) -> Option<Test> {
        let manifest = Some(&self.image.manifest)
            .filter(|it| it.had_served && it.io_error != Some(IoError::SyncError))?;
        let faults = manifest.crashes.iter().zip(&manifest.triggers).map(|(crash, when)| {
            let mut fault = match manifest.io_error.filter(|_| crash.kind.fails_writes()) {
                Some(error) => json!({"fault": error}),
                None => json!({"fault": crash.kind, "target": "all"}),
            };
            // A crash must not come before the error.
            let when = when.as_ref().filter(|_| manifest.io_error.is_none() || crash.kind.fails_writes());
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
                None => step(at + later.min(1) * round / 2, 200, fault),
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
        let names = points.iter().map(|(_, point)| hosts::secrets::mask(point).into_owned());
        image.points = BTreeSet::from_iter(names).into_iter().collect();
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
