//! Estimates how many keys a load will use, since all of them are read before it begins. Pure.

use super::{retires_at_faults, vacancy::Demand};
use crate::{
    runner::key_layout::keys_of,
    scenario::{Test, plan::stream},
};
use workloads::Asker;

/// The rate that is assumed for a closed loop. Its keys are read for a share of its time, so this is only a bound.
const FASTEST: f64 = 200_000.0;
/// How many operations are drawn to see how quickly a generator uses up keys.
const DRAWS: usize = 1_000;

/// How many keys a test needs, with some to spare.
pub(super) fn demand(test: &Test, spare: usize) -> Demand {
    let (load, mut generator) = (&test.load, test.generator());
    let highest = |ops: &[checkers::Op]| ops.iter().flat_map(keys_of).max().map_or(1, |key| key as usize + 1);
    let (least, per_operation) = match generator.keys().map(|keys| (keys.all().count(), keys.ops_per_key())) {
        // Each of the up to four parts of a transaction counts towards `ops-per-key`.
        Some((keys, each)) => (keys, if test.operations() == ["txn"] { 4.0 } else { 1.0 } / f64::from(each)),
        None => {
            let (least, mut rng) = (highest(&generator.final_ops()), stream(0, "keys"));
            let asker = Asker { process: 0, node: "", due_ns: 0 };
            let drawn = Vec::from_iter((0..DRAWS).map(|_| generator.next(&asker, &mut rng)));
            (least, highest(&drawn).saturating_sub(least) as f64 / DRAWS as f64)
        }
    };
    let surges = |plan: nemesis::Plan<_>| -> f64 {
        plan.faults().filter_map(nemesis::Planned::surge).map(|it| it.factor - 1.0).sum()
    };
    // A load may be lengthened, and faults may retire keys.
    let margin = if test.context.default_time_limit.is_some() { 4.0 } else { 2.0 };
    let seconds = margin * load.time_limit.0.as_secs_f64() * (1.0 + test.plan().map_or(0.0, surges));
    let rate = if load.rate > 0.0 { load.rate } else { FASTEST };
    let further = (rate * seconds * per_operation) as usize;
    let retired = if further > 0 || retires_at_faults(test) { 4 * least.min(16) } else { 0 };
    // With as many clients, reading a key takes no longer than an operation of a closed loop.
    let time = if load.rate > 0.0 { u64::MAX } else { (seconds * per_operation * 1e9) as u64 };
    Demand { least, wanted: least + further + retired + spare, time, values: (4.0 * rate * seconds) as usize }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enough_keys_are_read_for_the_whole_load() {
        for workload in ["register", "set", "counter", "append", "wr", "long-fork", "g-set", "bank"] {
            let test = format!("{{workload: {workload}, load: {{rate: 100, time-limit: 30s}}}}");
            let test = crate::installed::parse("test", &test).unwrap();
            let (mut generator, mut rng) = (test.generator(), stream(1, "keys"));
            let asker = Asker { process: 0, node: "n1", due_ns: 0 };
            let used =
                (0..3000).flat_map(|_| keys_of(&generator.next(&asker, &mut rng))).max().unwrap() as usize;
            let wanted = demand(&test, 0).wanted;
            assert!(used < wanted && wanted < 60 + 6 * used, "{workload}: {used} of {wanted}");
        }
    }
}
