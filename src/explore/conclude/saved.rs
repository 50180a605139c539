//! The state of each saved finding.

use super::{
    luck::needed_passes,
    standing::{Standing, failures},
};
use crate::{
    analysis::damage::Damage,
    explore::{
        record::{Ledger, Note, Replayed, attribution::Certainty},
        scope::saved::{FindingFile, Place, Saved},
    },
    shrink::Rate,
};
use nemesis::Span;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, path::PathBuf, time::Duration};

/// After so many replays in a row that were no evidence, more time would not help.
const MOST_MISSES: usize = 4;
/// The same if the replays have found no point for their fault.
const LOOKS_FOR_POINTS: usize = 2;
/// How often a finding is replayed if it has never recurred.
const REPLAYS_WITHOUT_RATE: u32 = 3;

/// The gravest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum State {
    New,
    StillFailing,
    Undecided,
    Known,
    Fixed,
    /// An unconfirmed failure of an earlier build that cannot be replayed, or has never recurred.
    Expired,
}

impl State {
    pub(crate) fn name(self) -> &'static str {
        match self {
            State::New => "new",
            State::StillFailing => "still failing",
            State::Undecided => "undecided",
            State::Known => "known",
            State::Fixed => "fixed",
            State::Expired => "expired",
        }
    }
}

/// A line of the list with which the reports begin.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SavedState {
    pub(crate) name: String,
    pub(crate) state: State,
    /// The evidence for the state, in words.
    pub(crate) detail: String,
    /// Its file in the directory of `--findings`.
    pub(crate) file: Option<PathBuf>,
    /// The `id` of the campaign's finding that shows its failure.
    pub(crate) finding: Option<usize>,
    pub(crate) passes: u32,
    pub(crate) needed_passes: u32,
    /// The content of its file, unless the directory had that when the campaign began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) content: Option<FindingFile>,
    /// The content of the file that the directory had, with what this campaign has measured and that file lacks.
    #[serde(skip)]
    pub(crate) completed: Option<FindingFile>,
}

/// The replays of one saved finding.
pub(crate) struct Tally<'a> {
    saved: &'a Saved,
    results: Vec<(&'a Replayed, Duration)>,
    /// Those of earlier campaigns on the same build.
    earlier: Rate,
}

impl<'a> Tally<'a> {
    pub(crate) fn of(ledger: &'a Ledger, at: usize) -> Tally<'a> {
        let results = ledger.notes().filter_map(|note| match note {
            Note::Replayed { saved, result, took } if *saved == at => Some((result, *took)),
            _ => None,
        });
        let saved = &ledger.saved()[at];
        let earlier = ledger.earlier().replays.get(&saved.name).copied().unwrap_or_default();
        Tally { saved, results: results.collect(), earlier }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.results.is_empty()
    }

    pub(crate) fn passes(&self) -> u32 {
        let passed = self.results.iter().filter(|(it, _)| matches!(it, Replayed::Passed { .. }));
        self.earlier.runs.saturating_sub(self.earlier.failures) + passed.count() as u32
    }

    /// Whether a replay has had to try its fault at other points.
    pub(crate) fn is_elsewhere(&self) -> bool {
        self.results.iter().any(|(it, _)| matches!(it, Replayed::Passed { is_elsewhere: true }))
    }

    pub(crate) fn needed(&self) -> u32 {
        if self.saved.has_recurred() { needed_passes(self.saved.file.failed) } else { REPLAYS_WITHOUT_RATE }
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.results.iter().any(|(it, _)| matches!(it, Replayed::Failed | Replayed::Moved(_)))
    }

    /// Whether a replay of this campaign has passed.
    pub(crate) fn has_own_pass(&self) -> bool {
        self.results.iter().any(|(it, _)| matches!(it, Replayed::Passed { .. }))
    }

    fn has_passed(&self) -> bool {
        self.passes() >= self.needed() && self.has_own_pass()
    }

    /// Why its fault cannot fire any more, if each replay has found that.
    fn lack_of_points(&self) -> Option<&'a str> {
        let why = |(result, _): &(&'a Replayed, _)| {
            if let Replayed::NoPoint(why) = result { Some(why.as_str()) } else { None }
        };
        let all: Vec<&str> = self.results.iter().map(why).collect::<Option<_>>()?;
        all.first().copied().filter(|_| all.len() >= LOOKS_FOR_POINTS)
    }

    /// Why further replays would be no evidence either.
    fn obstacle(&self) -> Option<&'a str> {
        if let Err(why) = &self.saved.replay {
            return Some(why);
        }
        let why = |(result, _): &(&'a Replayed, _)| {
            if let Replayed::Missed(why) | Replayed::NoPoint(why) = result {
                Some(why.as_str())
            } else {
                None
            }
        };
        let misses = Vec::from_iter(self.results.iter().rev().map_while(why));
        self.lack_of_points().or(misses.first().copied().filter(|_| misses.len() >= MOST_MISSES))
    }

    pub(crate) fn wants_replay(&self) -> bool {
        !self.has_failed() && !self.has_passed() && self.obstacle().is_none()
    }

    /// About how long its next replay takes. The first also tries other points, so the latest says most.
    pub(crate) fn time_per_replay(&self) -> Duration {
        let load = self.saved.replay.as_ref().map_or(Duration::ZERO, |it| it.test.expected_load().0);
        let made = self.results.iter().rfind(|(it, _)| !matches!(it, Replayed::CutShort));
        made.map_or(load + Duration::from_secs(2), |(_, took)| *took)
    }

    /// How long the replays take that it still needs.
    pub(crate) fn time_left(&self) -> Duration {
        let missing =
            if self.wants_replay() { self.needed().saturating_sub(self.passes()).max(1) } else { 0 };
        let long = self.saved.replay.as_ref().ok().filter(|_| missing > 0 && self.saved.needs_long_replay());
        self.time_per_replay() * missing + long.map_or(Duration::ZERO, |it| it.longest_load)
    }

    /// The same with those that have been made.
    fn time_to_decide(&self) -> Duration {
        self.results.iter().map(|(_, took)| *took).sum::<Duration>() + self.time_left()
    }

    /// Whether its replays show that it is fixed. A later failure then needs a finding of its own.
    pub(crate) fn is_cleared(&self) -> bool {
        self.saved.has_recurred() && self.has_passed() && !self.is_active()
    }

    /// Whether a replay on this build has failed.
    pub(crate) fn is_active(&self) -> bool {
        self.has_failed() || self.earlier.failures > 0
    }

    /// What a campaign on the same build may count.
    pub(crate) fn rate(&self) -> Rate {
        let failures = self.earlier.failures + u32::from(self.has_failed());
        Rate { failures, runs: failures + self.passes() }
    }
}

/// The budget within which every saved finding would be decided, if time is what one of them lacks.
pub(crate) fn needed_budget(ledger: &Ledger) -> Option<Span> {
    let all = Vec::from_iter((0..ledger.saved().len()).map(|at| Tally::of(ledger, at)));
    all.iter().find(|it| it.wants_replay() && !it.saved.is_known() && it.saved.has_recurred())?;
    let share =
        ledger.notes().find_map(|it| if let Note::ReplayShare(share) = it { Some(*share) } else { None });
    let of_one = |it: &Tally<'_>| match it.saved.is_known() {
        true => it.time_to_decide().min(2 * it.time_per_replay()),
        false => it.time_to_decide(),
    };
    let seconds =
        all.iter().map(of_one).sum::<Duration>().as_secs() * u64::from(share.unwrap_or(1)) * 3 / 2 + 10;
    Some(Span::ms(1_000 * seconds.next_multiple_of(if seconds < 120 { 10 } else { 60 })))
}

/// A file or a message of a finding whose point is gone, which none of its replays has reached.
fn unreached(ledger: &Ledger, at: usize) -> Option<Place> {
    let reached = ledger.notes().filter_map(|note| match note {
        Note::Reached { saved, places } if *saved == at => Some(places),
        _ => None,
    });
    let reached = BTreeSet::from_iter(reached.flatten());
    ledger.saved()[at].file.places().into_iter().find(|own| !own.is_among(&reached))
}

/// What a known finding has done beyond its extent.
fn growth(ledger: &Ledger, at: usize) -> Option<String> {
    let file = &ledger.saved()[at].file;
    let worst = ledger.damages_of(at).filter(|it| !file.allows(*it)).max_by_key(|it| it.writes)?;
    let (Damage { writes, of }, saved) = (worst, file.extent?);
    Some(format!(
        "It is known to lose or duplicate {} of {} writes per fault, but now does so with {writes} of {of}. To accept \
         that too, replace the extent in its file with the line\n`extent: {worst}`",
        saved.writes, saved.of
    ))
}

/// The state of a finding by its own failures and replays.
fn own_state(ledger: &Ledger, at: usize) -> (State, String) {
    let (saved, tally) = (&ledger.saved()[at], Tally::of(ledger, at));
    let own = failures(ledger).filter(|it| {
        let attribution = ledger.attribution(it.observation, &it.sighting.symptom);
        attribution.is_some_and(|it| it.saved == at && it.certainty == Certainty::Certain)
    });
    let standings =
        Vec::from_iter(own.map(|it| it.standing).filter(|it| !matches!(it, Standing::ExplainedBy(_))));
    let has_moved = tally.results.iter().any(|(result, _)| matches!(result, Replayed::Moved(_)));
    let (passes, needed, rate) = (tally.passes(), tally.needed(), saved.file.failed);
    let has_failed = tally.has_failed() || !standings.is_empty() || tally.earlier.failures > 0;
    let is_invalid = || failures(ledger).any(|it| it.standing == Standing::Confirmed);
    let is_gone = tally.lack_of_points().is_some();
    // Only a point that has fired shows that a bug was not postponed. A crash at rest has none.
    let may_be_postponed =
        is_gone || tally.has_passed() && (tally.is_elsewhere() || !saved.file.crashes.is_empty());
    let unreached = (may_be_postponed && !saved.file.gone).then(|| unreached(ledger, at)).flatten();
    let lack = match (tally.obstacle(), &unreached) {
        _ if !tally.has_failed() && standings.is_empty() && has_failed => {
            "it has failed on this build before; if the program has changed, leave out `--continue`"
                .to_owned()
        }
        _ if has_failed => "a replay failed, and that was not confirmed".to_owned(),
        (_, Some(place)) if saved.has_recurred() => {
            format!("no replay has {place}, so its bug may only be postponed")
        }
        (Some(why), _) => format!("it cannot be replayed: {}", why.lines().next().unwrap_or_default()),
        _ if !saved.has_recurred() => {
            format!(
                "it never recurred on the build that had it, so {passes} passed replays do not show that it is fixed"
            )
        }
        _ => format!("{passes} of the {needed} replays that it needs have passed"),
    };
    let is_fixed = saved.has_recurred() && !has_failed && unreached.is_none();
    let mark = if saved.is_known() { " The mark `known` can go." } else { "" };
    match &saved.file.known {
        known if standings.contains(&Standing::Confirmed) => {
            let growth = known.as_ref().and_then(|_| growth(ledger, at));
            (State::StillFailing, growth.unwrap_or("It failed again.".to_owned()))
        }
        None if !saved.has_recurred() && tally.has_failed() && (!saved.is_established || is_invalid()) => {
            let state = if saved.is_established { State::StillFailing } else { State::Expired };
            (state, "It failed again, and is reported as a finding of this campaign.".to_owned())
        }
        _ if has_moved && is_invalid() => (
            State::StillFailing,
            "It has moved: its fault causes the same anomaly in another place.".to_owned(),
        ),
        _ if !saved.is_established && !saved.has_recurred() => (
            State::Expired,
            format!(
                "It was seen once on an earlier build without being confirmed, and {passes} replays passed."
            ),
        ),
        _ if is_fixed && tally.has_passed() => {
            let place = if tally.is_elsewhere() {
                " Its point is gone, so its fault was tried at today's points."
            } else {
                ""
            };
            let Rate { failures, runs } = rate;
            (
                State::Fixed,
                format!("{passes} replays passed; it had failed in {failures} of {runs}.{place}{mark}"),
            )
        }
        _ if is_fixed && is_gone && saved.file.gone => {
            (State::Fixed, format!("Its fault has no point left, which its file accepts.{mark}"))
        }
        Some(reason) if has_failed => {
            (State::Known, format!("{}. It still fails.", reason.trim_end_matches(['.', '\n'])))
        }
        Some(reason) => (State::Known, format!("{}. So far {lack}.", reason.trim_end_matches(['.', '\n']))),
        None if !saved.is_established && (saved.replay.is_err() || is_gone) => {
            (State::Expired, format!("It is of an earlier build, and {lack}."))
        }
        None => {
            let remedy = match needed_budget(ledger).filter(|_| tally.wants_replay()) {
                _ if !saved.has_recurred() => {
                    " Delete its file, or add this line to it:\n`known: REASON`".to_owned()
                }
                Some(budget) => format!(" `--budget {budget}` would decide it."),
                None if has_failed => String::new(),
                None if is_gone || unreached.is_some() => {
                    " If that is intended, add this line to its file:\n`gone: true`".to_owned()
                }
                None if saved.replay.is_err() => " If that is intended, delete its file.".to_owned(),
                None => String::new(),
            };
            (State::Undecided, format!("{}{}.{remedy}", lack[..1].to_uppercase(), &lack[1..]))
        }
    }
}

/// A finding that has moved is not fixed while the one that it became still fails.
pub(crate) fn state(ledger: &Ledger, at: usize) -> (State, String) {
    let (own, name) = (own_state(ledger, at), &ledger.saved()[at].name);
    let successors = ledger.saved().iter().enumerate().filter(|(_, it)| it.file.moved_from.contains(name));
    let open = successors
        .map(|(at, it)| (own_state(ledger, at).0, &it.name))
        .filter(|(state, _)| *state < State::Fixed);
    match open.min().filter(|_| own.0 == State::Fixed) {
        Some((state, successor)) => (state, format!("It has moved, and is now {successor}.")),
        None => own,
    }
}

/// The names of the findings that prevent a pass, each with what it lacks.
pub(super) fn undecided(ledger: &Ledger) -> impl Iterator<Item = String> {
    (0..ledger.saved().len()).filter_map(|at| {
        let (state, detail) = state(ledger, at);
        let name = &ledger.saved()[at].name;
        (state == State::Undecided).then(|| format!("{name} is undecided. {}", detail.trim_end_matches('.')))
    })
}
