//! The [`Lab`] that runs tests for real, and prints a line for each.

use super::{Claim, Lab, Overtime, Slot, concurrency::next_limit, machine, minutes, slots::Slots};
use crate::{
    campaign::{Outcome, RunSummary, Runner},
    diagnostic::Diagnostic,
    runner::{cpu_time::CpuTime, options::RunOptions, progress},
    scenario::Test,
    time,
    trial::standby::Standby,
};
use indicatif::ProgressBar;
use parking_lot::Mutex;
use std::{
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::{RwLock, watch};

/// The most characters of a reason that a progress line shows.
const REASON: usize = 160;

/// How long a budget can be exceeded for the sake of an [`Overtime`].
const MOST_OVERTIME: Duration = Duration::from_secs(120);

/// The least time between two changes to the number of clusters, so that the first can show its effect.
const ADJUSTMENT: Duration = Duration::from_secs(3);

/// The least time between two lines of routine progress in a quiet lab.
const SILENCE: Duration = Duration::from_secs(60);

/// How `tribunal run` reads a test file. See [`Lab::read`].
pub(crate) type Reader = fn(&Path, &Test) -> Result<Test, Diagnostic>;

pub(crate) struct RealLab {
    runner: Runner,
    /// Locked while the file that it reads exists.
    reader: Mutex<Reader>,
    ctrl_c: watch::Receiver<bool>,
    opened: u64,
    /// The end of the budget locks it for writing.
    overtime: Arc<RwLock<()>>,
    extension: Arc<Mutex<Duration>>,
    /// Of the runs so far, sorted.
    overheads: Mutex<Vec<Duration>>,
    running: Mutex<Vec<String>>,
    spinner: ProgressBar,
    standby: Arc<Standby>,
    slots: Slots,
    /// When the number of clusters was last adjusted, if it is not fixed.
    adjusted: Option<Mutex<(Duration, CpuTime)>>,
    started: AtomicUsize,
    is_quiet: bool,
    /// When the last line was printed.
    said: Mutex<Duration>,
}

impl RealLab {
    /// A lab that ends its runs when the runner is interrupted, and once `budget` is spent. It runs `jobs`
    /// clusters at once, or else as many as the machine has room for.
    pub(crate) fn open(mut runner: Runner, reader: Reader, budget: Duration, jobs: Option<usize>) -> RealLab {
        let (ctrl_c, (stop, interrupt)) = (runner.options.interrupt.clone(), watch::channel(false));
        let mut pressed = ctrl_c.clone();
        let overtime = Arc::<RwLock<()>>::default();
        let extension = Arc::<Mutex<Duration>>::default();
        let (mut ended, extended) = (Box::pin(overtime.clone().write_owned()), extension.clone());
        let spent = async move {
            time::sleep(budget).await;
            if time::timeout(MOST_OVERTIME, &mut ended).await.is_none() {
                let further = *extended.lock();
                time::timeout(further, ended).await;
            }
        };
        runner.runtime.spawn(async move {
            tokio::select! {
                Ok(()) = async { pressed.wait_for(|pressed| *pressed).await.map(drop) } => {}
                () = spent => {}
            }
            let _ = stop.send(true);
            stop.closed().await;
        });
        let is_quiet = std::mem::replace(&mut runner.options.quiet, true);
        runner.options.interrupt = interrupt;
        RealLab {
            runner,
            reader: Mutex::new(reader),
            ctrl_c,
            opened: time::now(),
            overtime,
            extension,
            overheads: Mutex::default(),
            running: Mutex::default(),
            standby: Arc::default(),
            slots: Slots::new(jobs.unwrap_or(1)),
            adjusted: CpuTime::now().filter(|_| jobs.is_none()).map(|cpu| Mutex::new((Duration::ZERO, cpu))),
            started: AtomicUsize::new(0),
            is_quiet,
            said: Mutex::default(),
            spinner: progress::of_work("starting", None),
        }
    }

    /// Learns from a run that is ending how many clusters the machine has room for.
    fn adjust(&self, run: &RunSummary) {
        let Some((adjusted, cost)) = self.adjusted.as_ref().zip(run.cost) else { return };
        let (since, cpu) = &mut *adjusted.lock();
        let Some(headroom) =
            (self.elapsed() >= *since + ADJUSTMENT).then(|| machine::headroom(cpu)).flatten()
        else {
            return;
        };
        let (old, running) = (self.slots.limit(), self.running.lock().len());
        let new = next_limit(old, running, cost, headroom);
        *since = self.elapsed();
        if new != old {
            self.slots.set_limit(new);
            self.mention(&format!(
                "clusters at once: {new}{}",
                if new < old { ", since the machine is busy" } else { "" }
            ));
        }
    }

    fn show(&self, change: impl FnOnce(&mut Vec<String>)) {
        let mut running = self.running.lock();
        change(&mut running);
        self.spinner.set_message(hosts::console::plain(&running.join(" | ")).into_owned());
    }
}

impl Lab for RealLab {
    fn run(&self, test: &Test, options: &RunOptions, label: &str) -> RunSummary {
        let (mut others, mut number) = (0, 0);
        self.show(|running| {
            (others, number) = (running.len(), self.started.fetch_add(1, Relaxed) + 1);
            running.push(label.to_owned());
        });
        let began = self.elapsed();
        let (mut run, _) = self.runner.run_with(test, options, Some(self.standby.clone()));
        run.overlapped = others > 0 || self.started.load(Relaxed) > number;
        self.adjust(&run);
        if run.outcome == Outcome::CutShort {
            // The guards of a partial run say nothing about the system.
            let why = if self.is_interrupted() { "it was interrupted" } else { "the budget ran out" };
            run.objection = why.to_owned();
        }
        let load = run.paced.as_ref().map_or(test.load.time_limit, |paced| paced.length);
        // Only runs that lose something take this time, and those who plan them allow for it.
        let lost = run.settling.given_up.filter(|_| !run.settling.is_cut()).map_or(0, |it| it.waited_ns);
        let lost = Duration::from_nanos(lost);
        if let Some(overhead) = (self.elapsed() - began).checked_sub(load.0 + lost) {
            let mut all = self.overheads.lock();
            all.push(overhead);
            all.sort_unstable();
        }
        if run.outcome != Outcome::Invalid {
            run.delete_data();
        }
        self.show(|running| {
            drop(running.iter().position(|other| other == label).map(|at| running.remove(at)))
        });
        let reason = run.objection.lines().next().unwrap_or_default();
        let cut = if reason.chars().nth(REASON).is_some() { "…" } else { "" };
        let reason: String = reason.chars().take(REASON).collect();
        let reason = if reason.is_empty() { reason } else { format!(" ({reason}{cut})") };
        let short = if run.settling.is_cut() { ", after a shorter wait" } else { "" };
        self.mention(&format!("{label}: {}{short}{reason}", run.outcome));
        run
    }

    fn read(&self, file: &str, written_for: &Test) -> Result<Test, String> {
        let (reader, store) = (self.reader.lock(), &self.runner.options.store);
        let path = store.join(format!("confirming-{}.yaml", std::process::id()));
        let written = fs::create_dir_all(store).and_then(|()| fs::write(&path, file));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        let test = reader(&path, written_for);
        let _ = fs::remove_file(path);
        test.map_err(|why| why.to_string())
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

    fn status(&self, text: &str) {
        self.spinner.set_message(text.to_owned());
    }

    fn overtime(&self) -> Overtime {
        self.overtime.clone().try_read_owned().ok()
    }

    fn extend_overtime(&self, by: Duration) {
        *self.extension.lock() = by;
    }

    fn claim(&self, claim: Claim) -> Option<Slot<'_>> {
        let slot = self.slots.claim(claim);
        if claim == Claim::Alone {
            self.runner.runtime.block_on(self.standby.clear(&self.runner.options.store));
        }
        slot
    }

    fn width(&self) -> usize {
        self.slots.width()
    }

    fn runner(&self) -> Option<&Runner> {
        Some(&self.runner)
    }

    fn mention(&self, text: &str) {
        let is_due = self.elapsed() >= *self.said.lock() + SILENCE;
        if is_due || !self.is_quiet {
            self.say(text);
        }
    }

    fn say(&self, text: &str) {
        *self.said.lock() = self.elapsed();
        self.spinner.suspend(|| errln!("{:>5}  {text}", minutes(self.elapsed())));
    }
}

impl Drop for RealLab {
    fn drop(&mut self) {
        self.runner.runtime.block_on(self.standby.clear(&self.runner.options.store));
        self.spinner.finish_and_clear();
    }
}
