//! Describes the failure of an image or a recording by its site, and attributes it to a saved finding.

use super::job::{FIRST_LOAD, Job};
use crate::{
    explore::{
        conclude::saved::Tally,
        record::{
            Observation, attribution,
            names::file_name,
            recording::{Choice, Recorded},
        },
        scope::{
            Model, Stage,
            node_errors::error_in,
            saved::{Point, Site, Source, signature},
        },
    },
    runner::image::CrashImage,
    shrink::Rate,
};
use nemesis::Span;

impl Job<'_, '_> {
    /// `None` for a recording without any fault.
    fn site(
        &self,
        failure: &Observation,
        recorded: &Recorded,
        crash: Option<(Choice, &CrashImage)>,
    ) -> Option<Site> {
        let crash_at = crash.map(|(choice, _)| Point::new(&recorded.shots[choice.shot].point));
        let model = crash.map(|(choice, _)| choice.model);
        let parent = recorded.parent.as_ref().and_then(|it| Site::of_manifest(&it.manifest));
        let mut site = match (&recorded.injected, crash) {
            (Some(injected), _) => {
                let ((stage, point), error) = &injected.hit.target;
                let failed = (0..recorded.calls.len()).filter(|at| recorded.calls[*at].error.is_some());
                Site {
                    io_error: Some(*error),
                    nth: Some(injected.occurrence).filter(|nth| *nth > 1),
                    long: recorded.is_long_trial,
                    failed_calls: failed.map(|at| Point::new(&recorded.key(at).1)).collect(),
                    crash_at,
                    ..Site::new(model, Some(Point::new(point)), *stage)
                }
            }
            (None, Some((choice, _))) => Site::new(model, crash_at, recorded.shots[choice.shot].stage),
            (None, None) => return parent,
        };
        if let Some(parent) = parent {
            (site.recovers_from, site.recovers_from_at) = (parent.crash, parent.at);
        }
        let state = &mut *self.shared.campaign.images.lock();
        // The name of each changed file begins with that of its node.
        let name =
            |path: &String| file_name(&state.names, path.split_once('/').map_or(path, |(_, rest)| rest));
        site.loses = crash
            .filter(|(choice, _)| choice.model != Model::Kill)
            .map(|(_, image)| image.files.changed_files().iter().map(name).collect());
        for call in recorded.calls.iter().filter(|_| recorded.injected.is_none()) {
            if !state.paths.contains_key(&call.file) {
                state.paths.insert(call.file.clone(), call.path.clone());
            }
        }
        site.error = failure.run.sightings.iter().find_map(error_in).map(|it| signature(&it));
        Some(site)
    }

    /// Notes the site of a failure, and returns the position of the saved finding that it belongs to.
    pub(super) fn attribute(
        &self,
        failure: &Observation,
        recorded: &Recorded,
        crash: Option<(Choice, &CrashImage)>,
    ) -> Option<usize> {
        let (campaign, site) = (self.shared.campaign, self.site(failure, recorded, crash));
        let run = (&*failure.workload, &*failure.run);
        // A bug that needs no fault is no reason for an image of a valid recording to fail, and none for a recording
        // that has fewer clients in order to avoid it.
        let may_need_no_fault = |at| {
            site.is_none()
                || crash.is_none()
                    && !self.is_sequential
                    && Tally::of(&campaign.ledger.lock(), at).is_active()
        };
        let may_own = |at| {
            let ledger = campaign.ledger.lock();
            let is_replayed = Some(at) == self.shared.replayed && campaign.takes_failures(at);
            !Tally::of(&ledger, at).is_cleared()
                && (is_replayed || campaign.may_own(&ledger, at, &failure.run))
        };
        let still_fails = |at| campaign.ledger.lock().has_failure_of(at);
        let owner = |first| {
            let all = &campaign.settings.saved;
            attribution::of_image(
                all,
                first,
                run,
                site.as_ref(),
                [&may_own, &still_fails, &may_need_no_fault],
            )
        };
        let attribution =
            owner(None).filter(|it| self.is_lesser(it.saved)).or_else(|| owner(self.shared.replayed));
        if let Some(site) = site {
            let mut test = self.shared.tests[recorded.workload].clone();
            let is_plain = site.stage == Stage::Load && site.io_error.is_none();
            let is_there = |point: &str| Some(Point::new(point)) == site.at && site.io_error.is_none();
            test.load.time_limit = Span(match self.shared.replayed {
                _ if !is_plain => FIRST_LOAD,
                // A replay records for longer than most points need.
                Some(_) => recorded.load_to_reach(&is_there).max(FIRST_LOAD).min(recorded.load),
                None => recorded.load,
            });
            test.load.clients = if self.is_sequential { 1 } else { test.load.clients };
            let checks = recorded
                .shots
                .iter()
                .filter(|it| is_there(&it.point))
                .filter_map(|it| it.checks.get(&site.crash?));
            let rate = Rate { failures: 1, runs: 1 + checks.map(|(count, ..)| count).sum::<u32>() };
            let symptoms = failure.run.sightings.iter().map(|it| it.symptom.clone()).collect();
            let seed = Some(recorded.manifest.seed);
            let source = Source { test: Box::new(test), sites: vec![site], rate, symptoms, seed };
            campaign.images.lock().sources.push((failure.id, source));
        }
        let saved = attribution.as_ref().map(|it| it.saved);
        attribution.into_iter().for_each(|it| campaign.ledger.lock().attribute(failure.id, it));
        saved
    }

    /// Whether the finding at a position is known, and does less damage than the one that is replayed.
    pub(super) fn is_lesser(&self, at: usize) -> bool {
        let campaign = self.shared.campaign;
        let wanted = self.shared.replayed.and_then(|at| campaign.settings.saved[at].wanted_damage());
        wanted.is_some_and(|wanted| campaign.ledger.lock().is_lesser(at, wanted))
    }

    /// Whether a failure is a known finding, so that it needs no confirmation.
    pub(super) fn is_excused(&self, failure: &Observation) -> bool {
        self.shared.campaign.ledger.lock().is_known_failure(failure)
    }
}
