//! Prints what a schedule did as SQL that a reader can paste into two or three terminals. Pure.

use super::{
    outcome::{Sent, Trace},
    step::{Action, Place, Values},
};
use crate::systems::sql::{Dialect, Isolation, connection::Error, table::Table};

const TABLE: &str = "tribunal_demo";

pub(super) struct Script {
    place: Place,
    create: Vec<String>,
}

impl Script {
    /// It has no lock timeout, since a person is slower than that.
    pub(super) fn new(table: &Table, level: Isolation, begin: &[String], settings: &[&str]) -> Script {
        let mut first = Vec::from_iter(settings.iter().map(|setting| format!("SET SESSION {setting}")));
        if table.dialect == Dialect::Mysql {
            first.push(format!("SET TRANSACTION ISOLATION LEVEL {}", level.name().to_uppercase()));
        }
        let name = table.section.qualified(TABLE);
        let create = table.create_for_schedules(&name);
        Script {
            place: Place { dialect: table.dialect, table: name, offset: 0, begin: [&first, begin].concat() },
            create,
        }
    }

    pub(super) fn render(&self, trace: &Trace) -> String {
        let line = |statement: &String, session: usize, remark: &str| {
            let remark = remark.replace(char::is_control, " ");
            format!("{statement}; -- T{}{}{remark}\n", session + 1, if remark.is_empty() { "" } else { ": " })
        };
        let lines = |action: Action, session: usize, remark: &str| {
            String::from_iter(action.sql(trace.path, &self.place).iter().map(|it| line(it, session, remark)))
        };
        let mut out =
            String::from_iter(self.create.iter().map(|it| line(it, 0, ""))) + &lines(Action::Fill, 0, "");
        let result = |it: &Sent| {
            it.result.as_ref().map_or("no response".to_owned(), |result| words(it.action, result))
        };
        for (at, sent) in trace.sent.iter().enumerate() {
            let was_overtaken = sent.waited && sent.returned_after > at + 1;
            out += &lines(
                sent.action,
                sent.session,
                &if was_overtaken { "waits".to_owned() } else { result(sent) },
            );
            for earlier in trace.sent[..at].iter().filter(|it| it.returned_after == at + 1) {
                let result = result(earlier).replace(char::is_control, " ");
                out += format!("-- T{} returns: {result}", earlier.session + 1).trim_end_matches([':', ' ']);
                out.push('\n');
            }
        }
        out + &lines(Action::ReadAll, 0, &words(Action::ReadAll, &trace.end))
            + &line(&format!("DROP TABLE {}", self.place.table), 0, "")
    }
}

fn words(action: Action, result: &Result<Values, Error>) -> String {
    match result.as_deref() {
        Err(error) => format!("error {error}"),
        Ok([1]) if action.counts_rows() => "1 row".to_owned(),
        Ok([count]) if action.counts_rows() => format!("{count} rows"),
        Ok([]) if action.reads() => "no row".to_owned(),
        Ok(values) => Vec::from_iter(values.iter().map(i64::to_string)).join(", "),
    }
}
