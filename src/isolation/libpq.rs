//! Fills the gaps in a PostgreSQL URL as libpq does: from the service file, the variables and the password file.

use super::{
    parameters::Key,
    sources::{Collected, Given, Source, Surroundings},
};
use std::path::{Path, PathBuf};

/// Each with the parameter that it stands for.
pub(super) const VARIABLES: [(&str, &str); 22] = [
    ("PGHOST", "host"),
    ("PGHOSTADDR", "hostaddr"),
    ("PGPORT", "port"),
    ("PGDATABASE", "dbname"),
    ("PGUSER", "user"),
    ("PGPASSWORD", "password"),
    ("PGPASSFILE", "passfile"),
    ("PGOPTIONS", "options"),
    ("PGTARGETSESSIONATTRS", "target_session_attrs"),
    ("PGCHANNELBINDING", "channel_binding"),
    ("PGREQUIREAUTH", "require_auth"),
    ("PGSSLMODE", "sslmode"),
    ("PGREQUIRESSL", "requiressl"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLCERT", "sslcert"),
    ("PGSSLKEY", "sslkey"),
    ("PGSSLCERTMODE", "sslcertmode"),
    ("PGSSLCRL", "sslcrl"),
    ("PGSSLCRLDIR", "sslcrldir"),
    ("PGSSLMINPROTOCOLVERSION", "ssl_min_protocol_version"),
    ("PGSSLMAXPROTOCOLVERSION", "ssl_max_protocol_version"),
    ("PGGSSENCMODE", "gssencmode"),
];
/// Where Debian and other distributions have the system's service file.
const SYSTEM_DIRECTORIES: [&str; 3] = ["/etc/postgresql-common", "/etc/sysconfig/pgsql", "/etc"];

pub(super) fn fill(all: &mut Collected, around: &dyn Surroundings) -> Result<(), String> {
    all.add_variables(around, &[("PGSERVICE", "service")]);
    if let Some(service) = all.get(Key::Service).map(str::to_owned) {
        add_service(all, around, &service)?;
    }
    all.add_variables(around, &VARIABLES);
    Ok(())
}

fn add_service(all: &mut Collected, around: &dyn Surroundings, service: &str) -> Result<(), String> {
    let own = around.variable("PGSERVICEFILE").map(PathBuf::from);
    if let Some(Err(error)) = own.as_ref().map(|path| around.file(path)) {
        return Err(format!("cannot read the file in PGSERVICEFILE: {error}"));
    }
    let directories =
        around.variable("PGSYSCONFDIR").map_or(SYSTEM_DIRECTORIES.map(String::from).into(), |it| vec![it]);
    let shared = directories.iter().map(|directory| Path::new(directory).join("pg_service.conf"));
    for path in own.or(around.in_home(".pg_service.conf")).into_iter().chain(shared) {
        let Some((text, _)) = all.read(around, &path) else { continue };
        let mut lines = (1..).zip(text.lines().map(str::trim));
        if !lines.any(|(_, line)| line.starts_with(&format!("[{service}]"))) {
            continue;
        }
        let origin = path.display().to_string();
        for (number, line) in lines.take_while(|(_, line)| !line.starts_with('[')) {
            let is_name = |name: &str| name.chars().all(|c| c.is_ascii_lowercase() || c == '_');
            match line.split_once('=').filter(|(name, _)| is_name(name) && *name != "service") {
                _ if line.is_empty() || line.starts_with('#') => {}
                Some((name, value)) => all.add(name, value, Source::File, &origin),
                None => {
                    return Err(format!("{origin}:{number}: write NAME=VALUE, without spaces around `=`"));
                }
            }
        }
        return Ok(());
    }
    let origin = all.given.get(&Key::Service).map_or("", |given| &given.origin);
    Err(format!("no service file defines the service in {origin}; see ~/.pg_service.conf or PGSERVICEFILE"))
}

/// The fields of a line of the password file. The second of each pair says whether the field is a bare `*`.
fn fields(line: &str) -> Vec<(String, bool)> {
    let (mut all, mut field, mut is_escaped, mut characters) =
        (Vec::new(), String::new(), false, line.chars());
    loop {
        match characters.next() {
            Some('\\') => {
                field.push(characters.next().unwrap_or('\\'));
                is_escaped = true;
            }
            Some(character) if character != ':' => field.push(character),
            end => {
                let is_any = field == "*" && !is_escaped;
                all.push((std::mem::take(&mut field), is_any));
                is_escaped = false;
                if end.is_none() {
                    return all;
                }
            }
        }
    }
}

/// Takes the password from the password file, if there is none yet. `logins` has the host, the port, the
/// database and the user for each server.
pub(super) fn add_password(
    all: &mut Collected,
    around: &dyn Surroundings,
    logins: &[[&str; 4]],
) -> Result<(), String> {
    let path = all.get(Key::PasswordFile).map(PathBuf::from).or(around.in_home(".pgpass"));
    let Some(path) = path.filter(|_| all.get(Key::Password).is_none()) else { return Ok(()) };
    let origin = path.display().to_string();
    let Some((text, mode)) = all.read(around, &path) else {
        all.notes.extend(
            all.given
                .remove(&Key::PasswordFile)
                // What names no file may be the password itself.
                .map(|given| format!("the password file in {} cannot be read", given.origin)),
        );
        return Ok(());
    };
    if mode & 0o077 != 0 {
        all.notes.push(format!("{origin} is not used, since others have access to it; `chmod 600` it"));
        return Ok(());
    }
    let lines = Vec::from_iter(text.lines().filter(|line| !line.starts_with('#')).map(fields));
    let password = |login: &[&str; 4]| {
        let fits = |line: &&Vec<(String, bool)>| {
            line.len() > 4
                && line.iter().zip(login).all(|((field, is_any), wanted)| *is_any || field == wanted)
        };
        lines.iter().find(fits).map(|line| line[4].0.clone()).filter(|password| !password.is_empty())
    };
    let mut passwords = Vec::from_iter(logins.iter().map(password));
    passwords.dedup();
    match (passwords.pop().flatten(), passwords.is_empty()) {
        (_, false) => {
            return Err(format!("{origin} does not have one password for all hosts, which a test needs"));
        }
        (Some(value), _) => {
            drop(all.given.insert(Key::Password, Given { value, source: Source::File, origin }))
        }
        (None, _) => all.notes.push(format!("{origin} has no line for this host, port, database and user")),
    }
    Ok(())
}

/// A file in `~/.postgresql` that libpq uses by default, if it exists.
pub(super) fn usual_file(around: &dyn Surroundings, name: &str) -> Option<String> {
    let path = around.in_home(".postgresql")?.join(name);
    around.file(&path).is_ok().then(|| path.display().to_string())
}

/// The schema that a `search_path` of one element names.
pub(super) fn single_schema(path: &str) -> Option<String> {
    let path = path.trim();
    let is_plain = |c: char| c.is_alphanumeric() || "_-".contains(c);
    match path.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(name) => {
            (!name.is_empty() && !name.contains(['"', '\\']) && name != "$user").then(|| name.to_owned())
        }
        None => (!path.is_empty() && path.chars().all(is_plain)).then(|| path.to_ascii_lowercase()),
    }
}

/// The `search_path` that `options` set, if they do nothing else.
pub(super) fn only_search_path(options: &str) -> Option<&str> {
    let options = options.trim();
    let setting = options.strip_prefix("--").or(options.strip_prefix("-c"))?.trim_start();
    let path = setting.strip_prefix("search_path=").or(setting.strip_prefix("search-path="))?;
    (!path.contains(char::is_whitespace)).then_some(path)
}
