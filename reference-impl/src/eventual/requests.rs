//! What clients ask for: the node that is asked speaks to all copies, and answers when as many as
//! the client wants have said what it needs.
//!
//! ```text
//! write            stamp ─→ Store to all ─→ Stored by enough: ok
//! write, raised    the same; too many have something newer: stamp above that ─→ Store to all …
//! write, ordered   Ask all ─→ a quorum's newest stamp + 1 ─→ Store to all ─→ Stored by enough: ok
//! read             Ask all ─→ enough have told ─→ Store to those that are behind ─→ enough have the newest: ok
//! ```
//!
//! A write that runs out of time may be on some copies, and appear later: its outcome is unknown.

use prost::bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

use super::Eventual;
use super::words::{Level, Repair, Stamp, Stamps, StoreMessage, StoreRecord, Version};
use crate::core::{
    Call, Command, EntryId, Failure, Mono, NodeId, Op, Output, Path, ReadMode, Served, Terms, validate,
};

/// A client's request, until it is answered and all copies were heard.
#[derive(Clone, Debug)]
pub(super) struct Request {
    call: Call,
    key: String,
    level: Level,
    since: Mono,
    due: Mono,
    task: Task,
    /// What is written, or the newest that was read.
    version: Version,
    /// Copies that have it on their disks.
    holders: BTreeSet<NodeId>,
    answered: bool,
}

#[derive(Clone, Debug)]
enum Task {
    /// Asks a quorum for its newest stamp, to write this above it.
    Stamp(Option<Bytes>, BTreeSet<NodeId>),
    /// Copies that have something newer.
    Write(BTreeSet<NodeId>),
    /// Copies with what they had, and those that were sent something newer.
    Read(BTreeMap<NodeId, Stamp>, BTreeSet<NodeId>),
}

impl Eventual {
    pub(super) fn on_client(&mut self, call: Call, command: Command, terms: Terms, day: u64, now: Mono) {
        if let Err(why) = validate(&command.op) {
            return self.answer(call, Err(Failure::Invalid(why)), Served::default());
        }
        let (key, wanted) = match command.op {
            Op::Get { key, mode: ReadMode::Stale } => return self.show_own(call, &key),
            Op::Get { key, .. } => (key, None),
            Op::Put { key, value } => (key, Some(Some(value))),
            Op::Delete { key } => (key, Some(None)),
            _ => {
                let why = "copies that agree later are read, written and deleted, and nothing else: no node \
                           knows the newest value for certain";
                return self.answer(call, Err(Failure::Invalid(why.to_owned())), Served::default());
            }
        };
        self.hear(terms.seen);
        let ordered = self.config.eventual.stamps == Stamps::Ordered;
        let task = match &wanted {
            None => Task::Read(BTreeMap::new(), BTreeSet::new()),
            Some(value) if ordered => Task::Stamp(value.clone(), BTreeSet::new()),
            Some(_) => Task::Write(BTreeSet::new()),
        };
        let due = now + terms.deadline.unwrap_or(self.config.timing.deadline);
        let id = self.next_id;
        self.next_id += 1;
        self.dues.insert((due, id));
        let request = Request {
            call,
            key,
            level: terms.level,
            since: now,
            due,
            task,
            version: Version::default(),
            holders: BTreeSet::new(),
            answered: false,
        };
        self.requests.insert(id, request);
        match wanted {
            Some(value) if !ordered => {
                let stamp = self.stamp(day);
                self.write(id, Version { stamp, value }, now);
            }
            _ => self.ask(id),
        }
    }

    /// What this node has itself: perhaps not the newest.
    fn show_own(&mut self, call: Call, key: &str) {
        let served =
            |stamp| Served { path: Path::StaleRead, node: self.config.id, stamp, ..Served::default() };
        if !self.is_home(self.config.id, key) {
            return self.answer(call, Err(Failure::Invalid(NO_COPY.to_owned())), Served::default());
        }
        let own = self.copies.get(key).cloned().unwrap_or_default();
        self.answer(call, Ok(Output::Value(own.value)), served(own.stamp));
    }

    fn id(&self, n: u64) -> EntryId {
        EntryId { node: self.config.id, epoch: self.epoch, n }
    }

    fn ask(&mut self, n: u64) {
        let key = self.requests[&n].key.clone();
        for to in self.homes(&key) {
            self.send(to, StoreMessage::Ask { id: self.id(n), key: key.clone() }, None);
        }
    }

    fn write(&mut self, n: u64, version: Version, now: Mono) {
        let id = self.id(n);
        let Some(request) = self.requests.get_mut(&n) else { return };
        (request.task, request.version) = (Task::Write(BTreeSet::new()), version.clone());
        request.holders.clear();
        let (key, level, stamp) = (request.key.clone(), request.level, version.stamp);
        let homes = self.homes(&key);
        let resend = self.config.timing.resend;
        let notes = self.does(Repair::Write) || level == Level::Any;
        let noted = notes && self.open.note(&key, (&version, n), &homes, now, resend);
        if noted && self.config.hooks.writes_notes() {
            self.persist(vec![StoreRecord::Open { key: key.clone(), version: version.clone() }]);
        }
        if noted && self.note_is_enough(level) {
            self.send_when_durable(self.config.id, StoreMessage::Stored { id, key: key.clone(), stamp });
        }
        // Where copies are not compared, only the note brings the write to those that it misses
        // now.
        let after = (noted && !self.does(Repair::Sync)).then_some(self.issued);
        for to in homes {
            self.send(to, StoreMessage::Store { id, key: key.clone(), version: version.clone() }, after);
        }
    }

    fn note_is_enough(&self, level: Level) -> bool {
        level == Level::Any || !self.config.hooks.tells_notes_from_copies()
    }

    /// A copy has a version on its disk that is at least as new.
    pub(super) fn on_stored(&mut self, from: NodeId, id: EntryId, key: String, stamp: Stamp, now: Mono) {
        let copies = self.copies_of(&key);
        if self.is_home(from, &key) && self.open.confirmed(from, &key, stamp, now) {
            self.everywhere(key, stamp);
        }
        if id != self.id(id.n) {
            return;
        }
        let Some(request) = self.requests.get_mut(&id.n).filter(|request| request.version.stamp <= stamp)
        else {
            return;
        };
        if let (Task::Write(newer), true) = (&mut request.task, request.version.stamp < stamp) {
            newer.insert(from);
            let (late, level, value) = (newer.len(), request.level, request.version.value.clone());
            self.hear(stamp);
            // Those that are left are too few.
            if late + self.needed(level, copies) > copies {
                let stamp = self.stamp(0);
                self.write(id.n, Version { stamp, value }, now);
            }
            return;
        }
        request.holders.insert(from);
        self.decide(id.n, now);
    }

    /// Answers if the client's level is reached.
    fn decide(&mut self, n: u64, now: Mono) {
        let Some(request) = self.requests.get(&n).filter(|request| self.is_served(request)) else { return };
        if !request.answered {
            let Request { call, version, since, .. } = request.clone();
            let output = match request.task {
                Task::Read(..) => Output::Value(version.value),
                _ => Output::Done,
            };
            let (path, commit) = (request.level.path(), now.since(since));
            let served =
                Served { path, node: self.config.id, stamp: version.stamp, commit, ..Served::default() };
            self.answer(call, Ok(output), served);
        }
        let Some(request) = self.requests.get_mut(&n) else { return };
        request.answered = true;
        // What other copies have to say is compared as well.
        let all = match &request.task {
            Task::Read(told, _) => told.len() == self.copies_of(&self.requests[&n].key),
            _ => true,
        };
        if all {
            self.requests.remove(&n).map(|request| self.dues.remove(&(request.due, n)));
        }
    }

    /// Whether as many copies as the client wants have the version, or have told theirs and need
    /// not be repaired first.
    fn is_served(&self, request: &Request) -> bool {
        let needed = self.needed(request.level, self.copies_of(&request.key));
        let held = request.holders.len() >= needed;
        match &request.task {
            Task::Stamp(..) => false,
            Task::Write(_) => held,
            Task::Read(told, _) => {
                let awaits = self.does(Repair::Read) && self.config.hooks.awaits_repairs();
                told.len() >= needed && (held || !awaits)
            }
        }
    }

    /// How many copies a client waits for. Any two quorums have one in common.
    fn needed(&self, level: Level, copies: usize) -> usize {
        match level {
            Level::Any | Level::One => 1,
            Level::Quorum => self.config.hooks.copies_in_a_quorum(copies),
            Level::All => copies,
        }
    }

    /// What a copy has.
    pub(super) fn on_tell(&mut self, from: NodeId, id: EntryId, version: Option<Version>, now: Mono) {
        let version = version.unwrap_or_default();
        self.hear(version.stamp);
        if id != self.id(id.n) {
            return;
        }
        let Some(request) = self.requests.get(&id.n) else { return };
        let copies = self.copies_of(&request.key);
        let needed = self.needed(request.level, copies);
        let quorum = self.config.hooks.copies_asked_for_a_stamp(self.needed(Level::Quorum, copies));
        let mends = self.does(Repair::Read) || self.does(Repair::ReadAsync);
        let Some(request) = self.requests.get_mut(&id.n) else { return };
        match &mut request.task {
            Task::Write(_) => {}
            Task::Stamp(value, told) => {
                told.insert(from);
                if told.len() >= quorum {
                    let value = value.take();
                    // Every stamp that was told has been heard.
                    let stamp = self.stamp(0);
                    self.write(id.n, Version { stamp, value }, now);
                }
            }
            Task::Read(told, mended) => {
                told.insert(from, version.stamp);
                if version > request.version {
                    // Those that had the newest until now are behind as well.
                    request.version = version;
                    request.holders.clear();
                    mended.clear();
                }
                let newest = request.version.clone();
                let has = |(copy, stamp): (&NodeId, &Stamp)| (*stamp == newest.stamp).then_some(*copy);
                request.holders.extend(told.iter().filter_map(has));
                let behind: Vec<NodeId> = match mends && told.len() >= needed {
                    // One that was sent the newest is not sent it again.
                    true => told.keys().filter(|copy| !request.holders.contains(copy)).copied().collect(),
                    false => vec![],
                };
                let behind: Vec<NodeId> = behind.into_iter().filter(|copy| mended.insert(*copy)).collect();
                let key = request.key.clone();
                for to in behind {
                    let (key, version) = (key.clone(), newest.clone());
                    self.send(to, StoreMessage::Store { id, key, version }, None);
                }
                self.decide(id.n, now);
            }
        }
    }

    /// Gives up what has run out of time.
    pub(super) fn give_up(&mut self, now: Mono) {
        while let Some((due, n)) = self.dues.first().copied().filter(|(due, _)| *due <= now) {
            self.dues.remove(&(due, n));
            let Some(request) = self.requests.remove(&n) else { continue };
            if !request.answered {
                let failure = self.failure(&request);
                self.answer(request.call, Err(failure), Served::default());
            }
        }
    }

    fn failure(&self, request: &Request) -> Failure {
        if matches!(request.task, Task::Write(_)) && self.config.hooks.admits_partial_writes() {
            return Failure::Unknown("too few copies have confirmed it in time; some may have it");
        }
        Failure::Overloaded("too few copies have answered in time")
    }
}

/// What is said of a key whose copies are elsewhere.
pub const NO_COPY: &str = "no copy here";

impl Level {
    /// The path of an answer that has waited for so many copies.
    fn path(self) -> Path {
        match self {
            Level::Any => Path::Any,
            Level::One => Path::One,
            Level::Quorum => Path::Quorum,
            Level::All => Path::All,
        }
    }
}
