//! What the tester and a pod send each other.
//!
//! To the pod: an [`Order`] in one line, an archive of the inputs, then [`ALIVE`] or [`STOP`] every
//! second. To the tester: one archive, which grows as runs end. Archives are gzipped tar files of
//! regular files and directories.

use anyhow::{Context, Result, ensure};
use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Component, Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};
use tar::{EntryType, Header};

pub(super) const BEAT: Duration = Duration::from_secs(1);
pub(super) const ALIVE: u8 = b'.';
/// Asks for what Ctrl-C does.
pub(super) const STOP: u8 = b'!';
/// The message with a shard's record. It follows the runs that it mentions.
pub(super) const RECORD: &str = "record";
/// The last message, with the shard's exit code.
pub(super) const EXIT: &str = "exit";
pub(super) const HEARTBEAT: &str = "alive";
const FILES: &str = "files";

/// What a pod is to run. It has secrets, and so no `Debug`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Order {
    /// The tester's version.
    pub(crate) version: String,
    /// The command line after the program's name, without `--store` and `--json`.
    pub(crate) arguments: Vec<String>,
    /// The tester's working directory.
    pub(crate) directory: PathBuf,
    pub(crate) environment: BTreeMap<String, String>,
    /// The length of the archive that follows.
    pub(crate) input_bytes: u64,
}

pub(super) struct Sender<W: Write>(tar::Builder<GzEncoder<W>>);

impl<W: Write> Sender<W> {
    pub(super) fn new(to: W) -> Self {
        Sender(tar::Builder::new(GzEncoder::new(to, Compression::fast())))
    }

    fn append(
        &mut self,
        name: &Path,
        kind: EntryType,
        mode: u32,
        size: u64,
        data: impl Read,
    ) -> io::Result<()> {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_size(size);
        self.0.append_data(&mut header, name, data)
    }

    /// Sends a message at once, with all that came before it.
    pub(super) fn message(&mut self, name: &str, text: &[u8]) -> io::Result<()> {
        self.append(name.as_ref(), EntryType::Regular, 0o600, text.len() as u64, text)?;
        self.0.get_mut().flush()
    }

    /// Sends a file or an empty directory under a relative name.
    pub(super) fn file(&mut self, path: &Path, name: &Path) -> io::Result<()> {
        let (about, name) = (fs::metadata(path)?, Path::new(FILES).join(name));
        if about.is_dir() {
            return self.append(&name, EntryType::Directory, 0o755, 0, io::empty());
        }
        let file = File::open(path)?;
        // The announced size is sent even if the file changes meanwhile.
        let size = file.metadata()?.len();
        self.append(
            &name,
            EntryType::Regular,
            about.permissions().mode(),
            size,
            file.chain(io::repeat(0)).take(size),
        )
    }

    pub(super) fn finish(self) -> io::Result<W> {
        self.0.into_inner()?.finish()
    }
}

/// Unpacks the files of an archive below `directory`, and passes each complete message to `on_message`,
/// until that returns false.
pub(super) fn receive(
    from: impl Read,
    directory: &Path,
    mut on_message: impl FnMut(&str, &[u8]) -> Result<bool>,
) -> Result<()> {
    for entry in tar::Archive::new(GzDecoder::new(from)).entries()? {
        let mut entry = entry?;
        let (name, kind, size) = (entry.path()?.into_owned(), entry.header().entry_type(), entry.size());
        let plain = name.components().all(|part| matches!(part, Component::Normal(_)));
        ensure!(plain && (kind.is_file() || kind.is_dir()), "the archive has the entry {}", name.display());
        let Ok(path) = name.strip_prefix(FILES).map(|name| directory.join(name)) else {
            let mut text = Vec::new();
            ensure!(entry.read_to_end(&mut text)? as u64 == size, "the archive ends within a message");
            if on_message(&name.to_string_lossy(), &text)? {
                continue;
            }
            break;
        };
        let mut unpack = || {
            if kind.is_dir() {
                return Ok(fs::create_dir_all(&path)?);
            }
            fs::create_dir_all(path.parent().unwrap_or(directory))?;
            // An earlier version of the file stays until this one is complete.
            let (part, mode) = (directory.join(".part"), entry.header().mode()? & 0o755 | 0o600);
            let mut file = File::options().write(true).create_new(true).mode(mode).open(&part)?;
            ensure!(io::copy(&mut entry, &mut file)? == size, "the archive ends within it");
            Ok(fs::rename(part, &path)?)
        };
        unpack().with_context(|| format!("cannot unpack {}", path.display()))?;
    }
    Ok(())
}

/// Counts the beats since a reader last had data.
#[derive(Clone, Default)]
pub(super) struct Silence(Arc<AtomicU32>);

impl Silence {
    /// Counts a beat, and returns how long the silence has lasted.
    pub(super) fn beat(&self) -> Duration {
        BEAT * self.0.fetch_add(1, Relaxed)
    }

    pub(super) fn of<R: Read>(&self, reader: R) -> impl Read + use<R> {
        struct Watched<R>(R, Silence);
        impl<R: Read> Read for Watched<R> {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                self.0.read(buffer).inspect(|_| self.1.0.store(0, Relaxed))
            }
        }
        Watched(reader, self.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn received(archive: &[u8], directory: &Path) -> (Result<()>, Vec<String>) {
        let mut messages = Vec::new();
        let result = receive(archive, directory, |_, text| {
            messages.push(String::from_utf8_lossy(text).into_owned());
            Ok(true)
        });
        (result, messages)
    }

    #[test]
    fn a_stream_that_breaks_delivers_what_was_complete() {
        let from = tempfile::tempdir().unwrap();
        let script = from.path().join("script");
        fs::write(&script, "text").unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o4755)).unwrap();
        let mut sender = Sender::new(Vec::new());
        sender.file(&script, "a/script".as_ref()).unwrap();
        sender.message(RECORD, b"first").unwrap();
        let flushed = sender.0.get_ref().get_ref().len();
        sender.message(RECORD, b"second").unwrap();
        let archive = sender.finish().unwrap();
        for end in flushed..=archive.len() {
            let to = tempfile::tempdir().unwrap();
            let messages = received(&archive[..end], to.path()).1;
            assert!(
                messages == ["first"] && end < archive.len() || messages == ["first", "second"],
                "{messages:?}"
            );
            let copy = to.path().join("a/script");
            assert_eq!(fs::read_to_string(&copy).unwrap(), "text");
            assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o7100, 0o100);
        }
    }

    #[test]
    fn nothing_is_unpacked_outside_the_directory() {
        for (name, kind) in [("files/../out", EntryType::Regular), ("files/link", EntryType::Symlink)] {
            let mut header = Header::new_gnu();
            header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
            header.set_entry_type(kind);
            header.set_size(0);
            header.set_cksum();
            let mut sender = Sender::new(Vec::new());
            sender.0.append(&header, io::empty()).unwrap();
            let to = tempfile::tempdir().unwrap();
            let error = received(&sender.finish().unwrap(), &to.path().join("in")).0.unwrap_err();
            assert_eq!(error.to_string(), format!("the archive has the entry {name}"));
            assert_eq!(fs::read_dir(to.path()).unwrap().count(), 0);
        }
    }
}
