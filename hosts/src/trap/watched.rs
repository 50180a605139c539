//! Starts a node whose file system calls are trapped.
//!
//! Every write of the node waits for an answer, so its calls are served by a thread of their own and
//! not by the runtime that drives the clients.

use super::{Filter, Reply, Trap, files, redirect, rules, syncs};
use crate::{node_traps::NodeTraps, proxy::Detours, spawner};
use rustix::{fd::AsRawFd, net::RecvFlags};
use std::{
    io,
    os::unix::process::CommandExt,
    process::{Child, Command},
    sync::{Arc, atomic::Ordering::Relaxed},
};

/// `SECCOMP_IOCTL_NOTIF_SET_FLAGS` and `SECCOMP_USER_NOTIF_FD_SYNC_WAKE_UP`, since Linux 6.6.
const SET_FLAGS: libc::Ioctl = 0x4008_2104;
const SYNC_WAKE_UP: libc::c_ulong = 1;

/// Starts a command whose calls on files are handled as `traps` says, and whose connections are led by
/// `detours` if there are any.
#[allow(unsafe_code)]
pub(crate) async fn spawn_watched(
    mut command: Command,
    detours: Option<Arc<Detours>>,
    traps: NodeTraps,
) -> io::Result<Child> {
    let trap = Trap::set(&mut command, rules::program(detours.is_some(), &traps))?;
    if let Some(watch) = &traps.files {
        watch.tripwire.starting(&watch.node);
        // A trapped call without effect, which holds the child until it is traced.
        // SAFETY: the closure runs between fork and exec, and makes one system call.
        unsafe {
            command.pre_exec(|| {
                libc::fsync(-1);
                Ok(())
            });
        }
    }
    // Before the spawn, which would never return otherwise: a child reports a failed `exec` by a write.
    std::thread::Builder::new().name("trap".to_owned()).spawn(move || {
        // Without a filter there is no process, and the spawn says why.
        if let Ok(filter) = trap.filter(RecvFlags::empty()) {
            serve(&Arc::new(filter), detours.as_deref(), &traps);
        }
    })?;
    spawner::spawn(command).await
}

#[cfg(target_arch = "x86_64")]
use super::restart::trace;

/// Other processors decide about a restart before the tracer is asked.
#[cfg(not(target_arch = "x86_64"))]
fn trace(_: i32, _: bool) -> bool {
    false
}

/// Returns when the process and all its descendants are gone.
#[allow(unsafe_code)]
fn serve(filter: &Arc<Filter>, detours: Option<&Detours>, traps: &NodeTraps) {
    // The caller and this thread then take turns on one core. An older kernel refuses, and is slower.
    // SAFETY: the argument is a number.
    unsafe { libc::ioctl(filter.as_raw_fd(), SET_FLAGS, SYNC_WAKE_UP) };
    let mut needs_tracer = traps.files.is_some();
    while let Ok(call) = filter.next(None) {
        let Some(call) = call else { continue };
        if std::mem::take(&mut needs_tracer)
            && !(traps.may_trace && trace(call.thread as i32, traps.traps_reads()))
        {
            traps.is_interruptible.store(true, Relaxed);
        }
        let on_file = files::Syscall::numbered(call.number);
        let disk = traps.faulty_disk.as_ref().filter(|_| syncs::SYSCALLS.contains(&call.number));
        match (on_file.zip(traps.files.as_ref()), disk, detours) {
            _ if call.number == libc::SYS_io_uring_setup => filter.refuse_io_uring(&call, traps),
            (Some((syscall, watch)), ..) => files::handle(call, syscall, filter, watch),
            (None, Some(disk), _) => syncs::handle(call, filter, disk),
            (None, None, Some(detours)) => filter.answer(&call, redirect::handle(&call, filter, detours)),
            (None, None, None) => filter.answer(&call, Reply::Continue),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file_watch::FileWatch;
    use nemesis::Tripwire;

    #[tokio::test]
    async fn a_program_that_does_not_exist_is_an_error_and_no_deadlock() {
        let directory = tempfile::tempdir().unwrap();
        let watch = FileWatch::new("n1".into(), directory.path(), Arc::new(Tripwire::default())).unwrap();
        let traps = NodeTraps { files: Some(watch), may_trace: true, ..NodeTraps::default() };
        let error = spawn_watched(Command::new("/no/such/program"), None, traps).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }
}
