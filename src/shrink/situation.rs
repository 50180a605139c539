//! Restates the faults of a failed cluster in terms of roles and elections, as a plan with `rounds`. Pure.
//!
//! For example, "isolate n2 at 9.1 s, kill n2 and n3 at 11.4 s" becomes "isolate the leader, and 300 ms after another
//! node leads, kill both of them". Without a known leader the names stay, and each round moves them on.

use super::{
    Original,
    candidate::{Candidate, Kept, Repetition, centre},
};
use crate::{
    runner::executed::{Executed, edited},
    scenario::rounds::{
        Focus, RoundsSection,
        aliases::{self, Alias},
        is_repeatable,
    },
    sort::CompactSort,
};
use nemesis::{
    AnyFault, FaultKind, LinkShape, NodeName, Plan, Planned, Shape, Span, Target, Trigger, grudge::CLIENTS,
    plan::Explicit,
};
use std::time::Duration;

/// Longer pauses between the faults of a round are cut to this.
const GAP: Duration = Duration::from_secs(3);
/// The factor by which the timing of later rounds varies.
const VARY: f64 = 1.5;
/// How long before and after the anomaly the load is aimed at its node.
const FOCUS: Duration = Duration::from_millis(700);
/// A trigger polls more often than the record of leaders does, and may see a change this much earlier.
const POLL_LAG: Duration = Duration::from_millis(500);

/// The kept steps of a candidate, and the part that each node played in them.
struct Restatement<'a> {
    original: &'a Original,
    candidate: &'a Candidate,
    /// By their start.
    steps: Vec<&'a Executed>,
    /// The leader at the first step, and each that replaced one whom a step had taken away, with its time.
    leaders: Vec<(Duration, NodeName)>,
    /// In the order in which they were named.
    followers: Vec<NodeName>,
}

impl Original {
    /// Whether it is a failure of replicas under faults that rounds can repeat.
    pub(crate) fn suits_rounds(&self) -> bool {
        let pattern = self.pattern().indexes();
        self.test.can_be_paced()
            && self.test.has_replicas()
            && !pattern.is_empty()
            && pattern.iter().all(|index| self.is_repeatable(*index))
    }

    fn is_repeatable(&self, index: usize) -> bool {
        let fault = &self.steps[index].planned;
        is_repeatable(fault) && fault.trigger().is_none_or(|when| *when == Trigger::LeaderChange)
    }

    /// The tests that may bring the failure back, the likeliest for its cost first. Each has the faults that led up to
    /// the anomaly, on as many nodes.
    pub(super) fn reproductions(&self) -> Vec<Candidate> {
        let in_rounds = |of: &Candidate, by_name: bool, count: u32, is_focused| {
            let c = Candidate { by_name, ..of.clone() };
            let count = count.max(self.turns(&c));
            Candidate { rounds: Some(Repetition { count, is_focused }), ..c }
        };
        let (pattern, by_name) = (self.pattern(), self.leaders.is_empty());
        let mut recent = self.suspects().ranked_in_time();
        recent.retain(|index| self.is_repeatable(*index));
        recent.truncate(2 * pattern.steps.len() + 1);
        recent.sort_unstable();
        let (recent, longer) = (self.only(recent), Candidate { stretch: 2, ..pattern.clone() });
        let mut all = vec![
            in_rounds(&pattern, by_name, if pattern.steps.len() == 1 { 2 } else { 4 }, false),
            in_rounds(&pattern, by_name, 6, true),
            in_rounds(&recent, by_name, 2, false),
            Candidate { by_name: true, ..self.until_anomaly() },
            in_rounds(&longer, by_name, 4, false),
            // In a sharded system, a leader probe knows only one of the primaries.
            in_rounds(&pattern, true, 6, false),
            in_rounds(&pattern, by_name, 12, false),
        ];
        // Faults follow each other closely, so an episode may have several that have nothing to do with each other.
        let prime = Vec::from_iter(
            self.suspects().prime().into_iter().flat_map(|it| self.suspects().overlapping(it)),
        );
        if (1..=pattern.steps.len() / 2).contains(&prime.len())
            && prime.iter().all(|index| self.is_repeatable(*index))
        {
            all.insert(0, in_rounds(&self.only(prime), by_name, 4, false));
        }
        // A run ends at its anomaly, so its last episode may be only the beginning of a round.
        let earlier = self.suspects().earlier_episode();
        if earlier.len() > 2 * pattern.steps.len() && earlier.iter().all(|index| self.is_repeatable(*index)) {
            all.insert(1, in_rounds(&self.only(earlier), by_name, 3, false));
        }
        all
    }

    /// The rounds that it takes for a candidate's faults to reach each node that they could be meant for.
    pub(super) fn turns(&self, c: &Candidate) -> u32 {
        let steps = c.steps.iter().map(|kept| &self.steps[kept.index]).filter(|_| c.by_name);
        let named = Vec::from_iter(steps.flat_map(|step| aliases::names(&self.as_named(step))));
        let groups =
            self.groups.iter().zip(&c.nodes).filter(|(group, _)| group.iter().any(|it| named.contains(it)));
        groups.map(|(_, size)| *size as u32).max().unwrap_or(1)
    }

    pub(super) fn in_rounds(&self, c: &Candidate) -> Option<(Plan<AnyFault>, RoundsSection)> {
        let Repetition { count, is_focused } = c.rounds?;
        let mut restatement = Restatement::new(self, c)?;
        let steps = c.steps.iter().map(|kept| restatement.step(kept)).collect::<Option<_>>()?;
        let links =
            if c.links && c.nodes.iter().sum::<usize>() > 1 { self.links } else { LinkShape::default() };
        let rounds = RoundsSection {
            count,
            vary: VARY,
            in_turn: self.turns(c) > 1,
            await_leader: restatement.leaders.iter().skip(1).map(|(at, _)| restatement.time(*at)).collect(),
            rest: restatement.rest(),
            focus: is_focused.then(|| restatement.focus()).flatten(),
        };
        Some((Plan { links, steps, ..Plan::empty() }, rounds))
    }

    /// A step's fault without its trigger, naming only the nodes that it singled out.
    fn as_named(&self, step: &Executed) -> AnyFault {
        if *step.planned.target() == Target::All {
            return step.planned.untriggered().clone();
        }
        let (done, peers) = (step.done.untriggered(), self.groups.iter().flatten().count() - 1);
        let cut = done
            .built_in()
            .filter(|it| it.cut.len() == 2 * peers && it.named_ends().all(|end| &**end != CLIENTS));
        let isolation = |node: &NodeName| {
            edited(done, |fault| {
                fault.remove("cut");
                fault.extend([("shape".into(), "isolate-one".into()), ("target".into(), (**node).into())]);
            })
        };
        cut.and_then(|fault| centre(&fault.cut)).and_then(isolation).unwrap_or_else(|| done.clone())
    }

    /// The leaders, each since the time at which it was first noticed.
    fn leader_changes(&self) -> Vec<(Duration, NodeName)> {
        let triggered =
            || self.steps.iter().filter(|step| step.planned.trigger() == Some(&Trigger::LeaderChange));
        let noticed = |since: Duration| {
            triggered()
                .map(|step| step.start().0)
                .find(|at| (*at..*at + POLL_LAG).contains(&since))
                .unwrap_or(since)
        };
        self.leaders.iter().map(|(since, node)| (noticed(since.0), node.clone())).collect()
    }

    fn leader_at(&self, time: Duration) -> Option<NodeName> {
        self.leader_changes().into_iter().rfind(|(since, _)| *since <= time).map(|(_, node)| node)
    }

    /// Whether a step kept this node from leading, and left others that could take over.
    fn removes(&self, step: &Executed, node: &NodeName) -> bool {
        let named = self.as_named(step);
        let Some(fault) = named.built_in() else { return false };
        let peers = self.groups.iter().find(|group| group.contains(node)).map_or(0, Vec::len);
        let reached = peers.saturating_sub(fault.cut.iter().filter(|link| link.from == *node).count());
        let stops = fault.fault.is_crash()
            || matches!(fault.fault, FaultKind::Pause | FaultKind::Stop | FaultKind::Partition);
        match &fault.target {
            Target::Named(hit) => stops && hit.contains(node) && 2 * hit.len() <= peers,
            _ => 2 * reached <= peers,
        }
    }
}

impl<'a> Restatement<'a> {
    fn new(original: &'a Original, candidate: &'a Candidate) -> Option<Self> {
        let mut steps = Vec::from_iter(candidate.steps.iter().map(|kept| &original.steps[kept.index]));
        steps.compact_sort_by_key(|step| step.start());
        let first = steps.first()?.start().0;
        let mut leaders =
            Vec::from_iter(original.leader_at(first).filter(|_| !candidate.by_name).map(|it| (first, it)));
        for [(_, old), (since, new)] in original.leader_changes().array_windows() {
            let has_deposed = |step: &&Executed| {
                // A wait is for the successor of the node that led when the fault began.
                step.start().0 + Duration::from_millis(20) < *since
                    && *since <= step.end().0
                    && leaders.last().is_some_and(|(latest, _)| *latest <= step.start().0)
                    && original.removes(step, old)
            };
            if steps.iter().any(has_deposed) {
                leaders.push((*since, new.clone()));
            }
        }
        Some(Restatement { original, candidate, steps, leaders, followers: vec![] })
    }

    /// The time of the plan that stands for a time of the original's load.
    fn time(&self, time: Duration) -> Span {
        let first = self.steps[0].start().0;
        let (mut over, mut cut) = (first, Duration::ZERO);
        for step in &self.steps {
            cut += step.start().0.min(time).saturating_sub(over + GAP);
            over = over.max(step.end().0);
        }
        rounded(self.original.lead + time.saturating_sub(first + cut) * self.candidate.stretch)
    }

    fn step(&mut self, kept: &Kept) -> Option<Explicit<AnyFault>> {
        let step = &self.original.steps[kept.index];
        let (at, until) = (self.time(step.start().0), self.time(step.end().0));
        let fault = if self.leaders.is_empty() { self.original.as_named(step) } else { self.by_role(step)? };
        Some(Explicit { at, lasts: Span(until.0 - at.0), fault: kept.simplified(&fault)? })
    }

    fn by_role(&mut self, step: &Executed) -> Option<AnyFault> {
        let (original, planned, start) = (self.original, step.planned.untriggered(), step.start().0);
        let shape = planned.built_in().and_then(|fault| fault.shape);
        let named = original.as_named(step);
        // `leader` may have hit a random node. An awaited successor has a name that holds even once it steps down.
        let is_at_leader = aliases::names(&named).first().is_some_and(|node| {
            [start, start + POLL_LAG].iter().any(|time| original.leader_at(*time).as_ref() == Some(node))
                && !self.leaders[1..].iter().any(|(since, successor)| successor == node && *since <= start)
        });
        let is_by_role = match planned.target() {
            Target::Bridge => original.has_bridge(step, self.candidate),
            Target::Leader => is_at_leader,
            _ if shape == Some(Shape::IsolateLeader) => is_at_leader,
            _ => shape.is_some_and(|shape| shape.needs_leader() && shape != Shape::IsolateFollower),
        };
        if is_by_role {
            return Some(planned.clone());
        }
        let names =
            Vec::from_iter(aliases::names(&named).into_iter().map(|node| (self.name(&node, start), node)));
        let alias =
            |node: &NodeName| names.iter().find(|(_, it)| it == node).map_or(node, |(name, _)| name).clone();
        match &names[..] {
            // A single fault needs no name that lasts.
            [(name, node)] if self.steps.len() == 1 && name != node && !self.candidate.rounds?.is_focused => {
                let role = if *node == self.leaders[0].1 { "leader" } else { "follower" };
                edited(&named, |fault| match fault.get_mut("shape") {
                    Some(shape) => {
                        *shape = format!("isolate-{role}").into();
                        fault.remove("target");
                    }
                    None => fault["target"] = role.into(),
                })
            }
            _ => Some(aliases::renamed(&named, &alias)),
        }
    }

    /// The alias of a node at some time. Nodes that are not the leader's peers keep their names.
    fn name(&mut self, node: &NodeName, time: Duration) -> NodeName {
        let so_far = &self.leaders[..self.leaders.partition_point(|(since, _)| *since <= time)];
        let is_peer = |(_, leader): &(Duration, NodeName)| {
            self.original.groups.iter().any(|group| group.contains(leader) && group.contains(node))
        };
        let alias = if !so_far.last().is_some_and(is_peer) {
            return node.clone();
        } else if let Some(index) = so_far.iter().rposition(|(_, leader)| leader == node) {
            Alias::Leader(index)
        } else {
            self.followers.extend((!self.followers.contains(node)).then(|| node.clone()));
            Alias::Follower(self.followers.iter().take_while(|other| *other != node).count())
        };
        alias.to_string().into()
    }

    fn end(&self) -> Duration {
        self.steps.iter().map(|step| step.end().0).max().unwrap_or_default()
    }

    /// The first anomaly that these steps may have caused, unless it came long after them.
    fn anomaly(&self) -> Option<Duration> {
        let within = self.steps[0].start().0.saturating_sub(FOCUS)..self.end() + self.failover();
        self.original.sighting.moments.iter().map(|moment| moment.at.0).filter(|at| within.contains(at)).min()
    }

    fn failover(&self) -> Duration {
        Duration::from_nanos(self.original.test.system.failover_ns())
    }

    /// Enough load after each round for an anomaly that followed the healing.
    fn rest(&self) -> Span {
        let after = self.anomaly().and_then(|at| at.checked_sub(self.end())).map(|after| after + FOCUS);
        rounded(if self.candidate.settles { self.failover() } else { after.unwrap_or_default() })
    }

    fn focus(&mut self) -> Option<Focus> {
        let (node, anomaly) = (self.original.sighting.node()?, self.anomaly()?);
        let (test, mut from) =
            (&self.original.test, anomaly.saturating_sub(FOCUS).max(self.steps[0].start().0));
        test.client_nodes().into_iter().find(|at| *test.node_names()[*at] == *node)?;
        // A successor has no name until it leads.
        let elected = self.leaders.iter().rfind(|(since, leader)| *leader == node && *since <= anomaly);
        from = elected.map_or(from, |(since, _)| from.max(*since));
        Some(Focus { node: self.name(&node, from), at: self.time(from), lasts: Span(2 * FOCUS) })
    }
}

fn rounded(time: Duration) -> Span {
    Span::ms((time.as_millis() as u64 + 5) / 10 * 10)
}
