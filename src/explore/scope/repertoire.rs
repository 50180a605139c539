//! The faults that a campaign may inject: those that the system claims to tolerate, and that can be
//! injected here.

use super::{ErrorPlan, Model, Phase, Skipped, Unit};
use crate::{
    diagnostic::did_you_mean,
    scenario::{Test, life_cycle::is_upgrade, system::RunContext, triggers, untrapped::DirectLinks},
    trial::{doctor, swarm::shipped_faults},
};
use nemesis::{
    AnyFault, AnyKind, Capability, FaultKind, IoError, LinkShape, MessageKind, Plan, Planned, Span, Trigger,
};
use sorted::Set;
use std::collections::BTreeSet;

/// What a system is held to that does not say which faults it tolerates, apart from its own faults.
const USUAL: [FaultKind; 8] = [
    FaultKind::Kill,
    FaultKind::Pause,
    FaultKind::Restart,
    FaultKind::PowerFailure,
    FaultKind::TornWrite,
    FaultKind::Partition,
    FaultKind::Slow,
    FaultKind::Promote,
];

#[derive(Clone, Debug)]
pub(crate) struct Repertoire {
    pub(crate) kinds: BTreeSet<AnyKind>,
    /// The names of those that are maintenance.
    pub(crate) actions: Vec<String>,
    /// Whether the upgrades of the test's own plan are tolerated, even if other restarts are not.
    has_upgrades: bool,
    /// Whether faults can be triggered at crash points.
    pub(crate) crash_points: bool,
    /// The faults that are taken through the message points. Those on messages are not among `kinds`.
    pub(crate) at_messages: BTreeSet<AnyKind>,
    /// The crashes of which images can be taken, or why there are none.
    pub(crate) images: Result<Vec<Model>, String>,
    /// The same for I/O errors at crash points.
    pub(crate) errors: Result<ErrorPlan, String>,
    /// The names of the faults that those two phases test, if they run.
    pub(crate) imaged: Vec<&'static str>,
    able: Set<Capability>,
    direct_links: Option<DirectLinks>,
    /// Whether it has several nodes that are known to have no connections with each other.
    lacks_links: bool,
}

impl Repertoire {
    /// The repertoire, and what is left out of it. A kind that is `asked` for must be possible, live or
    /// with images in one of the `phases`.
    pub(crate) fn new(
        test: &Test,
        asked: &[String],
        phases: &[Phase],
    ) -> Result<(Repertoire, Vec<Skipped>), String> {
        let own = test.faults(&RunContext::default())?;
        let own: Vec<&str> = own.own().map(|fault| &*fault.name).collect();
        let known: Vec<&str> =
            FaultKind::ALL.iter().map(|kind| kind.name()).chain(own.iter().copied()).collect();
        let wanted = if asked.is_empty() { claimed(test, &own) } else { asked.to_vec() };
        let on_message = |name: &String| MessageKind::named(name).is_some() && !own.contains(&name.as_str());
        let (mut on_messages, wanted): (Vec<String>, Vec<String>) = wanted.into_iter().partition(on_message);
        let (images, errors) = (image_models(test, &wanted), error_plan(test, asked, &wanted, phases));
        let runs = |phase| phases.is_empty() || phases.contains(&phase);
        let models = images.iter().filter(|_| runs(Phase::CrashImages)).flatten();
        let plan = errors.as_ref().ok().filter(|_| runs(Phase::IoErrors));
        let models =
            models.chain(plan.iter().flat_map(|plan| &plan.models)).map(|model| model.fault().name());
        let imaged =
            Vec::from_iter(models.chain(plan.iter().flat_map(|plan| &plan.errors).map(|error| error.name())));
        let only_at_calls = |name: &String| IoError::named(name).is_some() && !known.contains(&name.as_str());
        let (at_calls, wanted): (Vec<String>, Vec<String>) = wanted.into_iter().partition(only_at_calls);
        if let Some(name) = at_calls.iter().find(|name| !asked.is_empty() && !imaged.contains(&name.as_str()))
        {
            let otherwise = if plan.is_some() {
                "it is not among the faults in `tolerates`"
            } else {
                "it needs the phase `io-errors`"
            };
            let why = errors.as_ref().err().map_or(otherwise, String::as_str);
            return Err(format!("`{name}` cannot be explored: {why}"));
        }
        if let Some(name) = wanted.iter().find(|name| !known.contains(&name.as_str())) {
            if name == nemesis::Surge::NAME {
                return Err(format!(
                    "`{name}` cannot be explored, since a search checks no objectives: use `tribunal run`"
                ));
            }
            return Err(format!(
                "there is no fault `{name}`{} (see `tribunal list`)",
                did_you_mean(name, &known)
            ));
        }
        let is_imaged = |kind: &AnyKind| imaged.contains(&kind.name());
        let (mut kinds, mut skipped) = (BTreeSet::new(), Vec::new());
        for kind in wanted.iter().cloned().map(AnyKind::from) {
            let lasting = || {
                test.not_explored(&kind, !asked.is_empty())
                    .or(test.action_obstacle(kind.name()))
                    .map(str::to_owned)
            };
            match kind.built_in().and_then(|kind| obstacle(kind, test)).or_else(lasting) {
                None => drop(kinds.insert(kind)),
                Some(why) if is_imaged(&kind) => skipped
                    .push(Skipped::new(format!("{kind} of running nodes"), why).counted(1, Unit::FaultKind)),
                Some(why) if asked.is_empty() => {
                    skipped.push(Skipped::new(kind, why).counted(1, Unit::FaultKind))
                }
                Some(why) => return Err(format!("`{kind}` cannot be explored: {why}")),
            }
        }
        let others: Vec<&str> = known
            .into_iter()
            .filter(|name| {
                !wanted.iter().any(|other| other == name)
                    && !plan.is_some_and(|it| it.errors.iter().any(|error| error.name() == *name))
            })
            .collect();
        let why = match asked.is_empty() {
            true => "the system does not claim to tolerate them; see `tolerates` and --faults",
            false => "not among --faults",
        };
        skipped.extend(
            (!others.is_empty())
                .then(|| Skipped::new(others.join(", "), why).counted(others.len(), Unit::FaultKind)),
        );
        let crashes =
            [FaultKind::Kill, FaultKind::PowerFailure].into_iter().any(|kind| kinds.contains(&kind.into()));
        let traps = doctor::traps_files(test.cluster.on);
        skipped.extend(traps.as_ref().err().filter(|_| crashes).map(|why| Skipped::new("crash points", why)));
        let able = doctor::test_abilities(test);
        let direct_links = DirectLinks::of(test);
        skipped.extend(direct_links.iter().filter_map(|links| {
            Some(Skipped::new(format!("faults on {}", links.within_roles()?), links.explanation()))
        }));
        // A partition can lose or delay any message.
        if asked.is_empty() && kinds.contains(&FaultKind::Partition.into()) {
            on_messages.extend(MessageKind::ALL.iter().map(|kind| kind.name().to_owned()).filter(on_message));
        }
        let mut at_messages: BTreeSet<AnyKind> = on_messages.iter().cloned().map(AnyKind::from).collect();
        at_messages.extend(
            kinds.iter().filter(|kind| **kind == FaultKind::Kill || **kind == FaultKind::Pause).cloned(),
        );
        if let Some(why) = message_obstacle(test) {
            if let Some(name) = on_messages.first().filter(|_| !asked.is_empty()) {
                return Err(format!("`{name}` cannot be explored: {why}"));
            }
            skipped.extend((test.roles().len() > 1).then(|| Skipped::new("message points", why)));
            at_messages.clear();
        }
        let withheld = at_messages.iter().filter_map(|kind| triggers::withheld_statuses(test, kind));
        skipped.extend(withheld.map(|what| Skipped::new(what, triggers::MISLEADING)));
        Ok((
            Repertoire {
                actions: test
                    .actions()
                    .into_iter()
                    .filter(|name| kinds.contains(&name.clone().into()))
                    .collect(),
                has_upgrades: asked.is_empty(),
                kinds,
                crash_points: crashes && traps.is_ok(),
                at_messages,
                images,
                errors,
                imaged,
                able,
                direct_links,
                lacks_links: lacks_links(test),
            },
            skipped,
        ))
    }

    pub(crate) fn has(&self, kind: FaultKind) -> bool {
        self.kinds.contains(&kind.into())
    }

    pub(crate) fn can(&self, capability: Capability) -> bool {
        self.able.contains(&capability)
    }

    pub(crate) fn is_action(&self, kind: &AnyKind) -> bool {
        self.actions.iter().any(|name| name == kind.name())
    }

    pub(crate) fn permits(&self, plan: &Plan<AnyFault>) -> bool {
        let is_known = |kind| self.kinds.contains(&kind) || self.at_messages.contains(&kind);
        plan.faults().all(|fault| is_known(fault.kind()) || self.has_upgrades && is_upgrade(fault))
            && plan.needs().iter().all(|need| self.able.contains(need) || *need == Capability::Promote)
            && (self.can(Capability::Disk) || doctor::conflict_with_tracing(plan).is_none())
            && self.direct_links.as_ref().is_none_or(|links| links.refusal(plan).is_none())
            && !(self.lacks_links && plan.faults().any(cuts_nodes))
            && (self.crash_points || !plan.traps_files())
            && (self.has(FaultKind::Slow) || plan.links == LinkShape::default())
    }
}

/// Whether writes are torn only on request. A single backing node is usually someone else's database, about which a test
/// without `tolerates` has promised nothing, and Redis by design needs a repair after a torn write.
fn spares_torn_writes(test: &Test) -> bool {
    test.roles().iter().any(|role| !role.clients && role.node_names().len() == 1)
        && test.system.definition().explored_faults(test).is_none()
}

/// The faults that a system claims to tolerate, given the names of its own.
fn claimed(test: &Test, own: &[&str]) -> Vec<String> {
    let usual = USUAL.iter().filter(|kind| !(**kind == FaultKind::TornWrite && spares_torn_writes(test)));
    let usual = || usual.map(|kind| kind.name()).chain(own.iter().copied()).map(str::to_owned).collect();
    let further = test.life_cycle().further_faults.into_iter().filter(|_| !test.may_hold_user_data());
    let listed = test.system.definition().explored_faults(test).unwrap_or_else(usual);
    listed.into_iter().chain(further.map(|it| it.to_string())).collect()
}

/// Those of them that apply to the nodes of a test, whether or not this machine can inject them.
pub(crate) fn tolerated_faults(test: &Test) -> Vec<String> {
    let Ok(own) = test.faults(&RunContext::default()) else { return vec![] };
    let mut all = claimed(test, &Vec::from_iter(own.own().map(|fault| &*fault.name)));
    all.retain(|name| {
        let kind = AnyKind::from(name.clone());
        kind.built_in().and_then(|kind| mismatch(kind, test)).is_none()
            && test.not_explored(&kind, false).or(test.action_obstacle(name)).is_none()
    });
    all
}

const NO_LINKS: &str = "the nodes meet only in their store";

fn lacks_links(test: &Test) -> bool {
    test.node_names().len() > 1 && test.profile().is_library
}

fn cuts_nodes(fault: &AnyFault) -> bool {
    fault.built_in().and_then(|fault| fault.shape).is_some_and(|shape| !shape.of_clients())
}

/// Why a test has no message points.
fn message_obstacle(test: &Test) -> Option<String> {
    let unsupported = || {
        triggers::unsupported(&Trigger::MessagePoint, test.cluster.on, test.cluster.compose.is_some())
            .map(str::to_owned)
    };
    let no_roles =
        (test.roles().len() < 2).then(|| "message points lie between roles; see `roles`".to_owned());
    no_roles.or(lacks_links(test).then(|| NO_LINKS.to_owned())).or_else(unsupported).or_else(|| {
        match test.has_own_nodes() {
            true => doctor::test_refusal(test, &Set::from([Capability::Cut])),
            false => Some("the tester does not start the nodes".to_owned()),
        }
    })
}

/// The crashes among the `wanted` faults that the system claims to tolerate. Images need no privileges.
fn image_models(test: &Test, wanted: &[String]) -> Result<Vec<Model>, String> {
    test.image_obstacle().map_or_else(|| doctor::traps_files(test.cluster.on), |why| Err(why.to_owned()))?;
    let is_wanted = |kind: FaultKind| {
        wanted.iter().any(|name| name == kind.name())
            && test.system.definition().tolerates(kind, test).is_ok()
    };
    // A real power failure tears writes.
    let tears = is_wanted(FaultKind::PowerFailure) && !spares_torn_writes(test);
    let is_imaged = |model: &Model| is_wanted(model.fault()) || *model == Model::TornWrite && tears;
    let models: Vec<Model> = Model::ALL.into_iter().filter(is_imaged).collect();
    match models.is_empty() {
        true => {
            Err("neither kill nor power-failure is among the faults; see `tolerates` and --faults".to_owned())
        }
        false => Ok(models),
    }
}

/// The I/O errors among the `wanted` faults. If none is named, the phase takes the usual ones when it is asked for,
/// and by default for a single directory: a cluster's time is better spent on faults between its nodes.
fn error_plan(
    test: &Test,
    asked: &[String],
    wanted: &[String],
    phases: &[Phase],
) -> Result<ErrorPlan, String> {
    let (system, own) = (test.system.definition(), test.faults(&RunContext::default())?);
    let is_named = |error: &IoError| {
        wanted.iter().any(|name| name == error.name()) && own.own().all(|fault| fault.name != error.name())
    };
    let (listed, mut errors) =
        (system.explored_faults(test), Vec::from_iter(IoError::ALL.iter().copied().filter(is_named)));
    let is_default = asked.is_empty() && listed.is_none() && test.has_one_directory();
    if errors.is_empty() && (is_default || phases.contains(&Phase::IoErrors)) {
        errors = vec![IoError::DiskFull, IoError::DiskError, IoError::ShortWrite];
    }
    if errors.is_empty() {
        return Err("none is among the faults; see `tolerates`, --faults and --phases".to_owned());
    }
    let is_included = |error: &IoError| {
        errors.contains(error)
            || errors.contains(&error.family()) && own.own().all(|fault| fault.name != error.name())
    };
    errors = IoError::ALL.iter().copied().filter(is_included).collect();
    errors.retain(|error| {
        let kind = if error.is_lack_of_space() { FaultKind::DiskFull } else { FaultKind::DiskError };
        listed.iter().flatten().any(|name| name == error.name() || name == error.family().name())
            || system.tolerates(kind, test).is_ok()
    });
    let crashes = [FaultKind::Kill, FaultKind::PowerFailure].map(|kind| kind.name().to_owned()).to_vec();
    let crashes = if asked.iter().any(|name| crashes.contains(name)) {
        asked.to_vec()
    } else {
        listed.unwrap_or(crashes)
    };
    let mut models = image_models(test, &crashes)?;
    models.retain(|model| *model != Model::TornWrite);
    if !cfg!(target_arch = "x86_64") {
        Err("a traced call can be made to fail only on x86-64".to_owned())
    } else if errors.is_empty() {
        Err("no I/O error is among the faults in `tolerates`".to_owned())
    } else if errors.contains(&IoError::SyncError) && !models.contains(&Model::PowerFailure) {
        Err("`sync-error` shows only after a power failure, which is not among the faults".to_owned())
    } else {
        Ok(ErrorPlan { errors, models })
    }
}

/// Why a kind of fault cannot be used in a test.
fn obstacle(kind: FaultKind, test: &Test) -> Option<String> {
    let example = shipped_faults().find(|fault| fault.fault == kind);
    let needs = match kind {
        FaultKind::Slow => LinkShape { delay: Span::ms(1), ..LinkShape::default() }.needs(),
        FaultKind::Promote => Set::new(),
        _ => example.map(nemesis::Fault::needs).unwrap_or_default(),
    };
    mismatch(kind, test).or_else(|| doctor::test_refusal(test, &needs))
}

/// The same on any machine.
fn mismatch(kind: FaultKind, test: &Test) -> Option<String> {
    let adapter = test.system.inspect();
    let alone = test.node_names().len() == 1;
    let why = match kind {
        _ if adapter.ports().is_empty() => "the tester does not start the nodes",
        FaultKind::Promote if !adapter.promotes() => "the system does not define how to promote a node",
        FaultKind::RemoveMember if adapter.membership().is_none() => {
            "the system does not define how to change its members"
        }
        FaultKind::Promote | FaultKind::RemoveMember | FaultKind::Twin if alone => "there is only one node",
        _ if alone && kind.keys().contains(&"link") => "there is only one node",
        _ if lacks_links(test) && kind.keys().contains(&"link") => NO_LINKS,
        _ => return test.system.definition().tolerates(kind, test).err().map(|why| why.to_string()),
    };
    Some(why.to_owned())
}
