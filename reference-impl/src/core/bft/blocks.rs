//! Clients' commands, and the blocks that they are put into.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::super::Core;
use super::super::ballot::Mono;
use super::super::block::{BftMessage, Block};
use super::super::clients::{Request, validate};
use super::super::command::{Command, Entry, Failure, Op, Output, Path, Served};
use super::super::keys::Seal;
use super::super::session::Seen;
use super::{BLOCK_BYTES, Proposal, Wanted, id};

/// Commands in a block.
const BLOCK: usize = 512;
/// A proposer that leaves out what has waited for so long gets no vote.
pub(super) const PATIENCE: Duration = Duration::from_millis(400);

fn is_full(entries: usize, bytes: usize) -> bool {
    entries >= BLOCK || bytes >= BLOCK_BYTES
}

/// As many of these as make a block full. The last one may make it larger.
pub(super) fn within_a_block<'a>(
    wanted: impl Iterator<Item = &'a Wanted>,
) -> impl Iterator<Item = &'a Wanted> {
    let mut bytes = 0;
    wanted.take(BLOCK).take_while(move |one| {
        let room = !is_full(0, bytes);
        bytes += one.entry.size();
        room
    })
}

impl Core {
    /// Whether a command is what a client may ask for, and was signed by that client.
    pub(super) fn is_the_clients(&self, command: &Command, seal: &Seal) -> bool {
        !matches!(command.op, Op::Reconfigure { .. })
            && validate(&command.op).is_ok()
            && (self.config.keys.is_by_client(command, seal) || !self.config.hooks.checks_clients())
    }

    /// The command was decided before it reached this node.
    pub(super) fn answer_late(&mut self, request: Request) {
        let served = |slot| Served { path: Path::Retry, slot, node: self.config.id, ..Served::default() };
        let machine = self.learner.machine();
        let (result, slot) = match machine.seen(&request.command) {
            Seen::Before(slot, output) => (Ok(output), slot),
            // What there is now contains the place where it was read.
            Seen::New if request.command.op.is_read() => {
                (Ok::<Output, _>(machine.preview(&request.command.op)), self.learner.applied())
            }
            _ => (Err(Failure::StaleSeq), 0),
        };
        let served = served(slot);
        self.answer(request, result, served);
    }

    /// A client's command waits to be decided.
    pub(super) fn want_decided(&mut self, command: Command, seal: Seal, now: Mono) {
        let entry = Arc::new(Entry { id: id(&command), command: Some(command.clone()) });
        if self.bft.pool.len() < self.config.queue {
            let wanted = Wanted { since: now, entry, seal };
            self.bft.pool.entry((command.client, command.seq)).or_insert(wanted);
        }
    }

    /// Lines 14 to 19: what a quorum has prevoted before, or what clients wait for.
    pub(super) fn propose_block(&mut self, now: Mono) -> bool {
        let (round, height, me) = (self.bft.round, self.bft.height(), self.config.id);
        if self.proposer(round) != me || self.bft.proposals.contains_key(&round) {
            return false;
        }
        let (block, seals, valid) = match &self.bft.valid {
            Some((before, block, proof)) => (block.clone(), Vec::new(), Some((*before, proof.clone()))),
            None if self.bft.pool.is_empty() => return false,
            None => {
                let wanted = within_a_block(self.bft.pool.values());
                let (entries, seals) = wanted.map(|one| (one.entry.clone(), one.seal.clone())).unzip();
                (Arc::new(Block { height, by: me, entries }), seals, None)
            }
        };
        let digest = self.config.keys.digest(&*block);
        let seal = self.config.keys.sign(me, &("propose", height, round, digest));
        let proposal = Proposal {
            block: block.clone(),
            digest,
            seals: seals.clone(),
            valid: valid.as_ref().map(|v| v.0),
        };
        self.bft.proposals.insert(round, proposal);
        self.say(BftMessage::Propose { round, block, seals, valid, seal }, now);
        true
    }

    /// Whether all commands are new and their clients', and none is passed over for ever.
    pub(super) fn is_well_formed(&self, block: &Block, seals: &[Seal], now: Mono) -> bool {
        let mut newest = BTreeMap::new();
        let mut bytes = 0;
        let in_order = block.entries.iter().zip(seals).all(|(entry, seal)| {
            let Some(command) = &entry.command else { return false };
            bytes += entry.size();
            let at = (command.client, command.seq);
            let known = self.bft.pool.get(&at).is_some_and(|wanted| wanted.entry == *entry);
            let before = newest.insert(command.client, command.seq);
            let before = before.or(self.bft.newest.get(&command.client).copied()).unwrap_or(0);
            command.seq > before && entry.id == id(command) && (known || self.is_the_clients(command, seal))
        });
        let left_out = |((client, seq), wanted): (&(u64, u64), &Wanted)| {
            now.since(wanted.since) >= PATIENCE && newest.get(client).is_none_or(|newest| newest < seq)
        };
        in_order
            && !block.entries.is_empty()
            && block.entries.len() == seals.len()
            && (is_full(block.entries.len(), bytes) || !self.bft.pool.iter().any(left_out))
    }
}
