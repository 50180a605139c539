//! The files, modules and variables that a text may refer to. Only those that exist are followed later. Pure.

use super::kinds::{self, JAVASCRIPT, has_extension, is_among};
use crate::file_names::{names_in, words};
use regex::Regex;
use serde_yaml::Value;
use std::{path::Path, sync::LazyLock};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reference {
    Path(String),
    /// A Python module, as a path without an extension.
    Module(String),
    /// A file or a directory that a container gets.
    Mount(String),
    /// The sources that a build tool finds by itself: its manifest, and their extensions.
    Build(&'static str, &'static str),
}

pub(super) fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// The group that has matched, for each match of a pattern with alternatives.
fn groups<'a>(pattern: &'a Regex, text: &'a str) -> impl Iterator<Item = &'a str> {
    pattern.captures_iter(text).filter_map(|found| Some(found.iter().skip(1).flatten().next()?.as_str()))
}

/// Visits the texts of a test that can name paths on the tester's machine, each with its key.
pub(super) fn visit_test(test: &mut Value, visit: &mut dyn FnMut(&str, &mut String)) {
    fn walk(value: &mut Value, key: &str, skipped: &str, visit: &mut dyn FnMut(&str, &mut String)) {
        match value {
            _ if key == "when" => {}
            Value::String(text) if !is_among(key, skipped) => visit(key, text),
            Value::Sequence(list) => list.iter_mut().for_each(|it| walk(it, key, skipped, visit)),
            Value::Mapping(map) => {
                map.iter_mut().for_each(|(key, it)| walk(it, key.as_str().unwrap_or("-"), skipped, visit));
            }
            _ => {}
        }
    }
    let is_remote = test["cluster"]["on"].as_str().is_some_and(|on| is_among(on, "docker ssh kubernetes"));
    let skipped =
        "doc name get put post patch delete".to_owned() + if is_remote { " start before" } else { "" };
    walk(test, "-", &skipped, visit);
}

pub(super) fn paths(text: &str) -> impl Iterator<Item = Reference> {
    names_in(text).map(|it| Reference::Path(it.to_owned()))
}

fn module(name: &str) -> Reference {
    let rest = name.trim_start_matches('.');
    Reference::Module("../".repeat((name.len() - rest.len()).saturating_sub(1)) + &rest.replace('.', "/"))
}

/// What a command line runs without naming a file, as `python -m app`, `uvicorn app:app` and `go run .` do.
pub(super) fn entry_points(line: &str) -> Vec<Reference> {
    static APPLICATION: LazyLock<Regex> = LazyLock::new(|| regex(r"([A-Za-z_][A-Za-z0-9_.]*):[A-Za-z_]"));
    let mut all = Vec::from_iter(groups(&APPLICATION, line).map(module));
    let words = Vec::from_iter(words(line).filter(|word| *word != "-"));
    for pair in words.windows(2) {
        all.extend(match (pair[0], pair[1]) {
            ("-m" | "-A" | "--app" | "import" | "from" | "FLASK_APP" | "DJANGO_SETTINGS_MODULE", name) => {
                Some(module(name))
            }
            ("go", "run" | "build") => Some(Reference::Build("go.mod", "go mod sum")),
            ("cargo", "run" | "build") => Some(Reference::Build("Cargo.toml", "rs toml lock proto")),
            ("npm" | "yarn" | "pnpm", _) => Some(Reference::Path("package.json".to_owned())),
            _ => None,
        });
    }
    all
}

fn imported_names(text: &str) -> Vec<String> {
    static IMPORT: LazyLock<Regex> = LazyLock::new(|| {
        regex(r"(?m)(?:^|[;:])[ \t]*(?:from +([A-Za-z0-9_.]+) +)?import *(\([^)]*\)|(?:\\\n|[^\n;#])+)")
    });
    let mut all = Vec::new();
    for found in IMPORT.captures_iter(text) {
        let parent = found.get(1).map_or("", |it| it.as_str());
        let dot = if parent.is_empty() || parent.ends_with('.') { "" } else { "." };
        let names = found[2].split([',', '\n']).filter_map(|item| words(item).next());
        all.extend(names.map(|name| format!("{parent}{dot}{name}")));
    }
    all
}

fn of_code(file: &Path, text: &str) -> Vec<Reference> {
    static STRING: LazyLock<Regex> = LazyLock::new(|| regex(r#""([^"\n]*)"|'([^'\n]*)'|`([^`\n]*)`"#));
    static LOADED: LazyLock<Regex> = LazyLock::new(|| {
        regex(r#"(?:require|require_relative|from|import|import_module|__import__)[ (]*["']([^"'\n]+)"#)
    });
    static DOCSTRING: LazyLock<Regex> = LazyLock::new(|| regex(r#"(?ms)^[ \t]*"""[A-Za-z].*?""""#));
    let code = DOCSTRING.replace_all(text, "");
    let mut all = Vec::from_iter(groups(&STRING, &code).flat_map(paths));
    if has_extension(file, "py") {
        let dotted = groups(&STRING, &code).filter(|it| it.contains('.') && !it.contains(['/', ' ']));
        all.extend(
            dotted
                .chain(groups(&LOADED, text))
                .map(module)
                .chain(imported_names(text).iter().map(|it| module(it))),
        );
        return all;
    }
    let is_javascript = has_extension(file, JAVASCRIPT);
    let extensions =
        if is_javascript { JAVASCRIPT } else { kinds::name(file).rsplit('.').next().unwrap_or_default() };
    for name in groups(&LOADED, text) {
        let names =
            extensions.split(' ').flat_map(|it| [format!("{name}.{it}"), format!("{name}/index.{it}")]);
        all.extend(names.map(Reference::Path));
    }
    all.extend(is_javascript.then(|| Reference::Path("package.json".to_owned())));
    all
}

pub(super) fn is_compose_file(file: &Path, text: &str) -> bool {
    has_extension(file, "yaml yml") && text.lines().any(|line| line.starts_with("services:"))
}

pub(super) fn of_file(file: &Path, whole: &str) -> Vec<Reference> {
    static COMMENT: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)(?:^|[ \t])(?:#|//) .*$"));
    static VOLUME: LazyLock<Regex> =
        LazyLock::new(|| regex(r#"(\.[^ \n:"',\[]*):/|source: *["']?(\.[^ \n"',}]*)"#));
    static CONTEXT: LazyLock<Regex> = LazyLock::new(|| regex(r#"(?:build|context): *["']?([^ \n"',{}]+)"#));
    static COPY: LazyLock<Regex> = LazyLock::new(|| regex(r"(?m)^(?:COPY|ADD) +(.*) +[^ \n]+ *$"));
    let text = &*COMMENT.replace_all(whole, "");
    if whole.lines().next().is_some_and(|line| line.starts_with("#!") && line.contains("python")) {
        return of_code(&file.with_extension("py"), text);
    } else if kinds::quotes_its_strings(file) {
        return of_code(file, text);
    }
    let mut all = Vec::from_iter(text.lines().flat_map(paths).chain(entry_points(text)));
    let mount = |path: &str| Reference::Mount(path.to_owned());
    if kinds::is_dockerfile(file) {
        all.extend(groups(&COPY, text).flat_map(words).map(mount));
    } else if is_compose_file(file, text) {
        // The Dockerfile beside it may be that of an image that is built by hand.
        let contexts =
            groups(&CONTEXT, text).chain(["."]).map(|it| Reference::Path(format!("{it}/Dockerfile")));
        all.extend(groups(&VOLUME, text).map(mount).chain(contexts));
        all.extend(text.contains('$').then(|| Reference::Path(".env".to_owned())));
    }
    all
}

/// The environment variables that a script or a Compose file reads, apart from those that every session has.
pub(super) fn variables(text: &str) -> impl Iterator<Item = &str> {
    static READ: LazyLock<Regex> = LazyLock::new(|| {
        regex(
            r#"(?:\$\{?|process\.env\.|(?:environ|environ\.get|[gG]etenv|ENV|env)[\[(]["'])([A-Z][A-Z0-9_]+)"#,
        )
    });
    groups(&READ, text).filter(|name| !is_among(name, "PATH HOME PWD USER SHELL TMPDIR LANG TERM HOSTNAME"))
}
