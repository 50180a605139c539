//! Histories with one record per operation, as Porcupine's `Operation` is serialised.
//!
//! ```text
//! {"ClientId":0, "Input":{"Op":"put","Key":"k","Value":"a"}, "Call":1, "Output":{}, "Return":2}
//! ```
//!
//! `Input` and `Output` are the user's own types. Key-value and register operations are recognised,
//! and [`etcd`](super::etcd)'s; any other is a custom operation, which checkers report as unknown.

use std::io::Read;

use rustc_hash::FxHashMap;

use super::{
    Datum, Loaded, ReadError,
    etcd::Etcd,
    forms::{self, FormError, Next, Syntax},
    source::Source,
    times::{self, Stamp},
    value::{Dialect, to_json, to_value},
};
use crate::{Event, Header, History, Kind, Meta, Op, Process, ReadMode, Ret, Value};

const CALL: &[&str] = &["call", "call_time", "callTime"];
const RETURN: &[&str] = &["return", "return_time", "returnTime"];
const CLIENT: &[&str] = &["clientId", "client_id", "client-id", "client", "process"];

/// An operation and its response; `None` if the outcome is unknown.
pub(super) type Call = (Op, Option<Ret>);

struct Record {
    client: Option<u32>,
    op: Op,
    call: Stamp,
    response: Option<(Stamp, Ret)>,
}

/// Whether a form is a record and not an event.
pub(super) fn is_record(datum: &Datum<'_>) -> bool {
    let kind = datum.field(&["type"]).and_then(Datum::word);
    datum.field(CALL).or(datum.field(RETURN)).is_some()
        && kind.is_none_or(|kind| kind.parse::<Kind>().is_err())
}

/// Reads a file of records, which may be in any order.
pub(super) fn read<S: Syntax, R: Read>(mut source: Source<R>, dialect: Dialect) -> Result<Loaded, ReadError> {
    let (mut records, mut etcd) = (Vec::new(), Etcd::default());
    let mut revocations = Vec::new();
    forms::each::<S, R>(&mut source, |mut datum, place| {
        datum.normalise_numbers();
        let at = |problem| FormError::At { place, problem };
        let (call, returned) = interval(&datum).map_err(at)?;
        let input = datum.field(&["input"]).unwrap_or(&datum);
        let output = datum.field(&["output", "result"]);
        let calls = match etcd.calls(input, output) {
            Some(calls) => calls,
            None => vec![key_value(input, output, dialect).map_err(at)?],
        };
        revocations.extend(Etcd::revoked(input).map(|lease| (lease, call)));
        let client = match datum.field(CLIENT) {
            Some(Datum::Int(client)) => u32::try_from(*client).ok(),
            Some(Datum::Text(client)) => client.parse().ok(),
            _ => None,
        };
        let returned = returned.filter(|_| !has_error(&datum));
        records.extend(calls.into_iter().map(|(op, ret)| Record {
            client,
            op,
            call,
            response: returned.zip(ret),
        }));
        Ok(Next::GoOn)
    })?;
    // A revocation may delete each key that was ever attached to its lease.
    revocations.sort_unstable();
    for (lease, call) in revocations {
        let deletes = etcd.take_leased(lease).map(|key| Op::Delete { key });
        records.extend(deletes.map(|op| Record { client: None, op, call, response: None }));
    }
    let mut events = events(records);
    let note = etcd.note();
    let was_read = |value: &Value| events.iter().any(|event| reads(event, value));
    let initial = note.is_none().then(|| zero_value(&["".into(), 0.into()], was_read)).flatten();
    if let Some(zero) = &initial {
        events.iter_mut().for_each(|event| delete_as_write(event, zero));
    }
    let loaded =
        Loaded::new(History::new(Header::new("imported", 0, "", Vec::new()), events), dialect.format());
    Ok(Loaded { notes: note.into_iter().collect(), initial, incomplete: etcd.incomplete(), ..loaded })
}

/// When an operation was called, and when it returned, if it did.
fn interval(record: &Datum<'_>) -> Result<(Stamp, Option<Stamp>), String> {
    let call = record.field(CALL).and_then(Stamp::of).ok_or("the record has no time in Call")?;
    let returned = record.field(RETURN).filter(|time| **time != Datum::Int(i64::MAX));
    match returned.map(|time| Stamp::of(time).ok_or("the record has no time in Return")).transpose()? {
        Some(returned) if returned >= call => Ok((call, Some(returned))),
        Some(returned) if returned > Stamp::ZERO => Err("the operation returns before it is called".into()),
        _ => Ok((call, None)),
    }
}

fn error<'d, 'a>(output: &'d Datum<'a>) -> Option<&'d Datum<'a>> {
    let none =
        |error: &Datum<'_>| *error == Datum::Bool(false) || matches!(error.word(), Some("" | "OK" | "ok"));
    output.field(&["err", "error"]).filter(|error| !none(error))
}

fn has_error(output: &Datum<'_>) -> bool {
    error(output).is_some() || output.field(&["unknown", "timeout"]) == Some(&Datum::Bool(true))
}

/// The name of an operation. Numbers and booleans are those of the models in Porcupine's tests.
fn name(input: &Datum<'_>) -> String {
    match input.field(&["op", "f", "type", "kind", "operation", "method"]) {
        Some(Datum::Int(0) | Datum::Bool(true)) => "get".into(),
        Some(Datum::Int(1) | Datum::Bool(false)) => "put".into(),
        Some(Datum::Int(2)) if input.field(&["arg2"]).is_some() => "cas".into(),
        Some(Datum::Int(2))
            if input.field(&["value"]).and_then(Datum::word).is_some_and(|text| !text.is_empty()) =>
        {
            "append".into()
        }
        Some(other) => other.word().map_or_else(|| other.brief(), str::to_lowercase),
        None => "without a name".into(),
    }
}

/// An operation on a register, or on one key of a store.
fn key_value(input: &Datum<'_>, output: Option<&Datum<'_>>, dialect: Dialect) -> Result<Call, String> {
    const VALUE: &[&str] = &["value", "val", "arg1"];
    let value = |field: Option<&Datum<'_>>| field.map_or(Ok(Value::Nil), |field| to_value(field, dialect));
    let key = value(input.field(&["key"]))?;
    let argument = input.field(VALUE);
    let output = output.unwrap_or(&Datum::Nil);
    let flag = |names| match output.field(names).unwrap_or(output) {
        Datum::Bool(flag) => Some(*flag),
        _ => None,
    };
    let succeeded = flag(&["ok", "success", "swapped"]);
    // In Porcupine's register model, whose arguments are numbered, `ok` belongs to cas alone.
    let refused = succeeded == Some(false) && input.field(&["arg1"]).is_none();
    let done = (!refused).then_some(Ret::Done);
    let new = input.field(&["arg2", "new", "to"]);
    // A request whose "read" carries a value numbers its operations differently.
    let has_payload = argument.is_some_and(|value| *value != Datum::Int(0) && value.word() != Some(""));
    let name = name(input);
    let (op, ret) = match name.as_str() {
        "get" | "read" if !has_payload => {
            let op = Op::Read { key, mode: ReadMode::Default };
            if error(output).and_then(Datum::word) == Some("ErrNoKey") {
                return Ok((op, Some(Ret::Value(Value::Nil))));
            }
            let found = match output {
                Datum::Map(_) if flag(&["exists", "found"]) == Some(false) => Some(Value::Nil),
                Datum::Map(_) if refused => None,
                Datum::Map(fields) if fields.iter().all(|(_, field)| field.is_nil()) => Some(Value::Nil),
                Datum::Map(_) if output.field(VALUE).is_none() && !has_error(output) => {
                    return Err(format!("the output of a read has no field Value: {}", output.brief()));
                }
                Datum::Map(_) => Some(value(output.field(VALUE))?),
                plain => Some(value(Some(plain))?),
            };
            (op, found.map(Ret::Value))
        }
        "put" | "write" | "set" if argument.is_some() => (Op::Write { key, value: value(argument)? }, done),
        "append" if argument.is_some() => (Op::Append { key, value: value(argument)? }, done),
        "delete" | "del" => (Op::Delete { key }, done),
        "cas" if new.is_some() => {
            let expected = value(input.field(&["arg1", "old", "expected", "from"]))?;
            let ret = succeeded.map(|swapped| Ret::Swapped { swapped, found: None });
            (Op::Cas { key, expected, new: value(new)? }, ret)
        }
        _ => (
            Op::Custom { f: format!("record {name}").into(), key: None, value: to_json(input, dialect)? },
            done,
        ),
    };
    Ok((op, ret.filter(|_| !has_error(output))))
}

/// The events of these records, by time. Porcupine only draws client ids, so they may be missing or
/// overlap: an operation whose client is busy gets a process of its own.
fn events(mut records: Vec<Record>) -> Vec<Event> {
    records.sort_by_key(|record| record.call);
    let ends = |record: &Record| [record.call, record.response.as_ref().map_or(record.call, |(end, _)| *end)];
    let stamps: Vec<Stamp> = records.iter().flat_map(ends).collect();
    let scale = times::scale(stamps.iter().copied());
    let mut highest = records.iter().filter_map(|record| record.client).max().map_or(0, u64::from);
    // The current process of each client, and when it is free again.
    let mut clients: FxHashMap<u32, (u64, u64)> = FxHashMap::default();
    let mut events = Vec::with_capacity(stamps.len());
    for Record { client, op, call, response } in records {
        let (call, response) = (scale(call), response.map(|(end, ret)| (scale(end), ret)));
        let current = client.map(|client| clients.get(&client).copied().unwrap_or((client.into(), 0)));
        let number = match current {
            Some((number, free)) if free <= call => number,
            _ => {
                highest += 1;
                highest
            }
        };
        clients.extend(
            client.map(|client| (client, (number, response.as_ref().map_or(u64::MAX, |(end, _)| *end)))),
        );
        let process = Process::Client(number);
        let event = |time, kind, ret| Event {
            index: 0,
            time,
            process,
            kind,
            op: op.clone(),
            ret,
            meta: Meta::default(),
        };
        events.push(event(call, Kind::Invoke, None));
        events.push(match response {
            Some((end, ret)) => event(end, Kind::Ok, Some(ret)),
            None => event(call, Kind::Info, None),
        });
    }
    events.sort_by_key(|event| event.time);
    events.iter_mut().zip(0..).for_each(|(event, index)| event.index = index);
    events
}

/// Go programs report a missing key as the zero value of its type. If no read returns nil and one
/// returns one of `zeros`, that is the initial value, and deletes become writes of it.
pub(super) fn zero_value(zeros: &[Value], was_read: impl Fn(&Value) -> bool) -> Option<Value> {
    zeros.iter().find(|zero| was_read(zero)).filter(|_| !was_read(&Value::Nil)).cloned()
}

/// Whether the event is a read that returned `value`.
pub(super) fn reads(event: &Event, value: &Value) -> bool {
    matches!((&event.op, &event.ret), (Op::Read { .. }, Some(Ret::Value(read))) if read == value)
}

/// Turns a delete into a write of the [`zero_value`].
pub(super) fn delete_as_write(event: &mut Event, zero: &Value) {
    if let Op::Delete { key } = &event.op {
        event.op = Op::Write { key: key.clone(), value: zero.clone() };
    }
}
