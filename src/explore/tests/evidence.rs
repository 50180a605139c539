//! What confirms a failure, what explains one, and what a pass needs.

use super::{system::*, *};
use crate::analysis::{
    guards::{Guard, GuardKind},
    restarts,
};
use crate::explore::{report::saved_files::SavedFiles, saved::directory::MARK};
use Validity::{Invalid, Unknown, Valid};

fn of_phase(phase: Phase, script: Script<'_>) -> Summary {
    explored(&single_node(&[], &["kill"], &[phase]), &within(40), script).0
}

#[test]
fn a_short_deadline_explains_one_timeout_and_never_a_wrong_value() {
    let is_nth = |it: &Asked<'_>| it.kind == Kind::Image && it.number == 4;
    let slow = of_phase(Phase::CrashImages, &|it| anomaly(is_nth(it), restarts::NAME, "does-not-serve"));
    assert_eq!((slow.valid, slow.explained.len()), (Valid, 1));
    let wrong = of_phase(Phase::CrashImages, &|it| anomaly(is_nth(it), "set", "lost"));
    assert!(wrong.valid == Unknown && wrong.unconfirmed[0].image.is_some(), "{wrong:#?}");
    for (checker, name) in [(restarts::NAME, "does-not-serve"), ("set", "lost")] {
        let often = of_phase(Phase::CrashImages, &|it| {
            anomaly(it.kind == Kind::Image && it.number % 5 == 4, checker, name)
        });
        assert_eq!(often.valid, Invalid, "{name}");
    }
}

#[test]
fn images_that_do_not_capture_the_system_accuse_nobody() {
    let script: Script<'_> = &|it| anomaly(it.kind == Kind::Image, "set", "lost");
    assert!(of_phase(Phase::CrashImages, script).reason.unwrap().contains("images prove nothing"));
    assert_eq!(explored(&single_node(&[], &["kill"], &[]), &within(40), script).0.valid, Valid);
    let spoiled =
        of_phase(Phase::CrashImages, &|it| anomaly(it.kind == Kind::Image && it.number > 3, "set", "lost"));
    assert_eq!((spoiled.valid, spoiled.unconfirmed.len()), (Unknown, 1));

    let (top, mut spoiled) = (tempfile::tempdir().unwrap(), spoiled);
    let findings = Some(top.path().to_owned());
    let settings = Settings { findings, directory: top.path().join("campaign"), ..within(40) };
    SavedFiles::new(&settings).update(&mut spoiled);
    assert!(spoiled.finished && !top.path().join(MARK).exists(), "a gate would pass");
}

#[test]
fn an_anomaly_before_any_crash_is_confirmed_by_running_the_system_again() {
    for (fails_live, failures) in [(true, 1), (false, 0)] {
        let fails = |it: &Asked<'_>| it.has("disk-error") && (fails_live || it.kind == Kind::Recording);
        let summary = of_phase(Phase::IoErrors, &|it| anomaly(fails(it), recovery::NAME, recovery::CRASHED));
        let finding = &summary.findings[0];
        assert!(finding.test.contains("fault: disk-error") && !finding.test.contains("recover-from"));
        assert_eq!(finding.reproduced.failures, failures);
    }
}

#[test]
fn a_replay_whose_fault_did_not_fire_explains_nothing() {
    for (has_fired, valid) in [(true, Valid), (false, Unknown)] {
        let script: Script<'_> = &|it| match it.kind {
            Kind::Run => guard(it.has("disk-error") && !has_fired, GuardKind::TriggerUnfired),
            kind => anomaly(
                kind == Kind::Recording && it.has("disk-error"),
                recovery::NAME,
                recovery::DOES_NOT_RECOVER,
            ),
        };
        assert_eq!(
            explored(&single_node(&[], &["kill"], &[Phase::IoErrors]), &within(90), script).0.valid,
            valid
        );
    }
}

#[test]
fn each_named_workload_meets_each_named_fault() {
    for phase in [Phase::Probe, Phase::Swarm] {
        let subject = single_node(&["register", "set"], &["kill", "pause"], &[phase]);
        let script: Script<'_> =
            &|it| anomaly(it.has("kill") && it.test.workload.name == "register", "set", "lost");
        assert_eq!(explored(&subject, &within(90), script).0.valid, Invalid);
    }
}

#[test]
fn a_skipped_step_does_not_discount_the_random_faults_that_took_effect() {
    for (phase, has_effect, valid) in
        [(Phase::Swarm, true, Valid), (Phase::Swarm, false, Unknown), (Phase::Probe, true, Unknown)]
    {
        let skips_a_kill = |_, _: (&Test, &RunOptions), run: &mut RunSummary| {
            if !run.effects.is_empty() {
                run.effects.iter_mut().for_each(|(_, is_seen)| *is_seen = has_effect);
                run.guards
                    .push(Guard::new(GuardKind::StepMissed, "skipped").of_fault(FaultKind::Kill.into()));
            }
        };
        let lab = Altered(Scripted::new(|_| None), skips_a_kill);
        let summary = explore(&lab, &single_node(&[], &["kill"], &[phase]), &within(60), &|_| {}).unwrap();
        assert_eq!(summary.valid, valid, "{phase:?}, {has_effect}: {:?}", summary.gaps);
    }
}

#[test]
fn a_fault_that_can_be_interrupted_must_take_effect_alone() {
    for (keys, is_alone, valid) in [
        ("undo: [resume], takes-down: false", true, Valid),
        ("undo: [resume], takes-down: false", false, Unknown),
        ("takes-down: false", false, Unknown),
        ("undo: [resume]", false, Valid),
    ] {
        let system = format!("{SERVICE}, faults: {{backup: {{do: [backup], {keys}}}}}");
        let test = format!("{{workload: register, cluster: {{nodes: 1}}, system: {{{system}}}}}");
        let mut subject = subject(&test, &["kill", "backup"]).unwrap();
        (subject.phases, subject.repertoire.crash_points) = (vec![Phase::Probe], false);
        let overlaps = |_, _: (&Test, &RunOptions), run: &mut RunSummary| {
            let kinds = run.effects.iter().map(|(kind, _)| kind.clone());
            run.never_alone = kinds.filter(|_| !is_alone).collect();
        };
        let lab = Altered(Scripted::new(|_| None), overlaps);
        let summary = explore(&lab, &subject, &within(180), &|_| {}).unwrap();
        assert_eq!(summary.valid, valid, "{keys}, {is_alone}: {:?}", summary.gaps);
        let is_explained = summary.gaps.concat().contains("`backup` took effect without another fault");
        assert_eq!(is_explained, valid == Unknown, "{keys}: {:?}", summary.gaps);
    }
}

#[test]
fn what_is_named_needs_a_verdict_and_comes_first() {
    let subject = single_node(&[], &["kill", "pause"], &[Phase::Probe, Phase::Swarm]);
    let gaps = |seconds, script| explored(&subject, &within(seconds), script).0.gaps;
    assert_eq!(gaps(55, &|_| vec![]), [""; 0]);
    assert_eq!(gaps(27, &|_| vec![]), ["nothing in the phase swarm had a verdict"]);
    let unhealed = gaps(90, &|it| guard(it.has("pause"), GuardKind::FaultUnhealed));
    assert!(unhealed.iter().any(|gap| gap.starts_with("no run with `pause` had a verdict")), "{unhealed:?}");
}

#[test]
fn a_busy_machine_does_not_excuse_a_panic_but_a_shared_port_may() {
    for (shares_nothing, valid) in [(true, Invalid), (false, Unknown)] {
        let mut subject = subject(REGISTER, &["kill"]).unwrap();
        subject.shares_nothing = shares_nothing;
        let panics = |earlier: usize, _: (&Test, &RunOptions), run: &mut RunSummary| {
            if earlier == 1 {
                let crashed = RunSummary::of_verdicts(anomaly(true, recovery::NAME, recovery::CRASHED));
                (run.outcome, run.sightings, run.overlapped) = (crashed.outcome, crashed.sightings, true);
            }
        };
        let summary =
            explore(&Altered(Scripted::new(|_| None), panics), &subject, &within(40), &|_| {}).unwrap();
        assert_eq!(summary.valid, valid);
        let text = report::job_summary::markdown(&summary);
        assert!(text.contains(r"\<it\>") && !text.contains("No finding"), "{text}");
    }
}

#[test]
fn a_probe_of_the_leader_stays_open_without_a_failover() {
    for (is_replaced, valid) in [(true, 1), (false, 0)] {
        let brief_faults = |_, _: (&Test, &RunOptions), run: &mut RunSummary| {
            run.executed.iter_mut().flatten().for_each(|fault| fault.lasts = Span::ms(300));
            run.leaders.extend(is_replaced.then(|| (Span::ms(2_100), "n2".into())));
        };
        let summary = probes_only(brief_faults, false);
        assert_eq!(
            summary.tried.iter().find(|row| row.what == "kill the leader").unwrap().results.valid,
            valid
        );
        assert_eq!(summary.progress.probes.contains("kill the leader"), is_replaced);
    }
}

#[test]
fn a_recovery_that_is_slow_but_within_the_bounds_is_correct() {
    let is_too_slow =
        |it: &Asked<'_>| it.kind == Kind::Image && it.number > 3 && it.test.bounds.set_up < Span::ms(29_000);
    assert_eq!(
        of_phase(Phase::CrashImages, &|it| anomaly(is_too_slow(it), restarts::NAME, "does-not-serve")).valid,
        Valid
    );
}

#[test]
fn a_loss_that_needs_much_data_is_not_blamed_on_the_images() {
    let load = Mutex::new(Span::ms(0));
    let script: Script<'_> = &|it| {
        if it.kind == Kind::Recording {
            *load.lock() = it.test.load.time_limit;
        }
        anomaly(it.has("kill") && *load.lock() > Span::ms(2_000), "set", "lost")
    };
    assert_eq!(of_phase(Phase::CrashImages, script).valid, Invalid);
}

#[test]
fn each_named_workload_gets_io_errors() {
    let script: Script<'_> =
        &|it| anomaly(it.has("disk-error") && it.test.workload.name == "set", "set", "lost");
    let subject = single_node(&["register", "set"], &["kill"], &[Phase::IoErrors]);
    assert_eq!(explored(&subject, &within(90), script).0.valid, Invalid);
}

#[test]
fn neither_a_possible_loss_nor_a_rare_panic_is_outweighed_by_passes() {
    let unsure = |it: &Asked<'_>| {
        Vec::from_iter((it.number == 4).then(|| checkers::Verdict::unknown("durability", "")))
    };
    assert!(of_phase(Phase::CrashImages, &unsure).reason.unwrap().starts_with("a write may have been lost"));
    let panics = |it: &Asked<'_>| {
        anomaly(it.kind == Kind::Recording && it.has("disk-error"), "log-patterns", "log-finding")
    };
    assert!(!of_phase(Phase::IoErrors, &panics).unconfirmed.is_empty());
}

#[test]
fn an_image_after_which_the_system_stays_down_is_checked_again() {
    use crate::runner::doubt::{Cause, Doubt, Outage};
    let outage = [Guard::of_doubt(&Doubt::of_outage(Cause::Machine, Outage::Down, "down"))];
    let stays_down = |it: &Asked<'_>| Vec::from_iter((it.number == 4).then(|| Guard::verdict(&outage)));
    let (summary, ledger) =
        explored(&single_node(&[], &["kill"], &[Phase::CrashImages]), &within(40), &stays_down);
    let [first, second] = [4, 5].map(|at| ledger.observations().nth(at).unwrap());
    assert_eq!((summary.valid, first.run.outages.len(), first.title()), (Valid, 1, second.title()));
    let is_credited = |id| ledger.credits().iter().any(|it| it.observations.contains(&id));
    assert_eq!([first.id, second.id].map(is_credited), [false, true]);
}
