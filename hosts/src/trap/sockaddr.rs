//! Converts between the bytes of a `sockaddr` and Rust's socket addresses.

use std::net::{SocketAddr, SocketAddrV4};

/// Size of `sockaddr_in6`, the longest that is understood.
pub(super) const LONGEST: usize = 28;

/// `None` for other families than IPv4 and IPv6, and for truncated addresses.
pub(super) fn decode(bytes: &[u8]) -> Option<SocketAddr> {
    let &[a, b, high, low] = bytes.first_chunk()?;
    let port = u16::from_be_bytes([high, low]);
    match i32::from(u16::from_ne_bytes([a, b])) {
        libc::AF_INET => Some((*bytes.get(4..)?.first_chunk::<4>()?, port).into()),
        libc::AF_INET6 => Some((*bytes.get(8..)?.first_chunk::<16>()?, port).into()),
        _ => None,
    }
}

pub(super) fn encode(address: SocketAddr) -> Vec<u8> {
    let (family, rest) = match address {
        SocketAddr::V4(v4) => (libc::AF_INET, [&v4.ip().octets()[..], &[0; 8]].concat()),
        SocketAddr::V6(v6) => (libc::AF_INET6, [&[0; 4][..], &v6.ip().octets(), &[0; 4]].concat()),
    };
    [&(family as u16).to_ne_bytes()[..], &address.port().to_be_bytes(), &rest].concat()
}

/// `address` in the family of `like`. IPv6 sockets, which the JVM uses, take a mapped address.
pub(super) fn in_family_of(like: SocketAddr, address: SocketAddrV4) -> SocketAddr {
    if like.is_ipv4() { address.into() } else { (address.ip().to_ipv6_mapped(), address.port()).into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_families_are_decoded_and_encoded() {
        let port = 7001u16.to_be_bytes();
        let v4 = [&2u16.to_ne_bytes()[..], &port, &[127, 0, 0, 1], &[0; 8]].concat();
        let v6 = [&10u16.to_ne_bytes()[..], &port, &[0; 14], &[255, 255, 127, 0, 0, 1], &[0; 4]].concat();
        for (bytes, text) in [(v4, "127.0.0.1:7001"), (v6, "[::ffff:127.0.0.1]:7001")] {
            let address = text.parse().unwrap();
            assert_eq!(decode(&bytes), Some(address));
            assert_eq!(encode(address), bytes);
        }
        assert_eq!(decode(b"\x01\0/run/x"), None);
        assert_eq!(decode(&[2, 0, 1]), None);
    }
}
