//! Makes many runs, for `run`, `sim`, `explore`, `shrink` and `bench`.
//!
//! ```text
//! jobs ─▶ run_jobs ─┬▶ worker: Runner::run, or a simulation ─▶ RunSummary
//!                   └▶ worker: …
//! ```

mod cost;
mod facts;
mod lack;
pub mod seeds;
mod summary;

use crate::{
    analysis::judge::Results,
    runner::options::RunOptions,
    scenario::Test,
    sort::CompactSort,
    trial::{self, Options, standby::Standby},
};
use anyhow::Result;
pub(crate) use cost::Cost;
pub(crate) use lack::Lack;
use parking_lot::Mutex;
use std::sync::Arc;
pub(crate) use summary::{Moment, Outcome, RunSummary, Sighting, Symptom};
use tokio::runtime::Handle;

/// Does `work` for each job on up to `workers` threads, and returns the results in the order of the jobs.
///
/// Jobs are taken in order, each when a worker is free, so the iterator can end a campaign early.
/// `go_on` sees each result as it comes. Once it returns false no job starts, and the others finish.
pub(crate) fn run_jobs<J, T: Send>(
    jobs: impl Iterator<Item = J> + Send,
    workers: usize,
    work: impl Fn(J) -> T + Sync,
    go_on: impl FnMut(&T) -> bool + Send,
) -> Vec<T> {
    let workers = workers.min(jobs.size_hint().1.unwrap_or(usize::MAX));
    let waiting = Mutex::new(Some(jobs.enumerate().fuse()));
    let ended = Mutex::new((Vec::new(), go_on));
    let next = || waiting.lock().as_mut()?.next();
    let worker = || {
        while let Some((order, job)) = next() {
            let result = work(job);
            let (results, go_on) = &mut *ended.lock();
            if !go_on(&result) {
                *waiting.lock() = None;
            }
            results.push((order, result));
        }
    };
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..workers).map(|_| scope.spawn(worker)).collect();
        worker();
        for thread in others {
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        }
    });
    let mut results = ended.into_inner().0;
    results.compact_sort_by_key(|(order, _)| *order);
    results.into_iter().map(|(_, result)| result).collect()
}

/// Runs tests from the threads of [`run_jobs`].
pub(crate) struct Runner {
    pub(crate) runtime: Handle,
    pub(crate) options: Options,
}

impl Runner {
    /// Blocks until the run has ended. A panic ends only this run.
    pub(crate) fn run(&self, test: &Test) -> (RunSummary, Result<Results>) {
        self.run_with(test, &RunOptions::default(), None)
    }

    /// The same for a search, on a cluster from `standby` if `of_run` allows that.
    pub(crate) fn run_with(
        &self,
        test: &Test,
        of_run: &RunOptions,
        standby: Option<Arc<Standby>>,
    ) -> (RunSummary, Result<Results>) {
        let (owned, options, of_run) = (test.clone(), self.options.clone(), of_run.clone());
        let run = self
            .runtime
            .spawn(async move { trial::execute_with(&owned, &options, &of_run, standby.as_deref()).await });
        let results = self.runtime.block_on(run).map_err(anyhow::Error::from).flatten();
        let failed = |error| RunSummary::failed(&test.name, test.seed.unwrap_or_default(), error);
        (results.as_ref().map_or_else(failed, RunSummary::of), results)
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        *self.options.interrupt.borrow()
    }
}

#[cfg(test)]
mod tests {
    use super::run_jobs;
    use std::sync::Barrier;

    #[test]
    fn workers_overlap_and_results_keep_their_order() {
        let all_started = Barrier::new(3);
        let work = |n: u32| (all_started.wait(), n).1;
        assert_eq!(run_jobs(0..9, 3, work, |_| true), Vec::from_iter(0..9));
    }

    #[test]
    fn after_a_stop_no_job_starts_and_all_earlier_ones_finish() {
        assert_eq!(run_jobs(0..100, 1, |n| n, |n| *n != 10), Vec::from_iter(0..=10));
        let all = run_jobs(0.., 3, |n: usize| n, |n| *n < 10);
        assert!((11..=13).contains(&all.len()) && all == Vec::from_iter(0..all.len()), "{all:?}");
    }
}
