//! The SQL client and the isolation table against real servers of both dialects.

use crate::{
    CERTIFICATES, LOGIN, check_running,
    site::{PASSWORD, Site},
    started,
};

const AS_POSTGRES: &str = r#"if [ "$(id -u)" = 0 ]; then chown -R postgres .; as="setpriv --reuid postgres --regid postgres --init-groups"; fi"#;

/// `LEVEL VERDICT STRONGEST` for each level of the last table.
fn levels(site: &Site) -> String {
    site.shell(r#"jq -r '.levels[] | "\(.level) \(.valid) \(.strongest)"' "$(ls work/store/isolation/2*/isolation.json | tail -n 1)""#)
}

#[test]
fn postgres_behind_a_transaction_pooler_is_as_documented_and_left_as_it_was() {
    let Some(mut site) = Site::new("pgbouncer") else { return };
    site.serve(&format!(
        r#"mkdir pg; cd pg; echo '"alice" ""' > users; echo '"bob" ""' >> users
        printf '%s\n' '[databases]' "* = host=127.0.0.1 port=$PORT2" '[pgbouncer]' listen_addr=127.0.0.1 "listen_port=$PORT" \
          unix_socket_dir= auth_type=trust auth_file=users pool_mode=transaction default_pool_size=6 > pooler.ini
        {AS_POSTGRES}
        $as initdb -D data -U alice -A trust --no-sync
        printf '%s\n' 'CREATE USER bob' 'REVOKE CREATE ON SCHEMA public FROM public' \
          "CREATE TABLE tribunal_kv (k text PRIMARY KEY, v text)" "INSERT INTO tribunal_kv VALUES ('1', 'mine')" \
          'GRANT ALL ON tribunal_kv TO bob' | $as postgres --single -F -D data postgres
        $as pg_ctl start -w -D data -o "-F -p $PORT2 -k ''"
        trap 'kill $pooler; $as pg_ctl stop -D data -m fast' TERM
        $as pgbouncer pooler.ini & pooler=$!
        wait $pooler"#
    ));
    let url = format!("postgres://alice@127.0.0.1:{}/postgres", site.ports[0]);
    site.expect(&format!("isolation {url} --budget 20s"), 0, "no level is weaker than documented");
    assert_eq!(
        levels(&site),
        "read uncommitted true read-committed\nread committed true read-committed\n\
         repeatable read true snapshot-isolation\nserializable true strict-serializable"
    );
    site.expect(
        &format!("isolation {url} --budget 5s --levels read-committed --claims read-committed=serializable"),
        1,
        "SQL, in the order in which it was sent",
    );

    let system = |more: &str| format!("{{name: pooled, at: ['127.0.0.1:{}'], {more}}}", site.ports[0]);
    site.declare(&system(
        "sql: {dialect: postgres, statements: {savepoint: CHECKPOINT s}}, settings: {user: alice}",
    ));
    site.expect("run ../t.yaml", 254, "exclude the form `savepoint`");
    // An account that may not create a table uses the one that was made for it.
    site.declare(&system("sql: {dialect: postgres}, settings: {user: bob}"));
    site.expect("run ../t.yaml", 0, "tribunal_kv was used");
    let left = "SELECT (SELECT string_agg(tablename, ',') FROM pg_tables WHERE schemaname = 'public'), * FROM tribunal_kv";
    assert_eq!(
        site.shell(&format!("psql -h 127.0.0.1 -p $PORT -U alice postgres -Atc \"{left}\"")),
        "tribunal_kv|1|mine"
    );
}

#[test]
fn isolation_reaches_the_server_and_the_schema_that_psql_does() {
    let Some(mut site) = Site::new("initdb") else { return };
    site.serve(&format!(
        r#"mkdir pg; cp cert.pem key.pem pg; cd pg; chmod 600 key.pem; printf %s "$PASSWORD" > password
        {AS_POSTGRES}
        $as initdb -D data -U alice -A scram-sha-256 --pwfile password --no-sync
        printf '%s\n' 'DROP SCHEMA public' 'CREATE SCHEMA app' | $as postgres --single -F -D data postgres
        exec $as postgres -D data -F -p $PORT -k '' -c ssl=on -c ssl_cert_file=../cert.pem -c ssl_key_file=../key.pem"#
    ));
    let port = site.ports[0];
    site.write(".pgpass", &format!("*:1:*:*:wrong\n*:{port}:*:alice:{}\n", PASSWORD.replace(':', "\\:")));
    site.write(
        ".pg_service.conf",
        "[shop]\nhost=127.0.0.1\nuser=alice\ndbname=postgres\nsslrootcert=../ca.pem\n",
    );
    let variables = format!("HOME=.. PGSERVICE=shop PGUSER=bob PGPORT={port}");
    let url = "postgres://?channel_binding=require&target_session_attrs=primary&options=-csearch_path%3Dapp";
    let psql = |mode: &str, sql: &str| {
        site.shell(&format!(
            "chmod 600 .pgpass; cd work; for _ in $(seq 600); do pg_isready -qh localhost -p $PORT && break; sleep 0.1; done
            {variables} PGSSLMODE={mode} psql -wAt '{url}' -c '{sql}' 2>&1 || true"
        ))
    };
    let isolation =
        |more: &str| format!("{variables} {more} isolation {url} --budget 3s --levels serializable");
    assert_eq!(psql("verify-ca", "SELECT user, current_schema"), "alice|app");
    let target = format!(
        "target: postgres://alice@127.0.0.1:{port}/postgres, the first host that takes writes, schema app"
    );
    site.expect(&isolation("PGSSLMODE=verify-ca"), 0, &target);
    assert_eq!(psql("verify-ca", r"SELECT count(*) FROM pg_tables WHERE schemaname = current_schema"), "0");
    assert!(psql("verify-full", "SELECT 1").contains("does not match host name"));
    site.expect(&isolation("PGSSLMODE=verify-full"), 255, "issued by a CA in `sslrootcert`");
    site.expect(
        &isolation("PGSSLMODE=verify-ca PGPASSFILE=none"),
        255,
        "give the password in the URL, PGPASSWORD",
    );
}

#[test]
fn running_mariadb_with_tls_loses_updates_at_repeatable_read() {
    let Some(mut site) = Site::new("mariadb-install-db") else { return };
    site.serve(
        r#"own="--no-defaults --datadir=$PWD/db --tmpdir=$PWD --innodb-log-file-size=16M"
        mariadb-install-db $own --skip-test-db
        password=$(printf %s "$PASSWORD" | sed "s/'/''/g")
        printf '%s\n' 'FLUSH PRIVILEGES;' "CREATE USER alice IDENTIFIED BY '$password' REQUIRE X509;" 'CREATE USER bob;' \
          'GRANT ALL ON *.* TO alice, bob;' 'CREATE DATABASE shop;' | mariadbd $own --user="$(id -un)" --bootstrap
        exec mariadbd $own --user="$(id -un)" --socket=socket --bind-address=127.0.0.1 --port=$PORT --innodb-flush-log-at-trx-commit=2 \
          --loose-innodb-snapshot-isolation=OFF --ssl-ca="$PWD/ca.pem" --ssl-cert="$PWD/cert.pem" --ssl-key="$PWD/key.pem""#,
    );
    let query =
        |sql: &str| site.shell(&format!("mariadb --no-defaults -h 127.0.0.1 -P $PORT -u bob -Nse '{sql}'"));
    let before = query("SHOW DATABASES");
    check_running(&site, "{name: mysql, at: ['HOST'], settings: {database: shop, SETTINGS}}");
    site.declare(&format!(
        "{{name: mysql, at: ['localhost:{}'], settings: {{{LOGIN}, {CERTIFICATES}}}}}",
        site.ports[0]
    ));
    site.expect("try ../t.yaml", 0, "START TRANSACTION");
    // Both clients prefer the option file to the variable.
    site.write(".my.cnf", &format!("[client]\nuser = bob # me\nport={}\n", site.ports[0]));
    let variables = "MYSQL_HOST=127.0.0.1 MYSQL_TCP_PORT=1";
    assert_eq!(site.shell(&format!("HOME=$PWD {variables} mariadb -Nse 'SELECT current_user()'")), "bob@%");
    let home = site.shell("pwd");
    site.expect(
        &format!(
            "HOME={home} {variables} isolation mysql:// --budget 12s --levels repeatable-read,serializable"
        ),
        1,
        "with TLS",
    );
    assert_eq!(levels(&site), "repeatable read false read-committed\nserializable true strict-serializable");
    assert_eq!((query("SHOW DATABASES"), query("SHOW TABLES FROM shop")), (before, String::new()));
}

#[test]
fn started_mariadb() {
    started("mariadb-install-db", "mysql", &format!("user: alice, database: shop, {CERTIFICATES}"));
}
