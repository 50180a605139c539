//! The smaller tests that a failed run can become. Pure.

use super::{Original, suspects::call_of};
use crate::{
    fault::ends_process,
    runner::executed::{Executed, edited},
    scenario::{NemesisSection, Test, plan::RunPlan},
    sort::CompactSort,
};
use nemesis::{
    After, AnyFault, Call, FaultKind, Link, LinkShape, NodeName, Plan, Planned, Shape, Span, Target,
    grudge::CLIENTS, plan::Explicit,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The load before the first fault, between faults and after the last, in a compact test.
const LEAD: Duration = Duration::from_secs(2);
const GAP: Duration = Duration::from_secs(3);
const TAIL: Duration = Duration::from_secs(3);
/// How long before its state a crash point is armed.
const ARMING: Duration = Duration::from_millis(50);
/// The length of a compact test without faults.
const CALM: Duration = Duration::from_secs(6);

/// Which parts of an [`Original`] are kept, and in which form.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Candidate {
    /// In the original's order.
    pub(super) steps: Vec<Kept>,
    /// Faults name the nodes that they hit, instead of `leader` and the like.
    pub(super) by_name: bool,
    /// The least length of the load, if the steps keep their recorded times. Otherwise the test is
    /// compact: idle time is cut out.
    pub(super) recorded: Option<Duration>,
    /// The plan's `links` are kept.
    pub(super) links: bool,
    /// The factor on the faults' times.
    pub(super) stretch: u32,
    /// The load goes on for about this long, and the steps are repeated meanwhile. Zero for once.
    pub(super) repeat_for: Duration,
    /// The steps are stated by role or taken through the nodes, as `situation` describes.
    pub(super) rounds: Option<Repetition>,
    /// The load goes on for the system's `failover` after the last fault.
    pub(super) settles: bool,
    /// The size of each group of nodes.
    pub(super) nodes: Vec<usize>,
    /// The forms of the system's operations.
    pub(super) forms: Vec<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Repetition {
    pub(super) count: u32,
    /// Whether the load is aimed at the node and the moment of the anomaly.
    pub(super) is_focused: bool,
}

/// A step of the original, and how it is simplified.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Kept {
    pub(super) index: usize,
    pub(super) lasts: Duration,
    /// It begins at its time, without its trigger.
    pub(super) untriggered: bool,
    /// It is a kill in place of a power failure or a torn write.
    pub(super) as_kill: bool,
    /// Its crash point is in a file with any suffix, in place of one that may be a hexadecimal number.
    pub(super) any_suffix: bool,
}

impl Kept {
    /// A fault as a kill, if this step is to be one.
    pub(super) fn simplified(&self, fault: &AnyFault) -> Option<AnyFault> {
        match self.as_kill && fault.kind().built_in().is_some_and(FaultKind::cuts_power) {
            true => edited(fault, |fault| fault["fault"] = "kill".into()),
            false => Some(fault.clone()),
        }
    }
}

impl Candidate {
    pub(super) fn indexes(&self) -> Vec<usize> {
        self.steps.iter().map(|step| step.index).collect()
    }

    /// The same with only some of the original's steps.
    pub(super) fn keeping(&self, indexes: &[usize]) -> Candidate {
        let mut c = self.clone();
        c.steps.retain(|step| indexes.contains(&step.index));
        c
    }

    /// The same with a change to one of its steps.
    pub(super) fn changing(&self, at: usize, change: impl FnOnce(&mut Kept)) -> Candidate {
        let mut c = self.clone();
        change(&mut c.steps[at]);
        c
    }

    pub(super) fn compact(&self) -> Candidate {
        Candidate { recorded: None, ..self.clone() }
    }

    pub(super) fn repeated(&self, repeat_for: Duration) -> Candidate {
        Candidate { repeat_for, ..self.compact() }
    }

    pub(super) fn is_repeated(&self) -> bool {
        !self.repeat_for.is_zero()
    }
}

impl Original {
    /// The test of a candidate, if it can be run.
    pub(super) fn test(&self, c: &Candidate) -> Option<Arc<Test>> {
        let mut tests = self.tests.lock();
        if let Some((_, test)) = tests.iter().find(|(known, _)| known == c) {
            return test.clone();
        }
        let test = self.new_test(c).map(Arc::new);
        tests.push((c.clone(), test.clone()));
        test
    }

    fn new_test(&self, c: &Candidate) -> Option<Test> {
        let (mut plan, limit) = self.lay_out(c)?;
        let mut test = Test { seed: None, ..self.test.clone() };
        if c.nodes.iter().copied().ne(self.groups.iter().map(Vec::len)) {
            test = test.with_nodes(&c.nodes)?;
            self.rename(&mut plan, &test)?;
        }
        if c.forms != test.system.definition().forms() {
            test = test.with_forms(&c.forms)?;
        }
        test.load.time_limit = Span(limit);
        test.nemesis = if plan == Plan::empty() {
            NemesisSection::Named("none".to_owned())
        } else {
            NemesisSection::with_rounds(&plan, self.in_rounds(c).map(|(_, rounds)| rounds))
        };
        let planned = RunPlan::new(&test, 0)
            .ok()
            .filter(|_| test.mistake().or_else(|| test.bundled_mistake()).is_none())?;
        // A kind that the system does not tolerate in this form has been dropped.
        (planned.faults.kinds() == plan.kinds()).then_some(test)
    }

    /// For each step in the schedule of a candidate's test, by its number: its place in the candidate.
    pub(super) fn places(&self, c: &Candidate) -> impl Fn(usize) -> Option<usize> + use<> {
        let steps = self.lay_out(c).map(|(plan, _)| plan.steps).unwrap_or_default();
        let mut order: Vec<usize> = (0..steps.len()).collect();
        order.compact_sort_by_key(|at| (steps[*at].at, steps[*at].lasts));
        // The rounds of a repeated plan do not overlap.
        move |number| Some(order[number.checked_rem(order.len())?])
    }

    /// Whether a crash comes before a step of a candidate.
    pub(super) fn follows_crash(&self, c: &Candidate, at: usize) -> bool {
        c.steps[..at].iter().any(|step| ends_process(&self.steps[step.index].done.kind()))
    }

    fn lay_out(&self, c: &Candidate) -> Option<(Plan<AnyFault>, Duration)> {
        if c.rounds.is_some() {
            // The limit is only an upper bound, with room for slow elections and recoveries.
            let ((plan, rounds), failover) =
                (self.in_rounds(c)?, Duration::from_nanos(self.test.system.failover_ns()));
            let limit = 3 * rounds.expected_load(&plan) + (2 + rounds.count) * failover;
            return Some((plan, Duration::from_secs((limit.as_secs() + 1).next_multiple_of(60))));
        }
        let links =
            if c.links && c.nodes.iter().sum::<usize>() > 1 { self.links } else { LinkShape::default() };
        let mut plan =
            Plan { links, one_at_a_time: self.one_at_a_time && c.steps.len() > 1, ..Plan::empty() };
        // In the original's time: when the kept faults were over, and how much was cut before that.
        let (mut over, mut cut, mut busy) = (Duration::ZERO, Duration::ZERO, Duration::ZERO);
        let mut end = Duration::ZERO;
        for kept in &c.steps {
            let step = &self.steps[kept.index];
            // Without its trigger, a step begins when that fired.
            let begins = if kept.untriggered { step.start().0 } else { self.armed_at(kept, c) };
            if c.recorded.is_none() {
                cut += begins.saturating_sub(over + if plan.steps.is_empty() { LEAD } else { GAP });
            }
            let begins = begins.saturating_sub(cut);
            let first = plan.steps.first().map_or(begins, |first| first.at.0);
            let (at, lasts) = (first + begins.saturating_sub(first) * c.stretch, kept.lasts * c.stretch);
            let fault = self.fault(kept, c)?;
            let latest = self.armed_by(kept, c, &plan);
            // A trigger needs time to fire.
            let wait = fault.trigger().map_or(Duration::ZERO, |_| (2 * step.waited.0).max(LEAD) * c.stretch);
            busy += (at + lasts).saturating_sub(end.max(at));
            (over, end) = (over.max(step.start().0 + kept.lasts), end.max(at + wait + lasts));
            plan.steps.push(Explicit { at: Span(at.min(latest.unwrap_or(at))), lasts: Span(lasts), fault });
        }
        let full = self.test.load.time_limit.0;
        // The guards want most of the load served, so that the test passes once the bug is fixed.
        let short =
            if plan.steps.is_empty() { CALM.min(full) } else { (end + self.tail(c)).max(busy * 9 / 5) };
        let once = whole_seconds(short.max(c.recorded.unwrap_or_default()));
        if !c.is_repeated() || plan.steps.is_empty() {
            return Some((plan, once.max(whole_seconds(c.repeat_for))));
        }
        plan.repeat_every = Span(once);
        Some((plan, once * (c.repeat_for.div_duration_f64(once).round() as u32).max(2)))
    }

    /// The load after the last fault.
    fn tail(&self, c: &Candidate) -> Duration {
        let failover = Duration::from_nanos(self.test.system.failover_ns());
        let steps = || c.steps.iter().map(|kept| &self.steps[kept.index]);
        let first = steps().next().map_or(Duration::ZERO, |step| step.at.0);
        let over = steps().map(|step| step.end().0).max().unwrap_or_default();
        // The first anomaly that these faults may have caused.
        let seen = self.suspects().moments().iter().map(|it| it.at.0 + LEAD).filter(|at| *at > first).min();
        match c.settles {
            true => failover.max(TAIL),
            false => seen.map_or(TAIL, |seen| seen.saturating_sub(over).min(failover).max(TAIL)),
        }
    }

    /// When a step is due in the original's time. A crash point that was armed after other crashes has to be armed before
    /// its state begins, once those are left out.
    fn armed_at(&self, kept: &Kept, c: &Candidate) -> Duration {
        let (state, at) = (self.suspects().state_of(kept.index), self.steps[kept.index].at.0);
        let mut earlier = c.indexes();
        earlier.retain(|index| *index < kept.index && Some(index) >= state.first());
        let begins = |step: &Executed| {
            if step.planned.kind().built_in().is_some() { step.end() } else { step.start() }
        };
        let is_first = c.recorded.is_none() && earlier.iter().all(|index| state.contains(index));
        let armed = earlier.iter().map(|index| begins(&self.steps[*index]).0).max().filter(|_| is_first);
        armed.map_or(at, |armed| at.min(armed.saturating_sub(ARMING)))
    }

    /// The time by which a crash point of a recovery must be armed: before the node starts, however soon
    /// the crash before it fires. `plan` has the earlier steps.
    fn armed_by(&self, kept: &Kept, c: &Candidate, plan: &Plan<AnyFault>) -> Option<Duration> {
        let (step, crash) = (&self.steps[kept.index], self.suspects().earlier_crash(kept.index)?);
        // A node that serves would reach such a point before that crash.
        let recurs = matches!(call_of(&step.planned)?.after, Some(After(Some(Call::Write | Call::Sync))));
        let earlier = &plan.steps[c.steps.iter().position(|other| other.index == crash)?];
        let too_soon = recurs && earlier.fault.trigger().is_some();
        (!kept.untriggered && !too_soon && step.at <= self.steps[crash].end())
            .then(|| earlier.at.0 + earlier.lasts.0 / 2)
    }

    fn fault(&self, kept: &Kept, c: &Candidate) -> Option<AnyFault> {
        let step = &self.steps[kept.index];
        let planned = &step.planned;
        let by_role = || match planned.target() {
            Target::Bridge if self.has_bridge(step, c) => planned.clone(),
            _ => self.by_role(step).unwrap_or_else(|| planned.clone()),
        };
        // A name stands for another part in each round, since faults move the leader.
        let has_role = || {
            !self.leaders.is_empty() && by_role().needs_leader() && by_role().target() != &Target::Follower
                || planned.needs_leader() && !self.leaders.is_empty()
                || planned.target() == &Target::Bridge
                || is_bridge(planned)
        };
        // The event chooses the node, which may be another one next time.
        let follows_event = !kept.untriggered
            && self.test.has_replicas()
            && c.steps.iter().any(|other| self.suspects().provokes(other.index, kept.index));
        let fault = match c.by_name && !(c.is_repeated() && has_role()) {
            _ if follows_event => planned.clone(),
            true if planned.target() == &Target::All || !planned.needs_leader() && is_fixed(planned) => {
                planned.clone()
            }
            true => step.done.clone(),
            false => by_role(),
        };
        let file = call_of(&fault).and_then(|call| self.numbered(&call.file, kept.any_suffix));
        edited(&kept.simplified(&fault)?, |fault| {
            if kept.untriggered {
                fault.remove("when");
            } else if let Some(file) = file {
                fault["when"]["file"] = file.into();
            }
        })
    }

    /// Whether a candidate has the bridge whose middle node a step hit.
    pub(super) fn has_bridge(&self, step: &Executed, c: &Candidate) -> bool {
        c.steps.iter().map(|kept| &self.steps[kept.index]).any(|other| {
            other.done.kind() == FaultKind::Partition
                && (is_bridge(&other.planned) || is_fixed(&other.planned))
                && (other.start()..=other.end()).contains(&step.start())
        })
    }

    /// A pattern for a crash point's file whose suffix is a hexadecimal number without digits, as in `log.db`.
    /// That takes another file that has a number there, or else `any_suffix`.
    fn numbered(&self, file: &str, any_suffix: bool) -> Option<String> {
        let (stem, suffix) = file.split_at(file.rfind(['.', '-', '_'])? + 1);
        if suffix.is_empty() || !suffix.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return None;
        }
        let has_sibling = self.points.iter().any(|point| point.contains(&format!(" {stem}# ")));
        (has_sibling || any_suffix).then(|| format!("{stem}{}", if any_suffix { '*' } else { '#' }))
    }

    /// A fault on one random node as one on the leader or on a follower, whichever that node was.
    fn by_role(&self, step: &Executed) -> Option<AnyFault> {
        if step.planned.needs_leader()
            || step.planned.reads_messages()
            || is_fixed(&step.planned)
            || is_bridge(&step.planned)
        {
            return None;
        }
        let is_cluster = self.groups.iter().flatten().count() > 1;
        let (_, leader) =
            self.leaders.iter().filter(|_| is_cluster).rfind(|(since, _)| *since <= step.start())?;
        let (key, value) = match (step.done.target(), step.done.built_in()) {
            (Target::Named(hit), _) if hit.len() == 1 => {
                ("target", if hit[0] == *leader { "leader" } else { "follower" })
            }
            (_, Some(done)) => {
                let (node, others) = (centre(&done.cut)?, self.test.cluster.nodes as usize - 1);
                let sent = done.cut.iter().filter(|link| link.from == *node).count();
                let with_clients = done.named_ends().any(|end| &**end == CLIENTS);
                match (node == leader, sent == others, done.cut.len() - sent == others) {
                    _ if with_clients => return None,
                    (true, true, true) => ("shape", "isolate-leader"),
                    (false, true, true) => ("shape", "isolate-follower"),
                    (true, true, false) => ("shape", "leader-mute"),
                    (true, false, true) => ("shape", "leader-deaf"),
                    _ => return None,
                }
            }
            _ => return None,
        };
        edited(&step.planned, |fault| drop(fault.insert(key.to_owned(), value.into())))
    }

    /// Moves a plan to the fewer nodes of `test`. The nodes that faults single out stay.
    fn rename(&self, plan: &mut Plan<AnyFault>, test: &Test) -> Option<()> {
        let singled = |fault: &AnyFault| match (fault.target(), fault.built_in()) {
            (Target::Named(names), _) if !self.groups.contains(names) => names.clone(),
            (_, built_in) => built_in.and_then(|fault| centre(&fault.cut)).into_iter().cloned().collect(),
        };
        let singled: Vec<NodeName> = plan.faults().flat_map(singled).collect();
        let mut names = test.node_names().into_iter().map(NodeName::from);
        let sizes = test.roles().into_iter().map(|role| role.nodes).chain([test.cluster.nodes]);
        let mut renamed = BTreeMap::from([(NodeName::from(CLIENTS), NodeName::from(CLIENTS))]);
        for (group, size) in self.groups.iter().zip(sizes) {
            let mut kept: Vec<(usize, &NodeName)> = group.iter().enumerate().collect();
            kept.compact_sort_by_key(|(_, node)| !singled.contains(node));
            kept.truncate(size as usize);
            kept.sort_unstable();
            renamed.extend(kept.into_iter().map(|(_, node)| node.clone()).zip(&mut names));
        }
        let is_alias = |name: &&NodeName| !self.groups.iter().any(|group| group.contains(name));
        plan.expand_names(&|name| {
            renamed.get(name).or(Some(name).filter(is_alias)).into_iter().cloned().collect()
        });
        let aimless = plan.faults().any(|fault| fault.target() == &Target::Named(vec![]));
        let nodes: Vec<NodeName> = test.node_names().into_iter().map(NodeName::from).collect();
        let cuts_nothing = |step: &Explicit<AnyFault>| {
            let step =
                nemesis::Step { id: 0, at: step.at, until: step.at, fault: step.fault.clone(), choice: 0 };
            step.fault.kind() == FaultKind::Partition && step.cut(&nodes, None).is_empty()
        };
        (!aimless && !plan.steps.iter().any(cuts_nothing)).then_some(())
    }
}

/// Whether the plan leaves nothing about its targets to chance.
fn is_fixed(fault: &AnyFault) -> bool {
    matches!(fault.target(), Target::Named(_))
        || fault.built_in().is_some_and(|f| f.named_ends().next().is_some())
}

fn is_bridge(fault: &AnyFault) -> bool {
    matches!(fault.built_in().and_then(|fault| fault.shape), Some(Shape::Bridge | Shape::LeaderBridge))
}

/// The node that all links have in common.
pub(super) fn centre(links: &[Link]) -> Option<&NodeName> {
    let first = links.first()?;
    let common = |node: &&NodeName| {
        &***node != CLIENTS && links.iter().all(|link| link.from == **node || link.to == **node)
    };
    [&first.from, &first.to].into_iter().find(common)
}

fn whole_seconds(time: Duration) -> Duration {
    Duration::from_secs(time.as_secs_f64().ceil() as u64)
}
