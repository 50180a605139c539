//! Asks an etcd member how near it is to its quota, at which the alarm NOSPACE stops all writes to the cluster.

use super::{Member, number, reason};
use crate::systems::support::space::Space;
use http::Request;
use serde_json::json;

impl Member {
    /// The metrics come first, since the status has the quota only from version 3.6, and may need the role `root`.
    pub(super) async fn space(&self) -> Result<Option<Space>, String> {
        let (quota, size) = match self.quota_and_size_in_metrics().await {
            Some(both) => both,
            None => {
                let status = self.ask("maintenance/status", json!({})).await.map_err(reason)?;
                let quota =
                    status.get("dbSizeQuota").ok_or("neither /metrics nor its status has its quota")?;
                (number(quota), number(&status["dbSize"]))
            }
        };
        // A negative quota turns the limit off.
        Ok((quota > 0).then_some(Space {
            setting: "--quota-backend-bytes",
            limit: quota as u64,
            used: size as u64,
            eviction: None,
        }))
    }

    async fn quota_and_size_in_metrics(&self) -> Option<(i64, i64)> {
        let request = Request::get(format!("{}://{}/metrics", self.access.scheme(), self.address));
        let answer = self.http.ask(request.body(String::new()).ok()?).await.ok()?;
        let text = String::from_utf8_lossy(&answer.body);
        let gauge = |name: &str| {
            text.lines().find_map(|line| Some(line.strip_prefix(name)?.trim().parse::<f64>().ok()? as i64))
        };
        gauge("etcd_server_quota_backend_bytes").zip(gauge("etcd_mvcc_db_total_size_in_bytes"))
    }
}
