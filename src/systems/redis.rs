//! Redis with Sentinel: three nodes, each a Redis and a Sentinel, so that a partition cuts both.
//!
//! ```text
//! client ── SENTINEL MASTER ──▶ the sentinel of its node ── address ──▶ the primary
//! ```
//! Known to lose acknowledged writes when its primary is cut off (Redis' own documentation of
//! replication says so). `settings: {wait: 1}` makes clients wait until a replica has each write.
//!
//! The protocol is RESP 2: an array of strings there, one reply back.

use super::shipped::{Reached, Shipped, Speaker};
use crate::adapter::{Node, readiness::NEEDS_CREDENTIALS};
use async_trait::async_trait;
use checkers::{Mop, Op, Ret, Value};
use std::{io, net::SocketAddr};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufStream},
    net::TcpStream,
};
use workloads::{Client, Outcome, counter::is_counter};

pub(super) const REDIS: Shipped = Shipped {
    name: "redis",
    spec: r#"
doc: "Redis with Sentinel; with `settings: {wait: 1}` clients wait until a replica has each write"
settings: {wait: 0, min-replicas: 0}
ports: [main, sentinel]
failover: 15s
files:
  redis.conf: |
    port {{ node.main|port }}
    bind {{ node.main|host }}
    protected-mode no
    appendonly yes
    repl-diskless-sync-delay 0
    min-replicas-to-write {{ settings['min-replicas'] }}
    min-replicas-max-lag 1
    {% if node.id != 1 %}replicaof {{ nodes[0].main|host }} {{ nodes[0].main|port }}{% endif %}
  sentinel.conf: |
    port {{ node.sentinel|port }}
    bind {{ node.sentinel|host }}
    protected-mode no
    sentinel monitor m {{ nodes[0].main|host }} {{ nodes[0].main|port }} {{ nodes|length // 2 + 1 }}
    sentinel down-after-milliseconds m 1000
    sentinel failover-timeout m 3000
start:
  - [redis-server, "{{ node.data }}/redis.conf", --dir, "{{ node.data }}"]
  # Sentinels ask for replicas every ten seconds only: those must be there before.
  - [sh, -c, 'sleep 1.5; exec redis-server "$1/sentinel.conf" --sentinel --dir "$1"', sh, "{{ node.data }}"]
"#,
    speaker: Some(&Redis),
};

#[derive(Debug)]
struct Redis;

#[async_trait]
impl Speaker for Redis {
    fn operations(&self) -> &'static [&'static str] {
        &["read", "write", "cas", "add", "txn", "enqueue", "dequeue", "generate"]
    }

    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        &[("main", 6379), ("sentinel", 26379)]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), String> {
        query(at.own("main"), &["PING"]).await?;
        let master = master(at.node).await?;
        let wanted = at.nodes() - 1;
        let [replicas, others] = ["num-slaves", "num-other-sentinels"].map(|name| number(&master, name));
        // A sentinel that lost its data returns with a new id, and the old one is remembered.
        if replicas >= wanted && others >= wanted {
            return Ok(());
        }
        Err(format!("its sentinel knows {replicas} replicas and {others} sentinels of {wanted}"))
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let master = master(at.node).await.ok()?;
        if !names(&master, at.node.host.as_deref(), at.own("main")) {
            return None;
        }
        open_primary(at.own("main")).await.ok().map(|_| number(&master, "config-epoch"))
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let connection = find_primary(at.node).await?;
        let wait = at.setting("wait").as_u64().unwrap_or(0);
        let (home, workload) = (at.node.clone(), at.workload());
        Ok(Box::new(RedisClient { connection, home, demoted: false, wait, workload }))
    }
}

/// Whether a sentinel's description of the primary names this server.
fn names(master: &[Reply], host: Option<&str>, address: SocketAddr) -> bool {
    let ip = text(master, "ip");
    (ip == address.ip().to_string() || host == Some(&ip))
        && number(master, "port") == u64::from(address.port())
}

/// Connects to the primary that the sentinel of `home` names. The connection uses the address that
/// clients have for that node, which may be a proxy's, so that clients can be cut off.
async fn find_primary(home: &Node) -> Result<Connection, String> {
    let master = master(home).await?;
    for peer in &home.peers {
        let main = peer.ports["main"];
        if [peer.address, main].into_iter().any(|address| names(&master, peer.host.as_deref(), address)) {
            return open_primary(main).await;
        }
    }
    let own = home.port("main");
    let mut listens_on = own;
    if !names(&master, home.host.as_deref(), own)
        && let (_, Reply::List(config)) = query(own, &["CONFIG", "GET", "port"]).await?
    {
        listens_on.set_port(number(&config, "port") as u16);
    }
    if !names(&master, home.host.as_deref(), listens_on) {
        let (ip, port) = (text(&master, "ip"), text(&master, "port"));
        return Err(format!("the sentinel of {} names {ip}:{port}, which is not a node", home.name));
    }
    open_primary(own).await
}

/// Connects to a server if it confirms that it is a primary: a sentinel may be out of date.
async fn open_primary(address: SocketAddr) -> Result<Connection, String> {
    match query(address, &["ROLE"]).await? {
        (connection, Reply::List(role)) if role.first() == Some(&Reply::Text("master".to_owned())) => {
            Ok(connection)
        }
        _ => Err(format!("{address} is not a primary")),
    }
}

/// Opens a connection and sends one command. An error reply is an error.
async fn query(address: SocketAddr, command: &[&str]) -> Result<(Connection, Reply), String> {
    let failed = |e: io::Error| format!("{address}: {e}");
    let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
    let mut connection = Connection::open(address).await.map_err(failed)?;
    match connection.ask(&command).await.map_err(failed)? {
        Reply::Error(why) if why.starts_with("NOAUTH") => Err(format!("{NEEDS_CREDENTIALS}: {why}")),
        Reply::Error(why) => Err(format!("{address}: {why}")),
        reply => Ok((connection, reply)),
    }
}

/// What a reply says.
#[derive(Clone, Debug, PartialEq)]
enum Reply {
    Nil,
    Text(String),
    Number(i64),
    List(Vec<Reply>),
    Error(String),
}

struct Connection(BufStream<TcpStream>);

impl Connection {
    async fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection(BufStream::new(stream)))
    }

    async fn ask(&mut self, words: &[String]) -> io::Result<Reply> {
        self.send(words).await?;
        self.0.flush().await?;
        self.reply().await
    }

    async fn send(&mut self, words: &[String]) -> io::Result<()> {
        let mut request = format!("*{}\r\n", words.len());
        words.iter().for_each(|word| request += &format!("${}\r\n{word}\r\n", word.len()));
        self.0.write_all(request.as_bytes()).await
    }

    async fn reply(&mut self) -> io::Result<Reply> {
        let mut line = String::new();
        self.0.read_line(&mut line).await?;
        if !line.ends_with('\n') {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let wrong = || io::Error::other(format!("no reply of Redis: {line:?}"));
        let (kind, rest) = line.trim_end().split_at_checked(1).ok_or_else(wrong)?;
        let length = || rest.parse::<i64>().map_err(|_| wrong());
        Ok(match kind {
            "+" => Reply::Text(rest.to_owned()),
            "-" => Reply::Error(rest.to_owned()),
            ":" => Reply::Number(length()?),
            "$" | "*" if length()? < 0 => Reply::Nil,
            "$" => {
                let mut bytes = vec![0; length()? as usize + 2];
                self.0.read_exact(&mut bytes).await?;
                bytes.truncate(bytes.len() - 2);
                Reply::Text(String::from_utf8_lossy(&bytes).into_owned())
            }
            "*" => {
                let mut list = Vec::new();
                for _ in 0..length()? {
                    list.push(Box::pin(self.reply()).await?);
                }
                Reply::List(list)
            }
            _ => return Err(wrong()),
        })
    }
}

/// What the sentinel of a node says of the primary: names and values in turn.
async fn master(node: &Node) -> Result<Vec<Reply>, String> {
    match query(node.port("sentinel"), &["SENTINEL", "MASTER", "m"]).await {
        Ok((_, Reply::List(fields))) => Ok(fields),
        Ok((_, other)) => Err(format!("its sentinel said {other:?}")),
        Err(e) => Err(format!("its sentinel: {e}")),
    }
}

fn text(fields: &[Reply], name: &str) -> String {
    let value = fields.chunks(2).find_map(|pair| match pair {
        [Reply::Text(field), Reply::Text(value)] if field == name => Some(value.clone()),
        _ => None,
    });
    value.unwrap_or_default()
}

fn number(fields: &[Reply], name: &str) -> u64 {
    text(fields, name).parse().unwrap_or(0)
}

struct RedisClient {
    connection: Connection,
    /// The node whose sentinel it asks for the primary.
    home: Node,
    /// The server refused a command as a replica does.
    demoted: bool,
    /// How many replicas must have a write before it counts.
    wait: u64,
    workload: &'static str,
}

/// Replaces a value, and answers whether it did and what it found.
const CAS: &str = "local found = redis.call('GET', KEYS[1]) or 'null' \
                   if found == ARGV[1] then redis.call('SET', KEYS[1], ARGV[2]) return {1, found} end \
                   return {0, found}";

/// Values travel as JSON.
fn json(value: &Value) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

impl RedisClient {
    /// The commands of an operation; several are one transaction.
    fn commands(&self, op: &Op) -> Option<Vec<Vec<String>>> {
        let words = |words: &[&str]| vec![words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>()];
        let read = |key: &Value| match self.workload {
            "set" | "broadcast" | "g-set" => vec!["SMEMBERS".to_owned(), key.to_string()],
            "append" => ["LRANGE", &key.to_string(), "0", "-1"].map(str::to_owned).to_vec(),
            _ => vec!["GET".to_owned(), key.to_string()],
        };
        Some(match op {
            Op::Read { key, .. } => vec![read(key)],
            Op::Write { key, value } => words(&["SET", &key.to_string(), &json(value)]),
            Op::Cas { key, expected, new } => {
                words(&["EVAL", CAS, "1", &key.to_string(), &json(expected), &json(new)])
            }
            Op::Add { key, value } if is_counter(self.workload) => {
                words(&["INCRBY", &key.to_string(), &json(value)])
            }
            Op::Add { key, value } => words(&["SADD", &key.to_string(), &json(value)]),
            Op::Enqueue { key, value } => words(&["RPUSH", &key.to_string(), &json(value)]),
            Op::Dequeue { key } => words(&["LPOP", &key.to_string()]),
            Op::Generate { key } => words(&["INCR", &key.to_string()]),
            Op::Txn { mops } => {
                let parts = mops.iter().map(|mop| match mop {
                    Mop::Read { key } => read(key),
                    Mop::Write { key, value } => vec!["SET".to_owned(), key.to_string(), json(value)],
                    Mop::Append { key, value } => vec!["RPUSH".to_owned(), key.to_string(), json(value)],
                });
                let mark = |word: &str| std::iter::once(vec![word.to_owned()]);
                mark("MULTI").chain(parts).chain(mark("EXEC")).collect()
            }
            _ => return None,
        })
    }

    /// Sends the commands of an operation and returns the last reply.
    async fn ask(&mut self, commands: &[Vec<String>]) -> io::Result<Reply> {
        for command in commands {
            self.connection.send(command).await?;
        }
        self.connection.0.flush().await?;
        let mut last = Reply::Nil;
        for _ in commands {
            last = self.connection.reply().await?;
        }
        Ok(last)
    }
}

/// Refusals after which nothing has happened. All else is in doubt: a script that fails keeps what
/// it wrote before.
const REFUSALS: [&str; 5] = ["NOREPLICAS", "READONLY", "LOADING", "MASTERDOWN", "EXECABORT"];

#[async_trait]
impl Client for RedisClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Some(commands) = self.commands(op) else {
            return Outcome::Fail(format!("there is no operation `{}`", op.f()));
        };
        if self.demoted {
            match find_primary(&self.home).await {
                Ok(connection) => (self.connection, self.demoted) = (connection, false),
                Err(why) => return Outcome::Fail(why),
            }
        }
        let reply = match self.ask(&commands).await {
            Ok(Reply::Error(why)) if REFUSALS.iter().any(|refusal| why.starts_with(refusal)) => {
                self.demoted = !why.starts_with("NOREPLICAS");
                return Outcome::Fail(why);
            }
            Ok(Reply::Error(why)) => return Outcome::Info(why),
            Ok(reply) => reply,
            Err(e) => return Outcome::Info(e.to_string()),
        };
        let writes = !matches!(op, Op::Read { .. });
        if writes && self.wait > 0 {
            let wait = ["WAIT".to_owned(), self.wait.to_string(), "200".to_owned()];
            match self.connection.ask(&wait).await {
                Ok(Reply::Number(have)) if have >= self.wait as i64 => {}
                other => return Outcome::Info(format!("too few replicas have it: {other:?}")),
            }
        }
        understood(op, reply).map_or_else(Outcome::Info, Outcome::ok)
    }
}

/// A reply as the operation's answer.
fn understood(op: &Op, reply: Reply) -> Result<Ret, String> {
    let ret = match (op, reply) {
        (Op::Cas { .. }, Reply::List(said)) => match &said[..] {
            [Reply::Number(swapped), found] => {
                Ret::Swapped { swapped: *swapped == 1, found: Some(value(found.clone())?) }
            }
            other => return Err(format!("a script said {other:?}")),
        },
        (Op::Txn { mops }, Reply::List(said)) => {
            // One command may fail while the others are done.
            if let Some(Reply::Error(why)) = said.iter().find(|reply| matches!(reply, Reply::Error(_))) {
                return Err(why.clone());
            }
            let reads = mops.iter().zip(said).filter(|(mop, _)| matches!(mop, Mop::Read { .. }));
            Ret::Txn(reads.map(|(_, reply)| value(reply)).collect::<Result<_, _>>()?)
        }
        (Op::Read { .. } | Op::Dequeue { .. } | Op::Generate { .. }, reply) => Ret::Value(value(reply)?),
        _ => Ret::Done,
    };
    if op.accepts(&ret) { Ok(ret) } else { Err(format!("{ret} is no answer to a {}", op.f())) }
}

fn value(reply: Reply) -> Result<Value, String> {
    match reply {
        Reply::Nil => Ok(Value::Nil),
        Reply::Number(number) => Ok(number.into()),
        Reply::Text(json) => {
            serde_json::from_str(&json).map_err(|e| format!("{json} was never written: {e}"))
        }
        Reply::List(list) => list.into_iter().map(value).collect(),
        Reply::Error(why) => Err(why),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;
    use sorted::Map;
    use std::sync::Arc;
    use tokio::net::TcpListener;

    /// A node whose sentinel names `ip` and the node's own port, and whose server has `role`.
    async fn node(ip: &'static str, role: Arc<Mutex<&'static str>>) -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let port = address.port();
        let serve = move |mut connection: Connection, role: Arc<Mutex<&'static str>>| async move {
            while let Ok(Reply::List(command)) = connection.reply().await {
                let Reply::Text(name) = &command[0] else { return };
                let reply = match name.as_str() {
                    "SENTINEL" | "CONFIG" => format!("*4\r\n+ip\r\n+{ip}\r\n+port\r\n+{port}\r\n"),
                    "ROLE" => format!("*1\r\n+{}\r\n", role.lock()),
                    "SET" if *role.lock() == "slave" => "-READONLY\r\n".to_owned(),
                    _ => "+1\r\n".to_owned(),
                };
                connection.0.get_mut().write_all(reply.as_bytes()).await.unwrap();
            }
        };
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(Connection(BufStream::new(stream)), role.clone()));
            }
        });
        let ports = Map::from([("main", address), ("sentinel", address)]);
        Node { name: "n1".into(), host: None, id: 1, ports, peers: vec![], data: "".into() }
    }

    #[tokio::test]
    async fn the_primary_is_identified_by_address_port_and_role() {
        for (ip, role, primary) in
            [("127.0.0.1", "master", true), ("127.0.0.2", "master", false), ("127.0.0.1", "slave", false)]
        {
            let node = node(ip, Arc::new(role.into())).await;
            let at = Reached { node: &node, session: None, settings: &Map::new() };
            assert_eq!(Redis.leads(&at).await.is_some(), primary, "{ip} {role}");
            assert_eq!(Redis.connect(&at).await.is_ok(), primary, "{ip} {role}");
        }
    }

    #[tokio::test]
    async fn a_client_stops_reading_from_a_demoted_primary() {
        let role = Arc::new(Mutex::new("master"));
        let node = node("127.0.0.1", role.clone()).await;
        let at = Reached { node: &node, session: None, settings: &Map::new() };
        let mut client = Redis.connect(&at).await.unwrap();
        let read = Op::Read { key: 1.into(), mode: Default::default() };
        *role.lock() = "slave";
        let write = client.invoke(&Op::Write { key: 1.into(), value: 1.into() }).await;
        assert_eq!(write, Outcome::Fail("READONLY".to_owned()));
        assert_eq!(client.invoke(&read).await, Outcome::Fail(format!("{} is not a primary", at.own("main"))));
        *role.lock() = "master";
        assert_eq!(client.invoke(&read).await, Outcome::ok(Ret::Value(1.into())));
    }
}
