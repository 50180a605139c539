//! Feeds a [`Survey`] with the calls and the log lines of a run's nodes.

use super::Trial;
use crate::{
    runner::{clock::Clock, survey::Survey, triggers::LogFiles},
    time,
};
use nemesis::{AnyKind, LogFollower, Logs, NodeName, Notice, Tripwire};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};

const POLL: Duration = Duration::from_millis(25);
/// The most lines of one log that are read at once.
const LINES: usize = 500;

pub(super) struct Surveyor {
    survey: Arc<Mutex<Survey>>,
    clock: Clock,
    tripwire: Option<Arc<Tripwire>>,
    files: LogFiles,
    logs: Mutex<Vec<(NodeName, LogFollower)>>,
}

impl Surveyor {
    pub(super) fn of(trial: &Trial, clock: Clock) -> Option<Arc<Self>> {
        let (survey, tripwire) = (trial.options.survey.clone()?, trial.tripwire.clone());
        let files = LogFiles(trial.plan.nodes.iter().cloned().zip(trial.logs.iter().cloned()).collect());
        Some(Arc::new(Surveyor { survey, clock, tripwire, files, logs: Mutex::default() }))
    }

    /// Watches from now on, until it is dropped.
    pub(super) async fn watch(self: Arc<Self>) {
        let follow = |node: &NodeName| Some((node.clone(), self.files.follow(node, ".").ok()?));
        *self.logs.lock() = self.files.0.keys().filter_map(follow).collect();
        loop {
            self.poll();
            time::sleep(POLL).await;
        }
    }

    pub(super) fn on_fault(&self, notice: &Notice<AnyKind>) {
        self.poll();
        self.survey.lock().on_fault(&notice.kind, notice.phase, self.clock.now());
    }

    fn poll(&self) {
        let (mut survey, now) = (self.survey.lock(), self.clock.now());
        for (node, call) in self.tripwire.iter().flat_map(|tripwire| tripwire.take_recent()) {
            survey.on_call(&node, call, now);
        }
        for (node, next) in &mut *self.logs.lock() {
            for line in std::iter::from_fn(next).take(LINES) {
                survey.on_line(node, &hosts::secrets::mask_message(&line), now);
            }
        }
    }
}
