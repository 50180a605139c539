//! The one place that chooses keys: for runs, recordings, `preload` and `try`.
//!
//! Checkers assume that every key starts empty, and a key that is not empty may hold a user's record.
//!
//! ```text
//! reserve a random range ─ write its first key and read it back ─ read every key that the run may use
//! ```
//! A system that does not take those keys is refused. See [`Keyspace`] for the tests that get other ones.

mod claim;
mod demand;
mod earlier_content;
mod first_write;
mod fixed;
mod left_out;
mod messages;
mod overflow;
mod probe;
mod random;
mod reused;
mod small;
mod unrelated;
mod vacancy;

use super::{Tenancy, Trial, warm_up};
use crate::{
    adapter::hooks::{MappingCheck, is_read},
    exit::Refused,
    runner::{
        key_layout::{KeyLayout, keys_of},
        worker::Shared,
    },
    scenario::{Test, keyspace::Keyspace, life_cycle::FIRST_PRELOADED, system::Data},
};
use anyhow::Result;
use checkers::transactions::Phenomenon;
pub(crate) use claim::Claim;
use demand::demand;
use nemesis::{AnyKind, Notice};
pub(crate) use probe::{Probe, Sent};
pub(super) use random::way_to_small_keys;
pub(super) use reused::are_out_of_range;
use std::{
    ops::Range,
    sync::{Arc, OnceLock},
};
pub(super) use vacancy::Reads;
use vacancy::{Demand, Found};

/// How many keys at the end of the random range are left for `try`.
const UNUSED_KEYS: i64 = 100;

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

/// Chooses keys in two steps, between which `preload` may write.
pub(crate) struct Allocator<'a> {
    trial: &'a Trial,
    shared: &'a Shared,
    test: &'a Test,
    mapping: Option<&'a dyn MappingCheck>,
    reads: Option<Reads<'a>>,
    demand: Demand,
    keyspace: Keyspace,
    /// The keys of the random range. Its values follow them.
    random: Range<i64>,
    /// The operations on the first key.
    sent: Vec<Sent>,
    /// Whether that key has been written.
    is_written: bool,
    last_value: i64,
    /// The first fetch that has given no message.
    empty_fetch: OnceLock<Sent>,
}

impl<'a> Allocator<'a> {
    /// The first step. The caller needs `spare` keys beyond those of the load.
    pub(crate) async fn begin(trial: &'a Trial, shared: &'a Shared, spare: usize) -> Result<Allocator<'a>> {
        let test = &trial.plan.scenario;
        let mut this = Allocator {
            trial,
            shared,
            test,
            mapping: warm_up::mapping(trial, shared),
            reads: Reads::of(trial),
            demand: demand(test, &trial.options, spare),
            keyspace: test.keyspace(),
            random: 0..0,
            sent: Vec::new(),
            is_written: false,
            last_value: 0,
            empty_fetch: OnceLock::new(),
        };
        // It also tells which responses lack the fields that the test reads.
        this.mapping.inspect(|mapping| mapping.start(shared.workload));
        if this.keyspace == Keyspace::Random && this.has_keys() {
            match this.try_random_key().await {
                Err(error) if error.is::<Refused>() && test.allows_side_effects() => {
                    this.keyspace = Keyspace::Small;
                    this.last_value = 0;
                }
                tried => tried?,
            }
        }
        Ok(this)
    }

    fn has_keys(&self) -> bool {
        self.test.workload().is_relocatable() && !self.has_workload("echo")
    }

    fn has_workload(&self, name: &str) -> bool {
        self.test.own_operations().is_none() && self.shared.workload == name
    }

    /// Whether an earlier run of the campaign has proved the mapping, so that nothing is written here.
    fn is_trusted(&self) -> bool {
        self.trial.options.trusts_mapping
            || self.trial.image.is_some()
            || self.trial.tenancy == Tenancy::Later
    }

    /// Reserves a random range of this many numbers for the run.
    fn reserve(&self, count: i64) -> Range<i64> {
        let (claim, range) = Claim::random_range(count);
        self.trial.claims.lock().push(claim);
        range
    }

    /// The keys for `preload`, and the reads that show whether they are empty, if there is a need and a way to know.
    pub(super) fn for_preload(&self, count: i64) -> (Range<i64>, Option<&Reads<'a>>) {
        // A declared write may take a few unique values, which follow the keys.
        let mut first = FIRST_PRELOADED;
        if self.keyspace == Keyspace::Random {
            let (claim, range) = Claim::for_preload(4 * count);
            self.trial.claims.lock().push(claim);
            first = range.start;
        }
        let reads =
            self.reads.as_ref().filter(|reads| self.keyspace != Keyspace::Private && reads.are_modelled());
        (first..first + count, reads)
    }

    /// Why a search has found too few empty keys.
    fn shortage(&self, found: &Found) -> String {
        let look = found.left_out.values().next().cloned().unwrap_or_default();
        let names = self.reads.as_ref().map(Reads::names).unwrap_or_default();
        match self.mapping.and_then(|it| it.missing_key(&names).or_else(|| it.take_suspicion_of_keys())) {
            Some(why) => warm_up::refusal(why).0,
            None if look.is_served() => look.why_not_empty(self.test),
            None => format!(
                "too few keys can be read ({}): check the read, or lower `workload.keys`",
                look.brief()
            ),
        }
    }

    /// The second step.
    pub(crate) async fn finish(mut self) -> Result<Allocation> {
        let (trial, test) = (self.trial, self.test);
        let mut allocation = match self.keyspace {
            _ if !self.has_keys() => {
                let outlives = test.is_deployed() || test.profile().data == Data::Persistent;
                let may_be_accused = outlives && !test.workload().is_relocatable();
                let warning = "data that an earlier run left in the system would be reported as a violation";
                Allocation { warning: may_be_accused.then(|| warning.to_owned()), ..Allocation::default() }
            }
            Keyspace::Private if trial.tenancy == Tenancy::Later && !self.has_workload("unique-ids") => {
                reused::choose(trial, self.shared).await?
            }
            Keyspace::Private => Allocation::default(),
            Keyspace::Random => self.random_allocation().await?,
            Keyspace::Small => Allocation { layout: self.small_layout().await?, ..Allocation::default() },
        };
        allocation.last_value = allocation.last_value.max(self.last_value);
        allocation.unused = match self.keyspace {
            Keyspace::Random if self.has_keys() => self.random.end - UNUSED_KEYS,
            Keyspace::Private => 1_000,
            _ => self.reserve(UNUSED_KEYS).start,
        };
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
            // The first key may have given responses that the run's keys never give.
            self.mapping.inspect(|mapping| mapping.start(self.shared.workload));
        }
        trial.notes.lock().keys = allocation.layout.clone();
        Ok(allocation)
    }
}

/// The exits of the nodes that the run has started.
async fn deaths(trial: &Trial) -> Vec<String> {
    let test = &trial.plan.scenario;
    if test.has_own_nodes() && !test.is_deployed() { trial.defendant.deaths().await } else { Vec::new() }
}

fn exit_while_reading(deaths: &[String]) -> String {
    format!("a node has exited while the keys were read before the load\n{}", deaths.join("\n"))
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
