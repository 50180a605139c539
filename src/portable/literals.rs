//! Finds the passwords and tokens that a text spells out, by the names and the syntax around them. Pure.

use super::{kinds, references::regex};
use crate::sort::CompactSort;
use hosts::secrets::names::ENDING as NAME;
use regex::{Captures, Match, Regex};
use std::{cmp::Reverse, path::Path, sync::LazyLock};

/// Defaults that a server may have built in, and words that are no password.
pub(super) const PUBLIC: &str =
    "postgres mysql root admin guest minioadmin password test true false yes no null none";

const QUOTED: &str = r#"[br]?(?:"(?<double>[^"\n]+)"|'(?<single>[^'\n]+)')"#;
const BARE: &str = r#"(?<bare>[^ \t\r\n"',;&\\\]})]+)"#;
/// What stands between two words of a command, also in a list of YAML, JSON or Python.
const NEXT_WORD: &str = r#"["']?(?:,[ \t\r\n]*| +(?:\\\n *)?|\r?\n *- +)"#;

/// Whether a value is unlikely to also stand for something else.
pub(super) fn is_distinctive(value: &str) -> bool {
    let is_mixed = value.contains(|c: char| c.is_ascii_digit()) && value.contains(char::is_alphabetic);
    value.len() >= 16 || value.len() >= 6 && is_mixed
}

/// The ways to write a credential. In each, the value is the last group that matches.
static FORMS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    let forms = [
        format!(r#"(?<name>{NAME})["']?\]?[ \t]*(?::-|:=|=>|[=:])[ \t]*(?:{QUOTED}|{BARE})"#),
        format!(r#"(?<name>--[a-z-]*{NAME}){NEXT_WORD}(?:{QUOTED}|{BARE})"#),
        format!(r"(?:(?m:^)(?:requirepass|masterauth)|Bearer) +(?:{QUOTED}|{BARE})"),
        // With a type, or on a line of its own.
        format!(r"(?<name>{NAME})(?:: *[&A-Za-z\[\]| ]+)? *= *(?:\([ \t\r\n]*)?{QUOTED}"),
        // The default of a variable.
        format!(
            r#"(?:get|[gG]etenv|setdefault|fetch|env)\(["'][A-Za-z_]*(?<name>{NAME})["'], *(?:default=)?{QUOTED}"#
        ),
        format!(r#"(?<name>{NAME})["'\])]* +(?:or|\|\||\?\?) +{QUOTED}"#),
        format!(r"(?i-u:password|identified by) +{QUOTED}"),
        format!(r#"(?i-u:auth) *=? *\( *["'][^"'\n]*["'], *{QUOTED}"#),
        format!(r"(?<name>{NAME})>([^<\n]+)</"),
        // In a file of settings, a value goes on to the end of its line.
        format!(
            r#"(?m)^[ \t]*[A-Za-z0-9_.-]*(?<name>{NAME}) *[=:] *(?<line>[^ \t\r\n"'][^\r\n]*?)(?: +#.*)?\r?$"#
        ),
        r#"(?i-u:authorization)["':=, \]]+Basic +([A-Za-z0-9+/]{8,}=*)"#.to_owned(),
        r"(?m)^user [^\n>]* >([^ \r\n]+)".to_owned(),
        r#"://[^ \n:/@]*:([^ \n/"']+)@"#.to_owned(),
        r"(?-u:\b)(AKIA[A-Z0-9]{16}|(?:gh[pos]_|github_pat_|glpat-|xox[bp]-|sk[-_])[A-Za-z0-9_-]{20,})"
            .to_owned(),
    ];
    forms.iter().map(|form| regex(form)).collect()
});

/// Whether a value is a template, a variable, a path or a field of a response, and so only leads to a credential.
fn is_reference(value: &str) -> bool {
    static REFERENCE: LazyLock<Regex> = LazyLock::new(|| {
        regex(
            r"\{\{|\$[{(]|^\{.*\}$|^\$[A-Za-z0-9_]+$|^%(?:\(.*\))?[a-zA-Z]$|^[./][a-z0-9_./-]*$|^--?[a-zA-Z-]+$|^(?:body|headers|cookies|env)[.\[|]|^[?*]+$",
        )
    });
    REFERENCE.is_match(value)
}

fn literal<'a>(file: &Path, text: &'a str, found: &Captures<'a>) -> Option<Match<'a>> {
    let value = found.iter().flatten().last()?;
    let (name, word) =
        (found.name("name").map_or(String::new(), |it| it.as_str().to_lowercase()), value.as_str());
    let before = text[..value.start()].rsplit('\n').next().unwrap_or_default();
    let is_open = |quote: char| before.matches(quote).count() % 2 == 1;
    let is_quoted = is_open('"') || is_open('\'');
    let is_comment = ["# ", "// "].iter().any(|start| before.contains(start));
    let is_syntax = word.starts_with(['$', '%', '-', '?', '*', '=', '|', '>', '<', '{', '[', '(', '&']);
    let is_code = match () {
        () if found.name("line").is_some() => {
            let is_settings = kinds::has_extension(file, "ini conf cfg cnf properties yaml yml");
            is_syntax || word.ends_with([',', '}']) || !(is_settings || kinds::is_env_file(file))
        }
        () if found.name("bare").is_some() => {
            is_syntax
                || word.contains(['{', '[', '('])
                || kinds::quotes_its_strings(file) && !is_quoted && !is_comment
        }
        // The quote before it ends a string.
        () => before.chars().last().is_some_and(|last| "\"'".contains(last) && !is_open(last)),
    };
    // A token may also be that of a lock or of a parser, and a pass that of a loop.
    let is_ambiguous = name.contains("token") || name == "pass" || name == "pwd";
    let is_count = word.len() < 4 && word.parse::<u16>().is_ok();
    let is_password = !is_ambiguous || word.len() >= 8 && (is_quoted || is_distinctive(word));
    (!is_code
        && !is_reference(word)
        && !name.starts_with("--no-")
        && is_password
        && !is_count
        && !kinds::is_among(word, PUBLIC))
    .then_some(value)
}

/// The credentials in a file, in order and without overlaps.
pub(super) fn literals<'a>(file: &Path, text: &'a str) -> Vec<Match<'a>> {
    let found = FORMS.iter().flat_map(|form| form.captures_iter(text));
    let mut all = Vec::from_iter(found.filter_map(|found| literal(file, text, &found)));
    all.compact_sort_by_key(|it| (it.start(), Reverse(it.end())));
    all.dedup_by(|later, earlier| later.start() < earlier.end());
    all
}

/// The names of the files from which a text reads credentials, as with `--password-file`.
pub(super) fn credential_files(text: &str) -> impl Iterator<Item = &str> {
    static FILE: LazyLock<Regex> = LazyLock::new(|| {
        regex(&format!(
            r#"(?:{NAME}|--pw|PGPASS)(?i-u:[_-]?(?:file|path))(?:["']? *[=:] *|{NEXT_WORD})["']?{BARE}"#
        ))
    });
    FILE.captures_iter(text).filter_map(|found| found.name("bare")?.as_str().rsplit('/').next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_found_whole_and_code_is_left_alone() {
        for (file, text, expected) in [
            ("t.yaml", "start:\n  - --requirepass\n  - sesame\n  - --no-password\n  - shop", "sesame"),
            ("t.yaml", "env: {MYSQL_PWD: one, REDISCLI_AUTH: two, PASSWORD: '{{ env.P }}'}", "one|two"),
            ("t.yaml", "keep:\n  token: body.items[0].token\npassword: \"${P}\"\nsecret: /run/secrets/a", ""),
            (
                "a.py",
                "SECRET_KEY = '!x(7q{z'\npassword: str = b'two'\nAPI_KEY = (\n 'three'\n)",
                "!x(7q{z|two|three",
            ),
            (
                "a.py",
                "DB_PASSWORD = os.environ.get('DB_PASSWORD', 'one')\nget(auth=('me', 'two'))",
                "one|two",
            ),
            (
                "a.py",
                "password = given\nf(password=row['password'], token=f'{a}')\nif password == x: pass",
                "",
            ),
            ("t.yaml", "settings: {max_pass: 3, lock_token: sha256}", ""),
            ("a.js", "const password = process.env.PASSWORD || 'one'", "one"),
            ("a.ini", "password = two words;here\nurl = pg://me:p@ss@db/x", "two words;here|p@ss"),
            ("a.conf", "password_encryption = scram-sha-256\nuser me on >one ~*", "one"),
            ("a.sql", "create user a with password 'one'; CREATE USER b IDENTIFIED BY 'two'", "one|two"),
            ("a.xml", "<password>one</password>", "one"),
            ("a.sh", "PGPASSWORD=one psql -c x\ncurl -H 'Authorization: Basic bWU6dHdv'", "one|bWU6dHdv"),
        ] {
            let found = Vec::from_iter(literals(file.as_ref(), text).iter().map(Match::as_str));
            assert_eq!(found.join("|"), expected, "{text}");
        }
    }
}
