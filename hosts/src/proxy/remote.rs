//! A link proxy that runs beside a node, while the tester reads its messages and decides on their faults.
//!
//! ```text
//! sender ─▶ proxy ─▶ node
//!           │   ▲
//!     bytes ▼   │ pass or lose      over one stream, such as that of `docker exec`
//!          the tester
//! ```
//! The parsers stay in the tester, which alone knows the secrets that no name may contain.

use super::{
    LinkState,
    connection::{Inspector, carry},
};
use crate::{
    endpoint::Endpoint,
    messages::{Decision, Observer},
};
use nemesis::{Link, Tap};
use parking_lot::Mutex;
use std::{collections::BTreeMap, io, net::Ipv4Addr, sync::Arc};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    sync::{mpsc, oneshot},
};

/// No chunk of a connection is longer.
const LONGEST_FRAME: u32 = 1 << 20;

const PASS: u8 = 0;
const RESET: u8 = 1;
const CLOSE: u8 = 2;

/// One direction of a connection: twice the connection's number, plus 1 for the replies.
type Direction = u64;

/// The proxy's end of the stream.
///
/// It sends a direction, the sender's address, a length and that many bytes; no bytes mean that the connection has
/// ended. It receives a direction and a byte for the [`Decision`] on the last bytes of that direction. [`CLOSE`] is
/// followed by a length and that many bytes.
pub(crate) struct Tester {
    frames: mpsc::UnboundedSender<Vec<u8>>,
    waiting: Mutex<BTreeMap<Direction, oneshot::Sender<Decision>>>,
}

impl Tester {
    /// The future serves the stream until that ends.
    pub(crate) fn over(
        input: impl AsyncRead + Unpin,
        output: impl AsyncWrite + Unpin,
    ) -> (Arc<Tester>, impl Future<Output = ()>) {
        let (frames, queued) = mpsc::unbounded_channel();
        let tester = Arc::new(Tester { frames, waiting: Mutex::default() });
        (tester.clone(), async move {
            let _ =
                tokio::try_join!(tester.read_decisions(BufReader::new(input)), write_frames(queued, output));
        })
    }

    async fn read_decisions(&self, mut input: impl AsyncRead + Unpin) -> io::Result<()> {
        loop {
            let direction = input.read_u64().await?;
            let decision = match input.read_u8().await? {
                PASS => Decision::Pass,
                CLOSE => {
                    let mut response = vec![0; input.read_u16().await?.into()];
                    input.read_exact(&mut response).await?;
                    Decision::Close(response)
                }
                _ => Decision::Reset,
            };
            if let Some(waiting) = self.waiting.lock().remove(&direction) {
                let _ = waiting.send(decision);
            }
        }
    }

    /// Carries the connection with this number, which comes from `sender`.
    pub(crate) async fn carry(&self, number: u64, sender: Ipv4Addr, ends: [Endpoint; 2]) {
        let reporters =
            [0, 1].map(|side| Some(Reporter { tester: self, direction: 2 * number + side, sender }));
        carry(ends, [&LinkState::new(); 2], 0, reporters).await;
        self.send(2 * number, sender, &[]);
    }

    fn send(&self, direction: Direction, sender: Ipv4Addr, bytes: &[u8]) {
        let length = (bytes.len() as u32).to_be_bytes();
        let _ = self.frames.send([&direction.to_be_bytes()[..], &sender.octets(), &length, bytes].concat());
    }
}

struct Reporter<'a> {
    tester: &'a Tester,
    direction: Direction,
    sender: Ipv4Addr,
}

impl Inspector for Reporter<'_> {
    async fn decide(&self, bytes: &[u8]) -> Decision {
        let (decided, decision) = oneshot::channel();
        self.tester.waiting.lock().insert(self.direction, decided);
        self.tester.send(self.direction, self.sender, bytes);
        decision.await.unwrap_or(Decision::Pass)
    }
}

async fn write_frames(
    mut queued: mpsc::UnboundedReceiver<Vec<u8>>,
    mut output: impl AsyncWrite + Unpin,
) -> io::Result<()> {
    let mut frames = Vec::new();
    while queued.recv_many(&mut frames, 64).await > 0 {
        output.write_all(&std::mem::take(&mut frames).concat()).await?;
        output.flush().await?;
    }
    Ok(())
}

/// The tester's end: reports a proxy's messages to `tap` until the stream breaks. `links` has the link for each
/// address of a sender.
pub(crate) async fn observe(
    input: impl AsyncRead + Unpin,
    output: impl AsyncWrite + Unpin,
    tap: Arc<Tap>,
    links: BTreeMap<Ipv4Addr, Link>,
) {
    let (decisions, queued) = mpsc::unbounded_channel();
    let _ = tokio::try_join!(
        decide(BufReader::new(input), decisions, &tap, &links),
        write_frames(queued, output)
    );
}

async fn decide(
    mut input: impl AsyncRead + Unpin,
    decisions: mpsc::UnboundedSender<Vec<u8>>,
    tap: &Arc<Tap>,
    links: &BTreeMap<Ipv4Addr, Link>,
) -> io::Result<()> {
    let mut connections = BTreeMap::new();
    loop {
        let (direction, sender, length) =
            (input.read_u64().await?, input.read_u32().await?, input.read_u32().await?);
        let link = links
            .get(&sender.into())
            .filter(|_| length <= LONGEST_FRAME)
            .ok_or(io::ErrorKind::InvalidData)?;
        if length == 0 {
            connections.remove(&(direction / 2));
            continue;
        }
        let mut bytes = vec![0; length as usize];
        input.read_exact(&mut bytes).await?;
        let observers = connections.entry(direction / 2).or_insert_with(|| Observer::pair(tap, link));
        let decisions = decisions.clone();
        let send = move |decision: Decision| {
            let encoded = match decision {
                Decision::Pass => vec![PASS],
                Decision::Reset => vec![RESET],
                Decision::Close(bytes) => {
                    [&[CLOSE][..], &(bytes.len() as u16).to_be_bytes(), &bytes].concat()
                }
            };
            drop(decisions.send([&direction.to_be_bytes()[..], &encoded].concat()))
        };
        match observers[(direction % 2) as usize].passing(&bytes) {
            Some(held) => drop(tokio::spawn(async move { send(held.await) })),
            None => send(Decision::Pass),
        }
    }
}

/// A local port that leads to `target` through both ends of a stream.
#[cfg(all(test, target_os = "linux"))]
pub(super) async fn in_process(target: std::net::SocketAddr) -> std::net::SocketAddr {
    let [(input, output), (frames, decisions)] =
        <[_; 2]>::from(tokio::io::duplex(1 << 16)).map(tokio::io::split);
    let (tester, serve) = Tester::over(input, output);
    let tap = Arc::new(Tap::new(Default::default(), BTreeMap::new()));
    tokio::spawn(serve);
    tokio::spawn(observe(frames, decisions, tap, [(Ipv4Addr::LOCALHOST, "n1>n2".parse().unwrap())].into()));
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        for number in 0.. {
            let (near, tester) = (Endpoint::new(listener.accept().await.unwrap().0), tester.clone());
            if let Ok(far) = crate::endpoint::connect(target).await {
                tokio::spawn(async move {
                    tester.carry(number, Ipv4Addr::LOCALHOST, [near, Endpoint::new(far)]).await
                });
            }
        }
    });
    address
}
