//! One TCP connection inside a stream of the relay, with its clean ends and its resets.
//!
//! An upgraded stream can only end, so the bytes travel in frames of a 32-bit length and the data. An empty
//! frame is a clean end, and the end of the stream itself is a reset.

use crate::endpoint::{Endpoint, Reset, STALL};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use std::{future::pending, io};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    sync::Notify,
    time::timeout,
};

const HEADER: usize = size_of::<u32>();
/// The most data in a frame.
const CHUNK: usize = 64 << 10;

pub(in crate::kubernetes) struct Tunnel {
    stream: TokioIo<Upgraded>,
    /// False if the other side is of a release that sends bare bytes.
    is_framed: bool,
}

impl Tunnel {
    pub(super) fn new(stream: Upgraded, is_framed: bool) -> Self {
        Tunnel { stream: TokioIo::new(stream), is_framed }
    }

    /// Joins a connection to this side of the tunnel, until it has ended.
    pub(in crate::kubernetes) async fn splice(mut self, mut connection: TcpStream) {
        if !self.is_framed {
            let _ = connection.set_nodelay(true);
            let copied = tokio::io::copy_bidirectional(&mut self.stream, &mut connection).await;
            let linger = copied.is_err().then_some(std::time::Duration::ZERO);
            let _ = socket2::SockRef::from(&connection).set_linger(linger);
            return;
        }
        let endpoint = Endpoint::new(connection);
        let (mut reader, mut writer) = tokio::io::split(self.stream);
        let (sent_end, received_end) = (Notify::new(), Notify::new());
        let sending = async {
            let _ = send(&endpoint, &mut writer, &sent_end).await;
            let _ = writer.shutdown().await;
            // The other side ends the stream once it has passed the reset on.
            pending().await
        };
        let is_clean = tokio::select! {
            biased;
            _ = async { tokio::join!(sent_end.notified(), received_end.notified()) } => true,
            () = sending => false,
            _ = receive(&mut reader, &endpoint, &received_end) => false,
        };
        if is_clean {
            endpoint.close();
            let _ = writer.shutdown().await;
            // Dropping a stream that the other side has not ended may cancel the frames still on their way.
            let _ = reader.read_u8().await;
        } else {
            let _ = timeout(STALL, endpoint.flush()).await;
        }
    }
}

/// Frames what the program sends, until it resets the connection.
async fn send(from: &Endpoint, to: &mut (impl AsyncWrite + Unpin), ended: &Notify) -> io::Result<()> {
    let mut frame = vec![0; HEADER + CHUNK];
    while let Ok(length) = from.read(&mut frame[HEADER..]).await {
        frame[..HEADER].copy_from_slice(&(length as u32).to_be_bytes());
        to.write_all(&frame[..HEADER + length]).await?;
        if length == 0 {
            ended.notify_one();
            from.broken().await;
            break;
        }
    }
    Ok(())
}

/// Hands frames to the program, until the stream ends.
async fn receive(from: &mut (impl AsyncRead + Unpin), to: &Endpoint, ended: &Notify) -> io::Result<()> {
    let mut buffer = vec![0; CHUNK];
    loop {
        let length = from.read_u32().await? as usize;
        let data = buffer.get_mut(..length).ok_or(io::ErrorKind::InvalidData)?;
        from.read_exact(data).await?;
        let mut left = &*data;
        while !left.is_empty() {
            match to.write(left).await {
                Ok(written) => left = &left[written..],
                // The other direction reports it.
                Err(Reset) => break,
            }
        }
        if length == 0 {
            to.flush().await;
            to.shut_down();
            ended.notify_one();
        }
    }
}
