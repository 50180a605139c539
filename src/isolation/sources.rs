//! Collects connection parameters from the URL, variables and files, and remembers where each came from.

use super::parameters::{Key, Meaning, meaning, normalized};
use crate::systems::sql::Dialect;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// The variables and files that configure a database's own client.
pub(crate) trait Surroundings {
    /// `None` if it is empty.
    fn variable(&self, name: &str) -> Option<String>;
    /// The text and the permissions of a file.
    fn file(&self, path: &Path) -> io::Result<(String, u32)>;
    /// The entries of a directory, in order.
    fn directory(&self, path: &Path) -> Vec<PathBuf>;

    fn in_home(&self, name: &str) -> Option<PathBuf> {
        Some(Path::new(&self.variable("HOME")?).join(name))
    }
}

/// Those of this process.
pub(crate) struct Machine;

impl Surroundings for Machine {
    fn variable(&self, name: &str) -> Option<String> {
        let home = || std::env::home_dir().filter(|_| name == "HOME").map(PathBuf::into_os_string);
        let value = std::env::var_os(name).filter(|value| !value.is_empty()).or_else(home)?;
        Some(value.to_string_lossy().into_owned())
    }

    fn file(&self, path: &Path) -> io::Result<(String, u32)> {
        let text = String::from_utf8_lossy(&fs::read(path)?).trim_start_matches('\u{feff}').to_owned();
        Ok((text, fs::metadata(path)?.permissions().mode()))
    }

    fn directory(&self, path: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        Vec::from_iter(BTreeSet::from_iter(entries.map(|entry| entry.path())))
    }
}

/// From the highest precedence to the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Source {
    Url,
    File,
    Variable,
}

/// Not `Debug`: it may be the password.
pub(super) struct Given {
    pub(super) value: String,
    pub(super) source: Source,
    /// As in `PGPORT`.
    pub(super) origin: String,
}

pub(super) struct Collected {
    pub(super) dialect: Dialect,
    pub(super) given: BTreeMap<Key, Given>,
    /// The origin of a value that another has taken precedence over.
    pub(super) overridden: BTreeMap<Key, String>,
    names: BTreeSet<String>,
    pub(super) ignored: Vec<String>,
    pub(super) refused: Vec<String>,
    pub(super) notes: Vec<String>,
}

impl Collected {
    pub(super) fn new(dialect: Dialect) -> Collected {
        let (given, overridden, names, ignored, refused, notes) = Default::default();
        Collected { dialect, given, overridden, names, ignored, refused, notes }
    }

    pub(super) fn get(&self, key: Key) -> Option<&str> {
        self.given.get(&key).map(|given| &*given.value)
    }

    /// Adds a parameter, unless an earlier one takes precedence.
    pub(super) fn add(&mut self, name: &str, value: &str, source: Source, origin: &str) {
        if value.is_empty() {
            return;
        }
        let is_first = self.names.insert(normalized(name));
        let label = match source {
            Source::Url => format!("`{name}`"),
            Source::File => format!("`{name}` in {origin}"),
            Source::Variable => origin.to_owned(),
        };
        match meaning(self.dialect, name, value) {
            Meaning::Sets(key, _) if self.given.contains_key(&key) => {
                self.overridden.entry(key).or_insert(origin.to_owned());
            }
            Meaning::Sets(key, value) => {
                self.given.insert(key, Given { value: value.to_owned(), source, origin: origin.to_owned() });
            }
            _ if !is_first => {}
            Meaning::Unsupported(why) => self.refused.push(format!("{label}: {why}")),
            Meaning::Unknown { matters: true } => {
                self.refused
                    .push(format!("{label}: it is not supported, and may choose or protect the connection"));
            }
            Meaning::Harmless | Meaning::Unknown { matters: false } => self.ignored.push(label),
        }
    }

    /// Adds the variables that are set, each as the parameter of the second name.
    pub(super) fn add_variables(&mut self, around: &dyn Surroundings, variables: &[(&str, &str)]) {
        for (variable, name) in variables {
            self.add(name, &around.variable(variable).unwrap_or_default(), Source::Variable, variable);
        }
    }

    /// The text and the permissions of a file that need not exist.
    pub(super) fn read(&mut self, around: &dyn Surroundings, path: &Path) -> Option<(String, u32)> {
        let read = around.file(path);
        let is_absent = |error: &io::Error| {
            matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
        };
        if let Some(error) = read.as_ref().err().filter(|error| !is_absent(error)) {
            self.notes.push(format!("{} is not used: {error}", path.display()));
        }
        read.ok()
    }
}
