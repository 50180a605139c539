//! The order of images and of I/O errors.

use crate::{
    campaign::Outcome,
    explore::{
        choose::{
            image_order::{ImageOrder, Need},
            injection::Injections,
        },
        record::recording::{Recorded, Shot},
        scope::{Model, Stage},
    },
};
use hosts::images::CallRecord;
use nemesis::{After, Call, IoError};

/// A recording with a snapshot at each of these calls, and one at rest.
pub(super) fn recorded(stage: Stage, calls: &[(Call, &str)]) -> Recorded {
    let mut recorded = Recorded::default();
    recorded
        .calls
        .extend(calls.iter().map(|(call, path)| CallRecord::new("n1".into(), *call, path, After(None))));
    recorded.shots.extend(
        (0..=calls.len()).map(|at| Shot::new(stage, (at, false), Default::default(), Default::default(), 0)),
    );
    recorded.name_points(&Default::default());
    recorded
}

#[test]
fn every_point_has_an_image_before_any_has_a_second() {
    let load =
        recorded(Stage::Load, &[(Call::Write, "1.log"), (Call::Sync, "1.log"), (Call::Write, "2.log")]);
    let (mut pool, mut coverage) =
        ([load, recorded(Stage::Recovery, &[(Call::Unlink, "1.log")])], ImageOrder::default());
    pool.iter().for_each(|recorded| coverage.add(recorded));
    let mut order = Vec::new();
    while let Some((need, choice)) =
        coverage.choose(&pool, &Model::ALL, false).filter(|(need, _)| *need < Need::Repeat)
    {
        coverage.start(&pool, &choice);
        coverage.finish(&pool, &choice, Outcome::Valid);
        pool[choice.recording].shots[choice.shot].checks.insert(choice.model, (1, Outcome::Valid, 0));
        order.push((need, pool[choice.recording].shots[choice.shot].key(), choice.model));
    }
    assert_eq!(order[0], (Need::FirstImage, (Stage::Load, "at rest".to_owned()), Model::PowerFailure));
    for (round, need) in order.chunks(5).zip([Need::FirstImage, Need::Verdict, Need::Sample]) {
        let points = std::collections::BTreeSet::from_iter(round.iter().map(|(_, point, _)| point));
        assert!(points.len() == 5 && round.iter().all(|it| it.0 == need), "{order:?}");
    }
    assert_eq!(order.len(), 15);
}

#[test]
fn each_point_gets_the_errors_that_its_call_can_have_until_it_has_a_verdict_or_does_not_recur() {
    let (mut all, calls) =
        (Injections::default(), [(Call::Sync, "a"), (Call::Rename, "a"), (Call::Unlink, "a")]);
    all.add(&recorded(Stage::Load, &calls), &[IoError::DiskFull, IoError::DiskError, IoError::ShortWrite]);
    let aim = all.open(0).unwrap();
    let names = Vec::from_iter(aim.targets().map(|((_, point), error)| format!("{error} at {point}")));
    assert_eq!(
        names,
        [
            "disk-full at rename a after start",
            "disk-error at rename a after start",
            "disk-error at sync a after start"
        ]
    );
    all.finish(0, aim.targets().next().unwrap(), Outcome::Valid);
    for given_up in [false, true] {
        let rest = all.open(0).unwrap();
        assert_eq!(Vec::from_iter(rest.targets().map(|target| all.miss(0, target))), [given_up; 2]);
    }
    assert!(all.open(0).is_none());
}

#[test]
fn an_error_finds_its_call_under_another_generated_name() {
    let mut all = Injections::default();
    all.add(
        &recorded(Stage::Load, &[(Call::Write, "next_qwerty"), (Call::Sync, "next_wallog")]),
        &[IoError::DiskFull],
    );
    let hit = |all: &Injections, path: &str| {
        let call = CallRecord::new("n1".into(), Call::Write, path, After(None));
        let first = all.open(0).unwrap().hits(Stage::Load, &call, path, 1).next()?;
        Some((first.target.0.1, first.file))
    };
    assert_eq!(hit(&all, "next_qzxcvy"), Some(("write next_qwerty after start".into(), "next_#".into())));
    assert_eq!([hit(&all, "next_wallog"), hit(&all, "next_xy")], [None, None]);
    // Once the point has failed to recur, any new file gets the error, and counts as a point of its own.
    all.miss(0, all.open(0).unwrap().targets().next().unwrap());
    assert_eq!(hit(&all, "next_xy"), Some(("write next_# after start".into(), "next_#".into())));
}
