//! `tribunal line`: between a node that speaks by standard input and output, and the others.
//!
//! One thread for each end, since a node is slow by nature: it is waited for.

use anyhow::{Context, Result, bail};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::{
    collections::HashMap,
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener, TcpStream},
    process::{ChildStdin, Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
        mpsc::{RecvTimeoutError, Sender, channel},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

/// What is longer on its way between two nodes is lost.
const LOST: Duration = Duration::from_secs(1);
/// After so much silence a node's line says that it is there.
const IDLE: Duration = Duration::from_millis(200);
/// So often the messages of a node are counted.
const REPORTED: Duration = Duration::from_millis(50);

/// Given by the controller.
#[derive(Debug, clap::Args)]
pub(crate) struct LineArgs {
    /// The node's name
    #[arg(long)]
    name: String,
    /// The run, whose services are its own
    #[arg(long)]
    run: String,
    /// Where others reach the node
    #[arg(long)]
    listen: SocketAddr,
    /// All nodes, as NAME=ADDRESS
    #[arg(long, value_delimiter = ',')]
    nodes: Vec<String>,
    /// Where the services are
    #[arg(long)]
    services: SocketAddr,
    /// The command that runs the node, for a shell
    #[arg(last = true)]
    command: String,
}

type Shared<T> = Arc<Mutex<T>>;

fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// How a client is reached.
enum Way {
    /// It has a connection to this node.
    Here(TcpStream),
    /// The node of this name has handed on what it asked.
    Through(String),
}

/// The clients of a node.
#[derive(Default)]
struct Clients {
    ways: HashMap<String, Way>,
    /// One of them has told the node its neighbours. That is done once.
    told: bool,
}

impl Clients {
    fn tell(&mut self, client: &str, message: &Json) {
        if let Some(Way::Here(stream)) = self.ways.get_mut(client) {
            let _ = stream.write_all(format!("{message}\n").as_bytes());
        }
    }
}

/// Carries messages until the node ends.
pub(crate) fn carry(args: &LineArgs) -> Result<()> {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &format!("exec {}", args.command)]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut node = command.spawn().with_context(|| format!("cannot run `{}`", args.command))?;
    let (Some(into), Some(from)) = (node.stdin.take(), node.stdout.take()) else { bail!("it has no pipes") };
    let (into, clients) = (Arc::new(Mutex::new(into)), Shared::<Clients>::default());
    let names: Vec<&str> = args.nodes.iter().filter_map(|node| Some(node.split_once('=')?.0)).collect();
    let mut outboxes = HashMap::new();
    for (name, address) in args.nodes.iter().filter_map(|node| node.split_once('=')) {
        outboxes.insert(name.to_owned(), outbox(address.parse()?));
    }
    let services = services(args, &into)?;
    let sent = Arc::new(AtomicU64::new(0));
    report(sent.clone(), services.clone());
    let (tell, told) = channel();
    let (known, own, into_again) = (clients.clone(), args.name.clone(), into.clone());
    let reading = std::thread::spawn(move || {
        for line in BufReader::new(from).lines().map_while(Result::ok) {
            let Ok(message) = serde_json::from_str::<Json>(&line) else {
                errln!("this is no message: {line}");
                continue;
            };
            let to = message["dest"].as_str().unwrap_or_default();
            if to == "c0" {
                let _ = tell.send(());
                continue;
            }
            let mut known = known.lock();
            let next = match known.ways.get(to) {
                Some(Way::Here(_)) => {
                    known.tell(to, &message);
                    continue;
                }
                Some(Way::Through(node)) => node,
                None if to.starts_with('c') => {
                    give_back(&into_again, &message);
                    continue;
                }
                None => to,
            };
            if let Some(outbox) = outboxes.get(next) {
                // As Maelstrom counts: what is handed on for a client is none.
                sent.fetch_add(u64::from(message["src"] == *own), Relaxed);
                let _ = outbox.send(json!({"sent": now(), "from": own, "message": message}));
            } else {
                let _ = writeln!(services.lock(), "{message}");
            }
        }
    });
    let body = json!({"type": "init", "msg_id": 1, "node_id": args.name, "node_ids": names});
    deliver(&into, json!({"src": "c0", "dest": args.name, "body": body}));
    told.recv().context("the node ended before it had answered `init`")?;
    let (listener, own) = (TcpListener::bind(args.listen)?, args.name.clone());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (into, clients, own) = (into.clone(), clients.clone(), own.clone());
            std::thread::spawn(move || listen(&stream, &own, &into, &clients));
        }
    });
    let _ = reading.join();
    let status = node.wait()?;
    bail!("the node ended ({status})")
}

/// Gives a message to the node. Maelstrom numbers them.
fn deliver(into: &Mutex<ChildStdin>, mut message: Json) {
    let mut into = into.lock();
    message["id"] = now().into();
    let _ = writeln!(into, "{message}").and_then(|()| into.flush());
}

/// Takes messages from a client or another node.
fn listen(stream: &TcpStream, own: &str, into: &Mutex<ChildStdin>, clients: &Mutex<Clients>) {
    let _ = stream.set_nodelay(true);
    let mut client = None;
    for line in BufReader::new(stream).lines().map_while(Result::ok) {
        let Ok(mut message) = serde_json::from_str::<Json>(&line) else { return };
        if let Some(sent) = message["sent"].as_u64() {
            let in_time = now().saturating_sub(sent) < LOST.as_millis() as u64;
            let inner = message["message"].take();
            let (Some(from), Some(src), true) = (message["from"].as_str(), inner["src"].as_str(), in_time)
            else {
                continue;
            };
            if let Some(client) = inner["dest"].as_str().filter(|dest| *dest != own) {
                clients.lock().tell(client, &inner);
                continue;
            }
            if src != from {
                clients.lock().ways.insert(src.to_owned(), Way::Through(from.to_owned()));
            }
            deliver(into, inner);
            continue;
        }
        if let (Some(from), Ok(stream)) = (message["src"].as_str(), stream.try_clone()) {
            let mut clients = clients.lock();
            clients.ways.entry(from.to_owned()).or_insert(Way::Here(stream));
            client = Some(from.to_owned());
            if message["body"]["type"] == "topology" && std::mem::replace(&mut clients.told, true) {
                let body = json!({"type": "topology_ok", "in_reply_to": message["body"]["msg_id"]});
                clients.tell(from, &json!({"src": own, "dest": from, "body": body}));
                continue;
            }
        }
        deliver(into, message);
    }
    if let Some(client) = client {
        clients.lock().ways.remove(&client);
    }
}

/// Gives back the lock that a client has got after it had left.
fn give_back(into: &Mutex<ChildStdin>, answer: &Json) {
    if answer["body"]["type"] == "lock_ok" {
        let body = json!({"type": "unlock", "msg_id": u32::MAX});
        deliver(into, json!({"src": answer["dest"], "dest": answer["src"], "body": body}));
    }
}

/// Sends messages to another node. What cannot be sent at once is lost.
fn outbox(address: SocketAddr) -> Sender<Json> {
    let (send, sent) = channel::<Json>();
    std::thread::spawn(move || {
        let mut stream: Option<TcpStream> = None;
        loop {
            // What is cut shows by what is held up, also where nodes have nothing to say.
            let message = match sent.recv_timeout(IDLE) {
                Ok(message) => message,
                Err(RecvTimeoutError::Timeout) => json!({"sent": now()}),
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if stream.is_none() {
                stream = TcpStream::connect_timeout(&address, LOST).ok();
            }
            let written = stream.as_mut().map(|stream| stream.write_all(format!("{message}\n").as_bytes()));
            if !matches!(written, Some(Ok(()))) {
                stream = None;
            }
        }
    });
    send
}

/// Tells the services now and then how many messages the node has sent to others.
fn report(sent: Arc<AtomicU64>, services: Shared<TcpStream>) {
    std::thread::spawn(move || {
        loop {
            std::thread::sleep(REPORTED);
            let more = sent.swap(0, Relaxed);
            if more > 0 && writeln!(services.lock(), "{}", json!({"messages": more})).is_err() {
                return;
            }
        }
    });
}

/// A connection to the services of this run.
fn services(args: &LineArgs, into: &Shared<ChildStdin>) -> Result<Shared<TcpStream>> {
    let mut stream = TcpStream::connect(args.services).context("the services do not answer")?;
    stream.set_nodelay(true)?;
    writeln!(stream, "{}", json!({"run": args.run}))?;
    let (answers, into) = (BufReader::new(stream.try_clone()?), into.clone());
    std::thread::spawn(move || {
        for line in answers.lines().map_while(Result::ok) {
            if let Ok(message) = serde_json::from_str(&line) {
                deliver(&into, message);
            }
        }
    });
    Ok(Arc::new(Mutex::new(stream)))
}
