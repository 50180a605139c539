//! Which nodes lead and decide after a failure, in a quiet simulated cluster.

use paxos_kv::core::{Command, NodeId, Op, Protocol, Terms};
use paxos_kv::sim::{Cluster, Happened, Loss, World};

/// Lets `millis` pass. Returns whether a command has succeeded meanwhile.
fn pass(world: &mut World, millis: u64) -> bool {
    world.timer(world.now() + millis * 1_000_000, 0);
    let mut succeeded = false;
    loop {
        match world.next().expect("the timer is still to come") {
            Happened::Timer(_) => return succeeded,
            Happened::Broken(broken) => panic!("{broken:?}"),
            Happened::Answer(answer) => succeeded |= answer.reply.result.is_ok(),
            Happened::Crashed { .. } => {}
        }
    }
}

fn writes(world: &mut World, node: NodeId) -> bool {
    let command = Command { client: 0, seq: 0, op: Op::Delete { key: "a".to_owned() } };
    world.call(node, command, Terms::default());
    pass(world, 100)
}

/// Five nodes, and their leader.
fn cluster(protocol: Protocol) -> (World, NodeId) {
    let mut world = World::new(Cluster::new(1, 5, protocol));
    (1..=5).for_each(|node| assert!(world.start(node)));
    pass(&mut world, 3_000);
    let leader = world.leader().expect("a node leads");
    (world, leader)
}

/// Lets the members of Cheap Paxos settle, and returns them.
fn members(world: &mut World) -> Vec<NodeId> {
    pass(world, 10_000);
    world.members().into_iter().collect()
}

#[test]
fn a_leader_stays_until_it_hands_over() {
    for protocol in Protocol::of_consensus().filter(|protocol| protocol.has_leader()) {
        let (mut world, leader) = cluster(protocol);
        pass(&mut world, 10_000);
        let elections: u64 = (1..=5).map(|node| world.status(node).unwrap().elections_won).sum();
        assert_eq!(elections, 1, "{protocol}");
        world.hand_over(leader);
        pass(&mut world, 120);
        assert!(world.leader().is_some_and(|next| next != leader), "{protocol}");
    }
}

#[test]
fn a_node_that_has_lost_its_disk_is_part_of_a_majority_again() {
    for protocol in Protocol::of_consensus().filter(|protocol| protocol.has_leader()) {
        let (mut world, _) = cluster(protocol);
        assert!(writes(&mut world, 1));
        world.wipe(1);
        assert!(world.start(1));
        pass(&mut world, 10_000);
        world.crash(2, Loss::Process);
        world.crash(3, Loss::Process);
        pass(&mut world, 10_000);
        assert!(writes(&mut world, 1), "{protocol}");
    }
}

#[test]
fn cheap_paxos_asks_its_auxiliary_members_only_when_a_main_one_is_silent() {
    let (mut world, leader) = cluster(Protocol::CheapPaxos);
    let asks_auxiliaries = |world: &mut World| {
        world.passing();
        assert!((0..5).all(|_| writes(world, leader)));
        world.passing().iter().any(|message| message.what == "accept" && message.to > 3)
    };
    assert!(!asks_auxiliaries(&mut world));
    world.crash(leader % 3 + 1, Loss::Process);
    pass(&mut world, 200);
    assert!(asks_auxiliaries(&mut world));
}

#[test]
fn cheap_paxos_removes_silent_main_members_and_takes_them_back_with_enough_auxiliary_ones() {
    let (mut world, _) = cluster(Protocol::CheapPaxos);
    world.crash(3, Loss::Process);
    world.crash(4, Loss::Process);
    assert_eq!(members(&mut world), [1, 2, 5]);
    world.crash(2, Loss::Process);
    assert_eq!(members(&mut world), [1]);
    assert!(writes(&mut world, 1));
    world.start(2);
    assert_eq!(members(&mut world), [1, 2, 5]);
    world.start(3);
    assert_eq!(members(&mut world), [1, 2, 5], "three main members need two auxiliary ones");
    world.start(4);
    assert_eq!(members(&mut world), [1, 2, 3, 4, 5]);
}
