//! Which checker verifies the consistency model that a system claims.

use super::Test;
use checkers::transactions::ConsistencyModel;

/// The claim of a system whose copies agree later.
pub(crate) const EVENTUAL: &str = "eventual";
/// The claim of a quorum store: a read of a set has every element that was acknowledged before its call.
pub(crate) const REGULAR: &str = "regular";
/// A claim that is none of transactions: registers are judged by the checker of this name.
const SEQUENTIAL: &str = "sequential";
pub(crate) const LINEARIZABLE: &str = "linearizable";
/// Each has a checker of the same name.
const SESSION_GUARANTEES: [&str; 5] =
    ["causal", "read-your-writes", "monotonic-reads", "monotonic-writes", "writes-follow-reads"];

/// Whether a system can claim it, although it is no [`ConsistencyModel`].
pub(crate) fn is_extra(claim: &str) -> bool {
    [EVENTUAL, REGULAR].contains(&claim)
}

impl Test {
    pub(crate) fn is_eventual(&self) -> bool {
        self.system.claims().as_deref() == Some(EVENTUAL)
    }

    /// The model that its transactions are held to, if it checks their isolation.
    pub(crate) fn isolation_claim(&self) -> Option<ConsistencyModel> {
        let added = self.workload.checkers.iter().map(String::as_str);
        let applies = self.workload().checkers().iter().copied().chain(added).any(checks_isolation);
        let claimed = self.system.claims().and_then(|claim| claim.parse().ok());
        (applies && !self.is_eventual())
            .then(|| claimed.unwrap_or_else(ConsistencyModel::strict_serializable))
    }
}

pub(crate) fn checks_isolation(checker: &str) -> bool {
    ["list-append", "rw-register", "predicate", "bank", "long-fork"].contains(&checker)
}

/// The checker that verifies `claim` in place of a workload's `checker`, or `None` if the workload
/// cannot verify that claim.
pub(crate) fn checker_for<'a>(checker: &'a str, claim: &str) -> Option<&'a str> {
    let model = claim.parse::<ConsistencyModel>().ok();
    let claim = model.map_or(claim, |model| model.name());
    let implies = |weaker: &str| model.zip(weaker.parse().ok()).is_some_and(|(m, w)| m == w || m.implies(w));
    match (checker, claim) {
        ("list-append" | "rw-register" | "predicate", _) => {
            model.filter(|model| model.is_judged()).map(|_| checker)
        }
        // Money on its way is not seen, until all has arrived.
        ("bank", EVENTUAL) => Some("final-bank"),
        ("bank" | "long-fork", _) => {
            ["snapshot-isolation", "repeatable-read"].into_iter().any(implies).then_some(checker)
        }
        (LINEARIZABLE | "counter" | "lock" | "set-full", _) if implies(LINEARIZABLE) => Some(checker),
        (LINEARIZABLE, SEQUENTIAL) => Some(SEQUENTIAL),
        (LINEARIZABLE, _) => SESSION_GUARANTEES.into_iter().find(|name| *name == claim),
        // Old sums may be read, but for the last.
        ("counter", SEQUENTIAL | EVENTUAL) => Some("final-counter"),
        ("convergence" | "set-full" | "final-counter", EVENTUAL) | ("set-full", REGULAR) => Some(checker),
        _ => None,
    }
}

/// Whether the test is checked for linearizability, the one check that can follow a run.
pub(crate) fn is_checked_online(s: &Test) -> bool {
    let weaker = |claim: String| {
        is_extra(&claim) || checker_for(LINEARIZABLE, &claim).is_some_and(|c| c != LINEARIZABLE)
    };
    s.workload().checkers().contains(&LINEARIZABLE) && !s.system.claims().is_some_and(weaker)
}

/// Says so if the workload cannot verify the claim of the system.
pub(crate) fn unverified(s: &Test) -> Option<String> {
    let claim = s.system.claims()?;
    if s.own_operations().is_some() && claim == EVENTUAL {
        return None;
    }
    let checkers = s.workload().checkers();
    // Samples of replicas belong to no session.
    let applies = |checker: &str| !(s.samples_replicas() && SESSION_GUARANTEES.contains(&checker));
    let verifies =
        |claim: &str| checkers.iter().any(|checker| checker_for(checker, claim).is_some_and(applies));
    (!verifies(&claim)).then(|| {
        let all = ConsistencyModel::all().map(ConsistencyModel::name).chain([REGULAR, EVENTUAL]);
        let possible: Vec<&str> = all.filter(|claim| verifies(claim)).collect();
        format!(
            "the claim `{claim}` does not apply to the workload `{}`, which is checked by `{}` (claims that apply: {})",
            s.workload.name,
            checkers.first().unwrap_or(&"workload.checkers"),
            if possible.is_empty() { "none".to_owned() } else { possible.join(", ") }
        )
    })
}

/// The same, if a system can break the claim with the workload's own operations and pass: it is about their order, and
/// the checkers only look for losses and duplicates. The claim of a built-in server covers all of its workloads.
pub(crate) fn unchecked(s: &Test) -> Option<String> {
    let claim = s.system.claims().filter(|_| s.system.has_own_claim() && !s.profile().any_workload)?;
    let implies_order =
        |model: ConsistencyModel| SEQUENTIAL.parse().is_ok_and(|weaker| model.implies(weaker));
    let is_about_order = [SEQUENTIAL, REGULAR].iter().chain(&SESSION_GUARANTEES).any(|it| *it == claim)
        || claim.parse().is_ok_and(implies_order);
    let ignores_order = |checker: &&str| ["set-full", "total-queue", "final-counter"].contains(checker);
    let checkers = s.workload().checkers();
    let is_unchecked =
        !checkers.is_empty() && checkers.iter().all(ignores_order) && s.extra_checkers().is_empty();
    unverified(s).filter(|_| is_about_order && is_unchecked && s.check_command().is_none())
}

/// Refuses a claim in a test file if the workload would hold the system to more than it claims. One
/// file serves several workloads, so an isolation level is accepted from a system with transactions.
pub(super) fn mistake(s: &Test) -> Option<String> {
    let claim = s.system.claims().filter(|_| s.system.has_own_claim())?;
    if !is_extra(&claim) && claim.parse::<ConsistencyModel>().is_err() {
        return Some(format!("`{claim}` is not a consistency model: see `tribunal check --help`"));
    }
    let isolation =
        checker_for("list-append", &claim).is_some() && s.system.inspect().operations().contains(&"txn");
    let strict = [LINEARIZABLE, "counter", "list-append", "rw-register", "predicate"];
    let demands_more = s.workload().checkers().iter().any(|checker| strict.contains(checker));
    unverified(s).filter(|_| demands_more && !isolation)
}
