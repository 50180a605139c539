//! Losses that a busy load would hide, and what Tribunal has seen although no checker objects to it.

use super::common::{assert_tripped, can, joined, results, run, tribunal};
use serde_json::Value as Json;
use std::fs;

const SEATS: &str = "{operations: {
    reserve: {value: unique, returns: state is none, next: value if state is none else state},
    cancel: {value: earlier, returns: state == value, next: none if state == value else state},
    read: {returns: state}}}";
const ERASABLE: &str =
    "{operations: {write: {value: unique, next: value}, erase: {next: none}, read: {returns: state}}}";
const REGISTER: &str = "{name: register, mix: {cas: 0}}";
const PRELOADED: &str = "{name: register, mix: {cas: 0}, preload: 100}";
const KILL: &str = "{steps: [{at: 2s, for: 300ms, do: {fault: kill}}]}";

/// Runs the store with a flaw, and returns the results and the report.
fn check(workload: &str, flaw: &str, nemesis: &str, seed: u64, expected: i32) -> Option<(Json, String)> {
    let python = std::process::Command::new("python3").arg("-V").output();
    let directory =
        can("python3", python.map(drop).map_err(|e| e.to_string())).then(|| tempfile::tempdir().unwrap())?;
    let request =
        |f: &str| format!("  {f}: {{put: '/{f}/{{{{ key }}}}/{{{{ value }}}}', value: body.result}}\n");
    let writes = match workload.contains("reserve") {
        true => request("reserve") + &request("cancel"),
        false if workload.contains("erase") => {
            (request("write") + &request("erase").replace("{{ value }}", "0"))
                .replace(", value: body.result", "")
                + "  claims: eventual\n"
        }
        false if workload == "lock" => {
            request("acquire").replace("/{{ value }}", "")
                + &request("release")
                    .replace("{{ value }}", "{{ token }}")
                    .replace(", value: body.result", "")
        }
        false if workload == "queue" => {
            request("enqueue").replace(", value: body.result", "")
                + &request("dequeue").replace("/{{ value }}", "")
                + "  claims: linearizable\n"
        }
        false => request("write").replace(", value: body.result", ""),
    };
    let test = format!(
        "workload: {workload}\ncluster: {{nodes: 1}}\nload: {{clients: 4, rate: 50, time-limit: 7s}}\nnemesis: {nemesis}
bounds: {{heal: 8s, final-reads: 6s}}\nsystem:\n  name: store\n  failover: 1s
  start: [python3, -S, store.py, '{{{{ node.main }}}}', '{{{{ node.data }}}}', {flaw}]
  read: {{get: '/read/{{{{ key }}}}', value: body.result}}\n{writes}"
    );
    fs::write(directory.path().join("store.py"), include_str!("flawed_store.py")).unwrap();
    fs::write(directory.path().join("test.yaml"), test).unwrap();
    let (code, stdout, stderr) =
        run(tribunal(directory.path()).args(["run", "test.yaml", "--seed", &seed.to_string()]));
    assert_eq!(code, expected, "{flaw}\n{stdout}\n{stderr}");
    Some((results(directory.path()), joined(&stdout)))
}

#[test]
fn a_total_loss_is_found_although_cancellations_could_explain_it() {
    let Some((results, _)) = check(SEATS, "forgets", KILL, 1, 1) else { return };
    assert_eq!(results["checkers"]["linearizable"]["valid"], false, "{results}");
}

#[test]
fn lost_preloaded_data_is_a_finding() {
    let Some((results, _)) = check(PRELOADED, "forgets-preloaded", KILL, 1, 1) else { return };
    assert_eq!(results["checkers"]["recovery"]["anomalies"][0]["name"], "lost-preloaded-data");
}

#[test]
fn a_truncated_success_prevents_a_pass() {
    let Some((results, _)) = check(REGISTER, "truncates", KILL, 1, 2) else { return };
    assert_tripped(&results, "trouble", "could not be interpreted");
}

#[test]
fn errors_that_stay_after_healing_prevent_a_pass() {
    let Some((results, _)) = check(REGISTER, "limps", KILL, 1, 2) else { return };
    assert_tripped(&results, "trouble", "still failed");
}

#[test]
fn a_crash_at_shutdown_prevents_a_pass() {
    let restart = KILL.replace("kill", "restart");
    let Some((results, _)) = check(REGISTER, "crashes-at-shutdown", &restart, 1, 2) else { return };
    assert_tripped(&results, "trouble", "died of SIGABRT when it was asked to shut down");
}

mod nightly {
    use super::*;

    #[test]
    fn a_total_loss_is_found_with_every_seed_and_a_correct_store_passes() {
        for seed in 1..=10 {
            check(SEATS, "forgets", KILL, seed, 1);
            check(&SEATS.replacen('{', "{keys: 1, ops-per-key: 10000, ", 1), "forgets", KILL, seed, 1);
            check("{name: register, mix: {cas: 0, read: 1, write: 9}}", "forgets", KILL, seed, 1);
        }
        check(SEATS, "none", KILL, 1, 0);
        check(PRELOADED, "none", KILL, 1, 0);
    }

    #[test]
    fn an_eventually_consistent_store_needs_a_key_without_removals() {
        let on_keys = |keys: &str| ERASABLE.replacen('{', &format!("{{{keys}, "), 1);
        for keys in ["keys: 1, ops-per-key: 20", "keys: 2", "keys: 2, ops-per-key: 10000"] {
            check(&on_keys(keys), "forgets", KILL, 2, 1);
            check(&on_keys(keys), "none", KILL, 2, 0);
        }
        let Some((results, _)) = check(&on_keys("keys: 1, ops-per-key: 10000"), "forgets", KILL, 2, 2) else {
            return;
        };
        assert_tripped(&results, "trouble", "use more `keys`");
    }

    #[test]
    fn releases_that_keep_failing_prevent_a_pass_although_they_become_rare() {
        let Some((results, _)) = check("lock", "keeps-locks", KILL, 1, 2) else { return };
        assert_tripped(&results, "trouble", "`release`");
        check("lock", "none", KILL, 1, 0);
    }

    #[test]
    fn data_that_expires_is_unknown_until_that_is_declared() {
        // The nodes keep serving, so only the witness is left alone for long enough.
        let slow = "{steps: [{at: 1s, for: 3s, do: {fault: slow-disk, disk: {sync-delay: 1ms}}}]}";
        let busy = "{name: register, keys: 2, ops-per-key: 10000, mix: {cas: 0, read: 1, write: 3}}";
        for (workload, flaw, nemesis) in [(PRELOADED, "preloaded-expires", KILL), (busy, "expires", slow)] {
            let Some((_, report)) = check(workload, flaw, nemesis, 1, 2) else { return };
            assert!(report.contains("`workload.expires-after`"), "{report}");
            check(&workload.replace("name:", "expires-after: 1s, name:"), flaw, nemesis, 1, 0);
        }
    }

    #[test]
    fn a_loss_is_unknown_if_the_run_without_faults_could_not_read_old_data() {
        let Some((results, _)) = check(PRELOADED, "expires-unreadably", KILL, 1, 2) else { return };
        assert_tripped(&results, "trouble", "could not show whether it expires");
    }

    #[test]
    fn a_declared_expiry_explains_replaced_keys_but_no_loss_of_recent_data() {
        let workload = "{name: register, mix: {cas: 0}, ops-per-key: 20, expires-after: 1500ms}";
        let Some((_, report)) = check(workload, "expires", KILL, 1, 2) else { return };
        assert!(report.contains("raise `ops-per-key`"), "{report}");
        check(&workload.replace("1500ms", "4s"), "forgets", KILL, 1, 1);
    }

    #[test]
    fn a_damaged_response_counts_without_a_length_and_outside_the_history() {
        for (workload, flaw) in [(REGISTER, "omits-bodies"), (PRELOADED, "garbles-once")] {
            let Some((results, _)) = check(workload, flaw, KILL, 1, 2) else { return };
            assert_tripped(&results, "trouble", "could not be interpreted");
        }
    }

    #[test]
    fn a_claim_about_order_that_no_checker_looks_at_prevents_a_pass() {
        let Some((results, _)) = check("queue", "none", "none", 1, 2) else { return };
        assert_tripped(&results, "trouble", "linearizable");
    }

    #[test]
    fn a_line_of_plain_text_from_a_client_program_prevents_a_pass() {
        const CLIENT: &str = "import json, sys, uuid
input(); print(json.dumps({'hello': 1}), flush=True)
for count, _ in enumerate(sys.stdin):
    print('<html>' if count == 40 else json.dumps({'type': 'ok', 'value': uuid.uuid4().hex}), flush=True)";
        const TEST: &str = "{workload: unique-ids, cluster: {nodes: 1}, nemesis: none, load: {clients: 1, rate: 50, time-limit: 3s},
  system: {name: ids, operations: [generate], client: [python3, client.py], start: [python3, store.py, '{{ node.main }}', '{{ node.data }}', none]}}";
        let directory = tempfile::tempdir().unwrap();
        for (name, text) in
            [("client.py", CLIENT), ("test.yaml", TEST), ("store.py", include_str!("flawed_store.py"))]
        {
            fs::write(directory.path().join(name), text).unwrap();
        }
        let (code, stdout, stderr) = run(tribunal(directory.path()).args(["run", "test.yaml"]));
        assert_eq!(code, 2, "{stdout}\n{stderr}");
        assert_tripped(&results(directory.path()), "trouble", "could not be interpreted");
    }

    #[test]
    fn a_key_that_takes_no_more_writes_prevents_a_pass_although_it_is_replaced() {
        let workload = "{name: register, mix: {cas: 0}, ops-per-key: 50}";
        let Some((results, _)) = check(workload, "locks-a-key", KILL, 1, 2) else { return };
        assert_tripped(&results, "trouble", "0001 kept failing");
    }

    #[test]
    fn unreadable_data_is_a_finding_but_timeouts_are_not() {
        let Some((results, _)) = check(REGISTER, "unreadable", KILL, 1, 1) else { return };
        let anomaly = &results["checkers"]["recovery"]["anomalies"][0];
        assert!(anomaly["name"] == "does-not-recover" && anomaly["details"]["keys"][0].is_i64(), "{anomaly}");
        let (results, _) = check(REGISTER, "stalls", KILL, 1, 2).unwrap();
        assert_tripped(&results, "trouble", "final reads got no response");
    }

    #[test]
    fn a_total_loss_is_found_although_removals_may_take_effect_in_any_order() {
        check(&ERASABLE.replacen('{', "{keys: 2, ", 1), "forgets", KILL, 1, 1);
    }
}
