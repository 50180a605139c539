//! From the `nemesis` of a test to its fault plan, adapted to the system under test.

pub(crate) mod applicable;
mod single;

use super::{
    Environment, LoadSection, NemesisSection, Test,
    life_cycle::is_upgrade,
    limits,
    plan::{leader_turns, turns},
    registry::{FaultImpl, Parts},
    system::RunContext,
    triggers,
    yaml::{self, Document},
};
use crate::{
    diagnostic,
    fault::{
        action, injector, of_pods,
        rollout::{IMAGE, ROLLOUT},
    },
};
use nemesis::{
    AnyFault, AnyKind, FaultKind, LinkShape, MessageKind, NodeName, Planned, Range, Shape, Span, Surge,
    Target,
};
use std::{path::Path, sync::Arc, time::Duration};

type Plan = nemesis::Plan<AnyFault>;

/// The largest share of the load that long leader faults take, so that a system which is unavailable
/// during them still serves enough operations for a verdict.
pub(crate) const LONG_SHARE: f64 = 0.4;

/// Refuses the name of a fault that is known only with attached pods.
fn needs_no_pods(name: &str) -> Result<(), String> {
    match of_pods(None, &[]).iter().any(|fault| fault.name() == name) {
        true => Err(format!("`{name}` is for pods that exist already: use `on: kubernetes` with `attach`")),
        false => Ok(()),
    }
}

/// The plan without the faults that cannot apply or that the system does not claim to survive, and a warning for each
/// kind that was removed.
pub(crate) fn resolve(s: &Test) -> Result<(Plan, Vec<String>), String> {
    let mut removed = Vec::new();
    let (mut plan, known) = (written(s, &mut removed)?, s.faults(&RunContext::default())?);
    s.name_nodes(&mut plan)?;
    let names: Vec<NodeName> = s.node_names().into_iter().map(NodeName::from).collect();
    let mut plan = plan.unrolled(&names).map_err(|e| e.to_string())?;
    triggers::mistake(s, &plan).map_or(Ok(()), Err)?;
    validate_surges(s, &plan, known.get(Surge::NAME).is_some())?;
    for planned in plan.custom() {
        if known.get(&planned.fault).is_none() {
            needs_no_pods(&planned.fault)?;
        }
        if let Some(why) = s.action_obstacle(&planned.fault) {
            return Err(format!("`{}` does not apply to this test: {why}", planned.fault));
        }
        if let Some(fault) = known.find(&planned.fault)?.part.custom() {
            injector::validate(&*fault, planned)
                .map_err(|why| format!("in the options of `{}`: {why}", planned.fault))?;
        }
    }
    if s.cluster.on == Environment::Sim && plan.faults().any(|fault| matches!(fault, AnyFault::Damage(_))) {
        return Err("`file` cannot choose among the files of a simulated node: use `on: process`".to_owned());
    }
    hold_last_image(s, &mut plan);
    validate_restarts(s, &plan, &names)?;
    let system = s.system.definition();
    for kind in plan.built_in().kinds() {
        let Err(why) = system.tolerates(kind, s) else { continue };
        if plan.faults().filter(|fault| fault.kind() == kind).any(is_upgrade) {
            continue;
        }
        plan = plan.without(kind.into());
        if plan.kinds().is_empty() {
            return Err(format!("`{kind}` does not apply to this cluster: {why}"));
        }
        removed.push(removal(&kind.into(), &why.to_string()));
    }
    leader_turns::repeat_script(s, &mut plan);
    s.nemesis.rounds().and_then(|rounds| rounds.mistake(s, &plan)).map_or(Ok(()), Err)?;
    let mut nodes = s.node_names();
    plan.validate_damage(nodes.len(), system.max_damaged_nodes(s)).map_err(|e| e.to_string())?;
    nodes.extend(plan.names().iter().filter(|name| s.is_alias(name)).map(ToString::to_string));
    plan.validate_structure(&nodes).map_err(|e| e.to_string())?;
    limits::exceeded_by(&plan, s.load.time_limit).map_or(Ok((plan, removed)), Err)
}

pub(super) fn removal(kind: &AnyKind, why: &str) -> String {
    format!("the fault `{kind}` was removed from the plan for this cluster: {why}")
}

/// Refuses a surge that is incomplete or too large. `is_taken` says that the user has a fault of that name.
fn validate_surges(s: &Test, plan: &Plan, is_taken: bool) -> Result<(), String> {
    for fault in plan.faults().filter(|fault| fault.kind().name() == Surge::NAME) {
        let mistake = match (fault.surge(), is_taken) {
            (None, true) => None,
            (None, false) => Some("`surge` needs a `factor`, as in `{fault: surge, factor: 5}`".to_owned()),
            (Some(_), true) => {
                Some("with a `factor`, `surge` is a built-in fault: rename your own".to_owned())
            }
            (Some(surge), false) => surge.mistake().or_else(|| limits::exceeded_in_surge(s, surge.factor)),
        };
        mistake.map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// Lets the image of a rollout without `for` serve until the load ends, unless another fault is to follow.
fn hold_last_image(s: &Test, plan: &mut Plan) {
    let is_once = plan.lanes.is_empty() && plan.repeat_every.is_zero() && !plan.one_at_a_time;
    let Some(last) = plan.steps.iter_mut().max_by_key(|step| step.at).filter(|_| is_once) else { return };
    if let AnyFault::Custom(fault) = &last.fault
        && fault.fault == ROLLOUT
        && fault.options.contains_key(IMAGE)
        && last.lasts.is_zero()
        && s.is_fault_of_pods(ROLLOUT)
    {
        last.lasts = Span(s.load.time_limit.0.saturating_sub(last.at.0 + Duration::from_millis(1)));
    }
}

/// The plan as the test states it. `removed` gets a warning for each kind that a built-in plan has lost.
fn written(s: &Test, removed: &mut Vec<String>) -> Result<Plan, String> {
    match &s.nemesis {
        NemesisSection::Inline(plan) | NemesisSection::InRounds(plan, _) => Ok(Plan::clone(plan)),
        NemesisSection::Named(names) => literal(names).unwrap_or_else(|| named(names, s, removed)),
    }
}

/// Refuses settings that a restart could not apply to each of its possible targets.
fn validate_restarts(s: &Test, plan: &Plan, nodes: &[NodeName]) -> Result<(), String> {
    for restart in plan.restarts().filter(|restart| !restart.set.is_empty()) {
        if s.cluster.on == Environment::Docker || s.is_attached() {
            return Err("`set` cannot change a container: use `on: process`, `netns` or `ssh`".to_owned());
        }
        let targets = if let Target::Named(names) = &restart.fault.target { names } else { nodes };
        for node in targets {
            let valid =
                s.system.definition().validate_restart(node, &restart.set.clone().into_iter().collect());
            valid.map_err(|why| format!("{why}, in the `set` of a restart of {node}"))?;
        }
    }
    Ok(())
}

impl Test {
    /// The faults that its plan may name: the program's and its system's.
    pub(crate) fn faults(&self, run: &RunContext) -> Result<Parts<FaultImpl>, String> {
        let mut all = self.registry().faults.clone();
        for fault in self.system.definition().faults(run) {
            let added = all.add(fault.name(), fault.doc(), FaultImpl::Custom(fault.clone()));
            added.map_err(|error| error.to_string())?;
        }
        for fault in of_pods(None, &[]).into_iter().filter(|fault| self.is_fault_of_pods(fault.name())) {
            all.replace(fault.name(), fault.doc(), FaultImpl::Custom(fault.clone()));
        }
        for fault in self.life_cycle().actions.iter().map(|it| action::as_fault(*it, Arc::new(()))) {
            if all.get(fault.name()).is_none() {
                all.replace(fault.name(), fault.doc(), FaultImpl::Custom(fault.clone()));
            }
        }
        Ok(all)
    }

    /// Whether a fault of this name is one of Tribunal's for attached pods. A user's own fault takes precedence.
    pub(crate) fn is_fault_of_pods(&self, name: &str) -> bool {
        let declared = || self.system.definition().faults(&RunContext::default());
        of_pods(None, &[]).iter().any(|fault| fault.name() == name)
            && self.is_attached()
            && self.registry().faults.get(name).is_none()
            && declared().iter().all(|fault| fault.name() != name)
    }

    /// The nodes, roles and services that its plan names.
    pub(crate) fn planned_names(&self) -> Vec<NodeName> {
        written(self, &mut vec![]).map(|plan| plan.names().into_iter().collect()).unwrap_or_default()
    }
}

/// A warning if the program has its own faults and the test has fallen back to a default plan.
pub(super) fn not_injected(s: &Test) -> Option<String> {
    let default = matches!(&s.nemesis, NemesisSection::Named(name) if name == "chaos" || name == "none");
    let known = s.faults(&RunContext::default()).ok()?;
    let own: Vec<&str> = known
        .own()
        .map(|fault| fault.name.as_str())
        .filter(|name| !s.is_fault_of_pods(name) && s.built_in_action(name).is_none())
        .collect();
    (default && !s.context.names_nemesis && !own.is_empty()).then(|| {
        format!("registered faults are not injected unless the test names them: use `--nemesis {0}` or `nemesis: {0}`", own.join(","))
    })
}

/// The plan that `text` spells out, if it is in braces.
pub(super) fn literal(text: &str) -> Option<Result<Plan, String>> {
    // JSON allows characters in strings that YAML does not.
    let parse = || serde_json::from_str(text).or_else(|_| Document::parse("nemesis", text)?.deserialize());
    (text.starts_with('{') && text.trim_end().ends_with('}')).then(|| parse().map_err(|e| e.to_string()))
}

/// The plan of a name, a file, or a comma-separated list of them.
fn named(names: &str, s: &Test, removed: &mut Vec<String>) -> Result<Plan, String> {
    match names.rsplit_once(',').filter(|_| !Path::new(names).exists()) {
        Some((others, last)) => others.rsplit(',').try_fold(one(last.trim(), s, removed)?, |plan, name| {
            combine(one(name.trim(), s, removed)?, plan).map_err(|key| {
                format!(
                    "the plans `{names}` cannot be combined, since they differ in `{key}`; write one plan"
                )
            })
        }),
        None => one(names, s, removed),
    }
}

/// The plan that Tribunal has for a name, if any.
fn built_in(name: &str, s: &Test) -> Result<Option<Plan>, String> {
    if let Some((_, text)) = nemesis::all_plans().find(|plan| plan.0 == name) {
        return serde_yaml::from_str(text).map(|plan| Some(turns::aim(s, plan))).map_err(|e| e.to_string());
    }
    let plan = match (s.faults(&RunContext::default())?.get(name), MessageKind::named(name)) {
        (Some(fault), _) if name == ROLLOUT && s.is_fault_of_pods(name) => single::rollout(s, &fault.doc)?,
        (Some(fault), _) => turns::aim(s, single::plan(name, &fault.doc, s.load.time_limit)?),
        (None, Some(kind)) => single::at_messages(kind)?,
        (None, None) if name == Surge::NAME => single::surge(s.load.time_limit)?,
        (None, None) => return Ok(None),
    };
    Ok(Some(plan))
}

fn one(name: &str, s: &Test, removed: &mut Vec<String>) -> Result<Plan, String> {
    if let Some(plan) = built_in(name, s)? {
        let (plan, mut warnings) = applicable::reduce(s, name, plan)?;
        warnings.retain(|warning| !removed.contains(warning));
        removed.append(&mut warnings);
        return Ok(plan);
    }
    let known = s.faults(&RunContext::default())?;
    needs_no_pods(name)?;
    if !yaml::is_path(name) {
        let mut names: Vec<&str> = nemesis::all_plans().map(|p| p.0).collect();
        names.extend(known.names().into_iter().filter(|fault| nemesis::all_plans().all(|p| p.0 != *fault)));
        names.extend(MessageKind::ALL.iter().map(|kind| kind.name()).chain([Surge::NAME]));
        let hint = diagnostic::did_you_mean(name, &names);
        return Err(format!(
            "there is no fault plan `{name}`{hint} (available: {}, or give the path of a file)",
            names.join(", ")
        ));
    }
    let text = yaml::read(name).map_err(|e| format!("cannot read the fault plan `{name}`: {e}"))?;
    let document = Document::parse(name, &text).map_err(|e| e.to_string())?;
    if document.is_blank() {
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
pub(crate) fn removes_leader(fault: &impl Planned) -> bool {
    use FaultKind::{Pause, Stop};
    let Some(fault) = fault.built_in() else { return false };
    matches!(fault.shape, Some(Shape::IsolateLeader | Shape::LeaderMinority))
        || fault.target == Target::Leader && (fault.fault.is_crash() || matches!(fault.fault, Pause | Stop))
}

/// How long a leader fault must last to outlast a failover, if the test's plan is to be stretched.
/// Built-in plans are timed for the bundled cluster.
pub(crate) fn long_fault(s: &Test) -> Option<Duration> {
    let fails_over = s.cluster.nodes > 1 && s.profile().stretches_faults;
    let applies =
        fails_over && built_in_plan(s)?.lanes.iter().flat_map(|lane| &lane.faults).any(removes_leader);
    let failover = Duration::from_nanos(s.system.failover_ns());
    applies.then(|| failover + (failover / 2).max(Duration::from_secs(2)))
}

/// The time limit of a test that gives none: the usual one, plus room for a long leader fault or a rollout.
pub(super) fn default_time_limit(s: &Test) -> Span {
    let has_rollout = |plan: Plan| plan.custom().any(|fault| fault.fault == ROLLOUT);
    let rolls_out = s.is_fault_of_pods(ROLLOUT) && written(s, &mut vec![]).is_ok_and(has_rollout);
    let rollout = if rolls_out { Duration::from_secs(60) } else { Duration::ZERO };
    Span(unpaced_time_limit(s).0 + super::plan::pace::extra_time(s) + rollout)
}

/// The plan of a test that names only built-in plans. A plan that the user wrote keeps its times.
pub(super) fn built_in_plan(s: &Test) -> Option<Plan> {
    let NemesisSection::Named(names) = &s.nemesis else { return None };
    (!yaml::is_path(names) && literal(names).is_none()).then(|| named(names, s, &mut vec![]).ok())?
}

/// The kinds that the plans of a test are for, if it names only built-in plans.
pub(super) fn purposes(s: &Test) -> Option<Vec<AnyKind>> {
    let (NemesisSection::Named(names), _) = (&s.nemesis, built_in_plan(s)?) else { return None };
    let plans = names.split(',').filter_map(|name| built_in(name.trim(), s).ok()?);
    Some(plans.flat_map(|plan| applicable::purpose(&plan)).collect())
}

fn unpaced_time_limit(s: &Test) -> Span {
    let usual = LoadSection::default().time_limit;
    let Some(long) = long_fault(s) else { return s.load.time_limit };
    let needed = (usual.0 + 2 * Duration::from_nanos(s.system.failover_ns())).max(long.div_f64(LONG_SHARE));
    Span::ms(needed.as_secs_f64().ceil() as u64 * 1000)
}
