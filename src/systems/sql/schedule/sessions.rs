//! Sends the steps of a schedule in order, each through the connection of its session.
//!
//! A step overtakes an unanswered one only if the server says that this one waits for a lock. A server that cannot
//! tell ends the wait with its own lock timeout. If it has none either, the statement must stay unanswered for
//! seconds, and then return as soon as another transaction ends.

use super::{
    catalogue::Schedule,
    outcome::{Sent, Trace},
    script::Script,
    step::{Action, Path, Place, Values},
    waits,
};
use crate::{
    systems::sql::{
        Database, Dialect,
        connection::{Cause, Connection, Error, Reply},
        statements::Name,
        table::SCHEDULE_SUFFIX,
    },
    time,
};
use futures_util::{FutureExt, StreamExt, future::LocalBoxFuture, stream::FuturesUnordered};
use std::{collections::BTreeSet, time::Duration};

/// A statement that takes longer leaves its schedule without an outcome.
const PATIENCE: Duration = Duration::from_secs(15);
/// The first and the longest time after which the server is asked about an unanswered statement.
const POLLS: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));
/// Without a lock timeout: how long a statement is awaited before it is overtaken, and how soon after the end of
/// another transaction it must then return. In nanoseconds.
const LONG_WAIT: u64 = 2_000_000_000;
const PROMPTLY: u64 = 400_000_000;

enum Answer {
    /// The response to the statement at this place of the trace.
    Response(usize, Result<Values, Error>),
    /// Whether the statement at this place was waiting, in this epoch.
    Observation(usize, u64, Result<bool, Error>),
}

pub(super) struct Sessions<'a> {
    database: &'a Database,
    address: &'a str,
    place: Place,
    is_postgres: bool,
    /// The connections that are open and idle. The others are in `pending`, or closed.
    idle: [Option<Connection>; 3],
    observer: Option<Connection>,
    has_tried_observer: bool,
    pending: FuturesUnordered<LocalBoxFuture<'static, (Connection, Answer)>>,
    /// Counts the events that may have released a lock. An observation from before the last one is void.
    epoch: u64,
}

async fn patiently<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let result = time::timeout(PATIENCE, work).await;
    result.unwrap_or_else(|| Err(Error::new(Cause::Silent, format!("no response within {PATIENCE:?}"))))
}

async fn send(connection: &mut Connection, statements: &[String]) -> Result<Reply, Error> {
    let mut last = Reply::default();
    for statement in statements {
        last = patiently(connection.ask(statement)).await?;
    }
    Ok(last)
}

impl<'a> Sessions<'a> {
    pub(super) fn new(database: &'a Database, address: &'a str, is_postgres: bool) -> Self {
        let place = Place {
            dialect: database.setup.dialect,
            table: database.table().name.clone() + SCHEDULE_SUFFIX,
            offset: 0,
            begin: database.texts(Name::Begin),
        };
        let (idle, pending) = Default::default();
        Sessions {
            database,
            address,
            place,
            is_postgres,
            idle,
            observer: None,
            has_tried_observer: false,
            pending,
            epoch: 0,
        }
    }

    pub(super) fn script(&self, settings: &[&str]) -> Script {
        Script::new(&self.database.table(), self.database.setup.isolation, &self.place.begin, settings)
    }

    /// Returns the error of an engine that refuses the level, which it does only when a table is used.
    pub(super) async fn prepare(&mut self) -> Option<Error> {
        self.connect(1).await.ok()?;
        if self.is_postgres {
            // PostgreSQL's planner uses the indexes until it learns how small the table is.
            let statement = format!("ALTER TABLE {} SET (autovacuum_enabled = off)", self.place.table);
            send(self.idle[0].as_mut()?, &[statement]).await.ok()?;
        }
        self.alone(Action::ReadAll).await.err().filter(|error| error.cause == Cause::LevelRefused)
    }

    /// `pause` comes before the first step and after the last.
    pub(super) async fn run(&mut self, schedule: &Schedule, pause: Duration) -> Trace {
        let mut sent = Vec::new();
        self.place.offset += 10;
        let end = async {
            self.connect(schedule.sessions()).await?;
            self.alone(Action::Fill).await?;
            time::sleep(pause).await;
            self.interleave(schedule, &mut sent).await?;
            time::sleep(pause).await;
            self.alone(Action::ReadAll).await
        };
        let end = end.await;
        Trace { path: schedule.path, sent, end: self.ended(end) }
    }

    /// Repeats the final read of the last schedule.
    pub(super) async fn read_again(&mut self) -> Result<Values, Error> {
        let end = self.alone(Action::ReadAll).await;
        self.ended(end)
    }

    fn ended(&mut self, end: Result<Values, Error>) -> Result<Values, Error> {
        if end.is_err() {
            // Closing the connections ends their transactions.
            (self.idle, self.observer, self.has_tried_observer, self.pending) = Default::default();
        }
        end
    }

    async fn open(&self) -> Result<Connection, Error> {
        patiently(async {
            self.database.open(self.address).await.map_err(|why| Error::new(Cause::Disconnected, why))
        })
        .await
    }

    /// Under a limit on connections, all sessions come before the observer.
    async fn connect(&mut self, needed: usize) -> Result<(), Error> {
        for session in 0..if self.has_tried_observer { needed } else { self.idle.len() } {
            if self.idle[session].is_none() {
                self.idle[session] = match self.open().await {
                    Err(error) if session < needed => return Err(error),
                    opened => opened.ok(),
                };
            }
        }
        if !std::mem::replace(&mut self.has_tried_observer, true) {
            self.observer = self.open().await.ok();
        }
        Ok(())
    }

    /// Sends a statement while no transaction is open.
    async fn alone(&mut self, action: Action) -> Result<Values, Error> {
        let mut statements = action.sql(Path::PrimaryKey, &self.place);
        if action == Action::Fill {
            statements.insert(0, format!("DELETE FROM {}", self.place.table));
        }
        let mut connection = self.take(0)?;
        let reply = send(&mut connection, &statements).await?;
        self.idle[0] = Some(connection);
        action.decoded(&reply, self.place.offset)
    }

    fn take(&mut self, session: usize) -> Result<Connection, Error> {
        self.idle[session].take().ok_or_else(|| Error::new(Cause::Disconnected, "the connection is closed"))
    }

    async fn interleave(&mut self, schedule: &Schedule, sent: &mut Vec<Sent>) -> Result<(), Error> {
        let mut left = Vec::from_iter(schedule.steps.iter().map(|step| (step.session, step.action)));
        let (mut blocked, mut poll) = (BTreeSet::new(), POLLS.0);
        let lacks_lock_timeout =
            self.place.dialect == Dialect::Postgres && self.database.texts(Name::LockTimeout).is_empty();
        // The statements that were overtaken without the server's word, and when a step was last sent or answered.
        let (mut unconfirmed, mut last_progress) = (BTreeSet::new(), time::now());
        while !left.is_empty() || sent.iter().any(|it| it.result.is_none()) {
            let running = (0..sent.len()).find(|at| sent[*at].result.is_none() && !blocked.contains(at));
            if let (None, Some(next)) =
                (running, left.iter().position(|(session, _)| self.idle[*session].is_some()))
            {
                let (session, action) = left.remove(next);
                self.start(sent, session, action, schedule.path)?;
                sent.push(Sent { session, action, result: None, waited: false, returned_after: usize::MAX });
                (poll, last_progress) = (POLLS.0, time::now());
                continue;
            }
            match time::timeout(poll, self.pending.next()).await.flatten() {
                None if lacks_lock_timeout && time::now() - last_progress > LONG_WAIT => {
                    blocked.extend(running);
                    unconfirmed.extend(running);
                }
                None => {
                    running.into_iter().for_each(|at| self.observe(at, sent[at].action, schedule.path));
                    poll = POLLS.1.min(2 * poll);
                }
                Some((observer, Answer::Observation(at, epoch, waits))) => {
                    self.observer = waits.is_ok().then_some(observer);
                    if epoch == self.epoch && waits.unwrap_or(false) && sent[at].result.is_none() {
                        sent[at].waited = true;
                        blocked.insert(at);
                    }
                }
                Some((connection, Answer::Response(at, result))) => {
                    let is_ended = |it: &Sent| it.session == sent[at].session && it.action == Action::Commit;
                    let result = match result {
                        // Some servers refuse the `ROLLBACK` after a failed commit, since no transaction is open.
                        Err(error) if error.cause == Cause::Other && sent[..at].iter().any(is_ended) => {
                            Ok(Vec::new())
                        }
                        result => result.map_err(|error| self.database.setup.section.classified(error)),
                    };
                    let is_prompt =
                        time::now() - std::mem::replace(&mut last_progress, time::now()) < PROMPTLY;
                    if unconfirmed.contains(&at) && result.is_ok() {
                        if !is_prompt || !may_have_ended_since(sent, at) {
                            return Err(Error::new(
                                Cause::Other,
                                "a statement may have been slow, and not blocked",
                            ));
                        }
                        sent[at].waited = true;
                    }
                    let Sent { session, action, .. } = sent[at];
                    (sent[at].returned_after, sent[at].result) = (sent.len(), Some(result.clone()));
                    self.idle[session] = Some(connection);
                    if result.is_err() || matches!(action, Action::Commit | Action::Rollback) {
                        self.epoch += 1;
                        blocked.clear();
                    }
                    match result {
                        Ok(_) => {}
                        Err(error)
                            if action == Action::Rollback
                                || matches!(error.cause, Cause::Disconnected | Cause::Silent) =>
                        {
                            return Err(error);
                        }
                        Err(_) => {
                            left.retain(|(other, _)| *other != session);
                            left.insert(0, (session, Action::Rollback));
                        }
                    }
                }
            }
        }
        Ok(())
    }

    fn start(&mut self, sent: &[Sent], session: usize, action: Action, path: Path) -> Result<(), Error> {
        let (mut connection, offset) = (self.take(session)?, self.place.offset);
        let mut statements = action.sql(path, &self.place);
        // The lock timeout comes as late as it can, since a proxy may take `SET` for a write and route by it.
        let may_wait =
            |action: Action| action.names_table() && !(self.is_postgres && matches!(action, Action::Read(_)));
        if may_wait(action) && !sent.iter().any(|it| it.session == session && may_wait(it.action)) {
            statements.splice(..0, self.database.texts(Name::LockTimeout));
        }
        let at = sent.len();
        let response = async move {
            let result =
                send(&mut connection, &statements).await.and_then(|reply| action.decoded(&reply, offset));
            (connection, Answer::Response(at, result))
        };
        self.pending.push(response.boxed_local());
        Ok(())
    }

    /// Asks whether a statement waits, if it names the table and the observer is idle.
    fn observe(&mut self, at: usize, action: Action, path: Path) {
        let Some(mut observer) = self.observer.take_if(|_| action.names_table()) else { return };
        let (statement, dialect, epoch) =
            (action.sql(path, &self.place).concat(), self.place.dialect, self.epoch);
        let observation = async move {
            let waits = waits::is_waiting(&mut observer, dialect, &statement).await;
            (observer, Answer::Observation(at, epoch, waits))
        };
        self.pending.push(observation.boxed_local());
    }
}

/// Whether another transaction may have ended while a statement was unanswered, if only as a deadlock's victim.
fn may_have_ended_since(sent: &[Sent], at: usize) -> bool {
    let mut others = sent.iter().filter(|it| it.session != sent[at].session && it.returned_after > at);
    others.any(|it| matches!(it.action, Action::Commit | Action::Rollback) || it.values().is_none())
}
