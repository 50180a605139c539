//! The power failure of one machine, which has several nodes if those share a data directory.

use super::Assembly;
use crate::{disks::Undone, sharing::connected};
use futures_util::future::join_all;
use std::{collections::BTreeSet, sync::atomic::Ordering::Relaxed, time::Duration};

/// How long a kill has to reach a node whose syncs are held before the power goes.
const STRIKE: Duration = Duration::from_millis(300);

/// Runs a step for all nodes at once, and to the end even if it fails for one.
async fn for_each<T, F: Future<Output = Result<T, String>>>(
    nodes: &[usize],
    step: impl Fn(usize) -> F,
) -> Result<Vec<T>, String> {
    join_all(nodes.iter().copied().map(step)).await.into_iter().collect()
}

impl Assembly {
    /// A node and those that share a directory with it, because the test says so or because they have written there.
    pub(super) async fn machine_of(&self, node: usize) -> BTreeSet<usize> {
        let Some(owners) = self.p.disks.owners() else { return [node].into() };
        let mut pairs = Vec::from_iter(owners.iter().copied().enumerate());
        for disk in 0..owners.len() {
            let writers = self.p.disks.writers(disk).await;
            let groups = self.process_groups.lock();
            pairs.extend(writers.iter().filter_map(|group| Some((*groups.get(group)?, disk))));
        }
        connected(node, &pairs)
    }

    /// Kills the nodes and undoes what they had not synced. Returns the amount of that, and words for it.
    pub(super) async fn fail_power(
        &self,
        nodes: &[usize],
        torn: Option<u64>,
    ) -> Result<(u64, String), String> {
        let (processes, disks) = (&self.p.processes, &self.p.disks);
        let mounts = disks.distinct(nodes.iter().copied());
        // Without power a sync fails, and a node that ends for that reason before the kill reaches
        // it is right to.
        nodes.iter().for_each(|i| processes.excuse(*i, true));
        let held = for_each(&mounts, |i| async move {
            if torn.is_some() {
                disks.hold_traced_syncs(i, crate::images::Syncs::Tearable).await;
            }
            disks.hold_syncs(i).await
        })
        .await;
        // An engine may wait until its container is gone, which it cannot be while a sync is held.
        let strike = for_each(nodes, |i| processes.strike(i));
        tokio::pin!(strike);
        let struck = tokio::time::timeout(STRIKE, &mut strike).await;
        let cut = for_each(&mounts, |i| disks.cut_power(i)).await;
        let struck = match struck {
            Ok(struck) => struck,
            Err(_) => strike.await,
        };
        let gone = match struck.and(cut) {
            Ok(_) => for_each(nodes, |i| processes.reap(i)).await,
            failed => failed,
        };
        let lost = for_each(&mounts, |i| disks.undo_and_restore_power(i, gone.is_ok(), torn)).await;
        nodes.iter().for_each(|i| processes.excuse(*i, false));
        gone?;
        let (held, lost) = (held?.contains(&true), lost?.into_iter().reduce(Undone::and).unwrap_or_default());
        let traps_syncs = disks.is_traced() || nodes.iter().all(|i| processes.traps_syncs(*i));
        self.may_miss_syncs.fetch_or(!held && lost.amount() > 0 && !traps_syncs, Relaxed);
        let under_way = if held { "" } else { " (no sync was under way)" };
        Ok((lost.amount(), format!("{}{under_way}", lost.words(torn.is_some()))))
    }
}
