//! The pytest module of the CI guide, on what `explore` finds in `examples/crash-window`.

use crate::{execute, find, pages};
use serde_yaml::Value;
use std::{fs, path::Path};

const MODULE: &str = "test_findings.py";

/// Keeps one crash of the five in a live test, to save time.
fn shorten(file: &Path) {
    let mut test: Value = serde_yaml::from_slice(&fs::read(file).unwrap()).unwrap();
    test["nemesis"]["steps"].as_sequence_mut().unwrap().truncate(1);
    test["nemesis"]["steps"][0]["at"] = "500ms".into();
    test["load"]["time-limit"] = "3s".into();
    fs::write(file, serde_yaml::to_string(&test).unwrap()).unwrap();
}

#[test]
fn pytest_passes_a_finding_only_after_its_fix_and_leaves_out_the_image() {
    let top = tempfile::tempdir().unwrap();
    let [explored, checkout] = ["explored", "checkout"].map(|name| top.path().join(name));
    let example = pages::root().join("examples/crash-window");
    let service = fs::read_to_string(example.join("service.py")).unwrap();
    for directory in [&explored, &checkout] {
        fs::create_dir(directory).unwrap();
        fs::write(directory.join("service.py"), &service).unwrap();
    }
    fs::copy(example.join("test.yaml"), explored.join("test.yaml")).unwrap();
    let blocks = pages::read(&pages::root().join("docs/guides/ci.md")).1;
    let module = blocks.iter().find(|block| block.marks.get("file").is_some_and(|name| name == MODULE));
    fs::write(checkout.join(MODULE), &module.unwrap().text).unwrap();

    let bin = Path::new(env!("CARGO_BIN_EXE_tribunal")).parent().unwrap();
    let expect = |command: &str, code, quote| {
        // The system's Python has pytest, and starts faster than a version manager's.
        let command = format!("PATH='{}':/usr/bin:$PATH; {command}", bin.display());
        let printed = execute(&command, code, &explored, bin).and_then(|output| find(quote, &output));
        printed.unwrap_or_else(|why| panic!("{why}"));
    };
    // It starts in the directory that keeps the bug, and must test the other one.
    let pytest = |code, quote| expect("python3 -m pytest ../checkout", code, quote);
    let edit = |from, to| fs::write(checkout.join("service.py"), service.replace(from, to)).unwrap();

    pytest(2, "AssertionError: findings/ has no test to run");

    expect("tribunal explore test.yaml --phases crash-images --fail-fast --seed 1", 1, "does-not-restart");
    expect("cp -rv store/*-explore/2*/findings ../checkout", 0, "1-does-not-restart.yaml … 1-image");
    let live = checkout.join("findings/1-does-not-restart-live.yaml");
    shorten(&live);
    pytest(1, "collected 1 item … test_finding[1-does-not-restart-live] … assert 1 == 0");

    // Without checkpoints the fault never fires, so the verdict is unknown.
    edit("self.save_checkpoint()", "pass");
    pytest(1, "assert 2 == 0");
    let results = fs::read_to_string(checkout.join("store/latest/results.json")).unwrap();
    assert!(results.contains(r#""trigger-unfired""#), "{results}");

    edit("self.checkpoint.exists()", "self.checkpoint.exists() and self.checkpoint.stat().st_size");
    pytest(0, "collected 1 item … 1 passed");

    fs::write(live, "no-such-key: 1").unwrap();
    pytest(1, "assert 254 == 0");
}
