//! Carries out a surge. It holds no node, so any other fault can overlap it.

use super::{Effect, Nemesis, Running};
use crate::{ClusterError, NodeName, Step, Surge, SurgeSender, grudge::CLIENTS, kind::Method};
use async_trait::async_trait;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

impl Nemesis {
    /// Lets it carry out surges.
    #[must_use]
    pub fn with_surges(self, sender: Arc<dyn SurgeSender>) -> Self {
        Nemesis { surge_sender: Some(sender), ..self }
    }
}

pub(super) struct Surges;

#[async_trait]
impl Method<Surge> for Surges {
    fn choose(
        &self,
        _: &Nemesis,
        _: &Step<Surge>,
        _: Option<&NodeName>,
        _: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        run.receipt.on = CLIENTS.to_owned();
        Ok(())
    }

    async fn inject(&self, _: &Nemesis, _: &Step<Surge>, _: &mut Running) -> Result<(), ClusterError> {
        Ok(())
    }

    async fn last(
        &self,
        nemesis: &Nemesis,
        step: &Step<Surge>,
        run: &mut Running,
        until: u64,
        stop: &CancellationToken,
    ) {
        run.receipt.effect = match &nemesis.surge_sender {
            Some(sender) => sender.send(step, until, stop).await,
            None => Effect::missing("there is no load to multiply"),
        };
        // An overloaded system may serve nothing, so no service is demanded meanwhile.
        run.receipt.majority = false;
    }

    async fn heal(&self, _: &Nemesis, _: &Step<Surge>, _: &mut Running) -> Result<(), ClusterError> {
        Ok(())
    }

    async fn healed(&self, _: &Nemesis, _: &Step<Surge>, _: &mut Running) -> Result<Effect, String> {
        Ok(Effect::seen("the additional load has ended"))
    }
}
