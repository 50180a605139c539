//! Leads a node's connections to the others through the proxies of its links (Linux).
//!
//! ```text
//! n1: connect(address of n2) ─ stopped ─▶ the socket is connected to the proxy n1→n2 ─ goes on
//! ```
//! So a system is configured as its manual says, with one address a node, and every directed link
//! can be cut. All that a node starts inherits the filter, see seccomp_unotify(2). Only `connect`,
//! `getpeername` and `bind` are looked at (see [`twins`](crate::twins)); data never comes here.
//!
//! A process can have only one such filter, so the same one traps the calls that change files, if
//! a plan has a trigger for those, and `sync` and `syncfs`, if it has disk faults.

pub(crate) mod descriptors;
pub(crate) mod errors;
pub(crate) mod files;
mod redirect;
#[cfg(target_arch = "x86_64")]
mod restart;
pub(crate) mod rules;
mod sockaddr;
pub(crate) mod space;
mod syncs;
mod watched;

pub(crate) use watched::spawn_watched;

use crate::{node_traps::NodeTraps, proxy::Detours, spawner};
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fd::{AsFd, AsRawFd, FromRawFd, OwnedFd, RawFd},
    io::{Errno, retry_on_intr},
    net::{
        AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
        SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recvmsg, sendmsg, socketpair,
    },
};
use std::{
    fs::{File, OpenOptions},
    io::{self, IoSlice, IoSliceMut, Read, Write},
    mem::MaybeUninit,
    net::SocketAddr,
    os::unix::{net::UnixStream, process::CommandExt},
    process::{Child, Command},
    sync::{Arc, atomic::Ordering::Relaxed},
};
use tokio::{
    io::{Interest, unix::AsyncFd},
    net::TcpSocket,
};

/// Starts a command whose connections, and those of all that it starts, are led by `detours`.
///
/// # Errors
/// If it cannot be started, or its connections cannot be trapped.
pub async fn spawn(command: Command, detours: &Arc<Detours>) -> io::Result<Child> {
    spawn_redirected(command, detours, NodeTraps::default()).await
}

/// [`spawn`] for a node whose `traps` select no file system calls.
pub(crate) async fn spawn_redirected(
    mut command: Command,
    detours: &Arc<Detours>,
    traps: NodeTraps,
) -> io::Result<Child> {
    let trap = Trap::set(&mut command, rules::program(true, &NodeTraps::default()))?;
    let mut child = spawner::spawn(command).await?;
    let served = trap.filter(RecvFlags::DONTWAIT).and_then(|filter| filter.serve(detours.clone(), traps));
    if let Err(error) = served {
        let _ = child.kill();
        let _ = child.wait();
        return Err(error);
    }
    Ok(child)
}

/// Will stop the connections of a process that is about to be started.
struct Trap {
    /// Where the process sends the file descriptor of its filter.
    ours: OwnedFd,
}

impl Trap {
    /// Sets a trap for the calls that `rules` select, of a command and of what it starts.
    #[allow(unsafe_code)]
    fn set(command: &mut Command, mut rules: Vec<libc::sock_filter>) -> io::Result<Trap> {
        let (ours, theirs) =
            socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        // SAFETY: the closure runs in the child between fork and exec. It makes system calls only,
        // and allocates nothing.
        unsafe {
            command.pre_exec(move || {
                let filter = filter(&mut rules)?;
                let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
                let mut with = SendAncillaryBuffer::new(&mut space);
                let fds = [filter.as_fd()];
                with.push(SendAncillaryMessage::ScmRights(&fds));
                sendmsg(&theirs, &[IoSlice::new(b"x")], &mut with, SendFlags::empty())?;
                Ok(())
            });
        }
        Ok(Trap { ours })
    }

    /// The filter of the process. Without `DONTWAIT`, waits until that is started or its command dropped.
    fn filter(self, flags: RecvFlags) -> io::Result<Filter> {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut with = RecvAncillaryBuffer::new(&mut space);
        let mut byte = [0];
        let flags = flags | RecvFlags::CMSG_CLOEXEC;
        retry_on_intr(|| recvmsg(&self.ours, &mut [IoSliceMut::new(&mut byte)], &mut with, flags))?;
        let sent = with.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut fds) => fds.next(),
            _ => None,
        });
        sent.map(Filter).ok_or_else(|| io::Error::other("the process sent no filter"))
    }
}

/// Loads a filter for this process, for good. Returns its listener if `flags` ask for one.
#[allow(unsafe_code)]
pub(crate) fn load_filter(rules: &mut [libc::sock_filter], flags: libc::c_ulong) -> io::Result<RawFd> {
    // Without this only root may load a filter.
    rustix::thread::set_no_new_privs(true)?;
    let program = libc::sock_fprog { len: rules.len() as u16, filter: rules.as_mut_ptr() };
    // SAFETY: `program` and what it points to live through the call.
    match unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &program) } {
        fd if fd >= 0 => Ok(fd as RawFd),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Spares a command the time of its syncs, for a run in which no disk can fail.
#[allow(unsafe_code)]
pub(crate) fn skip_syncs(command: &mut Command) {
    let mut rules = rules::without_syncs();
    // SAFETY: the closure runs between fork and exec. It makes system calls only, and allocates nothing.
    unsafe { command.pre_exec(move || load_filter(&mut rules, 0).map(drop)) };
}

/// Loads a filter that has a listener.
#[allow(unsafe_code)]
fn filter(rules: &mut [libc::sock_filter]) -> io::Result<OwnedFd> {
    // SAFETY: with the flag for a listener, the result is a new file descriptor.
    let mut load = |flags| load_filter(rules, flags).map(|fd| unsafe { OwnedFd::from_raw_fd(fd) });
    let listener = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER;
    // Signals, as Go sends itself many, must not interrupt a call that was received (since Linux 5.19).
    // For the time before that, see `restart`.
    match load(listener | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV) {
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => load(listener),
        loaded => loaded,
    }
}

/// Tells of the trapped calls of one process and its descendants, each of which waits.
struct Filter(OwnedFd);

impl AsRawFd for Filter {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }
}

/// What an `ioctl` came to.
fn done(returned: i32) -> io::Result<()> {
    if returned == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

impl Filter {
    /// Leads connections as `detours` says, until the process and all its descendants are gone.
    #[allow(unsafe_code)]
    fn serve(self, detours: Arc<Detours>, traps: NodeTraps) -> io::Result<()> {
        // SAFETY: the file descriptor is owned by `self`, which stays as it is.
        let filter = unsafe { AsyncFd::register_with_interest(self, Interest::READABLE) }?;
        tokio::spawn(async move {
            loop {
                let Ok(mut ready) = filter.readable().await else { return };
                match filter.get_ref().next(Some(&Timespec { tv_sec: 0, tv_nsec: 0 })) {
                    Ok(Some(call)) if call.number == libc::SYS_io_uring_setup => {
                        filter.get_ref().refuse_io_uring(&call, &traps)
                    }
                    Ok(Some(call)) => {
                        let filter = filter.get_ref();
                        filter.answer(&call, redirect::handle(&call, filter, &detours));
                    }
                    Ok(None) => ready.clear_ready(),
                    Err(_) => return,
                }
            }
        });
        Ok(())
    }

    /// The next call, if one comes within `timeout`.
    ///
    /// # Errors
    /// If the process is gone, with all that it started.
    #[allow(unsafe_code)]
    fn next(&self, timeout: Option<&Timespec>) -> io::Result<Option<Call>> {
        loop {
            let mut polled = [PollFd::new(&self.0, PollFlags::IN)];
            retry_on_intr(|| poll(&mut polled, timeout))?;
            let events = polled[0].revents();
            if !events.contains(PollFlags::IN) {
                let gone = events.intersects(PollFlags::HUP | PollFlags::ERR | PollFlags::NVAL);
                return if gone { Err(Errno::SRCH.into()) } else { Ok(None) };
            }
            // SAFETY: all zeros is what the kernel wants to be given, and a value of each field.
            let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
            // SAFETY: the kernel writes a `seccomp_notif`.
            let received =
                unsafe { libc::ioctl(self.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) };
            match done(received) {
                Ok(()) => {
                    return Ok(Some(Call {
                        id: call.id,
                        thread: call.pid,
                        number: call.data.nr.into(),
                        arguments: call.data.args,
                    }));
                }
                // The caller was killed meanwhile.
                Err(error) if matches!(error.raw_os_error(), Some(libc::ENOENT | libc::EINTR)) => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Answers as a kernel without io_uring does.
    fn refuse_io_uring(&self, call: &Call, traps: &NodeTraps) {
        traps.refused_io_uring.store(true, Relaxed);
        self.answer(call, Reply::Return(Err(Errno::NOSYS)));
    }

    /// Releases a call.
    #[allow(unsafe_code)]
    fn answer(&self, call: &Call, reply: Reply) {
        let (val, error, flags) = match reply {
            Reply::Continue => (0, 0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Reply::Return(result) => (0, result.err().map_or(0, |error| -error.raw_os_error()), 0),
            Reply::Raw(result) => (result.max(0), result.min(0) as i32, 0),
        };
        let mut answer = libc::seccomp_notif_resp { id: call.id, val, error, flags };
        // SAFETY: the kernel reads a `seccomp_notif_resp`. An error means that the caller is gone.
        unsafe { libc::ioctl(self.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw mut answer) };
    }

    /// Whether the call still waits, so that its thread's number means the same thread.
    #[allow(unsafe_code)]
    fn waits(&self, call: &Call) -> bool {
        let mut id = call.id;
        // SAFETY: the kernel reads an `u64`.
        unsafe { libc::ioctl(self.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &raw mut id) == 0 }
    }
}

/// One call that waits.
#[derive(Clone, Copy)]
struct Call {
    id: u64,
    thread: u32,
    /// The system call number.
    number: libc::c_long,
    arguments: [u64; 6],
}

/// How a trapped call ends.
enum Reply {
    /// The kernel carries it out.
    Continue,
    /// It returns this result.
    Return(Result<(), Errno>),
    /// It returns this count, or negative error number.
    Raw(i64),
}

fn memory(thread: u32) -> io::Result<File> {
    OpenOptions::new().read(true).write(true).open(format!("/proc/{thread}/mem"))
}

/// Whether some socket listens there. Found out without connecting, which a node would notice: only
/// a listener keeps an address from being bound by a socket that may share it.
fn listens(address: impl Into<SocketAddr>) -> bool {
    let address = address.into();
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let bound = socket.and_then(|socket| {
        socket.set_reuseaddr(true)?;
        socket.bind(address)
    });
    bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}

/// Whether connections can be trapped here: sets a trap for a process that makes none, and looks
/// into its memory.
///
/// # Errors
/// Why not, in words.
pub fn possible() -> Result<(), String> {
    // The probe forks, which is too slow for the many short runs of crash images.
    static HAS_WORKED: std::sync::OnceLock<()> = std::sync::OnceLock::new();
    if HAS_WORKED.get().is_none() {
        attempt("connections")?;
        let _ = HAS_WORKED.set(());
    }
    Ok(())
}

/// The same for file system calls.
///
/// # Errors
/// Why not, in words.
pub fn possible_for_files() -> Result<(), String> {
    attempt("file system calls")
}

fn attempt(what: &str) -> Result<(), String> {
    probe().map_err(|error| {
        let why = match error.raw_os_error() {
            Some(libc::EBUSY) => "a supervisor of this kind is there already",
            Some(libc::EPERM | libc::EACCES) => "it is not allowed; see kernel.yama.ptrace_scope",
            Some(libc::ENOSYS) => "the kernel lacks it, or a sandbox has disabled it",
            _ => "it needs Linux 5.5",
        };
        format!("the nodes' {what} cannot be trapped with seccomp: {error} ({why})")
    })
}

/// Sets a trap for a child and opens its memory. The child runs no program, since an image may have none.
#[allow(unsafe_code)]
fn probe() -> io::Result<()> {
    let (mut ours, mut theirs) = UnixStream::pair()?;
    // The child has a copy of our end, so it would not notice our death.
    theirs.set_read_timeout(Some(std::time::Duration::from_secs(60)))?;
    let mut command = Command::new("/");
    let trap = Trap::set(&mut command, rules::program(true, &NodeTraps::default()))?;
    // SAFETY: the closure runs in the child after the fork. It makes system calls only, and allocates nothing.
    unsafe {
        command.pre_exec(move || {
            // As `exec` would.
            rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::Dumpable)?;
            theirs.write_all(&std::process::id().to_ne_bytes())?;
            let _ = theirs.read_exact(&mut [0]);
            libc::_exit(0)
        });
    }
    std::thread::scope(|scope| {
        let child = scope.spawn(move || command.status());
        let mut pid = [0; 4];
        let opened = ours.read_exact(&mut pid).and_then(|()| {
            let _filter = trap.filter(RecvFlags::DONTWAIT)?;
            memory(u32::from_ne_bytes(pid)).map(drop)
        });
        let _ = ours.shutdown(std::net::Shutdown::Both);
        child.join().expect("starting a process does not panic").and(opened)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::{Detour, LinkState};
    use std::net::Ipv4Addr;

    /// A shell that connects, and the child of another one.
    #[tokio::test]
    async fn a_process_and_its_children_are_led_to_the_proxy() {
        let [target, proxy] = [0; 2].map(|_| std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap());
        let address = |listener: &std::net::TcpListener| match listener.local_addr().unwrap() {
            std::net::SocketAddr::V4(address) => address,
            std::net::SocketAddr::V6(_) => unreachable!("it is bound to IPv4"),
        };
        let links = [0; 2].map(|_| Arc::new(LinkState::new()));
        let closed = Arc::default();
        let detour = Detour { target: address(&target), proxy: address(&proxy), links, closed };
        let detours = Arc::new(Detours::from([(detour.target, detour.clone())]));
        for script in ["exec 3<>/dev/tcp/127.0.0.1/PORT", "bash -c 'exec 3<>/dev/tcp/127.0.0.1/PORT'; true"] {
            let mut command = Command::new("bash");
            command.args(["-c", &script.replace("PORT", &detour.target.port().to_string())]);
            let mut child = spawn(command, &detours).await.unwrap();
            let ended = tokio::task::spawn_blocking(move || child.wait().unwrap()).await.unwrap();
            assert!(ended.success(), "{script}");
            proxy.set_nonblocking(true).unwrap();
            proxy.accept().unwrap_or_else(|e| panic!("{script} went elsewhere: {e}"));
        }
        // A node that does not listen refuses, though its proxy would accept.
        drop(target);
        crate::eventually(|| !listens(detour.target));
        let mut command = Command::new("bash");
        command.args(["-c", &format!("exec 3<>/dev/tcp/127.0.0.1/{}", detour.target.port())]);
        let child = spawn(command, &detours).await.unwrap();
        let ended = tokio::task::spawn_blocking(move || child.wait_with_output().unwrap()).await.unwrap();
        assert!(!ended.status.success());
        assert!(proxy.accept().is_err());
    }

    #[test]
    fn only_a_listener_counts_as_one() {
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let std::net::SocketAddr::V4(address) = listener.local_addr().unwrap() else { unreachable!() };
        let client = std::net::TcpStream::connect(address).unwrap();
        assert!(listens(address));
        let accepted = listener.accept();
        drop(listener);
        // A connection that is left does not listen.
        crate::eventually(|| !listens(address));
        drop((client, accepted));
    }
}
