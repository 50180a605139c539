//! A tripped guard as a value. Decisions use its kind and fault; the message is only for people.

use crate::runner::doubt::{Cause, Doubt, Outage};
use checkers::{Validity, Verdict};
use nemesis::AnyKind;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::ops::Not;

/// The name of the guards' verdict among a run's checkers.
pub(crate) const NAME: &str = "guards";
/// The field of that verdict's `stats` that lists the guards.
const TRIPPED: &str = "tripped";

/// Why a pass would mean nothing. `docs/reference/results-json.md` and the results schema list the
/// kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(test, derive(clap::ValueEnum))]
pub(crate) enum GuardKind {
    StoppedEarly,
    Interrupted,
    JournalFailed,
    LowCoverage,
    LongOutage,
    ClientsUnserved,
    TesterStalled,
    NoSuccess,
    NoSuccessBeforeFaults,
    NoSuccessDuringFaults,
    NoSuccessAfterFaults,
    NoOverlap,
    NoWriteObserved,
    NoResend,
    NoLinkDelay,
    StepLeftOut,
    StepMissed,
    FaultWithoutEffect,
    FaultFailed,
    FaultUnhealed,
    TriggerUnfired,
    /// One of the record's `troubles`. Also stands for the kinds of later releases.
    #[serde(other)]
    Trouble,
}

impl GuardKind {
    /// `None` for a trouble, each of which has its own.
    fn cause(self) -> Option<Cause> {
        use GuardKind::*;
        Some(match self {
            StoppedEarly | Interrupted | NoOverlap | NoResend | NoLinkDelay | StepLeftOut => Cause::Tester,
            FaultWithoutEffect | FaultFailed | FaultUnhealed | TriggerUnfired | StepMissed => Cause::Tester,
            JournalFailed | TesterStalled => Cause::Machine,
            LowCoverage | LongOutage | ClientsUnserved | NoWriteObserved | NoSuccess => Cause::System,
            NoSuccessBeforeFaults | NoSuccessDuringFaults | NoSuccessAfterFaults => Cause::System,
            Trouble => return None,
        })
    }

    /// Whether it says that too little of the load was served, as happens under overload.
    pub(crate) fn is_underserved(self) -> bool {
        use GuardKind::*;
        matches!(self, LowCoverage | LongOutage | ClientsUnserved | TesterStalled)
    }

    /// Whether it says only that a planned fault did not happen.
    pub(crate) fn is_missing_fault(self) -> bool {
        matches!(self, GuardKind::FaultWithoutEffect | GuardKind::TriggerUnfired | GuardKind::StepMissed)
    }
}

/// One reason that a run cannot pass.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Guard {
    pub(crate) kind: GuardKind,
    /// `None` in the results of earlier releases.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) cause: Option<Cause>,
    /// Whether a node exited or stayed down, and that is not reported as a violation.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) outage: bool,
    /// Whether that outage is the exit of a node that nothing had asked to end.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub(crate) exited: bool,
    /// The kind of fault that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) fault: Option<AnyKind>,
    /// The kind of operation that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) operation: Option<String>,
    pub(crate) message: String,
}

impl Guard {
    pub(crate) fn new(kind: GuardKind, message: impl Into<String>) -> Guard {
        Guard {
            kind,
            cause: kind.cause(),
            outage: false,
            exited: false,
            fault: None,
            operation: None,
            message: message.into(),
        }
    }

    pub(crate) fn of_doubt(doubt: &Doubt) -> Guard {
        let plain = Guard::new(GuardKind::Trouble, &doubt.message);
        let exited = matches!(doubt.outage, Some(Outage::Exit(_)));
        Guard { cause: Some(doubt.cause), outage: doubt.outage.is_some(), exited, ..plain }
    }

    /// Whether it says that the majority stayed without service during one long fault.
    pub(crate) fn is_missed_failover(&self) -> bool {
        self.kind == GuardKind::NoSuccessDuringFaults && self.fault.is_some()
    }

    pub(crate) fn of_fault(self, fault: AnyKind) -> Guard {
        Guard { fault: Some(fault), ..self }
    }

    pub(crate) fn of_operation(self, operation: &str) -> Guard {
        Guard { operation: Some(operation.to_owned()), ..self }
    }

    /// The guards as one verdict, which is valid if there are none and unknown otherwise.
    pub(crate) fn verdict(tripped: &[Guard]) -> Verdict {
        let messages = |wanted: fn(GuardKind) -> bool| -> Vec<&str> {
            tripped.iter().filter(|guard| wanted(guard.kind)).map(|guard| &*guard.message).collect()
        };
        let mut verdict = match tripped {
            [] => Verdict::valid(NAME),
            [earlier @ .., last] => {
                // A message that ends with a log must not run into the next.
                let ended = |guard: &Guard| {
                    guard.message.clone() + if guard.message.contains('\n') { "\n" } else { "; " }
                };
                Verdict::unknown(NAME, earlier.iter().map(ended).collect::<String>() + &last.message)
            }
        };
        let unseen = tripped.iter().filter(|guard| guard.kind == GuardKind::FaultWithoutEffect);
        let underserved = Some(messages(GuardKind::is_underserved)).filter(|all| !all.is_empty());
        verdict.stats.extend([
            (TRIPPED.to_owned(), json!(tripped)),
            ("unseen".to_owned(), unseen.map(|guard| json!(guard.fault)).collect()),
            ("other".to_owned(), json!(messages(|kind| kind != GuardKind::FaultWithoutEffect))),
        ]);
        verdict.stats.extend(underserved.map(|all| ("underserved".to_owned(), json!(all))));
        verdict
    }

    /// The inverse of [`Guard::verdict`]. An earlier release stored no kinds, so its reason is a trouble.
    pub(crate) fn all_in(verdict: &Verdict) -> Vec<Guard> {
        match verdict.stats.get(TRIPPED).map(Vec::deserialize) {
            Some(Ok(tripped)) => tripped,
            _ if verdict.validity == Validity::Valid => vec![],
            _ => vec![Guard::new(GuardKind::Trouble, verdict.reason.clone().unwrap_or_default())],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum;

    #[test]
    fn every_kind_reads_back_and_is_documented() {
        let schema = include_str!("../../../docs/results.schema.json");
        let page = include_str!("../../../docs/reference/results-json.md");
        for &kind in GuardKind::value_variants() {
            let guard = Guard::new(kind, "a; b").of_fault("mine".to_owned().into()).of_operation("read");
            let tripped = [guard];
            assert_eq!(Guard::all_in(&Guard::verdict(&tripped)), tripped);
            let name = json!(kind).to_string();
            assert!(schema.contains(&name) && page.contains(&name.replace('"', "`")), "{name}");
        }
    }

    #[test]
    fn the_results_of_other_releases_never_lose_an_objection() {
        let kinds = |verdict: &Verdict| Vec::from_iter(Guard::all_in(verdict).iter().map(|guard| guard.kind));
        assert_eq!(kinds(&Verdict::valid(NAME)), []);
        let mut stored = Verdict::unknown(NAME, "why");
        assert_eq!(kinds(&stored), [GuardKind::Trouble]);
        stored.stats.insert(TRIPPED.into(), json!([{"kind": "of-a-later-release", "message": "why"}]));
        assert_eq!(kinds(&stored), [GuardKind::Trouble]);
    }
}
