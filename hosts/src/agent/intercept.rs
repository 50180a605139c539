//! `tribunal agent --intercept`: the link proxy in the network of a Compose service.
//!
//! iptables redirects the connections of other services to it, and it connects to the port that they meant.

use crate::{
    endpoint::{self, Endpoint},
    proxy::remote::Tester,
};
use socket2::{SockRef, Socket, TcpKeepalive};
use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpSocket, TcpStream},
};

/// It lies above the ephemeral ports, and no known server uses it.
pub(crate) const PORT: u16 = 64_871;
/// What the proxy writes once it listens. It names the version of the stream, since the image may be of another release.
pub(crate) const GREETING: [u8; 12] = *b"intercept 1\n";

/// Serves as a link proxy until standard input closes.
///
/// # Errors
/// If it cannot listen.
#[doc(hidden)]
pub fn intercept() -> io::Result<()> {
    crate::descriptors::reserve(1 << 16);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let served = runtime.block_on(serve());
    // A thread may still be blocked on standard input.
    runtime.shutdown_background();
    served
}

async fn serve() -> io::Result<()> {
    let (socket, mut output) = (TcpSocket::new_v4()?, tokio::io::stdout());
    socket.bind((Ipv4Addr::UNSPECIFIED, PORT).into())?;
    let listener = socket.listen(4096)?;
    output.write_all(&GREETING).await?;
    output.flush().await?;
    let (tester, stream) = Tester::over(tokio::io::stdin(), output);
    tokio::spawn(async move {
        for number in 0.. {
            match listener.accept().await {
                Ok((near, SocketAddr::V4(from))) => {
                    drop(tokio::spawn(forward(tester.clone(), number, near, *from.ip())))
                }
                // Out of file descriptors.
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
    });
    stream.await;
    Ok(())
}

async fn forward(tester: Arc<Tester>, number: u64, near: TcpStream, sender: Ipv4Addr) -> io::Result<()> {
    // The server's own keep-alive probes end here. These find a sender that gave up during a partition.
    let probes = TcpKeepalive::new().with_time(Duration::from_secs(30)).with_interval(Duration::from_secs(5));
    let _ = SockRef::from(&near).set_tcp_keepalive(&probes.with_retries(127));
    let (onward, near) = (onward_socket(&near, sender), Endpoint::new(near));
    let (socket, target) = onward?;
    let far = endpoint::connect_from(socket, target).await?;
    tester.carry(number, sender, [near, Endpoint::new(far)]).await;
    Ok(())
}

/// A socket whose mark makes iptables give it the sender's address, and the address that the sender dialled.
#[cfg(target_os = "linux")]
fn onward_socket(near: &TcpStream, sender: Ipv4Addr) -> io::Result<(Socket, SocketAddr)> {
    let target = SockRef::from(near).original_dst_v4()?.as_socket().filter(|target| target.port() != PORT);
    let socket = Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None)?;
    socket.set_mark(sender.into())?;
    Ok((socket, target.ok_or(io::ErrorKind::InvalidInput)?))
}

#[cfg(not(target_os = "linux"))]
fn onward_socket(_: &TcpStream, _: Ipv4Addr) -> io::Result<(Socket, SocketAddr)> {
    Err(io::ErrorKind::Unsupported.into())
}
