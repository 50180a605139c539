//! Splits the connection URL of a SQL server into parameters. Pure.
//!
//! No error quotes the URL. Where a part of a password may have been taken for a host, a database or a parameter,
//! the URL is refused, since those are printed and contacted.

use crate::systems::sql::Dialect;
use percent_encoding::percent_decode_str;

pub(super) const FORM: &str = "write postgres://USER:PASSWORD@HOST:PORT/DATABASE or mysql://…";
pub(super) const ENCODE: &str = "percent-encode `/`, `?`, `&` and `@` in a password";

/// Not `Debug`: it holds the password.
pub(super) struct Url {
    pub(super) dialect: Dialect,
    /// What precedes the query, under libpq's names. Several hosts and ports have commas between them.
    pub(super) parts: [(&'static str, String); 5],
    pub(super) query: Vec<Parameter>,
}

pub(super) struct Parameter {
    pub(super) name: String,
    pub(super) value: String,
    /// Whether it follows `password=`, and so may be the rest of a password with `&` in it.
    pub(super) follows_password: bool,
}

fn decoded(text: &str) -> Result<String, String> {
    let text =
        percent_decode_str(text).decode_utf8().map_err(|_| "the URL encodes text that is not UTF-8")?;
    Ok(text.into_owned())
}

fn dialect(scheme: &str) -> Result<Dialect, String> {
    let scheme = scheme.to_lowercase();
    let wrappers = ["jdbc:", "r2dbc:", "aws-wrapper:"];
    let scheme = wrappers.iter().fold(&*scheme, |scheme, it| scheme.strip_prefix(it).unwrap_or(scheme));
    if scheme.split('+').skip(1).any(|driver| driver.contains("ssl") || driver.contains("tls")) {
        return Err("the URL's scheme cannot ask for TLS: use the parameter `sslmode`".to_owned());
    }
    // SQLAlchemy names a driver after a plus sign.
    match scheme.split('+').next().unwrap_or_default() {
        "postgres" | "postgresql" | "postgis" | "pgsql" => Ok(Dialect::Postgres),
        "mysql" | "mysql2" | "trilogy" | "mariadb" => Ok(Dialect::Mysql),
        scheme if scheme.starts_with("tc:") => {
            Err("a `jdbc:tc:` URL starts a container; give the URL of the running one, from getJdbcUrl()"
                .to_owned())
        }
        _ => Err(format!("the URL is not one of PostgreSQL or MySQL: {FORM}")),
    }
}

/// The host of `HOST:PORT` without the brackets of an IPv6 address, and the port, which may be empty.
pub(super) fn host_and_port(address: &str) -> (&str, &str) {
    match address.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((host, port)) => (host, port.strip_prefix(':').unwrap_or(port)),
        None if address.parse::<std::net::Ipv6Addr>().is_ok() => (address, ""),
        None => address.split_once(':').unwrap_or((address, "")),
    }
}

fn parameters(query: &str) -> Result<Vec<Parameter>, String> {
    let (mut all, mut follows_password) = (Vec::<Parameter>::new(), false);
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    for pair in query.split('&').filter(|it| !it.is_empty()) {
        let Some((name, value)) = pair.split_once('=').filter(|(name, _)| is_name(name)) else {
            return Err(format!("a parameter of the URL is not NAME=VALUE: {ENCODE}"));
        };
        // JDBC and SQLAlchemy write a space as a plus sign, and libpq does not.
        let value = decoded(&if name == "options" {
            value.replace("-c+", "-c ").replace("+-", " -")
        } else {
            value.to_owned()
        })?;
        // SQLAlchemy repeats `host` for the servers of a cluster.
        match all.iter_mut().find(|it| it.name == name && name == "host" && value.contains(':')) {
            Some(earlier) if !follows_password => earlier.value += &format!(",{value}"),
            _ => all.push(Parameter { name: name.to_owned(), value, follows_password }),
        }
        follows_password |= hosts::secrets::names::may_be_password(name) && name != "passfile";
    }
    Ok(all)
}

pub(super) fn parse(url: &str) -> Result<Url, String> {
    let (scheme, rest) = url.trim().split_once("://").ok_or(format!("this is not a URL: {FORM}"))?;
    let dialect = dialect(scheme)?;
    let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (authority, database) = rest.split_once('/').unwrap_or((rest, ""));
    let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = login.split_once(':').unwrap_or((login, ""));
    // In `?user=app@server`, the `@` cannot be the end of a password that began before the host.
    let may_have_at = |pair: &str| {
        let is_login =
            pair.starts_with("password=") || pair.starts_with("user=") && !pair.contains(['/', ':']);
        !authority.contains(':') || is_login && !login.contains(':') && rest.contains('/')
    };
    if database.contains('@') || query.split('&').any(|pair| pair.contains('@') && !may_have_at(pair)) {
        return Err(format!("the URL has `@` after its host: {ENCODE}, and `@` elsewhere"));
    }
    let has_parameters = [user, hosts, database].iter().any(|part| part.contains([';', '&', '=']));
    if has_parameters || database.contains(':') || user.contains(char::is_whitespace) {
        return Err(format!(
            "the URL's user, host or database has a character that must be percent-encoded; parameters begin with `?` \
             and have `&` between them: {FORM}"
        ));
    }
    let user = decoded(user)?;
    if user.contains(':') && !login.contains(':') {
        return Err("the `:` between the URL's user and password must not be percent-encoded".to_owned());
    }
    let (hosts, ports): (Vec<&str>, Vec<&str>) = hosts.split(',').map(host_and_port).unzip();
    let parts = [
        ("user", user),
        ("password", decoded(password)?),
        ("host", decoded(&hosts.join(","))?),
        ("port", ports.join(",")),
        ("dbname", decoded(database)?),
    ];
    Ok(Url { dialect, parts, query: parameters(query)? })
}
