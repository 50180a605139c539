//! How many probes, crash points and message points a campaign has covered.

use super::{evidence::Evidence, log::Log};
use crate::explore::record::Requirement;
use nemesis::Span;
use serde::Serialize;
use std::time::Duration;

/// How much of the systematic part of a campaign is done.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Coverage {
    /// Those that apply to the system.
    pub(crate) probes: usize,
    pub(crate) probes_with_verdict: usize,
    pub(crate) points_seen: usize,
    pub(crate) points_fired: usize,
    pub(crate) message_points_seen: usize,
    pub(crate) message_points_fired: usize,
    /// An estimate of the further budget for all that was not tried.
    pub(crate) rest_needs: Span,
}

impl Coverage {
    /// `rest` is how long the untried work would take.
    pub(super) fn of(evidence: &Evidence<'_>, log: &Log, rest: Duration) -> Self {
        let ((probes_with_verdict, probes), messages) = (evidence.probes(), &log.message_points);
        let fired =
            log.crash_points.keys().filter(|it| evidence.is_met(&Requirement::CrashPoint((*it).clone())));
        Coverage {
            probes,
            probes_with_verdict,
            points_seen: log.crash_points.len(),
            points_fired: fired.count(),
            message_points_seen: messages.len(),
            message_points_fired: messages.values().filter(|faults| !faults.is_empty()).count(),
            rest_needs: Span::ms(rest.as_secs().div_ceil(60) * 60_000),
        }
    }

    /// The counts in words, unless there is nothing to cover.
    pub(crate) fn done(&self) -> Option<String> {
        let Coverage { probes, probes_with_verdict, points_seen, points_fired, .. } = self;
        let probes = (*probes > 0)
            .then(|| format!("{probes_with_verdict} of {probes} single-fault runs have a verdict"));
        let points =
            (*points_seen > 0).then(|| format!("{points_fired} of {points_seen} crash points fired"));
        let messages = (self.message_points_seen > 0).then(|| {
            format!("{} of {} message points fired", self.message_points_fired, self.message_points_seen)
        });
        probes
            .into_iter()
            .chain(messages)
            .chain(points)
            .reduce(|probes, points| format!("{probes}, and {points}"))
    }

    /// The same as a sentence for the headline.
    pub(crate) fn words(&self) -> Option<String> {
        let (done, rest_needs) = (self.done()?, self.rest_needs);
        Some(match rest_needs.is_zero() {
            true => format!("{done}."),
            false => format!("{done}; what was not tried needs about {rest_needs} more of --budget."),
        })
    }
}
