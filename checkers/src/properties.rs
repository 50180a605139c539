//! Checkers of one property each, most of them Jepsen's.
//!
//! ```text
//! bank        the total of all accounts stays, and none is overdrawn
//! lock        no two processes hold a lock at the same time
//! set-full    every element that was added stays
//! ```
//!
//! They need no search, and a person who knows the system understands their answers at once. Each
//! accepts some histories that are not linearizable. [`CHECKERS`](crate::CHECKERS) lists all.

pub(crate) mod availability;
pub(crate) mod bank;
mod catch_up;
pub(crate) mod causal_reverse;
pub(crate) mod counter;
mod durability;
pub(crate) mod echo;
mod effect_times;
mod ending;
pub(crate) mod errors;
pub(crate) mod final_counter;
mod final_reads;
pub(crate) mod final_set;
pub(crate) mod latency;
pub(crate) mod lock;
pub(crate) mod logs;
pub(crate) mod long_fork;
#[cfg(test)]
mod loss_oracle;
pub(crate) mod monotonic;
pub(crate) mod nodes;
mod notices;
pub(crate) mod offsets;
mod own_writes;
pub(crate) mod queue;
pub(crate) mod sessions;
pub(crate) mod set_full;
mod span;
pub(crate) mod stats;
pub(crate) mod total_queue;
pub(crate) mod unique_ids;

use indexmap::IndexMap;
use rustc_hash::FxBuildHasher;
use serde_json::{Map, Value as Json};

use self::final_reads::FinalReads;
pub(crate) use self::sessions::holds as session_holds;
pub use self::{
    availability::{AvailabilityOptions, availability, availability_of},
    bank::{BankOptions, bank},
    catch_up::CatchUp,
    causal_reverse::causal_reverse,
    counter::counter,
    durability::{AcknowledgedWrites, DURABILITY, durability, has_final_reads},
    echo::echo,
    effect_times::EffectTimes,
    ending::{Ending, FINAL_READS_CUT_SHORT, WaitBound, Waited},
    errors::unhandled_errors,
    final_counter::final_counter,
    final_set::set,
    latency::{Faults as LatencyFaults, From as LatencyFrom, LatencyObjective, LatencyObjectives, latency},
    lock::{LockOptions, fenced_lock, lock},
    logs::{LOG_FINDING, LOG_SCAN, log_patterns},
    long_fork::long_fork,
    monotonic::monotonic,
    nodes::{NodeInvariants, node_invariants},
    offsets::log,
    own_writes::{MISSED_OWN_WRITE, OWN_WRITES, own_writes},
    queue::queue,
    sessions::{Guarantee, SessionOptions, session},
    set_full::{regular_set, set_full},
    span::Span,
    stats::stats,
    total_queue::total_queue,
    unique_ids::unique_ids,
};
use crate::{
    Anomaly, Budget, Checker, History, Key, Operation, Operations, Undecided, Validity, Verdict, timeline,
    verdict::short,
};

/// The most anomalies that are told, apart from the first of each name. All are counted.
const MAX_TOLD: usize = 20;
/// The most doubts that are told.
const MAX_DOUBTS: usize = 5;

/// Something of each key, in the order in which the keys came.
type Keyed<T> = IndexMap<Key, T, FxBuildHasher>;

/// A judge that is a function.
struct Bench<F> {
    name: &'static str,
    judge: F,
}

impl<F> Checker for Bench<F>
where
    F: Fn(&History, Operations<'_>, &Budget, &mut Findings) -> Option<()> + Send + Sync,
{
    fn name(&self) -> &str {
        self.name
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        match history.paired() {
            Err(error) => Verdict::unknown(self.name, format!("the history is malformed: {error}")),
            Ok(operations) => {
                let mut findings = Findings::default();
                if (self.judge)(history, operations, budget, &mut findings).is_none() {
                    findings.undecided(Undecided::OverBudget, "the check was cancelled");
                }
                findings.draw(operations);
                findings.verdict(self.name)
            }
        }
    }
}

fn checker<F>(name: &'static str, judge: F) -> impl Checker
where
    F: Fn(Operations<'_>, &mut Findings) + Send + Sync,
{
    checker_of_history(name, move |_, operations, findings| judge(operations, findings))
}

/// A checker that understands only the operations named in `known`. Any other one may explain what
/// looks like a violation, or reveal one, so the verdict is then unknown.
fn checker_for<F>(name: &'static str, known: &'static [&'static str], judge: F) -> impl Checker
where
    F: Fn(Operations<'_>, &mut Findings) + Send + Sync,
{
    checker(name, move |operations, findings| match operations.unsupported(known) {
        Some(why) => findings.doubt(why),
        None => judge(operations, findings),
    })
}

/// [`checker_for`] for one that can report loss. It gets [`FinalReads`], which it must show every
/// operation.
fn loss_checker<F>(name: &'static str, known: &'static [&'static str], judge: F) -> impl Checker
where
    F: Fn(Operations<'_>, FinalReads, &mut Findings) + Send + Sync,
{
    checker_of_history(name, move |history, operations, findings| match operations.unsupported(known) {
        Some(why) => findings.doubt(why),
        None => judge(operations, FinalReads::of(history), findings),
    })
}

/// One that looks at more than the operations: at what the nemesis and the observer had to tell.
fn checker_of_history<F>(name: &'static str, judge: F) -> impl Checker
where
    F: Fn(&History, Operations<'_>, &mut Findings) + Send + Sync,
{
    checker_within(name, move |history, operations, _, findings| {
        judge(history, operations, findings);
        Some(())
    })
}

/// One that returns `None` once its budget is cancelled.
fn checker_within<F>(name: &'static str, judge: F) -> impl Checker
where
    F: Fn(&History, Operations<'_>, &Budget, &mut Findings) -> Option<()> + Send + Sync,
{
    Bench { name, judge }
}

#[doc(hidden)]
pub use latency::{Timeouts, latency_with};

/// The field of `stats` with how many doubts stand beside what was found wrong.
pub const DOUBTS: &str = "doubts";

/// What a judge of the bench has found so far.
#[derive(Default)]
struct Findings {
    told: Vec<Anomaly>,
    counts: Map<String, Json>,
    found: usize,
    /// The first operation of every `lost` anomaly, including those that are only counted.
    lost: Vec<usize>,
    doubts: Vec<String>,
    /// The gravest reason among them.
    undecided: Option<Undecided>,
    /// How long the tester waited, if a loss was found.
    wait: Option<String>,
    stats: Map<String, Json>,
}

impl Findings {
    /// Something that should not have been.
    fn guilty(&mut self, name: &str, operations: Vec<usize>, message: String, details: Json) {
        self.found += 1;
        self.lost.extend(operations.first().filter(|_| name == "lost"));
        let count = self.counts.get(name).and_then(Json::as_u64).unwrap_or(0) + 1;
        self.counts.insert(name.to_owned(), count.into());
        if self.told.len() < MAX_TOLD || count == 1 {
            self.told.push(Anomaly { name: name.to_owned(), message, operations, details, picture: None });
        }
    }

    /// More of the same, which are only counted.
    fn untold(&mut self, name: &str, more: u64) {
        if more > 0 {
            self.found += more as usize;
            let count = self.counts.get(name).and_then(Json::as_u64).unwrap_or(0) + more;
            self.counts.insert(name.to_owned(), count.into());
        }
    }

    /// Something that may be a violation, or that the checker cannot interpret.
    fn doubt(&mut self, why: impl Into<String>) {
        self.undecided(Undecided::Suspicious, why);
    }

    /// What the history has too little of.
    fn too_little(&mut self, why: impl Into<String>) {
        self.undecided(Undecided::TooLittle, why);
    }

    fn undecided(&mut self, reason: Undecided, why: impl Into<String>) {
        self.undecided = self.undecided.max(Some(reason));
        let why = why.into();
        if self.doubts.last() != Some(&why) {
            self.doubts.push(why);
        }
    }

    fn stat(&mut self, name: &str, value: impl Into<Json>) {
        self.stats.insert(name.to_owned(), value.into());
    }

    fn effect_times(&mut self, times: EffectTimes) {
        self.stats.extend(times.finish().map(|times| (EffectTimes::STAT.to_owned(), times)));
    }

    /// A picture of each, unless it would be too large to be looked at.
    fn draw(&mut self, operations: Operations<'_>) {
        const MOST: usize = 12;
        for anomaly in self.told.iter_mut().filter(|anomaly| (1..=MOST).contains(&anomaly.operations.len())) {
            let mut ids = anomaly.operations.clone();
            ids.sort_unstable();
            ids.dedup();
            let drawn: Vec<Operation> = ids.into_iter().map(|id| operations.get(id)).collect();
            anomaly.picture = Some(timeline::draw(&drawn.iter().collect::<Vec<_>>(), &[]));
        }
    }

    fn verdict(mut self, name: &str) -> Verdict {
        let mut verdict = Verdict::valid(name);
        let mut reasons = Vec::new();
        if self.found > 0 {
            verdict.validity = Validity::Invalid;
            let all: Vec<String> =
                self.counts.iter().map(|(name, count)| format!("{name}: {count}")).collect();
            reasons.push(all.join(", "));
            if !self.doubts.is_empty() {
                self.stat(DOUBTS, self.doubts.len());
            }
        } else if !self.doubts.is_empty() {
            verdict.validity = Validity::Unknown;
        }
        let untold = self.doubts.len().saturating_sub(MAX_DOUBTS);
        reasons.extend(self.doubts.drain(..).take(MAX_DOUBTS).map(short));
        if untold > 0 {
            reasons.push(format!("and {untold} more reasons"));
        }
        let wait = self.wait.map(|wait| format!(". {wait}.")).unwrap_or_default();
        verdict.reason = (!reasons.is_empty()).then(|| reasons.join("; ") + &wait);
        if !self.lost.is_empty() {
            self.stats.insert("lost_operations".into(), self.lost.into());
        }
        verdict.anomalies = self.told;
        verdict.stats = self.stats;
        verdict.stats.insert("anomaly_counts".into(), Json::Object(self.counts));
        self.undecided.inspect(|reason| reason.mark(&mut verdict));
        verdict
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::{Event, Header, Kind, Meta, Op, Process, Ret};

    /// A history of operations with their process, call and return.
    pub(crate) fn history(operations: &[(u64, u64, u64, Op, Option<Ret>)]) -> History {
        let mut events = Vec::new();
        for (process, call, ret, op, told) in operations {
            let event = |time: u64, kind, ret| Event {
                index: 0,
                time,
                process: Process::Client(*process),
                kind,
                op: op.clone(),
                ret,
                meta: Meta::default(),
            };
            events.push(event(*call, Kind::Invoke, None));
            let kind = if told.is_some() { Kind::Ok } else { Kind::Info };
            events.push(event(*ret, kind, told.clone()));
        }
        events.sort_by_key(|event| (event.time, event.kind != Kind::Invoke));
        for (at, event) in events.iter_mut().enumerate() {
            event.index = at as u64;
        }
        History::new(Header::new("bench", 0, "", vec![]), events)
    }

    pub(crate) fn check(checker: &dyn Checker, history: &History) -> (Validity, Vec<String>) {
        let verdict = checker.check(history, &Budget::unlimited());
        (verdict.validity, verdict.anomalies.into_iter().map(|anomaly| anomaly.name).collect())
    }
}
