//! One client at work: take the next arrival, wait until it is due, ask, write down what came of
//! it.
//!
//! ```text
//! connect ─▶ arrival ─▶ wait ─▶ Invoke ─▶ client.invoke (with a deadline) ─▶ Ok | Fail | Info
//!    ▲                                                                          │        │
//!    └──────────── a new process and a new connection ◀─────────────────────────┴────────┘
//! ```
//! After `Info` the process is retired for ever, since its operation may still take effect. A
//! client that cannot connect takes no arrivals: the others do.

mod arrivals;
mod client_loop;
pub(crate) mod declared;
mod final_reads;
pub(crate) mod raised_errors;
pub(crate) mod surge;

use crate::{
    adapter::{
        Adapter, Node, Session,
        exchange::{self, Refusal},
        hooks::is_read,
        retry,
    },
    operations::rehearsal::Rehearsal,
    padding,
    runner::{
        clock::Clock,
        journal::Journal,
        key_layout::keys_of,
        responses::Responses,
        service::{Access, Service},
        traffic::{Fate, STALL},
    },
    time::{sleep, timeout},
};
pub use arrivals::Arrivals;
use checkers::{Kind, Meta, Op, Process, Ret, Value, convergence::NO_COPY, properties::CatchUp};
pub use client_loop::load;
pub(crate) use client_loop::{connect_early, load_on};
pub use final_reads::final_reads;
pub(crate) use final_reads::{
    Lacks, LacksEffects, LossWait, Repeats, Unfinished, note as note_ending, note_cut_short,
    read_until_stable,
};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::sync::watch;
use workloads::{Client, Outcome, ValueSize};

/// After a refusal or a failed connection a client holds back a little, so that one sick node does
/// not eat the arrivals.
pub(crate) const HOLD_BACK: Duration = Duration::from_millis(50);

/// How often replicas are looked at, where a workload wants that.
pub(crate) const SAMPLE_EVERY: Duration = Duration::from_millis(100);

/// The phase of samples of replicas during the load.
pub const SAMPLE: &str = "sample";
/// The phase before the load.
pub(crate) const WARM_UP: &str = "warm-up";
/// The phase between the load and the final reads.
pub(crate) const SETTLE: &str = "settle";
/// The phase of what is read at the end.
pub const FINAL: &str = "final";

const CONNECT: &str = "connect";

/// Longer error texts are cut, in bytes: a system may answer every request with a page.
const LONGEST_ERROR: usize = 1000;
/// Larger answers are not taken, in bytes. The outcome of their operations is unknown.
const LARGEST_ANSWER: usize = 16 << 20;

/// An outcome that may be written down, whatever the system answered.
fn bounded(outcome: Outcome) -> Outcome {
    let cut = |mut why: String| {
        if why.len() > LONGEST_ERROR {
            let end = (0..=LONGEST_ERROR).rev().find(|at| why.is_char_boundary(*at)).unwrap_or(0);
            why.truncate(end);
            why.push('…');
        }
        why
    };
    match outcome {
        Outcome::Ok(ret, _) if size_of_answer(&ret) > LARGEST_ANSWER => {
            let (size, most) = (size_of_answer(&ret) >> 20, LARGEST_ANSWER >> 20);
            Outcome::Info(exchange::uninterpretable(format!(
                "the response has {size} MB; at most {most} MB are taken"
            )))
        }
        Outcome::Ok(..) => outcome,
        Outcome::Fail(why) => Outcome::Fail(cut(why)),
        Outcome::Info(why) => Outcome::Info(cut(why)),
    }
}

/// About how many bytes an answer takes in the history.
fn size_of_answer(ret: &Ret) -> usize {
    fn of(value: &Value) -> usize {
        match value {
            Value::Text(text) => text.len(),
            Value::List(list) => list.iter().map(of).sum(),
            _ => 8,
        }
    }
    fn of_json(value: &serde_json::Value) -> usize {
        match value {
            serde_json::Value::String(text) => text.len(),
            serde_json::Value::Array(list) => list.iter().map(of_json).sum(),
            serde_json::Value::Object(fields) => fields.iter().map(|(k, v)| k.len() + of_json(v)).sum(),
            _ => 8,
        }
    }
    match ret {
        Ret::Value(value) | Ret::Swapped { found: Some(value), .. } => of(value),
        Ret::Txn(reads) => reads.iter().map(of).sum(),
        Ret::Custom(value) => of_json(value),
        Ret::Done | Ret::Swapped { .. } => 0,
    }
}

/// What all workers of a run share.
pub struct Shared {
    /// The system.
    pub adapter: Arc<dyn Adapter>,
    /// Its nodes.
    pub members: Arc<[Node]>,
    /// How many of them, the first, serve clients. The others are looked at only.
    pub voters: usize,
    /// The clock.
    pub clock: Clock,
    /// The journal.
    pub journal: Journal,
    /// The deadline of an operation.
    pub op_timeout: Duration,
    /// The deadline of an attempt.
    pub attempt_timeout: Duration,
    /// How often an operation may be attempted again.
    pub retries: u32,
    /// Whether operations have an identity.
    pub sessions: bool,
    /// A number of the run's own.
    pub run: u64,
    /// The workload's name.
    pub workload: &'static str,
    /// Process numbers for clients that follow on retired ones.
    pub next_process: AtomicU64,
    /// Where operations come from.
    pub arrivals: Arrivals,
    /// The tester's own lateness.
    pub lateness: Lateness,
    /// How many clients the load has.
    pub(crate) clients: usize,
    /// Whether connecting a client starts a process.
    pub(crate) client_programs: bool,
    /// Whether it is noted which keys no longer take writes.
    pub(crate) watches_keys: bool,
    /// Whether clients retry by themselves.
    pub(crate) deduplicates: bool,
    /// Why a correct system refuses operations, if it does.
    pub(crate) refuses_by_design: Option<String>,
    pub(crate) value_size: Option<ValueSize>,
    pub(crate) responses: Option<Responses>,
    /// What sends the operations, if the test declares them.
    pub(crate) sender: Option<Arc<declared::Sender>>,
    /// What checks their results during warm-up, if the test maps them too.
    pub(crate) rehearsal: Option<Rehearsal>,
    pub(crate) connect_timeout: Duration,
    /// An open connection, and the index of its node, for [`each_kind`] to go on with.
    pub(crate) spare: Mutex<Option<(usize, Connection)>>,
    /// What the final reads of all nodes have returned so far.
    pub(crate) catch_up: Mutex<CatchUp>,
    /// The declared operations that change nothing.
    pub(crate) declared_reads: Vec<&'static str>,
    pub(crate) service: Mutex<Service>,
    /// The last error outside the load, by operation, by phase, and of [`CONNECT`].
    pub(crate) errors: Mutex<BTreeMap<String, (u64, String)>>,
    pub(crate) notes: Arc<Mutex<super::notes::Notes>>,
}

/// How late clients that were free asked what was due: the tester's fault, not the system's.
#[derive(Debug, Default)]
pub struct Lateness {
    /// Times it was more than [`Lateness::NOTABLE`].
    pub late: AtomicU64,
    /// The most, in nanoseconds.
    pub max_ns: AtomicU64,
}

impl Lateness {
    /// Ten milliseconds, in nanoseconds.
    pub const NOTABLE: u64 = 10_000_000;

    fn note(&self, ns: u64) {
        self.max_ns.fetch_max(ns, Relaxed);
        if ns > Lateness::NOTABLE {
            self.late.fetch_add(1, Relaxed);
        }
    }
}

impl Shared {
    pub(crate) fn session(&self, process: u64, home: usize, fails_over: bool) -> Session {
        let n = self.voters;
        let others =
            if fails_over { (1..n).map(|i| self.members[(home + i) % n].clone()).collect() } else { vec![] };
        Session {
            process,
            run: self.run,
            workload: self.workload,
            home: self.members[home].clone(),
            others,
            members: self.members.clone(),
            op_timeout: self.op_timeout,
            attempt_timeout: self.attempt_timeout,
            retries: self.retries,
            sessions: self.sessions,
        }
    }

    /// Notes a stall if a sleep until `due` has ended much too late. Returns how late it was.
    pub(crate) fn note_wake_up(&self, due: u64) -> u64 {
        let now = self.clock.now();
        if now > due + STALL
            && let Some(traffic) = &mut self.service.lock().traffic
        {
            traffic.note_stall(due..now);
        }
        now.saturating_sub(due)
    }

    pub(crate) fn new_process(&self) -> u64 {
        self.next_process.fetch_add(1, Relaxed)
    }

    /// Asks one operation and writes it down. Returns what came of it.
    pub(crate) async fn ask(&self, client: &mut dyn Client, process: u64, op: Op, invoke: Meta) -> Outcome {
        self.ask_within(client, process, op, invoke, self.op_timeout).await
    }

    pub(crate) fn access(&self, op: &Op) -> Access {
        if is_read(op) || self.declared_reads.contains(&op.f()) { Access::Read } else { Access::Write }
    }

    fn fate(&self, outcome: &Outcome, refusal: Option<Refusal>) -> Fate {
        let is_by_design = refusal == Some(Refusal::Conflict) || self.refuses_by_design.is_some();
        match outcome {
            Outcome::Ok(..) => Fate::Succeeded,
            Outcome::Fail(_) if is_by_design => Fate::Declined,
            _ => Fate::Failed,
        }
    }

    /// The same, except that a rejection is no error: there may be more of them over time, as products sell out.
    fn fate_for_shares(&self, outcome: &Outcome, refusal: Option<Refusal>) -> Fate {
        if refusal == Some(Refusal::Rejected) { Fate::Declined } else { self.fate(outcome, refusal) }
    }

    /// [`Shared::ask`] with another timeout.
    pub(crate) async fn ask_within(
        &self,
        client: &mut dyn Client,
        process: u64,
        op: Op,
        invoke: Meta,
        limit: Duration,
    ) -> Outcome {
        self.ask_in_detail(client, process, op, invoke, limit).await.0
    }

    /// [`Shared::ask_within`], with the kind of a refusal if the client has told it.
    async fn ask_in_detail(
        &self,
        client: &mut dyn Client,
        process: u64,
        op: Op,
        invoke: Meta,
        limit: Duration,
    ) -> (Outcome, Option<Refusal>) {
        let who = Process::Client(process);
        let (node, phase) = (invoke.node.clone(), invoke.phase.clone());
        let call = self.journal.record(who, Kind::Invoke, op.clone(), None, invoke);
        let limit = self.sender.as_ref().map_or(limit, |sender| sender.deadline(&op, limit));
        self.arrivals.witnesses().into_iter().for_each(|mut witnesses| witnesses.sending(&op));
        let invoked = async { timeout(limit, client.invoke(&op)).await.map(bounded) };
        let (answer, mut exchange) = exchange::capture(invoked).await;
        let outcome = answer.unwrap_or_else(|| Outcome::Info(format!("timed out after {limit:?}")));
        if let Some(mut witnesses) = self.arrivals.witnesses() {
            witnesses.ended(&op, &outcome, call..self.clock.now());
        }
        if self.watches_keys && self.access(&op) == Access::Write {
            match outcome {
                Outcome::Info(_) => self.service.lock().stuck_keys.failed(keys_of(&op)),
                Outcome::Ok(..) => self.service.lock().stuck_keys.served(|| keys_of(&op)),
                Outcome::Fail(_) => self.service.lock().stuck_keys.refused(&keys_of(&op)),
            }
        }
        if let Some(why) = exchange.uninterpretable.take() {
            let (during, is_complete) = (call..self.clock.now(), !exchange.is_unframed);
            self.notes.lock().uninterpretable.note(&op, why, during, is_complete);
        }
        if let Some(rehearsal) = self.rehearsal.as_ref().filter(|_| phase.as_deref() == Some(WARM_UP)) {
            rehearsal.observe(&op, &outcome, &exchange);
        }
        let sample = phase.as_deref() == Some(SAMPLE);
        let mut meta = Meta { node, phase, ..Meta::default() };
        match &outcome {
            Outcome::Ok(ret, served) => {
                let served = served.clone();
                meta.path = served.path;
                meta.forwarded = served.forwarded;
                meta.commit_ns = served.commit_ns;
                meta.slot = served.slot;
                meta.ballot = served.ballot;
                meta.rounds = served.rounds;
                self.journal.record(who, Kind::Ok, op.clone(), Some(ret.clone()), meta);
                self.arrivals.completed(process, &op, ret, call, sample);
            }
            Outcome::Fail(why) | Outcome::Info(why) => {
                if let Some(phase) = &meta.phase {
                    let error = format!("{op} at {}: {why}", meta.node.as_deref().unwrap_or_default());
                    self.errors
                        .lock()
                        .extend([op.f(), phase].map(|of| (of.to_owned(), (call, error.clone()))));
                }
                meta.error = Some(why.as_str().into());
                let kind = if matches!(outcome, Outcome::Fail(_)) { Kind::Fail } else { Kind::Info };
                if kind == Kind::Info {
                    self.arrivals.indeterminate(&op);
                }
                self.journal.record(who, kind, op, None, meta);
            }
        }
        if let Some(corruption) = exchange.corruption.take() {
            self.notes.lock().note_corruption((process, call), corruption);
        }
        let rejected =
            matches!(exchange.status, Some(exchange::Status::Rejection(_))).then_some(Refusal::Rejected);
        let refusal = exchange.refusal.take().or(rejected).filter(|_| matches!(outcome, Outcome::Fail(_)));
        if let Some(responses) = &self.responses {
            for statement in &mut exchange.statements {
                (statement.call, statement.ret) =
                    (self.clock.at(statement.call), statement.ret.map(|it| self.clock.at(it)));
            }
            responses.record((process, call), exchange);
        }
        (outcome, refusal)
    }

    pub(crate) async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        let (limit, node) = (self.connect_timeout, &session.home.name);
        let connected = timeout(limit, self.adapter.connect(session)).await;
        let connected =
            connected.unwrap_or_else(|| Err(format!("no client of {node} was ready within {limit:?}")));
        let connected =
            connected.map(|client| if self.deduplicates { client } else { retry::wrap(client, session) });
        let connected = connected.map(|client| padding::wrap(client, self.value_size));
        let connected = match &self.sender {
            Some(sender) => connected.map(|client| sender.wrap(client, session)),
            None => connected,
        };
        connected.inspect_err(|why| {
            drop(self.errors.lock().insert(CONNECT.to_owned(), (self.clock.now(), why.clone())))
        })
    }

    /// A clause with the last error of an operation or a phase, and any later one of connecting.
    pub(crate) fn last_error(&self, of: &str) -> String {
        let errors = self.errors.lock();
        // An operation may never have been sent because another one must succeed first.
        let Some((at, error)) = errors.get(of).or_else(|| errors.values().max()) else {
            return String::new();
        };
        match errors.get(CONNECT).filter(|(later, _)| later > at) {
            Some((_, later)) => format!("; last error: {error}; then: {later}"),
            None => format!("; last error: {error}"),
        }
    }
}

/// A process number and its client.
pub(crate) type Connection = (u64, Box<dyn Client>);

/// Asks, outside of the load, until every kind of operation has succeeded once: proof that the
/// cluster works before the faults, and again after them. Returns the kinds that did not succeed in
/// time.
pub async fn each_kind(
    shared: Arc<Shared>,
    phase: &str,
    kinds: &[&'static str],
    until: u64,
) -> Vec<&'static str> {
    let mut missing = kinds.to_vec();
    let (mut home, mut process, mut spare) = match shared.spare.lock().take() {
        Some((home, (process, client))) => (home, process, Some(client)),
        None => (0, shared.new_process(), None),
    };
    while !missing.is_empty() && shared.clock.now() < until {
        let session = shared.session(process, home, false);
        let connected = match spare.take() {
            Some(client) => Ok(client),
            None => shared.connect(&session).await,
        };
        let Ok(mut client) = connected else {
            home = (home + 1) % shared.voters;
            sleep(HOLD_BACK).await;
            continue;
        };
        while !missing.is_empty() && shared.clock.now() < until {
            let op = shared.arrivals.any(process, &session.home.name);
            let meta =
                Meta { node: Some(session.home.name.clone()), phase: Some(phase.into()), ..Meta::default() };
            match shared.ask(&mut *client, process, op.clone(), meta).await {
                Outcome::Ok(..) => missing.retain(|m| *m != op.f() && *m != op.class()),
                _ => {
                    home = (home + 1) % shared.voters;
                    process = shared.new_process();
                    sleep(HOLD_BACK).await;
                    break;
                }
            }
        }
    }
    missing
}

/// Whether a node has said what it holds, or that it is no replica.
fn is_told(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Ok(..)) || matches!(outcome, Outcome::Fail(why) if why == NO_COPY)
}

/// Looks at one replica again and again, under the phase that `phase` says at the time, until that
/// is `None`. A sample that is not answered is written down like any other operation; while there
/// is no connection, nothing is asked.
pub async fn sample(
    shared: Arc<Shared>,
    node: usize,
    ops: Vec<Op>,
    mut phase: watch::Receiver<Option<&'static str>>,
) {
    let mut process = shared.new_process();
    while phase.borrow().is_some() {
        let session = shared.session(process, node, false);
        let Ok(mut client) = shared.connect(&session).await else {
            let _ = timeout(HOLD_BACK, phase.wait_for(Option::is_none)).await;
            continue;
        };
        'connected: loop {
            for op in &ops {
                let Some(now) = *phase.borrow() else { return };
                let home = session.home.name.clone();
                let meta = Meta { node: Some(home), phase: Some(now.into()), ..Meta::default() };
                if !is_told(&shared.ask(&mut *client, process, op.clone(), meta).await) {
                    process = shared.new_process();
                    break 'connected;
                }
            }
            if timeout(SAMPLE_EVERY, phase.wait_for(Option::is_none)).await.is_some() {
                return;
            }
        }
        let _ = timeout(HOLD_BACK, phase.wait_for(Option::is_none)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_system_says_takes_bounded_room() {
        let Outcome::Fail(why) = bounded(Outcome::Fail("ä".repeat(1 << 20))) else { panic!() };
        assert!(why.len() < 1010 && why.ends_with("ä…"), "{} bytes", why.len());
        let answer =
            |bytes: usize| Outcome::ok(Ret::Value(Value::from_iter([Value::from("x".repeat(bytes))])));
        assert_eq!(bounded(answer(1 << 20)), answer(1 << 20));
        let Outcome::Info(why) = bounded(answer(17 << 20)) else { panic!() };
        assert_eq!(why, "the response has 17 MB; at most 16 MB are taken");
    }
}
