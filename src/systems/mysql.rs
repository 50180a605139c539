//! MySQL and MariaDB: the first node is the primary, and any others are its asynchronous replicas.

use super::{
    shipped::{Reached, Shipped, Speaker},
    sql::{Dialect, connection},
    support::access::Access,
};
use crate::adapter::{
    life_cycle::{Action, LifeCycle},
    readiness::NotReady,
};
use async_trait::async_trait;
use workloads::Client;

pub(super) const MYSQL: Shipped = Shipped {
    name: "mysql",
    spec: r#"
doc: "MySQL or MariaDB, one server or a primary with replicas; `settings: {isolation: repeatable read}` weakens isolation"
settings: {isolation: serializable, reads: primary, flags: ""}
before:
  - - sh
    - -ec
    - |
      server=$(IFS=:; for d in $PATH /usr/sbin; do for p in mysqld mariadbd; do [ -x "$d/$p" ] && echo "$d/$p" && exit; done; done; echo mysqld)
      data=$1/db
      rm -rf "$data"
      mkdir -p "$1/tmp"
      accounts() {
        echo "SET sql_log_bin = 0;"
        {% if settings.database %}echo 'CREATE DATABASE IF NOT EXISTS `{{ settings.database }}`;'{% endif %}
        for address in {{ nodes|map(attribute='main')|map('host')|join(' ') }} $TRIBUNAL_CLIENT_ADDRESSES
        do
          printf "CREATE USER IF NOT EXISTS '%s'@'$address' IDENTIFIED BY %s{{ ' REQUIRE X509' if settings['tls-cert'] else ' REQUIRE SSL' if settings.tls }};\n" "$TRIBUNAL_USER" "$TRIBUNAL_PASSWORD_LITERAL"
          echo "GRANT ALL ON *.* TO '$TRIBUNAL_USER'@'$address';"
          echo "CREATE USER IF NOT EXISTS tribunal_replica@'$address' IDENTIFIED BY '$TRIBUNAL_REPLICA_PASSWORD';"
          echo "GRANT REPLICATION SLAVE ON *.* TO tribunal_replica@'$address';"
        done
        echo "DELETE FROM mysql.$1 WHERE user = 'root' AND host <> 'localhost' AND user <> '$TRIBUNAL_USER';"
      }
      set -- --no-defaults --datadir="$data" --tmpdir="$1/tmp" --innodb-use-native-aio=0 --innodb-buffer-pool-size=32M
      if "$server" --version | grep -q MariaDB; then
        PATH="${server%/*}:${server%/*}/../scripts:$PATH" mariadb-install-db "$@" --skip-test-db --skip-name-resolve --innodb-log-file-size=16M >/dev/null
        { echo "FLUSH PRIVILEGES;"; accounts global_priv; } | "$server" "$@" --user="$(id -un)" --bootstrap --innodb-log-file-size=16M
      else
        accounts user | "$server" "$@" --user="$(id -un)" --initialize-insecure --init-file=/dev/stdin --skip-log-bin --loose-innodb-redo-log-capacity=16M
      fi
    - sh
    - "{{ node.data }}"
start:
  - sh
  - -c
  - |
    server=$(IFS=:; for d in $PATH /usr/sbin; do for p in mysqld mariadbd; do [ -x "$d/$p" ] && echo "$d/$p" && exit; done; done; echo mysqld)
    if "$server" --version | grep -q MariaDB
    then own=--innodb-log-file-size=16M
    else own="--loose-innodb-redo-log-capacity=16M --loose-mysqlx=OFF --performance-schema=OFF --secure-file-priv=NULL{{ ' --gtid-mode=ON --enforce-gtid-consistency --relay-log-recovery' if peers }}"
    fi
    # The previous server is gone, but an unreaped zombie may still have its pid.
    rm -f "$1/db/socket.lock"
    set -f
    exec "$server" --no-defaults --user="$(id -un)" --datadir="$1/db" --tmpdir="$1/tmp" --socket=socket --pid-file=pid \
      --bind-address={{ node.main|host }} --port={{ node.main|port }} --skip-name-resolve \
      --innodb-use-native-aio=0 --innodb-buffer-pool-size=32M $own \
      {% if peers %}--server-id={{ node.id }} --log-bin=binlog --relay-log=relay --binlog-format=ROW --sync-binlog=1 --slave-net-timeout=4{% else %}--skip-log-bin{% endif %} \
      {% if settings.tls %}--ssl-ca="$1/tls/ca.pem" --ssl-cert="$1/tls/cert.pem" --ssl-key="$1/tls/key.pem"{% endif %} \
      {{ '--read-only' if node.id > 1 }} $2
  - sh
  - "{{ node.data }}"
  - "{{ settings.flags }}"
"#,
    speaker: Some(&Mysql),
};

const SQL: Dialect = Dialect::Mysql;

#[derive(Debug)]
struct Mysql;

/// Makes a server a replica of the first node, unless it is one. No server takes that from its command line.
async fn follow_primary(at: &Reached<'_>) -> Result<(), NotReady> {
    let primary = at.node.peers.iter().find(|peer| peer.id == 1).and_then(|peer| peer.ports.get("main"));
    let Some(primary) = primary else { return Ok(()) };
    let mut connection = at.database()?.open(&at.address("main")).await?;
    let is_mariadb =
        connection.ask("SELECT version()").await?.first().is_some_and(|it| it.contains("MariaDB"));
    if connection.ask("SHOW REPLICA STATUS").await?.rows.is_empty() {
        let (change, source, own) = match is_mariadb {
            true => ("MASTER", "MASTER", "MASTER_USE_GTID = slave_pos"),
            false => ("REPLICATION SOURCE", "SOURCE", "SOURCE_AUTO_POSITION = 1, GET_SOURCE_PUBLIC_KEY = 1"),
        };
        let options = [
            format!("HOST = '{}'", primary.ip()),
            format!("PORT = {}", primary.port()),
            "USER = 'tribunal_replica'".to_owned(),
            format!("PASSWORD = '{}'", at.access.cluster_secret),
            format!("SSL = {}", u8::from(at.access.tls.is_some())),
            "CONNECT_RETRY = 1".to_owned(),
        ];
        let options = options.map(|option| format!("{source}_{option}")).join(", ");
        let retries = if is_mariadb { "" } else { ", SOURCE_RETRY_COUNT = 86400" };
        connection.ask(&format!("CHANGE {change} TO {options}, {own}{retries}")).await?;
    }
    connection.ask("START REPLICA").await?;
    Ok(())
}

#[async_trait]
impl Speaker for Mysql {
    fn operations(&self) -> &'static [&'static str] {
        SQL.operations()
    }

    fn dialect(&self) -> Option<Dialect> {
        Some(SQL)
    }

    fn lacks_failover(&self) -> bool {
        true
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
        let password =
            access.password.as_deref().unwrap_or_default().replace('\\', r"\\").replace('\'', "''");
        vec![
            ("TRIBUNAL_USER", Some(connection::user(SQL, access).to_owned())),
            ("TRIBUNAL_PASSWORD_LITERAL", Some(format!("'{password}'"))),
            ("TRIBUNAL_REPLICA_PASSWORD", Some(access.cluster_secret.clone())),
        ]
    }

    async fn ready(&self, at: &Reached<'_>) -> Result<(), NotReady> {
        if at.access.managed && at.access.key_prefix.is_empty() {
            follow_primary(at).await?;
        }
        SQL.ready(at).await
    }

    async fn leads(&self, at: &Reached<'_>) -> Option<u64> {
        let database = at.database().ok()?;
        let mut connection = database.open(&at.address("main")).await.ok()?;
        (!database.is_replica(&mut connection).await.ok()?).then_some(1)
    }

    fn life_cycle(&self) -> LifeCycle {
        LifeCycle { actions: &[Action::Rebuild], preload: 20_000, ..LifeCycle::default() }
    }

    async fn act(&self, action: Action, at: &Reached<'_>) -> Result<(), String> {
        use super::sql::maintenance::{on_each_table, writer};
        match action {
            Action::Rebuild => on_each_table(at, &writer(at).await?.address, "ALTER TABLE {} FORCE").await,
            other => Err(other.unsupported()),
        }
    }

    async fn connect(&self, at: &Reached<'_>) -> Result<Box<dyn Client>, String> {
        SQL.connect(at).await
    }
}
