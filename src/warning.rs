//! What is said beside a verdict without changing it.
//!
//! A warning is information, or it names something that was not tested although the rest still means what it says.
//! Anything else that Tribunal notices is a [`Doubt`](crate::runner::doubt::Doubt), and prevents a pass.

use serde::Serialize;
use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum WarningKind {
    LessCoverage,
    Information,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Warning {
    pub(crate) kind: WarningKind,
    pub(crate) message: String,
}

impl Warning {
    /// The field of the guards' `stats` in `results.json` that lists the warnings with their kinds.
    pub(crate) const STAT: &str = "warnings";

    pub(crate) fn information(message: impl Into<String>) -> Warning {
        Warning { kind: WarningKind::Information, message: message.into() }
    }

    pub(crate) fn less_coverage(message: impl Into<String>) -> Warning {
        Warning { kind: WarningKind::LessCoverage, message: message.into() }
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}
