//! PostgreSQL: the first node is the primary, the others are its standbys. Clients look for the
//! primary. None is replaced unless a plan has the fault `promote`.

mod connection;

use self::connection::{Answer, Connection};
use super::{
    shipped::{Promoter, Reached, Shipped, Speaker},
    support::{access::Access, encoding::from_bytes},
};
use crate::adapter::readiness::{MISCONFIGURED, is_permanent};
use async_trait::async_trait;
use checkers::{Mop, Op, ReadMode, Ret, Value};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};
use tokio::time::{Instant, timeout_at};
use workloads::{Client, Outcome, counter::is_counter};

pub(super) const POSTGRES: Shipped = Shipped {
    name: "postgres",
    spec: r#"
doc: "PostgreSQL, a primary with standbys; `settings: {isolation: repeatable read}` weakens isolation"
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
      {% if settings.tls %}export PGSSLMODE=verify-ca PGSSLROOTCERT="$1/tls/ca.pem" PGSSLCERT="$1/tls/cert.pem" PGSSLKEY="$1/tls/key.pem"{% endif %}
      {% if node.id == 1 %}
      method={{ 'scram-sha-256' if settings.password else 'trust' }}
      printf '%s\n' "$PGPASSWORD" | initdb -D "$data" -U "$PGUSER" -A $method {{ '--pwfile=/dev/stdin' if settings.password }} --no-sync -E UTF8 --locale=C
      {% if settings.database and settings.database != 'postgres' %}
      echo 'CREATE DATABASE "{{ settings.database }}"' | postgres --single -F -D "$data" postgres
      {% endif %}
      {% if settings.tls %}
      printf '%s\n' "ssl = on" "ssl_ca_file = '../tls/ca.pem'" "ssl_cert_file = '../tls/cert.pem'" "ssl_key_file = '../tls/key.pem'" >> "$data/postgresql.conf"
      {% endif %}
      for address in {{ nodes|map(attribute='main')|map('host')|join(' ') }} $TRIBUNAL_CLIENT_ADDRESSES
      do echo "host{{ 'ssl' if settings.tls }} all,replication $PGUSER $address/32 $method {{ 'clientcert=verify-ca' if settings['tls-cert'] }}"; done > "$data/pg_hba.conf"
      {% if settings.synchronous != 'off' and nodes|length > 1 %}
      echo "synchronous_commit = $2" >> "$data/postgresql.conf"
      echo "synchronous_standby_names = 'ANY {{ peers|length }} ({% for p in peers %}{{ p.name }}{{ ',' if not loop.last }}{% endfor %})'" >> "$data/postgresql.conf"
      {% endif %}
      {% else %}
      pg_basebackup --version
      # The server's short timeout would abort a backup to a slow disk again and again.
      export PGOPTIONS='-c wal_sender_timeout=60s'
      until pg_basebackup -D "$data" -h {{ nodes[0].main|host }} -p {{ nodes[0].main|port }} -w -X stream -c fast --no-sync -d application_name={{ node.name }}
      do rm -rf "$data"; sleep 0.2; done
      # Not `pg_basebackup -R`, which would store the password. The server has it in its environment.
      touch "$data/standby.signal"
      echo "primary_conninfo = 'host={{ nodes[0].main|host }} port={{ nodes[0].main|port }} application_name={{ node.name }}'" >> "$data/postgresql.auto.conf"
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
    {% if settings.tls %}export PGSSLMODE=verify-ca PGSSLROOTCERT="$1/tls/ca.pem" PGSSLCERT="$1/tls/cert.pem" PGSSLKEY="$1/tls/key.pem"{% endif %}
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

/// A database that already runs may have a `kv` of the user's.
fn table(access: &Access) -> &'static str {
    if access.key_prefix.is_empty() { "kv" } else { "tribunal_kv" }
}

fn create_table(access: &Access) -> String {
    format!("CREATE TABLE IF NOT EXISTS {} (k text PRIMARY KEY, v text)", table(access))
}

/// The timeline of a primary, with its end; nothing at a standby. A promotion begins a new one.
const TIMELINE: &str =
    "SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_walfile_name(pg_current_wal_lsn()) END";

/// One row on a standby that has the table and receives WAL.
fn streaming(access: &Access) -> String {
    format!(
        "SELECT (SELECT 1 FROM {} LIMIT 1) FROM pg_stat_wal_receiver WHERE status = 'streaming'",
        table(access)
    )
}

#[async_trait]
impl Promoter for Postgres {
    async fn promote(&self, at: &Reached<'_>) -> Result<(), String> {
        let mut connection = Connection::open(at.access, &at.address("main")).await?;
        // Its own standbys are still those of the old primary.
        for query in [
            "ALTER SYSTEM SET synchronous_standby_names = ''",
            "SELECT pg_reload_conf()",
            "SELECT pg_promote()",
        ] {
            let answer = connection.ask(query).await?;
            if let Some(error) = answer.error {
                return Err(error.to_string());
            }
        }
        Ok(())
    }
}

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

    fn supports_access(&self) -> bool {
        true
    }

    fn environment(&self, access: &Access) -> Vec<(&'static str, Option<String>)> {
        vec![("PGUSER", Some(connection::user(access).to_owned())), ("PGPASSWORD", access.password.clone())]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), String> {
        if at.is_external() {
            return prepare_external(at).await;
        }
        let mut connection = Connection::open(at.access, &at.address("main")).await?;
        let is_primary = timeline(&mut connection).await.is_some();
        if at.access.attached {
            let found = require_table(at.access, &mut connection, is_primary).await;
            // A standby may be asked first, and gets the table from its primary.
            if found.is_err()
                && !is_primary
                && let Some(mut primary) = find_primary(at).await
            {
                require_table(at.access, &mut primary, true).await?;
            }
            return found;
        }
        let query = if is_primary { create_table(at.access) } else { streaming(at.access) };
        match connection.ask(&query).await {
            Ok(Answer { rows, error: None }) if !is_primary && rows.is_empty() => {
                Err("the standby is not streaming WAL from the primary".to_owned())
            }
            Ok(answer) if answer.error.is_none() => Ok(()),
            // Another client makes it at this moment.
            Ok(answer) => Err(answer.error.unwrap_or_default().to_string()),
            Err(why) => Err(why),
        }
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let address = at.address("main");
        // Taken out, so that a probe that is cancelled closes it.
        let idle =
            at.access.probes.lock().remove(&address).and_then(|idle| idle.downcast::<Connection>().ok());
        let mut connection = match idle.filter(|idle| idle.is_open()) {
            Some(idle) => *idle,
            None => Connection::open(at.access, &address).await.ok()?,
        };
        let timeline = timeline(&mut connection).await;
        at.access.newest_term.fetch_max(timeline.unwrap_or(0), Relaxed);
        if at.access.password.is_some() || at.access.tls.is_some() {
            at.access.probes.lock().insert(address, Box::new(connection));
        }
        timeline
    }

    fn promotion(&self) -> Option<&dyn Promoter> {
        Some(self)
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        let primary = find_primary(at).await.ok_or("there is no primary")?;
        let isolation = at.setting("isolation").as_str().unwrap_or("serializable").to_owned();
        let local = at.setting("reads") == "local";
        Ok(Box::new(PostgresClient {
            primary,
            own: at.address("main"),
            access: at.access.clone(),
            replica: None,
            local,
            isolation,
            workload: at.workload(),
        }))
    }
}

/// How long a node may need to say whether it is the primary.
const PATIENCE: Duration = Duration::from_millis(400);
/// The same until a primary is found, if a login takes a key derivation or many round trips.
const LOGIN_PATIENCE: Duration = Duration::from_secs(10);

/// A connection to a server, with its timeline if it is a primary.
async fn visit(access: &Access, address: &str) -> Result<(Option<u64>, Connection), String> {
    let mut connection = Connection::open(access, address).await?;
    Ok((timeline(&mut connection).await, connection))
}

/// Connects to the primary of the newest timeline, among the nodes that respond in time. A primary
/// that is known to have been replaced is not used merely because its successor is slow.
async fn find_primary(at: &Reached<'_>) -> Option<Connection> {
    let (addresses, began) = (at.addresses("main"), Instant::now());
    let mut visits: FuturesUnordered<_> = addresses.iter().map(|address| visit(at.access, address)).collect();
    let slow =
        at.is_external() || at.access.attached || at.access.password.is_some() || at.access.tls.is_some();
    let mut deadline = began + if slow { LOGIN_PATIENCE } else { PATIENCE };
    let (mut primaries, mut silent) = (Vec::new(), addresses.len());
    let is_current = |timeline| timeline >= at.access.newest_term.fetch_max(timeline, Relaxed);
    while let Ok(Some(visited)) = timeout_at(deadline, visits.next()).await {
        silent -= usize::from(visited.is_ok());
        if let Ok((Some(timeline), connection)) = visited {
            primaries.push((timeline, connection));
            if is_current(timeline) {
                deadline = deadline.min(Instant::now() + PATIENCE);
            }
        }
    }
    let newest = primaries.into_iter().max_by_key(|(timeline, _)| *timeline);
    let (timeline, primary) = newest.filter(|(timeline, _)| silent == 0 || is_current(*timeline))?;
    tracing::debug!(node = %at.node.name, timeline, took = ?began.elapsed(), "connected to the primary");
    Some(primary)
}

/// Creates the table on servers that already run, and checks that each of them has it.
async fn prepare_external(at: &Reached<'_>) -> Result<(), String> {
    let mut servers = join_all(at.access.running.iter().map(|address| visit(at.access, address))).await;
    servers.sort_by_key(|server| !server.as_ref().is_err_and(|why| is_permanent(why)));
    let mut servers = servers.into_iter().collect::<Result<Vec<_>, _>>()?;
    let primaries = servers.iter().filter(|(timeline, _)| timeline.is_some()).count();
    if primaries != 1 {
        return Err(format!("{MISCONFIGURED}: `at` must list one primary, and it has {primaries}"));
    }
    servers.sort_by_key(|(timeline, _)| timeline.is_none());
    for (timeline, connection) in &mut servers {
        require_table(at.access, connection, timeline.is_some()).await?;
    }
    Ok(())
}

/// Checks that a server that already ran has the table. A primary creates it.
async fn require_table(access: &Access, connection: &mut Connection, is_primary: bool) -> Result<(), String> {
    let mut error = connection.ask(&format!("SELECT k, v FROM {} LIMIT 0", table(access))).await?.error;
    // Only if it is missing: the user may have been given the table, but no right to create one.
    if is_primary && error.as_ref().is_some_and(|error| error.sqlstate == "42P01") {
        error = connection.ask(&create_table(access)).await?.error;
    }
    match error {
        // No privilege, no schema, other columns, a read-only database.
        Some(error) if ["42501", "3F000", "42703", "25006"].contains(&error.sqlstate.as_str()) => {
            Err(format!("{MISCONFIGURED}: the table {}: {error}", table(access)))
        }
        Some(error) => Err(error.to_string()),
        None => Ok(()),
    }
}

/// The number of a primary's timeline.
async fn timeline(connection: &mut Connection) -> Option<u64> {
    let answer = connection.ask(TIMELINE).await.ok()?;
    let file = answer.rows.first()?.clone()?;
    u64::from_str_radix(file.get(..8)?, 16).ok()
}

struct PostgresClient {
    primary: Connection,
    /// The node that the client is at.
    own: String,
    access: Arc<Access>,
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
    async fn replica(&mut self) -> Result<&mut Connection, String> {
        let replica = match self.replica.take() {
            Some(replica) => replica,
            None => Connection::open(&self.access, &self.own).await?,
        };
        Ok(self.replica.insert(replica))
    }

    /// The statements of an operation.
    fn query(&self, op: &Op) -> Option<String> {
        let (table, prefix) = (table(&self.access), &self.access.key_prefix);
        let key = |key: &Value| format!("'{prefix}{}'", key.to_string().replace('\'', "''"));
        let read = |k: &Value| format!("SELECT max(v) FROM {table} WHERE k = {}", key(k));
        let put = |k: &Value, v: &str, otherwise: &str| {
            format!(
                "INSERT INTO {table} AS kv VALUES ({}, {v}) ON CONFLICT (k) DO UPDATE SET v = {otherwise}",
                key(k)
            )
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
                "INSERT INTO {table} AS kv VALUES ({}, {}) ON CONFLICT DO NOTHING RETURNING 1",
                key(k),
                quoted(new)
            )),
            Op::Cas { key: k, expected, new } => one(format!(
                "UPDATE {table} SET v = {} WHERE k = {} AND v = {} RETURNING 1",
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
                "DO $$ BEGIN PERFORM 1 FROM {table} WHERE k IN ({0}, {1}) ORDER BY k FOR UPDATE; \
                 UPDATE {table} SET v = (v::int - {amount})::text WHERE k = {0} AND v::int >= {amount}; \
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
                Err(why) => return Outcome::Info(why),
            },
            _ => &mut self.primary,
        };
        let answer = match connection.ask(&query).await {
            Ok(answer) => answer,
            Err(why) => return Outcome::Info(why),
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
    let value = |row: &Option<String>| from_bytes(row.as_deref().map(str::as_bytes));
    let ret = match op {
        Op::Cas { .. } => Ret::Swapped { swapped: !rows.is_empty(), found: None },
        Op::Txn { .. } => Ret::Txn(rows.iter().map(value).collect::<Result<_, _>>()?),
        Op::Read { .. } | Op::Generate { .. } => Ret::Value(value(rows.first().unwrap_or(&None))?),
        _ => Ret::Done,
    };
    if op.accepts(&ret) { Ok(ret) } else { Err(format!("{ret} is not a valid response to a {}", op.f())) }
}

#[cfg(test)]
mod tests {
    use super::{super::support::mock::Mock, *};

    fn messages(all: &[(u8, &str)]) -> Option<Vec<u8>> {
        let frame = |(kind, body): &(u8, &str)| {
            [&[*kind][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
        };
        Some(all.iter().flat_map(frame).collect())
    }

    #[tokio::test]
    async fn clients_do_not_return_to_a_replaced_primary() {
        let primary = |timeline: u32, up: Arc<parking_lot::Mutex<bool>>| {
            Mock::start(move |request, _| {
                let (column, row) =
                    (format!("\0\x01c{}", "\0".repeat(19)), format!("\0\x01\0\0\0\x08{timeline:08}"));
                match request.starts_with('Q') {
                    true => messages(&[(b'T', &column), (b'D', &row), (b'C', "SELECT 1\0"), (b'Z', "I")]),
                    false => messages(&[(b'R', "\0\0\0\0"), (b'Z', "I")]).filter(|_| *up.lock()),
                }
            })
        };
        let up = Arc::new(parking_lot::Mutex::new(true));
        let (old, new) = (primary(1, Arc::new(true.into())).await, primary(2, up.clone()).await);
        let running = vec![new.address.to_string(), old.address.to_string()];
        let access = &Arc::new(Access { running, ..Access::default() });
        let at = Reached { node: &new.node(), session: None, settings: &Default::default(), access };
        assert_eq!(Postgres.leads(&at).await, Some(2));
        assert_eq!(timeline(&mut find_primary(&at).await.unwrap()).await, Some(2));
        *up.lock() = false;
        assert!(find_primary(&at).await.is_none());
    }

    #[tokio::test]
    async fn a_rejected_login_says_why() {
        for (message, expected, permanent) in [
            ((b'R', "\0\0\0\x0aSCRAM-SHA-256\0\0"), "requires a password", true),
            ((b'E', "SFATAL\0C28000\0Mno such role\0\0"), "28000 no such role", true),
            ((b'E', "SFATAL\0C57P03\0Mstarting up\0\0"), "57P03 starting up", false),
        ] {
            let server = Mock::start(move |_, _| messages(&[message])).await;
            let why = Connection::open(&Access::default(), &server.address.to_string()).await.err().unwrap();
            assert!(why.contains(expected) && is_permanent(&why) == permanent, "{why}");
        }
    }

    #[tokio::test]
    async fn a_write_is_sent_once_and_a_warning_leaves_it_unknown() {
        let server = Mock::start(|request, _| {
            let (warning, done, ready) =
                ((b'N', "SWARNING\0C01000\0Mcanceling wait\0\0"), (b'C', "COMMIT\0"), (b'Z', "I"));
            match request {
                // A warning at login says nothing about the first write.
                _ if !request.starts_with('Q') => messages(&[(b'R', "\0\0\0\0"), warning, ready]),
                _ if request.contains("warned") => messages(&[warning, done, ready]),
                _ if request.contains("aborted") => {
                    messages(&[(b'E', "SERROR\0C40001\0Mconflict\0\0"), ready])
                }
                _ if request.contains("closed") => None,
                _ => messages(&[done, ready]),
            }
        })
        .await;
        let (access, own) = (Arc::<Access>::default(), server.address.to_string());
        let primary = Connection::open(&access, &own).await.unwrap();
        let isolation = "serializable".to_owned();
        let mut client = PostgresClient {
            primary,
            own,
            access,
            replica: None,
            local: false,
            isolation,
            workload: "register",
        };
        for (key, expected, sent) in [
            ("slow", "Ok", 1),
            ("warned", "Info", 1),
            ("aborted", "Fail", 1),
            ("plain", "Ok", 1),
            ("closed", "Info", 1),
            ("later", "Info", 0),
        ] {
            let outcome = client.invoke(&Op::Write { key: key.to_owned().into(), value: 1.into() }).await;
            assert!(format!("{outcome:?}").starts_with(expected), "{key}: {outcome:?}");
            assert_eq!(server.counts(key), [sent], "{key}");
        }
    }
}
