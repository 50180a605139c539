//! Fixed schedules of two or three sessions. Each provokes one anomaly at the first attempt, where a random load
//! needs luck.
//!
//! ```text
//! catalogue ─▶ sessions: send the steps in order ─▶ trace ─▶ outcome, dependencies ─▶ script of an anomaly
//! ```

mod catalogue;
mod dependencies;
mod outcome;
mod script;
mod sessions;
mod step;
#[cfg(test)]
mod tests;
mod waits;

pub(crate) use self::{catalogue::OTV, dependencies::LOST, outcome::NO_SERIAL_ORDER};
use self::{
    catalogue::Schedule,
    outcome::{Outcome, Trace},
    sessions::Sessions,
};
use super::{Database, connection::Cause};
use crate::time;
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};

/// For each attempt at a schedule, the time that a replica gets to catch up before and after it.
const ATTEMPTS: [Duration; 3] = [Duration::ZERO, Duration::from_millis(100), Duration::from_secs(1)];
/// After so many schedules without an outcome, the others are not tried.
const MOST_FAILURES: usize = 4;
/// For how long a final read that lacks a commit is repeated, as in a run with the default bounds.
const CATCH_UP: Duration = Duration::from_secs(10);

/// How the catalogue is run at one level.
pub(crate) struct Plan<'a> {
    /// The other variants of an anomaly that is allowed are skipped once it has been seen.
    pub(crate) is_forbidden: &'a dyn Fn(&str) -> bool,
    pub(crate) is_interrupted: &'a dyn Fn() -> bool,
    /// After this time, only the essential variants still run.
    pub(crate) time: Duration,
    /// Whether the server is PostgreSQL itself, and not only compatible.
    pub(crate) is_postgres: bool,
    /// The settings that a script must make, since they may be those of the server.
    pub(crate) settings: &'a [&'a str],
}

/// A schedule that has shown an anomaly.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Sighting {
    pub(crate) anomaly: &'static str,
    pub(crate) title: String,
    pub(crate) variant: String,
    /// Whether the transaction that saw it had only plain reads.
    pub(crate) read_only: bool,
    pub(crate) sql: String,
}

#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Report {
    /// How many schedules had an outcome, and how many variants were left out for lack of time.
    pub(crate) run: usize,
    pub(crate) out_of_time: usize,
    pub(crate) seen: Vec<Sighting>,
    /// The errors with which the server refused statements of some variants.
    pub(crate) refused: BTreeSet<String>,
    /// The anomalies of which some schedule had no outcome, and the first reason.
    pub(crate) undecided: BTreeSet<&'static str>,
    pub(crate) reason: Option<String>,
    /// The anomalies of which some schedule had an outcome.
    #[serde(skip)]
    pub(crate) tried: BTreeSet<&'static str>,
    /// The error with which the table's engine refuses the level.
    #[serde(skip)]
    pub(crate) not_offered: Option<String>,
}

impl Report {
    pub(crate) fn not_run(reason: String) -> Report {
        Report { reason: Some(reason), ..Report::default() }
    }
}

/// Runs the catalogue on the server at `address`, which has the table.
pub(super) async fn run(database: &Database, address: &str, plan: &Plan<'_>) -> Report {
    let mut sessions = Sessions::new(database, address, plan.is_postgres);
    if let Some(error) = sessions.prepare().await {
        return Report { not_offered: Some(database.redact(error.into())), ..Report::default() };
    }
    let (mut report, mut failures) = (Report::default(), 0);
    let (mut unforeseen, mut catch_up) = (Vec::<Sighting>::new(), CATCH_UP);
    let deadline = time::now().saturating_add(plan.time.as_nanos() as u64);
    for schedule @ Schedule { anomaly, .. } in &catalogue::all(&database.table().forms()) {
        if !(plan.is_forbidden)(anomaly) && report.seen.iter().any(|it| it.anomaly == *anomaly) {
            continue;
        }
        if !schedule.is_essential && time::now() > deadline {
            report.out_of_time += 1;
            continue;
        }
        let outcome = match failures < MOST_FAILURES && !(plan.is_interrupted)() {
            true => attempt(&mut sessions, schedule, plan, &mut catch_up).await,
            false => Err(Setback::Undecided("the command was interrupted".to_owned())),
        };
        match outcome {
            Ok([provoked, forbidden]) => {
                report.run += 1;
                report.tried.insert(anomaly);
                report.seen.extend(provoked);
                unforeseen
                    .extend(forbidden.filter(|new| unforeseen.iter().all(|it| it.anomaly != new.anomaly)));
            }
            Err(Setback::Refused(why)) => drop(report.refused.insert(database.redact(why))),
            Err(Setback::Undecided(why)) => {
                failures += 1;
                report.undecided.insert(anomaly);
                report.reason.get_or_insert(database.redact(why));
            }
        }
    }
    // A schedule that was written for its anomaly is the clearer evidence.
    let is_named = |it: &Sighting| it.anomaly != NO_SERIAL_ORDER;
    let has_proof = report.seen.iter().any(|it| is_named(it) && (plan.is_forbidden)(it.anomaly));
    report.seen.extend(unforeseen.into_iter().filter(|it| !has_proof || it.anomaly == LOST));
    // A weak level has many results without a serial order. Any anomaly that has a name says as much.
    let says_as_much =
        |it: &Sighting| (plan.is_forbidden)(it.anomaly) || !(plan.is_forbidden)(NO_SERIAL_ORDER);
    if report.seen.iter().any(|it| is_named(it) && says_as_much(it)) {
        report.seen.retain(is_named);
    }
    report
}

enum Setback {
    Refused(String),
    Undecided(String),
}

/// Runs a schedule, and again if something other than isolation got in its way. Returns what it provoked, and what
/// the claimed model forbids of its results.
async fn attempt(
    sessions: &mut Sessions<'_>,
    schedule: &Schedule,
    plan: &Plan<'_>,
    catch_up: &mut Duration,
) -> Result<[Option<Sighting>; 2], Setback> {
    let mut why = String::new();
    for pause in ATTEMPTS {
        let mut trace = sessions.run(schedule, pause).await;
        if !matches!(outcome::of(schedule, &trace), Outcome::Failed(_)) {
            await_final_table(sessions, &mut trace, plan, catch_up).await?;
        }
        let sighting = |anomaly, title: &str| Sighting {
            anomaly,
            title: title.to_owned(),
            variant: schedule.variant.clone(),
            read_only: schedule.has_plain_reader(),
            sql: sessions.script(plan.settings).render(&trace),
        };
        let provoked = match outcome::of(schedule, &trace) {
            Outcome::Prevented => None,
            Outcome::Happened => Some(sighting(schedule.anomaly, schedule.title)),
            Outcome::NotSerial => Some(sighting(NO_SERIAL_ORDER, "no serial order gives these results")),
            Outcome::Failed(error) => match error.corruption() {
                Some(corruption) => return Ok([Some(sighting(corruption.anomaly, &corruption.error)), None]),
                None if error.cause == Cause::Invalid => return Err(Setback::Refused(error.into())),
                None if error.cause == Cause::Silent || (plan.is_interrupted)() => {
                    return Err(Setback::Undecided(error.into()));
                }
                None => {
                    why = error.into();
                    continue;
                }
            },
        };
        let forbidden = dependencies::violation(&trace, trace.end.as_ref().ok(), plan.is_forbidden);
        let title = |anomaly| match anomaly {
            LOST => "the table does not end with what was committed",
            _ => "every explanation of these results has this anomaly or a worse one",
        };
        return Ok([provoked, forbidden.map(|anomaly| sighting(anomaly, title(anomaly)))]);
    }
    Err(Setback::Undecided(why))
}

/// Repeats the final read while it adds a violation, since a proxy may send it to a replica. Once that has been in
/// vain, the level has failed, and no time is left in `catch_up`.
async fn await_final_table(
    sessions: &mut Sessions<'_>,
    trace: &mut Trace,
    plan: &Plan<'_>,
    catch_up: &mut Duration,
) -> Result<(), Setback> {
    let deadline = time::now() + catch_up.as_nanos() as u64;
    let of_statements = dependencies::violation(trace, None, plan.is_forbidden);
    while dependencies::violation(trace, trace.end.as_ref().ok(), plan.is_forbidden) != of_statements {
        if (plan.is_interrupted)() {
            return Err(Setback::Undecided("the command was interrupted".to_owned()));
        }
        if time::now() >= deadline {
            if !catch_up.is_zero() && trace.end.as_ref().is_ok_and(Vec::is_empty) {
                return Err(Setback::Undecided("the final read lacks even the initial rows".to_owned()));
            }
            *catch_up = Duration::ZERO;
            break;
        }
        time::sleep(Duration::from_millis(20)).await;
        trace.end = sessions.read_again().await;
    }
    Ok(())
}
