//! Groups failed runs into findings, by their anomaly and the faults that it needs. Pure.

use crate::{
    campaign::{RunSummary, Sighting, Symptom},
    scenario::Test,
    shrink::Shrunk,
};
use nemesis::{AnyFault, AnyKind, FaultKind, LinkShape, Planned, Target};
use std::{collections::BTreeSet, time::Duration};

/// A fault without the details that do not tell bugs apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cause {
    kind: AnyKind,
    /// The roles that it hits; without roles, `one` or `many`. Empty for links.
    on: BTreeSet<String>,
    triggered: bool,
}

impl Cause {
    fn of(fault: &AnyFault, test: &Test) -> Cause {
        let (roles, nodes) = (test.roles(), test.node_names().len());
        let on = match fault.target() {
            _ if fault.kind() == FaultKind::Partition || fault.kind() == FaultKind::Slow => vec![],
            Target::Named(hit) if !roles.is_empty() => {
                let is_hit = |role: &&hosts::Role| role.node_names().iter().any(|node| hit.contains(node));
                roles.iter().filter(is_hit).map(|role| role.name.clone()).collect()
            }
            Target::All if !roles.is_empty() => roles.into_iter().map(|role| role.name).collect(),
            // What fails on a single node may be what fails on all, or on one of them.
            _ if nodes == 1 => vec![],
            Target::Named(hit) if hit.len() * 2 > nodes => vec!["many".to_owned()],
            Target::All | Target::Majority => vec!["many".to_owned()],
            _ => vec!["one".to_owned()],
        };
        Cause { kind: fault.kind(), on: on.into_iter().collect(), triggered: fault.trigger().is_some() }
    }

    /// Whether injecting this also does what `other` does.
    fn includes(&self, other: &Cause) -> bool {
        let kills = self.kind == FaultKind::PowerFailure && other.kind == FaultKind::Kill;
        (self.kind == other.kind || kills)
            && (self.on == other.on || other.on.is_empty())
            && (self.triggered || !other.triggered)
    }
}

/// What a test exposes a system to.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Exposure {
    causes: BTreeSet<Cause>,
    workload: String,
    operations: Vec<&'static str>,
}

impl Exposure {
    /// By what a run did, or else by its plan.
    pub(super) fn of(test: &Test, run: Option<&RunSummary>) -> Exposure {
        let plan = test.plan().unwrap_or_else(|_| nemesis::Plan::empty());
        let mut causes: BTreeSet<Cause> = match run.and_then(|run| run.executed.as_ref()) {
            Some(steps) => steps.iter().map(|step| Cause::of(&step.done, test)).collect(),
            None => plan.faults().map(|fault| Cause::of(fault, test)).collect(),
        };
        let slow = Cause { kind: FaultKind::Slow.into(), on: BTreeSet::new(), triggered: false };
        causes.extend((plan.links != LinkShape::default()).then_some(slow));
        Exposure { causes, workload: test.workload.name.clone(), operations: test.operations() }
    }

    pub(super) fn is_fault_free(&self) -> bool {
        self.causes.is_empty()
    }

    /// Whether a failure that needs `needed` can occur under this.
    fn includes(&self, needed: &Exposure) -> bool {
        match needed.is_fault_free() {
            // Once an operation is left out, the same anomaly has another cause.
            true => {
                self.workload == needed.workload
                    && needed.operations.iter().all(|op| self.operations.contains(op))
            }
            false => needed.causes.iter().all(|need| self.causes.iter().any(|cause| cause.includes(need))),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Waiting,
    /// Waiting until the probes are done.
    Deferred,
    Shrinking,
    Done,
}

#[derive(Clone, Debug)]
pub(super) struct Finding {
    /// Unique within the campaign.
    pub(super) id: usize,
    pub(super) stage: Stage,
    pub(super) sighting: Sighting,
    /// Its symptom, and those that come with it.
    pub(super) symptoms: BTreeSet<Symptom>,
    pub(super) exposure: Exposure,
    /// The test and the run in which it was first seen, and when.
    pub(super) test: Test,
    pub(super) run: RunSummary,
    pub(super) found_after: Duration,
    /// The smallest test file so far.
    pub(super) file: String,
    pub(super) shrunk: Option<Shrunk>,
    /// The runs of the search that showed it.
    pub(super) occurrences: u32,
}

impl Finding {
    fn is_confirmed(&self) -> bool {
        self.shrunk.as_ref().is_some_and(|shrunk| shrunk.run.is_some())
    }

    fn explains(&self, symptom: &Symptom, exposure: &Exposure) -> bool {
        self.symptoms.contains(symptom) && exposure.includes(&self.exposure)
    }
}

#[derive(Default)]
pub(super) struct Findings(pub(super) Vec<Finding>);

impl Findings {
    /// Counts a failed run towards the findings that explain it. Returns the first of its sightings
    /// that none does.
    pub(super) fn attribute<'a>(
        &mut self,
        sightings: &[&'a Sighting],
        exposure: &Exposure,
    ) -> Option<&'a Sighting> {
        let explaining =
            |seen: &Sighting| self.0.iter().position(|known| known.explains(&seen.symptom, exposure));
        let new = sightings.iter().copied().find(|seen| explaining(seen).is_none());
        let known: BTreeSet<usize> = sightings.iter().filter_map(|seen| explaining(seen)).collect();
        known.into_iter().for_each(|at| self.0[at].occurrences += 1);
        new
    }

    /// Whether a known finding would end a run of this test, and so hide others.
    pub(super) fn would_mask(&self, test: &Test) -> bool {
        let exposure = Exposure::of(test, None);
        let masks = |known: &Finding| {
            known.exposure.workload == exposure.workload && exposure.includes(&known.exposure)
        };
        self.0.iter().filter(|known| !known.exposure.is_fault_free()).any(masks)
    }

    /// Takes the next finding to shrink. It waits while one with its symptom is being shrunk, which
    /// may turn out to explain it.
    pub(super) fn take(&mut self, deferred_too: bool) -> Option<Finding> {
        let is_due = |finding: &Finding| {
            let busy = |other: &Finding| {
                other.stage == Stage::Shrinking && other.symptoms.contains(&finding.sighting.symptom)
            };
            (finding.stage == Stage::Waiting || deferred_too && finding.stage == Stage::Deferred)
                && !self.0.iter().any(busy)
        };
        let at = self.0.iter().position(is_due)?;
        self.0[at].stage = Stage::Shrinking;
        Some(self.0[at].clone())
    }

    /// Puts back a finding that has been shrunk. Returns those that turn out to be duplicates.
    pub(super) fn settle(&mut self, mut finding: Finding) -> Vec<Finding> {
        let Some(at) = self.0.iter().position(|old| old.id == finding.id) else { return vec![] };
        finding.occurrences = self.0.remove(at).occurrences;
        let same = |other: &&mut Finding| {
            other.stage == Stage::Done && other.explains(&finding.sighting.symptom, &finding.exposure)
        };
        if let Some(twin) = self.0.iter_mut().find(same) {
            twin.occurrences += finding.occurrences;
            return vec![finding];
        }
        // One that was shrunk to more faults than this needs was not shrunk far enough. It stays if
        // this one was not confirmed.
        let is_explained = |other: &mut Finding| {
            other.stage != Stage::Shrinking
                && (finding.is_confirmed() || !other.is_confirmed())
                && finding.explains(&other.sighting.symptom, &other.exposure)
        };
        let merged: Vec<Finding> = self.0.extract_if(.., is_explained).collect();
        finding.occurrences += merged.iter().map(|other| other.occurrences).sum::<u32>();
        self.0.push(Finding { stage: Stage::Done, ..finding });
        self.0.sort_by_key(|finding| finding.id);
        merged
    }
}
