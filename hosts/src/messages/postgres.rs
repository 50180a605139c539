//! PostgreSQL's simple and extended queries. A prepared statement counts when it is executed.

use super::{
    Parsed, Protocol, beginning, big_endian,
    sql::{self, Statement, Transaction},
};
use std::collections::BTreeMap;

/// The major version in a start-up message, and in a request for TLS or for a cancellation.
const VERSIONS: [usize; 2] = [3, 1234];
const MOST_PREPARED: usize = 10_000;

pub(super) fn detect(first: &[u8]) -> Option<Box<dyn Protocol>> {
    start_up(first).filter(|(length, _)| *length == first.len()).map(|_| Box::<Postgres>::default() as _)
}

/// The length and the major version of a message without a type.
fn start_up(bytes: &[u8]) -> Option<(usize, usize)> {
    let (length, version) = (big_endian::<4>(bytes, 0)?, big_endian::<2>(bytes, 4)?);
    // Kafka's requests for metadata begin alike, but name no user.
    let is_start_up = version != VERSIONS[0] || memchr::memmem::find(bytes, b"user\0").is_some();
    (VERSIONS.contains(&version) && (8..10_000).contains(&length) && is_start_up).then_some((length, version))
}

#[derive(Default)]
struct Postgres {
    has_started: bool,
    prepared: BTreeMap<Vec<u8>, Vec<Statement>>,
    bound: Vec<Statement>,
    transaction: Transaction,
}

impl Protocol for Postgres {
    fn request(&mut self, bytes: &[u8]) -> Parsed {
        if !self.has_started {
            let Some((length, version)) = start_up(bytes) else { return Parsed::Unreadable };
            self.has_started = version == VERSIONS[0];
            return Parsed::Message(length, None);
        }
        let Some(length) = big_endian::<4>(bytes, 1).map(|length| length + 1) else {
            return Parsed::Incomplete;
        };
        if length < 5 || !bytes[0].is_ascii_alphabetic() {
            return Parsed::Unreadable;
        }
        let Some(message) = beginning(bytes, length) else { return Parsed::Incomplete };
        let mut texts = message[5..].split(|byte| *byte == 0);
        let (first, second) = (texts.next().unwrap_or_default(), texts.next().unwrap_or_default());
        let mut requests = Vec::new();
        match bytes[0] {
            b'Q' => requests = self.transaction.execute(&sql::statements(first, false)),
            b'P' if self.prepared.len() < MOST_PREPARED || self.prepared.contains_key(first) => {
                self.prepared.insert(first.to_vec(), sql::statements(second, false));
            }
            b'B' => self.bound = self.prepared.get(second).cloned().unwrap_or_default(),
            b'E' => requests = self.transaction.execute(&self.bound),
            b'C' if first.starts_with(b"S") => drop(self.prepared.remove(&first[1..])),
            _ => {}
        }
        Parsed::Requests(length, requests)
    }
}
