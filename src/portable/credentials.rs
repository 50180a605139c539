//! Replaces the passwords and tokens that are written out in a test or its files. A value gets the same placeholder
//! in every file, so that a client and a server that both have it still agree.

use super::{kinds, references::regex};
use regex::{Match, Regex};
use std::{cmp::Reverse, path::Path, sync::LazyLock};

/// Defaults that a server may have built in, and words that are no password.
const PUBLIC: &str = "postgres mysql root admin guest minioadmin password test true false yes no null none";

/// The values, longest first.
pub(super) struct Credentials(Vec<String>);

/// Whether a value is unlikely to also stand for something else.
fn is_distinctive(value: &str) -> bool {
    let is_mixed = value.contains(|c: char| c.is_ascii_digit()) && value.contains(char::is_alphabetic);
    value.len() >= 16 || value.len() >= 6 && is_mixed
}

/// The literal values that a text gives to something that is called a password, a secret or a token.
fn literals<'a>(file: &Path, text: &'a str) -> Vec<Match<'a>> {
    static LITERAL: LazyLock<Regex> = LazyLock::new(|| {
        let name =
            "(?i-u:password|passwd|_pass|requirepass|secret|token|(?:api|access|secret|private)[_-]?key)";
        let assignment = format!(r#"{name}["']?\]?[ \t]*(?::-|[=:])[ \t]*"#);
        let flag =
            format!(r#"--[a-z-]*{name}["']?,? +|(?m:^)(?:requirepass|masterauth) +|PASSWORD +|Bearer +"#);
        let value = r#""(?<double>[^"\n]+)"|'(?<single>[^'\n]+)'|(?<bare>[^ \t\r\n"',;&\\\]})]+)"#;
        let url = r"://[^ \n:/@]*:(?<url>[^ \n@/]+)@";
        let issued = r"(?-u:\b)(?<issued>AKIA[A-Z0-9]{16}|(?:gh[pos]_|github_pat_|glpat-|xox[bp]-|sk[-_])[A-Za-z0-9_-]{20,})";
        regex(&format!("(?<name>{assignment}|{flag})(?:{value})|{url}|{issued}"))
    });
    let literal = |found: regex::Captures<'a>| {
        let value = found.iter().skip(2).flatten().next()?;
        let (name, word) = (found.name("name").map(|it| it.as_str().to_lowercase()), value.as_str());
        let before = text[..value.start()].rsplit('\n').next().unwrap_or_default();
        let is_open = |quote: char| before.matches(quote).count() % 2 == 1;
        let is_quoted = is_open('"') || is_open('\'');
        let is_expression = word.starts_with(['$', '%', '/', '.', '-', '?', '*', '=', '|', '>', '<', '!'])
            || word.contains(['{', '[', '('])
            || before.chars().last().is_some_and(|last| "\"'".contains(last) && !is_open(last))
            || ["body.", "headers.", "cookies.", "env."].iter().any(|start| word.starts_with(start))
            || found.name("bare").is_some() && kinds::quotes_its_strings(file) && !is_quoted;
        // A token may also be that of a lock or of a parser.
        let is_credential = name.is_none_or(|name| !name.contains("token")) || is_quoted && word.len() >= 8;
        let is_password = is_credential && !kinds::is_among(word, PUBLIC);
        (!is_expression && (is_password || is_distinctive(word))).then_some(value)
    };
    LITERAL.captures_iter(text).filter_map(literal).collect()
}

/// Whether a text has a secret that the test has read from its environment, in any spelling.
pub(super) fn has_known_secret(text: &str) -> bool {
    hosts::secrets::mask_message(text) != text
}

impl Credentials {
    pub(super) fn find<'a>(files: impl Iterator<Item = (&'a Path, &'a str)>) -> Credentials {
        let (mut all, known) = (Vec::new(), hosts::secrets::variables());
        for (file, text) in files {
            let of_variables =
                known.values().map(String::as_str).filter(|it| is_distinctive(it) && text.contains(it));
            for value in literals(file, text).iter().map(Match::as_str).chain(of_variables).map(str::to_owned)
            {
                if !all.contains(&value) {
                    all.push(value);
                }
            }
        }
        all.sort_by_key(|value| Reverse(value.len()));
        Credentials(all)
    }

    fn placeholder(&self, value: &str) -> Option<String> {
        self.0.iter().position(|it| it == value).map(|at| format!("redacted{}", at + 1))
    }

    pub(super) fn placeholder_of_variable(&self, name: &str) -> Option<String> {
        self.placeholder(hosts::secrets::variables().get(name)?)
    }

    /// A distinctive value is replaced everywhere, and an ordinary word only where it stands as a credential.
    pub(super) fn redact(&self, file: &Path, text: &str) -> String {
        let mut clean = text.to_owned();
        for found in literals(file, text).iter().rev() {
            if let Some(placeholder) = self.placeholder(found.as_str()) {
                clean.replace_range(found.range(), &placeholder);
            }
        }
        let distinctive = self.0.iter().filter(|value| is_distinctive(value));
        distinctive
            .fold(clean, |text, value| text.replace(value, &self.placeholder(value).unwrap_or_default()))
    }

    pub(super) fn redact_message(&self, text: &str) -> String {
        self.redact(Path::new(""), text)
    }
}
