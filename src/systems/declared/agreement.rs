//! `system.agreement`: the probe for a replica's position and digest.
//!
//! ```yaml
//! agreement: {get: /state, position: body.applied, digest: body.hash}
//! ```

use super::{Declared, DeclaredAdapter, Expression, probe::Probe, prober::LIMIT, question::Question};
use crate::{
    adapter::{
        Node,
        exchange::cut,
        life_cycle::{AgreementProbe, ReplicaState},
    },
    systems::shipped::StateHasher,
};
use async_trait::async_trait;
use minijinja::{Value, value::ValueKind};
use serde_json::{Value as Json, json};
use sha2::{Digest, Sha256};

/// A digest with more bytes is hashed, so that a probe can return a whole state.
const LONGEST_DIGEST: usize = 200;

impl Probe {
    fn position_and_digest(&self) -> Option<[&Expression; 2]> {
        match self {
            Probe::Request(it) => Some([it.position.as_ref()?, it.digest.as_ref()?]),
            Probe::Run(it) => Some([it.position.as_ref()?, it.digest.as_ref()?]),
            Probe::Client | Probe::Log(_) => None,
        }
    }
}

impl Declared {
    pub(super) fn wrong_agreement(&self) -> Option<String> {
        self.parts().iter().find_map(|part| match part.agreement.as_ref()? {
            Probe::Client => None,
            probe if probe.position_and_digest().is_none() => {
                Some("`agreement` needs the expressions `position` and `digest`".to_owned())
            }
            Probe::Run(run) if !run.run.iter().any(|word| word.wants("node")) => Some(
                "the command of `agreement` does not use `node`, so it would ask only one replica".to_owned(),
            ),
            probe => part.wrong_request("agreement", probe.request()?),
        })
    }
}

/// A misspelt field gives nothing, which would be equal on all replicas.
fn is_missing(value: &Json) -> bool {
    value.is_null() || *value == ""
}

/// `None` for a list or a map with a field that the response lacks.
fn if_complete(value: Value) -> Option<Value> {
    let is_map = value.kind() == ValueKind::Map;
    let part = |it: Value| if is_map { value.get_item(&it).unwrap_or_default() } else { it };
    let has_gap = value.try_iter().is_ok_and(|parts| parts.map(part).any(|it| it.is_undefined()));
    (!has_gap).then_some(value)
}

fn state([position, digest]: [Json; 2], response: &str) -> Result<ReplicaState, String> {
    if is_missing(&position) || position.as_array().is_some_and(|parts| parts.iter().any(is_missing)) {
        return Err(format!("`position` is {position} for {}", cut(response)));
    } else if is_missing(&digest) {
        return Err(format!("`digest` is {digest} for {}", cut(response)));
    }
    let [position, digest] = [position, digest].map(|mut value| {
        value.sort_all_objects();
        value
    });
    let text = digest.to_string();
    let hash = || Sha256::digest(&text)[..16].iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    Ok(ReplicaState { position, digest: if text.len() > LONGEST_DIGEST { hash().into() } else { digest } })
}

impl DeclaredAdapter {
    /// Hashing takes time and privileges, so the built-in probe asks only servers that are the run's own.
    fn hasher(&self, node: &Node) -> Option<&'static dyn StateHasher> {
        let is_own = self.access().ok()?.key_prefix.is_empty() && self.view(node).agreement.is_none();
        self.spec.built_in_speaker().filter(|_| is_own)?.hashes()
    }

    async fn ask_state(&self, node: &Node) -> Result<ReplicaState, String> {
        let view = self.view(node);
        let probe = view.agreement.as_ref().ok_or("it has no `agreement`")?;
        let evaluate = |value: &dyn Fn(&Expression) -> Result<Value, String>| {
            let [position, digest] = probe.position_and_digest().ok_or("it has no `position` or `digest`")?;
            Ok::<_, String>([json!(if_complete(value(position)?)), json!(if_complete(value(digest)?))])
        };
        match probe {
            Probe::Request(request) => {
                let response =
                    Question::new(self, node)?.ask(request, &json!({})).await.map_err(|it| it.to_string())?;
                state(evaluate(&|it| response.value(it))?, &response.summary())
            }
            Probe::Run(run) => {
                let scope = self
                    .run_command(&view, run, node, super::settled::needs_success(run.ok.as_ref()))
                    .await?;
                state(
                    evaluate(&|it| it.0.value(&scope))?,
                    &scope.get_attr("body").unwrap_or_default().to_string(),
                )
            }
            Probe::Client | Probe::Log(_) => {
                let said = self.ask_program("agreement", node, LIMIT).await?;
                state(["position", "digest"].map(|field| said[field].clone()), &said.to_string())
            }
        }
    }
}

#[async_trait]
impl AgreementProbe for DeclaredAdapter {
    fn covers(&self, node: &Node) -> bool {
        self.view(node).agreement.is_some() || self.hasher(node).is_some()
    }

    fn is_declared(&self) -> bool {
        self.spec.parts().iter().any(|part| part.agreement.is_some())
    }

    async fn state(&self, node: &Node) -> Result<ReplicaState, String> {
        let state = match self.hasher(node) {
            Some(hasher) => hasher.state(&self.reached(node, None)?).await,
            None => self.ask_state(node).await,
        };
        state.map_err(|why| self.redact(why))
    }

    async fn earlier_state(&self, node: &Node, current: &Json, wanted: &Json) -> Option<ReplicaState> {
        self.hasher(node)?.earlier_state(&self.reached(node, None).ok()?, current, wanted).await
    }
}
