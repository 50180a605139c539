//! Servers on which a run could affect the user's own data are refused, and similar harmless ones are not.

use crate::secure::{common::eventually, site::Site, sql::AS_POSTGRES};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);
const CONSENT: &str = "allow-side-effects: true";

fn declare(site: &Site, name: &str, more: &str) {
    site.declare(&format!("{{name: {name}, at: ['127.0.0.1:{}'], {more}}}", site.ports[0]));
}

#[test]
fn postgres_is_refused_only_if_it_would_replicate_the_tables_logically() {
    let Some(mut site) = Site::new("initdb") else { return };
    site.serve(&format!(
        r#"mkdir pg; cd pg; {AS_POSTGRES}
        $as initdb -D data -U postgres -A trust --no-sync
        exec $as postgres -D data -F -p $PORT -k '' -c wal_level=logical"#
    ));
    eventually("PostgreSQL", PATIENCE, || {
        site.shell("pg_isready -qh 127.0.0.1 -p $PORT || echo no").is_empty()
    });
    let psql = |sql: &str| {
        site.write("script.sql", sql);
        site.shell("psql -XqAt -h 127.0.0.1 -p $PORT -U postgres -v ON_ERROR_STOP=1 -f script.sql")
    };
    let try_with = |more: &str, code, text| {
        declare(&site, "postgres", more);
        site.expect("try ../t.yaml", code, text);
    };
    psql(
        "CREATE USER bob; CREATE SCHEMA bob AUTHORIZATION bob; CREATE USER eve; CREATE DATABASE other;
        CREATE TABLE tribunal_kv (k text PRIMARY KEY, v text) PARTITION BY LIST (k);
        CREATE TABLE rest PARTITION OF tribunal_kv DEFAULT; GRANT ALL ON tribunal_kv TO eve;
        CREATE PUBLICATION everything FOR ALL TABLES;
        SELECT pg_create_logical_replication_slot('subscriber', 'pgoutput');
        SELECT pg_create_physical_replication_slot('standby')",
    );
    let isolation =
        format!("isolation postgres://bob@127.0.0.1:{} --budget 2s --levels read-committed", site.ports[0]);
    site.expect(&isolation, 254, "pass --allow-side-effects");
    site.expect(&format!("{isolation} --allow-side-effects --dry-run"), 0, CONSENT);
    try_with("settings: {user: eve}", 254, "the publication `everything`");
    try_with("", 254, CONSENT);
    for command in ["run", "bench", "explore"] {
        site.expect(&format!("{command} ../t.yaml"), 254, "the publication `everything`");
    }
    let sent = "SELECT count(*) FROM pg_logical_slot_peek_binary_changes('subscriber', NULL, NULL, \
        'proto_version', '1', 'publication_names', 'everything')";
    assert_eq!(psql(sent), "0");
    try_with("settings: {database: other}", 0, "COMMIT");
    try_with(CONSENT, 0, "COMMIT");
    assert_ne!(psql(sent), "0");

    psql("DROP PUBLICATION everything; CREATE PUBLICATION part FOR TABLE tribunal_kv, TABLES IN SCHEMA bob");
    try_with("settings: {user: bob}", 254, "the publication `part`");
    try_with("sql: {schema: bob}", 254, "the publication `part`");
    try_with("", 0, "COMMIT");
    psql(
        "CREATE FUNCTION publish() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
          EXECUTE 'ALTER PUBLICATION part ADD TABLE ' ||
            (SELECT object_identity FROM pg_event_trigger_ddl_commands() WHERE object_type = 'table' LIMIT 1);
        END $$;
        CREATE EVENT TRIGGER publish ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION publish()",
    );
    try_with("", 254, "the publication `part`");
    psql("DROP EVENT TRIGGER publish; REVOKE SELECT ON pg_publication_tables FROM public");
    try_with("settings: {user: bob}", 254, "could not be checked");
    psql("DROP PUBLICATION part; SELECT pg_create_logical_replication_slot('feed', 'test_decoding')");
    try_with("", 254, "slot `feed`");
    try_with("settings: {database: other}", 0, "COMMIT");
    assert_eq!(psql("SELECT tablename FROM pg_tables WHERE tablename LIKE 'tribunal%'"), "tribunal_kv");
}

#[test]
fn a_mariadb_replica_keeps_replicating() {
    let Some(mut site) = Site::new("mariadb-install-db") else { return };
    site.serve(
        r#"own="--no-defaults --tmpdir=$PWD --innodb-log-file-size=16M"
        mariadb-install-db $own --datadir=$PWD/$PORT --skip-test-db --auth-root-authentication-method=normal
        cp -r $PORT $PORT2
        trap 'kill $servers; wait' TERM
        for port in $PORT $PORT2; do
          mariadbd $own --datadir=$PWD/$port --user="$(id -un)" --socket=socket --bind-address=127.0.0.1 --port=$port \
            --server-id=$port --log-bin=binlog --log-slave-updates --gtid-strict-mode &
          servers="$servers $!"
        done
        wait"#,
    );
    let [primary, replica] = site.ports;
    let query = |port: u16, sql: &str| {
        site.shell(&format!(
            r#"mariadb --no-defaults -h 127.0.0.1 -P {port} -u root -Nse "{sql}" 2>&1 || true"#
        ))
    };
    let replicates = |database: &str| {
        let position = query(primary, &format!("CREATE DATABASE {database}; SELECT @@gtid_binlog_pos"));
        assert_eq!(query(replica, &format!("SELECT MASTER_GTID_WAIT('{position}', 60)")), "0");
    };
    eventually("MariaDB", PATIENCE, || site.ports.iter().all(|port| query(*port, "SELECT 1") == "1"));
    let source = format!("MASTER_HOST = '127.0.0.1', MASTER_PORT = {primary}, MASTER_USER = 'root'");
    query(replica, &format!("CHANGE MASTER TO {source}, MASTER_USE_GTID = slave_pos; START SLAVE"));
    replicates("earlier");
    declare(&site, "mysql", "");
    site.expect("try ../t.yaml", 0, "COMMIT");
    site.declare(&format!("{{name: mysql, at: ['127.0.0.1:{primary}', '127.0.0.1:{replica}']}}"));
    site.expect("try ../t.yaml", 254, "is a replica that takes writes");
    query(replica, "SET GLOBAL read_only = ON");
    site.expect("try ../t.yaml", 0, "COMMIT");
    replicates("later");
}

#[test]
fn redis_is_not_filled_up() {
    let Some(mut site) = Site::new("redis-server") else { return };
    site.serve("exec redis-server --bind 127.0.0.1 --port $PORT --save '' --rename-command CONFIG SETUP");
    let cli = |command: &str| site.shell(&format!("redis-cli -p $PORT {command}"));
    let limit = |size: &str, policy: &str| {
        assert_eq!(cli(&format!("SETUP SET maxmemory {size} maxmemory-policy {policy}")), "OK");
    };
    cli("SET mine 1 EX 9999");
    declare(&site, "redis", "");
    for (size, policy, effect) in [
        ("8mb", "allkeys-lru", "evicts your keys"),
        ("8mb", "volatile-ttl", "evicts your keys"),
        ("1500kb", "noeviction", "rejects your writes"),
    ] {
        limit(size, policy);
        site.expect("try ../t.yaml", 254, effect);
        site.expect("run ../t.yaml", 254, CONSENT);
    }
    assert_eq!(cli("KEYS '*'"), "mine");
    cli("PERSIST mine");
    for (size, policy, more) in [
        ("0", "allkeys-lru", ""),
        ("1gb", "allkeys-lru", ""),
        ("8mb", "noeviction", ""),
        ("8mb", "volatile-ttl", ""),
        ("8mb", "allkeys-lru", CONSENT),
    ] {
        limit(size, policy);
        declare(&site, "redis", more);
        site.expect("try ../t.yaml", 0, "write");
    }
    declare(&site, "redis", "");
    cli("ACL SETUSER default -info");
    site.expect("try ../t.yaml", 0, "allow the account to run INFO");
}

#[test]
fn the_load_ends_before_etcd_reaches_its_quota() {
    let Some(mut site) = Site::new("etcd") else { return };
    site.serve(
        "exec etcd --listen-client-urls http://127.0.0.1:$PORT --advertise-client-urls http://127.0.0.1:$PORT \
         --listen-peer-urls http://127.0.0.1:$PORT2 --quota-backend-bytes 1150000",
    );
    declare(&site, "etcd", "");
    site.expect("run ../t.yaml --workload set --time-limit 2m", 2, "the load was ended early");
    site.expect("run ../t.yaml", 254, "`--quota-backend-bytes`");
    let put = r#"curl -sS --noproxy '*' -d '{"key": "MQ=="}' http://127.0.0.1:$PORT/v3/kv/put"#;
    assert!(site.shell(put).contains("revision"));
}
