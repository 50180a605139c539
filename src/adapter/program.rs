//! Identifies the program under test, for reports.

use serde::{Deserialize, Serialize};

/// The program under test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Program {
    /// Its path; for nodes that run elsewhere, their image, compose file, hosts or addresses.
    pub path: String,
    /// Its version, as it reports it.
    pub version: Option<String>,
    /// The CRC-32 of its file, which tells builds apart.
    pub crc32: Option<String>,
}

impl std::fmt::Display for Program {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (&self.version, &self.crc32) {
            (Some(version), _) => write!(f, "{} ({version})", self.path),
            (None, Some(crc32)) => write!(f, "{} (version unknown, CRC-32 {crc32})", self.path),
            (None, None) => write!(f, "{} (version unknown)", self.path),
        }
    }
}
