//! The keys 0, 1, 2 and so on, for a test with `allow-side-effects`. Checkers still need those that are empty.

use super::{
    Allocator, Claim,
    first_write::{FirstWrite, Proof},
    probe::Probe,
    unrelated,
    vacancy::search,
};
use crate::{
    exit::Refused,
    runner::{key_layout::KeyLayout, worker::HOLD_BACK},
    time::sleep,
};
use anyhow::{Result, bail};

impl Allocator<'_> {
    pub(super) async fn small_layout(&mut self) -> Result<KeyLayout> {
        let test = self.test;
        if test.has_existing_nodes() {
            let why = "with `allow-side-effects` all runs use the same keys, and another run is using them: run one \
                       test at a time";
            let claim = Claim::small_keys(&test.system.addresses()).ok_or(Refused(why.to_owned()))?;
            self.trial.claims.lock().push(claim);
        }
        // Without a model, nothing says which keys are empty, and what looks like a read may be a `clear`.
        self.reads.take_if(|reads| !reads.are_modelled());
        let Some(reads) = &self.reads else {
            self.refuse_other_messages(0..self.demand.wanted as i64, None).await?;
            self.try_small_key(0).await?;
            return Ok(KeyLayout::default());
        };
        let until = self.shared.clock.now().saturating_add(test.bounds.set_up.ns());
        let mut probe = Probe::new(self.shared, 0);
        while self.shared.clock.now() < until
            && !reads.look(&mut probe, 0).await.is_served()
            && !reads.look(&mut probe, 1).await.is_served()
        {
            sleep(HOLD_BACK).await;
        }
        drop(probe);
        let found = search(self.shared, reads, 0..i64::MAX, self.demand).await;
        if found.empty.len() < self.demand.least {
            // A system with only a few keys may have been asked for one that the load would not use, so its exit is no finding.
            let deaths = super::deaths(self.trial).await;
            bail!(Refused(if deaths.is_empty() {
                self.shortage(&found)
            } else {
                super::exit_while_reading(&deaths)
            }));
        }
        self.try_small_key(found.empty[0]).await?;
        // The keys after those may be in use.
        Ok(KeyLayout::new(found.empty, self.reserve(2 * self.demand.wanted as i64).start))
    }

    /// Makes the first write, before any other small key is changed.
    async fn try_small_key(&mut self, key: i64) -> Result<()> {
        let (test, reads) = (self.test, self.reads.as_ref());
        // Its suspicions may quote the keys that were passed over.
        self.mapping.inspect(|mapping| mapping.start(self.shared.workload));
        if self.is_trusted() || self.mapping.is_none() {
            return Ok(());
        }
        let mut first = FirstWrite::new(test, self.shared, key, self.last_value);
        match (first.prove(reads, self.mapping).await, reads) {
            (Proof::Rejected, _) if first.acknowledged().is_none() => return Err(self.rejection(&first)),
            (Proof::Unseen(_), Some(reads)) => self.refuse_unless_seen(&mut first, reads).await?,
            (Proof::ReadBack | Proof::Accepted, _) if unrelated::is_possible(test) => {
                unrelated::refuse(test, &mut first, reads).await?;
            }
            _ => {}
        }
        first.release(first.acknowledged().and_then(|sent| sent.process)).await;
        self.last_value = first.last_value();
        self.is_written = true;
        self.sent = std::mem::take(&mut first.sent);
        Ok(())
    }
}
