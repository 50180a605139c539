//! Campaigns against scripted systems whose bugs are known.

#[cfg(feature = "slow-tests")]
mod evidence;
#[cfg(feature = "slow-tests")]
mod excuses;
mod image_order;
#[cfg(feature = "slow-tests")]
mod life_cycle;
#[cfg(feature = "slow-tests")]
mod matrix;
#[cfg(feature = "slow-tests")]
mod properties;
#[cfg(feature = "slow-tests")]
mod saved;
#[cfg(feature = "slow-tests")]
mod saved_files;
#[cfg(feature = "slow-tests")]
mod scheduling;
#[cfg(feature = "slow-tests")]
mod system;

use super::{earlier::Identity, report::brief, *};
use crate::{
    analysis::recovery,
    campaign::{Outcome, RunSummary, Sighting},
    installed,
    lab::{
        Lab,
        scripted::{Attempt, Scripted},
    },
    runner::options::RunOptions,
    scenario::{Test, TestFile},
};
use anyhow::Result;
use checkers::Validity;
use nemesis::{FaultKind, Planned, Span, Target};
use parking_lot::Mutex;
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

const SERVICE: &str = "name: kv, start: [kv], failover: 2s, read: {get: '/{{ key }}', value: body}, \
    write: {put: '/{{ key }}', json: '{{ value }}'}, \
    cas: {post: '/{{ key }}', json: ['{{ expected }}', '{{ new }}'], swapped: body}";
const REGISTER: &str = "{workload: register}";

fn subject(test: &str, faults: &[&str]) -> Result<Subject> {
    subject_with(test, &[], faults)
}

fn subject_with(test: &str, workloads: &[&str], faults: &[&str]) -> Result<Subject> {
    let [workloads, faults] =
        [workloads, faults].map(|all| Vec::from_iter(all.iter().map(ToString::to_string)));
    let load = |workload: Option<&str>| {
        let mut file = TestFile::parse_with(test, installed::registry())?;
        file.scenario.name = "t".to_owned();
        workload.inspect(|name| file.set_workload(name));
        Ok(file)
    };
    Subject::new(&load, true, &workloads, &faults, &[])
}

fn settings(minutes: u64) -> Settings {
    Settings {
        budget: Duration::from_secs(60 * minutes),
        seed: 1,
        jobs: Some(1),
        shard: (0, 1),
        ignore: vec![],
        fail_fast: false,
        fail_on_first_start: false,
        has_default_budget: false,
        directory: PathBuf::new(),
        identity: Identity { test: "test".to_owned(), program: Some("program".to_owned()) },
        earlier: None,
        findings: None,
        saved: vec![],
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
fn a_correct_system_gets_every_phase_early_and_then_every_pattern() {
    let summary = campaign(&Scripted::new(|_| None), "{system: {protocol: raft}}", &settings(15));
    assert_eq!(summary.valid, Validity::Valid);
    let early = Vec::from_iter(summary.log.runs[..16].iter().map(|run| run.phase));
    assert!(
        [Phase::Probe, Phase::LifeCycle, Phase::Swarm].iter().all(|it| early[1..].contains(it)),
        "{early:?}"
    );
    assert!(early.iter().filter(|it| **it == Phase::Baseline).count() <= 3, "{early:?}");
    assert_eq!(summary.coverage.probes_with_verdict, summary.coverage.probes);
    for (name, _) in choose::patterns::PATTERNS {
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

#[test]
fn the_summary_begins_with_the_finding_and_counts_what_was_not_tried() {
    let summary = |lab: &Scripted| {
        let mut summary = campaign(lab, REGISTER, &settings(4));
        // What is named rather than counted depends on the abilities of the machine.
        summary.not_tried.retain(|skipped| skipped.amount.is_some());
        let next = brief::next(&summary).map(|next| match next {
            brief::Next::Run(file) => format!("run {file}"),
            brief::Next::Continue(budget) => format!("continue for {budget}"),
            _ => "repeat".to_owned(),
        });
        brief::render(&summary, "CAMPAIGN".as_ref(), next.as_deref())
    };
    let loses_at_kills = Scripted::new(|attempt| {
        Some(("lost", attempt.faults.iter().find(|fault| fault.planned.kind() == FaultKind::Kill)?.at))
    });
    insta::assert_snapshot!("campaign-invalid", summary(&loses_at_kills));
    insta::assert_snapshot!("campaign-valid", summary(&Scripted::new(|_| None)));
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
    assert_eq!((finding.faults.len(), finding.reproduced.failures, summary.valid), (2, 3, Validity::Invalid));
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
    assert_eq!((summary.valid, summary.coverage.probes_with_verdict), (Validity::Unknown, 3), "{headline}");
    assert!(headline.contains("3 of ") && headline.contains("m more of --budget"), "{headline}");
}

#[test]
fn a_budget_that_barely_suffices_for_a_pass_includes_a_pattern() {
    let summary = campaign(&Scripted::new(|_| None), REGISTER, &settings(4));
    assert!(summary.coverage.probes_with_verdict < summary.coverage.probes);
    assert_eq!(summary.valid, Validity::Valid);
    assert!(summary.log.runs.iter().any(|run| run.phase == Phase::Swarm));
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
    fn write(&self, test: &Test, comment: &str) -> Result<String, serde_yaml::Error> {
        test.in_full(comment)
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
    let probes =
        Vec::from_iter(summary.tried.iter().filter(|row| summary.progress.probes.contains(&row.what)));
    assert!(
        probes.len() > 1 && probes.iter().all(|row| (row.results.inconclusive, row.results.valid) == (1, 1)),
        "{probes:?}"
    );
    assert_eq!(summary.coverage.probes_with_verdict, summary.coverage.probes);
}

#[test]
fn points_that_have_not_fired_get_runs_of_their_own_and_are_listed() {
    let runs = AtomicUsize::new(0);
    let alter = |_, (test, _): (&Test, &RunOptions), run: &mut RunSummary| {
        if test.plan().unwrap().traps_files() {
            run.points = [
                ("late".to_owned(), u64::from(runs.fetch_add(1, Relaxed) > 0)),
                ("never".to_owned(), 0),
                ("early".to_owned(), 1),
            ]
            .into();
        }
    };
    let summary = probes_only(alter, true);
    assert_eq!(summary.tried.iter().find(|row| row.what == "crash points").unwrap().results.valid, 3);
    assert_eq!((summary.coverage.points_fired, summary.coverage.points_seen), (2, 3));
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

#[test]
fn a_change_of_earlier_data_is_cleared_only_by_a_pass_on_a_new_cluster() {
    for (is_always_reused, valid) in [(false, Validity::Valid), (true, Validity::Unknown)] {
        let alter = |earlier: usize, (_, options): (&Test, &RunOptions), run: &mut RunSummary| {
            run.reused_cluster = is_always_reused || options.shares_cluster;
            if earlier == 2 {
                (run.outcome, run.settling.changed_earlier_data) = (Outcome::Unknown, true);
            }
        };
        assert_eq!(probes_only(alter, false).valid, valid);
    }
}

#[test]
fn a_run_with_other_faults_does_not_clear_a_change_of_earlier_data() {
    for (repetition, valid) in [(Outcome::Valid, Validity::Valid), (Outcome::Unknown, Validity::Unknown)] {
        let alter = |earlier: usize, (test, _): (&Test, &RunOptions), run: &mut RunSummary| {
            run.seed = test.seed.unwrap();
            match earlier {
                4 => (run.outcome, run.settling.changed_earlier_data) = (Outcome::Unknown, true),
                5 | 6 => run.outcome = repetition,
                _ => {}
            }
        };
        let mut subject = subject(REGISTER, &["kill"]).unwrap();
        subject.phases = vec![Phase::Swarm];
        let lab = Altered(Scripted::new(|_| None), alter);
        assert_eq!(explore(&lab, &subject, &settings(10), &|_| {}).unwrap().valid, valid);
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
            "endings": {"reset": u8::from(here.as_ref().is_some_and(|kind| kind.starts_with("drop")))},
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
        summary.log.runs[1..3].iter().map(|run| run.what.split(' ').next().unwrap()).collect();
    assert_eq!(first, ["drop-reply", "drop-request"]);
    let kinds = |point: &str| Vec::from_iter(summary.log.message_points[point].keys().map(String::as_str));
    assert_eq!(kinds("the reply to COMMIT (api→db)"), ["delay-reply", "drop-reply", "kill"]);
    assert_eq!(kinds("the request BEGIN (api→db)"), ["drop-request", "kill"]);
    assert_eq!((summary.valid, summary.coverage.message_points_fired), (Validity::Valid, 4));
}

#[test]
fn a_partition_may_spare_udp_unless_the_user_has_named_it() {
    for faults in [&[][..], &["partition"]] {
        let (lab, subject) = (Scripted::new(|_| None), subject(REGISTER, faults).unwrap());
        explore(&lab, &subject, &settings(1), &|_| {}).unwrap();
        assert_eq!(lab.tests.lock()[1].context.has_unasked_partitions, faults.is_empty());
    }
}

#[test]
fn a_fault_on_messages_needs_roles() {
    let why = subject(REGISTER, &["drop-reply"]).map(drop).unwrap_err().to_string();
    assert!(why.contains("between roles"), "{why}");
}

#[test]
fn runs_at_message_points_count_as_probes() {
    let mut subject = subject(SHOP, &["kill", "drop-reply", "drop-request"]).unwrap();
    (subject.repertoire.crash_points, subject.phases) = (false, vec![Phase::Probe]);
    let fired = Mutex::default();
    let lab = Altered(Scripted::new(|_| None), |_, made: (&Test, &RunOptions), run: &mut RunSummary| {
        with_messages(&fired, made, run)
    });
    let summary =
        explore(&lab, &subject, &Settings { budget: Duration::from_secs(30), ..settings(0) }, &|_| {})
            .unwrap();
    let valid = summary.tried.iter().filter(|row| row.phase == Phase::Probe && row.results.valid > 0).count();
    assert!(valid >= 2 && summary.coverage.probes > valid, "{:?}", summary.tried);
    assert_eq!(summary.coverage.probes_with_verdict, valid);
}

#[test]
fn an_exit_prevents_a_pass_and_the_machine_may_keep_a_node_down_only_once() {
    use crate::{
        analysis::guards::Guard,
        runner::doubt::{Cause, Doubt, Outage},
    };
    let message = format!("n1 exited unexpectedly{}", hosts::quote_log("the <lock> is held"));
    for (outage, times, valid) in [
        (Outage::Down, 1, Validity::Valid),
        (Outage::Down, 2, Validity::Unknown),
        (Outage::Exit("n1".into()), 1, Validity::Unknown),
    ] {
        let guard = Guard::of_doubt(&Doubt::of_outage(Cause::Machine, outage, &message));
        let exits = |earlier: usize, _: (&Test, &RunOptions), run: &mut RunSummary| {
            if (1..=times).contains(&earlier) {
                (run.outcome, run.outages) = (Outcome::Unknown, vec![guard.clone()]);
            }
        };
        let summary = probes_only(exits, false);
        assert_eq!((summary.valid, summary.outages.len()), (valid, times));
        let text = brief::render(&summary, "".as_ref(), None);
        assert!(text.contains("the machine") && text.contains("the <lock> is held"), "{text}");
        assert!(report::page(&summary).contains("<pre>the &lt;lock&gt; is held</pre>"));
    }
}

const JOBS: &str = "{workload: set, bounds: {settle: 1m}, cluster: {nodes: 1}, \
    system: {name: jobs, claims: eventual, start: [cat], add: {post: '/{{ key }}/{{ value }}'}, \
    read: {get: '/{{ key }}', value: body}}}";

/// A campaign against a system in which a kill leaves an effect missing. `is_lost` says, given the number of kills,
/// whether that never arrives. Also returns how many runs waited for a loss in full.
fn late_effects(is_lost: fn(usize) -> bool) -> (Summary, usize) {
    late_effects_after(None, is_lost)
}

/// The same if each run sees an effect so long after its probes have held.
fn late_effects_after(last_effect_ns: Option<u64>, is_lost: fn(usize) -> bool) -> (Summary, usize) {
    use crate::runner::options::Waits;
    use checkers::properties::{WaitBound, Waited};
    let mut subject = subject(JOBS, &["kill"]).unwrap();
    (subject.repertoire.crash_points, subject.phases) = (false, vec![Phase::Probe]);
    let full_waits = AtomicUsize::new(0);
    let missing = Scripted::new(|attempt| Some(("lost", attempt.faults.last()?.at)));
    let lab = Altered(missing, |_, (_, options): (&Test, &RunOptions), run: &mut RunSummary| {
        (run.settling.probes, run.settling.last_effect_ns) = (last_effect_ns.is_some(), last_effect_ns);
        let bound = match options.waits {
            _ if run.sightings.is_empty() => return,
            Waits::Short => WaitBound::Search,
            _ if is_lost(run.effects.len()) => WaitBound::Settle,
            _ => return (run.outcome, run.sightings) = (Outcome::Valid, vec![]),
        };
        full_waits.fetch_add(usize::from(bound == WaitBound::Settle), Relaxed);
        run.settling.given_up = Some(Waited::new(false, 60_000_000_000, 0).with_bound(Some(bound)));
    });
    let summary = explore(&lab, &subject, &Settings { fail_fast: true, ..settings(20) }, &|_| {}).unwrap();
    (summary, full_waits.load(Relaxed))
}

#[test]
fn a_late_effect_is_no_finding() {
    assert_eq!(late_effects(|_| false).0.valid, Validity::Valid);
}

#[test]
fn a_loss_is_confirmed_once_with_the_full_wait_and_its_shorter_replays_are_labelled() {
    let (summary, full_waits) = late_effects(|_| true);
    let [finding] = &summary.findings[..] else { panic!("{:#?}", summary.findings) };
    // The other is the run that found it.
    assert_eq!((full_waits, finding.confirmed, finding.faults.len()), (2, true, 1));
    let text = brief::render(&summary, "".as_ref(), None);
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for expected in
        ["1 of 1 runs with the full wait, and in 1 of 1 shorter replays", "waited 60.0 s", "after an hour"]
    {
        assert!(text.contains(expected), "{text}");
    }
}

#[test]
fn a_smaller_test_whose_effect_is_only_late_is_not_the_file_of_a_finding() {
    let (summary, _) = late_effects(|kills| kills > 1);
    let [finding] = &summary.findings[..] else { panic!("{:#?}", summary.findings) };
    assert!(installed::parse("file", &finding.test).unwrap().plan().unwrap().steps.len() > 1);
    assert!(
        finding.confirmed && finding.caveats.iter().any(|it| it.contains("shorter wait")),
        "{finding:#?}"
    );
}

#[test]
fn no_wait_is_shortened_once_the_probes_have_missed_work() {
    let (summary, _) = late_effects_after(Some(7_000_000_000), |kills| kills > 1);
    let [finding] = &summary.findings[..] else { panic!("{:#?}", summary.findings) };
    assert!(
        finding.confirmed && !finding.caveats.iter().any(|it| it.contains("shorter wait")),
        "{finding:#?}"
    );
}

#[test]
fn a_wait_for_a_missing_effect_that_the_budget_ends_is_no_pass() {
    for (arrived, valid) in [(20, Validity::Unknown), (45, Validity::Valid)] {
        let cut = |earlier: usize, _: (&Test, &RunOptions), run: &mut RunSummary| match earlier {
            1 => run.settling.last_effect_ns = Some(arrived * 1_000_000_000),
            2 => (run.outcome, run.settling.awaited_ns) = (Outcome::CutShort, Some(30_000_000_000)),
            _ => {}
        };
        assert_eq!(probes_only(cut, false).valid, valid, "{arrived}");
    }
}

#[test]
fn one_backlog_that_never_drains_is_no_pass() {
    for (timed_out, valid) in [(true, Validity::Unknown), (false, Validity::Valid)] {
        let stall = |earlier: usize, _: (&Test, &RunOptions), run: &mut RunSummary| {
            if earlier == 2 {
                (run.outcome, run.settling.probes_timed_out) = (Outcome::Unknown, timed_out);
            }
        };
        assert_eq!(probes_only(stall, false).valid, valid, "{timed_out}");
    }
}
