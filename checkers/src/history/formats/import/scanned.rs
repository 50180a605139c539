//! Adds [scanned](super::super::scan) events to an import, where they need no special treatment.

use super::{Client, Import, State};
use crate::{
    Kind, Meta,
    history::{
        datum::{Carried, Values},
        events::Note,
        formats::scan::{Rules, Scanned},
    },
};

impl Import {
    /// How the events of this file are to be scanned.
    pub(crate) fn rules(&self) -> Rules {
        Rules { reading: self.reading, keyed: self.keyed, nil_reads: self.nil_reads }
    }

    /// Stores metadata for [`Import::add_scanned`], and returns its place.
    pub(crate) fn keep_meta(&mut self, meta: &Meta) -> u32 {
        self.events.keep_meta(meta.clone())
    }

    /// Adds an event whose values are in `from`, with the same result as [`Import::add`]. Returns
    /// false if only that can tell the result; the event must then be passed to it.
    pub(crate) fn add_scanned(
        &mut self,
        scanned: &Scanned,
        meta: Option<u32>,
        from: &Values,
        carried: &mut Carried,
    ) -> bool {
        let Scanned { index, time: stamp, process, kind, asked, told } = *scanned;
        let time = stamp.map(|time| u64::try_from(time).unwrap_or(0));
        if self.reading.ours {
            let (Some(index), Some(time)) = (index, time) else { return false };
            return self.events.try_note(
                &Note { index, time, process, kind, asked, told },
                meta,
                from,
                carried,
            );
        }
        if self.recovered
            || self.broadcasts
            || self.events.is_broken()
            || self.first_disorder(index).is_some()
        {
            return false;
        }
        let (at, time) = (self.events.len(), self.next_time(time));
        let client =
            self.clients.entry(process).or_insert(Client { number: process, state: State::Idle, free: 0 });
        let note = Note { index: at as u64, time, process: client.number, kind, asked, told };
        let added = match (&client.state, kind) {
            (State::Idle, Kind::Invoke) => self.events.try_note(&note, meta, from, carried),
            (State::Open(_, f), _) if **f != *asked.f.name() => false,
            (State::Open(..), Kind::Ok) => self.events.try_note(&note, meta, from, carried),
            (State::Open(open, _), Kind::Fail | Kind::Info) => self.events.try_repeat(&note, meta, *open),
            _ => false,
        };
        if !added {
            return false;
        }
        match kind {
            Kind::Invoke => client.state = State::Open(at as u32, self.built_in[asked.f as usize].clone()),
            _ => client.complete(kind, time),
        }
        self.highest = self.highest.max(process);
        self.stamps.push_whole(stamp);
        self.keep_index(at, index);
        true
    }
}
