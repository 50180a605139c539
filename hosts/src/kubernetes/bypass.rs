//! Notices traffic that misses the shaping of its link.
//!
//! The sender shapes packets by their destination. One for a ClusterIP gets the pod's address only after it
//! has left the sender, so the receiver counts packets that the sender's class has not seen.

use crate::firewall::Firewall;
use futures_util::future::join_all;
use nemesis::Link;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// Packets that may have been in flight when the shape was set.
const SLACK: u64 = 5;

#[derive(Clone, Copy)]
struct Counters {
    arrived: u64,
    shaped: u64,
}

impl Counters {
    /// Whether packets have arrived since `start` that the class has not seen.
    fn is_bypassed(self, start: Counters) -> bool {
        self.arrived.saturating_sub(start.arrived) > self.shaped.saturating_sub(start.shaped) + SLACK
    }
}

#[derive(Default)]
pub(super) struct Bypasses {
    /// The counters of each shaped link when its shape was set.
    starts: Mutex<BTreeMap<Link, Counters>>,
    found: Mutex<BTreeSet<Link>>,
}

impl Bypasses {
    /// These links have just been shaped.
    pub(super) async fn begin(&self, firewall: &Firewall, links: Vec<&Link>) {
        let begin = async |link: &Link| {
            // The class is read first here and last at the end, so that it misses no packet in between.
            let start = Counters {
                shaped: firewall.shaped_packets(link).await?,
                arrived: firewall.arrived_packets(link).await?,
            };
            self.starts.lock().insert(link.clone(), start)
        };
        join_all(links.into_iter().map(begin)).await;
    }

    /// The shapes of these links are about to change, which resets their classes.
    pub(super) async fn end(&self, firewall: &Firewall, links: Vec<&Link>) {
        let end = async |link: &Link| {
            let start = self.starts.lock().remove(link)?;
            let now = Counters {
                arrived: firewall.arrived_packets(link).await?,
                shaped: firewall.shaped_packets(link).await?,
            };
            now.is_bypassed(start).then(|| self.found.lock().insert(link.clone()))
        };
        join_all(links.into_iter().map(end)).await;
    }

    pub(super) fn warning(&self) -> Option<String> {
        let links: Vec<String> = self.found.lock().iter().map(ToString::to_string).collect();
        (!links.is_empty()).then(|| {
            format!(
                "traffic on {} was not shaped: the sender addresses it to a ClusterIP or a proxy, not to the pod",
                links.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_bypassed_if_more_packets_arrive_than_the_class_has_sent() {
        let start = Counters { arrived: 500, shaped: 3 };
        let after = |arrived, shaped| Counters { arrived, shaped }.is_bypassed(start);
        assert!(after(560, 43));
        // In flight at the start; and a receiver whose counters were reset.
        assert!(!after(543, 43) && !after(20, 43));
    }
}
