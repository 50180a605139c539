//! The fast path for EDN and JSON: reads common client events straight into numbers.
//!
//! ```text
//! {:type :ok, :f :read, :value [3 41], :process 2}  ->  Scanned { process: 2, key 3, told: Value(41), … }
//! {:type :info, :f :kill, :process :nemesis}        ->  left to the general path
//! ```
//!
//! Fields may come in any order and with any spacing. A scan knows nothing of other events and
//! reports no errors. What it accepts must mean the same as in [`form`](super::form) and
//! [`operation`](super::operation).

mod cursor;
#[cfg(test)]
mod tests;
mod value;

use indexmap::IndexSet;
use rustc_hash::FxBuildHasher;

use self::cursor::Cursor;
use super::{Dialect, NilReads, form::Form, forms::Syntax, operation::Reading, value::to_value};
use crate::{
    Kind, Meta,
    edn::Edn,
    history::{
        datum::{Datum, Values},
        events::{Asked, F, Told},
        jsonl::Names,
    },
    json::Json,
};

/// What is known about the whole file.
#[derive(Clone, Copy)]
pub(crate) struct Rules {
    pub(super) reading: Reading,
    pub(super) keyed: bool,
    pub(super) nil_reads: NilReads,
}

/// An event of a numbered client. In a foreign file, a fail or an info repeats its invocation
/// whatever its value is, so only the `f` of its `asked` counts.
#[derive(Clone, Copy)]
pub(crate) struct Scanned {
    pub(super) index: Option<u64>,
    pub(super) time: Option<i64>,
    pub(super) process: u64,
    pub(super) kind: Kind,
    pub(super) asked: Asked,
    pub(super) told: Told,
}

/// An event and where it is in the text.
pub(super) struct Found {
    pub(super) start: usize,
    pub(super) length: usize,
    pub(super) event: Scanned,
    /// Its place in [`Findings::metas`].
    pub(super) meta: Option<usize>,
}

/// The events in a text. Some may be no events of the file, but part of a string or a comment.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) events: Vec<Found>,
    /// Each once: most events of a file name one of a few nodes and errors.
    pub(super) metas: IndexSet<Meta, FxBuildHasher>,
    pub(super) values: Values,
    names: Names,
    /// The items of the lists that are being read.
    items: Vec<Datum>,
    /// What the reads of the current transaction returned.
    reads: Vec<Datum>,
}

impl Findings {
    /// Replaces the findings by those in `text`.
    pub(super) fn scan(&mut self, text: &[u8], rules: Rules) {
        match rules.reading.dialect {
            Dialect::Edn => self.scan_as::<Edn>(text, rules),
            Dialect::Json => self.scan_as::<Json>(text, rules),
        }
    }

    fn scan_as<S: Syntax>(&mut self, text: &[u8], rules: Rules) {
        self.events.clear();
        self.metas.clear();
        self.values.clear();
        let has_lines = text.ends_with(b"\n");
        let mut scan = Scan { cursor: Cursor::<S>::new(text), rules, out: self };
        let find =
            |from: usize, wanted: fn(&u8) -> bool| Some(from + text.get(from..)?.iter().position(wanted)?);
        let mut from = 0;
        while let Some(start) = find(from, |byte| matches!(byte, b'{' | b'#')) {
            scan.cursor.at = start;
            let is_event = scan.event().is_some();
            from = scan.cursor.at.max(start + 1);
            if scan.cursor.lost {
                break;
            }
            // The rest of the line probably belongs to the same form.
            if !is_event && has_lines {
                from = find(from, |byte| *byte == b'\n').unwrap_or(text.len());
            }
        }
    }
}

struct Scan<'a, 'f, S> {
    cursor: Cursor<'a, S>,
    rules: Rules,
    out: &'f mut Findings,
}

/// The field `value` of an event.
enum Argument {
    Absent,
    Read(Asked),
    /// Between these bytes and still unchecked: it precedes `f`, or has an unusual shape.
    Unread(usize, usize),
}

/// Whether an operation has no argument, so that `value` is its answer.
fn asks(f: F) -> bool {
    matches!(f, F::Read | F::Dequeue | F::Pop | F::Generate)
}

fn once<T>(slot: &mut Option<T>, field: T) -> Option<()> {
    slot.replace(field).is_none().then_some(())
}

impl<'a, S: Syntax> Scan<'a, '_, S> {
    /// Adds the event that begins at the cursor to the findings.
    fn event(&mut self) -> Option<()> {
        let start = self.cursor.at;
        self.cursor.tag()?;
        self.cursor.eat(b'{').then(|| self.cursor.blanks())?;
        let (mut index, mut time, mut process, mut kind, mut f) = (None, None, None, None, None);
        let (mut argument, mut others) = (Argument::Absent, None);
        loop {
            match self.cursor.name()? {
                b"index" => index = u64::try_from(self.cursor.integer()?).ok(),
                b"time" => time = Some(self.cursor.integer()?),
                b"process" => once(&mut process, u64::try_from(self.cursor.integer()?).ok()?)?,
                b"type" => once(&mut kind, self.kind()?)?,
                b"f" => once(&mut f, self.f()?)?,
                b"value" if matches!(argument, Argument::Absent) => argument = self.argument(f)?,
                b"value" => return None,
                name => self.other(name, others.get_or_insert_with(Form::empty))?,
            }
            if !self.cursor.has_next(b'}')? {
                break;
            }
        }
        let (process, mut kind, f) = (process?, kind?, f?);
        if others.as_ref().is_some_and(|form| form.swapped == Some(false)) {
            kind = (f == F::Cas && matches!(kind, Kind::Ok | Kind::Fail)).then_some(Kind::Ok)?;
        }
        let is_ignored = !self.rules.reading.ours && matches!(kind, Kind::Fail | Kind::Info);
        let mut asked = self.resolve(argument, f, is_ignored)?;
        let told = self.interpret(kind, &mut asked, others.as_ref())?;
        let Findings { events, metas, .. } = self.out;
        let meta = others.as_mut().map(|form| &mut form.meta).filter(|meta| **meta != Meta::default());
        let meta = meta.map(|meta| metas.insert_full(std::mem::take(meta)).0);
        let event = Scanned { index, time, process, kind, asked, told };
        events.push(Found { start, length: self.cursor.at - start, event, meta });
        Some(())
    }

    fn kind(&mut self) -> Option<Kind> {
        Some(match self.cursor.word()? {
            b"invoke" => Kind::Invoke,
            b"ok" => Kind::Ok,
            b"fail" => Kind::Fail,
            b"info" => Kind::Info,
            _ => return None,
        })
    }

    /// The operation, unless its value has a meaning of its own in [`Reading`].
    fn f(&mut self) -> Option<F> {
        F::named(self.cursor.word()?).filter(|f| match f {
            F::Read | F::Write | F::Cas | F::Txn | F::Append | F::Add | F::Remove => true,
            F::Enqueue | F::Dequeue | F::Push | F::Pop | F::Generate => true,
            F::Delete => self.rules.reading.ours,
            F::Contains | F::Drain | F::Acquire | F::Release | F::Transfer | F::Custom => false,
        })
    }

    /// Reads a less common field as the general path does.
    fn other(&mut self, name: &[u8], form: &mut Form<'a>) -> Option<()> {
        let (name, field) = (std::str::from_utf8(name).ok()?, self.form()?);
        form.other(name, field, self.rules.reading.dialect, &mut self.out.names).ok()
    }

    fn form(&mut self) -> Option<super::Datum<'a>> {
        let mut form = self.cursor.form()?;
        if !self.rules.reading.ours {
            form.normalise_numbers();
        }
        Some(form)
    }

    fn argument(&mut self, f: Option<F>) -> Option<Argument> {
        let start = self.cursor.at;
        if let Some(asked) = f.and_then(|f| self.request(f)) {
            return Some(Argument::Read(asked));
        }
        self.cursor.at = start;
        self.cursor.pass()?;
        Some(Argument::Unread(start, self.cursor.at))
    }

    /// The request in the value, once all fields are known. A value that `is_ignored` only has to be
    /// well-formed.
    fn resolve(&mut self, argument: Argument, f: F, is_ignored: bool) -> Option<Asked> {
        let empty = Asked { f, key: Datum::NIL, a: Datum::NIL, b: Datum::NIL };
        match argument {
            Argument::Read(asked) => Some(asked),
            Argument::Absent => (is_ignored || asks(f) && !self.rules.keyed).then_some(empty),
            Argument::Unread(start, end) => {
                let after = std::mem::replace(&mut self.cursor.at, start);
                let mut asked = self.request(f);
                if asked.is_none() && is_ignored {
                    self.cursor.at = start;
                    asked = self.cursor.form().map(|_| empty);
                }
                let reached = self.cursor.at;
                self.cursor.at = after.max(reached);
                asked.filter(|_| reached == end)
            }
        }
    }

    /// Completes the request from the less common fields, and returns the answer.
    fn interpret(&mut self, kind: Kind, asked: &mut Asked, others: Option<&Form<'_>>) -> Option<Told> {
        let Findings { values, reads, .. } = self.out;
        let (f, value) = (asked.f, asked.a);
        if asks(f) || f == F::Delete {
            asked.a = Datum::NIL;
        }
        let (mut swapped, mut found, mut ret) = (true, None, None);
        if let Some(form) = others {
            if let Some(key) = &form.key {
                asked.key = (!self.rules.keyed && f != F::Txn).then(|| values.intern(key))?;
            }
            if f == F::Read {
                asked.a = Datum::from_bits(form.mode as u32);
            }
            if let Some(form) = &form.ret {
                ret = Some(values.intern(&to_value(form, self.rules.reading.dialect).ok()?));
            }
            swapped = form.swapped.unwrap_or(true);
            found = form.found.as_ref().map(|found| values.intern(found));
        }
        Some(match f {
            _ if kind != Kind::Ok => Told::Nothing,
            F::Read if value == Datum::NIL && self.rules.nil_reads == NilReads::Unknown => return None,
            F::Txn => Told::Txn(values.loose(reads)),
            F::Cas => Told::Swapped(swapped, found),
            _ if asks(f) => Told::Value(value),
            _ => ret.map_or(Told::Done, Told::Value),
        })
    }
}
