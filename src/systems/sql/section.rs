//! The key `sql` of a system.

use super::{
    Dialect, Form,
    connection::{Cause, Error},
    forms,
    statements::{self, Name},
};
use nemesis::Span;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value as Json;
use std::{collections::BTreeMap, time::Duration};

const LONGEST_PAUSE: Span = Span::ms(10);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a mapping such as {dialect: postgres}")]
pub(crate) struct Section {
    /// Absent for a built-in system, which has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dialect: Option<Dialect>,
    #[serde(skip_serializing_if = "Option::is_none")]
    forms: Option<Vec<Form>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    exclude: Vec<Form>,
    /// The longest pause between two statements.
    #[serde(skip_serializing_if = "Option::is_none")]
    pause: Option<Span>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) statements: BTreeMap<Name, Texts>,
    /// Further error codes with which the server aborts a transaction for a conflict.
    #[serde(skip_serializing_if = "Texts::is_empty")]
    pub(super) conflicts: Texts,
    /// The PostgreSQL schema of the run's table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema: Option<String>,
    /// MySQL's storage engine, or PostgreSQL's table access method.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) engine: Option<String>,
    /// What PostgreSQL is sent as `options` when a connection starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) options: Option<String>,
    /// Whether a PostgreSQL login must be bound to its TLS connection.
    #[serde(rename = "channel-binding", skip_serializing_if = "std::ops::Not::not")]
    pub(crate) channel_binding: bool,
}

/// A list of texts, which may be written as a single one. A number stands for its digits.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(super) struct Texts(pub(super) Vec<String>);

impl Texts {
    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<'de> Deserialize<'de> for Texts {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let text = |json: Json| match json {
            Json::String(text) => Ok(text),
            Json::Number(number) => Ok(number.to_string()),
            other => Err(de::Error::custom(format!("expected a text or a list of texts, not {other}"))),
        };
        match Json::deserialize(d)? {
            Json::Array(all) => all.into_iter().map(text).collect::<Result<_, _>>().map(Texts),
            one => Ok(Texts(vec![text(one)?])),
        }
    }
}

impl Section {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Section::default()
    }

    /// The forms in use.
    pub(crate) fn forms(&self) -> Vec<Form> {
        forms::complete(self.forms.as_deref().unwrap_or(&Form::ALL), &self.exclude)
    }

    pub(crate) fn use_forms(&mut self, wanted: &[Form]) {
        let forms = forms::complete(wanted, &self.exclude);
        self.pause.take_if(|_| !forms.contains(&Form::Pause));
        self.forms = Some(forms);
    }

    /// The name of a table in `schema`. Unlike a `search_path`, it holds behind a transaction pooler.
    pub(super) fn qualified(&self, table: &str) -> String {
        match &self.schema {
            Some(schema) => format!("\"{}\".{table}", schema.replace('"', "\"\"")),
            None => table.to_owned(),
        }
    }

    /// The user's statements that define, read or write data.
    pub(crate) fn replaced_data_statements(&self) -> Vec<String> {
        let all = self.statements.keys().filter(|name| name.has_values() || **name == Name::Create);
        all.map(|name| name.written()).collect()
    }

    /// Applies `conflicts` to an error. Corruption is never one.
    pub(super) fn classified(&self, error: Error) -> Error {
        match self.conflicts.0.contains(&error.code) && error.cause != Cause::Corrupt {
            true => Error { cause: Cause::Conflict, ..error },
            false => error,
        }
    }

    pub(super) fn longest_pause(&self) -> Duration {
        self.pause.unwrap_or(LONGEST_PAUSE).0
    }

    pub(crate) fn mistake(&self, dialect: Dialect) -> Option<String> {
        let texts = [("schema", &self.schema), ("options", &self.options)];
        let given = texts.iter().filter(|it| it.1.is_some()).map(|it| it.0);
        let mut of_postgres = given.chain(self.channel_binding.then_some("channel-binding"));
        if let Some(key) = of_postgres.next().filter(|_| dialect != Dialect::Postgres) {
            return Some(format!("`{key}` applies only to the dialect postgres"));
        }
        let is_wrong = |text: &String| text.is_empty() || text.contains(char::is_control);
        if let Some((key, _)) = texts.iter().find(|(_, text)| text.as_ref().is_some_and(is_wrong)) {
            return Some(format!("`{key}` must be a non-empty text of one line"));
        }
        if let Some(engine) = &self.engine {
            if engine.is_empty() || !engine.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_') {
                return Some(
                    "`engine` must be a name of letters, digits and `_`, such as RocksDB".to_owned(),
                );
            }
            if self.statements.contains_key(&Name::Create) {
                return Some("`engine` would have no effect: name it in the statement `create`".to_owned());
            }
        }
        if let Some(form) = self.forms.iter().flatten().find(|form| self.exclude.contains(form)) {
            return Some(format!("`{}` is both in `forms` and in `exclude`", form.name()));
        }
        if let Some(group) = forms::GROUPS.iter().find(|it| it.iter().all(|form| self.exclude.contains(form)))
        {
            let names: Vec<&str> = group.iter().map(|form| form.name()).collect();
            return Some(format!("`exclude` must leave one of {}", names.join(", ")));
        }
        if self.pause.is_some() && !self.forms().contains(&Form::Pause) {
            return Some("`pause` would have no effect: the form `pause` is not in use".to_owned());
        }
        let is_code = |code: &&String| match dialect {
            Dialect::Postgres => {
                code.len() == 5 && code.bytes().all(|b| b.is_ascii_digit() || b.is_ascii_uppercase())
            }
            Dialect::Mysql => code.parse::<u16>().is_ok(),
        };
        if let Some(code) = self.conflicts.0.iter().find(|code| !is_code(code)) {
            let kind = if dialect == Dialect::Postgres {
                "an SQLSTATE such as 40001"
            } else {
                "an error number such as 1213"
            };
            return Some(format!("`{code}` in `conflicts` must be {kind}"));
        }
        self.statements.iter().find_map(|(name, texts)| statements::mistake(dialect, *name, &texts.0))
    }
}
