//! How the final reads of a run ended. The tester records it as an event, since checkers have only the history.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{History, Op, Process};

/// The name of the observer's event which says that the final reads were interrupted, or reached their
/// bound.
pub const FINAL_READS_CUT_SHORT: &str = "final-reads-cut-short";
/// The name of the one which says that they had stopped changing.
const FINAL_READS_STABLE: &str = "final-reads-stable";
const UNSETTLED: &str = "unsettled";

/// Whether the final reads show the final state of the system.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Ending {
    /// The history does not say.
    #[default]
    Unrecorded,
    /// They were interrupted, or reached their bound.
    CutShort,
    /// The `settled` probes never held.
    Unsettled,
    /// They had stopped changing.
    Stable(Waited),
}

/// How long the tester waited for the final state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Waited {
    /// Whether `settled` probes held before the final reads.
    pub probes: bool,
    /// From the first probe or final read to the last final read.
    pub waited_ns: u64,
    /// For how long the final reads had not changed.
    pub unchanged_ns: u64,
    /// What ended the wait for a missing effect, if the test allows late ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bound: Option<WaitBound>,
}

/// What ends the wait for an effect that may be late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum WaitBound {
    /// `bounds.settle`.
    Settle,
    /// `bounds.final-reads`, because the test sets that and not `bounds.settle`.
    FinalReads,
    /// A search, which has not waited as long as the test asks.
    Search,
}

impl Waited {
    /// With times in nanoseconds.
    pub fn new(probes: bool, waited_ns: u64, unchanged_ns: u64) -> Waited {
        Waited { probes, waited_ns, unchanged_ns, bound: None }
    }

    /// The same for a test that allows late effects.
    #[must_use]
    pub fn with_bound(self, bound: Option<WaitBound>) -> Waited {
        Waited { bound, ..self }
    }
}

impl Ending {
    /// By the events at the end of a history.
    pub fn of(history: &History) -> Ending {
        // Only requests that were already under way follow the event.
        const STRAGGLERS: usize = 1000;
        let mut clients = 0;
        let events = (0..history.events.len()).rev().map(|at| history.events.get(at));
        let end = events.take_while(|event| {
            clients += usize::from(matches!(event.process, Process::Client(_)));
            clients <= STRAGGLERS
        });
        let mut ending = Ending::Unrecorded;
        for event in end.filter(|event| event.process == Process::Observer) {
            let Op::Custom { f, value, .. } = &event.op else { continue };
            match &**f {
                FINAL_READS_CUT_SHORT if value == UNSETTLED => return Ending::Unsettled,
                FINAL_READS_CUT_SHORT => return Ending::CutShort,
                FINAL_READS_STABLE if ending == Ending::Unrecorded => {
                    ending = Waited::deserialize(value).map_or(ending, Ending::Stable);
                }
                _ => {}
            }
        }
        ending
    }

    /// The observer's event that records it.
    pub fn event(self) -> Option<Op> {
        let (f, value) = match self {
            Ending::Unrecorded => return None,
            Ending::CutShort => (FINAL_READS_CUT_SHORT, Json::Null),
            Ending::Unsettled => (FINAL_READS_CUT_SHORT, UNSETTLED.into()),
            Ending::Stable(waited) => (FINAL_READS_STABLE, serde_json::json!(waited)),
        };
        Some(Op::Custom { f: f.into(), key: None, value })
    }

    /// Why what the final reads lack may only be late.
    pub fn why_no_proof(self) -> Option<&'static str> {
        match self {
            Ending::CutShort => Some("the final reads were interrupted, or reached `bounds.final-reads`"),
            Ending::Unsettled => Some("the `settled` probes never held"),
            Ending::Unrecorded | Ending::Stable(_) => None,
        }
    }

    /// A sentence for the report of a loss.
    pub fn wait(self) -> Option<String> {
        let Ending::Stable(Waited { probes, waited_ns, unchanged_ns, bound }) = self else { return None };
        let [waited, unchanged] = [waited_ns, unchanged_ns].map(|ns| format!("{:.1} s", ns as f64 / 1e9));
        let held = if probes { "The `settled` probes held. " } else { "" };
        let waited = format!(
            "{held}Tribunal waited {waited}, and the final reads did not change in the last {unchanged}"
        );
        let broker = "A broker may redeliver a job later than that (Celery on Redis: after an hour)";
        let timeout =
            "shorten the broker's redelivery timeout (Celery: `visibility_timeout`; NATS: `ack_wait`)";
        Some(match bound {
            Some(WaitBound::Settle) => {
                format!("{waited}. {broker}. To rule that out, raise `bounds.settle` or {timeout}")
            }
            Some(WaitBound::FinalReads) => format!(
                "{waited}, by the test's own `bounds.final-reads`. {broker}. To rule that out, set `bounds.settle` or {timeout}"
            ),
            Some(WaitBound::Search) => format!(
                "{waited}. This run of a search did not wait for all of `bounds.settle`, so what is missing may only \
                 be late; `tribunal run` on its test waits in full"
            ),
            None if probes => {
                format!("{waited}; if the system can pause for longer, raise `bounds.final-reads`")
            }
            None => format!(
                "{waited}; if the system can pause for longer, declare `settled` probes or raise `bounds.final-reads`"
            ),
        })
    }
}
