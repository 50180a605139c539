//! What keeps a power failure from being carried out on the real files. A rewrite would then damage something outside
//! the directory, or leave a state that no disk would. The files stay as they are, and the run has no verdict.

use super::{
    Image,
    image::{Body, Item},
    live::Directory,
    mirror::Mirror,
};
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

/// How long the children of a killed node may take to end.
const LAST_EXIT: Duration = Duration::from_secs(2);

/// Why a directory, which is as `now`, cannot be turned into `left`. Nodes have also written the files `outside`.
pub(super) fn find(
    (mirror, known): (&Mirror, &Directory),
    (now, left): (&Image, &Image),
    outside: &BTreeSet<PathBuf>,
) -> Option<String> {
    if mirror.has_assumed_commit {
        return Some("its entries were changed by a process that is not traced".to_owned());
    } else if known.moves.iter().any(|sequence| mirror.disk.can_undo(*sequence)) {
        return Some(
            "a file was moved into it or out of it without a sync, which cannot be undone from within it"
                .to_owned(),
        );
    }
    let (real, touched) = (|item: &Item| mirror.root.join(&item.path), left.touched(now));
    let returning =
        || left.items.iter().filter(|it| it.inode.is_some_and(|id| touched.recreated.contains(&id)));
    if let Some(item) = returning().find(|it| it.inode.is_some_and(|id| known.with_attributes.contains(&id)))
    {
        return Some(format!("{} would lose its extended attributes", item.path.display()));
    }
    now.items.iter().find_map(|item| {
        let is_recreated = touched.recreated.contains(&item.inode?);
        let names = || now.items.iter().filter(|it| it.inode == item.inode).count() as u64;
        let why = match item.body {
            Body::SymbolicLink(_) => {
                let target = real(item).canonicalize().ok().filter(|it| !it.starts_with(&mirror.root))?;
                outside.iter().find(|it| it.starts_with(&target) && it.is_file())?;
                "leads to files outside it that a node has written"
            }
            _ if !is_recreated && !touched.patched.contains(&item.inode?) => return None,
            Body::File(_)
                if fs::metadata(real(item)).is_ok_and(|it| it.nlink() > 1 && it.nlink() > names()) =>
            {
                "has a hard link outside it"
            }
            _ if is_recreated && has_extended_attributes(&real(item)) => "would lose its extended attributes",
            _ => return None,
        };
        Some(format!("{} {why}", item.path.display()))
    })
}

/// Whether a file has one that a program may have set. The system gives a new file its security labels again.
pub(super) fn has_extended_attributes(path: &Path) -> bool {
    let mut names = [0; 4096];
    let length = rustix::fs::llistxattr(path, &mut names[..]).unwrap_or(0);
    names[..length].split(|byte| *byte == 0).any(|name| name.starts_with(b"user."))
}

/// Waits until no process has a file of a directory open for writing, or mapped so.
pub(super) fn await_no_writer(directory: &Path) -> io::Result<()> {
    let (root, deadline) = (directory.canonicalize()?, Instant::now() + LAST_EXIT);
    loop {
        let mut others = crate::process_table::all().into_iter().map(|process| process.pid);
        match others.find(|pid| *pid as u32 != std::process::id() && writes_below(*pid, &root)) {
            None => return Ok(()),
            Some(pid) if Instant::now() > deadline => {
                return Err(io::Error::other(format!("the process {pid} can still write to its files")));
            }
            Some(_) => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}

fn writes_below(pid: i32, root: &Path) -> bool {
    let is_open = |link: PathBuf| {
        let is_writable = || fs::symlink_metadata(&link).is_ok_and(|it| it.mode() & 0o200 != 0);
        fs::read_link(&link).is_ok_and(|file| file.starts_with(root) && is_writable() && file.is_file())
    };
    let is_mapped = |line: &str| {
        let is_shared = line.split(' ').nth(1).is_some_and(|mode| mode.contains('w') && mode.ends_with('s'));
        is_shared && line.find('/').is_some_and(|at| Path::new(&line[at..]).starts_with(root))
    };
    fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten().map(|it| it.path()).any(is_open)
        || fs::read_to_string(format!("/proc/{pid}/maps")).is_ok_and(|maps| maps.lines().any(is_mapped))
}
