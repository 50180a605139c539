//! The tester's end of each line, which no fault reaches. It tells lines about their run, answers for
//! the services, counts messages, and relays responses to clients of other nodes.

use super::{
    services::Services,
    settings::Environment,
    wire::{self, Connection, Frame, is_client},
};
use parking_lot::Mutex;
use serde_json::json;
use std::{
    collections::HashMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock},
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc::UnboundedSender,
};

#[derive(Default)]
struct Run {
    environment: Environment,
    services: Services,
    lines: Vec<UnboundedSender<Frame>>,
    /// What nodes have sent to each other and to the services, with the responses of these.
    messages: u64,
}

static RUNS: LazyLock<Mutex<HashMap<String, Arc<Mutex<Run>>>>> = LazyLock::new(Mutex::default);

/// Keeps the state of a run until it is dropped.
pub(crate) struct Registration(String);

impl Drop for Registration {
    fn drop(&mut self) {
        RUNS.lock().remove(&self.0);
    }
}

/// Sets the environment of a run, before its nodes start.
pub(crate) fn register(name: &str, environment: Environment) -> Registration {
    run(name).lock().environment = environment;
    Registration(name.to_owned())
}

fn run(name: &str) -> Arc<Mutex<Run>> {
    RUNS.lock().entry(name.to_owned()).or_default().clone()
}

/// How many messages nodes have sent so far, except those to clients.
pub(super) fn messages(name: &str) -> u64 {
    run(name).lock().messages
}

/// Where the hub listens. It is started when this is first asked.
pub(in crate::systems) fn address() -> String {
    static ADDRESS: LazyLock<Option<SocketAddr>> = LazyLock::new(|| start().ok());
    ADDRESS.map(|address| address.to_string()).unwrap_or_default()
}

fn start() -> io::Result<SocketAddr> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    listener.set_nonblocking(true)?;
    let address = listener.local_addr()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::spawn(move || runtime.block_on(accept(listener)));
    Ok(address)
}

async fn accept(listener: std::net::TcpListener) -> io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    loop {
        tokio::spawn(serve(listener.accept().await?.0));
    }
}

/// Serves one line until it hangs up.
async fn serve(stream: TcpStream) -> Option<()> {
    let Connection { mut reader, writer } = Connection::new(stream).ok()?;
    let Frame::Join(name) = reader.next().await? else { return None };
    let (run, line) = (run(&name), wire::queue(writer));
    line.send(Frame::Environment(run.lock().environment.clone())).ok()?;
    run.lock().lines.push(line.clone());
    loop {
        let frame = reader.next().await?;
        let mut run = run.lock();
        match &frame {
            Frame::Count(more) => run.messages += more,
            Frame::Log(text) => errln!("{text}"),
            Frame::Message(message) if is_client(&message["dest"]) => {
                run.lines.retain(|line| line.send(frame.clone()).is_ok());
            }
            Frame::Message(message) => {
                let [node, service] = ["src", "dest"].map(|end| message[end].as_str().unwrap_or_default());
                let mut body = run.services.answer(service, node, &message["body"]);
                body["in_reply_to"] = message["body"]["msg_id"].clone();
                run.messages += 2;
                line.send(Frame::Message(json!({"src": service, "dest": node, "body": body}))).ok()?;
            }
            _ => {}
        }
    }
}
