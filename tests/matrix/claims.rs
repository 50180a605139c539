//! The columns of every workload with each of its claims: `tribunal check` on generated runs.

use crate::matrix::{
    cell::{CORRECT, Cell},
    common::{joined, run, tribunal},
    history,
    store::{Defect, Defect::*, Flaw, When, When::*, flaws},
};
use serde_json::{Value as Json, json};
use std::{collections::BTreeSet, fs, path::Path};
use workloads::{WORKLOADS, WorkloadSpec};

/// The test claims nothing.
const DEFAULT: &str = "default";
const SNAPSHOTS: &str = "strict-serializable strong-session-serializable serializable strong-snapshot-isolation \
    strong-session-snapshot-isolation snapshot-isolation repeatable-read";
const WEAK: &str = "update-serializable parallel-snapshot-isolation prefix ROLA causal-cerone read-atomic \
    forward-consistent-view consistent-view monotonic-view monotonic-snapshot-read monotonic-atomic-view \
    cursor-stability strong-read-committed strong-session-read-committed read-committed strong-read-uncommitted \
    strong-session-read-uncommitted read-uncommitted";
const ATOMIC: &str = "strict-serializable linearizable";
const SESSIONS: &str = "causal read-your-writes monotonic-reads monotonic-writes writes-follow-reads";

/// Workloads, and the claims that each has beside the default.
const COLUMNS: [(&str, &[&str]); 9] = [
    ("register", &[ATOMIC, "sequential", SESSIONS]),
    ("append wr predicate", &[SNAPSHOTS, WEAK]),
    ("bank", &[SNAPSHOTS, "eventual"]),
    ("long-fork", &[SNAPSHOTS]),
    ("set broadcast g-set", &[ATOMIC, "regular eventual"]),
    ("counter convergence", &[ATOMIC, "sequential eventual"]),
    ("pn-counter g-counter", &["eventual"]),
    ("lock", &[ATOMIC]),
    ("queue log watch unique-ids echo", &[]),
];

fn columns() -> impl Iterator<Item = (&'static str, &'static str)> {
    COLUMNS.into_iter().flat_map(|(workloads, claims)| {
        let claims = || claims.iter().flat_map(|it| it.split(' ')).chain([DEFAULT]);
        workloads.split(' ').flat_map(move |workload| claims().map(move |claim| (workload, claim)))
    })
}

fn expected(workload: &str, claim: &str, flaw: Flaw) -> Cell {
    match flaw {
        None => CORRECT,
        Some((Panics | Hangs | Refuses, Always)) => Cell::NoPass("nothing succeeded, so nothing is wrong"),
        Some((Panics | Hangs | Refuses, when)) => of_missing_responses(workload, claim, when),
        Some((Stale, _)) => of_stale_reads(workload, claim),
        Some((defect, when)) => of_wrong_data(workload, claim, defect, when),
    }
}

/// Every result is right. The guards and logs of a run see these defects, and a history only lacks final reads.
fn of_missing_responses(workload: &str, claim: &str, when: When) -> Cell {
    const UNREAD: Cell = Cell::Unknown("the final state was not read through every node");
    match (workload, claim, when) {
        (_, _, Rarely) => Cell::Valid("a final read is tried again"),
        ("counter", "sequential" | "eventual", _) => UNREAD,
        ("register" | "counter" | "lock" | "unique-ids" | "echo", _, _) => {
            Cell::Valid("the checker needs no final read")
        }
        ("queue", _, OnOneNode) => Cell::Valid("any node can drain the queue"),
        ("watch", _, OnOneNode) => {
            Cell::NoViolation("whether the other nodes show enough depends on the seed")
        }
        _ => UNREAD,
    }
}

const NOT_CAUSAL: Cell =
    Cell::NoPass("registers show only that some session guarantee is broken, and not which");

fn of_stale_reads(workload: &str, claim: &str) -> Cell {
    const ALLOWED: Cell = Cell::Valid("the claim allows old reads, and the final reads catch up");
    match (workload, claim) {
        ("queue" | "lock" | "unique-ids" | "echo", _) => Cell::Valid("no operation only reads"),
        ("bank", DEFAULT | "strict-serializable" | "strong-snapshot-isolation") => {
            Cell::MayPass("an old snapshot has the right total, unless it is from before the opening")
        }
        ("bank" | "long-fork", _) => {
            Cell::Valid("the checker accepts any consistent snapshot during the load")
        }
        ("log" | "watch" | "convergence" | "pn-counter" | "g-counter", _) | (_, "eventual") => ALLOWED,
        ("set" | "broadcast" | "g-set", DEFAULT) | ("counter", "sequential") => ALLOWED,
        ("append" | "wr" | "predicate", _) => match claim {
            DEFAULT | "strict-serializable" | "strong-snapshot-isolation" => Cell::Invalid,
            "strong-session-serializable" | "strong-session-snapshot-isolation" => Cell::Invalid,
            _ => ALLOWED,
        },
        (_, "monotonic-writes" | "writes-follow-reads") => NOT_CAUSAL,
        _ => Cell::Invalid,
    }
}

fn of_wrong_data(workload: &str, claim: &str, defect: Defect, when: When) -> Cell {
    use Cell::*;
    match (workload, claim, defect, when) {
        ("echo", _, Loses | Duplicates | Reorders | Resurrects, _) => Valid("nothing is stored"),
        ("register" | "wr" | "long-fork" | "convergence" | "lock", _, Duplicates, _) => {
            Valid("a write that is repeated at once changes nothing")
        }
        ("long-fork", _, Reorders | Resurrects, _) => Valid("each key has one write"),
        ("set" | "broadcast" | "g-set" | "counter" | "pn-counter" | "g-counter", _, Reorders, _) => {
            Valid("additions commute")
        }
        ("queue", _, Duplicates | Reorders | Resurrects, _) => MayPass(
            "a queue may deliver twice and in any order; only a dequeue that is repeated loses an element",
        ),
        ("unique-ids", _, Duplicates | Reorders | Resurrects, _) => Valid("ids may have gaps"),
        ("register", "monotonic-writes" | "writes-follow-reads", Loses | Reorders | Resurrects, _) => {
            NOT_CAUSAL
        }
        ("register", "monotonic-reads", Loses | Reorders | Resurrects, _) => {
            MayPass("the claim says nothing about a write that no session has read")
        }
        ("wr", "read-uncommitted" | "strong-session-read-uncommitted", Loses | Reorders | Resurrects, _) => {
            MayPass("the claim lets a write replace that of any other client")
        }
        ("append", "read-uncommitted", Reorders, Rarely) => {
            MayPass("the claim forbids only a cycle of writes, which needs two of them to be reordered")
        }
        ("convergence", "eventual", Loses | Reorders | Resurrects, Rarely) => {
            MayPass("the claim is only about the last write of each key")
        }
        ("bank", _, Reorders, _) => MayPass("transfers commute, except with the opening of the bank"),
        ("bank", "eventual", Loses | Duplicates | Resurrects, _) => {
            MayPass("only the total is claimed, since a transfer that was accepted may be declined later")
        }
        ("pn-counter" | "g-counter", _, Invents, Rarely)
        | ("counter" | "bank", "sequential" | "eventual", Invents, Rarely) => {
            MayPass("the claim is only about the last reads")
        }
        ("lock", _, Reorders | Resurrects, _) => {
            MayPass("a lock that stays taken does not break mutual exclusion")
        }
        _ => Invalid,
    }
}

/// The exit code for each row. A history is generated once for all claims.
fn check(folder: &Path, spec: &WorkloadSpec, claim: &str, rows: &[Flaw], seed: u64) -> Vec<i32> {
    let mut test = json!({"workload": spec, "system": {"name": "store", "embedded": ["store"]}});
    if claim != DEFAULT {
        test["system"]["claims"] = claim.into();
    }
    let mut command = tribunal(folder);
    command.args(["check", "--json"]).env("RAYON_NUM_THREADS", "1");
    for flaw in rows {
        let directory = folder.join(format!("{} {flaw:?} {seed}", spec.name));
        if fs::create_dir(&directory).is_ok() {
            fs::write(directory.join("history.jsonl"), history::generate(spec, *flaw, seed)).unwrap();
        }
        fs::write(directory.join("test.yaml"), test.to_string()).unwrap();
        command.arg(directory);
    }
    let (_, out, err) = run(&mut command);
    assert_eq!(out.lines().count(), rows.len(), "{} {claim}: {err}", spec.name);
    let code =
        |line| serde_json::from_str::<Json>(line).unwrap()["valid"].as_bool().map_or(2, |it| (!it).into());
    out.lines().map(code).collect()
}

/// Every cell gets so many seeds.
const FIRST_SEEDS: u64 = 2;
/// A short history can hide a defect. One that must be seen, and was missed with one of those, gets so many in all.
const SEEDS: u64 = 12;

/// With how many of [`SEEDS`] a defect must be seen.
fn least_detections(workload: &str, claim: &str, flaw: Flaw) -> usize {
    match (workload, claim, flaw) {
        // Only the last write of each key shows anything.
        ("convergence", "eventual", Some((_, OnOneNode))) => 2,
        // It strikes a few times in a history, and a later write can hide each of them.
        (_, _, Some((_, Rarely))) => 3,
        _ => 7,
    }
}

/// What is wrong in a column.
fn wrong_cells(folder: &Path, spec: &WorkloadSpec, claim: &str, rows: Vec<Flaw>) -> Vec<String> {
    let cell = |flaw: Flaw| expected(&spec.name, claim, flaw);
    let must_be_seen = |flaw: Flaw| matches!(cell(flaw), Cell::Invalid | Cell::NoPass(_));
    let mut objections = Vec::from_iter(rows.into_iter().map(|flaw| (flaw, Vec::new())));
    let mut wrong = Vec::new();
    for seed in 0..SEEDS {
        if seed == FIRST_SEEDS {
            let others = objections.extract_if(.., |(flaw, all)| all.is_empty() || !must_be_seen(*flaw));
            wrong.extend(others.flat_map(|(_, all)| all));
        }
        let rows = Vec::from_iter(objections.iter().map(|(flaw, _)| *flaw));
        if rows.is_empty() {
            break;
        }
        for ((flaw, all), code) in objections.iter_mut().zip(check(folder, spec, claim, &rows, seed)) {
            all.extend(cell(*flaw).objection(format!("{} {claim}, seed {seed}", spec.name), *flaw, code));
        }
    }
    for (flaw, misses) in objections {
        let (seen, least) = (SEEDS as usize - misses.len(), least_detections(&spec.name, claim, flaw));
        wrong.extend((seen < least).then(|| format!("{}; seen with {seen} seeds, not {least}", misses[0])));
    }
    wrong
}

fn spec(workload: &str) -> WorkloadSpec {
    let keys = if workload == "bank" { 4 } else { 2 };
    WorkloadSpec { name: workload.to_owned(), keys, ops_per_key: 20, ..WorkloadSpec::default() }
}

/// `has_cell` gets the number of a column and a row.
fn assert_columns(has_cell: impl Fn(usize, Flaw) -> bool) {
    let folder = tempfile::tempdir().unwrap();
    let wrong = Vec::from_iter(columns().enumerate().flat_map(|(at, (workload, claim))| {
        let rows = flaws().filter(|flaw| claim == DEFAULT || has_cell(at, *flaw)).collect();
        wrong_cells(folder.path(), &spec(workload), claim, rows)
    }));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// A workload's default claim gets every row. The others get every defect, and take turns with when it occurs.
#[test]
fn each_claim_sees_the_defects_that_break_it() {
    assert_columns(|at, flaw| {
        flaw.is_none_or(|(defect, when)| when == When::ALL[(at + defect as usize) % 4])
    });
}

#[test]
fn a_replica_may_lag_behind_the_opening_of_a_bank() {
    let folder = tempfile::tempdir().unwrap();
    let code = |claim| check(folder.path(), &spec("bank"), claim, &[Some((Stale, OnOneNode))], 12)[0];
    assert_eq!(["serializable", "strict-serializable"].map(code), [0, 1]);
}

#[test]
fn registers_with_deletes_have_the_same_cells() {
    for mut spec in ["register", "convergence"].map(spec) {
        spec.mix.delete = 2;
        let wrong = wrong_cells(tempfile::tempdir().unwrap().path(), &spec, DEFAULT, flaws().collect());
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    }
}

#[test]
fn every_workload_and_claim_has_a_column() {
    let folder = tempfile::tempdir().unwrap();
    for workload in WORKLOADS.iter().map(|it| it.name()) {
        // No workload accepts this claim, and the refusal lists those that it does.
        let test = json!({"workload": workload, "system": {"embedded": ["true"], "operations": spec(workload).ops()}});
        fs::write(folder.path().join("test.yaml"), test.to_string()).unwrap();
        let refusal = joined(&run(tribunal(folder.path()).args(["run", "test.yaml", "--claims", "1SR"])).2);
        let list =
            refusal.split_once("(claims that apply: ").and_then(|it| it.1.split_once(')')).expect(&refusal).0;
        let accepted = BTreeSet::from_iter(list.split(", ").filter(|it| *it != "none").chain([DEFAULT]));
        assert_eq!(accepted, columns().filter(|it| it.0 == workload).map(|it| it.1).collect(), "{workload}");
    }
}

mod nightly {
    #[test]
    fn every_cell_holds() {
        super::assert_columns(|_, _| true);
    }
}
