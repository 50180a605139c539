//! The SQL client and the isolation table against real servers of both dialects.

use crate::secure::{
    CERTIFICATES, LOGIN, check_running,
    site::{PASSWORD, Site},
    started,
};

pub(crate) const AS_POSTGRES: &str = r#"if [ "$(id -u)" = 0 ]; then chown -R postgres .; as="setpriv --reuid postgres --regid postgres --init-groups"; fi"#;

/// `LEVEL VERDICT STRONGEST` for each level of the last table.
fn levels(site: &Site) -> String {
    site.shell(r#"jq -r '.levels[] | "\(.level) \(.valid) \(.strongest)"' "$(ls work/store/isolation/2*/isolation.json | tail -n 1)""#)
}

/// For each level of the last table, the anomalies of Hermitage that were not `not seen`.
fn hermitage(site: &Site) -> String {
    site.shell(
        r#"jq -r '.levels[] | .cells as $cells | "G0 G1a G1b G1c OTV PMP lost-update G-single G2-item G2" | split(" ")
        | map(select($cells[.] != "not seen")) | "[\(join(" "))]"' "$(ls work/store/isolation/2*/isolation.json | tail -n 1)""#,
    )
}

const OF_READ_COMMITTED: &str = "PMP lost-update G-single G2-item G2";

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
    site.expect(&format!("isolation {url} --budget 30s"), 0, "no tested level is weaker than documented");
    assert_eq!(
        levels(&site),
        "read uncommitted true read-committed\nread committed true read-committed\n\
         repeatable read true snapshot-isolation\nserializable true strict-serializable"
    );
    assert_eq!(hermitage(&site), format!("[{OF_READ_COMMITTED}]\n[{OF_READ_COMMITTED}]\n[G2-item G2]\n[]"));
    site.expect(
        &format!("isolation {url} --budget 3s --levels read-committed --claims read-committed=serializable"),
        1,
        "SELECT v FROM tribunal_demo WHERE k = 1; -- T1: no row",
    );

    let system = |more: &str| format!("{{name: pooled, at: ['127.0.0.1:{}'], {more}}}", site.ports[0]);
    site.declare(&system(
        "sql: {dialect: postgres, statements: {savepoint: CHECKPOINT s}}, settings: {user: alice}",
    ));
    site.expect("run ../t.yaml", 254, "exclude the form `savepoint`");
    site.declare(&system("sql: {dialect: postgres}, settings: {user: alice, isolation: repeatable read}"));
    site.expect("run ../t.yaml --workload predicate --keys 1 --clients 6 --claims serializable", 1, " G2");
    // An account that may not create a table uses the one that was made for it.
    site.declare(&system("sql: {dialect: postgres}, settings: {user: bob}"));
    site.expect("run ../t.yaml", 0, "tribunal_kv was used");
    site.expect(
        &format!("isolation {} --budget 2s --levels serializable", url.replace("alice", "bob")),
        2,
        "not tested",
    );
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
        |more: &str| format!("{variables} {more} isolation {url} --budget 6s --levels serializable");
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
fn started_mariadb() {
    started("mariadb-install-db", "mysql", &format!("user: alice, database: shop, {CERTIFICATES}"));
}

mod nightly {
    use super::*;

    #[test]
    fn corruption_is_an_anomaly_and_a_slow_statement_is_not_taken_for_a_blocked_one() {
        let Some(mut site) = Site::new("initdb") else { return };
        site.serve(&format!(
            r#"mkdir pg; cd pg; {AS_POSTGRES}
        $as initdb -D data -U postgres -A trust --no-sync
        exec $as postgres -D data -F -p $PORT -k ''"#
        ));
        let psql = |sql: &str| {
            site.write("script.sql", sql);
            site.shell(
                "for _ in $(seq 600); do pg_isready -qh localhost -p $PORT && break; sleep 0.1; done
            psql -h 127.0.0.1 -p $PORT -U postgres -v ON_ERROR_STOP=1 -f script.sql",
            )
        };
        psql(
        "CREATE FUNCTION attach() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN
          EXECUTE format('CREATE TRIGGER t BEFORE INSERT OR UPDATE ON %s FOR EACH ROW EXECUTE FUNCTION meddle()',
            (SELECT object_identity FROM pg_event_trigger_ddl_commands() WHERE object_type = 'table' LIMIT 1));
        END $$;
        CREATE EVENT TRIGGER attach ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION attach()",
    );
        let on_write = |condition: &str, action: &str| {
            psql(&format!(
                "CREATE OR REPLACE FUNCTION meddle() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            IF {condition} THEN {action}; END IF; RETURN NEW; END $$"
            ))
        };
        let declare = |more: &str| {
            site.declare(&format!(
                "{{name: db, at: ['127.0.0.1:{}'], sql: {{dialect: postgres, {more}}}}}",
                site.ports[0]
            ))
        };
        declare("");
        on_write("false", "NULL");
        psql("CREATE USER few CONNECTION LIMIT 5; GRANT CREATE ON SCHEMA public TO few");
        site.expect("run ../t.yaml --set user=few", 0, "VALID");
        on_write("NEW.k % 4 = 3", "RAISE 'bad page' USING ERRCODE = 'XX001'");
        site.expect("run ../t.yaml --time-limit 1s", 1, "reported corruption: XX001 bad page");
        on_write("NEW.k % 4 = 3", "NEW.v = 'junk'");
        site.expect("run ../t.yaml --time-limit 1s --workload predicate", 1, "Undecodable value");
        declare("statements: {read: 'SELECT v FROM {{ table }} WHERE k = {{ key }}'}");
        site.expect("run ../t.yaml", 254, "check `read` in `sql.statements`");
        site.expect("run ../t.yaml --workload predicate", 254, "does not use `read`");

        // The first schedule of G-single-predicate shows it only if the reader waits for this insert and its commit.
        on_write("NEW.v::text = '30'", "PERFORM pg_sleep(1.5)");
        let url = format!("postgres://postgres@127.0.0.1:{}/postgres", site.ports[0]);
        site.expect(&format!("isolation {url} --budget 6s --levels read-committed"), 0, "VALID");
        let variant = r#"jq -r '.levels[].schedules.seen[] | select(.anomaly == "G-single-predicate") | .variant' work/store/isolation/2*/isolation.json"#;
        assert_eq!(site.shell(variant), "insert, update, by primary key");
    }

    #[test]
    fn running_mariadb_with_tls_loses_updates_at_repeatable_read() {
        let Some(mut site) = Site::new("mariadb-install-db") else { return };
        site.serve(
            r#"own="--no-defaults --datadir=$PWD/db --tmpdir=$PWD --innodb-log-file-size=16M"
            mariadb-install-db $own --skip-test-db
            password=$(printf %s "$PASSWORD" | sed "s/'/''/g")
            printf '%s\n' 'FLUSH PRIVILEGES;' "CREATE USER alice IDENTIFIED BY '$password' REQUIRE X509;" 'CREATE USER bob;' \
              'GRANT ALL ON *.* TO alice, bob WITH GRANT OPTION;' 'CREATE DATABASE shop;' | mariadbd $own --user="$(id -un)" --bootstrap
            exec mariadbd $own --user="$(id -un)" --socket=socket --bind-address=127.0.0.1 --port=$PORT --innodb-flush-log-at-trx-commit=2 \
              --loose-innodb-snapshot-isolation=OFF --ssl-ca="$PWD/ca.pem" --ssl-cert="$PWD/cert.pem" --ssl-key="$PWD/key.pem""#,
        );
        let query = |sql: &str| {
            site.shell(&format!("mariadb --no-defaults -h 127.0.0.1 -P $PORT -u bob -Nse '{sql}'"))
        };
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
        assert_eq!(
            site.shell(&format!("HOME=$PWD {variables} mariadb -Nse 'SELECT current_user()'")),
            "bob@%"
        );
        let home = site.shell("pwd");
        site.expect(
            &format!(
                "HOME={home} {variables} isolation mysql:// --budget 16s --levels repeatable-read,serializable"
            ),
            1,
            "with TLS",
        );
        assert_eq!(
            levels(&site),
            "repeatable read false read-committed\nserializable true strict-serializable"
        );
        assert_eq!(hermitage(&site), format!("[{OF_READ_COMMITTED}]\n[]"));

        query(
            r#"INSTALL SONAME "auth_ed25519"; CREATE USER eve IDENTIFIED VIA ed25519 USING PASSWORD("apple");
            GRANT ALL ON shop.* TO eve; SET GLOBAL innodb_snapshot_isolation = ON"#,
        );
        let isolation =
            format!("isolation mysql://eve:apple@127.0.0.1:{}/shop --budget 3s --levels", site.ports[0]);
        site.expect(
            &format!("{isolation} repeatable-read --verbose"),
            1,
            "WHERE sk = 3 LOCK IN SHARE MODE; -- T1: 3",
        );
        // It has no transactions, and no manual says that it has.
        site.expect(
            &format!("{isolation} read-uncommitted --engine MyISAM"),
            2,
            "--claims read-uncommitted=MODEL",
        );
        assert_eq!(hermitage(&site), format!("[G0 G1a G1b G1c OTV {OF_READ_COMMITTED}]"));
        site.expect(&format!("{isolation} serializable --engine absent"), 254, "Unknown storage engine");
        assert_eq!((query("SHOW DATABASES"), query("SHOW TABLES FROM shop")), (before, String::new()));
    }
}
