//! Cheap Paxos (Lamport, Massa 2004): Multi-Paxos with members that have little to do.
//!
//! ```text
//! 1 2 | 3     1 and 2 are a majority: 3 is auxiliary, and left alone while they answer
//! 1 ✗ | 3     2 is silent: 3 is asked, too, and with its vote the members become {1}
//! 1 2 | 3     2 greets again: the members become {1, 2, 3}
//! ```
//! Of 2F + 1 members F are auxiliary: those with the highest numbers. The cluster survives the loss
//! of F main members if they are lost one after the other, with time for a change of the members in
//! between.

use std::sync::Arc;

use sorted::Set;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::clients::Request;
use super::command::{Command, Entry, Op};
use super::config::Config;
use super::decides::Decides;
use super::members::{Members, Nodes};
use super::message::Message;
use super::paxos::MultiPaxos;
use super::{Core, Record, Role};

/// Multi-Paxos with members that have little to do.
pub(super) struct CheapPaxos;

/// The members that there are when nothing has failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    all: Arc<Nodes>,
    auxiliary: Set<NodeId>,
}

/// A leader that has heard of no majority for so many heartbeats asks the auxiliary members, too.
const SILENCE: u32 = 3;

impl State {
    pub(super) fn new(config: &Config) -> Self {
        let auxiliary = config.nodes.iter().rev().take((config.nodes.len() - 1) / 2).copied().collect();
        State { all: config.members.clone(), auxiliary }
    }
}

impl Decides for CheapPaxos {
    fn message(&self, core: &mut Core, from: NodeId, message: Message, now: Mono) {
        match message {
            Message::Accept { ballot, slot, .. } if !core.keeps_entries() => {
                core.send(from, Message::Accepted { ballot, slot }, None);
            }
            Message::Accept { ref entry, .. } if entry.is_change() && !core.keeps_its_votes() => {
                drop(core.acceptor.cut(0));
                core.persist(vec![Record::Cut { from: 0 }], now);
                MultiPaxos.message(core, from, message, now);
            }
            message => MultiPaxos.message(core, from, message, now),
        }
    }

    fn tick(&self, core: &mut Core, now: Mono) {
        let due = matches!(&core.role, Role::Leader(leader) if now >= leader.heartbeat_at);
        if matches!(core.role, Role::Follower) && now >= core.election_at && !core.is_main() {
            // It may be a member no more, which none of the others would tell it.
            let from = core.learner.applied() + 1;
            core.broadcast(&Message::Fetch { from });
        }
        MultiPaxos.tick(core, now);
        if due {
            core.mend_members(now);
        }
    }

    fn wakeup(&self, core: &Core) -> Mono {
        MultiPaxos.wakeup(core)
    }

    fn stand(&self, core: &mut Core, now: Mono) {
        MultiPaxos.stand(core, now);
    }

    fn propose(&self, core: &mut Core, slot: Slot, entry: Arc<Entry>, now: Mono) {
        MultiPaxos.propose(core, slot, entry, now);
    }

    fn hear_commit(&self, core: &mut Core, from: NodeId, ballot: Ballot, commit: Slot, now: Mono) {
        MultiPaxos.hear_commit(core, from, ballot, commit, now);
    }

    fn spares(&self, core: &Core, node: NodeId, now: Mono) -> bool {
        let quiet = match &core.role {
            Role::Leader(leader) => {
                // A quorum that needed an auxiliary member does not show that the main ones answer.
                let mut mains = core.config.nodes.difference(&core.cheap.auxiliary);
                now.since(leader.lease.last_quorum()) <= core.config.timing.heartbeat * SILENCE
                    && mains.all(|main| leader.lease.keeps_up(*main))
            }
            _ => true,
        };
        quiet && core.cheap.auxiliary.contains(&node)
    }
}

impl Core {
    fn is_main(&self) -> bool {
        !self.cheap.auxiliary.contains(&self.config.id)
    }

    /// An auxiliary member keeps what it votes for, like any other: a main one may be gone for
    /// ever.
    fn keeps_entries(&self) -> bool {
        self.is_main() || self.config.hooks.auxiliaries_keep_entries()
    }

    /// An auxiliary member is released by a change that is chosen, not by one that is proposed.
    fn keeps_its_votes(&self) -> bool {
        self.is_main() || self.config.hooks.auxiliaries_remember()
    }

    /// Takes a main member that is silent out of the members, and one that greets again back in,
    /// with as many auxiliary ones as leave the main ones a majority. Only a chosen change removes
    /// a node: silence alone proves nothing.
    fn mend_members(&mut self, now: Mono) {
        let Role::Leader(leader) = &self.role else { return };
        let presence = self.config.timing.presence();
        if leader.stop.is_some() || now.since(leader.since) < presence * 2 {
            return;
        }
        let is_here = |node: &NodeId| {
            let member = self.config.nodes.contains(node);
            let guest = || self.joining.guest(*node, now, presence).is_some();
            *node == self.config.id || if member { leader.lease.hears(*node, now, presence) } else { guest() }
        };
        let (spare, main): (Vec<NodeId>, Vec<NodeId>) =
            self.cheap.all.keys().partition(|node| self.cheap.auxiliary.contains(node));
        let main: Vec<NodeId> = main.into_iter().filter(is_here).collect();
        // An auxiliary member is heard of so seldom that one which is a member already will do.
        let mut spare: Vec<NodeId> =
            spare.into_iter().filter(|node| self.config.nodes.contains(node) || is_here(node)).collect();
        spare.sort_by_key(|node| !is_here(node));
        spare.truncate(main.len().saturating_sub(1));
        if spare.len() < main.len().saturating_sub(1).min(self.cheap.auxiliary.len()) {
            return;
        }
        let wanted: Set<NodeId> = main.iter().chain(&spare).copied().collect();
        let mains = |nodes: &Set<NodeId>| nodes.difference(&self.cheap.auxiliary).count();
        if mains(&wanted) == mains(&self.config.nodes) && main.iter().all(|n| self.config.nodes.contains(n)) {
            return;
        }
        let nodes =
            wanted.iter().filter_map(|node| Some((*node, self.cheap.all.get(node)?.clone()))).collect();
        self.change_members(nodes, now);
    }

    fn change_members(&mut self, nodes: Nodes, now: Mono) {
        let config = self.config.number;
        if !self.config.hooks.changes_members_by_the_log() {
            let members = Members { config: config + 1, since: self.learner.applied(), nodes };
            return self.enter(&members, now);
        }
        let command = Command { client: 0, seq: 0, op: Op::Reconfigure { from: config, nodes } };
        self.route(Request::own(command, now, now + self.config.timing.deadline), now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::{Durable, Input, Protocol, testing};
    use std::time::Duration;

    /// One that was taken out of the members while it was down would otherwise wait for ever.
    #[test]
    fn an_auxiliary_member_that_hears_nothing_does_not_stand_but_asks() {
        let mut durable = Durable::default();
        durable.begin_incarnation(Duration::ZERO);
        durable.known = [(1, 1), (2, 1)].into();
        let mut core = Core::new(Config::new(3, 1..=3, Protocol::CheapPaxos), durable, Mono(0));
        let sent = testing::sent(testing::step(&mut core, Mono(5_000_000_000), Input::Tick));
        let asked = |to| sent.contains(&(to, Message::Fetch { from: 1 }));
        assert!(asked(1) && asked(2), "{sent:?}");
        assert!(!sent.iter().any(|(_, message)| matches!(message, Message::Prepare { .. })), "{sent:?}");
    }

    /// The main member that has the other copy may be gone for ever.
    #[test]
    fn an_auxiliary_member_keeps_its_votes_while_a_change_is_only_proposed() {
        let mut core = testing::node(3, Protocol::CheapPaxos, Durable::default());
        core.cheap.auxiliary = [1].into();
        for (slot, op) in [(1, testing::put(1)), (2, Op::Reconfigure { from: 0, nodes: Nodes::new() })] {
            let (ballot, entry) = (testing::ballot(1, 2), testing::entry(slot, Some(op)));
            testing::tell(&mut core, 2, Message::Accept { ballot, slot, entry, commit: 0 });
        }
        assert_eq!(core.acceptor.votes_from(1).count(), 2);
    }

    #[test]
    fn a_new_leader_gives_the_main_members_two_seconds_to_answer() {
        let mut core = testing::node(3, Protocol::CheapPaxos, Durable::default());
        testing::elect(&mut core);
        for (millis, removes) in [(1_999, false), (2_000, true)] {
            core.mend_members(testing::ms(millis));
            assert_eq!(core.proposals.values().any(|proposal| proposal.entry.is_change()), removes);
        }
    }
}
