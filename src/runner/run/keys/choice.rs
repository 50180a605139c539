//! The allocator's second step: chooses between the small keys and the random range, and finds the empty ones there.

use super::{
    Allocation, Allocator, Claim, Keyspace, claim,
    first_write::{FirstWrite, Proof},
    probe::{Probe, Sent},
    unrelated,
    vacancy::{Found, Look, Reads, search},
};
use crate::{
    adapter::exchange::Status,
    exit::Refused,
    runner::{
        key_layout::KeyLayout,
        run::{NoProgress, script, warm_up},
        worker::HOLD_BACK,
    },
    scenario::system::Data,
    time::sleep,
};
use anyhow::{Result, anyhow, bail};
use std::{ops::Range, sync::atomic::Ordering::Relaxed};

impl Allocator<'_> {
    async fn search(
        &self,
        keys: Range<i64>,
        is_empty: &(dyn Fn(&Look) -> bool + Sync),
        strict: bool,
    ) -> Found {
        let Some(reads) = &self.reads else { return Found::default() };
        search(self.shared, reads, (keys, self.demand), (is_empty, strict)).await
    }

    /// The keys of a system that takes any. `None` if it turns out to have too few, as when a template maps them to
    /// a few names.
    pub(super) async fn choose_among_all(&self) -> Option<Allocation> {
        let first = self.random.start;
        let has_init = self.trial.adapter.initializes();
        let untested =
            format!("this run's keys start at {first}, so any keys that `init` prepares are not tested");
        let Some(reads) = &self.reads else {
            let warning = has_init.then_some(untested);
            return Some(Allocation { layout: KeyLayout::from(first), warning, ..Allocation::default() });
        };
        let mut in_use = None;
        let may_be_small =
            (has_init || !self.test.has_existing_nodes()) && reads.are_harmless() && !self.may_hide_records();
        if may_be_small && (self.is_proven || self.is_trusted()) && !self.is_shared(reads).await {
            // Any doubt about a small key is a reason to take the random ones. But `init` may have made the first keys
            // what is to be tested, and those then respond alike.
            let zero =
                reads.look(&mut Probe::new(self.shared, self.sent.last().map_or(0, |it| it.node)), 0).await;
            let profile = self.test.profile();
            let is_own_data = profile.prepares_small_keys
                || !profile.may_front_users_data && !self.test.has_existing_nodes();
            let is_prepared = |look: &Look| {
                has_init
                    && reads.has_empty_results(look)
                    && !look.lacks_fields()
                    && look.is_alike(&zero)
                    && (is_own_data || self.has_no_other_content(look))
            };
            let is_unwritten = |look: &Look| {
                reads.is_empty(look) && reads.unwritten.iter().all(|it| look.resembles(it))
                    || is_prepared(look)
            };
            let found = self.search(0..first, &is_unwritten, true).await;
            match found.in_use {
                None => {
                    let layout = KeyLayout::new(found.empty, first + 1);
                    return Some(Allocation { layout, ..Allocation::default() });
                }
                Some((_, look)) => {
                    in_use = Some(look).filter(|look| look.is_served() && !reads.is_empty(look))
                }
            }
        }
        // The first key stays in the range, since a service with a single object has no other.
        let own = i64::from(self.is_written);
        let found =
            self.search(first + own..self.random.end - 100, &|look| reads.is_empty(look), false).await;
        let mut checked = Vec::from_iter((first..first + own).chain(found.empty));
        let is_own =
            |look: &Look| self.sent.last().zip(look.0.last()).is_some_and(|(a, b)| a.result() == b.result());
        let earlier = in_use.filter(|look| checked.len() > 1 || !is_own(look));
        let mut warning = earlier.map(|look| {
            format!("the system held earlier data ({}), so this run's keys start at {first}", look.brief())
        });
        if checked.len() < self.demand.least {
            checked.clear();
            // Without a model, results may differ for any reason.
            if reads.are_modelled() {
                return None;
            }
        }
        if has_init && warning.is_none() && checked.len() > 1 {
            warning = Some(untested);
        }
        let rest = checked.last().map_or(first, |last| last + 1);
        Some(Allocation { layout: KeyLayout::new(checked, rest), warning, ..Allocation::default() })
    }

    /// Whether a client program may read a user's record as empty, with nothing in the test to need the small keys.
    /// It shows only its result, so a record with other fields cannot be recognised.
    fn may_hide_records(&self) -> bool {
        let (test, profile) = (self.test, self.test.profile());
        let may_have_records =
            profile.may_front_users_data || test.has_existing_nodes() && !profile.prepares_small_keys;
        // A checker program may look at the small keys only.
        profile.client_programs && may_have_records && test.check_command().is_none()
    }

    /// Whether the first write of another run of this machine can be seen here.
    async fn is_shared(&self, reads: &Reads<'_>) -> bool {
        let home = self.sent.last().map_or(0, |sent| sent.node);
        let mut probe = Probe::new(self.shared, home);
        for key in claim::first_keys_in_use().into_iter().filter(|key| *key != self.random.start) {
            if !reads.is_empty(&reads.look(&mut probe, key).await) {
                return true;
            }
        }
        false
    }

    /// The keys of a system that has only small ones. If a node has exited meanwhile, that is reported instead of
    /// the refusal that its failed reads have caused.
    pub(super) async fn choose_among_small(&mut self) -> Result<Allocation> {
        let chosen = self.find_small_keys().await;
        if chosen.is_ok() || !self.test.has_own_nodes() || self.test.is_deployed() {
            return chosen;
        }
        let deaths = self.trial.defendant.deaths().await;
        if deaths.is_empty() {
            return chosen;
        }
        let why =
            format!("a node has exited while the keys were read before the load\n{}", deaths.join("\n"));
        // A system with only a few keys may have been asked for one that the load would not use, so its exit is no finding.
        Err(if self.keyspace == Keyspace::Open { NoProgress(why).into() } else { anyhow!(why) })
    }

    async fn find_small_keys(&mut self) -> Result<Allocation> {
        let test = self.test;
        if test.has_existing_nodes() {
            let why =
                "this system takes only small keys, and another run is using them: run one test at a time";
            let claim = Claim::small_keys(&test.system.addresses()).ok_or(Refused(why.to_owned()))?;
            self.trial.claims.lock().push(claim);
        }
        let Some(reads) = self.reads.as_mut().filter(|reads| reads.are_modelled()) else {
            // Nothing could show that the small keys of a deployment are free.
            if test.has_existing_nodes() {
                return Ok(Allocation {
                    layout: KeyLayout::from(self.random.start + 1),
                    ..Allocation::default()
                });
            }
            match &self.reads {
                None => {
                    self.refuse_other_messages().await?;
                    self.try_small_key(0).await?;
                }
                // An earlier run has looked, and may have changed them since.
                Some(_) if test.context.has_small_keys.load(Relaxed) => {}
                Some(reads) => self.refuse_unequal_records(reads).await?,
            }
            test.context.has_small_keys.store(true, Relaxed);
            return Ok(Allocation::default());
        };
        let (unwritten, began) = (reads.unwritten.take(), self.shared.clock.now());
        let Some(reads) = &self.reads else { return Ok(Allocation::default()) };
        let mut probe = Probe::new(self.shared, 0);
        // A run that knows of the small keys has not waited for the system yet.
        while self.shared.clock.now() - began < test.bounds.set_up.ns()
            && !reads.look(&mut probe, 0).await.is_served()
            && !reads.look(&mut probe, 1).await.is_served()
        {
            sleep(HOLD_BACK).await;
        }
        // No write has been read back, so an empty result may come from a record with other fields. Records differ
        // from each other, while empty keys respond alike.
        let mut first = Vec::new();
        for key in 0..self.demand.least.min(8) as i64 + 2 {
            first.push(reads.look_once(&mut probe, key).await);
        }
        drop(probe);
        // If some empty key does not lack the fields, those that do are records.
        let may_lack = first.iter().all(|it| it.lacks_fields() || !reads.has_empty_results(it));
        let may_be_empty = |look: &Look| reads.has_empty_results(look) && (may_lack || !look.lacks_fields());
        let statuses = Vec::from_iter(
            first.iter().take(self.demand.least).filter(|it| may_be_empty(it)).map(Look::statuses),
        );
        first.retain(|look| may_be_empty(look));
        let alike = |look: &Look| first.iter().chain(&unwritten).filter(|it| it.is_alike(look)).count();
        let most_common =
            statuses.iter().rev().max_by_key(|one| statuses.iter().filter(|it| it == one).count());
        let has_other_status = |look: &Look| most_common.is_some_and(|it| *it != look.statuses());
        let is_empty = |look: &Look| {
            reads.is_empty(look)
                && may_be_empty(look)
                && !has_other_status(look)
                && (!look.lacks_fields() || alike(look) > 1 || first.len() == 1)
        };
        let found = self.search(0..self.random.start, &is_empty, false).await;
        if found.empty.len() < self.demand.least {
            let warning = Some(self.too_few_keys(found.in_use)?);
            return Ok(Allocation {
                layout: KeyLayout::from(self.random.start),
                warning,
                ..Allocation::default()
            });
        }
        if let Some(empty) = first.iter().find(|look| is_empty(look)) {
            self.refuse_empty_records(empty, found.in_use.as_ref().map(|(_, look)| look))?;
        }
        self.try_small_key(found.empty[0]).await?;
        test.context.has_small_keys.store(true, Relaxed);
        // The keys after those may be in use.
        let layout = KeyLayout::new(found.empty, self.random.start + 1);
        Ok(Allocation { layout, ..Allocation::default() })
    }

    /// Makes the first write again, before any other small key is touched.
    async fn try_small_key(&mut self, key: i64) -> Result<()> {
        let (test, reads) = (self.test, self.reads.as_ref());
        if self.is_trusted() || self.mapping.is_none() {
            return Ok(());
        }
        self.mapping.inspect(|mapping| mapping.start(self.shared.workload));
        let mut first = FirstWrite::new(test, self.shared, key, self.last_value);
        let proof = first.prove(reads, self.mapping).await;
        let is_rejected = |sent: &&Sent| matches!(sent.exchange.status, Some(Status::Rejection(_)));
        match (&proof, first.sent.last().filter(is_rejected), reads) {
            (Proof::Rejected, Some(last), _) if first.acknowledged().is_none() => {
                bail!(warm_up::refusal(format!(
                    "every `{}` is rejected: check its path, its headers and its body{}{}",
                    last.op.f(),
                    script::NUMBERS,
                    last.quoted()
                )))
            }
            (Proof::Unseen(_), _, Some(reads)) => {
                self.refuse_unless_seen(&mut first, reads).await.map(drop)?
            }
            (Proof::ReadBack | Proof::Accepted, ..) if unrelated::is_possible(test) => {
                unrelated::refuse(test, &mut first, reads).await?;
            }
            _ => {}
        }
        first.release(first.acknowledged().and_then(|sent| sent.process)).await;
        (self.last_value, self.is_written) = (first.last_value(), true);
        self.sent = std::mem::take(&mut first.sent);
        Ok(())
    }

    /// Refuses the run, or returns a warning.
    fn too_few_keys(&self, in_use: Option<(i64, Look)>) -> Result<String> {
        let (test, look) = (self.test, in_use.map(|(_, look)| look).unwrap_or_default());
        let names = self.reads.as_ref().map(Reads::names).unwrap_or_default();
        let mistake =
            self.mapping.and_then(|it| it.missing_key(&names).or_else(|| it.take_suspicion_of_keys()));
        if let Some(why) = mistake {
            bail!(warm_up::refusal(why));
        }
        let why = format!(
            "keys are not empty before any write ({}): clear the system's data, or check that the mapping passes the \
             key and reads a missing key as {}",
            look.brief(),
            if test.own_operations().is_some() { "the model does in its `initial` state" } else { "nil" }
        );
        // A Rust adapter's caller expects results, and its system may really invent values.
        if self.trial.hooks.mapping().is_some()
            || test.is_deployed()
            || test.profile().data == Data::Persistent
        {
            bail!(Refused(why + &look.quoted()));
        }
        Ok(why)
    }
}
