//! etcd's maintenance API: its actions, and the hash of a member's revisions.

use super::{Etcd, Member, reason};
use crate::{
    adapter::life_cycle::{Action, ReplicaState},
    systems::{
        shipped::{Reached, StateHasher},
        support::{grpc::Grpc, http::Unanswered},
    },
    time,
};
use async_trait::async_trait;
use futures_util::future::join_all;
use prost::Message;
use serde_json::{Value as Json, json};
use std::{sync::Arc, time::Duration};

#[derive(Message)]
struct HashKvResponse {
    #[prost(message, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint32, tag = "2")]
    hash: u32,
    #[prost(int64, tag = "3")]
    compact_revision: i64,
}

#[derive(Message)]
struct ResponseHeader {
    #[prost(int64, tag = "3")]
    revision: i64,
}

pub(super) async fn act(action: Action, at: &Reached<'_>) -> Result<(), String> {
    let member = Member::new(at)?;
    let done = match action {
        Action::Compact => {
            let revision = &member.status().await?["header"]["revision"];
            member.ask("kv/compaction", json!({"revision": revision, "physical": true})).await
        }
        Action::Defragment => member.ask("maintenance/defragment", json!({})).await,
        Action::TransferLeader => return transfer_leader(at).await,
        other => return Err(other.unsupported()),
    };
    done.map(drop).map_err(reason)
}

/// Makes the target the leader, or the next member if the target leads already.
async fn transfer_leader(at: &Reached<'_>) -> Result<(), String> {
    let ask = async |address| {
        let member = Member { address, ..Member::new(at).ok()? };
        let status = time::timeout(Duration::from_secs(1), member.status()).await?.ok()?;
        Some((member, status))
    };
    let all = join_all(at.addresses("client").into_iter().map(ask)).await.into_iter().flatten();
    let (leaders, followers): (Vec<_>, Vec<_>) =
        all.partition(|(_, it)| it["leader"] == it["header"]["member_id"]);
    let ((leader, _), (_, next)) =
        leaders.first().zip(followers.first()).ok_or("no leader or no follower responds")?;
    let request = json!({"targetID": next["header"]["member_id"]});
    leader.ask("maintenance/transfer-leadership", request).await.map(drop).map_err(reason)
}

impl Member {
    async fn status(&self) -> Result<Json, String> {
        self.ask("maintenance/status", json!({})).await.map_err(reason)
    }

    /// This needs gRPC, because older gateways give `HashKV` the same path as `Hash`.
    async fn hash_kv(&self, revision: i64) -> Result<HashKvResponse, String> {
        let tls = self.access.tls.as_deref().cloned().map(|mut config| {
            config.alpn_protocols = vec![b"h2".to_vec()];
            Arc::new(config)
        });
        let mut metadata = http::HeaderMap::new();
        if let Some(token) = self.token().await.map_err(reason)?.and_then(|token| token.parse().ok()) {
            metadata.insert("token", token);
        }
        let (connection, method) =
            (Grpc::new(&self.address, tls)?, "/etcdserverpb.Maintenance/HashKV".to_owned());
        match connection.call(method, metadata, revision.encode_to_vec()).await {
            Ok(reply) if reply.code == tonic::Code::Ok => {
                HashKvResponse::decode(reply.message).map_err(|it| it.to_string())
            }
            Ok(reply) => Err(reply.error),
            Err(Unanswered::Unsent(why) | Unanswered::Unclear(why)) => Err(why),
        }
    }

    /// The hash covers the revisions since the last compaction, so that is part of the position.
    async fn hash(&self, revision: Option<i64>) -> Result<ReplicaState, String> {
        let reply = self.hash_kv(revision.unwrap_or(0)).await?;
        let revision = revision.unwrap_or(reply.header.unwrap_or_default().revision);
        Ok(ReplicaState {
            position: json!({"revision": revision, "compacted": reply.compact_revision}),
            digest: reply.hash.into(),
        })
    }
}

#[async_trait]
impl StateHasher for Etcd {
    async fn state(&self, at: &Reached<'_>) -> Result<ReplicaState, String> {
        Member::new(at)?.hash(None).await
    }

    async fn earlier_state(&self, at: &Reached<'_>, current: &Json, wanted: &Json) -> Option<ReplicaState> {
        let kept = current["compacted"].as_i64()? + 1..current["revision"].as_i64()?;
        let revision = wanted["revision"].as_i64().filter(|revision| kept.contains(revision))?;
        Member::new(at).ok()?.hash(Some(revision)).await.ok()
    }
}
