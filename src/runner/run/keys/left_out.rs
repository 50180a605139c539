//! A random key is left out for the sake of a user's record, but never to avoid a fault of the system.

use super::{
    Allocator,
    first_write::numbers,
    probe::Probe,
    vacancy::{Found, Look, Reads},
    way_to_small_keys,
};
use crate::{
    exit::Refused,
    runner::{
        doubt::{Cause, Doubt},
        worker::HOLD_BACK,
    },
    scenario::Test,
    time::sleep,
};
use checkers::Ret;

impl Allocator<'_> {
    /// Keeps the run from passing unless a record of the user's explains each such key. Returns a warning about those.
    pub(super) async fn account_for_left_out(
        &self,
        reads: &Reads<'_>,
        found: &Found,
    ) -> Result<Option<String>, Refused> {
        // A single object is every key's, and without a model results may differ for any reason.
        if found.left_out.is_empty() || found.empty.is_empty() || !reads.are_modelled() {
            return Ok(None);
        }
        let values = self.random.end + 1..=self.last_value;
        let is_own = |ret: &Ret| numbers(&ret.to_string()).any(|it| values.contains(&it));
        let mut all = found.left_out.values().flat_map(|look| &look.0);
        if let Some(read) = all.find(|sent| sent.result().is_some_and(is_own)) {
            return Err(self.refusal(format!("{} has returned what was written to another key", read.op)));
        }
        if let Some(doubt) = self.first_doubt(reads, found).await {
            self.trial.doubt(doubt);
            return Ok(None);
        }
        Ok(Some(format!(
            "{} of {} random keys did not read as empty before any write, and were left out",
            found.left_out.len(),
            found.left_out.len() + found.empty.len()
        )))
    }

    /// The doubt about the first key that has one. Reads without a result are repeated for all of `bounds.set-up`.
    async fn first_doubt(&self, reads: &Reads<'_>, found: &Found) -> Option<Doubt> {
        let (clock, mut probe) = (self.shared.clock, Probe::new(self.shared, 0));
        let deadline = clock.now().saturating_add(self.test.bounds.set_up.ns());
        for (key, first) in &found.left_out {
            let mut look = first.clone();
            while !look.is_served() && !reads.shows_record(&look) && clock.now() < deadline {
                // A system that serves no key any more has crashed or hangs, which the run will report.
                if !reads.look(&mut probe, found.empty[0]).await.is_served() {
                    return None;
                }
                sleep(HOLD_BACK).await;
                look = reads.look(&mut probe, *key).await;
            }
            if let Some(doubt) = doubt_about(self.test, reads, &look) {
                return Some(doubt);
            }
        }
        None
    }
}

/// Why the reads of a key that the run has not written may be wrong. No read tells a record from invented data.
pub(super) fn doubt_about(test: &Test, reads: &Reads<'_>, look: &Look) -> Option<Doubt> {
    let why = if !reads.are_modelled() || reads.has_empty_results(look) {
        return None;
    } else if !reads.shows_record(look) {
        format!(
            "some keys that nothing has written neither read as empty nor show a record, so they were not tested: {}{}",
            look.brief(),
            way_to_small_keys(test)
        )
    } else if test.has_records() {
        return None;
    } else {
        format!(
            "a random key that the run has not written is not empty: {}. If the system has records with such numbers, \
             of yours or of earlier runs, add `has-records: true` to `system`. Otherwise it returns data that nobody wrote",
            look.brief()
        )
    };
    Some(Doubt::new(Cause::System, why))
}
