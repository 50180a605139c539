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
    time::sleep,
};
use checkers::Ret;

impl Allocator<'_> {
    /// Keeps the run from passing unless each such key has shown a record. Returns a warning about those.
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
        if let Some(look) = self.without_record(reads, found).await {
            let why = format!(
                "some keys that nothing has written neither read as empty nor show a record, so they were not tested: {}{}",
                look.brief(),
                way_to_small_keys(self.test)
            );
            self.trial.doubt(Doubt::new(Cause::System, why));
            return Ok(None);
        }
        Ok(Some(format!(
            "{} of {} random keys did not read as empty before any write, and were left out",
            found.left_out.len(),
            found.left_out.len() + found.empty.len()
        )))
    }

    /// The reads of the first key that gives a result without content, or none for all of `bounds.set-up`.
    async fn without_record(&self, reads: &Reads<'_>, found: &Found) -> Option<Look> {
        let (clock, mut probe) = (self.shared.clock, Probe::new(self.shared, 0));
        let deadline = clock.now().saturating_add(self.test.bounds.set_up.ns());
        for (key, first) in &found.left_out {
            let mut look = first.clone();
            while !reads.is_empty(&look) && !reads.shows_record(&look) {
                if look.is_served() || clock.now() >= deadline {
                    return Some(look);
                }
                // A system that serves no key any more has crashed or hangs, which the run will report.
                if !reads.look(&mut probe, found.empty[0]).await.is_served() {
                    return None;
                }
                sleep(HOLD_BACK).await;
                look = reads.look(&mut probe, *key).await;
            }
        }
        None
    }
}
