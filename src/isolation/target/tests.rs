//! URLs as providers and drivers write them, with the variables and files of the databases' own clients.

use super::*;
use std::{
    io,
    path::{Path, PathBuf},
};

/// Variables, and files by their absolute paths. A text that begins with `!open` is readable for all.
struct Fake<'a>(&'a [(&'a str, &'a str)]);

impl Surroundings for Fake<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        self.0.iter().chain(&[("HOME", "/h")]).find(|it| it.0 == name).map(|it| it.1.to_owned())
    }

    fn file(&self, path: &Path) -> io::Result<(String, u32)> {
        let text = self.variable(&path.to_string_lossy()).ok_or(io::ErrorKind::NotFound)?;
        Ok(text.strip_prefix("!open").map_or((text.clone(), 0o600), |text| (text.to_owned(), 0o644)))
    }

    fn directory(&self, path: &Path) -> Vec<PathBuf> {
        self.0.iter().map(|it| PathBuf::from(it.0)).filter(|it| it.parent() == Some(path)).collect()
    }
}

/// A URL, its surroundings, and what [`read`] makes of them.
type Case<'a> = (&'a str, &'a [(&'a str, &'a str)], &'a str);

/// The description and the password, or the error.
fn read(url: &str, around: &[(&str, &str)]) -> String {
    match resolve(url, &Fake(around)) {
        Ok(server) => {
            let text = server.description().replace(", unverified TLS if the server has it", "");
            text + &server.password.map(|password| format!(" <{password}>")).unwrap_or_default()
        }
        Err(error) => error,
    }
}

#[test]
fn urls_are_read_as_other_clients_write_them() {
    for (url, expected) in [
        ("postgres://db", "postgres://postgres@db:5432/postgres"),
        (" postgresql://a%40b:p%2F@s#s@db:1/shop\n", "postgres://a@b@db:1/shop <p/@s#s>"),
        ("postgresql+psycopg://u@[::1],b:2/?sslmode=disable", "postgres://u@[::1]:5432,b:2/postgres, no TLS"),
        ("postgresql+psycopg://u@/x?host=a:1&host=b:2", "postgres://u@a:1,b:2/x"),
        ("postgres://u@a:1/x?host=b&port=2&dbname=y&user=v", "postgres://v@b:2/y"),
        (
            "postgresql://u:p@db/x?sslmode=require&channel_binding=require&options=endpoint%3Dep-1",
            "postgres://u@db:5432/x, options endpoint=ep-1, unverified TLS, channel binding <p>",
        ),
        (
            "postgres://u.ref:p@db:6543/x?pgbouncer=true&connection_limit=1&schema=App",
            "postgres://u.ref@db:6543/x, schema App <p>",
        ),
        ("postgres://u@db/x?options=-csearch_path%3DApp", "postgres://u@db:5432/x, schema app"),
        (
            "postgres://u@db/x?options=-c+search_path%3Da,b",
            "postgres://u@db:5432/x, options -c search_path=a,b",
        ),
        (
            "jdbc:postgresql://db/x?currentSchema=a,%20b&loggerLevel=OFF",
            r"postgres://postgres@db:5432/x, options -csearch_path=a,\ b",
        ),
        (
            "jdbc:postgresql://db:1/x?user=u@db&password=p@q&ssl=true",
            "postgres://u@db@db:1/x, verified TLS <p@q>",
        ),
        (
            "jdbc:postgresql://db/x?ssl=true&sslfactory=org.postgresql.ssl.NonValidatingFactory",
            "postgres://postgres@db:5432/x, unverified TLS",
        ),
        (
            "postgres://db/x?sslmode=verify-ca&sslrootcert=a",
            "postgres://postgres@db:5432/x, TLS with a verified issuer",
        ),
        ("postgres://db/x?sslrootcert=system", "postgres://postgres@db:5432/x, verified TLS"),
        ("postgres://db/x?sslcert=ca.pem", "postgres://postgres@db:5432/x, verified TLS"),
        (
            "postgres://a,b/x?target_session_attrs=read-write",
            "postgres://postgres@a:5432,b:5432/x, the first host that takes writes",
        ),
        (
            "jdbc:mysql://db/x?user=u&password=p&sslMode=VERIFY_IDENTITY",
            "mysql://u@db:3306/x, verified TLS <p>",
        ),
        (
            "jdbc:mysql://db/x?useSSL=false&allowPublicKeyRetrieval=true&maxRows=1",
            "mysql://root@db:3306/x, no TLS",
        ),
        (
            "jdbc:mysql://db/x?useSSL=true&requireSSL=false&verifyServerCertificate=true",
            "mysql://root@db:3306/x, verified TLS",
        ),
        ("mysql://u@db/x?sslaccept=strict", "mysql://u@db:3306/x, verified TLS"),
        (r#"mysql://u@db/x?ssl={"rejectUnauthorized":true}"#, "mysql://u@db:3306/x, verified TLS"),
        (
            "mysql2://u@db:25060/x?ssl-mode=REQUIRED&pool=5&reconnect=true",
            "mysql://u@db:25060/x, unverified TLS",
        ),
        ("MariaDB+pymysql://root:@db?ssl_ca=ca.pem&charset=utf8mb4", "mysql://root@db:3306, verified TLS"),
    ] {
        assert_eq!(read(url, &[]), expected, "{url}");
    }
}

#[test]
fn a_wrong_url_is_refused_without_its_password() {
    for (url, why) in [
        ("u:hunter2@db", "not a URL"),
        ("host=db password=hunter2", "not a URL"),
        ("redis://u:hunter2@db", "not one of PostgreSQL or MySQL"),
        ("jdbc:tc:postgresql:15:///x?password=hunter2", "starts a container"),
        ("postgres://u:hunter2", "no valid host"),
        ("postgres://u:12/hunter2@db/x", "percent-encode"),
        ("postgres://u:12?hunter2@db/x", "percent-encode"),
        ("postgres://u:a@hunter2?user=b@db/x", "percent-encode"),
        ("postgres://u%3Ahunter2@db/x", "must not be percent-encoded"),
        ("postgres://db/x?password=a&hunter2=b", "after `password`"),
        ("postgres://db/x?user=u;password=hunter2", "seems to contain a password"),
        ("jdbc:mysql://db/x;password=hunter2", "parameters begin with `?`"),
        ("postgres:///shop", "no valid host"),
        ("postgres:///shop?host=/run/postgresql", "Unix sockets"),
        ("mysql://db/shop?unix_socket=/run/a", "Unix sockets"),
        ("mysql://db/shop?schema=a", "only to PostgreSQL"),
        ("postgres://u:hunter2@db?sslmode=maybe", "`sslmode` must be"),
        ("postgres://u:hunter2@db?sslmod=require", "`sslmod`"),
        ("postgres://db?sslmode=disable&channel_binding=require", "turns TLS off"),
        ("mysql://u:hunter2@db?ssl-mode=disabled&ssl-ca=a", "turns TLS off"),
    ] {
        let error = resolve(url, &Fake(&[])).err().unwrap();
        assert!(error.contains(why) && !error.contains("hunter2"), "{url}: {error}");
    }
    let error = read(
        "postgres://db?sslcrl=a&gssencmode=require&target_session_attrs=standby",
        &[("PGREQUIREAUTH", "md5")],
    );
    assert!(
        ["`sslcrl`", "`gssencmode`", "choice of host", "PGREQUIREAUTH"].iter().all(|it| error.contains(it)),
        "{error}"
    );
}

#[test]
fn libpq_fills_the_gaps() {
    let service = ("/h/.pg_service.conf", "[a]\nhost=other\n# note\n[b]\nhost=s\nport=7\n");
    let passwords = "# note\ndb:1:*:u:wrong\n*:5432:x:u:a\\:b\\\\c:rest\r\n*:*:*:*:any\n";
    let cases: &[Case<'_>] = &[
        (
            "postgres://",
            &[("PGHOST", "e"), ("PGPORT", "9"), ("PGUSER", "v"), ("PGDATABASE", "y")],
            "postgres://v@e:9/y",
        ),
        ("postgres://u@db:1/x", &[("PGHOST", "e"), ("PGPORT", "9"), ("PGUSER", "v")], "postgres://u@db:1/x"),
        (
            "postgres://u@db/x",
            &[("PGHOSTADDR", "::1"), ("PGSSLMODE", "require")],
            "postgres://u@[::1]:5432/x, unverified TLS",
        ),
        (
            "postgres://u@db/x?sslmode=disable",
            &[("PGSSLMODE", "verify-full"), ("PGSSLROOTCERT", "a")],
            "postgres://u@db:5432/x, no TLS",
        ),
        ("postgres://u@db/x?ssl=true", &[("PGSSLMODE", "disable")], "postgres://u@db:5432/x, verified TLS"),
        (
            "postgres://u@db/x?gssencmode=disable",
            &[("PGGSSENCMODE", "require"), ("PGOPTIONS", "-c search_path=s")],
            "postgres://u@db:5432/x, schema s",
        ),
        (
            "postgres://u@db/x?sslmode=require",
            &[("/h/.postgresql/root.crt", "")],
            "postgres://u@db:5432/x, TLS with a verified issuer",
        ),
        (
            "postgres:///x",
            &[service, ("PGSERVICE", "b"), ("PGPORT", "9"), ("PGUSER", "v")],
            "postgres://v@s:7/x",
        ),
        ("postgres://u@db/x", &[("/h/.pgpass", passwords)], r"postgres://u@db:5432/x <a:b\c>"),
        ("postgres://u@db/y", &[("PGPASSFILE", "/p"), ("/p", passwords)], "postgres://u@db:5432/y <any>"),
        (
            "postgres://u@db/x",
            &[("/h/.pgpass", passwords), ("PGPASSWORD", "e")],
            "postgres://u@db:5432/x <e>",
        ),
        ("postgres://u@db/x", &[("/h/.pgpass", "!open*:*:*:*:any")], "postgres://u@db:5432/x"),
    ];
    for (url, around, expected) in cases {
        assert_eq!(read(url, around), *expected, "{url} {around:?}");
    }
    let refusals: &[Case<'_>] = &[
        ("postgres://db?service=c", &[service], "no service file defines"),
        ("postgres://a,b", &[("PGPORT", "9")], "PGPORT does not apply"),
        ("postgres://db", &[("PGPORT", "x")], "the port in PGPORT is not valid"),
        ("postgres://db?sslmode=verify-full", &[("PGHOSTADDR", "::1")], "PGHOSTADDR"),
        ("postgres://u@db:1,db:2/x", &[("/h/.pgpass", passwords)], "one password for all hosts"),
    ];
    for (url, around, expected) in refusals {
        assert!(read(url, around).contains(expected), "{url}: {}", read(url, around));
    }
}

#[test]
fn the_mysql_client_fills_the_gaps() {
    let own = "[mysqld]\nport=1\n[client]\nuser = v # me\npassword=\"a#b\\sc\"\nport=7\n[mysql]\ndatabase=y\npager\n";
    let (own, system) =
        (("/h/.my.cnf", own), ("/etc/my.cnf", "[client]\nport=6\nsocket=/s\n!includedir /d\n"));
    let variables = [("MYSQL_HOST", "e"), ("MYSQL_TCP_PORT", "9"), ("MYSQL_PWD", "p")];
    let cases: &[Case<'_>] = &[
        ("mysql://", &variables, "mysql://root@e:9 <p>"),
        ("mysql://db", &[own, system, variables[1], variables[2]], "mysql://v@db:7/y <a#b c>"),
        ("mysql://u:q@db:2/x", &[own], "mysql://u@db:2/x <q>"),
        (
            "mysql://localhost",
            &[system, ("/d/a.cnf", "[CLIENT]\nloose_ssl"), ("/d/b.txt", "?")],
            "mysql://root@localhost:6, unverified TLS",
        ),
        (
            "mysql://db",
            &[("/h/.my.cnf", "[client]\nssl\nssl-verify-server-cert")],
            "mysql://root@db:3306, verified TLS",
        ),
        (
            "mysql://db",
            &[("/h/.my.cnf", "[client]\nssl\n[client_a]\nskip-ssl"), ("MYSQL_GROUP_SUFFIX", "_a")],
            "mysql://root@db:3306, no TLS",
        ),
        (
            "mysql://localhost",
            &[("MYSQL_UNIX_PORT", "/s")],
            "the socket in MYSQL_UNIX_PORT: Unix sockets are not supported; give a host and a port",
        ),
        (
            "mysql://db",
            &[("/h/.my.cnf", "[client]\nssl-crl=a")],
            "`ssl-crl` in /h/.my.cnf: revocation lists are not checked",
        ),
        ("mysql://db", &[("/h/.my.cnf", "[client]\npassword: hunter2")], "/h/.my.cnf:2: write NAME=VALUE"),
    ];
    for (url, around, expected) in cases {
        assert_eq!(read(url, around), *expected, "{url} {around:?}");
    }
}

#[test]
fn the_notes_say_what_came_from_elsewhere_and_what_is_ignored() {
    let server =
        resolve("postgres://db?connect_timeout=1&supa=a", &Fake(&[("PGPORT", "9"), ("PGPASSWORD", "p")]));
    assert_eq!(
        server.ok().unwrap().notes,
        [
            "not in the URL: password from PGPASSWORD; port from PGPORT",
            "ignored, since the test does not depend on it: `connect_timeout`, `supa`"
        ]
    );
}

#[test]
fn a_password_in_the_wrong_place_is_not_shown() {
    let shown = |url: &str, around: &[(&str, &str)]| match resolve(url, &Fake(around)) {
        Ok(server) => format!("{} {:?} {:?}", server.description(), server.settings, server.notes),
        Err(error) => error,
    };
    for value in [
        "postgres://u:hunter2@db/x",
        "postgres%3A%2F%2Fu%3Ahunter2%40db",
        "host=db password = hunter2",
        "Server=db;Pwd=hunter2",
        "u:hunter2@tcp(db:3306)/x",
        "db:5432:x:u:hunter2",
        "u -phunter2",
    ] {
        let mut all = Vec::new();
        for (variable, name) in libpq::VARIABLES {
            let service = format!("[s]\n{name}={value}");
            let options = format!("[client]\n{name}={value}");
            all.extend([
                shown("postgres://", &[(variable, value), ("PGHOST", "db")]),
                shown("postgres://?service=s", &[("/h/.pg_service.conf", &service), ("PGHOST", "db")]),
                shown("mysql://", &[("/h/.my.cnf", &options), ("MYSQL_HOST", "db")]),
                shown(&format!("postgres://db?{name}={value}"), &[]),
            ]);
        }
        assert_eq!(all.iter().find(|text| text.contains("hunter2")), None);
    }
    for variable in [("PGPASSFILE", "hunter2"), ("PGUSER", "u:hunter2")] {
        let text = shown("postgres://db", &[variable]);
        assert!(text.contains(variable.0) && !text.contains("hunter2"), "{text}");
    }
    let around = [("PGUSER", "IAM:u"), ("PGPASSWORD", "p"), ("PGDATABASE", "postgres://u:q@other")];
    assert_eq!(read("postgres://db/x", &around), "postgres://IAM:u@db:5432/x <p>");
}

#[test]
fn no_file_or_variable_weakens_the_tls_of_a_url() {
    let demands = "sslmode=require sslmode=verify-ca sslmode=verify-full ssl=true requireSSL=true sslaccept=strict \
        ssl_verify_identity=true verifyServerCertificate=true sslrootcert=a sslrootcert=system sslcert=a \
        sslcert=a&sslkey=b sslmode=require&sslrootcert=a useSSL=true&ssl_ca=a";
    let options =
        ["", "skip-ssl", "ssl", "ssl-mode=DISABLED", "ssl-mode=PREFERRED", "ssl-verify-server-cert=0"];
    let mut all = Vec::new();
    for first in options {
        all.extend(options.map(|second| ("mysql", "/h/.my.cnf", format!("[client]\n{first}\n{second}"))));
    }
    for mode in ["disable", "allow", "prefer", "require", "verify-ca"] {
        all.push(("postgres", "PGSSLMODE", mode.to_owned()));
        all.push(("postgres", "/h/.pg_service.conf", format!("[s]\nsslmode={mode}")));
    }
    for (scheme, name, text) in &all {
        for url in demands.split(' ').map(|demand| format!("{scheme}://db/x?{demand}")) {
            let tls =
                |around: &[(&str, &str)]| resolve(&url, &Fake(around)).map(|server| server.tls).unwrap();
            let around = [(*name, &**text), ("PGSERVICE", "s"), ("/etc/pg_service.conf", "[s]")];
            assert!(tls(&[]) >= Tls::Required && tls(&around) >= tls(&[]), "{url} with {text}");
        }
    }
}

#[test]
fn a_url_that_would_lose_its_own_tls_is_refused() {
    for (rest, expected) in [
        ("?application_name=ci?sslmode=verify-full", "contains another parameter"),
        ("?application_name=ci;sslaccept=strict", "contains another parameter"),
        ("?application_name=ci#ssl=true", "contains another parameter"),
        ("?application_name=ci%26sslmode%3Drequire", "contains another parameter"),
        ("?application_name=ci?port=1", "contains another parameter"),
        ("?connect_timeout=10sslmode=require", "contains another parameter"),
        ("?password=p?sslmode=require", "contains another parameter"),
        ("%3Fsslmode%3Drequire", "contains another parameter"),
        ("?sslmode=", "has no value"),
        ("?slmode=require", "`slmode`"),
        ("?sslmode=verify-full&sslmode=require", "keep one"),
        ("?ssl=true&sslmode=prefer", "keep one"),
        ("?requireSSL=true&useSSL=false", "keep one"),
        ("?sslmode=disable&sslaccept=strict", "keep one"),
        ("?sslaccept=strict&trustServerCertificate=true", "keep one"),
        ("?channel_binding=require&channel_binding=prefer", "keep one"),
        ("?sslmode=disable&sslmode=verify-full", ", verified TLS"),
        ("?ssl_verify_identity=true&ssl_verify_cert=true&ssl_ca=a", ", verified TLS"),
        ("?ssl=true&sslmode=require&application_name=a?b&password=c?db=e", ", unverified TLS <c?db=e>"),
    ] {
        let text = read(&format!("postgres://db/x{rest}"), &[]);
        assert!(text.contains(expected), "{rest}: {text}");
    }
}
