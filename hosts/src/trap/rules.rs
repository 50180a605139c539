//! The seccomp program that says which system calls are trapped. Pure.

use super::{files::SYSCALLS, syncs};
use crate::node_traps::NodeTraps;
use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, sock_filter};

/// Offsets in `seccomp_data`.
const NUMBER: u32 = 0;
const LOW_HALF_OF_ARGUMENTS: u32 = if cfg!(target_endian = "little") { 16 } else { 20 };

fn rule(code: u32, jt: u8, jf: u8, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt, jf, k }
}

/// A system call. With an argument and bits, only if that argument has one of them.
type Selection = (libc::c_long, Option<(usize, u32)>);

fn file_calls() -> impl Iterator<Item = Selection> {
    SYSCALLS.iter().map(|syscall| (syscall.number, syscall.flags))
}

/// Traps `connect`, `bind` and `getpeername` if `sockets`, and the calls that `traps` asks for.
pub(super) fn program(sockets: bool, traps: &NodeTraps) -> Vec<sock_filter> {
    let files = traps.files.is_some();
    let of_sockets =
        [libc::SYS_getpeername, libc::SYS_connect, libc::SYS_bind].into_iter().filter(|_| sockets);
    let plain = of_sockets.chain(syncs::SYSCALLS.into_iter().filter(|_| traps.faulty_disk.is_some()));
    let all = plain.map(|number| (number, None)).chain(file_calls().filter(|_| files));
    compile(all, libc::SECCOMP_RET_USER_NOTIF, sockets || files)
}

/// Reports the calls that change files, and `others`, to a tracer.
pub(crate) fn traced(others: &[Selection]) -> Vec<sock_filter> {
    compile(file_calls().chain(others.iter().copied()), libc::SECCOMP_RET_TRACE, true)
}

/// Makes syncs succeed at once.
pub(super) fn without_syncs() -> Vec<sock_filter> {
    let all = [libc::SYS_fsync, libc::SYS_fdatasync].into_iter().chain(syncs::SYSCALLS);
    compile(all.map(|number| (number, None)), libc::SECCOMP_RET_ERRNO, false)
}

fn compile(calls: impl Iterator<Item = Selection>, action: u32, refuses_io_uring: bool) -> Vec<sock_filter> {
    let load = |offset| rule(BPF_LD | BPF_W | BPF_ABS, 0, 0, offset);
    let unless = |number: libc::c_long, skip| rule(BPF_JMP | BPF_JEQ, 0, skip, number as u32);
    let answer = |action| rule(BPF_RET | BPF_K, 0, 0, action);
    let (trap, allow) = (answer(action), answer(libc::SECCOMP_RET_ALLOW));
    let mut rules = vec![load(NUMBER)];
    for (number, flags) in calls {
        match flags {
            None => rules.extend([unless(number, 1), trap]),
            Some((argument, bits)) => rules.extend([
                unless(number, 4),
                load(LOW_HALF_OF_ARGUMENTS + 8 * argument as u32),
                rule(BPF_JMP | BPF_JSET, 0, 1, bits),
                trap,
                allow,
            ]),
        }
    }
    // What goes through io_uring is not seen: programs do without it if the kernel has none.
    let refuse = answer(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
    if refuses_io_uring {
        rules.extend([unless(libc::SYS_io_uring_setup, 1), refuse]);
    }
    rules.push(allow);
    rules
}
