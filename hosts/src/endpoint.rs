//! A forwarder's socket towards one program, which tells a clean end of the stream from a reset.
//!
//! A program that reads to the end of a stream relies on that difference: after a reset, what it has read
//! may be incomplete. An [`Endpoint`] therefore resets its connection whenever it is dropped without
//! [`Endpoint::close`].

use rustix::io::Errno;
use socket2::{Domain, SockRef, Socket, Type};
use std::{io, mem::MaybeUninit, net::SocketAddr, time::Duration};
use tokio::{io::Interest, net::TcpStream, sync::watch};

/// How long a reset waits for a receiver that takes no more bytes. On a direct connection those bytes
/// would still be in the sender's buffer, which a reset discards.
pub(crate) const STALL: Duration = Duration::from_secs(1);
/// The unsent bytes that the kernel may hold. With its default of megabytes, a write would wait so long for a
/// slow receiver that it would look like a stall.
#[cfg(target_os = "linux")]
const UNSENT: u32 = 128 << 10;

/// The connection has been reset.
#[derive(Debug)]
pub(crate) struct Reset;

/// Where a reset came in the program's stream.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Broken {
    BeforeEnd,
    AfterEnd,
}

/// The methods must all be called from one task: the kernel reports a reset to only one call, which has to
/// record it before another call takes the stream for ended.
pub(crate) struct Endpoint {
    stream: TcpStream,
    broken: watch::Sender<Option<Broken>>,
}

/// Connects to a program. Unlike [`TcpStream::connect`], it keeps the bytes of a server that has already
/// replied and reset the connection.
pub(crate) async fn connect(target: SocketAddr) -> io::Result<TcpStream> {
    connect_from(Socket::new(Domain::for_address(target), Type::STREAM, None)?, target).await
}

/// [`connect`] with a socket that the caller has prepared.
pub(crate) async fn connect_from(socket: Socket, target: SocketAddr) -> io::Result<TcpStream> {
    socket.set_nonblocking(true)?;
    match socket.connect(&target.into()) {
        Err(error) if Errno::from_io_error(&error) != Some(Errno::INPROGRESS) => return Err(error),
        _ => {}
    }
    let stream = TcpStream::from_std(socket.into())?;
    stream.writable().await?;
    match SockRef::from(&stream).peek(&mut [MaybeUninit::uninit()]) {
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(stream),
    }
}

impl Endpoint {
    pub(crate) fn new(stream: TcpStream) -> Self {
        // These fail only on a connection that is already broken, which the first call then reports.
        let _ = stream.set_nodelay(true);
        let _ = stream.set_zero_linger();
        #[cfg(target_os = "linux")]
        let _ = SockRef::from(&stream).set_tcp_notsent_lowat(UNSENT);
        Endpoint { stream, broken: watch::Sender::new(None) }
    }

    /// Closes a connection on which both sides have ended their streams.
    pub(crate) fn close(self) {
        let _ = SockRef::from(&self.stream).set_linger(None);
    }

    /// Sends last bytes and a clean end to a program that may still be sending. Closing a socket with unread input
    /// would cause a reset, so that input is discarded until it ends, or for at most `linger`.
    pub(crate) async fn close_after(self, mut bytes: &[u8], linger: Duration) {
        let send = async {
            while !bytes.is_empty() {
                bytes = &bytes[self.write(bytes).await?..];
            }
            self.shut_down();
            Ok::<(), Reset>(())
        };
        let discard = async {
            let mut buffer = vec![0; 64 << 10];
            while self.read(&mut buffer).await? > 0 {}
            Ok(())
        };
        let _ = tokio::time::timeout(linger, async { tokio::try_join!(send, discard) }).await;
        self.close();
    }

    /// Reads the next bytes, or 0 at a clean end.
    pub(crate) async fn read(&self, buffer: &mut [u8]) -> Result<usize, Reset> {
        let read = self.stream.async_io(Interest::READABLE, || self.stream.try_read(buffer)).await;
        match read {
            Ok(0) if *self.broken.borrow() == Some(Broken::BeforeEnd) => Err(Reset),
            Ok(length) => Ok(length),
            Err(error) => Err(self.note(&error)),
        }
    }

    /// Writes as many bytes as there is room for, and at least one.
    pub(crate) async fn write(&self, bytes: &[u8]) -> Result<usize, Reset> {
        let written = self.stream.async_io(Interest::WRITABLE, || self.stream.try_write(bytes)).await;
        written.map_err(|error| self.note(&error))
    }

    /// Waits until the kernel has sent all that was written, so that a reset cannot overtake it. Nothing
    /// may be written afterwards.
    pub(crate) async fn flush(&self) {
        // With this option the socket is writable only while no byte is unsent.
        #[cfg(target_os = "linux")]
        if SockRef::from(&self.stream).set_tcp_notsent_lowat(1).is_ok() {
            use rustix::event::{PollFd, PollFlags, Timespec, poll};
            let is_empty = || {
                let mut socket = [PollFd::new(&self.stream, PollFlags::OUT)];
                match rustix::io::retry_on_intr(|| poll(&mut socket, Some(&Timespec::default())))? {
                    0 => Err(io::ErrorKind::WouldBlock.into()),
                    _ => Ok(()),
                }
            };
            let _ = self.stream.async_io(Interest::WRITABLE, is_empty).await;
        }
    }

    /// Ends the stream towards the program, which may go on sending.
    pub(crate) fn shut_down(&self) {
        let _ = SockRef::from(&self.stream).shutdown(std::net::Shutdown::Write);
    }

    /// Waits until the program has reset the connection. Its earlier bytes may still be unread.
    pub(crate) async fn broken(&self) {
        let mut noted = self.broken.subscribe();
        tokio::select! {
            _ = noted.wait_for(Option::is_some) => {}
            _ = self.stream.ready(Interest::ERROR) => {}
        }
    }

    fn note(&self, error: &io::Error) -> Reset {
        // Linux reports a reset that follows a clean end as a broken pipe.
        let broken =
            if error.kind() == io::ErrorKind::BrokenPipe { Broken::AfterEnd } else { Broken::BeforeEnd };
        self.broken.send_modify(|first| *first = first.or(Some(broken)));
        Reset
    }
}
