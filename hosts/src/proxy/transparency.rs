//! Compares what programs observe through an idle proxy with what they observe on a direct connection.
//!
//! A script runs on both connections in lockstep. After a step, the proxied sockets must reach the state that
//! the kernel gave the direct ones, so the test needs no model of TCP and no fixed waits.

use super::*;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response, body::Bytes, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use nemesis::Span;
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use sha2::{Digest, Sha256};
use socket2::SockRef;
use std::{
    io::{ErrorKind, Read, Write},
    net::{self, Shutdown},
    ops::Range,
    process::Command,
    thread,
    time::Instant,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Runtime,
};

/// The limit of every wait. Only a failing test reaches it.
const PATIENCE: Duration = Duration::from_secs(30);
/// More than the proxy and the kernel buffer together.
const LARGE: usize = 96 << 20;

#[derive(Clone, Copy, Debug)]
enum Route {
    Direct,
    Idle,
    /// With a delay and jitter, and with the messages read for a tap.
    DelayedAndTapped,
    /// The relay of Kubernetes.
    Relayed,
    /// Through a proxy that asks the tester about each chunk.
    Remote,
}

/// A server's socket, and the address at which clients reach it.
struct Path {
    server: net::TcpListener,
    door: SocketAddr,
    net: Option<Net>,
    runtime: Runtime,
}

impl Path {
    fn new(route: Route) -> Path {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let server = net::TcpListener::bind("127.0.0.1:0").unwrap();
        let target = server.local_addr().unwrap();
        let links: [Link; 2] = ["n1>n2", "n2>n1"].map(|link| link.parse().unwrap());
        let proxied = |tap, shape| {
            let targets = links.iter().map(|link| (link.clone(), vec![target])).collect();
            let net = runtime.block_on(Net::tapped(&targets, 1, tap)).unwrap();
            assert!(links.iter().all(|link| net.set(link, shape)));
            (net.door_to(&links[0], target).unwrap(), Some(net))
        };
        let (door, net) = match route {
            Route::Direct => (target, None),
            Route::Idle => proxied(None, LinkShape::default()),
            Route::DelayedAndTapped => proxied(
                Some(Arc::new(Tap::new(Default::default(), BTreeMap::new()))),
                LinkShape { delay: Span::ms(1), jitter: Span::ms(1), ..LinkShape::default() },
            ),
            Route::Remote => (runtime.block_on(remote::in_process(target)), None),
            Route::Relayed => (runtime.block_on(crate::kubernetes::relay::tests::relayed(target)), None),
        };
        Path { server, door, net, runtime }
    }

    /// The client's and the server's end of a new connection.
    fn connect(&self) -> [net::TcpStream; 2] {
        [ready(net::TcpStream::connect(self.door).unwrap()), ready(self.server.accept().unwrap().0)]
    }

    /// Runs an exchange between the two ends of a new connection.
    fn exchange<T>(&self, exchange: impl AsyncFnOnce(TcpStream, TcpStream) -> T) -> T {
        self.runtime.block_on(async {
            let [client, server] = self.connect().map(|end| {
                end.set_nonblocking(true).unwrap();
                TcpStream::from_std(end).unwrap()
            });
            tokio::time::timeout(PATIENCE, exchange(client, server)).await.unwrap()
        })
    }
}

fn ready(stream: net::TcpStream) -> net::TcpStream {
    stream.set_nodelay(true).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_write_timeout(Some(PATIENCE)).unwrap();
    stream
}

fn reset(stream: net::TcpStream) {
    SockRef::from(&stream).set_linger(Some(Duration::ZERO)).unwrap();
}

fn random_bytes(seed: u64, length: usize) -> Vec<u8> {
    // A prime period, so that a chunk which is lost or repeated shifts all that follows.
    let mut period = vec![0; length.min(4099)];
    ChaCha8Rng::seed_from_u64(seed).fill_bytes(&mut period);
    let mut bytes = period.repeat(length.div_ceil(4099));
    bytes.truncate(length);
    bytes
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    Write(usize),
    /// Writes more than the buffers hold, while the peer reads all of it.
    Transfer(usize),
    Read(usize),
    Shutdown,
    Close,
    Reset,
}

const CLIENT: usize = 0;
const SERVER: usize = 1;

#[derive(Debug)]
struct Step {
    end: usize,
    action: Action,
    /// Whether it follows the previous step at once, before the proxy has passed that on.
    is_hasty: bool,
}

fn script(seed: u64) -> Vec<Step> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let (mut steps, mut is_open, mut is_writing) = (Vec::<Step>::new(), [true; 2], [true; 2]);
    while steps.len() < 14 && is_open != [false; 2] {
        let end = rng.random_range(CLIENT..=SERVER);
        let action = match rng.random_range(0..40) {
            0 if is_writing[end] && is_open[1 - end] => Action::Transfer(rng.random_range(1 << 16..6 << 20)),
            0..14 => Action::Write(rng.random_range(1..2000)),
            14..28 => Action::Read(rng.random_range(1..4000)),
            28..33 => Action::Shutdown,
            33..37 => Action::Close,
            _ => Action::Reset,
        };
        if !is_open[end] {
            continue;
        }
        // Haste is safe while nothing is on its way to this end. A write to a closed peer is answered.
        let follows_own = steps.last().is_none_or(|last| last.end == end) && is_open[1 - end];
        let is_hasty = follows_own && !matches!(action, Action::Transfer(_)) && rng.random();
        is_open[end] = !matches!(action, Action::Close | Action::Reset);
        is_writing[end] &= is_open[end] && action != Action::Shutdown;
        steps.push(Step { end, action, is_hasty });
    }
    steps
}

/// One connection of a script. The server accepts it only when it is first needed, so a hasty client may
/// have come and gone by then.
struct Pair<'a> {
    unaccepted: Option<&'a net::TcpListener>,
    ends: [Option<net::TcpStream>; 2],
}

impl<'a> Pair<'a> {
    fn connect(path: &'a Path) -> Self {
        let client = ready(net::TcpStream::connect(path.door).unwrap());
        Pair { unaccepted: Some(&path.server), ends: [Some(client), None] }
    }

    fn accept(&mut self) {
        if let Some(server) = self.unaccepted.take() {
            let mut listener = [PollFd::new(server, PollFlags::IN)];
            assert_eq!(poll(&mut listener, Some(&PATIENCE.try_into().unwrap())), Ok(1), "nothing to accept");
            self.ends[SERVER] = Some(ready(server.accept().unwrap().0));
        }
    }

    /// What each open end could learn without changing anything: its events, and its unread bytes.
    fn state(&mut self) -> [Option<(PollFlags, u64)>; 2] {
        self.accept();
        self.ends.each_ref().map(|end| {
            let mut socket = [PollFd::new(end.as_ref()?, PollFlags::RDHUP)];
            poll(&mut socket, Some(&Timespec::default())).unwrap();
            Some((socket[0].revents(), rustix::io::ioctl_fionread(end.as_ref()?).unwrap()))
        })
    }

    /// Carries out a step, and returns the bytes that it read or its error.
    fn act(&mut self, &Step { end, action, .. }: &Step, seed: u64) -> Result<Vec<u8>, ErrorKind> {
        if end == SERVER {
            self.accept();
        }
        let (mut stream, mut read) = (self.ends[end].as_ref().unwrap(), Vec::new());
        match action {
            Action::Write(length) => stream.write_all(&random_bytes(seed, length)),
            Action::Transfer(length) => thread::scope(|scope| {
                let mut peer = self.ends[1 - end].as_ref().unwrap();
                read.resize(rustix::io::ioctl_fionread(peer).unwrap() as usize + length, 0);
                scope.spawn(move || stream.write_all(&random_bytes(seed, length)).unwrap());
                peer.read_exact(&mut read).map(|()| read = Sha256::digest(&read).to_vec())
            }),
            Action::Read(length) => {
                read.resize(length, 0);
                let received = rustix::net::recv(stream, &mut read[..], rustix::net::RecvFlags::DONTWAIT);
                received.map(|(length, _)| read.truncate(length)).map_err(Into::into)
            }
            Action::Shutdown => stream.shutdown(Shutdown::Write),
            Action::Close | Action::Reset => {
                self.ends[end].take().filter(|_| action == Action::Reset).into_iter().for_each(reset);
                Ok(())
            }
        }
        .map(|()| read)
        .map_err(|error| error.kind())
    }
}

fn compare_scripts(route: Route, seeds: Range<u64>) {
    // The nightly stage asks for further scripts.
    let further: u64 = std::env::var("FURTHER_SCRIPTS").map_or(0, |count| count.parse().unwrap());
    let seeds = seeds.start..seeds.end + further;
    let paths = [Route::Direct, route].map(Path::new);
    for seed in seeds {
        let (script, [mut direct, mut proxied]) = (script(seed), paths.each_ref().map(Pair::connect));
        for at in 0..=script.len() {
            let place = || format!("{route:?}, seed {seed}, at step {at} of {script:?}");
            let deadline = Instant::now() + PATIENCE;
            while script.get(at).is_none_or(|step| !step.is_hasty) && proxied.state() != direct.state() {
                assert!(
                    Instant::now() < deadline,
                    "{:?} for {:?}: {}",
                    proxied.state(),
                    direct.state(),
                    place()
                );
                thread::sleep(Duration::from_micros(200));
            }
            if let Some(step) = script.get(at) {
                assert_eq!(proxied.act(step, at as u64), direct.act(step, at as u64), "{}", place());
            }
        }
    }
}

/// Runs the test of this name in a process of its own. A child that another test starts shares all sockets
/// until it executes its program, which would delay a close beyond the next step of a script.
fn alone(name: &str, test: impl FnOnce()) {
    const MARK: &str = "TRIBUNAL_TEST_IS_ALONE";
    if std::env::var_os(MARK).is_some() {
        return test();
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    let output =
        command.args(["--exact", &format!("proxy::transparency::{name}")]).env(MARK, "1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains(" 1 passed"), "{text}");
}

/// Asserts that an exchange has the expected result on a direct connection, and through a proxy.
fn compare<T: PartialEq + std::fmt::Debug>(expected: T, exchange: impl Fn(&Path) -> T) {
    for route in [Route::Direct, Route::Idle, Route::DelayedAndTapped, Route::Relayed] {
        assert_eq!(exchange(&Path::new(route)), expected, "{route:?}");
    }
}

#[test]
fn random_scripts_are_observed_as_on_a_direct_connection() {
    alone("random_scripts_are_observed_as_on_a_direct_connection", || {
        compare_scripts(Route::Idle, 0..300);
        compare_scripts(Route::DelayedAndTapped, 300..360);
        compare_scripts(Route::Relayed, 360..460);
        compare_scripts(Route::Remote, 460..520);
    });
}

#[test]
fn a_reset_follows_a_large_write_that_the_receiver_is_still_reading() {
    let bytes = random_bytes(1, 3 << 20);
    let path = Path::new(Route::Idle);
    let net = path.net.as_ref().unwrap();
    for (link, sender) in [("n1>n2", CLIENT), ("n2>n1", SERVER)] {
        let mut ends = path.connect();
        ends.rotate_left(sender);
        let ([mut sender, mut receiver], link) = (ends, link.parse().unwrap());
        // The cut makes the proxy take all bytes, so that the sender's kernel has none to discard.
        net.set(&link, LinkShape { cut: Cut::Hold, ..LinkShape::default() });
        let (held, deadline) = (net.read(&link).held_bytes, Instant::now() + PATIENCE);
        let is_taken = || net.read(&link).held_bytes >= held + bytes.len() as u64;
        sender.write_all(&bytes).unwrap();
        while !is_taken() {
            assert!(Instant::now() < deadline);
            thread::sleep(Duration::from_millis(1));
        }
        reset(sender);
        net.set(&link, LinkShape::default());
        let mut read = Vec::new();
        assert_eq!(receiver.read_to_end(&mut read).unwrap_err().kind(), ErrorKind::ConnectionReset);
        assert!(read == bytes, "{} of {} bytes", read.len(), bytes.len());
    }
}

#[test]
fn a_reset_reaches_a_peer_that_is_blocked_in_a_write_and_reads_nothing() {
    for route in [Route::Direct, Route::Idle] {
        let path = Path::new(route);
        let [mut client, mut server] = path.connect();
        let bytes = vec![0; LARGE];
        thread::scope(|scope| {
            let blocked = scope.spawn(|| server.write_all(&bytes).unwrap_err().kind());
            client.set_write_timeout(Some(Duration::from_millis(100))).unwrap();
            assert_eq!(client.write_all(&bytes).unwrap_err().kind(), ErrorKind::WouldBlock);
            reset(client);
            assert_eq!(blocked.join().unwrap(), ErrorKind::ConnectionReset, "{route:?}");
        });
    }
}

#[test]
fn a_killed_process_resets_its_connection_only_if_it_had_unread_bytes() {
    compare([Ok(0), Err(ErrorKind::ConnectionReset)], |path| {
        ["", "unread"].map(|request| {
            let [mut client, server] = path.connect();
            client.write_all(request.as_bytes()).unwrap();
            if !request.is_empty() {
                server.peek(&mut [0]).unwrap();
            }
            let socket = std::os::fd::OwnedFd::from(server);
            let mut node = Command::new("sleep").arg("60").stdin(socket).spawn().unwrap();
            node.kill().unwrap();
            node.wait().unwrap();
            client.read(&mut [0]).map_err(|error| error.kind())
        })
    });
}

/// A TLS session over the two ends of a connection.
async fn secure(
    client: TcpStream,
    server: TcpStream,
) -> (tokio_rustls::client::TlsStream<TcpStream>, tokio_rustls::server::TlsStream<TcpStream>) {
    let identity = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let key = rustls::pki_types::PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let mut roots = rustls::RootCertStore::empty();
    roots.add(identity.cert.der().clone()).unwrap();
    #[allow(deprecated, reason = "the tester uses ring too")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let serving =
        rustls::ServerConfig::builder_with_provider(provider.clone()).with_safe_default_protocol_versions();
    let serving = serving.unwrap().with_no_client_auth();
    let serving = serving.with_single_cert(vec![identity.cert.der().clone()], key).unwrap();
    let trusting =
        rustls::ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let trusting = trusting.unwrap().with_root_certificates(roots).with_no_client_auth();
    let client =
        tokio_rustls::TlsConnector::from(Arc::new(trusting)).connect("node".try_into().unwrap(), client);
    tokio::try_join!(client, tokio_rustls::TlsAcceptor::from(Arc::new(serving)).accept(server)).unwrap()
}

#[test]
fn tls_tells_a_closed_session_from_a_truncated_one_and_from_a_reset() {
    let bytes = random_bytes(2, 1 << 20);
    compare([Ok(0), Err(ErrorKind::UnexpectedEof), Err(ErrorKind::ConnectionReset)], |path| {
        [Action::Shutdown, Action::Close, Action::Reset].map(|ending| {
            path.exchange(async |client, server| {
                let (mut client, mut server) = secure(client, server).await;
                let mut read = vec![0; bytes.len()];
                let write = async { server.write_all(&bytes).await.and(server.flush().await) };
                tokio::try_join!(write, client.read_exact(&mut read)).unwrap();
                assert!(read == bytes);
                match ending {
                    Action::Shutdown => server.shutdown().await.unwrap(),
                    Action::Reset => server.get_ref().0.set_zero_linger().unwrap(),
                    _ => {}
                }
                drop(server);
                client.read(&mut [0]).await.map_err(|error| error.kind())
            })
        })
    });
}

#[test]
fn http2_streams_are_echoed_and_a_reset_fails_the_open_one() {
    compare(Some(ErrorKind::ConnectionReset), |path| {
        path.exchange(async |client, server| {
            server.set_zero_linger().unwrap();
            let give_up = Arc::new(tokio::sync::Notify::new());
            let asked = give_up.clone();
            let echo = service_fn(move |request: Request<hyper::body::Incoming>| {
                let asked = asked.clone();
                async move {
                    if request.uri().path() == "/reset" {
                        asked.notify_one();
                        std::future::pending::<()>().await;
                    }
                    request.into_body().collect().await.map(|body| Response::new(Full::new(body.to_bytes())))
                }
            });
            let builder = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
            let serving = tokio::spawn(builder.serve_connection(TokioIo::new(server), echo));
            let (sender, connection) =
                hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(client))
                    .await
                    .unwrap();
            tokio::spawn(connection);
            let post = |path: &str, body: Vec<u8>| {
                let request = Request::post(format!("http://node{path}")).body(Full::new(Bytes::from(body)));
                sender.clone().send_request(request.unwrap())
            };
            let echoed = (0..8).map(async |seed| {
                let bytes = random_bytes(seed, 1 << (3 * seed));
                let response = post("/echo", bytes.clone()).await.unwrap();
                assert!(response.into_body().collect().await.unwrap().to_bytes() == bytes);
            });
            futures_util::future::join_all(echoed).await;
            let open = post("/reset", Vec::new());
            give_up.notified().await;
            serving.abort();
            let error = open.await.unwrap_err();
            std::error::Error::source(&error)?.downcast_ref().map(std::io::Error::kind)
        })
    });
}
