//! The grouping of failures. `tests/images` runs the whole phase on real programs.

use super::{
    coverage::{Model, PointKey, Stage},
    groups::{Class, Groups},
};

fn class(needs_power_failure: bool, failure: Option<&str>) -> Class {
    Class { had_served: true, needs_power_failure, failure: failure.map(str::to_owned) }
}

fn load(point: &str) -> PointKey {
    (Stage::Load, point.to_owned())
}

#[test]
fn a_failure_between_two_findings_of_its_class_merges_them() {
    let (mut groups, lost) = (Groups::default(), class(false, None));
    groups.add(lost.clone(), load("a"), 1);
    groups.add(class(false, Some("does-not-restart")), load("b"), 2);
    assert_eq!(groups.join(&lost, Model::Kill, load("d"), &[load("b")]), None);
    groups.add(lost.clone(), load("d"), 3);
    assert_eq!(groups.join(&lost, Model::Kill, load("c"), &[load("a"), load("d")]), Some(vec![3]));
    assert_eq!(groups.join(&lost, Model::Kill, (Stage::Recovery, "c".to_owned()), &[]), Some(vec![]));
    let all: Vec<_> = groups.iter().map(|group| (group.finding, group.images)).collect();
    assert_eq!(all, [(1, 4), (2, 1)]);
}

#[test]
fn torn_images_need_no_neighbour_and_do_not_join_a_neighbouring_kill() {
    let (mut groups, power) = (Groups::default(), class(true, None));
    groups.add(class(false, None), load("a"), 1);
    assert_eq!(groups.join(&power, Model::TornWrite, load("c"), &[load("a")]), None);
    groups.add(power.clone(), load("b"), 2);
    assert_eq!(groups.join(&power, Model::PowerFailure, load("x"), &[]), None);
    assert_eq!(groups.join(&power, Model::TornWrite, load("x"), &[]), Some(vec![]));
}
