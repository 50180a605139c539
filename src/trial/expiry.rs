//! Tells data that a fault has destroyed from data that expires, by a run without faults that leaves it alone as long.

use super::{Options, execute_with};
use crate::{
    runner::{
        doubt::{Cause, Doubt},
        options::{ExpiryCheck, RunOptions, Waits},
        progress::Progress,
        record::Record,
        run::Trial,
    },
    scenario::{NemesisSection, Test, retention::OldData},
};
use hosts::store::Store;
use nemesis::Span;
use std::{sync::Arc, time::Duration};
use workloads::WorkloadSpec;

/// How much longer the load of the check lasts than its witnesses rest, so that they are chosen and read.
const MARGIN: Duration = Duration::from_millis(1_500);

const ADVICE: &str = "so it may have expired; if the system drops old data by design, say after how long with \
                      `workload.expires-after`, or set that to 0s";

/// Turns what has vanished in a run into a doubt, unless it is known to stay without faults.
pub(super) async fn examine(
    trial: &Trial,
    record: &Record,
    store: &Store,
    options: &Options,
    progress: &Progress,
) {
    let ages = {
        let notes = trial.notes.lock();
        let preloaded = notes.preload_loss.as_ref().and_then(|loss| loss.vanished_after);
        [(OldData::Witness, notes.vanished.values().copied().min()), (OldData::Preloaded, preloaded)]
    };
    for (data, age) in ages.into_iter().filter_map(|(data, age)| Some((data, age?))) {
        if let Some(check) = &trial.options.expiry_check {
            check.seen.lock().learn(data, 0, true);
            continue;
        }
        let test = &trial.plan.scenario;
        let known = test.context.retention.lock().expires(data, age);
        let expires = match known {
            _ if record.all_faults().is_empty() => Some(true),
            // The test says how long data stays, and none that is older was read.
            _ if test.workload.expires_after.is_some() => Some(false),
            Some(expires) => Some(expires),
            None => {
                progress.phase("old data has vanished: checking whether it also does without faults");
                check(test, data, age, store, options).await
            }
        };
        let why = match expires {
            Some(false) => continue,
            Some(true) => format!("old data also vanishes without a fault or action, {ADVICE}"),
            None => {
                "old data has vanished, and a run without faults could not show whether it expires".to_owned()
            }
        };
        let mut notes = trial.notes.lock();
        match data {
            OldData::Witness => notes.expiry = Some(why),
            OldData::Preloaded => {
                let loss = notes.preload_loss.take().map(|loss| loss.in_words()).unwrap_or_default();
                notes.doubts.push(Doubt::new(Cause::System, format!("{loss}, but {why}")));
            }
        }
    }
}

/// Whether such data vanishes within so many nanoseconds, or `None` if none that old was read. The run is stored below
/// that of `store`.
async fn check(test: &Test, data: OldData, age: u64, store: &Store, options: &Options) -> Option<bool> {
    let mut test = test.clone();
    test.nemesis = NemesisSection::Named("none".to_owned());
    (test.context.drawn_plan, test.objectives) = Default::default();
    // Clients draw their operations ahead, so a key with only a few is often replaced before it can become a witness.
    test.workload.ops_per_key = test.workload.ops_per_key.max(WorkloadSpec::default().ops_per_key);
    let rest = age + age / 10;
    test.load.time_limit = Span(Duration::from_nanos(rest) + MARGIN);
    let check = Arc::new(ExpiryCheck { rest, seen: Default::default() });
    let of_run = RunOptions { expiry_check: Some(check.clone()), ..RunOptions::of_search(Waits::Short) };
    let options = Options { store: store.file("replays"), quiet: true, fail_fast: false, ..options.clone() };
    Box::pin(execute_with(&test, &options, &of_run, None)).await.ok()?;
    let seen = check.seen.lock();
    let expires = seen.expires(data, age)?;
    let known = if !expires && seen.expires(data, rest).is_none() { age } else { rest };
    test.context.retention.lock().learn(data, known, expires);
    Some(expires)
}
