//! The seccomp program that says which system calls are trapped. Pure.

use super::{
    files::{CREATES, SYSCALLS},
    syncs,
};
use crate::node_traps::NodeTraps;
use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, sock_filter};

/// Offsets in `seccomp_data`.
const NUMBER: u32 = 0;
const LOW_HALF_OF_ARGUMENTS: u32 = if cfg!(target_endian = "little") { 16 } else { 20 };

fn rule(code: u32, jt: u8, jf: u8, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt, jf, k }
}

/// Traps `connect`, `bind` and `getpeername` if `sockets`, and the calls that `traps` asks for.
pub(super) fn program(sockets: bool, traps: &NodeTraps) -> Vec<sock_filter> {
    let files = traps.files.is_some();
    let load = |offset| rule(BPF_LD | BPF_W | BPF_ABS, 0, 0, offset);
    let unless = |number: libc::c_long, skip| rule(BPF_JMP | BPF_JEQ, 0, skip, number as u32);
    let answer = |action| rule(BPF_RET | BPF_K, 0, 0, action);
    let (trap, allow) = (answer(libc::SECCOMP_RET_USER_NOTIF), answer(libc::SECCOMP_RET_ALLOW));
    let mut rules = vec![load(NUMBER)];
    let of_sockets =
        [libc::SYS_getpeername, libc::SYS_connect, libc::SYS_bind].into_iter().filter(|_| sockets);
    for number in of_sockets.chain(syncs::SYSCALLS.into_iter().filter(|_| traps.faulty_disk.is_some())) {
        rules.extend([unless(number, 1), trap]);
    }
    for syscall in SYSCALLS.iter().filter(|_| files) {
        match syscall.flags {
            None => rules.extend([unless(syscall.number, 1), trap]),
            Some(argument) => rules.extend([
                unless(syscall.number, 4),
                load(LOW_HALF_OF_ARGUMENTS + 8 * argument as u32),
                rule(BPF_JMP | BPF_JSET, 0, 1, CREATES),
                trap,
                allow,
            ]),
        }
    }
    // What goes through io_uring is not seen: programs do without it if the kernel has none.
    let refuse = answer(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
    if sockets || files {
        rules.extend([unless(libc::SYS_io_uring_setup, 1), refuse]);
    }
    rules.push(allow);
    rules
}
