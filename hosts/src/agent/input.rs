//! An agent's input, and the lease that ends it when the controller falls silent.

use std::{
    io::{self, BufRead},
    sync::mpsc::{RecvTimeoutError, Sender, channel},
    time::Duration,
};
use tokio::signal::unix::{SignalKind, signal};

/// How often the controller sends an empty line.
pub(crate) const HEARTBEAT: Duration = Duration::from_secs(2);
/// How long an agent with a lease waits for the next line.
const LEASE: Duration = Duration::from_secs(20);
/// How long it waits for the first. Other pods of the run may still be pulling their images.
const FIRST: Duration = Duration::from_secs(360);

/// The requests on standard input.
pub(super) fn lines(leased: bool) -> io::Result<impl Iterator<Item = String>> {
    let (sender, receiver) = channel();
    if leased {
        end_on_sigterm(sender.clone())?;
    }
    std::thread::spawn(move || {
        for line in io::stdin().lock().lines().map_while(Result::ok) {
            let _ = sender.send(Some(line));
        }
        let _ = sender.send(None);
    });
    let mut patience = FIRST;
    let next = move || {
        if !leased {
            return receiver.recv().ok()?;
        }
        let line = receiver.recv_timeout(patience);
        if line == Err(RecvTimeoutError::Timeout) {
            errln!("tribunal agent: the tester was silent for {patience:?}; undoing all faults");
        }
        patience = LEASE;
        line.ok()?
    };
    Ok(std::iter::from_fn(next).filter(|line| !line.is_empty()))
}

/// Process 1 of a container ignores SIGTERM unless it has a handler, and would hold up the deletion of
/// its pod.
fn end_on_sigterm(input: Sender<Option<String>>) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut terminated = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    std::thread::spawn(move || {
        runtime.block_on(terminated.recv());
        let _ = input.send(None);
    });
    Ok(())
}
