//! The methods of AMQP 0-9-1, as RabbitMQ speaks it. A delivery counts as a reply to `basic.consume`.

use super::{Parsed, Protocol, Reply, big_endian};
use nemesis::Request;

const HEADER: &[u8] = b"AMQP\0\0\x09\x01";
/// The type of a frame with a method, and of one without content.
const METHOD: u8 = 1;
const HEARTBEAT: u8 = 8;
const DELIVER: (usize, usize) = (60, 60);
/// `basic.ack`, `basic.reject` and `basic.nack` get no reply.
const ONE_WAY: [(usize, usize); 3] = [(60, 80), (60, 90), (60, 120)];
const FRAME_END: u8 = 0xce;
/// The ids of class and method, the name, and whether it writes. Others only set up a connection.
const METHODS: [((usize, usize), &str, bool); 8] = [
    ((40, 10), "exchange.declare", false),
    ((50, 10), "queue.declare", false),
    ((60, 40), "basic.publish", true),
    ((60, 70), "basic.get", true),
    ((60, 80), "basic.ack", true),
    ((60, 90), "basic.reject", true),
    ((60, 120), "basic.nack", true),
    ((90, 20), "tx.commit", true),
];

pub(super) fn detect(first: &[u8]) -> Option<Box<dyn Protocol>> {
    first.starts_with(HEADER).then(|| Box::new(Amqp) as _)
}

struct Amqp;

fn method(frame: &[u8]) -> Option<(usize, usize)> {
    big_endian::<2>(frame, 7).zip(big_endian::<2>(frame, 9))
}

impl Protocol for Amqp {
    fn request(&mut self, bytes: &[u8]) -> Parsed {
        match (bytes[0], big_endian::<4>(bytes, 3), method(bytes)) {
            _ if bytes.starts_with(HEADER) => Parsed::Message(HEADER.len(), None),
            (0 | 9.., ..) => Parsed::Unreadable,
            (_, None, _) | (METHOD, _, None) => Parsed::Incomplete,
            (kind, Some(size), ids) => {
                let known = METHODS.iter().find(|(known, ..)| kind == METHOD && Some(*known) == ids);
                match known.map(|(_, name, writes)| Request::new(*name, *writes)) {
                    Some(request) if ids.is_some_and(|ids| ONE_WAY.contains(&ids)) => {
                        Parsed::OneWay(size + 8, request)
                    }
                    request => Parsed::Message(size + 8, request),
                }
            }
        }
    }

    fn reply(&mut self, bytes: &[u8]) -> Reply {
        match bytes.first() {
            Some(&METHOD) if method(bytes) == Some(DELIVER) => {
                Reply::Delivery(Request::new("basic.consume", true))
            }
            Some(&HEARTBEAT) => Reply::Other,
            _ => Reply::Answer,
        }
    }

    fn reply_length(&self, bytes: &[u8]) -> Option<usize> {
        Some(big_endian::<4>(bytes, 3)? + 8).filter(|length| bytes.get(length - 1) == Some(&FRAME_END))
    }
}
