//! What `rounds` accepts, and what a seed makes of it.

use super::{aliases::Bindings, *};
use crate::{installed, scenario::plan::RunPlan};

const STEPS: &str = "steps: [{at: 1s, for: 3s, do: {fault: partition, shape: isolate-one, target: n2}}, \
    {at: 3s, for: 200ms, do: {fault: kill, target: '1st-leader,2nd-leader'}}]";

fn parse(nemesis: &str) -> Result<Test, String> {
    let text =
        format!("{{name: t, cluster: {{nodes: 3}}, load: {{time-limit: 5m}}, nemesis: {{{nemesis}}}}}");
    installed::parse("t", &text).map_err(|why| why.to_string())
}

#[test]
fn varied_rounds_keep_the_order_of_events_and_move_through_the_nodes() {
    let rounds = "rounds: {count: 4, vary: 2, in-turn: true, await-leader: [2500ms]}";
    let test = parse(&format!("{STEPS}, {rounds}")).unwrap();
    for seed in 0..50 {
        let rounds = test.nemesis.rounds().unwrap().draw(&test, &test.plan().unwrap(), seed);
        let targets = Vec::from_iter(rounds.iter().map(|round| round.steps[0].fault.target().to_string()));
        assert_eq!(targets, ["n2", "n3", "n1", "n2"]);
        let lengths =
            Vec::from_iter(rounds.iter().map(|it| (it.steps[0].until.0 - it.steps[0].at.0).as_millis()));
        assert!(lengths[0] == 3_000 && lengths.iter().any(|length| *length != 3_000), "{lengths:?}");
        assert!(lengths.iter().all(|length| (1_490..=6_000).contains(length)), "{lengths:?}");
        for round in rounds {
            use Action::*;
            let order = Vec::from_iter(round.actions.into_iter().map(|(_, action)| action));
            assert_eq!(order, [Inject(0), AwaitLeader, Inject(1), Heal(1), Heal(0)]);
        }
    }
}

#[test]
fn a_stored_test_keeps_its_rounds() {
    let test =
        parse(&format!("{STEPS}, rounds: {{count: 2, focus: {{node: n1, at: 2s, for: 1s}}}}")).unwrap();
    let plan = RunPlan::new(&test, 1).unwrap();
    assert_eq!(plan.schedule.steps.len(), 4);
    assert_eq!(installed::parse("t", &plan.scenario.brief("").unwrap()).unwrap().nemesis, test.nemesis);
}

#[test]
fn what_cannot_be_honoured_is_refused() {
    let only = |fault: &str, rounds: &str| {
        format!("steps: [{{at: 1s, for: 1s, do: {{{fault}}}}}], rounds: {{{rounds}}}")
    };
    for (nemesis, why) in [
        (STEPS.to_owned(), "only in a plan with `rounds`"),
        ("rounds: {}".to_owned(), "needs `steps`"),
        (format!("{STEPS}, repeat-every: 9s, rounds: {{}}"), "cannot be combined"),
        (only("fault: kill", "count: 0"), "1 to 1000"),
        (only("fault: kill", "count: 400"), "too short"),
        (only("fault: kill", "vary: 0.2"), "a factor"),
        (only("fault: kill", "vary: .nan"), "a factor"),
        (only("fault: kill", "in-turn: true"), "names a node"),
        (only("fault: kill", "await-leader: [1s]"), "after the start"),
        (only("fault: kill", "focus: {node: n9, at: 1s, for: 1s}"), "`n9`"),
        (only("fault: kill", "cuont: 1"), "cuont"),
        (only("fault: kill, target: 3rd-follower", ""), "too few nodes"),
        (only("fault: kill, when: leader-change", ""), "`await-leader`"),
        (only("fault: wipe", ""), "cannot repeat"),
        (only("fault: partition, shape: isolate-one, target: majority", ""), "name of one node"),
    ] {
        let error = parse(&nemesis).unwrap_err();
        assert!(error.contains(why), "{nemesis}: {error}");
    }
}

#[test]
fn an_alias_stays_with_its_node_when_the_leader_changes() {
    let nodes = |names: &str| Vec::from_iter(names.split_whitespace().map(NodeName::from));
    let mut bindings = Bindings::new(vec![nodes("app"), nodes("db1 db2 db3")], 0);
    let mut kill = |target: &str, leaders: &str| {
        let fault = serde_yaml::from_str(&format!("{{fault: kill, target: '{target}'}}")).unwrap();
        bindings.fault(&fault, &nodes(leaders)).map(|fault| fault.target().to_string())
    };
    assert_eq!(kill("1st-follower", ""), None);
    assert_eq!(kill("2nd-leader", "db1"), None);
    assert_eq!(kill("1st-leader,1st-follower,app", "db1 db2").unwrap(), "db1,db3,app");
    assert_eq!(kill("1st-follower", "db1 db2 db3").unwrap(), "db3");
    assert_eq!(kill("1st-follower,3rd-leader", "db1 db2 db3"), None);
}
