//! The seccomp program that says which system calls are trapped. Pure.

use super::{
    files::{READS, SYSCALLS},
    syncs,
};
use crate::node_traps::NodeTraps;
use libc::{BPF_ABS, BPF_JEQ, BPF_JGE, BPF_JMP, BPF_JSET, BPF_K, BPF_LD, BPF_RET, BPF_W, sock_filter};

/// Offsets in `seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const LOW_HALF_OF_ARGUMENTS: u32 = if cfg!(target_endian = "little") { 16 } else { 20 };

fn rule(code: u32, jt: u8, jf: u8, k: u32) -> sock_filter {
    sock_filter { code: code as u16, jt, jf, k }
}

/// `AUDIT_ARCH_X86_64` or `AUDIT_ARCH_AARCH64`. Programs of another architecture number their calls differently.
pub(crate) const NATIVE: u32 = if cfg!(target_arch = "aarch64") { 0xc000_00b7 } else { 0xc000_003e };
/// The numbers of x32, which has the architecture of x86-64, begin here.
pub(crate) const X32: u32 = 0x4000_0000;

/// What the argument at a position must be.
#[derive(Clone, Copy)]
pub(crate) enum Condition {
    AnyBit(usize, u32),
    OneOf(usize, &'static [u32]),
}

/// A system call, and when it is trapped.
pub(crate) type Selection = (libc::c_long, Option<Condition>);

fn file_calls(reads: bool) -> impl Iterator<Item = Selection> {
    SYSCALLS.iter().chain(if reads { READS } else { &[] }).map(|syscall| (syscall.number, syscall.condition))
}

/// Traps `connect`, `bind` and `getpeername` if `sockets`, and the calls that `traps` asks for.
pub(super) fn program(sockets: bool, traps: &NodeTraps) -> Vec<sock_filter> {
    let files = traps.files.is_some();
    let of_sockets =
        [libc::SYS_getpeername, libc::SYS_connect, libc::SYS_bind].into_iter().filter(|_| sockets);
    let plain = of_sockets.chain(syncs::SYSCALLS.into_iter().filter(|_| traps.faulty_disk.is_some()));
    let all = plain.map(|number| (number, None)).chain(file_calls(traps.traps_reads()).filter(|_| files));
    compile(all, libc::SECCOMP_RET_USER_NOTIF, sockets || files)
}

/// Reports the calls that change files, `others`, and reads if `reads`, to a tracer.
pub(crate) fn traced(others: &[Selection], reads: bool) -> Vec<sock_filter> {
    compile(file_calls(reads).chain(others.iter().copied()), libc::SECCOMP_RET_TRACE, true)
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
    // A tracer is told of a foreign program, since it would miss its syncs. Other traps leave it alone.
    let foreign = if action == libc::SECCOMP_RET_TRACE { trap } else { allow };
    let mut rules = vec![load(ARCHITECTURE), rule(BPF_JMP | BPF_JEQ, 1, 0, NATIVE), foreign];
    rules.extend([load(NUMBER), rule(BPF_JMP | BPF_JGE, 0, 1, X32), foreign]);
    for (number, condition) in calls {
        let (argument, test, values) = match &condition {
            None => {
                rules.extend([unless(number, 1), trap]);
                continue;
            }
            Some(Condition::AnyBit(argument, bits)) => (argument, BPF_JSET, std::slice::from_ref(bits)),
            Some(Condition::OneOf(argument, values)) => (argument, BPF_JEQ, *values),
        };
        rules.extend([
            unless(number, 2 * values.len() as u8 + 2),
            load(LOW_HALF_OF_ARGUMENTS + 8 * *argument as u32),
        ]);
        rules.extend(values.iter().flat_map(|value| [rule(BPF_JMP | test, 0, 1, *value), trap]));
        rules.push(allow);
    }
    // What goes through io_uring is not seen: programs do without it if the kernel has none.
    // The tester refuses the call itself, so that it can report that. A tracer can do so only on x86-64.
    let can_refuse = action != libc::SECCOMP_RET_TRACE || cfg!(target_arch = "x86_64");
    let refuse = if can_refuse { trap } else { answer(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32) };
    if refuses_io_uring {
        rules.extend([unless(libc::SYS_io_uring_setup, 1), refuse]);
    }
    rules.push(allow);
    rules
}
