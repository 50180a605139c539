//! Carries one connection, so that on an idle link each program sees what it would see without a proxy.
//!
//! Each direction is a queue of bytes, then perhaps a clean end, then perhaps a reset. All three obey the
//! link's cuts and delays, and keep their order. Only a fault resets a connection ahead of its bytes.

use super::LinkState;
use crate::{
    endpoint::{self, Endpoint, Reset, STALL},
    messages::{Decision, Observer},
    timer,
};
use nemesis::Cut;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use std::{
    future::pending,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};
use tokio::{
    net::TcpStream,
    sync::{Notify, Semaphore, mpsc, watch},
};

/// Bytes that may be on their way in one direction before their sender has to wait.
const IN_FLIGHT: usize = 4 << 20;
const CHUNK: usize = 64 << 10;
/// How long a client may go on sending a request that a fault has answered with a status, as with nginx's
/// `lingering_time`.
const LINGER: Duration = Duration::from_secs(30);

/// Sees the bytes of one direction before they pass, and may hold them.
pub(super) trait Inspector: Send + Sync {
    /// Returns when it is known what becomes of the bytes.
    fn decide(&self, bytes: &[u8]) -> impl Future<Output = Decision> + Send;
}

impl Inspector for Observer {
    async fn decide(&self, bytes: &[u8]) -> Decision {
        let Some(held) = self.passing(bytes) else { return Decision::Pass };
        held.await
    }
}

/// Connects an accepted connection to `target` once both links let it through, and carries it.
pub(super) async fn serve(
    near: TcpStream,
    target: SocketAddr,
    links: [Arc<LinkState>; 2],
    seed: u64,
    observers: [Option<Observer>; 2],
) -> std::io::Result<()> {
    let near = Endpoint::new(near);
    // It may have come in just before a cut.
    for link in &links {
        if link.shape.borrow().cut != Cut::Open {
            link.held.fetch_add(1, Relaxed);
        }
        if link.passable().await.is_err() {
            link.resets.fetch_add(1, Relaxed);
            return Ok(());
        }
    }
    let mut turned = links[0].instead.subscribe();
    // It is too late to refuse the connection, so it is reset if the node does not listen.
    let far = endpoint::connect(links[0].end_of(target)).await?;
    tokio::select! {
        () = carry([near, Endpoint::new(far)], [&links[0], &links[1]], seed, observers) => {}
        _ = turned.changed() => {}
    }
    Ok(())
}

/// Joins two connections without a link that could be cut or delayed.
pub(crate) async fn splice(near: TcpStream, far: TcpStream) {
    let idle = LinkState::new();
    carry([near, far].map(Endpoint::new), [&idle; 2], 0, [None::<Observer>, None]).await;
}

pub(super) async fn carry(
    ends: [Endpoint; 2],
    links: [&LinkState; 2],
    seed: u64,
    observers: [Option<impl Inspector>; 2],
) {
    let ([near, far], [requests, replies]) = (&ends, observers);
    let closing = watch::Sender::new(None);
    let forth = Direction::new(near, far, links[0], &closing);
    let back = Direction { leads_to_client: true, ..Direction::new(far, near, links[1], &closing) };
    let outcome = tokio::select! {
        biased;
        _ = async { tokio::join!(forth.ended.notified(), back.ended.notified()) } => Outcome::Clean,
        outcome = forth.run(seed, requests) => outcome,
        outcome = back.run(seed ^ 1, replies) => outcome,
        // Nobody is left to be told.
        _ = async { tokio::join!(near.broken(), far.broken()) } => Outcome::Reset,
    };
    match outcome {
        Outcome::Clean => ends.into_iter().for_each(Endpoint::close),
        Outcome::Reset => {}
        Outcome::ClosedByFault => {
            let ([near, far], response) = (ends, closing.send_replace(None).unwrap_or_default());
            drop(far);
            near.close_after(&response, if response.is_empty() { STALL } else { LINGER }).await;
        }
    }
}

/// How a connection ends.
enum Outcome {
    Clean,
    Reset,
    ClosedByFault,
}

enum Item {
    Bytes(Vec<u8>),
    End,
    Reset,
    /// It is queued so that the client first gets all earlier replies.
    ClosedByFault,
}

struct Queued {
    item: Item,
    read_at: Instant,
    due: Instant,
}

/// Why an item was not delivered.
enum Undelivered {
    /// The receiver has reset the connection. The other direction tells the sender.
    ReceiverGone,
    /// The sender has reset the connection, and the receiver takes no more bytes.
    Stalled,
}

/// One direction of a connection.
struct Direction<'a> {
    from: &'a Endpoint,
    to: &'a Endpoint,
    link: &'a LinkState,
    /// What is left of [`IN_FLIGHT`].
    room: Semaphore,
    /// Notified when the clean end has been delivered.
    ended: Notify,
    /// The last bytes for the client, once a fault in either direction closes the connection.
    closing: &'a watch::Sender<Option<Vec<u8>>>,
    leads_to_client: bool,
}

impl<'a> Direction<'a> {
    fn new(
        from: &'a Endpoint,
        to: &'a Endpoint,
        link: &'a LinkState,
        closing: &'a watch::Sender<Option<Vec<u8>>>,
    ) -> Self {
        Direction {
            from,
            to,
            link,
            room: Semaphore::new(IN_FLIGHT),
            ended: Notify::new(),
            closing,
            leads_to_client: false,
        }
    }

    /// Forwards until the connection must be reset or closed.
    async fn run(&self, seed: u64, observer: Option<impl Inspector>) -> Outcome {
        let (queue, mut queued) = mpsc::unbounded_channel();
        // A cut that resets ends connections at once, also those that carry nothing at the moment.
        let cut = async {
            let _ = self.link.shape.subscribe().wait_for(|shape| shape.cut == Cut::Reset).await;
            self.link.resets.fetch_add(1, Relaxed);
            Reset
        };
        tokio::select! {
            biased;
            Reset = cut => Outcome::Reset,
            Reset = self.receive(&queue, seed, observer) => Outcome::Reset,
            outcome = self.send(&mut queued) => outcome,
        }
    }

    /// Queues what the sender does, each chunk with the time at which it is due. Returns only if a fault
    /// loses a chunk.
    async fn receive(
        &self,
        queue: &mpsc::UnboundedSender<Queued>,
        seed: u64,
        observer: Option<impl Inspector>,
    ) -> Reset {
        let (mut rng, mut buffer) = (ChaCha8Rng::seed_from_u64(seed), vec![0; CHUNK]);
        let (mut last, mut has_ended) = (Instant::now(), false);
        let mut closing = self.closing.subscribe();
        loop {
            let read = async {
                if has_ended {
                    // A program that has closed its socket answers further bytes with a reset.
                    self.from.broken().await;
                    return Err(Reset);
                }
                self.from.read(&mut buffer).await
            };
            let read = tokio::select! {
                biased;
                _ = closing.changed(), if observer.is_some() => return self.close(queue, last).await,
                read = read => read,
            };
            let bytes = &buffer[..*read.as_ref().unwrap_or(&0)];
            if let Some(observer) = observer.as_ref().filter(|_| !bytes.is_empty()) {
                match observer.decide(bytes).await {
                    Decision::Pass => {}
                    Decision::Reset => return Reset,
                    Decision::Close(response) => {
                        // If both directions lose a message, the client expects the answer to the earlier request.
                        if self.leads_to_client || self.closing.borrow().is_none() {
                            self.closing.send_replace(Some(response));
                        }
                        return self.close(queue, last).await;
                    }
                }
            }
            let (read_at, shape) = (Instant::now(), *self.link.shape.borrow());
            let mut due = read_at + shape.delay.0;
            if shape.jitter.0 > Duration::ZERO {
                due += shape.jitter.0.mul_f64(rng.random());
            }
            let sending_ns = (bytes.len() as u64 * 1_000_000_000).checked_div(shape.bytes_per_second);
            last = due.max(last) + Duration::from_nanos(sending_ns.unwrap_or(0));
            let item = match read {
                Err(Reset) => Item::Reset,
                Ok(0) => Item::End,
                Ok(length) => {
                    if shape.cut != Cut::Open {
                        self.link.held.fetch_add(length as u64, Relaxed);
                    }
                    if shape.reset_probability > 0.0 && rng.random::<f64>() < shape.reset_probability {
                        self.link.resets.fetch_add(1, Relaxed);
                        return Reset;
                    }
                    self.room.acquire_many(length as u32).await.expect("it is never closed").forget();
                    Item::Bytes(bytes.to_vec())
                }
            };
            has_ended = matches!(item, Item::End);
            let _ = queue.send(Queued { item, read_at, due: last });
            if read.is_err() {
                return pending().await;
            }
        }
    }

    /// Forwards nothing more, since a fault closes the connection. Returns only if the client resets it first.
    async fn close(&self, queue: &mpsc::UnboundedSender<Queued>, due: Instant) -> Reset {
        if self.leads_to_client {
            let _ = queue.send(Queued { item: Item::ClosedByFault, read_at: due, due });
        }
        let client = if self.leads_to_client { self.to } else { self.from };
        client.broken().await;
        Reset
    }

    /// Delivers the queue, up to the item that ends the connection.
    async fn send(&self, queued: &mut mpsc::UnboundedReceiver<Queued>) -> Outcome {
        while let Some(Queued { item, read_at, due }) = queued.recv().await {
            timer::sleep_until(due).await;
            if self.link.passable().await.is_err() {
                self.link.resets.fetch_add(1, Relaxed);
                break;
            }
            match self.deliver(&item).await {
                Ok(()) => {}
                Err(Undelivered::ReceiverGone) => return pending().await,
                Err(Undelivered::Stalled) => {
                    let _ = self.link.passable().await;
                    break;
                }
            }
            match item {
                Item::Bytes(bytes) => {
                    self.link.delivered.fetch_add(bytes.len() as u64, Relaxed);
                    if due > read_at {
                        self.link.delayed_chunks.fetch_add(1, Relaxed);
                        self.link.delayed_ns.fetch_add(read_at.elapsed().as_nanos() as u64, Relaxed);
                    }
                    self.room.add_permits(bytes.len());
                }
                Item::End => self.ended.notify_one(),
                Item::Reset => break,
                Item::ClosedByFault => return Outcome::ClosedByFault,
            }
        }
        Outcome::Reset
    }

    async fn deliver(&self, item: &Item) -> Result<(), Undelivered> {
        match item {
            Item::Bytes(bytes) => {
                let mut left = &bytes[..];
                while !left.is_empty() {
                    let written = self.unless_stalled(self.to.write(left)).await?;
                    left = &left[written.map_err(|Reset| Undelivered::ReceiverGone)?..];
                }
            }
            Item::End => {
                self.unless_stalled(self.to.flush()).await?;
                self.to.shut_down();
            }
            Item::Reset => self.unless_stalled(self.to.flush()).await?,
            Item::ClosedByFault => {}
        }
        Ok(())
    }

    /// Waits for the receiver, but not for long after the sender's reset: the receiver may itself be
    /// blocked in a write, which only that reset ends.
    async fn unless_stalled<T>(&self, step: impl Future<Output = T>) -> Result<T, Undelivered> {
        let stalled = async {
            self.from.broken().await;
            let delay = self.link.shape.borrow().delay.0;
            tokio::time::sleep(delay + STALL).await;
        };
        tokio::select! {
            biased;
            done = step => Ok(done),
            () = stalled => Err(Undelivered::Stalled),
        }
    }
}
