//! Removes and adds members through etcd's cluster API.

use super::{Member, reason};
use crate::adapter::Node;
use serde_json::json;

impl Member {
    /// Makes `node` a member, or removes it, unless that has happened already.
    pub(super) async fn set_member(&self, node: &Node, member: bool) -> Result<(), String> {
        let url = json!([format!("{}://{}", self.access.scheme(), node.port("peer"))]);
        // Before 3.5 the list is local. After a linearizable read it is current.
        self.cluster_id().await?;
        let list = self.ask("cluster/member/list", json!({})).await.map_err(reason)?;
        let members = list["members"].as_array().ok_or_else(|| format!("{list} is not a list of members"))?;
        let (method, body) = match members.iter().find(|known| known["peerURLs"] == url) {
            Some(known) if !member => ("cluster/member/remove", json!({"ID": known["ID"]})),
            None if member => ("cluster/member/add", json!({"peerURLs": url})),
            _ => return Ok(()),
        };
        self.ask(method, body).await.map(drop).map_err(reason)
    }
}
