//! NATS with JetStream: a key is a subject of a stream that is kept three times.
//!
//! A leader that was cut off goes on answering reads for a while, and no setting of version 2.9
//! changes that. Reads are therefore judged as `sequential`, unless a test says otherwise.
//!
//! The protocol is NATS' own: a line there, with the body after it, and the same back.

mod account;

use super::{
    shipped::{Reached, Shipped, Speaker},
    support::{
        space::Space,
        versioned::{self, Held, Store, Versioned},
    },
};
use crate::adapter::{
    life_cycle::{Action, LifeCycle},
    readiness::{NotReady, Obstacle},
};
use async_trait::async_trait;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value as Json, json};
use std::{
    io,
    sync::atomic::{AtomicU64, Ordering},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream},
    net::TcpStream,
};
use workloads::{Client, Outcome};

pub(super) const NATS: Shipped = Shipped {
    name: "nats",
    spec: r#"
doc: "NATS with JetStream; with `settings: {reads: direct}` replicas serve reads"
settings: {reads: leader, replicas: 3}
claims: sequential
ports: [peer, client]
failover: 15s
files:
  nats.conf: |
    server_name: {{ node.name }}
    listen: "{{ node.client }}"
    jetstream { store_dir: {{ (node.data ~ '/jetstream')|json }}, max_mem: 64M, max_file: 1G }
    {% if peers %}
    cluster {
      name: {{ run }}
      listen: "{{ node.peer }}"
      no_advertise: true
      routes: [{% for n in nodes %}"nats://{{ n.peer }}"{{ ',' if not loop.last }}{% endfor %}]
    }
    {% endif %}
start: [nats-server, -c, "{{ node.data }}/nats.conf"]
"#,
    speaker: Some(&Nats),
};

/// Where the keys of a run are.
struct Keys {
    stream: &'static str,
    /// The subject of each key begins so. The first token is that of all subjects of the stream.
    prefix: String,
}

impl Keys {
    fn new(key_prefix: &str) -> Keys {
        match key_prefix {
            "" => Keys { stream: "K", prefix: "K.".to_owned() },
            _ => Keys { stream: "TRIBUNAL", prefix: key_prefix.replace(':', ".") },
        }
    }

    fn subject(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }
}

#[derive(Debug)]
struct Nats;

fn unsupported_login() -> io::Error {
    let obstacle = Obstacle::NeedsCredentials;
    io::Error::other(
        obstacle.with_message(format!("{obstacle} or TLS, which the built-in NATS client does not support")),
    )
}

fn replicas(at: &Reached<'_>) -> u64 {
    at.setting("replicas").as_u64().unwrap_or(3).min(at.nodes())
}

fn not_ready(error: io::Error) -> NotReady {
    error.downcast().unwrap_or_else(|error: io::Error| error.to_string().into())
}

#[async_trait]
impl Speaker for Nats {
    fn operations(&self) -> &'static [&'static str] {
        versioned::OPERATIONS_OF_ONE_KEY
    }

    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        &[("peer", 6222), ("client", 4222)]
    }

    fn disclaimer(&self, settings: &std::collections::BTreeMap<String, Json>) -> Option<&'static str> {
        (settings.get("reads")? == "direct").then_some(
            "NATS guarantees no consistency for direct reads: the claim that is checked is this test's, \
             and a stale read is not a bug in NATS",
        )
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        let mut server = Server::open(at).await.map_err(not_ready)?;
        let replicas = replicas(at);
        if at.access.avoids_side_effects {
            server.check_new_stream(replicas).await?;
        }
        let (name, root) = (server.keys.stream, server.keys.prefix.split('.').next().unwrap_or_default());
        let stream = json!({
            "name": name, "subjects": [format!("{root}.>")], "num_replicas": replicas, "storage": "file",
            "max_msgs_per_subject": 1, "allow_direct": true,
        });
        // Creating it again would repair the metadata of a server that has lost it. For an attached server, that request
        // is what compares the settings.
        let mut reply = Err(NO_STREAM);
        if !at.access.attached {
            reply = server.api("STREAM.INFO", &json!({})).await.map_err(not_ready)?;
        }
        if reply == Err(NO_STREAM) {
            reply = server.api("STREAM.CREATE", &stream).await.map_err(not_ready)?;
        }
        match reply {
            Ok(made) if made["cluster"]["leader"].is_string() || at.nodes() == 1 => Ok(()),
            Ok(_) => Err("its stream has no leader yet".into()),
            Err(code @ (OTHER_CONFIGURATION | SUBJECTS_TAKEN)) if at.access.attached => {
                Err(Obstacle::Misconfigured.because(format!(
                    "the stream {name} exists with other settings, or another has its subjects (error {code})"
                )))
            }
            Err(code) => Err(format!("its stream is not there yet (error {code})").into()),
        }
    }

    fn life_cycle(&self) -> LifeCycle {
        LifeCycle { actions: &[Action::TransferLeader], preload: 2_000, ..LifeCycle::default() }
    }

    async fn act(&self, action: Action, at: &Reached<'_>) -> Result<(), String> {
        if action != Action::TransferLeader {
            return Err(action.unsupported());
        }
        let mut server = Server::open(at).await.map_err(not_ready)?;
        let reply = server.api("STREAM.LEADER.STEPDOWN", &json!({})).await.map_err(not_ready)?;
        reply.map(drop).map_err(|code| format!("error {code}"))
    }

    async fn space(&self, at: &Reached<'_>) -> Result<Option<Space>, String> {
        Ok(Server::open(at).await.map_err(not_ready)?.account(replicas(at)).await?.space())
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let mut server = Server::open(at).await.ok()?;
        let info = server.api("STREAM.INFO", &json!({})).await.ok()?.ok()?;
        // It tells no term.
        (info["cluster"]["leader"] == server.name).then_some(0)
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let server = Server::open(at).await.map_err(|e| format!("{}: {e}", at.node.name))?;
        Ok(Box::new(Versioned { store: server, workload: at.workload() }))
    }
}

/// A connection to a server.
struct Server {
    stream: BufStream<TcpStream>,
    /// Answers are sent to subjects that begin so.
    inbox: String,
    asked: u64,
    /// Whether any replica may answer reads.
    direct: bool,
    keys: Keys,
    /// What the server calls itself.
    name: String,
}

/// A message: its headers, and the body.
struct Message {
    headers: String,
    body: Vec<u8>,
}

const OTHER_CONFIGURATION: u64 = 10058;
const NO_STREAM: u64 = 10059;
const SUBJECTS_TAKEN: u64 = 10065;
/// Nothing has this key.
const NOT_FOUND: u64 = 10037;
/// The last message of the subject is another than was expected.
const CHANGED: u64 = 10071;
/// Another write to the subject is in flight. Since 2.11; returned before anything is proposed.
const CHANGING: u64 = 10164;
/// Errors after which nothing has happened: there is no leader.
const REFUSALS: [u64; 2] = [NO_RESPONDERS, 10008];
/// Not by JetStream, but by the server: nothing listens there.
const NO_RESPONDERS: u64 = 503;

/// How many connections were opened, so that no two have the same subjects.
static OPENED: AtomicU64 = AtomicU64::new(0);

impl Server {
    async fn open(at: &Reached<'_>) -> io::Result<Self> {
        let stream = TcpStream::connect(at.own("client")).await?;
        stream.set_nodelay(true)?;
        let inbox = format!(
            "_INBOX.{}{}.{}",
            at.access.key_prefix,
            std::process::id(),
            OPENED.fetch_add(1, Ordering::Relaxed)
        );
        let direct = at.setting("reads") == "direct";
        let (keys, name) = (Keys::new(&at.access.key_prefix), String::new());
        let mut server = Server { stream: BufStream::new(stream), inbox, asked: 0, direct, keys, name };
        // What the server says of itself.
        let mut info = String::new();
        server.stream.read_line(&mut info).await?;
        let info: Json = serde_json::from_str(info.trim_start_matches("INFO")).unwrap_or_default();
        server.name = info["server_name"].as_str().unwrap_or_default().to_owned();
        if info["tls_required"] == true {
            return Err(unsupported_login());
        }
        let options = json!({"verbose": false, "headers": true, "no_responders": true});
        let hello = format!("CONNECT {options}\r\nSUB {}.* 1\r\n", server.inbox);
        server.stream.write_all(hello.as_bytes()).await?;
        Ok(server)
    }

    /// Sends a message, and waits for the answer to it.
    async fn ask(&mut self, subject: &str, header: &str, body: &[u8]) -> io::Result<Message> {
        self.asked += 1;
        let answered = format!("{}.{}", self.inbox, self.asked);
        let headers = format!("NATS/1.0\r\n{header}\r\n");
        let all = headers.len() + body.len();
        let line = format!("HPUB {subject} {answered} {} {all}\r\n{headers}", headers.len());
        self.stream.write_all(&[line.as_bytes(), body, b"\r\n"].concat()).await?;
        self.stream.flush().await?;
        loop {
            let mut line = String::new();
            if self.stream.read_line(&mut line).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let length = |text: &str| text.parse::<usize>().map_err(io::Error::other);
            let (to, headers, all) = match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["MSG", to, _, all] => (to, 0, length(all)?),
                ["HMSG", to, _, headers, all] => (to, length(headers)?, length(all)?),
                ["PING"] => {
                    self.stream.write_all(b"PONG\r\n").await?;
                    self.stream.flush().await?;
                    continue;
                }
                ["-ERR", "'Authorization", ..] => return Err(unsupported_login()),
                ["-ERR", ..] => return Err(io::Error::other(line)),
                _ => continue,
            };
            let mut bytes = vec![0; all + 2];
            self.stream.read_exact(&mut bytes).await?;
            bytes.truncate(all);
            if to == answered {
                let body = bytes.split_off(headers.min(all));
                return Ok(Message { headers: String::from_utf8_lossy(&bytes).into_owned(), body });
            }
        }
    }

    /// The same, of JetStream: an answer in JSON, or the code of an error.
    async fn json(&mut self, subject: &str, header: &str, body: &[u8]) -> io::Result<Result<Json, u64>> {
        let answer = self.ask(subject, header, body).await?;
        if answer.headers.starts_with("NATS/1.0 503") {
            return Ok(Err(NO_RESPONDERS));
        }
        let json: Json = serde_json::from_slice(&answer.body).map_err(io::Error::other)?;
        match json.get("error") {
            // Some errors have no number of their own, and may come after the write.
            Some(error) => Ok(Err(error["err_code"].as_u64().unwrap_or(0))),
            None => Ok(Ok(json)),
        }
    }

    async fn api(&mut self, what: &str, body: &Json) -> io::Result<Result<Json, u64>> {
        self.json(&format!("$JS.API.{what}.{}", self.keys.stream), "", body.to_string().as_bytes()).await
    }
}

/// After an error the connection is of no more use.
fn broken(e: io::Error) -> Outcome {
    Outcome::Info(e.to_string())
}

fn refused(code: u64) -> Outcome {
    let outcome = if REFUSALS.contains(&code) { Outcome::Fail } else { Outcome::Info };
    outcome(format!("error {code}"))
}

#[async_trait]
impl Store for Server {
    async fn get(&mut self, keys: &[String], _stale: bool) -> Result<Vec<Held>, Outcome> {
        let mut held = vec![];
        for key in keys {
            let last = json!({"last_by_subj": self.keys.subject(key)});
            held.push(match self.direct {
                true => {
                    let (to, body) = (format!("$JS.API.DIRECT.GET.{}", self.keys.stream), last.to_string());
                    directly(&self.ask(&to, "", body.as_bytes()).await.map_err(broken)?)?
                }
                false => match self.api("STREAM.MSG.GET", &last).await.map_err(broken)? {
                    Ok(found) => of_the_leader(&found["message"])?,
                    Err(NOT_FOUND) => Held::default(),
                    Err(code) => return Err(refused(code)),
                },
            });
        }
        Ok(held)
    }

    async fn commit(
        &mut self,
        read: &[(String, Held)],
        writes: &[(String, String)],
    ) -> Result<bool, Outcome> {
        let [(key, text)] = writes else {
            return Err(Outcome::Fail("JetStream changes one key at a time".to_owned()));
        };
        // That of an absent key is 0.
        let version = read.first().map(|(_, held)| held.text.as_ref().map_or(0, |_| held.version));
        let header = version.map(|version| format!("Nats-Expected-Last-Subject-Sequence: {version}\r\n"));
        let written = self.json(&self.keys.subject(key), &header.unwrap_or_default(), text.as_bytes()).await;
        match written.map_err(broken)? {
            Ok(_) => Ok(true),
            Err(CHANGED | CHANGING) => Ok(false),
            Err(code) => Err(refused(code)),
        }
    }

    fn settles(&self, _keys: usize) -> bool {
        // It cannot confirm a read.
        true
    }
}

/// What a replica answers: the value, with its number in the headers.
fn directly(found: &Message) -> Result<Held, Outcome> {
    let status = found.headers.lines().next().unwrap_or_default();
    let number = found.headers.lines().find_map(|line| line.strip_prefix("Nats-Sequence: "));
    match (number.and_then(|number| number.trim().parse().ok()), status.split(' ').nth(1)) {
        (Some(version), _) => {
            Ok(Held { text: Some(String::from_utf8_lossy(&found.body).into_owned()), version })
        }
        (None, Some("404")) => Ok(Held::default()),
        (None, Some("503")) => Err(refused(NO_RESPONDERS)),
        _ => Err(Outcome::Info(status.to_owned())),
    }
}

fn of_the_leader(message: &Json) -> Result<Held, Outcome> {
    let bytes = message["data"].as_str().and_then(|data| STANDARD.decode(data).ok());
    match (bytes, message["seq"].as_i64()) {
        (Some(bytes), Some(version)) => {
            Ok(Held { text: Some(String::from_utf8_lossy(&bytes).into_owned()), version })
        }
        _ => Err(Outcome::Info(crate::adapter::exchange::uninterpretable(format!(
            "{message} is not a message"
        )))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    #[tokio::test]
    async fn both_wrong_sequence_errors_mean_that_nothing_was_written() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = BufStream::new(TcpStream::connect(listener.local_addr().unwrap()).await.unwrap());
        let mut server = Server {
            stream,
            inbox: "inbox".to_owned(),
            asked: 0,
            direct: false,
            keys: Keys::new(""),
            name: String::new(),
        };
        let (mut remote, _) = listener.accept().await.unwrap();
        let unknown = Err(Outcome::Info("error 10077".to_owned()));
        for (code, expected) in [(10071, Ok(false)), (10164, Ok(false)), (10077, unknown)] {
            let body = json!({"error": {"err_code": code}}).to_string();
            let response = format!("MSG inbox.{} 1 {}\r\n{body}\r\n", server.asked + 1, body.len());
            remote.write_all(response.as_bytes()).await.unwrap();
            let (read, write) = (("k".to_owned(), Held::default()), ("k".to_owned(), "1".to_owned()));
            assert_eq!(server.commit(&[read], &[write]).await, expected);
        }
    }

    #[test]
    fn the_keys_of_a_run_with_a_prefix_have_a_stream_of_their_own() {
        let keys = Keys::new("tribunal:5f:");
        assert_eq!((keys.stream, &*keys.subject("7")), ("TRIBUNAL", "tribunal.5f.7"));
    }

    #[test]
    fn with_direct_reads_the_claim_is_said_to_be_the_tests() {
        for (reads, warns) in [("direct", true), ("leader", false)] {
            let test = format!("system: {{name: nats, settings: {{reads: {reads}}}}}");
            let scenario = installed::parse("test.yaml", &test).unwrap();
            let caveats = crate::scenario::plan::RunPlan::new(&scenario, 1).unwrap().caveats;
            assert_eq!(
                caveats.iter().any(|caveat| caveat.message.contains("is this test's")),
                warns,
                "{caveats:?}"
            );
        }
    }
}
