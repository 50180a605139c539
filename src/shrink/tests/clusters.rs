//! Failures that depend on the roles of nodes.

use super::*;

/// A run of three nodes with these steps and leaders, whose anomaly came with its last fault.
fn original(steps: &str, leaders: &[(u64, &str)]) -> Original {
    let test = format!("{{name: t, cluster: {{nodes: 3}}, nemesis: {{steps: [{steps}]}}}}");
    let leaders = leaders.iter().map(|(since, node)| (Span::ms(*since), (*node).into())).collect();
    Original { leaders, ..failed(&test, |attempt| Some(("lost", attempt.faults.last()?.at)), 0) }
}

#[test]
fn names_and_times_become_roles_and_elections() {
    let original = original(
        "{at: 9s, for: 4s, do: {fault: partition, groups: [[n2], [n1, n3]]}}, \
         {at: 11400ms, for: 200ms, do: {fault: kill, target: 'n2,n3'}}, \
         {at: 12s, for: 1s, do: {fault: pause, target: n1}}",
        &[(0, "n1"), (5_000, "n2"), (11_100, "n3")],
    );
    let test = original.test(&original.reproductions()[0]).unwrap();
    assert_eq!(test.nemesis.rounds().unwrap().await_leader, [Span::ms(4_100)]);
    assert_eq!(
        faults_in_words(&test),
        [
            "partition isolate-one 1st-leader at 2s for 4s",
            "kill 1st-leader,2nd-leader at 4.4s for 200ms",
            "pause 1st-follower at 5s for 1s",
        ]
    );
}

#[test]
fn without_a_known_leader_the_fault_reaches_whichever_node_is_the_primary() {
    let on_primary: Script = |attempt| {
        let primary = format!("n{}", 1 + (attempt.luck * 3.0) as u32);
        let hit = attempt.faults.iter().find(|fault| fault.done.target().to_string() == primary)?;
        (attempt.test.cluster.nodes == 3).then_some(("lost", hit.at))
    };
    let original = original("{at: 9s, for: 2s, do: {fault: pause, target: n3}}", &[]);
    for seed in 0..4 {
        let lab = Scripted::new(on_primary);
        let shrunk = shrink(&lab, &original, &limits(seed));
        assert!(
            shrunk.test.nemesis.rounds().unwrap().in_turn && shrunk.reproduced.failures == 10,
            "{shrunk:?}"
        );
    }
}

#[test]
fn nothing_is_removed_from_a_test_that_has_not_failed() {
    let steps =
        "{at: 2s, for: 3s, do: {fault: pause, target: n1}}, {at: 3s, for: 1s, do: {fault: kill, target: n2}}";
    let lab = Scripted::new(|_| None);
    let shrunk = shrink(&lab, &original(steps, &[(0, "n1")]), &limits(0));
    assert_eq!(shrunk.unconfirmed, Some(Unconfirmed::NotReproduced));
    assert!(
        lab.tests.lock().iter().all(|test| test.plan().unwrap().steps.len() == 2 && test.cluster.nodes == 3)
    );
}

#[test]
fn a_file_that_has_failed_is_kept_if_a_longer_one_does_not() {
    let rounds = |test: &Test| test.nemesis.rounds().map_or(0, |rounds| rounds.count);
    let lab = Scripted::new(move |attempt| {
        let fails = attempt.test.cluster.nodes == 3 && (1..=4).contains(&rounds(attempt.test));
        // The search takes the first few seeds, and the confirmation the next ten.
        let is_lucky = attempt.test.seed.is_some_and(|seed| seed < 6 || seed == 10);
        (fails && is_lucky).then_some(("lost", attempt.faults.first()?.at))
    });
    let original = original("{at: 9s, for: 2s, do: {fault: kill, target: n1}}", &[(0, "n1")]);
    let shrunk = shrink(&lab, &original, &limits(0));
    assert!(lab.tests.lock().iter().filter(|test| rounds(test) > 4).count() >= 10, "{shrunk:?}");
    assert!(shrunk.unconfirmed.is_none() && rounds(&shrunk.test) <= 4, "{shrunk:?}");
}

#[test]
fn damage_that_shows_in_the_next_round_is_reproduced_with_the_whole_earlier_one() {
    let original = original(
        "{at: 2s, for: 5s, do: {fault: pause, target: n3}}, {at: 3s, for: 1s, do: {fault: kill, target: n1}}, \
         {at: 5s, for: 1s, do: {fault: kill, target: n2}}, {at: 12s, for: 5s, do: {fault: pause, target: n2}}",
        &[(0, "n1")],
    );
    let steps = Vec::from_iter(original.reproductions().iter().take(2).map(|it| it.indexes()));
    assert_eq!(steps, [vec![3], vec![0, 1, 2]]);
}

#[test]
fn a_size_of_cluster_that_does_not_start_is_tried_once() {
    let original = original(
        "{at: 2s, for: 3s, do: {fault: pause, target: n1}}, {at: 3s, for: 1s, do: {fault: restart, target: n3}}, \
         {at: 4s, for: 1s, do: {fault: kill, target: all}}",
        &[(0, "n1")],
    );
    let mut lab = Scripted::new(|attempt| Some(("lost", find(attempt, FaultKind::Kill)?.at)));
    lab.least_nodes = 3;
    let shrunk = shrink(&lab, &original, &limits(0));
    assert_eq!(kinds(&shrunk), ["kill"]);
    assert_eq!(lab.tests.lock().iter().filter(|test| test.cluster.nodes == 1).count(), 1);
}
