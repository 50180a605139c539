//! The usual name of an anomaly, where the history leaves no doubt about it.

use crate::operations::eventual;
use checkers::{Anomaly, Mop, Op, OpOutcome, Operation, Operations, Ret, Value, Verdict};
use serde_json::Value as Json;

pub(super) const LOST_WRITE: &str = "Lost write";
const LOST_UPDATE: &str = "Lost update";
const STALE_READ: &str = "Stale read";
const ABORTED_READ: &str = "Aborted read";

pub(super) struct Name {
    pub(super) title: String,
    /// Lower is shown first: data loss, other named anomalies, the rest.
    pub(super) clarity: u8,
}

/// `crashes` are the times at which faults ended processes.
pub(super) fn of(
    verdict: &Verdict,
    anomaly: &Anomaly,
    shown: &[Operation],
    related: &[Operation],
    crashes: &[u64],
) -> Name {
    let name = anomaly.name.as_str();
    let model = verdict.stats.get("model").and_then(Json::as_str);
    let usual = match name {
        "not-linearizable" if matches!(model, Some("register" | "cas-register" | "kv")) => {
            of_register(anomaly, shown, related, crashes)
        }
        "lost" if anomaly.details["acknowledged"] == false => Some("Lost unacknowledged write"),
        "lost" if shown.iter().any(|o| is_acknowledged_write(verdict, o)) => Some(LOST_WRITE),
        "wrong-balance" => Some("Lost or repeated transfer"),
        "stale" => Some(STALE_READ),
        "lost-update" => Some(LOST_UPDATE),
        "G0" => Some("Dirty write"),
        "G1a" => Some(ABORTED_READ),
        "G1b" => Some("Intermediate read"),
        "G1c" => Some("Circular information flow"),
        "PMP" => Some("Phantom"),
        _ => of_cycle(&anomaly.details["edges"], shown),
    };
    let adya = (name.starts_with('G') || name == "PMP") && anomaly.details.get("cycle").is_some();
    let title = match (usual, name) {
        (Some(usual), _) if adya => format!("{usual} ({name})"),
        (Some(usual), _) => usual.to_owned(),
        _ if adya => format!("Dependency cycle ({name})"),
        (_, "states-differ") if anomaly.details.get("position").is_some() => "Diverged replicas".to_owned(),
        _ if verdict.checker == "node-invariants" => format!("Node invariant violated ({name})"),
        (_, "not-linearizable") => "Linearizability violation".to_owned(),
        (_, "unexpected" | "duplicated") if verdict.checker == eventual::NAME => {
            capitalised(&format!("{name} effect"))
        }
        (_, "lost" | "unexpected" | "duplicated") => capitalised(&format!("{name} element")),
        (_, "does-not-restart" | "does-not-serve" | "crashes-after-restart") => {
            "Unrecoverable crash".to_owned()
        }
        (_, "crashed") if verdict.checker == "recovery" => "Node crashed".to_owned(),
        (_, "does-not-recover") if verdict.checker == "recovery" => "No recovery".to_owned(),
        (_, "log-finding") => "Error in a node's log".to_owned(),
        _ if name == verdict.checker && !name.ends_with("fork") => format!("Violation of {name}"),
        _ => capitalised(&name.replace('-', " ")),
    };
    let clarity = usual.map_or(2, |usual| u8::from(usual != LOST_WRITE));
    Name { title, clarity }
}

fn capitalised(text: &str) -> String {
    text.chars().take(1).flat_map(char::to_uppercase).chain(text.chars().skip(1)).collect()
}

pub(super) fn is_acknowledged_write(verdict: &Verdict, o: &Operation) -> bool {
    // These checkers call only writes lost.
    let is_write = [eventual::NAME, checkers::properties::DURABILITY].contains(&&*verdict.checker)
        || matches!(o.op.f(), "add" | "enqueue" | "send")
        || [Op::WRITING_TXN, checkers::transactions::predicate::WRITE].contains(&o.op.class());
    matches!(o.outcome, OpOutcome::Ok(_)) && is_write
}

/// The textbook cycles of two transactions (Berenson et al., *A Critique of ANSI SQL Isolation Levels*).
fn of_cycle(edges: &Json, shown: &[Operation]) -> Option<&'static str> {
    let [a, b] = &edges.as_array()?[..] else { return None };
    let mut kinds = [a["kind"].as_str()?, b["kind"].as_str()?];
    kinds.sort_unstable();
    if a["predicate"] == true || b["predicate"] == true {
        return match kinds {
            ["rw", "rw"] => Some("Write skew on a predicate"),
            ["rw", "wr"] => Some("Read skew on a predicate"),
            _ => None,
        };
    }
    let writes = |o: &Operation| match &o.op {
        Op::Txn { mops } => {
            mops.iter().filter(|mop| !matches!(mop, Mop::Read { .. })).map(|mop| mop.key().clone()).collect()
        }
        _ => Vec::new(),
    };
    let disjoint = || matches!(shown, [a, b] if writes(a).iter().all(|key| !writes(b).contains(key)));
    match (kinds, a["key"] == b["key"]) {
        (["rw", "rw"], false) if disjoint() => Some("Write skew"),
        (["rw", "ww"], true) => Some(LOST_UPDATE),
        (["rw", "wr"], false) => Some("Read skew"),
        (["rw", "wr"], true) => Some("Non-repeatable read"),
        (["realtime" | "process", "rw"], _) => Some(STALE_READ),
        _ => None,
    }
}

/// The value that an operation found in its register.
fn observed(o: &Operation) -> Option<&Value> {
    match (&o.op, &o.outcome) {
        (Op::Read { .. }, OpOutcome::Ok(Ret::Value(value))) => Some(value),
        (Op::Cas { expected, .. }, OpOutcome::Ok(Ret::Swapped { swapped: true, found: None })) => {
            Some(expected)
        }
        (_, OpOutcome::Ok(Ret::Swapped { found, .. })) => found.as_ref(),
        _ => None,
    }
}

/// The value that it wrote, or tried to.
fn written(o: &Operation) -> Option<&Value> {
    match (&o.op, &o.outcome) {
        (_, OpOutcome::Ok(Ret::Swapped { swapped: false, .. })) => None,
        (Op::Write { value, .. } | Op::Cas { new: value, .. }, _) => Some(value),
        (Op::Delete { .. }, _) => Some(&Value::Nil),
        _ => None,
    }
}

/// The operations outside the counterexamples that decide their names: writes of the values that
/// were observed, appends, final reads, and what was observed of a key that was found empty. One pass, since a history may be huge.
pub(super) fn related(verdict: &Verdict, all: Operations<'_>) -> Vec<Operation> {
    let ids = verdict.anomalies.iter().filter(|anomaly| anomaly.name == "not-linearizable");
    let ids = ids
        .filter_map(|anomaly| Some(anomaly.details["operation"].as_u64()? as usize))
        .filter(|id| *id < all.len());
    let offenders: Vec<Operation> = ids.map(|id| all.get(id)).filter(|o| observed(o).is_some()).collect();
    if offenders.is_empty() {
        return offenders;
    }
    let matters = |o: &Operation| {
        offenders.iter().filter(|offender| offender.op.key() == o.op.key()).any(|offender| {
            written(o) == observed(offender)
                || matches!(o.op, Op::Append { .. })
                || observed(offender) == Some(&Value::Nil) && observed(o).is_some()
                || o.meta.phase.as_deref() == Some("final")
        })
    };
    all.iter().filter(matters).collect()
}

fn of_register(
    anomaly: &Anomaly,
    shown: &[Operation],
    related: &[Operation],
    crashes: &[u64],
) -> Option<&'static str> {
    let offender = shown.iter().find(|o| anomaly.details["operation"] == o.id)?;
    let (seen, end) = (observed(offender)?, offender.ret?);
    let of_key: Vec<Operation> =
        related.iter().filter(|o| o.op.key() == offender.op.key() && o.id != offender.id).cloned().collect();
    if of_key.iter().any(|o| matches!(o.op, Op::Append { .. })) {
        return None;
    }
    let (failed, sources): (Vec<&Operation>, Vec<&Operation>) = of_key
        .iter()
        .filter(|o| written(o) == Some(seen) && o.call <= end)
        .partition(|o| o.outcome == OpOutcome::Fail);
    let initial = anomaly.details["orders"]["states"][0]["state"] == serde_json::json!(seen);
    if sources.is_empty() && !initial {
        return (!failed.is_empty()).then_some(ABORTED_READ);
    }
    let others = || shown.iter().filter(|o| o.id != offender.id && matches!(o.outcome, OpOutcome::Ok(_)));
    let replaces = |o: &Operation| observed(o) == Some(seen) && written(o).is_some_and(|new| new != seen);
    if sources.len() + usize::from(initial) == 1 && replaces(offender) && others().any(replaces) {
        return Some(LOST_UPDATE);
    }
    // The register held another value after every write of this one, and before the offender began.
    let after_sources = |o: &Operation| {
        sources.iter().all(|source| source.ret.is_some_and(|ret| ret < o.call))
            || sources.len() + usize::from(initial) == 1 && replaces(o)
    };
    let newer = others().find(|o| {
        written(o).or(observed(o)).is_some_and(|value| value != seen)
            && o.ret < Some(offender.call)
            && after_sources(o)
    })?;
    let mut finals = of_key
        .iter()
        .chain([offender])
        .filter(|o| o.meta.phase.as_deref() == Some("final"))
        .filter_map(observed)
        .peekable();
    let rewritten = of_key.iter().any(|o| written(o) == Some(seen) && o.call > end);
    let permanent = finals.peek().is_some() && finals.all(|value| value == seen) && !rewritten;
    // A crash emptied the key, and its value never came back. Later writes may hide that from the final reads.
    let value = written(newer).or(observed(newer));
    let last_seen = of_key.iter().filter(|o| observed(o) == value).map(|o| o.call).fold(newer.call, u64::max);
    let is_wiped = *seen == Value::Nil && crashes.iter().any(|crash| (last_seen..end).contains(crash));
    Some(match written(newer) {
        Some(_) if replaces(offender) => LOST_UPDATE,
        Some(_) if permanent => LOST_WRITE,
        _ if is_wiped => LOST_WRITE,
        _ => STALE_READ,
    })
}

#[cfg(test)]
mod tests {
    use crate::analysis::finding::{Finding, Run, note, ranked};
    use checkers::{Anomaly, Budget, Entry, Settings, Verdict, edn, formats};

    fn title(checker: &str, text: &str) -> String {
        title_in(None, checker, text)
    }

    fn title_in(run: Option<&Run<'_>>, checker: &str, text: &str) -> String {
        let history = edn::read(text.as_bytes(), &formats::Options::default()).unwrap();
        let checker = Entry::find(checker).unwrap().build(&Settings::default()).unwrap();
        let mut verdict = checker.check(&history, &Budget::unlimited());
        note(&mut verdict, history.paired().unwrap(), run);
        Finding::of(ranked(&verdict)[0]).unwrap().title
    }

    #[test]
    fn a_register_anomaly_is_named_only_if_that_is_certain() {
        let write = |value: u8, end: &str| {
            format!("[{value} :invoke :write {value}] [{value} :{end} :write {value}]")
        };
        let read = |value: &str| format!("[0 :invoke :read nil] [0 :ok :read {value}]");
        let two_swaps = "[2 :invoke :cas [1 2]] [3 :invoke :cas [1 3]] [2 :ok :cas [1 2]] [3 :ok :cas [1 3]]";
        for (history, expected) in [
            (vec![write(1, "ok"), write(2, "ok"), read("1")], "Stale read"),
            (vec![write(1, "ok"), write(2, "info"), read("2"), read("1")], "Stale read"),
            (vec![write(1, "ok"), two_swaps.into()], "Lost update"),
            (vec![write(1, "fail"), read("1")], "Aborted read"),
            (vec![write(1, "ok"), read("7")], "Linearizability violation"),
            (vec![read("1"), write(1, "ok")], "Linearizability violation"),
            // The write of 1 may have been applied twice.
            (vec![write(1, "info"), read("1"), write(2, "ok"), read("1")], "Linearizability violation"),
        ] {
            assert_eq!(title("linearizable", &history.join(" ")), expected, "{history:?}");
        }
    }

    #[test]
    fn a_key_that_a_crash_emptied_for_good_is_a_lost_write() {
        let under = |kind: &str, last_read: &str| {
            let fault = serde_json::json!({"kind": kind, "on": "n1", "start_ns": 15, "end_ns": 18});
            let run = Run {
                leaders: vec![],
                load_start_ns: 0,
                directory: None,
                nodes: &[],
                faults: vec![serde_json::from_value(fault).unwrap()],
                file_system: Default::default(),
            };
            let events =
                [(0, "write", "1"), (20, "read", "nil"), (30, "read", last_read)].map(|(at, f, value)| {
                    let event =
                        |kind, at| format!("{{:process 0 :type :{kind} :f :{f} :value {value} :time {at}}}");
                    [event("invoke", at + 1), event("ok", at + 5)].join("\n")
                });
            title_in(Some(&run), "linearizable", &events.join("\n"))
        };
        assert_eq!(under("delete-pod", "nil"), "Lost write");
        assert_eq!([under("delete-pod", "1"), under("partition", "nil")], ["Stale read"; 2]);
    }

    #[test]
    fn failures_to_recover_have_titles() {
        for (name, title) in [("crashed", "Node crashed"), ("does-not-recover", "No recovery")] {
            let verdict = Verdict::from_anomalies("recovery", [Anomaly::new(name, "", [])]);
            assert_eq!(super::of(&verdict, &verdict.anomalies[0], &[], &[], &[]).title, title);
        }
    }

    #[test]
    fn cycles_of_two_transactions_have_their_textbook_names() {
        for (a, b, expected) in [
            ("[:r 1 []] [:append 2 1]", "[:r 2 []] [:append 1 1]", "Write skew (G2-item)"),
            ("[:append 1 1] [:append 2 1]", "[:r 1 []] [:r 2 [1]]", "Read skew (G-single)"),
        ] {
            let last = "[:r 1 [1]] [:r 2 [1]]";
            let events = [
                (1, "invoke", a),
                (2, "invoke", b),
                (1, "ok", a),
                (2, "ok", b),
                (3, "invoke", last),
                (3, "ok", last),
            ];
            let text = events.map(|(process, kind, mops)| {
                format!("{{:process {process} :type :{kind} :f :txn :value [{mops}]}}")
            });
            assert_eq!(title("list-append", &text.join("\n")), expected);
        }
    }
}
