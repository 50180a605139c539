//! The verdict on nodes that cannot be started after a crash.

use crate::runner::restarts::FailedRestart;
use checkers::{Anomaly, Verdict};
use serde_json::json;

/// The checker's name. It is among a run's checkers only if it has found something.
pub(crate) const NAME: &str = "restarts";

pub(super) fn verdict(failed: &[FailedRestart]) -> Option<Verdict> {
    let reason =
        |failed: &FailedRestart| format!("{} does not restart after `{}`", failed.node, failed.crash.fault);
    let reason = failed.iter().map(reason).reduce(|all, next| format!("{all}; {next}"));
    reason.is_some().then(|| Verdict { reason, ..Verdict::from_anomalies(NAME, failed.iter().map(anomaly)) })
}

fn anomaly(FailedRestart { node, crash, when, starts, exit, log }: &FailedRestart) -> Anomaly {
    let end = if log.is_empty() { "It logged nothing." } else { "The end of its log:" };
    let message = format!(
        "{node} had served until the fault `{}`. With all faults healed, it then exited at {starts} starts in a \
         row ({exit}). {end}",
        crash.fault
    );
    let details = json!({
        "node": node, "step": crash.step, "times_ns": [crash.start_ns], "when": when, "starts": starts,
        "exit": exit, "log": log,
    });
    let picture = (!log.is_empty()).then(|| log.clone());
    Anomaly { details, picture, ..Anomaly::new("does-not-restart", message, []) }
}
