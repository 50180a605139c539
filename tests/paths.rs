//! `tribunal paths`: the figures are there and in the order that theory demands. How good they are
//! is for measurements.

use crate::common::{processes_in, run, tribunal};

#[test]
fn one_round_trip_is_less_than_two() {
    let folder = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) =
        run(tribunal(folder.path()).args(["paths", "--delay", "20ms", "--nodes", "3", "--samples", "30"]));
    // Whether a bound on time holds depends on the machine; that the exit code says so does not.
    let wanted = match (stdout.contains("MISSED"), stdout.contains("NOT MEASURED")) {
        (true, _) => 1,
        (false, true) => 2,
        (false, false) => 0,
    };
    assert_eq!(code, wanted, "{stdout}\n{stderr}");
    let judged =
        |line: &&str| ["yes", "slowly", "MISSED", "NOT MEASURED"].iter().any(|word| line.ends_with(word));
    assert_eq!(stdout.lines().filter(judged).count(), 5, "a demand was not judged:\n{stdout}");
    let messages = |protocol: &str| -> f64 {
        let line = stdout.lines().find(|l| l.contains(protocol) && l.contains("messages"));
        let line = line.unwrap_or_else(|| panic!("no messages of {protocol} in\n{stdout}"));
        line.split_whitespace().rev().nth(1).unwrap().parse().unwrap_or_else(|_| panic!("{line}"))
    };
    // A machine that stands still for a moment has some sent again: no fewer than theory demands,
    // and one round trip remains less than two. Exact counts are in
    // reference-impl/tests/round_trips.rs.
    let (multi, basic) = (messages("multi-paxos"), messages("basic-paxos"));
    assert!(multi >= 3.9 && basic >= 7.8 && basic > 1.5 * multi, "{stdout}");
    for file in
        ["paths.txt", "paths.svg", "multi-paxos-at-the-proposer.hgrm", "multi-paxos-lease-read-direct.hgrm"]
    {
        let path = folder.path().join("store/latest").join(file);
        assert!(path.metadata().is_ok_and(|m| m.len() > 0), "{file} is missing");
    }
    let p50 = |protocol: &str, view: &str| -> f64 {
        let line = stdout.lines().find(|l| l.contains(protocol) && l.contains(view));
        let line = line.unwrap_or_else(|| panic!("no `{protocol} {view}` in\n{stdout}"));
        line.split_whitespace().rev().nth(4).unwrap().parse().unwrap()
    };
    let (multi, basic) = (p50("multi-paxos", "at the proposer"), p50("basic-paxos", "at the proposer"));
    // Not a bound on speed: a message cannot travel faster than its link.
    assert!(multi >= 40.0 && basic >= 80.0, "faster than the links allow: {multi} and {basic} ms");
    assert!(p50("multi-paxos", "forwarded") >= 80.0, "a forwarded command pays for its detour");
    for table in ["Contention:", "Fsync:", "measured round trip is", "per client"] {
        assert!(stdout.contains(table), "`{table}` is missing in\n{stdout}");
    }
    assert_eq!(processes_in(folder.path()), Vec::<String>::new());
}
