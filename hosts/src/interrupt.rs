//! Ends the waits of a cluster when the user interrupts the run.

use std::time::Duration;
use tokio::sync::watch;

/// The error of a wait that was ended.
pub(crate) const INTERRUPTED: &str = "the run was interrupted";
/// How long preparation goes on after an interrupt, so that requests in flight complete and can be undone.
const GRACE: Duration = Duration::from_secs(3);

/// By default there is never one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Interrupt(pub(crate) Option<watch::Receiver<bool>>);

impl Interrupt {
    pub(crate) fn is_requested(&self) -> bool {
        self.0.as_ref().is_some_and(|requested| *requested.borrow())
    }

    pub(crate) async fn requested(&self) {
        let Some(mut requested) = self.0.clone() else { return std::future::pending().await };
        if requested.wait_for(|requested| *requested).await.is_err() {
            std::future::pending().await
        }
    }

    /// Prepares something. `None` if that was abandoned; the caller removes what it has made.
    pub(crate) async fn or_abandon<T>(&self, preparation: impl Future<Output = T>) -> Option<T> {
        let abandoned = async {
            self.requested().await;
            tokio::time::sleep(GRACE).await;
        };
        tokio::select! {
            prepared = preparation => Some(prepared),
            () = abandoned => None,
        }
    }
}
