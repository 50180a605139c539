//! Changes the members of the bundled cluster. A removed node keeps running, as a learner.

use super::grpc::{PaxosKv, dial};
use crate::adapter::{Membership, Node};
use async_trait::async_trait;
use paxos_kv::proto::v1::{self as pb, kv_client::KvClient};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

const DEADLINE_MS: u32 = 1000;

#[async_trait]
impl Membership for PaxosKv {
    async fn set_member(&self, via: &Node, node: &Node, member: bool) -> Result<(), String> {
        let status = self.status(via).await?;
        if status.config < self.configuration.fetch_max(status.config, Relaxed) {
            return Err(format!("it is still in configuration {}", status.config));
        }
        let mut ids: Vec<u32> = status.members.iter().map(|known| known.node).collect();
        if ids.contains(&node.id) == member {
            return Ok(());
        }
        ids.retain(|id| *id != node.id);
        ids.extend(member.then_some(node.id));
        // A node knows itself only by the address that it listens on.
        let peers = || via.peers.iter().chain(&node.peers);
        let entry = |id: u32| {
            let address = peers().find(|peer| peer.id == id)?.address.to_string();
            Some(pb::Member { node: id, address, born: 0 })
        };
        let members =
            ids.into_iter().map(entry).collect::<Option<_>>().ok_or("it has a member that is not a node")?;
        let op = Some(pb::command::Op::Reconfigure(pb::Reconfigure { config: status.config, members }));
        let command = pb::Command { op, deadline_ms: DEADLINE_MS, ..pb::Command::default() };
        let mut client = KvClient::new(dial(via, Duration::from_millis(DEADLINE_MS.into())).await?);
        match client.execute(command).await.map_err(|status| status.message().to_owned())?.into_inner().result
        {
            Some(pb::reply::Result::Done(_)) => {
                self.configuration.fetch_max(status.config + 1, Relaxed);
                Ok(())
            }
            Some(pb::reply::Result::Error(error)) => Err(error.message),
            other => Err(format!("it responded {other:?}")),
        }
    }

    fn is_initial_member(&self, node: &Node) -> bool {
        node.id <= self.voters
    }
}
