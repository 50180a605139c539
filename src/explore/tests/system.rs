//! A scripted system for all phases: one function gives the verdicts of every run, recording and image.

use super::{image_order::recorded, *};
use crate::{
    analysis::guards::{Guard, GuardKind},
    explore::{
        execute::{
            Campaign, carry_out,
            images::lab::{Execution, ImageLab, Order, Scratch},
        },
        record::{
            Ledger,
            names::Names,
            recording::{Injected, Recorded},
        },
        scope::{ErrorPlan, Model, Stage},
    },
    runner::image::{ImageRun, Manifest},
    trial::Options,
};
use checkers::{Anomaly, Verdict};
use nemesis::{Call, IoError};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Run,
    Recording,
    /// The check of an image, or the replay of a saved one.
    Image,
    InPlace,
}

/// What the script is asked about.
pub(super) struct Asked<'a> {
    pub(super) kind: Kind,
    /// How many executions came before it.
    pub(super) number: usize,
    pub(super) test: &'a Test,
    /// The kinds of the faults in it, or of those that have left its image.
    pub(super) faults: Vec<String>,
}

impl Asked<'_> {
    pub(super) fn has(&self, fault: &str) -> bool {
        self.faults.iter().any(|kind| kind == fault)
    }
}

pub(super) type Script<'a> = &'a (dyn Fn(&Asked<'_>) -> Vec<Verdict> + Sync);

pub(super) fn anomaly(applies: bool, checker: &str, name: &str) -> Vec<Verdict> {
    Vec::from_iter(applies.then(|| Verdict::from_anomalies(checker, [Anomaly::new(name, "<it>", [])])))
}

pub(super) fn guard(applies: bool, kind: GuardKind) -> Vec<Verdict> {
    Vec::from_iter(applies.then(|| Guard::verdict(&[Guard::new(kind, "a guard")])))
}

/// One node that supports all phases, whatever this machine can do.
pub(super) fn single_node(workloads: &[&str], faults: &[&str], phases: &[Phase]) -> Subject {
    let mut subject = subject_with("{workload: register, cluster: {nodes: 1}}", workloads, faults).unwrap();
    (subject.phases, subject.repertoire.crash_points) = (phases.to_vec(), false);
    subject.repertoire.images = Ok(vec![Model::Kill]);
    subject.repertoire.errors = Ok(ErrorPlan { errors: vec![IoError::DiskError], models: vec![Model::Kill] });
    subject
}

pub(super) fn within(seconds: u64) -> Settings {
    Settings { budget: Duration::from_secs(seconds), fail_fast: true, ..settings(0) }
}

pub(super) fn explored(subject: &Subject, settings: &Settings, script: Script<'_>) -> (Summary, Ledger) {
    let directory = tempfile::tempdir().unwrap();
    let settings = Settings { directory: directory.path().into(), ..settings.clone() };
    let (options, (count, waited)) =
        (Options::new(directory.path().join("runs")).unwrap(), Default::default());
    let system = System { live: Scripted::new(|_| None), script, options, count, waited };
    let campaign = Campaign::new(&system, subject, &settings, &|_| {});
    let summary = carry_out(&campaign, Some(&system)).unwrap();
    assert_eq!(summary.valid == Validity::Invalid, !summary.findings.is_empty(), "{summary:#?}");
    assert!(summary.valid != Validity::Valid || summary.unconfirmed.is_empty(), "{summary:#?}");
    let ledger = campaign.ledger.into_inner();
    assert_eq!(
        ledger.observations().count(),
        system.count.load(Relaxed),
        "an execution is not in the ledger"
    );
    (summary, ledger)
}

struct System<'a> {
    live: Scripted,
    script: Script<'a>,
    options: Options,
    count: AtomicUsize,
    waited: Mutex<Duration>,
}

impl System<'_> {
    fn ask(&self, kind: Kind, test: &Test, faults: Vec<String>) -> RunSummary {
        *self.waited.lock() += Duration::from_secs(u64::from(kind != Kind::Run));
        RunSummary::of_verdicts((self.script)(&Asked {
            kind,
            number: self.count.fetch_add(1, Relaxed),
            test,
            faults,
        }))
    }

    fn recover(&self, kind: Kind, test: &Test, manifest: &Manifest) -> RunSummary {
        self.ask(kind, test, manifest.crashes.iter().map(|it| it.kind.name().to_owned()).collect())
    }
}

impl Lab for System<'_> {
    fn run(&self, test: &Test, options: &RunOptions, label: &str) -> RunSummary {
        if let Some(directory) = &test.recover_from {
            let manifest =
                serde_json::from_slice(&std::fs::read(directory.join("image.json")).unwrap()).unwrap();
            return self.recover(Kind::Image, test, &manifest);
        }
        let run = self.live.run(test, options, label);
        let RunSummary { outcome, objection, otherwise, sightings, guards, outages, lack, .. } =
            self.ask(Kind::Run, test, run.effects.iter().map(|(kind, _)| kind.to_string()).collect());
        RunSummary {
            outcome,
            objection,
            otherwise,
            sightings,
            guards,
            outages,
            lack,
            start_up: Some(Duration::from_secs(1)),
            ..run
        }
    }
    fn read(&self, _: &str, written_for: &Test) -> Result<Test, String> {
        Ok(written_for.clone())
    }
    fn write(&self, test: &Test, comment: &str) -> Result<String, serde_yaml::Error> {
        test.in_full(comment)
    }
    fn elapsed(&self) -> Duration {
        self.live.elapsed() + *self.waited.lock()
    }
    fn overhead(&self) -> Duration {
        self.live.overhead()
    }
    fn is_interrupted(&self) -> bool {
        false
    }
    fn say(&self, _: &str) {}
}

impl ImageLab for System<'_> {
    fn options(&self) -> &Options {
        &self.options
    }

    fn check(&self, test: &Test, run: ImageRun, _: bool, _: &Scratch) -> Execution {
        let kind = if run.is_in_place { Kind::InPlace } else { Kind::Image };
        Execution { run: self.recover(kind, test, &run.image.manifest), ..Default::default() }
    }

    fn record(&self, order: &Order, _: Names, _: &Scratch) -> (Execution, Option<Recorded>) {
        let stage = if order.from.is_some() { Stage::Recovery } else { Stage::Load };
        let mut it = recorded(stage, &[(Call::Create, "log"), (Call::Write, "log"), (Call::Sync, "log")]);
        (it.manifest, it.took, it.served_from) =
            (order.start().manifest, Duration::from_secs(1), usize::from(order.from.is_some()));
        // All images have the same files, so this keeps one result from standing for the earlier ones.
        it.shots.iter_mut().rev().enumerate().for_each(|(at, shot)| shot.clients.acknowledged = at);
        it.injected = it.calls.iter().enumerate().find_map(|(at, call)| {
            let hit = order.trial.as_ref()?.aim.hits(stage, call, &call.file, u64::MAX).next()?;
            let (clients, after, at_ns, end, silence) = Default::default();
            Some(Injected {
                hit,
                node: call.node.clone(),
                call: at,
                occurrence: 1,
                clients,
                after,
                at_ns,
                end,
                silence,
            })
        });
        (
            Execution {
                run: self.recover(Kind::Recording, &order.test, &it.earlier_faults()),
                ..Default::default()
            },
            Some(it),
        )
    }
}
