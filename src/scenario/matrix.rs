//! The section `matrix` of a test file: settings that are tried each with each.
//!
//! ```yaml
//! matrix: {protocol: [basic-paxos, multi-paxos], nemesis: [kill, partition]}      # four runs
//! ```
//! Each field is that of a flag of `tribunal run`; the flag overrides it.

use super::Protocol;
use serde::{Deserialize, Serialize};

/// What varies; nothing by default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "struct Matrix")]
pub(crate) struct MatrixSection {
    /// Who is on trial: names or files, as for `--system`.
    pub(crate) system: Vec<String>,
    /// How the bundled cluster agrees.
    pub(crate) protocol: Vec<Protocol>,
    /// Fault plans: names or files.
    pub(crate) nemesis: Vec<String>,
    /// Numbers of nodes.
    pub(crate) nodes: Vec<u32>,
}

impl MatrixSection {
    /// Whether nothing varies.
    pub(crate) fn is_empty(&self) -> bool {
        *self == MatrixSection::default()
    }
}
