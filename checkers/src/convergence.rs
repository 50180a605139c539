//! Eventual convergence: do replicas come to the same state once faults and writes have ended?
//!
//! ```text
//!      faults and writes │ quiet
//! n1   7   8   8   9     │ 9   9   9
//! n2   7   7   7   7     │ 7   9   9     converged with n1, 1 sample later
//! n3   7   7   7   7     │ 7   7   7     stood still long enough: diverged for good
//! ```
//!
//! [`convergence()`] defines these outcomes, and how stale a read is.

pub(crate) mod distribution;
mod divergence;
mod end;
mod evidence;
#[cfg(test)]
mod oracle;
mod stats;
#[cfg(test)]
mod tests;
mod versions;
mod words;

use rustc_hash::FxHashSet;
use serde_json::json;

pub use self::evidence::{HEALED, NO_COPY};
use self::{
    end::{End, Stand},
    evidence::{Evidence, Fate, Register, gather},
    words::Findings,
};
use crate::{
    Budget, Checker, History, Operations, Undecided, Validity, Verdict,
    registry::{Entry, Setting},
};

const NAME: &str = "convergence";

pub(crate) const ENTRY: Entry = Entry::with(
    NAME,
    "eventual consistency: replicas converge after writes stop, and no acknowledged write is lost",
    &[Setting::StandStill],
    |settings| {
        let stand_still_ns = settings.stand_still_ns.unwrap_or(Options::default().stand_still_ns);
        Ok(Box::new(convergence(Options { stand_still_ns })))
    },
);

/// What is asked of replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Options {
    /// How long replicas must have stood still, and differed, to have diverged for good; in ns. At
    /// least as long as the system may rest between two attempts to repair itself.
    pub stand_still_ns: u64,
}

impl Default for Options {
    /// Ten seconds.
    fn default() -> Self {
        Options { stand_still_ns: 10_000_000_000 }
    }
}

/// Judges registers (write, compare-and-set, delete) and collections that grow (add, append).
///
/// A node that refuses a stale read for the reason [`NO_COPY`] is no replica of that key.
///
/// Takes O(n log n) for registers; for collections O(total size of the reads) and what each read
/// lacks.
///
/// What replicas hold is known by reads of mode [`Stale`](crate::ReadMode) whose event names the
/// `node` that answered. The *quiet* begins when the last fault was healed (the observer's event
/// [`HEALED`]) and the last write was answered or given up. There are three outcomes:
///
/// - **Converged**: by the last read of each replica after the quiet began, all hold the same of
///   every key, and no acknowledged write is lacking: each is in the value, or superseded by it. A
///   register's value supersedes every write that was not called after the value's own write had
///   returned. A value whose write has an unknown outcome supersedes everything.
/// - **Diverged for good**: two replicas stood still on different values at the same time, within
///   the quiet and for as long as [`Options::stand_still_ns`] asks; or one replica stood still so
///   long on a value that lacks an acknowledged write. Eventual consistency has no deadline
///   (Vogels, CACM 52(1), 2009): the caller says what "for good" means.
/// - **Still converging**: everything else. The verdict is unknown.
///
/// A value is wrong wherever it is read if it was never written, or only by writes that failed or
/// came later. What is not known for certain never makes a history invalid.
///
/// # Staleness
/// A read is stale by t if the value that it found had certainly been overwritten t before the read
/// was called, and by k if k acknowledged writes were certainly newer. This is the staleness of
/// Bailis et al., *Probabilistically bounded staleness for practical partial quorums* (VLDB 2012,
/// section 3), as far as it can be seen from outside. The largest t is the least Δ for which reads
/// are Δ-atomic (Golab, Li, Shah, PODC 2011, which their Γ of ICDCS 2014 refines). Collections are
/// judged as Jepsen's `set-full` does, replica by replica.
pub fn convergence(options: Options) -> impl Checker {
    Convergence(options)
}

struct Convergence(Options);

impl Checker for Convergence {
    fn name(&self) -> &str {
        NAME
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        match history.paired() {
            Err(error) => Verdict::unknown(NAME, format!("the history is malformed: {error}")),
            Ok(operations) => {
                match operations.unsupported(&["read", "write", "cas", "delete", "add", "append", "contains"])
                {
                    Some(why) => Verdict::unknown(NAME, why),
                    None => judge(self.0, history, operations, budget),
                }
            }
        }
    }
}

/// A key with what each replica came to hold of it.
type Final<'a> = (&'a Register, Vec<Option<Stand>>);

fn judge(options: Options, history: &History, operations: Operations<'_>, budget: &Budget) -> Verdict {
    let evidence = gather(history, operations);
    let mut findings = Findings::new(operations, &evidence);
    for key in &evidence.keys {
        let mut told = FxHashSet::default();
        for read in &key.reads {
            if budget.is_cancelled() {
                return cancelled();
            }
            let foreign = key.versions.foreign(read).filter(|foreign| told.insert(foreign.clone()));
            if let Some(foreign) = foreign {
                findings.foreign(key, read, &foreign);
            }
        }
    }
    let since = evidence.quiet.since();
    let nodes = evidence.nodes.len();
    // Without a quiet there is no end.
    let finals: Vec<Final<'_>> = evidence
        .keys
        .iter()
        .map(|key| (key, end::stands(&key.reads, nodes, since.unwrap_or(u64::MAX))))
        .collect();
    let enough = evidence.quiet.healed.map(|_| options.stand_still_ns);
    for (key, stands) in &finals {
        if budget.is_cancelled() {
            return cancelled();
        }
        match end::end(&key.versions, stands, enough) {
            End::Agreed => {}
            End::Diverged(a, b, lasted) => findings.diverged(key, stands, (a, b, lasted)),
            // A replica that did not answer may still deliver the write.
            End::Lost(stand, write)
                if (0..nodes).all(|at| stands[at].is_some() || key.elsewhere.contains(&at)) =>
            {
                findings.lost(key, stands, stand, write);
            }
            End::Lost(..) | End::Open => findings.open(key, stands),
        }
    }
    let doubts = doubts(&evidence, &finals);
    let outcome = match (findings.is_guilty(), findings.is_open(), doubts.is_empty()) {
        (true, ..) => "diverged",
        (false, true, _) => "converging",
        (false, false, true) => "converged",
        (false, false, false) => "untested",
    };
    let mut verdict = findings.verdict(doubts);
    match stats::stats(&evidence, &finals, since, budget) {
        Some(stats) => verdict.stats = stats,
        // What was found stands; a pass without a look at everything does not.
        None if verdict.validity != Validity::Invalid => return cancelled(),
        None => {}
    }
    let converged = match outcome {
        "converged" => stats::converged(&finals, nodes, since.unwrap_or(0), evidence.quiet.healed),
        _ => serde_json::Value::Null,
    };
    verdict.stats.insert("converged".into(), converged);
    verdict.stats.insert("outcome".into(), outcome.into());
    verdict.stats.insert("stand_still_ns".into(), json!(options.stand_still_ns));
    debug_assert_eq!(verdict.validity == Validity::Valid, outcome == "converged");
    verdict
}

fn cancelled() -> Verdict {
    Undecided::OverBudget.verdict(NAME, "cancelled")
}

/// Why a pass would mean nothing.
fn doubts(evidence: &Evidence, finals: &[Final<'_>]) -> Vec<String> {
    let mut doubts = Vec::new();
    if evidence.reads().next().is_none() {
        let unnamed = match evidence.nameless {
            0 => String::new(),
            n => format!(": {n} stale reads do not name the node that served them"),
        };
        return vec![format!("no replica was read{unnamed}")];
    }
    if !evidence.keys.iter().any(|key| key.versions.is_written()) {
        doubts.push("no write was acknowledged, so convergence was not tested".to_owned());
    }
    if evidence.nodes.len() < 2 {
        doubts.push("there is only one replica".to_owned());
    }
    doubts
        .extend(evidence.beyond.iter().take(words::MAX_NAMED).map(|(key, why)| format!("key {key}: {why}")));
    let Some(since) = evidence.quiet.since() else {
        doubts.push("writing had not stopped: a write was still open when the history ended".to_owned());
        return doubts;
    };
    let answered: Vec<bool> = (0..evidence.nodes.len())
        .map(|node| {
            // One that has no copy of anything has nothing to say.
            let nothing = !finals.is_empty() && finals.iter().all(|(key, _)| key.elsewhere.contains(&node));
            nothing || finals.iter().any(|(_, stands)| stands[node].is_some())
        })
        .collect();
    if !answered.contains(&true) {
        doubts.push(format!("no replica responded after quiescence at {}", words::at(since)));
        return doubts;
    }
    for (node, _) in answered.iter().enumerate().filter(|(_, answered)| !**answered) {
        let silences = || evidence.silences.iter().filter(|s| s.node == node && s.call > since);
        let name = &evidence.nodes[node];
        doubts.push(match silences().next_back() {
            None => format!("{name} was not read after quiescence at {}", words::at(since)),
            Some(last) => format!(
                "{name} did not respond to the final reads ({} reads; the last: {})",
                silences().count(),
                last.why
            ),
        });
    }
    let mut unread = Vec::new();
    for (key, stands) in finals {
        let exists = !key.reads.is_empty() || key.versions.writes.iter().any(|w| w.fate != Fate::Never);
        let missing = stands
            .iter()
            .enumerate()
            .filter(|(node, stand)| stand.is_none() && answered[*node] && !key.elsewhere.contains(node));
        let missing: Vec<&str> = missing.map(|(node, _)| &*evidence.nodes[node]).collect();
        if exists && !missing.is_empty() {
            unread.push(format!("key {} has no final read at {}", key.key, missing.join(" ")));
        }
    }
    let more = unread.len().saturating_sub(words::MAX_NAMED);
    unread.truncate(words::MAX_NAMED);
    doubts.append(&mut unread);
    if more > 0 {
        doubts.push(format!("nor were {more} other keys"));
    }
    doubts
}
