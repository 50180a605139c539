//! The text of each statement in each dialect, and how values get into it. Pure.

use super::{Dialect, connection::Argument};
use serde::{Deserialize, Serialize};

/// A statement that a test file can replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Name {
    Connect,
    IsReplica,
    Create,
    Drop,
    Begin,
    LockTimeout,
    Commit,
    Rollback,
    Savepoint,
    RollbackToSavepoint,
    ReleaseSavepoint,
    Read,
    ReadRange,
    ReadLocked,
    Insert,
    Delete,
    Cas,
    UpdateSet,
    UpdateAppend,
    UpdateAdd,
    UpsertSet,
    UpsertAppend,
    UpsertAdd,
}

use Name::*;

impl Name {
    pub(super) fn written(self) -> String {
        serde_json::json!(self).as_str().unwrap_or_default().to_owned()
    }

    /// The placeholders that it may have, and how many of the first it must have.
    fn placeholders(self) -> (&'static [&'static str], usize) {
        match self {
            Connect | Begin | LockTimeout => (&["isolation", "lock_timeout"], 0),
            IsReplica | Commit | Rollback | Savepoint | RollbackToSavepoint | ReleaseSavepoint => (&[], 0),
            Create | Drop => (&["table"], 1),
            Read | ReadLocked | Delete => (&["table", "key", "column"], 2),
            ReadRange => (&["table", "low", "high", "column"], 3),
            Insert | UpsertSet | UpsertAppend => (&["table", "key", "value"], 3),
            UpdateSet | UpdateAppend => (&["table", "key", "value", "column"], 3),
            Cas => (&["table", "key", "value", "expected", "column"], 4),
            UpdateAdd => (&["table", "key", "amount", "column"], 3),
            UpsertAdd => (&["table", "key", "amount", "value"], 3),
        }
    }

    /// Whether it reads or writes rows, and so has a prepared form.
    pub(super) fn has_values(self) -> bool {
        self >= Read
    }
}

/// The statements that create a table with an index on `sk`. `index` has no schema, unlike `table`.
pub(super) fn create(
    dialect: Dialect,
    (table, index): (&str, &str),
    columns: &str,
    engine: Option<&str>,
) -> Vec<String> {
    let start =
        format!("CREATE TABLE IF NOT EXISTS {table} (k bigint PRIMARY KEY, sk bigint NOT NULL, {columns}");
    match dialect {
        Dialect::Postgres => vec![
            format!("{start}){}", engine.map(|method| format!(" USING {method}")).unwrap_or_default()),
            format!("CREATE INDEX IF NOT EXISTS {index} ON {table} (sk)"),
        ],
        Dialect::Mysql => vec![format!("{start}, INDEX (sk)) ENGINE = {}", engine.unwrap_or("InnoDB"))],
    }
}

/// The column for values and lists.
pub(super) fn value_column(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => "v text NOT NULL",
        Dialect::Mysql => "v LONGTEXT CHARACTER SET utf8mb4 COLLATE utf8mb4_bin NOT NULL",
    }
}

const INSERT: &str = "INSERT INTO {{ table }} (k, sk, v) VALUES ({{ key }}, {{ key }}, {{ value }})";

/// The built-in statements for a name.
pub(super) fn built_in(dialect: Dialect, name: Name) -> Vec<String> {
    let is_postgres = dialect == Dialect::Postgres;
    let pick = |postgres: &[&str], mysql: &[&str]| {
        Vec::from_iter(if is_postgres { postgres } else { mysql }.iter().map(|text| (*text).to_owned()))
    };
    // The new value of a row whose value is `old`.
    let new = |old: &str| match name {
        UpdateAppend | UpsertAppend if is_postgres => format!("{old} || {{{{ value }}}}"),
        UpdateAppend | UpsertAppend => format!("CONCAT({old}, {{{{ value }}}})"),
        UpdateAdd | UpsertAdd if is_postgres => format!("({old}::bigint + {{{{ amount }}}})::text"),
        UpdateAdd | UpsertAdd => format!("CAST({old} AS SIGNED) + {{{{ amount }}}}"),
        _ => "{{ value }}".to_owned(),
    };
    let row = "WHERE {{ column }} = {{ key }}";
    vec![match name {
        // Session settings would leak to other users of a PostgreSQL pooler.
        Connect => {
            return pick(
                &[],
                &[
                    "SET SESSION autocommit = 1, sql_safe_updates = 0, sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION', innodb_lock_wait_timeout = {{ lock_timeout }}",
                    "SET SESSION TRANSACTION ISOLATION LEVEL {{ isolation }}",
                ],
            );
        }
        IsReplica => {
            return pick(
                &["SELECT current_setting('transaction_read_only') = 'on'"],
                &["SELECT @@global.read_only"],
            );
        }
        Create => return create(dialect, ("{{ table }}", "{{ table }}_sk"), value_column(dialect), None),
        Begin => return pick(&["BEGIN ISOLATION LEVEL {{ isolation }}"], &["START TRANSACTION"]),
        LockTimeout => return pick(&["SET LOCAL lock_timeout = {{ lock_timeout }}"], &[]),
        Drop => "DROP TABLE IF EXISTS {{ table }}".to_owned(),
        Commit => "COMMIT".to_owned(),
        Rollback => "ROLLBACK".to_owned(),
        Savepoint => "SAVEPOINT s".to_owned(),
        RollbackToSavepoint => "ROLLBACK TO SAVEPOINT s".to_owned(),
        ReleaseSavepoint => "RELEASE SAVEPOINT s".to_owned(),
        Read => format!("SELECT v FROM {{{{ table }}}} {row}"),
        ReadLocked => format!("SELECT v FROM {{{{ table }}}} {row} FOR UPDATE"),
        ReadRange => {
            "SELECT k, v FROM {{ table }} WHERE {{ column }} BETWEEN {{ low }} AND {{ high }}".to_owned()
        }
        Insert => INSERT.to_owned(),
        Delete => format!("DELETE FROM {{{{ table }}}} {row}"),
        Cas => format!("UPDATE {{{{ table }}}} SET v = {{{{ value }}}} {row} AND v = {{{{ expected }}}}"),
        UpdateSet | UpdateAppend | UpdateAdd => format!("UPDATE {{{{ table }}}} SET v = {} {row}", new("v")),
        UpsertSet | UpsertAppend | UpsertAdd if is_postgres => {
            let insert = INSERT.replace("{{ table }}", "{{ table }} AS t");
            format!("{insert} ON CONFLICT (k) DO UPDATE SET v = {}", new("t.v"))
        }
        UpsertSet | UpsertAppend | UpsertAdd => format!("{INSERT} ON DUPLICATE KEY UPDATE v = {}", new("v")),
    }]
}

/// The text before each placeholder with the placeholder's name, and then the rest.
fn split(text: &str) -> (Vec<(&str, &str)>, &str) {
    let (mut parts, mut rest) = (Vec::new(), text);
    while let Some((before, after)) = rest.split_once("{{")
        && let Some((name, after)) = after.split_once("}}")
    {
        parts.push((before, name.trim()));
        rest = after;
    }
    (parts, rest)
}

/// What is wrong with the texts that a file has for a statement.
pub(super) fn mistake(dialect: Dialect, name: Name, texts: &[String]) -> Option<String> {
    let ((allowed, required), written) = (name.placeholders(), name.written());
    let is_single = name.has_values() || [IsReplica, Commit, Rollback].contains(&name);
    if is_single && texts.len() != 1 {
        return Some(format!("`{written}` must be one statement; to leave out a form, use `exclude`"));
    }
    if texts.is_empty() && ![Connect, LockTimeout, ReleaseSavepoint].contains(&name) {
        return Some(format!("`{written}` needs a statement; to leave out a form, use `exclude`"));
    }
    let mut used = Vec::new();
    for text in texts {
        let (parts, rest) = split(text);
        if text.trim().is_empty() || rest.contains("{{") {
            return Some(format!("the statement `{written}` is empty, or has `{{{{` without `}}}}`"));
        }
        let mut quotes = 0;
        for (before, placeholder) in parts {
            quotes += before.matches('\'').count();
            if !allowed.contains(&placeholder) {
                let known = if allowed.is_empty() { "none".to_owned() } else { allowed.join(", ") };
                return Some(format!(
                    "the statement `{written}` has no placeholder `{placeholder}` (available: {known})"
                ));
            }
            if quotes % 2 == 1 && name.has_values() && !["table", "column"].contains(&placeholder) {
                return Some(format!(
                    "`{placeholder}` in the statement `{written}` must not be in quotes: it is bound or quoted for you"
                ));
            }
            used.push(placeholder);
        }
    }
    let missing = allowed[..required].iter().find(|placeholder| !used.contains(placeholder))?;
    Some(format!(
        "the statement `{written}` must use {{{{ {missing} }}}}, as in `{}`",
        built_in(dialect, name).join("; ")
    ))
}

/// What takes the place of a placeholder.
#[derive(Clone, Copy)]
pub(super) enum Filling<'a> {
    /// A name or a keyword, which is quoted already if it comes from a user.
    Word(&'a str),
    Value(&'a Argument),
}

/// A statement with its values as literals, and the same with parameters.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Rendered {
    pub(super) literal: String,
    pub(super) prepared: String,
    pub(super) arguments: Vec<Argument>,
}

pub(super) fn render(dialect: Dialect, text: &str, fillings: &[(&str, Filling<'_>)]) -> Rendered {
    let ((parts, rest), mut it) = (split(text), Rendered::default());
    for (before, placeholder) in parts {
        it.literal += before;
        it.prepared += before;
        match fillings.iter().find(|(name, _)| *name == placeholder).map(|(_, filling)| *filling) {
            Some(Filling::Word(word)) => {
                it.literal += word;
                it.prepared += word;
            }
            Some(Filling::Value(argument)) => {
                it.arguments.push(argument.clone());
                it.literal += &literal(dialect, argument);
                match dialect {
                    Dialect::Postgres => it.prepared += &format!("${}", it.arguments.len()),
                    Dialect::Mysql => it.prepared.push('?'),
                }
            }
            None => unreachable!("`{placeholder}` was accepted for a statement that has no such value"),
        }
    }
    it.literal += rest;
    it.prepared += rest;
    it
}

/// A value as a literal that means the same whether or not the server takes a backslash for an escape.
pub(super) fn literal(dialect: Dialect, argument: &Argument) -> String {
    match (argument, dialect) {
        // Without them, `1 -{{ amount }}` would begin a comment.
        (Argument::Int(number @ ..0), _) => format!("({number})"),
        (Argument::Int(number), _) => number.to_string(),
        (Argument::Text(text), _) if !text.contains('\\') => format!("'{}'", text.replace('\'', "''")),
        (Argument::Text(text), Dialect::Postgres) => {
            format!("E'{}'", text.replace('\\', r"\\").replace('\'', "''"))
        }
        (Argument::Text(text), Dialect::Mysql) => {
            format!("_utf8mb4 X'{}'", String::from_iter(text.bytes().map(|byte| format!("{byte:02x}"))))
        }
    }
}
