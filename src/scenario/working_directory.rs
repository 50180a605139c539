//! Lets a stored test run from any directory.
//!
//! Making its paths absolute would not be enough, since a command may find files by itself, as
//! `uvicorn app:app` does. It would also tie the test to one machine. So its paths stay as they
//! are, and it records where it was run from.

use super::Test;
use crate::diagnostic::notice;
use serde_yaml::{Mapping, Value};
use std::path::{Path, PathBuf};

const KEY: &str = "working-directory";

impl Test {
    /// The test as it is stored: with the working directory, if it may depend on that.
    pub(crate) fn to_stored(&self) -> Result<Value, serde_yaml::Error> {
        let mut stored = self.concealed()?;
        let is_declared_by_user = self.registry().systems.get(&self.system.name).is_none()
            || self.system.definition().only_shares_name();
        if stored.get(KEY).is_none()
            && (is_declared_by_user || names_a_file_here(&stored))
            && let Some(here) = std::env::current_dir().ok().as_deref().and_then(Path::to_str)
        {
            stored[KEY] = here.into();
        }
        Ok(stored)
    }

    /// Where its nodes start, if not in the working directory.
    pub(crate) fn node_directory(&self) -> Option<PathBuf> {
        let is_local = matches!(self.cluster.on, super::Environment::Process | super::Environment::Netns);
        self.working_directory.clone().filter(|directory| is_local && directory.is_dir())
    }
}

/// The directory that a test file records, if it applies. The key is dropped if the test's files are here,
/// as in another checkout, or if that directory is gone.
pub(super) fn resolve(root: &mut Mapping) -> Option<PathBuf> {
    let recorded = PathBuf::from(root.get(KEY)?.as_str()?);
    let is_here = recorded.canonicalize().ok() == Path::new(".").canonicalize().ok();
    if is_here || root.values().any(names_a_file_here) {
        root.shift_remove(KEY);
        return None;
    }
    if !recorded.is_dir() {
        notice(format!("`{KEY}` is not used: there is no directory {}", recorded.display()));
        root.shift_remove(KEY);
        return None;
    }
    notice(format!("the test's files are taken from its `{KEY}`, {}", recorded.display()));
    Some(recorded)
}

/// Whether any text in it is the relative path of an existing file.
fn names_a_file_here(value: &Value) -> bool {
    match value {
        Value::String(text) => text
            .split(',')
            .any(|word| word.contains(['/', '.']) && !word.starts_with('/') && Path::new(word).is_file()),
        Value::Sequence(items) => items.iter().any(names_a_file_here),
        Value::Mapping(fields) => fields.values().any(names_a_file_here),
        _ => false,
    }
}
