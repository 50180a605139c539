//! Byzantine agreement: of 3F + 1 nodes F may say what they like. Tendermint (Buchman, Kwon,
//! Milosevic 2018, arXiv 1807.04938), whose algorithm 1 is named here by its lines.
//!
//! ```text
//! client → all      proposer → all: a block      all → all: prevote      all → all: precommit      F + 1 equal answers
//! ```
//! A round without a decision is followed by another one with another proposer. A proposal that
//! rests on a quorum's prevotes carries them, so that nothing has to be gossiped. The proposer of
//! the last block goes on with the next one.

mod blocks;
mod lies;
mod talk;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::block::{BftMessage, BftRecord, Block, Proof, SignedVote, Stage};
use super::clients::{Request, Waiter};
use super::command::{Command, Entry, EntryId, Failure, Path, Served};
use super::decides::Decides;
use super::keys::{Digest, Seal};
use super::message::Message;
use super::{Core, Durable, Record};
use blocks::{PATIENCE, within_a_block};

/// Of 3F + 1 nodes F may say what they like.
pub(super) struct Byzantine;

/// What a node knows of the block that is being decided, and of those before it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct State {
    round: u32,
    step: Step,
    /// The last block that this node has precommitted: it prevotes no other, unless a quorum did
    /// later.
    locked: Option<(u32, Digest)>,
    /// The last block that a quorum has prevoted.
    valid: Option<(u32, Arc<Block>, Proof)>,
    proposals: BTreeMap<u32, Proposal>,
    votes: BTreeMap<(u32, Stage), BTreeMap<NodeId, SignedVote>>,
    /// Lines 34 and 47: a quorum has voted in these, for whatever. The rest is given a last moment.
    timed: BTreeSet<(u32, Stage)>,
    timeout: Mono,
    repeat_at: Mono,
    /// What was said of this block, to be said again: links lose what they carry.
    said: Vec<BftMessage>,
    /// What was said of the next block already.
    early: Vec<(NodeId, BftMessage)>,
    /// Clients' commands that are not decided.
    pool: BTreeMap<(u64, u64), Wanted>,
    /// By client: the number of its newest command that is decided.
    newest: BTreeMap<u64, u64>,
    decided: Vec<Decided>,
    /// Nodes that have given two votes where there is one.
    liars: BTreeSet<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Step {
    Propose,
    Prevote,
    Precommit,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Proposal {
    block: Arc<Block>,
    digest: Digest,
    seals: Vec<Seal>,
    /// In this round a quorum has prevoted it.
    valid: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Wanted {
    since: Mono,
    entry: Arc<Entry>,
    seal: Seal,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Decided {
    by: NodeId,
    last: Slot,
    proof: Proof,
}

/// Bytes of a block, roughly.
const BLOCK_BYTES: usize = 1 << 20;
/// Messages that are repeated: those of the last rounds.
const SAID: usize = 12;

impl Default for State {
    fn default() -> Self {
        State {
            round: 0,
            step: Step::Propose,
            locked: None,
            valid: None,
            proposals: BTreeMap::new(),
            votes: BTreeMap::new(),
            timed: BTreeSet::new(),
            timeout: Mono::NEVER,
            repeat_at: Mono::default(),
            said: Vec::new(),
            early: Vec::new(),
            pool: BTreeMap::new(),
            newest: BTreeMap::new(),
            decided: Vec::new(),
            liars: BTreeSet::new(),
        }
    }
}

impl State {
    /// The number of the block that is being decided.
    fn height(&self) -> u64 {
        self.decided.len() as u64 + 1
    }

    /// The last slot of the block before.
    fn end(&self) -> Slot {
        self.decided.last().map_or(0, |decided| decided.last)
    }

    fn is_idle(&self) -> bool {
        self.pool.is_empty() && self.proposals.is_empty() && self.votes.is_empty()
    }

    /// How many nodes have voted so in a round; for `None`, for whatever.
    fn count(&self, round: u32, stage: Stage, block: Option<Option<Digest>>) -> usize {
        let fits = |vote: &&SignedVote| block.is_none_or(|block| vote.block == block);
        self.votes.get(&(round, stage)).map_or(0, |votes| votes.values().filter(fits).count())
    }

    fn proof(&self, round: u32, stage: Stage, block: Digest) -> Proof {
        let votes = self.votes.get(&(round, stage)).into_iter().flat_map(BTreeMap::values);
        votes.filter(|vote| vote.block == Some(block)).cloned().collect()
    }

    /// The block is decided: everything about it is over.
    fn take(&mut self, block: &Block, proof: Proof) {
        for command in block.entries.iter().filter_map(|entry| entry.command.as_ref()) {
            self.newest.insert(command.client, command.seq);
            let over: Vec<_> = self.pool.range((command.client, 0)..=(command.client, command.seq)).collect();
            let over: Vec<(u64, u64)> = over.into_iter().map(|(id, _)| *id).collect();
            over.iter().for_each(|id| drop(self.pool.remove(id)));
        }
        let last = self.end() + block.entries.len() as Slot;
        self.decided.push(Decided { by: block.by, last, proof });
        *self = State {
            early: std::mem::take(&mut self.early),
            pool: std::mem::take(&mut self.pool),
            newest: std::mem::take(&mut self.newest),
            decided: std::mem::take(&mut self.decided),
            liars: std::mem::take(&mut self.liars),
            repeat_at: self.repeat_at,
            ..State::default()
        };
    }
}

impl Decides for Byzantine {
    /// A client asks all nodes. Reads take the same way: no node believes another one's memory.
    fn command(&self, core: &mut Core, request: Request, now: Mono) {
        let (command, seal) = (request.command.clone(), request.seal.clone());
        let refuse = |why: &str| Err(Failure::Invalid(why.to_owned()));
        if command.seq == 0 {
            let why = refuse("Byzantine agreement needs commands with the number of a session");
            return core.answer(request, why, Served::default());
        }
        if !core.is_the_clients(&command, &seal) {
            return core.answer(request, refuse("its client has not signed it"), Served::default());
        }
        if core.bft.newest.get(&command.client).is_some_and(|newest| *newest >= command.seq) {
            return core.answer_late(request);
        }
        let id = id(&command);
        core.answer_unknown(id, "its client has asked again");
        let round = core.bft.round;
        let ballot = SignedVote::ballot(core.bft.height(), round, core.proposer(round));
        core.clients.wait(id, Waiter::proposed(request, ballot, Path::ThreeDelays, now));
        core.want_decided(command, seal, now);
    }

    fn message(&self, core: &mut Core, from: NodeId, message: Message, now: Mono) {
        if let Message::Bft(message) = message
            && core.config.nodes.contains(&from)
        {
            core.on_bft(from, message, now);
        }
    }

    fn tick(&self, core: &mut Core, now: Mono) {
        if now >= core.bft.timeout {
            core.round_takes_long(now);
        }
        if now >= core.bft.repeat_at {
            core.repeat(now);
        }
    }

    fn wakeup(&self, core: &Core) -> Mono {
        core.bft.timeout.min(core.bft.repeat_at)
    }

    /// Every "upon" of the algorithm, until none applies.
    fn advance(&self, core: &mut Core, now: Mono) {
        while core.upon(now) {}
        if core.bft.is_idle() {
            core.bft.timeout = Mono::NEVER;
        } else if core.bft.timeout == Mono::NEVER {
            core.bft.timeout = now + core.patience();
        }
    }

    fn hear_commit(&self, _: &mut Core, _: NodeId, _: Ballot, _: Slot, _: Mono) {}

    fn recovered(&self, core: &mut Core, durable: &Durable) {
        for record in durable.blocks.iter().chain(&durable.said) {
            match record.clone() {
                BftRecord::Decided { by, last, proof } => {
                    let slots = core.bft.end() + 1..=last;
                    let entries = slots.filter_map(|slot| core.learner.chosen(slot).cloned()).collect();
                    let block = Block { height: core.bft.height(), by, entries };
                    core.bft.take(&block, proof);
                }
                BftRecord::Valid { round, by, proof } => {
                    let copies = core.acceptor.votes_from(core.bft.end() + 1);
                    let entries = copies.map(|vote| vote.entry.clone()).collect();
                    let block = Block { height: core.bft.height(), by, entries };
                    core.bft.valid = Some((round, Arc::new(block), proof));
                }
                BftRecord::Voted(vote) => {
                    let bft = &mut core.bft;
                    let prevote = vote.stage == Stage::Prevote;
                    (bft.round, bft.step) =
                        (vote.round, if prevote { Step::Prevote } else { Step::Precommit });
                    if let (Stage::Precommit, Some(block)) = (vote.stage, vote.block) {
                        bft.locked = Some((vote.round, block));
                    }
                    bft.votes.entry((vote.round, vote.stage)).or_default().insert(vote.node, vote.clone());
                    bft.said.push(BftMessage::Vote(vote));
                }
            }
        }
        core.bft.timeout = if core.bft.is_idle() { Mono::NEVER } else { Mono::default() };
    }
}

/// The same command is the same entry at all nodes, whichever proposes it.
fn id(command: &Command) -> EntryId {
    EntryId { node: 0, epoch: command.client, n: command.seq }
}

impl Core {
    fn liars_at_most(&self) -> usize {
        self.config.protocol.liars_at_most(self.config.nodes.len())
    }

    /// Any two quorums have an honest node in common: more than (N + F) / 2.
    fn bft_quorum(&self) -> usize {
        self.config.hooks.bft_quorum(self.config.nodes.len(), self.liars_at_most())
    }

    fn proposer(&self, round: u32) -> NodeId {
        let nodes = &self.config.nodes;
        let last = self.bft.decided.last().map_or(0, |decided| decided.by);
        let first = nodes.iter().position(|node| *node == last).unwrap_or(0);
        nodes.get((first + round as usize) % nodes.len()).copied().unwrap_or(0)
    }

    fn patience(&self) -> Duration {
        self.config.timing.resend * (2 + self.bft.round) / 2
    }

    // --- algorithm 1 -----------------------------------------------------------------------------

    /// Does one thing that the algorithm demands. False if there is none.
    fn upon(&mut self, now: Mono) -> bool {
        let (round, quorum) = (self.bft.round, self.bft_quorum());
        if let Some((block, proof)) = self.precommitted(quorum) {
            self.decide_block(&block, proof, now);
            return true;
        }
        if let Some(later) = self.later_round() {
            self.start_round(later, now);
            return true;
        }
        if self.bft.step == Step::Propose && self.propose_block(now) {
            return true;
        }
        if let Some(proposal) = self.bft.proposals.get(&round).cloned() {
            let block = Some(Some(proposal.digest));
            if self.bft.step == Step::Propose {
                // Lines 22 and 28.
                let vote = self.is_acceptable(&proposal, now).then_some(proposal.digest);
                self.bft.step = Step::Prevote;
                self.vote_for(Stage::Prevote, vote, Vec::new(), now);
                return true;
            }
            let news = self.bft.valid.as_ref().is_none_or(|valid| valid.0 < round);
            if news && self.bft.count(round, Stage::Prevote, block) >= quorum {
                self.take_as_valid(&proposal, now);
                return true;
            }
        }
        // Line 44.
        if self.bft.step == Step::Prevote && self.bft.count(round, Stage::Prevote, Some(None)) >= quorum {
            self.bft.step = Step::Precommit;
            self.vote_for(Stage::Precommit, None, Vec::new(), now);
            return true;
        }
        // Lines 34 and 47.
        for (stage, since) in [(Stage::Precommit, Step::Propose), (Stage::Prevote, Step::Prevote)] {
            if self.bft.step >= since
                && self.bft.count(round, stage, None) >= quorum
                && self.bft.timed.insert((round, stage))
            {
                self.bft.timeout = now + self.patience();
            }
        }
        false
    }

    /// Line 49: a quorum of precommits decides, whatever the round.
    fn precommitted(&self, quorum: usize) -> Option<(Arc<Block>, Proof)> {
        let bft = &self.bft;
        let valid = bft.valid.iter().map(|(_, block, _)| (block, self.config.keys.digest(&**block)));
        let proposed = bft.proposals.values().map(|proposal| (&proposal.block, proposal.digest));
        let rounds =
            bft.votes.keys().filter(|(_, stage)| *stage == Stage::Precommit).map(|(round, _)| *round);
        let full: Vec<u32> =
            rounds.filter(|round| bft.count(*round, Stage::Precommit, None) >= quorum).collect();
        if full.is_empty() {
            return None;
        }
        proposed.chain(valid).find_map(|(block, digest)| {
            let enough = |round: &&u32| bft.count(**round, Stage::Precommit, Some(Some(digest))) >= quorum;
            let round = full.iter().find(enough)?;
            Some((block.clone(), bft.proof(*round, Stage::Precommit, digest)))
        })
    }

    /// Line 55: F + 1 nodes have reached this later round, so an honest one has.
    fn later_round(&self) -> Option<u32> {
        let enough = self.config.hooks.nodes_that_move_all(self.liars_at_most());
        let mut there = BTreeSet::new();
        let later = self.bft.votes.range((self.bft.round + 1, Stage::Prevote)..).rev();
        for ((round, _), votes) in later {
            there.extend(votes.keys().copied());
            if there.len() >= enough {
                return Some(*round);
            }
        }
        None
    }

    /// Line 11.
    fn start_round(&mut self, round: u32, now: Mono) {
        (self.bft.round, self.bft.step) = (round, Step::Propose);
        // Others may still need what was said in the round before.
        let old = self.bft.said.len().saturating_sub(SAID);
        self.bft.said.drain(..old);
        self.bft.timeout = now + self.patience();
    }

    /// Whether this node may prevote a proposal: it is locked on no other block, or a quorum has
    /// prevoted this one since.
    fn is_acceptable(&self, proposal: &Proposal, now: Mono) -> bool {
        let free = match (self.bft.locked, proposal.valid) {
            (None, _) => true,
            (Some((_, locked)), _) if locked == proposal.digest => true,
            (Some((locked, _)), Some(valid)) => locked <= valid,
            _ => false,
        };
        // A quorum has looked at it before.
        free && (proposal.valid.is_some() || self.is_well_formed(&proposal.block, &proposal.seals, now))
    }

    /// Line 36: a quorum has prevoted a block. If this node still can, it precommits it, and is
    /// locked.
    fn take_as_valid(&mut self, proposal: &Proposal, now: Mono) {
        let Proposal { block, digest, .. } = proposal;
        let round = self.bft.round;
        let proof = self.bft.proof(round, Stage::Prevote, *digest);
        let ballot = SignedVote::ballot(block.height, round, block.by);
        let first = self.bft.end() + 1;
        let mut records = Vec::new();
        if !self.acceptor.cut(first).is_empty() {
            records.push(Record::Cut { from: first });
        }
        for (slot, entry) in (first..).zip(&block.entries) {
            records.extend(self.acceptor.accept(ballot, slot, entry.clone()).ok().flatten());
        }
        records.push(Record::Bft(BftRecord::Valid { round, by: block.by, proof: proof.clone() }));
        self.bft.valid = Some((round, block.clone(), proof));
        if self.bft.step == Step::Prevote {
            self.bft.locked = Some((round, *digest));
            self.bft.step = Step::Precommit;
            self.vote_for(Stage::Precommit, Some(*digest), records, now);
        } else {
            self.persist(records, now);
        }
    }

    /// A vote is on the disk before it is told: a node that restarts must not vote otherwise.
    fn vote_for(&mut self, stage: Stage, block: Option<Digest>, mut records: Vec<Record>, now: Mono) {
        let (node, height, round) = (self.config.id, self.bft.height(), self.bft.round);
        let vote =
            SignedVote { node, height, round, stage, block, seal: Seal::new() }.sign(&self.config.keys);
        if self.config.hooks.remembers_signed_votes() {
            records.push(Record::Bft(BftRecord::Voted(vote.clone())));
        }
        self.persist(records, now);
        self.say(BftMessage::Vote(vote), now);
    }

    fn decide_block(&mut self, block: &Block, proof: Proof, now: Mono) {
        for (slot, entry) in (self.bft.end() + 1..).zip(&block.entries) {
            self.learn(slot, entry, now);
        }
        self.bft.take(block, proof.clone());
        let last = self.bft.end();
        self.unhurried.push(Record::Bft(BftRecord::Decided { by: block.by, last, proof }));
        self.apply(now);
        for (from, message) in std::mem::take(&mut self.bft.early) {
            self.on_bft(from, message, now);
        }
    }

    // --- time ------------------------------------------------------------------------------------

    /// Lines 57 to 67.
    fn round_takes_long(&mut self, now: Mono) {
        let round = self.bft.round;
        let voted = |stage| self.bft.timed.contains(&(round, stage));
        self.bft.timeout = now + self.patience();
        match self.bft.step {
            // Whatever this node has done in it: a round in which a quorum has precommitted is
            // over.
            _ if voted(Stage::Precommit) => self.start_round(round + 1, now),
            Step::Propose => {
                self.bft.step = Step::Prevote;
                self.vote_for(Stage::Prevote, None, Vec::new(), now);
            }
            Step::Prevote if voted(Stage::Prevote) => {
                self.bft.step = Step::Precommit;
                self.vote_for(Stage::Precommit, None, Vec::new(), now);
            }
            _ => {}
        }
    }

    /// Tells all nodes, this one included.
    fn say(&mut self, message: BftMessage, now: Mono) {
        let nodes: Vec<NodeId> = self.config.nodes.iter().copied().collect();
        for to in nodes {
            match message {
                BftMessage::Vote(_) => self.send_when_durable(to, Message::Bft(message.clone())),
                _ if to == self.config.id => {}
                _ => self.send(to, Message::Bft(message.clone()), None),
            }
        }
        self.bft.said.push(message);
        self.bft.repeat_at = now + self.config.timing.resend * 2;
    }

    /// Says again what was said of this block, where the node stands, and what waits for long.
    fn repeat(&mut self, now: Mono) {
        let busy = !self.bft.is_idle();
        self.bft.repeat_at = now + self.config.timing.resend * if busy { 2 } else { 4 };
        // All of them: what a proposer does not know of, it leaves out, and then gets no vote.
        let late = self.bft.pool.values().filter(|wanted| now.since(wanted.since) >= PATIENCE / 2);
        let waiting: Vec<(Command, Seal)> = within_a_block(late)
            .filter_map(|wanted| Some((wanted.entry.command.clone()?, wanted.seal.clone())))
            .collect();
        let mut messages = Vec::new();
        if !waiting.is_empty() {
            messages.push(BftMessage::Waiting(waiting));
        }
        messages.extend(self.bft.said.iter().cloned());
        messages.push(BftMessage::Height(self.bft.height()));
        for message in messages {
            let others: Vec<NodeId> = self.config.others().collect();
            for to in others {
                self.send_when_durable(to, Message::Bft(message.clone()));
            }
        }
    }
}

#[cfg(test)]
mod tests;
