//! Crash images of SQLite, of Turso, and of small stores with injected bugs.

mod findings;
mod journal;
mod live;
mod reports;

use crate::common;
use crate::common::{can, processes_in, run};
use serde_json::Value as Json;
use std::{
    fs,
    io::{Read, Write},
    os::unix::{fs::PermissionsExt, net::UnixListener, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const NOBODY: u32 = 65534;

/// A directory with the test programs, in which Tribunal runs without root.
struct Workplace(tempfile::TempDir);

impl Workplace {
    fn new() -> Option<Workplace> {
        let python = Path::new("/usr/bin/python3").exists().then_some(()).ok_or("it is missing".to_owned());
        if !can("/usr/bin/python3", python) || !can("tracing", hosts::trap::possible_for_files()) {
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o777)).unwrap();
        let sources = ["tests/images/.", "examples/engines/."].map(|source| Path::new(ROOT).join(source));
        let mut copy = Command::new("cp");
        copy.arg("-R").args(sources).arg(env!("CARGO_BIN_EXE_tribunal")).arg(directory.path());
        assert!(copy.status().unwrap().success());
        Some(Workplace(directory))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn tribunal(&self, args: &str) -> (i32, String, String) {
        let mut command = Command::new(self.path("tribunal"));
        command
            .args(args.split(' '))
            .current_dir(&self.0)
            .env("PATH", "/usr/bin:/bin")
            .env("HOME", self.0.path());
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        run(command.env_remove("XDG_RUNTIME_DIR"))
    }

    fn json(&self, args: &str, expected: i32) -> Json {
        let (code, stdout, stderr) = self.tribunal(&format!("{args} --json"));
        assert_eq!(code, expected, "{args}\n{stdout}\n{stderr}");
        assert_eq!(processes_in(self.0.path()), [""; 0]);
        serde_json::from_str(&stdout).unwrap()
    }

    fn explore(&self, args: &str, expected: i32) -> Json {
        self.json(&format!("explore {args} --phases crash-images --seed 1"), expected)
    }

    /// The first finding of a campaign, with the path of its directory added.
    fn find(&self, args: &str) -> Json {
        let campaign = self.explore(&format!("{args} --fail-fast --budget 5m"), 1);
        let mut finding = campaign["findings"][0].clone();
        finding["folder"] = campaign["folder"].clone();
        assert_eq!(finding["reproduced"], serde_json::json!({"failures": 2, "runs": 2}), "{finding}");
        finding
    }

    /// A campaign of I/O errors in `engine.py`.
    fn inject(&self, mode: &str, flags: &str, expected: i32) -> Json {
        self.json(
            &format!("explore engine.yaml --set mode={mode} --phases io-errors --seed 1 {flags}"),
            expected,
        )
    }

    /// Appends to files on behalf of `engine.py`, as a process that is no part of a node would.
    fn start_helper(&self) {
        let listener = UnixListener::bind(self.path("helper.sock")).unwrap();
        fs::set_permissions(self.path("helper.sock"), fs::Permissions::from_mode(0o777)).unwrap();
        std::thread::spawn(move || {
            for mut engine in listener.incoming().flatten() {
                let mut request = String::new();
                engine.read_to_string(&mut request).unwrap();
                // The engine may have been killed, and its directory emptied.
                if let Some((path, text)) = request.split_once('\n') {
                    let file = fs::File::options().create(true).append(true).open(path);
                    let _ = file.and_then(|mut file| file.write_all(text.as_bytes()));
                }
            }
        });
    }

    /// Runs one of a finding's test files, which must show its anomaly.
    fn replay(&self, finding: &Json, file: &Json) {
        let results = self.json(&format!("run {}", path_of(finding, file)), 1);
        assert_eq!(results["checkers"][finding["checker"].as_str().unwrap()]["valid"], false, "{results}");
    }
}

fn path_of(finding: &Json, file: &Json) -> String {
    format!("{}/{}", finding["folder"].as_str().unwrap(), file.as_str().unwrap())
}

#[test]
fn sqlite_loses_its_last_commit_if_the_deletion_of_its_journal_is_not_synced() {
    let Some(place) = Workplace::new() else { return };
    let test = "sqlite.yaml --set journal=delete --file-system ordered --faults power-failure --rate 30";
    let finding = place.find(test);
    let image = &finding["image"];
    assert!(image["file_system"] == "ordered" && image["undone_entries"] != 0, "{finding}");
    place.replay(&finding, &finding["test_file"]);
    let continued =
        place.explore(&format!("{test} --fail-fast --continue {}", path_of(&finding, &"".into())), 1);
    assert_eq!(
        (&continued["runs"][0]["phase"], &continued["findings"][0]["test"]),
        (&"replay".into(), &finding["test"])
    );
    // The new campaign has its own copy of the report and of the image.
    let report = |campaign| fs::read_to_string(path_of(campaign, &finding["report_file"])).unwrap();
    assert_eq!(report(&continued), report(&finding));
    assert!(Path::new(&path_of(&continued, &finding["report_directory"])).join("reproduce.yaml").is_file());
    place.json(&format!("run {}", path_of(&continued, &finding["test_file"])), 1);

    let (file, directory) =
        (path_of(&finding, &finding["test_file"]), path_of(&finding, &image["directory"]));
    let refused = |args: String, why: &str| {
        let (code, _, stderr) = place.tribunal(&args);
        assert!(code == 254 && stderr.contains(why), "{args}: {stderr}");
    };
    refused(format!("run {file} --nemesis kill"), "the only fault");
    refused(format!("run {file} --time-limit 3s"), "no load");
    refused(format!("explore {file}"), "is for `run`");
    refused(format!("bench {file}"), "is for `run`");
    refused("shrink store/latest".to_owned(), "is for `run`");
    refused("explore sqlite.yaml --phases crash-images --faults pause".to_owned(), "neither kill nor");
    fs::write(format!("{directory}/data/n1/test.db"), "damaged").unwrap();
    refused(format!("run {file}"), "not those that were recorded");
}

#[test]
fn sqlite_passes_at_every_point() {
    let Some(place) = Workplace::new() else { return };
    let campaign = place.explore("sqlite.yaml --rate 30", 0);
    let points = campaign["crash_images"]["points"].as_array().unwrap();
    for stage in ["first-start", "load", "recovery"] {
        let passed =
            |point: &&Json| point["stage"] == stage && point["images"]["kill"]["valid"].as_u64() > Some(0);
        assert!(points.iter().filter(passed).count() > 5, "{stage}: {campaign}");
    }
    assert_eq!(campaign["crash_images"]["unseen_files"], serde_json::json!(["test.db-shm"]));
    let runs = fs::read_dir(Path::new(campaign["folder"].as_str().unwrap()).join("runs")).unwrap();
    assert!(runs.flatten().all(|run| !run.file_name().to_string_lossy().starts_with("images")));
}

#[test]
fn state_outside_the_data_directory_gives_no_verdict() {
    let Some(place) = Workplace::new() else { return };
    // The file belongs to one cluster, or every cluster finds what the last one left in it.
    // In the second case, the recording itself fails if it reads a leftover key before it writes that key.
    let reasons = ["images prove nothing", "fails without a crash"];
    for (mode, reasons) in [("outside", &reasons[..1]), ("shared", &reasons[..])] {
        let (code, stdout, stderr) =
            place.tribunal(&format!("explore store.yaml --set mode={mode} --phases crash-images"));
        let report = common::joined(&stdout);
        let has_reason = reasons.iter().any(|reason| report.contains(reason));
        assert!(code == 2 && has_reason && report.contains("outside.log"), "{stdout}{stderr}");
    }
}

#[test]
fn an_ignored_short_write_is_found_and_its_live_test_fails_too() {
    let Some(place) = Workplace::new() else { return };
    let campaign = place.inject("ignores-count", "--faults short-write,kill --fail-fast", 1);
    let mut finding = campaign["findings"][0].clone();
    finding["folder"] = campaign["folder"].clone();
    assert_eq!(finding["image"]["io_error"], "short-write", "{finding}");
    place.replay(&finding, &finding["test_file"]);
    let steps = "[{at: 200ms, for: 50ms, do: {fault: short-write, when: {call: write, file: log}}}, \
                 {at: 2s, for: 100ms, do: {fault: kill}}]";
    fs::write(place.path("plan.yaml"), format!("steps: {steps}")).unwrap();
    // The loss shows only on a key that is read before it is written again. With many keys, one always is.
    let results = place
        .json("run engine.yaml --set mode=ignores-count --nemesis plan.yaml --time-limit 4s --keys 24", 1);
    assert_eq!(results["faults"][0]["effect"]["seen"], true, "{results}");
}

mod nightly {
    use super::*;

    #[test]
    fn a_file_that_is_overwritten_in_place_is_confirmed_without_a_wait_for_leases() {
        let Some(place) = Workplace::new() else { return };
        let finding = place.find("engine.yaml --set mode=in-place");
        assert!(
            finding["anomaly"] == "does-not-restart" && finding["found_after_seconds"].as_u64() < Some(10),
            "{finding}"
        );
    }

    #[test]
    fn an_io_error_does_not_excuse_the_exit_of_another_node() {
        let Some(place) = Workplace::new() else { return };
        let words = "explore pair.yaml --phases io-errors --faults kill,disk-error --seed 1 --budget 100s";
        place.json(words, 0);
        let campaign = place.json(&format!("{words} --set reaction=exit"), 2).to_string();
        assert!(campaign.contains("after an I/O error on store"), "{campaign}");
    }

    #[test]
    fn a_confirmation_outlasts_the_budget() {
        let Some(place) = Workplace::new() else { return };
        let test = fs::read_to_string(place.path("engine.yaml")).unwrap() + "  failover: 20s\n";
        fs::write(place.path("leased.yaml"), test).unwrap();
        assert!(
            place.explore("leased.yaml --set mode=in-place --budget 15s", 1)["seconds"].as_u64() > Some(15)
        );
    }

    #[test]
    fn a_job_that_is_accepted_before_it_is_stored_is_lost() {
        let Some(place) = Workplace::new() else { return };
        let campaign = place.explore("queue.yaml --set mode=late-write --fail-fast --budget 5m", 1);
        let (finding, once) = (&campaign["findings"][0], serde_json::json!({"failures": 1, "runs": 1}));
        assert_eq!(finding["anomaly"], "lost");
        // Only the first replay waits for the whole `bounds.settle`.
        assert_eq!([&finding["reproduced"], &finding["shorter_replays"]], [&once; 2], "{finding}");
    }

    #[test]
    fn a_tail_of_zeros_and_an_unsynced_mapping_are_found() {
        let Some(place) = Workplace::new() else { return };
        assert_eq!(place.find("engine.yaml --set mode=zero-tail")["image"]["model"], "torn-write");
        assert_eq!(place.find("engine.yaml --set mode=mapped-unsynced")["image"]["model"], "power-failure");
        place.explore("engine.yaml --set mode=mapped --budget 30s", 0);
    }

    #[test]
    fn a_file_that_no_node_wrote_and_that_recovery_does_not_need_is_harmless() {
        let Some(place) = Workplace::new() else { return };
        place.start_helper();
        let campaign = place.explore("engine.yaml --set mode=delegated-note --budget 30s", 0);
        assert_eq!(campaign["crash_images"]["unexplained_files"], serde_json::json!(["note"]));
    }

    #[test]
    fn a_read_only_mode_and_an_exit_are_correct_after_an_error() {
        let Some(place) = Workplace::new() else { return };
        let plan = "steps: [{at: 3s, for: 100ms, do: {fault: disk-full, when: {call: write}}}]";
        fs::write(place.path("plan.yaml"), plan).unwrap();
        for mode in ["correct", "exits"] {
            place.inject(mode, "--budget 70s", 0);
            place.json(&format!("run engine.yaml --set mode={mode} --nemesis plan.yaml --time-limit 4s"), 0);
        }
    }

    #[test]
    fn a_hang_and_an_ignored_sync_are_findings_and_a_repeated_sync_only_on_request() {
        let Some(place) = Workplace::new() else { return };
        assert_eq!(
            place.inject("hangs", "--faults disk-error --fail-fast", 1)["findings"][0]["anomaly"],
            "does-not-recover"
        );
        place.inject("ignores-sync", "--fail-fast", 1);
        place.inject("retries-sync", "--budget 70s", 0);
        place.inject("retries-sync", "--faults sync-error --fail-fast", 1);
    }

    #[test]
    fn a_reply_before_the_write_is_found_and_its_live_test_fails_too() {
        let Some(place) = Workplace::new() else { return };
        let finding = place.find("store.yaml --set mode=early-reply --faults kill");
        place.replay(&finding, &finding["image"]["live_test_file"]);
    }

    #[test]
    fn writes_behind_a_torn_record_are_found_in_recovery() {
        let Some(place) = Workplace::new() else { return };
        let finding = place.find("store.yaml --set mode=torn-tail --faults kill");
        assert_eq!(finding["image"]["stage"], "recovery", "{finding}");
        place.replay(&finding, &finding["test_file"]);
    }

    #[test]
    fn a_failure_that_there_is_no_time_to_confirm_is_no_pass() {
        let Some(place) = Workplace::new() else { return };
        let test =
            fs::read_to_string(place.path("store.yaml")).unwrap().replace("failover: 1s", "failover: 5m");
        fs::write(place.path("slow.yaml"), test + "bounds: {set-up: 5m, heal: 5m}\n").unwrap();
        let campaign = place.explore("slow.yaml --set mode=hang --faults kill --budget 60s", 2);
        assert!(campaign["reason"].to_string().contains("was not confirmed"), "{campaign}");
    }

    #[test]
    fn a_store_that_hangs_or_crashes_after_its_recovery_is_a_finding() {
        let Some(place) = Workplace::new() else { return };
        for (mode, anomaly) in [("hang", "does-not-serve"), ("crash", "crashes-after-restart")] {
            assert_eq!(
                place.find(&format!("store.yaml --set mode={mode} --faults kill"))["anomaly"],
                anomaly
            );
        }
    }

    #[test]
    fn a_missing_sync_needs_a_power_failure() {
        let Some(place) = Workplace::new() else { return };
        assert_eq!(place.find("store.yaml --set mode=no-sync")["image"]["model"], "power-failure");
    }

    #[test]
    fn an_image_with_absolute_paths_is_replayed_where_it_was_recorded() {
        let Some(place) = Workplace::new() else { return };
        let finding = place.find("store.yaml --set mode=absolute-path --jobs 2");
        assert!(finding["caveats"].to_string().contains("only in the directory"), "{finding}");
        place.replay(&finding, &finding["test_file"]);
    }

    #[test]
    fn a_failure_of_the_first_start_counts_only_on_request() {
        let Some(place) = Workplace::new() else { return };
        let campaign = place.explore("store.yaml --set mode=slow-set-up --faults kill", 0);
        assert_eq!(campaign["first_start_findings"][0]["anomaly"], "interrupted-first-start", "{campaign}");
        place.find("store.yaml --set mode=slow-set-up --faults kill --fail-on-first-start");
    }

    #[test]
    fn synchronous_writes_mappings_and_synced_directories_pass() {
        let Some(place) = Workplace::new() else { return };
        place.explore("store.yaml --set mode=dsync", 0);
        assert_eq!(
            place.explore("store.yaml --set mode=mapped", 0)["crash_images"]["unseen_files"][0],
            "log"
        );
        place.explore("sqlite.yaml --set journal=delete --set synchronous=extra --file-system strict", 0);
    }

    #[test]
    fn an_effect_may_be_late_under_an_eventual_claim() {
        let Some(place) = Workplace::new() else { return };
        let (code, stdout, stderr) =
            place.tribunal("explore queue.yaml --phases crash-images --budget 40s --json");
        let campaign: Json = serde_json::from_str(&stdout).expect(&stderr);
        let mut points = campaign["crash_images"]["points"].as_array().into_iter().flatten();
        // The budget may end before every point and stage has had its turn.
        let reason = campaign["reason"].to_string();
        let lacks_time = ["crash points lack a verdict", "was recorded for crash images"]
            .iter()
            .any(|why| reason.contains(why));
        assert!(code == 0 || code == 2 && lacks_time, "exit {code}: {campaign}");
        assert!(points.any(|point| point["images"]["kill"]["valid"].as_u64() > Some(0)), "{campaign}");
    }

    /// tursodatabase/turso#7480.
    #[test]
    fn turso_cannot_be_opened_after_a_kill_during_a_checkpoint() {
        let Some(place) = Workplace::new() else { return };
        let installed = format!("{ROOT}/target/engines");
        if !can(
            "pyturso",
            Path::new(&installed).exists().then_some(()).ok_or("run .ci/setup --hosts".to_owned()),
        ) {
            return;
        }
        assert!(
            Command::new("cp")
                .arg("-R")
                .arg(installed + "/.")
                .arg(place.path("."))
                .status()
                .unwrap()
                .success()
        );
        let finding = place.find("turso.yaml --faults kill --rate 30");
        assert_eq!(finding["anomaly"], "does-not-restart", "{finding}");
        place.replay(&finding, &finding["test_file"]);
        let page = fs::read_to_string(path_of(&finding, &"report.html".into())).unwrap();
        assert!(
            page.contains(r#"<li class="vulnerable">"#) && page.contains("truncate test.db-wal"),
            "{page}"
        );
    }

    #[test]
    fn read_errors_are_checked_although_the_client_program_is_slow_to_start() {
        let Some(place) = Workplace::new() else { return };
        let test = fs::read_to_string(place.path("store.yaml")).unwrap();
        let test = format!("{}  client: [python3, slow_client.py]", test.split_once("  read:").unwrap().0);
        fs::write(place.path("store.yaml"), test).unwrap();
        let campaign = place
            .json("explore store.yaml --phases io-errors --faults read-error,kill --seed 1 --budget 2m", 0);
        assert_ne!(campaign["io_errors"]["points"][0]["valid"].as_u64().unwrap(), 0, "{campaign}");
    }

    #[test]
    fn a_file_that_recovery_needs_and_that_no_node_wrote_leaves_no_verdict() {
        let Some(place) = Workplace::new() else { return };
        place.start_helper();
        let campaign = place.explore("engine.yaml --set mode=delegated --budget 12s", 2);
        // A further image may still await its replay when the budget ends.
        let reason = campaign["reason"].to_string();
        assert!(["are not covered", "no time was left"].iter().any(|why| reason.contains(why)), "{campaign}");
        assert_eq!(campaign["crash_images"]["uncovered"]["load"], serde_json::json!(["log"]), "{campaign}");
    }
}
