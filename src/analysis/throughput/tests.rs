//! Judges simulated services whose true behaviour is known.

use super::*;
use crate::{
    installed,
    runner::traffic::{Fate, Traffic},
    scenario::plan::stream,
};
use Validity::{Invalid as Missed, Unknown, Valid};
use nemesis::{Effect, FaultKind};
use rand::RngExt;

const SHARE: &str = "availability: {recover-within: 3s}";
const RATE: &str = "recovery: {throughput-within: 3s}";

/// The probability of a success, by the time in seconds, the operation and the node.
type Truth = fn(f64, &str, usize) -> f64;

/// A load of 30 s on three nodes. Each fault stops all service for a second.
#[derive(Clone, Copy)]
struct Case {
    rate: u32,
    /// The test then gives no rate, and `rate` is what the clients reach.
    is_closed: bool,
    faults: &'static [u64],
    truth: Truth,
    failure: Fate,
    amend: fn(&mut Traffic),
}

fn case(truth: Truth) -> Case {
    Case { rate: 100, is_closed: false, faults: &[9], truth, failure: Fate::Failed, amend: |_| () }
}

fn ns(seconds: u64) -> u64 {
    seconds * 1_000_000_000
}

fn low_if(is_low: bool) -> f64 {
    if is_low { 0.2 } else { 1.0 }
}

impl Case {
    fn run(&self, plan: &RunPlan) -> (Validity, Vec<Dip>) {
        let (mut traffic, mut record) =
            (Traffic::new(0..ns(30)), Record { load_end_ns: ns(30), ..Record::default() });
        for (step, at) in self.faults.iter().enumerate() {
            traffic.injections.insert(step, ns(*at));
            let receipt = json!({
                "step": step, "kind": FaultKind::Kill, "fault": "kill", "targets": ["n1"], "links": [], "on": "n1",
                "start_ns": ns(*at), "end_ns": ns(at + 1), "effect": Effect::seen(""), "healed": Effect::seen(""),
                "majority": true,
            });
            record.faults.push(serde_json::from_value(receipt).unwrap());
        }
        let (mut times, mut rng, mut now) = (stream(plan.seed, "arrivals"), stream(plan.seed, "service"), 0);
        while now < ns(30) {
            now += plan.scenario.load.pace.gap_ns(self.rate.into(), &mut times);
            let (operation, node) = (["read", "write"][rng.random_range(0..2)], rng.random_range(0..3));
            let is_ok = !self.faults.contains(&(now / ns(1)))
                && rng.random_bool((self.truth)(now as f64 / 1e9, operation, node));
            let during = now..now + rng.random_range(0..40_000_000);
            traffic.count(operation, node, during, if is_ok { Fate::Succeeded } else { self.failure });
        }
        (self.amend)(&mut traffic);
        let mut verdicts = Map::from([(CHECKER.to_owned(), Verdict::valid(CHECKER))]);
        judge(
            plan,
            &record,
            &Notes { traffic: Some(traffic), ..Notes::default() },
            &mut verdicts,
            &mut Vec::new(),
        );
        (verdicts.get(CHECKER).unwrap().validity, stored(&verdicts))
    }

    /// Requires one of these verdicts for each of 30 seeds. Returns the figures of all faults.
    #[track_caller]
    fn expect(self, objectives: &str, allowed: &[Validity]) -> Vec<Dip> {
        let test = format!(
            "{{cluster: {{nodes: 3}}, nemesis: none, load: {{rate: {}}}, objectives: {{{objectives}}}}}",
            if self.is_closed { 0 } else { self.rate }
        );
        let (mut plan, mut all) =
            (RunPlan::new(&installed::parse("test", &test).unwrap(), 0).unwrap(), vec![]);
        for seed in 0..30 {
            plan.seed = seed;
            let (validity, dips) = self.run(&plan);
            assert!(allowed.contains(&validity), "{test}, seed {seed}: {validity}, {dips:?}");
            all.extend(dips);
        }
        all
    }
}

#[test]
fn a_service_that_limps_beyond_the_bound_misses() {
    for objective in [SHARE, RATE] {
        case(|t, _, _| low_if(t > 10.0)).expect(objective, &[Missed]);
        case(|t, _, _| low_if((10.0..15.0).contains(&t))).expect(objective, &[Missed]);
        case(|t, _, _| low_if(t > 22.0)).expect(objective, &[Missed]);
        case(|t, f, _| low_if(t > 10.0 && f == "write")).expect(objective, &[Missed]);
        case(|t, _, node| low_if(t > 10.0 && node == 1)).expect(objective, &[Missed]);
        case(|t, _, _| 0.7 * low_if(t > 10.0)).expect(objective, &[Missed]);
        Case { faults: &[2, 5, 8, 11, 14, 17, 20], ..case(|t, _, _| low_if(t > 3.0)) }
            .expect(objective, &[Missed]);
    }
}

#[test]
fn a_slow_start_does_not_lower_the_baseline() {
    case(|t, _, _| if t > 10.0 { 0.6 } else { low_if(t < 5.0) }).expect(RATE, &[Missed]);
    case(|t, _, _| low_if(t < 5.0)).expect(RATE, &[Valid]);
}

#[test]
fn a_return_must_last() {
    case(|t, _, _| f64::from(t < 10.0 || t % 5.0 < 3.4)).expect(RATE, &[Missed]);
    for objective in [SHARE, RATE] {
        Case { faults: &[4], ..case(|t, _, _| low_if(t > 25.0)) }.expect(objective, &[Missed]);
        case(|t, _, _| low_if((28.0..29.0).contains(&t))).expect(objective, &[Valid]);
    }
}

#[test]
fn a_service_that_recovers_in_time_passes() {
    for objective in [SHARE, RATE] {
        case(|t, _, _| low_if((10.0..12.5).contains(&t))).expect(objective, &[Valid]);
        case(|t, _, _| low_if((15.0..16.0).contains(&t))).expect(objective, &[Valid]);
    }
}

#[test]
fn chance_and_drift_are_never_a_miss() {
    let steady: [Truth; 4] = [|_, _, _| 0.97, |_, _, _| 0.8, |_, _, _| 0.3, |t, _, _| 0.7 + 0.1 * t.sin()];
    for (truth, rate) in steady.into_iter().flat_map(|truth| [(truth, 3), (truth, 20), (truth, 100)]) {
        let allowed: &[_] = if rate < 100 { &[Valid, Unknown] } else { &[Valid] };
        let many = Case { rate, faults: &[5, 11, 17, 23], ..case(truth) };
        many.expect(SHARE, allowed);
        many.expect(RATE, &[Valid, Unknown]);
    }
    case(|t, _, _| 1.0 - t / 32.0).expect(SHARE, &[Valid, Unknown]);
}

#[test]
fn conflicts_a_new_primary_and_a_slow_start_of_one_node_are_no_failure_to_recover() {
    Case { failure: Fate::Declined, ..case(|t, _, _| low_if(t > 10.0)) }.expect(SHARE, &[Valid]);
    case(|t, f, node| f64::from(f == "read" || node == usize::from(t > 10.0))).expect(SHARE, &[Valid]);
    case(|t, _, node| f64::from(node > 0 || !(10.0..18.0).contains(&t))).expect(SHARE, &[Valid]);
}

#[test]
fn the_tester_is_not_held_against_the_system() {
    let refused_backlog = |traffic: &mut Traffic| {
        for (at, node) in (ns(10)..ns(18)).step_by(5_000_000).zip((0..3).cycle()) {
            ["read", "write"].into_iter().for_each(|f| traffic.count(f, node, at..at, Fate::Failed));
        }
    };
    for objective in [SHARE, RATE] {
        Case { amend: refused_backlog, ..case(|_, _, _| 1.0) }.expect(objective, &[Valid]);
        Case { amend: |it| it.note_stall(ns(10)..ns(30)), ..case(|t, _, _| low_if(t > 10.0)) }
            .expect(objective, &[Unknown]);
    }
}

#[test]
fn other_processes_that_can_explain_a_slower_closed_loop_leave_it_unknown() {
    fn available<const BEFORE: u8, const AFTER: u8>(traffic: &mut Traffic) {
        let [before, after] = [BEFORE, AFTER].map(|percent| f64::from(percent) / 100.0);
        traffic.available_cpu = vec![(0..ns(9), before), (ns(9)..ns(30), after)];
    }
    let halved = Case { is_closed: true, ..case(|t, _, _| if t > 10.0 { 0.5 } else { 1.0 }) };
    let contended = Case { amend: available::<100, 45>, ..halved };
    contended.expect(RATE, &[Unknown]);
    Case { rate: 400, truth: |_, _, _| 1.0, ..contended }.expect(RATE, &[Valid]);
    for (truth, verdict) in [
        ((|t, _, _| if t > 10.0 { 0.25 } else { 1.0 }) as Truth, Unknown),
        (|t, _, _| if t > 10.0 { 0.05 } else { 1.0 }, Missed),
    ] {
        Case { truth, ..contended }.expect(RATE, &[verdict]);
    }
    Case { is_closed: false, ..contended }.expect(RATE, &[Missed]);
    contended.expect("recovery: {max-drop: 0.5}", &[Missed]);
    for amend in [|_: &mut Traffic| (), available::<100, 89>, available::<8, 4>, available::<45, 100>] {
        Case { amend, ..halved }.expect(RATE, &[Missed]);
    }
}

#[test]
fn what_was_not_measured_does_not_pass() {
    Case { faults: &[0], ..case(|_, _, _| 0.2) }.expect(SHARE, &[Unknown]);
    Case { faults: &[0], ..case(|_, _, _| 1.0) }.expect(SHARE, &[Valid]);
    for faults in [&[][..], &[0], &[9, 27], &[29]] {
        Case { faults, ..case(|t, _, _| low_if(t > 28.0)) }.expect(RATE, &[Unknown]);
    }
}

#[test]
fn the_figures_are_close_to_the_truth() {
    for dip in
        case(|t, _, _| low_if((10.0..14.0).contains(&t))).expect("recovery: {max-drop: 0.5}", &[Missed])
    {
        assert!(
            dip.drop == Some(1.0) && dip.returned_after_ns.unwrap().abs_diff(ns(4)) < ns(1) / 3,
            "{dip:?}"
        );
    }
    let half_served = |traffic: &mut Traffic| {
        (ns(9)..ns(10)).step_by(20_000_000).for_each(|at| traffic.count("read", 0, at..at, Fate::Succeeded));
    };
    for dip in
        (Case { amend: half_served, ..case(|_, _, _| 1.0) }).expect("recovery: {max-drop: 0.7}", &[Valid])
    {
        assert!((0.35..0.65).contains(&dip.drop.unwrap()), "{dip:?}");
    }
}
