//! The smaller tests that a failed run can become. Pure.

use crate::{
    campaign::{Moment, RunSummary, Sighting},
    runner::executed::{Executed, edited},
    scenario::{NemesisSection, ObjectivesSection, Test, plan::RunPlan},
};
use nemesis::{
    AnyFault, FaultKind, Link, LinkShape, NodeName, Plan, Planned, Span, Target, grudge::CLIENTS,
    plan::Explicit,
};
use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

/// The load before the first fault, between faults and after the last, in a compact test.
const LEAD: Duration = Duration::from_secs(2);
const GAP: Duration = Duration::from_secs(3);
const TAIL: Duration = Duration::from_secs(3);
/// The length of a compact test without faults.
const CALM: Duration = Duration::from_secs(6);

/// A failed run.
pub(crate) struct Original {
    pub(super) test: Test,
    pub(super) steps: Vec<Executed>,
    pub(super) sighting: Sighting,
    links: LinkShape,
    one_at_a_time: bool,
    leaders: Vec<(Span, NodeName)>,
    /// The nodes of each role, or all of them as one group.
    groups: Vec<Vec<NodeName>>,
}

/// Which parts of an [`Original`] are kept, and in which form.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Candidate {
    /// Indexes of its steps, ascending.
    pub(super) steps: Vec<usize>,
    /// Faults name the nodes that they hit, instead of `leader` and the like.
    pub(super) by_name: bool,
    /// Idle time is cut out.
    pub(super) compact: bool,
    /// The plan's `links` are kept.
    pub(super) links: bool,
    /// The steps that have no trigger, and are kills in place of power failures.
    pub(super) plain: Vec<usize>,
    /// The factor on the faults' times.
    pub(super) stretch: u32,
    /// The steps are repeated for as long as the original ran.
    pub(super) repeated: bool,
    /// The load goes on for the system's `failover` after the last fault.
    pub(super) settles: bool,
    /// The size of each group of nodes.
    pub(super) nodes: Vec<usize>,
}

impl Original {
    /// The run of a test, in which `sighting` is to be kept.
    pub(crate) fn new(test: &Test, run: &RunSummary, sighting: &Sighting) -> Result<Original, String> {
        let plan = test.plan()?;
        let mut groups: Vec<Vec<NodeName>> = test.roles().iter().map(hosts::Role::node_names).collect();
        if groups.is_empty() {
            groups.push(test.node_names().into_iter().map(NodeName::from).collect());
        }
        Ok(Original {
            test: Test { seed: Some(run.seed), objectives: ObjectivesSection::default(), ..test.clone() },
            steps: run.executed.clone().ok_or("the run does not have its executed plan")?,
            sighting: sighting.clone(),
            links: plan.links,
            one_at_a_time: plan.one_at_a_time,
            leaders: run.leaders.clone(),
            groups,
        })
    }

    /// Everything, at the recorded times.
    pub(super) fn whole(&self) -> Candidate {
        Candidate {
            steps: (0..self.steps.len()).collect(),
            // Without a known leader, or with roles, a random node is not as good as another.
            by_name: self.leaders.is_empty() || self.groups.len() > 1,
            compact: false,
            links: true,
            plain: vec![],
            stretch: 1,
            repeated: false,
            settles: false,
            nodes: self.groups.iter().map(Vec::len).collect(),
        }
    }

    /// The steps, the most suspect first: nearest to the most anomalies, then by distance.
    pub(super) fn suspects(&self) -> Vec<usize> {
        let end = [Moment { at: self.test.load.time_limit, until: self.test.load.time_limit }];
        let moments = if self.sighting.moments.is_empty() { &end[..] } else { &self.sighting.moments };
        let distance = |step: usize, moment: &Moment| {
            let step = &self.steps[step];
            let gap =
                step.start().0.saturating_sub(moment.at.0).max(moment.at.0.saturating_sub(step.end().0));
            // Of several that overlap it, the latest.
            (step.start() > moment.until, gap, Reverse(step.start()))
        };
        let mut all: Vec<usize> = (0..self.steps.len()).collect();
        let nearest: Vec<usize> = moments
            .iter()
            .filter_map(|moment| all.iter().copied().min_by_key(|step| distance(*step, moment)))
            .collect();
        all.sort_by_cached_key(|step| {
            let votes = nearest.iter().filter(|other| *other == step).count();
            (Reverse(votes), moments.iter().map(|moment| distance(*step, moment)).min())
        });
        all
    }

    /// The test of a candidate, if it can be run.
    pub(super) fn test(&self, c: &Candidate) -> Option<Test> {
        let (mut plan, limit) = self.lay_out(c)?;
        let mut test = Test { seed: None, ..self.test.clone() };
        if c.nodes != self.whole().nodes {
            test = test.with_nodes(&c.nodes)?;
            self.rename(&mut plan, &test)?;
        }
        test.load.time_limit = Span(limit);
        test.nemesis = if plan == Plan::empty() {
            NemesisSection::Named("none".to_owned())
        } else {
            NemesisSection::of(&plan)
        };
        let planned = RunPlan::new(&test, 0)
            .ok()
            .filter(|_| test.mistake().or_else(|| test.bundled_mistake()).is_none())?;
        // A kind that the system does not tolerate in this form has been dropped.
        (planned.faults.kinds() == plan.kinds()).then_some(test)
    }

    fn lay_out(&self, c: &Candidate) -> Option<(Plan<AnyFault>, Duration)> {
        let links =
            if c.links && c.nodes.iter().sum::<usize>() > 1 { self.links } else { LinkShape::default() };
        let mut plan =
            Plan { links, one_at_a_time: self.one_at_a_time && c.steps.len() > 1, ..Plan::empty() };
        // In the original's time: when the kept faults were over, and how much was cut before that.
        let (mut over, mut cut, mut busy) = (Duration::ZERO, Duration::ZERO, Duration::ZERO);
        let mut end = Duration::ZERO;
        for (index, step) in c.steps.iter().map(|index| (index, &self.steps[*index])) {
            if c.compact {
                cut += step.at.0.saturating_sub(over + if plan.steps.is_empty() { LEAD } else { GAP });
            }
            let first = plan.steps.first().map_or(step.at.0 - cut, |first| first.at.0);
            let (at, lasts) = (first + (step.at.0 - cut - first) * c.stretch, step.lasts.0 * c.stretch);
            let fault = self.fault(step, c.by_name, c.plain.contains(index))?;
            // A trigger needs time to fire.
            let wait = fault.trigger().map_or(Duration::ZERO, |_| (2 * step.waited.0).max(LEAD) * c.stretch);
            busy += (at + lasts).saturating_sub(end.max(at));
            (over, end) = (over.max(step.end().0), end.max(at + wait + lasts));
            plan.steps.push(Explicit { at: Span(at), lasts: Span(lasts), fault });
        }
        let (full, failover) =
            (self.test.load.time_limit.0, Duration::from_nanos(self.test.system.failover_ns()));
        // The first anomaly that these faults may have caused.
        let first = c.steps.first().map_or(Duration::ZERO, |step| self.steps[*step].at.0);
        let seen =
            self.sighting.moments.iter().map(|moment| moment.at.0 + LEAD).filter(|at| *at > first).min();
        let tail = match c.settles {
            true => failover.max(TAIL),
            false => seen.map_or(TAIL, |seen| seen.saturating_sub(over).min(failover).max(TAIL)),
        };
        // The guards want most of the load served, so that the test passes once the bug is fixed.
        let short =
            if plan.steps.is_empty() { CALM.min(full) * c.stretch } else { (end + tail).max(busy * 9 / 5) };
        let mut limit = whole_seconds(if c.compact { short } else { short.max(full) });
        if c.repeated {
            let period = (!plan.steps.is_empty()).then_some(limit)?;
            (plan.repeat_every, limit) =
                (Span(period), period * (full.div_duration_f64(period) as u32).max(3));
        }
        Some((plan, limit))
    }

    fn fault(&self, step: &Executed, by_name: bool, plain: bool) -> Option<AnyFault> {
        let fault = match by_name {
            true if step.planned.target() == &Target::All
                || !step.planned.needs_leader() && is_fixed(&step.planned) =>
            {
                step.planned.clone()
            }
            true => step.done.clone(),
            false => self.by_role(step).unwrap_or_else(|| step.planned.clone()),
        };
        edited(&fault, |fault| {
            if plain {
                fault.remove("when");
                if ["power-failure", "torn-write"].iter().any(|kind| fault["fault"] == *kind) {
                    fault["fault"] = "kill".into();
                }
            }
        })
    }

    /// A fault on one random node as one on the leader or on a follower, whichever that node was.
    fn by_role(&self, step: &Executed) -> Option<AnyFault> {
        if step.planned.needs_leader() || is_fixed(&step.planned) {
            return None;
        }
        let (_, leader) = self.leaders.iter().rfind(|(since, _)| *since <= step.start())?;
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
            kept.sort_by_key(|(_, node)| !singled.contains(node));
            kept.truncate(size as usize);
            kept.sort_unstable();
            renamed.extend(kept.into_iter().map(|(_, node)| node.clone()).zip(&mut names));
        }
        plan.expand_names(&|name| renamed.get(name).into_iter().cloned().collect());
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

/// The node that all links have in common.
fn centre(links: &[Link]) -> Option<&NodeName> {
    let first = links.first()?;
    let common = |node: &&NodeName| {
        &***node != CLIENTS && links.iter().all(|link| link.from == **node || link.to == **node)
    };
    [&first.from, &first.to].into_iter().find(common)
}

fn whole_seconds(time: Duration) -> Duration {
    Duration::from_secs(time.as_secs_f64().ceil() as u64)
}
