//! Algorithm 1 of the Tendermint paper, by its lines.

use super::*;

/// The node has precommitted the block of node 1 in round 0.
fn locked() -> Node {
    let (mut node, block) = (Node::new(), first(1));
    assert_eq!(node.hears(1, proposal(1, 0, &block, None)), [own(0, Prevote, Some(&block))]);
    assert_eq!(node.votes(&[1, 2], 0, Prevote, Some(&block)), [own(0, Precommit, Some(&block))]);
    node
}

/// Lines 22 to 33.
#[test]
fn a_locked_node_prevotes_another_block_only_if_a_quorum_has_prevoted_that_block_since() {
    for restarts in [false, true] {
        for (round, block, valid, accepted) in
            [(2, first(3), None, false), (2, first(2), Some(1), true), (4, first(1), None, true)]
        {
            let mut node = if restarts { Node::start(locked().disk) } else { locked() };
            let (from, valid) = (round % 4 + 1, valid.map(|round| (round, proof(round, Prevote, &block))));
            node.hears(from, proposal(from, round, &block, valid));
            assert_eq!(
                node.votes(&[1, 2], round, Precommit, None),
                [own(round, Prevote, accepted.then_some(&block))]
            );
        }
    }
}

/// Lines 15 and 36 to 43.
#[test]
fn after_a_restart_a_node_proposes_the_last_block_that_a_quorum_has_prevoted() {
    let mut node = locked();
    node.learns(&first(1));
    let (long, short) = (block(2, 1, &[command(2, 1), command(3, 1)]), block(2, 2, &[command(4, 1)]));
    for (round, block) in [(0, &long), (1, &short)] {
        node.hears(block.by, proposal(block.by, round, block, None));
        node.votes(&[1, 2, 3], round, Prevote, Some(block));
    }
    let said = Node::start(node.disk).votes(&[1, 2], 3, Prevote, Some(&long));
    assert!(matches!(&said[0], BftMessage::Propose { block, valid: Some((1, _)), .. } if **block == short));
}

/// The acceptor would refuse to store the block of a later round under a lower ballot.
#[test]
fn ballots_grow_with_height_and_round() {
    let ballots = [(1, 0, 4), (1, 1, 3), (1, 9_999, 2), (2, 0, 1)];
    assert!(
        ballots.map(|(height, round, by)| SignedVote::ballot(height, round, by)).is_sorted_by(|a, b| a < b)
    );
}

/// Line 49.
#[test]
fn the_precommits_of_a_quorum_decide_even_if_their_prevotes_were_lost() {
    let mut node = locked();
    node.votes(&[1, 2, 3], 1, Precommit, Some(&first(1)));
    assert_eq!(node.core.status().applied, 1);
}

/// Line 55.
#[test]
fn two_nodes_pull_a_node_into_a_later_round_and_one_does_not() {
    let mut node = Node::new();
    node.votes(&[1], 6, Prevote, None);
    assert_eq!(node.core.bft.round, 0);
    node.votes(&[2], 2, Prevote, None);
    assert_eq!((node.core.bft.round, node.core.bft.timeout), (2, ms(300)));
}

/// Lines 34, 47 and 57 to 67.
#[test]
fn a_step_with_votes_times_out_only_after_a_quorum_has_voted() {
    let mut node = Node::new();
    node.tick(0);
    assert_eq!(node.tick(600), [BftMessage::Height(1)], "an idle node does not vote");
    node.is_asked(command(1, 1));
    assert_eq!(node.tick(749), []);
    assert_eq!(node.tick(750), [own(0, Prevote, None)]);
    assert_eq!(node.tick(900), []);
    node.votes(&[1, 2], 0, Prevote, Some(&first(1)));
    assert_eq!(node.tick(1_050), [own(0, Precommit, None)]);
    node.tick(1_200);
    assert_eq!(node.core.bft.round, 0);
    node.votes(&[1, 2], 0, Precommit, None);
    node.tick(1_350);
    assert_eq!(node.core.bft.round, 1);
}

#[test]
fn the_proposer_of_a_block_goes_on_with_the_commands_that_still_wait() {
    assert_eq!(Node::new().learns(&first(4)), [BftMessage::Height(2)]);
    let mut node = Node::new();
    node.is_asked(command(9, 1));
    assert!(node.learns(&first(4)).contains(&proposal(4, 0, &block(2, 4, &[command(9, 1)]), None)));
    assert_eq!(testing::reply(node.effects), None, "the decided command is another client's");
}

#[test]
fn some_messages_of_each_node_about_the_next_block_are_kept() {
    let (mut node, next) = (Node::new(), block(2, 2, &[command(9, 1)]));
    let behind = [BftMessage::Height(1)];
    assert_eq!(node.votes(&[1], 0, Prevote, Some(&block(3, 2, &[]))), behind);
    assert_eq!(node.votes(&[1; 17], 0, Prevote, Some(&next)), behind, "one too many");
    node.hears(2, proposal(2, 0, &next, None));
    assert!(node.learns(&first(2)).contains(&own(0, Prevote, Some(&next))));
}
