//! Finds passwords in what a user has written, before anything has parsed it and knows them as secrets. Pure.

use hosts::secrets::names::{ENDING, HEADERS};
use regex::{Captures, Regex};
use std::sync::LazyLock;

const MASK: &str = "***";

struct Patterns {
    /// `SCHEME://USER:PASSWORD@`, up to the last `@` of the word.
    login: Regex,
    /// The beginning of `password=…` or `token: …`.
    assignment: Regex,
    /// The same, but not the address of a host with such a name, as in `token:8080`.
    value: Regex,
    /// An expression that takes a token from a response.
    response: Regex,
    /// The beginning of a URL, or of `host=… password=…`.
    connection: Regex,
    /// Any URL, `USER:PASSWORD@HOST`, a client's flag, a line of `.pgpass`, or a PEM key.
    misplaced: Regex,
}

static PATTERNS: LazyLock<Patterns> = LazyLock::new(|| {
    let regex = |pattern: &str| Regex::new(pattern).expect("the pattern is valid");
    Patterns {
        login: regex(r"(://[^ \t:/]*:)[^ \t]*@"),
        assignment: regex(&format!(r#"(?:{ENDING}|{HEADERS})["']?[ \t]*[=:][ \t]*"#)),
        value: regex(&format!(r#"{ENDING}["']?[ \t]*(?:=|:(?:$|[^0-9]|[0-9]{{1,5}}[^0-9,/]|[0-9]{{6}}))"#)),
        response: regex(r#"^["']?(?:body|headers|cookies)[.\[|]"#),
        connection: regex(concat!(
            r#"^[ \t"']*(?:(?i-u:(?:[a-z_]*url=)?["']?(?:jdbc:|r2dbc:|(?:postgres|mysql|mariadb)[a-z0-9+]*:/))"#,
            r"|[A-Za-z0-9+:]+://[^:/]*:(?s:.)*@",
            r"|(?i-u:host|hostaddr|server|port|user|uid|user id|username|dbname|database|password|pwd) ?=)",
        )),
        misplaced: regex(concat!(
            r"://|:(?s:.)*@|(?:^| )(?:-p[^ ]|--password )",
            r"|^[^:]+:(?:[0-9]+|\*):[^:]+:[^:]+:|PRIVATE KEY",
        )),
    }
});

/// Whether a text gives a password a value, as `password=…` and `mysql://user:…@host` do.
pub(crate) fn occur_in(text: &str) -> bool {
    PATTERNS.value.is_match(text) || PATTERNS.login.is_match(text)
}

/// Whether a value that should be a name or a path seems to hold a login or a key instead, even percent-encoded.
pub(crate) fn are_misplaced_in(value: &str) -> bool {
    let value = percent_encoding::percent_decode_str(value).decode_utf8_lossy();
    occur_in(&value) || PATTERNS.misplaced.is_match(&value)
}

/// Whether a text is meant as the URL or the connection string of a database, however malformed it is.
pub(crate) fn is_connection_string(text: &str) -> bool {
    PATTERNS.connection.is_match(text)
}

/// A line without its passwords. A template such as `{{ env.PASSWORD }}` is none, and stays.
pub(crate) fn masked(line: &str) -> String {
    masked_with(line, &mut |_| {})
}

/// A message about a line, without the passwords that it quotes from there.
pub(crate) fn masked_as_in(line: &str, mut message: String) -> String {
    masked_with(line, &mut |value| {
        let password = value.trim_matches([' ', '"', '\'']);
        if password.len() >= hosts::secrets::SHORTEST {
            message = message.replace(password, MASK);
        }
    });
    message
}

fn masked_with(line: &str, note: &mut dyn FnMut(&str)) -> String {
    let line = PATTERNS.login.replace_all(line, |found: &Captures<'_>| {
        note(found[0][found[1].len()..].trim_end_matches('@'));
        format!("{}{MASK}@", &found[1])
    });
    let (mut out, mut rest) = (String::new(), &*line);
    while let Some(found) = PATTERNS.assignment.find(rest) {
        out += &rest[..found.end()];
        rest = &rest[found.end()..];
        let end = match rest.chars().next() {
            Some(quote @ ('"' | '\'')) => {
                let is_end = |at: &usize| rest[at + 1..].trim_start().starts_with([',', '}']);
                rest.match_indices(quote).map(|(at, _)| at).skip(1).find(is_end).map(|at| at + 1)
            }
            // In a mapping on one line, a plain value has no comma.
            _ if out.contains('{') && found.as_str().contains(':') => rest.find([',', '}']),
            _ => None,
        };
        let (value, after) = rest.split_at(end.unwrap_or(rest.len()));
        let is_template = value.contains("{{") && rest.contains("}}");
        if value.is_empty() || is_template || PATTERNS.response.is_match(value) {
            out += value;
        } else {
            note(value);
            out += MASK;
        }
        rest = after;
    }
    out + rest
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_line_keeps_all_but_its_passwords() {
        for (line, expected) in [
            ("at: ['postgres://a:b@/?c@db/x']", "at: ['postgres://a:***@db/x']"),
            ("url=mysql://db/x?password=a&b c", "url=mysql://db/x?password=***"),
            ("{user: a, password: b c, tls: 1}", "{user: a, password: ***, tls: 1}"),
            (r#"{"password": "b, \"c", "tls": 1}"#, r#"{"password": ***, "tls": 1}"#),
            ("  password: b, c", "  password: ***"),
            (
                "{token: a, api-key: b, MYSQL_PWD: c, key: d}",
                "{token: ***, api-key: ***, MYSQL_PWD: ***, key: d}",
            ),
            ("  Authorization: Bearer a", "  Authorization: ***"),
        ] {
            assert_eq!(super::masked(line), expected);
        }
        for line in [
            "{password: '{{ env.P }}', password-env: P}",
            "at: [http://db:1/x]",
            "password:",
            "keep: {token: body.token}",
        ] {
            assert_eq!(super::masked(line), line);
        }
    }

    #[test]
    fn an_error_does_not_quote_the_password_of_its_line() {
        for (line, quoted, expected) in [
            ("headers: 'Authorization: Bearer abcd'", "Authorization: Bearer abcd", "Authorization: ***"),
            ("env: DB_PASSWORD=abcd", "DB_PASSWORD=abcd", "DB_PASSWORD=***"),
            ("  DB_PASSWORD: 'ab{{cd'", "ab{{cd", "***"),
            ("start: pg://me:abcd@db", "pg://me:abcd@db", "pg://me:***@db"),
        ] {
            assert_eq!(super::masked_as_in(line, format!("at `{quoted}`")), format!("at `{expected}`"));
        }
    }

    #[test]
    fn a_host_with_the_name_of_a_secret_is_no_password() {
        let found = ["auth-token:8080", "token=1", "password: 1", "pwd:hunter2"].map(super::occur_in);
        assert_eq!(found, [false, true, true, true]);
    }
}
