//! The executions of one job. This chooses their bounds, and enters each in the ledger with its shortcuts.

use super::{
    Shared,
    lab::{Execution, Order, Scratch},
    sampler::SHORT_SILENCE,
};
use crate::{
    adapter::hooks::ManualStart,
    analysis::recovery,
    campaign::{Outcome, RunSummary, Sighting, Symptom},
    explore::{
        record::{Note, Observation, Purpose, Requirement, Role, Shortcut, recording::Recorded},
        scope::{Phase, Stage},
    },
    lab::Claim,
    runner::{
        explanations::HarmlessLines,
        image::{CrashImage, ImageRun, Task, may_refuse_writes},
    },
    scenario::Test,
    trial::images::now_ms,
};
use anyhow::Result;
use hosts::{images::Site, store::Store};
use nemesis::Span;
use parking_lot::Mutex;
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// The least time that a system gets for each step of its recovery.
const LEAST: Duration = Duration::from_millis(1500);
/// Operations may take this many times as long in a recording, which holds their calls.
const SLOWDOWN: u32 = 10;

/// How long a system may take to recover, in relation to an image that passes.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Patience {
    /// Enough to suspect a failure.
    Short,
    /// Enough to report one.
    Long,
    /// As long as the test allows.
    Full,
}

pub(super) struct Cluster<'a, 'c> {
    shared: &'a Shared<'a, 'c>,
    pub(super) scratch: Scratch,
    /// The phase that the job is in.
    pub(super) phase: Phase,
    /// How long the set-up of new nodes takes.
    pub(super) first_start: Duration,
    /// How long the check of an image that passes takes, once that is known.
    pub(super) usual: Option<Duration>,
    /// Whether the nodes are known to hold no leases that outlast them.
    pub(super) has_no_leases: bool,
    /// How the nodes of the last recording were started.
    pub(super) starts: Mutex<Vec<ManualStart>>,
    /// How many times `usual` a short check may take.
    factor: u32,
    /// Whether a short deadline has explained a timeout. Further ones could hide a hang that is rare.
    has_timed_out: bool,
    /// From all runs without a failure or a doubt.
    pub(super) harmless_lines: Mutex<HarmlessLines>,
    _watch: hosts::secrets::watchdog::Watch,
}

impl<'a, 'c> Cluster<'a, 'c> {
    pub(super) fn new(shared: &'a Shared<'a, 'c>, job: usize) -> Result<Self> {
        let store = Store::create(&shared.lab.options().store, &format!("images-{job}"), "logs")?;
        let site = Arc::new(Site::create(&store.folder().with_file_name("data"), &[])?);
        Ok(Cluster {
            _watch: hosts::secrets::watchdog::Watch::new(store.folder().parent().unwrap_or(store.folder())),
            shared,
            scratch: Scratch { site, store, ignore: shared.campaign.settings.ignore.clone(), kept: 0.into() },
            phase: Phase::CrashImages,
            first_start: Duration::ZERO,
            usual: None,
            has_no_leases: false,
            starts: Mutex::default(),
            factor: 4,
            has_timed_out: false,
            harmless_lines: Mutex::default(),
        })
    }

    /// Runs a load. There is no recording if its calls could not be traced.
    pub(super) fn record(&self, order: &Order, role: Role) -> (Arc<Observation>, Option<Recorded>) {
        let (shared, mut slowed) = (self.shared, order.clone());
        let full_silence = order.trial.as_ref().map(|it| it.silence).filter(|it| *it > SHORT_SILENCE);
        for timeout in [&mut slowed.test.load.op_timeout.0, &mut slowed.test.load.attempt_timeout.0] {
            // Clients must send new requests before their lost ones count as a hang.
            *timeout = full_silence.map_or(Duration::MAX, |it| it / 3).clamp(*timeout, *timeout * SLOWDOWN);
        }
        slowed.test.bounds.set_up.0 *= SLOWDOWN / 2;
        let (_slot, began) = (shared.campaign.lab.claim(Claim::Search), shared.now());
        let names = shared.campaign.images.lock().names.clone();
        let (mut execution, mut recorded) = shared.lab.record(&slowed, names, &self.scratch);
        *self.starts.lock() = std::mem::take(&mut execution.notes.starts);
        let mut purpose = Purpose::new(self.phase, "a recording of the load", role);
        if let Some(recorded) = &mut recorded {
            self.complete(recorded, order, &execution);
            judge_as_recording(&mut execution, &order.test);
            let faults = recorded.earlier_faults().faults();
            purpose.what = if faults.is_empty() { purpose.what } else { faults.join(", then ") };
            let (has_error, has_waited) =
                (recorded.injected.is_some(), execution.is_stuck && full_silence.is_some());
            purpose = purpose
                .with_if(has_error && !has_waited, Shortcut::ShortDeadline)
                .with_if(has_error, Shortcut::EarlyEnd);
        }
        if recorded.as_ref().is_none_or(|it| it.key(it.calls.len()).0 == Stage::FirstStart) {
            // A program that cannot run while it is traced has not gone down.
            execution.run.outages.clear();
            purpose.has_not_served = true;
        }
        let actions = std::mem::take(&mut execution.notes.actions);
        let observation = self.enter(purpose, &order.test, execution, began);
        if order.trial.is_none() && order.from.is_none() {
            self.credit_life_cycle(&order.test, actions, &observation);
        }
        (observation, recorded)
    }

    /// Enters the settings of a recording, and the actions that have succeeded in it.
    fn credit_life_cycle(
        &self,
        test: &Test,
        actions: BTreeMap<String, Result<(), String>>,
        recording: &Observation,
    ) {
        let campaign = self.shared.campaign;
        let mut tested =
            Vec::from_iter(campaign.subject.age.values_of(test).into_iter().map(Requirement::Setting));
        for (name, result) in actions {
            match result {
                Ok(()) => tested.push(Requirement::Fault(name)),
                Err(why) => {
                    campaign.note(Note::ImageWarning(format!("no `{name}` succeeded in a recording: {why}")))
                }
            }
        }
        // With live phases, these have to be tested on running nodes.
        if !campaign.subject.is_live() {
            campaign.ledger.lock().credit(tested, vec![recording.id]);
        }
    }

    fn complete(&self, recorded: &mut Recorded, order: &Order, execution: &Execution) {
        (recorded.workload, recorded.parent) = (order.workload, order.from.clone());
        recorded.load = order.test.load.time_limit.0;
        recorded.is_long_trial = order.trial.as_ref().is_some_and(|trial| trial.is_long);
        recorded.manifest.has_no_leases = self.has_no_leases;
        recorded.manifest.harmless_lines.extend(&self.harmless_lines.lock());
        let images = &self.shared.campaign.images;
        // The points of a trial must keep the names by which it was aimed.
        if order.trial.is_none() {
            recorded.manifest.harmless_lines.extend(&execution.notes.harmless_lines);
            images.lock().names.learn(recorded.calls.iter().map(|call| &*call.path));
            self.shared
                .campaign
                .note(Note::Files { mapped: recorded.unseen.clone(), outside: recorded.outside.clone() });
        }
        recorded.name_points(&images.lock().names);
    }

    /// The purpose of the first check of an image.
    pub(super) fn purpose(&self, image: &CrashImage) -> Purpose {
        let is_lesser = !image.manifest.had_served && !self.shared.campaign.settings.fail_on_first_start;
        Purpose {
            is_lesser,
            ..Purpose::new(self.phase, image.manifest.faults().join(", then "), Role::Image)
        }
    }

    pub(super) fn check(
        &self,
        test: &Test,
        image: &Arc<CrashImage>,
        purpose: Purpose,
        patience: Patience,
    ) -> Arc<Observation> {
        self.check_at(self.scratch.site.clone(), test, image, purpose, patience)
    }

    /// Whether an image passes in another directory and with other ports, with nothing left in its own.
    pub(super) fn passes_elsewhere(&self, test: &Test, image: &Arc<CrashImage>) -> bool {
        let (own, purpose) = (&self.scratch.site, self.purpose(image).with(Shortcut::AlteredImage));
        let site = own
            .load(&Default::default())
            .and_then(|()| Site::create(&own.directory().with_file_name("moved"), &[]));
        site.is_ok_and(|site| {
            self.check_at(Arc::new(site), test, image, purpose, Patience::Short).run.outcome == Outcome::Valid
        })
    }

    /// Call it when a failure has turned out to be due to a lack of time.
    pub(super) fn be_more_patient(&mut self) {
        (self.factor, self.has_timed_out) = (self.factor.saturating_mul(2), true);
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
            Patience::Full => return test.clone(),
            Patience::Short => short,
            Patience::Long => {
                short.saturating_mul(3).saturating_add(Duration::from_nanos(test.system.failover_ns()))
            }
        };
        let limit = Span::ms(limit.as_millis().next_multiple_of(100).try_into().unwrap_or(u64::MAX));
        let mut test = test.clone();
        let bounds = &mut test.bounds;
        bounds.set_up = limit.min(bounds.set_up.max(bounds.heal));
        bounds.heal = limit.min(bounds.heal);
        // This also sets how long a lagging replica is awaited.
        bounds.final_reads =
            if patience == Patience::Long { bounds.final_reads } else { limit.min(bounds.final_reads) };
        test
    }

    fn check_at(
        &self,
        site: Arc<Site>,
        test: &Test,
        image: &Arc<CrashImage>,
        purpose: Purpose,
        patience: Patience,
    ) -> Arc<Observation> {
        let (shared, is_altered) = (self.shared, purpose.shortcuts.contains(&Shortcut::AlteredImage));
        // While a check can decide the verdict, it waits for data as a replay would, so no loss is ever explained away.
        let is_decisive =
            patience != Patience::Short || !(purpose.is_lesser || is_altered || shared.has_violation());
        let is_patient = is_decisive && self.has_timed_out;
        let mut bounded = self.bounded(test, image, if is_patient { Patience::Full } else { patience });
        if is_decisive && !is_patient {
            bounded.bounds.final_reads = test.bounds.final_reads;
            // Refused writes are an outage, which no replay explains.
            bounded.bounds.heal =
                if may_refuse_writes(test) { bounded.bounds.heal } else { test.bounds.heal };
        }
        let purpose = purpose
            .with_if(bounded.bounds != test.bounds, Shortcut::ShortDeadline)
            .with_if(!is_decisive, Shortcut::ShortWait)
            .with_if(!image.manifest.lease_time(test, now_ms()).is_zero(), Shortcut::NoLeaseWait);
        let awaits_effects = is_decisive && (test.is_eventual() || test.allows_late_effects());
        // The end of the budget must not hide what a long wait would show.
        let _overtime = (is_patient || awaits_effects).then(|| shared.campaign.lab.overtime());
        let is_in_place = matches!(purpose.role, Role::InPlace(_));
        let run = ImageRun {
            image: image.clone(),
            site: Some(site),
            is_in_place,
            task: Task::Check { leases_ns: 0 },
        };
        let (_slot, began) = (shared.campaign.lab.claim(Claim::Search), shared.now());
        self.enter(purpose, test, shared.lab.check(&bounded, run, awaits_effects, &self.scratch), began)
    }

    fn enter(
        &self,
        purpose: Purpose,
        test: &Test,
        execution: Execution,
        began: Duration,
    ) -> Arc<Observation> {
        let (purpose, time) = (purpose.with(Shortcut::CopiedState), began..self.shared.now());
        let observation = self.shared.campaign.ledger.lock().observe(purpose, test, execution.run, time);
        if observation.run.outcome == Outcome::Valid && !observation.run.has_deliberate_exit {
            self.harmless_lines.lock().extend(&execution.notes.harmless_lines);
        }
        observation
    }
}

/// Allows for the final reads that a recording lacks, and adds the hang that its silence suggests.
fn judge_as_recording(Execution { run, is_stuck, .. }: &mut Execution, test: &Test) {
    // A checker that could not decide sees this history again in every image.
    if run.guards.is_empty() && matches!(run.outcome, Outcome::Unknown | Outcome::Invalid) {
        run.set_otherwise(Outcome::Valid, String::new());
    }
    if *is_stuck && !run.has_deliberate_exit && test.checks_hangs() {
        add_hang(run);
    }
}

fn add_hang(run: &mut RunSummary) {
    run.sightings.push(Sighting {
        symptom: Symptom {
            checker: recovery::NAME.to_owned(),
            anomaly: recovery::DOES_NOT_RECOVER.to_owned(),
        },
        title: "No recovery".to_owned(),
        headline: "Requests got no answer after the I/O error.".to_owned(),
        moments: Vec::new(),
        example: None,
    });
    (run.outcome, run.objection) = (Outcome::Invalid, run.sightings[0].headline.clone());
}

impl Drop for Cluster<'_, '_> {
    fn drop(&mut self) {
        let _ = self.scratch.site.load(&Default::default());
        let _ = self.scratch.store.folder().parent().map(hosts::store::remove_tree);
        let latest = self.shared.lab.options().store.join("latest");
        let _ = (!latest.exists()).then(|| std::fs::remove_file(latest));
    }
}
