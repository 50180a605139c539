//! The columns of the commands and of the phases of `explore`, on real processes with the workload `append`.

use crate::matrix::{
    cell::{CORRECT, Cell},
    common::{run, run_until_served, tribunal},
    store::{Defect::*, Flaw, When::*, flaws},
};
use serde_json::json;
use std::path::Path;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Column {
    /// `run` with this claim, and `check` on the run's directory.
    Run(&'static str),
    /// `run` on the test that `shrink` makes of a failed run.
    Shrink,
    Bench,
    Explore(&'static str),
}

use Column::*;

const STRICT: &str = "strict-serializable";
const WEAK: &str = "read-committed";

fn expected(column: Column, flaw: Flaw) -> Cell {
    let Some(flaw) = flaw else { return CORRECT };
    match (column, flaw) {
        (Bench | Explore("baseline"), (_, AfterRecovery)) => Cell::Valid("no node is restarted"),
        (Run(WEAK), (Stale, _)) => Cell::Valid("the claim allows old reads, and the final reads catch up"),
        (_, (Loses, Always)) => Cell::Refused("a test that reads the wrong object looks the same"),
        (_, (Loses | Duplicates | Reorders | Resurrects | Stale | Invents, _)) => Cell::Invalid,
        (_, (Panics, Always | OnOneNode)) => {
            Cell::NoPass("a node that has never served may be misconfigured, or take only small keys")
        }
        (_, (Panics, _)) => Cell::Invalid,
        (_, (Hangs | Refuses, Rarely)) => Cell::NoViolation("no claim promises that every request succeeds"),
        (_, (Hangs | Refuses, _)) => Cell::NoPass("a busy machine or a wrong setting looks the same"),
    }
}

/// One embedded node, or three servers for a defect of one of them.
pub(crate) fn test_file(column: Column, flaw: Flaw) -> String {
    let (program, row) =
        (std::env::current_exe().unwrap(), flaws().position(|it| it == flaw).unwrap().to_string());
    let mut node = vec![program.to_str().unwrap(), "matrix-node", "append", &row, "{{ nodes[0].data }}/log"];
    let claim = if let Run(claim) = column { claim } else { STRICT };
    let mut test = json!({
        "workload": {"name": "append", "keys": 2},
        "system": {"name": "store", "operations": ["txn"], "claims": claim, "failover": "1s"},
        "load": {"clients": 6, "op-timeout": "1s"},
        "bounds": {"set-up": "10s", "heal": "5s", "final-reads": "15s"},
    });
    if let Some((_, OnOneNode)) = flaw {
        node.extend(["{{ node.id }}", "{{ node.main }}"]);
        (test["system"]["start"], test["cluster"]) = (json!(node), json!({"nodes": 3}));
        test["system"]["client"] = json!([program, "matrix-client"]);
    } else {
        test["system"]["embedded"] = json!(node);
    }
    if let Run(_) | Shrink = column {
        test["nemesis"] =
            json!({"steps": [{"at": "1s", "for": "200ms", "do": {"fault": "kill", "target": "all"}}]});
    }
    test.to_string()
}

/// The exit code and the output.
fn execute(column: Column, folder: &Path) -> (i32, String) {
    let command = |words: &str| {
        let (code, out, err) = run(tribunal(folder).args(words.split(' ')));
        (code, out + &err)
    };
    match column {
        Run(_) => {
            let words = "run test.yaml --seed 1 --rate 100 --time-limit 4s".split(' ');
            let (code, out, err) = run_until_served(tribunal(folder).args(words), folder);
            let (again, checked) = command("check store/latest");
            assert!(
                again == code || matches!((code, again), (254 | 255, 2)),
                "run: {code}\n{out}{err}\ncheck: {again}\n{checked}"
            );
            (code, out + &err)
        }
        Shrink => match execute(Run(STRICT), folder) {
            (1, _) => match command("shrink store/latest --budget 60s --confirm 2 --output shrunk.yaml") {
                // The budget may end before the file is confirmed. It must fail all the same.
                (0 | 2, _) => command("run shrunk.yaml --seeds 1..5"),
                other => other,
            },
            other => other,
        },
        Bench => command("bench test.yaml --seed 1 --rates 100 --step-time 4s"),
        Explore(phase) => {
            let faults = if phase == "io-errors" { "kill,disk-error" } else { "kill" };
            let faults = if phase == "baseline" { String::new() } else { format!(" --faults {faults}") };
            command(&format!(
                "explore test.yaml --seed 1 --rate 100 --budget 45s --fail-fast --phases {phase}{faults}"
            ))
        }
    }
}

fn assert_cells(column: Column, rows: impl IntoIterator<Item = Flaw>) {
    // For example, MATRIX_ROWS='Loses, Rarely|None'.
    let wanted = std::env::var("MATRIX_ROWS").unwrap_or_default();
    let mut wrong = Vec::new();
    for flaw in rows.into_iter().filter(|flaw| wanted.split('|').any(|it| format!("{flaw:?}").contains(it))) {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("test.yaml"), test_file(column, flaw)).unwrap();
        let (code, output) = execute(column, folder.path());
        println!("{column:?}, {flaw:?}: exit code {code}");
        let objection = expected(column, flaw).objection(format!("{column:?}"), flaw, code);
        wrong.extend(objection.inspect(|it| println!("{it}\n{output}")));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_run_tells_a_lost_write_from_a_late_one() {
    assert_cells(Run(WEAK), [None, Some((Stale, OnOneNode)), Some((Loses, AfterRecovery))]);
}

/// Runs the test of a row with some changes.
fn run_changed(flaw: Flaw, change: impl FnOnce(&mut serde_json::Value)) -> (i32, String) {
    let (folder, mut test) = (tempfile::tempdir().unwrap(), test_file(Run(WEAK), flaw).parse().unwrap());
    change(&mut test);
    std::fs::write(folder.path().join("test.yaml"), test.to_string()).unwrap();
    execute(Run(WEAK), folder.path())
}

#[test]
fn later_writes_do_not_hide_that_a_crash_has_erased_registers() {
    let (code, output) = run_changed(None, |test| {
        test["workload"] = json!({"name": "wr", "keys": 40, "ops-per-key": 10_000});
        test["bounds"]["final-reads"] = "6s".into();
        let forgetful = ["sh", "-c", r#"rm -f "$4"; exec "$0" "$@""#].map(Into::into);
        test["system"]["embedded"].as_array_mut().unwrap().splice(..0, forgetful);
    });
    assert!(code == 1 && output.contains("durability: lost"), "{output}");
}

#[test]
fn steps_that_follow_each_other_at_once_all_get_their_node() {
    let (code, output) = run_changed(None, |test| {
        let step = |(at, fault)| json!({"at": at, "for": "100ms", "do": {"fault": fault, "target": "n1"}});
        test["nemesis"]["steps"] =
            json!([("1s", "kill"), ("1100ms", "kill"), ("1200ms", "kill"), ("1300ms", "stop")].map(step));
    });
    assert_eq!(code, 0, "{output}");
}

#[test]
fn the_only_fault_of_a_lane_is_tried_again_if_its_node_was_down() {
    let (code, output) = run_changed(None, |test| {
        test["nemesis"]["steps"][0]["at"] = "1400ms".into();
        let lane = json!({"every": "1500ms", "for": "600ms", "faults": [{"fault": "pause"}]});
        (test["nemesis"]["start-after"], test["nemesis"]["lanes"]) = ("0s".into(), json!([lane]));
    });
    assert_eq!(code, 0, "{output}");
}

#[test]
fn a_benchmark_checks_its_history() {
    assert_cells(Bench, [Some((Duplicates, Rarely))]);
}

#[test]
fn a_node_that_exits_while_keys_are_read_is_a_violation_once_it_has_taken_a_write() {
    assert_cells(Bench, [Some((Panics, Rarely)), Some((Panics, Always))]);
}

#[test]
fn the_summary_has_the_name_that_ignore_takes() {
    let (code, output) = run_changed(Some((Panics, AfterRecovery)), |_| {});
    assert!(code == 1 && output.contains("[crashed]"), "{output}");
}

#[test]
fn every_phase_has_a_column() {
    let flag =
        include_str!("../../docs/reference/cli.md").lines().find(|line| line.starts_with("| `--phases"));
    for phase in flag.unwrap().split_once("[values:").unwrap().1.split('`').skip(1).step_by(2) {
        // The phase `findings` only replays what the others have found.
        assert!(
            phase == "findings" || nightly::COLUMNS.contains(&Explore(phase)),
            "the phase {phase} has no column"
        );
    }
}

mod nightly {
    use super::*;

    macro_rules! columns {
        ($($name:ident: $column:expr,)*) => {
            pub(super) const COLUMNS: &[Column] = &[$($column),*];
            $(#[test]
            fn $name() {
                assert_cells($column, flaws());
            })*
        };
    }

    columns! {
        run_strict: Run(STRICT),
        run_weak: Run(WEAK),
        shrink: Shrink,
        bench: Bench,
        explore_baseline: Explore("baseline"),
        explore_crash_images: Explore("crash-images"),
        explore_io_errors: Explore("io-errors"),
        explore_probes: Explore("probes"),
        explore_swarm: Explore("swarm"),
        explore_life_cycle: Explore("life-cycle"),
    }
}
