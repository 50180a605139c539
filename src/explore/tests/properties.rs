//! What holds for every campaign, over drawn flags and drawn behaviour of the system.

use super::{system::*, *};
use crate::{
    analysis::{guards::GuardKind, restarts},
    explore::{
        conclude::{evidence::Evidence, verdict::verdict},
        record::{Ledger, Requirement},
    },
    scenario::plan::stream,
};
use rand::{RngExt, seq::IndexedRandom};

const SEEDS: u64 = 16;

/// The seeds go through every set of phases.
fn drawn(seed: u64) -> (Subject, Settings) {
    let all = [Phase::CrashImages, Phase::IoErrors, Phase::Probe, Phase::Swarm];
    let phases = Vec::from_iter((0..all.len()).filter(|at| seed >> at & 1 == 1).map(|at| all[at]));
    let (rng, is_live) = (&mut stream(seed, "flags"), !(1..4).contains(&(seed % 16)));
    let workloads = &["register", "set"][..rng.random_range(0..=2)];
    let faults = &["kill", "pause"][..rng.random_range(1..=1 + usize::from(is_live))];
    let settings = Settings { seed, fail_fast: rng.random(), ..within(if is_live { 150 } else { 60 }) };
    (single_node(workloads, faults, &phases), settings)
}

fn ledger_of_correct_system(subject: &Subject, settings: &Settings) -> Ledger {
    let (summary, ledger) = explored(subject, settings, &|_| vec![]);
    assert_eq!(summary.valid, Validity::Valid, "seed {}: {:?}", settings.seed, summary.gaps);
    ledger
}

#[test]
fn an_unexplained_anomaly_in_any_execution_prevents_a_pass() {
    let symptoms =
        [("set", "lost"), ("linearizable", "not-linearizable"), (recovery::NAME, recovery::CRASHED)];
    for seed in 0..SEEDS {
        let ((subject, settings), rng) = (drawn(seed), &mut stream(seed, "anomaly"));
        let all = ledger_of_correct_system(&subject, &settings).observations().count();
        // The first executions differ the most.
        for at in
            [rng.random_range(0..all.min(5)), rng.random_range(0..all), rng.random_range(0..all), all - 1]
        {
            let (checker, name) = symptoms.choose(rng).unwrap();
            let (summary, _) = explored(&subject, &settings, &|it| anomaly(it.number == at, checker, name));
            let listed = summary.findings.len() + summary.unconfirmed.len();
            assert!(summary.valid != Validity::Valid && listed == 1, "seed {seed}, at {at}: {summary:#?}");
        }
    }
}

#[test]
fn an_ignored_anomaly_never_improves_a_verdict() {
    let mut verdicts = BTreeSet::new();
    for seed in 0..2 * SEEDS {
        let ((subject, settings), rng) = (drawn(seed), &mut stream(seed, "behaviour"));
        let settings = Settings { ignore: vec!["log-patterns".to_owned()], ..settings };
        let [doubts, losses] = [[0.0, 0.3, 0.9], [0.0, 0.0, 0.3]].map(|shares| *shares.choose(rng).unwrap());
        let [plain, noisy] = [0.0, 0.7].map(|noise| {
            let script: Script<'_> = &|it| {
                let rng = &mut stream(seed, &it.number.to_string());
                let [doubt, loss, noise] = [doubts, losses, noise].map(|share| rng.random::<f64>() < share);
                [
                    guard(doubt, GuardKind::LowCoverage),
                    anomaly(loss, "set", "lost"),
                    anomaly(noise, "log-patterns", "log-finding"),
                ]
                .concat()
            };
            explored(&subject, &settings, script).0.valid
        });
        assert_eq!(plain, noisy, "seed {seed}");
        verdicts.insert(plain.to_string());
    }
    assert_eq!(verdicts.len(), 3);

    let (subject, settings) = drawn(1);
    let settings = Settings { ignore: vec![restarts::NAME.to_owned()], ..settings };
    let unread: Script<'_> =
        &|it| anomaly(it.kind == Kind::Image && it.number > 2, restarts::NAME, "does-not-restart");
    assert_eq!(explored(&subject, &settings, unread).0.valid, Validity::Unknown);
}

/// A copy in which nothing counts towards one requirement.
fn without_evidence(ledger: &Ledger, removed: Option<&Requirement>, test: &Test) -> Ledger {
    let mut copy = Ledger::default();
    ledger.goals().iter().for_each(|it| copy.plan(it.requirement.clone(), it.is_mandatory, it.load));
    ledger.notes().for_each(|note| copy.note(note.clone()));
    for it in ledger.observations() {
        copy.observe(it.purpose.clone(), test, RunSummary::clone(&it.run), Default::default());
    }
    for credit in ledger.credits() {
        let others = credit.requirements.iter().filter(|it| Some(*it) != removed);
        copy.credit(others.cloned().collect(), credit.observations.clone());
    }
    copy
}

#[test]
fn removing_the_only_evidence_for_a_requirement_gives_unknown() {
    for seed in 0..SEEDS {
        let (subject, settings) = drawn(seed);
        let ledger = ledger_of_correct_system(&subject, &settings);
        let without = |removed: Option<&Requirement>| {
            verdict(&Evidence::of(&without_evidence(&ledger, removed, subject.test()))).0
        };
        assert_eq!(without(None), Validity::Valid);
        let named = (subject.phases.iter().copied().map(Requirement::Phase))
            .chain(subject.named_faults.iter().cloned().map(Requirement::Fault))
            .chain(subject.named_workloads.iter().cloned().map(Requirement::UnderFaults));
        let points = ledger.credits().iter().flat_map(|it| &it.requirements).filter(|it| match it {
            Requirement::Image(..) => subject.phases.contains(&Phase::CrashImages),
            Requirement::IoError(_) => subject.phases.contains(&Phase::IoErrors),
            _ => false,
        });
        for requirement in BTreeSet::from_iter(named.chain(points.cloned())) {
            assert_eq!(without(Some(&requirement)), Validity::Unknown, "seed {seed}: {requirement:?}");
        }
    }
}
