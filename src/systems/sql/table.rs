//! The table of a run: its name, its statements, and how keys and values are stored in it. Pure.

use super::{
    Dialect, Form, Section,
    connection::Argument,
    statements::{self, Name},
};
use checkers::Value;
use sha2::{Digest, Sha256};

/// What an administrator can provide for an account that may not create tables.
pub(super) const PROVIDED: &str = "tribunal_kv";

/// What the name of the table of fixed schedules ends with.
pub(super) const SCHEDULE_SUFFIX: &str = "_s";

/// The tables that a run needs beside that of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Extra {
    None,
    /// The two of the workload `predicate`.
    Rows,
    Schedules,
}

#[derive(Clone, Debug)]
pub(super) struct Table {
    pub(super) dialect: Dialect,
    pub(super) section: Section,
    /// With its schema, or with its database if that is the run's own too.
    pub(super) name: String,
    /// What the run's keys begin with in [`PROVIDED`], whose keys are text.
    pub(super) key_prefix: Option<String>,
}

/// 64 bits that depend only on the text.
pub(super) fn digest(text: &str) -> u64 {
    Sha256::digest(text)[..8].iter().fold(0, |all, byte| all << 8 | u64::from(*byte))
}

impl Table {
    pub(super) fn statements(&self, name: Name) -> Vec<String> {
        if let Some(own) = self.section.statements.get(&name) {
            return own.0.clone();
        }
        let built_in = statements::built_in(self.dialect, name);
        match (&self.key_prefix, name) {
            (None, Name::Create) => {
                self.create("{{ table }}", &self.name, statements::value_column(self.dialect))
            }
            (None, _) => built_in,
            (Some(prefix), Name::Drop) => {
                vec![format!("DELETE FROM {{{{ table }}}} WHERE k LIKE '{prefix}%'")]
            }
            (Some(_), _) => {
                let without_index = |text: &String| text.replace("sk, v) VALUES ({{ key }}, ", "v) VALUES (");
                built_in.iter().map(without_index).collect()
            }
        }
    }

    /// `written` stands for the table's `name` in the statements.
    fn create(&self, written: &str, name: &str, columns: &str) -> Vec<String> {
        let index = format!("{}_sk", name.rsplit('.').next().unwrap_or_default());
        statements::create(self.dialect, (written, &index), columns, self.section.engine.as_deref())
    }

    pub(super) fn create_for_schedules(&self, name: &str) -> Vec<String> {
        self.create(name, name, "c bigint, v bigint")
    }

    /// The names of the extra tables, each with the statements that create it. [`PROVIDED`] has none.
    pub(super) fn extras(&self, extra: Extra) -> Vec<(String, Vec<String>)> {
        let suffixes: &[&str] = match (extra, &self.key_prefix) {
            (Extra::None, _) | (_, Some(_)) => &[],
            (Extra::Rows, None) => &["_a", "_b"],
            (Extra::Schedules, None) => &[SCHEDULE_SUFFIX],
        };
        let of_rows = format!("u bigint NOT NULL UNIQUE, {}", statements::value_column(self.dialect));
        let create = |name: &str| match extra {
            Extra::Schedules => self.create_for_schedules(name),
            _ => self.create(name, name, &of_rows),
        };
        suffixes
            .iter()
            .map(|suffix| self.name.clone() + suffix)
            .map(|name| (name.clone(), create(&name)))
            .collect()
    }

    /// The forms in use. [`PROVIDED`] has no second index and no ranges, and its rows may not be deletable.
    pub(super) fn forms(&self) -> Vec<Form> {
        let mut all = self.section.forms();
        let needs_own_table = [Form::SecondaryIndex, Form::RangeRead, Form::DeleteInsert];
        all.retain(|form| self.key_prefix.is_none() || !needs_own_table.contains(form));
        all
    }

    pub(super) fn key(&self, key: &Value) -> Argument {
        match (&self.key_prefix, key) {
            (Some(prefix), _) => Argument::Text(format!("{prefix}{key}")),
            (None, Value::Int(number)) => Argument::Int(*number),
            // Far below the numbers that workloads use.
            (None, _) => Argument::Int(i64::MIN + (digest(&encoded(key)) >> 2) as i64),
        }
    }
}

/// A value is stored as JSON.
pub(super) fn encoded(value: &Value) -> String {
    crate::systems::support::encoding::to_bytes(value)
}

/// A list is stored with a comma after each element, so that appending is concatenation.
pub(super) fn element(value: &Value) -> String {
    encoded(value) + ","
}

pub(super) fn decoded(text: Option<&str>) -> Option<Value> {
    let parsed = match text {
        None => return Some(Value::Nil),
        Some(text) => match text.strip_suffix(',') {
            Some(elements) => serde_json::from_str(&format!("[{elements}]")),
            None => serde_json::from_str(text),
        },
    };
    parsed.ok()
}
