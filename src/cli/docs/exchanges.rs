//! Example requests and responses of a workload. Its generator runs against an in-memory store, and
//! every response goes through the parser for client programs.

use crate::systems::declared::words;
use checkers::{
    Op, jsonl,
    transactions::predicate::{self, Statement},
};
use rand::SeedableRng;
use serde_json::{Value as Json, json};
use std::collections::{BTreeMap, BTreeSet};
use workloads::{Asker, Workload, WorkloadSpec, counter::is_counter};

/// The first exchange of each kind, and a final operation.
pub(super) fn of(workload: &dyn Workload) -> String {
    let mut spec =
        WorkloadSpec { name: workload.name().to_owned(), keys: 2, ops_per_key: 12, ..Default::default() };
    spec.mix.delete = 1;
    let mut generator = workload.generator(&spec);
    let mut store = Store { workload: workload.name(), values: BTreeMap::new(), sequence: 0 };
    let mut rng = rand_chacha::ChaCha8Rng::seed_from_u64(1);
    let (mut out, mut shown, mut sent) = (String::new(), BTreeSet::new(), BTreeSet::new());
    for step in 0..200 {
        let asker = Asker { process: step % 3, node: "n1", due_ns: step };
        let op = generator.next(&asker, &mut rng);
        let (meaning, response) = store.apply(&op);
        if response["type"] == "ok" {
            generator.completed(asker.process, &op, &words::answered(&op, &response).unwrap());
        }
        if shown.insert(meaning) {
            out += &format!("# {meaning}\n→ {}\n← {}\n", line(&request(&op)), line(&response));
        }
        sent.insert(op.f().to_owned());
    }
    assert!(workload.operations(&spec).iter().all(|f| sent.contains(*f)), "{}: {sent:?}", spec.name);
    if let Some(op) = generator.final_ops().first() {
        assert!(sent.contains(op.f()), "{op} has no example response");
        let when = match op {
            Op::Dequeue { .. } => "After healing, queues are drained with",
            _ if generator.samples().is_empty() => "A final operation is",
            _ => "During and after the load, every replica is sampled with",
        };
        out += &format!("# {when}\n→ {}\n", line(&request(op)));
    }
    out
}

fn request(op: &Op) -> Json {
    Json::Object(jsonl::words(op))
}

/// A JSON line with `f` or `type` first.
fn line(object: &Json) -> String {
    let mut fields: Vec<_> = object.as_object().unwrap().iter().collect();
    fields.sort_by_key(|(name, _)| (!["f", "type"].contains(&name.as_str()), *name == "found", *name));
    let fields: Vec<String> = fields.iter().map(|(name, value)| format!("\"{name}\":{value}")).collect();
    format!("{{{}}}", fields.join(","))
}

fn ok(value: impl Into<Json>) -> Json {
    json!({"type": "ok", "value": value.into()})
}

fn list(value: &mut Json) -> &mut Vec<Json> {
    if value.is_null() {
        *value = json!([]);
    }
    value.as_array_mut().unwrap()
}

fn number(value: &Json) -> i64 {
    value.as_i64().unwrap_or(0)
}

/// Applies a transaction with predicates to the tables of its key.
fn rows(tables: &mut Json, op: &Op) -> Json {
    let apply = |statement: Statement| {
        let (rows, mut found) = (list(&mut tables[statement.table().to_string()]), Vec::new());
        if let Statement::Insert(_, k, sk, u) = statement {
            rows.push(json!([k, sk, u, [k]]));
        }
        let Some((column, low, high)) = statement.filter() else { return found };
        let matches = |row: &Json| (low..=high).contains(&number(&row[column as usize]));
        for row in rows.iter_mut().filter(|row| matches(row)) {
            if let Statement::Update(_, _, write, sk) = statement {
                row[1] = sk.unwrap_or(number(&row[1])).into();
                list(&mut row[3]).push(write.into());
            }
            found.push(row.clone());
        }
        rows.retain(|row| !(matches!(statement, Statement::Delete(..)) && matches(row)));
        found
    };
    ok(Json::from_iter(Statement::all_of(op).unwrap().into_iter().map(apply)))
}

struct Store {
    workload: &'static str,
    values: BTreeMap<String, Json>,
    sequence: i64,
}

impl Store {
    fn at(&mut self, key: &impl ToString) -> &mut Json {
        self.values.entry(key.to_string()).or_default()
    }

    /// What the exchange means, and the response.
    fn apply(&mut self, op: &Op) -> (&'static str, Json) {
        let (request, done) = (request(op), json!({"type": "ok"}));
        if let Op::Transfer { from, to, amount } = op {
            if number(self.at(from)) < *amount {
                return (
                    "A transfer that would overdraw its source must fail.",
                    json!({"type": "fail", "error": "insufficient funds"}),
                );
            }
            *self.at(from) = (number(self.at(from)) - amount).into();
            *self.at(to) = (number(self.at(to)) + amount).into();
            return ("Move an amount atomically. A missing account has the balance 0.", done);
        }
        self.sequence += 1;
        let (workload, sequence, value) = (self.workload, self.sequence, request["value"].clone());
        let held = self.at(&request["key"]);
        match op.f() {
            "read" if is_counter(workload) => ("Return the sum, which starts at 0.", ok(number(held))),
            "read" if held.is_array() => ("Return all elements, in any order.", ok(held.clone())),
            "read" if ["set", "g-set", "broadcast"].contains(&workload) => {
                ("A missing set is empty.", ok(json!([])))
            }
            "read" if held.is_null() => ("A missing key reads as null.", ok(())),
            "read" => ("Return the key's value.", ok(held.clone())),
            "write" => {
                *held = value;
                ("Set the key's value.", done)
            }
            "delete" => {
                held.take();
                ("Delete the key. Sent only if `mix.delete` is above 0.", done)
            }
            "cas" if *held == value[0] => {
                *held = value[1].clone();
                let meaning = match workload {
                    "bank" => "Set-up: create account 0 if it is missing; otherwise `swapped` is false.",
                    _ => "Compare-and-set [expected, new]. An expected null matches a missing key.",
                };
                (meaning, json!({"type": "ok", "swapped": true}))
            }
            "cas" => (
                "A mismatch is ok, not fail. `found` is optional.",
                json!({"type": "ok", "swapped": false, "found": held}),
            ),
            "add" if is_counter(workload) => {
                *held = (number(held) + number(&value)).into();
                ("Add to the counter.", done)
            }
            "add" | "enqueue" => {
                list(held).push(value);
                ("Add an element.", done)
            }
            "dequeue" => match list(held) {
                queue if queue.is_empty() => ("An empty queue returns null.", ok(())),
                queue => ("Remove and return an element.", ok(queue.remove(0))),
            },
            "acquire" if held.is_null() => {
                *held = sequence.into();
                ("Take the lock, and return a fencing token above all its earlier ones.", ok(sequence))
            }
            "acquire" => ("Return false if the lock is held.", ok(false)),
            "release" => {
                held.take();
                ("The holder releases the lock.", done)
            }
            "send" => {
                list(held).push(value);
                ("Append to the log, and return the offset.", ok(list(held).len() - 1))
            }
            "poll" => {
                let entries: Vec<_> = list(held).iter().enumerate().skip(number(&value) as usize).collect();
                let meaning = match entries.len() {
                    0 => "The log has no entry at or after the offset `value`.",
                    _ => "Return [offset, message] pairs in order, from the offset `value` on.",
                };
                (meaning, ok(json!(entries)))
            }
            "generate" => ("Return a unique id.", ok(sequence)),
            "echo" => ("Return the payload.", ok(value)),
            "txn" => self.transaction(value),
            predicate::READ => ("Return the rows [k, sk, u, writes] of each statement.", rows(held, op)),
            predicate::WRITE => {
                ("Run the statements as one transaction. sql.md explains them.", rows(held, op))
            }
            other => panic!("the operation {other} has no example"),
        }
    }

    fn transaction(&mut self, mut steps: Json) -> (&'static str, Json) {
        let (mut writes, mut missing) = (false, false);
        for step in list(&mut steps) {
            let held = self.at(&step[1]);
            match step[0].as_str() {
                Some("r") => step[2] = held.clone(),
                Some("w") => *held = step[2].clone(),
                _ => list(held).push(step[2].clone()),
            }
            writes |= step[0] != "r";
            missing |= step[2].is_null();
        }
        let meaning = match (missing, writes) {
            (true, _) => "A missing key reads as null.",
            (_, true) => "Apply the micro-operations in order, in one transaction, and return them.",
            _ => "Fill in the result of each read, in one transaction.",
        };
        (meaning, ok(steps))
    }
}
