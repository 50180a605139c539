//! From the `nemesis` of a test to its fault plan, adapted to the system under test.

use super::{
    Load, NemesisSpec, Scenario, limits,
    yaml::{self, Document},
};
use crate::diagnostic;
use nemesis::{Fault, FaultKind, LinkShape, Plan, Range, Shape, Span, Target};
use std::{path::Path, time::Duration};

/// The largest share of the load that long leader faults take, so that a system which is unavailable
/// during them still serves enough operations for a verdict.
pub(crate) const LONG_SHARE: f64 = 0.4;

/// The plan without the faults that the system does not claim to survive, and a warning for each
/// kind that was removed.
pub(crate) fn resolve(s: &Scenario) -> Result<(Plan, Vec<String>), String> {
    let mut plan = match &s.nemesis {
        NemesisSpec::Inline(plan) => (**plan).clone(),
        NemesisSpec::Named(names) => named(names)?,
    };
    let system = s.system.definition();
    let mut removed = Vec::new();
    for kind in plan.kinds() {
        let Err(why) = system.tolerates(kind, s) else { continue };
        plan = plan.without(kind);
        if plan.kinds().is_empty() {
            return Err(format!("`{kind}` is not for this cluster: {why}"));
        }
        removed.push(format!("the fault `{kind}` was removed from the plan for this cluster: {why}"));
    }
    plan.validate(&s.node_names()).map_err(|e| e.to_string())?;
    limits::exceeded_by(&plan, s.load.time_limit).map_or(Ok((plan, removed)), Err)
}

/// The plan of a name, a file, or a comma-separated list of them.
fn named(names: &str) -> Result<Plan, String> {
    match names.rsplit_once(',').filter(|_| !Path::new(names).exists()) {
        Some((others, last)) => others.rsplit(',').try_fold(one(last.trim())?, |plan, name| {
            combine(one(name.trim())?, plan).map_err(|key| {
                format!(
                    "the plans `{names}` cannot be combined, since they differ in `{key}`; write one plan"
                )
            })
        }),
        None => one(names),
    }
}

fn one(name: &str) -> Result<Plan, String> {
    if let Some((_, text)) = nemesis::PLANS.iter().find(|plan| plan.0 == name) {
        return serde_yaml::from_str(text).map_err(|e| e.to_string());
    }
    if !yaml::is_path(name) {
        let names: Vec<&str> = nemesis::PLANS.iter().map(|p| p.0).collect();
        let hint = diagnostic::did_you_mean(name, &names);
        return Err(format!(
            "there is no fault plan `{name}`{hint} (there is {}, or give the path of a file)",
            names.join(", ")
        ));
    }
    let text = yaml::read(name).map_err(|e| format!("cannot read the fault plan `{name}`: {e}"))?;
    let document = Document::parse(name, &text).map_err(|e| e.to_string())?;
    if document.root.is_empty() {
        return Err(format!("the fault plan `{name}` is empty; use `none` for a run without faults"));
    }
    document.deserialize().map_err(|e| e.to_string())
}

/// Both plans as one, or the key in which they conflict. Two plans of one lane each share a lane, so
/// that their faults take turns.
fn combine(mut a: Plan, mut b: Plan) -> Result<Plan, &'static str> {
    if a.links == LinkShape::default() {
        a.links = b.links;
    } else if ![a.links, LinkShape::default()].contains(&b.links) {
        return Err("links");
    }
    if a.steps.is_empty() {
        a.repeat_every = b.repeat_every;
    } else if !b.steps.is_empty() && a.repeat_every != b.repeat_every {
        return Err("repeat-every");
    }
    if let ([first], [second]) = (&mut a.lanes[..], &mut b.lanes[..]) {
        let hull = |x: Range, y: Range| Range { min: x.min.min(y.min), max: x.max.max(y.max) };
        (first.every, first.lasts) = (hull(first.every, second.every), hull(first.lasts, second.lasts));
        first.faults.append(&mut second.faults);
    } else {
        a.lanes.append(&mut b.lanes);
    }
    a.steps.append(&mut b.steps);
    a.doc = format!("{} {}", a.doc, b.doc);
    a.start_after = a.start_after.max(b.start_after);
    a.one_at_a_time |= b.one_at_a_time;
    Ok(a)
}

/// Whether a fault takes the leader away from the majority for as long as it lasts.
pub(crate) fn removes_leader(fault: &Fault) -> bool {
    use FaultKind::{Kill, Pause, PowerFailure, Stop, TornWrite};
    matches!(fault.shape, Some(Shape::IsolateLeader | Shape::LeaderMinority))
        || fault.target == Target::Leader
            && matches!(fault.fault, Kill | Pause | Stop | PowerFailure | TornWrite)
}

/// How long a leader fault must last to outlast a failover, if the test's plan is to be stretched.
/// Built-in plans are timed for the bundled cluster; a plan that the user wrote keeps its times.
pub(crate) fn long_fault(s: &Scenario) -> Option<Duration> {
    let NemesisSpec::Named(names) = &s.nemesis else { return None };
    let fails_over = s.cluster.nodes > 1 && s.profile().stretches_faults;
    let applies = fails_over
        && !yaml::is_path(names)
        && named(names).ok()?.lanes.iter().flat_map(|lane| &lane.faults).any(removes_leader);
    let failover = Duration::from_nanos(s.system.failover_ns());
    applies.then(|| failover + (failover / 2).max(Duration::from_secs(2)))
}

/// The time limit of a test that gives none: the usual one, plus room for a long leader fault.
pub(super) fn default_time_limit(s: &Scenario) -> Span {
    let usual = Load::default().time_limit;
    let Some(long) = long_fault(s) else { return s.load.time_limit };
    let needed = (usual.0 + 2 * Duration::from_nanos(s.system.failover_ns())).max(long.div_f64(LONG_SHARE));
    Span::ms(needed.as_secs_f64().ceil() as u64 * 1000)
}
