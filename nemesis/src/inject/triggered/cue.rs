//! What a trigger that has fired adds to the usual course of a fault.

use super::{MS, armed::Event};
use crate::inject::{Nemesis, Running};
use futures_util::future::join;
use tokio::sync::oneshot;

/// How long SIGSTOP gets to be sent before the held call goes on.
const SIGNAL: u64 = 10 * MS;

/// Goes with a fault through its phases. The default is for a fault without a trigger, and does nothing.
#[derive(Default)]
pub(in crate::inject) struct Cue {
    event: Option<Event>,
    ending: Option<oneshot::Sender<Unhealed>>,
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
    pub(super) fn new(event: Event) -> (Cue, Ending) {
        let (ending, ended) = oneshot::channel();
        (Cue { event: Some(event), ending: Some(ending) }, Ending(ended))
    }

    /// The fault has its targets and is about to be injected: records the firing.
    pub(in crate::inject) fn begin(&self, nemesis: &Nemesis, run: &mut Running) {
        let Some(event) = &self.event else { return };
        let fault = if event.targets.is_empty() { &run.receipt.fault } else { &event.fault };
        run.receipt.fault = format!("{fault} {}", event.firing.when);
        nemesis.triggers.firings.lock().push(event.firing.clone());
        if let (Some(tripwire), Some(point)) = (&nemesis.triggers.tripwire, &event.point) {
            tripwire.fired(point);
        }
    }

    /// Injects the fault, and then lets the held call go on. A thread cannot stop while its call is
    /// held, so a pause does not wait that long: it takes effect as the call returns.
    pub(in crate::inject) async fn inject<T>(
        &mut self,
        nemesis: &Nemesis,
        pauses: bool,
        inject: impl Future<Output = T>,
    ) -> T {
        let held = self.event.as_mut().and_then(|event| event.held.take());
        if held.is_none() || !pauses {
            return inject.await;
        }
        let release = async {
            nemesis.timeline.sleep_until(nemesis.timeline.now() + SIGNAL).await;
            drop(held);
        };
        join(inject, release).await.0
    }

    /// The fault's time is over: lets the next step of its queue be armed before it is healed.
    pub(in crate::inject) async fn end(&mut self) {
        let Some(ending) = self.ending.take() else { return };
        let (gate, opened) = oneshot::channel();
        drop(ending.send(Unhealed { _gate: Some(gate) }));
        let _ = opened.await;
    }
}
