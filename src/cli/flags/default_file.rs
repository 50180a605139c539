//! The test file that a command uses if it is given none, as `make` uses a `Makefile`.

use super::{CommonFlags, SystemFlags};
use crate::{diagnostic::notice, installed};
use std::path::Path;

const NAMES: [&str; 2] = ["tribunal.yaml", "tribunal.yml"];

/// The default file of the working directory. If there is one, the user is told that it is used.
pub(in crate::cli) fn default_file() -> Option<String> {
    // A broken link is reported when it is read, and must not lead to a test of the bundled cluster.
    let file = NAMES.into_iter().find(|file| Path::new(file).symlink_metadata().is_ok())?;
    notice(format!("using the test file {file}"));
    Some(file.to_owned())
}

impl CommonFlags {
    /// Names the default file, unless the command line or the program has chosen a test or a system.
    pub(in crate::cli) fn use_default_file(&mut self, flags: &SystemFlags) {
        let is_maelstrom_node = flags.hosts.bin.as_ref().is_some_and(|bin| !Path::new(bin).is_dir());
        let has_system = flags.system.is_some()
            || is_maelstrom_node
            || self.bundled.given().is_some()
            || installed::registry().default_system().is_some();
        if self.test.is_none() && !has_system {
            self.test = default_file();
        }
    }
}
