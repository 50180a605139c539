//! Campaigns against scripted systems whose bugs are known.

use super::*;
use crate::{
    installed,
    lab::scripted::{Attempt, Scripted},
    runner::options::RunOptions,
    scenario::TestFile,
};
use nemesis::{FaultKind, Planned, Target};
use std::collections::BTreeSet;

const SERVICE: &str = "name: kv, start: [kv], failover: 2s, read: {get: '/{{ key }}', value: body}, \
    write: {put: '/{{ key }}', json: '{{ value }}'}, \
    cas: {post: '/{{ key }}', json: ['{{ expected }}', '{{ new }}'], swapped: body}";
const REGISTER: &str = "{workload: register}";

fn subject(test: &str, faults: &[&str]) -> Result<Subject> {
    let load = |workload: Option<&str>| {
        let mut file = TestFile::parse_with(test, installed::registry())?;
        file.scenario.name = "t".to_owned();
        workload.inspect(|name| file.set_workload(name));
        Ok(file)
    };
    Subject::new(&load, true, &[], &faults.iter().map(ToString::to_string).collect::<Vec<_>>(), &[])
}

fn settings(minutes: u64) -> Settings {
    Settings {
        budget: Duration::from_secs(60 * minutes),
        seed: 1,
        jobs: 1,
        shard: (0, 1),
        ignore: vec![],
        fail_fast: false,
        fail_on_first_start: false,
        has_default_budget: false,
        directory: PathBuf::new(),
    }
}

/// With faults that every machine can inject, so that a seed draws the same everywhere.
fn campaign(lab: &Scripted, test: &str, settings: &Settings) -> Summary {
    let faults: &[&str] = if test.contains("tolerates") { &[] } else { &["kill", "pause", "partition"] };
    let mut subject = subject(test, faults).unwrap();
    subject.repertoire.crash_points = false;
    let summary = explore(lab, &subject, settings, &|_| {}).unwrap();
    assert!(lab.elapsed() <= settings.budget);
    summary
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_correct_system_gets_baselines_then_probes_then_every_pattern() {
    let summary = campaign(&Scripted::new(|_| None), "{system: {protocol: raft}}", &settings(15));
    assert_eq!(summary.valid, Validity::Valid);
    let mut phases: Vec<Phase> = summary.log.runs.iter().map(|run| run.phase).collect();
    phases.dedup();
    assert_eq!(phases, [Phase::Baseline, Phase::Probe, Phase::Swarm]);
    for (name, _) in patterns::PATTERNS {
        assert!(summary.tried.iter().any(|row| row.what == name), "{name}: {:?}", summary.not_tried);
    }
    assert!(summary.tried.iter().filter(|row| row.phase == Phase::Baseline).count() > 5);
}

#[cfg(feature = "slow-tests")]
#[test]
fn only_tolerated_faults_are_drawn_and_settings_are_kept() {
    let test = format!("{{load: {{rate: 70}}, system: {{{SERVICE}, tolerates: [pause, partition]}}}}");
    let lab = Scripted::new(|_| None);
    let summary = campaign(&lab, &test, &settings(6));
    assert_eq!(summary.log.faults.keys().collect::<Vec<_>>(), ["partition", "pause"]);
    assert!(summary.not_tried.iter().any(|row| row.what.starts_with("kill, ")));
    let tests = lab.tests.lock();
    let is_kept = |test: &Test| {
        test.load.rate == 70.0 && test.system == tests[0].system && test.workload.name == "register"
    };
    assert!(
        tests.iter().all(|test| is_kept(test) && test.plan().unwrap().links == nemesis::LinkShape::default())
    );
    for (fault, why) in [("kill", "`tolerates`"), ("kil", "did you mean `kill`")] {
        let error = subject(&test, &[fault]).err().unwrap().to_string();
        assert!(error.contains(why), "{error}");
    }
}

fn restart_of_all_during_partition(attempt: &Attempt<'_>) -> Option<(&'static str, Span)> {
    let of = |kind: FaultKind| attempt.faults.iter().filter(move |fault| fault.planned.kind() == kind);
    let within = |at: Span| of(FaultKind::Partition).any(|cut| (cut.at..cut.end()).contains(&at));
    let kill = of(FaultKind::Kill).find(|kill| *kill.planned.target() == Target::All && within(kill.at))?;
    Some(("lost", kill.at))
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_bug_that_needs_overlapping_faults_is_found_once() {
    let summary = campaign(&Scripted::new(restart_of_all_during_partition), REGISTER, &settings(20));
    let [finding] = &summary.findings[..] else { panic!("{:#?}", summary.findings) };
    assert!(
        finding.faults[0].starts_with("partition") && finding.faults[1].starts_with("kill all"),
        "{finding:?}"
    );
    assert_eq!((finding.faults.len(), finding.reproduced.failures, summary.valid), (2, 5, Validity::Invalid));
    let file = installed::parse("file", &finding.test).unwrap();
    assert_eq!(file.plan().unwrap().steps.len(), 2);

    let (page, junit) = (report::page(&summary), report::junit(&summary));
    assert!(page.contains("&lt;lost&gt;") && !page.contains("<lost>") && page.contains("fault: kill"));
    assert!(junit.contains("failures=\"1\"") && junit.contains("fault: kill"), "{junit}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_failure_without_faults_does_not_hide_one_with_the_same_anomaly() {
    let lab = Scripted::new(|attempt| {
        let pause = attempt
            .faults
            .iter()
            .find(|fault| fault.planned.kind() == FaultKind::Pause)
            .map(|pause| pause.at);
        let at = attempt.test.operations().contains(&"cas").then_some(Span::ms(0)).or(pause)?;
        Some(("not-linearizable", at))
    });
    let summary = campaign(&lab, REGISTER, &settings(10));
    let faults: Vec<usize> = summary.findings.iter().map(|finding| finding.faults.len()).collect();
    assert_eq!(faults, [0, 1], "{:#?}", summary.findings);
    assert!(summary.findings[1].test.contains("cas: 0"));
    assert!(summary.not_tried.iter().any(|row| row.what.starts_with("cas under faults")));
}

#[cfg(feature = "slow-tests")]
#[test]
fn what_was_not_tested_is_no_pass() {
    let mut lab = Scripted::new(|_| None);
    lab.otherwise = Outcome::Unknown;
    assert!(campaign(&lab, REGISTER, &settings(5)).reason.unwrap().contains("had no verdict"));
    let short = Settings { budget: Duration::from_secs(7), ..settings(0) };
    assert!(
        campaign(&Scripted::new(|_| None), REGISTER, &short).reason.unwrap().contains("no run under faults")
    );
    let mut lab = Scripted::new(|_| None);
    lab.interrupted_at = Duration::from_secs(30);
    let summary = campaign(&lab, REGISTER, &settings(5));
    assert!(
        summary.valid == Validity::Unknown
            && summary.not_tried.iter().any(|row| row.what.starts_with("probe"))
    );
}

#[test]
fn an_ignored_anomaly_is_counted_and_is_no_finding() {
    let ignoring = Settings { ignore: vec!["stale".to_owned()], ..settings(3) };
    let summary = campaign(&Scripted::new(|_| Some(("stale", Span::ms(0)))), REGISTER, &ignoring);
    assert_eq!(
        (summary.valid, summary.log.ignored["stale"] as usize),
        (Validity::Valid, summary.log.runs.len())
    );
}

#[cfg(feature = "slow-tests")]
#[test]
fn shards_share_only_the_baseline_and_a_seed_repeats_a_campaign() {
    let seeds = |shard| {
        let runs = campaign(&Scripted::new(|_| None), REGISTER, &Settings { shard, ..settings(4) }).log.runs;
        runs.into_iter()
            .filter(|run| run.phase != Phase::Baseline)
            .map(|it| it.run.seed)
            .collect::<BTreeSet<u64>>()
    };
    let (first, second) = (seeds((0, 2)), seeds((1, 2)));
    assert!(first.len() > 5 && first.is_disjoint(&second));
    assert_eq!(first, seeds((0, 2)));
}

#[test]
fn the_plan_of_a_file_is_run_or_listed_as_not_tried() {
    let own = |plan: &str, faults: &[&str]| {
        let subject = subject(&format!("{{workload: register, nemesis: {plan}}}"), faults).unwrap();
        (subject.as_written.is_some(), subject.skipped.iter().any(|row| row.what == "the test's own plan"))
    };
    assert_eq!(own("none", &["kill"]), (false, false));
    assert_eq!(own("kill", &["kill", "pause"]), (true, false));
    assert_eq!(own("pause", &["kill"]), (false, true));
    assert_eq!(own("{links: {delay: 5ms}}", &[]), (true, false));
}

#[test]
fn a_workload_that_the_system_does_not_support_is_listed_as_not_tried() {
    let subject = subject("{system: {name: redis}}", &["kill"]).unwrap();
    let row = subject.skipped.iter().find(|row| row.what == "workload watch").unwrap();
    assert!(row.why.contains("does not support"), "{row:?}");
}

#[cfg(feature = "slow-tests")]
#[test]
fn a_mix_that_the_user_sets_is_kept_after_a_failure_without_faults() {
    let lab = Scripted::new(|_| Some(("lost", Span::ms(1_000))));
    campaign(&lab, "{workload: {name: register, mix: {read: 1, write: 1, cas: 1}}}", &settings(4));
    assert!(lab.tests.lock().iter().all(|test| test.operations().len() == 3));
}

#[test]
fn fewer_than_half_of_the_probes_are_no_pass_and_the_headline_says_what_is_left() {
    let summary = campaign(
        &Scripted::new(|_| None),
        REGISTER,
        &Settings { budget: Duration::from_secs(35), ..settings(0) },
    );
    let headline = report::headline(&summary);
    assert_eq!((summary.valid, summary.coverage.probes_with_verdict), (Validity::Unknown, 2), "{headline}");
    assert!(headline.contains("2 of ") && headline.contains("m more of --budget"), "{headline}");
}

/// Changes the runs of a scripted system. The function gets the number of earlier runs.
struct Altered<F>(Scripted, F);

impl<F: Fn(usize, (&Test, &RunOptions), &mut RunSummary) + Sync> Lab for Altered<F> {
    fn run(&self, test: &Test, options: &RunOptions, label: &str) -> RunSummary {
        let earlier = self.0.tests.lock().len();
        let mut run = self.0.run(test, options, label);
        self.1(earlier, (test, options), &mut run);
        run
    }
    fn read(&self, file: &str, written_for: &Test) -> Result<Test, String> {
        self.0.read(file, written_for)
    }
    fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
    fn overhead(&self) -> Duration {
        self.0.overhead()
    }
    fn is_interrupted(&self) -> bool {
        false
    }
    fn say(&self, _: &str) {}
}

fn probes_only(
    alter: impl Fn(usize, (&Test, &RunOptions), &mut RunSummary) + Sync,
    crash_points: bool,
) -> Summary {
    let mut subject = subject(REGISTER, &["kill"]).unwrap();
    (subject.repertoire.crash_points, subject.phases) = (crash_points, vec![Phase::Probe]);
    explore(&Altered(Scripted::new(|_| None), alter), &subject, &settings(10), &|_| {}).unwrap()
}

#[test]
fn a_probe_without_a_verdict_is_repeated_on_a_new_cluster() {
    let summary = probes_only(
        |_, (_, options), run| {
            if options.shares_cluster {
                run.outcome = Outcome::Unknown
            }
        },
        false,
    );
    let probes = Vec::from_iter(summary.tried.iter().filter(|row| row.phase == Phase::Probe));
    assert!(
        probes.len() > 1 && probes.iter().all(|row| (row.inconclusive, row.valid) == (1, 1)),
        "{probes:?}"
    );
    assert_eq!(summary.coverage.probes_with_verdict, summary.coverage.probes);
}

#[test]
fn points_that_have_not_fired_get_runs_of_their_own_and_are_listed() {
    let alter = |earlier: usize, (test, _): (&Test, &RunOptions), run: &mut RunSummary| {
        if test.plan().unwrap().traps_files() {
            run.points = [("late".to_owned(), u64::from(earlier > 1)), ("never".to_owned(), 0)].into();
        }
    };
    let summary = probes_only(alter, true);
    assert_eq!(summary.tried.last().map(|row| (&*row.what, row.valid)), Some(("unfired crash points", 3)));
    assert_eq!((summary.coverage.points_fired, summary.coverage.points_seen), (1, 2));
    assert!(summary.not_tried.iter().any(|row| row.what == "crash point: never"));
}

#[test]
fn a_hang_or_a_failure_on_a_used_cluster_must_recur() {
    for (checker, anomaly, reused, valid) in [
        (recovery::NAME, recovery::DOES_NOT_RECOVER, false, Validity::Unknown),
        (recovery::NAME, recovery::CRASHED, true, Validity::Unknown),
        (recovery::NAME, recovery::CRASHED, false, Validity::Invalid),
    ] {
        let symptom = crate::campaign::Symptom { checker: checker.to_owned(), anomaly: anomaly.to_owned() };
        let (title, headline) = Default::default();
        let seen = Sighting { symptom, title, headline, moments: vec![], example: None };
        let once = |earlier: usize, _: (&Test, &RunOptions), run: &mut RunSummary| {
            if earlier == 1 {
                (run.outcome, run.sightings, run.reused_cluster) =
                    (Outcome::Invalid, vec![seen.clone()], reused);
            }
        };
        let summary = probes_only(once, false);
        assert_eq!(
            (summary.valid, summary.findings.len() + summary.unconfirmed.len()),
            (valid, 1),
            "{anomaly}"
        );
    }
}

const SHOP: &str = "{workload: register, system: {name: shop, client: [cat], \
    roles: {api: {clients: true, start: [cat]}, db: {start: [cat]}}}}";

/// Every run sees two requests and their replies. A run under faults fires at one point that its kind has not had.
fn with_messages(
    fired: &Mutex<BTreeSet<(String, usize)>>,
    (test, options): (&Test, &RunOptions),
    run: &mut RunSummary,
) {
    let plan = test.plan().unwrap();
    let mut kind = plan.faults().find(|fault| fault.reads_messages()).map(|fault| fault.kind().to_string());
    let points = [("COMMIT", "reply"), ("COMMIT", "request"), ("BEGIN", "reply"), ("BEGIN", "request")];
    for (at, (request, side)) in
        points.into_iter().enumerate().filter(|_| plan.reads_messages() || options.lists_messages)
    {
        let applies = |kind: &mut String| !kind.contains('-') || kind.ends_with(side);
        let here = kind.take_if(|kind| applies(kind) && fired.lock().insert((kind.clone(), at)));
        let count = serde_json::json!({
            "from": "api", "to": "db", "request": request, "side": side, "writes": request == "COMMIT", "seen": 50,
            "fired": std::collections::BTreeMap::from_iter(here.map(|kind| (kind, 1))),
        });
        run.messages.push(serde_json::from_value(count).unwrap());
    }
}

#[test]
fn every_message_point_gets_each_fault_and_the_quick_ones_come_first() {
    let mut subject = subject(SHOP, &["kill", "drop-reply", "drop-request", "delay-reply"]).unwrap();
    (subject.repertoire.crash_points, subject.phases) = (false, vec![Phase::Probe]);
    let fired = Mutex::default();
    let lab = Altered(Scripted::new(|_| None), |_, made: (&Test, &RunOptions), run: &mut RunSummary| {
        with_messages(&fired, made, run)
    });
    let summary = explore(&lab, &subject, &settings(15), &|_| {}).unwrap();
    let first: Vec<&str> =
        summary.log.runs[1..4].iter().map(|run| run.what.split(' ').next().unwrap()).collect();
    assert_eq!(first, ["drop-reply", "drop-request", "kill"]);
    let kinds = |point: &str| Vec::from_iter(summary.log.message_points[point].keys().map(String::as_str));
    assert_eq!(kinds("the reply to COMMIT (api→db)"), ["delay-reply", "drop-reply", "kill"]);
    assert_eq!(kinds("the request BEGIN (api→db)"), ["drop-request", "kill"]);
    assert_eq!((summary.valid, summary.coverage.message_points_fired), (Validity::Valid, 4));
}

#[test]
fn a_fault_on_messages_needs_roles() {
    let why = subject(REGISTER, &["drop-reply"]).map(drop).unwrap_err().to_string();
    assert!(why.contains("between roles"), "{why}");
}
