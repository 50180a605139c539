//! Fills the gaps in a MySQL URL as the clients `mysql` and `mariadb` do: from option files, and then variables.

use super::{
    parameters::{Key, Meaning, meaning},
    sources::{Collected, Source, Surroundings},
};
use std::path::{Path, PathBuf};

/// Each with the parameter that it stands for.
const VARIABLES: [(&str, &str); 5] = [
    ("MYSQL_HOST", "host"),
    ("MARIADB_HOST", "host"),
    ("MYSQL_TCP_PORT", "port"),
    ("MYSQL_UNIX_PORT", "socket"),
    ("MYSQL_PWD", "password"),
];
const GROUPS: [&str; 5] = ["client", "mysql", "client-server", "client-mariadb", "mariadb-client"];
const SYSTEM_FILES: [&str; 2] = ["/etc/my.cnf", "/etc/mysql/my.cnf"];
/// How deep `!include` may nest, as in the clients.
const DEEPEST: usize = 10;

struct Entry {
    name: String,
    value: String,
    file: String,
}

pub(super) fn fill(all: &mut Collected, around: &dyn Surroundings) -> Result<(), String> {
    // It would take precedence over the files below.
    if let Some(path) = around.in_home(".mylogin.cnf").filter(|path| around.file(path).is_ok()) {
        let unread = format!("{} is encrypted, and is not read", path.display());
        match [Key::Host, Key::Port, Key::User].iter().all(|key| all.get(*key).is_some()) {
            true => all.notes.push(unread),
            false => all.refused.push(format!("{unread}: write the user, the host and the port in the URL")),
        }
    }
    let mut entries = Vec::new();
    for path in SYSTEM_FILES {
        read(all, around, path.as_ref(), 0, &mut entries)?;
    }
    // A distribution names the socket of the server that is also on the usual port.
    entries.retain(|entry| entry.name != "socket");
    let of_server = around.variable("MARIADB_HOME").or(around.variable("MYSQL_HOME"));
    for path in
        of_server.map(|home| Path::new(&home).join("my.cnf")).into_iter().chain(around.in_home(".my.cnf"))
    {
        read(all, around, &path, 0, &mut entries)?;
    }
    for Entry { name, value, file } in entries.iter().rev() {
        // Most options are about the client's terminal.
        let is_of_connection = match meaning(all.dialect, name, value) {
            Meaning::Sets(..) | Meaning::Unsupported(_) => true,
            Meaning::Unknown { .. } => name.starts_with("ssl") || name.starts_with("tls"),
            Meaning::Harmless => false,
        };
        if is_of_connection {
            all.add(if name == "ssl" { "use-ssl" } else { name }, value, Source::File, file);
        }
    }
    // Only recent versions of `mariadb` prefer the second.
    let hosts = around.variable("MYSQL_HOST").zip(around.variable("MARIADB_HOST"));
    if all.get(Key::Host).is_none() && hosts.is_some_and(|(first, second)| first != second) {
        all.refused.push("MYSQL_HOST and MARIADB_HOST differ: write the host in the URL".to_owned());
    }
    all.add_variables(around, &VARIABLES);
    Ok(())
}

/// Adds the options for clients in a file and in those that it includes.
fn read(
    all: &mut Collected,
    around: &dyn Surroundings,
    path: &Path,
    depth: usize,
    entries: &mut Vec<Entry>,
) -> Result<(), String> {
    let Some((text, mode)) = all.read(around, path).filter(|_| depth <= DEEPEST) else { return Ok(()) };
    let (file, suffix) =
        (path.display().to_string(), around.variable("MYSQL_GROUP_SUFFIX").unwrap_or_default());
    if mode & 0o002 != 0 && !text.is_empty() {
        all.notes.push(format!("{file} is not used, since anyone may write to it"));
        return Ok(());
    }
    let mut applies = None;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        let wrong = |why: &str| format!("{file}:{number}: {why}");
        if let Some(directive) = line.strip_prefix('!') {
            let (kind, place) = directive.trim_start().split_once(char::is_whitespace).unwrap_or_default();
            let mut files = vec![PathBuf::from(place.trim())];
            if kind == "includedir" {
                files = around.directory(&files[0]);
                files.retain(|file| file.extension().is_some_and(|it| it == "cnf"));
            } else if kind != "include" {
                return Err(wrong("write `!include FILE` or `!includedir DIRECTORY`"));
            }
            files.iter().try_for_each(|file| read(all, around, file, depth + 1, entries))?;
        } else if let Some(header) = line.strip_prefix('[') {
            let group = header.split_once(']').ok_or_else(|| wrong("the group has no `]`"))?.0.trim_end();
            let names = [Some(group), group.strip_suffix(&*suffix)];
            applies = Some(names.into_iter().flatten().any(|name| GROUPS.contains(&&*name.to_lowercase())));
        } else if !line.is_empty()
            && !line.starts_with(['#', ';'])
            && applies.ok_or_else(|| wrong("an option must follow a group such as [client], in UTF-8"))?
        {
            let (name, value) = option(without_comment(line));
            if !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-') {
                return Err(wrong("write NAME=VALUE"));
            }
            entries.push(Entry { name, value, file: file.clone() });
        }
    }
    Ok(())
}

fn without_comment(line: &str) -> &str {
    let (mut quote, mut is_escaped) = (None, false);
    for (at, character) in line.char_indices() {
        match (character, quote) {
            ('#', None) => return line[..at].trim_end(),
            ('\'' | '"', None) => quote = Some(character),
            (_, Some(open)) if open == character && !is_escaped => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && character == '\\' && !is_escaped;
    }
    line
}

/// The name and the value of an option. A flag has the value `1` or `0`.
fn option(line: &str) -> (String, String) {
    let (name, value) = line.split_once('=').map_or((line, None), |(name, value)| (name, Some(value.trim())));
    let name = name.trim().to_lowercase().replace('_', "-");
    let name = name.strip_prefix("loose-").unwrap_or(&name);
    let switches = [("skip-", "0"), ("disable-", "0"), ("enable-", "1")];
    let switched = switches.iter().find_map(|(prefix, value)| Some((name.strip_prefix(prefix)?, *value)));
    match (switched.filter(|(name, _)| name.starts_with("ssl")), value) {
        (Some((name, value)), _) => (name.to_owned(), value.to_owned()),
        (None, Some(value)) => (name.to_owned(), unescaped(value)),
        // A bare `password` asks at the terminal.
        (None, None) => (name.to_owned(), if name.starts_with("ssl") { "1" } else { "" }.to_owned()),
    }
}

fn unescaped(value: &str) -> String {
    let inner = ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
    let (mut out, mut characters) = (String::new(), inner.unwrap_or(value).chars());
    while let Some(character) = characters.next() {
        match (character == '\\').then(|| characters.next()).flatten() {
            None => out.push(character),
            Some('n') => out.push('\n'),
            Some('t') => out.push('\t'),
            Some('r') => out.push('\r'),
            Some('b') => out.push('\u{8}'),
            Some('s') => out.push(' '),
            Some(escaped @ ('"' | '\'' | '\\')) => out.push(escaped),
            Some(other) => out.extend(['\\', other]),
        }
    }
    out
}
