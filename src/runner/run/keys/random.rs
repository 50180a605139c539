//! The allocator's first step: finds out on a random key which keys the system takes, and whether the test's reads
//! show its writes.

use super::{
    Allocator, Claim, Keyspace,
    first_write::{FirstWrite, PATIENCE, Proof},
    messages,
    probe::{Probe, Sent},
    unrelated,
    vacancy::{Look, Reads},
};
use crate::{
    adapter::{exchange::Status, hooks::MappingCheck},
    runner::{
        run::{NoProgress, script, warm_up},
        worker::HOLD_BACK,
    },
    time::sleep,
};
use anyhow::{Result, bail};
use std::sync::atomic::Ordering::Relaxed;

impl Allocator<'_> {
    fn reserve_range(&mut self) {
        let (claim, range) = Claim::random_range(2 * self.demand.wanted as i64 + 1_000);
        self.trial.claims.lock().push(claim);
        self.random = range;
    }

    /// Finds out whether the system takes random keys, and whether the test's reads show its writes.
    pub(super) async fn try_random_key(&mut self) -> Result<()> {
        self.reserve_range();
        let may_be_prepared = self.may_have_prepared_keys();
        let is_known =
            self.test.context.has_small_keys.load(Relaxed) || may_be_prepared && !self.prefers_random_keys();
        if is_known || !self.read_random_key().await? {
            self.keyspace = Keyspace::Small;
        }
        let is_needless = self.has_workload(&["unique-ids"]) && !unrelated::is_possible(self.test);
        if self.keyspace == Keyspace::Small || self.is_trusted() || is_needless {
            return Ok(());
        }
        let (test, reads) = (self.test, self.reads.as_ref());
        let mut first = FirstWrite::new(test, self.shared, self.random.start, self.last_value);
        first.sent.extend(reads.and_then(|it| it.unwritten.clone()).unwrap_or_default().0);
        let mut proof = first.prove(reads, self.mapping).await;
        let mut last_value = first.last_value();
        if let (Proof::Unseen(look), Some(reads)) = (&proof, reads) {
            proof = self.explain_unseen(&mut first, reads, look.clone(), &mut last_value).await?;
        }
        if let Some(why) = script::unchecked_case(test, &first.sent).filter(|_| self.mapping.is_some()) {
            bail!(warm_up::refusal(why));
        }
        if may_be_prepared {
            proof = match proof {
                Proof::Accepted if reads.is_none() => {
                    messages::prove_delivery(test, &mut first, self.mapping).await
                }
                Proof::Accepted | Proof::Unseen(_) => Proof::Rejected,
                other => other,
            };
            last_value = last_value.max(first.last_value());
        }
        if matches!(proof, Proof::ReadBack | Proof::Accepted) && unrelated::is_possible(test) {
            unrelated::refuse(test, &mut first, reads).await?;
        }
        first.release(first.acknowledged().and_then(|sent| sent.process)).await;
        if let Proof::Rejected = proof {
            // A write with an unclassified success, such as 202, may have an effect that no read has shown.
            if let Some(why) = self.mapping.and_then(MappingCheck::unclassified_success) {
                bail!(warm_up::refusal(why));
            }
            // A system that is only not ready yet must not get the small keys unread.
            let is_outage = (first.sent.last()).is_some_and(|sent| {
                matches!(sent.exchange.status, Some(Status::InternalError | Status::Other))
            });
            self.needs_existing_keys = first.sent.last().is_some_and(Sent::is_not_found);
            if reads.is_some_and(Reads::are_modelled) || !is_outage || may_be_prepared {
                self.keyspace = Keyspace::Small;
            }
        }
        self.is_written = !matches!(proof, Proof::Rejected | Proof::NotNeeded);
        self.is_proven = matches!(proof, Proof::ReadBack | Proof::NotNeeded);
        (self.sent, self.last_value) = (std::mem::take(&mut first.sent), last_value);
        Ok(())
    }

    /// Waits until the system serves reads. Returns whether a random key reads as empty.
    async fn read_random_key(&mut self) -> Result<bool> {
        let (shared, began) = (self.shared, self.shared.clock.now());
        let (mut probe, mut has_moved) = (Probe::new(shared, 0), false);
        while let Some(reads) = &mut self.reads {
            let look = reads.look(&mut probe, self.random.start).await;
            if reads.has_empty_results(&look) {
                let (key, look) = reads.emptiest(&mut probe, self.random.start, look).await;
                (self.random.start, reads.unwritten) = (key, Some(look));
                break;
            }
            if look.is_served() {
                if std::mem::replace(&mut has_moved, true) {
                    return Ok(false);
                }
                self.reserve_range();
                continue;
            }
            if self.test.has_own_nodes()
                && !self.test.is_deployed()
                && !self.trial.defendant.deaths().await.is_empty()
            {
                return Ok(false);
            }
            for key in [0, 1].into_iter().filter(|_| reads.are_harmless()) {
                if reads.look_once(&mut probe, key).await.is_served()
                    && !reads.look(&mut probe, self.random.start).await.is_served()
                {
                    self.needs_existing_keys = look.0.last().is_some_and(Sent::is_not_found);
                    return Ok(false);
                }
            }
            let mapping = self.mapping.filter(|_| reads.are_modelled());
            let mistake = mapping.and_then(|it| it.missing_key(&reads.names()).or_else(|| it.unusable()));
            match (mistake, shared.clock.now() - began) {
                (Some(why), PATIENCE..) => bail!(warm_up::refusal(why)),
                // A Rust adapter may refuse to read a missing key, and so may an operation without a model.
                (_, PATIENCE..) if mapping.is_none() => self.reads = None,
                (_, waited) if waited >= self.test.bounds.set_up.ns() => {
                    let read = look.0.last().map_or("read", |sent| sent.op.f());
                    let hint = format!(
                        "\n  keys are read before they are written, so a read of a missing key must succeed: name its \
                         status in `ok`, or correct the request{}",
                        script::NUMBERS
                    );
                    let has_response = look.0.iter().any(|sent| sent.exchange.response.is_some());
                    let why = warm_up::no_progress(self.trial, shared, &[read]);
                    bail!(NoProgress(why + if has_response { &hint } else { "" }));
                }
                _ => sleep(HOLD_BACK).await,
            }
        }
        Ok(true)
    }

    /// Tells apart the reasons why a write is not read back: prepared keys, a stale cache, lag, and a wrong mapping.
    async fn explain_unseen(
        &self,
        first: &mut FirstWrite<'_>,
        reads: &Reads<'_>,
        look: Look,
        last_value: &mut i64,
    ) -> Result<Proof> {
        let (test, unwritten) = (self.test, reads.unwritten.clone().unwrap_or_default());
        let is_late = test.is_eventual() || test.allows_late_effects();
        if look.resembles(&unwritten) && reads.are_harmless() {
            for key in [0, 1] {
                let small = reads.look(&mut first.probe, key).await;
                let is_prepared = match reads.are_modelled() {
                    true => reads.has_empty_results(&small) && !small.lacks_fields(),
                    false => small.is_served(),
                };
                if is_prepared && !small.resembles(&unwritten) {
                    return Ok(Proof::Rejected);
                }
            }
            // The first read may have put the empty result into a cache. The checker will report that.
            if self.demand.wanted > 1 && test.check_command().is_none() && !is_late && reads.are_modelled() {
                let mut second = FirstWrite::new(test, self.shared, self.random.end - 1, *last_value);
                let proof = second.prove(Some(reads), self.mapping).await;
                *last_value = second.last_value();
                if let Proof::ReadBack = proof {
                    return Ok(proof);
                }
            }
            // `init` may create the only keys whose writes take effect. The read has found the field, at least.
            let is_found =
                look.0.iter().all(|sent| sent.exchange.status.is_none_or(|it| it == Status::Success));
            let is_prepared = self.trial.adapter.initializes() && !test.has_existing_nodes();
            if is_prepared && is_found && !look.lacks_fields() && !is_late {
                return Ok(Proof::Rejected);
            }
        }
        if self.mapping.is_none() || !reads.are_modelled() {
            return Ok(Proof::Unseen(look));
        }
        self.refuse_unless_seen(first, reads).await
    }

    /// Waits for a write that lags. It may stay unseen only if effects are allowed to be late.
    pub(super) async fn refuse_unless_seen(
        &self,
        first: &mut FirstWrite<'_>,
        reads: &Reads<'_>,
    ) -> Result<Proof> {
        let (test, unwritten) = (self.test, reads.unwritten.clone().unwrap_or_default());
        let is_late = test.is_eventual() || test.allows_late_effects();
        let mistake = || self.mapping.and_then(|it| it.unusable().or_else(|| it.suspicion()));
        let limit = if mistake().is_some() { 0 } else { test.bounds.set_up.ns() };
        let Err(look) = first.await_effect(reads, limit, self.mapping).await else {
            return Ok(Proof::ReadBack);
        };
        let write = first.acknowledged().map(Sent::quoted).unwrap_or_default();
        match mistake() {
            Some(why) if !is_late || !look.resembles(&unwritten) => bail!(warm_up::refusal(why)),
            _ if is_late => Ok(Proof::Unseen(look)),
            _ => bail!(warm_up::refusal(format!(
                "a write has succeeded, but no read has shown it; check that both requests name the same object, and \
                 that `value` selects what was written. If they do, the system drops its writes{write}{}",
                look.quoted()
            ))),
        }
    }
}
