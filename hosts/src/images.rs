//! Crash images: the states in which a crash could leave the nodes' data directories.
//!
//! ```text
//! nodes ─ traced calls ─▶ Recorder ─▶ Snapshot ─ Crash ─▶ Image ─▶ Site (directories and ports)
//! ```
//! The recorder keeps a model of each data directory in memory. Snapshots share its pages, so only the
//! images that are checked or kept take disk space.
//!
//! `content`, `file` and `disk` hold that state, and `durability` decides what a power failure undoes.
//! `calls` applies each traced call to the `tracked` files, and `mirror` compares them with the real directory.
//! `live` and `replace` apply a power failure to that directory, where FUSE is not available.
//! This module serves the `tribunal` crate, and is not part of the stable API.

#![cfg_attr(not(target_os = "linux"), allow(dead_code))]

#[cfg(target_os = "linux")]
mod aio;
#[cfg(target_os = "linux")]
mod calls;
mod content;
mod disk;
#[cfg(target_os = "linux")]
mod entered;
mod file;
mod image;
#[cfg(target_os = "linux")]
mod injection;
mod inode;
#[cfg(all(test, target_os = "linux"))]
mod kernel;
mod layout;
mod live;
mod mirror;
mod obstacles;
mod outside;
mod readback;
mod recorder;
#[cfg(test)]
mod reference;
mod replace;
mod site;
#[cfg(target_os = "linux")]
mod tracer;
mod tracked;

pub use image::{Crash, Image, Snapshot};
pub use layout::Layout;
pub(crate) use live::Syncs;
pub use recorder::{CallRecord, Capture, Observer, Recorder, Trace};
pub use site::Site;
