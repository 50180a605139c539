//! The first operations on a register, which show how a test file maps each case of a `cas`. A random
//! warm-up may miss the missing key or the failed comparison, and leave a wrong mapping to the checker.

use crate::runner::worker::Shared;
use checkers::{Op, Value};

/// How many operations are drawn in search of unused values.
const DRAWS: usize = 200;

/// Empty unless the workload writes registers. Only kinds of operation that it has are used.
pub(super) fn of_register(shared: &Shared, kinds: &[&str]) -> Vec<Op> {
    if shared.workload != "register" || shared.rehearsal.is_some() {
        return vec![];
    }
    let reads = shared.arrivals.final_ops();
    // Values must be the generator's, so that none is used twice.
    let mut values = (0..DRAWS).filter_map(|_| match shared.arrivals.any(u64::MAX, "") {
        Op::Write { value, .. } | Op::Cas { new: value, .. } => Some(value),
        _ => None,
    });
    let (Some(read @ Op::Read { key, .. }), [Some(first), Some(second), Some(third), Some(fourth)]) =
        (reads.first(), [(); 4].map(|()| values.next()))
    else {
        return vec![];
    };
    let cas = |expected: &Value, new: &Value| Op::Cas {
        key: key.clone(),
        expected: expected.clone(),
        new: new.clone(),
    };
    let held = if kinds.contains(&"write") { &second } else { &first };
    let mut script =
        vec![cas(&Value::Nil, &first), Op::Write { key: key.clone(), value: second.clone() }, read.clone()];
    script.extend(reads.get(1).cloned());
    script.extend([cas(held, &third), read.clone(), cas(held, &fourth), read.clone()]);
    script.retain(|op| op.f() == "read" || kinds.contains(&op.f()));
    script
}
