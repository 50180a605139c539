//! The verdict on nodes that cannot be started after a crash.

use crate::runner::restarts::{FailedRestart, Failure};
use checkers::{Anomaly, Verdict};
use serde_json::json;

/// The checker's name. It is among a run's checkers only if it has found something.
pub(crate) const NAME: &str = "restarts";

/// The lesser anomaly of a crash before the system first served.
pub(crate) const FIRST_START: &str = "interrupted-first-start";

pub(super) fn verdict(failed: &[FailedRestart]) -> Option<Verdict> {
    let reason = |FailedRestart { node, crash, failure, .. }: &FailedRestart| match failure {
        Failure::Exits => format!("{node} does not restart after `{}`", crash.fault),
        Failure::Crashes => format!("{node} crashes after its recovery from `{}`", crash.fault),
        Failure::DoesNotServe => format!("the system does not serve after `{}`", crash.fault),
    };
    let reason = failed.iter().map(reason).reduce(|all, next| format!("{all}; {next}"));
    reason.is_some().then(|| Verdict { reason, ..Verdict::from_anomalies(NAME, failed.iter().map(anomaly)) })
}

fn anomaly(failed: &FailedRestart) -> Anomaly {
    let FailedRestart { node, crash, when, failure, had_served, starts, exit, log } = failed;
    let end = if log.is_empty() { "It logged nothing." } else { "The end of its log:" };
    let before = if *had_served { "had served until" } else { "had not served yet at" };
    let (name, then) = match failure {
        Failure::Exits => (
            "does-not-restart",
            format!("With all faults healed, it then exited at {starts} starts in a row"),
        ),
        Failure::Crashes => {
            ("crashes-after-restart", "It started again, answered reads and exited".to_owned())
        }
        Failure::DoesNotServe => {
            ("does-not-serve", "It started again, but the system did not serve".to_owned())
        }
    };
    let name = if *had_served { name } else { FIRST_START };
    let message = format!("{node} {before} the fault `{}`. {then} ({exit}). {end}", crash.fault);
    let details = json!({
        "node": node, "step": crash.step, "times_ns": [crash.start_ns], "when": when, "starts": starts,
        "exit": exit, "log": log,
    });
    let picture = (!log.is_empty()).then(|| log.clone());
    Anomaly { details, picture, ..Anomaly::new(name, message, []) }
}
