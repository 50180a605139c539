//! Keeps signals from making trapped calls fail with EINTR (x86-64).
//!
//! Until the tester has received a trapped call, the kernel lets a signal interrupt it, and a handler
//! without `SA_RESTART` turns that into EINTR. A real `open` or `fsync` never fails that way, so
//! programs treat it as a disk error. Seccomp cannot close this gap. A tracer can: it sees each
//! signal before the handler runs, and marks the call to be restarted whatever the handler's flags.

use super::files::{READS, SYSCALLS};
use crate::agent::clock::sys::{self, Seen, Stop};
use std::sync::mpsc;

/// The kernel's results for an interrupted call: restart it if the handler asks to, and restart it always.
const ERESTARTSYS: i64 = 512;
const ERESTARTNOINTR: i64 = 513;

/// Traces a child of this process and all that it starts, until it exits. Returns whether that is
/// possible. The tracer shares its wait status, so the child must be reaped as `ProcessTree` does.
pub(super) fn trace(root: i32, traps_reads: bool) -> bool {
    let options = libc::PTRACE_O_TRACECLONE | libc::PTRACE_O_TRACEFORK | libc::PTRACE_O_TRACEVFORK;
    let (report, seized) = mpsc::channel();
    let tracer = std::thread::Builder::new().name("trap-signals".to_owned()).spawn(move || {
        if sys::seize(root, options as usize).is_ok() && report.send(()).is_ok() {
            pass_signals_on(root, traps_reads);
        }
    });
    tracer.is_ok() && seized.recv().is_ok()
}

/// When the thread ends, the kernel detaches whatever it still traces.
fn pass_signals_on(root: i32, traps_reads: bool) {
    loop {
        let thread = match sys::peek() {
            Ok((thread, false)) => thread,
            Ok((thread, true)) if thread != root => {
                sys::bury(thread);
                continue;
            }
            Err(libc::EINTR) => continue,
            Ok(_) | Err(_) => return,
        };
        // An error means that the thread was killed meanwhile.
        let _ = match sys::wait(Some(thread)) {
            Ok(Seen::Stopped(_, Stop::Group)) => sys::listen(thread),
            Ok(Seen::Stopped(_, Stop::Signal(signal))) => {
                restart_interrupted_call(thread, traps_reads).and_then(|()| sys::resume(thread, signal))
            }
            Ok(Seen::Stopped(..)) => sys::resume(thread, 0),
            Ok(Seen::Nothing | Seen::Gone) | Err(_) => Ok(()),
        };
    }
}

fn restart_interrupted_call(thread: i32, traps_reads: bool) -> Result<(), sys::Errno> {
    let mut regs = sys::regs(thread)?;
    if regs.rax as i64 != -ERESTARTSYS {
        return Ok(());
    }
    let is_due_to_the_trap = match regs.orig_rax as libc::c_long {
        libc::SYS_write | libc::SYS_writev | libc::SYS_pwritev2 | libc::SYS_sendfile | libc::SYS_connect => {
            !may_block(thread, regs.rdi as i32)
        }
        // Only the requests that clone a file are trapped.
        libc::SYS_ioctl => super::files::CLONES.contains(&(regs.rsi as u32)),
        libc::SYS_bind | libc::SYS_getpeername | libc::SYS_sync | libc::SYS_syncfs => true,
        number if READS.iter().any(|read| read.number == number) => {
            traps_reads && !may_block(thread, regs.rdi as i32)
        }
        number => SYSCALLS.iter().any(|syscall| syscall.number == number),
    };
    regs.rax = -ERESTARTNOINTR as u64;
    if is_due_to_the_trap { sys::set_regs(thread, &regs) } else { Ok(()) }
}

/// Whether a descriptor is a blocking socket or pipe. A program may rely on a signal to end a call on those.
fn may_block(thread: i32, fd: i32) -> bool {
    let is_file = std::fs::read_link(format!("/proc/{thread}/fd/{fd}")).is_ok_and(|path| path.is_absolute());
    let flags = || {
        let info = std::fs::read_to_string(format!("/proc/{thread}/fdinfo/{fd}")).ok()?;
        i32::from_str_radix(info.lines().find_map(|line| line.strip_prefix("flags:"))?.trim(), 8).ok()
    };
    !is_file && flags().is_some_and(|flags| flags & libc::O_NONBLOCK == 0)
}
