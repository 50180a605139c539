//! The one place that chooses keys: for runs, recordings, `preload` and `try`.
//!
//! Checkers assume that every key starts empty, and a key that is not empty may hold a user's record. Even a service
//! that Tribunal starts may use the user's database.
//!
//! ```text
//! reserve a random range ─ write its first key and read it back ─ read every key that the run may use
//! ```
//! A run keeps the keys 0, 1, 2 and so on if all of them are empty, since tests may name them. Otherwise, and on
//! servers that other runs may use too, it takes the random range. If the system has no such keys, it takes those small
//! ones that are empty.

mod claim;
mod first_write;
mod probe;
mod reused;
mod unrelated;
mod vacancy;

use super::{NoProgress, Tenancy, Trial, script, warm_up};
use crate::{
    adapter::{exchange::Status, hooks::MappingCheck},
    exit::Refused,
    runner::{
        key_layout::{KeyLayout, keys_of},
        worker::{HOLD_BACK, Shared},
    },
    scenario::{Test, plan::stream, system::Data},
    time::sleep,
};
use anyhow::{Result, bail};
use checkers::transactions::Phenomenon;
pub(crate) use claim::Claim;
use first_write::{FirstWrite, PATIENCE, Proof};
use nemesis::{AnyKind, Notice};
pub(crate) use probe::{Probe, Sent};
pub(super) use reused::are_out_of_range;
use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
};
pub(super) use vacancy::Reads;
use vacancy::{Demand, Found, Look, search};
use workloads::Asker;

/// The rate that is assumed for a closed loop. Its keys are read for a share of its time, so this is only a bound.
const FASTEST: f64 = 200_000.0;
/// How many operations are drawn to see how quickly a generator uses up keys.
const DRAWS: usize = 1_000;

/// The keys of a run.
#[derive(Default)]
pub(crate) struct Allocation {
    pub(crate) layout: KeyLayout,
    /// The values up to this one may have been used.
    pub(crate) last_value: i64,
    /// The allocator's operations that are now in the history.
    pub(crate) recorded: Vec<Sent>,
    /// A key after which there are a few that nothing uses. They have not been read.
    pub(crate) unused: i64,
    pub(crate) warning: Option<String>,
}

impl Allocation {
    /// Makes the run's operations use these keys.
    pub(crate) fn install(&self, test: &Test, shared: &Shared) {
        let mut generator = test.generator();
        generator.keys().into_iter().for_each(|keys| keys.skip_values(self.last_value));
        shared.arrivals.use_generator(self.layout.apply(generator));
    }
}

/// The run must be made again on new nodes, which then get no random key.
#[derive(Debug, thiserror::Error)]
#[error(
    "a node has exited or panicked after a request for the key {0}, so the test starts again with small keys only"
)]
pub(crate) struct NeedsSmallKeys(i64);

/// What is known about the system's keys.
#[derive(Clone, Copy, PartialEq)]
enum Keyspace {
    /// Only the runs write to it: its nodes start empty, or its clients add a prefix.
    Private,
    /// It takes any key.
    Open,
    /// It does not take the random keys, for example because `init` prepares a few.
    Small,
}

/// Chooses keys in two steps, between which `preload` may write.
pub(crate) struct Allocator<'a> {
    trial: &'a Trial,
    shared: &'a Shared,
    test: &'a Test,
    mapping: Option<&'a dyn MappingCheck>,
    reads: Option<Reads<'a>>,
    demand: Demand,
    keyspace: Keyspace,
    random: Range<i64>,
    /// The operations on the first random key.
    sent: Vec<Sent>,
    /// Whether that key has been written, and whether that has been read back.
    is_written: bool,
    is_proven: bool,
    last_value: i64,
}

impl<'a> Allocator<'a> {
    /// The first step. The caller needs `spare` keys beyond those of the load.
    pub(crate) async fn begin(trial: &'a Trial, shared: &'a Shared, spare: usize) -> Result<Allocator<'a>> {
        let test = &trial.plan.scenario;
        let profile = test.profile();
        let is_fresh = profile.data == Data::Fresh && !test.is_deployed();
        let mut this = Allocator {
            trial,
            shared,
            test,
            mapping: warm_up::mapping(trial, shared),
            reads: Reads::of(trial),
            demand: demand(test, spare),
            keyspace: if is_fresh || profile.has_key_prefix { Keyspace::Private } else { Keyspace::Open },
            random: 0..0,
            sent: Vec::new(),
            is_written: false,
            is_proven: false,
            last_value: 0,
        };
        // It also tells which responses lack the fields that the test reads.
        this.mapping.inspect(|mapping| mapping.start(shared.workload));
        let has_keys = test.workload().is_relocatable() && !this.has_workload(&["echo"]);
        if has_keys && this.keyspace == Keyspace::Open && trial.tenancy != Tenancy::Later {
            let tried = this.try_random_key().await;
            if (tried.is_err() || this.keyspace == Keyspace::Small) && this.has_upset_node().await {
                test.context.has_small_keys.store(true, Relaxed);
                bail!(NeedsSmallKeys(this.random.start));
            }
            tried?;
        }
        Ok(this)
    }

    /// Whether a node has exited or panicked since it got a random key, as one with an array of a few keys does.
    async fn has_upset_node(&self) -> bool {
        let test = self.test;
        if test.context.has_small_keys.load(Relaxed) || !test.has_own_nodes() || test.is_deployed() {
            return false;
        }
        let logs = self.trial.logs.iter().filter_map(|log| std::fs::read(log).ok());
        !self.trial.defendant.deaths().await.is_empty()
            || logs.into_iter().any(|log| test.logs.finds_any(&log))
    }

    fn has_workload(&self, names: &[&str]) -> bool {
        self.test.own_operations().is_none() && names.contains(&self.shared.workload)
    }

    /// Whether an earlier run of the campaign has proved the mapping, so that nothing is written here.
    fn is_trusted(&self) -> bool {
        self.trial.options.trusts_mapping || self.trial.image.is_some()
    }

    /// The reads that show whether a key for `preload` is empty, unless there is no need or no way to know.
    pub(crate) fn reads_for_preload(&self) -> Option<&Reads<'a>> {
        self.reads.as_ref().filter(|reads| self.keyspace != Keyspace::Private && reads.are_modelled())
    }

    /// Whether `init` may have prepared the small keys of a system that cannot show whether they are empty.
    fn may_have_prepared_keys(&self) -> bool {
        self.trial.adapter.initializes()
            && !self.test.has_existing_nodes()
            && self.reads.as_ref().is_none_or(|reads| !reads.are_modelled())
    }

    fn reserve_range(&mut self) {
        let (claim, range) = Claim::random_range(2 * self.demand.wanted as i64 + 1_000);
        self.trial.claims.lock().push(claim);
        self.random = range;
    }

    /// Finds out whether the system takes random keys, and whether the test's reads show its writes.
    async fn try_random_key(&mut self) -> Result<()> {
        self.reserve_range();
        let is_known = self.test.context.has_small_keys.load(Relaxed) || self.may_have_prepared_keys();
        if is_known || !self.read_random_key().await? {
            self.keyspace = Keyspace::Small;
        }
        let is_needless = self.has_workload(&["unique-ids"]) && !unrelated::is_possible(self.test);
        if self.keyspace == Keyspace::Small || self.is_trusted() || is_needless {
            return Ok(());
        }
        let (test, reads) = (self.test, self.reads.as_ref());
        let mut first = FirstWrite::new(test, self.shared, self.random.start, 0);
        first.sent.extend(reads.and_then(|it| it.unwritten.clone()).unwrap_or_default().0);
        let mut proof = first.prove(reads, self.mapping).await;
        let mut last_value = first.last_value();
        if let (Proof::Unseen(look), Some(reads)) = (&proof, reads) {
            proof = self.explain_unseen(&mut first, reads, look.clone(), &mut last_value).await?;
        }
        if let Some(why) = script::unchecked_case(test, &first.sent).filter(|_| self.mapping.is_some()) {
            bail!(warm_up::refusal(why));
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
            let is_outage = first.sent.last().is_some_and(|sent| sent.exchange.status == Some(Status::Other));
            if reads.is_some_and(Reads::are_modelled) || !is_outage {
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
                reads.unwritten = Some(look);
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
    async fn refuse_unless_seen(&self, first: &mut FirstWrite<'_>, reads: &Reads<'_>) -> Result<Proof> {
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

    /// The second step.
    pub(crate) async fn finish(mut self) -> Result<Allocation> {
        let (trial, test) = (self.trial, self.test);
        let mut allocation = match self.keyspace {
            _ if !test.workload().is_relocatable() => {
                let outlives = test.is_deployed() || test.profile().data == Data::Persistent;
                let warning = "data that an earlier run left in the system would be reported as a violation";
                Allocation { warning: outlives.then(|| warning.to_owned()), ..Allocation::default() }
            }
            _ if self.has_workload(&["echo"])
                || self.has_workload(&["unique-ids"]) && self.sent.is_empty() =>
            {
                Allocation::default()
            }
            keyspace if trial.tenancy == Tenancy::Later => {
                reused::choose(trial, self.shared, keyspace == Keyspace::Private).await?
            }
            Keyspace::Private => Allocation::default(),
            _ if self.has_workload(&["unique-ids"]) => Allocation::default(),
            Keyspace::Open => match self.choose_among_all().await {
                Some(allocation) => allocation,
                None => self.choose_among_small().await?,
            },
            Keyspace::Small => self.choose_among_small().await?,
        };
        allocation.last_value = allocation.last_value.max(self.last_value);
        allocation.unused = if self.random.is_empty() { 1_000 } else { self.random.end - 100 };
        allocation.install(test, self.shared);
        // A program or an invariant may look at all data.
        let sees_all =
            test.check_command().is_some() || test.own_operations().is_some_and(|it| it.has_invariants());
        let is_used = |sent: &Sent| keys_of(&sent.op).contains(&allocation.layout.key(0));
        let is_keyless = self.reads.is_none() || sees_all;
        if self.is_written && (is_keyless || self.sent.iter().any(is_used)) {
            for sent in &self.sent {
                sent.record(self.shared).await;
            }
            allocation.recorded = self.sent;
            self.mapping.and_then(MappingCheck::take_suspicion_of_keys);
        } else {
            // The random key may have given responses that the run's keys never give.
            self.mapping.inspect(|mapping| mapping.start(self.shared.workload));
        }
        trial.notes.lock().keys = allocation.layout.clone();
        Ok(allocation)
    }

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
    async fn choose_among_all(&self) -> Option<Allocation> {
        let first = self.random.start;
        let Some(reads) = &self.reads else {
            return Some(Allocation { layout: KeyLayout::from(first), ..Allocation::default() });
        };
        let mut in_use = None;
        let has_init = self.trial.adapter.initializes();
        let may_be_small = (has_init || !self.test.has_existing_nodes()) && reads.are_harmless();
        if may_be_small && (self.is_proven || self.is_trusted()) && !self.is_shared(reads).await {
            // Any doubt about a small key is a reason to take the random ones. But `init` may have made the first keys
            // what is to be tested, and those then respond alike.
            let zero =
                reads.look(&mut Probe::new(self.shared, self.sent.last().map_or(0, |it| it.node)), 0).await;
            let is_prepared = |look: &Look| {
                has_init
                    && reads.has_empty_results(look)
                    && !look.lacks_fields()
                    && look.without_key() == zero.without_key()
            };
            let is_unwritten = |look: &Look| {
                reads.is_empty(look) && reads.unwritten.iter().all(|it| look.resembles(it))
                    || is_prepared(look)
            };
            let found = self.search(0..first, &is_unwritten, true).await;
            match found.in_use {
                None => {
                    let layout = KeyLayout { checked: found.empty, rest: first + 1 };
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
            warning = Some(format!(
                "this run's keys start at {first}, so any keys that `init` prepares are not tested"
            ));
        }
        let rest = checked.last().map_or(first, |last| last + 1);
        Some(Allocation { layout: KeyLayout { checked, rest }, warning, ..Allocation::default() })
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

    /// The keys of a system that has only small ones.
    async fn choose_among_small(&mut self) -> Result<Allocation> {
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
            if self.reads.is_none() {
                self.try_small_key(0).await?;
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
        let statuses = Vec::from_iter(
            first.iter().take(self.demand.least).filter(|it| reads.has_empty_results(it)).map(Look::statuses),
        );
        first.retain(|look| reads.has_empty_results(look));
        let alike = |look: &Look| {
            first.iter().chain(&unwritten).filter(|it| it.without_key() == look.without_key()).count()
        };
        let most_common =
            statuses.iter().rev().max_by_key(|one| statuses.iter().filter(|it| it == one).count());
        let has_other_status = |look: &Look| most_common.is_some_and(|it| *it != look.statuses());
        let is_empty = |look: &Look| {
            reads.is_empty(look)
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
        self.try_small_key(found.empty[0]).await?;
        test.context.has_small_keys.store(true, Relaxed);
        // The keys after those may be in use.
        let layout = KeyLayout { checked: found.empty, rest: self.random.start + 1 };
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

/// How many keys a test needs, with some to spare.
fn demand(test: &Test, spare: usize) -> Demand {
    let (load, mut generator) = (&test.load, test.generator());
    let highest = |ops: &[checkers::Op]| ops.iter().flat_map(keys_of).max().map_or(1, |key| key as usize + 1);
    let (least, per_operation) = match generator.keys().map(|keys| (keys.all().count(), keys.ops_per_key())) {
        // Each of the up to four parts of a transaction counts towards `ops-per-key`.
        Some((keys, each)) => (keys, if test.operations() == ["txn"] { 4.0 } else { 1.0 } / f64::from(each)),
        None => {
            let (least, mut rng) = (highest(&generator.final_ops()), stream(0, "keys"));
            let asker = Asker { process: 0, node: "", due_ns: 0 };
            let drawn = Vec::from_iter((0..DRAWS).map(|_| generator.next(&asker, &mut rng)));
            (least, highest(&drawn).saturating_sub(least) as f64 / DRAWS as f64)
        }
    };
    let surges = |plan: nemesis::Plan<_>| -> f64 {
        plan.faults().filter_map(nemesis::Planned::surge).map(|it| it.factor - 1.0).sum()
    };
    // A load may be lengthened, and faults may retire keys.
    let margin = if test.context.default_time_limit.is_some() { 4.0 } else { 2.0 };
    let seconds = margin * load.time_limit.0.as_secs_f64() * (1.0 + test.plan().map_or(0.0, surges));
    let rate = if load.rate > 0.0 { load.rate } else { FASTEST };
    let further = (rate * seconds * per_operation) as usize;
    let retired = if further > 0 || retires_at_faults(test) { 4 * least.min(16) } else { 0 };
    // With as many clients, reading a key takes no longer than an operation of a closed loop.
    let time = if load.rate > 0.0 { u64::MAX } else { (seconds * per_operation * 1e9) as u64 };
    Demand { least, wanted: least + further + retired + spare, time }
}

/// A warning, if the load has used all keys that were seen to be empty, and so could not replace them.
pub(super) fn exhaustion(trial: &Trial, shared: &Shared) -> Option<String> {
    let count = trial.notes.lock().keys.checked.len();
    shared.arrivals.has_exhausted_keys().then(|| {
        format!(
            "only {count} keys were seen to be empty before the load, so some were used beyond `ops-per-key`"
        )
    })
}

/// If a claim allows old reads, only a register's final read can show a loss, and any write before it would hide that.
fn retires_at_faults(test: &Test) -> bool {
    test.isolation_claim().is_some_and(|it| !it.forbids(Phenomenon::GSingleRealtime))
        && test.workload().checkers().contains(&"rw-register")
}

/// Retires keys when a fault begins, and before it is healed.
pub(super) fn retire_at_faults(test: &Test, shared: &Arc<Shared>) -> impl Fn(&Notice<AnyKind>) + use<> {
    let (applies, shared) = (retires_at_faults(test), Arc::downgrade(shared));
    move |notice| {
        if applies && matches!(notice.phase, "started" | "stop") {
            shared.upgrade().inspect(|shared| shared.arrivals.retire_keys());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn enough_keys_are_read_for_the_whole_load() {
        for workload in ["register", "set", "counter", "append", "wr", "long-fork", "g-set", "bank"] {
            let test = format!("{{workload: {workload}, load: {{rate: 100, time-limit: 30s}}}}");
            let test = crate::installed::parse("test", &test).unwrap();
            let (mut generator, mut rng) = (test.generator(), stream(1, "keys"));
            let asker = Asker { process: 0, node: "n1", due_ns: 0 };
            let used =
                (0..3000).flat_map(|_| keys_of(&generator.next(&asker, &mut rng))).max().unwrap() as usize;
            let wanted = demand(&test, 0).wanted;
            assert!(used < wanted && wanted < 60 + 6 * used, "{workload}: {used} of {wanted}");
        }
    }
}
