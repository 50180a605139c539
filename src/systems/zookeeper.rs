//! ZooKeeper. Each server answers reads by itself, which may be old; with `settings: {reads:
//! quorum}` a read is confirmed by a transaction that changes nothing.
//!
//! The protocol is ZooKeeper's own (Jute): a frame there, its length first, and one back.

use super::{
    shipped::{Reached, Shipped, Speaker},
    support::versioned::{self, Held, Store, Versioned},
};
use crate::adapter::life_cycle::LifeCycle;
use crate::adapter::readiness::NotReady;
use async_trait::async_trait;
use std::io;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use workloads::{Client, Outcome};

pub(super) const ZOOKEEPER: Shipped = Shipped {
    name: "zookeeper",
    spec: r#"
doc: "ZooKeeper; with `settings: {reads: local}` servers serve reads locally"
settings: {reads: quorum}
ports: [peer, election, client]
failover: 15s
files:
  data/myid: "{{ node.id }}"
  zoo.cfg: |
    tickTime=500
    initLimit=10
    syncLimit=4
    dataDir=./data
    clientPort={{ node.client|port }}
    clientPortAddress={{ node.client|host }}
    admin.enableServer=false
    4lw.commands.whitelist=srvr
    {% for n in nodes %}
    server.{{ n.id }}={{ n.peer }}:{{ n.election|port }}
    {% endfor %}
start:
  - sh
  - -c
  - >-
    CLASSPATH=$( (ls "${PATH%%:*}"/../lib/*.jar || ls /usr/share/java/zookeeper*.jar
    /usr/share/java/netty-*.jar /usr/share/java/slf4j-api.jar /usr/share/java/slf4j-simple.jar
    /usr/share/java/snappy-java.jar /usr/share/java/metrics-core.jar /usr/share/java/commons-*.jar
    /usr/share/java/jackson-*.jar /usr/share/java/jetty9-*.jar /usr/share/java/servlet-api.jar)
    2>/dev/null | tr '\n' ':');
    cd "$1" && exec java -Xmx128m -XX:-UsePerfData -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp "$CLASSPATH"
    org.apache.zookeeper.server.quorum.QuorumPeerMain "$1/zoo.cfg"
  - sh
  - "{{ node.data }}"
"#,
    speaker: Some(&Zookeeper),
};

#[derive(Debug)]
struct Zookeeper;

#[async_trait]
impl Speaker for Zookeeper {
    fn operations(&self) -> &'static [&'static str] {
        versioned::OPERATIONS
    }

    fn shows_replicas(&self) -> bool {
        true
    }

    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        &[("peer", 2888), ("election", 3888), ("client", 2181)]
    }

    fn life_cycle(&self) -> LifeCycle {
        let variations = [("snap-count".to_owned(), vec![100.into(), 10.into()])].into();
        LifeCycle { variations, preload: 500, ..LifeCycle::default() }
    }

    fn optional_settings(&self) -> &'static [(&'static str, &'static str, &'static str)] {
        &[("snap-count", "JAVA_TOOL_OPTIONS", "-Dzookeeper.snapCount=")]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        let said = stat(at).await.map_err(|e| e.to_string())?;
        if said.contains("Mode: ") { Ok(()) } else { Err(said.trim().into()) }
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let said = stat(at)
            .await
            .ok()
            .filter(|said| said.contains("Mode: leader") || said.contains("Mode: standalone"))?;
        let zxid = said.split("Zxid: 0x").nth(1)?.split_whitespace().next()?;
        // The epoch is the upper half.
        Some(u64::from_str_radix(zxid, 16).ok()? >> 32)
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let server = Server::open(at).await.map_err(|e| format!("{}: {e}", at.node.name))?;
        Ok(Box::new(Versioned { store: server, workload: at.workload() }))
    }
}

/// What a server says of itself.
async fn stat(at: &Reached<'_>) -> io::Result<String> {
    let mut stream = TcpStream::connect(at.own("client")).await?;
    stream.write_all(b"srvr").await?;
    let mut said = String::new();
    stream.read_to_string(&mut said).await?;
    Ok(said)
}

/// A session, after which nothing of it stays.
struct Server {
    stream: TcpStream,
    asked: i32,
    /// Whether it answers reads by itself.
    local: bool,
    /// The path of each key begins so: `/`, or `/tribunal/ID/`.
    prefix: String,
}

/// Kinds of requests.
const CREATE: i32 = 1;
const DELETE: i32 = 2;
const EXISTS: i32 = 3;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const CHECK: i32 = 13;
const MULTI: i32 = 14;
/// In an answer to `MULTI`: nothing of it was done.
const FAILED: i32 = -1;

/// Errors that say what is there.
const NO_NODE: i32 = -101;
const NODE_EXISTS: i32 = -110;

/// The session ends after so much silence.
const SESSION_MS: i32 = 10_000;

/// Any version.
const ANY: i32 = -1;

/// A request in the making.
#[derive(Default)]
struct Frame(Vec<u8>);

impl Frame {
    fn int(mut self, number: i32) -> Self {
        self.0.extend(number.to_be_bytes());
        self
    }
    fn flag(mut self, flag: bool) -> Self {
        self.0.push(flag.into());
        self
    }
    fn text(self, text: &str) -> Self {
        let mut frame = self.int(text.len() as i32);
        frame.0.extend(text.as_bytes());
        frame
    }
    /// The beginning of a part of a `MULTI`.
    fn part(self, kind: i32) -> Self {
        self.int(kind).flag(false).int(-1)
    }
    fn create(self, key: &str, text: &str) -> Self {
        self.part(CREATE).node(key, text)
    }
    /// What follows on the path: the text, and that everyone may do everything with it.
    fn node(self, key: &str, text: &str) -> Self {
        let (acls, all, lasting) = (1, 31, 0);
        self.text(key).text(text).int(acls).int(all).text("world").text("anyone").int(lasting)
    }
}

fn int(bytes: &[u8], at: usize) -> io::Result<i32> {
    let four = bytes.get(at..at + 4).and_then(|four| four.try_into().ok());
    four.map(i32::from_be_bytes).ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

impl Server {
    async fn open(at: &Reached<'_>) -> io::Result<Self> {
        let stream = TcpStream::connect(at.own("client")).await?;
        stream.set_nodelay(true)?;
        let local = at.setting("reads") == "local";
        let prefix = format!("/{}", at.access.key_prefix.replace(':', "/"));
        let mut server = Server { stream, asked: 0, local, prefix };
        // Version, last change seen, timeout, session and password of a session that is new.
        let hello =
            Frame::default().int(0).int(0).int(0).int(SESSION_MS).int(0).int(0).text(&"\0".repeat(16));
        server.exchange(hello).await?;
        server.create_parents().await?;
        Ok(server)
    }

    fn path(&self, key: &str) -> String {
        format!("{}{key}", self.prefix)
    }

    async fn create_parents(&mut self) -> io::Result<()> {
        let ends = self.prefix.match_indices('/').skip(1);
        let parents: Vec<String> = ends.map(|(end, _)| self.prefix[..end].to_owned()).collect();
        for parent in parents {
            if self.ask(EXISTS, Frame::default().text(&parent).flag(false)).await?.0 == 0 {
                continue;
            }
            match self.ask(CREATE, Frame::default().node(&parent, "")).await?.0 {
                0 | NODE_EXISTS => {}
                error => return Err(io::Error::other(format!("cannot create {parent}: error {error}"))),
            }
        }
        Ok(())
    }

    async fn exchange(&mut self, frame: Frame) -> io::Result<Vec<u8>> {
        let length = (frame.0.len() as u32).to_be_bytes();
        self.stream.write_all(&[&length[..], &frame.0].concat()).await?;
        let mut answer = vec![0; self.stream.read_u32().await? as usize];
        self.stream.read_exact(&mut answer).await?;
        Ok(answer)
    }

    /// The error, and what follows on it.
    async fn ask(&mut self, kind: i32, body: Frame) -> io::Result<(i32, Vec<u8>)> {
        self.asked += 1;
        let header = Frame::default().int(self.asked).int(kind);
        let answer = self.exchange(Frame([header.0, body.0].concat())).await?;
        // The request's number, and the last change.
        Ok((int(&answer, 12)?, answer[16..].to_vec()))
    }

    async fn held(&mut self, key: &str) -> io::Result<Held> {
        match self.ask(GET_DATA, Frame::default().text(&self.path(key)).flag(false)).await? {
            (0, found) => {
                let end = 4 + int(&found, 0)?.max(0) as usize;
                let text = String::from_utf8_lossy(found.get(4..end).unwrap_or_default()).into_owned();
                // Before it: two changes and two times.
                Ok(Held { text: Some(text), version: int(&found, end + 32)?.into() })
            }
            (NO_NODE, _) => Ok(Held::default()),
            (error, _) => Err(io::Error::other(format!("error {error}"))),
        }
    }
}

/// After an error the session is of no more use.
fn broken(e: io::Error) -> Outcome {
    Outcome::Info(e.to_string())
}

#[async_trait]
impl Store for Server {
    async fn get(&mut self, keys: &[String], _stale: bool) -> Result<Vec<Held>, Outcome> {
        let mut held = vec![];
        for key in keys {
            held.push(self.held(key).await.map_err(broken)?);
        }
        Ok(held)
    }

    async fn commit(
        &mut self,
        read: &[(String, Held)],
        writes: &[(String, String)],
    ) -> Result<bool, Outcome> {
        let mut parts = Frame::default();
        for (key, held) in read.iter().filter(|(key, _)| writes.iter().all(|(written, _)| written != key)) {
            parts = match held.text {
                Some(_) => parts.part(CHECK).text(&self.path(key)).int(held.version as i32),
                // There is no check for what is absent, but this fails if something is there.
                None => parts.create(&self.path(key), "").part(DELETE).text(&self.path(key)).int(ANY),
            };
        }
        for (key, text) in writes {
            let (there, version) = match read.iter().find(|(read, _)| read == key) {
                Some((_, held)) => (held.text.is_some(), held.version as i32),
                None => (self.held(key).await.map_err(broken)?.text.is_some(), ANY),
            };
            parts = match there {
                true => parts.part(SET_DATA).text(&self.path(key)).text(text).int(version),
                false => parts.create(&self.path(key), text),
            };
        }
        match self.ask(MULTI, parts.int(-1).flag(true).int(-1)).await.map_err(broken)? {
            (0, answers) => Ok(int(&answers, 0).map_err(broken)? != FAILED),
            (error, _) => Err(Outcome::Info(format!("error {error}"))),
        }
    }

    fn settles(&self, keys: usize) -> bool {
        // One is asked after the other.
        self.local && keys <= 1
    }
}
