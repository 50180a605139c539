//! Corrections to events that are already stored, for files whose later lines change the meaning
//! of earlier ones.

use super::{Events, Form, LARGE, OBSERVER, Row};
use crate::{Op, Process, history::datum::Datum};

impl Events {
    /// Whether an event has broken the rules of pairing.
    pub(in crate::history) fn is_broken(&self) -> bool {
        self.pairing.broken.is_some()
    }

    /// Replaces the request of an invocation that is still open by a built-in operation.
    pub(in crate::history) fn set_request(&mut self, at: u32, op: &Op) {
        let Some(asked) = self.asked_of(op) else { return };
        let [key, a, b] = [asked.key, asked.a, asked.b].map(Datum::bits);
        let row = &mut self.rows[at as usize];
        *row = Row { form: Form::Plain, f: asked.f, key, a, b, ..*row };
    }

    /// Replaces the time of an event. The pairing is not checked again: the caller must sort the
    /// events into a new store.
    pub(in crate::history) fn set_time(&mut self, at: u32, time: u64) {
        self.rows[at as usize].time = time;
    }

    /// Gives increasing indexes to events whose indexes were their places.
    pub(in crate::history) fn set_indexes(&mut self, indexes: Vec<u64>) {
        debug_assert!(self.indexes.is_none() && indexes.len() == self.len());
        self.pairing.reindex(|place| indexes[place as usize]);
        self.indexes = Some(indexes);
    }

    /// Replaces the number of each client. Different clients must stay different.
    pub(in crate::history) fn renumber_clients(&mut self, new: impl Fn(u64) -> u64) {
        let large = std::mem::take(&mut self.large);
        self.large_at = Default::default();
        for at in 0..self.rows.len() {
            let number = match self.rows[at].process {
                OBSERVER.. => continue,
                code @ LARGE.. => large[(code - LARGE) as usize],
                number => number.into(),
            };
            self.rows[at].process = self.process_of(Process::Client(new(number)));
        }
        self.pairing.renumber(new);
    }
}
