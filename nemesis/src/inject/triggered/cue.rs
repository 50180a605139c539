//! What a trigger that has fired adds to the usual course of a fault.

use super::{MS, armed::Event};
use crate::{
    AnyFault, Effect, FaultKind, FullDisk, IoError, Planned,
    inject::{Nemesis, Running},
};
use futures_util::future::join;
use std::sync::Arc;
use tokio::sync::oneshot;

/// How long SIGSTOP gets to be sent before the held call goes on.
const SIGNAL: u64 = 10 * MS;

/// Goes with a fault through its phases. The default is for a fault without a trigger, and does nothing.
#[derive(Default)]
pub(in crate::inject) struct Cue {
    event: Option<Event>,
    ending: Option<oneshot::Sender<Unhealed>>,
    message: Option<Message>,
    io_error: Option<IoError>,
    full_disk: Option<Arc<dyn FullDisk>>,
}

/// The message at which a fault begins.
struct Message {
    /// The fault, with the trigger that aims at this message.
    fault: AnyFault,
    fate: Fate,
}

/// What becomes of that message.
#[derive(Clone, Copy, PartialEq)]
enum Fate {
    /// It goes on once the fault is in force.
    Delivered,
    /// It goes on as the fault is injected, since a graceful shutdown may wait for it.
    Awaited,
    /// It goes on when the fault's time is over.
    Late,
    /// Its connection ends when the fault's time is over.
    Dropped,
    /// It ends with the process that sent the request: either that was never sent, or the reply was never read.
    Crashed,
}

impl Fate {
    fn of(fault: &AnyFault, hits_sender: bool) -> Fate {
        use FaultKind::{Pause, Restart, Stop};
        match (fault.untriggered(), fault.kind().built_in()) {
            (AnyFault::Message(fault), _) if fault.fault.drops() => Fate::Dropped,
            (AnyFault::Message(_), _) => Fate::Late,
            (_, Some(kind)) if kind.is_crash() && hits_sender => Fate::Crashed,
            (_, Some(Pause)) if hits_sender => Fate::Late,
            (_, Some(Stop | Restart)) => Fate::Awaited,
            _ => Fate::Delivered,
        }
    }
}

/// Tells when a fault's time is over.
pub(super) struct Ending(oneshot::Receiver<Unhealed>);

/// A fault whose time is over. It is healed when this is dropped.
pub(super) struct Unhealed {
    _gate: Option<oneshot::Sender<()>>,
}

impl Ending {
    pub(super) async fn wait(self) -> Unhealed {
        // A fault that was skipped has nothing to heal.
        self.0.await.unwrap_or(Unhealed { _gate: None })
    }
}

impl Cue {
    pub(super) fn new(event: Event, fault: &AnyFault) -> (Cue, Ending) {
        let (ending, ended) = oneshot::channel();
        let aimed = || Message {
            fault: fault.clone().when(event.firing.when.clone()).ending_with(event.firing.with),
            fate: Fate::Delivered,
        };
        let message = event.message.is_some().then(aimed);
        (
            Cue {
                event: Some(event),
                ending: Some(ending),
                message,
                io_error: fault.io_error(),
                full_disk: None,
            },
            Ending(ended),
        )
    }

    pub(in crate::inject) fn has_message(&self) -> bool {
        self.message.is_some()
    }

    /// Lets go of the message if it has one of these fates.
    fn release(&mut self, fates: &[Fate]) {
        let Some(Message { fate, .. }) = self.message.as_ref().filter(|it| fates.contains(&it.fate)) else {
            return;
        };
        let caught = self.event.as_mut().and_then(|event| event.message.take());
        if let (Some(caught), Fate::Dropped | Fate::Crashed) = (caught, fate) {
            // Its connection may have ended meanwhile.
            let _ = caught.lose.send(());
        }
    }

    /// The fault has its targets and is about to be injected: records the firing.
    pub(in crate::inject) fn begin(&mut self, nemesis: &Nemesis, run: &mut Running) {
        let Some(event) = &self.event else { return };
        let fault = if event.targets.is_empty() { &run.receipt.fault } else { &event.fault };
        run.receipt.fault = format!("{fault} {}", event.firing.when);
        run.has_random_target |= event.has_random_target;
        nemesis.triggers.firings.lock().push(event.firing.clone());
        if let (Some(tripwire), Some(point)) = (&nemesis.triggers.tripwire, &event.point) {
            tripwire.fired(point);
        }
        if let (Some(tap), Some(caught), Some(message)) =
            (nemesis.cluster.tap(), &event.message, &mut self.message)
        {
            caught.points.iter().for_each(|point| tap.fired(&run.receipt.kind, point, caught.ending));
            run.receipt.fault = message.fault.describe();
            message.fate = Fate::of(&message.fault, run.targets.contains(&caught.link.from));
        }
    }

    /// Makes the held call fail, if that is the fault.
    pub(in crate::inject) fn fail_call(&mut self, run: &mut Running) {
        let Some(error) = self.io_error else { return };
        let held = self.event.as_mut().and_then(|event| event.held.take());
        self.full_disk =
            held.as_ref().filter(|_| error == IoError::DiskStaysFull).and_then(|held| held.disk());
        run.receipt.effect = match held.is_some_and(|held| held.fail(error)) {
            true => Effect::seen(format!("a call of {} {}", run.receipt.on, error.effect())),
            false => Effect::missing("the call could not be made to fail"),
        };
    }

    /// Lets the space return, if the fault has filled a disk.
    pub(in crate::inject) fn free_disk(&mut self, run: &mut Running) {
        let Some(disk) = self.full_disk.take().filter(|_| run.receipt.effect.seen) else { return };
        let on = &run.receipt.on;
        run.receipt.effect = match disk.free() {
            0 => Effect::missing(format!("no call of {on} needed space while its disk was full")),
            calls => Effect::seen(format!("the disk of {on} was too full for {calls} of its calls")),
        };
    }

    /// Injects the fault, and then lets the held call go on. A thread cannot stop while its call is
    /// held, so a pause does not wait that long: it takes effect as the call returns.
    pub(in crate::inject) async fn inject<T>(
        &mut self,
        nemesis: &Nemesis,
        pauses: bool,
        inject: impl Future<Output = T>,
    ) -> T {
        self.release(&[Fate::Awaited]);
        let held = self.event.as_mut().and_then(|event| event.held.take());
        if held.is_none() || !pauses {
            let injected = inject.await;
            self.release(&[Fate::Delivered, Fate::Crashed]);
            return injected;
        }
        let release = async {
            nemesis.timeline.sleep_until(nemesis.timeline.now() + SIGNAL).await;
            drop(held);
        };
        join(inject, release).await.0
    }

    /// The fault's time is over: lets the next step of its queue be armed before it is healed.
    pub(in crate::inject) async fn end(&mut self) {
        self.release(&[Fate::Late, Fate::Dropped]);
        let Some(ending) = self.ending.take() else { return };
        let (gate, opened) = oneshot::channel();
        drop(ending.send(Unhealed { _gate: Some(gate) }));
        let _ = opened.await;
    }
}
