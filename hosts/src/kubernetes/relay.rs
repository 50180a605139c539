//! Carries the clients' TCP connections through one `kubectl exec`, as HTTP/2 CONNECT streams.
//!
//! `kubectl port-forward` would not do: it exits at the first connection to a dead node, and the node
//! sees such clients come from 127.0.0.1.

use hyper::{
    Request, Response, StatusCode,
    body::Incoming,
    client::conn::http2 as client,
    server::conn::http2 as server,
    service::service_fn,
    upgrade::{self, Upgraded},
};
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::{convert::Infallible, io, net::SocketAddr, process::Stdio, time::Duration};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    process::Child,
};

/// Large enough that streams which nobody reads do not stall the others.
const WINDOW: u32 = 1 << 30;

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
    match dialled {
        Ok(mut node) => drop(tokio::spawn(async move {
            if let Ok(client) = upgrade::on(request).await {
                let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut node).await;
            }
        })),
        Err(_) => *response.status_mut() = StatusCode::BAD_GATEWAY,
    }
    Ok(response)
}

/// Opens a connection to a node.
pub(super) async fn dial(target: SocketAddr) -> io::Result<TcpStream> {
    let stream = tokio::time::timeout(Duration::from_secs(10), TcpStream::connect(target)).await??;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// The tester's end of a relay.
pub(super) struct Relay {
    sender: client::SendRequest<String>,
    _process: Option<Child>,
}

impl Relay {
    /// Starts a command that ends in [`serve`].
    pub(super) async fn open(command: std::process::Command) -> io::Result<Relay> {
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
    pub(super) async fn dial(&self, target: SocketAddr) -> io::Result<TokioIo<Upgraded>> {
        let request = Request::connect(target.to_string()).body(String::new()).map_err(io::Error::other)?;
        let response = self.sender.clone().send_request(request).await.map_err(io::Error::other)?;
        if response.status() != StatusCode::OK {
            return Err(io::ErrorKind::ConnectionRefused.into());
        }
        Ok(TokioIo::new(upgrade::on(response).await.map_err(io::Error::other)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt},
        net::{TcpListener, TcpSocket},
    };

    #[tokio::test]
    async fn a_refused_connection_does_not_end_the_relay() {
        let (ours, theirs) = tokio::io::duplex(4096);
        tokio::spawn(serve_on(theirs));
        let relay = Relay::over(ours, None).await.unwrap();
        let dead = TcpSocket::new_v4().unwrap();
        dead.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let refused = relay.dial(dead.local_addr().unwrap()).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);

        let node = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = relay.dial(node.local_addr().unwrap()).await.unwrap();
        client.write_all(b"ping").await.unwrap();
        client.shutdown().await.unwrap();
        let mut received = String::new();
        node.accept().await.unwrap().0.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "ping");
    }
}
