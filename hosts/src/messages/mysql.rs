//! The text and binary protocols of MySQL and MariaDB. A prepared statement counts when it is executed.

use super::{
    Parsed, Protocol, Reply, beginning, little_endian,
    sql::{self, Statement, Transaction},
};
use std::collections::BTreeMap;

const QUERY: u8 = 0x03;
const PREPARE: u8 = 0x16;
const EXECUTE: u8 = 0x17;
const CLOSE: u8 = 0x19;
/// The capabilities of a client that make the rest unreadable: compression, TLS and Zstandard.
const OPAQUE: usize = 0x20 | 0x800 | 1 << 26;
/// MariaDB's id of the statement that was prepared last.
const LATEST: usize = 0xffff_ffff;

/// The server speaks first: packet 0, with version 10 of the protocol.
pub(super) fn detect(greeting: &[u8]) -> Option<Box<dyn Protocol>> {
    matches!(greeting, [_, _, 0, 0, 10, b'0'..=b'9', ..]).then(|| Box::<MySql>::default() as _)
}

#[derive(Default)]
struct MySql {
    has_begun: bool,
    /// The statement that was prepared last, and whether its id is still to come.
    latest: Vec<Statement>,
    awaits_id: bool,
    prepared: BTreeMap<usize, Vec<Statement>>,
    transaction: Transaction,
}

impl Protocol for MySql {
    fn request(&mut self, bytes: &[u8]) -> Parsed {
        let packet =
            little_endian::<3>(bytes, 0).and_then(|length| Some((length + 4, beginning(bytes, length + 4)?)));
        let Some((length, packet)) = packet else { return Parsed::Incomplete };
        if !std::mem::replace(&mut self.has_begun, true) {
            let is_plain = little_endian::<4>(packet, 4).is_some_and(|flags| flags & OPAQUE == 0);
            return if is_plain { Parsed::Message(length, None) } else { Parsed::Unreadable };
        }
        let id = little_endian::<4>(packet, 5).unwrap_or_default();
        let mut requests = Vec::new();
        // Only a command has the sequence number 0. Passwords do not.
        match &packet[3..] {
            // The two numbers say that the query has no attributes.
            [0, QUERY, 0, 1, text @ ..] | [0, QUERY, text @ ..] => {
                requests = self.transaction.execute(&sql::statements(text, true));
            }
            [0, PREPARE, text @ ..] => (self.latest, self.awaits_id) = (sql::statements(text, true), true),
            [0, EXECUTE, ..] => {
                let statements = if id == LATEST { Some(&self.latest) } else { self.prepared.get(&id) };
                requests = self.transaction.execute(statements.map_or(&[], Vec::as_slice));
            }
            [0, CLOSE, ..] => drop(self.prepared.remove(&id)),
            _ => {}
        }
        Parsed::Requests(length, requests)
    }

    fn reply(&mut self, bytes: &[u8]) -> Reply {
        if std::mem::take(&mut self.awaits_id)
            && let (Some(0), Some(id)) = (bytes.get(4), little_endian::<4>(bytes, 5))
        {
            self.prepared.insert(id, self.latest.clone());
        }
        Reply::Answer
    }
}
