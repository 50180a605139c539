//! Drops and delays of single messages. The step's cue holds the message, so this keeps the record and
//! has the sender supervised.

use super::{Effect, Nemesis, Running};
use crate::{ClusterError, Ending, MessageFault, NodeName, Span, Step, kind::Method};
use async_trait::async_trait;

pub(super) struct Messages;

#[async_trait]
impl Method<MessageFault> for Messages {
    /// Other faults can hit the same node meanwhile.
    fn choose(
        &self,
        _: &Nemesis,
        _: &Step<MessageFault>,
        _: Option<&NodeName>,
        wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        run.receipt.on = wanted.join(" ");
        run.targets = wanted;
        Ok(())
    }

    async fn inject(
        &self,
        nemesis: &Nemesis,
        step: &Step<MessageFault>,
        run: &mut Running,
    ) -> Result<(), ClusterError> {
        let until = nemesis.timeline.now() + step.until.ns().saturating_sub(step.at.ns());
        run.targets.iter().for_each(|sender| nemesis.supervise(sender, until));
        Ok(())
    }

    async fn observe_late(&self, nemesis: &Nemesis, step: &Step<MessageFault>, run: &mut Running) {
        let held = Span::ms((nemesis.timeline.now() - run.receipt.start_ns) / super::MS);
        let ending = step.fault.ending().map(|it| format!(", and then {}", it.effect())).unwrap_or_default();
        run.receipt.effect = Effect::seen(format!("the message was held for {held}{ending}"));
        // It may have blocked whoever waits for its sender, so no service is demanded meanwhile.
        run.receipt.majority = false;
    }

    /// The fault may have ended early, with the load.
    async fn heal(
        &self,
        nemesis: &Nemesis,
        _: &Step<MessageFault>,
        run: &mut Running,
    ) -> Result<(), ClusterError> {
        run.targets.iter().for_each(|sender| nemesis.supervise(sender, run.receipt.end_ns));
        Ok(())
    }

    async fn healed(
        &self,
        _: &Nemesis,
        step: &Step<MessageFault>,
        _: &mut Running,
    ) -> Result<Effect, String> {
        Ok(Effect::seen(step.fault.ending().map_or("it was sent on".to_owned(), Ending::effect)))
    }
}
