//! Finds the requests and replies on a proxied connection, and names them for the run's [`nemesis::Tap`].
//!
//! A name is built only from a protocol's own words and from identifiers such as tables and paths, never
//! from values, so it holds no credentials and is the same in every run. A connection whose protocol is
//! unknown or encrypted has its requests named by their positions.

mod amqp;
mod http;
mod lines;
mod mongodb;
mod mysql;
mod observer;
mod postgres;
mod redis;
mod sql;
#[cfg(test)]
mod tests;
mod words;

use nemesis::{Batch, Request};
pub(crate) use observer::{Decision, Observer};

/// The most bytes that are collected to understand the beginning of a message.
const LONGEST_HEAD: usize = 64 << 10;
/// All requests from this position on share one name.
const LAST_POSITION: u32 = 9;

/// What a protocol makes of the bytes at which a message begins.
enum Parsed {
    /// The length of a message or of a part of one, which may not have arrived in full, and its name if it
    /// is a request that matters.
    Message(usize, Option<Request>),
    /// The same for a message with any number of requests, such as a text of SQL statements.
    Requests(usize, Vec<Request>),
    /// The same for a request that the server does not answer.
    OneWay(usize, Request),
    Incomplete,
    Unreadable,
}

/// The client's side of a wire protocol, on one connection.
trait Protocol: Send {
    /// Reads the next message. `bytes` is not empty.
    fn request(&mut self, bytes: &[u8]) -> Parsed;

    /// Looks at what the server sends at once.
    fn reply(&mut self, _bytes: &[u8]) -> Reply {
        Reply::Answer
    }

    /// The length of the server's message that begins here, if a delivery may follow it in the same write.
    fn reply_length(&self, _bytes: &[u8]) -> Option<usize> {
        None
    }

    /// Whether the client would take an HTTP/1 response for the answer to its last request.
    fn takes_status(&self) -> bool {
        false
    }

    /// Whether that response must have no body.
    fn omits_body(&self) -> bool {
        false
    }
}

/// What a server sends.
enum Reply {
    /// The reply to the last request, or more of that.
    Answer,
    /// A message that a broker hands to a consumer.
    Delivery(Request),
    /// A heartbeat or an interim response.
    Other,
}

/// The protocol of a connection on which the client begins with these bytes.
fn detect(greeting: &[u8], first: &[u8]) -> Option<Box<dyn Protocol>> {
    mysql::detect(greeting)
        .or_else(|| postgres::detect(first))
        .or_else(|| amqp::detect(first))
        .or_else(|| mongodb::detect(first))
        .or_else(|| redis::detect(first))
        .or_else(|| http::detect(greeting, first))
        .or_else(|| lines::detect(first))
}

/// Follows both directions of one connection. Pure.
#[derive(Default)]
struct Conversation {
    /// What the server sent before the client had spoken.
    greeting: Vec<u8>,
    protocol: Option<Box<dyn Protocol>>,
    /// The beginning of a message that is not understood yet.
    head: Vec<u8>,
    /// The bytes that are left of a message that is understood.
    rest: usize,
    /// How often the client has begun to speak, and whether it spoke last.
    position: u32,
    is_speaking: bool,
    /// The requests of the last write that await a reply.
    unanswered: Batch,
}

impl Conversation {
    /// The requests that begin in these bytes from the client.
    fn request(&mut self, bytes: &[u8]) -> Batch {
        if self.position == 0 {
            self.protocol = detect(&std::mem::take(&mut self.greeting), bytes);
        }
        let begins = !std::mem::replace(&mut self.is_speaking, true);
        self.position = (self.position + u32::from(begins)).min(LAST_POSITION);
        let by_position = |name: String| vec![(Request::new(name, false), true)];
        let mut requests = match self.read(bytes) {
            Some(requests) => requests,
            None if !begins => vec![],
            None if self.position == LAST_POSITION => by_position(format!("{LAST_POSITION}+")),
            None => by_position(self.position.to_string()),
        };
        let Some(main) = (0..requests.len()).max_by_key(|at| requests[*at].0.writes) else {
            return Batch::default();
        };
        let main = Some(requests.remove(main).0);
        let answered = requests.iter().filter(|(_, gets_reply)| *gets_reply);
        self.unanswered = Batch::new(main.clone(), answered.map(|(request, _)| request.clone()));
        let mut batch = Batch::new(main, requests.into_iter().map(|(request, _)| request));
        batch.takes_status = self.protocol.as_ref().is_some_and(|it| it.takes_status());
        batch
    }

    /// Each request, with whether it gets a reply. `None` if the connection cannot be read, or no longer.
    fn read(&mut self, bytes: &[u8]) -> Option<Vec<(Request, bool)>> {
        let (mut protocol, mut head) = (self.protocol.take()?, std::mem::take(&mut self.head));
        let skipped = self.rest.min(bytes.len());
        self.rest -= skipped;
        head.extend_from_slice(&bytes[skipped..]);
        let (mut left, mut requests) = (&head[..], Vec::new());
        while !left.is_empty() {
            let (length, found, gets_reply) = match protocol.request(left) {
                Parsed::Message(length, request) => (length, Vec::from_iter(request), true),
                Parsed::Requests(length, requests) => (length, requests, true),
                Parsed::OneWay(length, request) => (length, vec![request], false),
                Parsed::Incomplete if left.len() < LONGEST_HEAD => break,
                Parsed::Incomplete | Parsed::Unreadable => return None,
            };
            requests.extend(found.into_iter().map(|request| (request, gets_reply)));
            self.rest = length.saturating_sub(left.len());
            left = &left[length.clamp(1, left.len())..];
        }
        (self.protocol, self.head) = (Some(protocol), left.to_vec());
        Some(requests)
    }

    /// The requests whose replies begin in these bytes from the server.
    fn reply(&mut self, mut bytes: &[u8]) -> Batch {
        if self.position == 0 && self.greeting.len() < LONGEST_HEAD {
            self.greeting.extend_from_slice(bytes);
        }
        self.is_speaking = false;
        let Some(protocol) = &mut self.protocol else { return std::mem::take(&mut self.unanswered) };
        let takes_status = protocol.takes_status();
        let mut batch = match protocol.reply(bytes) {
            Reply::Answer => std::mem::take(&mut self.unanswered),
            Reply::Delivery(delivery) => Batch::new(Some(delivery), []),
            Reply::Other => Batch::default(),
        };
        batch.takes_status = takes_status;
        while let Some(length) = protocol.reply_length(bytes).filter(|length| *length < bytes.len()) {
            bytes = &bytes[length..];
            if let Reply::Delivery(delivery) = protocol.reply(bytes) {
                batch.others.push(delivery);
            }
        }
        batch
    }
}

/// The number in `N` bytes at an offset, if those have arrived.
fn big_endian<const N: usize>(bytes: &[u8], at: usize) -> Option<usize> {
    Some(bytes.get(at..at + N)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
}

fn little_endian<const N: usize>(bytes: &[u8], at: usize) -> Option<usize> {
    Some(bytes.get(at..at + N)?.iter().rfold(0, |number, byte| number << 8 | usize::from(*byte)))
}

/// As much of a message of this length as its name needs, if that has arrived.
fn beginning(bytes: &[u8], length: usize) -> Option<&[u8]> {
    bytes.get(..length.min(LONGEST_HEAD / 4))
}

/// The first line without its ending, and its length with that.
fn line(bytes: &[u8]) -> Option<(&[u8], usize)> {
    let end = memchr::memchr(b'\n', bytes)?;
    Some((bytes[..end].strip_suffix(b"\r").unwrap_or(&bytes[..end]), end + 1))
}

fn decimal(digits: &[u8]) -> Option<usize> {
    str::from_utf8(digits).ok()?.trim().parse::<u32>().ok().map(|number| number as usize)
}
