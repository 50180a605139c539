//! A program and all that it has started: any of them may be the server whose clock is meant.
//!
//! ```text
//! init ── shell ── server ── helper        the descendants of a process, and the members of its process group
//! ```
//! A child that is forked inherits an offset, a program that is executed does not: [`keep`] looks
//! for those by reading memory, which stops no thread, and stops only the ones that show another
//! offset.

use super::{ClockError, patch};
use crate::process_table;
use std::collections::BTreeSet;
use std::time::Duration;

/// How often new members are looked for while the clocks are set.
const ROUNDS: u32 = 4;

/// A process, its living descendants and the rest of its group, in an order in which parents come
/// first.
pub(super) fn members(root: i32) -> Vec<i32> {
    let tree = process_table::with_descendants(&process_table::all(), |e| e.pid == root || e.group == root);
    let others = tree.iter().filter(|e| e.pid != root && !matches!(e.state, 'Z' | 'X'));
    std::iter::once(root).chain(others.map(|e| e.pid)).collect()
}

/// Sets the offset of each of them, also of those that are started meanwhile. Returns the measured
/// one that is farthest from it.
pub(super) fn set(root: i32, offset_ns: i64) -> Result<i64, ClockError> {
    let mut worst = offset_ns;
    let mut done = BTreeSet::new();
    for _ in 0..ROUNDS {
        let new: Vec<i32> = members(root).into_iter().filter(|pid| !done.contains(pid)).collect();
        if new.is_empty() {
            break;
        }
        for pid in new {
            done.insert(pid);
            worse(&mut worst, offset_ns, root, pid, patch::set_offset(pid, offset_ns))?;
        }
    }
    Ok(worst)
}

/// The offset of theirs that is farthest from the wanted one.
pub(super) fn measure(root: i32, wanted_ns: i64) -> Result<i64, ClockError> {
    let mut worst = wanted_ns;
    for pid in members(root) {
        worse(&mut worst, wanted_ns, root, pid, patch::measure(pid))?;
    }
    Ok(worst)
}

/// Sets the offset of those that show another one. Returns how many that were.
pub(super) fn keep(root: i32, offset_ns: i64) -> Result<u32, ClockError> {
    let mut count = 0;
    for pid in members(root) {
        // One that cannot be read is none that could be set.
        if patch::shown(pid).is_ok_and(|shown| shown != offset_ns) {
            let mut ignored = offset_ns;
            worse(&mut ignored, offset_ns, root, pid, patch::set_offset(pid, offset_ns))?;
            count += 1;
        }
    }
    Ok(count)
}

/// How many raw calls for the time all of them make, each watched for this long.
pub(super) fn raw_calls(root: i32, span: Duration) -> Result<u64, ClockError> {
    let mut sum = 0;
    for pid in members(root) {
        match patch::raw_calls(pid, span) {
            Ok(calls) => sum += calls,
            Err(ClockError::Gone { .. }) if pid != root => {}
            Err(why) => return Err(why),
        }
    }
    Ok(sum)
}

/// Keeps the worse of two. A descendant that has ended meanwhile has no clock.
fn worse(
    worst: &mut i64,
    wanted: i64,
    root: i32,
    pid: i32,
    measured: Result<i64, ClockError>,
) -> Result<(), ClockError> {
    match measured {
        Ok(off) if off.abs_diff(wanted) >= worst.abs_diff(wanted) => *worst = off,
        Ok(_) => {}
        Err(ClockError::Gone { .. }) if pid != root => {}
        Err(why) => return Err(why),
    }
    Ok(())
}
