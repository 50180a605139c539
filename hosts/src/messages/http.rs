//! HTTP/1 requests by method and path, and HTTP/2 requests, whose headers are compressed, under one name.

mod turns;

use super::{LONGEST_HEAD, Parsed, Protocol, Reply, big_endian, decimal, line, words};
use nemesis::Request;

const READS: [&str; 3] = ["GET", "HEAD", "OPTIONS"];
const WRITES: [&str; 4] = ["POST", "PUT", "PATCH", "DELETE"];
/// The segments of a path that are part of a name, with the empty one before the first slash.
const SEGMENTS: usize = 6;
const SWITCHING_PROTOCOLS: u16 = 101;
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(super) fn detect(greeting: &[u8], first: &[u8]) -> Option<Box<dyn Protocol>> {
    if first.starts_with(&PREFACE[..14]) {
        // A server may send its settings before the client's preface.
        let mut protocol = Http2::default();
        protocol.reply(greeting);
        return Some(Box::new(protocol));
    }
    let method = first.split(|byte| *byte == b' ').next()?;
    READS.iter().chain(&WRITES).any(|known| known.as_bytes() == method).then(|| Box::<Http1>::default() as _)
}

/// The response with which a gateway reports an error of its own.
pub(super) fn error_response(status: u16, omits_body: bool) -> Vec<u8> {
    let (reason, body) = nemesis::Ending::error_page(status);
    format!(
        "HTTP/1.1 {status} {reason}\r\nServer: tribunal\r\nContent-Type: text/html\r\nContent-Length: {}\r\n\
         Connection: close\r\n\r\n{}",
        body.len(),
        if omits_body { "" } else { &body }
    )
    .into_bytes()
}

#[derive(Default)]
struct Http1 {
    turns: turns::Turns,
    body: Body,
    /// While the final response to a request is awaited: the part of a response's head that has arrived.
    awaited: Option<Vec<u8>>,
    /// Whether a response with status 101 has switched the connection to another protocol.
    is_upgraded: bool,
}

/// What comes next of a chunked body.
#[derive(Default, PartialEq)]
enum Body {
    #[default]
    Nothing,
    Chunk,
    Trailer,
}

impl Http1 {
    fn chunk(&mut self, bytes: &[u8]) -> Parsed {
        let Some((text, length)) = line(bytes) else { return Parsed::Incomplete };
        if self.body == Body::Trailer {
            self.body = if text.is_empty() { Body::Nothing } else { Body::Trailer };
            return Parsed::Message(length, None);
        }
        match httparse::parse_chunk_size(bytes) {
            Ok(httparse::Status::Complete((length, 0))) => {
                self.body = Body::Trailer;
                Parsed::Message(length, None)
            }
            Ok(httparse::Status::Complete((length, size))) => {
                Parsed::Message((size as usize).saturating_add(length + 2), None)
            }
            _ => Parsed::Unreadable,
        }
    }
}

impl Protocol for Http1 {
    fn request(&mut self, bytes: &[u8]) -> Parsed {
        if self.is_upgraded {
            return Parsed::Unreadable;
        }
        if self.body != Body::Nothing {
            return self.chunk(bytes);
        }
        let mut headers = [httparse::EMPTY_HEADER; 128];
        let mut request = httparse::Request::new(&mut headers);
        let length = match request.parse(bytes) {
            Ok(httparse::Status::Complete(length)) => length,
            Ok(httparse::Status::Partial) => return Parsed::Incomplete,
            Err(_) => return Parsed::Unreadable,
        };
        let header = |name: &str| request.headers.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        if header("transfer-encoding").is_some() {
            self.body = Body::Chunk;
        }
        let body = header("content-length").and_then(|header| decimal(header.value)).unwrap_or(0);
        let method = request.method.unwrap_or_default();
        let path = request.path.and_then(|target| target.split(['?', '#']).next()).unwrap_or_default();
        // A request to a proxy has a whole URL, perhaps with a password.
        let path = match path.split_once("://").filter(|_| !path.starts_with('/')) {
            Some((_, rest)) => rest.find('/').map_or("/", |at| &rest[at..]),
            None => path,
        };
        let name = format!(
            "{} {}",
            words::segment(method.as_bytes()),
            words::segments(path.as_bytes(), '/', SEGMENTS)
        );
        self.turns.request(method);
        self.awaited.get_or_insert_default();
        Parsed::Message(length + body, Some(Request::new(name, WRITES.contains(&method))))
    }

    fn takes_status(&self) -> bool {
        self.turns.awaits_response()
    }

    fn omits_body(&self) -> bool {
        self.turns.omits_body
    }

    /// Skips interim responses, such as `100 Continue` and `103 Early Hints`: the request may not have taken
    /// effect when they are sent.
    fn reply(&mut self, bytes: &[u8]) -> Reply {
        self.turns.reply(bytes);
        let Some(mut head) = self.awaited.take() else { return Reply::Answer };
        head.extend_from_slice(bytes);
        loop {
            let mut headers = [httparse::EMPTY_HEADER; 128];
            let mut response = httparse::Response::new(&mut headers);
            let (parsed, code) = (response.parse(&head), response.code);
            self.is_upgraded = code == Some(SWITCHING_PROTOCOLS);
            if self.is_upgraded || code.is_some_and(|code| code >= 200) {
                return Reply::Answer;
            }
            match parsed {
                Ok(httparse::Status::Complete(length)) => drop(head.drain(..length)),
                Ok(httparse::Status::Partial) if head.len() < LONGEST_HEAD => break,
                _ => return Reply::Answer,
            }
        }
        self.awaited = Some(head);
        Reply::Other
    }
}

#[derive(Default)]
struct Http2 {
    has_begun: bool,
    /// The bytes that are left of the server's last frame.
    rest: usize,
    /// The part of the header of its next frame that has arrived.
    header: Vec<u8>,
}

/// The type of the frames that begin a request or a response, and the length of a frame's header.
const HEADERS: u8 = 1;
const FRAME: usize = 9;

impl Protocol for Http2 {
    fn request(&mut self, bytes: &[u8]) -> Parsed {
        if !std::mem::replace(&mut self.has_begun, true) {
            return Parsed::Message(PREFACE.len(), None);
        }
        let (Some(length), Some(kind)) = (big_endian::<3>(bytes, 0), bytes.get(3)) else {
            return Parsed::Incomplete;
        };
        Parsed::Message(FRAME + length, (*kind == HEADERS).then(|| Request::new("HTTP/2", true)))
    }

    fn reply(&mut self, mut bytes: &[u8]) -> Reply {
        let mut reply = Reply::Other;
        loop {
            let skipped = self.rest.min(bytes.len());
            let (header, after) =
                bytes[skipped..].split_at((FRAME - self.header.len()).min(bytes.len() - skipped));
            self.rest -= skipped;
            self.header.extend_from_slice(header);
            let Some(length) = big_endian::<3>(&self.header, 0).filter(|_| self.header.len() == FRAME) else {
                return reply;
            };
            if self.header[3] == HEADERS {
                reply = Reply::Answer;
            }
            self.header.clear();
            self.rest = length;
            bytes = after;
        }
    }
}
