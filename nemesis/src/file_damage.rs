//! Damage to a chosen file, such as a snapshot.
//!
//! ```yaml
//! - {at: 9s, for: 3s, do: {fault: bit-flip, file: "*/snapshots/*"}}
//! ```

use crate::{AnyFault, Fault, FaultKind, Planned, point};
use serde::Serialize;

/// A `bit-flip` or a `truncate` with `file`.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct FileDamage {
    /// The fault itself.
    #[serde(flatten)]
    pub fault: Box<Fault>,
    /// The path below the data directory. `*` matches any text, and `#` a number.
    pub file: String,
}

impl FileDamage {
    pub(crate) fn new(fault: AnyFault, file: &str) -> Result<Self, String> {
        match fault {
            AnyFault::BuiltIn(fault) if matches!(fault.fault, FaultKind::BitFlip | FaultKind::Truncate) => {
                Ok(FileDamage { fault, file: point::pattern(file)? })
            }
            other => Err(format!(
                "`file` belongs to `bit-flip` and `truncate`, or in `when`, not to `{}`",
                other.kind()
            )),
        }
    }

    pub(crate) fn describe(&self) -> String {
        format!("{} in {}", self.fault.describe(), self.file)
    }
}
