//! Which executions may lack a verdict in a campaign that passes, and what becomes of their warnings.

use super::{system::*, *};
use crate::{
    analysis::guards::{Guard, GuardKind},
    explore::conclude::excuses::Excuse,
    runner::doubt::{Cause, Doubt, Outage},
};
use Validity::{Unknown, Valid};
use checkers::{Undecided, Verdict};

fn doubted(doubt: &Doubt) -> Vec<Verdict> {
    vec![Guard::verdict(&[Guard::of_doubt(doubt)])]
}

#[test]
fn one_suspicion_in_any_execution_prevents_a_pass_and_is_inherited() {
    let suspicions = [
        doubted(&Doubt::new(Cause::System, "why")),
        doubted(&Doubt::of_outage(Cause::Tester, Outage::Exit("n1".into()), "why")),
        doubted(&Doubt::of_outage(Cause::System, Outage::Down, "why")),
        // A starved run does not excuse its checker.
        [guard(true, GuardKind::LowCoverage), vec![Verdict::unknown("check", "why")]].concat(),
    ];
    for phase in [Phase::Probe, Phase::Swarm, Phase::CrashImages, Phase::IoErrors] {
        let subject = single_node(&[], &["kill"], &[phase]);
        let (correct, ledger) = explored(&subject, &within(90), &|_| vec![]);
        assert_eq!(correct.valid, Valid);
        let last = ledger.observations().count() - 1;
        for (at, verdicts) in
            [0, 2.min(last), last].into_iter().flat_map(|at| suspicions.iter().map(move |it| (at, it)))
        {
            let script: Script<'_> = &|it| if it.number == at { verdicts.clone() } else { vec![] };
            let (summary, _) = explored(&subject, &within(90), script);
            assert!(
                summary.valid == Unknown && summary.progress.suspicion.is_some(),
                "{phase:?} at {at}: {verdicts:?}"
            );
        }
    }
}

#[test]
fn a_run_that_tested_too_little_is_repeated_at_once_and_must_then_pass() {
    let subject = single_node(&[], &["kill", "pause"], &[Phase::Probe]);
    for verdicts in [
        guard(true, GuardKind::LongOutage),
        vec![Undecided::TooLittle.verdict("set", "why")],
        doubted(&Doubt::new(Cause::Machine, "why")),
    ] {
        for times in [1, 2] {
            let script: Script<'_> =
                &|it| if (1..=times).contains(&it.number) { verdicts.clone() } else { vec![] };
            let (summary, _) = explored(&subject, &within(240), script);
            let runs = &summary.log.runs;
            assert_eq!(summary.valid, Valid, "{times} times {verdicts:?}: {:?}", summary.gaps);
            assert_eq!((&runs[1].what, runs[1].excuse), (&runs[2].what, Some(Excuse::Repeated)));
        }
        let always: Script<'_> = &|it| if it.has("pause") { verdicts.clone() } else { vec![] };
        let reason = explored(&subject, &within(240), always).0.reason.unwrap();
        assert!(reason.contains("even when it was repeated"), "{reason}");
    }
}

#[test]
fn only_a_failover_or_an_equally_long_fault_excuses_a_missed_failover() {
    for (elects_later, expected) in [(false, Unknown), (true, Valid)] {
        let has_missed = std::sync::atomic::AtomicBool::new(false);
        let alter = |_, _: (&Test, &RunOptions), run: &mut RunSummary| {
            let Some(first) = run.executed.iter().flatten().next() else { return };
            if !has_missed.swap(true, Relaxed) {
                let guard =
                    Guard::new(GuardKind::NoSuccessDuringFaults, "why").of_fault(first.planned.kind());
                (run.outcome, run.guards, run.was_hurried) = (Outcome::Unknown, vec![guard], true);
            } else if elects_later {
                run.leaders.push((Span(first.start().0 + Duration::from_millis(100)), "n2".into()));
            }
        };
        assert_eq!(probes_only(alter, false).valid, expected);
    }
}

#[test]
fn a_busy_machine_and_a_hurried_search_prevent_no_pass() {
    let subject = single_node(&[], &["kill", "pause"], &[Phase::Probe, Phase::Swarm]);
    for kind in [GuardKind::TesterStalled, GuardKind::LowCoverage] {
        let (summary, _) = explored(&subject, &within(400), &|it| guard(it.number % 3 == 2, kind));
        assert_eq!(summary.valid, Valid, "{kind:?}: {:?}", summary.gaps);
        assert!(summary.log.runs.iter().all(|it| it.run.outcome.is_verdict() == it.excuse.is_none()));
    }
}

#[test]
fn the_warnings_of_runs_under_faults_reach_every_report_once() {
    let warn = |earlier: usize, _: (&Test, &RunOptions), run: &mut RunSummary| {
        if earlier > 0 {
            run.warnings.push(format!("a partition spared UDP {earlier} times"));
            run.warnings.extend((b'a'..=b'k').map(|name| format!("odd {}", name as char)));
        }
    };
    let summary = probes_only(warn, false);
    assert_eq!(summary.log.warnings.len(), 11, "{:?}", summary.log.warnings);
    let terminal = brief::render(&summary, "".as_ref(), None);
    for text in [terminal, report::junit(&summary), report::job_summary::markdown(&summary)] {
        assert!(text.matches("spared UDP").count() == 1 && text.contains("2 more warnings"), "{text}");
    }
}
