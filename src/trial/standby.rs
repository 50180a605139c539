//! Keeps healthy clusters running between the runs of a campaign, which saves their start-up.
//!
//! Such a cluster has a directory of its own for its data and logs. A run links to the logs while it
//! lasts, and then copies them.

use super::{folder_name, time_of_day};
use crate::{
    adapter::{guarded::Guarded, hooks::RunHooks},
    analysis::{guards::Guard, judge::Results, verdict},
    exit::Refused,
    runner::{options::RunOptions, run::Earlier},
    scenario::{Environment, Test, keyspace::Keyspace, plan::RunPlan, untrapped},
};
use anyhow::Result;
use checkers::Validity;
use hosts::{TestedCluster, secrets::watchdog::Watch, store::Store};
use nemesis::{Capability, LinkShape, Planned, Target, inject::all_links};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The directory of the clusters, next to those of the runs.
const HOMES: &str = ".tribunal-clusters";
/// A cluster is ended once its logs, which every run copies, have so many bytes.
const MOST_LOGGED: u64 = 32 << 20;

/// A cluster, and what speaks to it.
pub(super) struct Cluster {
    pub(super) nodes: Arc<dyn TestedCluster>,
    pub(super) adapter: Arc<Guarded>,
    pub(super) hooks: Arc<dyn RunHooks>,
    /// Where its data and logs are.
    pub(super) home: Store,
    pub(super) _watch: Watch,
    pub(super) earlier: Earlier,
    /// How many lines of each node's log earlier runs have scanned.
    pub(super) scanned: BTreeMap<String, u64>,
    /// The first bytes of those logs.
    pub(super) beginnings: BTreeMap<String, Vec<u8>>,
}

/// The clusters that wait for another run.
#[derive(Default)]
pub(crate) struct Standby {
    /// Each with the test that it has passed.
    idle: Mutex<Vec<(Test, Cluster)>>,
    /// The workloads that need a new cluster for each run.
    unshared: Mutex<BTreeSet<String>>,
}

/// The second run on a cluster was refused, for example for lack of empty keys, and is to be made on a new one.
#[derive(Debug, thiserror::Error)]
#[error("the run needs a new cluster")]
pub(super) struct NeedsNewCluster;

/// The context of an error that ended a run on a reused cluster before its load.
#[derive(Debug, thiserror::Error)]
#[error("on the cluster of the previous run")]
pub(crate) struct OnReusedCluster;

/// What a shared cluster is prepared for. The faults that need no more leave nothing behind once they are healed.
pub(super) fn capabilities(test: &Test) -> &'static [Capability] {
    use Capability::*;
    match test.cluster.compose {
        Some(_) => &[Processes, Cut, Clients, Delay, Rate, Loss, Reset],
        None => &[Processes, Cut],
    }
}

/// Whether a run has left its cluster healthy. A fault that did not happen has done no harm. Neither has a load of
/// which too little was served, though only a Compose project is costly enough to risk a backlog.
pub(super) fn is_healthy(test: &Test, results: &Results) -> bool {
    let is_harmless = |guard: &Guard| {
        guard.kind.is_missing_fault() || guard.kind.is_underserved() && test.cluster.compose.is_some()
    };
    verdict::validity(results.checkers.values(), is_harmless) == Validity::Valid
}

/// A directory for a cluster that may outlive its first run.
pub(super) fn home(runs: &Path) -> Result<Store> {
    Store::create(&runs.join(HOMES), "cluster", &folder_name(&time_of_day()))
}

/// Gives a run the files that it lacks of those beside the nodes' logs, such as the logs of other services.
pub(super) fn copy_other_logs(home: &Store, run: &Store) -> io::Result<()> {
    for entry in fs::read_dir(home.file("nodes"))? {
        let entry = entry?;
        let copy = run.file("nodes").join(entry.file_name());
        // A temporary file may be gone by now.
        if !copy.exists()
            && let Err(error) = fs::copy(entry.path(), copy)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    Ok(())
}

/// A message with the paths of a run's copies, since the cluster's directory will be deleted.
pub(super) fn relocated(message: &str, home: &Store, run: &Store) -> String {
    message.replace(&*home.folder().to_string_lossy(), &run.folder().to_string_lossy())
}

fn kills_all(plan: &RunPlan) -> bool {
    let mut faults = plan.schedule.steps.iter().filter_map(|step| step.fault.built_in());
    faults.any(|it| it.fault.is_crash() && (it.target == Target::All || plan.nodes.len() == 1))
}

impl Standby {
    /// Whether a run needs nothing of its cluster that is decided at the start, and leaves it as it was.
    pub(super) fn is_eligible(&self, plan: &RunPlan, options: &RunOptions) -> bool {
        let test = &plan.scenario;
        let can_stay = match test.cluster.on {
            // Without traps, the plan decides which addresses the roles are given.
            Environment::Process => {
                test.has_own_nodes() && (test.roles().len() < 2 || untrapped::reason(test).is_none())
            }
            _ => test.cluster.compose.is_some(),
        };
        options.shares_cluster
            && can_stay
            && !self.unshared.lock().contains(&test.workload.name)
            && test.workload().is_relocatable()
            && test.keyspace() != Keyspace::Small
            && !test.samples_replicas()
            && test.check_command().is_none()
            && plan.faults.needs().iter().all(|need| capabilities(test).contains(need))
            && !plan.faults.traps_files()
            && plan.faults.custom().next().is_none()
            && plan.faults.restarts().all(|restart| restart.set.is_empty())
    }

    /// A cluster that suits the plan. If there is none, an idle one is ended to make room.
    pub(super) async fn take(
        &self,
        plan: &RunPlan,
        options: &RunOptions,
    ) -> Result<Option<Cluster>, Refused> {
        let Some((earlier, cluster)) = self.idle.lock().pop() else { return Ok(None) };
        let (test, nodes) = (&plan.scenario, cluster.nodes.clone().as_cluster());
        let is_same = earlier.system == test.system
            && earlier.cluster == test.cluster
            && earlier.workload.preload == test.workload.preload
            && earlier.workload.name == test.workload.name;
        // Without conclusive samples, only a new cluster shows that a crash loses the oldest data.
        let may_hide_loss = !cluster.earlier.would_prove_loss(test) && kills_all(plan);
        if !is_same
            || may_hide_loss
            || !self.is_eligible(plan, options)
            || options.needs_tap(plan) && nodes.tap().is_none()
        {
            drop(nodes);
            cluster.end(None).await;
            return Ok(None);
        }
        // A new cluster would refuse the same.
        if let Err(why) = plan.faults.supported_by(&*nodes) {
            self.idle.lock().push((earlier, cluster));
            return Err(Refused(why.to_string()));
        }
        nodes.tap().inspect(|tap| tap.begin_run(options.fired_points.clone().unwrap_or_default()));
        Ok(Some(cluster))
    }

    /// Keeps a healthy cluster that has run this plan, unless it is too old.
    pub(super) async fn keep(&self, plan: RunPlan, cluster: Cluster) {
        let sizes = plan.nodes.iter().filter_map(|node| cluster.home.node_log(node).metadata().ok());
        let is_young = sizes.map(|file| file.len()).sum::<u64>() < MOST_LOGGED
            && cluster.earlier.runs < Earlier::MOST_RUNS;
        // Healing leaves the plan's `links` in force.
        let plain = all_links(&plan.nodes).into_iter().map(|link| (link, LinkShape::default())).collect();
        if is_young
            && (plan.faults.links == LinkShape::default() || cluster.nodes.shape(&plain).await.is_ok())
        {
            self.idle.lock().push((plan.scenario, cluster));
        } else {
            cluster.end(None).await;
        }
    }

    /// Ends a cluster whose second run was refused. No other cluster would do better.
    pub(super) async fn reject(&self, test: &Test, cluster: Cluster) {
        self.unshared.lock().insert(test.workload.name.clone());
        cluster.end(None).await;
    }

    /// Ends all clusters. `runs` is the directory of the runs.
    pub(crate) async fn clear(&self, runs: &Path) {
        let all = std::mem::take(&mut *self.idle.lock());
        for (_, cluster) in all {
            cluster.end(None).await;
        }
        let _ = hosts::store::remove_tree(runs.join(HOMES));
    }
}

impl Cluster {
    /// The place of one of a run's logs in the cluster's directory.
    fn original(&self, run: &Store, log: &Path) -> PathBuf {
        self.home.folder().join(log.strip_prefix(run.folder()).unwrap_or(log))
    }

    pub(super) fn link_logs(&self, run: &Store, logs: &[PathBuf]) -> io::Result<()> {
        logs.iter().try_for_each(|log| std::os::unix::fs::symlink(self.original(run, log), log))
    }

    pub(super) fn copy_logs(&self, run: &Store, logs: &[PathBuf]) -> io::Result<()> {
        logs.iter().try_for_each(|log| {
            fs::remove_file(log)?;
            let original = self.original(run, log);
            if original.exists() { fs::copy(original, log).map(drop) } else { Ok(()) }
        })?;
        copy_other_logs(&self.home, run)
    }

    /// Has a log scanned in full if its beginning has changed, as when a Docker engine has rotated it.
    pub(super) fn notice_rotation(&mut self, run: &Store, nodes: &[String]) {
        for node in nodes {
            let mut now = Vec::new();
            let _ = fs::File::open(run.node_log(node)).and_then(|log| log.take(4096).read_to_end(&mut now));
            if self.beginnings.get(node).is_some_and(|before| !now.starts_with(before)) {
                self.scanned.remove(node);
            }
            self.beginnings.insert(node.clone(), now);
        }
    }

    /// Tears it down. Its data goes to `heir`, or is deleted.
    pub(super) async fn end(self, heir: Option<&Store>) {
        self.hooks.clean_up(self.nodes.members()).await.iter().for_each(|left| errln!("warning: {left}"));
        self.nodes.tear_down().await.iter().for_each(|left| errln!("warning: {left}"));
        if let Some(heir) = heir {
            let _scrubber = heir.scrubber();
            let _ = fs::rename(self.home.file("data"), heir.file("data"));
        }
        let _ = hosts::store::remove_tree(self.home.folder());
    }
}
