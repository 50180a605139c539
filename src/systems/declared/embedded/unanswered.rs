//! Explains requests to which an embedded program has given no response, by what it printed instead.
//!
//! Output that is no response goes to the log, so a response in the wrong form looks like a timeout.

use crate::{expression::excerpt, systems::declared::pipes::LONGEST_LINE};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// How many lines an explanation quotes.
const QUOTED: usize = 6;

/// A line of the program's output that is no response.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Stray {
    /// Its beginning.
    pub(super) text: String,
    pub(super) flaw: Option<Flaw>,
}

/// Why a line that seems meant as a response is none. Later ones are surer signs of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Flaw {
    NoType,
    SeveralLines,
    NotJson,
    TooLong,
}

impl Flaw {
    pub(super) fn of(line: &str) -> Option<Flaw> {
        match serde_json::from_str::<Json>(line) {
            Ok(json) => (json.get("request").is_some() && json.get("type").is_none()).then_some(Flaw::NoType),
            Err(error) if error.is_eof() && line.starts_with('{') => Some(Flaw::SeveralLines),
            Err(_) => ["{", "request", "type"].iter().all(|it| line.contains(it)).then_some(Flaw::NotJson),
        }
    }

    fn explanation(self) -> String {
        match self {
            Flaw::NoType => r#"a line that has no `type`; add "type": "ok", "fail" or "info""#.to_owned(),
            Flaw::SeveralLines => "JSON on several lines; print each response on one line, without indentation".to_owned(),
            Flaw::NotJson => {
                "a line that is not JSON; encode it, as with json.dumps in Python, and print nothing else on that line"
                    .to_owned()
            }
            Flaw::TooLong => format!("a line that exceeds the limit of {} MiB", LONGEST_LINE >> 20),
        }
    }
}

/// What came of the requests of a run.
#[derive(Debug, Default)]
pub(in crate::systems::declared) struct Unanswered(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By operation: what was printed during a request that timed out, or `None` once one has had a response.
    operations: BTreeMap<String, Option<Vec<Stray>>>,
    /// The explanation of the first response that was certainly lost.
    lost: Option<String>,
}

fn worst(lines: &[Stray]) -> Option<Flaw> {
    lines.iter().filter_map(|line| line.flaw).max()
}

fn explain(f: &str, lines: &[Stray]) -> String {
    let flaw = worst(lines);
    let cause = match flaw {
        Some(flaw) => format!("in place of a response to `{f}`, the program printed {}", flaw.explanation()),
        None => format!(
            "the program printed no response to `{f}` within `op-timeout`; unless it hangs, end each response with a \
             newline and flush standard output"
        ),
    };
    let quoted = lines.iter().skip_while(|line| line.flaw != flaw).take(QUOTED);
    quoted.fold(cause, |all, line| format!("{all}\n    stdout: {}", excerpt(&line.text)))
}

impl Unanswered {
    pub(super) fn responded(&self, f: &str) {
        let operations = &mut self.0.lock().operations;
        if !matches!(operations.get(f), Some(None)) {
            operations.insert(f.to_owned(), None);
        }
    }

    /// A client has given up on a request, during which the program printed these lines.
    pub(super) fn timed_out(&self, f: &str, lines: Vec<Stray>) {
        let State { operations, lost } = &mut *self.0.lock();
        if worst(&lines) >= Some(Flaw::NotJson) {
            lost.get_or_insert_with(|| explain(f, &lines));
        }
        if let Some(known) = operations.entry(f.to_owned()).or_insert(Some(Vec::new()))
            && (worst(&lines), lines.len()) > (worst(known), known.len())
        {
            *known = lines;
        }
    }

    /// Why a kind of operation has never had a response.
    pub(in crate::systems::declared) fn explanation(&self) -> Option<String> {
        let state = self.0.lock();
        let all = state.operations.iter().filter_map(|(f, lines)| Some((f, lines.as_ref()?)));
        all.max_by_key(|(_, lines)| worst(lines)).map(|(f, lines)| explain(f, lines))
    }

    /// Says so if an outcome is unknown because of the form of its response.
    pub(in crate::systems::declared) fn doubt(&self) -> Option<String> {
        self.0.lock().lost.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_is_named_until_a_response_comes() {
        for (output, expected) in [
            ("", "flush"),
            ("compacting", "flush standard output\n    stdout: compacting"),
            ("noise\n{'request': 1, 'type': 'ok'}", "that line\n    stdout: {'request'"),
            ("saving... {\"request\": 1, \"type\": \"ok\"}", "not JSON"),
            ("{\n  \"request\": 1,\n  \"type\": \"ok\"\n}", "several lines"),
            ("{\"request\": 1, \"value\": 2}", "no `type`"),
        ] {
            let unanswered = Unanswered::default();
            let lines = output.lines().map(|line| Stray { text: line.to_owned(), flaw: Flaw::of(line) });
            unanswered.timed_out("read", lines.collect());
            unanswered.timed_out("read", vec![]);
            let why = unanswered.explanation().unwrap();
            assert!(why.contains(expected), "{output}: {why}");
            unanswered.responded("read");
            unanswered.timed_out("read", vec![]);
            assert_eq!(unanswered.explanation(), None);
        }
    }
}
