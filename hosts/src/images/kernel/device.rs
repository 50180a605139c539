//! A file system on a loop device, and what a power failure would leave of it.

use crate::FileSystem;
use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::Command,
};

fn shell(script: &str, directory: &Path) {
    let mut command = Command::new("sh");
    let out = command
        .args(["-ec", script])
        .env("PATH", crate::program::path())
        .current_dir(directory)
        .output()
        .unwrap();
    assert!(out.status.success(), "{script}: {}", String::from_utf8_lossy(&out.stderr));
}

pub(super) struct Device {
    top: tempfile::TempDir,
    /// For mounting a copy.
    options: &'static str,
    /// Those whose rules for the contents of files must allow what it leaves.
    pub(super) models: &'static [FileSystem],
}

impl Device {
    /// With default options, except that the journal is committed only on demand.
    pub(super) fn ext4() -> Device {
        let make = "truncate -s 32M disk; mkfs.ext4 -q -b 4096 -T default -E lazy_itable_init=0,lazy_journal_init=0 disk";
        Device::new(&format!("{make}; mount -o loop,commit=600 disk live"), "loop", FileSystem::ALL)
    }

    pub(super) fn xfs() -> Device {
        Device::new(
            "truncate -s 300M disk; mkfs.xfs -q disk; mount -o loop disk live",
            "loop,nouuid",
            &[FileSystem::Strict],
        )
    }

    fn new(script: &str, options: &'static str, models: &'static [FileSystem]) -> Device {
        let device = Device { top: tempfile::tempdir().unwrap(), options, models };
        shell(&format!("mkdir live copy; {script}"), device.top.path());
        device
    }

    /// Makes `n1` a new, empty and synced directory. Returns its parent.
    pub(super) fn reset(&self) -> PathBuf {
        shell("rm -rf live/n1* live/other*; mkdir live/n1; : > live/other; sync -f live", self.top.path());
        self.top.path().join("live")
    }

    /// Copies the device while nothing is written to it, mounts the copy, which recovers it, and reads that.
    pub(super) fn after_power_failure<T>(&self, read: impl FnOnce(&Path) -> T) -> T {
        let number = fs::metadata(self.top.path().join("live")).unwrap().dev();
        let file = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(number), rustix::fs::minor(number));
        // The writes that have completed, and the requests that are in flight.
        let activity = || {
            let stat = fs::read_to_string(&file).unwrap();
            [4, 8].map(|field| stat.split_whitespace().nth(field).unwrap().parse::<u64>().unwrap())
        };
        crate::eventually(|| {
            let before = activity();
            shell("cp --sparse=always disk crashed", self.top.path());
            before[1] == 0 && activity() == before
        });
        shell(&format!("mount -o {} crashed copy", self.options), self.top.path());
        let found = read(&self.top.path().join("copy"));
        // A child that another test is starting may still have one of its descriptors.
        shell("umount -l copy; rm crashed", self.top.path());
        found
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        let _ = Command::new("umount").args(["-ql", "copy", "live"]).current_dir(self.top.path()).status();
    }
}
