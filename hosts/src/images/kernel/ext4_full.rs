//! Compares the model of a full disk with a real ext4. The same calls must give the same results and leave the same
//! files, once on a device that is full and once under the recorder on one that is not.

use super::{Device, files, read, record};
use crate::FileSystem;
use nemesis::IoError;
use std::{fs, path::Path, process::Command};

fn script(top: &Path, stage: &str, argument: &Path) -> Command {
    let mut command = Command::new("/usr/bin/python3");
    command
        .args(["-I", "-S", "-c", include_str!("full_disk.py"), stage])
        .arg(argument)
        .current_dir(top.join("n1"));
    command
}

#[test]
#[ignore = "mounts a loop device as root; `.ci/run agents` runs it"]
fn each_call_has_the_same_result_as_on_a_full_device() {
    let (device, outputs) = (Device::ext4(), tempfile::tempdir().unwrap());
    let outcome = |is_real: bool| {
        let (top, results) = (device.reset(), outputs.path().join("results"));
        let run = |stage, argument: &Path| assert!(script(&top, stage, argument).status().unwrap().success());
        run("prepare", &results);
        if is_real {
            run("fill", &top.join("other"));
            run("call", &results);
        } else {
            let fault = (FileSystem::default(), Some(IoError::DiskStaysFull));
            record(&top, fault, script(&top, "call", &results), || ()).unwrap();
        }
        (fs::read_to_string(results).unwrap(), files(&read(&top)))
    };
    let (modelled, real) = (outcome(false), outcome(true));
    assert!(real.0.starts_with("append across a block: 16\nappend again: ENOSPC\n"), "{}", real.0);
    modelled.0.lines().zip(real.0.lines()).for_each(|(modelled, real)| assert_eq!(modelled, real));
    assert_eq!(modelled, real);
}
