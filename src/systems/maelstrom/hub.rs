//! The tester's end of each line, which no fault reaches. It tells lines about their run, answers for
//! the services, counts messages, and relays responses to clients of other nodes.

use super::{
    faults::{Faults, HELD},
    services::Services,
    settings::Environment,
    wire::{self, Connection, Frame, is_client},
};
use crate::warning::Warning;
use crate::{adapter::hooks::RunHooks, task, time};
use async_trait::async_trait;
use nemesis::FaultKind;
use parking_lot::Mutex;
use serde_json::json;
use std::{
    collections::HashMap,
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, LazyLock},
    time::Duration,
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
    faults: Faults,
    /// When a line last reported a late message.
    congested_at: Option<u64>,
}

impl Run {
    fn broadcast(&mut self, frame: &Frame) {
        self.lines.retain(|line| line.send(frame.clone()).is_ok());
    }

    fn publish_faults(&mut self) {
        self.broadcast(&Frame::Faults(self.faults));
    }
}

static RUNS: LazyLock<Mutex<HashMap<String, Arc<Mutex<Run>>>>> = LazyLock::new(Mutex::default);

/// Keeps the state of a run until it is dropped.
pub(crate) struct Registration(String);

impl Drop for Registration {
    fn drop(&mut self) {
        RUNS.lock().remove(&self.0);
    }
}

#[async_trait]
impl RunHooks for Registration {
    fn on_fault(&self, kind: &str, phase: &'static str) {
        let run = run(&self.0);
        let mut run = run.lock();
        run.faults.any.update(phase);
        if [FaultKind::Partition, FaultKind::Loss].map(FaultKind::name).contains(&kind) {
            run.faults.lossy.update(phase);
        }
        run.publish_faults();
    }

    fn warnings(&self) -> Vec<Warning> {
        Vec::from_iter(congestion_warning(&self.0).map(Warning::information))
    }

    async fn quiesce(&self, rest: Duration, limit: Duration) -> Result<(), String> {
        uncongested_for(&self.0, rest, limit).await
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

fn congested_at(name: &str) -> Option<u64> {
    RUNS.lock().get(name)?.lock().congested_at
}

/// Says so if the tester has held up messages of a run.
fn congestion_warning(name: &str) -> Option<String> {
    congested_at(name).map(|_| {
        format!("some messages took over {HELD:?} longer than configured, so latencies may be this machine's")
    })
}

/// Waits until the tester has delivered messages promptly for `wanted`: nodes cannot converge while
/// it holds up their messages.
///
/// # Errors
/// It still holds them up after `limit`.
async fn uncongested_for(name: &str, wanted: Duration, limit: Duration) -> Result<(), String> {
    let deadline = time::now() + limit.as_nanos() as u64;
    while let Some(last) = congested_at(name) {
        let Some(left) = wanted.checked_sub(Duration::from_nanos(time::now() - last)) else { break };
        if last > deadline {
            return Err("nodes send more messages than this machine can deliver: there were no final reads"
                .to_owned());
        }
        time::sleep(left).await;
    }
    Ok(())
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
        task::spawn(serve(listener.accept().await?.0));
    }
}

/// Serves one line until it hangs up.
async fn serve(stream: TcpStream) -> Option<()> {
    let Connection { mut reader, writer } = Connection::new(stream).ok()?;
    let Frame::Join(name) = reader.next().await? else { return None };
    let (run, line) = (run(&name), wire::queue(writer));
    line.send(Frame::Environment(run.lock().environment.clone())).ok()?;
    run.lock().lines.push(line.clone());
    run.lock().publish_faults();
    loop {
        let frame = reader.next().await?;
        let mut run = run.lock();
        match &frame {
            Frame::Count(more) => run.messages += more,
            Frame::Congested => run.congested_at = Some(time::now()),
            Frame::Log(text) => errln!("{text}"),
            Frame::Message(message) if is_client(&message["dest"]) => {
                run.broadcast(&frame);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn nodes_get_their_time_to_converge_after_the_last_late_message() {
        let (_registration, wanted) =
            (register("congested", Environment::default()), Duration::from_millis(50));
        assert_eq!(congestion_warning("congested"), None);
        let late = time::now();
        run("congested").lock().congested_at = Some(late);
        assert_eq!(uncongested_for("congested", wanted, wanted).await, Ok(()));
        assert!(Duration::from_nanos(time::now() - late) >= wanted);
        assert!(congestion_warning("congested").is_some());
    }
}
