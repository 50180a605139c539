//! The limit on open files, which the proxies of a large cluster exceed: 25 nodes have 600 links.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// A proxy has a listener, two sockets for each connection, and some more while nodes reconnect.
const PER_LINK: u64 = 8;
/// For clients, logs and pipes.
const OTHERS: u64 = 512;

/// Raises the soft limit as far as these links need and the hard limit allows.
pub(crate) fn reserve_for_links(links: usize) {
    reserve(links as u64 * PER_LINK + OTHERS);
}

/// Raises the soft limit to `count`, or to the hard limit.
pub fn reserve(count: u64) {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = count.min(maximum.unwrap_or(u64::MAX));
    if current.is_some_and(|current| current < wanted) {
        // If this fails, opening a socket reports the limit.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}
