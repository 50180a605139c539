//! A tester that runs in the background.

use crate::common::{eventually, results};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use std::{
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

/// It is killed when the test ends.
pub(crate) struct Tester(Child);

impl Tester {
    pub(crate) fn start(command: &mut Command) -> Tester {
        Tester(command.stdout(Stdio::null()).spawn().unwrap())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).unwrap();
    }

    /// Sends one SIGTERM, which must end the run as unknown, with a report. Returns its results.
    pub(crate) fn interrupt(mut self, folder: &Path) -> Value {
        self.signal(Signal::TERM);
        eventually("the tester has ended", Duration::from_secs(30), || self.0.try_wait().unwrap().is_some());
        assert_eq!(self.0.wait().unwrap().code(), Some(2));
        crate::common::assert_tripped(&results(folder), "interrupted", "");
        assert!(folder.join("store/latest/report.html").is_file());
        results(folder)
    }
}

impl Drop for Tester {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
