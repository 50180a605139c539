//! Everything that a campaign has planned and seen. Entries are only ever added, so no failure can be forgotten.

use super::{
    Goal, Observation, ObservationId, Purpose, Requirement,
    attribution::{Attribution, Certainty},
};
use crate::{
    analysis::damage::Damage,
    campaign::{RunSummary, Symptom},
    explore::scope::{
        PointKey, Skipped, Stage,
        earlier::Progress,
        saved::{Place, Saved},
    },
    scenario::Test,
    shrink::{Rate, are_related},
};
use nemesis::Span;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

#[derive(Clone, Default)]
pub(crate) struct Ledger {
    /// The names of `--ignore`.
    ignore: Vec<String>,
    /// The work of the campaigns that it continues.
    earlier: Progress,
    /// The findings that it replays first, and the failures that have been attributed to them.
    saved: Vec<Saved>,
    attributions: BTreeMap<ObservationId, Vec<Attribution>>,
    goals: Vec<Goal>,
    observations: Vec<Arc<Observation>>,
    credits: Vec<Credit>,
    notes: Vec<Note>,
    /// Indexes of `goals` and of `observations`.
    planned: BTreeSet<Requirement>,
    follow_ups: BTreeMap<ObservationId, Vec<ObservationId>>,
}

/// Executions that together have tested some requirements. It is evidence only if each of them has a verdict.
#[derive(Clone)]
pub(crate) struct Credit {
    pub(crate) requirements: Vec<Requirement>,
    pub(crate) observations: Vec<ObservationId>,
}

/// The result of one replay of a saved finding.
#[derive(Clone, Debug)]
pub(crate) enum Replayed {
    /// `is_elsewhere` says that its fault fired at today's points, in place of its own.
    Passed {
        is_elsewhere: bool,
    },
    Failed,
    /// Its anomaly appeared in this execution, with its fault at another point.
    Moved(ObservationId),
    /// Why it is no evidence.
    Missed(String),
    /// The program no longer has any call or message at which its fault could fire.
    NoPoint(String),
    CutShort,
}

/// A fact about the campaign that is not the result of a checker.
#[derive(Clone)]
pub(crate) enum Note {
    Skipped(Skipped),
    /// A goal that more time would not reach, and why.
    Waived(Requirement, &'static str),
    /// What a run that provoked a state saw of it, or why it did not reach it.
    State {
        name: String,
        evidence: Result<String, String>,
    },
    /// The probes of earlier campaigns no longer count, since all are run again.
    ProbesStartOver,
    /// Where the search stands, for a campaign that continues it.
    Position {
        swarm_turns: u64,
        election_ms: Option<u64>,
    },
    /// The roles of an application can dial around their proxies. Workers have no port.
    Untrapped {
        roles: Vec<String>,
        workers: Vec<String>,
        why: String,
    },
    /// How often a recording reached each point, and whether it is the first of a load or a recovery.
    Points {
        seen: BTreeMap<PointKey, u64>,
        are_required: bool,
    },
    /// The files that a recording wrote through mappings, and outside the data directories.
    Files {
        mapped: BTreeSet<String>,
        outside: BTreeSet<PathBuf>,
    },
    /// Files that changed without a call of a node.
    Unexplained {
        stage: Stage,
        files: Vec<String>,
        are_needed: bool,
    },
    /// The load changed its files only through mappings, which have no crash points.
    NoLoadPoints,
    /// Why images prove nothing about this system.
    ImageObstacle(String),
    ImageWarning(String),
    /// The budget with which crash images or I/O errors would have had a verdict.
    NeededBudget(Span),
    /// A replay of the saved finding at a position.
    Replayed {
        saved: usize,
        result: Replayed,
        took: Duration,
    },
    /// The files and messages that a replay of the saved finding at a position has reached.
    Reached {
        saved: usize,
        places: BTreeSet<Place>,
    },
    /// How often a saved finding that had not recurred has now failed on its own build.
    Recurred {
        saved: usize,
        rate: Rate,
    },
    /// Replays get one part in so many of the budget.
    ReplayShare(u32),
    Interrupted,
    /// `is_early` says that a finding has ended it.
    Finished {
        is_early: bool,
    },
}

impl Ledger {
    pub(crate) fn new(ignore: Vec<String>, earlier: Progress, saved: Vec<Saved>) -> Ledger {
        Ledger { ignore, earlier, saved, ..Ledger::default() }
    }

    pub(crate) fn saved(&self) -> &[Saved] {
        &self.saved
    }

    pub(crate) fn attribute(&mut self, failure: ObservationId, attribution: Attribution) {
        self.attributions.entry(failure).or_default().push(attribution);
    }

    /// The latest one for an anomaly of an execution, or else of the failure that it examines.
    pub(crate) fn attribution(&self, failure: &Observation, symptom: &Symptom) -> Option<&Attribution> {
        let ids = [Some(failure.id), failure.purpose.role.parent()].into_iter().flatten();
        let mut all = ids.filter_map(|id| self.attributions.get(&id)).flat_map(|all| all.iter().rev());
        all.find(|it| it.symptoms.iter().any(|own| are_related(own, symptom)))
    }

    /// Whether the saved finding at a position has failed in this campaign.
    pub(crate) fn has_failure_of(&self, saved: usize) -> bool {
        self.attributions.values().flatten().any(|it| it.saved == saved && it.certainty == Certainty::Certain)
    }

    /// The damage per fault of each failure of the saved finding at a position.
    pub(crate) fn damages_of(&self, saved: usize) -> impl Iterator<Item = Damage> {
        let is_its = move |it: &Attribution| it.saved == saved && it.certainty == Certainty::Certain;
        let own = self.attributions.iter().filter(move |(_, all)| all.iter().any(is_its));
        own.map(|(id, _)| self.get(*id).run.damage_per_fault())
    }

    /// Gives a saved finding without an extent that of its failures so far.
    pub(crate) fn measure(&mut self, saved: usize) {
        let widest = self.damages_of(saved).reduce(Damage::widest);
        self.saved[saved].file.extent = self.saved[saved].file.extent.or(widest);
    }

    /// Whether the saved finding at a position is known, and has done more damage than its file has.
    pub(crate) fn has_grown(&self, saved: usize) -> bool {
        let it = &self.saved[saved];
        it.is_known() && self.damages_of(saved).any(|damage| !it.file.allows(damage))
    }

    /// Whether the saved finding at a position is known, and could not do this damage.
    pub(crate) fn is_lesser(&self, saved: usize, damage: Damage) -> bool {
        self.saved[saved].is_known() && !self.saved[saved].file.allows(damage)
    }

    /// How certain it is that an anomaly is that of a known finding, and within its extent.
    pub(crate) fn known(&self, failure: &Observation, symptom: &Symptom) -> Option<Certainty> {
        let known = self.attribution(failure, symptom).filter(|it| self.saved[it.saved].is_known());
        known.filter(|it| !self.is_lesser(it.saved, failure.run.damage_per_fault())).map(|it| it.certainty)
    }

    /// Whether an execution has failed, and only as known findings do.
    pub(crate) fn is_known_failure(&self, it: &Observation) -> bool {
        it.has_failed()
            && it.run.sightings.iter().all(|seen| self.known(it, &seen.symptom) == Some(Certainty::Certain))
    }

    /// Adds a goal, unless it is known.
    pub(crate) fn plan(&mut self, requirement: Requirement, is_mandatory: bool, load: Duration) {
        if self.planned.insert(requirement.clone()) {
            self.goals.push(Goal { requirement, is_mandatory, load });
        }
    }

    /// Adds an execution. This is where `--ignore` is applied.
    pub(crate) fn observe(
        &mut self,
        purpose: Purpose,
        test: &Test,
        mut run: RunSummary,
        time: Range<Duration>,
    ) -> Arc<Observation> {
        run.ignore(&self.ignore);
        let id = ObservationId(self.observations.len());
        if let Some(parent) = purpose.role.parent() {
            self.follow_ups.entry(parent).or_default().push(id);
        }
        let observation = Arc::new(Observation {
            id,
            purpose,
            workload: test.workload.name.clone(),
            test: (!run.sightings.is_empty()).then(|| Box::new(test.clone())),
            run: Arc::new(run),
            ended: time.end,
            took: time.end.saturating_sub(time.start),
        });
        self.observations.push(observation.clone());
        observation
    }

    pub(crate) fn credit(&mut self, requirements: Vec<Requirement>, observations: Vec<ObservationId>) {
        self.credits.push(Credit { requirements, observations });
    }

    pub(crate) fn note(&mut self, note: Note) {
        self.notes.push(note);
    }

    pub(crate) fn get(&self, id: ObservationId) -> &Arc<Observation> {
        &self.observations[id.0]
    }

    pub(crate) fn observations(&self) -> impl DoubleEndedIterator<Item = &Arc<Observation>> {
        self.observations.iter()
    }

    /// The executions that have examined a failure.
    pub(crate) fn follow_ups(&self, id: ObservationId) -> impl Iterator<Item = &Arc<Observation>> {
        self.follow_ups.get(&id).into_iter().flatten().map(|id| self.get(*id))
    }

    pub(crate) fn goals(&self) -> &[Goal] {
        &self.goals
    }

    pub(crate) fn credits(&self) -> &[Credit] {
        &self.credits
    }

    pub(crate) fn notes(&self) -> impl DoubleEndedIterator<Item = &Note> {
        self.notes.iter()
    }

    pub(crate) fn ignored_names(&self) -> &[String] {
        &self.ignore
    }

    pub(crate) fn earlier(&self) -> &Progress {
        &self.earlier
    }

    pub(crate) fn is_mandatory(&self, requirement: &Requirement) -> bool {
        self.goals.iter().any(|goal| goal.is_mandatory && goal.requirement == *requirement)
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.notes().any(|note| matches!(note, Note::Interrupted))
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.notes().any(|note| matches!(note, Note::Finished { .. }))
    }

    pub(crate) fn image_obstacle(&self) -> Option<&String> {
        self.notes().find_map(|note| if let Note::ImageObstacle(why) = note { Some(why) } else { None })
    }
}
