//! Records nodes that exited unasked, with the end of their logs.

use nemesis::NodeName;
use parking_lot::Mutex;
use std::path::Path;

/// The unexpected exits in a cluster.
#[derive(Default)]
pub(crate) struct Deaths(Mutex<Vec<(NodeName, String)>>);

impl Deaths {
    /// Records an exit. Only a node's first is kept: one that cannot start fails at every attempt.
    pub(crate) fn exited(&self, node: &NodeName, how: &str, log: &Path) {
        if self.0.lock().iter().all(|(known, _)| known != node) {
            self.push(node, describe(node, how, log));
        }
    }

    pub(crate) fn push(&self, node: &NodeName, description: String) {
        self.0.lock().push((node.clone(), description));
    }

    pub(crate) fn of(&self, node: &NodeName) -> Option<String> {
        self.0.lock().iter().find(|(known, _)| known == node).map(|(_, description)| description.clone())
    }

    pub(crate) fn all(&self) -> Vec<String> {
        self.0.lock().iter().map(|(_, description)| description.clone()).collect()
    }
}

/// Says how a node exited and what it logged last.
pub(crate) fn describe(node: &str, how: &str, log: &Path) -> String {
    format!("{node} exited unexpectedly ({how}); see {}{}", log.display(), quote_log(&crate::tail(log)))
}

/// Formats the last lines of a node's log for the end of an error message.
pub fn quote_log(tail: &str) -> String {
    let lines: String = tail.lines().map(|line| format!("\n    {line}")).collect();
    if lines.is_empty() { lines } else { format!("\n  the end of its log:{lines}") }
}
