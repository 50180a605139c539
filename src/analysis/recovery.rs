//! The verdict on nodes that crashed, and on a system that no longer serves or has lost its preloaded data.

use crate::runner::{crashes::Crash, hangs::Hang, notes::Notes, record::Record, run::preload::sample::Loss};
use checkers::{Anomaly, Verdict};
use serde_json::json;

/// The checker's name. It is among a run's checkers only if it has found something.
pub(crate) const NAME: &str = "recovery";
pub(crate) const CRASHED: &str = "crashed";
pub(crate) const DOES_NOT_RECOVER: &str = "does-not-recover";
pub(crate) const LOST_PRELOADED_DATA: &str = "lost-preloaded-data";

pub(super) fn verdict(record: &Record, notes: &Notes) -> Option<Verdict> {
    let hang = record.hang.iter().filter(|hang| hang.doubt.is_none());
    let (reasons, anomalies): (Vec<String>, Vec<Anomaly>) = record
        .crashes
        .iter()
        .map(crashed)
        .chain(hang.map(does_not_recover))
        .chain(notes.preload_loss.iter().map(lost))
        .unzip();
    let reason = Some(reasons.join("; "));
    (!anomalies.is_empty()).then(|| Verdict { reason, ..Verdict::from_anomalies(NAME, anomalies) })
}

fn crashed(Crash { node, at_ns, signal, exit, log }: &Crash) -> (String, Anomaly) {
    let reason = match signal {
        Some(signal) => format!("{node} died of {signal}, which no fault sent"),
        None => format!("{node} panicked"),
    };
    let end = if log.is_empty() { "It logged nothing." } else { "The end of its log:" };
    let details = json!({"node": node, "times_ns": [at_ns], "signal": signal, "exit": exit, "log": log});
    let picture = (!log.is_empty()).then(|| log.clone());
    let anomaly =
        Anomaly { details, picture, ..Anomaly::new(CRASHED, format!("{reason} ({exit}). {end}"), []) };
    (reason, anomaly)
}

fn lost(loss: &Loss) -> (String, Anomaly) {
    let control = if loss.vanished_after.is_some() { " Without faults, it stays for as long." } else { "" };
    let anomaly = Anomaly::new(LOST_PRELOADED_DATA, format!("{}.{control}", loss.in_words()), []);
    let details = json!({"node": loss.node, "keys": loss.keys, "sampled": loss.sampled});
    (format!("{} has lost preloaded data", loss.node), Anomaly { details, ..anomaly })
}

fn does_not_recover(hang: &Hang) -> (String, Anomaly) {
    let Hang { failing, keys, since_ns, healed_ns, waited, errors, logs, has_recurred, .. } = hang;
    let again = if *has_recurred { " The same happened in a replay on a new cluster." } else { "" };
    let although = if keys.is_empty() { "they worked before" } else { "other keys are served" };
    let message = format!(
        "With no fault left, {} on new connections for {waited}, although {although}.{again} The last errors and logs:",
        hang.what()
    );
    let block = |title: String, text: &str| text.lines().fold(title, |all, line| all + "\n  " + line);
    let quoted = logs.iter().map(|(node, log)| block(format!("The end of the log of {node}:"), log));
    let picture = errors.iter().cloned().chain(quoted).reduce(|all, next| all + "\n" + &next);
    let only = match &failing[0].1[..] {
        [node] if failing.iter().all(|(_, nodes)| *nodes == failing[0].1) => Some(node),
        _ => None,
    };
    let failing = serde_json::Map::from_iter(
        failing.iter().map(|(access, nodes)| (access.plural().to_owned(), json!(nodes))),
    );
    let logs = serde_json::Map::from_iter(logs.iter().map(|(node, log)| (node.to_string(), json!(log))));
    let details = json!({
        "node": only, "failing": failing, "times_ns": [since_ns], "healed_ns": healed_ns, "waited": waited,
        "recurred": has_recurred, "keys": keys, "errors": errors, "logs": logs,
    });
    let anomaly = Anomaly { details, picture, ..Anomaly::new(DOES_NOT_RECOVER, message, []) };
    (format!("{} after healing", hang.what()), anomaly)
}
