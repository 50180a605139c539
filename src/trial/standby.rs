//! Keeps healthy clusters running between the runs of a campaign, which saves their start-up.
//!
//! Such a cluster has a directory of its own for its data and logs. A run links to the logs while it
//! lasts, and then copies them.

use super::{folder_name, time_of_day};
use crate::{
    adapter::{guarded::Guarded, hooks::RunHooks},
    runner::options::RunOptions,
    scenario::{Environment, Test, plan::RunPlan, untrapped},
};
use anyhow::Result;
use hosts::{TestedCluster, store::Store};
use nemesis::Capability;
use parking_lot::Mutex;
use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The directory of the clusters, next to those of the runs.
const HOMES: &str = ".clusters";

/// A cluster, and what speaks to it.
pub(super) struct Cluster {
    pub(super) nodes: Arc<dyn TestedCluster>,
    pub(super) adapter: Arc<Guarded>,
    pub(super) hooks: Arc<dyn RunHooks>,
    /// Where its data and logs are.
    pub(super) home: Store,
}

/// The clusters that wait for another run, each with the test that it has passed.
#[derive(Default)]
pub(crate) struct Standby(Mutex<Vec<(Test, Cluster)>>);

/// Whether a run needs nothing of its cluster that is decided at the start, and leaves it as it was.
pub(super) fn is_eligible(plan: &RunPlan, options: &RunOptions) -> bool {
    let test = &plan.scenario;
    options.shares_cluster
        && test.cluster.on == Environment::Process
        && test.has_own_nodes()
        // Without traps, the plan decides which addresses the roles are given.
        && (test.roles().len() < 2 || untrapped::reason(test).is_none())
        && test.workload().is_relocatable()
        && !test.samples_replicas()
        && test.check_command().is_none()
        && plan.faults.needs().iter().all(|need| matches!(need, Capability::Processes | Capability::Cut))
        && plan.faults.triggers().next().is_none()
        && plan.faults.custom().next().is_none()
        && plan.faults.restarts().all(|restart| restart.set.is_empty())
}

/// A directory for a cluster that may outlive its first run.
pub(super) fn home(runs: &Path) -> Result<Store> {
    Store::create(&runs.join(HOMES), "cluster", &folder_name(&time_of_day()))
}

impl Standby {
    /// A cluster that suits the plan. If there is none, an idle one is ended to make room.
    pub(super) async fn take(&self, plan: &RunPlan, options: &RunOptions) -> Option<Cluster> {
        let (earlier, cluster) = self.0.lock().pop()?;
        let test = &plan.scenario;
        let is_same = earlier.system == test.system
            && earlier.cluster == test.cluster
            && earlier.workload.name == test.workload.name;
        if is_same && is_eligible(plan, options) {
            return Some(cluster);
        }
        cluster.end(None).await;
        None
    }

    pub(super) fn keep(&self, test: Test, cluster: Cluster) {
        self.0.lock().push((test, cluster));
    }

    /// Ends all clusters. `runs` is the directory of the runs.
    pub(crate) async fn clear(&self, runs: &Path) {
        let all = std::mem::take(&mut *self.0.lock());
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
        })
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
