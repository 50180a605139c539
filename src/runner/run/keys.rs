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

mod choice;
mod claim;
mod demand;
mod first_write;
mod messages;
mod probe;
mod random_key;
mod records;
mod reused;
mod unrelated;
mod vacancy;

use super::{Tenancy, Trial, warm_up};
use crate::{
    adapter::hooks::{MappingCheck, is_read},
    runner::{
        key_layout::{KeyLayout, keys_of},
        worker::Shared,
    },
    scenario::{Test, system::Data},
};
use anyhow::{Result, bail};
use checkers::transactions::Phenomenon;
pub(crate) use claim::Claim;
use demand::demand;
use nemesis::{AnyKind, Notice};
pub(crate) use probe::{Probe, Sent};
pub(super) use reused::are_out_of_range;
use std::{
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
};
use vacancy::Demand;
pub(super) use vacancy::Reads;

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
    /// The node that has taken the allocator's write.
    pub(crate) writer: Option<usize>,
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
    /// Whether the system has said that it has no record for the random key, and has created none.
    needs_existing_keys: bool,
    last_value: i64,
    /// The start of the random range of values, or 0.
    values_above: i64,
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
            demand: demand(test, &trial.options, spare),
            keyspace: if is_fresh || profile.has_key_prefix { Keyspace::Private } else { Keyspace::Open },
            random: 0..0,
            sent: Vec::new(),
            is_written: false,
            is_proven: false,
            needs_existing_keys: false,
            last_value: 0,
            values_above: 0,
        };
        // It also tells which responses lack the fields that the test reads.
        this.mapping.inspect(|mapping| mapping.start(shared.workload));
        let has_keys = test.workload().is_relocatable() && !this.has_workload(&["echo"]);
        if has_keys && this.keyspace == Keyspace::Open && this.may_take_values_for_ids() {
            let (claim, range) = Claim::random_range(this.demand.values as i64);
            trial.claims.lock().push(claim);
            (this.values_above, this.last_value) = (range.start, range.start);
        }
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

    /// Whether a small value could name a user's record, or one of another run.
    fn may_take_values_for_ids(&self) -> bool {
        let test = self.test;
        let has_elements = match test.own_operations() {
            Some(own) => own.rules().iter().any(|rule| rule.has_unique_value()),
            None if workloads::counter::is_counter(self.shared.workload) => false,
            None => test.operations().iter().any(|f| ["add", "enqueue", "send"].contains(f)),
        };
        has_elements && test.profile().uses_values_as_ids && !test.context.has_small_values.load(Relaxed)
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

    /// Whether a random key is tried in spite of that, because the small keys may be the user's. It must be possible to
    /// see that the write has had an effect.
    fn prefers_random_keys(&self) -> bool {
        let (test, profile) = (self.test, self.test.profile());
        match &self.reads {
            Some(reads) => reads.are_harmless() && !profile.prepares_small_keys,
            None => {
                profile.may_front_users_data
                    && (test.own_operations().is_none() || messages::fetch(test, 0).is_some())
            }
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
            Keyspace::Open if self.has_prepared_records().await => self.choose_among_small().await?,
            Keyspace::Open => match self.choose_among_all().await {
                Some(allocation) => allocation,
                None => self.choose_among_small().await?,
            },
            Keyspace::Small => self.choose_among_small().await?,
        };
        if self.last_value < self.values_above {
            // The system has rejected the large value of the first write.
            test.context.has_small_values.store(true, Relaxed);
        } else if self.values_above > 0 {
            (allocation.layout.values_above, allocation.last_value) = (self.values_above, self.last_value);
        }
        allocation.last_value = allocation.last_value.max(self.last_value);
        allocation.unused = if self.random.is_empty() { 1_000 } else { self.random.end - 100 };
        allocation.writer = self.sent.last().map(|sent| sent.node).filter(|_| self.is_written);
        allocation.install(test, self.shared);
        // A program or an invariant may look at all data.
        let sees_all =
            test.check_command().is_some() || test.own_operations().is_some_and(|it| it.has_invariants());
        let is_used = |sent: &Sent| keys_of(&sent.op).contains(&allocation.layout.key(0));
        let is_keyless = self.reads.is_none() || sees_all;
        if self.is_written && (is_keyless || self.sent.iter().any(is_used)) {
            // A checker that expects each read to have all accounts must not get those of a single one.
            if test.generator().final_ops().iter().any(|op| keys_of(op).len() > 1) {
                self.sent.retain(|sent| !is_read(&sent.op));
            }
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
pub(super) fn retires_at_faults(test: &Test) -> bool {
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
