//! PostgreSQL: the first node is the primary, the others are its standbys. Clients look for the
//! primary. None is replaced unless a plan has the fault `promote`.
//!
//! The protocol is version 3 of PostgreSQL's own, simple queries only: a text there; rows, an error
//! with its SQLSTATE and "ready" back.

use super::shipped::{Reached, Shipped, Speaker};
use crate::adapter::readiness::NEEDS_CREDENTIALS;
use async_trait::async_trait;
use checkers::{Mop, Op, ReadMode, Ret, Value};
use std::{io, net::SocketAddr, time::Duration};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, BufStream},
    net::TcpStream,
};
use workloads::{Client, Outcome, counter::is_counter};

pub(super) const POSTGRES: Shipped = Shipped {
    name: "postgres",
    spec: r#"
doc: "PostgreSQL, a primary with standbys; `settings: {isolation: repeatable read}` isolates less"
settings: {isolation: serializable, synchronous: "off", reads: primary}
claims: "{{ {'serializable': 'strong-session-serializable', 'repeatable read': 'snapshot-isolation', 'read committed': 'read-committed'}[settings.isolation] }}"
user: postgres
before:
  - - sh
    - -ec
    - |
      newest=$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | sort -V | tail -n 1)
      PATH="$PATH:${newest%/*}"
      data=$1/pg
      rm -rf "$data"
      {% if node.id == 1 %}
      initdb -D "$data" -U t -A trust --no-sync -E UTF8 --locale=C
      for address in {{ nodes|map(attribute='main')|map('host')|join(' ') }} $TRIBUNAL_CLIENT_ADDRESSES
      do echo "host all,replication t $address/32 trust"; done > "$data/pg_hba.conf"
      {% if settings.synchronous != 'off' and nodes|length > 1 %}
      echo "synchronous_commit = $2" >> "$data/postgresql.conf"
      echo "synchronous_standby_names = 'ANY {{ peers|length }} ({% for p in peers %}{{ p.name }}{{ ',' if not loop.last }}{% endfor %})'" >> "$data/postgresql.conf"
      {% endif %}
      {% else %}
      pg_basebackup --version
      until pg_basebackup -D "$data" -h {{ nodes[0].main|host }} -p {{ nodes[0].main|port }} -U t -R -X stream -c fast --no-sync -d application_name={{ node.name }}
      do rm -rf "$data"; sleep 0.2; done
      {% endif %}
    - sh
    - "{{ node.data }}"
    - "{{ settings.synchronous }}"
start:
  - sh
  - -c
  - |
    newest=$(printf '%s\n' /usr/lib/postgresql/*/bin/postgres | sort -V | tail -n 1)
    PATH="$PATH:${newest%/*}"
    lock=$1/pg/postmaster.pid
    # The previous server is gone, but an unreaped zombie may still have its pid.
    rm -f "$lock"
    # SIGTERM would wait for all clients to disconnect; SIGINT is the fast shutdown.
    trap 'kill -INT $server; wait $server; exit $?' TERM
    # Without wal_keep_size the checkpoint of one base backup recycles WAL that another standby needs.
    postgres -D "$1/pg" -p {{ node.main|port }} -c listen_addresses={{ node.main|host }} \
      -c unix_socket_directories= -c dynamic_shared_memory_type=mmap -c deadlock_timeout=100ms \
      -c wal_keep_size=1GB -c max_wal_senders={{ 10 + 2 * peers|length }} -c wal_retrieve_retry_interval=500ms \
      -c wal_sender_timeout=3s -c wal_receiver_timeout=3s &
    server=$!
    # SIGKILL would leak the System V segment. This has the kernel free it with its last user.
    (until id=$(sed -n '7s/.* //p' "$lock"); [ -n "$id" ]; do sleep 0.1; done; ipcrm -m "$id") 2>/dev/null &
    wait $server
  - sh
  - "{{ node.data }}"
"#,
    speaker: Some(&Postgres),
};

#[derive(Debug)]
struct Postgres;

const TABLE: &str = "CREATE TABLE IF NOT EXISTS kv (k text PRIMARY KEY, v text)";

/// The timeline of a primary, with its end; nothing at a standby. A promotion begins a new one.
const TIMELINE: &str =
    "SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_walfile_name(pg_current_wal_lsn()) END";

/// One row on a standby that has the table and receives WAL.
const STREAMING: &str =
    "SELECT (SELECT 1 FROM kv LIMIT 1) FROM pg_stat_wal_receiver WHERE status = 'streaming'";

#[async_trait]
impl Speaker for Postgres {
    fn operations(&self) -> &'static [&'static str] {
        &["read", "write", "cas", "add", "txn", "generate", "transfer"]
    }

    fn shows_replicas(&self) -> bool {
        true
    }

    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        &[("main", 5432)]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), String> {
        let mut connection = Connection::open(at.own("main")).await.map_err(|e| e.to_string())?;
        let query = match timeline(&mut connection).await {
            Some(_) => TABLE,
            None => STREAMING,
        };
        match connection.ask(query).await {
            Ok(Answer { rows, error: None }) if query == STREAMING && rows.is_empty() => {
                Err("the standby is not streaming WAL from the primary".to_owned())
            }
            Ok(answer) if answer.error.is_none() => Ok(()),
            // Another client makes it at this moment.
            Ok(answer) => Err(answer.error.unwrap_or_default().to_string()),
            Err(e) => Err(e.to_string()),
        }
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        timeline(&mut Connection::open(at.own("main")).await.ok()?).await
    }

    fn promotes(&self) -> bool {
        true
    }

    async fn promote(&self, at: &Reached<'_>) -> Result<(), String> {
        let mut connection = Connection::open(at.own("main")).await.map_err(|e| e.to_string())?;
        // Its own standbys are still those of the old primary.
        for query in [
            "ALTER SYSTEM SET synchronous_standby_names = ''",
            "SELECT pg_reload_conf()",
            "SELECT pg_promote()",
        ] {
            let answer = connection.ask(query).await.map_err(|e| e.to_string())?;
            if let Some(error) = answer.error {
                return Err(error.to_string());
            }
        }
        Ok(())
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let own = at.own("main");
        let peers = at.node.peers.iter().filter_map(|peer| peer.ports.get("main").copied());
        let mut newest = None;
        for address in std::iter::once(own).chain(peers) {
            let asked = async {
                let mut connection = Connection::open(address).await.ok()?;
                Some((timeline(&mut connection).await?, connection))
            };
            let Ok(Some((timeline, connection))) = tokio::time::timeout(PATIENCE, asked).await else {
                continue;
            };
            if newest.as_ref().is_none_or(|(newest, _)| timeline > *newest) {
                newest = Some((timeline, connection));
            }
        }
        let (_, primary) = newest.ok_or("there is no primary")?;
        let isolation = at.setting("isolation").as_str().unwrap_or("serializable").to_owned();
        let local = at.setting("reads") == "local";
        Ok(Box::new(PostgresClient {
            primary,
            own,
            replica: None,
            local,
            isolation,
            workload: at.workload(),
        }))
    }
}

/// How long a node may need to say whether it is the primary.
const PATIENCE: Duration = Duration::from_millis(400);

/// The number of a primary's timeline.
async fn timeline(connection: &mut Connection) -> Option<u64> {
    let answer = connection.ask(TIMELINE).await.ok()?;
    let file = answer.rows.first()?.clone()?;
    u64::from_str_radix(file.get(..8)?, 16).ok()
}

struct Connection(BufStream<TcpStream>);

/// What a query came to.
#[derive(Default)]
struct Answer {
    /// The first column of each row.
    rows: Vec<Option<String>>,
    error: Option<Complaint>,
}

/// An error of the server, or a warning.
#[derive(Debug, Default)]
struct Complaint {
    /// Five letters and digits: see appendix A of PostgreSQL's manual.
    sqlstate: String,
    message: String,
}

impl std::fmt::Display for Complaint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.sqlstate, self.message)
    }
}

impl Connection {
    async fn open(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut connection = Connection(BufStream::new(stream));
        let start = b"\0\x03\0\0user\0t\0database\0postgres\0\0";
        connection.0.write_all(&(start.len() as u32 + 4).to_be_bytes()).await?;
        connection.0.write_all(start).await?;
        match connection.answer().await?.error {
            Some(error) => Err(io::Error::other(error.to_string())),
            None => Ok(connection),
        }
    }

    async fn ask(&mut self, query: &str) -> io::Result<Answer> {
        self.0.write_all(b"Q").await?;
        self.0.write_all(&(query.len() as u32 + 5).to_be_bytes()).await?;
        self.0.write_all(query.as_bytes()).await?;
        self.0.write_all(b"\0").await?;
        self.answer().await
    }

    /// Everything until the server is ready for the next query.
    async fn answer(&mut self) -> io::Result<Answer> {
        self.0.flush().await?;
        let mut answer = Answer::default();
        loop {
            let kind = match (self.0.read_u8().await, &answer.error) {
                // The server closes the connection after a fatal error, which says more than EOF.
                (Err(_), Some(fatal)) => return Err(io::Error::other(fatal.to_string())),
                (kind, _) => kind?,
            };
            let length = (self.0.read_u32().await? as usize).saturating_sub(4);
            let mut body = vec![0; length];
            self.0.read_exact(&mut body).await?;
            match kind {
                b'D' => answer.rows.push(first_column(&body)),
                // Any authentication message but AuthenticationOk asks for credentials.
                b'R' if body != [0; 4] => return Err(io::Error::other(NEEDS_CREDENTIALS)),
                b'E' => {
                    let error = complaint(&body);
                    // Class 28: invalid authorization specification.
                    if error.sqlstate.starts_with("28") {
                        return Err(io::Error::other(format!("{NEEDS_CREDENTIALS}: {error}")));
                    }
                    // The connection may end after it.
                    if answer.error.is_none() {
                        answer.error = Some(error);
                    }
                }
                // A commit that did not wait for its standby answers like any other, but for this.
                b'N' if complaint(&body).sqlstate == "01000" => answer.error = Some(complaint(&body)),
                b'Z' => return Ok(answer),
                _ => {}
            }
        }
    }
}

fn first_column(row: &[u8]) -> Option<String> {
    let length = i32::from_be_bytes(row.get(2..6)?.try_into().ok()?);
    let bytes = row.get(6..6 + usize::try_from(length).ok()?)?;
    Some(String::from_utf8_lossy(bytes).into_owned())
}

fn complaint(fields: &[u8]) -> Complaint {
    let mut complaint = Complaint::default();
    for field in fields.split(|byte| *byte == 0) {
        match field {
            [b'C', code @ ..] => complaint.sqlstate = String::from_utf8_lossy(code).into_owned(),
            [b'M', text @ ..] => complaint.message = String::from_utf8_lossy(text).into_owned(),
            _ => {}
        }
    }
    complaint
}

struct PostgresClient {
    primary: Connection,
    /// The node that the client is at.
    own: SocketAddr,
    /// A connection to it, opened for the first read that it shall answer.
    replica: Option<Connection>,
    /// Whether it answers all reads.
    local: bool,
    isolation: String,
    workload: &'static str,
}

/// Errors after which nothing has happened: a conflict, a server that takes no writes or no
/// connections; and what a transfer raises.
const REFUSALS: [&str; 7] = ["40001", "40P01", "23505", "25006", "57P03", "53300", "P0001"];

/// Values travel as JSON text.
fn quoted(value: &Value) -> String {
    format!("'{}'", serde_json::to_string(value).unwrap_or_default().replace('\'', "''"))
}

impl PostgresClient {
    /// The node that the client is at.
    async fn replica(&mut self) -> io::Result<&mut Connection> {
        let replica = match self.replica.take() {
            Some(replica) => replica,
            None => Connection::open(self.own).await?,
        };
        Ok(self.replica.insert(replica))
    }

    /// The statements of an operation.
    fn query(&self, op: &Op) -> Option<String> {
        let key = |key: &Value| format!("'{}'", key.to_string().replace('\'', "''"));
        let read = |k: &Value| format!("SELECT max(v) FROM kv WHERE k = {}", key(k));
        let put = |k: &Value, v: &str, otherwise: &str| {
            format!("INSERT INTO kv VALUES ({}, {v}) ON CONFLICT (k) DO UPDATE SET v = {otherwise}", key(k))
        };
        let write = |k: &Value, v: &Value| put(k, &quoted(v), "excluded.v");
        // A list is a line for each element.
        let append = |k: &Value, v: &Value| put(k, &format!("{} || E'\\n'", quoted(v)), "kv.v || excluded.v");
        let one =
            |statement: String| format!("BEGIN ISOLATION LEVEL {}; {statement}; COMMIT", self.isolation);
        Some(match op {
            // One statement is one moment, also where a standby bars `serializable`.
            Op::Read { key, .. } => read(key),
            Op::Write { key, value } => one(write(key, value)),
            Op::Cas { key: k, expected: Value::Nil, new } => one(format!(
                "INSERT INTO kv VALUES ({}, {}) ON CONFLICT DO NOTHING RETURNING 1",
                key(k),
                quoted(new)
            )),
            Op::Cas { key: k, expected, new } => one(format!(
                "UPDATE kv SET v = {} WHERE k = {} AND v = {} RETURNING 1",
                quoted(new),
                key(k),
                quoted(expected)
            )),
            Op::Add { key, value } if is_counter(self.workload) => {
                one(put(key, &quoted(value), "(kv.v::int + excluded.v::int)::text"))
            }
            Op::Add { key, value } => one(append(key, value)),
            Op::Generate { key } => one(format!("{} RETURNING v", put(key, "'1'", "(kv.v::int + 1)::text"))),
            // Rows are locked in one order, or transfers would deadlock.
            Op::Transfer { from, to, amount } => one(format!(
                "DO $$ BEGIN PERFORM 1 FROM kv WHERE k IN ({0}, {1}) ORDER BY k FOR UPDATE; \
                 UPDATE kv SET v = (v::int - {amount})::text WHERE k = {0} AND v::int >= {amount}; \
                 IF NOT FOUND THEN RAISE 'there is not enough'; END IF; {2}; END $$",
                key(from),
                key(to),
                put(to, &format!("'{amount}'"), "(kv.v::int + excluded.v::int)::text"),
            )),
            Op::Txn { mops } => {
                let parts = mops.iter().map(|mop| match mop {
                    Mop::Read { key } => read(key),
                    Mop::Write { key, value } => write(key, value),
                    Mop::Append { key, value } => append(key, value),
                });
                one(parts.collect::<Vec<_>>().join("; "))
            }
            _ => return None,
        })
    }
}

#[async_trait]
impl Client for PostgresClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Some(query) = self.query(op) else {
            return Outcome::Fail(format!("there is no operation `{}`", op.f()));
        };
        let connection = match op {
            Op::Read { mode, .. } if self.local || *mode == ReadMode::Stale => match self.replica().await {
                Ok(replica) => replica,
                Err(e) => return Outcome::Info(e.to_string()),
            },
            _ => &mut self.primary,
        };
        let answer = match connection.ask(&query).await {
            Ok(answer) => answer,
            Err(e) => return Outcome::Info(e.to_string()),
        };
        if let Some(error) = answer.error {
            let refused = REFUSALS.contains(&error.sqlstate.as_str());
            // What failed is still open.
            let rolled_back = connection.ask("ROLLBACK").await.is_ok();
            let outcome = if refused && rolled_back { Outcome::Fail } else { Outcome::Info };
            return outcome(error.to_string());
        }
        understood(op, &answer.rows).map_or_else(Outcome::Info, Outcome::ok)
    }
}

/// The rows as the operation's answer.
fn understood(op: &Op, rows: &[Option<String>]) -> Result<Ret, String> {
    let value =
        |row: &Option<String>| crate::systems::paxos_kv::words::from_bytes(row.as_deref().map(str::as_bytes));
    let ret = match op {
        Op::Cas { .. } => Ret::Swapped { swapped: !rows.is_empty(), found: None },
        Op::Txn { .. } => Ret::Txn(rows.iter().map(value).collect::<Result<_, _>>()?),
        Op::Read { .. } | Op::Generate { .. } => Ret::Value(value(rows.first().unwrap_or(&None))?),
        _ => Ret::Done,
    };
    if op.accepts(&ret) { Ok(ret) } else { Err(format!("{ret} is no answer to a {}", op.f())) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_rejected_login_says_why() {
        for (kind, body, expected) in [
            (b'R', "\0\0\0\x0aSCRAM-SHA-256\0\0", NEEDS_CREDENTIALS.to_owned()),
            (b'E', "C28000\0Mno such role\0\0", format!("{NEEDS_CREDENTIALS}: 28000 no such role")),
            (b'E', "C57P03\0Mstarting up\0\0", "57P03 starting up".to_owned()),
        ] {
            let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let server = async {
                let (mut stream, _) = listener.accept().await.unwrap();
                let length = (body.len() as u32 + 4).to_be_bytes();
                stream.write_all(&[&[kind][..], &length, body.as_bytes()].concat()).await.unwrap();
                stream.shutdown().await.unwrap();
                stream
            };
            let (opened, _stream) = tokio::join!(Connection::open(listener.local_addr().unwrap()), server);
            assert_eq!(opened.err().map(|error| error.to_string()), Some(expected));
        }
    }
}
