//! The summary of a run: what a campaign keeps of it, prints, and bases its next steps on.

use super::{Cost, Lack, facts::Facts};
use crate::{
    analysis::{
        damage::Damage,
        finding::{Finding, Row, ranked},
        guards::{self, Guard, GuardKind},
        judge::Results,
        recovery, restarts, verdict,
    },
    diagnostic::notice,
    exit::{self, Refused},
    report,
    runner::{
        doubt::Doubt, executed::Executed, notes::Settling, record::Record, run::NoProgress, service::Capacity,
    },
    scenario::{faults::removes_leader, pacing::Paced},
    sim::Judged,
    sort::CompactSort,
    trial::standby::OnReusedCluster,
};
use checkers::{
    Anomaly, Validity, Verdict,
    properties::{DOUBTS, DURABILITY},
};
use nemesis::{AnyKind, MessageCount, NodeName, Planned, Receipt, Span, grudge::CLIENTS};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::{collections::BTreeMap, fmt, io::ErrorKind, path::PathBuf, sync::Arc, time::Duration};

const LOST: &str = "lost";
const DUPLICATED: &str = "duplicated";
/// The loss of a value that was read, but whose write was never acknowledged.
const LOST_UNACKNOWLEDGED: &str = "lost-unacknowledged";

/// What makes two failures the same.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Symptom {
    pub(crate) checker: String,
    pub(crate) anomaly: String,
}

impl Symptom {
    /// Whether this is the name of its checker or of its anomaly.
    pub(crate) fn is_called(&self, name: &str) -> bool {
        self.checker == name || self.anomaly == name
    }

    /// Whether it could be gone after a longer wait for missing effects.
    pub(crate) fn may_be_late(&self) -> bool {
        self.anomaly != DUPLICATED && !self.is_of_node()
    }

    /// Whether it is about a node that crashed, hung or did not restart.
    pub(crate) fn is_of_node(&self) -> bool {
        [recovery::NAME, restarts::NAME].contains(&&*self.checker)
    }
}

impl fmt::Display for Symptom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.checker, self.anomaly)
    }
}

/// When an anomaly happened, since the load began.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Moment {
    /// The lost or duplicated write, or else the offending operation.
    pub(crate) at: Span,
    /// The end of its last operation. No later fault can have caused it.
    pub(crate) until: Span,
}

/// A symptom in one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sighting {
    #[serde(flatten)]
    pub(crate) symptom: Symptom,
    pub(crate) title: String,
    pub(crate) headline: String,
    #[serde(skip)]
    pub(crate) moments: Vec<Moment>,
    /// The anomaly that `headline` describes.
    #[serde(skip)]
    pub(crate) example: Option<Arc<Anomaly>>,
}

impl Sighting {
    /// The node that acknowledged the lost write, or else that served the offending operation.
    pub(crate) fn node(&self) -> Option<NodeName> {
        let anomaly = self.example.as_ref()?;
        decisive(anomaly, &Finding::of(anomaly)?.operations)?.node.as_deref().map(NodeName::from)
    }
}

/// How a run ended, for a search. That excuses faults without effect, and ignores objectives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Outcome {
    /// Valid, except perhaps that some kinds of its faults had no effect.
    Valid,
    Invalid,
    /// None of its faults took effect.
    NoEffect,
    #[default]
    Unknown,
    /// Ended by Ctrl-C or by the budget.
    CutShort,
    /// It cannot be run here.
    Refused,
    /// The tester failed, for example to set up the cluster.
    Failed,
}

impl Outcome {
    pub(crate) fn is_verdict(self) -> bool {
        matches!(self, Outcome::Valid | Outcome::Invalid)
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Outcome::Valid => "valid",
            Outcome::Invalid => "INVALID",
            Outcome::NoEffect => "no effect",
            Outcome::Unknown => "unknown",
            Outcome::CutShort => "cut short",
            Outcome::Refused => "refused",
            Outcome::Failed => "failed",
        })
    }
}

/// A run that has ended, with or without results. What is serialised is a line of a shard's record, so
/// those fields are a stored format.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct RunSummary {
    /// Its cell of the test's matrix.
    pub(crate) cell: usize,
    pub(crate) seed: u64,
    pub(crate) exit_code: u8,
    /// False for the interim results of a search.
    pub(crate) finished: bool,
    /// The run in one line.
    pub(crate) reason: String,
    /// Its directory, if it has results. In a record, `TEST/TIME` within the store.
    pub(crate) folder: Option<PathBuf>,
    /// The test files in `folder` that repeat the run or its findings.
    pub(crate) test_files: Vec<String>,
    /// The command that repeats a run without results.
    pub(crate) again: Option<String>,

    /// The name under which it is listed.
    #[serde(skip)]
    pub(crate) name: String,
    /// Its shard, from 1, once shards are merged.
    #[serde(skip)]
    pub(crate) shard: usize,
    /// If this stands for a gap in a shard: the number of runs that are missing.
    #[serde(skip)]
    pub(crate) missing: Option<u64>,
    #[serde(skip)]
    pub(crate) outcome: Outcome,
    /// Why `outcome` is not valid.
    #[serde(skip)]
    pub(crate) objection: String,
    /// The clearest first.
    #[serde(skip)]
    pub(crate) sightings: Vec<Sighting>,
    /// What `outcome` and `objection` would be without any of the sightings.
    #[serde(skip)]
    pub(crate) otherwise: (Outcome, String),
    /// The symptoms that [`RunSummary::ignore`] has taken out of `sightings`.
    #[serde(skip)]
    pub(crate) ignored: Vec<Symptom>,
    /// Whether a node has stopped itself on purpose, as after an I/O error.
    #[serde(skip)]
    pub(crate) has_deliberate_exit: bool,
    /// Whether it is unknown only because a write may have been lost.
    #[serde(skip)]
    pub(crate) may_have_lost: bool,
    /// The guards that it has tripped.
    #[serde(skip)]
    pub(crate) guards: Vec<Guard>,
    /// What keeps it from a verdict, apart from `guards` and `outages`.
    #[serde(skip)]
    pub(crate) lack: Option<Lack>,
    /// The checkers that passed it, if nothing went wrong around the cluster.
    #[serde(skip)]
    pub(crate) passed: Vec<String>,
    /// The checkers that have a verdict, even if a fault was not injected.
    #[serde(skip)]
    pub(crate) checked: Vec<String>,
    /// `None` if it had faults and was stored without them in structured form.
    #[serde(skip)]
    pub(crate) executed: Option<Vec<Executed>>,
    /// The kind of each fault, and whether it took effect.
    #[serde(skip)]
    pub(crate) effects: Vec<(AnyKind, bool)>,
    /// The kinds that took effect only while a fault of another kind was on the same node.
    #[serde(skip)]
    pub(crate) never_alone: Vec<AnyKind>,
    /// Since when each leader was seen.
    #[serde(skip)]
    pub(crate) leaders: Vec<(Span, NodeName)>,
    /// Operations that were answered per second of the load.
    #[serde(skip)]
    pub(crate) throughput: f64,
    #[serde(skip)]
    pub(crate) capacity: Option<Capacity>,
    /// How long its cluster took to become ready. `None` if that had served an earlier run.
    #[serde(skip)]
    pub(crate) start_up: Option<Duration>,
    #[serde(skip)]
    pub(crate) reused_cluster: bool,
    /// Whether another cluster of its campaign ran at the same time.
    #[serde(skip)]
    pub(crate) overlapped: bool,
    #[serde(skip)]
    pub(crate) cost: Option<Cost>,
    #[serde(skip)]
    pub(crate) paced: Option<Paced>,
    /// Whether a guard found that too little of the load was served.
    #[serde(skip)]
    pub(crate) starved: bool,
    /// Whether a search has cut the rests between its faults short.
    #[serde(skip)]
    pub(crate) was_hurried: bool,
    /// Crash points, each with the number of times that it fired.
    #[serde(skip)]
    pub(crate) points: BTreeMap<String, u64>,
    #[serde(skip)]
    pub(crate) messages: Vec<MessageCount>,
    #[serde(skip)]
    pub(crate) warnings: Vec<String>,
    /// The guards about nodes that exited or stayed down, where that is not reported as a violation.
    #[serde(skip)]
    pub(crate) outages: Vec<Guard>,
    #[serde(skip)]
    pub(crate) settling: Settling,
    /// That of all its faults together.
    #[serde(skip)]
    pub(crate) damage: Damage,
}

impl RunSummary {
    /// The run that has these results.
    pub(crate) fn of(results: &Results) -> RunSummary {
        let record = &results.record;
        RunSummary {
            capacity: record.capacity,
            has_deliberate_exit: !record.deliberate_exits.is_empty(),
            cost: Cost::of(record),
            start_up: (!record.reused_cluster).then(|| Duration::from_nanos(record.set_up_ns)),
            reused_cluster: record.reused_cluster,
            paced: record.paced.clone(),
            name: results.test.clone(),
            exit_code: results.exit_code(),
            reason: report::summary(results),
            test_files: vec!["test.yaml".to_owned()],
            ..RunSummary::new(Facts::of(results), Some(results.folder.clone().into()))
        }
    }

    /// A run that has no results.
    pub(crate) fn failed(name: &str, seed: u64, error: &anyhow::Error) -> RunSummary {
        let (outcome, exit_code) = match error.is::<Refused>() {
            true => (Outcome::Refused, exit::BAD_ARGUMENTS),
            false => (Outcome::Failed, exit::FAILED),
        };
        let (name, reason, objection) = (name.to_owned(), format!("{error:#}"), format!("{error:#}"));
        let unserved = error
            .is::<NoProgress>()
            .then(|| Guard { outage: true, ..Guard::new(GuardKind::NoSuccess, &reason) });
        let doubt = error.downcast_ref::<Doubt>().map(Guard::of_doubt).or(unserved);
        let (outages, others): (Vec<_>, Vec<_>) = doubt.into_iter().partition(|guard| guard.outage);
        RunSummary {
            name,
            seed,
            exit_code,
            finished: true,
            reason,
            outcome,
            objection,
            outages,
            lack: others.first().map(Lack::of_guard),
            reused_cluster: error.is::<OnReusedCluster>(),
            ..Default::default()
        }
    }

    /// One seed of `tribunal sim`, which is not stored.
    pub(crate) fn simulated(seed: u64, judged: &Judged, record: &Record) -> RunSummary {
        let verdicts = judged.verdicts.iter().cloned().chain([judged.progress()]);
        let verdicts = verdicts.map(|verdict| (verdict.checker.clone(), verdict)).collect();
        RunSummary::new(Facts::new(seed, verdicts, record), None)
    }

    /// A run with these verdicts.
    #[cfg(test)]
    pub(crate) fn of_verdicts(verdicts: impl IntoIterator<Item = Verdict>) -> RunSummary {
        let verdicts = [Guard::verdict(&[])]
            .into_iter()
            .chain(verdicts)
            .map(|verdict| (verdict.checker.clone(), verdict))
            .collect();
        RunSummary::new(Facts::new(0, verdicts, &Record::default()), None)
    }

    /// The run that has this `results.json`.
    pub(crate) fn read(results: &Json, folder: PathBuf) -> serde_json::Result<RunSummary> {
        Ok(RunSummary::new(Facts::deserialize(results)?, Some(folder)))
    }

    fn new(run: Facts, folder: Option<PathBuf>) -> RunSummary {
        let since_load = |ns: u64| Span::ms(ns.saturating_sub(run.load_start_ns) / 1_000_000);
        let verdicts = || run.checkers.values().filter(|verdict| !verdict::is_missed(verdict));
        let with = |validity| verdicts().filter(move |verdict| verdict.validity == validity);
        let mut sightings: Vec<Sighting> =
            with(Validity::Invalid).flat_map(|verdict| sightings(verdict, &since_load)).collect();
        // What clients saw comes before what the tester saw inside the nodes.
        sightings.compact_sort_by_key(|seen| {
            ["invariants", "node-invariants", "log-patterns"].contains(&&*seen.symptom.checker)
        });

        let guards = run.checkers.get(guards::NAME).map(Guard::all_in).unwrap_or_default();
        let otherwise = apart_from_anomalies(&run, &guards);
        let (outcome, objection) =
            sightings.first().map_or(otherwise.clone(), |first| (Outcome::Invalid, first.headline.clone()));
        let settling = run.checkers.get(guards::NAME).and_then(|verdict| verdict.stats.get(Settling::STAT));
        let mut settling = settling.and_then(|json| Settling::deserialize(json).ok()).unwrap_or_default();
        settling.replicas_stayed_apart |=
            run.checkers.values().any(|it| it.stats.contains_key("doubtful_differences"));
        let damage = run.checkers.get(guards::NAME).and_then(|verdict| verdict.stats.get(Damage::STAT));
        let damage = damage.and_then(|json| Damage::deserialize(json).ok()).unwrap_or_default();
        let is_undecided = |it: &&Verdict| match it.validity {
            Validity::Valid => false,
            Validity::Unknown => it.checker != guards::NAME,
            Validity::Invalid => it.stats.contains_key(DOUBTS),
        };
        let untroubled = run.troubles.is_empty() && outcome != Outcome::CutShort;
        let answered = run.coverage.map_or(0, |coverage| coverage.all.ok + coverage.all.refused);
        RunSummary {
            outcome,
            lack: run.checkers.values().filter(is_undecided).map(Lack::of_checker).max(),
            never_alone: never_alone(&run.faults),
            exit_code: exit::of(verdict::validity(run.checkers.values(), |_| false)),
            may_have_lost: guards.iter().all(|it| it.kind.is_missing_fault() || it.kind.is_underserved())
                && with(Validity::Unknown).any(|it| it.checker == DURABILITY),
            finished: true,
            folder,
            seed: run.seed,
            sightings,
            passed: with(Validity::Valid).filter(|_| untroubled).map(|v| v.checker.clone()).collect(),
            checked: with(Validity::Valid)
                .chain(with(Validity::Invalid))
                .map(|v| v.checker.clone())
                .collect(),
            executed: run.executed.or_else(|| run.faults.is_empty().then(Vec::new)),
            effects: run.faults.into_iter().map(|fault| (fault.kind, fault.effect.seen)).collect(),
            leaders: run
                .leaders
                .iter()
                .map(|it| (since_load(it.since_ns), it.node.as_str().into()))
                .collect(),
            throughput: answered as f64 * 1e9
                / run.load_end_ns.saturating_sub(run.load_start_ns).max(1) as f64,
            starved: guards.iter().any(|guard| guard.kind.is_underserved()),
            points: run.triggers.points.into_iter().map(|point| (point.name, point.fired)).collect(),
            messages: run.triggers.messages,
            warnings: run.warnings,
            outages: guards.iter().filter(|guard| guard.outage).cloned().collect(),
            settling,
            damage,
            reason: objection.clone(),
            objection,
            otherwise,
            guards,
            ..RunSummary::default()
        }
    }

    /// A fault that leaves the process running, such as a partition, counts once for each second that it lasts.
    pub(crate) fn damage_per_fault(&self) -> Damage {
        let count = |it: &Executed| match crate::fault::ends_process(&it.done.kind()) {
            true => 1,
            false => it.lasts.0.as_secs().max(1),
        };
        self.damage.per(self.executed.iter().flatten().map(count).sum())
    }

    /// Whether it lacks a verdict only because it was hurried. That says nothing about the system.
    pub(crate) fn lacks_rest(&self) -> bool {
        let is_explained = |guard: &Guard| guard.kind.is_underserved() || guard.kind.is_missing_fault();
        self.was_hurried && self.starved && self.guards.iter().all(is_explained)
    }

    /// Whether a partition has separated two nodes, rather than only clients from nodes.
    pub(crate) fn has_cut_nodes(&self) -> bool {
        let faults = self.executed.iter().flatten().filter_map(|step| step.done.built_in());
        faults.flat_map(|fault| &fault.cut).any(|link| &*link.from != CLIENTS && &*link.to != CLIENTS)
    }

    /// Makes it unknown, unless it has an anomaly or was cut short.
    pub(crate) fn withhold_pass(&mut self, lack: Lack, why: String) {
        self.lack = self.lack.max(Some(lack));
        self.set_otherwise(
            if self.outcome == Outcome::CutShort { self.outcome } else { Outcome::Unknown },
            why,
        );
    }

    /// Sets the outcome that it has apart from its anomalies.
    pub(crate) fn set_otherwise(&mut self, outcome: Outcome, why: String) {
        self.otherwise = (outcome, why);
        if self.sightings.is_empty() {
            (self.outcome, self.objection) = self.otherwise.clone();
        }
    }

    /// Takes out the anomalies that have one of these names. The run then passes only if it would have without them.
    pub(crate) fn ignore(&mut self, names: &[String]) {
        let is_named = |seen: &mut Sighting| names.iter().any(|name| seen.symptom.is_called(name));
        let named = Vec::from_iter(self.sightings.extract_if(.., is_named));
        // A node that did not recover has not shown its data.
        let unread = named.iter().find(|seen| seen.symptom.checker == restarts::NAME);
        (self.outcome, self.objection) = match (self.sightings.first(), unread) {
            _ if named.is_empty() => return,
            (Some(first), _) => (Outcome::Invalid, first.headline.clone()),
            (None, Some(seen)) => {
                (Outcome::Unknown, format!("the ignored `{}` left data unread", seen.symptom.anomaly))
            }
            (None, None) => self.otherwise.clone(),
        };
        self.ignored.extend(named.into_iter().map(|seen| seen.symptom));
    }

    /// Its name, with its seed unless it is a gap.
    pub(crate) fn title(&self) -> String {
        self.known_seed().map_or(self.name.clone(), |seed| format!("{} seed {seed}", self.name))
    }

    /// `None` for a gap.
    pub(crate) fn known_seed(&self) -> Option<u64> {
        self.missing.is_none().then_some(self.seed)
    }

    /// How many planned runs it stands for.
    pub(crate) fn runs(&self) -> u64 {
        self.missing.unwrap_or(1)
    }

    /// Deletes the data of its nodes.
    pub(crate) fn delete_data(&self) {
        let deleted = self.folder.as_ref().map(|folder| hosts::store::remove_tree(folder.join("data")));
        if let Some(Err(error)) = deleted
            && error.kind() != ErrorKind::NotFound
        {
            notice(format!("the nodes' data of some runs could not be deleted: {error}"));
        }
    }

    pub(crate) fn sighting(&self, symptom: &Symptom) -> Option<&Sighting> {
        self.sightings.iter().find(|seen| seen.symptom == *symptom)
    }

    /// The longest time that it took to replace a leader while a fault kept that one away.
    pub(crate) fn election(&self) -> Option<Span> {
        let replaced = |fault: &Executed| {
            // The first leader that was seen has replaced none, however late that was.
            let next =
                self.leaders.iter().skip(1).find(|(since, _)| (fault.start()..fault.end()).contains(since));
            next.map(|(since, _)| Span(since.0 - fault.start().0))
        };
        self.executed
            .iter()
            .flatten()
            .filter(|fault| removes_leader(&fault.planned))
            .filter_map(replaced)
            .max()
    }
}

fn never_alone(faults: &[Receipt<AnyKind>]) -> Vec<AnyKind> {
    let meet = |a: &Receipt<AnyKind>, b: &Receipt<AnyKind>| {
        a.kind != b.kind
            && a.start_ns <= b.end_ns
            && b.start_ns <= a.end_ns
            && a.targets.iter().any(|node| b.targets.contains(node))
    };
    let seen = || faults.iter().filter(|it| it.effect.seen);
    let mut kinds = std::collections::BTreeSet::from_iter(seen().map(|it| &it.kind));
    kinds.retain(|kind| {
        seen().filter(|it| it.kind == **kind).all(|it| faults.iter().any(|other| meet(it, other)))
    });
    kinds.into_iter().cloned().collect()
}

/// The outcome of a run and the reason for it, if its anomalies are left aside.
fn apart_from_anomalies(run: &Facts, guards: &[Guard]) -> (Outcome, String) {
    let (violated, others): (Vec<_>, Vec<_>) =
        run.checkers.values().partition(|it| it.validity == Validity::Invalid && !verdict::is_missed(it));
    let doubtful = Vec::from_iter(violated.into_iter().filter(|it| it.stats.contains_key(DOUBTS)));
    // A search counts the faults that took effect over all of its runs.
    let validity = verdict::validity(others.iter().copied(), |guard| guard.kind.is_missing_fault());
    let outcome = match validity == Validity::Valid && doubtful.is_empty() {
        true if guards.is_empty() || run.faults.iter().any(|fault| fault.effect.seen) => {
            return (Outcome::Valid, String::new());
        }
        true => Outcome::NoEffect,
        false if run.interrupted => Outcome::CutShort,
        false => Outcome::Unknown,
    };
    let unknown = others.into_iter().filter(|it| it.validity == Validity::Unknown).chain(doubtful);
    (outcome, Vec::from_iter(unknown.filter_map(|it| it.reason.as_deref())).join("; "))
}

fn sightings(verdict: &Verdict, since_load: &dyn Fn(u64) -> Span) -> Vec<Sighting> {
    let symptom = |anomaly: &str| Symptom { checker: verdict.checker.clone(), anomaly: anomaly.to_owned() };
    let unexplained = |anomaly: &str| Sighting {
        symptom: symptom(anomaly),
        title: format!("Violation of {}", verdict.checker),
        headline: verdict.reason.clone().unwrap_or_default(),
        moments: vec![],
        example: None,
    };
    let mut all: Vec<Sighting> = Vec::new();
    for anomaly in ranked(verdict) {
        let unacknowledged = anomaly.name == LOST && anomaly.details["acknowledged"] == false;
        let symptom = symptom(if unacknowledged { LOST_UNACKNOWLEDGED } else { &anomaly.name });
        let finding = Finding::of(anomaly);
        let moment = match &*verdict.checker {
            recovery::NAME => moment_of_recovery(anomaly, since_load),
            // It names the step of its crash instead.
            restarts::NAME => None,
            _ => finding
                .as_ref()
                .and_then(|finding| moment(anomaly, finding, since_load))
                .or_else(|| moment_of_samples(anomaly, since_load)),
        };
        if let Some(known) = all.iter_mut().find(|known| known.symptom == symptom) {
            known.moments.extend(moment);
            continue;
        }
        let (title, headline) = finding
            .map_or_else(|| (anomaly.name.clone(), anomaly.message.clone()), |f| (f.title, f.headline));
        let example = Some(Arc::new(anomaly.clone()));
        all.push(Sighting { symptom, title, headline, moments: moment.into_iter().collect(), example });
    }
    // A checker lists only its first anomalies, but counts all.
    let count = |name: &str| verdict.stats.get(name).and_then(Json::as_u64);
    let acknowledged = count("lost_unacknowledged").is_some_and(|others| count(LOST) > Some(others));
    if acknowledged && all.iter().all(|seen| seen.symptom.anomaly != LOST) {
        all.insert(0, Sighting { title: "Lost write".to_owned(), ..unexplained(LOST) });
    }
    if all.is_empty() {
        all.push(unexplained(&verdict.checker));
    }
    all
}

/// The operation that tells when and where an anomaly happened.
fn decisive<'a>(anomaly: &Anomaly, rows: &'a [Row]) -> Option<&'a Row> {
    // A loss or a duplicate may be noticed only by the final reads, long after its cause.
    let is_about_write = [LOST, DUPLICATED].contains(&&*anomaly.name);
    if is_about_write { rows.first() } else { rows.iter().find(|row| row.offending) }
}

fn moment(anomaly: &Anomaly, finding: &Finding, since_load: &dyn Fn(u64) -> Span) -> Option<Moment> {
    let rows = &finding.operations;
    let row = decisive(anomaly, rows)?;
    let until = rows.iter().map(|row| row.ret.unwrap_or(row.call)).max()?;
    Some(Moment { at: since_load(row.ret.unwrap_or(row.call)), until: since_load(until) })
}

/// The last of the samples of nodes that contradict each other.
fn moment_of_samples(anomaly: &Anomaly, since_load: &dyn Fn(u64) -> Span) -> Option<Moment> {
    let at = since_load(anomaly.details["times_ns"].as_array()?.iter().filter_map(Json::as_u64).max()?);
    Some(Moment { at, until: at })
}

/// A crash, or the last success before a hang. Any fault after that may have made the hang last.
fn moment_of_recovery(anomaly: &Anomaly, since_load: &dyn Fn(u64) -> Span) -> Option<Moment> {
    let at = anomaly.details["times_ns"][0].as_u64()?;
    let until = anomaly.details["healed_ns"].as_u64().map_or(at, |healed| healed.max(at));
    Some(Moment { at: since_load(at), until: since_load(until) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_anomaly_hides_no_guard_and_no_doubt() {
        let noisy = Verdict::from_anomalies("logs", [Anomaly::new("noise", "", [])]);
        let mut doubtful = noisy.clone();
        doubtful.stats.insert(DOUBTS.to_owned(), 1.into());
        for (verdicts, expected) in [
            (vec![noisy.clone()], Outcome::Valid),
            (vec![doubtful], Outcome::Unknown),
            (
                vec![noisy.clone(), Guard::verdict(&[Guard::new(GuardKind::LowCoverage, "")])],
                Outcome::Unknown,
            ),
            (vec![noisy, Verdict::from_anomalies("set", [Anomaly::new("lost", "", [])])], Outcome::Invalid),
        ] {
            let mut run = RunSummary::of_verdicts(verdicts);
            run.ignore(&["noise".to_owned()]);
            assert_eq!((run.outcome, run.ignored.len()), (expected, 1));
        }
    }

    #[test]
    fn an_anomaly_without_operations_happens_at_its_last_sample() {
        let mut anomaly = Anomaly::new("two-values", "", []);
        anomaly.details = serde_json::json!({"times_ns": [3, 5]});
        let seen = sightings(&Verdict::from_anomalies("nodes", [anomaly]), &Span::ms);
        assert_eq!(seen[0].moments, [Moment { at: Span::ms(5), until: Span::ms(5) }]);
    }
}
