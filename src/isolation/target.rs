//! Decides which server is tested and how it is reached: by the URL, and where that has a gap, by what the
//! database's own client would use.

use super::{
    libpq, mysql_client,
    parameters::{Key, Meaning, Tls, meaning, normalized},
    sources::{Collected, Given, Source, Surroundings},
    tls_demand,
    url::{self, ENCODE, FORM},
};
use crate::{
    passwords,
    systems::sql::{Dialect, USUAL_DATABASE},
};
use std::{
    collections::BTreeMap,
    fmt,
    net::{IpAddr, Ipv6Addr},
};

const THE_URL: &str = "the URL";
const NO_SOCKETS: &str = "Unix sockets are not supported; give a host and a port";

/// Not `Debug`: it holds the password.
#[derive(Clone, PartialEq)]
pub(crate) struct Server {
    pub(crate) dialect: Dialect,
    /// `HOST:PORT` of each node.
    pub(crate) addresses: Vec<String>,
    /// Whether only the first of them that takes writes is used.
    pub(crate) needs_writer: bool,
    /// `user`, `database` and the certificate files, under their names in a test file.
    pub(crate) settings: BTreeMap<&'static str, String>,
    pub(crate) password: Option<String>,
    pub(crate) tls: Tls,
    pub(crate) schema: Option<String>,
    pub(crate) options: Option<String>,
    pub(crate) requires_channel_binding: bool,
    /// What did not come from the URL, and what is ignored.
    pub(crate) notes: Vec<String>,
}

impl fmt::Display for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.settings.get("user").map(|user| format!("{user}@")).unwrap_or_default();
        let database = self.settings.get("database").map(|name| format!("/{name}")).unwrap_or_default();
        write!(f, "{}://{user}{}{database}", self.dialect.name(), self.addresses.join(","))
    }
}

impl Server {
    /// All that decides where the test writes, with the defaults filled in.
    pub(crate) fn description(&self) -> String {
        let mut whole = self.clone();
        whole.settings.entry("user").or_insert(self.dialect.usual_user().to_owned());
        if self.dialect == Dialect::Postgres {
            whole.settings.entry("database").or_insert(USUAL_DATABASE.to_owned());
        }
        let tls = match self.tls {
            Tls::Off => "no TLS",
            Tls::Preferred => "unverified TLS if the server has it",
            Tls::Required => "unverified TLS",
            Tls::Issued => "TLS with a verified issuer",
            Tls::Verified => "verified TLS",
        };
        let parts = [
            Some(whole.to_string()),
            self.needs_writer.then(|| "the first host that takes writes".to_owned()),
            self.schema.as_ref().map(|schema| format!("schema {schema}")),
            self.options.as_ref().map(|options| format!("options {options}")),
            Some(tls.to_owned()),
            self.requires_channel_binding.then(|| "channel binding".to_owned()),
        ];
        Vec::from_iter(parts.into_iter().flatten()).join(", ")
    }
}

fn of_url(text: &str) -> Result<Collected, String> {
    let url = url::parse(text)?;
    let mut all = Collected::new(url.dialect);
    // The last value counts.
    for parameter in url.query.iter().rev() {
        let is_unknown =
            matches!(meaning(url.dialect, &parameter.name, &parameter.value), Meaning::Unknown { .. });
        if is_unknown && parameter.follows_password {
            return Err(format!(
                "the URL has an unknown parameter after `password`, which may be a part of it: {ENCODE}, or put \
                 `password` last"
            ));
        }
        all.add(&parameter.name, &parameter.value, Source::Url, THE_URL);
    }
    all.ignored.reverse();
    all.refused.reverse();
    url.parts.iter().for_each(|(name, value)| all.add(name, value, Source::Url, THE_URL));
    refuse_misplaced_password(&all)?;
    tls_demand::refuse_hidden_parameters(&url)?;
    tls_demand::reconcile_parameters(&url, &mut all);
    Ok(all)
}

/// Every value but the password may be printed, stored or sent to a server that logs it.
fn refuse_misplaced_password(all: &Collected) -> Result<(), String> {
    // A list of IPv6 addresses resembles a line of the password file. A host is printed only if it is valid.
    let is_exempt = |key: &Key| matches!(key, Key::Password | Key::Host | Key::Address);
    match all.given.iter().find(|(key, given)| !is_exempt(key) && passwords::are_misplaced_in(&given.value)) {
        Some((key, given)) => Err(misplaced_password(*key, given)),
        None => Ok(()),
    }
}

fn misplaced_password(key: Key, given: &Given) -> String {
    format!("the {} in {} seems to contain a password or a URL: {FORM}", key.described(), given.origin)
}

/// The name, the address to connect to and the port of each server.
fn hosts(all: &Collected) -> Result<Vec<[String; 3]>, String> {
    let list = |key| Vec::from_iter(all.get(key).into_iter().flat_map(|text| text.split(',')));
    let origin = |key| all.given.get(&key).map_or(THE_URL, |given| &given.origin);
    let (names, addresses, ports) = (list(Key::Host), list(Key::Address), list(Key::Port));
    let count = names.len().max(addresses.len());
    if count == 0 {
        let variable = if all.dialect == Dialect::Postgres { "PGHOST" } else { "MYSQL_HOST" };
        return Err(format!(
            "the URL has no valid host, and {variable} is not set (Unix sockets are not supported): {FORM}"
        ));
    }
    if ![0, 1, count].contains(&ports.len())
        || [&names, &addresses].iter().any(|it| ![0, count].contains(&it.len()))
    {
        return Err("the numbers of hosts, addresses and ports do not match".to_owned());
    }
    if let Some(origin) = all.overridden.get(&Key::Port).filter(|_| ports.contains(&"")) {
        return Err(format!(
            "the port in {origin} does not apply to several hosts: write the port of each in the URL"
        ));
    }
    let host = |at: usize| {
        let (name, own_port) =
            url::host_and_port(names.get(at).or(addresses.get(at)).copied().unwrap_or_default());
        let address = addresses.get(at).copied().filter(|it| !it.is_empty());
        if address.is_some_and(|address| address.parse::<IpAddr>().is_err()) {
            return Err(format!("the address in {} is not an IP address", origin(Key::Address)));
        }
        let address = address.unwrap_or(name);
        if address.starts_with(['/', '@']) {
            return Err(format!("the host in {}: {NO_SOCKETS}", origin(Key::Host)));
        }
        let is_name =
            !address.is_empty() && address.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
        let port = [own_port, ports.get(at).or(ports.first()).unwrap_or(&"").trim()]
            .into_iter()
            .find(|it| !it.is_empty());
        let port =
            port.map_or(Some(all.dialect.usual_port()), |port| port.parse().ok().filter(|port| *port > 0));
        let wrong = |key| match origin(key) {
            THE_URL => format!("the URL has no valid host and port: {FORM}, and {ENCODE}"),
            origin => format!("the {} in {origin} is not valid", Key::described(key)),
        };
        match (is_name || address.parse::<Ipv6Addr>().is_ok(), port) {
            (true, Some(port)) => Ok([name.to_owned(), address.to_owned(), port.to_string()]),
            (false, _) => Err(wrong(Key::Host)),
            (_, None) => Err(wrong(Key::Port)),
        }
    };
    (0..count).map(host).collect()
}

fn refuse(all: &mut Collected, key: Key, why: &str) {
    let origin = all.given.get(&key).map_or(THE_URL, |given| &given.origin);
    all.refused.push(format!("the {} in {origin}: {why}", key.described()));
}

/// The TLS mode that the parameters ask for, and whether they turn verification off.
fn requested_tls(all: &mut Collected) -> (Tls, bool) {
    let [mode, switch, verification] = [Key::TlsMode, Key::TlsSwitch, Key::Verification].map(|key| {
        let given = all.given.get(&key)?;
        let named = Tls::named(&given.value).map(|tls| (given.source, tls));
        if named.is_none() {
            refuse(all, key, "`sslmode` must be disable, prefer, require, verify-ca or verify-full");
        }
        named
    });
    let mode = mode.filter(|(source, _)| switch.is_none_or(|(other, _)| *source <= other));
    all.given.remove(&if mode.is_some() { Key::TlsSwitch } else { Key::TlsMode });
    match (mode.or(switch), verification) {
        (Some((_, Tls::Off)), _) => (Tls::Off, false),
        (Some((source, tls)), Some((other, Tls::Required)))
            if source == other && (mode.is_none() || tls <= Tls::Required) =>
        {
            (tls.min(Tls::Required), true)
        }
        (Some((_, tls)), Some((_, Tls::Required)) | None) => (tls, false),
        (None, Some((_, Tls::Required))) => (Tls::Preferred, true),
        (chosen, Some((_, verified))) => (chosen.map_or(verified, |(_, tls)| tls.max(verified)), false),
        (None, None) => (Tls::Preferred, false),
    }
}

/// Settles the TLS mode, and leaves only the certificate files that it uses.
fn tls(all: &mut Collected, around: &dyn Surroundings, requires_channel_binding: bool) -> Tls {
    const FILES: [Key; 3] = [Key::Ca, Key::Certificate, Key::Identity];
    let is_postgres = all.dialect == Dialect::Postgres;
    let has_client_key = all.get(Key::Identity).is_some()
        || is_postgres && libpq::usual_file(around, "postgresql.key").is_some();
    tls_demand::discard_weaker_modes(all, has_client_key);
    let (mut tls, skips_verification) = requested_tls(all);
    if tls == Tls::Off {
        let removed = FILES.map(|key| all.given.remove(&key));
        if requires_channel_binding || removed.iter().flatten().any(|given| given.source == Source::Url) {
            let key = if all.given.contains_key(&Key::TlsMode) { Key::TlsMode } else { Key::TlsSwitch };
            refuse(all, key, "it turns TLS off, but a certificate or channel binding needs it");
        }
        return tls;
    }
    if requires_channel_binding || FILES.iter().any(|key| all.given.contains_key(key)) {
        tls = tls.max(Tls::Required);
    }
    let add_usual = |all: &mut Collected, key, name| {
        if let Some(path) = libpq::usual_file(around, name).filter(|_| is_postgres) {
            all.given.entry(key).or_insert(Given { value: path.clone(), source: Source::File, origin: path });
        }
    };
    add_usual(all, Key::Certificate, "postgresql.crt");
    if all.given.contains_key(&Key::Certificate) {
        add_usual(all, Key::Identity, "postgresql.key");
    }
    // To Prisma, `sslcert` is the server's certificate.
    let has = FILES.map(|key| all.given.get(&key).map(|given| given.source));
    if has == [None, Some(Source::Url), None] {
        let certificate = all.given.remove(&Key::Certificate);
        all.given.extend(certificate.map(|given| (Key::Ca, given)));
        all.notes.push("`sslcert` has no `sslkey`, so it is taken for the certificate to trust".to_owned());
    }
    if skips_verification {
        all.given.remove(&Key::Ca);
    } else if all.given.contains_key(&Key::Ca) {
        tls = if tls == Tls::Issued { tls } else { Tls::Verified };
    } else if tls >= Tls::Required {
        add_usual(all, Key::Ca, "root.crt");
        tls = if all.given.contains_key(&Key::Ca) { tls.max(Tls::Issued) } else { tls };
    }
    if let Some(path) = libpq::usual_file(around, "root.crl").filter(|_| is_postgres && tls >= Tls::Issued) {
        all.refused.push(format!("{path}: revocation lists are not checked"));
    }
    // Any public CA issues certificates for other names.
    if tls == Tls::Issued && (!is_postgres || all.get(Key::Ca).is_none_or(|path| path == "system")) {
        all.notes.push("the certificate's name is verified too, not only its issuer".to_owned());
        return Tls::Verified;
    }
    tls
}

/// The schema of the table and the startup options.
fn schema_and_options(all: &Collected) -> (Option<String>, Option<String>) {
    let (options, path) = (all.get(Key::Options), all.get(Key::SearchPath));
    let of_options = options.and_then(libpq::only_search_path).and_then(libpq::single_schema);
    // A pooler may refuse or drop startup options, so they are sent only if they do more than name a schema.
    let mut sent = Vec::from_iter(options.filter(|_| of_options.is_none()).map(str::to_owned));
    let of_path = path.map_or(of_options, libpq::single_schema);
    let list = path.filter(|_| of_path.is_none());
    sent.extend(list.map(|list| format!("-csearch_path={}", list.replace('\\', r"\\").replace(' ', r"\ "))));
    (all.get(Key::Schema).map(str::to_owned).or(of_path), (!sent.is_empty()).then(|| sent.join(" ")))
}

/// Whether a value is one of `yes`, as opposed to one of `no`. Any other is refused.
fn choice(all: &mut Collected, key: Key, (yes, no): (&[&str], &[&str]), why: &str) -> bool {
    let Some(value) = all.get(key).map(normalized) else { return false };
    if !yes.contains(&&*value) && !no.contains(&&*value) {
        refuse(all, key, why);
    }
    yes.contains(&&*value)
}

fn notes(all: &Collected) -> Vec<String> {
    let mut by_origin = BTreeMap::<&str, Vec<&str>>::new();
    for (key, given) in
        all.given.iter().filter(|(key, given)| given.source != Source::Url && **key != Key::Socket)
    {
        by_origin.entry(&given.origin).or_default().push(key.described());
    }
    let taken =
        Vec::from_iter(by_origin.iter().map(|(origin, keys)| format!("{} from {origin}", keys.join(", "))));
    let lists = [
        ("not in the URL", taken.join("; ")),
        ("ignored, since the test does not depend on it", all.ignored.join(", ")),
    ];
    let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
    lists.map(|(title, list)| format!("{title}: {list}")).chain(all.notes.clone()).collect()
}

pub(crate) fn resolve(url: &str, around: &dyn Surroundings) -> Result<Server, String> {
    let mut all = of_url(url)?;
    let dialect = all.dialect;
    match dialect {
        Dialect::Postgres => libpq::fill(&mut all, around)?,
        Dialect::Mysql => mysql_client::fill(&mut all, around)?,
    }
    refuse_misplaced_password(&all)?;
    let hosts = hosts(&all).unwrap_or_else(|why| {
        all.refused.push(why);
        Vec::new()
    });
    // The client reaches `localhost` through its socket, behind which there may be another server.
    let is_local = hosts.iter().any(|[name, ..]| name == "localhost") && all.get(Key::Port).is_none();
    if all.given.get(&Key::Socket).is_some_and(|given| given.source == Source::Url || is_local) {
        refuse(&mut all, Key::Socket, NO_SOCKETS);
    }
    let roles: (&[_], &[_]) = (&["readwrite", "primary", "master", "preferprimary"], &["any"]);
    let needs_writer =
        choice(&mut all, Key::Role, roles, "the test must write, so it must be any, read-write or primary");
    let bindings: (&[_], &[_]) = (&["require"], &["prefer", "disable"]);
    let requires_channel_binding =
        choice(&mut all, Key::ChannelBinding, bindings, "it must be require, prefer or disable");
    let tls = tls(&mut all, around, requires_channel_binding);
    if tls == Tls::Verified && hosts.iter().any(|[name, address, _]| name != address) {
        refuse(&mut all, Key::Address, "the certificate can be verified only for the host that is contacted");
    }
    // The settings of a test are templates.
    let is_template = |given: &Given| given.value.contains("{{") && given.value.contains("env");
    let templates = Vec::from_iter(all.given.iter().filter(|it| is_template(it.1)).map(|it| *it.0));
    templates
        .into_iter()
        .for_each(|key| refuse(&mut all, key, "it must not look like the template `{{ env… }}`"));
    match &all.refused[..] {
        [] => {}
        [only] => return Err(only.clone()),
        several => {
            return Err(format!("the connection cannot be made as asked:\n  {}", several.join("\n  ")));
        }
    }
    if dialect == Dialect::Postgres {
        let database = all.get(Key::Database).unwrap_or(USUAL_DATABASE).to_owned();
        let user = all.get(Key::User).unwrap_or(dialect.usual_user()).to_owned();
        let logins = Vec::from_iter(hosts.iter().map(|[name, _, port]| [&**name, port, &database, &user]));
        libpq::add_password(&mut all, around, &logins)?;
    }
    // Some providers' names have a colon, but those accounts have a password too.
    for key in [Key::User, Key::Database].into_iter().filter(|_| all.get(Key::Password).is_none()) {
        if let Some(given) = all.given.get(&key).filter(|given| given.value.contains(':')) {
            return Err(misplaced_password(key, given));
        }
    }
    let (schema, options) = schema_and_options(&all);
    let keys = [
        ("user", Key::User),
        ("database", Key::Database),
        ("tls-ca", Key::Ca),
        ("tls-cert", Key::Certificate),
        ("tls-key", Key::Identity),
    ];
    let mut settings = BTreeMap::from_iter(
        keys.into_iter().filter_map(|(name, key)| Some((name, all.get(key)?.to_owned()))),
    );
    settings.retain(|name, value| (*name, &**value) != ("tls-ca", "system"));
    let address = |[_, host, port]: &[String; 3]| match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    };
    Ok(Server {
        dialect,
        addresses: hosts.iter().map(address).collect(),
        needs_writer,
        settings,
        password: all.get(Key::Password).map(str::to_owned),
        tls,
        schema,
        options,
        requires_channel_binding,
        notes: notes(&all),
    })
}

#[cfg(test)]
mod tests;
