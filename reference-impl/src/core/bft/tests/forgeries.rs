//! Each check of what another node says, with a message that only this check refuses.

use super::*;
use crate::core::{Member, Note};

fn with_seals(mut proposal: BftMessage, others: Vec<Seal>) -> BftMessage {
    if let BftMessage::Propose { seals, .. } = &mut proposal {
        *seals = others;
    }
    proposal
}

/// Whether the node prevotes this block of node 1.
fn accepts(mut node: Node, block: &Block) -> bool {
    node.hears(1, proposal(1, 0, block, None)) == [own(0, Prevote, Some(block))]
}

/// The proposer's signature does not cover the clients' signatures.
#[test]
fn a_liar_cannot_spoil_a_proposal_by_passing_it_on_first() {
    let mut node = Node::new();
    assert_eq!(node.hears(2, with_seals(proposal(1, 0, &first(1), None), vec![])), []);
    assert!(accepts(node, &first(1)));
}

#[test]
fn a_proof_needs_the_signed_votes_of_a_quorum_of_members_for_one_block_in_one_round() {
    let block = first(1);
    let decides = |third| {
        let (mut node, mut proof) = (Node::new(), proof(0, Precommit, &block));
        proof[2] = third;
        node.hears(1, BftMessage::Decided(vec![(Arc::new(block.clone()), proof)]));
        node.core.status().applied == 1
    };
    let by = |node| vote(node, 0, Precommit, Some(&block));
    assert!(decides(by(3)));
    for third in [
        by(2),
        by(5),
        SignedVote { node: 3, ..by(2) },
        vote(3, 1, Precommit, Some(&block)),
        vote(3, 0, Prevote, Some(&block)),
        vote(3, 0, Precommit, Some(&first(2))),
    ] {
        assert!(!decides(third.clone()), "{third:?}");
    }
}

#[test]
fn a_vote_needs_the_signature_of_a_member_and_a_round_within_reach() {
    let counts = |vote| {
        let mut node = Node::new();
        node.hears(1, BftMessage::Vote(vote));
        !node.core.bft.votes.is_empty()
    };
    assert!(counts(vote(1, 1_000, Prevote, None)));
    assert!(!counts(vote(1, 1_001, Prevote, None)) && !counts(vote(5, 0, Prevote, None)));
    for node in [1, 2, 4] {
        assert!(!counts(SignedVote { node, ..vote(3, 0, Prevote, None) }));
    }
}

#[test]
fn a_node_is_accused_of_two_different_votes_and_not_of_a_repeated_one() {
    let mut node = Node::new();
    for (by, accused) in [(1, false), (1, false), (2, true)] {
        node.votes(&[1], 0, Prevote, Some(&first(by)));
        assert_eq!(matches!(node.effects[..], [Effect::Note(Note::VotedTwice { node: 1, .. })]), accused);
    }
}

#[test]
fn a_proposal_needs_its_proposer_and_a_proof_for_the_block_of_another_node() {
    let counts = |signer, round, block: &Block, valid| {
        let mut node = Node::new();
        node.hears(round % 4 + 1, proposal(signer, round, block, valid));
        !node.core.bft.proposals.is_empty()
    };
    let (one, two) = (first(1), first(2));
    let prevoted = |round, block| Some((round, proof(round, Prevote, block)));
    assert!(counts(2, 1, &two, None) && counts(2, 1, &one, prevoted(0, &one)));
    assert!(!counts(3, 1, &two, None) && !counts(2, 1, &one, None));
    assert!(!counts(2, 1, &one, prevoted(0, &two)) && !counts(2, 1, &one, prevoted(1, &one)));
    assert!(counts(1, 1_000, &one, None) && !counts(2, 1_001, &two, None));
    let of = |bytes| block(1, 1, &[Command { op: put(bytes), ..command(1, 1) }]);
    assert!(counts(1, 0, &of(5 << 19), None) && !counts(1, 0, &of(3 << 20), None));
}

#[test]
fn a_block_needs_new_commands_that_a_client_may_send() {
    let accepted = |block: Block| {
        let mut node = Node::new();
        node.learns(&first(1));
        accepts(node, &block)
    };
    let of = |commands: &[Command]| block(2, 1, commands);
    assert!(accepted(of(&[command(1, 2), command(1, 3)])));
    assert!(!accepted(of(&[])) && !accepted(of(&[command(1, 1)])));
    assert!(!accepted(of(&[command(1, 2), command(1, 2)])));
    let nodes = [(1, Member { address: "a:1".to_owned(), born: 0 })].into();
    for op in [Op::Reconfigure { from: 0, nodes }, Op::Delete { key: String::new() }] {
        assert!(!accepted(of(&[Command { op, ..command(1, 2) }])));
    }
    let misnamed = Entry { id: id(&command(2, 1)), command: Some(command(1, 2)) };
    assert!(!accepted(Block { entries: vec![Arc::new(misnamed)], ..of(&[]) }));
}

#[test]
fn a_command_needs_the_signature_of_its_client() {
    let (genuine, forged) = (command(1, 1), Command { op: put(2), ..command(1, 1) });
    let seal = Keys::simulated_client(&genuine);
    for seals in [vec![], vec![seal.clone()]] {
        let mut node = Node::new();
        node.hears(1, BftMessage::Waiting(vec![(forged.clone(), seal.clone())]));
        node.is_asked(genuine.clone());
        let proposal = proposal(1, 0, &block(1, 1, std::slice::from_ref(&forged)), None);
        assert_eq!(node.hears(1, with_seals(proposal, seals)), [own(0, Prevote, None)]);
    }
}

#[test]
fn only_a_full_block_may_leave_out_a_command_that_has_waited_for_long() {
    let large = Command { op: put(BLOCK_BYTES), ..command(2, 1) };
    for (waited, proposed, accepted) in [
        (399, command(2, 1), true),
        (400, command(2, 1), false),
        (400, command(1, 1), false),
        (400, command(1, 2), true),
        (400, large, true),
    ] {
        let mut node = Node::new();
        node.is_asked(command(1, 2));
        node.now = ms(waited);
        assert_eq!(accepts(node, &block(1, 1, &[proposed])), accepted);
    }
}
