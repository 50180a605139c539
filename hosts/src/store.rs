//! The folder of one run.
//!
//! ```text
//! store/<test>/<time>/   test.yaml  history.jsonl  results.json  report.html  junit.xml  tribunal.log
//!                        latency-<path>.hgrm   nodes/<name>.log   data/<name>/
//! store/latest           the newest run, whatever its test
//! ```
//! What is written at once is written to a temporary file and renamed, so that no reader sees half
//! of it.

use crate::secrets::{self, watchdog::Watch};
use anyhow::{Context, Result, bail};
use rustix::{
    event::{PollFd, PollFlags, poll},
    fs::{OFlags, fcntl_getfl, fcntl_setfl},
};
use std::{
    fs::{self, File, OpenOptions, Permissions},
    io,
    os::unix::fs::{FileTypeExt, OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
    sync::Once,
    time::Duration,
};

/// The folder of one run, which exists.
#[derive(Clone, Debug)]
pub struct Store {
    folder: PathBuf,
}

/// Whether a path is the directory of a stored run or campaign, such as `20260131T120000.000Z`.
pub(crate) fn is_run_directory(path: &Path) -> bool {
    let time = path.file_name().and_then(|name| name.to_str()?.split_once('Z')?.0.split_once('T'));
    time.is_some_and(|(day, _)| day.len() == 8 && day.parse::<u32>().is_ok()) && path.join("nodes").is_dir()
}

/// Whether a path is a link that [`Store::create`] has made. Its run may have been deleted since.
fn is_link_to_run(link: &Path) -> bool {
    const TIME: &str = "00000000T000000.000Z";
    let Ok(target) = fs::read_link(link) else { return false };
    let name = target.file_name().unwrap_or_default().to_string_lossy();
    let is_time = name.replace(|c: char| c.is_ascii_digit(), "0").starts_with(TIME);
    // A caller may name a folder as it likes. Such a one is known by what `create` puts into it.
    let is_below_base = target.is_relative() && target.components().count() == 2;
    is_below_base && (is_time || link.join("nodes").is_dir()) || is_time && link.join("test.yaml").exists()
}

impl Store {
    /// Makes the folder for a run of `test` that starts at `time` (as it shall stand in the path),
    /// and points `latest` at it. Two runs that start in the same moment get folders of their own.
    pub fn create(base: &Path, test: &str, time: &str) -> Result<Store> {
        let parent = base.join(test);
        let hint = "choose a writable directory with --store";
        fs::create_dir_all(&parent)
            .with_context(|| format!("cannot create the directory {}: {hint}", parent.display()))?;
        let mut n = 1;
        let folder = loop {
            let name = if n == 1 { time.to_owned() } else { format!("{time}-{n}") };
            let folder = parent.join(name);
            match fs::create_dir(&folder) {
                Ok(()) => break folder,
                Err(e) if e.kind() == io::ErrorKind::AlreadyExists => n += 1,
                Err(e) => {
                    return Err(e).with_context(|| {
                        format!("cannot create the directory {}: {hint}", folder.display())
                    });
                }
            }
        };
        fs::create_dir(folder.join("nodes"))
            .with_context(|| format!("cannot write in {}", folder.display()))?;
        let store = Store { folder: folder.canonicalize()? };
        store.point_latest(base);
        Ok(store)
    }

    /// `latest` is a convenience: that it cannot be made (another run is making it too) ends no
    /// run. The base may be a directory of the user's, with a `latest` of its own, which stays.
    fn point_latest(&self, base: &Path) {
        let latest = base.join("latest");
        if latest.symlink_metadata().is_ok() && !is_link_to_run(&latest) {
            static WARNED: Once = Once::new();
            let place = latest.display();
            return WARNED
                .call_once(|| errln!("warning: {place} is not Tribunal's, so it will not lead to this run"));
        }
        let temporary = base.join(format!(".latest-{}", std::process::id()));
        let _ = fs::remove_file(&temporary);
        let target =
            self.folder.strip_prefix(base.canonicalize().unwrap_or_default()).unwrap_or(&self.folder);
        if std::os::unix::fs::symlink(target, &temporary).is_ok() {
            let _ = fs::rename(&temporary, latest);
        }
    }

    /// Removes the folder and `latest` in `base`, unless a file has been written below the folder.
    pub fn discard_if_unused(&self, base: &Path) {
        fn remove_empty(folder: &Path) -> bool {
            let inner = fs::read_dir(folder).into_iter().flatten().flatten();
            let mut folders = inner.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
            folders.all(|entry| remove_empty(&entry.path())) && fs::remove_dir(folder).is_ok()
        }
        if remove_empty(&self.folder) {
            let _ = self.folder.parent().map(fs::remove_dir);
            let _ = Some(base.join("latest"))
                .filter(|link| !link.exists() && is_link_to_run(link))
                .map(fs::remove_file);
        }
    }

    /// The folder.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// A file in it.
    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// A node's log.
    pub fn node_log(&self, node: &str) -> PathBuf {
        self.folder.join("nodes").join(format!("{node}.log"))
    }

    /// A node's data folder.
    pub fn data(&self, node: &str) -> PathBuf {
        self.folder.join("data").join(node)
    }

    /// Masks the secrets in what nodes and client programs have written, once the guard is dropped or this process
    /// is killed.
    #[must_use]
    pub fn scrubber(&self) -> Scrubber {
        Scrubber { folder: self.folder.clone(), _watch: Watch::new(&self.folder) }
    }

    /// Writes a file whole or not at all, and without credentials.
    pub fn write(&self, name: &str, content: impl AsRef<[u8]>) -> Result<()> {
        let path = self.file(name);
        let temporary = self.file(&format!(".{name}.part"));
        let masked = str::from_utf8(content.as_ref()).map(secrets::mask_credentials);
        let content = masked.as_ref().map_or(content.as_ref(), |text| text.as_bytes());
        let written = fs::write(&temporary, content).and_then(|()| fs::rename(&temporary, &path));
        written.with_context(|| format!("cannot write {}", path.display()))
    }
}

/// See [`Store::scrubber`].
#[derive(Debug)]
pub struct Scrubber {
    folder: PathBuf,
    _watch: Watch,
}

impl Drop for Scrubber {
    fn drop(&mut self) {
        scrub(&self.folder).iter().for_each(|error| errln!("warning: {error}"));
    }
}

/// Masks the secrets in the folder of a run. Returns what failed.
pub(crate) fn scrub(folder: &Path) -> Vec<String> {
    // These are masked as they are written. Overwriting could break their syntax, or change a verdict.
    const MASKED: [&str; 4] = ["test.yaml", "history.jsonl", "responses.jsonl", "results.json"];
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut entries =
        Vec::from_iter(entries.filter(|entry| MASKED.iter().all(|name| entry.file_name() != *name)));
    // The data may take long, and logs are what people read.
    entries.sort_by_key(|entry| entry.file_name() == "data");
    let errors = entries.iter().flat_map(|entry| match entry.file_name().to_str() {
        Some("data") => secrets::scrub_data(&entry.path()),
        Some("tribunal.log") => secrets::scrub_own_words(&entry.path()),
        _ => secrets::scrub_logs(&entry.path()),
    });
    errors.collect()
}

/// Deletes a directory in which nodes have written. Unlike [`fs::remove_dir_all`], it also deletes what is
/// below read-only directories, which stop every user but root. It follows no symbolic links.
pub fn remove_tree(path: impl AsRef<Path>) -> io::Result<()> {
    let path = path.as_ref();
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
        removed => return removed,
    }
    let mut pending = vec![path.to_owned()];
    while let Some(path) = pending.pop() {
        if fs::symlink_metadata(&path)?.is_dir() {
            // If the directory is another user's, the deletion says so.
            let _ = fs::set_permissions(&path, Permissions::from_mode(0o700));
            pending.extend(fs::read_dir(&path)?.flatten().map(|entry| entry.path()));
        }
    }
    fs::remove_dir_all(path)
}

/// Runs a test on a thread that, like an ordinary user, has to respect permissions.
#[cfg(test)]
pub(crate) fn without_privileges(test: impl FnOnce() + Send) {
    std::thread::scope(|scope| {
        scope.spawn(|| {
            #[cfg(target_os = "linux")]
            {
                use rustix::thread::{CapabilitySet, capabilities, set_capabilities};
                let mut sets = capabilities(None).unwrap();
                sets.effective = CapabilitySet::empty();
                set_capabilities(None, sets).unwrap();
            }
            test();
        });
    });
}

/// How long a pipe may stay silent before its first byte: its writer may be a program that sorts
/// first.
const SILENCE: Duration = Duration::from_secs(30);

/// Opens a stored history. A pipe to which nothing is written is an error after half a minute.
pub fn open(path: &Path) -> Result<File> {
    let cannot = || format!("cannot read {}", path.display());
    if !std::fs::metadata(path).with_context(cannot)?.file_type().is_fifo() {
        return File::open(path).with_context(cannot);
    }
    // Otherwise opening it waits for a writer.
    let flag = OFlags::NONBLOCK.bits() as i32;
    let file = OpenOptions::new().read(true).custom_flags(flag).open(path).with_context(cannot)?;
    let silence = SILENCE.try_into().ok();
    if poll(&mut [PollFd::new(&file, PollFlags::IN)], silence.as_ref()).with_context(cannot)? == 0 {
        bail!("{} is a pipe, and nothing was written to it within {SILENCE:?}", path.display());
    }
    fcntl_setfl(&file, fcntl_getfl(&file)? - OFlags::NONBLOCK)?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_of_the_same_moment_do_not_share_a_folder_and_latest_is_the_newer() {
        let base = tempfile::tempdir().unwrap();
        let one = Store::create(base.path(), "register", "20260101T000000").unwrap();
        let two = Store::create(base.path(), "register", "20260101T000000").unwrap();
        assert_ne!(one.folder(), two.folder());
        two.write("results.json", "{}").unwrap();
        assert_eq!(fs::read_to_string(base.path().join("latest/results.json")).unwrap(), "{}");
    }

    #[test]
    fn only_a_link_to_a_run_is_replaced_as_latest() {
        let base = tempfile::tempdir().unwrap();
        let latest = base.path().join("latest");
        let create = || Store::create(base.path(), "register", "20260101T000000.000Z").unwrap();
        fs::write(&latest, "1.2").unwrap();
        create();
        assert_eq!(fs::read_to_string(&latest).unwrap(), "1.2");
        for (target, stays) in
            [("releases/v2", true), ("20260101", true), ("old/20250101T000000.000Z-2", false)]
        {
            fs::remove_file(&latest).unwrap();
            std::os::unix::fs::symlink(target, &latest).unwrap();
            let store = create();
            assert_eq!(fs::read_link(&latest).unwrap() == Path::new(target), stays, "{target}");
            store.discard_if_unused(base.path());
            assert_eq!(latest.is_symlink(), stays, "{target}");
        }
    }

    #[test]
    fn a_store_that_cannot_be_made_is_named() {
        let base = tempfile::tempdir().unwrap();
        let file = base.path().join("file");
        fs::write(&file, "").unwrap();
        let error = format!("{:#}", Store::create(&file, "register", "t").unwrap_err());
        assert!(error.contains("file/register") && error.contains("--store"), "{error}");
    }

    #[test]
    fn read_only_directories_are_deleted_and_links_are_not_followed() {
        without_privileges(|| {
            let base = tempfile::tempdir().unwrap();
            let [data, own] = ["data", "own"].map(|name| base.path().join(name));
            fs::create_dir_all(data.join("a/b/c")).unwrap();
            fs::create_dir(&own).unwrap();
            std::os::unix::fs::symlink(&own, data.join("a/link")).unwrap();
            for (path, mode) in [(data.join("a/b"), 0), (data.join("a"), 0o555), (own.clone(), 0o555)] {
                fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
            }
            remove_tree(&data).unwrap();
            assert!(!data.exists() && own.metadata().unwrap().permissions().readonly());
        });
    }
}
