//! Follows the registers of the warm-up, where operations run one at a time, to tell a wrong mapping of
//! `cas` or of the key from a wrong system. Pure.
//!
//! Each finding is only a suspicion, which one result to the contrary clears: a system that is wrong
//! only at times is left to the checker.

use checkers::{Key, Op, Ret, Value};
use std::collections::BTreeMap;

/// What a result says about one aspect of the mapping: nothing is wrong with it, or what may be.
pub(super) type Evidence = (&'static str, Option<String>);

#[derive(Clone, Debug, Default, PartialEq)]
enum Register {
    #[default]
    Untouched,
    /// A write may or may not have happened.
    Unknown,
    Written(Value),
    /// Written, and read back since.
    Read(Value),
    /// It held this, and a `cas` that expected something else claims to have swapped.
    Doubtful(Value),
}

#[derive(Debug, Default)]
pub(super) struct Registers {
    all: BTreeMap<Key, Register>,
    /// The register of the operation in progress, before it was sent.
    before: Register,
    /// Whether a program responds, so that advice on requests does not apply.
    of_program: bool,
}

impl Registers {
    pub(super) fn new(of_program: bool) -> Registers {
        Registers { of_program, ..Registers::default() }
    }

    pub(super) fn begin(&mut self, op: &Op) {
        let Some(key) = op.key() else { return };
        self.before = self.all.get(key).cloned().unwrap_or_default();
        if !matches!(op, Op::Read { .. }) {
            self.all.insert(key.clone(), Register::Unknown);
        }
    }

    pub(super) fn fail(&mut self, op: &Op) {
        self.all.extend(op.key().map(|key| (key.clone(), std::mem::take(&mut self.before))));
    }

    pub(super) fn observe(&mut self, op: &Op, ret: &Ret) -> impl Iterator<Item = Evidence> + use<> {
        [self.of_found(ret), self.advance(op, ret)].into_iter().flatten()
    }

    /// What the previous value that a `cas` reports says about `found`.
    fn of_found(&self, ret: &Ret) -> Option<Evidence> {
        let Ret::Swapped { swapped, found: Some(found) } = ret else { return None };
        let (aspect, held) = match &self.before {
            Register::Untouched => ("found missing", &Value::Nil),
            Register::Read(held) => (if *swapped { "found replaced" } else { "found kept" }, held),
            _ => return None,
        };
        let why = || {
            format!(
                "`found` is {found} where the key held {held}; it must be the value before the `cas`, or be left out"
            )
        };
        Some((aspect, (found != held).then(why)))
    }

    fn advance(&mut self, op: &Op, ret: &Ret) -> Option<Evidence> {
        use Register::{Doubtful, Read, Unknown, Untouched, Written};
        let (key, before) = (op.key()?, std::mem::take(&mut self.before));
        let advised = |what: &str, advice: &str| match self.of_program {
            true => format!("{what}; check how the program compares the values"),
            false => format!("{what}; {advice}"),
        };
        let (after, evidence) = match (op, ret, &before) {
            (Op::Write { value, .. }, ..) => (Written(value.clone()), None),
            (Op::Read { .. }, Ret::Value(read), Untouched) => return self.of_untouched(key, read),
            (Op::Read { .. }, Ret::Value(read), Written(held)) if read == held => (Read(held.clone()), None),
            (Op::Read { .. }, Ret::Value(read), Doubtful(held)) if read == held => {
                let what = "`swapped` is true for a `cas` that changed nothing";
                (Unknown, Some(("mismatch", Some(advised(what, "make it depend on the response")))))
            }
            (Op::Cas { expected, .. }, Ret::Swapped { swapped: true, .. }, Read(held))
                if expected != held =>
            {
                (Doubtful(held.clone()), None)
            }
            (Op::Cas { expected, new, .. }, Ret::Swapped { swapped: true, .. }, _) => {
                (Written(new.clone()), Some((if *expected == Value::Nil { "nil" } else { "match" }, None)))
            }
            (Op::Cas { expected: Value::Nil, .. }, Ret::Swapped { .. }, Untouched) => {
                let why = advised(
                    "a `cas` that expects nil does not swap on a missing key",
                    "map that case, as with `If-None-Match` or a request with `if: expected is none`",
                );
                (Unknown, Some(("nil", Some(why))))
            }
            (Op::Cas { expected, .. }, Ret::Swapped { .. }, Read(held)) if expected == held => {
                let why = advised(
                    &format!("a `cas` that expects {held} does not swap, although the key holds {held}"),
                    "check `swapped` and `done`, and convert text with `int` before comparing it",
                );
                (before.clone(), Some(("match", Some(why))))
            }
            (Op::Cas { .. }, ..) => (before.clone(), Some(("mismatch", None))),
            _ => return None,
        };
        self.all.insert(key.clone(), after);
        evidence
    }

    /// What the read of a key that nothing has written says about the keys.
    fn of_untouched(&self, key: &Key, read: &Value) -> Option<Evidence> {
        let mut written = self.all.iter().filter_map(|(key, register)| match register {
            Register::Written(value) | Register::Read(value) => Some((key, value)),
            _ => None,
        });
        if *read == Value::Nil {
            return written.next().map(|_| ("key", None));
        }
        let (other, _) = written.find(|(_, value)| *value == read)?;
        let why = format!(
            "key {key} returns what was written to key {other}; check that the service reads the key where the requests put it"
        );
        Some(("key", Some(why)))
    }
}
