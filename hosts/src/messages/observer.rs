//! Reports the messages of a connection to the run's tap, and tells the proxy what a fault does to them.

use super::{Conversation, http::error_response};
use nemesis::{Ending, Link, Side, Tap};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// What a proxy does with bytes that it has read.
#[derive(Debug, PartialEq)]
pub(crate) enum Decision {
    Pass,
    /// They are lost, and both programs get a reset.
    Reset,
    /// They are lost. The client gets these bytes and a clean end, and the server a reset.
    Close(Vec<u8>),
}

/// Observes one direction of a connection.
pub(crate) struct Observer {
    tap: Arc<Tap>,
    link: Link,
    side: Side,
    conversation: Arc<Mutex<Conversation>>,
    /// Its permit is taken while a reply waits to be replaced by a status. That response closes the connection, which
    /// tells the client that its later requests were not processed, so none may pass.
    requests: Arc<Semaphore>,
}

impl Observer {
    /// For the requests and for the replies of a new connection along `link`.
    pub(crate) fn pair(tap: &Arc<Tap>, link: &Link) -> [Observer; 2] {
        let (conversation, requests) = (Arc::<Mutex<Conversation>>::default(), Arc::new(Semaphore::new(1)));
        [Side::Request, Side::Reply].map(|side| Observer {
            tap: tap.clone(),
            link: link.clone(),
            side,
            conversation: conversation.clone(),
            requests: requests.clone(),
        })
    }

    /// These bytes are about to pass. If a fault concerns them, they must wait for its decision.
    pub(crate) fn passing(&self, bytes: &[u8]) -> Option<impl Future<Output = Decision> + use<>> {
        let mut conversation = self.conversation.lock();
        let batch =
            if self.side == Side::Request { conversation.request(bytes) } else { conversation.reply(bytes) };
        let omits_body = conversation.protocol.as_ref().is_some_and(|it| it.omits_body());
        drop(conversation);
        let is_blocked = self.side == Side::Request && self.requests.available_permits() == 0;
        let held = if is_blocked { None } else { Some(self.tap.messages(&self.link, self.side, &batch)?) };
        let (requests, ending) = (self.requests.clone(), held.as_ref().map(|held| held.ending()));
        let permit = matches!(ending, Some(Ending::Status(_))).then(|| requests.clone().try_acquire_owned());
        Some(async move {
            let Some(held) = held else {
                drop(requests.acquire().await);
                return Decision::Pass;
            };
            if !held.is_lost().await {
                return Decision::Pass;
            }
            permit.into_iter().flatten().for_each(|permit| permit.forget());
            match ending {
                Some(Ending::Status(status)) => Decision::Close(error_response(status, omits_body)),
                Some(Ending::Close) => Decision::Close(vec![]),
                _ => Decision::Reset,
            }
        })
    }
}

impl Drop for Observer {
    /// Ends the wait of a blocked request, whose connection is gone.
    fn drop(&mut self) {
        self.requests.close();
    }
}
