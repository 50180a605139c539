//! The models of what a power failure does to directory entries.

use serde::{Deserialize, Serialize};
use std::{fmt, str::FromStr};

/// Which creations, renames and deletions survive a power failure: the key `system.file-system`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum FileSystem {
    /// All of them.
    #[default]
    DurableEntries,
    /// Those made before any completed sync, as on ext4.
    Ordered,
    /// Only those made before a completed sync of their directory, as POSIX promises.
    Strict,
}

impl FileSystem {
    /// Every model, from the one that loses least.
    pub const ALL: &[FileSystem] = &[FileSystem::DurableEntries, FileSystem::Ordered, FileSystem::Strict];
}

impl FromStr for FileSystem {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let found = FileSystem::ALL.iter().find(|model| model.to_string() == name);
        found.copied().ok_or("it must be durable-entries, ordered or strict")
    }
}

impl fmt::Display for FileSystem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            FileSystem::DurableEntries => "durable-entries",
            FileSystem::Ordered => "ordered",
            FileSystem::Strict => "strict",
        })
    }
}
