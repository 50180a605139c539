//! Several groups in one node: the keys are divided among them, and each has a log and a leader of
//! its own.
//!
//! ```text
//! command of one group ─→ its core, as if there were no others
//! transaction of several ─→ carrier ─ Vote ─→ each group's log ─→ all yes: ok ─ Finish ─→ … ─ Forget ─→ …
//! ```
//!
//! All groups of a node share its log on the disk, its links and its clients. Their logs are never
//! truncated.

mod carrier;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use carrier::{Asked, Carried};

use crate::core::{
    Call, Command, Config, Core, Durable, Effect, EntryId, Failure, Input, Message, Mono, Op, ReadMode,
    Record, Reply, Served, Status, Terms, Token, digest,
};

/// One node of every group, without its surroundings.
#[derive(Clone, Debug)]
pub struct Groups {
    config: Config,
    epoch: u64,
    cores: Vec<Core>,
    issued: Token,
    persisted: Token,
    /// Writes that are on their way to the disk: the own token, the group, and its token.
    writes: VecDeque<(Token, usize, Token)>,
    /// What a group's core was asked by this node.
    calls: BTreeMap<Call, Asked>,
    next_call: Call,
    answers: VecDeque<(Call, Reply)>,
    /// Transactions that this node brings to their end.
    carried: BTreeMap<EntryId, Carried>,
    next_txn: u64,
    /// Parts that are told again then.
    again: BTreeSet<(Mono, EntryId, usize)>,
    /// Since when a vote of a group that is led here waits for its end.
    waiting: BTreeMap<EntryId, Mono>,
    look_at: Mono,
    forgotten: u64,
    effects: Vec<Effect>,
}

impl Groups {
    /// A node with what its disk remembers.
    pub fn new(config: Config, mut durable: Durable, now: Mono) -> Self {
        let core = |group: u32| {
            let mut own = durable.groups.remove(&group).unwrap_or_default();
            (own.epoch, own.first, own.lease) = (durable.epoch, durable.first, durable.lease);
            let mut config = config.clone();
            (config.groups, config.snapshot_every) = (1, 0);
            config.seed ^= u64::from(group).wrapping_mul(0x9e37_79b9_7f4a_7c15);
            Core::new(config, own, now)
        };
        Groups {
            epoch: durable.epoch,
            cores: (1..=config.groups).map(core).collect(),
            issued: 0,
            persisted: 0,
            writes: VecDeque::new(),
            calls: BTreeMap::new(),
            next_call: 1,
            answers: VecDeque::new(),
            carried: BTreeMap::new(),
            next_txn: 1,
            again: BTreeSet::new(),
            waiting: BTreeMap::new(),
            look_at: now,
            forgotten: 0,
            effects: Vec::new(),
            config,
        }
    }

    /// Takes one input: see [`Core::step_into`].
    pub fn step_into(&mut self, now: Mono, input: Input, effects: &mut Vec<Effect>) {
        std::mem::swap(&mut self.effects, effects);
        match input {
            Input::Message { from, message: Message::Group(group, message) } => {
                if (1..=self.cores.len()).contains(&(group as usize)) {
                    self.step(group as usize - 1, Input::Message { from, message: *message }, now);
                }
            }
            Input::Client { call, command, terms, .. } => self.on_client(call, command, terms, now),
            Input::Tick => {
                for group in 0..self.cores.len() {
                    if self.cores[group].wakeup().is_some_and(|due| due <= now) {
                        self.step(group, Input::Tick, now);
                    }
                }
                self.carry_on(now);
            }
            Input::Persisted(token) => {
                self.persisted = self.persisted.max(token);
                let mut newest = BTreeMap::new();
                while let Some(&(_, group, own)) = self.writes.front().filter(|write| write.0 <= token) {
                    self.writes.pop_front();
                    newest.insert(group, own);
                }
                for (group, own) in newest {
                    self.step(group, Input::Persisted(own), now);
                }
            }
            Input::HandOver => (0..self.cores.len()).for_each(|group| self.step(group, Input::HandOver, now)),
            Input::Message { .. } | Input::SnapshotSaved(_) => {}
        }
        while let Some((call, reply)) = self.answers.pop_front() {
            self.on_answer(call, reply, now);
        }
        std::mem::swap(&mut self.effects, effects);
    }

    /// Lets the core of a group take an input, and makes its effects this node's.
    fn step(&mut self, group: usize, input: Input, now: Mono) {
        let number = group as u32 + 1;
        for effect in self.cores[group].step(now, input) {
            let effect = match effect {
                Effect::Persist { token, records } => {
                    self.issued += 1;
                    self.writes.push_back((self.issued, group, token));
                    let records = records.into_iter().map(|record| Record::Group(number, Box::new(record)));
                    Effect::Persist { token: self.issued, records: records.collect() }
                }
                Effect::Send { to, message, after } => {
                    let known =
                        |own| self.writes.iter().rev().find(|write| (write.1, write.2) == (group, own));
                    let after = after.and_then(known).map(|write| write.0);
                    Effect::Send { to, message: Message::Group(number, Box::new(message)), after }
                }
                Effect::Reply { call, reply } => {
                    self.answers.push_back((call, *reply));
                    continue;
                }
                Effect::Note(note) => Effect::Note(note),
                // Groups take no snapshots, and keep their members.
                _ => continue,
            };
            self.effects.push(effect);
        }
    }

    /// Which group has a key.
    fn group_of(&self, key: &str) -> usize {
        digest::bytes(key.as_bytes()) as usize % self.cores.len()
    }

    fn on_client(&mut self, call: Call, mut command: Command, terms: Terms, now: Mono) {
        let group = match &mut command.op {
            Op::Txn { steps } => {
                let groups: BTreeSet<usize> = steps.iter().map(|step| self.group_of(step.key())).collect();
                if groups.len() > 1 {
                    return self.begin(call, std::mem::take(steps), &terms, now);
                }
                groups.first().copied().unwrap_or(0)
            }
            Op::Reconfigure { .. } | Op::Part(_) => {
                let why = "the members of groups cannot be changed".to_owned();
                return self.answer(call, Err(Failure::Invalid(why)), Served::default());
            }
            op => {
                // A leader's memory does not say which keys are locked.
                if let Op::Get { mode, .. } = op
                    && *mode != ReadMode::Stale
                {
                    *mode = ReadMode::Log;
                }
                self.group_of(op.key())
            }
        };
        self.ask(group, command, terms, Asked::Client(call), now);
    }

    fn ask(&mut self, group: usize, command: Command, terms: Terms, asked: Asked, now: Mono) {
        let call = self.next_call;
        self.next_call += 1;
        self.calls.insert(call, asked);
        self.step(group, Input::Client { call, command, terms, day: 0 }, now);
    }

    fn answer(&mut self, call: Call, result: Result<crate::core::Output, Failure>, served: Served) {
        let reply = Box::new(Reply { result, served, leader_hint: 0 });
        self.effects.push(Effect::Reply { call, reply });
    }

    /// The next moment at which a tick would do anything.
    pub fn wakeup(&self) -> Option<Mono> {
        let cores = self.cores.iter().filter_map(Core::wakeup);
        cores.chain([self.carrier_wakeup()]).min()
    }

    /// What this node believes, of all groups together.
    pub fn status(&self) -> Status {
        let all: Vec<Status> = self.cores.iter().map(Core::status).collect();
        let leads = all.iter().find(|status| status.leading.is_some()).unwrap_or(&all[0]).clone();
        let led = all.iter().all(|status| status.leader != 0);
        let hash = all.iter().fold(0, |hash, status| digest::mix(hash ^ status.applied_hash));
        let open = |core: &Core| core.learner().machine().open_votes().count() as u64;
        Status {
            leader: if led { leads.leader } else { 0 },
            applied: all.iter().map(|status| status.applied).sum(),
            applied_hash: hash,
            epoch: self.epoch,
            unsynced: self.issued - self.persisted,
            open: self.cores.iter().map(open).sum(),
            ..leads
        }
    }
}
