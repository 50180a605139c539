//! What runs beside the load: the online checker, and the watches of leaders, the store's size and
//! the tester's own stalls.

use super::Trial;
use crate::{
    runner::{
        journal::{Book, Journal, Watch},
        record::Leader,
        responses,
        worker::Shared,
    },
    scenario::claims,
    time,
};
use checkers::{Budget, Event, Kind, Meta, Online, Op, Process};
use hosts::TestedCluster;
use parking_lot::Mutex;
use std::{
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::watch;

/// The judge that watches a run, and whether it has seen a violation.
pub(super) struct Watched {
    pub(super) judge: Arc<Mutex<Online>>,
    violated: watch::Receiver<bool>,
}

/// A judge to watch the run if one is needed, and what shows it the events. Workloads that are not
/// judged for linearizability have none.
pub(super) fn watched(trial: &Trial) -> (Option<Watched>, Option<Watch>) {
    let scenario = &trial.plan.scenario;
    let wanted = trial.fail_fast || scenario.fail_fast || trial.online || scenario.online;
    let judged = claims::is_checked_online(scenario);
    let (true, true, Some(model)) = (wanted, judged, scenario.model()) else {
        return (None, None);
    };
    let budget = Budget::new(Arc::default(), scenario.bounds.check_memory_mb << 20);
    let judge = Arc::new(Mutex::new(model.part.online(budget)));
    let (violation, violated) = watch::channel(false);
    let shown = judge.clone();
    let see = move |event: &Event| {
        let mut judge = shown.lock();
        judge.see(event);
        violation.send_if_modified(|known| {
            let news = !*known && judge.violation().is_some();
            *known |= news;
            news
        });
    };
    (Some(Watched { judge, violated }), Some(Box::new(see)))
}

/// Returns when the history and the nodes' logs take more than `bounds.store-mb` on the disk.
pub(super) async fn outgrown(trial: &Trial) -> String {
    let bound = trial.plan.scenario.bounds.store_mb;
    let mut files = trial.logs.clone();
    match &trial.book {
        Book::File(path) => files.extend([path.clone(), path.with_file_name(responses::FILE)]),
        Book::Memory(_) => std::future::pending().await,
    }
    let size = |file: &PathBuf| std::fs::metadata(file).map_or(0, |known| known.len());
    loop {
        time::sleep(Duration::from_millis(500)).await;
        if files.iter().map(size).sum::<u64>() > bound << 20 {
            let largest = files.iter().max_by_key(|file| size(file)).map(|file| file.display().to_string());
            let largest = largest.unwrap_or_default();
            return format!(
                "the history and the nodes' logs have outgrown `store-mb`, {bound} MB; most is in {largest}"
            );
        }
    }
}

/// Adds up for how long the tester itself stood still: stopped, starved or suspended. Pauses below
/// a second are a busy machine's.
pub(super) struct Pulse {
    pub(super) last: AtomicU64,
    pub(super) still: AtomicU64,
}

impl Pulse {
    pub(super) fn beat(&self, now: u64) {
        let gap = now.saturating_sub(self.last.swap(now, Relaxed));
        if gap > 1_000_000_000 {
            self.still.fetch_add(gap, Relaxed);
        }
    }

    pub(super) async fn watch(self: Arc<Self>, shared: Arc<Shared>) {
        const PERIOD: u64 = 100_000_000;
        loop {
            let now = shared.clock.now();
            self.beat(now);
            time::sleep(Duration::from_nanos(PERIOD)).await;
            shared.note_wake_up(now + PERIOD);
        }
    }
}

/// Returns when the run is interrupted; never, if the sender is gone.
pub(crate) async fn interrupted(interrupt: &mut watch::Receiver<bool>) {
    if interrupt.wait_for(|i| *i).await.is_err() {
        std::future::pending().await
    }
}

/// Returns when the history so far is not linearizable any more, if the run shall stop at that;
/// otherwise never. What is wrong with the beginning of a history cannot be mended by its end, so
/// looking early is sound.
pub(super) async fn first_violation(trial: &Trial, watched: Option<&Watched>) {
    if let (true, Some(watched)) = (trial.fail_fast || trial.plan.scenario.fail_fast, watched)
        && watched.violated.clone().wait_for(|violated| *violated).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

pub(super) async fn watch_leaders(
    defendant: Arc<dyn TestedCluster>,
    journal: Journal,
    seen: Arc<Mutex<Vec<Leader>>>,
) {
    let mut last = None;
    loop {
        let now = defendant.leader().await;
        if now.is_some() && now != last {
            let node = now.as_deref().unwrap_or_default().to_owned();
            let op = Op::Custom { f: "leader".into(), key: None, value: node.clone().into() };
            let since_ns = journal.record(Process::Observer, Kind::Info, op, None, Meta::default());
            seen.lock().push(Leader { since_ns, node });
            last = now;
        }
        time::sleep(Duration::from_millis(150)).await;
    }
}
