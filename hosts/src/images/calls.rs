//! Applies the system calls of traced threads to the model of their data directories.

use super::{
    disk::Id,
    file::Sequence,
    mirror::{Mirror, Unseen},
    recorder::{CallRecord, State},
};
use crate::trap::files::{self, Arguments, Operand, SYSCALLS, Syscall};
use libc::c_long;
use nemesis::{After, Call};
use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fs::{self, File, Metadata},
    io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

/// The calls that matter but are no crash points. With an argument and bits, only if it has one of those.
pub(super) const OTHERS: &[(c_long, Option<(usize, u32)>)] = &[
    (libc::SYS_sync, None),
    (libc::SYS_syncfs, None),
    (libc::SYS_io_submit, None),
    (libc::SYS_splice, None),
    (libc::SYS_mmap, Some((3, libc::MAP_SHARED as u32))),
    (libc::SYS_mprotect, Some((2, libc::PROT_WRITE as u32))),
];

/// A thread that is about to make a system call.
#[derive(Clone, Copy)]
pub(super) struct Entered {
    pub(super) number: c_long,
    pub(super) arguments: Arguments,
}

/// What is left to do when a call returns.
pub(super) enum Effect {
    Write {
        file: Opened,
        len_before: u64,
    },
    Resize(Opened),
    /// A hole is punched or a range is moved.
    Rearrange(Opened),
    Entries(Vec<(usize, Id, OsString, PathBuf)>),
    /// These files get a writable shared mapping.
    Map(Vec<(usize, Id, String)>),
    /// With the position of each disk when it began.
    Sync(Synced, Vec<Sequence>),
}

pub(super) enum Synced {
    Inodes(Vec<(usize, Id)>),
    /// A file in a data directory that no longer has a name.
    Deleted,
    Everything,
}

/// A file of the model, and the real one.
pub(super) struct Opened {
    node: usize,
    id: Id,
    real: File,
}

impl Effect {
    /// Whether other calls must wait for it, so that its effect can be read back.
    pub(super) fn is_exclusive(&self) -> bool {
        !matches!(self, Effect::Sync(..))
    }
}

impl Entered {
    fn syscall(&self) -> Option<&'static Syscall> {
        SYSCALLS.iter().find(|syscall| syscall.number == self.number)
    }

    fn argument(&self, at: usize) -> u64 {
        self.arguments.values[at]
    }

    fn descriptor(&self, fd: u64) -> PathBuf {
        format!("/proc/{}/fd/{}", self.arguments.thread, fd as i32).into()
    }

    /// The position and the flags of an open file.
    fn description(&self, fd: u64) -> Option<(u64, i32)> {
        let info =
            fs::read_to_string(format!("/proc/{}/fdinfo/{}", self.arguments.thread, fd as i32)).ok()?;
        let field = |name| info.lines().find_map(|line| Some(line.strip_prefix(name)?.trim()));
        Some((field("pos:")?.parse().ok()?, i32::from_str_radix(field("flags:")?, 8).ok()?))
    }

    /// The descriptor that a write goes to.
    fn written(&self) -> u64 {
        self.argument(if self.number == libc::SYS_copy_file_range { 2 } else { 0 })
    }

    /// Where a write of `count` bytes began, once it has returned, and whether it was synchronous.
    fn placement(&self, count: u64, len_before: u64) -> Option<(u64, bool)> {
        let (position, flags) = self.description(self.written())?;
        let own = if self.number == libc::SYS_pwritev2 { self.argument(5) as i32 } else { 0 };
        let offset = match self.number {
            _ if flags & libc::O_APPEND != 0 || own & libc::RWF_APPEND != 0 => len_before,
            libc::SYS_pwrite64 | libc::SYS_pwritev | libc::SYS_pwritev2 if self.argument(3) != u64::MAX => {
                self.argument(3)
            }
            libc::SYS_copy_file_range if self.argument(3) != 0 => {
                self.arguments.word(self.argument(3))?.checked_sub(count)?
            }
            _ => position.checked_sub(count)?,
        };
        // `O_SYNC` includes the bit of `O_DSYNC`.
        Some((offset, flags & libc::O_DSYNC != 0 || own & (libc::RWF_DSYNC | libc::RWF_SYNC) != 0))
    }

    /// Whether it is certain to change no file, like most writes.
    pub(super) fn is_irrelevant(&self) -> bool {
        self.syscall().is_some_and(|syscall| syscall.class == Call::Write)
            && !fs::metadata(self.descriptor(self.written())).is_ok_and(|about| about.is_file())
    }

    /// The requests of an `io_submit` that write: their descriptors.
    fn asynchronous_writes(&self) -> Vec<u64> {
        // In a `struct iocb`, the third word has the opcode and the descriptor.
        const WRITES: [u16; 2] = [1, 8];
        let word = |at| self.arguments.word(at);
        let requests =
            (0..self.argument(1).min(1 << 16)).map_while(|at| word(word(self.argument(2) + 8 * at)? + 16));
        requests.filter(|word| WRITES.contains(&(*word as u16))).map(|word| word >> 32).collect()
    }
}

/// The inode numbers of the files to which any of these threads can write through a shared mapping.
pub(super) fn writable_mappings(threads: impl Iterator<Item = i32>) -> BTreeSet<u64> {
    let (mut processes, mut inodes) = (BTreeSet::new(), BTreeSet::new());
    for thread in threads {
        let read = |name| fs::read(format!("/proc/{thread}/{name}")).unwrap_or_default();
        let status = String::from_utf8_lossy(&read("status")).into_owned();
        let process = status.lines().find(|line| line.starts_with("Tgid:")).map(str::to_owned);
        // A thread that has ended shows no mappings, although its process may have some.
        let maps = if processes.contains(&process) { Vec::new() } else { read("maps") };
        processes.extend((!maps.is_empty()).then_some(process));
        for line in maps.split(|byte| *byte == b'\n') {
            let fields: Vec<&[u8]> = line.splitn(6, |byte| *byte == b' ').collect();
            if let [_, [_, b'w', _, b's'], _, _, inode, path] = fields[..] {
                // On an overlay the two numbers may differ.
                inodes.extend(str::from_utf8(inode).ok().and_then(|inode| inode.parse::<u64>().ok()));
                inodes.extend(
                    fs::metadata(OsStr::from_bytes(path.trim_ascii_start())).map(|about| about.ino()),
                );
            }
        }
    }
    inodes
}

impl State {
    fn mirror(&mut self, node: usize) -> &mut Mirror {
        &mut self.nodes[node].1
    }

    fn find(&self, about: &Metadata) -> Option<(usize, Id)> {
        self.nodes.iter().enumerate().find_map(|(node, (_, mirror))| Some((node, mirror.id(about)?)))
    }

    /// The inode that a path leads to, if it is in a data directory.
    fn resolve(&mut self, path: &Path) -> io::Result<Option<(usize, Id, Metadata)>> {
        let Ok(about) = fs::metadata(path) else { return Ok(None) };
        if self.find(&about).is_none()
            && let Ok(real) = path.canonicalize()
            && let Some(node) = self.nodes.iter().position(|(_, mirror)| real.starts_with(&mirror.root))
        {
            // No traced call has made it.
            self.mirror(node).scan()?;
        }
        Ok(self.find(&about).map(|(node, id)| (node, id, about)))
    }

    fn open(&mut self, path: &Path) -> io::Result<Option<Opened>> {
        let Some((node, id, about)) = self.resolve(path)?.filter(|(.., about)| about.is_file()) else {
            return Ok(None);
        };
        if !self.mirror(node).is_unseen(id) {
            self.mirror(node).refresh(id, path, &about)?;
        }
        Ok(Some(Opened { node, id, real: File::open(path)? }))
    }

    /// Those of the files that are in a data directory, with their names.
    fn named(&mut self, paths: &[PathBuf]) -> io::Result<Vec<(usize, Id, String)>> {
        let mut all = Vec::new();
        for path in paths {
            if let Some((node, id, _)) = self.resolve(path)?.filter(|(.., about)| about.is_file()) {
                let name = path.canonicalize().ok().and_then(|path| self.nodes[node].0.name(&path));
                all.push((node, id, nemesis::masked(&name.unwrap_or_default())));
            }
        }
        Ok(all)
    }

    fn mark_unseen(&mut self, files: Vec<(usize, Id, String)>, is_only_mapped: bool) {
        for (node, id, name) in files {
            self.mirror(node).mark_unseen(id, Unseen { name, is_only_mapped });
        }
    }

    /// Adds a call to the list if it is a crash point, and returns its position.
    pub(super) fn list(&mut self, call: &Entered) -> Option<usize> {
        let syscall = call.syscall()?;
        let path = files::locate(&call.arguments, syscall.file)?;
        let Some((watch, name)) = self.nodes.iter().find_map(|(watch, _)| Some((watch, watch.name(&path)?)))
        else {
            let is_log = |fd| fs::read_link(call.descriptor(fd)).is_ok_and(|log| log == path);
            let is_cache = path.components().any(|part| part.as_os_str() == "__pycache__");
            let is_virtual = ["/dev", "/proc", "/sys"].iter().any(|top| path.starts_with(top));
            if syscall.class == Call::Write && !(is_virtual || is_cache || is_log(1) || is_log(2)) {
                State::note(&mut self.outside, path);
            }
            return None;
        };
        if name == "." && syscall.class == Call::Create || self.is_full() {
            return None;
        }
        let source = syscall.source.and_then(|source| watch.name(&files::locate(&call.arguments, source)?));
        let after: After = watch.tripwire.follow(&watch.node, syscall.class, &name, source.as_deref());
        let (node, file) = (watch.node.clone(), nemesis::masked(&name));
        self.calls.push(CallRecord {
            node,
            call: syscall.class,
            path: name,
            source,
            file,
            after,
            bytes: None,
        });
        Some(self.calls.len() - 1)
    }

    /// Notes what a call is about to do.
    pub(super) fn begin(&mut self, call: &Entered) -> io::Result<Option<Effect>> {
        let Some(syscall) = call.syscall() else { return self.begin_other(call) };
        let path = match syscall.file {
            Operand::Descriptor(at) => Some(call.descriptor(call.argument(at))),
            operand => files::locate(&call.arguments, operand),
        };
        if syscall.class == Call::Sync {
            return self.begin_sync(call, path).map(Some);
        }
        let Some(path) = path else { return Ok(None) };
        let rearranges =
            call.number == libc::SYS_fallocate && call.argument(1) as i32 & !libc::FALLOC_FL_KEEP_SIZE != 0;
        Ok(match syscall.class {
            Call::Write => self.open(&path)?.map(|file| Effect::Write {
                len_before: file.real.metadata().map_or(0, |about| about.len()),
                file,
            }),
            Call::Truncate if rearranges => self.open(&path)?.map(Effect::Rearrange),
            Call::Truncate => self.open(&path)?.map(Effect::Resize),
            // It may be truncated, but needs no entry.
            Call::Create if path.exists() => self.open(&path)?.map(Effect::Resize),
            _ => {
                let source = syscall.source.and_then(|source| files::locate(&call.arguments, source));
                let mut entries = Vec::new();
                for path in source.into_iter().chain([path]) {
                    if let Some((parent, name)) = path.parent().zip(path.file_name())
                        && let Some((node, directory, _)) = self.resolve(parent)?
                    {
                        entries.push((node, directory, name.to_owned(), parent.canonicalize()?.join(name)));
                    }
                }
                Some(entries).filter(|entries| !entries.is_empty()).map(Effect::Entries)
            }
        })
    }

    fn positions(&self) -> Vec<Sequence> {
        self.nodes.iter().map(|(_, mirror)| mirror.disk.sequence()).collect()
    }

    fn begin_sync(&mut self, call: &Entered, path: Option<PathBuf>) -> io::Result<Effect> {
        let paths = match call.number {
            libc::SYS_msync => call.arguments.mapped(call.argument(0), call.argument(1)),
            _ => Vec::from_iter(path),
        };
        let mut inodes = Vec::new();
        for path in &paths {
            inodes.extend(self.resolve(path)?.map(|(node, id, _)| (node, id)));
        }
        let is_deleted = paths.iter().any(|path| fs::metadata(path).is_ok_and(|about| about.nlink() == 0));
        Ok(Effect::Sync(if is_deleted { Synced::Deleted } else { Synced::Inodes(inodes) }, self.positions()))
    }

    fn begin_other(&mut self, call: &Entered) -> io::Result<Option<Effect>> {
        let paths = match call.number {
            libc::SYS_io_submit => {
                call.asynchronous_writes().into_iter().map(|fd| call.descriptor(fd)).collect()
            }
            libc::SYS_splice => vec![call.descriptor(call.argument(2))],
            libc::SYS_mmap => vec![call.descriptor(call.argument(4))],
            libc::SYS_mprotect if self.has_mappings => {
                call.arguments.mapped(call.argument(0), call.argument(1))
            }
            libc::SYS_sync | libc::SYS_syncfs => {
                return Ok(Some(Effect::Sync(Synced::Everything, self.positions())));
            }
            _ => vec![],
        };
        let files = self.named(&paths)?;
        if !matches!(call.number, libc::SYS_mmap | libc::SYS_mprotect) {
            self.mark_unseen(files, false);
            return Ok(None);
        }
        self.has_mappings |= !files.is_empty();
        let is_writable = call.argument(2) as i32 & libc::PROT_WRITE != 0;
        Ok((is_writable && !files.is_empty()).then_some(Effect::Map(files)))
    }

    /// Reads back what a call has done. `result` is `None` if its thread has died. Returns the file of a
    /// synchronous write, which [`State::wrote_through`] then makes durable.
    pub(super) fn end(
        &mut self,
        call: &Entered,
        listed: Option<usize>,
        effect: Effect,
        result: Option<i64>,
    ) -> io::Result<Option<(usize, Id)>> {
        let read_again = |state: &mut State, Opened { node, id, real }: Opened| {
            let path = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&real));
            state.mirror(node).read_again(id, path.as_ref()).map(|_| None)
        };
        match effect {
            Effect::Write { .. } if result == Some(0) => {}
            Effect::Write { file, len_before } => {
                let count = result.and_then(|count| u64::try_from(count).ok());
                let placed = count.and_then(|count| Some((count, call.placement(count, len_before)?)));
                let Some((count, (offset, is_synchronous))) = placed else { return read_again(self, file) };
                self.mirror(file.node).written(file.id, &file.real, offset..offset + count)?;
                listed.into_iter().for_each(|at| self.calls[at].bytes = Some((offset, count)));
                return Ok(is_synchronous.then_some((file.node, file.id)));
            }
            Effect::Resize(file) => self.mirror(file.node).written(file.id, &file.real, 0..0)?,
            Effect::Rearrange(file) => return read_again(self, file),
            Effect::Entries(entries) => {
                for (node, (_, mirror)) in self.nodes.iter_mut().enumerate() {
                    let own = entries.iter().filter(|entry| entry.0 == node).cloned();
                    mirror.entries_changed(
                        own.map(|(_, directory, name, path)| (directory, name, path)).collect(),
                    )?;
                }
            }
            Effect::Sync(synced, positions) if result == Some(0) => {
                for (node, ((_, mirror), position)) in self.nodes.iter_mut().zip(positions).enumerate() {
                    match &synced {
                        Synced::Everything => mirror.disk.sync_all(position),
                        Synced::Deleted => mirror.disk.commit(position),
                        // A file outside may be on the same file system.
                        Synced::Inodes(inodes) if inodes.is_empty() => mirror.disk.synced_anything(position),
                        Synced::Inodes(inodes) => {
                            inodes
                                .iter()
                                .filter(|it| it.0 == node)
                                .for_each(|it| mirror.disk.sync(it.1, position));
                        }
                    }
                }
            }
            Effect::Map(files) => self.mark_unseen(files, true),
            Effect::Sync(..) => {}
        }
        Ok(None)
    }

    pub(super) fn wrote_through(&mut self, (node, id): (usize, Id)) {
        let disk = &mut self.mirror(node).disk;
        disk.file_mut(id).into_iter().for_each(super::file::File::sync_last);
        disk.synced_anything(disk.sequence());
    }
}
