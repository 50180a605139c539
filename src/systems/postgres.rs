//! PostgreSQL: the first node is the primary, the others are its standbys. Clients look for the
//! primary. None is replaced unless a plan has the fault `promote`.

use super::{
    shipped::{Promoter, Reached, Shipped, Speaker},
    sql::{
        self, Dialect,
        connection::{self, Cause, Connection},
    },
    support::access::Access,
};
use crate::adapter::{
    life_cycle::{Action, LifeCycle},
    readiness::NotReady,
};
use async_trait::async_trait;
use futures_util::{StreamExt, stream::FuturesUnordered};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};
use tokio::time::{Instant, timeout_at};
use workloads::Client;

pub(super) const POSTGRES: Shipped = Shipped {
    name: "postgres",
    spec: r#"
doc: "PostgreSQL, a primary with standbys; `settings: {isolation: repeatable read}` weakens isolation"
settings: {isolation: serializable, synchronous: "off", reads: primary}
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
      -c "$([ "$(cat "$1/pg/PG_VERSION")" -lt 13 ] && echo wal_keep_segments=64 || echo wal_keep_size=1GB)" -c max_wal_senders={{ 10 + 2 * peers|length }} -c wal_retrieve_retry_interval=500ms \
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

/// A part of `start` in the tests that releases have stored, and what it is now.
pub(super) const EARLIER_START: (&str, &str) = (
    "-c wal_keep_size=1GB",
    r#"-c "$([ "$(cat "$1/pg/PG_VERSION")" -lt 13 ] && echo wal_keep_segments=64 || echo wal_keep_size=1GB)""#,
);

const SQL: Dialect = Dialect::Postgres;

#[derive(Debug)]
struct Postgres;

/// The timeline of a primary, with its end; nothing at a standby. A promotion begins a new one.
const TIMELINE: &str =
    "SELECT CASE WHEN NOT pg_is_in_recovery() THEN pg_walfile_name(pg_current_wal_lsn()) END";

/// One row on a primary, and on a standby that receives WAL.
const IS_CURRENT: &str = "SELECT 1 WHERE NOT pg_is_in_recovery() OR \
                          EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')";

#[async_trait]
impl Promoter for Postgres {
    async fn promote(&self, at: &Reached<'_>) -> Result<(), String> {
        let mut connection = Connection::open(SQL, at.access, &at.address("main")).await?;
        // Its own standbys are still those of the old primary.
        for query in [
            "ALTER SYSTEM SET synchronous_standby_names = ''",
            "SELECT pg_reload_conf()",
            "SELECT pg_promote()",
        ] {
            connection.ask(query).await?.doubt.map_or(Ok(()), Err)?;
        }
        Ok(())
    }
}

#[async_trait]
impl Speaker for Postgres {
    fn operations(&self) -> &'static [&'static str] {
        SQL.operations()
    }

    fn dialect(&self) -> Option<Dialect> {
        Some(SQL)
    }

    fn shows_replicas(&self) -> bool {
        true
    }

    fn usual_ports(&self) -> &'static [(&'static str, u16)] {
        SQL.usual_ports()
    }

    fn supports_access(&self) -> bool {
        true
    }

    fn environment(&self, access: &Access) -> Vec<(&'static str, Option<String>)> {
        vec![
            ("PGUSER", Some(connection::user(SQL, access).to_owned())),
            ("PGPASSWORD", access.password.clone()),
        ]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        let mut connection = at.database()?.ready(at.node).await?;
        // Only a superuser sees the state of a standby.
        if !at.is_external() && !at.access.attached && connection.ask(IS_CURRENT).await?.rows.is_empty() {
            return Err("the standby is not streaming WAL from the primary".into());
        }
        Ok(())
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let address = at.address("main");
        // Taken out, so that a probe that is cancelled or fails closes it.
        let idle =
            at.access.probes.lock().remove(&address).and_then(|idle| idle.downcast::<Connection>().ok());
        let mut seen = None;
        if let Some(mut idle) = idle {
            seen = timeline(&mut idle).await.ok().map(|timeline| (timeline, *idle));
        }
        let (timeline, connection) = match seen {
            Some(seen) => seen,
            None => visit(at, &address).await.ok()?,
        };
        at.access.newest_term.fetch_max(timeline.unwrap_or(0), Relaxed);
        if at.access.password.is_some() || at.access.tls.is_some() {
            at.access.probes.lock().insert(address, Box::new(connection));
        }
        timeline
    }

    fn life_cycle(&self) -> LifeCycle {
        // An `ALTER TABLE` that rewrites the table is left out, since it may change what older snapshots see.
        let actions = &[Action::Checkpoint, Action::Reindex, Action::Vacuum];
        LifeCycle { actions, preload: 100_000, ..LifeCycle::default() }
    }

    async fn act(&self, action: Action, at: &Reached<'_>) -> Result<(), String> {
        let primary = async || find_primary(at).await.map(|it| it.address).ok_or("there is no primary");
        let (address, statement) = match action {
            Action::Checkpoint => (at.address("main"), "CHECKPOINT"),
            Action::Reindex => (primary().await?, "REINDEX TABLE CONCURRENTLY {}"),
            Action::Vacuum => (primary().await?, "VACUUM (FREEZE, ANALYZE) {}"),
            other => return Err(other.unsupported()),
        };
        sql::maintenance::on_each_table(at, &address, statement).await
    }

    fn lacks_failover(&self) -> bool {
        true
    }

    fn promotion(&self) -> Option<&dyn Promoter> {
        Some(self)
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        sql::client(at, find_primary(at).await.ok_or("there is no primary")?, None)
    }
}

/// How long a node may need to say whether it is the primary, if another has said so promptly.
const PATIENCE: Duration = Duration::from_millis(400);
/// The same until a node responds, or until a primary is found if a login takes a key derivation or many round trips.
const LOGIN_PATIENCE: Duration = Duration::from_secs(10);

/// A connection to a server, with its timeline if it is a primary.
async fn visit(at: &Reached<'_>, address: &str) -> Result<(Option<u64>, Connection), String> {
    let mut connection = at.database()?.open(address).await?;
    Ok((timeline(&mut connection).await?, connection))
}

/// Connects to the primary of the newest timeline, among the nodes that respond in time; to the client's own
/// node if that is one. A primary that is known to have been replaced is not used merely because its successor
/// is slow.
async fn find_primary(at: &Reached<'_>) -> Option<Connection> {
    let (addresses, began) = (at.addresses("main"), Instant::now());
    let mut visits: FuturesUnordered<_> = addresses.iter().map(|address| visit(at, address)).collect();
    let slow =
        at.is_external() || at.access.attached || at.access.password.is_some() || at.access.tls.is_some();
    let mut deadline = began + LOGIN_PATIENCE;
    let (mut primaries, mut silent) = (Vec::new(), addresses.len());
    let is_current = |timeline| timeline >= at.access.newest_term.fetch_max(timeline, Relaxed);
    while let Ok(Some(visited)) = timeout_at(deadline, visits.next()).await {
        silent -= usize::from(visited.is_ok());
        // On a busy machine, clients that gave up after a fixed time would keep it busy with their next attempts.
        if visited.is_ok() && !slow {
            deadline = deadline.min(began + PATIENCE.max(4 * began.elapsed()));
        }
        if let Ok((Some(timeline), connection)) = visited {
            primaries.push((timeline, connection));
            if is_current(timeline) {
                deadline = deadline.min(Instant::now() + PATIENCE);
            }
        }
    }
    let newest = primaries.into_iter().max_by_key(|(timeline, it)| (*timeline, it.address == addresses[0]));
    let (timeline, primary) = newest.filter(|(timeline, _)| silent == 0 || is_current(*timeline))?;
    tracing::debug!(node = %at.node.name, timeline, took = ?began.elapsed(), "connected to the primary");
    Some(primary)
}

/// The number of a primary's timeline. A compatible server without timelines counts as a primary on the first.
async fn timeline(connection: &mut Connection) -> Result<Option<u64>, String> {
    match connection.ask(TIMELINE).await {
        Ok(reply) => Ok(reply.first().and_then(|file| u64::from_str_radix(file.get(..8)?, 16).ok())),
        Err(error) if matches!(error.cause, Cause::Invalid | Cause::Denied) => Ok(Some(1)),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            sql::tests::{database, messages},
            support::mock::Mock,
        },
        *,
    };
    use std::sync::Arc;

    async fn primary(timeline: u32, up: Arc<parking_lot::Mutex<bool>>) -> Mock {
        Mock::start(move |request, _| {
            let (column, row) =
                (format!("\0\x01c{}", "\0".repeat(19)), format!("\0\x01\0\0\0\x08{timeline:08}"));
            match request.starts_with('Q') {
                true => messages(&[(b'T', &column), (b'D', &row), (b'C', "SELECT 1\0"), (b'Z', "I")]),
                false => messages(&[(b'R', "\0\0\0\0"), (b'Z', "I")]).filter(|_| *up.lock()),
            }
        })
        .await
    }

    #[tokio::test]
    async fn clients_do_not_return_to_a_replaced_primary() {
        let up = Arc::new(parking_lot::Mutex::new(true));
        let (old, new) = (primary(1, Arc::new(true.into())).await, primary(2, up.clone()).await);
        let running = vec![new.address.to_string(), old.address.to_string()];
        let access = &Arc::new(Access { running, ..Access::default() });
        let database = Some(&database(SQL, "{}", access.clone()));
        let at =
            Reached { node: &new.node(), session: None, settings: &Default::default(), access, database };
        assert_eq!(Postgres.leads(&at).await, Some(2));
        assert_eq!(timeline(&mut find_primary(&at).await.unwrap()).await, Ok(Some(2)));
        *up.lock() = false;
        assert!(find_primary(&at).await.is_none());
    }

    #[tokio::test]
    async fn a_primary_is_found_if_all_nodes_are_slow() {
        let primary = primary(1, Arc::new(true.into())).await;
        let relay = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (running, address) = (vec![relay.local_addr().unwrap().to_string()], primary.address.to_string());
        tokio::spawn(async move {
            let (mut client, _) = relay.accept().await?;
            tokio::time::sleep(2 * PATIENCE).await;
            tokio::io::copy_bidirectional(&mut client, &mut tokio::net::TcpStream::connect(address).await?)
                .await
        });
        let access = &Arc::new(Access { running, ..Access::default() });
        let database = Some(&database(SQL, "{}", access.clone()));
        let at =
            Reached { node: &primary.node(), session: None, settings: &Default::default(), access, database };
        assert!(find_primary(&at).await.is_some());
    }
}
