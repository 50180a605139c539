//! Logs in to etcd, and enables authentication on a cluster that the tester has started.

use super::{Member, reason};
use serde_json::json;
use workloads::Outcome;

const NOT_ENABLED: &str = "authentication is not enabled";

/// Whether an error means that the configured login does not work.
pub(super) fn is_rejection(why: &str) -> bool {
    ["user name is empty", "authentication failed", "permission denied", "CommonName", NOT_ENABLED]
        .iter()
        .any(|part| why.contains(part))
}

impl Member {
    /// The token for requests, if there is a password. An error is a `Fail`: the request that needs
    /// the token has not been sent.
    pub(super) async fn token(&self) -> Result<Option<String>, Outcome> {
        let Some(password) = &self.access.password else { return Ok(None) };
        if let Some(token) = self.access.tokens.lock().get(&self.address) {
            return Ok(Some(token.clone()));
        }
        // etcd 3.4 writes passwords to its log, which is in the run's directory.
        let password = self.access.password_hash().filter(|_| self.managed).unwrap_or(password.clone());
        let user = self.access.user.as_deref().unwrap_or("root");
        tracing::debug!(address = self.address, user, "logging in");
        let login = || self.send("auth/authenticate", json!({"name": user, "password": password}), None);
        let mut response = login().await.map_err(reason);
        if self.managed && response.as_ref().is_err_and(|why| why.contains(NOT_ENABLED)) {
            self.enable_authentication(user, &password).await.map_err(Outcome::Fail)?;
            response = login().await.map_err(reason);
        }
        let token = response.map_err(Outcome::Fail)?["token"].as_str().map(str::to_owned);
        let token = token.ok_or_else(|| Outcome::Fail("the login returned no token".to_owned()))?;
        self.access.tokens.lock().insert(self.address.clone(), token.clone());
        Ok(Some(token))
    }

    async fn enable_authentication(&self, user: &str, password: &str) -> Result<(), String> {
        let account = |name| {
            [
                ("auth/user/add", json!({"name": name, "password": password})),
                ("auth/user/grant", json!({"user": name, "role": "root"})),
            ]
        };
        let steps = [("auth/role/add", json!({"name": "root"}))]
            .into_iter()
            .chain(account("root"))
            .chain(account(user));
        for (method, body) in steps.chain([("auth/enable", json!({}))]) {
            match self.send(method, body, None).await.map_err(reason) {
                // An earlier or concurrent attempt may have done this step, or all of them.
                Err(why) if !why.contains("already exists") && !is_rejection(&why) => return Err(why),
                _ => {}
            }
        }
        Ok(())
    }
}
