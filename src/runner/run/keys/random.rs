//! The keys of the random range: finds out whether the system takes them, and which of them are empty.

use super::{
    Allocation, Allocator, UNUSED_KEYS, claim, earlier_content,
    first_write::{FirstWrite, PATIENCE, Proof},
    fixed, left_out, overflow,
    probe::{Probe, Sent},
    unrelated,
    vacancy::{Look, Reads, search},
};
use crate::{
    adapter::{exchange::Status, hooks::MappingCheck},
    exit::Refused,
    runner::{
        key_layout::KeyLayout,
        run::{NoProgress, Tenancy, script, warm_up},
        worker::HOLD_BACK,
    },
    scenario::{
        Test,
        keyspace::{CONSENT, Keyspace},
    },
    time::sleep,
};
use anyhow::{Error, Result, bail};

/// The values of a range begin after a multiple of this, so that their last digits count from 1.
const BLOCK: i64 = 1_000;
/// The run is refused if so many candidates for its first key hold data.
const FIRST_KEYS: usize = 10;
/// For how many nanoseconds reads may be rejected before the key is taken to be the reason. An election may take that long.
const REJECTED_FOR: u64 = 10_000_000_000;

/// What to add to a message about a request that may only have failed because its numbers are random.
pub(in crate::runner::run) fn way_to_small_keys(test: &Test) -> String {
    if test.keyspace() != Keyspace::Random || test.allows_side_effects() {
        return String::new();
    }
    format!(
        "\n  keys and unique values are random numbers of ten digits, which keeps them away from your records. If the \
         system rejects such numbers, or the test needs keys that were prepared for it, {CONSENT}. The test then changes \
         the keys 0, 1, 2 and so on, so they must not be records that you need"
    )
}

impl Allocator<'_> {
    fn reserve_range(&mut self) {
        let keys =
            ((2 * self.demand.wanted as i64 + 2 * UNUSED_KEYS).min(claim::LONGEST / 2) / BLOCK + 1) * BLOCK;
        let first = self.reserve(keys + self.demand.values as i64).start;
        self.random = first..first + keys;
        self.last_value = self.random.end;
    }

    /// Finds out whether the system takes random keys and values, and whether the test's reads show its writes.
    pub(super) async fn try_random_key(&mut self) -> Result<()> {
        self.reserve_range();
        let (trial, key, is_trusted) = (self.trial, self.random.start, self.is_trusted());
        let exit = async {
            while super::deaths(trial).await.is_empty() {
                sleep(5 * HOLD_BACK).await;
            }
        };
        let tried = tokio::select! {
            biased;
            tried = self.read_and_write() => tried,
            () = exit, if !is_trusted => Err(NoProgress(String::new()).into()),
        };
        // A system with an array of a few keys exits, so an exit is a finding only once random keys are known to work.
        let deaths = if tried.is_err() && !is_trusted { super::deaths(trial).await } else { Vec::new() };
        if deaths.is_empty() {
            return tried;
        }
        if self.is_written {
            bail!(NoProgress(super::exit_while_reading(&deaths)));
        }
        let advice = way_to_small_keys(self.test);
        bail!(Refused(format!(
            "a node has exited at the first requests, for the key {key}\n{}{advice}",
            deaths.join("\n")
        )))
    }

    async fn read_and_write(&mut self) -> Result<()> {
        self.read_random_key().await?;
        if self.is_trusted() {
            return Ok(());
        }
        let (test, reads) = (self.test, self.reads.as_ref());
        fixed::refuse_destruction(test, self.trial.adapter.operations())?;
        if let Some(f) =
            test.own_operations().filter(|own| own.has_model()).and_then(|own| own.needs_small_values())
        {
            let why = format!(
                "`{f}` would never change the state, since the unique values are too large for the model"
            );
            bail!(Refused(why + &way_to_small_keys(test)));
        }
        if reads.is_none() {
            self.refuse_other_messages(self.random.start..self.random.start + 1, None).await?;
        }
        let mut first = FirstWrite::new(test, self.shared, self.random.start, self.last_value);
        first.sent.extend(reads.and_then(|it| it.unwritten.clone()).unwrap_or_default().0);
        let proof = first.prove(reads, self.mapping).await;
        self.is_written = first.acknowledged().is_some();
        let mut last_value = first.last_value();
        if let (Proof::Unseen(look), Some(reads)) = (&proof, reads) {
            self.explain_unseen(&mut first, reads, look, &mut last_value).await?;
        }
        if let Some(why) = script::unchecked_case(test, &first.sent).filter(|_| self.mapping.is_some()) {
            bail!(warm_up::refusal(why + &way_to_small_keys(test)));
        }
        if let Some(read) = first.altered_value().filter(|_| self.mapping.is_some()) {
            let write = first.acknowledged().map(Sent::quoted).unwrap_or_default();
            bail!(self.refusal(format!(
                "a read shows another number than was written; check that `value` selects what was written{write}{}",
                read.quoted()
            )));
        }
        match proof {
            Proof::Rejected => bail!(self.rejection(&first)),
            Proof::Accepted => self.prove_delivery(&mut first).await?,
            _ => {}
        }
        if matches!(proof, Proof::ReadBack | Proof::Accepted) && unrelated::is_possible(test) {
            unrelated::refuse(test, &mut first, reads).await?;
        }
        if self.mapping.is_some()
            && let Some(read) = overflow::find(test, &mut first).await
        {
            bail!(self.refusal(format!(
                "the system does not keep a sum of unique values beyond 32 bits{}",
                read.quoted()
            )));
        }
        first.release(first.acknowledged().and_then(|sent| sent.process)).await;
        self.is_written = !matches!(proof, Proof::NotNeeded);
        self.last_value = last_value.max(first.last_value());
        self.sent = std::mem::take(&mut first.sent);
        Ok(())
    }

    /// A refusal for something that a mistake in the mapping and random numbers can both cause.
    pub(super) fn refusal(&self, why: String) -> Refused {
        let unwritten = self.reads.as_ref().and_then(|it| it.unwritten.as_ref());
        let why = earlier_content::withhold(&why, unwritten.map_or(&[], |look| &look.0));
        warm_up::refusal(why + &way_to_small_keys(self.test))
    }

    /// Why no write has succeeded, or has had the result that the model expects.
    pub(super) fn rejection(&self, first: &FirstWrite<'_>) -> Error {
        // A write with an unclassified success, such as 202, may have an effect that no read has shown.
        if let Some(why) = self.mapping.and_then(MappingCheck::unclassified_success) {
            return warm_up::refusal(why).into();
        }
        match (first.acknowledged(), first.last_write()) {
            (Some(write), _) => {
                let why =
                    format!("`{}` does not return what the model expects of an empty key", write.op.f());
                self.refusal(why + &write.quoted()).into()
            }
            (None, Some(write)) if matches!(write.exchange.status, Some(Status::Rejection(_))) => {
                let why =
                    format!("every `{}` is rejected: check its path, its headers and its body", write.op.f());
                self.refusal(why + script::NUMBERS + &write.quoted()).into()
            }
            (None, write) => self.unserved(write, ""),
        }
    }

    /// The error for a request that has had no result for all of the set-up.
    fn unserved(&self, last: Option<&Sent>, advice: &str) -> Error {
        let why = warm_up::no_progress(self.trial, self.shared, &[last.map_or("write", |sent| sent.op.f())]);
        let answered = last.filter(|sent| sent.exchange.response.is_some());
        let why = why + if answered.is_some() { advice } else { "" };
        // Other responses are about the login or the state of the system, whatever the key is.
        let may_be_key = answered.is_some_and(|sent| match sent.exchange.status {
            Some(status) => status == Status::InternalError || sent.is_rejected(),
            None => self.test.profile().client_programs,
        });
        match may_be_key && !self.is_trusted() {
            true => Refused(why + &way_to_small_keys(self.test)).into(),
            // A Rust adapter shows no response.
            false if self.trial.hooks.mapping().is_none() => {
                NoProgress(why + &way_to_small_keys(self.test)).into()
            }
            false => NoProgress(why).into(),
        }
    }

    /// Waits until the system serves reads, and learns how it responds for a key that nothing has written.
    async fn read_random_key(&mut self) -> Result<()> {
        let (test, shared, began) = (self.test, self.shared, self.shared.clock.now());
        let is_later = self.trial.tenancy == Tenancy::Later;
        let limit = if is_later { test.bounds.heal.ns() } else { test.bounds.set_up.ns() };
        let is_trusted = self.is_trusted();
        let advice = "\n  keys are read before they are written, so a read of a missing key must succeed: name its status \
                      in `ok`, or correct the request"
            .to_owned()
            + script::NUMBERS;
        let (mut probe, mut in_use) = (Probe::new(shared, 0), 0);
        let mut doubt = None;
        while let Some(reads) = &mut self.reads {
            let look = reads.look(&mut probe, self.random.start).await;
            // Without a model, only a key that nothing has written shows what an empty one holds.
            let is_record = !reads.are_modelled() && !look.is_blank() && fixed::ignores_keys(test);
            if reads.has_empty_results(&look) && !is_record {
                let (key, look) = reads.emptiest(&mut probe, self.random.start, look).await;
                (self.random.start, reads.unwritten) = (key, Some(look));
                break;
            }
            if look.is_served() {
                in_use += 1;
                if in_use == FIRST_KEYS {
                    bail!(Refused(look.why_not_empty(test) + &way_to_small_keys(test)));
                }
                doubt = doubt.or_else(|| left_out::doubt_about(test, reads, &look));
                // Its suspicions quote what the key holds.
                self.mapping.inspect(|mapping| mapping.start(shared.workload));
                // The user's records may fill the whole range, or be scattered over all ranges.
                match in_use {
                    1 => self.reserve_range(),
                    _ => self.random.start += 1,
                }
                continue;
            }
            let (waited, read) = (shared.clock.now() - began, look.0.last());
            let mapping = self.mapping.filter(|_| reads.are_modelled());
            let mistake = mapping.and_then(|it| it.missing_key(&reads.names()).or_else(|| it.unusable()));
            match mistake {
                _ if waited < PATIENCE.min(limit) => {}
                // A Rust adapter may refuse to read a missing key, and so may an operation without a model.
                _ if mapping.is_none() => self.reads = None,
                _ if look.may_hold_data() => bail!(warm_up::refusal(look.why_unreadable())),
                Some(why) => bail!(self.refusal(why)),
                None if waited >= limit => bail!(self.unserved(read, &advice)),
                None if waited >= REJECTED_FOR && !is_trusted && read.is_some_and(Sent::is_rejected) => {
                    bail!(self.refusal(format!("every read is rejected{}{advice}", look.quoted())));
                }
                None => {}
            }
            sleep(HOLD_BACK).await;
        }
        if let Some(doubt) = doubt {
            self.trial.doubt(doubt);
        }
        Ok(())
    }

    /// Tells apart the reasons why a write is not read back: a stale cache, lag, prepared keys, and a wrong mapping.
    async fn explain_unseen(
        &self,
        first: &mut FirstWrite<'_>,
        reads: &Reads<'_>,
        look: &Look,
        last_value: &mut i64,
    ) -> Result<()> {
        let test = self.test;
        // Without a model, a read may rightly never change, as the total of some accounts does.
        let must_show = if reads.are_modelled() { self.mapping.is_some() } else { look.is_blank() };
        if !must_show && !self.trial.adapter.initializes() {
            return Ok(());
        }
        // The loss of a single write is for the checker to report.
        let proof = first.prove(Some(reads), self.mapping).await;
        *last_value = first.last_value();
        if let Proof::ReadBack = proof {
            return Ok(());
        }
        let is_late = test.is_eventual() || test.allows_late_effects();
        if is_late && self.refuse_unless_seen(first, reads).await.is_ok() {
            return Ok(());
        }
        // The first read may have put the empty result into a cache, which the checker will report. So this key
        // alone is written without a read.
        let may_be_cached = reads.are_modelled() && reads.is_empty(look);
        if may_be_cached && self.demand.wanted > 1 && test.check_command().is_none() {
            let mut second = FirstWrite::new(test, self.shared, self.random.end - 1, *last_value);
            let proof = second.prove(Some(reads), self.mapping).await;
            *last_value = second.last_value();
            if matches!(proof, Proof::ReadBack)
                || is_late && self.await_write(&mut second, reads).await.is_ok()
            {
                return Ok(());
            }
        }
        match is_late {
            true => Err(self.why_unseen(first, look).into()),
            false => self.refuse_unless_seen(first, reads).await,
        }
    }

    /// Waits for a write that lags, for as long as the final reads would.
    async fn await_write(&self, write: &mut FirstWrite<'_>, reads: &Reads<'_>) -> Result<(), Look> {
        let (test, clock) = (self.test, self.shared.clock);
        let until = clock.now().saturating_add(test.bounds.set_up.ns().max(test.loss_wait().ns()));
        loop {
            // A probe may be what makes writes visible, as a request to refresh an index does.
            let settled = self.trial.hooks.settled(self.trial.defendant.uncut()).await;
            let seen = write.await_effect(reads, PATIENCE, self.mapping).await;
            // A late write may be missing from its field until it arrives.
            let may_be_late =
                |look: &Look| reads.is_empty(look) && (test.is_eventual() || test.allows_late_effects());
            match &seen {
                Err(look) if clock.now() < until && (self.mistake().is_none() || may_be_late(look)) => {}
                // The system says that it still has work to do, and no loss is reported while it does.
                Err(look) if matches!(settled, Some(Err(_))) && reads.is_empty(look) => return Ok(()),
                _ => return seen,
            }
        }
    }

    pub(super) async fn refuse_unless_seen(
        &self,
        write: &mut FirstWrite<'_>,
        reads: &Reads<'_>,
    ) -> Result<()> {
        self.await_write(write, reads).await.map_err(|look| self.why_unseen(write, &look).into())
    }

    pub(super) fn mistake(&self) -> Option<String> {
        self.mapping.and_then(|it| it.unusable().or_else(|| it.suspicion()))
    }

    fn why_unseen(&self, write: &FirstWrite<'_>, look: &Look) -> Refused {
        let write = write.acknowledged().map(Sent::quoted).unwrap_or_default();
        self.refusal(self.mistake().unwrap_or(format!(
            "a write has succeeded, but no read has shown it; check that both requests name the same object, and that \
             `value` selects what was written. If they do, the system drops its writes, or needs a longer \
             `bounds.set-up`{write}{}",
            look.quoted()
        )))
    }

    /// The empty keys of the range.
    pub(super) async fn random_allocation(&self) -> Result<Allocation> {
        let (first, values_above) = (self.random.start, self.random.end);
        let layout = KeyLayout { checked: Vec::new(), rest: first, values_above };
        let unread = Allocation { layout, ..Allocation::default() };
        let Some(reads) = &self.reads else { return Ok(unread) };
        // The first key stays in the range, since a service with a single object has no other.
        let others = first + i64::from(self.is_written);
        let found = search(self.shared, reads, others..self.random.end - UNUSED_KEYS, self.demand).await;
        let checked = Vec::from_iter((first..others).chain(found.empty.iter().copied()));
        if let Some(last) = checked.last().filter(|_| checked.len() >= self.demand.least) {
            let warning = self.account_for_left_out(reads, &found).await?;
            let layout = KeyLayout { rest: last + 1, checked, values_above };
            return Ok(Allocation { layout, warning, ..Allocation::default() });
        }
        // Without a model, results may differ for any reason.
        if !reads.are_modelled() {
            return Ok(unread);
        }
        let why = self.shortage(&found) + &way_to_small_keys(self.test);
        let deaths = super::deaths(self.trial).await;
        Err(if deaths.is_empty() {
            Refused(why).into()
        } else {
            NoProgress(super::exit_while_reading(&deaths)).into()
        })
    }
}
