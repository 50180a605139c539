//! The runs of the search, and their totals.

use super::{
    evidence::Counts,
    excuses::{Excuse, excuse},
    warnings,
};
use crate::{
    campaign::RunSummary,
    explore::{
        record::{Ledger, Observation, Role},
        scope::Phase,
    },
    runner::notes::Settling,
};
use serde::{Serialize, Serializer, ser::SerializeMap};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What the runs of the search did. Those that shrink a finding are not among them.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Log {
    pub(crate) faults: BTreeMap<String, Injected>,
    /// How often each crash point that was seen has fired.
    pub(crate) crash_points: BTreeMap<String, u64>,
    /// How often each kind of fault has begun at each message point that was seen, in runs with a verdict.
    pub(crate) message_points: BTreeMap<String, BTreeMap<String, u64>>,
    /// In how many runs each name of `--ignore` hid an anomaly.
    pub(crate) ignored: BTreeMap<String, u32>,
    pub(crate) warnings: BTreeSet<String>,
    pub(crate) runs: Vec<Logged>,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Injected {
    pub(crate) injected: u32,
    pub(crate) took_effect: u32,
}

/// A run, and its place in the search.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Logged {
    pub(crate) phase: Phase,
    pub(crate) what: String,
    pub(crate) workload: String,
    #[serde(flatten, serialize_with = "stored")]
    pub(crate) run: Arc<RunSummary>,
    /// Why it does not prevent a pass although it has no verdict.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) excuse: Option<Excuse>,
}

/// The fields of a run that `explore.json` has.
fn stored<S: Serializer>(run: &RunSummary, serializer: S) -> Result<S::Ok, S::Error> {
    let mut fields = serializer.serialize_map(None)?;
    fields.serialize_entry("seed", &run.seed)?;
    fields.serialize_entry("outcome", &run.outcome)?;
    fields.serialize_entry("reason", &run.objection)?;
    fields.serialize_entry("folder", &run.folder)?;
    fields.end()
}

/// The runs of one workload's baseline, one probe or one pattern.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Tried {
    pub(crate) phase: Phase,
    pub(crate) what: String,
    #[serde(flatten)]
    pub(crate) results: Counts,
}

/// The runs of the search, and the replays of an earlier campaign's findings.
pub(crate) fn runs(ledger: &Ledger) -> impl Iterator<Item = &Observation> {
    ledger.observations().map(Arc::as_ref).filter(|it| {
        matches!((it.purpose.role, it.purpose.phase), (Role::Search, _) | (Role::Replay(_), Phase::Replay))
    })
}

/// Whether an effect has come so long after the `settled` probes held that a shorter wait could miss the next.
pub(crate) fn probes_miss_work(ledger: &Ledger) -> bool {
    const LATE_NS: u64 = 2_000_000_000;
    runs(ledger).any(|it| it.run.settling.probes && it.run.settling.last_effect_ns > Some(LATE_NS))
}

impl Log {
    pub(crate) fn of(ledger: &Ledger) -> Log {
        let mut log = Log { warnings: warnings::all(ledger), ..Log::default() };
        runs(ledger).for_each(|it| log.add(it, excuse(ledger, it)));
        for name in ledger.ignored_names() {
            let runs = ledger.observations().filter(|it| it.run.ignored.iter().any(|it| it.is_called(name)));
            log.ignored.insert(name.clone(), runs.count() as u32);
        }
        log
    }

    fn add(&mut self, observation: &Observation, excuse: Option<Excuse>) {
        let Observation { purpose, workload, run, .. } = observation;
        for (kind, took_effect) in &run.effects {
            let count = self.faults.entry(kind.to_string()).or_default();
            count.injected += 1;
            count.took_effect += u32::from(*took_effect);
        }
        for (point, fired) in &run.points {
            *self.crash_points.entry(point.clone()).or_default() += fired;
        }
        for count in &run.messages {
            let fired = self.message_points.entry(count.point.to_string()).or_default();
            for (kind, times) in count.fired.iter().filter(|_| run.outcome.is_verdict()) {
                *fired.entry(kind.clone()).or_default() += times;
            }
        }
        let (what, workload) = (purpose.what.clone(), workload.clone());
        self.runs.push(Logged { phase: purpose.phase, what, workload, run: run.clone(), excuse });
    }

    /// The wait of the run whose last effect came latest.
    pub(crate) fn latest_arrival(&self) -> Option<Settling> {
        self.runs.iter().map(|it| it.run.settling).max_by_key(|settling| settling.last_effect_ns)
    }

    pub(super) fn tried(&self) -> Vec<Tried> {
        let mut all: Vec<Tried> = Vec::new();
        for Logged { phase, what, run, .. } in &self.runs {
            let row = match all.iter().position(|row| row.phase == *phase && row.what == *what) {
                Some(at) => &mut all[at],
                None => all.push_mut(Tried { phase: *phase, what: what.clone(), results: Counts::default() }),
            };
            row.results.add(run.outcome);
        }
        all
    }
}
