//! What runs beside what, and campaigns that continue each other.

use super::*;
use crate::explore::earlier::Earlier;
use std::sync::atomic::AtomicBool;

fn lost_after_pause(attempt: &Attempt<'_>) -> Option<(&'static str, Span)> {
    Some(("lost", attempt.faults.iter().find(|fault| fault.planned.kind() == FaultKind::Pause)?.at))
}

/// The settings that continue a campaign, by way of its files.
fn continuing(earlier: &Summary, seconds: u64) -> Settings {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join(FINDINGS)).unwrap();
    for finding in earlier.findings.iter().chain(&earlier.unconfirmed) {
        std::fs::write(directory.path().join(&finding.test_file), &finding.test).unwrap();
    }
    std::fs::write(directory.path().join("explore.json"), serde_json::to_vec(earlier).unwrap()).unwrap();
    let load = |file: &std::path::Path| Ok(installed::load(file.to_str().unwrap())?);
    let earlier = Earlier::read(directory.path(), &earlier.progress.identity, &load).unwrap();
    Settings { earlier: Some(earlier), ..lasting(seconds) }
}

fn lasting(seconds: u64) -> Settings {
    Settings { budget: Duration::from_secs(seconds), ..settings(0) }
}

#[test]
fn short_campaigns_add_up_to_a_pass_without_repeating_a_probe() {
    let mut all = vec![campaign(&Scripted::new(|_| None), REGISTER, &lasting(45))];
    for _ in 0..5 {
        all.push(campaign(&Scripted::new(|_| None), REGISTER, &continuing(all.last().unwrap(), 45)));
    }
    assert_eq!((all[0].valid, all[5].valid), (Validity::Unknown, Validity::Valid));
    assert!(all[0].gaps.len() == 1 && all[0].gaps[0].starts_with("fewer than half"), "{:?}", all[0].gaps);
    let runs = all.iter().flat_map(|summary| &summary.log.runs);
    let probes = Vec::from_iter(runs.filter(|run| run.phase == Phase::Probe).map(|run| &run.what));
    let counts = (BTreeSet::from_iter(&probes).len(), all[5].coverage.probes_with_verdict);
    assert_eq!(counts, (probes.len(), probes.len()));
    assert!(all[5].progress.swarm_turns > all[1].progress.swarm_turns);
}

#[test]
fn a_new_build_keeps_the_order_and_loses_the_evidence() {
    let (mut all, mut tried) = (vec![campaign(&Scripted::new(|_| None), REGISTER, &lasting(45))], Vec::new());
    for night in 0..4 {
        let mut earlier = all[night].clone();
        earlier.progress.identity.program = None;
        all.push(campaign(&Scripted::new(|_| None), REGISTER, &continuing(&earlier, 45)));
    }
    for summary in &all {
        let probes =
            Vec::from_iter(summary.log.runs.iter().filter(|it| it.phase == Phase::Probe).map(|it| &it.what));
        assert_eq!((summary.valid, summary.coverage.probes_with_verdict), (Validity::Unknown, probes.len()));
        tried.push(BTreeSet::from_iter(probes));
    }
    assert!(tried.windows(2).all(|pair| pair[1].len() > 1 && pair[0].is_disjoint(&pair[1])), "{tried:?}");
}

#[test]
fn continuing_never_turns_a_failure_into_a_pass() {
    let first =
        campaign(&Scripted::new(lost_after_pause), REGISTER, &Settings { fail_fast: true, ..lasting(600) });
    let file = &first.findings[0].test;
    let mut last = first.clone();
    for seconds in [1, 200] {
        last = campaign(&Scripted::new(|_| None), REGISTER, &continuing(&last, seconds));
        assert_eq!((last.valid, &last.unconfirmed[0].test), (Validity::Unknown, file));
    }
    let again = campaign(&Scripted::new(lost_after_pause), REGISTER, &continuing(&last, 60));
    assert_eq!((again.valid, again.log.runs[0].phase), (Validity::Invalid, Phase::Replay));
    assert_eq!((again.findings.len(), &again.findings[0].test), (1, file));
}

#[test]
fn a_failure_beside_other_clusters_must_recur_alone() {
    for (fails_alone, valid) in [(false, Validity::Unknown), (true, Validity::Invalid)] {
        let mut subject = subject(&format!("{{system: {{{SERVICE}}}}}"), &["pause"]).unwrap();
        subject.phases = vec![Phase::Probe];
        let lab = Altered(
            Scripted::new(lost_after_pause),
            |_, (_, options): (&Test, &RunOptions), run: &mut RunSummary| {
                // Only a confirmation takes no shortcut.
                run.overlapped = options.skips_replay;
                if !run.overlapped && !fails_alone {
                    (run.outcome, run.sightings) = (Outcome::Valid, vec![]);
                }
            },
        );
        assert_eq!(explore(&lab, &subject, &settings(10), &|_| {}).unwrap().valid, valid);
    }
}

#[test]
fn the_search_goes_on_while_a_failure_is_shrunk_on_the_only_cluster() {
    let has_failed = AtomicBool::new(false);
    let lab =
        Scripted::new(move |attempt| lost_after_pause(attempt).filter(|_| !has_failed.swap(true, Relaxed)));
    campaign(&lab, REGISTER, &settings(8));
    let mut is_search = Vec::from_iter(lab.tests.lock().iter().map(|test| test.name.ends_with("-explored")));
    is_search.dedup();
    assert!(is_search.len() > 3, "{is_search:?}");
}

#[test]
fn another_anomaly_that_appears_in_place_of_the_first_becomes_a_finding() {
    let has_failed = AtomicBool::new(false);
    let lab = Scripted::new(move |attempt| {
        let (_, at) = lost_after_pause(attempt)?;
        match attempt.test.name.ends_with("-explored") {
            true => (!has_failed.swap(true, Relaxed)).then_some(("once", at)),
            false => Some(("lost", at)),
        }
    });
    let summary = campaign(&lab, REGISTER, &settings(12));
    let findings = Vec::from_iter(summary.findings.iter().map(|it| (&*it.sighting.title, it.finished)));
    assert_eq!(findings, [("once", false), ("lost", true)]);
}

#[test]
fn outages_add_up_over_continued_campaigns() {
    use crate::{
        analysis::guards::Guard,
        runner::doubt::{Cause, Doubt, Outage},
    };
    let doubt = Doubt::of_outage(Cause::Machine, Outage::Down, "a port is in use".to_owned());
    let with_one_outage = |settings: &Settings| {
        let exits = |earlier: usize, _: (&Test, &RunOptions), run: &mut RunSummary| {
            if earlier == 1 {
                (run.outcome, run.outages) = (Outcome::Unknown, vec![Guard::of_doubt(&doubt)]);
            }
        };
        let subject = subject(REGISTER, &["kill"]).unwrap();
        explore(&Altered(Scripted::new(|_| None), exits), &subject, settings, &|_| {}).unwrap()
    };
    let first = with_one_outage(&lasting(200));
    let second = with_one_outage(&continuing(&first, 200));
    assert_eq!((first.valid, second.valid), (Validity::Valid, Validity::Unknown));
    assert!(second.reason.as_ref().is_some_and(|why| why.contains("exited")), "{:?}", second.reason);
    assert_eq!((second.outages.len(), second.progress.outages), (1, 2));
}

#[test]
fn a_probe_that_a_failure_without_faults_has_ended_is_repeated() {
    let has_begun = AtomicBool::new(false);
    let lab = Scripted::new(move |attempt| {
        // The baseline misses it, so it first appears in a probe.
        let is_masked = has_begun.swap(true, Relaxed) && attempt.test.operations().contains(&"cas");
        is_masked.then_some(("lost", Span::ms(0)))
    });
    let mut subject = subject(REGISTER, &["kill"]).unwrap();
    subject.phases = vec![Phase::Probe];
    let summary = explore(&lab, &subject, &settings(10), &|_| {}).unwrap();
    let runs = summary.log.runs.iter().filter(|it| it.what == "kill the leader");
    assert_eq!(Vec::from_iter(runs.map(|it| it.run.outcome)), [Outcome::Invalid, Outcome::Valid]);
}

#[test]
fn a_drawn_removal_ignores_what_a_removed_member_is_known_to_log() {
    let lab = Scripted::new(|_| None);
    campaign(&lab, "{workload: register, system: {name: etcd, tolerates: [remove-member]}}", &settings(2));
    let tests = lab.tests.lock();
    let removals = Vec::from_iter(tests.iter().filter(|test| !test.plan().unwrap().kinds().is_empty()));
    assert!(!removals.is_empty() && removals.iter().all(|test| test.logs.ignore.len() == 1));
}
