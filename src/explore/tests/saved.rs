//! Saved findings of running nodes, against scripted systems.

use super::*;
use crate::{
    analysis::damage::Damage,
    explore::{
        conclude::saved::State::{self, *},
        saved::{FindingFile, Saved, Today},
    },
};

/// A system that loses a write after any of these faults, in this share of its runs.
pub(super) fn losing(kinds: &'static [FaultKind], share: f64) -> Scripted {
    Scripted::new(move |attempt| {
        let culprit = attempt.faults.iter().find(|it| kinds.iter().any(|kind| it.planned.kind() == *kind))?;
        (attempt.luck < share).then_some(("lost", culprit.at))
    })
}

fn explored(lab: &dyn Lab, test: &str, files: &[String], phases: &[Phase], settings: Settings) -> Summary {
    let mut subject =
        subject(test, if test.contains("tolerates") { &[] } else { &["kill", "pause"] }).unwrap();
    (subject.repertoire.crash_points, subject.phases) = (false, phases.to_vec());
    let with_workload = &|_: &str| anyhow::bail!("it has only one");
    let today =
        Today { subject: &subject, with_workload, ignore: &settings.ignore, fail_on_first_start: false };
    let read = |text: &String| {
        let file = FindingFile::parse(text).unwrap();
        Saved::new(file.name(), Some("file".into()), file, &today)
    };
    let settings = Settings {
        findings: Some("findings".into()),
        saved: files.iter().map(read).collect(),
        ..settings.clone()
    };
    explore(lab, &subject, &settings, &|_| {}).unwrap()
}

fn gate(lab: &dyn Lab, files: &[String], settings: Settings) -> Summary {
    explored(lab, REGISTER, files, &[Phase::Replay], settings)
}

fn new_files(summary: &Summary) -> Vec<String> {
    summary.saved_findings.iter().filter_map(|it| it.content.as_ref()?.text().ok()).collect()
}

pub(super) fn states(summary: &Summary) -> (Validity, Vec<State>) {
    (summary.valid, summary.saved_findings.iter().map(|it| it.state).collect())
}

fn loss_after_pause() -> Vec<String> {
    new_files(&explored(
        &losing(&[FaultKind::Pause], 1.0),
        REGISTER,
        &[],
        &[Phase::Probe],
        Settings { fail_fast: true, ..settings(10) },
    ))
}

#[test]
fn a_known_finding_hides_no_loss_that_needs_no_fault() {
    let known = Vec::from_iter(loss_after_pause().iter().map(|text| format!("{text}known: issue 1\n")));
    // Under a fault, the loss looks like that of the fault.
    let always =
        Scripted::new(|attempt| Some(("lost", attempt.faults.first().map(|it| it.at).unwrap_or_default())));
    assert_eq!(gate(&always, &known, settings(5)).valid, Validity::Invalid);
    assert_eq!(gate(&losing(&[FaultKind::Pause], 1.0), &known, settings(5)).valid, Validity::Valid);
}

#[test]
fn a_known_finding_excuses_its_own_cause_and_no_other() {
    let (pause, both) = (&[FaultKind::Pause], &[FaultKind::Pause, FaultKind::Kill]);
    let files = loss_after_pause();
    assert_eq!(
        states(&gate(&losing(pause, 1.0), &files, settings(5))),
        (Validity::Invalid, vec![StillFailing])
    );
    let known = Vec::from_iter(files.iter().map(|text| format!("{text}known: issue 1\n")));
    let (lab, phases) = (losing(pause, 1.0), [Phase::Probe]);
    assert_eq!(
        states(&explored(&lab, REGISTER, &known, &phases, settings(10))),
        (Validity::Valid, vec![Known])
    );
    assert!(lab.tests.lock().iter().all(|test| test.name.ends_with("-explored")), "it was shrunk again");
    let second =
        explored(&losing(both, 1.0), REGISTER, &known, &phases, Settings { fail_fast: true, ..settings(10) });
    assert_eq!(states(&second), (Validity::Invalid, vec![New, Known]));
    assert_eq!(second.saved_findings[0].name, "lost-kill");
    let fixed = gate(&losing(&[], 1.0), &known, settings(5));
    assert!(
        states(&fixed) == (Validity::Valid, vec![Fixed]) && fixed.saved_findings[0].detail.contains("can go")
    );
}

#[test]
fn a_known_finding_without_faults_that_has_stopped_failing_excuses_no_fault() {
    let always = Scripted::new(|_| Some(("lost", Default::default())));
    let files =
        new_files(&explored(&always, REGISTER, &[], &[], Settings { fail_fast: true, ..settings(10) }));
    assert!(files[0].contains("nemesis: none"), "{files:?}");
    let (known, lab) = ([format!("{}known: issue 1\n", files[0])], losing(&[FaultKind::Kill], 1.0));
    let summary =
        explored(&lab, REGISTER, &known, &[Phase::Probe], Settings { fail_fast: true, ..settings(10) });
    assert_eq!(states(&summary), (Validity::Invalid, vec![New, Fixed]));
}

#[test]
fn a_rare_crash_is_not_fixed_together_with_a_frequent_loss() {
    let first_failure = std::sync::Once::new();
    let add_crash = |_: usize, _: (&Test, &RunOptions), run: &mut RunSummary| {
        if let Some(mut crash) = run.sightings.first().cloned() {
            (crash.symptom.checker, crash.symptom.anomaly) = (recovery::NAME.into(), "crashed".into());
            first_failure.call_once(|| run.sightings.push(crash));
        }
    };
    let lab = Altered(losing(&[FaultKind::Pause], 1.0), add_crash);
    let fail_fast = Settings { fail_fast: true, ..settings(10) };
    let files = new_files(&explored(&lab, REGISTER, &[], &[Phase::Probe], fail_fast));
    assert!(files.len() == 2 && files.iter().all(|file| !file.contains("also")), "{files:?}");
    assert_eq!(
        states(&gate(&losing(&[], 1.0), &files, settings(5))),
        (Validity::Unknown, vec![Undecided, Fixed])
    );
}

#[test]
fn a_finding_is_fixed_only_with_evidence() {
    let (files, correct) = (loss_after_pause(), || losing(&[], 1.0));
    let short = gate(&correct(), &files, Settings { budget: Duration::from_secs(12), ..settings(0) });
    assert_eq!(states(&short), (Validity::Unknown, vec![Undecided]));
    let named = Settings { budget: short.deciding_budget.unwrap().0, ..settings(0) };
    assert_eq!(states(&gate(&correct(), &files, named)), (Validity::Valid, vec![Fixed]));

    let mut undecided = correct();
    undecided.otherwise = Outcome::Unknown;
    assert_eq!(states(&gate(&undecided, &files, settings(5))), (Validity::Unknown, vec![Undecided]));
    let intolerant = format!("{{workload: register, system: {{{SERVICE}, tolerates: [kill]}}}}");
    let dropped = explored(&correct(), &intolerant, &files, &[Phase::Replay], settings(5));
    assert_eq!(states(&dropped), (Validity::Unknown, vec![Undecided]));
    let reading = REGISTER.replacen(
        "workload: register",
        "workload: {name: register, mix: {read: 1, write: 1, cas: 0}}",
        1,
    );
    let with_cas =
        [format!("{}operations: [cas]", include_str!("../../../tests/compat/finding-1/lost-pause.yaml"))];
    let narrowed = explored(&correct(), &reading, &with_cas, &[Phase::Replay], settings(5));
    assert!(narrowed.saved_findings[0].detail.contains("operation `cas`"), "{:?}", narrowed.saved_findings);
    let ignored = gate(
        &losing(&[FaultKind::Pause], 1.0),
        &files,
        Settings { ignore: vec!["lost".to_owned()], ..settings(5) },
    );
    assert_eq!(states(&ignored), (Validity::Valid, vec![Known]));
}

#[test]
fn a_bug_that_fails_one_run_in_five_is_called_fixed_at_most_once_in_twenty() {
    let (file, (mut saved, mut fixed)) = (loss_after_pause().remove(0), (0, 0));
    let rate = file.lines().find(|line| line.starts_with("failed:")).unwrap();
    for seed in 0..100 {
        let rng = &mut crate::scenario::plan::stream(seed, "rate");
        let failures = (0..5).filter(|_| rand::RngExt::random_bool(rng, 0.2)).count();
        if failures > 0 {
            let files = [file.replace(rate, &format!("failed: {{failures: {failures}, runs: 5}}"))];
            let summary = gate(&losing(&[FaultKind::Pause], 0.2), &files, Settings { seed, ..settings(60) });
            (saved, fixed) = (saved + 1, fixed + u32::from(summary.valid != Validity::Invalid));
        }
    }
    assert!(saved > 50 && 20 * fixed <= saved, "{fixed} of {saved}");
}

/// A system that loses so many of 100 writes at a pause.
fn losing_at_pauses(writes: impl Fn(&Test, &RunSummary) -> u64 + Sync) -> impl Lab {
    Altered(
        losing(&[FaultKind::Pause], 1.0),
        move |_, (test, _): (&Test, &RunOptions), run: &mut RunSummary| {
            let seconds: u64 = run.executed.iter().flatten().map(|it| it.lasts.0.as_secs().max(1)).sum();
            run.damage = Damage { writes: seconds * writes(test, run), of: seconds * 100 };
        },
    )
}

fn known_loss_of_two_writes() -> Vec<String> {
    let settings = Settings { fail_fast: true, ..settings(10) };
    let files = new_files(&explored(&losing_at_pauses(|_, _| 2), REGISTER, &[], &[Phase::Probe], settings));
    assert!(files[0].contains("extent: {writes: 2, of: 100}"), "{files:?}");
    vec![format!("{}known: issue 1\n", files[0])]
}

#[test]
fn a_known_finding_excuses_chance_but_no_greater_damage() {
    let known = known_loss_of_two_writes();
    let varying = losing_at_pauses(|_, run| 1 + run.seed % 6);
    let same = explored(&varying, REGISTER, &known, &[Phase::Probe], settings(10));
    assert_eq!(states(&same), (Validity::Valid, vec![Known]));

    let total = || losing_at_pauses(|_, _| 100);
    for phase in [Phase::Replay, Phase::Probe] {
        let worse = explored(&total(), REGISTER, &known, &[phase], settings(10));
        assert_eq!(states(&worse), (Validity::Invalid, vec![StillFailing]));
        assert!(worse.saved_findings[0].detail.ends_with("`extent: {writes: 100, of: 100}`"));
    }
    let accepted = [known[0].replace("writes: 2,", "writes: 100,")];
    assert_eq!(states(&gate(&total(), &accepted, settings(5))), (Validity::Valid, vec![Known]));

    let late = losing_at_pauses(|test, _| if test.load.time_limit >= Span::ms(16_000) { 100 } else { 2 });
    assert_eq!(states(&gate(&late, &known, settings(5))), (Validity::Invalid, vec![StillFailing]));
}

#[test]
fn greater_damage_that_only_the_search_shows_is_a_finding_of_its_own() {
    let mut files = known_loss_of_two_writes();
    let worse = || losing_at_pauses(|test, _| if test.plan().unwrap().steps.len() > 1 { 100 } else { 2 });
    let night =
        explored(&worse(), REGISTER, &files, &[Phase::Probe], Settings { fail_fast: true, ..settings(20) });
    assert_eq!(states(&night), (Validity::Invalid, vec![New, Known]));
    files.extend(new_files(&night));
    assert_eq!(states(&gate(&worse(), &files, settings(5))), (Validity::Invalid, vec![StillFailing, Known]));
    let repaired = gate(&losing_at_pauses(|_, _| 2), &files, settings(5));
    assert_eq!(states(&repaired), (Validity::Valid, vec![Known, Fixed]));
}

#[test]
fn fail_fast_shrinks_each_finding_that_is_saved() {
    let duplicates = |_, _: (&Test, &RunOptions), run: &mut RunSummary| {
        run.sightings.iter_mut().for_each(|it| it.symptom.anomaly = "duplicated".to_owned());
    };
    // The replays of two findings show another anomaly, at different faults.
    let pause = include_str!("../../../tests/compat/finding-1/lost-pause.yaml");
    let lab = Altered(losing(&[FaultKind::Pause, FaultKind::Kill], 1.0), duplicates);
    let files = [pause.to_owned(), pause.replace("pause", "kill")];
    let summary =
        explored(&lab, REGISTER, &files, &[Phase::Probe], Settings { fail_fast: true, ..settings(20) });
    let recurred = Vec::from_iter(new_files(&summary).iter().map(|it| !it.contains("failures: 0")));
    assert_eq!(recurred, [true, true]);
}

#[test]
fn a_failure_that_recurs_only_while_it_is_shrunk_is_saved_as_rare() {
    let (runs, settings) = (AtomicUsize::new(0), Settings { fail_fast: true, ..settings(5) });
    let thrice = Scripted::new(move |attempt| {
        Some(("lost", attempt.faults.first()?.at)).filter(|_| runs.fetch_add(1, Relaxed) < 3)
    });
    let summary = explored(&thrice, REGISTER, &[], &[Phase::Probe], settings);
    assert_eq!((summary.findings[0].confirmed, summary.findings[0].reproduced.failures), (true, 0));
    assert!(new_files(&summary)[0].contains("failures: 1,"), "{:?}", new_files(&summary));
}

#[test]
fn a_file_that_could_be_misread_is_refused() {
    let file = include_str!("../../../tests/compat/finding-1/lost-pause.yaml");
    assert_eq!(FindingFile::parse(&format!("{file}known: 123")).unwrap().known.as_deref(), Some("123"));
    for (text, why) in [
        (format!("{file}known: false"), "needs a reason"),
        (format!("{file}known: No"), "needs a reason"),
        (format!("{file}known: #123"), "needs a reason"),
        (format!("{file}knwon: yes"), "knwon"),
        (file.replace("finding: 1", "finding: 3"), "later release"),
        (file.replace("failures: 5", "failures: 6"), "more failures than runs"),
        (format!("{file}gone: maybe"), "expected a boolean"),
        (format!("{file}also: {}", "[".repeat(20_000)), "nested deeper"),
        (String::new(), "it is empty"),
        (file.replace("time-limit", "sessions"), "cannot set `sessions`"),
        ("name: test".to_owned(), "tribunal run"),
    ] {
        let error = FindingFile::parse(&text).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn the_files_of_each_format_are_read_whole() {
    let fixtures =
        |name| std::fs::read_dir(format!("{}/tests/compat/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let all = ["finding-1", "719fbabb/findings", "finding-2"].into_iter().flat_map(fixtures);
    for entry in all.filter(|it| !it.as_ref().unwrap().path().ends_with("searched.txt")) {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        let [old, new] = [text.clone(), FindingFile::parse(&text).unwrap().text().unwrap()];
        assert_eq!(
            serde_yaml::from_str::<serde_yaml::Value>(&old).unwrap(),
            serde_yaml::from_str::<serde_yaml::Value>(&new).unwrap()
        );
    }
}
