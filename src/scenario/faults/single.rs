//! The plan of `--nemesis NAME` when the name is that of a fault.

use super::{Plan, ROLLOUT, Test};
use nemesis::{AnyFault, AnyKind, FaultKind, Lane, MessageKind, Range, Span, Surge, plan::Explicit};
use serde_json::{Value as Json, json};

/// Injects the fault repeatedly, at least twice within the `load`. Damage and promotion last, so they
/// are injected once.
pub(super) fn plan(name: &str, doc: &str, load: Span) -> Result<Plan, String> {
    let kind = AnyKind::from(name.to_owned()).built_in();
    let mut fault = kind.map_or(json!({}), keys);
    fault["fault"] = name.into();
    let fault: AnyFault = serde_json::from_value(fault).map_err(|error| error.to_string())?;
    let unit = (load.0.as_millis() / 10).clamp(1, 1_000) as u64;
    let plan = Plan { doc: doc.to_owned(), ..Plan::empty() };
    if kind.is_some_and(|kind| kind.damages() || kind == FaultKind::Promote) {
        let step = Explicit { at: Span::ms(3 * unit), lasts: Span::ms(3 * unit), fault };
        return Ok(Plan { steps: vec![step], ..plan });
    }
    let range = |min, max| Range { min: Span::ms(min), max: Span::ms(max) };
    let lane =
        Lane { every: range(unit / 2, unit * 3 / 2), lasts: range(unit, 2 * unit), faults: vec![fault] };
    Ok(Plan { start_after: Span::ms(2 * unit), lanes: vec![lane], ..plan })
}

/// One surge, which leaves the second half of the load for the recovery.
pub(super) fn surge(load: Span) -> Result<Plan, String> {
    let fault =
        serde_json::from_value(json!({"fault": Surge::NAME, "factor": 5})).map_err(|it| it.to_string())?;
    let steps = vec![Explicit { at: Span(load.0 * 3 / 10), lasts: Span(load.0 / 5), fault }];
    Ok(Plan { doc: Surge::DOC.to_owned(), steps, ..Plan::empty() })
}

/// Injects the fault at one message point after another.
pub(super) fn at_messages(kind: MessageKind) -> Result<Plan, String> {
    let lasts = if kind.drops() { "100ms" } else { "3s" };
    let lane = json!({"every": "0s", "for": lasts, "faults": [{"fault": kind, "when": "message-point"}]});
    serde_json::from_value(json!({"doc": kind.doc(), "start-after": "1s", "lanes": [lane]}))
        .map_err(|error| error.to_string())
}

/// One rollout of the nodes that clients talk to. It takes too long to be repeated.
pub(super) fn rollout(test: &Test, doc: &str) -> Result<Plan, String> {
    let names = test.node_names();
    let target = test.client_nodes().into_iter().map(|at| &*names[at]).collect::<Vec<_>>().join(",");
    let fault =
        serde_json::from_value(json!({"fault": ROLLOUT, "target": target})).map_err(|it| it.to_string())?;
    let at = Span::ms((test.load.time_limit.0.as_millis() / 10).clamp(1, 3_000) as u64);
    let steps = vec![Explicit { at, lasts: Span::ms(0), fault }];
    // The faults of a plan that it is combined with would find their targets held.
    Ok(Plan { doc: doc.to_owned(), steps, one_at_a_time: true, ..Plan::empty() })
}

/// The keys that a kind needs, as in the examples of `tribunal list faults`.
fn keys(kind: FaultKind) -> Json {
    match kind {
        FaultKind::Slow => json!({"link": {"delay": "50ms"}}),
        FaultKind::Loss => json!({"link": {"loss": 0.2}}),
        FaultKind::Duplicate => json!({"link": {"duplicate": 0.2}}),
        FaultKind::Reorder => json!({"link": {"reorder": 0.2, "delay": "10ms"}}),
        FaultKind::Corrupt => json!({"link": {"corrupt": 0.05}}),
        FaultKind::ClockBump => json!({"clock": {"ahead": "2s"}}),
        FaultKind::ClockStrobe => json!({"clock": {"ahead": "2s", "every": "100ms"}}),
        FaultKind::ClockDrift => json!({"clock": {"rate": 1.5}}),
        FaultKind::SlowDisk => json!({"disk": {"sync-delay": "100ms"}}),
        FaultKind::DiskFull => json!({"disk": {"space-bytes": 0}}),
        FaultKind::CpuLimit => json!({"limit": {"cpus": 0.1}}),
        FaultKind::MemoryLimit => json!({"limit": {"memory-mb": 16}}),
        FaultKind::Promote => json!({"target": "follower"}),
        _ => json!({}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nemesis::Planned;

    #[test]
    fn every_fault_without_a_plan_of_its_name_has_the_keys_that_it_needs() {
        for kind in FaultKind::ALL.iter().filter(|kind| nemesis::all_plans().all(|it| it.0 != kind.name())) {
            let plan = plan(kind.name(), "", Span::ms(10_000)).unwrap();
            let faults: Vec<_> = plan.faults().map(|fault| (fault.kind(), fault.mistake())).collect();
            assert_eq!(faults, [((*kind).into(), None)]);
        }
    }
}
