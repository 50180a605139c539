//! Watches the calls and the history of a recording: takes its snapshots, and injects its I/O error.

use super::{
    lab::Order,
    silence::{NodeSilences, Silence},
};
use crate::{
    adapter::hooks::is_read,
    explore::{
        choose::injection::Aim,
        record::{
            names::{Names, file_name},
            recording::{Clients, ErrorEnd, HOLD, Injected, Occasion, Shot, point_of},
        },
        scope::{PointKey, Stage},
    },
    runner::{
        image::{AfterError, tape::Tape},
        journal::Kept,
    },
    time,
};
use checkers::{Kind, Process};
use hosts::images::{CallRecord, Capture, Observer, Snapshot};
use nemesis::{Call, IoError, NodeName};
use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

const SECOND: u64 = 1_000_000_000;
/// Bounds the time and the memory that a node with endless new file names can take.
const MOST_SHOTS: usize = 5_000;
/// A point that has been reached more often gets snapshots at random too.
const FREQUENT: u64 = 16;
/// How much snapshots may delay a first start, which can create hundreds of large files.
const FIRST_START_NS: u64 = 5 * SECOND;

/// After an I/O error: how many calls get a snapshot, since a later sync may hide a loss.
const SHOTS_AFTER_ERROR: usize = 24;
/// The load goes on for at least this long and until so many writes have been answered, but no longer than
/// the patience. It does not end while answers are overdue.
const AFTER_ERROR_NS: u64 = SECOND / 2;
const ANSWERS: usize = 8;
pub(super) const PATIENCE: Duration = Duration::from_secs(4);
const OVERDUE_NS: u64 = SECOND / 4;
/// A disk stays full for at least the first time and until so many writes have been answered, but no longer than
/// the second time. A long trial uses all of that.
const FULL_NS: (u64, u64) = (3 * SECOND / 10, 3 * SECOND);
const ANSWERS_WHILE_FULL: usize = 4;
/// The least time and answers of a brief trial. The first answer may be that of an earlier write.
const BRIEFLY_FULL: (u64, usize) = (SECOND / 30, 2);
/// No answer for this long suggests a hang.
pub(super) const SHORT_SILENCE: Duration = Duration::from_secs(2);

/// What makes a recording the trial of an I/O error.
#[derive(Clone)]
pub(crate) struct Trial {
    pub(crate) aim: Aim,
    /// How long it waits for one of those points once the nodes serve.
    pub(super) wait: Duration,
    /// How long it waits for an answer after the error.
    pub(super) silence: Duration,
    /// The same after a full disk.
    pub(super) silence_after_full_disk: Duration,
    /// Whether it lasts for the whole [`PATIENCE`], in which background work may run into the error's effects.
    pub(super) is_long: bool,
}

/// Takes snapshots at the first calls of each point, and then ever more rarely. With an aim, it takes them
/// only after its error.
pub(super) struct Sampler {
    pub(super) history: Kept,
    pub(super) tape: Tape,
    pub(super) held_ns: Arc<AtomicU64>,
    pub(super) is_acting: Arc<AtomicBool>,
    rng: ChaCha8Rng,
    names: Names,
    trial: Option<Trial>,
    has_reads: bool,
    silence: Silence,
    /// `None` unless nodes share a directory.
    node_silences: Option<NodeSilences>,
    /// The lengths of the history and of the tape when the load ended.
    ended: Option<(usize, usize)>,
    pub(super) injected: Option<Injected>,
    /// Whether, at the end, reads or writes had had no answer for too long since that error, not even a refusal.
    pub(super) is_stuck: bool,
    pub(super) stage: Stage,
    clients: Clients,
    /// The length of the history of the image that it started from.
    inherited: usize,
    calls: usize,
    /// How many calls came before the first successful operation, and when that was.
    pub(super) served_from: usize,
    served_ns: Option<u64>,
    /// Whether the load has sent a request, and when it was first served. Other operations may come before it.
    has_load: bool,
    load_served_ns: Option<u64>,
    /// The point of the last call, and since when the nodes have waited if it gets a snapshot.
    current: Option<(PointKey, u64)>,
    occasion: Occasion,
    seen: BTreeMap<PointKey, u64>,
    /// The same for the calls that need space, since a live `disk-full` counts only those.
    seen_needing_space: BTreeMap<PointKey, u64>,
    seen_on: BTreeMap<(PointKey, Occasion), u64>,
    /// The files whose last call has emptied them.
    truncated: BTreeSet<(NodeName, String)>,
    pub(super) shots: Vec<Shot>,
}

impl Sampler {
    pub(super) fn new(order: &Order, rng: ChaCha8Rng, names: Names) -> Sampler {
        let (history, tape, held_ns, clients, seen, shots) = Default::default();
        let (injected, calls, served_from, served_ns, current) = Default::default();
        let (is_acting, occasion, seen_on, truncated) = Default::default();
        let (stage, inherited) = order
            .from
            .as_ref()
            .map_or((Stage::FirstStart, 0), |image| (Stage::Recovery, image.history.len()));
        Sampler {
            inherited,
            history,
            tape,
            held_ns,
            rng,
            names,
            trial: order.trial.clone(),
            has_reads: order.has_reads,
            seen_needing_space: BTreeMap::new(),
            node_silences: (!order.test.shared_directories().is_empty())
                .then(|| NodeSilences::new(order.test.load.op_timeout.ns())),
            silence: Silence::new(order.test.load.op_timeout.ns()),
            ended: None,
            injected,
            is_stuck: false,
            stage,
            clients,
            calls,
            served_from,
            served_ns,
            has_load: false,
            load_served_ns: None,
            current,
            seen,
            is_acting,
            occasion,
            seen_on,
            truncated,
            shots,
        }
    }

    pub(super) fn count(&mut self) {
        let (history, clients) = (self.history.lock(), &mut self.clients);
        let mut has_served = false;
        for (at, event) in history.iter().enumerate().skip(clients.events) {
            let Process::Client(process) = event.process else { continue };
            let (write, is_ok) = (usize::from(!is_read(&event.op)), event.kind == Kind::Ok);
            self.silence.see(process, event, time::now());
            self.node_silences.iter_mut().for_each(|it| it.see(process, event, time::now()));
            if event.kind == Kind::Invoke {
                clients.open += 1;
                self.has_load |= at >= self.inherited && event.meta.intended.is_some();
                continue;
            }
            clients.open = clients.open.saturating_sub(1);
            clients.acknowledged += usize::from(is_ok);
            clients.acknowledged_writes += write * usize::from(is_ok);
            clients.answered_writes += write;
            has_served |= is_ok && at >= self.inherited;
            if is_ok && self.has_load {
                self.load_served_ns.get_or_insert_with(time::now);
            }
        }
        clients.events = history.len();
        if has_served && self.served_ns.is_none() {
            self.served_ns = Some(time::now());
            self.stage = if self.stage == Stage::FirstStart { Stage::Load } else { self.stage };
        }
    }

    /// Ends a full disk that has lasted long enough.
    fn free_disk_if_due(&mut self) {
        let (Some(injected @ Injected { end: None, .. }), Some(trial)) = (&mut self.injected, &self.trial)
        else {
            return;
        };
        let (age, answers) =
            (time::now() - injected.at_ns, self.clients.answered_writes - injected.clients.answered_writes);
        let has_lasted = match trial.aim.is_brief(&injected.hit.aimed) {
            true => age >= BRIEFLY_FULL.0 && answers >= BRIEFLY_FULL.1,
            false => !trial.is_long && age >= FULL_NS.0 && answers >= ANSWERS_WHILE_FULL,
        };
        if age >= FULL_NS.1 || has_lasted {
            let at_ns = injected.at_ns + age.min(FULL_NS.1);
            injected.end = Some(ErrorEnd { call: self.calls, clients: self.clients, at_ns });
        }
    }

    pub(super) fn shoot(&mut self, stage: Stage, call: usize, is_under_way: bool, snapshot: Snapshot) {
        // The tape must have every operation that the history has, so it is measured second.
        self.count();
        let steps = self.tape.lock().len();
        // The first success may have come while the call was held.
        if stage == self.stage {
            let mut shot = Shot::new(stage, (call, is_under_way), snapshot, self.clients, steps);
            shot.occasion = std::mem::take(&mut self.occasion);
            self.shots.push(shot);
        }
    }

    /// Whether a trial has run long enough after its error, or has timed out before reaching any of its points.
    pub(super) fn is_done(&mut self) -> bool {
        let Some(&Trial { wait, silence, silence_after_full_disk, is_long, .. }) = self.trial.as_ref() else {
            return false;
        };
        self.count();
        self.free_disk_if_due();
        let Some(injected) = &mut self.injected else {
            return self.load_served_ns.is_some_and(|since| time::now() - since >= wait.as_nanos() as u64);
        };
        let Some(end) = injected.end else { return false };
        let (age, answers) =
            (time::now() - end.at_ns, self.clients.answered_writes - end.clients.answered_writes);
        let of_node = self.node_silences.as_ref().map_or(0, |it| it.length_ns(end.at_ns, time::now()));
        let silent_ns = self.silence.length_ns(end.at_ns, time::now()).max(of_node);
        injected.silence = injected.silence.max(Duration::from_nanos(silent_ns));
        let silence =
            if injected.hit.target.1.is_lack_of_space() { silence_after_full_disk } else { silence };
        self.is_stuck |= silent_ns >= silence.as_nanos() as u64;
        let has_seen_enough =
            !is_long && age >= AFTER_ERROR_NS && answers >= ANSWERS || age >= PATIENCE.as_nanos() as u64;
        self.is_stuck || has_seen_enough && silent_ns < OVERDUE_NS
    }

    /// The load has ended, and no call is watched any more.
    pub(super) fn end(&mut self) -> Option<AfterError> {
        self.count();
        self.ended = Some((self.clients.events, self.tape.lock().len()));
        // The node may have exited while its disk was full.
        let end = ErrorEnd { call: self.calls, clients: self.clients, at_ns: time::now() };
        self.injected.as_mut()?.end.get_or_insert(end);
        let serves_reads = !self.is_stuck && !self.silence.has_last_read_failed;
        Some(AfterError { node: self.injected.as_ref()?.node.clone(), serves_reads })
    }

    /// Drops what came after the load. The history of an image goes on, and gets final reads of its own.
    pub(super) fn rewind(&mut self) {
        if let Some((events, steps)) = self.ended {
            self.history.lock().truncate(events);
            self.tape.lock().truncate(steps);
        }
    }
}

pub(super) struct SharedSampler(pub(super) Arc<Mutex<Sampler>>);

impl Observer for SharedSampler {
    fn wants(&mut self, call: &CallRecord) -> Option<Duration> {
        let sampler = &mut *self.0.lock();
        sampler.count();
        sampler.free_disk_if_due();
        sampler.calls += 1;
        sampler.served_from += usize::from(sampler.served_ns.is_none());
        let key = (sampler.stage, point_of(call, &file_name(&sampler.names, &call.path)));
        let file = (call.node.clone(), call.path.clone());
        let (is_after_truncation, is_in_action) =
            (sampler.truncated.remove(&file), sampler.is_acting.load(Relaxed));
        sampler.truncated.extend(call.is_truncating_open.then_some(file));
        sampler.occasion = Occasion { is_after_truncation, is_in_action };
        *sampler.seen.entry(key.clone()).or_default() += 1;
        *sampler.seen_needing_space.entry(key.clone()).or_default() += u64::from(call.needs_space);
        let seen = sampler.seen_on.entry((key.clone(), sampler.occasion)).or_default();
        *seen += 1;
        let is_wanted = match sampler.stage {
            _ if call.call == Call::Read => false,
            _ if sampler.trial.is_some() || sampler.has_reads => {
                sampler.injected.as_ref().is_some_and(|it| {
                    sampler.calls <= it.end.map_or(it.call + 1, |end| end.call) + SHOTS_AFTER_ERROR
                })
            }
            _ if sampler.shots.len() >= MOST_SHOTS => false,
            Stage::FirstStart => *seen == 1 && sampler.held_ns.load(Relaxed) < FIRST_START_NS,
            // The points of one sequence of calls are reached equally often, so it is taken as a whole.
            _ => seen.is_power_of_two() || *seen > FREQUENT && sampler.rng.random_range(0..*seen) < 2,
        };
        sampler.current = Some((key, time::now()));
        let holds = sampler.clients.open > 0 && sampler.stage != Stage::FirstStart;
        is_wanted.then_some(if holds { HOLD } else { Duration::ZERO })
    }

    fn captured(&mut self, capture: Capture) {
        let sampler = &mut *self.0.lock();
        if let Some(((stage, _), since)) = &mut sampler.current {
            sampler.held_ns.fetch_add(time::now() - std::mem::replace(since, time::now()), Relaxed);
            let stage = *stage;
            sampler.shoot(stage, capture.call, capture.is_under_way, capture.snapshot);
        }
    }

    fn keeps_disk_full(&self) -> bool {
        self.0.lock().injected.as_ref().is_some_and(|it| it.end.is_none())
    }

    fn wants_reads(&self) -> bool {
        let sampler = self.0.lock();
        sampler.has_reads && sampler.served_ns.is_none()
    }

    fn inject(&mut self, call: &CallRecord, fail: &mut dyn FnMut(IoError) -> bool) {
        let sampler = &mut *self.0.lock();
        let (None, Some(Trial { aim, .. }), Some((key, _))) =
            (&sampler.injected, &sampler.trial, &sampler.current)
        else {
            return;
        };
        let occurrence = sampler.seen[key];
        let file = file_name(&sampler.names, &call.path);
        let hit = aim.hits(key.0, call, &file, occurrence).find(|hit| fail(hit.target.1));
        sampler.injected = hit.map(|hit| Injected {
            occurrence: if hit.target.1 == IoError::DiskFull {
                sampler.seen_needing_space[key].max(1)
            } else {
                occurrence
            },
            end: (hit.target.1 != IoError::DiskStaysFull).then(|| ErrorEnd {
                call: sampler.calls,
                clients: sampler.clients,
                at_ns: time::now(),
            }),
            silence: Duration::ZERO,
            hit,
            node: call.node.clone(),
            call: sampler.calls - 1,
            clients: sampler.clients,
            after: Duration::from_nanos(sampler.served_ns.map_or(0, |since| time::now() - since)),
            at_ns: time::now(),
        });
    }
}
