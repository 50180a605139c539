//! The section `load` of a test file.

use nemesis::Span;
use serde::{Deserialize, Serialize};
use std::{ops::Not, time::Duration};
use workloads::Pace;

/// How hard and how long.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "struct Load")]
pub(crate) struct LoadSection {
    /// Clients at work at the same time. Half of them stick to their node, half fail over.
    pub(crate) clients: u32,
    /// Whether all of them fail over.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) all_fail_over: bool,
    /// Operations that become due per second, over all clients. They do not wait for answers. 0:
    /// closed loop, each client asks again as soon as it has its answer.
    pub(crate) rate: f64,
    /// How arrivals are spread.
    pub(crate) pace: Pace,
    /// How long load and faults last.
    pub(crate) time_limit: Span,
    /// After this an operation is given up, its outcome unknown.
    pub(crate) op_timeout: Span,
    /// How long one attempt of an operation may take, if there are retries.
    pub(crate) attempt_timeout: Span,
    /// How often a client repeats an unanswered operation, under the same identity.
    pub(crate) retries: u32,
    /// Whether operations have an identity at all (of the bundled cluster: a client and a number),
    /// so that one that arrives twice is applied once.
    pub(crate) sessions: bool,
    /// An arrival that has waited this long for a free client is dropped, counted and reported.
    pub(crate) max_wait: Span,
}

impl Default for LoadSection {
    fn default() -> Self {
        LoadSection {
            clients: 10,
            all_fail_over: false,
            rate: 400.0,
            pace: Pace::Poisson,
            time_limit: Span::ms(30_000),
            op_timeout: Span::ms(1_000),
            attempt_timeout: Span::ms(1_000),
            retries: 0,
            sessions: true,
            max_wait: Span::ms(5_000),
        }
    }
}

impl LoadSection {
    /// What one attempt of an operation gets. The only one gets all the time of its operation: if
    /// its client left earlier, a node with more to do than it can would spend itself on requests
    /// that have been given up.
    pub(crate) fn attempt(&self) -> Duration {
        if self.retries == 0 { self.op_timeout.0 } else { self.attempt_timeout.0.min(self.op_timeout.0) }
    }
}
