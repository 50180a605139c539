//! Tells which files other processes use as a database does. It needs Linux's `/proc`, and finds nothing elsewhere.

use rustix::fs::{OFlags, major, minor};
use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs::{self, Metadata},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

pub(super) struct OpenFiles {
    /// The words of `/proc/locks`, which shows the locks of all users.
    locks: BTreeSet<String>,
    /// The process and the number of each descriptor, by file name. A container has other paths for the same files.
    descriptors: BTreeMap<OsString, Vec<(PathBuf, OsString)>>,
}

impl OpenFiles {
    pub(super) fn of_other_processes() -> OpenFiles {
        let list = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
        let number = |entry: &fs::DirEntry| entry.file_name().to_str()?.parse::<u32>().ok();
        let mut descriptors = BTreeMap::<_, Vec<_>>::new();
        for process in
            list(Path::new("/proc")).filter(|it| number(it).is_some_and(|pid| pid != std::process::id()))
        {
            for descriptor in list(&process.path().join("fd")).filter(|it| number(it) > Some(2)) {
                if let Some(name) = fs::read_link(descriptor.path()).unwrap_or_default().file_name() {
                    descriptors
                        .entry(name.to_owned())
                        .or_default()
                        .push((process.path(), descriptor.file_name()));
                }
            }
        }
        let locks = fs::read_to_string("/proc/locks").unwrap_or_default();
        OpenFiles { locks: locks.split_whitespace().map(str::to_owned).collect(), descriptors }
    }

    /// Whether a file is locked, or open for reading and writing other than to append.
    pub(super) fn is_updated_in_place(&self, path: &Path, file: &Metadata) -> bool {
        let updates = |(process, number): &(PathBuf, OsString)| {
            let info = fs::read_to_string(process.join("fdinfo").join(number)).unwrap_or_default();
            let flags = info
                .lines()
                .find_map(|line| u32::from_str_radix(line.strip_prefix("flags:")?.trim(), 8).ok());
            OFlags::from_bits_retain(flags.unwrap_or(0)) & (OFlags::RDWR | OFlags::APPEND) == OFlags::RDWR
                && process
                    .join("fd")
                    .join(number)
                    .metadata()
                    .is_ok_and(|it| (it.dev(), it.ino()) == (file.dev(), file.ino()))
        };
        let device = file.dev() as rustix::fs::Dev;
        self.locks.contains(&format!("{:02x}:{:02x}:{}", major(device), minor(device), file.ino()))
            || path
                .file_name()
                .and_then(|name| self.descriptors.get(name))
                .is_some_and(|all| all.iter().any(updates))
    }
}
