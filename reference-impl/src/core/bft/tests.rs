//! One honest node of four, to which a test says what it likes in the names of the others.

mod forgeries;
mod rounds;

use super::*;
use crate::core::testing::{self, ms, put};
use crate::core::{Config, Effect, Input, Keys, Op, Output, Protocol, ReadMode, Reply, Terms};
use Stage::{Precommit, Prevote};

const KEYS: Keys = Keys::Simulated;

/// Node 4, with its disk and its clock. Node `round + 1` proposes the first block.
struct Node {
    core: Core,
    disk: Durable,
    now: Mono,
    /// Of the last step.
    effects: Vec<Effect>,
}

impl Node {
    fn new() -> Node {
        Node::start(Durable::default())
    }

    fn start(mut disk: Durable) -> Node {
        disk.begin_incarnation(Duration::ZERO);
        let core = Core::new(Config::new(4, 1..=4, Protocol::Bft), disk.clone(), ms(0));
        Node { core, disk, now: ms(0), effects: vec![] }
    }

    /// Returns what node 1 is told.
    fn step(&mut self, input: Input) -> Vec<BftMessage> {
        self.effects = testing::step_with_disk(&mut self.core, &mut self.disk, self.now, input);
        let told = |sent| if let (1, Message::Bft(message)) = sent { Some(message) } else { None };
        testing::sent(self.effects.clone()).into_iter().filter_map(told).collect()
    }

    fn tick(&mut self, millis: u64) -> Vec<BftMessage> {
        self.now = ms(millis);
        self.step(Input::Tick)
    }

    fn hears(&mut self, from: NodeId, message: BftMessage) -> Vec<BftMessage> {
        self.step(Input::Message { from, message: Message::Bft(message) })
    }

    /// Each of `nodes` votes so.
    fn votes(
        &mut self,
        nodes: &[NodeId],
        round: u32,
        stage: Stage,
        block: Option<&Block>,
    ) -> Vec<BftMessage> {
        let vote = |node: &NodeId| self.hears(*node, BftMessage::Vote(vote(*node, round, stage, block)));
        nodes.iter().flat_map(vote).collect()
    }

    fn is_asked(&mut self, command: Command) -> Option<Reply> {
        let terms = Terms { seal: Keys::simulated_client(&command), ..Terms::default() };
        self.step(Input::Client { call: 1, command, terms, day: 0 });
        testing::reply(self.effects.clone())
    }

    fn learns(&mut self, block: &Block) -> Vec<BftMessage> {
        self.hears(1, decided(&[block]))
    }
}

fn command(client: u64, seq: u64) -> Command {
    Command { client, seq, op: put(1) }
}

fn block(height: u64, by: NodeId, commands: &[Command]) -> Block {
    let entry = |command: &Command| Arc::new(Entry { id: id(command), command: Some(command.clone()) });
    Block { height, by, entries: commands.iter().map(entry).collect() }
}

/// A first block, different for each proposer.
fn first(by: NodeId) -> Block {
    block(1, by, &[command(by.into(), 1)])
}

/// A vote for no block is of height 1.
fn vote(node: NodeId, round: u32, stage: Stage, block: Option<&Block>) -> SignedVote {
    let (height, block) = (block.map_or(1, |block| block.height), block.map(|block| KEYS.digest(block)));
    SignedVote { node, height, round, stage, block, seal: Seal::new() }.sign(&KEYS)
}

fn own(round: u32, stage: Stage, block: Option<&Block>) -> BftMessage {
    BftMessage::Vote(vote(4, round, stage, block))
}

fn proof(round: u32, stage: Stage, block: &Block) -> Proof {
    (1..=3).map(|node| vote(node, round, stage, Some(block))).collect()
}

fn decided(blocks: &[&Block]) -> BftMessage {
    BftMessage::Decided(
        blocks.iter().map(|&block| (Arc::new(block.clone()), proof(0, Precommit, block))).collect(),
    )
}

fn proposal(signer: NodeId, round: u32, block: &Block, valid: Option<(u32, Proof)>) -> BftMessage {
    let seal = KEYS.sign(signer, &("propose", block.height, round, KEYS.digest(block)));
    let seals = block.entries.iter().flat_map(|entry| &entry.command).map(Keys::simulated_client).collect();
    BftMessage::Propose { round, block: Arc::new(block.clone()), seals, valid, seal }
}

/// Any two quorums have an honest node in common, and the honest nodes alone are a quorum.
#[test]
fn quorums_outvote_the_liars() {
    for nodes in 4..=13 {
        let core = Core::new(Config::new(1, 1..=nodes, Protocol::Bft), Durable::default(), Mono(0));
        let (nodes, quorum) = (nodes as usize, core.bft_quorum());
        let liars = (nodes - 1) / 3;
        assert!(2 * quorum > nodes + liars && quorum <= nodes - liars, "{quorum} of {nodes}");
    }
}

/// Otherwise no node votes for a block that leaves something out, and all make the same one.
#[test]
fn a_block_that_has_no_room_for_all_is_full() {
    let wanted = |seq| {
        let op = Op::Put { key: "a".to_owned(), value: vec![b'x'; 600 << 10].into() };
        let command = Command { client: 1, seq, op };
        let entry = Arc::new(Entry { id: id(&command), command: Some(command) });
        Wanted { since: Mono(0), entry, seal: Seal::new() }
    };
    let all = [1, 2, 3].map(wanted);
    let sizes: Vec<usize> = within_a_block(all.iter()).map(|one| one.entry.size()).collect();
    assert_eq!(sizes.len(), 2);
    assert!(sizes.iter().sum::<usize>() >= BLOCK_BYTES);
}

/// Otherwise a proposer that lacks one of them gets no vote, for ever.
#[test]
fn all_commands_that_wait_for_long_are_told() {
    let mut node = Node::new();
    (1..=30).for_each(|client| drop(node.is_asked(command(client, 1))));
    // First the round takes too long; what was said then is repeated after a while.
    node.tick(150);
    let waiting = node.tick(450).remove(0);
    let mut other = Node::new();
    other.hears(1, waiting);
    assert_eq!(other.core.bft.pool.len(), 30);
}

/// A client needs equal answers of several nodes, and may reach some only after the decision.
#[test]
fn a_command_that_arrives_after_its_block_is_answered_at_once() {
    let read = Command { client: 2, seq: 1, op: Op::Get { key: "a".to_owned(), mode: ReadMode::Log } };
    let mut node = Node::new();
    node.learns(&block(1, 1, &[command(1, 2), read.clone()]));
    let Reply { result, served, .. } = node.is_asked(command(1, 2)).unwrap();
    assert_eq!((result, served.path, served.slot, served.node), (Ok(Output::Done), Path::Retry, 1, 4));
    assert_eq!(node.is_asked(read).unwrap().result, Ok(Output::Value(Some("x".into()))));
    for never_applied in [command(1, 1), command(2, 1)] {
        assert_eq!(node.is_asked(never_applied).unwrap().result, Err(Failure::StaleSeq));
    }
    assert_eq!(node.is_asked(command(1, 3)), None);
}

#[test]
fn a_node_that_is_behind_is_sent_as_many_blocks_as_fit_and_asks_for_more() {
    let [a, b, c] = [1, 2, 3].map(|seq| block(seq, 1, &[Command { client: 1, seq, op: put(600 << 10) }]));
    let mut node = Node::new();
    assert_eq!(node.hears(1, BftMessage::Height(4)), [BftMessage::Height(1)]);
    assert_eq!(node.hears(1, decided(&[&a, &b, &c])), [BftMessage::Height(4)]);
    assert_eq!(node.learns(&c), []);
    assert_eq!(node.hears(1, BftMessage::Height(4)), []);
    assert!(node.hears(1, BftMessage::Height(1)) == [decided(&[&a, &b])]);
}
