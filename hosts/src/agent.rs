//! `tribunal agent`: works for the tester where a node lives, on requests in lines of JSON.
//!
//! ```text
//! controller ── {"id":7,"do":"run","argv":["iptables",…]} ──▶ agent      in a namespace, in a holder container,
//!            ◀─ {"id":7,"result":{"Ok":…}} ──                            on a host behind ssh, or beside the controller
//! ```
//! When the input ends, the agent undoes what it did: programs that it was told to run at the end
//! ([`Request::AtEnd`]), mounts, clock offsets, nodes that it started. So nothing is left on a host
//! whose controller has died. An agent with a lease does the same when the controller falls silent.

#[cfg(target_os = "linux")]
pub mod clock;
pub(crate) mod copy;
mod damage;
#[cfg(target_os = "linux")]
pub mod disk;
mod disks;
mod foreign;
mod input;
mod install;
pub(crate) mod intercept;
mod probe;
mod run;
mod supervise;

use crate::{FileSystem, owner};
pub use copy::copy;
pub(crate) use foreign::Action;
pub(crate) use input::HEARTBEAT;
pub use install::install;
pub(crate) use install::{LOADER, PROGRAM};
pub use intercept::intercept;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    io::{Read, Seek, SeekFrom, Write},
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
};

/// The most bytes that [`Request::Read`] answers at once.
const PIECE: u64 = 8 << 20;

/// A request with its number.
#[derive(Debug, Serialize, Deserialize)]
pub struct Call {
    /// Comes back in the answer.
    pub id: u64,
    /// What is asked.
    #[serde(flatten)]
    pub request: Request,
}

/// The answer to the request of that number.
#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    /// The request's number.
    pub id: u64,
    /// What was asked for, or what went wrong.
    pub result: Result<Value, String>,
}

/// What an agent can be asked.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub enum Request {
    /// Who it is.
    Hello,
    /// Runs a program to its end, with this on its standard input. Answers its standard output.
    Run {
        /// The program and its arguments.
        argv: Vec<String>,
        /// Its standard input.
        input: Option<String>,
    },
    /// Runs a program when the input ends; the last one given runs first.
    AtEnd {
        /// The program and its arguments.
        argv: Vec<String>,
    },
    /// Reads a piece of a text file. Answers the text and where the next piece begins.
    Read {
        /// Which.
        path: PathBuf,
        /// Where the piece begins.
        from: u64,
    },
    /// Expects a train of probes. Answers the UDP port to which they must be sent.
    Expect {
        /// The train's number.
        train: u64,
        /// The address of this host to which they are sent.
        at: std::net::Ipv4Addr,
    },
    /// Sends a train of probes.
    Probe {
        /// To whom: the address and port of a [`Request::Expect`].
        to: SocketAddr,
        /// The train's number.
        train: u64,
        /// How many packets.
        packets: u32,
        /// Time between two packets, in microseconds.
        gap_us: u64,
    },
    /// What arrived of a train.
    Arrived {
        /// The train's number.
        train: u64,
    },
    /// Sets the wall clock of a process off by so many nanoseconds.
    SetClock {
        /// The process.
        pid: i32,
        /// Nanoseconds; 0 sets it right.
        offset_ns: i64,
    },
    /// Sets the wall clocks of those of them that are off by something else.
    KeepClock {
        /// The process.
        pid: i32,
        /// Nanoseconds.
        offset_ns: i64,
    },
    /// By how many nanoseconds the wall clocks of these processes are off: the one that is farthest
    /// from the wanted offset.
    ReadClock {
        /// The process.
        pid: i32,
        /// Nanoseconds.
        wanted_ns: i64,
    },
    /// How many raw system calls these processes make in so many milliseconds to learn the time,
    /// which cannot be reached.
    RawClockCalls {
        /// The process.
        pid: i32,
        /// For how long it is watched.
        span_ms: u64,
    },
    /// Mounts a file system that can fail over a folder.
    Mount {
        /// Where the bytes are.
        folder: PathBuf,
        /// Where it is seen.
        at: PathBuf,
    },
    /// Unmounts it.
    Unmount {
        /// Where it is seen.
        at: PathBuf,
    },
    /// Sets what goes wrong with a mounted disk.
    TroubleDisk {
        /// Where it is seen.
        at: PathBuf,
        /// Each fsync takes so much longer.
        sync_delay_ms: u64,
        /// Writes and fsyncs fail with EIO.
        fail: bool,
        /// ENOSPC after so many more bytes.
        full_after_bytes: Option<u64>,
    },
    /// Counters of a mounted disk.
    DiskStats {
        /// Where it is seen.
        at: PathBuf,
    },
    /// From now on every write and sync of a mounted disk fails.
    CutPower {
        /// Where it is seen.
        at: PathBuf,
    },
    /// Takes back what was not synced.
    PowerFailure {
        /// Where it is seen.
        at: PathBuf,
        /// Only some of the sectors, which follow from this seed.
        torn: Option<u64>,
    },
    /// Damages bytes in a data folder. Answers what was done, and the request that undoes it.
    Damage {
        /// The folder.
        folder: PathBuf,
        /// Cut off the end of a file instead of flipping a bit.
        truncate: bool,
        /// Which file and which byte follow from this.
        seed: u64,
    },
    /// Removes everything below a data folder. Answers what was lost, in words.
    Wipe {
        /// The folder.
        folder: PathBuf,
    },
    /// Writes bytes that [`Request::Damage`] has saved back into a file.
    WriteBack {
        /// Which file.
        file: PathBuf,
        /// How long the file was.
        length: u64,
        /// Where.
        offset: u64,
        /// The file that holds them.
        saved: PathBuf,
    },
    /// Starts a process under a name, in a process group of its own. Answers its process id.
    Start {
        /// Its name.
        name: String,
        /// The program and its arguments.
        argv: Vec<String>,
        /// Additional environment.
        env: Vec<(String, String)>,
        /// Where its output is appended.
        log: PathBuf,
    },
    /// Sends a signal to the processes of that name: KILL, TERM, STOP or CONT.
    Signal {
        /// Its name.
        name: String,
        /// Which.
        signal: String,
    },
    /// The state of the process of that name: `["running", pid]`, `["paused", pid]` or
    /// `["dead", how]`.
    State {
        /// Its name.
        name: String,
    },
}

/// Requests of later releases: [`Request`] is exhaustive and cannot gain variants.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(crate) enum Extension {
    /// The CPU time and memory of a process and its descendants.
    Footprint { pid: i32 },
    /// Acts on the processes of another container. Answers whether all of them are paused.
    Container { container: String, action: Action },
    /// Accepts one TCP connection and tells it `token` and its source address. Answers the port.
    Greet { token: String },
    /// [`Request::Mount`] with a model of directory entries, and the seed of their loss.
    MountAs { folder: PathBuf, at: PathBuf, model: FileSystem, seed: u64 },
    /// [`Request::Damage`] for a file that matches a pattern.
    DamageFile { folder: PathBuf, pattern: String, truncate: bool, seed: u64 },
}

/// A request of either kind, with its number.
#[derive(Serialize, Deserialize)]
pub(crate) struct Numbered<R> {
    pub(crate) id: u64,
    #[serde(flatten)]
    pub(crate) request: R,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum AnyRequest {
    Released(Request),
    Extension(Extension),
}

/// Only keeps a container, and so its network, alive.
pub fn hold() -> ! {
    loop {
        std::thread::park();
    }
}

/// An agent at work.
struct Agent {
    run: String,
    probes: probe::Receiver,
    at_end: Mutex<Vec<Vec<String>>>,
    disks: disks::Disks,
    nodes: supervise::Nodes,
    foreign: foreign::Containers,
    /// The processes whose clocks were changed, with their start times.
    #[cfg(target_os = "linux")]
    clock: Mutex<std::collections::BTreeMap<i32, u64>>,
}

/// Serves requests until the standard input ends, then undoes everything. `run` marks what is left
/// behind if even the agent is killed; `folder` is removed in the end.
///
/// Each request is served by a thread of its own. There is no async runtime: an agent must start
/// fast and be small beside a node.
///
/// # Errors
/// If the agent cannot begin.
pub fn serve(run: &str, folder: Option<&std::path::Path>) -> std::io::Result<()> {
    work(run, folder, input::lines(false)?)
}

/// [`serve`], which also ends on SIGTERM and when the controller has sent nothing for 20 seconds.
///
/// # Errors
/// If the agent cannot begin.
pub fn serve_with_lease(run: &str, folder: Option<&std::path::Path>) -> std::io::Result<()> {
    work(run, folder, input::lines(true)?)
}

fn work(
    run: &str,
    folder: Option<&std::path::Path>,
    lines: impl Iterator<Item = String>,
) -> std::io::Result<()> {
    let agent = Arc::new(Agent {
        run: run.to_owned(),
        probes: probe::Receiver::default(),
        at_end: Mutex::default(),
        disks: disks::Disks::default(),
        nodes: supervise::Nodes::default(),
        foreign: foreign::Containers::default(),
        #[cfg(target_os = "linux")]
        clock: Mutex::default(),
    });
    // On a host of its own the agent itself must record whose things these are.
    let record = folder.and_then(|_| owner::Record::write_if_there_is_none(run));
    let (answers, queue) = std::sync::mpsc::channel::<Answer>();
    let writer = std::thread::spawn(move || {
        let mut out = std::io::stdout().lock();
        for answer in queue {
            // The controller is gone: the input will end as well.
            let Ok(line) = serde_json::to_string(&answer) else { continue };
            if writeln!(out, "{line}").and_then(|()| out.flush()).is_err() {
                break;
            }
        }
    });
    let mut at_work: Vec<std::thread::JoinHandle<()>> = Vec::new();
    for line in lines {
        at_work.retain(|thread| !thread.is_finished());
        match serde_json::from_str::<Numbered<AnyRequest>>(&line) {
            Ok(Numbered { id, request }) => {
                let (agent, answers) = (agent.clone(), answers.clone());
                at_work.push(std::thread::spawn(move || {
                    let result = match request {
                        AnyRequest::Released(request) => agent.carry_out(request),
                        AnyRequest::Extension(request) => agent.carry_out_extension(request),
                    };
                    let _ = answers.send(Answer { id, result });
                }));
            }
            Err(e) => errln!("tribunal agent: cannot read a request: {e}"),
        }
    }
    // What is done after it was undone would stay.
    for thread in at_work {
        let _ = thread.join();
    }
    agent.undo();
    if let Some(folder) = folder {
        // There is no one left to tell of an error.
        let _ = crate::store::remove_tree(folder);
    }
    drop(record);
    drop(answers);
    let _ = writer.join();
    Ok(())
}

/// A piece of a file as text, and where it ends.
fn read(path: &std::path::Path, from: u64) -> std::io::Result<(String, u64)> {
    let mut file = std::fs::File::open(path)?;
    file.seek(SeekFrom::Start(from))?;
    let mut piece = Vec::new();
    file.take(PIECE).read_to_end(&mut piece)?;
    Ok((String::from_utf8_lossy(&piece).into_owned(), from + piece.len() as u64))
}

fn greet(token: String) -> std::io::Result<u16> {
    let listener = std::net::TcpListener::bind((std::net::Ipv4Addr::UNSPECIFIED, 0))?;
    let port = listener.local_addr()?.port();
    std::thread::spawn(move || {
        let (mut stream, from) = listener.accept()?;
        write!(stream, "{token} {}", from.ip())
    });
    Ok(port)
}

fn value<T: Serialize>(result: Result<T, String>) -> Result<Value, String> {
    result.and_then(|v| serde_json::to_value(v).map_err(|e| e.to_string()))
}

impl Agent {
    fn carry_out_extension(&self, request: Extension) -> Result<Value, String> {
        match request {
            Extension::Footprint { pid } => value(Ok(crate::footprint::of_each(&[Some(pid)])[0])),
            Extension::Container { container, action } => value(self.foreign.act(&container, action)),
            Extension::MountAs { folder, at, model, seed } => {
                value(self.disks.mount(&self.run, &folder, &at, model, seed))
            }
            Extension::DamageFile { folder, pattern, truncate, seed } => {
                value(damage::damage(&folder, Some(&pattern), truncate, seed))
            }
            Extension::Greet { token } => value(greet(token).map_err(|e| e.to_string())),
        }
    }

    fn carry_out(&self, request: Request) -> Result<Value, String> {
        match request {
            Request::Hello => value(Ok(serde_json::json!({
                "version": env!("CARGO_PKG_VERSION"),
                // From where it was logged in, as its host sees that.
                "peer": std::env::var("SSH_CONNECTION").ok().as_deref().and_then(|c| c.split(' ').next()),
                "uid": rustix::process::geteuid().as_raw(),
            }))),
            Request::Run { argv, input } => value(run::run(&argv, input.as_deref())),
            Request::AtEnd { argv } => {
                self.at_end.lock().push(argv);
                Ok(Value::Null)
            }
            Request::Read { path, from } => {
                value(read(&path, from).map_err(|e| format!("{}: {e}", path.display())))
            }
            Request::Expect { train, at } => value(self.probes.expect(train, at)),
            Request::Probe { to, train, packets, gap_us } => value(probe::send(to, train, packets, gap_us)),
            Request::Arrived { train } => value(self.probes.arrived(train)),
            Request::Mount { folder, at } => {
                value(self.disks.mount(&self.run, &folder, &at, FileSystem::default(), 0))
            }
            Request::Unmount { at } => value(self.disks.unmount(&at)),
            Request::TroubleDisk { at, sync_delay_ms, fail, full_after_bytes } => {
                value(self.disks.trouble(&at, sync_delay_ms, fail, full_after_bytes))
            }
            Request::DiskStats { at } => self.disks.stats(&at),
            Request::CutPower { at } => value(self.disks.cut_power(&at)),
            Request::PowerFailure { at, torn } => self.disks.power_failure(&at, torn),
            Request::Damage { folder, truncate, seed } => {
                value(damage::damage(&folder, None, truncate, seed))
            }
            Request::Wipe { folder } => {
                value(damage::wipe(&folder).inspect(|_| self.disks.commit_entries(&folder)))
            }
            Request::WriteBack { file, length, offset, saved } => {
                value(damage::write_back(&file, length, offset, &saved))
            }
            Request::Start { name, argv, env, log } => {
                value(self.nodes.start(&self.run, &name, &argv, env, &log))
            }
            Request::Signal { name, signal } => value(self.nodes.signal(&name, &signal)),
            Request::State { name } => value(Ok(self.nodes.state(&name))),
            clock => self.clocks(&clock),
        }
    }

    #[cfg(target_os = "linux")]
    fn clocks(&self, request: &Request) -> Result<Value, String> {
        // One tracer at a time.
        let mut changed = self.clock.lock();
        if let Request::SetClock { pid, .. } | Request::KeepClock { pid, .. } = request {
            changed.extend(crate::process_table::entry(*pid).map(|entry| (entry.pid, entry.started)));
        }
        match request {
            Request::SetClock { pid, offset_ns } => {
                value(clock::set_tree(*pid, *offset_ns).map_err(|e| e.to_string()))
            }
            Request::KeepClock { pid, offset_ns } => {
                value(clock::keep_tree(*pid, *offset_ns).map_err(|e| e.to_string()))
            }
            Request::ReadClock { pid, wanted_ns } => {
                value(clock::measure_tree(*pid, *wanted_ns).map_err(|e| e.to_string()))
            }
            Request::RawClockCalls { pid, span_ms } => {
                let span = std::time::Duration::from_millis(*span_ms);
                value(clock::raw_calls_of_tree(*pid, span).map_err(|e| e.to_string()))
            }
            other => Err(format!("no agent serves {other:?}")),
        }
    }

    #[cfg(not(target_os = "linux"))]
    fn clocks(&self, _request: &Request) -> Result<Value, String> {
        Err("the clock of a process can be skewed on Linux only".to_owned())
    }

    /// In the order in which a controller would have done it: nodes end before the ground goes away
    /// below them.
    fn undo(&self) {
        self.nodes.kill_all();
        self.foreign.resume();
        #[cfg(target_os = "linux")]
        for (&pid, &started) in self.clock.lock().iter() {
            let reused = crate::process_table::entry(pid).is_some_and(|entry| entry.started != started);
            if !reused && let Err(error) = clock::keep_tree(pid, 0) {
                errln!("tribunal agent: cannot reset a clock: {error}");
            }
        }
        self.disks.unmount_all();
        let programs = std::mem::take(&mut *self.at_end.lock());
        for argv in programs.iter().rev() {
            // It may be gone already, with the namespace that it was in.
            let _ = run::run(argv, None);
        }
    }
}
