//! Keeps each client and its connections on one thread.
//!
//! An HTTP request passes between the client's task and the task of its connection. A shared scheduler moves
//! these between threads, and waking a thread costs more than the request. So there is one scheduler for each
//! core, with one thread each, and clients take turns in being assigned to them.

use std::sync::{
    LazyLock, OnceLock,
    atomic::{AtomicUsize, Ordering::Relaxed},
};
use tokio::runtime::{Builder, Handle};

/// Shared by all runs of the process. Each is started for its first client.
static RUNTIMES: LazyLock<Vec<OnceLock<Option<Handle>>>> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (0..cores).map(|_| OnceLock::new()).collect()
});

/// The scheduler for the next client; the current one if no other can be started.
pub(super) fn next() -> Handle {
    static ASSIGNED: AtomicUsize = AtomicUsize::new(0);
    let runtime = RUNTIMES[ASSIGNED.fetch_add(1, Relaxed) % RUNTIMES.len()].get_or_init(start);
    runtime.clone().unwrap_or_else(Handle::current)
}

/// A scheduler that never shares its tasks needs less CPU time than a work-stealing one with one worker.
fn start() -> Option<Handle> {
    let runtime = Builder::new_current_thread().thread_name("clients").enable_all().build().ok()?;
    let handle = runtime.handle().clone();
    // If the thread cannot be started, dropping the runtime here, inside another one, would panic.
    let runtime = std::mem::ManuallyDrop::new(runtime);
    let thread = std::thread::Builder::new().name("clients".to_owned());
    thread.spawn(move || runtime.block_on(std::future::pending::<()>())).ok().map(|_| handle)
}
