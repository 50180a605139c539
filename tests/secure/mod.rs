//! Passwords, TLS and SQL against real servers, both started by the tester and already running.
//!
//! ```console
//! $ cargo test --test slow secure:: -- --test-threads 1
//! ```

mod side_effects;
mod site;
mod sql;

use crate::common;
use site::Site;

const LOGIN: &str = "user: alice, password-env: TRIBUNAL_PASSWORD";
const CERTIFICATES: &str = "tls-ca: ca.pem, tls-cert: cert.pem, tls-key: key.pem";

/// What holds for every server that requires a password and a client certificate. `system` is the
/// test's section, with `HOST` and `SETTINGS` to be filled in.
fn check_running(site: &Site, system: &str) {
    let declare = |host: &str, settings: &[&str]| {
        site.declare(
            &system
                .replace("HOST", &format!("{host}:{}", site.ports[0]))
                .replace("SETTINGS", &settings.join(", ")),
        );
    };
    declare("127.0.0.1", &[LOGIN, CERTIFICATES]);
    site.expect("run ../t.yaml", 255, "not valid for name");
    declare("localhost", &[LOGIN, "tls-ca: ca.pem"]);
    site.expect("run ../t.yaml", 255, "client certificate");
    declare("localhost", &[LOGIN, CERTIFICATES]);
    site.expect("run ../t.yaml --set tls-ca=../other-ca.pem", 255, "UnknownIssuer");
    site.expect("run ../t.yaml --set password=wrong$PASSWORD --repeat 2", 255, "rejected the login");
    site.expect("run ../t.yaml --set password=$PASSWORD --dry-run --json", 0, "password-env");
    site.expect("run ../t.yaml --set password=$PASSWORD", 0, "VALID");
    site.expect("run store/latest/test.yaml", 0, "VALID");
}

#[test]
fn running_postgres_with_scram_and_tls() {
    let Some(mut site) = Site::new("initdb") else { return };
    site.serve(
        r#"mkdir pg; cp *.pem pg; cd pg; chmod 600 key.pem; printf %s "$PASSWORD" > password
        if [ "$(id -u)" = 0 ]; then chown -R postgres .; as="setpriv --reuid postgres --regid postgres --init-groups"; fi
        $as initdb -D data -U alice -A scram-sha-256 --pwfile password --no-sync
        echo "CREATE DATABASE shop" | $as postgres --single -F -D data postgres
        echo "CREATE TABLE kv AS SELECT '1' AS k, 'mine' AS v" | $as postgres --single -F -D data shop
        printf 'local all all trust\nhostssl all all all scram-sha-256 clientcert=verify-ca\n' > data/pg_hba.conf
        exec $as postgres -D data -p $PORT -k "$PWD" -F -l --ssl_cert_file=../cert.pem --ssl_key_file=../key.pem --ssl_ca_file=../ca.pem"#,
    );
    check_running(&site, "{name: postgres, at: ['HOST'], settings: {database: shop, SETTINGS}}");
    site.expect("try ../t.yaml", 0, "'100'");
    site.expect("run ../t.yaml --set database=absent", 255, "does not exist");
    for setting in
        ["database: 'postgres://a:hunter2@db'", "user: 'a:hunter2@db'", "password-env: 'my hunter2!'"]
    {
        site.declare(&format!("{{name: postgres, settings: {{{setting}}}}}"));
        site.expect("run ../t.yaml --dry-run", 254, "password");
    }
    assert_eq!(site.shell(r#"psql -h "$PWD/pg" -p $PORT -U alice shop -Atc 'TABLE kv'"#), "1|mine");
    let tables = "SELECT tablename FROM pg_tables WHERE schemaname = 'public'";
    assert_eq!(site.shell(&format!(r#"psql -h "$PWD/pg" -p $PORT -U alice shop -Atc "{tables}""#)), "kv");
}

#[test]
fn running_https_service() {
    let Some(mut site) = Site::new("python3") else { return };
    site.write("https.py", include_str!("https.py"));
    site.serve(r#"exec python3 https.py $PORT "alice:$PASSWORD""#);
    check_running(
        &site,
        "{name: kv, at: ['https://HOST'], settings: {SETTINGS, route: moved}, write: {get: '/write/{{ key }}/{{ value }}'}, \
         read: {get: '/{{ settings.route }}/{{ key }}', value: body}}\nworkload: {mix: {cas: 0}}\nbounds: {set-up: 5s}",
    );
    site.expect("run ../t.yaml --set route=downgrade", 255, "https:// only");
}

/// Three nodes that replicate with passwords and TLS, of which one is killed and comes back.
fn started(program: &str, system: &str, settings: &str) -> Option<Site> {
    let site = Site::new(program)?;
    site.declare(&format!(
        "{{name: {system}, settings: {{{settings}}}}}\nbounds: {{set-up: 2m}}\n\
         nemesis: {{steps: [{{at: 1s, for: 1s, do: {{fault: kill, target: n2}}}}]}}"
    ));
    site.expect(
        "run ../t.yaml --nodes 3 --time-limit 12s --set tls=true --set password=$PASSWORD",
        0,
        "VALID",
    );
    Some(site)
}

#[test]
fn started_postgres() {
    let settings = format!("user: alice, database: shop, synchronous: 'on', {CERTIFICATES}");
    let Some(site) = started("initdb", "postgres", &settings) else { return };
    let rules = site.shell("find work -name pg_hba.conf -exec sort -u {} +");
    assert_eq!(rules, "hostssl all,replication alice 127.0.0.1/32 scram-sha-256 clientcert=verify-ca");
}

mod nightly {
    use super::*;

    #[test]
    fn started_redis() {
        // On a busy machine Sentinel would replace a healthy primary, which loses writes.
        let plain = "wait: 1, down-after: 60000";
        for settings in [plain, &format!("{plain}, user: alice, database: 1, {CERTIFICATES}")] {
            let Some(site) = started("redis-server", "redis", settings) else { return };
            assert_eq!(site.shell("grep -r '^user .* on .*nopass' work || true"), "");
        }
    }

    #[test]
    fn started_etcd() {
        for settings in ["", &format!("user: alice, {CERTIFICATES}")] {
            started("etcd", "etcd", settings);
        }
    }

    #[test]
    fn running_redis_with_a_password_and_tls() {
        let Some(mut site) = Site::new("redis-server") else { return };
        site.serve(
            r#"exec redis-server --bind 127.0.0.1 --tls-port $PORT --port $PORT2 --requirepass admin \
            --tls-cert-file cert.pem --tls-key-file key.pem --tls-ca-cert-file ca.pem"#,
        );
        let cli = |command: &str| site.shell(&format!("redis-cli -p $PORT2 -a admin -n 2 {command}"));
        cli(r#"ACL SETUSER alice on ">$PASSWORD" '~*' +@all -@dangerous"#);
        cli("SET 1 mine");
        check_running(&site, "{name: redis, at: ['HOST'], settings: {database: 2, SETTINGS}}");
        site.expect("run ../t.yaml -w append", 0, "VALID");
        assert_eq!(cli("KEYS '*' | grep -v ^tribunal:") + &cli("GET 1"), "1mine");
        assert_ne!(cli("DBSIZE"), "1");
        let [tls, plain] = site.ports;
        for (port, settings, error) in [
            (tls, "", "requires TLS"),
            (plain, CERTIFICATES, "TLS negotiation failed"),
            (plain, "", "requires a password"),
        ] {
            site.declare(&format!("{{name: redis, at: ['localhost:{port}'], settings: {{{settings}}}}}"));
            site.expect("run ../t.yaml", 255, error);
        }
    }

    #[test]
    fn running_etcd_with_a_password_and_tls() {
        let Some(mut site) = Site::new("etcd") else { return };
        site.serve(
            "exec etcd --listen-client-urls https://127.0.0.1:$PORT --advertise-client-urls https://localhost:$PORT \
             --listen-peer-urls http://127.0.0.1:$PORT2 --cert-file cert.pem --key-file key.pem --trusted-ca-file ca.pem",
        );
        let post = |path: &str, body: &str| {
            site.write("body", body);
            site.shell(&format!("curl -fsS --noproxy '*' --cacert ca.pem --cert cert.pem --key key.pem -d @body https://localhost:$PORT/v3/{path}"))
        };
        for name in ["root", "alice"] {
            post("kv/put", r#"{"key": "MQ==", "value": "bWluZQ=="}"#);
            post("auth/user/add", &serde_json::json!({"name": name, "password": site::PASSWORD}).to_string());
            post("auth/user/grant", &serde_json::json!({"user": name, "role": "root"}).to_string());
        }
        post("kv/compaction", r#"{"revision": 3}"#);
        post("auth/enable", "{}");
        check_running(&site, "{name: etcd, at: ['https://HOST'], settings: {SETTINGS}}");
        site.expect("run ../t.yaml -w watch", 0, "VALID");
    }
}
