//! Second processes of nodes, under the same identity.
//!
//! ```text
//! n2 n3 ◀─▶ n1  data/n1              n4 n5 ◀─▶ its copy  data/n1-twin, behind other ports
//! ```
//! The copy is started with the node's own flags. It wants to listen where the node does: `bind` is
//! trapped as `connect` is, and the number of another port is written over that of the node.

use crate::{
    Part,
    children::{Children, Place},
    ports::Claim,
    processes::Processes,
    proxy::{Detour, Detours, LinkState},
};
use sorted::Map;
use std::{
    collections::BTreeMap,
    net::SocketAddrV4,
    process::Command,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use tokio::sync::Mutex;

/// Where the copies of one node listen, by the node's own addresses.
pub type Spare = Map<SocketAddrV4, SocketAddrV4>;

/// The second processes of a cluster.
pub struct Twins {
    /// By the nodes' indices.
    spare: Vec<Spare>,
    _claims: Vec<Claim>,
    running: Mutex<BTreeMap<usize, Children>>,
}

// `BTreeMap` demands `RefUnwindSafe` of the values that it owns; released programs may rely on this trait.
impl std::panic::UnwindSafe for Twins {}

impl Twins {
    /// None runs yet.
    pub fn new(spare: Vec<Spare>, claims: Vec<Claim>) -> Self {
        Twins { spare, _claims: claims, running: Mutex::default() }
    }

    /// Whether an address is one of these nodes'.
    fn is_of(&self, nodes: &[usize], address: &SocketAddrV4) -> bool {
        nodes.iter().any(|node| self.spare[*node].contains_key(address))
    }

    /// Starts the copy of node `i`, which lives in `place`. The nodes `theirs` reach the copy, and
    /// the others the node.
    ///
    /// # Errors
    /// If it cannot be started.
    pub async fn start(
        &self,
        run: &str,
        place: &Place,
        i: usize,
        theirs: &[usize],
        command: Command,
    ) -> Result<(), String> {
        let ways = place.detours.as_ref().ok_or(crate::processes::NO_TWINS)?;
        let led = |(address, way): (&SocketAddrV4, &Detour)| {
            let here = self.is_of(theirs, &way.target);
            (*address, Detour { closed: Arc::new((!here).into()), ..way.clone() })
        };
        let mut own: Detours = ways.iter().map(led).collect();
        // What it binds, and where it reaches itself.
        own.extend(self.spare[i].iter().map(|(address, spare)| {
            let links = [0; 2].map(|_| Arc::new(LinkState::new()));
            (*address, Detour { target: *spare, proxy: *spare, links, closed: Arc::default() })
        }));
        let name = format!("{}-twin", place.name).into();
        let log = place.log.with_file_name(format!("{name}.log"));
        let there = Place { name, log, prefix: place.prefix.clone(), detours: Some(Arc::new(own)) };
        let copy = Children::new(run, vec![there]);
        // It may well refuse to run beside the node.
        copy.excuse(0, true);
        copy.start(0, Some(command)).await?;
        for way in ways.values().filter(|way| self.is_of(theirs, &way.target)) {
            way.closed.store(true, Relaxed);
            let [there, back] = &way.links;
            there.turn(Spare::new());
            back.turn(self.spare[i].clone());
        }
        self.running.lock().await.insert(i, copy);
        Ok(())
    }

    /// Ends the copy of node `i`, if there is one: all reach the node again.
    ///
    /// # Errors
    /// If it does not end.
    pub async fn end(&self, i: usize, place: &Place) -> Result<(), String> {
        let Some(copy) = self.running.lock().await.remove(&i) else { return Ok(()) };
        let left = copy.tear_down().await;
        for way in place.detours.iter().flat_map(|ways| ways.values()) {
            if way.closed.swap(false, Relaxed) {
                way.links.iter().for_each(|link| link.turn(Spare::new()));
            }
        }
        if left.is_empty() { Ok(()) } else { Err(left.join(", ")) }
    }
}
