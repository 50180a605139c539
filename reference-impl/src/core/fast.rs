//! Fast Paxos (Lamport 2006): Multi-Paxos whose leader lets any node propose.
//!
//! ```text
//! round 4k        classic   the leader prepares all slots and gives the open ones their values
//! round 4k + 1    fast      "any": a proposer sends its value to all; ⌈3N/4⌉ equal votes choose it
//! round 4k + 2    classic   for one slot whose votes differ, or lack: the leader picks
//! ```
//! A value so needs one round trip from any node, unless two meet in a slot. While fewer than
//! ⌈3N/4⌉ nodes answer, the leader proposes everything itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::clients::{Request, Waiter};
use super::command::{Entry, Op, Path, ReadMode};
use super::decides::Decides;
use super::message::{Message, Scope, Vote};
use super::paxos::MultiPaxos;
use super::{Core, Protocol, Role, Snapshot};

/// Multi-Paxos whose leader lets any node propose.
pub(super) struct FastPaxos;

/// The fast round, and what this node does in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    /// The fast round that the leader has opened, and its first slot.
    any: Option<(Ballot, Slot)>,
    /// Own commands, each in its slot.
    offers: BTreeMap<Slot, Offer>,
    /// What was heard of the votes for a slot in the fast round.
    heard: BTreeMap<Slot, BTreeMap<NodeId, Vote>>,
    /// At the leader: slots without a value, and how long it waits for their votes.
    open: BTreeMap<Slot, Mono>,
    /// At the leader: the answers to its question about a single slot.
    asked: BTreeMap<Slot, BTreeMap<NodeId, Option<Vote>>>,
    /// When the latest series of each member's greetings began, and when the member greeted last.
    greetings: BTreeMap<NodeId, (Mono, Mono)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Offer {
    entry: Arc<Entry>,
    again_at: Mono,
}

/// A slot is given this long after its first vote. With less patience the leader would pick where
/// votes are on their way.
const PATIENCE: Duration = Duration::from_millis(40);

fn is_fast(ballot: Ballot) -> bool {
    ballot.round % 4 == 1
}

/// The ballot of the same leader in the round that lies so far behind its first.
fn step(leader: Ballot, rounds: u64) -> Ballot {
    Ballot { round: leader.round + rounds, ..leader }
}

impl Decides for FastPaxos {
    /// A leader does not know what others have proposed and answered: it reads through the log.
    fn command(&self, core: &mut Core, mut request: Request, now: Mono) {
        match &mut request.command.op {
            Op::Get { mode: ReadMode::Quorum, .. } => return core.quorum_read(request, now),
            Op::Get { mode, .. } if core.config.hooks.reads_through_the_log() => *mode = ReadMode::Log,
            Op::Get { .. } => return core.route(request, now),
            _ => {}
        }
        match core.fast_round() {
            Some((ballot, _)) if !matches!(core.role, Role::Leader(_)) && core.votes() => {
                let entry = Arc::new(Entry { id: core.fresh_id(), command: Some(request.command.clone()) });
                core.clients.wait(entry.id, Waiter::proposed(request, ballot, Path::OneRtt, now));
                core.offer(entry, now);
            }
            _ => core.route(request, now),
        }
    }

    fn message(&self, core: &mut Core, from: NodeId, message: Message, now: Mono) {
        match message {
            Message::Accept { ballot, slot, entry, .. } if is_fast(ballot) => {
                core.on_offer(from, Vote { slot, ballot, entry }, now);
            }
            Message::Voted(vote) => core.on_voted(from, vote, now),
            Message::Accepted { ballot, slot } => {
                // The others learn what a classic round chooses by the commit index.
                if let Some(entry) = core.on_accepted(from, ballot, slot, now)
                    && Protocol::FastPaxos.leader_of(ballot) != ballot
                {
                    core.tell_chosen(slot, entry);
                }
            }
            Message::Promise { ballot, scope: Scope::Only(slot), votes, .. } => {
                core.on_answer(from, ballot, slot, votes, now);
            }
            Message::Heartbeat { ballot, any, .. } => {
                MultiPaxos.message(core, from, message, now);
                if core.follows == Some(ballot) {
                    core.hear_any((any > 0).then_some((step(ballot, 1), any)), now);
                }
            }
            other => MultiPaxos.message(core, from, other, now),
        }
    }

    fn tick(&self, core: &mut Core, now: Mono) {
        let due = matches!(&core.role, Role::Leader(leader) if now >= leader.heartbeat_at);
        if due {
            core.open_or_close(now);
        }
        MultiPaxos.tick(core, now);
        let late = core.fast.open.iter().filter(|(_, due)| now >= **due).map(|(slot, _)| *slot);
        for slot in late.collect::<Vec<_>>() {
            core.recover(slot, now);
        }
        let late = core.fast.offers.iter().filter(|(_, offer)| now >= offer.again_at).map(|(slot, _)| *slot);
        for slot in late.collect::<Vec<_>>() {
            core.offer_again(slot, now);
        }
    }

    fn wakeup(&self, core: &Core) -> Mono {
        let open = core.fast.open.values().copied();
        let offers = core.fast.offers.values().map(|offer| offer.again_at);
        open.chain(offers).min().unwrap_or(Mono::NEVER).min(MultiPaxos.wakeup(core))
    }

    /// What has been decided meanwhile is no longer open. An own command that has lost its slot
    /// gets another one. Not before: it could be chosen in two.
    fn advance(&self, core: &mut Core, now: Mono) {
        let applied = core.learner.applied();
        let leads = matches!(core.role, Role::Leader(_));
        let State { offers, heard, open, asked, .. } = &mut core.fast;
        let decided = |slot: &Slot| *slot <= applied || core.learner.chosen(*slot).is_some();
        heard.retain(|slot, _| !decided(slot));
        open.retain(|slot, _| leads && !decided(slot));
        asked.retain(|slot, _| leads && !decided(slot));
        let done: Vec<Slot> = offers.keys().copied().filter(decided).collect();
        for slot in done {
            let Some(offer) = core.fast.offers.remove(&slot) else { continue };
            if core.clients.waits_for(offer.entry.id)
                && core.learner.chosen(slot).is_some_and(|chosen| chosen.id != offer.entry.id)
            {
                core.offer(offer.entry, now);
            }
        }
    }

    fn stand(&self, core: &mut Core, now: Mono) {
        MultiPaxos.stand(core, now);
    }

    fn propose(&self, core: &mut Core, slot: Slot, entry: Arc<Entry>, now: Mono) {
        if core.fast_round().is_some() {
            core.offer(entry, now);
        } else {
            MultiPaxos.propose(core, slot, entry, now);
        }
    }

    fn hear_commit(&self, core: &mut Core, from: NodeId, ballot: Ballot, commit: Slot, now: Mono) {
        MultiPaxos.hear_commit(core, from, ballot, commit, now);
    }

    fn round_after(&self, seen: u64) -> u64 {
        (seen | 3) + 1
    }

    fn outranks(&self, promised: Ballot, ballot: Ballot) -> bool {
        Protocol::FastPaxos.leader_of(promised) > ballot
    }

    fn any_from(&self, core: &Core) -> Option<Slot> {
        core.fast_round().map(|(_, from)| from)
    }

    fn greeted_again(&self, core: &mut Core, member: NodeId, now: Mono) {
        let (first, last) = core.fast.greetings.entry(member).or_insert((now, now));
        if now.since(*last) >= core.config.timing.presence() {
            *first = now;
        }
        *last = now;
    }

    fn installed(&self, core: &mut Core, snapshot: &Snapshot) {
        let later = core.fast.offers.split_off(&(snapshot.slot + 1));
        for offer in std::mem::replace(&mut core.fast.offers, later).into_values() {
            core.answer_unknown(offer.entry.id, "this node was behind and has skipped its slot");
        }
    }
}

impl Core {
    fn fast_quorum(&self) -> usize {
        self.config.hooks.fast_quorum(self.config.nodes.len())
    }

    /// The fast round of the leader that this node follows, if there is one.
    fn fast_round(&self) -> Option<(Ballot, Slot)> {
        let leader = |ballot| Some(self.config.protocol.leader_of(ballot));
        self.fast.any.filter(|(ballot, _)| self.follows == leader(*ballot))
    }

    // --- any node --------------------------------------------------------------------------------

    fn hear_any(&mut self, any: Option<(Ballot, Slot)>, now: Mono) {
        if self.fast.any != any {
            self.fast.any = any;
            self.fast.heard.clear();
            // A slot that the new leader has found free is so for the same command.
            self.fast.offers.values_mut().for_each(|offer| offer.again_at = now);
        }
    }

    /// Proposes a command in the first slot that seems to be free.
    fn offer(&mut self, entry: Arc<Entry>, now: Mono) {
        let Some((ballot, from)) = self.fast_round() else {
            // It has no slot: the leader may find it one.
            if let Some(request) = self.clients.withdraw(entry.id) {
                self.route(request, now);
            }
            return;
        };
        let mut slot = from.max(self.learner.applied() + 1);
        while self.learner.chosen(slot).is_some()
            || self.fast.offers.contains_key(&slot)
            || self.acceptor.vote(slot).is_some_and(|vote| vote.ballot == ballot)
        {
            slot += 1;
        }
        self.clients.offered_once_more(entry.id);
        self.fast.offers.insert(slot, Offer { entry, again_at: now });
        self.send_offer(slot, now);
    }

    /// No answer came. Whether the command has its slot is not known: no other one may be tried.
    fn offer_again(&mut self, slot: Slot, now: Mono) {
        if self.config.hooks.waits_for_its_slot() {
            return self.send_offer(slot, now);
        }
        if let Some(offer) = self.fast.offers.remove(&slot) {
            self.offer(offer.entry, now);
        }
    }

    fn send_offer(&mut self, slot: Slot, now: Mono) {
        let round = self.fast_round();
        let Some(offer) = self.fast.offers.get_mut(&slot) else { return };
        // Without a round, or below it, the leader decides what becomes of the slot.
        offer.again_at = now + self.config.timing.resend;
        let Some((ballot, _)) = round.filter(|(_, from)| slot >= *from) else { return };
        let (entry, commit) = (offer.entry.clone(), self.learner.applied());
        let accept = Message::Accept { ballot, slot, entry, commit };
        self.broadcast(&accept);
        self.send(self.config.id, accept, None);
    }

    /// A node votes once in a fast round for each slot, whatever comes later. It tells the proposer
    /// and the leader what it has voted for.
    fn on_offer(&mut self, from: NodeId, offer: Vote, now: Mono) {
        let Vote { slot, ballot, .. } = offer;
        if !self.votes() {
            return;
        }
        if slot <= self.learner.floor() || self.learner.chosen(slot).is_some() {
            return self.on_fetch(from, slot, now);
        }
        let before = self.acceptor.vote(slot).filter(|vote| vote.ballot == ballot).cloned();
        let vote = match before.filter(|_| self.config.hooks.votes_once_a_round()) {
            Some(vote) => vote,
            None => {
                if self.fast.any.is_none_or(|any| any.0 != ballot || slot < any.1) {
                    return;
                }
                let Ok(record) = self.acceptor.accept(ballot, slot, offer.entry.clone()) else { return };
                self.persist(record.into_iter().collect(), now);
                offer
            }
        };
        self.send_when_durable(from, Message::Voted(vote.clone()));
        if ballot.node != from {
            self.send_when_durable(ballot.node, Message::Voted(vote));
        }
    }

    fn on_voted(&mut self, from: NodeId, vote: Vote, now: Mono) {
        let (slot, quorum, all) = (vote.slot, self.fast_quorum(), self.config.nodes.len());
        let known = slot <= self.learner.applied() || self.learner.chosen(slot).is_some();
        if known || self.fast_round().is_none_or(|(ballot, _)| ballot != vote.ballot) {
            return;
        }
        let votes = self.fast.heard.entry(slot).or_default();
        votes.insert(from, vote);
        let Some(best) = most_voted(votes.values()).cloned() else { return };
        let most = votes.values().filter(|vote| vote.entry == best.entry).count();
        let missing = all - votes.len();
        if most >= quorum {
            self.learn(slot, &best.entry, now);
            self.apply(now);
            self.tell_chosen(slot, best.entry);
        } else if matches!(self.role, Role::Leader(_)) {
            self.fast.open.entry(slot).or_insert(now + PATIENCE);
            if most + missing < quorum {
                self.recover(slot, now);
            }
        }
    }

    // --- the leader ------------------------------------------------------------------------------

    fn tell_chosen(&mut self, slot: Slot, entry: Arc<Entry>) {
        if let Role::Leader(_) = self.role {
            let commit = self.learner.applied();
            self.broadcast(&Message::Chosen { entries: vec![(slot, entry)], commit, last: Ballot::ZERO });
        }
    }

    /// Whether a member keeps greeting, as one does that has lost its disk. That member needs the
    /// leader's next slot to vote again, and in a fast round the leader does not know that slot.
    fn member_lacks_vote(&self, now: Mono) -> bool {
        let presence = self.config.timing.presence();
        let goes_on =
            |(first, last): &(Mono, Mono)| last.since(*first) >= presence && now.since(*last) < presence;
        self.fast.greetings.values().any(goes_on)
    }

    /// Opens a fast round when enough nodes are there and nothing else is under way. When they are
    /// gone, or a member lacks its vote, another phase 1 closes it.
    ///
    /// A vote of the leader's first round is a promise for all later slots. A single slot that is
    /// decided again would take that vote's place on the disk, and the promise with it. So all
    /// votes of the first round are for slots that are decided before others may propose.
    fn open_or_close(&mut self, now: Mono) {
        let Role::Leader(leader) = &self.role else { return };
        let (ballot, next, presence) = (leader.ballot, leader.next, self.config.timing.presence());
        let heard = self.config.nodes.iter().filter(|node| leader.lease.hears(**node, now, presence)).count();
        let enough = heard >= self.fast_quorum() && !self.member_lacks_vote(now);
        let applied = self.learner.applied();
        let idle = leader.queue.is_empty() && self.proposals.is_empty() && applied + 1 == next;
        if self.fast_round().is_some() {
            if !enough {
                self.step_down("too few nodes vote for a fast round to go on", now);
                return self.stand(now);
            }
            // A proposer that is gone may have left a gap.
            if self.learner.last_chosen() > applied {
                self.fast.open.entry(applied + 1).or_insert(now + PATIENCE);
            }
        } else if enough && idle {
            self.hear_any(Some((step(ballot, 1), next)), now);
        }
    }

    /// Decides a single slot (§3.2, coordinated recovery). The votes of the fast round stand for
    /// promises of the next one; who has not voted is asked.
    fn recover(&mut self, slot: Slot, now: Mono) {
        let Role::Leader(leader) = &self.role else { return };
        let ballot = step(leader.ballot, 2);
        self.fast.open.insert(slot, now + self.config.timing.resend);
        if self.proposals.contains_key(&(slot, ballot)) {
            return;
        }
        let answers = self.fast.asked.entry(slot).or_default();
        for (node, vote) in self.fast.heard.get(&slot).into_iter().flatten() {
            answers.entry(*node).or_insert_with(|| Some(vote.clone()));
        }
        if answers.len() >= self.config.quorum() {
            let votes: Vec<Vote> = answers.values().flatten().cloned().collect();
            let value = self.may_be_chosen(&votes).unwrap_or_else(|| self.no_op());
            return self.propose_under(ballot, slot, value, now);
        }
        let silent: Vec<NodeId> =
            self.config.nodes.iter().copied().filter(|node| !answers.contains_key(node)).collect();
        for node in silent {
            self.send(node, Message::Prepare { ballot, scope: Scope::Only(slot) }, None);
        }
    }

    /// The value that a majority's votes for a slot leave possible. Any will do if there is none.
    fn may_be_chosen(&self, votes: &[Vote]) -> Option<Arc<Entry>> {
        let vote = if self.config.hooks.counts_fast_votes() {
            most_voted(votes.iter())
        } else {
            votes.iter().max_by_key(|vote| vote.ballot)
        };
        vote.map(|vote| vote.entry.clone()).filter(|_| self.heeds_votes())
    }

    fn heeds_votes(&self) -> bool {
        self.config.hooks.heeds_fast_votes()
    }

    fn on_answer(&mut self, from: NodeId, ballot: Ballot, slot: Slot, votes: Vec<Vote>, now: Mono) {
        let asked = matches!(&self.role, Role::Leader(leader) if step(leader.ballot, 2) == ballot);
        if asked && slot > self.learner.applied() && self.learner.chosen(slot).is_none() {
            let answers = self.fast.asked.entry(slot).or_default();
            answers.insert(from, votes.into_iter().next());
            if answers.len() >= self.config.quorum() {
                self.recover(slot, now);
            }
        }
    }
}

/// Which value may have been chosen (rule O4 of the paper): of the votes of the highest round the
/// most frequent. A value with ⌈3N/4⌉ votes has more than half of those that any majority reports.
pub(super) fn most_voted<'a>(votes: impl Iterator<Item = &'a Vote> + Clone) -> Option<&'a Vote> {
    let alike = |vote: &Vote| {
        votes.clone().filter(|other| (other.ballot, &other.entry) == (vote.ballot, &vote.entry)).count()
    };
    votes.clone().max_by_key(|vote| (vote.ballot, alike(vote)))
}

#[cfg(test)]
mod tests;
