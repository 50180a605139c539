//! Turns the events of a foreign history into ours, and adds what Jepsen leaves to the reader.
//!
//! ```text
//! {:process 3 :type :info   :f :read}                 3  info    read         a completion repeats its invocation
//! {:process 3 :type :invoke :f :cas  :value [1 2]}   17  invoke  cas 1 2      a process is used again: a new number
//! ```
//!
//! Whatever could be damage is an error, such as a completion without an invocation. [`Import`]
//! says how times and transactions are completed.

mod scanned;

use std::{collections::VecDeque, sync::Arc};

use indexmap::{IndexMap, IndexSet};
use rustc_hash::{FxBuildHasher, FxHashMap};

use super::{
    Datum, Loaded, NilReads, Options,
    form::{Form, NO_PROCESS},
    operation::{Reading, is_transaction, synonym},
    records::{delete_as_write, reads, zero_value},
    source::Place,
    times::{self, Order, Stamps},
    value::{Dialect, to_json, to_value},
};
use crate::{
    Event, Events, Header, History, Key, Kind, Meta, Op, Process, Ret, Value,
    edn::printed,
    history::{jsonl::Names, op::BUILT_IN},
};

/// Process numbers from here on are our own, until the highest number in the file is known.
const FRESH: u64 = 1 << 63;

/// A history while it is read.
///
/// The order of the file is the order of real time, as for Knossos, unless [`times::order`] finds
/// that the timestamps contradict it. Otherwise, times that are missing, equal
/// or go backwards are moved up by just so much that they strictly increase. A history that we
/// wrote ourselves says so in its first event, and is taken as it is.
///
/// Only transactions may lack an invocation or a process, since they say enough by themselves. One
/// without an invocation began at the earliest moment at which it can have, so that no order is
/// read into the file that need not have been. One without a process is a process of its own.
pub(crate) struct Import {
    reading: Reading,
    keyed: bool,
    nil_reads: NilReads,
    header: Header,
    /// Unless we wrote the file, an event's index is its place until [`Import::finish`].
    events: Events,
    /// The indexes in the file; empty as long as each equals its place.
    indexes: Vec<u64>,
    last_index: Option<u64>,
    clients: FxHashMap<u64, Client>,
    /// The highest process number in the file.
    highest: u64,
    /// How many processes got a number of their own.
    fresh: u64,
    /// Transactions without a process that are still open.
    nameless: FxHashMap<Op, Nameless>,
    /// Events without an index of their own.
    unnumbered: bool,
    /// There are invocations that belong before where they stand, by their times.
    unsorted: bool,
    /// The first index that is not higher than the one before: where, and what.
    disordered: Option<(Place, String)>,
    names: Names,
    /// The timestamp of each event, as the file gives it.
    stamps: Stamps,
    /// Shared copies of [`BUILT_IN`].
    built_in: [Arc<str>; BUILT_IN.len()],
    /// The numbers that named clients were given.
    named: IndexMap<Arc<str>, u64>,
    /// Whether Maelstrom's log has announced the final reads.
    recovered: bool,
    /// Whether there is a `broadcast`.
    broadcasts: bool,
    /// Whether there is a `get`.
    gets: bool,
}

/// A process of the file.
struct Client {
    /// Its number in the history.
    number: u64,
    state: State,
    /// When its next operation can have begun.
    free: u64,
}

impl Client {
    /// Ends its open operation.
    fn complete(&mut self, kind: Kind, time: u64) {
        self.state = if kind == Kind::Info { State::Retired } else { State::Idle };
        self.free = time.saturating_add(1);
    }
}

/// Transactions without a process that ask for the same, so that any of them may be the one that
/// completes.
struct Nameless {
    /// When the first of them was invoked.
    since: u64,
    /// The processes that they were given.
    open: VecDeque<u64>,
}

enum State {
    Idle,
    /// The event at this place invoked.
    Open(u32, Arc<str>),
    Retired,
}

/// What our own header says beyond [`Header`].
pub(crate) struct Ours {
    header: Header,
    keyed: bool,
}

impl Ours {
    /// The header that a first event carries, if we wrote it.
    ///
    /// # Errors
    /// We did, but newer than this build knows.
    pub(crate) fn of(form: &Form<'_>, dialect: Dialect) -> Result<Option<Ours>, String> {
        let Some(datum) = &form.header else { return Ok(None) };
        let json = to_json(datum, dialect)?;
        let keyed = json.get("keyed").and_then(serde_json::Value::as_bool).unwrap_or_default();
        let Ok(header) = serde_json::from_value::<Header>(json) else { return Ok(None) };
        if header.format != Header::FORMAT {
            return Ok(None);
        }
        if header.version > Header::VERSION {
            return Err(format!(
                "the history is of version {}, but this build reads up to version {}; check it with a newer build",
                header.version,
                Header::VERSION
            ));
        }
        Ok(Some(Ours { header, keyed }))
    }
}

impl Import {
    pub(crate) fn new(dialect: Dialect, ours: Option<Ours>, keyed: bool, options: &Options) -> Self {
        let reading = Reading { dialect, ours: ours.is_some() };
        let (header, keyed) = match ours {
            Some(ours) => (ours.header, ours.keyed),
            None => (Header::new("imported", 0, "", Vec::new()), keyed),
        };
        Import {
            reading,
            keyed,
            nil_reads: options.nil_reads,
            header,
            events: Events::default(),
            indexes: Vec::new(),
            last_index: None,
            clients: FxHashMap::default(),
            highest: 0,
            fresh: 0,
            nameless: FxHashMap::default(),
            unnumbered: false,
            unsorted: false,
            disordered: None,
            names: Names::default(),
            stamps: Stamps::default(),
            built_in: BUILT_IN.map(Arc::from),
            named: IndexMap::new(),
            recovered: false,
            broadcasts: false,
            gets: false,
        }
    }

    /// Adds an event.
    ///
    /// # Errors
    /// It is none, or it cannot follow the events before it.
    pub(crate) fn add(&mut self, mut datum: Datum<'_>, place: Place) -> Result<(), String> {
        if !self.reading.ours {
            datum.normalise_numbers();
        }
        let mut form = Form::new(datum, self.reading.dialect, &mut self.names)?;
        let is_named_client = form.is_named_client();
        let value = form.value.take().unwrap_or(Datum::Nil);
        if self.reading.ours {
            let event = self.as_it_is(form, &value)?;
            self.events.push(event);
            return Ok(());
        }
        self.number(&mut form, place);
        if let Some(name) = form.name.take().filter(|name| is_named_client || self.named.contains_key(name)) {
            let process = *self.named.entry(name.clone()).or_insert_with(|| {
                self.fresh += 1;
                FRESH + self.fresh - 1
            });
            let added = self.client(process, form, &value);
            return added.map_err(|problem| problem.replacen(&process.to_string(), &name, 1));
        }
        match form.process {
            Some(Process::Client(process @ FRESH..)) => {
                Err(format!("the process number {process} is too large; it must be below 2^63"))
            }
            Some(Process::Client(process)) => {
                self.highest = self.highest.max(process);
                self.client(process, form, &value)
            }
            None => self.nameless(form, &value),
            Some(_) => {
                if form.f.as_deref() == Some(printed::TEST_STARTS) && !self.clients.is_empty() {
                    return Err("a second test starts here; check the log of each test separately".into());
                }
                self.recovered |= form.f.as_deref() == Some(printed::RECOVERY);
                let op = self.reading.remark(form.f.as_ref(), &value)?;
                let ret = (form.kind == Kind::Ok).then_some(Ret::Done);
                self.push(form, op, ret);
                Ok(())
            }
        }
    }

    /// The history, when all events were added.
    ///
    /// # Errors
    /// Where the event is that breaks the order of the indexes, and how.
    pub(crate) fn finish(mut self) -> Result<Loaded, (Place, String)> {
        let (mut notes, mut initial) = (Vec::new(), None);
        if !self.reading.ours {
            notes.extend(self.apply_timestamps());
            notes.extend(self.client_numbers());
            if !self.unnumbered && !self.unsorted {
                if let Some(disordered) = self.disordered {
                    return Err(disordered);
                }
                if !self.indexes.is_empty() {
                    self.events.set_indexes(self.indexes);
                }
            }
            if self.fresh > 0 {
                self.events.renumber_clients(|number| match number {
                    FRESH.. => number - FRESH + self.highest + 1,
                    _ => number,
                });
            }
            let was_read = |value: &Value| self.events.iter().any(|event| reads(&event, value));
            initial = self.gets.then(|| zero_value(&["".into()], was_read)).flatten();
            // The error of a broken pairing must name the final index and process.
            if self.unsorted || initial.is_some() || self.events.is_broken() {
                self.events = rebuild(&self.events, self.unsorted, initial.as_ref());
            }
        }
        let history = History { header: self.header, events: self.events, cut: None };
        let loaded = Loaded::new(history, self.reading.dialect.format());
        Ok(Loaded { notes, initial, takes_keyed: !self.reading.ours, ..loaded })
    }

    /// Restores the timestamps if they contradict the lines, and returns a note about it.
    fn apply_timestamps(&mut self) -> Option<String> {
        let indexed = !self.unnumbered && self.disordered.is_none();
        let stamps = std::mem::take(&mut self.stamps);
        let consequence = match times::order(&self.events, &stamps, self.reading.dialect, indexed) {
            Order::Lines => return None,
            Order::Unusable(why) => format!("the order of the lines is used, because {why}"),
            Order::Times(times) => {
                (0..).zip(times).for_each(|(at, time)| self.events.set_time(at, time));
                self.unsorted = true;
                "events are ordered by their times, which must come from one clock".to_owned()
            }
        };
        Some(format!("the timestamps contradict the order of the lines: {consequence}"))
    }

    /// A note on the process numbers under which named clients appear in reports.
    fn client_numbers(&self) -> Option<String> {
        const LISTED: usize = 10;
        let pair = |(name, number): (_, &u64)| format!("{name} is {}", number - FRESH + self.highest + 1);
        let pairs: Vec<String> = self.named.iter().take(LISTED).map(pair).collect();
        let more = if self.named.len() > LISTED { ", …" } else { "" };
        (!pairs.is_empty()).then(|| format!("named clients have process numbers: {}{more}", pairs.join(", ")))
    }

    /// The built-in name of an operation. A `get` or `put` whose argument may contain its key keeps
    /// its own name: read as one register, it would show violations that did not happen.
    fn canonical(&mut self, f: &Arc<str>, has_key: bool, argument: &Datum<'_>) -> Arc<str> {
        let Some(built_in) = synonym(f) else { return f.clone() };
        let ambiguous = match &**f {
            "get" => !argument.is_nil(),
            "put" => matches!(argument, Datum::Map(_) | Datum::List(_)),
            _ => false,
        };
        if ambiguous && !has_key {
            return f.clone();
        }
        self.broadcasts |= &**f == "broadcast";
        self.gets |= &**f == "get";
        built_in.into()
    }

    /// An event that we wrote.
    fn as_it_is(&mut self, form: Form<'_>, value: &Datum<'_>) -> Result<Event, String> {
        let f = form.f.clone().ok_or("the event has no f")?;
        let (key, value) = match self.keyed && has_key(&f) {
            true => match value.list() {
                Some([key, value]) => (Some(to_value(key, self.reading.dialect)?), value),
                _ => return Err(format!("{f} needs a value of [key value], found {}", value.brief())),
            },
            false => (form.key.clone(), value),
        };
        let op = self.reading.request(&f, key.clone(), value, form.mode)?;
        // What Jepsen calls a failure is an observation for us.
        let kind = if form.swapped == Some(false) { Kind::Ok } else { form.kind };
        let (_, ret) = match kind {
            Kind::Ok => self.reading.answer(&op, key.as_ref(), value, &form)?,
            _ => (None, None),
        };
        let (Some(index), Some(time)) = (form.index, form.time) else {
            return Err(
                "the event has no index or no time, but the first one says that tribunal wrote them".into()
            );
        };
        let process = form.process.ok_or(NO_PROCESS)?;
        Ok(Event { index, time, process, kind, op, ret, meta: form.meta })
    }

    /// Gives the event its time, and notes whether its index can stay.
    fn number(&mut self, form: &mut Form<'_>, place: Place) {
        form.time = Some(self.next_time(form.time));
        if let Some((previous, index)) = self.first_disorder(form.index) {
            let problem = format!(
                "the index {index} follows the index {previous}; indexes must increase, so the file was merged, edited or sorted"
            );
            self.disordered = Some((place, problem));
        }
        self.keep_index(self.events.len(), form.index);
    }

    /// The time of the next event, which the file gives as `time`.
    fn next_time(&self, time: Option<u64>) -> u64 {
        let last = self.events.len().checked_sub(1);
        let next = last.map_or(0, |last| self.events.time(last as u32).saturating_add(1));
        time.unwrap_or(next).max(next)
    }

    /// The previous index and the next, if this is the first time that they do not increase.
    fn first_disorder(&self, index: Option<u64>) -> Option<(u64, u64)> {
        let indexes = self.last_index.zip(index);
        indexes.filter(|(previous, index)| previous >= index && self.disordered.is_none())
    }

    /// Records the index that the file gives to the event at a place.
    fn keep_index(&mut self, at: usize, index: Option<u64>) {
        self.last_index = index;
        let Some(index) = index else {
            self.unnumbered = true;
            return;
        };
        if index != at as u64 || !self.indexes.is_empty() {
            self.indexes.extend(self.indexes.len() as u64..at as u64);
            self.indexes.push(index);
        }
    }

    fn push(&mut self, mut form: Form<'_>, op: Op, ret: Option<Ret>) {
        if self.recovered && form.kind == Kind::Invoke {
            form.meta.phase = Some("final".into());
        }
        self.stamps.push(form.stamp);
        let (index, time) = (self.events.len() as u64, form.time.unwrap_or_default());
        self.events.push(Event {
            index,
            time,
            process: form.process.unwrap_or(Process::Observer),
            kind: form.kind,
            op,
            ret,
            meta: form.meta,
        });
    }

    /// The key of an operation, and what is left of its value.
    fn split<'d, 'a>(
        &self,
        form: &Form<'_>,
        value: &'d Datum<'a>,
    ) -> Result<Option<(Option<Key>, &'d Datum<'a>)>, String> {
        if !self.keyed || form.key.is_some() {
            return Ok(Some((form.key.clone(), value)));
        }
        match value.list() {
            Some([key, value]) => Ok(Some((Some(to_value(key, self.reading.dialect)?), value))),
            _ => Ok(None),
        }
    }

    /// What a transaction asks for, if the event is one: the only events that say it all by
    /// themselves.
    fn transaction(&self, form: &Form<'_>, value: &Datum<'_>) -> Result<Option<Op>, String> {
        match self.split(form, value)? {
            Some((key, value)) if is_transaction(form.f.as_deref(), value) => {
                let f = form.f.clone().unwrap_or_else(|| "txn".into());
                self.reading.request(&f, key, value, form.mode).map(Some)
            }
            _ => Ok(None),
        }
    }

    /// An event without a process. Which of several equal transactions completes cannot be known:
    /// each began when the first of them did.
    fn nameless(&mut self, form: Form<'_>, value: &Datum<'_>) -> Result<(), String> {
        let op = self.transaction(&form, value)?.ok_or(NO_PROCESS)?;
        if form.kind != Kind::Invoke
            && let Some(equal) = self.nameless.get_mut(&op)
            && let Some(process) = equal.open.pop_front()
        {
            if let Some(Client { state: State::Open(open, _), .. }) = self.clients.get(&process)
                && self.events.time(*open) != equal.since
            {
                self.unsorted = true;
                self.stamps.forget(*open as usize);
                self.events.set_time(*open, equal.since);
            }
            if equal.open.is_empty() {
                self.nameless.remove(&op);
            }
            return self.client(process, form, value);
        }
        let process = FRESH + self.fresh;
        self.fresh += 1;
        if form.kind == Kind::Invoke {
            let since = form.time.unwrap_or_default();
            let equal = self.nameless.entry(op).or_insert(Nameless { since, open: VecDeque::new() });
            equal.open.push_back(process);
        }
        self.client(process, form, value)
    }

    /// `process` is its number in the file, or one of our own.
    fn client(&mut self, process: u64, mut form: Form<'_>, value: &Datum<'_>) -> Result<(), String> {
        let client =
            self.clients.entry(process).or_insert(Client { number: process, state: State::Idle, free: 0 });
        match (form.kind, &client.state) {
            (Kind::Invoke, State::Open(open, _)) => {
                let (open, f) = (self.events.op(*open), form.f.as_deref().unwrap_or("an operation"));
                Err(format!(
                    "process {process} invokes {f} while its \"{open}\" is still open; was a line lost?"
                ))
            }
            (Kind::Invoke, _) => {
                let (key, argument) = self.split(&form, value)?.unwrap_or((None, value));
                let f = match &form.f {
                    Some(f) => f.clone(),
                    None if is_transaction(None, argument) => "txn".into(),
                    None => return Err("the invocation has no f (the name of the operation)".into()),
                };
                if self.keyed && key.is_none() && (has_key(&f) || *f == *"txn") {
                    return Err(format!(
                        "{f} needs a value of [key value], since operations before it have keys, found {}; if they are plain values, override the detection of keys",
                        value.brief()
                    ));
                }
                let name = self.canonical(&f, key.is_some(), argument);
                let op = self.reading.request(&name, key, argument, form.mode)?;
                form.process = Some(self.open(process, f));
                self.push(form, op, None);
                Ok(())
            }
            (_, State::Open(open, f)) => {
                let (open, f) = (*open, f.clone());
                self.complete(process, form, value, open, &f)
            }
            (kind, _) => {
                if let Some(op) = self.transaction(&form, value)? {
                    return self.complete_alone(process, form, value, op);
                }
                if kind != Kind::Info {
                    return Err(format!(
                        "process {process} completes ({kind}) {}, but has no open invocation; was a line lost?",
                        form.f.as_deref().unwrap_or("an operation")
                    ));
                }
                // Clients have things to say beside their operations.
                form.process = Some(Process::Observer);
                let op = self.reading.remark(form.f.as_ref(), value)?;
                self.push(form, op, None);
                Ok(())
            }
        }
    }

    /// The next event is an invocation of this process; the result is the one as which the history
    /// knows it.
    fn open(&mut self, process: u64, f: Arc<str>) -> Process {
        let at = self.events.len() as u32;
        let Some(client) = self.clients.get_mut(&process) else { return Process::Client(process) };
        if matches!(client.state, State::Retired) {
            client.number = FRESH + self.fresh;
            self.fresh += 1;
        }
        client.state = State::Open(at, f);
        Process::Client(client.number)
    }

    /// A transaction whose invocation is not in the file: it began when the process was free to
    /// begin it.
    fn complete_alone(
        &mut self,
        process: u64,
        form: Form<'_>,
        value: &Datum<'_>,
        op: Op,
    ) -> Result<(), String> {
        let f = form.f.clone().unwrap_or_else(|| "txn".into());
        let (open, time) =
            (self.events.len() as u32, self.clients.get(&process).map_or(0, |client| client.free));
        let process_of = self.open(process, f.clone());
        self.events.push(Event {
            index: open.into(),
            time,
            process: process_of,
            kind: Kind::Invoke,
            op,
            ret: None,
            meta: Meta::default(),
        });
        self.stamps.push(None);
        self.unsorted = true;
        self.complete(process, form, value, open, &f)
    }

    fn complete(
        &mut self,
        process: u64,
        mut form: Form<'_>,
        value: &Datum<'_>,
        open: u32,
        f: &Arc<str>,
    ) -> Result<(), String> {
        let op = self.events.op(open);
        // What a transaction is called says nothing.
        if let Some(told) = &form.f
            && told != f
            && !matches!(op, Op::Txn { .. })
        {
            return Err(format!("process {process} completes {told}, but its open invocation is \"{op}\""));
        }
        form.f = Some(synonym(f).map_or_else(|| f.clone(), Arc::from));
        form.process = Some(self.events.process(open));
        if matches!(op, Op::Cas { .. }) && form.swapped == Some(false) && form.kind == Kind::Fail {
            form.kind = Kind::Ok;
        }
        if let Some(client) = self.clients.get_mut(&process) {
            client.complete(form.kind, form.time.unwrap_or_default());
        }
        if form.kind != Kind::Ok {
            self.push(form, op, None);
            return Ok(());
        }
        let (key, answer) = self.split(&form, value)?.unwrap_or((op.key().cloned(), value));
        if let (Some(key), Some(invoked)) = (&key, op.key())
            && key != invoked
        {
            return Err(format!(
                "process {process} completes {f} of key {key}, but its open invocation is \"{op}\""
            ));
        }
        let (told, mut ret) = self.reading.answer(&op, key.as_ref(), answer, &form)?;
        // Maelstrom accepts a read that lists a broadcast message more than once.
        if self.broadcasts
            && let Some(Ret::Value(Value::List(messages))) = &mut ret
        {
            *messages =
                messages.iter().collect::<IndexSet<_, FxBuildHasher>>().into_iter().cloned().collect();
        }
        if self.nil_reads == NilReads::Unknown
            && matches!(op, Op::Read { .. })
            && ret == Some(Ret::Value(Value::Nil))
        {
            form.kind = Kind::Fail;
            form.meta.error.get_or_insert_with(|| "read nil, which says nothing".into());
            self.push(form, op, None);
            return Ok(());
        }
        // What was done is what the completion says, as for Knossos.
        let op = match told {
            Some(told) if told != op => {
                // A stranger's own operations are filled in by their completions; the invocation is
                // not compared.
                if !matches!(told, Op::Custom { .. }) {
                    self.events.set_request(open, &told);
                }
                told
            }
            _ => op,
        };
        self.push(form, op, ret);
        Ok(())
    }
}

/// A copy of `events`, paired anew. `sort` orders them by time and numbers them from 0; with a
/// `zero`, deletes become writes of it.
fn rebuild(events: &Events, sort: bool, zero: Option<&Value>) -> Events {
    let mut order: Vec<u32> = (0..events.len() as u32).collect();
    if sort {
        order.sort_by_key(|at| events.time(*at));
    }
    let copy = |(at, place): (u32, u64)| {
        let mut event = events.get(at as usize);
        if sort {
            event.index = place;
        }
        if let Some(zero) = zero {
            delete_as_write(&mut event, zero);
        }
        event
    };
    order.into_iter().zip(0..).map(copy).collect()
}

/// Whether an operation of this name has a key, in histories that have any.
fn has_key(f: &str) -> bool {
    f != "transfer" && f != "txn" && BUILT_IN.contains(&f)
}
