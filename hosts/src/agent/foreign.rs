//! Pauses and kills the processes of a container whose process namespace this agent shares.
//!
//! From inside a namespace, SIGSTOP and SIGKILL to its process 1 succeed and do nothing. A tracer can
//! stop it, and the kernel kills it when a tracer with `PTRACE_O_EXITKILL` exits. A pause ends with the
//! tracing thread, so none outlives the agent.

use crate::{footprint::is_in_container, process_table};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs, io,
    sync::mpsc::{Sender, channel},
    thread,
    time::Duration,
};

/// What to do to all processes of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Action {
    Inspect,
    Pause,
    Resume,
    /// SIGTERM to the first process.
    Terminate,
    Kill,
}

/// Holds the tracing thread of a pause, which ends when its channel closes.
#[derive(Default)]
pub(super) struct Containers(Mutex<Option<Sender<()>>>);

impl Containers {
    /// Returns whether all threads of the container are stopped afterwards.
    pub(super) fn act(&self, id: &str, action: Action) -> Result<bool, String> {
        let first = *processes(id).first().ok_or("the container has no processes")?;
        if action != Action::Inspect && self.resume() {
            await_until(|| threads(id).into_iter().all(|thread| state(thread) != Some('t')));
        }
        let failed = |error: io::Error| format!("cannot trace the container's processes: {error}");
        match action {
            Action::Inspect | Action::Resume => {}
            Action::Pause => {
                *self.0.lock() = Some(trace(id, false).map_err(failed)?);
                await_until(|| is_paused(id));
            }
            Action::Terminate => {
                let first = Pid::from_raw(first).ok_or("process 0")?;
                kill_process(first, Signal::TERM).map_err(|error| format!("cannot send SIGTERM: {error}"))?;
            }
            Action::Kill => drop(trace(id, true).map_err(failed)?),
        }
        Ok(is_paused(id))
    }

    /// Ends a pause. Returns whether there was one.
    pub(super) fn resume(&self) -> bool {
        self.0.lock().take().is_some()
    }
}

/// The container's processes, the oldest first.
fn processes(id: &str) -> Vec<i32> {
    let mut all = process_table::all();
    all.retain(|entry| is_in_container(entry.pid, id));
    all.sort_by_key(|entry| (entry.started, entry.pid));
    all.into_iter().map(|entry| entry.pid).collect()
}

/// Their live threads.
fn threads(id: &str) -> Vec<i32> {
    let tasks = processes(id).into_iter().flat_map(|pid| fs::read_dir(format!("/proc/{pid}/task")));
    let all = tasks.flatten().flatten().filter_map(|task| task.file_name().to_str()?.parse().ok());
    all.filter(|thread| is_alive(*thread)).collect()
}

fn state(thread: i32) -> Option<char> {
    process_table::entry(thread).map(|entry| entry.state)
}

fn is_alive(thread: i32) -> bool {
    !matches!(state(thread), None | Some('Z' | 'X'))
}

fn is_paused(id: &str) -> bool {
    let states: Vec<char> = threads(id).into_iter().filter_map(state).collect();
    // A thread in uninterruptible sleep stops before it returns from the kernel.
    states.contains(&'t') && states.iter().all(|state| matches!(state, 't' | 'T' | 'D'))
}

fn await_until(holds: impl Fn() -> bool) {
    for _ in 0..200 {
        if holds() {
            return;
        }
        thread::sleep(Duration::from_millis(5));
    }
}

/// Stops every thread, including those that appear meanwhile. Dropping the result releases or kills them.
fn trace(id: &str, kill_on_release: bool) -> io::Result<Sender<()>> {
    let (id, (hold, released), (report, result)) = (id.to_owned(), channel::<()>(), channel());
    thread::Builder::new().name("tracer".to_owned()).spawn(move || {
        let mut traced = BTreeSet::new();
        let mut stop_all = || loop {
            let new: Vec<i32> = threads(&id).into_iter().filter(|thread| traced.insert(*thread)).collect();
            if new.is_empty() {
                return Ok(());
            }
            for thread in new {
                stop(thread, kill_on_release)
                    .or_else(|error| if is_alive(thread) { Err(error) } else { Ok(()) })?;
            }
        };
        let _ = report.send(stop_all());
        let _ = released.recv();
    })?;
    result.recv().map_err(io::Error::other)?.map(|()| hold)
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code)]
fn stop(thread: i32, kill_on_release: bool) -> io::Result<()> {
    let options = if kill_on_release { libc::PTRACE_O_EXITKILL as usize } else { 0 };
    for (request, data) in [(libc::PTRACE_SEIZE, options), (libc::PTRACE_INTERRUPT, 0)] {
        // SAFETY: these requests take numbers only.
        if unsafe { libc::ptrace(request, thread, 0usize, data) } == -1 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn stop(_thread: i32, _kill_on_release: bool) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
