//! Finds the requests and replies on a proxied connection, and names them for the run's [`Tap`].
//!
//! A name is built only from a protocol's own words and from identifiers such as tables and paths, never
//! from values, so it holds no credentials and is the same in every run. A connection whose protocol is
//! unknown or encrypted has its requests named by their positions.

mod amqp;
mod http;
mod lines;
mod mongodb;
mod mysql;
mod postgres;
mod redis;
mod sql;
#[cfg(test)]
mod tests;
mod words;

use nemesis::{HeldMessage, Link, Request, Side, Tap};
use parking_lot::Mutex;
use std::sync::Arc;

/// The most bytes that are collected to understand the beginning of a message.
const LONGEST_HEAD: usize = 64 << 10;
/// All requests from this position on share one name.
const LAST_POSITION: u32 = 9;

/// What a protocol makes of the bytes at which a message begins.
enum Parsed {
    /// The length of a message or of a part of one, which may not have arrived in full, and its name if it
    /// is a request that matters.
    Message(usize, Option<Request>),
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
    unanswered: Option<Request>,
}

impl Conversation {
    /// The request that begins in these bytes from the client. Of several, the last write or else the last.
    fn request(&mut self, bytes: &[u8]) -> Option<Request> {
        if self.position == 0 {
            self.protocol = detect(&std::mem::take(&mut self.greeting), bytes);
        }
        let begins = !std::mem::replace(&mut self.is_speaking, true);
        self.position = (self.position + u32::from(begins)).min(LAST_POSITION);
        let request = match self.read(bytes) {
            Some(requests) => requests.into_iter().max_by_key(|request| request.writes)?,
            None if !begins => return None,
            None if self.position == LAST_POSITION => Request::new(format!("{LAST_POSITION}+"), false),
            None => Request::new(self.position.to_string(), false),
        };
        Some(self.unanswered.insert(request).clone())
    }

    /// `None` if the connection cannot be read, or no longer.
    fn read(&mut self, bytes: &[u8]) -> Option<Vec<Request>> {
        let (mut protocol, mut head) = (self.protocol.take()?, std::mem::take(&mut self.head));
        let skipped = self.rest.min(bytes.len());
        self.rest -= skipped;
        head.extend_from_slice(&bytes[skipped..]);
        let (mut left, mut requests) = (&head[..], Vec::new());
        while !left.is_empty() {
            match protocol.request(left) {
                Parsed::Message(length, request) => {
                    requests.extend(request);
                    self.rest = length.saturating_sub(left.len());
                    left = &left[length.clamp(1, left.len())..];
                }
                Parsed::Incomplete if left.len() < LONGEST_HEAD => break,
                Parsed::Incomplete | Parsed::Unreadable => return None,
            }
        }
        (self.protocol, self.head) = (Some(protocol), left.to_vec());
        Some(requests)
    }

    /// The request whose reply begins in these bytes from the server.
    fn reply(&mut self, bytes: &[u8]) -> Option<Request> {
        if self.position == 0 && self.greeting.len() < LONGEST_HEAD {
            self.greeting.extend_from_slice(bytes);
        }
        self.is_speaking = false;
        match self.protocol.as_mut().map_or(Reply::Answer, |protocol| protocol.reply(bytes)) {
            Reply::Answer => self.unanswered.take(),
            Reply::Delivery(delivery) => Some(delivery),
            Reply::Other => None,
        }
    }
}

/// Reports one direction of a connection to a tap.
pub(crate) struct Observer {
    tap: Arc<Tap>,
    link: Link,
    side: Side,
    conversation: Arc<Mutex<Conversation>>,
}

impl Observer {
    /// For the requests and for the replies of a new connection along `link`.
    pub(crate) fn pair(tap: &Arc<Tap>, link: &Link) -> [Observer; 2] {
        let conversation = Arc::<Mutex<Conversation>>::default();
        [Side::Request, Side::Reply].map(|side| Observer {
            tap: tap.clone(),
            link: link.clone(),
            side,
            conversation: conversation.clone(),
        })
    }

    /// These bytes are about to pass. They must wait if a fault begins at them.
    pub(crate) fn passing(&self, bytes: &[u8]) -> Option<HeldMessage> {
        let mut conversation = self.conversation.lock();
        let request =
            if self.side == Side::Request { conversation.request(bytes) } else { conversation.reply(bytes) };
        drop(conversation);
        self.tap.message(&self.link, self.side, &request?)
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
