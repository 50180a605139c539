//! Raft (Ongaro, Ousterhout 2014): one leader's log, which the others copy.
//!
//! ```text
//! leader, term 3    8:2   9:3  10:3  11:3       AppendEntries{after 9:3, 10:3 11:3} ─→
//! a follower        8:2   9:3                   has 9:3, takes the rest            ─→ Appended{11}
//! another           8:2   9:2  10:2             has another entry there, refuses   ─→ is sent more, and cuts what differs
//! ```
//!
//! In the words of the other protocols a term is the round of a ballot, the vote of a term is a
//! promise, and an entry of the log is a vote for a slot. A leader's lease, heartbeats, queue and
//! reads are those of Multi-Paxos.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::ballot::{Ballot, Mono, NodeId, Slot};
use super::command::Entry;
use super::decides::Decides;
use super::leader::Leader;
use super::message::{Message, RaftMessage, Scope, Vote};
use super::{Core, Durable, Note, Record, Role, Snapshot};

/// One leader's log, which the others copy.
pub(super) struct Raft;

/// What Raft remembers besides promises and votes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct State {
    candidate: Option<Candidate>,
    /// At the leader: how far the members' logs are known to be the leader's.
    members: BTreeMap<NodeId, Progress>,
    /// Up to this slot the own log is that of the leader of this ballot.
    compared: (Ballot, Slot),
    /// The newest entry that the log has forgotten: a snapshot stands for what was before.
    base: End,
}

/// An entry as the end of a log. Of two logs the one whose end is greater is newer (§5.4.1).
type End = (Ballot, Slot);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Candidate {
    ballot: Ballot,
    /// It only asks who would vote for it (Ongaro's thesis, §9.6).
    pre: bool,
    votes: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Progress {
    /// Up to here it is the leader's log.
    matched: Slot,
    /// From here on everything is sent again if no answer comes.
    again: Slot,
    /// What is sent next.
    next: Slot,
    /// Nothing more is sent before there is an answer.
    waits: bool,
    due: Mono,
    patience: Duration,
}

/// Entries in one message, and their bytes, roughly.
const BATCH: usize = 64;
const BATCH_BYTES: usize = 1 << 20;

impl Decides for Raft {
    fn message(&self, core: &mut Core, from: NodeId, message: Message, now: Mono) {
        match message {
            Message::Raft(RaftMessage::RequestVote { pre, ballot, last }) => {
                core.on_request_vote(from, pre, ballot, last, now);
            }
            Message::Raft(RaftMessage::Vote { pre, ballot, promised, granted }) => {
                core.top_round = core.top_round.max(promised.round);
                if granted {
                    core.on_vote(from, pre, ballot, now);
                }
            }
            Message::Raft(RaftMessage::AppendEntries { ballot, after, entries, commit }) => {
                core.on_append_entries(from, ballot, after, entries, commit, now);
            }
            Message::Raft(RaftMessage::Appended { ballot, taken, slot }) => {
                core.on_appended(from, ballot, taken, slot, now);
            }
            Message::Heartbeat { ballot, commit, round, lease, .. } => {
                core.on_heartbeat(from, ballot, commit, round, lease, now);
            }
            Message::HeartbeatAck { ballot, round } => core.on_heartbeat_ack(from, ballot, round, now),
            Message::Nack { ballot, promised, .. } => {
                core.top_round = core.top_round.max(promised.round);
                if self.outranks(promised, ballot) {
                    core.outbid(ballot, now);
                }
            }
            _ => {}
        }
    }

    fn tick(&self, core: &mut Core, now: Mono) {
        if let Role::Leader(_) = core.role {
            core.leader_tick(now);
            core.send_again(now);
        } else if now >= core.election_at {
            if core.may_stand() { core.ask_for_votes(true, now) } else { core.reset_election(now) }
        }
    }

    fn wakeup(&self, core: &Core) -> Mono {
        let Role::Leader(leader) = &core.role else { return core.election_at };
        let again = core.raft.members.values().map(|progress| progress.due).min().unwrap_or(Mono::NEVER);
        leader.wakeup(core.config.timing.lease).min(again)
    }

    fn stand(&self, core: &mut Core, now: Mono) {
        core.ask_for_votes(false, now);
    }

    fn propose(&self, core: &mut Core, slot: Slot, entry: Arc<Entry>, now: Mono) {
        core.append(slot, entry, now);
    }

    /// One vote a term: who of a term's candidates has it does not matter to their leader.
    fn outranks(&self, promised: Ballot, ballot: Ballot) -> bool {
        promised.round > ballot.round
    }

    /// What is chosen is what the leader's log has there: so only as far as the own was compared.
    fn hear_commit(&self, core: &mut Core, from: NodeId, ballot: Ballot, commit: Slot, now: Mono) {
        if !core.votes() {
            return core.want(commit, from, now);
        }
        if core.follows == Some(ballot) {
            core.raft.candidate = None;
        }
        let (leader, compared) = core.raft.compared;
        if leader == ballot {
            core.commit_to(commit.min(compared), now);
        }
    }

    fn takes_chosen(&self, core: &Core) -> bool {
        // A log needs the term of each entry. A node without a vote needs no log.
        core.joining.learns()
    }

    fn recovered(&self, core: &mut Core, durable: &Durable) {
        // The log may be one of before a snapshot of another node.
        let before = |snapshot: &&Arc<Snapshot>| durable.truncated.max(durable.commit) < snapshot.slot;
        if let Some(snapshot) = durable.snapshot.as_ref().filter(before) {
            core.continue_from(snapshot, durable.votes.get(&snapshot.slot).cloned());
        }
        let snapshot = durable.snapshot.as_ref().map(|snapshot| snapshot.end()).unwrap_or_default();
        let first = core.acceptor.votes_from(1).next().map(|vote| (vote.ballot, vote.slot));
        // An entry can be sent only with the term of the entry before it. Unless the snapshot has
        // that term, the first entry counts as forgotten. Such an entry is committed.
        core.raft.base = first.filter(|first| first.1 != snapshot.1 + 1).unwrap_or(snapshot);
    }

    /// The own log begins with the last entry that was applied, under the ballot that the others
    /// know it by. Under any other one it would pass for another leader's entry.
    fn votes_again(&self, core: &mut Core) -> Option<Vec<Record>> {
        let slot = core.learner.applied();
        if slot == 0 || core.acceptor.last_slot() >= slot {
            return Some(Vec::new());
        }
        let (ballot, _) = Some(core.raft.base).filter(|base| base.1 == slot)?;
        let entry = core.learner.chosen(slot).cloned();
        Some(entry.map(|entry| core.acceptor.append(Vote { slot, ballot, entry })).into_iter().collect())
    }

    fn learned(&self, core: &mut Core, end: End) {
        core.raft.base = end;
    }

    fn installed(&self, core: &mut Core, snapshot: &Snapshot) {
        core.continue_from(snapshot, core.acceptor.vote(snapshot.slot).cloned());
        core.raft.base = snapshot.end();
    }

    fn forgets(&self, core: &mut Core, floor: Slot) {
        if let Some(ballot) = core.ballot_at(floor) {
            core.raft.base = (ballot, floor);
        }
    }

    fn ballot_of(&self, core: &Core, slot: Slot) -> Ballot {
        core.ballot_at(slot).unwrap_or_default()
    }
}

impl Snapshot {
    fn end(&self) -> End {
        (self.ballot, self.slot)
    }
}

impl Core {
    /// Where the own log ends.
    fn log_end(&self) -> End {
        let last = self.acceptor.vote(self.acceptor.last_slot()).map(|vote| (vote.ballot, vote.slot));
        last.unwrap_or(self.raft.base)
    }

    /// Under which ballot an entry was appended first; `None` if there is none, or it is forgotten.
    fn ballot_at(&self, slot: Slot) -> Option<Ballot> {
        let vote = self.acceptor.vote(slot).map(|vote| vote.ballot);
        vote.or_else(|| (self.raft.base.1 == slot).then_some(self.raft.base.0))
    }

    /// A snapshot takes the place of the log's beginning. The rest of the log stays only if it
    /// continues the snapshot: if the log has, or had, the same last entry (§7).
    fn continue_from(&mut self, snapshot: &Snapshot, own: Option<Vote>) {
        if own.is_none_or(|own| own.ballot != snapshot.ballot) {
            // The log on the disk is about to be replaced as a whole.
            drop(self.cut(0));
        }
    }

    // --- elections -------------------------------------------------------------------------------

    /// Asks for the votes of a term above everything seen; or, with `pre`, whether there would be
    /// enough. A node that comes back from a partition so unseats no leader.
    fn ask_for_votes(&mut self, pre: bool, now: Mono) {
        let ballot = Ballot { round: self.next_round(), node: self.config.id };
        let last = self.log_end();
        self.follows = None;
        self.raft.candidate = Some(Candidate { ballot, pre, votes: BTreeSet::new() });
        self.reset_election(now);
        if !pre {
            self.effects.push(Note::Candidate { ballot, after: last.1 }.into());
            self.promise(ballot, now);
        }
        self.broadcast(&Message::Raft(RaftMessage::RequestVote { pre, ballot, last }));
        let own = RaftMessage::Vote { pre, ballot, promised: ballot, granted: true };
        // It counts when it is on the disk.
        self.send_when_durable(self.config.id, Message::Raft(own));
    }

    /// This node's vote of that term is given.
    fn promise(&mut self, ballot: Ballot, now: Mono) {
        if let Ok(Some(record)) = self.acceptor.prepare(ballot, Scope::From(0))
            && self.config.hooks.writes_promises()
        {
            self.persist(vec![record], now);
        }
    }

    /// A node has one vote in each term, and gives it to no log that is older than its own: so a
    /// leader has everything that was committed (§5.4.1). It helps no candidate while its leader
    /// has a lease.
    fn on_request_vote(&mut self, from: NodeId, pre: bool, ballot: Ballot, last: End, now: Mono) {
        if !self.votes() || !self.lease_left(from, now).is_zero() {
            return;
        }
        let promised = self.acceptor.highest_promise();
        let granted = (ballot.round > promised.round || ballot == promised) && self.may_lead(last);
        if !pre {
            self.top_round = self.top_round.max(ballot.round);
        }
        if granted && !pre {
            self.promise(ballot, now);
            self.yield_to(ballot, now);
        }
        // A refusal that hides a higher term would be repeated for ever.
        let promised = self.acceptor.highest_promise();
        self.send_when_durable(from, Message::Raft(RaftMessage::Vote { pre, ballot, promised, granted }));
    }

    /// Whether a log that ends so has all that this node knows.
    fn may_lead(&self, last: End) -> bool {
        self.is_as_new(last) || !self.config.hooks.compares_logs()
    }

    fn is_as_new(&self, last: End) -> bool {
        let own = self.log_end();
        if self.config.hooks.compares_terms_first() { last >= own } else { last.1 >= own.1 }
    }

    fn on_vote(&mut self, from: NodeId, pre: bool, ballot: Ballot, now: Mono) {
        let (quorum, me) = (self.config.quorum(), self.config.id);
        let Some(candidate) = &mut self.raft.candidate else { return };
        // It may have voted for another one since.
        if (candidate.ballot, candidate.pre) != (ballot, pre)
            || !pre && self.acceptor.highest_promise() != ballot
        {
            return;
        }
        candidate.votes.insert(from);
        if candidate.votes.len() < quorum || !candidate.votes.contains(&me) {
            return;
        }
        if pre { self.ask_for_votes(false, now) } else { self.lead_term(ballot, now) }
    }

    /// Leads. Entries of earlier terms are committed by one of this term only (§5.4.2), so the
    /// leader appends one at once. It is the barrier for reads, too.
    fn lead_term(&mut self, ballot: Ballot, now: Mono) {
        let (applied, last) = (self.learner.applied(), self.log_end().1);
        let barrier = last + 1;
        self.raft.candidate = None;
        self.elections_won += 1;
        self.role = Role::Leader(Box::new(Leader::new(ballot, barrier, None, now)));
        self.effects.push(Note::Elected { ballot, reproposed: (last - applied) as usize, barrier }.into());
        self.open_bytes = self.acceptor.votes_from(applied + 1).map(|vote| vote.entry.size()).sum();
        let patience = self.config.timing.resend;
        let progress =
            Progress { matched: 0, again: barrier, next: barrier, waits: false, due: Mono::NEVER, patience };
        self.raft.members = self.config.nodes.iter().map(|node| (*node, progress.clone())).collect();
        let no_op = self.no_op();
        self.append(barrier, no_op, now);
        self.hear_leader(ballot, now);
        self.send_heartbeats(now);
    }

    // --- the leader ------------------------------------------------------------------------------

    /// Adds an entry to the leader's log, and sends it to all.
    fn append(&mut self, slot: Slot, entry: Arc<Entry>, now: Mono) {
        let Role::Leader(leader) = &self.role else { return };
        let ballot = leader.ballot;
        self.open_bytes += entry.size();
        let record = self.acceptor.append(Vote { slot, ballot, entry });
        self.persist(vec![record], now);
        self.tell_appended(self.config.id, ballot, slot);
        let others: Vec<NodeId> = self.config.others().collect();
        others.into_iter().for_each(|node| self.copy_to(node, now));
    }

    /// The log is that of the leader of `ballot` up to `slot`: told once it is so on the disk.
    fn tell_appended(&mut self, to: NodeId, ballot: Ballot, slot: Slot) {
        let appended = Message::Raft(RaftMessage::Appended { ballot, taken: true, slot });
        if self.config.hooks.syncs_acceptances() {
            self.send_when_durable(to, appended);
        } else {
            self.send(to, appended, None);
        }
    }

    /// Sends a member what it has not been sent yet, as much as fits.
    fn copy_to(&mut self, to: NodeId, now: Mono) {
        let Role::Leader(leader) = &self.role else { return };
        let (ballot, commit) = (leader.ballot, self.learner.applied());
        let Some(progress) = self.raft.members.get(&to).filter(|progress| !progress.waits) else { return };
        // What is forgotten here cannot be sent: perhaps the member has it.
        let from = progress.next.max(self.raft.base.1 + 1);
        let mut size = 0;
        let fits = |vote: &&Vote| {
            let fits = size < BATCH_BYTES;
            size += vote.entry.size();
            fits
        };
        let entries: Vec<Vote> =
            self.acceptor.votes_from(from).take(BATCH).take_while(fits).cloned().collect();
        let Some(last) = entries.last().map(|vote| vote.slot) else { return };
        let after = (self.ballot_at(from - 1).unwrap_or_default(), from - 1);
        if let Some(progress) = self.raft.members.get_mut(&to) {
            progress.next = last + 1;
            progress.due = progress.due.min(now + progress.patience);
        }
        let append = RaftMessage::AppendEntries { ballot, after, entries, commit };
        self.send(to, Message::Raft(append), None);
    }

    /// Sends again what was not answered in time, each time with twice the patience.
    fn send_again(&mut self, now: Mono) {
        let late = |(node, progress): (&NodeId, &Progress)| (now >= progress.due).then_some(*node);
        let late: Vec<NodeId> = self.raft.members.iter().filter_map(late).collect();
        for node in late {
            if let Some(progress) = self.raft.members.get_mut(&node) {
                progress.patience = (progress.patience * 2).min(Duration::from_secs(1));
                progress.due = Mono::NEVER;
            }
            self.copy_again(node, now);
        }
    }

    /// Goes back to where the logs may part, and sends nothing more until there is an answer.
    fn copy_again(&mut self, node: NodeId, now: Mono) {
        let Some(progress) = self.raft.members.get_mut(&node) else { return };
        let again = progress.again;
        (progress.next, progress.waits) = (again, false);
        if again <= self.raft.base.1 {
            self.offer_snapshot(node, again, now);
        }
        self.copy_to(node, now);
        if let Some(progress) = self.raft.members.get_mut(&node) {
            progress.waits = progress.next > again;
        }
    }

    /// A member's log is the leader's up to `slot`; or it is not what it would have to be, and
    /// might be up to `slot`.
    fn on_appended(&mut self, from: NodeId, ballot: Ballot, taken: bool, slot: Slot, now: Mono) {
        let (last, resend) = (self.log_end().1, self.config.timing.resend);
        if !matches!(&self.role, Role::Leader(leader) if leader.ballot == ballot) {
            return;
        }
        let Some(progress) = self.raft.members.get_mut(&from) else { return };
        if !taken && self.config.hooks.tells_refusals() {
            let again = slot.max(progress.matched) + 1;
            // Else it was sent since, from there on: this is the answer to something older.
            if !progress.waits || again < progress.again {
                progress.again = again;
                self.copy_again(from, now);
            }
            return;
        }
        progress.matched = progress.matched.max(slot.min(last));
        (progress.again, progress.next) = (progress.matched + 1, progress.next.max(progress.matched + 1));
        (progress.waits, progress.patience) = (false, resend);
        progress.due = if progress.matched < last { now + resend } else { Mono::NEVER };
        if from == self.config.id {
            progress.due = Mono::NEVER;
            self.own_copy_synced(slot, now);
        } else if progress.next <= last {
            self.copy_to(from, now);
        }
        self.commit(ballot, now);
    }

    fn own_copy_synced(&mut self, slot: Slot, now: Mono) {
        let Some(id) = self.acceptor.vote(slot).map(|vote| vote.entry.id) else { return };
        if let Some(proposed) = self.clients.proposed(id) {
            self.clients.synced(id, now.since(proposed));
        }
    }

    /// Commits what a majority has, if the newest of it was appended in this leader's own term. An
    /// older entry may be on a majority's disks and still be cut (§5.4.2, figure 8).
    fn commit(&mut self, ballot: Ballot, now: Mono) {
        let mut matched: Vec<Slot> = self.raft.members.values().map(|progress| progress.matched).collect();
        matched.sort_unstable_by_key(|slot| std::cmp::Reverse(*slot));
        let Some(slot) = matched.get(self.config.quorum() - 1).copied() else { return };
        let applied = self.learner.applied();
        if slot > applied && self.ballot_at(slot) == Some(ballot) {
            let entries = self.acceptor.votes_from(applied + 1).take_while(|vote| vote.slot <= slot);
            let bytes: usize = entries.map(|vote| vote.entry.size()).sum();
            self.open_bytes = self.open_bytes.saturating_sub(bytes);
            self.commit_to(slot, now);
        }
    }

    /// Everything up to `slot` is chosen, as it is in the own log.
    fn commit_to(&mut self, slot: Slot, now: Mono) {
        let applied = self.learner.applied();
        let votes = self.acceptor.votes_from(applied + 1).take_while(|vote| vote.slot <= slot);
        let entries: Vec<(Slot, Arc<Entry>)> = votes.map(|vote| (vote.slot, vote.entry.clone())).collect();
        if !entries.is_empty() {
            entries.into_iter().for_each(|(slot, entry)| self.learn(slot, &entry, now));
            self.apply(now);
        }
    }

    // --- the others ------------------------------------------------------------------------------

    /// Takes the leader's entries if the one before them is here, too. Then the logs are the same
    /// up to there (§5.3).
    fn on_append_entries(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        after: End,
        entries: Vec<Vote>,
        commit: Slot,
        now: Mono,
    ) {
        self.top_round = self.top_round.max(ballot.round);
        if !self.votes() {
            self.hear_leader(ballot, now);
            return self.want(commit, from, now);
        }
        let (promised, applied) = (self.acceptor.highest_promise(), self.learner.applied());
        if Raft.outranks(promised, ballot) {
            return self.refuse(from, ballot, after.1, promised);
        }
        self.hear_leader(ballot, now);
        self.promise(ballot, now);
        let end = self.log_end().1;
        if after.1 > end || !self.has(after) {
            // What is committed is the same in all logs.
            let slot = if after.1 > end { end } else { applied };
            let refused = RaftMessage::Appended { ballot, taken: false, slot };
            return self.send(from, Message::Raft(refused), None);
        }
        let slot = entries.last().map_or(after.1, |vote| vote.slot);
        self.take_entries(after.1, entries, now);
        self.compared(ballot, slot);
        Raft.hear_commit(self, from, ballot, commit, now);
        self.tell_appended(from, ballot, slot);
    }

    /// Whether the entry before the leader's is here, too.
    fn has(&self, entry: End) -> bool {
        let same = entry.1 <= self.learner.applied() || self.ballot_at(entry.1) == Some(entry.0);
        same || !self.config.hooks.checks_previous_entry()
    }

    /// The own log is that of the leader of `ballot` up to `slot`, and perhaps no further.
    fn compared(&mut self, ballot: Ballot, slot: Slot) {
        let (leader, before) = self.raft.compared;
        self.raft.compared = (ballot, if leader == ballot { before.max(slot) } else { slot });
    }

    /// Adds the entries that are not here. Only one that differs cuts the log, and then all behind
    /// it goes: an old message may be shorter than the log.
    fn take_entries(&mut self, after: Slot, entries: Vec<Vote>, now: Mono) {
        let applied = self.learner.applied();
        let mut records = Vec::new();
        if !self.config.hooks.keeps_what_agrees() && !entries.is_empty() {
            records.extend(self.cut(after.max(applied) + 1));
        }
        for vote in entries.into_iter().filter(|vote| vote.slot > applied) {
            if self.acceptor.vote(vote.slot).is_none_or(|own| own.ballot != vote.ballot) {
                records.extend(self.cut_at(vote.slot));
                records.push(self.acceptor.append(vote));
            }
        }
        if !records.is_empty() {
            self.persist(records, now);
        }
    }

    /// The entry of this slot differs. So does all behind it.
    fn cut_at(&mut self, slot: Slot) -> Option<Record> {
        if self.config.hooks.cuts_the_tail() { self.cut(slot) } else { None }
    }

    /// Another leader's log takes the place of the own from `slot` on.
    fn cut(&mut self, slot: Slot) -> Option<Record> {
        let gone = self.acceptor.cut(slot);
        for vote in gone.values() {
            self.answer_unknown(vote.entry.id, "another leader's log has taken its place");
        }
        (!gone.is_empty()).then_some(Record::Cut { from: slot })
    }
}

#[cfg(test)]
mod tests;
