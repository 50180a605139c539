//! Everything that a campaign has planned and seen. Entries are only ever added, so no failure can be forgotten.

use super::{Goal, Observation, ObservationId, Purpose, Requirement};
use crate::{
    campaign::RunSummary,
    explore::scope::{PointKey, Skipped, Stage, earlier::Progress},
    scenario::Test,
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
    Interrupted,
    /// `is_early` says that a finding has ended it.
    Finished {
        is_early: bool,
    },
}

impl Ledger {
    pub(crate) fn new(ignore: Vec<String>, earlier: Progress) -> Ledger {
        Ledger { ignore, earlier, ..Ledger::default() }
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
