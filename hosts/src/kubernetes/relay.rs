//! Carries the clients' TCP connections through one `kubectl exec`, as HTTP/2 CONNECT streams.
//!
//! `kubectl port-forward` would not do: it exits at the first connection to a dead node, and the node
//! sees such clients come from 127.0.0.1.

mod tunnel;

use hyper::{
    Request, Response, StatusCode, body::Incoming, client::conn::http2 as client, header::HeaderValue,
    server::conn::http2 as server, service::service_fn, upgrade,
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::{convert::Infallible, io, net::SocketAddr, process::Stdio, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    process::Child,
};
pub(super) use tunnel::Tunnel;

/// Large enough that streams which nobody reads do not stall the others.
const WINDOW: u32 = 1 << 30;
/// The header with which each side says that it frames the bytes of a [`Tunnel`]. The tester and the image
/// of the relay may be of different releases.
const FRAMED: &str = "tribunal-framed";

/// Serves as a relay on standard input and output until they close.
///
/// # Errors
/// If the stream breaks.
pub fn serve() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let served = runtime.block_on(serve_on(tokio::io::join(tokio::io::stdin(), tokio::io::stdout())));
    // A thread is still blocked on standard input.
    runtime.shutdown_background();
    served
}

async fn serve_on(stream: impl AsyncRead + AsyncWrite + Unpin + 'static) -> io::Result<()> {
    let mut builder = server::Builder::new(TokioExecutor::new());
    builder.max_concurrent_streams(None).max_pending_accept_reset_streams(1 << 16);
    builder.initial_connection_window_size(WINDOW);
    builder.serve_connection(TokioIo::new(stream), service_fn(tunnel)).await.map_err(io::Error::other)
}

async fn tunnel(request: Request<Incoming>) -> Result<Response<String>, Infallible> {
    let target = request.uri().authority().and_then(|authority| authority.as_str().parse().ok());
    let dialled = match target {
        Some(target) => dial(target).await,
        None => Err(io::ErrorKind::InvalidInput.into()),
    };
    let mut response = Response::default();
    let is_framed = request.headers().contains_key(FRAMED);
    response.headers_mut().insert(FRAMED, HeaderValue::from_static("1"));
    match dialled {
        Ok(node) => drop(tokio::spawn(async move {
            if let Ok(client) = upgrade::on(request).await {
                Tunnel::new(client, is_framed).splice(node).await;
            }
        })),
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => {
            *response.status_mut() = StatusCode::GONE
        }
        Err(_) => *response.status_mut() = StatusCode::BAD_GATEWAY,
    }
    Ok(response)
}

/// Opens a connection to a node.
pub(super) async fn dial(target: SocketAddr) -> io::Result<TcpStream> {
    tokio::time::timeout(Duration::from_secs(10), crate::endpoint::connect(target)).await?
}

/// The tester's end of a relay.
pub(crate) struct Relay {
    sender: client::SendRequest<String>,
    _process: Option<Child>,
}

impl Relay {
    /// Starts a command that ends in [`serve`].
    pub(crate) async fn open(command: std::process::Command) -> io::Result<Relay> {
        let mut command = tokio::process::Command::from(command);
        command.process_group(0).kill_on_drop(true);
        let mut process =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        if let Some(errors) = process.stderr.take() {
            tokio::spawn(crate::agents::pass_on(tokio::io::BufReader::new(errors)));
        }
        let (output, input) = process.stdout.take().zip(process.stdin.take()).expect("they are piped");
        Relay::over(tokio::io::join(output, input), Some(process)).await
    }

    async fn over(
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        process: Option<Child>,
    ) -> io::Result<Relay> {
        let mut builder = client::Builder::new(TokioExecutor::new());
        builder.initial_connection_window_size(WINDOW);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        tokio::spawn(connection);
        Ok(Relay { sender, _process: process })
    }

    /// Whether the stream to the relay has ended.
    pub(super) fn is_broken(&self) -> bool {
        self.sender.is_closed()
    }

    /// Opens a connection from the relay's pod.
    pub(super) async fn dial(&self, target: SocketAddr) -> io::Result<Tunnel> {
        let request = Request::connect(target.to_string()).header(FRAMED, "1");
        let request = request.body(String::new()).map_err(io::Error::other)?;
        let response = self.sender.clone().send_request(request).await.map_err(io::Error::other)?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::GONE => return Err(io::ErrorKind::ConnectionReset.into()),
            _ => return Err(io::ErrorKind::ConnectionRefused.into()),
        }
        let is_framed = response.headers().contains_key(FRAMED);
        Ok(Tunnel::new(upgrade::on(response).await.map_err(io::Error::other)?, is_framed))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpSocket},
    };

    async fn local() -> Relay {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        tokio::spawn(serve_on(theirs));
        Relay::over(ours, None).await.unwrap()
    }

    async fn door_to(relay: Relay, target: SocketAddr) -> SocketAddr {
        let door = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = door.local_addr().unwrap();
        tokio::spawn(async move {
            while let Ok((client, _)) = door.accept().await {
                client.set_zero_linger().unwrap();
                match relay.dial(target).await {
                    Ok(tunnel) => drop(tokio::spawn(tunnel.splice(client))),
                    Err(error) => assert_eq!(error.kind(), io::ErrorKind::ConnectionReset),
                }
            }
        });
        address
    }

    /// A local port that leads to `target` through a relay in this process.
    #[cfg(target_os = "linux")]
    pub(crate) async fn relayed(target: SocketAddr) -> SocketAddr {
        door_to(local().await, target).await
    }

    #[tokio::test]
    async fn a_refused_connection_does_not_end_the_relay() {
        let relay = local().await;
        let dead = TcpSocket::new_v4().unwrap();
        dead.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let refused = relay.dial(dead.local_addr().unwrap()).await.err().unwrap();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);

        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(door_to(relay, node.local_addr().unwrap()).await).await.unwrap();
        client.write_all(b"ping").await.unwrap();
        client.shutdown().await.unwrap();
        let mut received = String::new();
        node.accept().await.unwrap().0.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "ping");
    }
}
