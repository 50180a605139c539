//! What a person sees while a run goes on: one live line on a terminal, a plain line now and then
//! elsewhere. Always on stderr.
//!
//! ```text
//! ⠹ 12s/30s  398 ops/s  ok 4731  fail 12  info 9  ┃ pause leader (n3)
//! ```

use crate::{
    runner::{clock::Clock, journal::Journal},
    task, time,
};
use hosts::console::plain;
use indicatif::{ProgressBar, ProgressStyle};
use nemesis::Notice;
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{IsTerminal, Write},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::task::JoinHandle;

/// Draws work that may take long, on a terminal's stderr: of how many bytes, if that is known, else
/// how long it has taken.
pub fn of_work(what: &str, bytes: Option<u64>) -> ProgressBar {
    // JSON and files must not be mixed with progress: nothing is drawn where there is no terminal.
    let (bar, template) = match bytes {
        Some(bytes) => (ProgressBar::new(bytes), "{msg}: {bytes} of {total_bytes}, {elapsed}"),
        None => (ProgressBar::new_spinner(), "{msg}: {elapsed} {spinner}"),
    };
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.set_message(what.to_owned());
    bar.enable_steady_tick(Duration::from_millis(200));
    bar
}

/// Draws the progress of one run.
pub struct Progress {
    bar: Option<ProgressBar>,
    quiet: bool,
    faults: Faults,
    ticker: Mutex<Option<JoinHandle<()>>>,
    log: Log,
}

/// `tribunal.log`: phases and faults, with the time of the run's clock once that has started. That
/// the log cannot be written ends no run.
#[derive(Clone)]
struct Log(Arc<Mutex<(Option<File>, Option<Clock>)>>);

impl Log {
    fn line(&self, text: &str) {
        if let (Some(file), clock) = &mut *self.0.lock() {
            let time = clock.map_or("-".to_owned(), |clock| format!("{:.3}", clock.now() as f64 / 1e9));
            let _ = writeln!(file, "{time:>9} {}", plain(text));
        }
    }
}

/// The faults in force at the moment.
#[derive(Clone)]
pub struct Faults {
    in_force: Arc<Mutex<BTreeMap<usize, String>>>,
    log: Log,
}

impl Faults {
    /// Keeps up with the nemesis.
    pub fn notice<K>(&self, notice: &Notice<K>) {
        let mut map = self.in_force.lock();
        let observed = notice.observed.as_deref().unwrap_or_default();
        self.log.line(&format!("{} {} ({}) {observed}", notice.phase, notice.fault, notice.on));
        match notice.phase {
            "started" => drop(map.insert(notice.step, format!("{} ({})", notice.fault, notice.on))),
            "stop" => drop(map.remove(&notice.step)),
            _ => {}
        }
    }

    fn describe(&self) -> String {
        let map = self.in_force.lock();
        map.values().cloned().collect::<Vec<_>>().join(", ")
    }
}

impl Progress {
    /// None at all.
    pub fn none() -> Self {
        let log = Log(Arc::default());
        let faults = Faults { in_force: Arc::default(), log: log.clone() };
        Progress { bar: None, quiet: true, faults, ticker: Mutex::default(), log }
    }

    /// Progress on stderr, none there if `quiet`, and in a log file.
    pub fn new(quiet: bool, log: &Path) -> Self {
        let log = Log(Arc::new(Mutex::new((File::create(log).ok(), None))));
        let bar = (!quiet && std::io::stderr().is_terminal()).then(|| {
            let bar = ProgressBar::new_spinner();
            let style = ProgressStyle::with_template("{spinner} {msg}");
            bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_spinner()));
            bar.enable_steady_tick(Duration::from_millis(100));
            bar
        });
        let faults = Faults { in_force: Arc::default(), log: log.clone() };
        Progress { bar, quiet, faults, ticker: Mutex::default(), log }
    }

    /// What is told of the faults.
    pub fn faults(&self) -> Faults {
        self.faults.clone()
    }

    /// The run's clock has started.
    pub fn starts(&self, clock: Clock) {
        self.log.0.lock().1 = Some(clock);
    }

    /// The run's clock tells no time any more.
    pub fn ends(&self) {
        self.log.0.lock().1 = None;
    }

    /// A new phase begins.
    pub fn phase(&self, name: &str) {
        self.stop_ticker();
        self.log.line(name);
        match &self.bar {
            Some(bar) => bar.set_message(plain(name).into_owned()),
            None if !self.quiet => errln!("{name}"),
            None => {}
        }
    }

    /// The load begins.
    pub fn load(&self, journal: &Journal, clock: Clock, start: u64, end: u64) {
        if self.quiet {
            return;
        }
        let (journal, faults, bar) = (journal.clone(), self.faults.clone(), self.bar.clone());
        let every = Duration::from_millis(if bar.is_some() { 200 } else { 5000 });
        let task = task::spawn(async move {
            let mut last = (clock.now(), 0);
            loop {
                time::sleep(every).await;
                let [asked, ok, fail, info] = journal.counts().tally();
                let now = clock.now();
                let rate = (asked - last.1) as f64 / ((now - last.0) as f64 / 1e9);
                last = (now, asked);
                let seconds = |ns: u64| ns / 1_000_000_000;
                let faults = faults.describe();
                let faults = if faults.is_empty() { faults } else { format!("  | {faults}") };
                let text = format!(
                    "{}s/{}s  {rate:.0} ops/s  ok {ok}  fail {fail}  info {info}{faults}",
                    seconds(now - start),
                    seconds(end.max(now) - start)
                );
                match &bar {
                    Some(bar) => bar.set_message(plain(&text).into_owned()),
                    None => errln!("{text}"),
                }
            }
        });
        *self.ticker.lock() = Some(task);
    }

    /// Nothing more to draw.
    pub fn done(&self) {
        self.stop_ticker();
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }

    fn stop_ticker(&self) {
        if let Some(task) = self.ticker.lock().take() {
            task.abort();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.done();
    }
}
