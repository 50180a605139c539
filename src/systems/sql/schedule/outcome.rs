//! Judges a schedule by its results alone. How long a statement took plays no part. Pure.

use super::{
    catalogue::Schedule,
    step::{Action, Path, Rows, Values},
};
use crate::systems::sql::connection::{Cause, Error};

/// The name of a result that is neither serial nor the anomaly that its schedule provokes.
pub(crate) const NO_SERIAL_ORDER: &str = "no-serial-order";

/// A statement that was sent.
#[derive(Clone, Debug)]
pub(super) struct Sent {
    pub(super) session: usize,
    pub(super) action: Action,
    /// `None` without a response.
    pub(super) result: Option<Result<Values, Error>>,
    /// Whether it is known to have waited for a lock.
    pub(super) waited: bool,
    /// How many statements had been sent when it returned.
    pub(super) returned_after: usize,
}

impl Sent {
    pub(super) fn values(&self) -> Option<&Values> {
        self.result.as_ref()?.as_ref().ok()
    }

    /// Its error, unless that is a way to keep transactions apart. Any limit may end a wait for a lock.
    fn failure(&self) -> Option<&Error> {
        self.result.as_ref()?.as_ref().err().filter(|error| match error.cause {
            Cause::Conflict => false,
            _ if self.action == Action::Commit => true,
            Cause::LockTimeout => false,
            Cause::Other => !self.waited,
            _ => true,
        })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Trace {
    pub(super) path: Path,
    pub(super) sent: Vec<Sent>,
    /// The values in the table afterwards, or why the schedule did not get that far.
    pub(super) end: Result<Values, Error>,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Happened,
    /// By blocking, by an abort or by the results of a serial order.
    Prevented,
    NotSerial,
    /// The attempt shows nothing about isolation.
    Failed(Error),
}

type Transaction<'a> = Vec<(Action, &'a Values)>;

pub(super) fn of(schedule: &Schedule, trace: &Trace) -> Outcome {
    let failure =
        trace.sent.iter().filter_map(Sent::failure).min_by_key(|error| error.corruption().is_none());
    let end = match (failure, &trace.end) {
        (Some(error), _) | (_, Err(error)) => return Outcome::Failed(error.clone()),
        (None, Ok(end)) => end,
    };
    let completed = |session: usize| -> Option<Transaction<'_>> {
        trace
            .sent
            .iter()
            .filter(|it| it.session == session)
            .map(|it| Some((it.action, it.values()?)))
            .collect()
    };
    let completed = Vec::from_iter((0..schedule.sessions()).map(completed));
    if completed.iter().all(Option::is_none) {
        return Outcome::Failed(Error::new(Cause::Other, "every transaction was aborted"));
    }
    let is_proven = completed.iter().enumerate().all(|(session, sent)| {
        let proofs = schedule.steps.iter().filter(|it| it.session == session).map(|it| it.proof.as_ref());
        sent.as_ref()
            .is_some_and(|sent| proofs.zip(sent).all(|(proof, (_, got))| proof.is_none_or(|it| it == *got)))
    });
    let commits = |all: &Transaction<'_>| all.last().is_some_and(|(action, _)| *action == Action::Commit);
    let (mut all, nothing) = (Vec::from_iter(completed.into_iter().flatten().filter(commits)), Vec::new());
    let mut filled = Rows::new();
    Action::Fill.apply(trace.path, &mut filled);
    let is_serial = has_order(trace.path, &filled, &all);
    // Serializability lets a transaction read an old state, even the one before the initial rows. Whether the
    // table is right in the end is left to `dependencies`.
    all.extend([vec![(Action::Fill, &nothing)], vec![(Action::ReadAll, end)]]);
    match has_order(trace.path, &Rows::new(), &all) {
        true if is_serial => Outcome::Prevented,
        true => Outcome::Failed(Error::new(Cause::Other, "reads lag behind commits, as on a replica")),
        false if is_proven && schedule.final_proof.as_ref().is_none_or(|proof| proof == end) => {
            Outcome::Happened
        }
        false => Outcome::NotSerial,
    }
}

/// Whether the transactions give their results in some serial order.
fn has_order(path: Path, rows: &Rows, all: &[Transaction<'_>]) -> bool {
    all.is_empty()
        || (0..all.len()).any(|first| {
            let (mut rows, mut rest) = (rows.clone(), all.to_vec());
            rest.remove(first)
                .iter()
                .all(|(action, result)| action.apply(path, &mut rows).as_ref() == Some(*result))
                && has_order(path, &rows, &rest)
        })
}
