//! Nodes whose network goes away and comes back with another address, as a replaced pod's does.

use super::{Firewall, LinkEnd, make_chain, rules, shaping::Shaping};
use crate::agents::Agent;
use nemesis::LinkShape;
use std::sync::atomic::Ordering::Relaxed;

impl Firewall {
    pub(super) fn is_absent(&self, i: usize) -> bool {
        self.absent[i].load(Relaxed)
    }

    pub(super) async fn make_chains(&self, i: usize, agent: &Agent) -> Result<(), String> {
        make_chain(agent, "filter", &self.chain, "INPUT").await?;
        if self.clients[i].is_some() {
            make_chain(agent, "filter", &rules::answers(&self.chain), "OUTPUT").await?;
        }
        Ok(())
    }

    /// A node's network is about to go, or has gone. Until it arrives, its faults are only remembered.
    pub(crate) async fn leave(&self, i: usize) {
        let _moving = self.moving.write().await;
        if !self.absent[i].swap(true, Relaxed) {
            // The counters may be gone already.
            let _ = self.count(i, &mut *self.states[i].lock().await).await;
        }
    }

    /// Applies the current faults to a node's new network, and to its new address at all peers.
    pub(crate) async fn arrive(&self, i: usize, run: &str, end: LinkEnd) -> Result<(), String> {
        let _moving = self.moving.write().await;
        self.make_chains(i, &end.agent).await?;
        *self.current[i].write() = end.clone();
        let peer = (0..self.spots.len()).find(|peer| *peer != i).map(|peer| self.spot(peer));
        self.states[i].lock().await.shaping = Shaping::open(run, &end, peer.as_ref()).await?;
        self.rejoin(i).await
    }

    /// A node that was about to leave has kept its network. Brings its faults up to date.
    pub(crate) async fn stay(&self, i: usize) -> Result<(), String> {
        let _moving = self.moving.write().await;
        self.rejoin(i).await
    }

    async fn rejoin(&self, i: usize) -> Result<(), String> {
        self.absent[i].store(false, Relaxed);
        self.refresh(i, &mut *self.states[i].lock().await).await?;
        for peer in (0..self.spots.len()).filter(|peer| *peer != i) {
            self.reshape(i, peer).await?;
            if !self.is_absent(peer) {
                self.refresh(peer, &mut *self.states[peer].lock().await).await?;
                self.reshape(peer, i).await?;
            }
        }
        Ok(())
    }

    /// Sets up the shaping of one link again, for the receiver's current address.
    async fn reshape(&self, from: usize, to: usize) -> Result<(), String> {
        let (sender, address) = (self.spot(from), self.spot(to).address);
        let wanted = self.states[to].lock().await.incoming.get(&sender.name).copied().unwrap_or_default();
        let shaping = &mut self.states[from].lock().await.shaping;
        shaping.set(&sender, &self.chain, to, address, LinkShape::default()).await?;
        shaping.set(&sender, &self.chain, to, address, wanted).await
    }
}
