//! The thread that traces all nodes of a recording, and lets one call at a time change their files.
//!
//! It uses ptrace, because a seccomp listener is not told when a call returns, nor what it returned.

use super::{
    calls::{Effect, Part},
    entered::{Entered, OTHERS, writable_mappings},
    live::Gate,
    recorder::{Capture, State},
};
use crate::{
    agent::clock::sys::{self, Seen, Stop, SyscallStop},
    program::state_letter,
    sharing::Caller,
    trap::{self, files::Arguments},
};
use parking_lot::Mutex;
use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io::{self, ErrorKind, Read, Write},
    os::unix::{net::UnixStream, process::CommandExt},
    process::Command,
    sync::{Arc, atomic::Ordering::Relaxed, mpsc},
    thread::JoinHandle,
    time::{Duration, Instant},
};

const OPTIONS: i32 = libc::PTRACE_O_TRACESYSGOOD
    | libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_EXITKILL;
/// The pause between polls, while the thread waits for more than its tracees.
const POLL: Duration = Duration::from_micros(200);
/// How long the threads may take to stop for a snapshot.
const FREEZE: Duration = Duration::from_secs(5);

/// Dropping it ends the thread, and kills what is still traced.
pub(super) struct Tracer {
    children: Option<mpsc::Sender<NewChild>>,
    thread: Option<JoinHandle<()>>,
    roots: Arc<Mutex<BTreeSet<i32>>>,
    nodes: usize,
}

/// The connection to a process that waits to be traced, and its node if that shares a directory.
type NewChild = (UnixStream, Option<Caller>);

impl Tracer {
    pub(super) fn start(state: Arc<Mutex<State>>) -> io::Result<Tracer> {
        let (children, new) = mpsc::channel();
        let nodes = state.lock().watches.len();
        let work = Tracees { state, nodes, ..Tracees::default() };
        let roots = work.roots.clone();
        let thread =
            std::thread::Builder::new().name("recorder".to_owned()).spawn(move || work.serve(&new))?;
        Ok(Tracer { children: Some(children), thread: Some(thread), roots, nodes })
    }

    /// Makes the command's process wait, before `exec`, until it is traced.
    #[allow(unsafe_code)]
    pub(super) fn adopt(&self, command: &mut Command, reads: bool, caller: Option<Caller>) -> io::Result<()> {
        let (ours, mut theirs) = UnixStream::pair()?;
        ours.set_nonblocking(true)?;
        // The child has a copy of our end, so it would not notice our death.
        theirs.set_read_timeout(Some(Duration::from_secs(60)))?;
        let mut rules = trap::rules::traced(OTHERS, reads);
        // SAFETY: the closure runs between fork and exec. It makes system calls only, and allocates nothing.
        unsafe {
            command.pre_exec(move || {
                theirs.write_all(&std::process::id().to_ne_bytes())?;
                let mut errno = [0; 4];
                theirs.read_exact(&mut errno)?;
                match i32::from_ne_bytes(errno) {
                    0 => trap::load_filter(&mut rules, 0).map(drop),
                    errno => Err(io::Error::from_raw_os_error(errno)),
                }
            });
        }
        let sent = self.children.as_ref().and_then(|children| children.send((ours, caller)).ok());
        if self.roots.lock().len() >= self.nodes {
            // A node was reaped before the thread saw it end.
            self.wake();
        }
        sent.ok_or_else(|| io::Error::other("the recorder has ended"))
    }

    /// Wakes the thread, which sleeps while all nodes run. Programs ignore this signal.
    pub(super) fn wake(&self) {
        self.signal_roots(libc::SIGURG);
    }

    fn signal_roots(&self, signal: i32) {
        let peek = WaitIdOptions::EXITED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let is_child =
            |root: &i32| Pid::from_raw(*root).is_some_and(|pid| waitid(WaitId::Pid(pid), peek).is_ok());
        let mut roots = self.roots.lock();
        roots.retain(is_child);
        roots.iter().for_each(|root| sys::signal_thread(*root, *root, signal));
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        self.children = None;
        self.signal_roots(libc::SIGKILL);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// A call that has been allowed, and whose return is awaited.
struct Running {
    call: Entered,
    listed: Option<usize>,
    is_captured: bool,
    effect: Effect,
}

struct Held {
    call: Entered,
    listed: usize,
    until: Instant,
}

/// Where a thread of a live run waits for a fault, while the others go on.
enum Parked {
    Before(Entered),
    /// A synchronous write has written these parts, and has not returned.
    After(Vec<Part>),
}

#[derive(Default)]
struct Tracees {
    state: Arc<Mutex<State>>,
    nodes: usize,
    /// The first processes of the nodes that run.
    roots: Arc<Mutex<BTreeSet<i32>>>,
    /// Those that have been first processes. Their starter reaps them.
    children: BTreeSet<i32>,
    threads: BTreeSet<i32>,
    /// Each with whether it has been parked already.
    waiting: VecDeque<(Entered, bool)>,
    parked: BTreeMap<i32, (Gate, Parked)>,
    held: Option<Held>,
    running: BTreeMap<i32, Running>,
}

impl Tracees {
    fn serve(mut self, new: &mpsc::Receiver<NewChild>) {
        let (mut starting, mut idle) = (Vec::new(), 0);
        loop {
            match new.try_recv() {
                Ok(child) => starting.push(child),
                Err(mpsc::TryRecvError::Empty) => {}
                Err(mpsc::TryRecvError::Disconnected) => {
                    // These calls may have taken effect, which the audit could not explain.
                    let running = std::mem::take(&mut self.running);
                    return running.into_values().for_each(|running| self.returned(running, None));
                }
            }
            starting.retain_mut(|child| !self.attach(child));
            self.advance();
            let is_waiting = self.held.is_some() || !self.parked.is_empty();
            // The call that the others wait for may be one of a thread that was reaped unnoticed.
            let may_sleep = !is_waiting && self.waiting.is_empty() && self.roots.lock().len() >= self.nodes;
            match self.next_event(may_sleep) {
                Some((thread, stop)) => {
                    idle = 0;
                    self.handle(thread, stop);
                }
                // Calls come in bursts.
                None if idle < 50 && !is_waiting => {
                    idle += 1;
                    std::thread::yield_now();
                }
                None => std::thread::sleep(POLL),
            }
        }
    }

    /// Returns false until the child has reported, or is gone.
    fn attach(&mut self, (child, caller): &mut NewChild) -> bool {
        let mut pid = [0; 4];
        match child.read_exact(&mut pid) {
            Err(error) => error.kind() != ErrorKind::WouldBlock,
            Ok(()) => {
                let pid = i32::from_ne_bytes(pid);
                let seized = sys::seize(pid, OPTIONS as usize);
                if seized.is_ok() {
                    self.roots.lock().insert(pid);
                    self.state.lock().callers.extend(caller.take().map(|caller| (pid, caller)));
                    self.children.insert(pid);
                    self.threads.insert(pid);
                }
                let _ = child.write_all(&seized.err().unwrap_or(0).to_ne_bytes());
                true
            }
        }
    }

    /// A thread that has stopped, or without a stop one that has ended.
    fn next_event(&mut self, may_sleep: bool) -> Option<(i32, Option<Stop>)> {
        let stopped = |thread| match sys::wait(thread) {
            Ok(Seen::Stopped(thread, stop)) => Some((thread, Some(stop))),
            _ => None,
        };
        let has_ended =
            |thread: &i32| !matches!(sys::peek_at(Some(*thread), false), Ok(None | Some((_, false))));
        match sys::peek_at(None, may_sleep) {
            Ok(Some((thread, false))) => return stopped(Some(thread)),
            Ok(Some((thread, true)))
                if self.threads.contains(&thread) || !self.children.contains(&thread) =>
            {
                return Some((thread, None));
            }
            Ok(None) if self.roots.lock().len() >= self.nodes => {
                return Some((self.running.keys().copied().find(has_ended)?, None));
            }
            _ => {}
        }
        // A first process that has ended hides other events until it is reaped, which may have happened
        // before it was noticed here.
        stopped(None).or_else(|| Some((self.threads.iter().copied().find(has_ended)?, None)))
    }

    fn handle(&mut self, thread: i32, stop: Option<Stop>) {
        let at_call =
            matches!(stop, Some(Stop::Trap | Stop::Syscall)).then(|| sys::syscall_stop(thread)).flatten();
        if let Some(running) = self.running.remove(&thread) {
            let result = if let Some(SyscallStop::Exit(result)) = at_call { Some(result) } else { None };
            self.returned(running, result);
        }
        let Some(stop) = stop else {
            self.threads.remove(&thread);
            self.roots.lock().remove(&thread);
            self.waiting.retain(|(call, _)| call.arguments.thread != thread as u32);
            self.parked.remove(&thread);
            self.state.lock().live.as_mut().map(|live| live.groups.remove(&thread));
            self.held.take_if(|held| held.call.arguments.thread == thread as u32);
            if !self.children.contains(&thread) {
                sys::bury(thread);
            }
            return;
        };
        self.threads.insert(thread);
        if self.parked.contains_key(&thread) {
            return;
        }
        // An error means that the thread was killed meanwhile.
        let _ = match (stop, at_call) {
            (_, Some(SyscallStop::Seccomp(libc::SYS_io_uring_setup, _))) => {
                self.state.lock().refused_io_uring.store(true, Relaxed);
                sys::skip_call(thread, (-libc::ENOSYS).into()).and_then(|()| sys::resume(thread, 0))
            }
            (_, Some(SyscallStop::Seccomp(number, values))) => {
                let call = Entered { number, arguments: Arguments { thread: thread as u32, values } };
                match call.is_irrelevant() {
                    Ok(false) => return self.waiting.push_back((call, false)),
                    Ok(true) => {}
                    Err(error) => self.give_up(thread, error),
                }
                sys::resume(thread, 0)
            }
            (_, Some(SyscallStop::Foreign)) => {
                let program = std::fs::read_link(format!("/proc/{thread}/exe")).unwrap_or_default();
                let why =
                    "is a program of another architecture, such as a 32-bit one, whose calls cannot be read";
                self.give_up(thread, io::Error::other(format!("{} {why}", program.display())));
                sys::resume(thread, 0)
            }
            (Stop::Group, _) => sys::listen(thread),
            (Stop::Signal(signal), _) => sys::resume(thread, signal),
            _ => sys::resume(thread, 0),
        };
    }

    /// Ends the recording because of a thread that is stopped at a call, unless that has been killed: then its
    /// files are merely no longer to be found.
    fn give_up(&self, thread: i32, error: io::Error) {
        if sys::syscall_stop(thread).is_some() {
            self.state.lock().error.get_or_insert(error);
        }
    }

    /// Lets waiting calls go on, until one is held or changes a file.
    fn advance(&mut self) {
        if let Some(Held { call, listed, .. }) = self.held.take_if(|held| held.until <= Instant::now()) {
            self.capture(listed, false);
            self.allow(call, Some(listed), true);
        }
        for (thread, (_, parked)) in self.parked.extract_if(.., |_, (gate, _)| gate.strong_count() == 0) {
            match parked {
                Parked::Before(call) => self.waiting.push_back((call, true)),
                // A thread that has been killed cannot be resumed, and its write never returns.
                Parked::After(parts) if sys::resume(thread, 0).is_ok() => {
                    self.state.lock().wrote_through(parts)
                }
                Parked::After(_) => {}
            }
        }
        while self.held.is_none()
            && !self.running.values().any(|running| running.effect.is_exclusive())
            && let Some((call, was_parked)) = self.waiting.pop_front()
        {
            let mut state = self.state.lock();
            if let Some(gate) = (!was_parked).then(|| state.admit(&call)).flatten() {
                self.parked.insert(call.arguments.thread as i32, (gate, Parked::Before(call)));
                continue;
            }
            let listed = state.list(&call);
            let State { observer, calls, .. } = &mut *state;
            let hold = listed.and_then(|at| observer.as_mut()?.wants(&calls[at]));
            drop(state);
            match listed.zip(hold) {
                Some((listed, hold)) => self.held = Some(Held { call, listed, until: Instant::now() + hold }),
                None => self.allow(call, listed, false),
            }
        }
    }

    fn allow(&mut self, call: Entered, listed: Option<usize>, is_captured: bool) {
        let (thread, mut state) = (call.arguments.thread as i32, self.state.lock());
        let begun = if state.error.is_none() { state.begin(&call) } else { Ok(None) };
        let has_failed = listed.and_then(|at| state.inject(&call, at)).is_some_and(|result| result < 0);
        drop(state);
        let effect = begun.unwrap_or_else(|error| {
            self.give_up(thread, error);
            None
        });
        // A program may retry a refused write very often, and there is nothing to read back.
        let Some(effect) = effect.filter(|it| !(has_failed && matches!(it, Effect::Write(_)))) else {
            let _ = sys::resume(thread, 0);
            return;
        };
        let mut state = self.state.lock();
        if sys::run_to_syscall(thread, 0).is_ok() {
            state.live.iter_mut().for_each(|live| live.begin_call(thread));
            self.running.insert(thread, Running { call, listed, is_captured, effect });
        }
    }

    fn returned(&mut self, Running { call, listed, is_captured, effect }: Running, result: Option<i64>) {
        let (thread, mut state) = (call.arguments.thread as i32, self.state.lock());
        let ended = state.end(&call, listed, effect, result);
        let gate = ended.as_ref().ok().and_then(|synchronous| state.gate_of(synchronous));
        state.live.iter_mut().for_each(|live| live.end_call(thread));
        drop(state);
        match ended {
            Ok(synchronous) if synchronous.is_empty() => {}
            Ok(synchronous) if let Some(gate) = gate => {
                self.parked.insert(thread, (gate, Parked::After(synchronous)));
            }
            Ok(synchronous) => {
                // No later call would show the state in which a synchronous write is torn.
                if let Some(listed) = listed.filter(|_| is_captured) {
                    self.capture(listed, true);
                }
                self.state.lock().wrote_through(synchronous);
            }
            Err(error) => self.state.lock().error = Some(error),
        }
    }

    fn capture(&mut self, call: usize, is_under_way: bool) {
        let has_polled = self.state.lock().files.polled().next().is_some();
        if has_polled && !self.freeze() {
            return;
        }
        let mut state = self.state.lock();
        if state.observer.is_none() || state.error.is_some() {
            return;
        }
        match state.snapshot(false) {
            Ok(snapshot) => {
                if has_polled {
                    // Some programs map their log only to probe the file system, and then write to it.
                    let mapped = writable_mappings(self.threads.iter().copied());
                    state.files.release_unmapped(&mapped);
                }
                if let Some(observer) = &mut state.observer {
                    observer.captured(Capture { call, is_under_way, snapshot });
                }
            }
            Err(error) => state.error = Some(error),
        }
    }

    /// Stops every thread, since any may store to a shared mapping. They go on when their stops are
    /// handled. Returns whether all have stopped.
    fn freeze(&mut self) -> bool {
        // A thread that sleeps in the kernel stops before it returns from there.
        let runs = |thread: &i32| state_letter(*thread as u32) == Some('R');
        let is_stopped = |thread: &i32| state_letter(*thread as u32) == Some('t');
        let mut awake: Vec<i32> = self.threads.iter().copied().filter(|it| !is_stopped(it)).collect();
        awake.retain(|thread| sys::interrupt(*thread).is_ok());
        let deadline = Instant::now() + FREEZE;
        while Instant::now() < deadline {
            awake.retain(runs);
            if awake.is_empty() {
                return true;
            }
            std::thread::sleep(POLL);
        }
        false
    }
}
