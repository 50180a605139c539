//! The released form of the run loop.

pub use super::functions::refuse_unspoken;
use super::plan::TestPlan;
pub use crate::runner::{
    record::{Leader, LinkDelay, Record},
    run::NoProgress,
};
use crate::{
    adapter::Adapter,
    analysis::judge,
    runner::{self, journal::Book, progress::Progress},
};
use anyhow::Result;
use hosts::TestedCluster;
use std::{path::PathBuf, sync::Arc};
use tokio::sync::watch;

/// What a run needs from outside.
#[non_exhaustive]
pub struct Trial {
    /// What is to be done.
    pub plan: TestPlan,
    /// How to speak to the system.
    pub adapter: Arc<dyn Adapter>,
    /// The system.
    pub defendant: Arc<dyn TestedCluster>,
    /// Where the history is kept.
    pub book: Book,
    /// The files that grow with the run beside it: the nodes' logs.
    pub logs: Vec<PathBuf>,
    /// When it began, for the history's header (RFC 3339).
    pub started: String,
    /// Becomes true when the run shall end early.
    pub interrupt: watch::Receiver<bool>,
    /// Whether to stop at the first violation.
    pub fail_fast: bool,
    /// Whether to judge while the run goes on.
    pub online: bool,
    /// The numbers of the arrivals that are really asked, in ascending order; all if there is no
    /// list.
    pub only: Option<Arc<[u64]>>,
}

/// Runs a trial up to the teardown. Once the load has begun there is something to judge: then
/// whatever ends the run early is a trouble in the record.
///
/// # Errors
/// If the trial ended before the load began. The cluster is torn down all the same.
pub async fn run(trial: &Trial, progress: &Progress) -> Result<Record> {
    let (adapter, cluster, book) = (trial.adapter.clone(), trial.defendant.clone(), trial.book.clone());
    let plain = runner::run::Trial::new((&trial.plan).into(), adapter, cluster, book, judge::SO_FAR);
    let trial = runner::run::Trial {
        logs: trial.logs.clone(),
        started: trial.started.clone(),
        interrupt: trial.interrupt.clone(),
        fail_fast: trial.fail_fast,
        online: trial.online,
        only: trial.only.clone(),
        ..plain
    };
    let record = runner::run::run(&trial, progress).await?;
    let notes = trial.take_notes();
    let troubles = notes.troubles().chain(notes.raised_errors.clone()).collect();
    Ok(Record { troubles, warnings: notes.warnings.into_iter().map(|it| it.message).collect(), ..record })
}
