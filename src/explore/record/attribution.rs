//! Decides which saved finding a failure belongs to. Pure.

use super::findings::Exposure;
use crate::{
    campaign::{RunSummary, Sighting, Symptom},
    explore::scope::{
        Model, Stage,
        node_errors::error_in,
        saved::{Point, Saved, Site, signature},
    },
    fault::ends_process,
    scenario::Test,
    shrink::{Suspects, call_of},
};
use nemesis::{AnyFault, FaultKind, Planned, Target};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Certainty {
    /// A smaller test has shown that it has another cause.
    Distinct,
    /// It had the faults of the finding, but another fault was nearer to its anomaly, or its node gave another error.
    Possible,
    Certain,
}

/// The relation of a failure to the saved finding at a position.
#[derive(Clone, Debug)]
pub(crate) struct Attribution {
    pub(crate) saved: usize,
    pub(crate) certainty: Certainty,
    /// The anomalies of the failure that it is about.
    pub(crate) symptoms: Vec<Symptom>,
}

/// The site of a live crash or I/O error.
fn site_of(fault: &AnyFault, stage: Stage) -> Option<Site> {
    let at = call_of(fault).and_then(Point::of_trigger);
    if let Some(error) = fault.io_error() {
        return Some(Site { io_error: Some(error), ..Site::new(None, Some(at?), stage) });
    }
    let model = Model::ALL.into_iter().find(|model| fault.kind() == model.fault())?;
    Some(Site::new(Some(model), at, stage))
}

/// The same for the fault that is nearest to an anomaly.
fn site_in_run(seen: &Sighting, test: &Test, run: &RunSummary) -> Option<Site> {
    let steps = run.executed.as_deref()?;
    let prime = *Suspects::new(steps, seen).prime().last()?;
    let has_recovered = steps[..prime].iter().any(|step| ends_process(&step.done.kind()));
    let site = site_of(&steps[prime].planned, if has_recovered { Stage::Recovery } else { Stage::Load })?;
    let is_whole = match steps[prime].done.target() {
        Target::Named(hit) => hit.len() == test.node_names().len(),
        target => *target == Target::All,
    };
    // Without a point, only a crash of all nodes is what an image shows.
    (is_whole || site.at.is_some()).then(|| Site { error: error_in(seen).map(|it| signature(&it)), ..site })
}

/// The sites of a finding of running nodes, if it needs nothing but crashes or I/O errors that an image can have.
pub(crate) fn sites_in_plan(saved: &Saved) -> Vec<Site> {
    let (Ok(replay), faults) = (&saved.replay, saved.file.faults()) else { return Vec::new() };
    let Some(last) = faults.last() else { return Vec::new() };
    let is_whole =
        replay.test.node_names().len() == 1 || *last.target() == Target::All || last.is_triggered();
    let stage = if faults.iter().all(|it| it == last) { Stage::Load } else { Stage::Recovery };
    let are_all_crashes = faults.iter().all(|it| site_of(it, stage).is_some());
    let site = site_of(last, stage).filter(|_| is_whole && are_all_crashes);
    Vec::from_iter(site.map(|site| Site { error: saved.file.error.clone(), ..site }))
}

/// The findings that may be the cause. The `replayed` one comes first, and then those that are known.
fn candidates(all: &[Saved], replayed: Option<usize>) -> impl Iterator<Item = (usize, &Saved)> {
    let with = move |is_known| all.iter().enumerate().filter(move |(_, it)| it.is_known() == is_known);
    replayed.map(|at| (at, &all[at])).into_iter().chain(with(true)).chain(with(false))
}

/// That of an image or a recording. `site` is `None` if it had no fault.
pub(crate) fn of_image(
    all: &[Saved],
    replayed: Option<usize>,
    (workload, run): (&str, &RunSummary),
    site: Option<&Site>,
    [may_own, still_fails, may_need_no_fault]: [&dyn Fn(usize) -> bool; 3],
) -> Option<Attribution> {
    let (saved, it) = candidates(all, replayed).filter(|(at, _)| may_own(*at)).find(|(at, it)| {
        let needs_no_fault = it.file.crashes.is_empty() && it.file.faults().is_empty();
        let covers = |site| {
            it.file.crashes.iter().chain(&sites_in_plan(it)).any(|own| own.explains(site, still_fails(*at)))
        };
        run.sightings.iter().all(|seen| it.shows(&seen.symptom))
            && (needs_no_fault && it.file.workload == workload && may_need_no_fault(*at)
                || site.is_some_and(covers))
    })?;
    Some(Attribution { saved, certainty: Certainty::Certain, symptoms: it.file.symptoms() })
}

/// What each saved finding of running nodes is known to need.
pub(crate) struct Causes {
    /// By its plan, and by each of its replays that has failed.
    exposures: Vec<(usize, Exposure)>,
    /// The faults nearest to a failure that was shrunk to a saved finding.
    innocent: Vec<(usize, Exposure, Symptom)>,
    /// Those with a replay that has failed.
    active: Vec<usize>,
    /// Those that count as fixed, and so explain no further failure.
    pub(crate) fixed: Vec<usize>,
}

impl Causes {
    pub(crate) fn new(all: &[Saved]) -> Causes {
        let live = all.iter().enumerate().filter(|(_, it)| it.file.crashes.is_empty());
        let exposures =
            live.filter_map(|(at, it)| Some((at, Exposure::of(&it.replay.as_ref().ok()?.test, None))));
        Causes { exposures: exposures.collect(), innocent: Vec::new(), active: Vec::new(), fixed: Vec::new() }
    }

    /// Learns from a failed replay. Returns whether all kinds of the finding's faults came before the anomaly.
    pub(crate) fn learn(&mut self, saved: usize, test: &Test, run: &RunSummary) -> bool {
        let executed = Exposure::of(test, Some(run));
        let is_whole = executed.has_fault_kinds_of(&Exposure::of(test, None));
        self.active.extend(is_whole.then_some(saved));
        self.exposures.extend(is_whole.then_some((saved, executed)));
        is_whole
    }

    /// Notes that a failure was shrunk to a saved finding, so that the next one like it need not be.
    pub(crate) fn clear(&mut self, saved: usize, failure: Exposure, symptom: &Symptom) {
        self.innocent.push((saved, failure, symptom.clone()));
    }

    /// Whether a known finding would fail a run of this test.
    pub(crate) fn would_mask(&self, all: &[Saved], test: &Test) -> bool {
        let open = self.exposures.iter().filter(|(at, _)| !self.fixed.contains(at));
        let mut known = open.filter(|(at, needed)| all[*at].is_known() && !needed.is_fault_free());
        let exposure = Exposure::of(test, None);
        known.any(|(_, needed)| exposure.includes(needed))
    }

    /// That of one anomaly of a live run.
    pub(crate) fn of_run(
        &self,
        all: &[Saved],
        seen: &Sighting,
        test: &Test,
        run: &RunSummary,
        [may_own, still_fails]: [&dyn Fn(usize) -> bool; 2],
    ) -> Option<Attribution> {
        let (exposure, site) = (Exposure::of(test, Some(run)), site_in_run(seen, test, run));
        let certainty = |at: usize, it: &Saved| {
            let at_calls = sites_in_plan(it).into_iter().filter(|own| own.at.is_some());
            let sites = Vec::from_iter(it.file.crashes.iter().cloned().chain(at_calls));
            if site.as_ref().is_some_and(|site| sites.iter().any(|own| own.explains(site, still_fails(at)))) {
                return Some(Certainty::Certain);
            }
            let was_cleared = self.innocent.iter().any(|(saved, other, symptom)| {
                *saved == at && other.has_nearest_of(symptom, &exposure, &seen.symptom)
            });
            let present =
                self.exposures.iter().filter(|(saved, needed)| *saved == at && exposure.includes(needed));
            let is_frequent = self.active.contains(&at) && 2 * it.file.failed.failures >= it.file.failed.runs;
            // Torn data gives another error each time.
            let is_torn = it.file.faults().iter().any(|fault| fault.kind() == FaultKind::TornWrite);
            let has_other_error = it
                .file
                .error
                .as_ref()
                .zip(error_in(seen))
                .is_some_and(|(own, other)| !is_torn && *own != signature(&other));
            let of_live = present.map(|(_, needed)| {
                match was_cleared
                    || exposure.points_to(&seen.symptom, needed)
                    || needed.is_fault_free() && is_frequent
                {
                    true if !has_other_error => Certainty::Certain,
                    _ => Certainty::Possible,
                }
            });
            // A crash at an unknown moment may have hit the window of a finding of crash images.
            let steps = run.executed.iter().flatten();
            let mut crashes = steps.filter_map(|step| site_of(&step.planned, Stage::Recovery));
            let may_have_hit = crashes.any(|site| {
                let is_possible =
                    |own: &Site| site.at.is_none() && site.crash >= own.crash && own.io_error.is_none();
                it.file.crashes.iter().any(|own| own.covers(&site) || is_possible(own))
            });
            of_live.max().or(may_have_hit.then_some(Certainty::Possible))
        };
        let showing = candidates(all, None)
            .filter(|(at, it)| it.shows(&seen.symptom) && !self.fixed.contains(at) && may_own(*at));
        let ranked = showing.filter_map(|(at, it)| Some((certainty(at, it)?, at)));
        let (certainty, saved) = ranked.min_by_key(|(certainty, _)| std::cmp::Reverse(*certainty))?;
        Some(Attribution { saved, certainty, symptoms: all[saved].file.symptoms() })
    }
}
