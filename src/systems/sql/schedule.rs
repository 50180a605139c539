//! Fixed schedules of two or three sessions. Each provokes one anomaly at the first attempt, where a random load
//! needs luck.
//!
//! ```text
//! catalogue ─▶ sessions: send the steps in order ─▶ trace ─▶ outcome ─▶ script, if the anomaly happened
//! ```

mod catalogue;
mod outcome;
mod script;
mod sessions;
mod step;
#[cfg(test)]
mod tests;
mod waits;

pub(crate) use self::{catalogue::OTV, outcome::NO_SERIAL_ORDER};
use self::{catalogue::Schedule, outcome::Outcome, sessions::Sessions};
use super::{Database, connection::Cause};
use crate::time;
use serde::Serialize;
use std::{collections::BTreeSet, time::Duration};

/// For each attempt at a schedule, the time that a replica gets to catch up before and after it.
const ATTEMPTS: [Duration; 3] = [Duration::ZERO, Duration::from_millis(100), Duration::from_secs(1)];
/// After so many schedules without an outcome, the others are not tried.
const MOST_FAILURES: usize = 4;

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
            true => attempt(&mut sessions, schedule, plan).await,
            false => Err(Setback::Undecided("the command was interrupted".to_owned())),
        };
        match outcome {
            Ok(sighting) => {
                report.run += 1;
                report.tried.insert(anomaly);
                report.seen.extend(sighting);
            }
            Err(Setback::Refused(why)) => drop(report.refused.insert(database.redact(why))),
            Err(Setback::Undecided(why)) => {
                failures += 1;
                report.undecided.insert(anomaly);
                report.reason.get_or_insert(database.redact(why));
            }
        }
    }
    // A weak level has many such results, and they add nothing to the anomalies that have a name.
    if report.seen.iter().any(|it| it.anomaly != NO_SERIAL_ORDER) {
        report.seen.retain(|it| it.anomaly != NO_SERIAL_ORDER);
    }
    report
}

enum Setback {
    Refused(String),
    Undecided(String),
}

/// Runs a schedule, and again if something other than isolation got in its way.
async fn attempt(
    sessions: &mut Sessions<'_>,
    schedule: &Schedule,
    plan: &Plan<'_>,
) -> Result<Option<Sighting>, Setback> {
    let mut why = String::new();
    for pause in ATTEMPTS {
        let trace = sessions.run(schedule, pause).await;
        let (anomaly, title) = match outcome::of(schedule, &trace) {
            Outcome::Prevented => return Ok(None),
            Outcome::Happened => (schedule.anomaly, schedule.title.to_owned()),
            Outcome::NotSerial => (NO_SERIAL_ORDER, "no serial order gives these results".to_owned()),
            Outcome::Failed(error) => match error.corruption() {
                Some(corruption) => (corruption.anomaly, corruption.error),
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
        let sql = sessions.script(plan.settings).render(&trace);
        return Ok(Some(Sighting {
            anomaly,
            title,
            variant: schedule.variant.clone(),
            read_only: schedule.has_plain_reader(),
            sql,
        }));
    }
    Err(Setback::Undecided(why))
}
