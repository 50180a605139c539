//! Redis with Sentinel: three nodes, each a Redis and a Sentinel, so that a partition cuts both.
//!
//! ```text
//! client ── SENTINEL MASTER ──▶ the sentinel of its node ── address ──▶ the primary
//! ```
//! Known to lose acknowledged writes when its primary is cut off (Redis' own documentation of
//! replication says so). `settings: {wait: 1}` makes clients wait until a replica has each write.

mod connection;
mod memory;
mod primary;

use self::{
    connection::{Connection, Reply},
    primary::{find_primary, master, names, number, open_primary},
};
use super::{
    shipped::{Reached, Shipped, Speaker},
    support::{access::Access, encoding::to_bytes as json, space::Space},
};
use crate::adapter::Node;
use crate::adapter::life_cycle::{Action, LifeCycle};
use crate::adapter::readiness::NotReady;
use async_trait::async_trait;
use checkers::{Mop, Op, Ret, Value};
use std::sync::Arc;
use workloads::{Client, Outcome, counter::is_counter};

pub(super) const REDIS: Shipped = Shipped {
    name: "redis",
    spec: r#"
doc: "Redis with Sentinel; with `settings: {wait: 1}` clients wait until a replica has each write"
settings: {wait: 0, min-replicas: 0, appendfsync: everysec, down-after: 1000}
ports: [main, sentinel]
failover: 15s
files:
  redis.conf: |
    {{ 'tls-' if settings.tls }}port {{ node.main|port }}
    bind {{ node.main|host }}
    protected-mode no
    appendonly yes
    appendfsync {{ settings.appendfsync }}
    repl-diskless-sync-delay 0
    min-replicas-to-write {{ settings['min-replicas'] }}
    min-replicas-max-lag 1
    {% if node.id != 1 %}replicaof {{ nodes[0].main|host }} {{ nodes[0].main|port }}{% endif %}
  sentinel.conf: |
    {{ 'tls-' if settings.tls }}port {{ node.sentinel|port }}
    bind {{ node.sentinel|host }}
    protected-mode no
    sentinel monitor m {{ nodes[0].main|host }} {{ nodes[0].main|port }} {{ nodes|length // 2 + 1 }}
    sentinel down-after-milliseconds m {{ settings['down-after'] }}
    sentinel failover-timeout m 3000
before:
  - - sh
    - -ec
    - |
      cd "$1"
      {% if settings.tls %}
      tee -a redis.conf >> sentinel.conf <<END

      port 0
      tls-replication yes
      tls-ca-cert-file tls/ca.pem
      tls-cert-file tls/cert.pem
      tls-key-file tls/key.pem
      tls-auth-clients {{ 'yes' if settings['tls-cert'] else 'no' }}
      END
      {% endif %}
      {% if settings.password %}
      # Redis rewrites these files with every password that it knows, so it gets only a hash of the
      # user's. Replicas and sentinels have an account of their own.
      chmod 600 redis.conf sentinel.conf
      tee -a redis.conf >> sentinel.conf <<END

      {{ 'user default off' if settings.user and settings.user != 'default' }}
      user {{ settings.user or 'default' }} on #$TRIBUNAL_PASSWORD_SHA256 ~* &* +@all
      user tribunal:peer on >$TRIBUNAL_CLUSTER_SECRET ~* &* +@all
      END
      printf '%s\n' "masteruser tribunal:peer" "masterauth $TRIBUNAL_CLUSTER_SECRET" >> redis.conf
      printf 'sentinel %s\n' "auth-user m tribunal:peer" "auth-pass m $TRIBUNAL_CLUSTER_SECRET" \
        "sentinel-user tribunal:peer" "sentinel-pass $TRIBUNAL_CLUSTER_SECRET" >> sentinel.conf
      {% endif %}
    - sh
    - "{{ node.data }}"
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

    fn supports_access(&self) -> bool {
        true
    }

    fn environment(&self, access: &Access) -> Vec<(&'static str, Option<String>)> {
        vec![
            ("TRIBUNAL_PASSWORD_SHA256", access.password_hash()),
            ("TRIBUNAL_CLUSTER_SECRET", Some(access.cluster_secret.clone())),
        ]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        connection::ping(at.access, &at.address("main")).await?;
        if at.access.attached {
            return primary::is_in_service(at.access, at.own("main")).await;
        }
        if at.is_external() {
            return find_primary(at.access, at.node).await.map(drop);
        }
        let master = master(at.access, at.node).await?;
        let wanted = at.nodes() - 1;
        let [replicas, others] = ["num-slaves", "num-other-sentinels"].map(|name| number(&master, name));
        // A sentinel that lost its data returns with a new id, and the old one is remembered.
        if replicas >= wanted && others >= wanted {
            return Ok(());
        }
        Err(format!("its sentinel knows {replicas} replicas and {others} sentinels of {wanted}").into())
    }

    fn life_cycle(&self) -> LifeCycle {
        LifeCycle { actions: &[Action::Compact, Action::Snapshot], preload: 2_000, ..LifeCycle::default() }
    }

    async fn act(&self, action: Action, at: &Reached<'_>) -> Result<(), String> {
        let command = match action {
            Action::Compact => "BGREWRITEAOF",
            Action::Snapshot => "BGSAVE",
            other => return Err(other.unsupported()),
        };
        match Connection::open(at.access, &at.address("main")).await?.ask(&[command]).await? {
            Reply::Error(why) => Err(why),
            _ => Ok(()),
        }
    }

    async fn space(&self, at: &Reached<'_>) -> Result<Option<Space>, String> {
        memory::space(&mut Connection::open(at.access, &at.address("main")).await?).await
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        if at.is_external() || at.access.attached {
            return open_primary(at.access, at.address("main")).await.ok().map(|_| 0);
        }
        let master = master(at.access, at.node).await.ok()?;
        if !names(&master, at.node.host.as_deref(), at.own("main")) {
            return None;
        }
        open_primary(at.access, at.own("main")).await.ok().map(|_| number(&master, "config-epoch"))
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let connection = find_primary(at.access, at.node).await?;
        let wait = at.setting("wait").as_u64().unwrap_or(0);
        let (home, workload) = (at.node.clone(), at.workload());
        Ok(Box::new(RedisClient {
            connection,
            access: at.access.clone(),
            home,
            demoted: false,
            wait,
            workload,
        }))
    }
}

struct RedisClient {
    connection: Connection,
    access: Arc<Access>,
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

impl RedisClient {
    /// The commands of an operation; several are one transaction.
    fn commands(&self, op: &Op) -> Option<Vec<Vec<String>>> {
        let words = |words: &[&str]| vec![words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>()];
        let name = |key: &Value| format!("{}{key}", self.access.key_prefix);
        let read = |key: &Value| match self.workload {
            "set" | "broadcast" | "g-set" => vec!["SMEMBERS".to_owned(), name(key)],
            "append" => ["LRANGE", &name(key), "0", "-1"].map(str::to_owned).to_vec(),
            _ => vec!["GET".to_owned(), name(key)],
        };
        Some(match op {
            Op::Read { key, .. } => vec![read(key)],
            Op::Write { key, value } => words(&["SET", &name(key), &json(value)]),
            Op::Cas { key, expected, new } => {
                words(&["EVAL", CAS, "1", &name(key), &json(expected), &json(new)])
            }
            Op::Add { key, value } if is_counter(self.workload) => {
                words(&["INCRBY", &name(key), &json(value)])
            }
            Op::Add { key, value } => words(&["SADD", &name(key), &json(value)]),
            Op::Enqueue { key, value } => words(&["RPUSH", &name(key), &json(value)]),
            Op::Dequeue { key } => words(&["LPOP", &name(key)]),
            Op::Generate { key } => words(&["INCR", &name(key)]),
            Op::Txn { mops } => {
                let parts = mops.iter().map(|mop| match mop {
                    Mop::Read { key } => read(key),
                    Mop::Write { key, value } => vec!["SET".to_owned(), name(key), json(value)],
                    Mop::Append { key, value } => vec!["RPUSH".to_owned(), name(key), json(value)],
                });
                let mark = |word: &str| std::iter::once(vec![word.to_owned()]);
                mark("MULTI").chain(parts).chain(mark("EXEC")).collect()
            }
            _ => return None,
        })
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
            match find_primary(&self.access, &self.home).await {
                Ok(connection) => (self.connection, self.demoted) = (connection, false),
                Err(why) => return Outcome::Fail(why.into()),
            }
        }
        let reply = match self.connection.pipeline(&commands).await {
            Ok(Reply::Error(why)) if REFUSALS.iter().any(|refusal| why.starts_with(refusal)) => {
                self.demoted = !why.starts_with("NOREPLICAS");
                return Outcome::Fail(why);
            }
            Ok(Reply::Error(why)) => return Outcome::Info(why),
            Ok(reply) => reply,
            Err(why) => return Outcome::Info(why),
        };
        let writes = !matches!(op, Op::Read { .. });
        if writes && self.wait > 0 {
            let wait = ["WAIT", &self.wait.to_string(), "200"];
            match self.connection.ask(&wait).await {
                Ok(Reply::Number(have)) if have >= self.wait as i64 => {}
                Ok(Reply::Number(have)) => {
                    return Outcome::Info(format!("too few replicas have it: {have} of {}", self.wait));
                }
                Ok(other) => return Outcome::Info(format!("unexpected reply to WAIT: {other:?}")),
                Err(why) => return Outcome::Info(format!("WAIT failed: {why}")),
            }
        }
        understood(op, reply)
            .map_err(crate::adapter::exchange::uninterpretable)
            .map_or_else(Outcome::Info, Outcome::ok)
    }
}

/// A reply as the operation's answer.
fn understood(op: &Op, reply: Reply) -> Result<Ret, String> {
    let ret = match (op, reply) {
        (Op::Cas { .. }, Reply::List(said)) => match &said[..] {
            [Reply::Number(swapped), found] => {
                Ret::Swapped { swapped: *swapped == 1, found: Some(value(found.clone())?) }
            }
            other => return Err(format!("a script returned {other:?}")),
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
    if op.accepts(&ret) { Ok(ret) } else { Err(format!("{ret} is not a valid response to a {}", op.f())) }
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
    use super::{super::support::mock::Mock, *};
    use parking_lot::Mutex;
    use std::collections::BTreeMap;

    /// A node whose sentinel names `ip` and the node's own port, and whose server has `role`.
    async fn server(ip: &'static str, role: Arc<Mutex<&'static str>>) -> Mock {
        Mock::start(move |request, port| {
            let reply = match request.lines().nth(2)? {
                "SENTINEL" | "CONFIG" => format!("*4\r\n+ip\r\n+{ip}\r\n+port\r\n+{port}\r\n"),
                "ROLE" => format!("*1\r\n+{}\r\n", role.lock()),
                "SET" if *role.lock() == "slave" => "-READONLY\r\n".to_owned(),
                "SET" if request.contains("moved") => format!("-MOVED 1 127.0.0.1:{port}\r\n"),
                "SET" if request.contains("closed") => return None,
                "MULTI" => "+OK\r\n-NOREPLICAS\r\n-EXECABORT discarded\r\n".to_owned(),
                _ => ":1\r\n".to_owned(),
            };
            Some(reply.into())
        })
        .await
    }

    #[tokio::test]
    async fn a_write_is_sent_once_and_waits_on_its_own_connection() {
        let server = server("127.0.0.1", Arc::new("master".into())).await;
        let settings = &BTreeMap::from([("wait".to_owned(), 1.into())]);
        let at = Reached {
            node: &server.node(),
            session: None,
            settings,
            access: &Arc::default(),
            database: None,
        };
        let mut client = Redis.connect(&at).await.unwrap();
        for (key, expected, sent) in
            [("slow", "Ok", 1), ("moved", "Info", 1), ("closed", "Info", 1), ("later", "Info", 0)]
        {
            let outcome = client.invoke(&Op::Write { key: key.to_owned().into(), value: 1.into() }).await;
            assert!(format!("{outcome:?}").starts_with(expected), "{key}: {outcome:?}");
            // The first connection is to the sentinel.
            assert_eq!(server.counts(key), [0, sent], "{key}");
        }
        assert_eq!(server.counts("WAIT"), [0, 1]);
        let transaction = Op::Txn { mops: [Mop::Write { key: 1.into(), value: 1.into() }].into() };
        let outcome = Redis.connect(&at).await.unwrap().invoke(&transaction).await;
        assert_eq!(outcome, Outcome::Fail("EXECABORT discarded".to_owned()));
    }

    #[tokio::test]
    async fn the_primary_is_identified_by_address_port_and_role() {
        for (ip, role, primary) in
            [("127.0.0.1", "master", true), ("127.0.0.2", "master", false), ("127.0.0.1", "slave", false)]
        {
            let node = server(ip, Arc::new(role.into())).await.node();
            let at = Reached {
                node: &node,
                session: None,
                settings: &BTreeMap::new(),
                access: &Arc::default(),
                database: None,
            };
            assert_eq!(Redis.leads(&at).await.is_some(), primary, "{ip} {role}");
            assert_eq!(Redis.connect(&at).await.is_ok(), primary, "{ip} {role}");
        }
    }

    #[tokio::test]
    async fn a_client_stops_reading_from_a_demoted_primary() {
        let role = Arc::new(Mutex::new("master"));
        let node = server("127.0.0.1", role.clone()).await.node();
        let at = Reached {
            node: &node,
            session: None,
            settings: &BTreeMap::new(),
            access: &Arc::default(),
            database: None,
        };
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
