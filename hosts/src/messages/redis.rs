//! The commands of Redis and its relatives, with the prefix of their key if it has one: `SET lock:`.
//! A script is named by the beginning of its SHA-1, and a function by its name.

use super::{
    LONGEST_HEAD, Parsed, Protocol, Reply, decimal, line,
    sql::{Effect, Statement, Transaction},
    words,
};
use nemesis::Request;
use sha1::{Digest, Sha1};

/// Commands that change the key in their first argument.
const WRITES: [&str; 44] = [
    "APPEND",
    "BLMOVE",
    "BLPOP",
    "BRPOP",
    "BRPOPLPUSH",
    "BZPOPMAX",
    "BZPOPMIN",
    "DECR",
    "DECRBY",
    "DEL",
    "EXPIRE",
    "GETDEL",
    "GETSET",
    "HDEL",
    "HINCRBY",
    "HMSET",
    "HSET",
    "HSETNX",
    "INCR",
    "INCRBY",
    "LMOVE",
    "LPOP",
    "LPUSH",
    "LREM",
    "MSET",
    "PEXPIRE",
    "PSETEX",
    "PUBLISH",
    "RPOP",
    "RPOPLPUSH",
    "RPUSH",
    "SADD",
    "SET",
    "SETEX",
    "SETNX",
    "SPOP",
    "SREM",
    "UNLINK",
    "XACK",
    "XADD",
    "XDEL",
    "ZADD",
    "ZPOPMIN",
    "ZREM",
];
/// Commands that may change keys, and begin with something else.
const OTHER_WRITES: [&str; 7] = ["BLMPOP", "EVAL", "EVALSHA", "FCALL", "LMPOP", "XAUTOCLAIM", "XREADGROUP"];
/// Commands that only set up a connection.
const HANDSHAKE: [&str; 4] = ["AUTH", "CLIENT", "HELLO", "SELECT"];
/// The hexadecimal digits of a script's SHA-1 that are part of its name.
const DIGITS: usize = 8;

pub(super) fn detect(first: &[u8]) -> Option<Box<dyn Protocol>> {
    matches!(first, [b'*', b'1'..=b'9', ..]).then(|| Box::<Redis>::default() as _)
}

#[derive(Default)]
struct Redis {
    /// The arguments that are left of the last command.
    arguments: usize,
    transaction: Transaction,
}

/// The number behind the `marker` of an array or a string, and the length of that line.
fn header(bytes: &[u8], marker: u8) -> Result<(usize, usize), Parsed> {
    let (text, length) = line(bytes).ok_or(Parsed::Incomplete)?;
    Ok((text.strip_prefix(&[marker]).and_then(decimal).ok_or(Parsed::Unreadable)?, length))
}

/// What tells a script or a function from others, given its command and that command's arguments.
fn script(command: &str, arguments: &[u8]) -> Result<Option<String>, Parsed> {
    let name: fn(&[u8]) -> Option<String> = match command.trim_end_matches("_RO") {
        "EVAL" => |text| Some(format!("{:x}", Sha1::digest(text))[..DIGITS].to_owned()),
        "EVALSHA" => |hash| {
            let is_hash = hash.len() == 40 && hash.iter().all(u8::is_ascii_hexdigit);
            is_hash.then(|| String::from_utf8_lossy(&hash[..DIGITS]).to_ascii_lowercase())
        },
        "FCALL" => |name| Some(words::identifier(name)),
        _ => return Ok(None),
    };
    let (size, length) = header(arguments, b'$')?;
    // Waiting for more would make the connection unreadable.
    if size > LONGEST_HEAD - 1024 {
        return Ok(None);
    }
    Ok(name(arguments.get(length..length + size).ok_or(Parsed::Incomplete)?))
}

impl Redis {
    fn next(&mut self, bytes: &[u8]) -> Result<Parsed, Parsed> {
        if self.arguments > 0 {
            let (size, length) = header(bytes, b'$')?;
            self.arguments -= 1;
            return Ok(Parsed::Message(length + size + 2, None));
        }
        let (count, start) = header(bytes, b'*')?;
        let (size, length) = header(&bytes[start..], b'$')?;
        let end = start + length + size + 2;
        let command = bytes.get(start + length..end).ok_or(Parsed::Incomplete)?[..size].to_ascii_uppercase();
        let mut name = words::segment(&command).to_owned();
        let effect = match &*name {
            "MULTI" => Effect::Begins,
            "EXEC" => Effect::Commits,
            "DISCARD" => Effect::Aborts,
            name if WRITES.contains(&name) || OTHER_WRITES.contains(&name) => Effect::Writes,
            _ => Effect::Reads,
        };
        let is_handshake = HANDSHAKE.contains(&&*name);
        if count > 1 && (WRITES.contains(&&*name) || name == "GET") {
            let (size, length) = header(&bytes[end..], b'$')?;
            let key = bytes.get(end + length..end + length + size.min(64)).ok_or(Parsed::Incomplete)?;
            if let Some(colon) = memchr::memchr(b':', key).filter(|colon| *colon > 0) {
                name = format!("{name} {}:", words::segment(&key[..colon]));
            }
        } else if count > 1
            && let Some(script) = script(&name, &bytes[end..])?
        {
            name = format!("{name} {script}");
        }
        self.arguments = count.saturating_sub(1);
        let requests = (!is_handshake).then(|| self.transaction.execute(&[Statement { name, effect }]));
        Ok(Parsed::Requests(end, requests.unwrap_or_default()))
    }
}

impl Protocol for Redis {
    fn request(&mut self, bytes: &[u8]) -> Parsed {
        self.next(bytes).unwrap_or_else(|failed| failed)
    }

    fn reply(&mut self, bytes: &[u8]) -> Reply {
        let pushes = [&b"3\r\n$7\r\nmessage\r\n"[..], b"4\r\n$8\r\npmessage\r\n"];
        match bytes {
            [b'*' | b'>', rest @ ..] if pushes.iter().any(|push| rest.starts_with(push)) => {
                Reply::Delivery(Request::new("SUBSCRIBE", true))
            }
            _ => Reply::Answer,
        }
    }
}
