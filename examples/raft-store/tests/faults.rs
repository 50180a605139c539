//! Tests the server with the installed `tribunal`. The Rust guide shows this file.

use std::{path::Path, process::Command};

#[test]
fn stays_linearizable_under_faults() {
    let server = Path::new(env!("CARGO_BIN_EXE_raft-store"));
    let status = Command::new("tribunal")
        .args(["explore", "test.yaml", "--budget", "5m", "--fail-fast"])
        .args(["--store", concat!(env!("CARGO_TARGET_TMPDIR"), "/store")])
        .arg("--bin")
        .arg(server.parent().unwrap())
        .status()
        .expect("tribunal must be on the PATH");
    assert!(status.success(), "the verdict is not valid: {status}");
}
