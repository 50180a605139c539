//! Estimates how many keys a load will use, since all of them are read before it begins. Pure.

use super::{retires_at_faults, vacancy::Demand};
use crate::{
    runner::{key_layout::keys_of, options::RunOptions},
    scenario::{Test, plan::stream},
};
use workloads::Asker;

/// The rate that is assumed for a closed loop. Its keys are read for a share of its time, so this is only a bound.
const FASTEST: f64 = 200_000.0;
/// How many operations are drawn to see how quickly a generator uses up keys.
const DRAWS: usize = 1_000;

/// How many keys a test needs, with some to spare.
pub(super) fn demand(test: &Test, options: &RunOptions, spare: usize) -> Demand {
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
    let longest = margin * load.time_limit.0.as_secs_f64() * (1.0 + test.plan().map_or(0.0, surges));
    // A paced load ends long before its time limit.
    let usual = options.expected_load(test).0.as_secs_f64() + test.system.failover_ns() as f64 / 1e9;
    let seconds = if options.pacing.is_some() { longest.min(4.0 * usual) } else { longest };
    let rate = if load.rate > 0.0 { load.rate } else { FASTEST };
    let further = (rate * seconds * per_operation) as usize;
    let retired = if further > 0 || retires_at_faults(test) { 4 * least.min(16) } else { 0 };
    // With as many clients, reading a key takes no longer than an operation of a closed loop.
    let time = if load.rate > 0.0 { u64::MAX } else { (seconds * per_operation * 1e9) as u64 };
    Demand { least, wanted: least + further + retired + spare, time, values: (4.0 * rate * longest) as usize }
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
            let wanted = demand(&test, &RunOptions::default(), 0).wanted;
            assert!(used < wanted && wanted < 60 + 6 * used, "{workload}: {used} of {wanted}");
        }
    }

    #[test]
    fn a_paced_run_reads_keys_for_its_usual_length_and_reserves_values_for_its_longest() {
        let test = "{workload: register, load: {rate: 100, time-limit: 10m}}";
        let test = crate::installed::parse("test", test).unwrap();
        let pacing = crate::scenario::pacing::Pacing {
            rounds: vec![],
            length: nemesis::Span::ms(6_000),
            least_rounds: 1,
            heals_early: false,
            awaits_start: false,
            quiet: nemesis::Span::default(),
            awaits_recovery: false,
        };
        let paced = demand(&test, &RunOptions { pacing: Some(pacing), ..RunOptions::default() }, 0);
        let fixed = demand(&test, &RunOptions::default(), 0);
        let usual =
            crate::installed::parse("test", "{workload: register, load: {rate: 100, time-limit: 8s}}");
        let usual = demand(&usual.unwrap(), &RunOptions::default(), 0);
        assert!(usual.wanted < paced.wanted && paced.wanted < fixed.wanted / 4);
        assert_eq!(paced.values, fixed.values);
    }
}
