//! Tries a fault again that chance has kept from its effect: another lane held its node, a power failure found
//! nothing unsynced, or a disk fault met no call. Otherwise the same test would pass in one run and be unknown in the next.

use super::{MS, Nemesis};
use crate::{AnyFault, AnyKind, Fault, FaultKind, Plan, Planned, Receipt, Span, Step, Target};
use parking_lot::Mutex;
use std::{sync::Arc, time::Duration};
use tokio_util::sync::CancellationToken;

/// How often one fault is tried again.
const RETRIES: usize = 5;
/// A retry that would be shorter is not made, and a power failure needs no longer.
const SHORTEST: u64 = 300 * MS;
/// The time that is kept free after a retry, and before one that follows a restart.
const REST: u64 = 500 * MS;

pub(super) struct Retries {
    plan: Plan<AnyFault>,
    /// The length of the load.
    limit: u64,
    /// Whether the system has served as usual since a time.
    has_served_since: Box<dyn Fn(u64) -> bool + Send + Sync>,
    /// With the times at which they began, since the load did.
    steps: Mutex<Vec<Step<AnyFault>>>,
}

/// Whether the effect of one fault counts for another. A target that leaves no choice must be reached itself.
fn counts_for(done: &AnyFault, wanted: &AnyFault) -> bool {
    done == wanted
        || done.kind() == wanted.kind() && !matches!(wanted.target(), Target::All | Target::Named(_))
}

/// Whether a fault has an effect only if its node happens to use the disk at that time. One with a trigger waits for that.
fn depends_on_disk_activity(fault: &Fault) -> bool {
    use FaultKind::{DiskError, DiskFull, SlowDisk};
    fault.fault.cuts_power()
        || matches!(fault.fault, SlowDisk | DiskFull | DiskError) && !fault.is_triggered()
}

impl Nemesis {
    /// Lets [`Nemesis::run_any`] try the faults of this plan again, within a load of this length.
    #[doc(hidden)]
    #[must_use]
    pub fn with_retries(
        self,
        plan: Plan<AnyFault>,
        limit: Span,
        has_served_since: impl Fn(u64) -> bool + Send + Sync + 'static,
    ) -> Self {
        let has_served_since = Box::new(has_served_since);
        let retries = Retries { plan, limit: limit.ns(), has_served_since, steps: Mutex::default() };
        Nemesis { retries: Some(Arc::new(retries)), ..self }
    }

    /// The steps that it has added. Their numbers follow those of the schedule.
    #[doc(hidden)]
    pub fn retries(&self) -> Vec<Step<AnyFault>> {
        self.retries.iter().flat_map(|it| it.steps.lock().clone()).collect()
    }

    /// Another attempt at the step that has ended last, if the run may otherwise lack its effect.
    pub(super) fn plan_retry(
        &self,
        schedule: &[Step<AnyFault>],
        ended: &[Receipt<AnyKind>],
    ) -> Option<Step<AnyFault>> {
        let (retries, last) =
            (self.retries.as_ref().filter(|_| !self.cluster.is_simulated())?, ended.last()?);
        let mut added = retries.steps.lock();
        let step = schedule.iter().chain(&*added).find(|step| step.id == last.step)?;
        let AnyFault::BuiltIn(fault) = &step.fault else { return None };
        // A script that overlaps itself says so in every run.
        let is_of_lane = retries.plan.lanes.iter().any(|lane| lane.faults.contains(&step.fault));
        let is_chance = if last.on.is_empty() { is_of_lane } else { depends_on_disk_activity(fault) };
        let alike = || schedule.iter().chain(&*added).filter(|other| counts_for(&other.fault, &step.fault));
        let receipt = |step: &Step<AnyFault>| ended.iter().find(|it| it.step == step.id);
        let is_due = is_chance
            && last.error.is_none()
            && !last.unhealed
            && !alike().filter_map(receipt).any(|it| it.effect.seen)
            // The last chance may come too late for a retry.
            && alike().filter(|it| receipt(it).is_none()).count() <= 1
            && added.iter().filter(|it| it.fault == step.fault).count() < RETRIES;
        let id = schedule.len() + added.len();
        let again = is_due.then(|| Step { id, choice: step.choice.wrapping_add(1), ..step.clone() })?;
        added.push(again.clone());
        Some(again)
    }

    /// Carries it out as soon as its nodes are free, unless that would get in the way of a scripted step.
    pub(super) async fn retry(
        &self,
        mut step: Step<AnyFault>,
        schedule: &[Step<AnyFault>],
        origin: u64,
        stop: CancellationToken,
    ) -> Option<Vec<Receipt<AnyKind>>> {
        let retries = self.retries.as_ref()?;
        let (planned, cuts_power) =
            (step.until.ns() - step.at.ns(), step.fault.built_in()?.fault.cuts_power());
        let is_scripted = |it: &&Step<AnyFault>| retries.plan.steps.iter().any(|own| own.fault == it.fault);
        // A script may test what one fault does to the next, so its steps keep their order and their overlaps.
        let follows =
            |it: &&Step<AnyFault>| is_scripted(&&step) && it.fault != step.fault && step.at < it.until;
        let limit = schedule.iter().filter(is_scripted).filter(follows).map(|it| it.at.ns());
        let (limit, healed) = (limit.fold(retries.limit, u64::min), self.timeline.now());
        let mut next = healed + if cuts_power { REST } else { 0 };
        while self.wait(next, &stop).await {
            let at = self.timeline.now() - origin;
            let room = limit.checked_sub(at + REST).filter(|room| *room >= SHORTEST.min(planned))?;
            let until = at + planned.min(if cuts_power { SHORTEST } else { room });
            let is_in_the_way = |it: &Step<AnyFault>| it.at.ns() < until + REST && at < it.until.ns();
            let leader = if step.fault.needs_leader() { self.cluster.leader().await } else { None };
            let nodes =
                if let Target::Named(_) = step.fault.target() { self.cluster.nodes() } else { &self.voters };
            let wanted = step.fault.target().resolve(nodes, leader.as_ref(), &mut step.rng());
            if !schedule.iter().filter(is_scripted).any(is_in_the_way)
                && !wanted.iter().any(|it| self.is_held(it))
                // Another restart could cure a node that the last one has left hanging.
                && (!step.fault.built_in()?.fault.ends_process() || (retries.has_served_since)(healed))
            {
                [step.at, step.until] = [at, until].map(|ns| Span(Duration::from_nanos(ns)));
                retries.steps.lock()[step.id - schedule.len()] = step.clone();
                return Some(self.steps(vec![step], origin, stop).await);
            }
            (step.choice, next) = (step.choice.wrapping_add(1), self.timeline.now() + 50 * MS);
        }
        None
    }
}
