//! Carries out one step: choose, inject, observe, heal.

use super::{Cue, Nemesis, Running, custom, damage::Damages, holds::Stage, io_error, message, role, surge};
use crate::{
    any::{AnyFault, AnyKind, Planned},
    cluster::Link,
    fault::{Fault, FaultKind},
    grudge::bridge,
    kind::Method,
    receipt::{Deviation, Effect, Receipt},
    schedule::Step,
    target::Target,
};
use tokio_util::sync::CancellationToken;

impl Nemesis {
    pub(super) async fn dispatch(
        &self,
        step: Step<AnyFault>,
        origin: u64,
        stop: CancellationToken,
        cue: Cue,
    ) -> Option<Receipt<AnyKind>> {
        Some(match (step.fault.untriggered(), &self.injector) {
            (AnyFault::BuiltIn(fault), _) => {
                self.carry_out(
                    step.with_fault((**fault).clone()),
                    fault.fault.kind().method,
                    origin,
                    stop,
                    cue,
                )
                .await
            }
            (AnyFault::Damage(damage), _) => {
                let method = Damages { file: Some(&damage.file) };
                self.carry_out(step.with_fault((*damage.fault).clone()), &method, origin, stop, cue).await
            }
            (AnyFault::Restart(restart), _) => {
                self.restart(step.with_fault((*restart.fault).clone()), restart, origin, stop).await?
            }
            (AnyFault::Custom(fault), Some(injector)) => {
                self.carry_out(
                    step.with_fault(fault.clone()),
                    &custom::Custom(&**injector),
                    origin,
                    stop,
                    cue,
                )
                .await
            }
            (AnyFault::Message(fault), _) if cue.has_message() => {
                self.carry_out(step.with_fault(fault.clone()), &message::Messages, origin, stop, cue).await
            }
            (AnyFault::Message(_), _) => self.skipped(&step, "no message was selected".to_owned()),
            (AnyFault::Call(fault), _) => {
                self.carry_out(step.with_fault(fault.clone()), &io_error::FailedCall, origin, stop, cue).await
            }
            (AnyFault::Surge(fault), _) => {
                self.carry_out(step.with_fault(fault.clone()), &surge::Surges, origin, stop, cue).await
            }
            (AnyFault::Triggered(_), _) => self.skipped(&step, "the fault has two triggers".to_owned()),
            (AnyFault::Custom(_), None) => {
                let why = "this nemesis has no injector for user-defined faults".to_owned();
                Receipt { error: Some(why.clone()), ..self.skipped(&step, why) }
            }
        })
    }

    pub(super) fn skipped(&self, step: &Step<impl Planned>, why: String) -> Receipt<AnyKind> {
        let now = self.timeline.now();
        Receipt { effect: Effect::missing(why), start_ns: now, end_ns: now, ..Running::nothing(step).receipt }
    }

    pub(super) async fn carry_out<F: Planned>(
        &self,
        step: Step<F>,
        method: &dyn Method<F>,
        origin: u64,
        stop: CancellationToken,
        mut cue: Cue,
    ) -> Receipt<AnyKind> {
        let step = self.towards_traffic(step);
        let mut run = match self.choose(&step, method).await {
            Ok(run) => run,
            Err(why) => {
                self.note_skipped(&step, origin, &why);
                return self.skipped(&step, why);
            }
        };
        self.set_stage(step.id, Stage::Until(origin + step.until.ns()));
        cue.begin(self, &mut run);
        if run.has_random_target {
            self.deviations.lock().insert((Deviation::RandomTarget, step.id));
        }
        self.tell(&run, "start", None);
        cue.fail_call(&mut run);
        let pauses = run.receipt.kind == FaultKind::Pause;
        // Such a node is down for much of the time that injecting and healing take.
        let awaited = self.cluster.is_orchestrated() && method.takes_down(&step.fault) && !pauses;
        let (begun, is_maintenance) = (self.timeline.now(), method.is_maintenance(&step.fault));
        let injected = cue.inject(self, pauses, method.inject(self, &step, &mut run)).await;
        // An action does its work while it is injected. An interrupted fault overlaps the one that interrupted it.
        let counts_from_call = awaited || is_maintenance || self.is_disrupted(&run);
        run.receipt.start_ns = if counts_from_call { begun } else { self.timeline.now() };
        if let Err(e) = &injected {
            run.receipt.error = Some(e.to_string());
        }
        self.tell(&run, "started", injected.err().map(|e| e.to_string()));
        run.receipt.majority = self.majority().await;
        let until = origin + step.until.ns();
        method.observe_early(self, &step, &mut run, until).await;
        method.last(self, &step, &mut run, until, &stop).await;
        cue.free_disk(&mut run);
        method.observe_late(self, &step, &mut run).await;
        if let (Some(error), true) = (&run.receipt.error, run.receipt.effect.seen) {
            // A part of it was done at most.
            run.receipt.effect = Effect::missing(format!("{}, but {error}", run.receipt.effect.what));
        }
        // Another fault may have taken the majority away meanwhile.
        run.receipt.majority &= self.majority().await;
        cue.end().await;
        self.tell(&run, "stop", Some(run.receipt.effect.what.clone()));
        run.receipt.end_ns = self.timeline.now();
        self.note_spared(step.fault.target(), &mut run);
        self.set_stage(step.id, Stage::Healing);
        let healed = method.heal(self, &step, &mut run).await;
        if awaited {
            run.receipt.end_ns = self.timeline.now();
        }
        run.receipt.healed = match healed {
            // What it holds it goes on holding, until everything is healed in the end.
            Err(e) => {
                run.receipt.unhealed = true;
                self.set_stage(step.id, Stage::Stuck);
                Effect::missing(e.to_string())
            }
            Ok(()) => {
                if method.takes_down(&step.fault) {
                    self.recovering.lock().extend(run.targets.iter().cloned());
                }
                self.release(step.id);
                self.observe_healed(&step, method, &mut run, &stop).await
            }
        };
        self.tell(&run, "stopped", Some(run.receipt.healed.what.clone()));
        run.receipt
    }

    /// Draws the sides of a random partition again until it cuts a link that has carried traffic. Between
    /// roles, most links never do.
    fn towards_traffic<F: Planned>(&self, step: Step<F>) -> Step<F> {
        const DRAWS: u64 = 64;
        let is_random = |fault: &&Fault| {
            fault.shape.is_some_and(|shape| !shape.of_clients() && !shape.needs_leader())
                && self.roles.len() > 1
        };
        let Some(fault) = step.fault.built_in().filter(is_random) else { return step };
        let cuts_traffic = |choice: &u64| {
            let cut = Step { choice: *choice, ..step.with_fault(fault.clone()) }.cut(&self.voters, None);
            cut.iter().any(|link| !self.cluster.is_idle(link))
        };
        let choice = (0..DRAWS).map(|draw| step.choice.wrapping_add(draw)).find(cuts_traffic);
        Step { choice: choice.unwrap_or(step.choice), ..step }
    }

    /// Resolves the target and takes hold of it.
    pub(super) async fn choose<F: Planned>(
        &self,
        step: &Step<F>,
        method: &dyn Method<F>,
    ) -> Result<Running, String> {
        let nodes = match step.fault.target() {
            Target::Named(_) => self.cluster.nodes(),
            _ => &self.voters,
        };
        let mut rng = step.rng();
        let mut run = Running::nothing(step);
        let (role, leader) = match step.fault.target() {
            Target::Bridge => (Some("bridge"), bridge(nodes, &self.cut_links().await)),
            _ if step.fault.needs_leader() => (Some("leader"), self.cluster.leader().await),
            _ => (None, None),
        };
        if let (Some(role), None) = (role, &leader) {
            run.receipt.fault = role::describe_as_random(&step.fault, role);
            run.has_random_target = true;
        }
        let stand_in = run.has_random_target.then(|| self.next_stand_in(step)).flatten();
        let leader = leader.or(stand_in.clone());
        let wanted = step.fault.target().resolve(
            &self.candidates(step.fault.target(), nodes),
            leader.as_ref(),
            &mut rng,
        );
        let wanted = self.whole_machines(&step.fault, wanted, &mut run).await?;
        method.choose(self, step, leader.as_ref(), wanted, &mut run)?;
        self.overlaps.lock().turns.extend(stand_in.clone().map(|node| (role::signature(step), node)));
        self.overlaps.lock().stand_ins.extend(stand_in.map(|node| (run.receipt.kind.clone(), node)));
        run.receipt.targets = run.targets.iter().map(|x| x.to_string()).collect();
        run.receipt.links = run.links.iter().map(Link::to_string).collect();
        Ok(run)
    }
}
