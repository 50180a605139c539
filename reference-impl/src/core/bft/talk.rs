//! What other nodes say: proposals, votes, and blocks that are decided. Nothing of it is believed
//! without a signature.

use std::sync::Arc;

use super::super::ballot::{Mono, NodeId};
use super::super::block::{BftMessage, Block, Proof, SignedVote, Stage};
use super::super::command::Entry;
use super::super::keys::{Digest, Seal};
use super::super::message::Message;
use super::super::{Core, Note, VALUE_MAX};
use super::{BLOCK_BYTES, Decided, Proposal};

/// Messages about the next block that are kept for each node.
const EARLY: usize = 16;
/// No proposer makes a larger block: the last command that is put into one is of any size.
const BLOCK_BYTES_MAX: usize = 2 * BLOCK_BYTES + VALUE_MAX;
/// Rounds beyond the own one whose votes are kept.
const ROUNDS_AHEAD: u32 = 1000;

impl Core {
    pub(super) fn on_bft(&mut self, from: NodeId, message: BftMessage, now: Mono) {
        let own = self.bft.height();
        let height = match &message {
            BftMessage::Propose { block, .. } => block.height,
            BftMessage::Vote(vote) => vote.height,
            BftMessage::Decided(blocks) => return self.on_decided(from, blocks, now),
            BftMessage::Height(height) => return self.on_height(from, *height),
            BftMessage::Waiting(commands) => {
                for (command, seal) in commands {
                    let newest = self.bft.newest.get(&command.client).copied().unwrap_or(0);
                    let known = self.bft.pool.contains_key(&(command.client, command.seq));
                    if !known && command.seq > newest && self.is_the_clients(command, seal) {
                        self.want_decided(command.clone(), seal.clone(), now);
                    }
                }
                return;
            }
        };
        if height > own {
            let kept = self.bft.early.iter().filter(|(sender, _)| *sender == from).count();
            if height == own + 1 && kept < EARLY {
                self.bft.early.push((from, message));
            } else {
                self.send(from, Message::Bft(BftMessage::Height(own)), None);
            }
            return;
        }
        match message {
            _ if height < own => {}
            // The proposer has not signed `seals` and `valid`: another node could spoil them.
            BftMessage::Propose { round, block, seals, valid, seal } if from == self.proposer(round) => {
                self.on_proposal(round, block, seals, valid, &seal);
            }
            BftMessage::Vote(vote) => self.on_signed_vote(from, vote),
            _ => {}
        }
    }

    /// The first proposal of a round's proposer counts.
    pub(super) fn on_proposal(
        &mut self,
        round: u32,
        block: Arc<Block>,
        seals: Vec<Seal>,
        valid: Option<(u32, Proof)>,
        seal: &Seal,
    ) {
        let proposer = self.proposer(round);
        if self.bft.proposals.contains_key(&round) || round > self.bft.round + ROUNDS_AHEAD {
            return;
        }
        if block.entries.iter().map(|entry| entry.size()).sum::<usize>() > BLOCK_BYTES_MAX {
            return;
        }
        let digest = self.config.keys.digest(&*block);
        let proven = match &valid {
            None => block.by == proposer,
            Some((before, proof)) => {
                let proven = self.proves(proof, block.height, Some(*before), Stage::Prevote, digest);
                *before < round && (proven || !self.config.hooks.checks_proofs())
            }
        };
        if proven && self.config.keys.is_by(proposer, &("propose", block.height, round, digest), seal) {
            let proposal = Proposal { block, digest, seals, valid: valid.map(|(round, _)| round) };
            self.bft.proposals.insert(round, proposal);
        }
    }

    /// The first vote of a node counts, whichever node brings it.
    pub(super) fn on_signed_vote(&mut self, from: NodeId, vote: SignedVote) {
        if !self.config.nodes.contains(&vote.node) || vote.round > self.bft.round + ROUNDS_AHEAD {
            return;
        }
        let known = self.bft.votes.get(&(vote.round, vote.stage)).and_then(|votes| votes.get(&vote.node));
        // A signature takes a tenth of a millisecond to look at: no more of them than are needed.
        let enough = self.bft.count(vote.round, vote.stage, Some(vote.block)) >= self.bft_quorum();
        if enough || known.is_some_and(|known| known.block == vote.block) {
            return;
        }
        let own = from == self.config.id && vote.node == from;
        if !own && !vote.is_genuine(&self.config.keys) {
            return;
        }
        if known.is_some() {
            if self.bft.liars.insert(vote.node) {
                self.effects.push(Note::VotedTwice { node: vote.node, height: vote.height }.into());
            }
            return;
        }
        self.bft.votes.entry((vote.round, vote.stage)).or_default().insert(vote.node, vote);
    }

    /// Whether these votes are those of a quorum for this block, all of one round.
    pub(super) fn proves(
        &self,
        proof: &[SignedVote],
        height: u64,
        round: Option<u32>,
        stage: Stage,
        block: Digest,
    ) -> bool {
        let Some(round) = round.or(proof.first().map(|vote| vote.round)) else { return false };
        let fits = |vote: &&SignedVote| {
            (vote.height, vote.round, vote.stage, vote.block) == (height, round, stage, Some(block))
                && self.config.nodes.contains(&vote.node)
                && vote.is_genuine(&self.config.keys)
        };
        let voters: Vec<NodeId> = proof.iter().filter(fits).map(|vote| vote.node).collect();
        self.config.hooks.count_voters(&voters) >= self.bft_quorum()
    }

    /// Another node is deciding this block. If it is behind, it is told what it has missed.
    pub(super) fn on_height(&mut self, from: NodeId, height: u64) {
        let own = self.bft.height();
        if height > own {
            return self.send(from, Message::Bft(BftMessage::Height(own)), None);
        }
        let mut bytes = 0;
        let mut blocks = Vec::new();
        for height in height.max(1)..own {
            let first = height.checked_sub(2).map_or(0, |before| self.bft.decided[before as usize].last);
            let Decided { by, last, proof } = &self.bft.decided[height as usize - 1];
            let entries: Vec<Arc<Entry>> =
                (first + 1..=*last).filter_map(|slot| self.learner.chosen(slot).cloned()).collect();
            bytes += entries.iter().map(|entry| entry.size()).sum::<usize>() + 100 * proof.len();
            blocks.push((Arc::new(Block { height, by: *by, entries }), proof.clone()));
            if bytes >= BLOCK_BYTES {
                break;
            }
        }
        if !blocks.is_empty() {
            self.send(from, Message::Bft(BftMessage::Decided(blocks)), None);
        }
    }

    pub(super) fn on_decided(&mut self, from: NodeId, blocks: &[(Arc<Block>, Proof)], now: Mono) {
        let before = self.bft.height();
        for (block, proof) in blocks.iter().filter(|(block, _)| block.height >= before) {
            let digest = self.config.keys.digest(&**block);
            if block.height != self.bft.height()
                || !self.proves(proof, block.height, None, Stage::Precommit, digest)
            {
                return;
            }
            self.decide_block(block, proof.clone(), now);
        }
        if self.bft.height() > before {
            // There may be more.
            self.send(from, Message::Bft(BftMessage::Height(self.bft.height())), None);
        }
    }
}
