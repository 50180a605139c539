//! The verdict on corruption that clients have met. Their operations only failed, so no other checker sees it.

use crate::{adapter::exchange::Corruption, runner::responses::Invocation};
use checkers::{Anomaly, Operation, Verdict};

/// The checker's name. It is among a run's checkers only if it has found something.
pub(crate) const NAME: &str = "integrity";

pub(super) fn verdict(met: &[(Invocation, Corruption)], operations: &[Operation]) -> Option<Verdict> {
    let anomaly = |(invocation, Corruption { anomaly, error }): &(Invocation, Corruption)| {
        let operation = operations.iter().find(|it| (it.process, it.call) == *invocation);
        Anomaly::new(*anomaly, hosts::secrets::mask_message(error), operation.map(|it| it.id))
    };
    (!met.is_empty()).then(|| Verdict::from_anomalies(NAME, met.iter().map(anomaly)))
}
