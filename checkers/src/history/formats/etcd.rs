//! The records of etcd's robustness tests (`client-*/operations.json`) as operations on single keys.
//!
//! Field names are those of `tests/robustness/model` in etcd-io/etcd. The translation only drops
//! constraints, so a violation in it is a violation of etcd's model too.

use rustc_hash::FxHashMap;

use super::{Datum, records::Call};
use crate::{Key, Op, ReadMode, Ret, Value};

/// What is known of all records so far.
#[derive(Default)]
pub(super) struct Etcd {
    records: u64,
    /// How many of them may have created a revision.
    writers: u64,
    /// The lowest and the highest revision in a response.
    revisions: Option<(i64, i64)>,
    /// The keys that were put with each lease.
    leased: FxHashMap<i64, Vec<Key>>,
}

fn get<'d, 'a>(datum: &'d Datum<'a>, name: &str) -> &'d Datum<'a> {
    datum.field(&[name]).unwrap_or(&Datum::Nil)
}

fn text<'d>(datum: &'d Datum<'_>, name: &str) -> &'d str {
    get(datum, name).word().unwrap_or_default()
}

fn list<'d, 'a>(datum: &'d Datum<'a>, name: &str) -> &'d [Datum<'a>] {
    get(datum, name).list().unwrap_or_default()
}

fn number(datum: &Datum<'_>, name: &str) -> i64 {
    if let Datum::Int(number) = get(datum, name) { *number } else { 0 }
}

fn flag(datum: &Datum<'_>, name: &str) -> bool {
    *get(datum, name) == Datum::Bool(true)
}

/// The value of a put or of a key-value pair. Long values are recorded as their hash.
fn value(holder: &Datum<'_>) -> Value {
    let value = get(holder, "Value");
    match number(value, "Hash") {
        0 => value.word().unwrap_or_else(|| text(value, "Value")).into(),
        hash => hash.into(),
    }
}

/// The reads that a range request amounts to. A read at a past revision has none.
fn reads(request: &Datum<'_>, response: &Datum<'_>) -> Option<Vec<Call>> {
    let start = request.field(&["Start", "Key"])?.word()?;
    if number(request, "Revision") != 0 || flag(request, "KeysOnly") || flag(request, "CountOnly") {
        return Some(Vec::new());
    }
    let read =
        |key: &str, found| (Op::Read { key: key.into(), mode: ReadMode::Default }, Some(Ret::Value(found)));
    let single = text(request, "End").is_empty() && !flag(request, "WithPrefix");
    Some(match list(response, "KVs") {
        [] if single && !response.is_nil() => vec![read(start, Value::Nil)],
        pairs => pairs.iter().map(|pair| read(text(pair, "Key"), value(pair))).collect(),
    })
}

impl Etcd {
    /// The operations of a record; `None` if it is not one of etcd's, or not of a known shape.
    pub(super) fn calls(&mut self, input: &Datum<'_>, output: Option<&Datum<'_>>) -> Option<Vec<Call>> {
        let output = output.filter(|output| text(output, "Error").is_empty()).unwrap_or(&Datum::Nil);
        let calls = match text(input, "Type") {
            "range" => reads(get(input, "Range"), get(output, "Range"))?,
            "txn" => self.transaction(input.field(&["Txn"])?, get(output, "Txn"))?,
            "leaseGrant" | "leaseRevoke" | "defragment" | "compact" => Vec::new(),
            _ => return None,
        };
        self.records += 1;
        self.writers += u64::from(matches!(text(input, "Type"), "txn" | "leaseRevoke"));
        let modified = list(get(output, "Range"), "KVs").iter().map(|pair| number(pair, "ModRevision"));
        for revision in modified.chain([number(output, "Revision")]).filter(|revision| *revision > 0) {
            let (low, high) = self.revisions.unwrap_or((revision, revision));
            self.revisions = Some((low.min(revision), high.max(revision)));
        }
        Some(calls)
    }

    fn transaction(&mut self, request: &Datum<'_>, response: &Datum<'_>) -> Option<Vec<Call>> {
        const BRANCHES: [&str; 2] = ["OperationsOnSuccess", "OperationsOnFailure"];
        request.field(&BRANCHES)?;
        let answered = !response.is_nil();
        let taken = usize::from(flag(response, "Failure"));
        let branches = if answered { &BRANCHES[taken..=taken] } else { &BRANCHES[..] };
        let mut calls = Vec::new();
        for (at, step) in branches.iter().flat_map(|branch| list(request, branch)).enumerate() {
            let result = list(response, "Results").get(at).unwrap_or(&Datum::Nil);
            // Older versions have the arguments in the step itself.
            let arguments = |name| step.field(&[name]).unwrap_or(step);
            match text(step, "Type").trim_end_matches("-operation") {
                "range" => calls.extend(reads(arguments("Range"), result)?),
                "put" => {
                    let put = arguments("Put");
                    let key = Key::from(text(put, "Key"));
                    if number(put, "LeaseID") != 0 {
                        self.leased.entry(number(put, "LeaseID")).or_default().push(key.clone());
                    }
                    calls.push((Op::Write { key, value: value(put) }, answered.then_some(Ret::Done)));
                }
                "delete" => {
                    let existed =
                        result.field(&["Deleted"]).map(|count| Ret::Value((*count != Datum::Int(0)).into()));
                    let key = text(arguments("Delete"), "Key").into();
                    calls.push((Op::Delete { key }, answered.then(|| existed.unwrap_or(Ret::Done))));
                }
                _ => return None,
            }
        }
        Some(calls)
    }

    /// The lease that a request revokes.
    pub(super) fn revoked(input: &Datum<'_>) -> Option<i64> {
        input.field(&["LeaseRevoke"]).map(|request| number(request, "LeaseID"))
    }

    /// The keys that were put with a lease. A lease ends only once, so they are returned only once.
    pub(super) fn take_leased(&mut self, lease: i64) -> impl Iterator<Item = Key> + use<> {
        let mut keys = self.leased.remove(&lease).unwrap_or_default();
        keys.sort_unstable();
        keys.dedup();
        keys.into_iter()
    }

    /// What the translation leaves out, if there were records of etcd.
    pub(super) fn note(&self) -> Option<String> {
        let note = "etcd's records are checked key by key; revisions, conditions, leases, atomicity across keys \
                    and keys missing from a range are not checked";
        (self.records > 0).then(|| note.to_owned())
    }

    /// Why these are not all records of the test, if the revisions show that.
    pub(super) fn incomplete(&self) -> Option<String> {
        let (low, high) = self.revisions?;
        (high.abs_diff(low) > self.writers || self.writers == 0 && high > 1).then(|| {
            format!(
                "the records reach from revision {low} to {high} with only {} writes, so other clients are \
                 missing: check the directory that holds all client-* directories",
                self.writers
            )
        })
    }
}
