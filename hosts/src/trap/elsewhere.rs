//! Where there is no seccomp, connections are not led anywhere.

use crate::{node_traps::NodeTraps, proxy::Detours};
use std::{
    io,
    process::{Child, Command},
    sync::Arc,
};

/// Starts a command as it is.
///
/// # Errors
/// If it cannot be started.
pub async fn spawn(command: Command, _: &Arc<Detours>) -> io::Result<Child> {
    crate::spawner::spawn(command).await
}

pub(crate) async fn spawn_redirected(
    command: Command,
    detours: &Arc<Detours>,
    _: NodeTraps,
) -> io::Result<Child> {
    spawn(command, detours).await
}

/// Whether connections can be trapped here.
///
/// # Errors
/// They cannot.
pub fn possible() -> Result<(), String> {
    Err("the nodes' connections can be trapped on Linux only".to_owned())
}

const NO_FILES: &str = "the nodes' file system calls can be trapped on Linux only";

/// Whether file system calls can be trapped here.
///
/// # Errors
/// They cannot.
pub fn possible_for_files() -> Result<(), String> {
    Err(NO_FILES.to_owned())
}

pub(crate) async fn spawn_watched(_: Command, _: Option<Arc<Detours>>, _: NodeTraps) -> io::Result<Child> {
    Err(io::Error::other(NO_FILES))
}

pub(crate) fn skip_syncs(_: &mut Command) {}
