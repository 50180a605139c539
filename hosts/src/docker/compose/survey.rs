//! Looks through the host paths of a project for what a copy cannot make private: a running database, a socket, or more
//! data than the limit. It changes nothing.

use super::{
    host::Host,
    open_files::OpenFiles,
    private::Private,
    review::{Remedy, Review},
};
use crate::{agent::copy::Tree, store::is_run_directory};
use std::{
    collections::BTreeMap,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
};
use walkdir::WalkDir;

/// A directory with one of these entries belongs to a database or a broker.
const MARKERS: &str = "LOCK PG_VERSION WiredTiger .minio.sys appendonly.aof appendonlydir aria_log_control dump.rdb ibdata1 \
                       lock.mdb meta.properties mnesia node.lock raft.db version-2 wal";
/// Editors, loggers and build tools keep such files open or locked, and any copy of them will do.
const HARMLESS_ENDINGS: &str = ".err .lck lock .log .out .pid .swo .swp .txt";

/// Adds the obstacles to the review.
pub(super) fn check(private: &mut Private, host: &Host, limit_mb: u64) {
    let review = &mut private.review;
    for directory in &private.read_only {
        let entries = WalkDir::new(directory)
            .into_iter()
            .filter_entry(|it| !is_run_directory(it.path()) && it.file_name() != ".git");
        if let Some(socket) =
            entries.flatten().find(|it| it.file_type().is_socket() || it.file_type().is_fifo())
        {
            let why = format!(
                "even through a read-only mount, {} leads to a program of yours",
                host.name_of(socket.path())
            );
            review.refuse(&host.name_of(directory), Remedy::ShareOrEmpty, why);
        }
    }
    if private.copies.is_empty() {
        return;
    }
    let (open, mut sizes) = (OpenFiles::of_other_processes(), BTreeMap::new());
    let mut room = Some(limit_mb.saturating_mul(1 << 20));
    for tree in private.copies.iter().filter(|tree| tree.exists) {
        let mut usage = Usage::default();
        usage.databases.extend(
            host.server_data
                .iter()
                .filter(|it| it.starts_with(&tree.source) && !tree.leaves_out(it))
                .cloned(),
        );
        for entry in tree.walk(&tree.source) {
            let entry = match entry {
                Ok(entry) => entry,
                // A server's data often belongs to the server's own user.
                Err(error) => {
                    let is_denied =
                        error.io_error().is_some_and(|it| it.kind() == std::io::ErrorKind::PermissionDenied);
                    usage.databases.extend(
                        error.path().filter(|it| is_denied && !tree.leaves_out(it)).map(Path::to_owned),
                    );
                    continue;
                }
            };
            let (path, name) = (entry.path(), entry.file_name().to_string_lossy());
            if MARKERS.split_whitespace().any(|marker| marker == name)
                && entry.depth() > 0
                && !tree.leaves_out(path)
            {
                usage.databases.extend(path.parent().map(Path::to_owned));
            }
            let Some(file) = entry.metadata().ok().filter(|file| file.is_file() && !tree.leaves_out(path))
            else {
                continue;
            };
            if open.is_updated_in_place(path, &file) {
                let is_data = file.len() > 0 && !HARMLESS_ENDINGS.split(' ').any(|end| name.ends_with(end));
                usage.held.push((path.to_owned(), is_data));
            }
            let top = path.ancestors().nth(entry.depth().saturating_sub(1)).unwrap_or(path);
            *sizes.entry(top.to_owned()).or_insert(0) += file.len();
            room = room.and_then(|room| room.checked_sub(file.len()));
            if room.is_none() {
                break;
            }
        }
        usage.refuse_running_databases(tree, host, review);
    }
    if let Some((largest, _)) = sizes.iter().filter(|_| room.is_none()).max_by_key(|(_, size)| **size) {
        let why = format!(
            "with it, the bind mounts exceed the {limit_mb} MiB that `bounds.copy-mb` allows to copy"
        );
        review.refuse(&host.name_of(largest), Remedy::ShareOrEmpty, why);
    }
}

#[derive(Default)]
struct Usage {
    /// Their directories, whether or not they run.
    databases: Vec<PathBuf>,
    /// The files that a process has locked or opened for updates, and whether each holds data itself.
    held: Vec<(PathBuf, bool)>,
}

impl Usage {
    fn refuse_running_databases(mut self, tree: &Tree, host: &Host, review: &mut Review) {
        let is_project = |path: &Path| host.directory.starts_with(path);
        // A container that mounts the whole project is no sign that a database within it runs.
        let container = |path: &Path| {
            host.mounted
                .iter()
                .rfind(|(mount, _)| path.starts_with(mount) && !is_project(mount))
                .map(|(_, name)| name)
        };
        self.databases.retain(|directory| {
            !is_project(directory)
                && (container(directory).is_some() || self.held.iter().any(|it| it.0.starts_with(directory)))
        });
        self.databases.extend(self.held.into_iter().filter(|(_, is_data)| *is_data).map(|(path, _)| path));
        self.databases.sort();
        let mut refused = Tree { left_out: vec![], ..tree.clone() };
        for path in &self.databases {
            if !refused.leaves_out(path) {
                let user = container(path)
                    .map_or("another process".to_owned(), |name| format!("your container {name}"));
                let why = format!(
                    "{user} keeps a running database in it, so a copy would not be consistent. Never share it while that runs."
                );
                review.refuse(&host.name_of(path), Remedy::Empty, why);
                refused.left_out.extend(path.strip_prefix(&tree.source).map(Path::to_owned));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn running_databases_sockets_and_large_files_are_obstacles() {
        let directory = tempfile::tempdir().unwrap();
        let here = directory.path().canonicalize().unwrap();
        for file in
            ["pg/PG_VERSION", "pg/base/PG_VERSION", "stopped/ibdata1", "dump.rdb", "media/film", "sockets/a"]
        {
            fs::create_dir_all(here.join(file).parent().unwrap()).unwrap();
            fs::File::create(here.join(file))
                .unwrap()
                .set_len(if file == "media/film" { 2 << 20 } else { 1 })
                .unwrap();
        }
        let _socket = std::os::unix::net::UnixListener::bind(here.join("sockets/db")).unwrap();
        let mounted = [(here.clone(), "app".to_owned()), (here.join("pg"), "db".to_owned())].into();
        let host = Host { directory: here.clone(), mounted, ..Host::default() };
        let obstacles = |left_out: &[&str], read_only: &str, limit_mb| {
            let tree = Tree {
                source: here.clone(),
                exists: true,
                left_out: left_out.iter().map(PathBuf::from).collect(),
                mounted: vec![],
            };
            let mut private =
                Private { copies: vec![tree], read_only: vec![here.join(read_only)], ..Private::default() };
            check(&mut private, &host, limit_mb);
            Vec::from_iter(private.review.obstacles.into_iter().map(|it| it.name))
        };
        assert_eq!(obstacles(&[], "media", 3), ["./pg"]);
        assert_eq!(obstacles(&["pg"], "sockets", 1), ["./sockets", "./media"]);
        assert_eq!(obstacles(&["pg", "media"], "media", 1), [""; 0]);
    }
}
