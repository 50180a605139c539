//! Finds the moments at which a proxy may answer an HTTP/1 request itself. Pure.
//!
//! A client matches responses with requests by their order. An injected response must therefore be the next that the
//! client expects, or a 503 for one request could be taken for the answer to an earlier one that took effect.

use super::{super::LONGEST_HEAD, SWITCHING_PROTOCOLS, decimal, line};
use httparse::Status::{Complete, Partial};

/// What the server sends next.
#[derive(Clone, Copy, Default, PartialEq)]
enum Next {
    #[default]
    Nothing,
    Head,
    Chunk,
    Trailer,
    /// The connection is pipelined or upgraded, or the end of a response cannot be found. This is final.
    Unknown,
}

/// Follows the responses of one connection to their ends.
#[derive(Default)]
pub(super) struct Turns {
    next: Next,
    /// The bytes of a body or a chunk that come before `next`.
    rest: usize,
    /// The part of `next` that has arrived.
    begun: Vec<u8>,
    /// Whether the last request has the method `HEAD`.
    pub(super) omits_body: bool,
}

impl Turns {
    pub(super) fn request(&mut self, method: &str) {
        let is_in_turn = self.next == Next::Nothing && self.rest == 0 && method != "CONNECT";
        self.next = if is_in_turn { Next::Head } else { Next::Unknown };
        self.omits_body = method == "HEAD";
    }

    /// Whether exactly one request is open, and the client has nothing of its final response.
    pub(super) fn awaits_response(&self) -> bool {
        self.next == Next::Head && self.begun.is_empty()
    }

    pub(super) fn reply(&mut self, bytes: &[u8]) {
        let (skipped, mut all) = (self.rest.min(bytes.len()), std::mem::take(&mut self.begun));
        self.rest -= skipped;
        all.extend_from_slice(if self.next == Next::Unknown { &[] } else { &bytes[skipped..] });
        let mut left = &all[..];
        while !left.is_empty() && self.next != Next::Unknown {
            match self.part(left) {
                Some((length, next)) => {
                    (self.rest, self.next) = (length.saturating_sub(left.len()), next);
                    left = &left[length.min(left.len())..];
                }
                None if left.len() < LONGEST_HEAD => return self.begun = left.to_vec(),
                None => self.next = Next::Unknown,
            }
        }
    }

    /// The length of the part that begins here, and what follows it. `None` if more bytes are needed.
    fn part(&self, bytes: &[u8]) -> Option<(usize, Next)> {
        match self.next {
            Next::Head => self.head(bytes),
            Next::Chunk => match httparse::parse_chunk_size(bytes) {
                Ok(Complete((length, 0))) => Some((length, Next::Trailer)),
                Ok(Complete((length, size))) => {
                    Some(((size as usize).saturating_add(length + 2), Next::Chunk))
                }
                Ok(Partial) => None,
                Err(_) => Some((0, Next::Unknown)),
            },
            Next::Trailer => line(bytes)
                .map(|(text, length)| (length, if text.is_empty() { Next::Nothing } else { Next::Trailer })),
            Next::Nothing | Next::Unknown => Some((0, Next::Unknown)),
        }
    }

    fn head(&self, bytes: &[u8]) -> Option<(usize, Next)> {
        let mut headers = [httparse::EMPTY_HEADER; 128];
        let mut response = httparse::Response::new(&mut headers);
        let length = match response.parse(bytes) {
            Ok(Complete(length)) => length,
            Ok(Partial) => return None,
            Err(_) => return Some((0, Next::Unknown)),
        };
        let header = |name: &str| response.headers.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        Some(match response.code? {
            SWITCHING_PROTOCOLS => (length, Next::Unknown),
            ..200 => (length, Next::Head),
            code if self.omits_body || matches!(code, 204 | 304) => (length, Next::Nothing),
            _ if header("transfer-encoding").is_some() => (length, Next::Chunk),
            _ => match header("content-length").and_then(|it| decimal(it.value)) {
                Some(body) => (length + body, Next::Nothing),
                None => (length, Next::Unknown),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_in_turn_only_after_the_last_byte_of_the_previous_response() {
        for (method, response) in [
            ("GET", "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\nbody"),
            ("HEAD", "HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\n"),
            ("PUT", "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n"),
            (
                "GET",
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\n0\r\n\r\n\r\n0\r\nA: b\r\n\r\n",
            ),
        ] {
            for (sent, size) in (0..=response.len()).flat_map(|sent| [1, 7, 1000].map(|size| (sent, size))) {
                let mut turns = Turns::default();
                turns.request(method);
                response.as_bytes()[..sent].chunks(size).for_each(|bytes| turns.reply(bytes));
                let has_not_begun = sent == 0 || response[..sent].ends_with("Continue\r\n\r\n");
                assert_eq!(turns.awaits_response(), has_not_begun, "{:?}", &response[..sent]);
                turns.request("POST");
                assert_eq!(turns.awaits_response(), sent == response.len(), "{:?}", &response[..sent]);
            }
        }
    }
}
