//! Finds out whether a history holds many keys.
//!
//! ```text
//! :invoke :read  [7 nil]      keyed: a plain read is not invoked with a value
//! :invoke :write [7 1]        either: look further
//! :invoke :cas   [7 [1 2]]    keyed, if nothing ever says otherwise
//! ```
//!
//! `jepsen.independent` prints `[key value]` as a plain vector. It wraps all values of a history or
//! none, so the first event that can only be one of the two decides.

use super::{
    Datum,
    form::Form,
    operation::{is_mop, synonym},
};
use crate::{Kind, Process};

/// What the events so far say.
#[derive(Default)]
pub(crate) struct Keyed {
    /// Compare-and-sets that can only be keyed, unless the values of the register are lists
    /// themselves.
    likely: bool,
}

impl Keyed {
    /// Looks at one more event; the answer, as soon as there is one.
    pub(crate) fn look(&mut self, form: &Form<'_>) -> Option<bool> {
        if matches!(form.process, Some(Process::Nemesis | Process::Observer)) && !form.is_named_client() {
            return None;
        }
        let value = form.value.as_ref().unwrap_or(&Datum::Nil);
        // Transactions say it by themselves, completed or not.
        let is_list =
            |value: &Datum<'_>| value.list().is_some_and(|mops| !mops.is_empty() && mops.iter().all(is_mop));
        if form.key.is_none() && is_list(value) {
            return Some(false);
        }
        if let Some([key, mops]) = value.list()
            && key.list().is_none()
            && is_list(mops)
        {
            return Some(form.key.is_none());
        }
        if form.kind != Kind::Invoke {
            return None;
        }
        if form.key.is_some() {
            return Some(false);
        }
        if value.tagged_tuple().is_some() {
            return Some(true);
        }
        let f = form.f.as_deref()?;
        let f = synonym(f).unwrap_or(f);
        match (f, value.list()) {
            ("transfer", Some([_, Datum::Map(_)])) => Some(true),
            ("txn", Some([first, mops])) if !is_mop(first) => match mops.list() {
                Some(mops) if mops.iter().all(is_mop) => Some(true),
                _ => None,
            },
            ("txn" | "transfer", _) => Some(false),
            (
                "read" | "dequeue" | "drain" | "pop" | "generate" | "acquire" | "release",
                Some([key, Datum::Nil]),
            ) if key.list().is_none() && !key.is_nil() => Some(true),
            ("cas", Some([key, swap])) => match swap.list() {
                Some([_, _]) => {
                    self.likely |= key.list().is_none() && !key.is_nil();
                    None
                }
                _ => Some(false),
            },
            (
                "read" | "write" | "append" | "delete" | "add" | "enqueue" | "dequeue" | "remove"
                | "contains" | "drain" | "push" | "pop" | "generate" | "acquire" | "release",
                Some([_, _]),
            ) => None,
            (
                "read" | "write" | "cas" | "append" | "delete" | "add" | "enqueue" | "dequeue" | "remove"
                | "contains" | "drain" | "push" | "pop" | "generate" | "acquire" | "release",
                _,
            ) => Some(false),
            // A stranger's own operation says nothing.
            _ => None,
        }
    }

    /// The answer when all events were looked at.
    pub(crate) fn at_the_end(&self) -> bool {
        self.likely
    }
}
