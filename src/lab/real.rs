//! The [`Lab`] that runs tests for real, and prints a line for each.

use super::{Lab, Observed, Outcome, minutes};
use crate::{
    diagnostic::notice,
    exit::Refused,
    runner::progress,
    scenario::Test,
    time,
    trial::{Options, execute},
};
use anyhow::Result;
use indicatif::ProgressBar;
use parking_lot::Mutex;
use std::{io::ErrorKind, time::Duration};
use tokio::{runtime::Handle, sync::watch};

/// The most characters of a reason that a progress line shows.
const REASON: usize = 160;

pub(crate) struct RealLab {
    runtime: Handle,
    options: Options,
    ctrl_c: watch::Receiver<bool>,
    opened: u64,
    /// Of the runs so far, sorted.
    overheads: Mutex<Vec<Duration>>,
    running: Mutex<Vec<String>>,
    spinner: ProgressBar,
}

impl RealLab {
    /// A lab that ends its runs at `options.interrupt`, and once `budget` is spent.
    pub(crate) fn open(runtime: Handle, options: Options, budget: Duration) -> RealLab {
        let (ctrl_c, (stop, interrupt)) = (options.interrupt.clone(), watch::channel(false));
        let mut pressed = ctrl_c.clone();
        runtime.spawn(async move {
            tokio::select! {
                Ok(()) = async { pressed.wait_for(|pressed| *pressed).await.map(drop) } => {}
                () = time::sleep(budget) => {}
            }
            let _ = stop.send(true);
            stop.closed().await;
        });
        RealLab {
            runtime,
            options: Options { quiet: true, interrupt, ..options },
            ctrl_c,
            opened: time::now(),
            overheads: Mutex::default(),
            running: Mutex::default(),
            spinner: progress::of_work("starting", None),
        }
    }

    fn observe(&self, test: &Test) -> Result<Observed> {
        let (test, options) = (test.clone(), self.options.clone());
        // A panic is the end of one run, not of all.
        let results =
            self.runtime.block_on(self.runtime.spawn(async move { execute(&test, &options).await }))??;
        let mut run = Observed::of(&results);
        if run.outcome == Outcome::CutShort {
            // The guards of a partial run say nothing about the system.
            let why = if self.is_interrupted() { "it was interrupted" } else { "the budget ran out" };
            run.reason = why.to_owned();
        }
        Ok(run)
    }

    fn show(&self, change: impl FnOnce(&mut Vec<String>)) {
        let mut running = self.running.lock();
        change(&mut running);
        self.spinner.set_message(hosts::console::plain(&running.join(" | ")).into_owned());
    }
}

impl Lab for RealLab {
    fn run(&self, test: &Test, label: &str) -> Observed {
        self.show(|running| running.push(label.to_owned()));
        let began = self.elapsed();
        let run = self.observe(test).unwrap_or_else(|error| Observed {
            outcome: if error.is::<Refused>() { Outcome::Refused } else { Outcome::Failed },
            reason: format!("{error:#}"),
            seed: test.seed.unwrap_or_default(),
            ..Observed::default()
        });
        if let Some(overhead) = (self.elapsed() - began).checked_sub(test.load.time_limit.0) {
            let mut all = self.overheads.lock();
            all.push(overhead);
            all.sort_unstable();
        }
        if run.outcome != Outcome::Invalid {
            self.delete_data(&run);
        }
        self.show(|running| {
            drop(running.iter().position(|other| other == label).map(|at| running.remove(at)))
        });
        let reason = run.reason.lines().next().unwrap_or_default();
        let cut = if reason.chars().nth(REASON).is_some() { "…" } else { "" };
        let reason: String = reason.chars().take(REASON).collect();
        let reason = if reason.is_empty() { reason } else { format!(" ({reason}{cut})") };
        self.say(&format!("{label}: {}{reason}", run.outcome));
        run
    }

    fn delete_data(&self, run: &Observed) {
        let deleted = run.folder.as_ref().map(|folder| std::fs::remove_dir_all(folder.join("data")));
        if let Some(Err(error)) = deleted
            && error.kind() != ErrorKind::NotFound
        {
            notice(format!("the nodes' data of some runs could not be deleted: {error}"));
        }
    }

    fn elapsed(&self) -> Duration {
        Duration::from_nanos(time::now() - self.opened)
    }

    fn overhead(&self) -> Duration {
        let all = self.overheads.lock();
        all.get(all.len().saturating_sub(1) / 2).copied().unwrap_or(Duration::from_secs(1))
    }

    fn is_interrupted(&self) -> bool {
        *self.ctrl_c.borrow()
    }

    fn say(&self, text: &str) {
        self.spinner.suspend(|| errln!("{:>5}  {text}", minutes(self.elapsed())));
    }
}

impl Drop for RealLab {
    fn drop(&mut self) {
        self.spinner.finish_and_clear();
    }
}
