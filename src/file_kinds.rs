//! What the name of a file says about it, and about how it spells credentials. Pure.

use hosts::secrets::literals::{Syntax, literals, of_variable};
use regex::Regex;
use std::{path::Path, sync::LazyLock};

/// Why a path that a test refers to is not copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Omission {
    /// It holds secrets or keys, or its name suggests that.
    Secret,
    Data,
    TooLarge,
    Unreadable,
    /// An installed program, which the copy looks for on the `PATH`.
    Program,
    /// The directory that `system.path` named.
    ProgramDirectory,
    /// Installed libraries, or anything else outside the project.
    External,
}

pub(crate) const JAVASCRIPT: &str = "js mjs cjs ts mts";
const CODE: &str =
    "py sh bash rb pl pm php lua go rs c cc cpp h hpp java kt clj ex exs erl tcl awk proto sql";
const CONFIGURATION: &str = "yaml yml toml ini conf cfg cnf properties hcl tmpl j2 html";
const MANIFESTS: &str =
    "package.json package-lock.json requirements.txt go.mod go.sum Cargo.lock Gemfile Makefile";

pub(crate) fn is_among(word: &str, words: &str) -> bool {
    words.split(' ').any(|it| it == word)
}

pub(crate) fn name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

pub(crate) fn has_extension(path: &Path, extensions: &str) -> bool {
    path.extension().and_then(|it| it.to_str()).is_some_and(|it| is_among(it, extensions))
}

pub(crate) fn is_code(path: &Path) -> bool {
    has_extension(path, CODE) || has_extension(path, JAVASCRIPT)
}

/// Whether it is in a language in which file names and passwords stand in quotes.
pub(crate) fn quotes_its_strings(path: &Path) -> bool {
    is_code(path) && !has_extension(path, "sh bash")
}

pub(crate) fn syntax(path: &Path) -> Syntax {
    if quotes_its_strings(path) {
        Syntax::Code
    } else if has_extension(path, "ini conf cfg cnf properties yaml yml") || is_env_file(path) {
        Syntax::Settings
    } else {
        Syntax::Other
    }
}

pub(crate) fn is_dockerfile(path: &Path) -> bool {
    name(path).split('.').any(|part| is_among(part, "Dockerfile dockerfile Containerfile"))
}

/// Whether it is code or configuration.
pub(crate) fn is_source(path: &Path) -> bool {
    is_code(path)
        || has_extension(path, CONFIGURATION)
        || is_dockerfile(path)
        || is_among(name(path), MANIFESTS)
}

pub(crate) fn is_data(path: &Path) -> bool {
    has_extension(path, "log pid db sqlite sqlite3 rdb aof wal dump bak")
}

pub(crate) fn is_env_file(path: &Path) -> bool {
    !quotes_its_strings(path) && (name(path).starts_with(".env") || has_extension(path, "env"))
}

pub(crate) fn is_secret(path: &Path) -> bool {
    let is_below = |names| path.iter().any(|part| is_among(&part.to_string_lossy(), names));
    let has_word =
        name(path).to_lowercase().split(['.', '-', '_']).any(hosts::secrets::names::is_of_secret_file);
    let is_in_secrets = path.parent().is_some_and(|it| is_among(name(it), "secrets .secrets"));
    is_env_file(path)
        || is_below(".ssh .aws .kube .gnupg .git")
        || (has_word || is_in_secrets) && !is_code(path)
}

/// Whether an absolute path is the same on any machine that has the system's packages.
pub(crate) fn is_of_operating_system(path: &Path) -> bool {
    const ROOTS: &str = "/usr /bin /sbin /lib /lib64 /etc /dev /proc /sys /run /var/lib /var/log /var/run";
    ROOTS.split(' ').any(|root| path.starts_with(root))
}

/// The names that a `.env` file sets, with their values as far as those are on one line.
pub(crate) fn assignments(text: &str) -> impl Iterator<Item = (&str, &str)> {
    static SET: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?m)^(?:export +)?([A-Z][A-Z0-9_]*) *= *([^=\r\n ].*?)(?: +#.*)?[ \r]*$")
            .expect("the pattern is valid")
    });
    SET.captures_iter(text).map(|found| {
        let (_, [name, value]) = found.extract();
        let unquoted =
            ['"', '\''].into_iter().find_map(|quote| value.strip_prefix(quote)?.strip_suffix(quote));
        (name, unquoted.unwrap_or(value))
    })
}

/// The credentials that a file spells out.
pub(crate) fn credentials_in<'a>(file: &Path, text: &'a str) -> Vec<&'a str> {
    match is_env_file(file) {
        true => Vec::from_iter(assignments(text).flat_map(|(name, value)| of_variable(name, value))),
        false => Vec::from_iter(literals(syntax(file), text).iter().map(regex::Match::as_str)),
    }
}
