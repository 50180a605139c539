//! The faults that make a chosen file system call fail. Pure.
//!
//! ```yaml
//! - {fault: disk-full, when: {call: write, file: "*.log"}}
//! - {fault: short-write, when: {call: write, file: "*.log", nth: 20}}
//! - {fault: disk-stays-full, when: {call: write, file: "*.log"}}
//! ```

use crate::{AnyKind, Call, Fault, Planned, Target, fault};
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// How a file system call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum IoError {
    /// It returns `ENOSPC`, and has no effect.
    DiskFull,
    /// It returns `EIO`, and has no effect.
    DiskError,
    /// A write stores only the first part of its bytes, and returns their number.
    ShortWrite,
    /// A sync returns `EIO`, and its pages count as clean, so that a later sync does not write them.
    SyncError,
    /// From this call on, whatever needs space is cut short or returns `ENOSPC`, until the fault ends.
    DiskStaysFull,
    /// A read returns `EIO`.
    ReadError,
}

impl IoError {
    /// All kinds.
    pub const ALL: &'static [IoError] = &[
        Self::DiskFull,
        Self::DiskError,
        Self::ShortWrite,
        Self::SyncError,
        Self::DiskStaysFull,
        Self::ReadError,
    ];

    /// The kind that plans call so.
    pub fn named(name: &str) -> Option<IoError> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Its name in plans and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DiskFull => "disk-full",
            Self::DiskError => "disk-error",
            Self::ShortWrite => "short-write",
            Self::SyncError => "sync-error",
            Self::DiskStaysFull => "disk-stays-full",
            Self::ReadError => "read-error",
        }
    }

    /// The calls that can fail in this way.
    pub const fn calls(self) -> &'static [Call] {
        match self {
            Self::DiskFull | Self::DiskStaysFull => {
                &[Call::Write, Call::Create, Call::Rename, Call::Truncate]
            }
            Self::ReadError => &[Call::Read],
            Self::DiskError => &[Call::Write, Call::Create, Call::Rename, Call::Sync],
            Self::ShortWrite => &[Call::Write],
            Self::SyncError => &[Call::Sync],
        }
    }

    /// The kind of which it is a further form, or else itself. Exploring that kind includes this one.
    #[doc(hidden)]
    #[must_use]
    pub const fn family(self) -> IoError {
        match self {
            Self::DiskStaysFull => Self::DiskFull,
            Self::ReadError => Self::DiskError,
            _ => self,
        }
    }

    /// Whether its calls return `ENOSPC`.
    #[doc(hidden)]
    pub const fn is_lack_of_space(self) -> bool {
        matches!(self.family(), Self::DiskFull)
    }

    /// What it does to a call, as in `the call failed with EIO`.
    #[doc(hidden)]
    pub const fn effect(self) -> &'static str {
        match self {
            Self::DiskFull => "failed with ENOSPC",
            Self::DiskStaysFull => {
                "found the disk full, and for a while whatever needed space was cut short or failed with ENOSPC"
            }
            Self::DiskError | Self::SyncError | Self::ReadError => "failed with EIO",
            Self::ShortWrite => "wrote only a part of its bytes",
        }
    }
}

impl fmt::Display for IoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A fault that makes the call of its trigger fail.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct CallFault {
    /// How the call fails.
    pub fault: IoError,
    /// The nodes whose calls are watched. Only the one that makes the call is hit.
    pub(crate) target: Target,
    /// How often it is drawn, relative to the others of its lane.
    #[serde(skip_serializing_if = "fault::is_one")]
    pub(crate) weight: u32,
}

impl Planned for CallFault {
    type Kind = AnyKind;

    fn kind(&self) -> AnyKind {
        self.fault.name().to_owned().into()
    }
    fn target(&self) -> &Target {
        &self.target
    }
    fn weight(&self) -> u32 {
        self.weight
    }
    fn built_in(&self) -> Option<&Fault> {
        None
    }
    fn mistake(&self) -> Option<String> {
        (self.fault == IoError::SyncError).then(|| {
            "`sync-error` shows only in a crash image: use `explore --phases io-errors --faults sync-error`, or \
             `disk-error` to fail a sync of a running node"
                .to_owned()
        })
        .or_else(|| (self.weight == 0).then(|| fault::ZERO_WEIGHT.to_owned()))
    }
}

/// A system call that waits. Dropping this lets it go on.
#[doc(hidden)]
pub trait TrappedCall: Send + Sync {
    /// Whether it can fail in this way. A small overwrite, for example, is never short.
    fn can_fail(&self, _error: IoError) -> bool {
        false
    }

    /// Makes it fail. Returns false if it goes on after all.
    fn fail(self: Box<Self>, _error: IoError) -> bool {
        false
    }

    /// The disk that [`IoError::DiskStaysFull`] fills at this call.
    fn disk(&self) -> Option<Arc<dyn FullDisk>> {
        None
    }
}

/// A disk that stays full until it is freed.
#[doc(hidden)]
pub trait FullDisk: Send + Sync {
    /// Lets the space return. Returns how many calls were cut short or failed for lack of it.
    fn free(&self) -> u64;
}
