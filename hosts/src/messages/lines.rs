//! Protocols with one command on each line, and perhaps a payload behind it: NATS, beanstalkd and memcached.

use super::{Parsed, Protocol, Reply, decimal, line, words};
use nemesis::Request;

/// Which word of a line has the length of its payload.
#[derive(Clone, Copy)]
enum Payload {
    None,
    Last,
    Fifth,
}

#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    Writes,
    Reads,
    /// It sets up or keeps up a connection, and is no point.
    Connects,
}

fn command(word: &str) -> Option<(Purpose, Payload)> {
    Some(match word {
        "PUB" | "HPUB" | "put" => (Purpose::Writes, Payload::Last),
        "set" | "add" | "replace" | "append" | "prepend" | "cas" => (Purpose::Writes, Payload::Fifth),
        "reserve" | "reserve-with-timeout" | "delete" | "release" | "bury" | "incr" | "decr" => {
            (Purpose::Writes, Payload::None)
        }
        "get" | "gets" | "touch" | "stats" | "stats-job" | "stats-tube" | "peek" => {
            (Purpose::Reads, Payload::None)
        }
        "CONNECT" | "PING" | "PONG" | "SUB" | "UNSUB" | "use" | "watch" | "ignore" | "version" | "quit" => {
            (Purpose::Connects, Payload::None)
        }
        _ => return None,
    })
}

pub(super) fn detect(first: &[u8]) -> Option<Box<dyn Protocol>> {
    matches!(Lines.request(first), Parsed::Message(..) | Parsed::OneWay(..)).then(|| Box::new(Lines) as _)
}

struct Lines;

impl Protocol for Lines {
    fn request(&mut self, bytes: &[u8]) -> Parsed {
        let Some((text, length)) = line(bytes) else { return Parsed::Incomplete };
        let parts: Vec<&[u8]> = text.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty()).collect();
        let word = parts.first().and_then(|word| str::from_utf8(word).ok()).unwrap_or_default();
        let Some((purpose, payload)) = command(word) else { return Parsed::Unreadable };
        let size = match payload {
            Payload::None => Some(0),
            Payload::Last => parts.last().and_then(|size| decimal(size)).map(|size| size + 2),
            Payload::Fifth => parts.get(4).and_then(|size| decimal(size)).map(|size| size + 2),
        };
        let name = match (word, parts.get(1)) {
            ("PUB" | "HPUB", Some(subject)) => format!("PUB {}", subject_name(subject)),
            _ => word.to_owned(),
        };
        let request = (purpose != Purpose::Connects).then(|| Request::new(name, purpose == Purpose::Writes));
        let lacks_inbox = matches!((word, parts.len()), ("PUB", 3) | ("HPUB", 4));
        match (size, request) {
            (None, _) => Parsed::Unreadable,
            (Some(size), Some(request)) if lacks_inbox => Parsed::OneWay(length + size, request),
            (Some(size), request) => Parsed::Message(length + size, request),
        }
    }

    fn reply(&mut self, bytes: &[u8]) -> Reply {
        let mut words = bytes.split(u8::is_ascii_whitespace);
        match (words.next(), words.next()) {
            (Some(b"PING" | b"PONG"), _) => Reply::Other,
            (Some(b"MSG" | b"HMSG"), Some(subject)) if !subject.starts_with(b"_INBOX") => {
                Reply::Delivery(Request::new(format!("SUB {}", subject_name(subject)), true))
            }
            _ => Reply::Answer,
        }
    }

    fn reply_length(&self, bytes: &[u8]) -> Option<usize> {
        let (text, length) = line(bytes)?;
        let mut words = text.split(u8::is_ascii_whitespace);
        match words.next()? {
            b"MSG" | b"HMSG" => Some(length + decimal(words.next_back()?)? + 2),
            b"PING" | b"PONG" | b"+OK" => Some(length),
            _ => None,
        }
    }
}

/// An inbox has a random name, and JetStream's methods have two tokens of their own.
fn subject_name(subject: &[u8]) -> String {
    let tokens =
        [(&b"_INBOX"[..], 1), (b"$JS.API.", 4)].into_iter().find(|(prefix, _)| subject.starts_with(prefix));
    words::segments(subject, '.', tokens.map_or(2, |(_, tokens)| tokens))
}
