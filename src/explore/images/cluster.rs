//! The directory and the ports of one job, and its runs, none of which is stored.

use super::recording::Unusable;
use crate::{
    adapter::hooks::ManualStart,
    analysis::{guards::Guard, judge, recovery, verdict},
    campaign::{Runner, Symptom},
    lab::{Claim, Lab},
    runner::{
        explanations::HarmlessLines,
        image::{CrashImage, ImageRun, Task},
        journal::Kept,
        notes::Notes,
        record::Record,
    },
    scenario::{Test, plan::RunPlan},
    time,
    trial::images::execute_in_memory,
};
use anyhow::Result;
use checkers::{Anomaly, Checker, Header, History, Validity, Verdict};
use hosts::{images::Site, store::Store};
use nemesis::Span;
use parking_lot::Mutex;
use std::{path::PathBuf, sync::Arc, time::Duration};

/// The least time that a system gets for each step of its recovery.
const LEAST: Duration = Duration::from_millis(1500);
/// Operations may take this many times as long in a recording, which holds their calls.
const SLOWDOWN: u32 = 10;

const LONGEST_MESSAGE: usize = 1000;

/// The result of a recovery from one image.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Checked {
    Passed,
    /// With the first anomaly in words.
    Failed(Vec<Symptom>, String),
    /// With the guards that it tripped.
    Unknown(String, Vec<Guard>),
}

/// How long a system may take to recover, in relation to an image that passes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Patience {
    /// Enough to suspect a failure.
    Short,
    /// Enough to report one.
    Long,
}

pub(super) struct Cluster<'a> {
    lab: &'a dyn Lab,
    runner: &'a Runner,
    ignore: &'a [String],
    pub(super) site: Arc<Site>,
    /// For the nodes' logs.
    store: Store,
    /// How long the set-up of new nodes takes.
    pub(super) first_start: Duration,
    /// How long the check of an image that passes takes, once that is known.
    pub(super) usual: Option<Duration>,
    /// Whether the nodes are known to hold no leases that outlast them.
    pub(super) has_no_leases: bool,
    /// How the nodes of the last recording were started.
    pub(super) starts: Mutex<Vec<ManualStart>>,
    /// How many times that a short check may take.
    factor: u32,
    /// From all runs without a failure or a doubt.
    pub(super) harmless_lines: Mutex<HarmlessLines>,
}

impl<'a> Cluster<'a> {
    pub(super) fn new(
        lab: &'a dyn Lab,
        runner: &'a Runner,
        ignore: &'a [String],
        job: usize,
    ) -> Result<Self> {
        let store = Store::create(&runner.options.store, &format!("images-{job}"), "logs")?;
        let site = Arc::new(Site::create(&store.folder().with_file_name("data"), &[])?);
        Ok(Cluster {
            lab,
            runner,
            ignore,
            site,
            store,
            first_start: Duration::ZERO,
            usual: None,
            has_no_leases: false,
            starts: Mutex::default(),
            factor: 4,
            harmless_lines: Mutex::default(),
        })
    }

    /// Runs a load. It is usable if it was served, and has no anomaly of its own.
    pub(super) fn record(
        &self,
        test: &Test,
        from: CrashImage,
        task: Task,
        history: Kept,
    ) -> Result<(), Unusable> {
        let mut test = test.clone();
        test.load.op_timeout.0 *= SLOWDOWN;
        test.load.attempt_timeout.0 *= SLOWDOWN;
        test.bounds.set_up.0 *= SLOWDOWN / 2;
        let run = ImageRun { image: Arc::new(from), site: Some(self.site.clone()), is_in_place: false, task };
        let (record, notes, verdicts) =
            self.run(&test, run, history).map_err(|error| Unusable::Trouble(format!("{error:#}")))?;
        *self.starts.lock() = notes.starts.clone();
        match self.summarize(&verdicts) {
            Checked::Failed(_, why) => Err(Unusable::Fails { why, outside: Default::default() }),
            _ if record.interrupted => Err(Unusable::Trouble("it was interrupted".to_owned())),
            _ => notes.troubles().next().map_or(Ok(()), |why| Err(Unusable::Trouble(why))),
        }
    }

    /// Checks an image within the test's own bounds, and measures how long that takes.
    pub(super) fn calibrate(&mut self, test: &Test, image: &Arc<CrashImage>) -> Checked {
        let (began, earlier) = (time::now(), self.usual.take());
        // An image that lacks a write is read again for a third of the bound.
        let mut test = test.clone();
        test.bounds.final_reads = self.bounded(&test, image, Patience::Long).bounds.final_reads;
        let checked = self.check_at(&test, image, self.site.clone(), false);
        let took = (checked == Checked::Passed).then(|| Duration::from_nanos(time::now() - began));
        self.usual = earlier.max(took);
        checked
    }

    pub(super) fn check(&self, test: &Test, image: &Arc<CrashImage>, patience: Patience) -> Checked {
        self.check_at(&self.bounded(test, image, patience), image, self.site.clone(), false)
    }

    /// Restarts the nodes on the very files that the last run has left, of which this is the image.
    pub(super) fn check_in_place(&self, test: &Test, image: &Arc<CrashImage>) -> Checked {
        self.check_at(&self.bounded(test, image, Patience::Long), image, self.site.clone(), true)
    }

    /// Whether an image passes in another directory and with other ports, with nothing left in its own.
    pub(super) fn passes_elsewhere(&self, test: &Test, image: &Arc<CrashImage>) -> bool {
        let directory = self.site.directory().with_file_name("moved");
        let site = self.site.load(&Default::default()).and_then(|()| Site::create(&directory, &[]));
        let test = self.bounded(test, image, Patience::Short);
        site.is_ok_and(|site| self.check_at(&test, image, Arc::new(site), false) == Checked::Passed)
    }

    /// Call it when a suspicion was wrong.
    pub(super) fn be_more_patient(&mut self) {
        self.factor = self.factor.saturating_mul(2);
    }

    /// The test with the bounds for an image. They never exceed the test's own.
    pub(super) fn bounded(&self, test: &Test, image: &CrashImage, patience: Patience) -> Test {
        let set_up = if image.manifest.had_served { Duration::ZERO } else { self.first_start };
        let short = self
            .usual
            .unwrap_or_default()
            .max(LEAST / 4)
            .saturating_add(set_up / 4)
            .saturating_mul(self.factor);
        let limit = match patience {
            Patience::Short => short,
            Patience::Long => {
                short.saturating_mul(3).saturating_add(Duration::from_nanos(test.system.failover_ns()))
            }
        };
        let limit = Span::ms(limit.as_millis().next_multiple_of(100).try_into().unwrap_or(u64::MAX));
        let may_lag = patience == Patience::Long && (test.is_eventual() || test.allows_late_effects());
        let mut test = test.clone();
        let bounds = &mut test.bounds;
        bounds.set_up = limit.min(bounds.set_up.max(bounds.heal));
        bounds.heal = limit.min(bounds.heal);
        bounds.final_reads = if may_lag { bounds.final_reads } else { limit.min(bounds.final_reads) };
        test
    }

    fn check_at(&self, test: &Test, image: &Arc<CrashImage>, site: Arc<Site>, is_in_place: bool) -> Checked {
        let run = ImageRun {
            image: image.clone(),
            site: Some(site),
            is_in_place,
            task: Task::Check { leases_ns: 0 },
        };
        match self.run(test, run, Kept::default()) {
            Ok((_, _, verdicts)) => self.summarize(&verdicts),
            Err(error) => Checked::Unknown(format!("{error:#}"), vec![]),
        }
    }

    fn run(&self, test: &Test, run: ImageRun, history: Kept) -> Result<(Record, Notes, Vec<Verdict>)> {
        let test = Test { recover_from: Some(PathBuf::new()), ..test.clone() };
        let (plan, options) = (RunPlan::new(&test, run.image.manifest.seed)?, self.runner.options.clone());
        let _slot = self.lab.claim(Claim::Search);
        let execution = execute_in_memory(plan.clone(), run, history.clone(), self.store.clone(), options);
        let (record, notes) = self.runner.runtime.block_on(self.runner.runtime.spawn(execution))??;
        if notes.doubts.is_empty() && record.failed_restarts.is_empty() && !record.interrupted {
            self.harmless_lines.lock().extend(&notes.harmless_lines);
        }
        let nodes = plan.nodes.iter().map(ToString::to_string).collect();
        let history = History::new(Header::new("", plan.seed, "", nodes), history.lock().clone());
        let check = |checker: &dyn Checker| judge::check_within(checker, &history, &test.bounds);
        let mut assessed = verdict::assess(&plan, (&record, &notes), &history.operations()?, None, &check)?;
        if let Some(command) = test.check_command() {
            assessed.verdicts.push(judge::check_by_program(command, &history, &self.store, &test.bounds)?);
        }
        // What kept the run from ending explains more than a checker that lacks its final reads.
        assessed.verdicts.insert(0, Guard::verdict(&assessed.guards));
        Ok((record, notes, assessed.verdicts))
    }

    fn summarize(&self, verdicts: &[Verdict]) -> Checked {
        let mut found = Vec::new();
        for verdict in
            verdicts.iter().filter(|it| it.validity == Validity::Invalid && !verdict::is_missed(it))
        {
            let named = verdict.anomalies.iter().map(|anomaly| (&anomaly.name, in_words(anomaly)));
            let unnamed = verdict
                .anomalies
                .is_empty()
                .then(|| (&verdict.checker, verdict.reason.clone().unwrap_or_default()));
            let symptom = |name: &String| Symptom { checker: verdict.checker.clone(), anomaly: name.clone() };
            found.extend(named.chain(unnamed).map(|(name, message)| (symptom(name), message)));
        }
        let is_ignored = !found.is_empty();
        found.retain(|(symptom, _)| !self.ignore.iter().any(|name| symptom.is_called(name)));
        let doubt =
            verdicts.iter().find(|verdict| verdict.validity == Validity::Unknown).filter(|_| !is_ignored);
        match (found.first().map(|(_, message)| message.clone()), doubt) {
            (Some(first), _) => {
                Checked::Failed(found.into_iter().map(|(symptom, _)| symptom).collect(), first)
            }
            (None, Some(doubt)) => {
                Checked::Unknown(doubt.reason.clone().unwrap_or_default(), Guard::all_in(&verdicts[0]))
            }
            (None, None) => Checked::Passed,
        }
    }
}

pub(super) fn in_words(anomaly: &Anomaly) -> String {
    // The message of a node that does not recover introduces its log.
    let is_hang = anomaly.name == recovery::DOES_NOT_RECOVER;
    let log = anomaly.details["log"]
        .as_str()
        .or(anomaly.picture.as_deref().filter(|_| is_hang))
        .map(|log| format!("\n{log}"))
        .unwrap_or_default();
    let message: String = hosts::secrets::mask(&anomaly.message).chars().take(LONGEST_MESSAGE).collect();
    hosts::secrets::mask((message + &log).trim_end()).into_owned()
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        let _ = self.site.load(&Default::default());
        let _ = self.store.folder().parent().map(hosts::store::remove_tree);
        let latest = self.runner.options.store.join("latest");
        let _ = (!latest.exists()).then(|| std::fs::remove_file(latest));
    }
}
