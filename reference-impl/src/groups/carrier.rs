//! Who brings a transaction over several groups to its end.
//!
//! ```text
//! Vote to all (saga: to one after the other) ─→ all yes: committed      one no: aborted      silent: Refuse, until all have said
//! Finish to all, until each has noted it     ─→ Forget, of many at once
//! ```
//!
//! Any node can do it, and several may: votes stand, and so does the end that follows from them.
//! The leader of a group looks for votes whose end does not come, and carries those on.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::bytes::Bytes;

use super::Groups;
use crate::bugs::Hooks;
use crate::core::{
    Call, Command, EntryId, Failure, Mono, Op, Output, Part, Path, Reply, Served, Step, Style, Terms, Voted,
};

/// A group that could not be told something is told again after this.
const AGAIN: Duration = Duration::from_millis(40);
/// How long one attempt may take.
const ATTEMPT: Duration = Duration::from_millis(400);
/// How often a node looks for votes whose end does not come.
const LOOK: Duration = Duration::from_millis(250);
/// So long a vote may wait for its end before others see to it.
const ABANDONED: Duration = Duration::from_secs(1);

/// What a group was asked for.
#[derive(Clone, Debug)]
pub(super) enum Asked {
    /// A client's command.
    Client(Call),
    /// A part of a transaction.
    Part(EntryId, usize),
    /// To forget: that it was done is of no interest.
    Forget,
}

/// A transaction on its way.
#[derive(Clone, Debug)]
pub(super) struct Carried {
    /// The client that waits, and since when.
    call: Option<(Call, Mono)>,
    style: Style,
    /// The groups that take part, in the order of their first steps, and what is theirs.
    parts: Vec<(usize, Vec<Step>)>,
    /// For each step that finds something its group.
    finds: Vec<usize>,
    votes: BTreeMap<usize, Voted>,
    /// Groups that have not answered yet.
    asked: BTreeSet<usize>,
    /// Whether it is committed, once that is known.
    end: Option<bool>,
    /// Groups that have noted the end.
    noted: BTreeSet<usize>,
    /// Groups that have not voted are made to refuse from then on.
    refused_at: Mono,
    /// The client is answered by then.
    due: Mono,
}

impl Carried {
    fn yes(&self, group: usize) -> Option<&Vec<Option<Bytes>>> {
        match self.votes.get(&group)? {
            Voted::Yes(found) | Voted::Over { commit: true, found } => Some(found),
            _ => None,
        }
    }

    /// Whether it is committed: if all have voted yes. One other vote is enough that it is not.
    fn outcome(&self, hooks: Hooks) -> Option<bool> {
        let yes = self.parts.iter().filter(|(group, _)| self.yes(*group).is_some()).count();
        if yes >= hooks.groups_that_commit(self.parts.len()) {
            return Some(true);
        }
        (yes < self.votes.len()).then_some(false)
    }

    /// What its reads have found, in the order of the steps.
    fn found(&self) -> Vec<Option<Bytes>> {
        let mut next: BTreeMap<usize, usize> = BTreeMap::new();
        let found = |group: &usize| {
            let at = next.entry(*group).or_default();
            *at += 1;
            self.yes(*group)?.get(*at - 1)?.clone()
        };
        self.finds.iter().map(found).collect()
    }

    /// What is to be told to which groups.
    fn next(&self, txn: EntryId, now: Mono) -> Vec<(usize, Part)> {
        let free = self.parts.iter().filter(|(group, _)| !self.asked.contains(group));
        if let Some(commit) = self.end {
            let left = free.filter(|(group, _)| !self.noted.contains(group));
            return left.map(|(group, _)| (*group, Part::Finish { txn, commit })).collect();
        }
        let silent = free.filter(|(group, _)| !self.votes.contains_key(group));
        if self.refused_at <= now {
            return silent.map(|(group, _)| (*group, Part::Refuse { txn })).collect();
        }
        let with: Vec<u32> = self.parts.iter().map(|(group, _)| *group as u32).collect();
        let vote = |(group, steps): &(usize, Vec<Step>)| {
            (*group, Part::Vote { txn, with: with.clone(), style: self.style, steps: steps.clone() })
        };
        // A saga's next group begins when the one before has done its part.
        let one = self.style == Style::Saga && !self.asked.is_empty();
        let most = if self.style == Style::Saga { usize::from(!one) } else { usize::MAX };
        silent.take(most).map(vote).collect()
    }
}

impl Groups {
    /// A client's transaction over several groups.
    pub(super) fn begin(&mut self, call: Call, steps: Vec<Step>, terms: &Terms, now: Mono) {
        let moves = steps.iter().all(|step| matches!(step, Step::Get { .. } | Step::Add { .. }));
        if terms.style != Style::Rigid && !moves {
            let why = "only additions can be taken back: another style than rigid reads and adds".to_owned();
            return self.answer(call, Err(Failure::Invalid(why)), Served::default());
        }
        let (mut parts, mut finds): (Vec<(usize, Vec<Step>)>, Vec<usize>) = (Vec::new(), Vec::new());
        for step in steps {
            let group = self.group_of(step.key());
            if matches!(step, Step::Get { .. } | Step::Take { .. }) {
                finds.push(group);
            }
            match parts.iter_mut().find(|(known, _)| *known == group) {
                Some((_, steps)) => steps.push(step),
                None => parts.push((group, vec![step])),
            }
        }
        let patience = terms.deadline.unwrap_or(self.config.timing.deadline);
        let txn = EntryId { node: self.config.id, epoch: self.epoch, n: self.next_txn };
        self.next_txn += 1;
        let carried = Carried {
            call: Some((call, now)),
            style: terms.style,
            parts,
            finds,
            votes: BTreeMap::new(),
            asked: BTreeSet::new(),
            end: None,
            noted: BTreeSet::new(),
            refused_at: now + patience / 2,
            due: now + patience,
        };
        self.carried.insert(txn, carried);
        self.go_on(txn, now);
    }

    /// Does what is possible now.
    fn go_on(&mut self, txn: EntryId, now: Mono) {
        let Some(carried) = self.carried.get_mut(&txn) else { return };
        if carried.end.is_none() {
            carried.end = carried.outcome(self.config.hooks);
        }
        if let (Some(commit), Some((call, since))) = (carried.end, carried.call) {
            carried.call = None;
            let result = match commit {
                true => Ok(Output::Txn { done: true, found: carried.found() }),
                false if carried.votes.values().any(|vote| *vote == Voted::Gone) => {
                    Err(Failure::Unknown("it was ended by others, and how is forgotten"))
                }
                false => Ok(Output::Txn { done: false, found: vec![] }),
            };
            let (path, node, commit) = (Path::TwoRtt, self.config.id, now.since(since));
            self.answer(call, result, Served { path, node, commit, ..Served::default() });
        }
        let Some(carried) = self.carried.get_mut(&txn) else { return };
        let next = carried.next(txn, now);
        carried.asked.extend(next.iter().map(|(group, _)| *group));
        if carried.end.is_some() && carried.noted.len() == carried.parts.len() {
            self.carried.remove(&txn);
        }
        for (group, part) in next {
            self.tell(group, part, Asked::Part(txn, group), now);
        }
    }

    fn tell(&mut self, group: usize, part: Part, asked: Asked, now: Mono) {
        let command = Command { client: 0, seq: 0, op: Op::Part(part) };
        self.ask(group, command, Terms { deadline: Some(ATTEMPT), ..Terms::default() }, asked, now);
    }

    /// A group has answered.
    pub(super) fn on_answer(&mut self, call: Call, reply: Reply, now: Mono) {
        let (txn, group) = match self.calls.remove(&call) {
            Some(Asked::Client(call)) => return self.answer(call, reply.result, reply.served),
            Some(Asked::Part(txn, group)) => (txn, group),
            Some(Asked::Forget) | None => return,
        };
        let Some(carried) = self.carried.get_mut(&txn) else { return };
        match reply.result {
            Ok(Output::Voted(Voted::Noted)) => drop(carried.noted.insert(group)),
            Ok(Output::Voted(voted)) => drop(carried.votes.insert(group, voted)),
            // It may have been told all the same: it is told again.
            _ if carried.end.is_none() || self.config.hooks.repeats_the_end() => {
                self.again.insert((now + AGAIN, txn, group));
                return;
            }
            _ => drop(carried.noted.insert(group)),
        }
        carried.asked.remove(&group);
        self.go_on(txn, now);
    }

    pub(super) fn carrier_wakeup(&self) -> Mono {
        let again = self.again.first().map_or(Mono::NEVER, |(at, ..)| *at);
        self.look_at.min(again)
    }

    /// Time has passed.
    pub(super) fn carry_on(&mut self, now: Mono) {
        while let Some(&(at, txn, group)) = self.again.first().filter(|(at, ..)| *at <= now) {
            self.again.remove(&(at, txn, group));
            if let Some(carried) = self.carried.get_mut(&txn) {
                carried.asked.remove(&group);
            }
            self.go_on(txn, now);
        }
        if self.look_at > now {
            return;
        }
        self.look_at = now + LOOK;
        let late: Vec<EntryId> = self
            .carried
            .iter()
            .filter(|(_, c)| c.refused_at <= now || c.due <= now)
            .map(|(txn, _)| *txn)
            .collect();
        for txn in late {
            let Some(carried) = self.carried.get_mut(&txn) else { continue };
            if let Some((call, _)) = carried.call.take_if(|_| carried.due <= now) {
                let why = Failure::Unknown("not all groups have said in time whether they agree");
                self.answer(call, Err(why), Served::default());
            }
            self.go_on(txn, now);
        }
        if self.config.hooks.ends_what_others_left() {
            self.adopt(now);
        }
        self.forget(now);
    }

    /// Carries on what was abandoned: votes of groups that are led here, whose end does not come.
    fn adopt(&mut self, now: Mono) {
        let mut open = BTreeMap::new();
        for core in self.cores.iter().filter(|core| core.status().leading.is_some()) {
            open.extend(core.learner().machine().open_votes().map(|(txn, with)| (txn, with.to_vec())));
        }
        self.waiting.retain(|txn, _| open.contains_key(txn));
        for (txn, with) in open {
            let since = *self.waiting.entry(txn).or_insert(now);
            if now.since(since) < ABANDONED || self.carried.contains_key(&txn) {
                continue;
            }
            let carried = Carried {
                call: None,
                style: Style::Rigid,
                parts: with.into_iter().map(|group| (group as usize, vec![])).collect(),
                finds: vec![],
                votes: BTreeMap::new(),
                asked: BTreeSet::new(),
                end: None,
                noted: BTreeSet::new(),
                refused_at: now,
                due: Mono::NEVER,
            };
            self.carried.insert(txn, carried);
            self.go_on(txn, now);
        }
    }

    /// Tells all groups up to which transaction of this node all are over everywhere.
    fn forget(&mut self, now: Mono) {
        let own = |txn: &&EntryId| (txn.node, txn.epoch) == (self.config.id, self.epoch);
        let first = self.carried.keys().find(own).map_or(self.next_txn, |txn| txn.n);
        if first - 1 > self.forgotten {
            self.forgotten = first - 1;
            let upto = EntryId { node: self.config.id, epoch: self.epoch, n: self.forgotten };
            for group in 0..self.cores.len() {
                self.tell(group, Part::Forget { upto }, Asked::Forget, now);
            }
        }
    }
}
