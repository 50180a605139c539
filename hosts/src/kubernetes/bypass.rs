//! Notices traffic that misses the shaping of its link.
//!
//! The sender shapes packets by their destination. One for a ClusterIP gets the pod's address only after it
//! has left the sender, so the receiver counts bytes that the sender's class has not seen.

use crate::firewall::Firewall;
use futures_util::future::join_all;
use nemesis::Link;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// The size of a probe with its headers, which the class counts and the receiver does not.
const PROBE_BYTES: u64 = 298;
/// Bytes that may pass between the readings of the two counters.
const SLACK: u64 = 4096;

#[derive(Clone, Copy)]
struct Counters {
    delivered: u64,
    shaped: u64,
}

impl Counters {
    /// `None` if the link is not shaped. The class is read last, so that it is not behind.
    async fn read(firewall: &Firewall, link: &Link) -> Option<Counters> {
        use crate::network::Network;
        let delivered = firewall.stats(link).await.delivered_bytes;
        Some(Counters { delivered, shaped: firewall.shaped_bytes(link).await? })
    }

    /// Whether most of what was delivered since `start` has missed the class.
    fn is_bypassed(self, start: Counters) -> bool {
        self.delivered.saturating_sub(start.delivered) > 2 * self.shaped.saturating_sub(start.shaped) + SLACK
    }
}

#[derive(Default)]
pub(super) struct Bypasses {
    /// The counters of each shaped link when its shape was set, plus the probes since.
    starts: Mutex<BTreeMap<Link, Counters>>,
    found: Mutex<BTreeSet<Link>>,
}

impl Bypasses {
    /// These links have just been shaped.
    pub(super) async fn begin(&self, firewall: &Firewall, links: Vec<&Link>) {
        let begin = async |link: &Link| {
            if let Some(start) = Counters::read(firewall, link).await {
                self.starts.lock().insert(link.clone(), start);
            }
        };
        join_all(links.into_iter().map(begin)).await;
    }

    pub(super) fn probed(&self, link: &Link, packets: u32) {
        if let Some(start) = self.starts.lock().get_mut(link) {
            start.shaped += u64::from(packets) * PROBE_BYTES;
        }
    }

    /// The shapes of these links are about to change, which resets their classes.
    pub(super) async fn end(&self, firewall: &Firewall, links: Vec<&Link>) {
        let end = async |link: &Link| {
            let start = self.starts.lock().remove(link)?;
            Counters::read(firewall, link)
                .await?
                .is_bypassed(start)
                .then(|| self.found.lock().insert(link.clone()))
        };
        join_all(links.into_iter().map(end)).await;
    }

    pub(super) fn warning(&self) -> Option<String> {
        let links: Vec<String> = self.found.lock().iter().map(ToString::to_string).collect();
        (!links.is_empty()).then(|| {
            format!(
                "most traffic on {} was not shaped: the sender addresses it to a ClusterIP or a proxy, not to the pod",
                links.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_bypassed_if_the_receiver_counts_far_more_than_the_class() {
        let start = Counters { delivered: 50_000, shaped: 300 };
        let after = |delivered, shaped| Counters { delivered, shaped }.is_bypassed(start);
        assert!(after(90_000, 300) && after(90_000, 2_000));
        assert!(!after(90_000, 40_000) && !after(51_000, 300));
    }
}
