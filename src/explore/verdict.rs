//! Decides which failures of a campaign are findings, and whether a campaign without any is a pass.

use super::{
    Campaign,
    agenda::Agenda,
    earlier::Progress,
    findings::Finding,
    outages,
    role_traffic::RoleTraffic,
    summary::{Phase, Reported, Skipped, Summary},
};
use crate::{analysis::recovery, campaign::RunSummary, scenario::untrapped};
use checkers::Validity;
use nemesis::Span;

impl Campaign<'_> {
    /// Whether a finding decides the verdict. A hang, and whatever was seen on a cluster that earlier runs had used,
    /// must have recurred on another. A loss must have outlasted the full wait. A run beside other clusters counts
    /// only if they cannot be the cause.
    pub(super) fn stands(&self, finding: &Finding) -> bool {
        let (symptom, workers) = (&finding.sighting.symptom, self.settings.workers());
        let is_hang = symptom.checker == recovery::NAME && symptom.anomaly == recovery::DOES_NOT_RECOVER;
        let is_immune = self.subject.shares_nothing && finding.is_independent_of_speed();
        let counts = |run: &RunSummary| is_immune || !run.overlapped;
        // Reuse ends at the first such failure, but each job may be on a used cluster then.
        let doubtful = if finding.run.reused_cluster { workers } else { 1 };
        let has_recurred = finding.replays.is_some()
            || finding.occurrences as usize > doubtful && (is_immune || workers == 1 && counts(&finding.run))
            || finding
                .shrunk
                .as_ref()
                .is_some_and(|it| it.has_recurred() && it.run.as_ref().is_some_and(counts));
        finding.has_waited()
            && (has_recurred || !is_hang && !finding.run.reused_cluster && counts(&finding.run))
    }

    /// Adds the findings of live runs and of earlier campaigns to those of images. Returns the unconfirmed ones.
    fn add_findings(&self, agenda: &Agenda<'_>, findings: &mut Vec<Reported>) -> Vec<Reported> {
        let is_found_again = |old: &Reported| {
            findings
                .iter()
                .any(|new| new.sighting.symptom == old.sighting.symptom && new.faults == old.faults)
        };
        let carried = agenda.carried.iter().filter(|old| !is_found_again(old)).cloned();
        let (replayed, mut unconfirmed): (Vec<_>, Vec<_>) = carried.partition(|old| old.confirmed);
        findings.extend(replayed);
        for finding in &agenda.findings.0 {
            if self.stands(finding) { &mut *findings } else { &mut unconfirmed }.push(Reported::of(finding));
        }
        findings.sort_by_key(|finding| finding.id);
        unconfirmed
    }

    /// What the proxies saw, and why nodes can dial around them. `None` if they cannot.
    fn untrapped_traffic(&self, agenda: &Agenda<'_>) -> Option<(RoleTraffic, String)> {
        let test = self.subject.test();
        let why = self.subject.explores_messages().then(|| untrapped::reason(test))??;
        let (roles, portless) = (test.roles(), test.system.definition().workers());
        let workers =
            roles.iter().filter(|role| role.node_names().iter().all(|node| portless.contains(node)));
        let traffic = RoleTraffic {
            roles: roles.iter().map(|role| role.name.clone()).collect(),
            workers: workers.map(|role| role.name.clone()).collect(),
            seen: agenda.messages.role_pairs(),
        };
        Some((traffic, why))
    }

    pub(super) fn summary(&self, agenda: &Agenda<'_>, finished: bool) -> Summary {
        let (subject, interrupted) = (self.subject, self.lab.is_interrupted());
        let (images, models) = (self.images.lock(), subject.image_models());
        let crash_images = images.summary(models, subject.test().system.file_system());
        let io_errors = subject.io_errors().and_then(|plan| images.error_summary(plan));
        let (mut findings, first_start_findings) = images.findings(self.settings);
        let unconfirmed = self.add_findings(agenda, &mut findings);
        let coverage = agenda.coverage(self.lab.overhead());
        let has_faults =
            subject.is_live() && !subject.repertoire.kinds.is_empty() || subject.explores_messages();
        let needs_images = subject.phases.contains(&Phase::CrashImages) || self.settings.fail_on_first_start;
        let needs_errors = subject.phases.contains(&Phase::IoErrors);
        let outages = [agenda.log.outages(), images.outages.clone()].concat();
        let earlier = &agenda.earlier;
        let suspicion = outages::doubt(&outages, earlier.outages)
            .or_else(|| agenda.log.awaited_loss())
            .or_else(|| agenda.log.pending_work())
            .or_else(|| images.suspicion());
        let all_outages = earlier.outages + outages.len();
        let mut demanded = subject.demanded.clone();
        demanded.1.retain(|kind| !earlier.faults.contains(kind));
        let inherited = |why| format!("in an earlier campaign, {why}. Only one without --continue can pass");
        let untrapped = self.untrapped_traffic(agenda);
        let bypass = untrapped.as_ref().and_then(|(traffic, why)| {
            Some(format!(
                "{}, and {why}: each role must dial the addresses in `roles.NAME`",
                traffic.doubt()?
            ))
        });
        let reason = match () {
            () if !findings.is_empty() => None,
            () if interrupted => Some("it was interrupted".to_owned()),
            () if !finished => Some("it has not finished".to_owned()),
            () if !unconfirmed.is_empty() => Some("a failure was seen, and not confirmed".to_owned()),
            () => suspicion
                .clone()
                .or_else(|| earlier.suspicion.as_ref().map(inherited))
                .or_else(|| images.doubt(models, self.settings.fail_on_first_start).filter(|_| needs_images))
                .or_else(|| images.error_doubt().filter(|_| needs_errors))
                .or_else(|| {
                    agenda.log.doubt(has_faults, &demanded, (crash_images.as_ref(), io_errors.as_ref()))
                })
                .or(bypass)
                .or_else(|| coverage.doubt()),
        };
        let mut tried = agenda.log.tried();
        let baselines =
            tried.iter().take_while(|row| matches!(row.phase, Phase::Replay | Phase::Baseline)).count();
        let of_images = crash_images.iter().flat_map(|it| it.tried());
        tried.splice(baselines..baselines, of_images.chain(io_errors.iter().flat_map(|it| it.tried())));
        let mut not_tried =
            agenda.not_tried(finished, interrupted || self.settings.fail_fast && !findings.is_empty());
        not_tried.extend(untrapped.and_then(|(traffic, why)| {
            let pairs = Some(traffic.silent_pairs()).filter(|pairs| !pairs.is_empty())?.join(", ");
            let why = format!("none passed a proxy; any sent to a real address were missed, since {why}");
            Some(Skipped::new(format!("messages between {pairs}"), why))
        }));
        not_tried.extend(images.obstacle.as_ref().map(|why| Skipped::new("crash images", why)));
        for (phase, is_missing) in [
            ("crash images", !models.is_empty() && crash_images.is_none()),
            ("I/O errors", subject.io_errors().is_some() && io_errors.is_none()),
        ] {
            let had_no_turn = is_missing && images.obstacle.is_none();
            not_tried.extend(had_no_turn.then(|| Skipped::new(phase, "they have not had their turn")));
        }
        not_tried.extend(
            crash_images.iter().flat_map(|it| it.not_tried(needs_images, self.settings.fail_on_first_start)),
        );
        not_tried.extend(io_errors.iter().flat_map(|it| it.not_tried(needs_errors)));
        Summary {
            valid: match (&findings[..], &reason) {
                ([], None) => Validity::Valid,
                ([], Some(_)) => Validity::Unknown,
                _ => Validity::Invalid,
            },
            schema: 1,
            reason,
            name: subject.name.clone(),
            system: subject.test().profile().title,
            seed: self.settings.seed,
            budget: Span(self.settings.budget),
            seconds: self.lab.elapsed().as_secs(),
            finished,
            interrupted,
            findings,
            first_start_findings,
            unconfirmed,
            outages,
            coverage,
            crash_images,
            io_errors,
            log: agenda.log.clone(),
            tried,
            not_tried,
            continues: self.settings.earlier.as_ref().map(|earlier| earlier.directory.clone()),
            progress: Progress {
                seconds: earlier.seconds + self.lab.elapsed().as_secs(),
                outages: all_outages,
                suspicion: earlier.suspicion.clone().or(suspicion),
                ..agenda.progress()
            },
        }
    }
}
