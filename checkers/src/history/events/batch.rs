//! `Batch`: events that were read apart from the others, as numbers of a table of their own.
//!
//! ```text
//! piece 1   note note event note …     values of piece 1     ─┐
//! piece 2   note note note note …      values of piece 2     ─┴─> Events::take, in the order of the pieces
//! ```
//!
//! Pieces of a file are read at once; only joining them has to be done in their order, and is
//! cheap. Without rules: a note that does not simply follow what is before it goes the way of every
//! other event.

use super::{Asked, Events, F, Form, NO_META, Row, Told};
use crate::{
    Event, Kind, Meta, Process,
    history::{
        datum::{Carried, Datum, Values},
        pairing::Stamp,
    },
};

/// An event of a client as numbers. A completion has an answer exactly if it may, and one that
/// fits.
#[derive(Clone, Copy, Debug)]
pub(in crate::history) struct Note {
    pub(in crate::history) index: u64,
    pub(in crate::history) time: u64,
    pub(in crate::history) process: u64,
    pub(in crate::history) kind: Kind,
    pub(in crate::history) asked: Asked,
    pub(in crate::history) told: Told,
}

/// A line of a batch.
enum Line {
    Note(Note),
    /// The same, with the next of the metadata.
    Known(Note),
    /// The next of the events that have no form in numbers.
    Whole,
}

/// Events in their order.
#[derive(Default)]
pub(in crate::history) struct Batch {
    lines: Vec<Line>,
    metas: Vec<Meta>,
    events: Vec<Event>,
    pub(in crate::history) values: Values,
}

impl Batch {
    /// Adds an event that speaks of this batch's values.
    pub(in crate::history) fn note(&mut self, note: Note) {
        self.lines.push(Line::Note(note));
    }

    /// The same with metadata.
    pub(in crate::history) fn note_known(&mut self, note: Note, meta: Meta) {
        self.lines.push(Line::Known(note));
        self.metas.push(meta);
    }

    /// Adds any event.
    pub(in crate::history) fn push(&mut self, event: Event) {
        self.lines.push(Line::Whole);
        self.events.push(event);
    }
}

impl Events {
    /// Adds the events of a batch, and leaves it empty.
    pub(in crate::history) fn take(&mut self, batch: &mut Batch, carried: &mut Carried) {
        let Batch { lines, metas, events, values } = batch;
        let (mut metas, mut events) = (metas.drain(..), events.drain(..));
        for line in lines.drain(..) {
            let (note, is_known) = match &line {
                Line::Note(note) => (note, false),
                Line::Known(note) => (note, true),
                Line::Whole => {
                    self.extend(events.next());
                    continue;
                }
            };
            let Some(saying) = self.saying(note, values, carried) else {
                let meta = if is_known { metas.next() } else { None };
                self.push(note.whole(values, meta.unwrap_or_default()));
                continue;
            };
            let place = if is_known { self.metas.len() as u32 } else { NO_META };
            if is_known {
                self.metas.extend(metas.next());
            }
            self.follow(note, saying, place);
        }
        values.clear();
        carried.clear();
    }

    /// Stores metadata that any number of events may share, and returns its place.
    pub(in crate::history) fn keep_meta(&mut self, meta: Meta) -> u32 {
        self.metas.push(meta);
        self.metas.len() as u32 - 1
    }

    /// Adds a note whose values are in `from` and whose metadata is [kept](Events::keep_meta).
    /// Returns false, and adds no event, for a completion that does not repeat an open invocation.
    pub(in crate::history) fn try_note(
        &mut self,
        note: &Note,
        meta: Option<u32>,
        from: &Values,
        carried: &mut Carried,
    ) -> bool {
        let Some(saying) = self.saying(note, from, carried) else { return false };
        self.follow(note, saying, meta.unwrap_or(NO_META));
        true
    }

    /// The same for a completion without an answer, whose request is that of the row `open`.
    pub(in crate::history) fn try_repeat(&mut self, note: &Note, meta: Option<u32>, open: u32) -> bool {
        if self.plain(open).is_none_or(|invoked| invoked.f != note.asked.f) {
            return false;
        }
        let (code, answer) = Told::Nothing.encode();
        self.follow(note, (Form::Linked, [open, answer, 0], code), meta.unwrap_or(NO_META));
        true
    }

    /// What the row of a note says, if it invokes, or repeats what is open: the form, and the
    /// numbers that go with it.
    #[inline(always)]
    fn saying(&mut self, note: &Note, from: &Values, carried: &mut Carried) -> Option<(Form, [u32; 3], u8)> {
        let (asked, values) = (note.asked, &mut self.values);
        // The mode of a read is no value.
        let of_asked = |values: &mut Values, carried: &mut Carried| {
            let mut carry = |datum| values.carry(from, datum, carried);
            let a = if asked.f == F::Read { asked.a } else { carry(asked.a) };
            [carry(asked.key), a, carry(asked.b)]
        };
        if note.kind == Kind::Invoke {
            return Some((Form::Plain, of_asked(values, carried).map(Datum::bits), 0));
        }
        let open = self.pairing.open(note.process)?;
        let row = &self.rows[open as usize];
        let invoked = (row.form == Form::Plain && row.f == asked.f).then(|| row.asked())?;
        let same = if asked.f == F::Txn {
            let parts = from.elements(asked.a).unwrap_or_default();
            parts.len() == values.elements(invoked.a).map_or(0, <[Datum]>::len)
                && parts.iter().enumerate().all(|(i, part)| {
                    let part = values.carry(from, *part, carried);
                    values.elements(invoked.a).is_some_and(|parts| parts[i] == part)
                })
        } else {
            of_asked(values, carried) == [invoked.key, invoked.a, invoked.b]
        };
        if !same {
            return None;
        }
        let mut carry = |datum| values.carry(from, datum, carried);
        let told = match note.told {
            Told::Value(value) => Told::Value(carry(value)),
            Told::Txn(found) => Told::Txn(carry(found)),
            Told::Swapped(swapped, found) => Told::Swapped(swapped, found.map(carry)),
            told @ (Told::Nothing | Told::Done) => told,
        };
        let (code, answer) = told.encode();
        Some((Form::Linked, [open, answer, 0], code))
    }

    /// Adds an event whose row says this, with metadata at this place.
    #[inline(always)]
    fn follow(&mut self, note: &Note, (form, [key, a, b], told): (Form, [u32; 3], u8), meta: u32) {
        let process = Process::Client(note.process);
        let stamp = Stamp {
            row: self.rows.len() as u32,
            index: note.index,
            time: note.time,
            process,
            kind: note.kind,
            f: note.asked.f.name(),
        };
        let mut pairing = std::mem::take(&mut self.pairing);
        pairing.see(&stamp, |_| Ok(()), || Ok(()), |row| self.index(row));
        self.pairing = pairing;
        let row = Row {
            time: note.time,
            process: self.process_of(process),
            meta,
            key,
            a,
            b,
            f: note.asked.f,
            kind: note.kind,
            form,
            told,
        };
        self.add(row, note.index);
    }
}

impl Note {
    /// As everybody knows it.
    fn whole(&self, values: &Values, meta: Meta) -> Event {
        Event {
            index: self.index,
            time: self.time,
            process: Process::Client(self.process),
            kind: self.kind,
            op: self.asked.op(values),
            ret: self.told.ret(values),
            meta,
        }
    }
}
