//! Runs many tests within a time budget, for `shrink` and `explore`. Both see only the trait
//! [`Lab`], so that their search can be tested without a cluster.

mod concurrency;
mod machine;
mod real;
#[cfg(test)]
pub(crate) mod scripted;
mod slots;

use crate::{
    campaign::{RunSummary, Runner},
    runner::options::RunOptions,
    scenario::Test,
};
pub(crate) use concurrency::MOST_CLUSTERS;
use nemesis::Span;
pub(crate) use real::RealLab;
pub(crate) use slots::{Claim, Slot};
use std::time::Duration;

/// While one is kept, the end of the budget does not interrupt runs, for a limited time.
pub(crate) type Overtime = Option<tokio::sync::OwnedRwLockReadGuard<()>>;

/// Where tests are run. Calls block, and may come from several threads.
pub(crate) trait Lab: Sync {
    /// Runs a test. `label` says in the progress output what it is for. Only an invalid run keeps
    /// its nodes' data.
    fn run(&self, test: &Test, options: &RunOptions, label: &str) -> RunSummary;
    /// Reads the text of a test file as `tribunal run` would. The file lacks the password, so that is taken from
    /// the test that it was written for.
    fn read(&self, file: &str, written_for: &Test) -> Result<Test, String>;
    /// The time since it was opened.
    fn elapsed(&self) -> Duration;
    /// What a run takes apart from its load: set-up, final reads and checking.
    fn overhead(&self) -> Duration;
    /// Whether the user has interrupted it.
    fn is_interrupted(&self) -> bool;
    /// Reports progress.
    fn say(&self, text: &str);

    /// The text of a test file, below a comment.
    fn write(&self, test: &Test, comment: &str) -> Result<String, serde_yaml::Error> {
        test.brief(comment)
    }

    /// Reports routine progress, which may be left out if anything was said recently.
    fn mention(&self, text: &str) {
        self.say(text);
    }

    /// Shows what is going on, until the next call.
    fn status(&self, _text: &str) {}

    /// Lets work that has begun finish after the budget has ended.
    fn overtime(&self) -> Overtime {
        None
    }

    /// Lets overtime last so much longer than usual. Later calls add nothing to that.
    fn extend_overtime(&self, _by: Duration) {}

    /// Waits until the machine has room for a claim. Runs from several threads each need one.
    fn claim(&self, _claim: Claim) -> Option<Slot<'_>> {
        None
    }

    /// How many runs a shrink may start at once now.
    fn width(&self) -> usize {
        usize::MAX
    }

    /// What makes its runs, if they have real nodes.
    fn runner(&self) -> Option<&Runner> {
        None
    }

    /// How long a run with so much load is expected to take.
    fn estimate(&self, load: Span) -> Duration {
        load.0 + self.overhead()
    }

    /// Whether such a run that starts now is expected to end by `deadline`.
    fn fits(&self, load: Span, deadline: Duration) -> bool {
        !self.is_interrupted() && self.elapsed() + self.estimate(load) <= deadline
    }
}

/// `12:05`.
pub(crate) fn minutes(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}
