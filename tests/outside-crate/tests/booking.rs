//! The bug is found, with the full report, and the correct service passes.

use std::{fs, process::Command};
use tribunal::{Results, Validity, tokio};

const TEST: &str = "
workload: {name: seats, options: {requests-per-seat: 8}}
load: {time-limit: 6s, rate: 200}
nemesis:
  steps:
    - {at: 1s, for: 1s, do: {fault: out-of-memory}}
    - {at: 4s, for: 200ms, do: {fault: kill}}
";

async fn run(bug: bool) -> Results {
    let tester = seats::tester().store(format!("{}/bug-{bug}", env!("CARGO_TARGET_TMPDIR")));
    let test = tester
        .parse(&format!("{TEST}system: {{name: booking, settings: {{ignore-errors: {bug}}}}}"))
        .unwrap();
    tester.run(&test).await.unwrap()
}

#[tokio::test]
async fn the_correct_service_passes() {
    let results = run(false).await;
    assert_eq!(results.valid, Validity::Valid, "{results}");
    assert!(results.operations.fail > 0, "{results}");
}

#[tokio::test]
async fn the_fault_reveals_the_bug_to_the_model_and_the_checker() {
    let results = run(true).await;
    for checker in ["linearizable", "sold-once"] {
        assert_eq!(results.checkers[checker].validity, Validity::Invalid, "{results}");
    }
    let read = |file: &str| fs::read_to_string(format!("{}/{file}", results.folder)).unwrap();
    for report in [results.to_string(), read("report.html"), read("results.json")] {
        assert!(report.contains("out-of-memory") && report.contains("was sold twice"), "{report}");
    }
    assert!(read("junit.xml").contains("sold-once"));
    let again = Command::new(env!("CARGO_BIN_EXE_seats")).args(["check", &results.folder]).output().unwrap();
    assert_eq!(again.status.code(), Some(1), "{again:?}");
}
