//! Applies the system calls of traced threads to the model of their data directories.

use super::{
    aio::Request,
    entered::Entered,
    inode::{Number, number},
    live::Gate,
    mirror::Place,
    readback::WHOLE,
    recorder::{CallRecord, State},
    tracked::Opened,
};
use crate::{
    durability::Sequence,
    trap::{
        errors::short_count,
        files::{self, Mapped, Operand},
    },
};
use nemesis::{After, Call};
use std::{
    fs, io,
    ops::Range,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// What is left to do when a call returns.
pub(super) enum Effect {
    Write(Opened),
    Resize(Opened),
    /// A hole is punched, or a range is moved or cloned.
    Remap(Opened),
    /// With their nodes, whether a file that loses its name there keeps one elsewhere, and whether it is a rename into or
    /// out of a data directory.
    Entries(Vec<(usize, Place)>, bool, bool),
    /// These files get a writable shared mapping.
    Map(Vec<Opened>),
    /// With the sequence at which it began.
    Sync(Synced, Sequence),
    /// The requests of an `io_submit`, and the end of its ring.
    Asynchronous(Vec<(Request, Effect)>, u64),
}

pub(super) enum Synced {
    Parts(Vec<Part>),
    /// A file of a data directory that no longer has a name.
    Deleted,
    Everything,
    /// All of these data directories.
    Directories(Vec<usize>),
}

/// Some bytes of a file.
pub(super) type Part = (Number, Range<u64>);

impl Effect {
    /// Whether other calls must wait for it, so that its effect can be read back.
    pub(super) fn is_exclusive(&self) -> bool {
        !matches!(self, Effect::Sync(..))
    }
}

impl State {
    /// The number of a mapped file, if it is polled or has a name.
    fn number_of(&self, mapped: &Mapped) -> Option<Number> {
        let by_path =
            mapped.path.as_ref().and_then(|path| fs::metadata(path).ok()).map(|about| number(&about));
        by_path.or_else(|| self.files.polled().find(|(_, inode)| *inode == mapped.inode))
    }

    /// The node and the name of a call's file. One that was opened under another name is found by its inode.
    fn locate(&self, call: &Entered, operand: Operand) -> Option<(usize, String)> {
        let by_path = files::locate(&call.arguments, operand).and_then(|path| {
            self.watches.iter().enumerate().find_map(|(node, watch)| Some((node, watch.name(&path)?)))
        });
        by_path.or_else(|| {
            let number = match operand {
                Operand::Descriptor(at) => number(&fs::metadata(call.descriptor(call.argument(at))).ok()?),
                Operand::Mapping(at) => {
                    self.number_of(&call.arguments.mapped(call.argument(at), 1).pop()?)?
                }
                Operand::Path(_) | Operand::At(_) => return None,
            };
            self.files.name(number).map(|(node, name)| (node, name.to_string_lossy().into_owned()))
        })
    }

    fn note_outside(&mut self, call: &Entered, file: Operand) {
        let Some(path) = files::locate(&call.arguments, file) else { return };
        let is_log = |fd| fs::read_link(call.descriptor(fd)).is_ok_and(|log| log == path);
        let is_cache = path.components().any(|part| part.as_os_str() == "__pycache__");
        let is_virtual = ["/dev", "/proc", "/sys"].iter().any(|top| path.starts_with(top));
        if !(is_virtual || is_cache || is_log(1) || is_log(2)) {
            State::note(&mut self.outside, path);
        }
    }

    /// The node, the class and the file of a call that is a crash point. A submission of asynchronous requests is named
    /// after the first. The error has the call if it writes to a file outside the data directories.
    pub(super) fn name_call(&self, call: &Entered) -> Result<(usize, Call, String), Option<Entered>> {
        let mut named = *call;
        let (class, operand) = match call.syscall() {
            Some(syscall) => (syscall.class, syscall.file),
            None if call.number == libc::SYS_io_submit => {
                let first = *call.requests().first().ok_or(None)?;
                named.arguments.values[0] = first.fd;
                (first.class, Operand::Descriptor(0))
            }
            None => return Err(None),
        };
        let (node, name) = self.locate(&named, operand).ok_or((class == Call::Write).then_some(named))?;
        match name == "." && class == Call::Create || class == Call::Read && !self.wants_reads() {
            true => Err(None),
            false => Ok((node, class, name)),
        }
    }

    /// The old path of a file that is renamed, and its name in the directory of this node.
    pub(super) fn source_of(&self, call: &Entered, node: usize) -> (Option<PathBuf>, Option<String>) {
        let source = call.syscall().and_then(|syscall| files::locate(&call.arguments, syscall.source?));
        let inside = source.as_ref().and_then(|source| self.watches[node].name(source));
        (source, inside)
    }

    /// Adds a call to the list if it is a crash point, and returns its position.
    pub(super) fn list(&mut self, call: &Entered) -> Option<usize> {
        let file = call.syscall().map_or(Operand::Descriptor(0), |it| it.file);
        let named = self.name_call(call).map_err(|outside| outside.inspect(|it| self.note_outside(it, file)));
        let (node, class, name) = named.ok().filter(|_| self.live.is_none() && !self.is_full())?;
        let (watch, syscall, (source, inside)) =
            (&self.watches[node], call.syscall(), self.source_of(call, node));
        let process =
            (!self.callers.is_empty()).then(|| crate::process_table::entry(call.arguments.thread as i32));
        let caller = process.flatten().and_then(|process| self.callers.get(&process.group));
        let after: After =
            watch.tripwire.follow(caller.map_or(&watch.node, |it| &it.node), class, &name, inside.as_deref());
        self.calls.push(CallRecord {
            node: watch.node.clone(),
            role: caller.and_then(|it| it.role.clone()),
            call: class,
            file: nemesis::masked(&name),
            path: name,
            source: inside.or(source.map(|source| source.to_string_lossy().into_owned())),
            after,
            bytes: None,
            detail: call.detail(),
            is_truncating_open: call.is_truncating_open(),
            needs_space: syscall.is_some_and(|syscall| watch.space.is_needed_by(&call.arguments, syscall)),
            watch: node,
            can_fail: syscall.is_some(),
            can_be_short: false,
            error: None,
        });
        Some(self.calls.len() - 1)
    }

    /// Notes what a call is about to do.
    pub(super) fn begin(&mut self, call: &Entered) -> io::Result<Option<Effect>> {
        let Some(syscall) = call.syscall() else { return self.begin_other(call) };
        let path = match syscall.file {
            Operand::Descriptor(at) => Some(call.descriptor(call.argument(at))),
            Operand::Mapping(_) => return self.begin_msync(call).map(Some),
            operand => files::locate(&call.arguments, operand),
        };
        let Some(path) = path else { return Ok(None) };
        let remaps = call.number == libc::SYS_ioctl
            || call.number == libc::SYS_fallocate
                && call.argument(1) as i32 & !libc::FALLOC_FL_KEEP_SIZE != 0;
        Ok(match syscall.class {
            _ if remaps => self.open_for_resize(&path)?.map(Effect::Remap),
            Call::Read => None,
            Call::Sync => self.begin_sync(&path)?,
            Call::Write if self.is_log(call) => None,
            Call::Write => self.files.open(&path)?.map(Effect::Write),
            Call::Truncate => self.open_for_resize(&path)?.map(Effect::Resize),
            // It may be truncated, but needs no entry.
            Call::Create if path.exists() => self.files.open(&path)?.map(Effect::Resize),
            _ => {
                let source = syscall.source.and_then(|it| files::locate(&call.arguments, it));
                self.begin_entries(source, path, syscall.class == Call::Rename)?
            }
        })
    }

    /// Whether a write appends to a standard stream that is not followed yet. Following logs would be slow.
    fn is_log(&self, call: &Entered) -> bool {
        let fd = call.written();
        matches!(fd, 1 | 2)
            && fs::metadata(call.descriptor(fd)).is_ok_and(|about| !self.files.is_followed(number(&about)))
            && call.arguments.manner(fd, 0).is_some_and(|manner| manner.appends)
    }

    /// What is cut off may come back, so the model must have it.
    fn open_for_resize(&mut self, path: &Path) -> io::Result<Option<Opened>> {
        let file = self.files.open(path)?;
        file.iter().try_for_each(|file| self.files.poll(file.number, WHOLE))?;
        Ok(file)
    }

    fn begin_entries(
        &mut self,
        source: Option<PathBuf>,
        path: PathBuf,
        is_rename: bool,
    ) -> io::Result<Option<Effect>> {
        let (mut places, mut nodes, mut is_linked) = (Vec::new(), Vec::new(), false);
        for path in source.into_iter().chain([path]) {
            let Some((parent, name)) = path.parent().zip(path.file_name()) else { continue };
            let directory =
                fs::metadata(parent).map_or(Ok(None), |about| self.files.resolve(parent, &about))?;
            nodes.push(directory.map(|(node, _)| node));
            let Some((node, directory)) = directory else { continue };
            self.note_losing_name(node, &path)?;
            if let Some(about) = fs::symlink_metadata(&path).ok().filter(fs::Metadata::is_file) {
                // A power failure may bring it back.
                self.files.poll(number(&about), WHOLE)?;
                is_linked |= about.nlink() > 1;
            }
            places.push((node, (directory, name.to_owned(), parent.canonicalize()?.join(name))));
        }
        let moves_out = matches!(nodes[..], [Some(from), to] if to != Some(from));
        let crosses = is_rename && matches!(nodes[..], [from, to] if from != to);
        Ok((!places.is_empty()).then_some(Effect::Entries(places, is_linked || moves_out, crosses)))
    }

    fn sync_of(&mut self, parts: Vec<Part>) -> io::Result<Effect> {
        parts.iter().try_for_each(|(number, bytes)| self.files.poll(*number, bytes.clone()))?;
        Ok(Effect::Sync(Synced::Parts(parts), self.files.sequence()))
    }

    fn begin_sync(&mut self, path: &Path) -> io::Result<Option<Effect>> {
        let Ok(about) = fs::metadata(path) else { return Ok(None) };
        self.files.resolve(path, &about)?;
        match about.nlink() == 0 && !self.files.is_followed(number(&about)) {
            true => Ok(Some(Effect::Sync(Synced::Deleted, self.files.sequence()))),
            false => self.sync_of(vec![(number(&about), WHOLE)]).map(Some),
        }
    }

    fn begin_msync(&mut self, call: &Entered) -> io::Result<Effect> {
        let all = call.arguments.mapped(call.argument(0), call.argument(1));
        // A file that is not known still commits the journal.
        let part = |mapped: Mapped| (self.number_of(&mapped).unwrap_or_default(), mapped.bytes);
        self.sync_of(all.into_iter().map(part).collect())
    }

    fn begin_other(&mut self, call: &Entered) -> io::Result<Option<Effect>> {
        let paths = match call.number {
            libc::SYS_io_submit => return self.begin_asynchronous(call),
            libc::SYS_sync | libc::SYS_syncfs => {
                self.files.poll_all()?;
                let synced = self.directories_of_sync(call).map_or(Synced::Everything, Synced::Directories);
                return Ok(Some(Effect::Sync(synced, self.files.sequence())));
            }
            libc::SYS_splice => {
                // It may block on its pipe, so other calls cannot wait for it.
                if let Some(file) = self.files.open(&call.descriptor(call.argument(2)))? {
                    if call.arguments.manner(call.argument(2), 0).is_some_and(|manner| manner.is_synchronous)
                    {
                        return Err(io::Error::other(
                            "`splice` to a file with O_SYNC or O_DSYNC cannot be followed",
                        ));
                    }
                    self.files.start_polling(file, false);
                }
                return Ok(None);
            }
            libc::SYS_mmap => vec![call.descriptor(call.argument(4))],
            libc::SYS_mprotect if self.has_mappings => {
                let all = call.arguments.mapped(call.argument(0), call.argument(1));
                all.into_iter().filter_map(|mapped| mapped.path).collect()
            }
            _ => vec![],
        };
        let files = paths
            .iter()
            .filter_map(|path| self.files.open(path).transpose())
            .collect::<io::Result<Vec<_>>>()?;
        self.has_mappings |= !files.is_empty();
        let is_writable = call.argument(2) as i32 & libc::PROT_WRITE != 0;
        let mapped = Operand::Descriptor(4);
        if is_writable && call.number == libc::SYS_mmap && self.locate(call, mapped).is_none() {
            self.note_outside(call, mapped);
        }
        Ok((is_writable && !files.is_empty()).then_some(Effect::Map(files)))
    }

    fn begin_asynchronous(&mut self, call: &Entered) -> io::Result<Option<Effect>> {
        let mut all = Vec::new();
        for request in call.requests() {
            let path = call.descriptor(request.fd);
            let effect = match request.class {
                Call::Sync => self.begin_sync(&path)?,
                _ => self.files.open(&path)?.map(Effect::Write),
            };
            all.extend(effect.map(|effect| (request, effect)));
        }
        Ok(call.ring_tail().filter(|_| !all.is_empty()).map(|tail| Effect::Asynchronous(all, tail)))
    }

    /// Reads back what a call has done. `result` is `None` if its thread has died. Returns what synchronous
    /// writes have written, which [`State::wrote_through`] then makes durable.
    pub(super) fn end(
        &mut self,
        call: &Entered,
        listed: Option<usize>,
        effect: Effect,
        result: Option<i64>,
    ) -> io::Result<Vec<Part>> {
        match effect {
            Effect::Write(_) if result == Some(0) => {}
            Effect::Write(file) => {
                let (count, len) =
                    (result.and_then(|count| u64::try_from(count).ok()), self.files.len(file.number));
                let Some((count, (offset, manner))) =
                    count.and_then(|it| Some((it, call.placement(it, len)?)))
                else {
                    return self.files.rewritten(&file, false).map(|()| Vec::new());
                };
                self.files.written(&file, offset..offset + count)?;
                if let Some(record) = listed.map(|at| &mut self.calls[at]) {
                    record.bytes = Some((offset, count));
                    record.can_be_short = ![libc::SYS_copy_file_range, files::SENDFILE]
                        .contains(&call.number)
                        && short_count(offset, count, len, manner.is_direct).is_some();
                }
                return Ok(Vec::from_iter(
                    manner.is_synchronous.then_some((file.number, offset..offset + count)),
                ));
            }
            Effect::Resize(file) => {
                let allocates =
                    call.number == libc::SYS_fallocate && call.argument(1) == 0 && result == Some(0);
                self.files
                    .resized(&file, allocates.then(|| call.argument(2).saturating_add(call.argument(3))))?;
            }
            Effect::Remap(file) => self.files.rewritten(&file, true)?,
            Effect::Entries(mut places, live_on, crosses) => {
                while let Some(&(node, _)) = places.first() {
                    let own = places.extract_if(.., |(other, _)| *other == node).map(|(_, place)| place);
                    let own = Vec::from_iter(own);
                    let is_move = crosses || own.iter().any(|(.., path)| self.is_linked_in(node, path));
                    self.files.entries_changed(node, own, live_on)?;
                    if let Some(live) = self.live.as_mut().filter(|_| is_move) {
                        let (disk, moves) = (&self.files.mirrors[node].disk, &mut live.directory(node).moves);
                        moves.push(self.files.sequence());
                        moves.retain(|it| disk.can_undo(*it));
                    }
                }
            }
            Effect::Map(files) => {
                for file in files {
                    self.files.named(file.number).and_then(|(node, _)| self.note_writer(node, call));
                    self.start_polling(file);
                }
            }
            Effect::Sync(synced, began) if result == Some(0) => match synced {
                Synced::Everything => self.files.synced_all(began),
                Synced::Directories(all) => {
                    all.into_iter().for_each(|at| self.files.mirrors[at].disk.sync_all(began))
                }
                Synced::Deleted => self.files.commit(began),
                Synced::Parts(all) => {
                    all.into_iter().for_each(|(number, bytes)| self.files.synced(number, bytes, began))
                }
            },
            Effect::Sync(Synced::Parts(all), _)
                if listed.is_some_and(|at| self.calls[at].abandons_pages()) =>
            {
                all.into_iter().for_each(|(number, _)| self.files.abandon(number));
            }
            Effect::Sync(..) => {}
            Effect::Asynchronous(all, tail) => return self.end_asynchronous(call, all, tail, result),
        }
        Ok(Vec::new())
    }

    /// Whether a new name in a data directory is a hard link to a file outside it. The program may go on to remove the
    /// old name, which is how a file is moved without replacing another.
    fn is_linked_in(&self, node: usize, path: &Path) -> bool {
        let is_foreign =
            |it: fs::Metadata| !it.is_dir() && it.nlink() > 1 && self.files.mirrors[node].id(&it).is_none();
        self.live.is_some() && fs::symlink_metadata(path).is_ok_and(is_foreign)
    }

    fn start_polling(&mut self, file: Opened) {
        self.note_polled(file.number);
        self.files.start_polling(file, true);
    }

    fn end_asynchronous(
        &mut self,
        call: &Entered,
        mut all: Vec<(Request, Effect)>,
        tail: u64,
        submitted: Option<i64>,
    ) -> io::Result<Vec<Part>> {
        all.retain(|(request, _)| submitted.is_none_or(|count| (request.position as i64) < count));
        let requests: Vec<Request> = all.iter().map(|(request, _)| *request).collect();
        let results = if submitted.is_some() { call.completions(tail, &requests)? } else { None };
        let mut synchronous = Vec::new();
        for (at, (request, effect)) in all.into_iter().enumerate() {
            let result = results.as_ref().map(|results| results[at]);
            match (effect, result.zip(call.arguments.manner(request.fd, request.flags))) {
                (Effect::Write(file), Some((count @ 0.., manner))) => {
                    let offset = if manner.appends { self.files.len(file.number) } else { request.offset };
                    let bytes = offset..offset + count as u64;
                    self.files.written(&file, bytes.clone())?;
                    synchronous.extend(manner.is_synchronous.then_some((file.number, bytes)));
                }
                (Effect::Write(file), _) => self.files.rewritten(&file, false)?,
                // Buffered writes that come before it in the submission have ended when it begins.
                (Effect::Sync(synced, _), _) => {
                    drop(self.end(call, None, Effect::Sync(synced, self.files.sequence()), result)?)
                }
                _ => {}
            }
        }
        Ok(synchronous)
    }

    /// The gate at which a synchronous write waits before it counts as durable, as a sync would.
    pub(super) fn gate_of(&self, parts: &[Part]) -> Option<Gate> {
        let mut directories = parts.iter().filter_map(|(number, _)| Some(self.files.named(*number)?.0));
        directories.find_map(|at| self.live.as_ref()?.sync_gate(at, &self.files.mirrors[at].disk))
    }

    pub(super) fn wrote_through(&mut self, parts: Vec<Part>) {
        parts.into_iter().for_each(|(number, bytes)| self.files.synced(number, bytes, self.files.sequence()));
    }
}
