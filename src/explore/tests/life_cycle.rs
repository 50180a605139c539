//! What the phase `life-cycle` runs, and what it takes for evidence.

use super::*;
use nemesis::Trigger;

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
    let summary = explored(correct(), "", |_, options, run| {
        withhold_if(options.pacing.as_ref().is_some_and(|it| !it.patience.is_zero()), run)
    });
    assert!(
        summary.valid == Validity::Unknown && summary.gaps.concat().contains("life-cycle"),
        "{:?}",
        summary.gaps
    );
}

#[test]
fn untried_aimed_faults_ask_for_more_budget() {
    for (minutes, has_untried) in [(4, true), (30, false)] {
        let Summary { coverage, states, .. } = campaign(&correct(), REGISTER, &settings(minutes));
        assert_eq!(coverage.probes_with_verdict, coverage.probes);
        assert_eq!(states.iter().any(|it| it.aimed_faults_with_verdict < it.aimed_faults), has_untried);
        assert_eq!(!coverage.rest_needs.is_zero(), has_untried, "{minutes} minutes");
    }
}

#[test]
fn untried_states_ask_for_more_budget() {
    // Without kills or log lines there is nothing to aim at.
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
        let summary = explored(correct(), "", |_, options, run| {
            if let Some(mut survey) = options.survey.as_ref().map(|it| it.lock()) {
                survey.on_fault(&FaultKind::Partition.into(), "stop", 0);
                survey.on_line(&"n3".into(), "installing snapshot", 0);
            }
            for (step, effect) in run.executed.iter().flatten().zip(&mut run.effects) {
                effect.1 &= fires || !matches!(step.planned.trigger(), Some(Trigger::Log { .. }));
            }
        });
        let is_aimed = |name: &String| name.contains("from restarted nodes: kill at the log line");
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
fn without_kills_a_pass_needs_an_aimed_fault_if_there_is_one() {
    for (has_line, aims_have_verdicts, is_met) in
        [(false, false, true), (true, true, true), (true, false, false)]
    {
        let summary =
            explored_with(correct(), "", (&["partition", "compact"], Phase::LifeCycle), |_, options, run| {
                if let Some(mut survey) = options.survey.as_ref().filter(|_| has_line).map(|it| it.lock()) {
                    survey.on_fault(&"compact".to_owned().into(), "start", 0);
                    survey.on_line(&"n1".into(), "compacting", 0);
                }
                let is_aimed = options.pacing.as_ref().is_some_and(|it| !it.patience.is_zero());
                withhold_if(is_aimed && !aims_have_verdicts, run);
            });
        assert_eq!(!summary.gaps.concat().contains("phase life-cycle"), is_met, "{:?}", summary.gaps);
    }
}

mod nightly {
    use super::*;

    #[test]
    fn the_first_aimed_faults_meet_plain_writes_only_if_a_digest_shows_their_replay() {
        for (system, workload) in [("etcd", "register"), ("redis", "set")] {
            let subject = subject(&format!("{{system: {{name: {system}}}}}"), &["kill"]).unwrap();
            let summary = explore(&correct(), &subject, &settings(20), &|_| {}).unwrap();
            let first = summary.log.runs.iter().find(|run| run.what.starts_with("faults aimed at")).unwrap();
            assert_eq!(first.workload, workload, "{system}");
        }
    }
}
