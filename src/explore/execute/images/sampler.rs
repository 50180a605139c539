//! Watches the calls and the history of a recording: takes its snapshots, and injects its I/O error.

use crate::{
    adapter::hooks::is_read,
    explore::{
        choose::injection::Aim,
        record::{
            names::Names,
            recording::{Clients, HOLD, Injected, Shot, point_of},
        },
        scope::{PointKey, Stage},
    },
    runner::{
        image::{CrashImage, tape::Tape},
        journal::Kept,
    },
    time,
};
use checkers::{Kind, Process};
use hosts::images::{CallRecord, Capture, Observer, Snapshot};
use nemesis::{IoError, NodeName};
use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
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
/// the patience. No answer for half of that suggests a hang.
const AFTER_ERROR_NS: u64 = SECOND / 2;
const ANSWERS: usize = 8;
pub(super) const PATIENCE: Duration = Duration::from_secs(4);

/// Takes snapshots at the first calls of each point, and then ever more rarely. With an aim, it takes them
/// only after its error.
pub(super) struct Sampler {
    pub(super) history: Kept,
    pub(super) tape: Tape,
    pub(super) held_ns: Arc<AtomicU64>,
    rng: ChaCha8Rng,
    names: Names,
    /// With how long it waits for one of these points once the nodes serve.
    aim: Option<(Aim, Duration)>,
    pub(super) injected: Option<Injected>,
    /// Whether, at the end, writes had had no answer for a while since that error, not even a refusal.
    pub(super) is_stuck: bool,
    pub(super) stage: Stage,
    clients: Clients,
    /// The length of the history of the image that it started from.
    inherited: usize,
    calls: usize,
    /// How many calls came before the first successful operation, and when that was.
    pub(super) served_from: usize,
    served_ns: Option<u64>,
    /// The point of the last call, and since when the nodes have waited if it gets a snapshot.
    current: Option<(PointKey, u64)>,
    seen: BTreeMap<PointKey, u64>,
    pub(super) shots: Vec<Shot>,
}

impl Sampler {
    pub(super) fn new(
        from: Option<&CrashImage>,
        rng: ChaCha8Rng,
        names: Names,
        aim: Option<(Aim, Duration)>,
    ) -> Sampler {
        let (history, tape, held_ns, clients, seen, shots) = Default::default();
        let (injected, calls, served_from, served_ns, current) = Default::default();
        let (stage, inherited) =
            from.map_or((Stage::FirstStart, 0), |image| (Stage::Recovery, image.history.len()));
        Sampler {
            inherited,
            history,
            tape,
            held_ns,
            rng,
            names,
            aim,
            injected,
            is_stuck: false,
            stage,
            clients,
            calls,
            served_from,
            served_ns,
            current,
            seen,
            shots,
        }
    }

    pub(super) fn count(&mut self) {
        let (history, clients) = (self.history.lock(), &mut self.clients);
        let mut has_served = false;
        let new = history.iter().enumerate().skip(clients.events);
        for (at, event) in new.filter(|(_, event)| matches!(event.process, Process::Client(_))) {
            let (write, is_ok) = (usize::from(!is_read(&event.op)), event.kind == Kind::Ok);
            if event.kind == Kind::Invoke {
                (clients.open, clients.open_writes) = (clients.open + 1, clients.open_writes + write);
                continue;
            }
            (clients.open, clients.open_writes) =
                (clients.open.saturating_sub(1), clients.open_writes.saturating_sub(write));
            clients.acknowledged += usize::from(is_ok);
            clients.acknowledged_writes += write * usize::from(is_ok);
            clients.answered_writes += write;
            clients.answered_ns = if write > 0 { time::now() } else { clients.answered_ns };
            has_served |= is_ok && at >= self.inherited;
        }
        clients.events = history.len();
        if has_served && self.served_ns.is_none() {
            self.served_ns = Some(time::now());
            self.stage = if self.stage == Stage::FirstStart { Stage::Load } else { self.stage };
        }
    }

    pub(super) fn shoot(&mut self, stage: Stage, call: usize, is_under_way: bool, snapshot: Snapshot) {
        // The tape must have every operation that the history has, so it is measured second.
        self.count();
        let steps = self.tape.lock().len();
        // The first success may have come while the call was held.
        if stage == self.stage {
            self.shots.push(Shot::new(stage, (call, is_under_way), snapshot, self.clients, steps));
        }
    }

    /// Whether a trial has run long enough after its error, or has timed out before reaching any of its points.
    pub(super) fn is_done(&mut self) -> bool {
        let Some(&(_, wait)) = self.aim.as_ref() else { return false };
        self.count();
        let Some(injected) = &self.injected else {
            return self.served_ns.is_some_and(|since| time::now() - since >= wait.as_nanos() as u64);
        };
        let (age, answers) =
            (time::now() - injected.at_ns, self.clients.answered_writes - injected.clients.answered_writes);
        age >= AFTER_ERROR_NS && answers >= ANSWERS || age >= PATIENCE.as_nanos() as u64
    }

    /// The load has ended. Returns the node whose call was made to fail.
    pub(super) fn end(&mut self) -> Option<NodeName> {
        self.count();
        // The checks that follow would not know of a later error.
        self.aim = None;
        let injected = self.injected.as_ref()?;
        let silence = time::now() - injected.at_ns.max(self.clients.answered_ns);
        self.is_stuck = self.clients.open_writes > 0 && silence >= PATIENCE.as_nanos() as u64 / 2;
        Some(injected.node.clone())
    }
}

pub(super) struct SharedSampler(pub(super) Arc<Mutex<Sampler>>);

impl Observer for SharedSampler {
    fn wants(&mut self, call: &CallRecord) -> Option<Duration> {
        let sampler = &mut *self.0.lock();
        sampler.count();
        sampler.calls += 1;
        sampler.served_from += usize::from(sampler.served_ns.is_none());
        let key = (sampler.stage, point_of(call, &sampler.names.mask(&call.path)));
        let seen = sampler.seen.entry(key.clone()).or_default();
        *seen += 1;
        let is_wanted = match sampler.stage {
            _ if sampler.aim.is_some() => {
                sampler.injected.as_ref().is_some_and(|it| sampler.calls <= it.call + 1 + SHOTS_AFTER_ERROR)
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

    fn inject(&mut self, call: &CallRecord, fail: &mut dyn FnMut(IoError) -> bool) {
        let sampler = &mut *self.0.lock();
        let (None, Some((aim, _)), Some((key, _))) = (&sampler.injected, &sampler.aim, &sampler.current)
        else {
            return;
        };
        let occurrence = sampler.seen[key];
        let file = sampler.names.mask(&call.path);
        let hit = aim.hits(key.0, call, &file, occurrence).find(|hit| fail(hit.target.1));
        sampler.injected = hit.map(|hit| Injected {
            hit,
            node: call.node.clone(),
            call: sampler.calls - 1,
            occurrence,
            clients: sampler.clients,
            after: Duration::from_nanos(sampler.served_ns.map_or(0, |since| time::now() - since)),
            at_ns: time::now(),
        });
    }
}
