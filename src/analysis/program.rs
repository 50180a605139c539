//! `workload.check`: a user's program as a [`Checker`]. Only a well-formed verdict from a program
//! that ended normally counts; anything else is unknown.

use crate::operations::last_reads::is_final;
use checkers::{Anomaly, Budget, Checker, History, Validity, Verdict, properties::Ending};
use hosts::secrets::mask;
use serde::Deserialize;
use serde_json::{Map, Value as Json};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    process::{Command, Output},
    time::Duration,
};

pub(crate) const NAME: &str = "check";
/// In the stats of a verdict that is not the program's own.
pub(crate) const NO_VERDICT: &str = "no_verdict";
/// The most anomalies that are kept, and the most characters of each text.
const MOST: usize = 1000;

pub(crate) struct Program<'a> {
    pub(crate) command: &'a [String],
    /// The file of the history that is checked.
    pub(crate) history: &'a Path,
    pub(crate) limit: Duration,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Printed {
    valid: Validity,
    reason: Option<String>,
    anomalies: Option<Vec<PrintedAnomaly>>,
    stats: Option<Map<String, Json>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "an anomaly with a `message`")]
struct PrintedAnomaly {
    name: Option<String>,
    message: String,
    /// The `index` of any line of each operation.
    #[serde(default)]
    operations: Vec<u64>,
    #[serde(default)]
    details: Json,
}

impl Checker for Program<'_> {
    fn name(&self) -> &str {
        NAME
    }

    fn check(&self, history: &History, _: &Budget) -> Verdict {
        let mut command = Command::new("sh");
        // A program that reads its standard input must not find an empty, valid history there.
        command.args(["-c", r#"exec "$@" "$0" < "$0""#]);
        command.arg(std::path::absolute(self.history).unwrap_or(self.history.into())).args(self.command);
        let verdict = hosts::program::output(&mut command, self.limit)
            .map_err(|why| format!("{why} (the time limit is `bounds.check`, or --time-limit of `check`)"))
            .and_then(|output| verdict(&output, history).map_err(|why| why + &tail(&output.stderr)));
        verdict.map(|verdict| given_ending(verdict, history)).unwrap_or_else(|why| {
            let mut verdict =
                Verdict::unknown(NAME, format!("`{}` gave no verdict: {why}", self.command.join(" ")));
            verdict.stats.insert(NO_VERDICT.to_owned(), true.into());
            verdict
        })
    }
}

/// The anomalies that a read showed before the final reads, so that waiting would not have resolved them.
pub(super) fn before_final_reads(verdict: &Verdict, history: &History) -> Vec<Anomaly> {
    let Some(all) = history.paired().ok().filter(|_| !verdict.anomalies.is_empty()) else { return vec![] };
    let reads: BTreeSet<String> = all.iter().filter(is_final).map(|read| read.op.f().to_owned()).collect();
    let is_earlier = |anomaly: &&Anomaly| {
        let operations = || anomaly.operations.iter().map(|id| all.get(*id));
        operations().all(|o| !is_final(&o)) && operations().any(|o| reads.contains(o.op.f()))
    };
    verdict.anomalies.iter().filter(is_earlier).cloned().collect()
}

/// A program cannot tell what is lost from what is late, so the tester does that by how the final reads ended.
fn given_ending(mut verdict: Verdict, history: &History) -> Verdict {
    if verdict.validity != Validity::Invalid {
        return verdict;
    }
    let (ending, earlier) = (Ending::of(history), before_final_reads(&verdict, history));
    match ending.why_no_proof() {
        Some(why) if earlier.is_empty() => {
            let objection = &verdict.anomalies[0].message;
            let reason = format!("the program objects ({objection}), but effects may only be late: {why}");
            Verdict { stats: verdict.stats, ..Verdict::unknown(NAME, reason) }
        }
        Some(_) => Verdict { stats: verdict.stats, ..Verdict::from_anomalies(NAME, earlier) },
        None => {
            let wait = ending.wait().filter(|_| earlier.is_empty());
            verdict.reason.iter_mut().zip(wait).for_each(|(reason, wait)| *reason += &format!(". {wait}."));
            verdict
        }
    }
}

fn verdict(output: &Output, history: &History) -> Result<Verdict, String> {
    let text = String::from_utf8_lossy(&output.stdout);
    let printed = parse(text.trim_start_matches('\u{feff}').trim());
    let printed = match (output.status.code(), printed) {
        (Some(0), printed) => printed?,
        (Some(1), Ok(printed)) if printed.valid == Validity::Invalid => printed,
        (Some(2), Ok(printed)) if printed.valid == Validity::Unknown => printed,
        _ => return Err(format!("it ended with {}", hosts::program::ended(output.status))),
    };
    let (found, reason) = (printed.anomalies.unwrap_or_default(), printed.reason.map(|reason| cut(&reason)));
    let mut verdict = match printed.valid {
        Validity::Invalid if found.is_empty() => {
            let message = reason.clone().unwrap_or_else(|| "the program gave no details".to_owned());
            Verdict::from_anomalies(NAME, [Anomaly::new("invariant-violated", message, [])])
        }
        Validity::Invalid => Verdict::from_anomalies(NAME, anomalies(found, history)?),
        _ if !found.is_empty() => return Err("it lists anomalies, but `valid` is not false".to_owned()),
        Validity::Unknown => Verdict::unknown(NAME, "the program gave no reason"),
        Validity::Valid => Verdict::valid(NAME),
    };
    verdict.reason = reason.or(verdict.reason);
    // Reports interpret some names of stats and details, so the program's own are kept apart.
    verdict.stats.extend(printed.stats.map(|stats| ("program".to_owned(), stats.into())));
    Ok(verdict)
}

/// The whole output, or else its last line.
fn parse(text: &str) -> Result<Printed, String> {
    let (before, last) = text.rsplit_once('\n').unwrap_or(("", text));
    let is_verdict =
        |line: &str| serde_json::from_str::<Json>(line).is_ok_and(|json| json.get("valid").is_some());
    let json = serde_json::from_str::<Map<_, _>>(text).or_else(|_| serde_json::from_str(last));
    let json = json
        .map_err(|_| format!("it printed `{}`, not a JSON object such as {{\"valid\": true}}", cut(last)))?;
    if is_verdict(last) && before.lines().any(is_verdict) {
        return Err("it printed more than one verdict".to_owned());
    }
    Printed::deserialize(masked(Json::Object(json))).map_err(|error| format!("in its output: {error}"))
}

fn anomalies(found: Vec<PrintedAnomaly>, history: &History) -> Result<Vec<Anomaly>, String> {
    let mut ids: BTreeMap<u64, Option<usize>> =
        found.iter().take(MOST).flat_map(|anomaly| &anomaly.operations).map(|index| (*index, None)).collect();
    for operation in history.paired().map_err(|error| error.to_string())?.iter() {
        for index in [Some(operation.call_index), operation.ret_index].into_iter().flatten() {
            ids.entry(index).and_modify(|id| *id = Some(operation.id));
        }
    }
    let anomaly = |printed: PrintedAnomaly| {
        // The index of a fault's line names no operation.
        let mut operations: Vec<usize> = printed.operations.iter().filter_map(|index| ids[index]).collect();
        operations.sort_unstable();
        operations.dedup();
        let name = printed.name.map_or("invariant-violated".to_owned(), |name| cut(&name));
        let details = serde_json::json!({"program": printed.details});
        Anomaly { details, ..Anomaly::new(name, cut(&printed.message), operations) }
    };
    Ok(found.into_iter().take(MOST).map(anomaly).collect())
}

fn masked(json: Json) -> Json {
    match json {
        Json::String(text) => mask(&text).into(),
        Json::Array(items) => items.into_iter().map(masked).collect(),
        Json::Object(fields) => {
            fields.into_iter().map(|(name, field)| (mask(&name).into_owned(), masked(field))).collect()
        }
        other => other,
    }
}

/// Without secrets, and without the control characters that a terminal would obey.
fn cut(text: &str) -> String {
    mask(text).chars().take(MOST).map(|c| if c.is_control() && c != '\n' { ' ' } else { c }).collect()
}

fn tail(stderr: &[u8]) -> String {
    let text = String::from_utf8_lossy(stderr);
    let text = mask(&text);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(6)..].iter().map(|line| format!("\n    {}", cut(line))).collect()
}
