//! Where the file system calls of one node are reported, and which of them.

use nemesis::{NodeName, Tripwire};
use std::{
    io,
    path::{Component, Path, PathBuf},
    sync::Arc,
};

/// Connects a node's data directory to the tripwire of its run.
#[derive(Clone)]
#[cfg_attr(not(target_os = "linux"), allow(dead_code))]
pub(crate) struct FileWatch {
    pub(crate) node: NodeName,
    pub(crate) tripwire: Arc<Tripwire>,
    /// The free space of the directory.
    #[cfg(target_os = "linux")]
    pub(crate) space: Arc<crate::trap::space::Space>,
    /// Each data directory as the kernel names it, and as the node is told.
    roots: Vec<PathBuf>,
}

impl FileWatch {
    pub(crate) fn new(node: NodeName, data: &Path, tripwire: Arc<Tripwire>) -> io::Result<Self> {
        FileWatch {
            node,
            tripwire,
            #[cfg(target_os = "linux")]
            space: Arc::default(),
            roots: vec![],
        }
        .and(data)
    }

    /// The same watch for a node that shares the directory, and so its free space.
    pub(crate) fn for_node(&self, node: &NodeName) -> Self {
        FileWatch { node: node.clone(), ..self.clone() }
    }

    /// Also watches a further data directory, which the node may share with another.
    pub(crate) fn and(mut self, data: &Path) -> io::Result<Self> {
        for root in [data.canonicalize()?, normalized(&std::path::absolute(data)?)] {
            if !self.roots.contains(&root) {
                self.roots.push(root);
            }
        }
        Ok(self)
    }

    /// The name of a file below the data directory, which is itself `.`. `None` for any other file.
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    pub(crate) fn name(&self, path: &Path) -> Option<String> {
        // Most writes go to sockets and pipes.
        let path = path.is_absolute().then(|| normalized(path))?;
        let name = self.roots.iter().find_map(|root| path.strip_prefix(root).ok())?.to_string_lossy();
        Some(if name.is_empty() { ".".to_owned() } else { name.into_owned() })
    }
}

/// Resolves `.` and `..` without asking the file system, which a fault may have made slow.
fn normalized(path: &Path) -> PathBuf {
    let mut out = PathBuf::new();
    for component in path.components() {
        if component == Component::ParentDir {
            out.pop();
        } else {
            out.push(component);
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_below_the_data_directory_have_a_name_however_it_is_reached() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        std::fs::create_dir(root.join("n1")).unwrap();
        std::os::unix::fs::symlink("n1", root.join("link")).unwrap();
        let watch = FileWatch::new("n1".into(), &root.join("link"), Arc::default()).unwrap();
        for (path, name) in [
            ("n1/./a/../wal", Some("wal")),
            ("link/a/b", Some("a/b")),
            ("n1", Some(".")),
            ("n10/wal", None),
            ("n1/../n2/wal", None),
        ] {
            assert_eq!(watch.name(&root.join(path)).as_deref(), name, "{path}");
        }
        assert_eq!(watch.name(Path::new("socket:[7]")), None);
    }
}
