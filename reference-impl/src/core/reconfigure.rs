//! Membership changes by a stop-sign: a log entry that ends a configuration and names the next.
//!
//! ```text
//! slot        …  810   811   812 = stop-sign(0 → {1, 2, 3, 4, 5})   813   814  …
//! decided by     {1, 2, 3} ─────────────────────────────────────┤ {1, 2, 3, 4, 5}, after a new phase 1
//! ```
//!
//! Stoppable Paxos (Lamport, Malkhi, Zhou 2008), in the form of OmniPaxos (Ng, Haridi, Carbone
//! 2023). One change at a time, under Multi-Paxos and Cheap Paxos.

use std::collections::BTreeMap;
use std::sync::Arc;

use sorted::Set;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::command::{Entry, Failure, Op};
use super::leader::Leader;
use super::members::{self, Members, Nodes};
use super::message::Message;
use super::{Core, Effect, Note, Role};

/// What a phase 1 has found, by slot: under which ballot, and what.
pub(super) type Found = BTreeMap<Slot, (Ballot, Arc<Entry>)>;

/// Clears the way behind a stop-sign of configuration `config`, or the stop-sign itself. Returns
/// its slot, if one stays.
///
/// A leader proposes nothing behind a stop-sign that it has proposed. When a new leader finds a
/// stop-sign in its phase 1, as the vote of ballot `b` for slot `s`, there are two cases:
/// - There is a vote behind `s` under a ballot above `b`. The leader of that ballot proposed behind
///   `s`, so it had no stop-sign at `s`: its phase 1 reported none there, so none was, or can be,
///   chosen there below its ballot. No other value is chosen at `s` either, or it would have been
///   reported. So the slot is free, and gets a no-op. A value that is known to be chosen behind
///   `s`, while the value of `s` is not, counts as such a vote: it was decided in this
///   configuration, because chosen values are learned without gaps only (see `catchup`).
/// - There is no such vote. Then nothing is, or can be, chosen behind `s`: not under a ballot above
///   `b`, or a vote would have been reported; not under `b`, whose leader proposed nothing there;
///   not below `b`, because the phase 1 of `b` found nothing there, or dropped it for this same
///   reason. So the stop-sign stays, and what is reported behind it is dropped.
pub(super) fn settle_stop_sign(found: &mut Found, config: u64) -> Option<Slot> {
    let stops: Vec<Slot> =
        found.iter().filter(|(_, (_, entry))| entry.ends(config)).map(|(slot, _)| *slot).collect();
    for slot in stops {
        let under = found[&slot].0;
        if found.range(slot + 1..).any(|(_, (ballot, _))| *ballot > under) {
            found.remove(&slot);
        } else {
            found.split_off(&(slot + 1));
            return Some(slot);
        }
    }
    None
}

impl Core {
    /// Whether this node is one of those that decide.
    pub fn is_member(&self) -> bool {
        self.config.nodes.contains(&self.config.id)
    }

    /// Number of the configuration that this node is in.
    pub fn configuration(&self) -> u64 {
        self.config.number
    }

    /// Its nodes and their addresses.
    pub fn members(&self) -> &Arc<Nodes> {
        &self.config.members
    }

    /// `from` is in another configuration than this node. The one that is behind has something to
    /// fetch.
    pub(super) fn other_configuration(&mut self, from: NodeId, message: &Message, config: u64, now: Mono) {
        if from == self.config.id {
            // The node has gone on since it told itself.
        } else if config > self.config.number {
            self.want(self.learner.applied() + 1, from, now);
        } else if message.is_question() {
            let commit = self.learner.applied();
            self.send(from, Message::Chosen { entries: Vec::new(), commit, last: Ballot::ZERO }, None);
        }
    }

    /// A leader is asked for a change: fills in which disks are meant.
    ///
    /// # Errors
    /// Why it must not be proposed. `Ok(false)`: it was made already.
    pub(super) fn admit_change(&self, from: u64, nodes: &mut Nodes, now: Mono) -> Result<bool, Failure> {
        let Role::Leader(leader) = &self.role else { return Err(Failure::NotLeader) };
        let current = self.config.members.clone();
        if from != self.config.number {
            let number = self.config.number;
            if from + 1 == number && members::are_same(nodes, &current) {
                return Ok(false);
            }
            let why = format!(
                "it is to replace configuration {from}, but this is configuration {number}; look at the members again"
            );
            return Err(Failure::Invalid(why));
        }
        if members::are_same(nodes, &current) {
            return Err(Failure::Invalid("these are the members already".to_owned()));
        }
        let waits = |request: &super::clients::Request| matches!(request.command.op, Op::Reconfigure { .. });
        if leader.stop.is_some() || leader.queue.iter().any(waits) {
            return Err(Failure::Overloaded("another change of the members is under way"));
        }
        self.name_disks(leader, nodes, now).map(|()| true).map_err(|why| {
            if now.since(leader.since) < self.config.timing.presence() {
                // They may be about to be heard of for the first time.
                return Failure::Overloaded(
                    "the leader was just elected and has not heard of enough members; ask again in a second",
                );
            }
            Failure::Invalid(why)
        })
    }

    /// Says of each node that is added which disk is meant.
    ///
    /// The new configuration must be able to elect a leader, or no other change could follow. A
    /// member may have lost its disk or be down, and so have no vote when the configuration begins.
    /// Therefore each added node must have greeted the leader lately. A majority of the new members
    /// must be added nodes, or have lately acknowledged the leader's heartbeats, which takes a
    /// vote. Later failures are for the new configuration to bear, like any others: less than a
    /// majority may lose its disks.
    ///
    /// # Errors
    /// Why there might be no leader after the change.
    fn name_disks(&self, leader: &Leader, nodes: &mut Nodes, now: Mono) -> Result<(), String> {
        let (current, presence) = (&self.config.members, self.config.timing.presence());
        for (node, member) in nodes.iter_mut() {
            member.born = match (current.get(node), self.joining.guest(*node, now, presence)) {
                (Some(known), _) => known.born,
                (None, Some(epoch)) => epoch,
                (None, None) => return Err(self.why_no_guest(*node)),
            };
        }
        let votes = |node: &NodeId| *node == self.config.id || leader.lease.hears(*node, now, presence);
        let silent: Vec<NodeId> =
            nodes.keys().copied().filter(|node| current.contains_key(node) && !votes(node)).collect();
        if (nodes.len() - silent.len()) * 2 <= nodes.len() {
            let (all, need) = (nodes.len(), nodes.len() / 2 + 1);
            return Err(format!(
                "of the {all} members that there would be, {need} must be up and have a vote, and {silent:?} do not answer as one; start them, or name others"
            ));
        }
        Ok(())
    }

    fn why_no_guest(&self, node: NodeId) -> String {
        match self.joining.knows(node) {
            None => format!(
                "node {node} has never been heard of; start it with --join first, and give it a --peer for each member"
            ),
            Some(_) => format!(
                "node {node} has not greeted this leader within the last {:?}; start it, with a --peer for each member if its directory is empty, or wait for it, and ask again",
                self.config.timing.presence()
            ),
        }
    }

    /// Goes on to the configuration that the applied prefix says, if this node is not in it
    /// already.
    ///
    /// A ballot belongs to a configuration ([`Ballot::config`]), and all ballots of a later
    /// configuration are higher. A node is in the configuration that its *applied* prefix says, and
    /// hears messages of that one only. A node that is behind learns so from the others' messages,
    /// and fetches what it has missed. So promises, votes, leases and confirmations count among the
    /// nodes of one configuration. No quorum of a configuration is possible before a quorum has
    /// applied the stop-sign that begins it, and a vote of an earlier configuration never outranks
    /// one of a later.
    pub(super) fn follow_configuration(&mut self, now: Mono) {
        let Some(members) = self.learner.machine().members().cloned() else { return };
        if members.config == self.config.number {
            return;
        }
        self.enter(&members, now);
    }

    /// Enters a configuration.
    ///
    /// No lease of the configuration before is in use by then. A leader reads nothing from its
    /// memory once it has proposed a stop-sign. (If it inherited the stop-sign, it has not read
    /// from its memory before either.) A node can learn that a stop-sign is chosen only from a
    /// leader that has proposed it, and earlier leaders had lost their leases before that leader
    /// was elected. The grants are kept nevertheless, until the leader gives them back or they run
    /// out.
    pub(super) fn enter(&mut self, members: &Members, now: Mono) {
        let mut all = self.config.nodes.clone();
        let leading = match &self.role {
            Role::Leader(leader) => Some((leader.ballot, leader.lease.newest_first())),
            _ => None,
        };
        self.config.enter(members);
        all.extend(self.config.nodes.iter().copied());
        all.remove(&self.config.id);
        self.effects.push(Effect::Members(self.config.members.clone()));
        let (config, member) = (members.config, self.is_member());
        self.effects.push(Note::Configuration { config, since: members.since, member }.into());
        // Whatever is still open lies behind the stop-sign, and was proposed in the configuration
        // that it has ended.
        for proposal in std::mem::take(&mut self.proposals).into_values() {
            self.answer_unknown(proposal.entry.id, "it was not chosen before the members changed");
        }
        (self.open_bytes, self.resend_due) = (0, Mono::NEVER);
        self.follows = None;
        if !matches!(self.role, Role::Follower) {
            self.step_down("the members have changed", now);
        }
        self.restart_quorum_reads(now);
        self.joining.enter(now);
        // What was applied is on the disk before anything is promised in the new configuration.
        self.persist(Vec::new(), now);
        self.reset_election(now);
        self.try_to_vote(now);
        if let Some((ballot, newest)) = leading {
            self.last_words(members.since, ballot, &newest, &all, now);
        }
    }

    /// What the leader of the configuration before does at its end: tells everyone, and sees to it
    /// that a node stands at once.
    fn last_words(&mut self, stop: Slot, ballot: Ballot, newest: &[NodeId], all: &Set<NodeId>, now: Mono) {
        let entries = self.learner.chosen(stop).map(|entry| vec![(stop, entry.clone())]).unwrap_or_default();
        for node in all {
            self.send(
                *node,
                Message::Chosen { entries: entries.clone(), commit: stop, last: Ballot::ZERO },
                None,
            );
        }
        if self.may_stand() && matches!(self.role, Role::Follower) {
            return self.decider().stand(self, now);
        }
        let stays = newest.iter().find(|node| self.config.nodes.contains(node)).copied();
        let Some(to) = stays.or(self.config.nodes.first().copied()) else { return };
        self.grant.release(ballot);
        for node in all {
            self.send(*node, Message::Release { ballot, to }, None);
        }
    }
}

#[cfg(test)]
mod tests;
