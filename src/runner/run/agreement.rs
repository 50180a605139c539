//! Records the replicas' digests during the load, and again afterwards until all have reached one position.
//!
//! The checker `node-invariants` compares them.

use super::Trial;
use crate::{
    adapter::{
        Node,
        hooks::RunHooks,
        life_cycle::{AgreementProbe, ReplicaState},
    },
    exit::Refused,
    runner::{
        doubt::{Cause, Doubt},
        worker::Shared,
    },
    time,
    warning::Warning,
};
use checkers::{
    Kind, Meta, Op, Process,
    node_state::{NODE_DIGEST, NODE_WATCH},
};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The least pause between two samples during the load.
const PAUSE: Duration = Duration::from_millis(200);
/// The pause is also so many times as long as a probe takes, so that hashing does not become the load.
const IDLE_FACTOR: u32 = 10;
/// Bounds the memory of a long run.
const MOST_POSITIONS: usize = 100_000;
const LONGEST_PROBE: Duration = Duration::from_secs(10);
/// A probe that no replica answers for so many nanoseconds before the load is wrong.
const FIRST_ANSWER: u64 = 5_000_000_000;

pub(super) struct Agreement {
    hooks: Arc<dyn RunHooks>,
    shared: Arc<Shared>,
    /// The replicas that must agree: those of each role.
    groups: Vec<Vec<Node>>,
    seen: Mutex<Seen>,
    has_diverged: tokio::sync::watch::Sender<bool>,
}

#[derive(Default)]
struct Seen {
    /// The last event of each node, which is not recorded twice.
    last: BTreeMap<String, Json>,
    first_digests: BTreeMap<String, Json>,
    /// The nodes that have had another digest since.
    changed: BTreeSet<String>,
    /// The first digest that each group has had at each position, and the node that had it.
    digests: BTreeMap<(usize, String), (String, Json)>,
    /// The groups in which two nodes have had different digests at one position.
    diverged: BTreeSet<usize>,
}

/// One sample of each replica of a group.
struct Round {
    current: Vec<Result<ReplicaState, String>>,
    fastest: Option<Duration>,
}

impl Agreement {
    /// `None` if there are no replicas to compare. A declared probe that does not work is refused.
    pub(super) async fn begin(trial: &Trial, shared: &Arc<Shared>) -> Result<Option<Arc<Self>>, Refused> {
        let Some(probe) = trial.hooks.agreement() else { return Ok(None) };
        let covered = || trial.defendant.uncut().iter().filter(|node| probe.covers(node));
        let of_role =
            |names: Vec<_>| Vec::from_iter(covered().filter(|node| names.contains(&node.name)).cloned());
        let groups = Vec::from_iter(
            trial.plan.scenario.node_groups().into_iter().map(of_role).filter(|it| it.len() > 1),
        );
        if groups.is_empty() {
            if probe.is_declared() {
                trial.warn(Warning::less_coverage(
                    "`agreement` is not checked, since there is only one replica",
                ));
            }
            return Ok(None);
        }
        let names =
            Vec::from_iter(groups.iter().map(|group| Vec::from_iter(group.iter().map(|it| it.name.clone()))));
        let this = Agreement {
            hooks: trial.hooks.clone(),
            shared: shared.clone(),
            groups,
            seen: Mutex::default(),
            has_diverged: Default::default(),
        };
        this.record(NODE_WATCH, json!({"groups": names}));
        let deadline = time::now() + FIRST_ANSWER;
        for group in this.groups.iter().filter(|_| probe.is_declared()) {
            while let round @ Round { fastest: None, .. } =
                this.sample(probe, group, LONGEST_PROBE, false).await
            {
                if time::now() >= deadline {
                    return Err(Refused(format!(
                        "`agreement` gives no state: {}",
                        round.in_words(&group[..1])
                    )));
                }
                time::sleep(PAUSE).await;
            }
        }
        Ok(Some(Arc::new(this)))
    }

    /// Samples until it is dropped. A built-in probe leaves a load without faults alone, since that may be a benchmark.
    pub(super) async fn watch(self: Arc<Self>, has_faults: bool) {
        let Some(probe) = self.hooks.agreement().filter(|probe| has_faults || probe.is_declared()) else {
            return;
        };
        let watch_group = async |group: &Vec<Node>| {
            let mut took = None;
            loop {
                // A paused node must not hold up the others for long.
                let patience = took.map_or(LONGEST_PROBE, |took| 4 * took + 3 * PAUSE);
                took = self.sample(probe, group, patience, false).await.fastest;
                time::sleep(PAUSE.max(IDLE_FACTOR * took.unwrap_or_default()).min(LONGEST_PROBE)).await;
            }
        };
        join_all(self.groups.iter().map(watch_group)).await;
    }

    /// Ends the load once two replicas have had different digests at one position.
    pub(super) async fn end_load_at_divergence(self: Arc<Self>) {
        if self.has_diverged.subscribe().wait_for(|it| *it).await.is_ok() {
            self.shared.arrivals.close(self.shared.clock.now());
        }
    }

    /// Waits until the replicas of each group have been at one position, or are seen to differ.
    pub(super) async fn conclude(&self, trial: &Trial) {
        let (Some(probe), test) = (self.hooks.agreement(), &trial.plan.scenario) else { return };
        let limit = test.bounds.heal.max(test.bounds.final_reads);
        let deadline = time::now() + limit.ns();
        for at in 0..self.groups.len() {
            if let Err(last) = self.await_one_position(probe, at, deadline).await {
                trial.notes.lock().settling.replicas_stayed_apart = true;
                let why =
                    format!("the replicas did not reach one position within {limit} after the load: {last}");
                trial.doubt(Doubt::new(Cause::System, why));
            }
        }
        let has_changed = |node: &Node| self.seen.lock().changed.contains(&*node.name);
        let constant = self.groups.iter().find(|group| probe.is_declared() && !group.iter().any(has_changed));
        if let Some(group) = constant.filter(|_| self.shared.service.lock().writes > 0) {
            let nodes = Vec::from_iter(group.iter().map(|node| &*node.name)).join(", ");
            let why =
                format!("the digest of `agreement` never changed on {nodes}, although data was written");
            trial.doubt(Doubt::new(Cause::Tester, why));
        }
    }

    /// The error has the last position of each replica.
    async fn await_one_position(
        &self,
        probe: &dyn AgreementProbe,
        at: usize,
        deadline: u64,
    ) -> Result<(), String> {
        let (group, mut visitors) = (&self.groups[at], BTreeMap::<_, BTreeSet<usize>>::new());
        loop {
            let round = self.sample(probe, group, LONGEST_PROBE, true).await;
            for (node, state) in round.current.iter().enumerate() {
                visitors
                    .entry(state.as_ref().ok().map(|it| it.position.to_string()))
                    .or_default()
                    .insert(node);
            }
            if self.seen.lock().diverged.contains(&at)
                || visitors.iter().any(|(position, nodes)| position.is_some() && nodes.len() == group.len())
            {
                return Ok(());
            } else if time::now() >= deadline {
                return Err(round.in_words(group));
            }
            time::sleep(PAUSE / 2).await;
        }
    }

    async fn sample(
        &self,
        probe: &dyn AgreementProbe,
        group: &[Node],
        patience: Duration,
        is_final: bool,
    ) -> Round {
        let began = time::now();
        let ask = async |node| {
            let state =
                time::timeout(patience, probe.state(node)).await.unwrap_or(Err("no response".to_owned()));
            let took = state.is_ok().then(|| Duration::from_nanos(time::now() - began));
            (state.inspect(|state| self.note(node, state, is_final)), took)
        };
        let (current, times): (Vec<_>, Vec<_>) = join_all(group.iter().map(ask)).await.into_iter().unzip();
        for (node, own) in group.iter().zip(&current) {
            let Ok(own) = own else { continue };
            for other in current.iter().flatten() {
                let asked =
                    time::timeout(patience, probe.earlier_state(node, &own.position, &other.position));
                if let Some(state) = asked.await.flatten() {
                    self.note(node, &state, false);
                    break;
                }
            }
        }
        Round { current, fastest: times.into_iter().flatten().min() }
    }

    fn note(&self, node: &Node, ReplicaState { position, digest }: &ReplicaState, is_final: bool) {
        let event = json!({"node": node.name, "position": position, "digest": digest, "final": is_final});
        let seen = &mut *self.seen.lock();
        if seen.first_digests.entry(node.name.to_string()).or_insert_with(|| digest.clone()) != digest {
            seen.changed.insert(node.name.to_string());
        }
        let group = self.groups.iter().position(|all| all.iter().any(|it| it.name == node.name)).unwrap_or(0);
        if seen.digests.len() >= MOST_POSITIONS {
            seen.digests.clear();
        }
        let first = seen.digests.entry((group, position.to_string()));
        let (other, theirs) = first.or_insert_with(|| (node.name.to_string(), digest.clone()));
        if *other != *node.name && theirs != digest {
            seen.diverged.insert(group);
            self.has_diverged.send_replace(true);
        }
        if seen.last.insert(node.name.to_string(), event.clone()).as_ref() != Some(&event) {
            self.record(NODE_DIGEST, event);
        }
    }

    fn record(&self, name: &str, value: Json) {
        let op = Op::Custom { f: name.into(), key: None, value };
        self.shared.journal.record(Process::Observer, Kind::Info, op, None, Meta::default());
    }
}

impl Round {
    fn in_words(&self, group: &[Node]) -> String {
        let each = group.iter().zip(&self.current).map(|(node, state)| match state {
            Ok(state) => format!("{} is at {}", node.name, state.position),
            Err(why) => format!("the probe of {} failed ({why})", node.name),
        });
        Vec::from_iter(each).join(", ")
    }
}
