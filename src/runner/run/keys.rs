//! Gives a run keys of its own where a system holds data from an earlier one.
//!
//! Checkers assume that every key starts empty. Where data can outlive a run, the first keys are read
//! before the history begins; if they are in use, the workload counts its keys from a random number.

use super::{Earlier, NoProgress, Tenancy, Trial, earlier_data};
use crate::{
    adapter::{hooks::is_read, keys::shift},
    exit::Refused,
    operations::normalized,
    runner::worker::{self, HOLD_BACK, Shared, WARM_UP},
    scenario::{Test, system::Data},
    time::{sleep, timeout},
};
use anyhow::{Result, bail};
use checkers::{Op, Ret, Value, transactions::Phenomenon};
use nemesis::{AnyKind, Notice};
use rand::{Rng, RngExt};
use std::sync::Arc;
use workloads::{Asker, Generator, Outcome, WorkloadSpec};

/// How many keys are read.
const PROBED: u32 = 8;
/// The same for a declared model, in which a key that was used may be in its initial state again.
const PROBED_DECLARED: u32 = 64;
/// The same for the user's requests to nodes that exist already, where any key may hold the user's data.
const PROBED_EXISTING: u32 = 1024;
/// After this many nanoseconds no further node is tried.
const PATIENCE: u64 = 5_000_000_000;
/// First keys are multiples of this below 2^31, so that they fit a 32-bit column.
const STRIDE: i64 = 10_000;
/// The keys and the values of each run on a reused cluster begin this far above those of the run before.
const PER_RUN: i64 = 1_000_000;

enum Found {
    Empty,
    /// The read that returned data.
    Data(String),
    /// The workload has no read without side effects, or no node served one, or there are too many keys to read.
    Unknown,
}

/// Moves the workload to unused keys if it must. Returns a warning that says so.
pub(super) async fn choose(trial: &Trial, shared: &Shared) -> Result<Option<String>> {
    let scenario = &trial.plan.scenario;
    let (data, workload) = (scenario.profile().data, scenario.workload());
    let is_reused = trial.tenancy == Tenancy::Later;
    let outlives = scenario.is_deployed() || data == Data::Persistent || is_reused;
    if !workload.is_relocatable() {
        let warning = "data that an earlier run left in the system would be reported as a violation";
        return Ok(outlives.then(|| warning.to_owned()));
    }
    if !outlives && data == Data::Fresh
        || scenario.own_operations().is_none() && ["unique-ids", "echo"].contains(&shared.workload)
    {
        return Ok(None);
    }
    if is_reused {
        let first = i64::from(trial.earlier.runs) * PER_RUN;
        let mut inner = scenario.generator();
        // An application may take a value for the id of an order, whatever its key.
        inner.keys().into_iter().for_each(|keys| keys.skip_values(first));
        // The warm-up checks the model of declared operations that have no plain read.
        let cannot_look = scenario.own_operations().is_some() && inner.final_ops().is_empty();
        if !cannot_look {
            check_unused(trial, shared, first).await?;
        }
        shared.arrivals.use_generator(Box::new(Shifted { inner, first }));
        return Ok(None);
    }
    let mut found = match probe(shared, scenario, 0).await {
        Found::Data(read) => Some(read),
        Found::Unknown if outlives => None,
        _ => return Ok(None),
    };
    for _ in 0..3 {
        let first = rand::rng().random_range(100..200_000) * STRIDE;
        if let Found::Data(read) = probe(shared, scenario, first).await {
            found = Some(read);
            continue;
        }
        shared.arrivals.use_generator(Box::new(Shifted { inner: scenario.generator(), first }));
        trial.notes.lock().first_key = first;
        return Ok(found.map(|read| {
            format!("the system held earlier data ({read}), so this run's keys start at {first}")
        }));
    }
    let why = format!(
        "keys are not empty before any write ({}): clear the system's data, or check that the mapping passes the key \
         and reads a missing key as {}",
        found.unwrap_or_default(),
        if scenario.own_operations().is_some() { "the model does in its `initial` state" } else { "nil" }
    );
    // A Rust adapter's caller expects results, and its system may really invent values.
    if trial.hooks.mapping().is_some() || outlives { Err(Refused(why).into()) } else { Ok(Some(why)) }
}

/// Checks that a reused cluster has empty keys from `first` on.
async fn check_unused(trial: &Trial, shared: &Shared, first: i64) -> Result<()> {
    let (test, is_first_reuse) = (&trial.plan.scenario, trial.earlier.runs == 1);
    // A limit on keys must show at the first reuse, since it would later be taken for damage.
    let last = is_first_reuse.then_some(i64::from(Earlier::MOST_RUNS) * PER_RUN);
    let until = shared.clock.now().saturating_add(test.bounds.heal.ns());
    for from in [first].into_iter().chain(last) {
        let mut serves_old_keys = false;
        loop {
            match probe(shared, test, from).await {
                Found::Empty => break,
                Found::Data(read) => {
                    bail!(Refused(format!("keys that no run has written hold data ({read})")))
                }
                Found::Unknown if serves_old_keys => {
                    bail!(Refused(format!("the keys from {from} on are not served")))
                }
                Found::Unknown => sleep(HOLD_BACK).await,
            }
            serves_old_keys = is_first_reuse && earlier_data::is_served(trial, shared).await;
            if !serves_old_keys && shared.clock.now() >= until {
                bail!(NoProgress(format!(
                    "no read of the keys from {from} on was served for {}",
                    test.bounds.heal
                )));
            }
        }
    }
    Ok(())
}

/// Whether the operations that fail in a cluster's second run succeed with the keys and values of its first, as with
/// 16-bit columns. The run cannot go on afterwards.
pub(super) async fn are_out_of_range(trial: &Trial, shared: &Arc<Shared>) -> bool {
    // After a crash the history is checked, so it must not show the data of another run.
    if trial.earlier.runs != 1 || !trial.defendant.deaths().await.is_empty() {
        return false;
    }
    let (test, first) = (&trial.plan.scenario, trial.earlier.first_key);
    shared.arrivals.use_generator(Box::new(Shifted { inner: test.generator(), first }));
    worker::each_kind(shared.clone(), WARM_UP, &test.operations(), shared.clock.now() + PATIENCE)
        .await
        .is_empty()
}

/// If a claim allows old reads, only a register's final read can show a loss, and any write before it would hide that.
/// The result therefore retires keys when a fault begins, and before it is healed.
pub(super) fn retire_at_faults(test: &Test, shared: &Arc<Shared>) -> impl Fn(&Notice<AnyKind>) + use<> {
    let applies = test.isolation_claim().is_some_and(|it| !it.forbids(Phenomenon::GSingleRealtime))
        && test.workload().checkers().contains(&"rw-register")
        && !shares_keys_with_user(test);
    let shared = Arc::downgrade(shared);
    move |notice| {
        if applies && matches!(notice.phase, "started" | "stop") {
            shared.upgrade().inspect(|shared| shared.arrivals.retire_keys());
        }
    }
}

/// Whether a key that [`probe`] has not read may hold the user's data.
fn shares_keys_with_user(test: &Test) -> bool {
    test.has_existing_nodes() && !test.profile().any_workload
}

fn reachable_keys(test: &Test) -> u32 {
    let (load, spec) = (&test.load, test.workload.spec());
    let operations = if load.rate > 0.0 { load.rate } else { 10_000.0 } * load.time_limit.0.as_secs_f64();
    let added = |plan: nemesis::Plan<_>| {
        plan.faults().filter_map(nemesis::Planned::surge).map(|it| it.factor - 1.0).sum()
    };
    let operations = operations * (1.0 + test.plan().map_or(0.0, added));
    // Each of the up to four parts of a transaction counts towards `ops-per-key`.
    let uses = if test.operations() == ["txn"] { 4.0 * operations } else { operations };
    spec.keys.saturating_add((uses / f64::from(spec.ops_per_key)) as u32)
}

/// Reads the keys from `first` on, through the first node that serves them.
async fn probe(shared: &Shared, scenario: &Test, first: i64) -> Found {
    let (workload, spec, declared) =
        (scenario.workload(), &scenario.workload.spec(), scenario.own_operations());
    // Keys that the run cannot reach need not exist.
    let reached = reachable_keys(scenario);
    let is_exposed = shares_keys_with_user(scenario) && workload.generator(spec).keys().is_some();
    let keys = match () {
        () if is_exposed && first == 0 && reached > PROBED_EXISTING => return Found::Unknown,
        () if is_exposed && first == 0 => reached,
        () if declared.is_some() => reached.min(PROBED_DECLARED),
        () => spec.keys.min(PROBED),
    };
    let few = WorkloadSpec { keys, ..spec.clone() };
    let mut reads = Shifted { inner: workload.generator(&few), first }.final_ops();
    reads.retain(|op| declared.is_none_or(|declared| declared.is_read(op.f())));
    if reads.is_empty() || declared.is_none() && !reads.iter().all(is_read) {
        return Found::Unknown;
    }
    let counts = workloads::counter::is_counter(&spec.name) || spec.name == "bank";
    let used = |value: &Value| match value {
        Value::Nil => false,
        Value::Int(0) => !counts,
        Value::List(list) => !list.is_empty(),
        _ => true,
    };
    let until = shared.clock.now() + PATIENCE;
    'nodes: for node in (0..shared.voters).take_while(|_| shared.clock.now() < until) {
        let session = shared.session(shared.new_process(), node, false);
        let Ok(mut client) = shared.connect(&session).await else { continue };
        for op in &reads {
            let Some(Outcome::Ok(ret, _)) = timeout(shared.op_timeout, client.invoke(op)).await else {
                continue 'nodes;
            };
            let expected = declared.and_then(|declared| declared.returns(declared.initial(), op).ok()?);
            if matches!((&ret, expected), (Ret::Custom(result), Some(expected)) if normalized(result) != expected)
                || matches!(&ret, Ret::Value(value) if used(value))
                || matches!(&ret, Ret::Custom(results) if declared.is_none() && has_rows(results))
                || matches!(&ret, Ret::Txn(all) if all.iter().any(used))
            {
                return Found::Data(format!("{op} returned {ret}").chars().take(200).collect());
            }
        }
        *shared.spare.lock() = Some((node, (session.process, client)));
        return Found::Empty;
    }
    Found::Unknown
}

/// Whether a transaction with predicates has found a row.
fn has_rows(results: &serde_json::Value) -> bool {
    results.as_array().is_some_and(|all| all.iter().any(|rows| rows.get(0).is_some()))
}

/// A generator whose keys count from `first`.
struct Shifted {
    inner: Box<dyn Generator>,
    first: i64,
}

#[deny(clippy::missing_trait_methods)]
impl Generator for Shifted {
    fn keys(&mut self) -> Option<&mut workloads::Keys> {
        self.inner.keys()
    }

    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        shift(self.inner.next(asker, rng), self.first)
    }

    fn completed(&mut self, process: u64, op: &Op, ret: &Ret) {
        self.inner.completed(process, &shift(op.clone(), -self.first), ret);
    }

    fn indeterminate(&mut self, op: &Op) {
        self.inner.indeterminate(&shift(op.clone(), -self.first));
    }

    fn parting(&mut self, process: u64) -> Option<Op> {
        self.inner.parting(process).map(|op| shift(op, self.first))
    }

    fn final_ops(&self) -> Vec<Op> {
        self.inner.final_ops().into_iter().map(|op| shift(op, self.first)).collect()
    }

    fn lags(&self, op: &Op, ret: &Ret) -> bool {
        self.inner.lags(&shift(op.clone(), -self.first), ret)
    }

    fn samples(&self) -> Vec<Op> {
        self.inner.samples().into_iter().map(|op| shift(op, self.first)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_writes_no_key_beyond_those_that_are_probed() {
        for workload in ["register", "set", "append", "wr"] {
            let test = format!("{{workload: {workload}, load: {{rate: 100, time-limit: 30s}}}}");
            let test = crate::installed::parse("test", &test).unwrap();
            let (mut generator, mut rng) = (test.generator(), crate::scenario::plan::stream(1, "keys"));
            (0..3000)
                .for_each(|_| drop(generator.next(&Asker { process: 0, node: "n1", due_ns: 0 }, &mut rng)));
            let used = generator.keys().map_or(0, |keys| keys.all().count());
            assert!(used <= reachable_keys(&test) as usize, "{workload}: {used}");
        }
    }

    #[test]
    fn a_shifted_workload_still_knows_its_acknowledged_writes() {
        let spec = WorkloadSpec { name: "set".to_owned(), keys: 1, ..WorkloadSpec::default() };
        let mut shifted = Shifted { inner: spec.workload().generator(&spec), first: STRIDE };
        shifted.completed(0, &Op::Add { key: STRIDE.into(), value: 7.into() }, &Ret::Done);
        let read = shifted.final_ops().remove(0);
        assert_eq!(read.key(), Some(&STRIDE.into()));
        assert!(shifted.lags(&read, &Ret::Value(Value::Nil)));
        assert!(!shifted.lags(&read, &Ret::Value(Value::from_iter([7.into()]))));
    }
}
