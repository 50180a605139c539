//! Starts a node whose file system calls are trapped.
//!
//! Every write of the node waits for an answer, so its calls are served by a thread of their own and
//! not by the runtime that drives the clients.

use super::{Filter, Reply, Trap, files, redirect, rules};
use crate::{file_watch::FileWatch, proxy::Detours, spawner};
use rustix::{fd::AsRawFd, net::RecvFlags};
use std::{
    io,
    process::{Child, Command},
    sync::Arc,
};

/// `SECCOMP_IOCTL_NOTIF_SET_FLAGS` and `SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP`, since Linux 6.6.
const SET_FLAGS: libc::Ioctl = 0x4008_2104;
const SYNC_WAKE_UP: libc::c_ulong = 1;

/// Starts a command whose calls on files are reported to `watch`, and whose connections are led by
/// `detours` if there are any.
pub(crate) async fn spawn_watched(
    mut command: Command,
    detours: Option<Arc<Detours>>,
    watch: FileWatch,
) -> io::Result<Child> {
    let trap = Trap::set(&mut command, rules::program(detours.is_some(), true))?;
    watch.tripwire.starting(&watch.node);
    // Before the spawn, which would never return otherwise: a child reports a failed `exec` by a write.
    std::thread::Builder::new().name(format!("trap-{}", watch.node)).spawn(move || {
        // Without a filter there is no process, and the spawn says why.
        if let Ok(filter) = trap.filter(RecvFlags::empty()) {
            serve(&Arc::new(filter), detours.as_deref(), &watch);
        }
    })?;
    spawner::spawn(command).await
}

/// Returns when the process and all its descendants are gone.
#[allow(unsafe_code)]
fn serve(filter: &Arc<Filter>, detours: Option<&Detours>, watch: &FileWatch) {
    // The caller and this thread then take turns on one core. An older kernel refuses, and is slower.
    // SAFETY: the argument is a number.
    unsafe { libc::ioctl(filter.as_raw_fd(), SET_FLAGS, SYNC_WAKE_UP) };
    while let Ok(call) = filter.next(None) {
        let Some(call) = call else { continue };
        match (files::SYSCALLS.iter().find(|syscall| syscall.number == call.number), detours) {
            (Some(syscall), _) => files::handle(call, syscall, filter, watch),
            (None, Some(detours)) => filter.answer(&call, redirect::handle(&call, filter, detours)),
            (None, None) => filter.answer(&call, Reply::Continue),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nemesis::Tripwire;

    #[tokio::test]
    async fn a_program_that_does_not_exist_is_an_error_and_no_deadlock() {
        let directory = tempfile::tempdir().unwrap();
        let watch = FileWatch::new("n1".into(), directory.path(), Arc::new(Tripwire::default())).unwrap();
        let error = spawn_watched(Command::new("/no/such/program"), None, watch).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }
}
