//! A client of an embedded system: a connection to its relay.

use super::{MISTAKE, STRAYS, unanswered::Stray};
use crate::{
    adapter::{Session, exchange},
    systems::{
        declared::{DeclaredAdapter, RunState, Trace, program, words},
        support::access::Access,
    },
};
use async_trait::async_trait;
use checkers::Op;
use futures_util::FutureExt;
use hosts::secrets::{mask, mask_by_name};
use serde::Deserialize;
use serde_json::Value as Json;
use std::sync::Arc;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};
use workloads::{Client, Outcome};

const ENDED: &str = "the program ended";
/// How many lines of other output are kept for one request.
const MOST_STRAYS: usize = 256;

struct EmbeddedClient {
    address: String,
    process: u64,
    workload: &'static str,
    /// `None` during a request, so that one that is cancelled leaves no late response for the next.
    connection: Option<Connection>,
    access: Arc<Access>,
    trace: Option<Trace>,
    state: Arc<RunState>,
}

struct Connection(BufReader<TcpStream>);

/// A request that waits for its response. A timeout drops it, which records what was printed instead.
struct Waiting<'a> {
    f: &'a str,
    /// `None` once the wait has ended in another way.
    strays: Option<Vec<Stray>>,
    state: &'a RunState,
}

impl Waiting<'_> {
    async fn response(mut self, connection: &mut Connection) -> Result<Json, String> {
        loop {
            let said = connection.response(self.state).await;
            let Some(strays) = said.as_ref().ok().and_then(|said| said.get(STRAYS)) else {
                self.strays = None;
                return said.inspect(|_| self.state.unanswered.responded(self.f));
            };
            let all = self.strays.get_or_insert_default();
            for Stray { text, flaw } in Vec::deserialize(strays).unwrap_or_default() {
                if all.len() < MOST_STRAYS {
                    all.push(Stray { text: mask(&text).into_owned(), flaw });
                }
            }
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if let Some(strays) = self.strays.take() {
            self.state.unanswered.timed_out(self.f, strays);
        }
    }
}

pub(in crate::systems::declared) async fn connect(
    adapter: &DeclaredAdapter,
    session: &Session,
) -> Result<Box<dyn Client>, String> {
    let address = adapter.address(&session.home);
    Ok(Box::new(EmbeddedClient {
        connection: Some(Connection::open(&address, &adapter.state).await?),
        address,
        process: session.process,
        workload: session.workload,
        access: adapter.access()?.clone(),
        trace: adapter.trace.clone(),
        state: adapter.state.clone(),
    }))
}

/// Whether the program at this address has opened its store, and its node is not paused.
pub(in crate::systems::declared) async fn ready(address: &str, state: &RunState) -> Result<(), String> {
    let hint = r#"it is ready once it has printed {"hello":1} and a newline, and flushed its output"#;
    Connection::open(address, state).await.map(drop).map_err(|why| format!("{why}; {hint}"))
}

impl Connection {
    /// Connects, and waits for the relay's greeting.
    async fn open(address: &str, state: &RunState) -> Result<Connection, String> {
        let failed = |error| format!("the program does not take requests: {error}");
        let stream = TcpStream::connect(address).await.map_err(failed)?;
        stream.set_nodelay(true).map_err(failed)?;
        let mut connection = Connection(BufReader::new(stream));
        connection.response(state).await?;
        Ok(connection)
    }

    async fn response(&mut self, state: &RunState) -> Result<Json, String> {
        let mut line = String::new();
        self.0.read_line(&mut line).await.map_err(|error| format!("{ENDED}: {error}"))?;
        // The relay sends only JSON, so anything else was cut short.
        let said: Json = serde_json::from_str(&line).map_err(|_| ENDED)?;
        let Some(mistake) = said[MISTAKE].as_str() else { return Ok(said) };
        state.surplus.note(mask(mistake).into_owned());
        // The run is refused at its end. Until then it goes on, so that it ends in time.
        if said["hello"] == 1 { Ok(said) } else { Err(mistake.to_owned()) }
    }

    /// Whether the relay has neither closed it nor reported a mistake since the last response.
    async fn is_idle(&mut self, state: &RunState) -> bool {
        let is_idle = self.0.fill_buf().now_or_never().is_none();
        if !is_idle {
            let _ = self.response(state).await;
        }
        is_idle
    }
}

impl EmbeddedClient {
    async fn ask(&mut self, op: &Op) -> Outcome {
        let mut connection = match self.idle_connection().await {
            Ok(connection) => connection,
            Err(why) => return Outcome::Fail(why),
        };
        let mut request = words::asked(op);
        request["process"] = self.process.into();
        request["workload"] = self.workload.into();
        self.state.mapping.begin(op);
        self.note("request ", &request);
        if let Err(error) = connection.0.write_all(format!("{request}\n").as_bytes()).await {
            return Outcome::Info(format!("{ENDED}: {error}"));
        }
        let waiting = Waiting { f: op.f(), strays: Some(Vec::new()), state: &self.state };
        let said = match waiting.response(&mut connection).await {
            Ok(said) => said,
            Err(why) => return Outcome::Info(why),
        };
        self.connection = Some(connection);
        self.note("response", &said);
        exchange::response(|| self.access.redact(said.to_string()));
        program::outcome(op, said, &self.state)
    }

    async fn idle_connection(&mut self) -> Result<Connection, String> {
        if let Some(mut connection) = self.connection.take()
            && connection.is_idle(&self.state).await
        {
            return Ok(connection);
        }
        Connection::open(&self.address, &self.state).await
    }

    fn note(&self, kind: &str, line: &Json) {
        if let Some(trace) = &self.trace {
            trace.lock().push(mask_by_name(&format!("{kind} {line}")).into_owned());
        }
    }
}

#[async_trait]
impl Client for EmbeddedClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        program::masked(self.ask(op).await)
    }
}
