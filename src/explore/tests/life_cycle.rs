//! What the phase `life-cycle` runs, and what it takes for evidence.

use super::*;

/// A campaign of this phase alone. `alter` changes each run.
fn explored(
    lab: Scripted,
    keys: &str,
    alter: impl Fn(&Test, &RunOptions, &mut RunSummary) + Sync,
) -> Summary {
    explored_with(lab, keys, (&[], Phase::LifeCycle), alter)
}

/// The same with `--faults` and `--phases`.
fn explored_with(
    lab: Scripted,
    keys: &str,
    (faults, phase): (&[&str], Phase),
    alter: impl Fn(&Test, &RunOptions, &mut RunSummary) + Sync,
) -> Summary {
    let faults = Vec::from_iter(faults.iter().map(ToString::to_string));
    let system = format!(
        "{SERVICE}, env: {{V: '{{{{ settings.version }}}}'}}, settings: {{version: 1}}, \
         tolerates: [kill, restart, partition, compact], faults: {{compact: {{do: [compact], takes-down: false}}}}"
    );
    let test = format!("{{cluster: {{nodes: 3}}, system: {{{system}}}, {keys}}}");
    let load = |_: Option<&str>| {
        let mut file = TestFile::parse_with(&test, installed::registry())?;
        file.scenario.name = "t".to_owned();
        Ok(file)
    };
    let subject = Subject::new(&load, true, &["register".to_owned()], &faults, &[phase]).unwrap();
    let lab = Altered(lab, |_, (test, options): (&Test, &RunOptions), run: &mut RunSummary| {
        alter(test, options, run)
    });
    explore(&lab, &subject, &settings(6), &|_| {}).unwrap()
}

fn correct() -> Scripted {
    Scripted::new(|_| None)
}

fn withhold_if(applies: bool, run: &mut RunSummary) {
    if applies {
        run.withhold_pass(crate::campaign::Lack::TooLittle, "no verdict".to_owned());
    }
}

#[test]
fn a_pass_needs_a_verdict_on_an_aimed_fault() {
    assert_eq!(explored(correct(), "", |_, _, _| {}).valid, Validity::Valid);
    let summary = explored(correct(), "", |_, _, run| {
        withhold_if(run.effects.iter().any(|(kind, _)| *kind == FaultKind::Kill), run)
    });
    assert!(
        summary.valid == Validity::Unknown && summary.gaps.concat().contains("life-cycle"),
        "{:?}",
        summary.gaps
    );
}

#[test]
fn untried_aimed_faults_ask_for_more_budget() {
    let is_open = |it: &conclude::states::StateSummary| {
        (it.reached || it.detail.is_none()) && it.aimed_faults_with_verdict < it.aimed_faults
    };
    for (minutes, has_untried) in [(4, true), (30, false)] {
        let Summary { coverage, states, .. } = campaign(&correct(), REGISTER, &settings(minutes));
        assert_eq!(states.iter().any(is_open), has_untried);
        assert_eq!(!coverage.rest_needs.is_zero(), has_untried, "{minutes} minutes");
    }
}

#[test]
fn untried_states_ask_for_more_budget() {
    // Without kills there is nothing to aim at.
    let mut subject = subject(REGISTER, &["partition"]).unwrap();
    (subject.phases, subject.repertoire.crash_points) = (vec![Phase::LifeCycle], false);
    let mut cases = 0;
    for seconds in (10..=60).step_by(5) {
        let settings = Settings { budget: Duration::from_secs(seconds), ..settings(0) };
        let Summary { coverage, states, .. } = explore(&correct(), &subject, &settings, &|_| {}).unwrap();
        if states.iter().any(|it| it.name != "snapshot install" && it.detail.is_none()) {
            assert!(!coverage.rest_needs.is_zero(), "{seconds} s: {states:?}");
            cases += usize::from(states.iter().all(|it| it.aimed_faults == it.aimed_faults_with_verdict));
        }
    }
    assert!(cases > 0, "every campaign with an untried state also had an untried aimed fault");
}

#[test]
fn a_pass_needs_a_verdict_on_the_upgrade() {
    let upgrade =
        "nemesis: {steps: [{at: 2s, for: 1s, do: {fault: restart, target: n2, set: {version: 2}}}]}";
    assert_eq!(explored(correct(), upgrade, |_, _, _| {}).valid, Validity::Valid);
    let summary = explored(correct(), upgrade, |_, _, run| {
        withhold_if(run.effects.iter().any(|(kind, _)| *kind == FaultKind::Restart), run)
    });
    assert!(
        summary.valid == Validity::Unknown && summary.gaps.concat().contains("mixed versions"),
        "{:?}",
        summary.gaps
    );
    assert!(
        summary.states.iter().any(|it| it.name == "mixed versions" && !it.reached),
        "{:?}",
        summary.states
    );
}

#[test]
fn a_kill_that_provokes_a_state_does_not_count_as_the_aimed_one() {
    for fires in [true, false] {
        let summary = explored(correct(), "", |_, _, run| {
            run.executed.iter_mut().for_each(|steps| steps.retain(|it| fires || !it.planned.is_triggered()));
        });
        let is_aimed = |name: &String| name.contains("from restarted nodes: kill during it");
        assert_eq!(summary.progress.evidence.iter().any(is_aimed), fires, "{:?}", summary.progress.evidence);
    }
}

#[test]
fn resets_of_clients_do_not_count_as_a_partition_of_a_cluster() {
    for (cuts_have_verdicts, valid) in [(true, Validity::Valid), (false, Validity::Unknown)] {
        let summary = explored_with(correct(), "", (&["kill", "partition"], Phase::Probe), |_, _, run| {
            withhold_if(run.has_cut_nodes() && !cuts_have_verdicts, run)
        });
        assert_eq!(summary.valid, valid, "{:?}", summary.gaps);
        assert_eq!(summary.gaps.concat().contains("`partition`"), !cuts_have_verdicts, "{:?}", summary.gaps);
    }
}

#[test]
fn without_crashes_quiet_runs_suffice_for_a_pass() {
    let summary = explored_with(correct(), "", (&["partition", "compact"], Phase::LifeCycle), |_, _, _| {});
    assert_eq!(summary.valid, Validity::Valid, "{:?}", summary.gaps);
}

#[test]
fn the_first_elections_have_many_clients_and_the_written_settings() {
    let subject = subject("{system: {name: etcd}}", &["kill", "partition"]).unwrap();
    let (seen, lab) = (parking_lot::Mutex::new(Vec::new()), correct());
    let lab = Altered(lab, |_, (test, _): (&Test, &RunOptions), run: &mut RunSummary| {
        seen.lock().push((test.seed, test.load.clients, subject.age.values_of(test).is_empty()));
        run.points.clear();
    });
    let summary = explore(&lab, &subject, &settings(8), &|_| {}).unwrap();
    let first = |what: &str| {
        let seed = summary.log.runs.iter().find(|run| run.what == what).unwrap().run.seed;
        seen.lock().iter().find(|it| it.0 == Some(seed)).map(|it| (it.1, it.2)).unwrap()
    };
    assert_eq!(first("isolate the leader"), (96, false));
    assert_eq!(first("kill after election"), (96, true));
}

#[test]
fn postgres_is_reindexed_under_large_writes_and_need_not_replace_its_primary() {
    let (subject, lab) = (subject("{system: {name: postgres}}", &[]).unwrap(), correct());
    let summary = explore(&lab, &subject, &settings(15), &|_| {}).unwrap();
    let test = |what: &str| {
        let seed = summary.log.runs.iter().find(|run| run.what == what).unwrap().run.seed;
        lab.tests.lock().iter().find(|test| test.seed == Some(seed)).unwrap().clone()
    };
    assert_eq!(test("reindex").workload.value_size, Some("1000".parse().unwrap()));
    let isolation = test("isolate the leader beyond failover");
    let step = &crate::scenario::plan::RunPlan::new(&isolation, 0).unwrap().schedule.steps[0];
    let beyond = step.until.ns() - step.at.ns() - isolation.system.failover_ns();
    assert!((1..crate::analysis::guards::LONG_ENOUGH).contains(&beyond));
}

#[test]
fn a_database_without_failover_is_not_waited_for_even_if_its_primary_is_seen_late() {
    for system in ["postgres", "mysql"] {
        let test = format!("{{system: {{name: {system}}}, cluster: {{nodes: 3}}}}");
        let subject = subject(&test, &["kill"]).unwrap();
        let see_late = |_, _: (&Test, &RunOptions), run: &mut RunSummary| {
            let first = run.executed.iter().flatten().next().map(|fault| fault.start());
            run.leaders[0].0 = first.unwrap_or_default();
            assert_eq!(run.election(), None);
        };
        let summary = explore(&Altered(correct(), see_late), &subject, &settings(5), &|_| {}).unwrap();
        let probe = summary.log.runs.iter().find(|run| run.what == "kill the leader").unwrap();
        let longest = probe.run.executed.iter().flatten().map(|fault| fault.lasts).max().unwrap();
        assert!(longest < Span::ms(10_000), "{system}: {longest}");
    }
}

#[test]
fn a_system_with_promote_that_might_elect_has_to_serve_without_its_leader() {
    let declared = "name: db, failover: 3s, start: [db, '{{ node.data }}'], leader: {get: /leader, claims: body}, \
                    promote: {post: /promote}, \
                    read: {get: '/{{ key }}', value: body}, write: {put: '/{{ key }}/{{ value }}'}";
    for system in [declared, "name: postgres, start: [patroni, '{{ node.data }}']"] {
        let workload = "workload: {name: register, mix: {cas: 0}}";
        let test = format!("{{{workload}, cluster: {{nodes: 3}}, system: {{{system}}}}}");
        let (subject, lab) = (subject(&test, &[]).unwrap(), correct());
        let summary = explore(&lab, &subject, &settings(15), &|_| {}).unwrap();
        let probe = summary.log.runs.iter().find(|run| run.what == "isolate the leader beyond failover");
        let seed = probe.unwrap().run.seed;
        let isolation = lab.tests.lock().iter().find(|test| test.seed == Some(seed)).unwrap().clone();
        let step = &crate::scenario::plan::RunPlan::new(&isolation, 0).unwrap().schedule.steps[0];
        let beyond = step.until.ns() - step.at.ns() - isolation.system.failover_ns();
        assert!(beyond > crate::analysis::guards::LONG_ENOUGH, "{system}");
    }
}

#[test]
fn a_single_backing_node_gets_torn_writes_only_if_they_are_named() {
    let has_torn_writes = |db: u32, keys: &str| {
        let roles = format!(
            "{{db: {{nodes: {db}, start: [db, '{{{{ node.data }}}}']}}, app: {{clients: true, start: [app]}}}}"
        );
        let requests = "read: {get: '/{{ key }}', value: body}, write: {put: '/{{ key }}/{{ value }}'}";
        let test = format!(
            "{{workload: {{name: register, mix: {{cas: 0}}}}, system: {{name: app, roles: {roles}, {requests}, {keys}}}}}"
        );
        let subject = subject(&test, &[]).unwrap();
        let is_live = crate::explore::tolerated_faults(subject.test()).contains(&"torn-write".to_owned());
        if let Ok(models) = &subject.repertoire.images {
            assert_eq!(models.iter().any(|it| it.fault() == nemesis::FaultKind::TornWrite), is_live);
        }
        is_live
    };
    assert!(!has_torn_writes(1, ""));
    assert!(has_torn_writes(3, "") && has_torn_writes(1, "tolerates: [torn-write]"));
}

mod nightly {
    use super::*;

    #[test]
    fn the_first_aimed_faults_meet_plain_writes_only_if_a_digest_shows_their_replay() {
        for (system, workload) in [("etcd", "register"), ("redis", "set")] {
            let subject = subject(&format!("{{system: {{name: {system}}}}}"), &["kill"]).unwrap();
            let summary = explore(&correct(), &subject, &settings(20), &|_| {}).unwrap();
            let first = summary.log.runs.iter().find(|run| run.what.starts_with("kill during")).unwrap();
            assert_eq!(first.workload, workload, "{system}");
        }
    }
}

#[test]
fn without_a_leader_probe_and_partitions_each_node_is_lost_for_longer_than_a_failover() {
    for fault in ["kill", "pause"] {
        let subject = subject(REGISTER, &[fault]).unwrap();
        let hide_leader = |_, _: (&Test, &RunOptions), run: &mut RunSummary| run.leaders.clear();
        let summary = explore(&Altered(correct(), hide_leader), &subject, &settings(5), &|_| {}).unwrap();
        let name = format!("{fault} one node beyond failover");
        let probe = summary.log.runs.iter().find(|run| run.what == name).expect(&name);
        let is_long = |lasts: &Span| lasts.ns() > subject.test().system.failover_ns();
        assert!(
            probe.run.executed.iter().flatten().map(|it| it.lasts).filter(is_long).count() >= 3,
            "{name}"
        );
    }
}

#[test]
fn without_partitions_a_follower_is_killed_for_longer_than_a_failover() {
    for (faults, is_expected) in [(&["kill"][..], true), (&["kill", "partition"][..], false)] {
        let mut subject = subject(REGISTER, faults).unwrap();
        subject.phases = vec![Phase::Probe];
        let summary = explore(&correct(), &subject, &settings(10), &|_| {}).unwrap();
        let is_tried = summary.log.runs.iter().any(|run| run.what == "kill a follower beyond failover");
        assert_eq!(is_tried, is_expected, "{faults:?}");
    }
}
