//! Notices during warm-up that a test file misreads the system's responses.
//!
//! Workloads write integers. If a key that was written only ever reads back as another type, or from
//! a field that no response has, the likely cause is the mapping, and a checker would blame the system.

use super::{Declared, registers::Registers};
use crate::{adapter::exchange, expression::excerpt, operations, padding};
use checkers::{Key, Mop, Op, Ret, Value};
use parking_lot::Mutex;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};

/// Observes results between [`Mapping::start`] and [`Mapping::finish`].
#[derive(Debug, Default)]
pub(crate) struct Mapping {
    seen: Mutex<Option<Seen>>,
    /// Whether the results come from a program, which has no expressions or filters to change.
    of_program: bool,
}

#[derive(Debug, Default)]
struct Seen {
    workload: &'static str,
    written: BTreeSet<Key>,
    /// By operation and result field.
    results: BTreeMap<(String, &'static str), State>,
    registers: Registers,
    /// The operation in progress.
    current: Option<Op>,
    /// Responses that gave no result, by operation and the part that was not understood. `None` once
    /// that part has been understood in any response.
    unusable: BTreeMap<(String, Part), Option<String>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// A status that looks like success.
    Success,
    /// One that looks like a missing key.
    NotFound,
    /// The same, until the operation has had a result that a missing key gives.
    MissingKey,
    Result,
}

#[derive(Debug, PartialEq)]
enum State {
    /// Only empty results so far.
    Open,
    Suspect(String),
    Confirmed,
}

impl Mapping {
    pub(super) fn new(of_program: bool) -> Mapping {
        Mapping { seen: Mutex::default(), of_program }
    }

    pub(crate) fn start(&self, workload: &'static str) {
        *self.seen.lock() =
            Some(Seen { workload, registers: Registers::new(self.of_program), ..Seen::default() });
    }

    /// An operation is about to be sent. During warm-up there is only one at a time.
    pub(super) fn begin(&self, op: &Op) {
        if let Some(seen) = &mut *self.seen.lock() {
            seen.registers.begin(op);
            seen.current = Some(op.clone());
        }
    }

    /// Its response is `ok`, and not as a refusal.
    pub(super) fn succeeded(&self) {
        if let Some(Seen { current: Some(op), unusable, .. }) = &mut *self.seen.lock() {
            unusable.insert((op.f().to_owned(), Part::Success), None);
        }
    }

    /// Its response is neither `ok` nor `fail`, and does not look like an error.
    pub(super) fn unclassified(&self, is_success: bool, advice: impl Fn() -> String) {
        let parts: &[Part] = if is_success { &[Part::Success] } else { &[Part::NotFound, Part::MissingKey] };
        for part in parts {
            self.note_unusable(*part, |f| {
                format!("the response to `{f}` is neither `ok` nor `fail`: {}", advice())
            });
        }
    }

    /// Its response says that the key is missing, and the test takes that for a failure.
    pub(super) fn fails_if_missing(&self, response: impl FnOnce() -> String) {
        self.note_unusable(Part::MissingKey, |f| {
            format!(
                "`{f}` fails for a missing key, so a lost key would go unnoticed: name the status in `ok` instead of \
                 `fail`\n  response   {}",
                response()
            )
        });
    }

    /// The operation has had no effect.
    pub(super) fn failed(&self) {
        if let Some(Seen { current: Some(op), registers, .. }) = &mut *self.seen.lock() {
            registers.fail(op);
        }
    }

    /// Its response is `ok`, but gives no result that the operation can have.
    pub(super) fn unreadable(&self, why: &str) {
        let advice = if self.of_program { "" } else { "; make `value` select the value itself" };
        self.note_unusable(Part::Result, |f| {
            format!("the result of `{f}` cannot be read: {}{advice}", excerpt(why))
        });
    }

    fn note_unusable(&self, part: Part, why: impl FnOnce(&str) -> String) {
        if let Some(Seen { current: Some(op), unusable, .. }) = &mut *self.seen.lock() {
            let slot = unusable.entry((op.f().to_owned(), part));
            slot.or_insert_with(|| Some(format!("{}\n  operation  {op}", why(op.f()))));
        }
    }

    /// A kind of response that has never given a result.
    pub(crate) fn unusable(&self) -> Option<String> {
        self.first_unusable(|_, part| part != Part::MissingKey)
    }

    /// The response that one of these operations gives for a missing key, if it gives no result.
    pub(crate) fn missing_key(&self, operations: &[&str]) -> Option<String> {
        self.first_unusable(|f, part| part == Part::MissingKey && operations.contains(&f))
    }

    /// A response that looks like success, but is neither `ok` nor `fail`.
    pub(crate) fn unclassified_success(&self) -> Option<String> {
        self.first_unusable(|_, part| part == Part::Success)
    }

    /// Whether one key has returned what was written to another.
    pub(crate) fn take_suspicion_of_keys(&self) -> Option<String> {
        match self.seen.lock().as_mut()?.results.remove(&("register".to_owned(), "key"))? {
            State::Suspect(why) => Some(why),
            _ => None,
        }
    }

    fn first_unusable(&self, wanted: impl Fn(&str, Part) -> bool) -> Option<String> {
        self.seen
            .lock()
            .as_ref()?
            .unusable
            .iter()
            .find_map(|((f, part), why)| why.clone().filter(|_| wanted(f, *part)))
    }

    /// `response` gives the response as text, and the expression whose fields it lacks.
    pub(super) fn observe<'a>(
        &self,
        op: &Op,
        ret: &Ret,
        response: impl FnOnce() -> (String, Option<&'a str>),
    ) {
        if let Some(seen) = &mut *self.seen.lock() {
            let (text, lacking) = response();
            exchange::lacks(lacking);
            seen.observe(op, ret, &excerpt(&text), lacking, self.of_program);
        }
    }

    /// Whether each kind of result has been seen with a plausible value.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.seen.lock().iter().flat_map(|seen| seen.results.values()).all(|state| *state == State::Confirmed)
    }

    /// The likely mistake, by what was seen so far.
    pub(crate) fn suspicion(&self) -> Option<String> {
        self.seen.lock().as_ref()?.results.values().find_map(|state| match state {
            State::Suspect(why) => Some(why.clone()),
            _ => None,
        })
    }

    pub(crate) fn finish(&self) -> Option<String> {
        let suspicion = self.suspicion();
        *self.seen.lock() = None;
        suspicion
    }
}

impl Seen {
    fn observe(&mut self, op: &Op, ret: &Ret, response: &str, lacking: Option<&str>, of_program: bool) {
        let f = op.f();
        self.unusable.insert((f.to_owned(), Part::NotFound), None);
        let is_blank = match ret {
            Ret::Value(value) => is_empty(value),
            Ret::Custom(json) => operations::rehearsal::is_empty(json),
            _ => false,
        };
        if is_blank {
            self.unusable.insert((f.to_owned(), Part::MissingKey), None);
        }
        // A missing key often reads well where a value does not.
        if !matches!(ret, Ret::Value(Value::Nil) | Ret::Custom(serde_json::Value::Null)) {
            self.unusable.insert((f.to_owned(), Part::Result), None);
        }
        let suspect =
            |why: String| State::Suspect(format!("{why}\n  operation  {op}\n  response   {response}"));
        let missing = |field: &str| {
            lacking.map(|source| {
                suspect(match of_program {
                    true => format!("no response to `{f}` has a result in `{field}`, although the key was written; print the result in that field"),
                    false => format!("`{field}: {source}` of `{f}` finds nothing in any response"),
                })
            })
        };
        let list = ["set", "g-set", "broadcast", "append", "log", "watch"].contains(&self.workload);
        let typed = |value: &Value| match value {
            _ if is_empty(value) => State::Open,
            Value::Int(_) | Value::Text(_) if !list && only_integers(value) => State::Confirmed,
            Value::List(_) if list && only_integers(value) => State::Confirmed,
            _ => suspect(format!(
                "`{f}` returns {value} where the workload expects {}; {}",
                if list { "a list of integers" } else { "an integer" },
                match (of_program, list) {
                    (true, _) => "the program must print JSON numbers, as it got them",
                    (false, true) => "convert it, for example with the filter `map('int')`",
                    (false, false) => "convert it, for example with the filter `int`",
                }
            )),
        };
        let written = op.key().is_some_and(|key| self.written.contains(key));
        let read = |value: &Value| missing("value").filter(|_| written).unwrap_or_else(|| typed(value));
        let states = match (op, ret) {
            (Op::Read { .. } | Op::Dequeue { .. }, Ret::Value(value)) => vec![("value", read(value))],
            (_, Ret::Txn(reads)) if reads.is_empty() => vec![("value", State::Open)],
            (Op::Txn { mops }, Ret::Txn(_))
                if lacking.is_some()
                    && mops
                        .iter()
                        .any(|mop| matches!(mop, Mop::Read { key } if self.written.contains(key))) =>
            {
                Vec::from_iter(missing("value").map(|state| ("value", state)))
            }
            (_, Ret::Txn(reads)) => reads.iter().map(|value| ("value", typed(value))).collect(),
            (_, Ret::Swapped { swapped, found }) => {
                let state =
                    if *swapped { State::Confirmed } else { missing("swapped").unwrap_or(State::Open) };
                [("swapped", state)]
                    .into_iter()
                    .chain(found.iter().map(|found| ("found", typed(found))))
                    .collect()
            }
            (_, Ret::Custom(json)) if f == "poll" => {
                Value::deserialize(json).iter().map(|v| ("value", read(v))).collect()
            }
            _ if ["generate", "acquire", "send"].contains(&f) => {
                vec![("value", missing("value").unwrap_or(State::Confirmed))]
            }
            _ => vec![],
        };
        let evidence = self.registers.observe(op, ret).filter(|_| self.workload == "register");
        let evidence =
            evidence.map(|(aspect, why)| (("register", aspect), why.map_or(State::Confirmed, suspect)));
        for ((f, field), state) in
            states.into_iter().map(|(field, state)| ((f, field), state)).chain(evidence)
        {
            let known = self.results.entry((f.to_owned(), field)).or_insert(State::Open);
            if *known != State::Confirmed && state != State::Open {
                *known = state;
            }
        }
        if ["write", "add", "enqueue", "send"].contains(&f)
            || matches!(ret, Ret::Swapped { swapped: true, .. })
        {
            self.written.extend(op.key().cloned());
        }
        if let Op::Txn { mops } = op {
            let writes = mops.iter().filter(|mop| !matches!(mop, Mop::Read { .. }));
            self.written.extend(writes.map(|mop| mop.key().clone()));
        }
    }
}

impl Declared {
    /// A client program that lists no operations supports those that the test declares.
    pub(crate) fn assume_operations(&mut self, declared: &[&str]) {
        if self.has_operations_program() && self.operations.is_empty() {
            self.operations = declared.iter().map(|name| (*name).to_owned()).collect();
        }
    }

    /// A declared operation whose requests are missing, or cannot do what its declaration says.
    pub(crate) fn unmapped(&self, declared: &operations::Declared) -> Option<String> {
        let wants_id = |name: &str| self.request_wants(name, "id") == Some(true);
        // A header of all requests may carry the key of some.
        let shared = declared.rules().iter().all(|rule| wants_id(rule.name))
            && declared.rules().iter().any(|rule| rule.idempotent);
        declared.rules().iter().find_map(|rule| {
            let name = rule.name;
            let sends = |variable| self.request_wants(name, variable);
            let has_key = sends("id") != Some(false) || rule.has_unique_value() && sends("value") == Some(true);
            Some(if self.speaker().is_none() && !self.has_operations_program() && sends("id").is_none() {
                format!("`{name}` has no request: add one of that name to `system`")
            } else if let Some(key) = rule.result_needed_by().filter(|_| self.request_has_result(name) == Some(false)) {
                let verb = if key == "result-of" { "is named in" } else { "has" };
                format!("`{name}` {verb} `{key}`, so its request needs `value`: an expression over `status` and `body`")
            } else if rule.idempotent && !has_key {
                format!(
                    "`{name}` is idempotent, but its request does not send the key; add `headers: {{Idempotency-Key: \"{{{{ id }}}}\"}}` or the like"
                )
            } else if !rule.idempotent && wants_id(name) && !shared {
                format!("`{name}` sends `id`, which it has only with `idempotent: true`")
            } else {
                return None;
            })
        })
    }
}

/// Whether a value is what a key holds before any write.
fn is_empty(value: &Value) -> bool {
    matches!(value, Value::Nil | Value::Int(0)) || matches!(value, Value::List(list) if list.is_empty())
}

fn only_integers(value: &Value) -> bool {
    match value {
        Value::List(list) => list.iter().all(only_integers),
        Value::Text(text) => padding::unpad(text).is_some(),
        _ => matches!(value, Value::Int(_)),
    }
}
