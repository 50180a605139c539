//! The limits of a JetStream account, which the run's stream shares with the user's.

use super::{Server, not_ready};
use crate::{adapter::readiness::NotReady, systems::support::space::Space};
use serde_json::{Value as Json, json};

const NO_SUCH_STREAM: u64 = 10059;

/// Its usage and its limits. A limit of -1 is none.
pub(super) struct Account(Json);

impl Account {
    pub(super) fn space(&self) -> Option<Space> {
        let limit = self.0["limits"]["max_storage"].as_u64()?;
        Some(Space { setting: "max_file", limit, used: self.0["storage"].as_u64()?, eviction: None })
    }

    fn streams_left(&self) -> Option<u64> {
        self.0["limits"]["max_streams"].as_u64()?.checked_sub(self.0["streams"].as_u64()?)
    }
}

impl Server {
    /// An account may have separate limits for each number of replicas.
    pub(super) async fn account(&mut self, replicas: u64) -> Result<Account, NotReady> {
        let info = self.json("$JS.API.INFO", "", b"").await.map_err(not_ready)?;
        let info = info.map_err(|code| format!("JetStream does not describe the account (error {code})"))?;
        Ok(Account(info["tiers"].get(format!("R{replicas}")).unwrap_or(&info).clone()))
    }

    /// Refuses to create the stream, which outlives the run, in an account that is nearly used up.
    pub(super) async fn check_new_stream(&mut self, replicas: u64) -> Result<(), NotReady> {
        match self.api("STREAM.INFO", &json!({})).await.map_err(not_ready)? {
            Ok(_) => return Ok(()),
            Err(NO_SUCH_STREAM) => {}
            Err(code) => return Err(format!("JetStream is not available (error {code})").into()),
        }
        let account = self.account(replicas).await?;
        if account.streams_left() == Some(1) {
            let effect =
                format!("the stream {} would be the last that the account may create", self.keys.stream);
            return Err(NotReady::side_effect(&effect, "raise `max_streams`"));
        }
        account.space().and_then(|space| space.shortage()).map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_account_near_a_limit_is_short() {
        for (max_storage, max_streams, expected) in
            [(-1, -1, (false, None)), (1 << 30, 3, (false, Some(1))), (9 << 20, 9, (true, Some(7)))]
        {
            let limits = json!({"max_storage": max_storage, "max_streams": max_streams});
            let account = Account(json!({"storage": 8 << 20, "streams": 2, "limits": limits}));
            let is_short = account.space().is_some_and(|space| space.shortage().is_some());
            assert_eq!((is_short, account.streams_left()), expected);
        }
    }
}
