//! Power failures of running nodes, for a user who cannot mount FUSE.

use super::{Json, Workplace};
use std::fs;

/// The arguments of a run with these faults, two seconds apart.
fn run_with(place: &Workplace, test: &str, faults: &[&str]) -> String {
    let step = |(at, fault)| format!("{{at: {at}s, for: 100ms, do: {fault}}}");
    let steps = Vec::from_iter((1..).step_by(2).zip(faults).map(step)).join(", ");
    fs::write(place.path("plan.yaml"), format!("steps: [{steps}]")).unwrap();
    format!("run {test} --nemesis ./plan.yaml --time-limit {}s --seed 1", 2 * faults.len() + 3)
}

fn has_no_fuse() -> bool {
    rustix::process::geteuid().is_root() || hosts::machine::fuse().is_err()
}

#[test]
fn a_power_failure_takes_what_was_not_synced_and_nothing_else() {
    let Some(place) = Workplace::new() else { return };
    let faults = ["{fault: power-failure}", "{fault: torn-write}"];
    for (mode, expected) in [("correct", 0), ("dsync", 0), ("mapped", 0), ("no-sync", 1)] {
        let results =
            place.json(&run_with(&place, &format!("store.yaml --set mode={mode}"), &faults), expected);
        assert_eq!(results["faults"][0]["effect"]["seen"], true, "{mode}: {results}");
    }
}

#[test]
fn a_pass_names_the_file_system_model_and_the_faults_that_were_not_tried() {
    let Some(place) = Workplace::new() else { return };
    let (code, stdout, stderr) = place.tribunal(&run_with(&place, "store.yaml", &["{fault: power-failure}"]));
    let text = stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    let untried =
        text.split("were not tried: ").nth(1).and_then(|rest| rest.split('.').next()).unwrap_or_default();
    assert!(code == 0 && text.contains("durable-entries"), "{stdout}\n{stderr}");
    assert!(untried.contains("torn-write") && !untried.contains("power-failure"), "{stdout}");
}

#[test]
fn a_change_that_was_not_traced_is_neither_undone_nor_passed() {
    let Some(place) = Workplace::new().filter(|_| has_no_fuse()) else { return };
    place.start_helper();
    let test = "engine.yaml --set mode=delegated";
    let results: Json = place.json(&run_with(&place, test, &["{fault: power-failure}"]), 2);
    assert!(results.to_string().contains("is not known"), "{results}");
}

#[test]
fn a_rewrite_that_would_reach_beyond_the_directory_is_not_made() {
    for (mode, why) in [
        ("linked-file", "hard link outside"),
        ("moved-in", "moved into it"),
        ("linked-in", "moved into it"),
        ("linked-mapping", "leads to files outside"),
    ] {
        let Some(place) = Workplace::new().filter(|_| has_no_fuse()) else { return };
        let test = format!("store.yaml --set mode={mode} --file-system strict");
        let results = place.json(&run_with(&place, &test, &["{fault: power-failure}"]), 2);
        assert!(results.to_string().contains(why), "{results}");
    }
}

#[test]
fn a_fault_that_cannot_be_combined_with_tracing_is_refused() {
    let Some(place) = Workplace::new().filter(|_| has_no_fuse()) else { return };
    let faults = ["{fault: power-failure}", "{fault: wipe}"];
    let (code, _, stderr) = place.tribunal(&run_with(&place, "store.yaml", &faults));
    assert!(code == 254 && stderr.contains("needs FUSE"), "{stderr}");
}

mod nightly {
    use super::*;

    #[test]
    fn a_campaign_whose_power_failures_fail_is_no_pass() {
        let Some(place) = Workplace::new().filter(|_| has_no_fuse()) else { return };
        let test = "store.yaml --set mode=linked-directory --phases probes --faults kill,power-failure";
        let campaign = place.json(&format!("explore {test} --budget 45s --seed 1"), 2);
        assert!(campaign["runs"].to_string().contains("leads to files outside"), "{campaign}");
        assert!(
            campaign["runs"].as_array().unwrap().iter().all(|run| run["outcome"] != "no-effect"),
            "{campaign}"
        );
    }
}
