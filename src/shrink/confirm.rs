//! Measures how often a test's file shows the anomaly. A search may take shortcuts, but this reads the file as
//! `tribunal run` does, and counts a failure only once the test's own waits have been kept.

use super::{Rate, related_sighting, trials::Trials};
use crate::{
    campaign::{RunSummary, Symptom},
    lab::Claim,
    runner::options::{RunOptions, Waits},
    scenario::Test,
};
use std::{collections::BTreeSet, time::Duration};

/// A campaign waits during a confirmation. Once the file of a cluster has had so many runs, it waits only so long.
const ENOUGH: (u32, Duration) = (3, Duration::from_secs(30));

/// How the runs of a file ended. A run without a verdict did not reproduce the anomaly.
#[derive(Default)]
pub(super) struct Confirmation {
    /// Of the runs that `tribunal run` would have made alike.
    pub(super) exact: Rate,
    /// Of the replays after the first failure, if those waited less.
    pub(super) shorter: Rate,
    /// The latest exact run that failed.
    pub(super) failed: Option<RunSummary>,
    /// Whether runs that were due were not made.
    pub(super) is_cut_short: bool,
    /// All that the failed runs showed.
    pub(super) symptoms: BTreeSet<Symptom>,
}

impl Confirmation {
    pub(super) fn runs(&self) -> u32 {
        self.exact.runs + self.shorter.runs
    }
}

/// The time that an exact run needs beyond the runs of the search.
pub(super) fn further_wait(trials: &Trials<'_>) -> Duration {
    if trials.original.waits == Waits::Short { trials.original.test.loss_wait().0 } else { Duration::ZERO }
}

/// Runs the file of a test as often as the limits ask and allow, with nothing else running.
pub(super) fn confirm(trials: &mut Trials<'_>, test: &Test) -> Confirmation {
    let (mut all, wanted) = (Confirmation::default(), trials.limits.confirmations);
    let file = trials.lab.write(test, "").map_err(|error| error.to_string());
    let test = match file.and_then(|file| trials.lab.read(&file, test)) {
        Ok(test) => test,
        Err(why) => {
            trials.lab.say(&format!("the test file cannot be run, so it is not confirmed: {why}"));
            return Confirmation { exact: Rate { failures: 0, runs: wanted }, ..all };
        }
    };
    let (_alone, began) = (trials.lab.claim(Claim::Alone), trials.lab.elapsed());
    while all.runs() < wanted {
        let is_enough = all.runs() >= ENOUGH.0 && trials.lab.elapsed() >= began + ENOUGH.1;
        if is_enough
            && trials.between.is_some()
            && (test.nemesis.rounds().is_some() || test.has_replicas() && all.exact.failures == all.runs())
        {
            break;
        }
        let may_shorten = all.failed.is_some() && trials.original.waits == Waits::Short;
        let (waits, reserve, why) = match may_shorten {
            true => (Waits::Short, Duration::ZERO, "replaying"),
            false => (Waits::Full, further_wait(trials), "confirming"),
        };
        let options =
            RunOptions { waits, ends_at_divergence: trials.seeks_divergence(), ..RunOptions::default() };
        let seeded = trials.fits(&test, reserve).then(|| trials.seeded(&test, None));
        let Some((run, _)) = seeded.and_then(|test| trials.run(&test, &options, why)) else {
            all.is_cut_short = true;
            break;
        };
        let is_exact = !run.settling.is_shortened();
        let has_failed = related_sighting(&run, &trials.original.sighting.symptom).is_some();
        let rate = if is_exact { &mut all.exact } else { &mut all.shorter };
        rate.runs += 1;
        rate.failures += u32::from(has_failed);
        all.symptoms.extend(run.sightings.iter().filter(|_| has_failed).map(|seen| seen.symptom.clone()));
        all.failed = (has_failed && is_exact).then_some(run).or(all.failed);
    }
    all
}
