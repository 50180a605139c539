//! `total-queue`: every element that was enqueued comes out, and nothing else.
//!
//! ```text
//! enq 1 ok   enq 2 ok   enq 3 ?   deq -> 1   drain -> [3 4]
//! lost: 2, acknowledged and not there        unexpected: 4, never enqueued        recovered: 3
//! ```
//!
//! Jepsen's `checker/total-queue`. The order does not matter. An element that comes out more than
//! once is counted, and is no fault (at-least-once delivery).

use rustc_hash::FxHashMap;
use serde_json::json;

use super::{Keyed, loss_checker};
use crate::{Checker, Op, OpOutcome, Ret, Value, registry::Entry};

const NAME: &str = "total-queue";

pub(crate) const ENTRY: Entry =
    Entry::new(NAME, "every enqueued element is dequeued, and no other", || Box::new(total_queue()));

#[derive(Default)]
struct Element {
    attempts: u64,
    acknowledged: Vec<usize>,
    taken: Vec<usize>,
}

#[derive(Default)]
struct Queue {
    elements: FxHashMap<Value, Element>,
    order: Vec<Value>,
    /// When the last enqueue ended, and when the last emptying was called.
    enqueued: u64,
    emptied: Option<u64>,
    /// Of unknown outcome. The first took one element at most, the second any number.
    open_dequeues: usize,
    open_drains: usize,
}

impl Queue {
    fn element(&mut self, value: &Value) -> &mut Element {
        self.elements.entry(value.clone()).or_insert_with(|| {
            self.order.push(value.clone());
            Element::default()
        })
    }
}

/// The errors that mean an empty queue, as their letters in lower case.
const EMPTY: &str = "empty isempty emptyqueue queueempty queueisempty queuewasempty exhausted queueexhausted \
    queueisexhausted nomessage nomessages nomessageavailable nomessagesavailable nomessagefound nomessagesfound \
    nomessagereceived nomessagesreceived nomessageinqueue nomessagesinqueue nothing nothingleft nothingavailable \
    nothingfound nothinginqueue nothingtodequeue nothingtopop nothingtoread nothingtoreceive nothingtotake \
    popfromemptylist popfromemptyqueue popfromemptydeque dequeuefromemptyqueue";
/// The words that add nothing to a message: articles, the name of a gRPC status, and the ends of class names.
const FILLERS: [&str; 6] = ["a", "an", "the", "error", "exception", "not_found"];

/// Whether a dequeue that failed with this error found the queue empty: it says so and nothing else, or gives no
/// reason. A part of a message proves nothing, as "connection pool exhausted" shows.
pub(super) fn found_nothing(error: Option<&str>) -> bool {
    let Some(error) = error else { return true };
    // A declared client writes the status before the body.
    let body = error.find('{').and_then(|at| serde_json::from_str::<serde_json::Value>(&error[at..]).ok());
    let fields = body.iter().filter_map(|body| body.as_object()).flat_map(|fields| fields.values());
    fields.filter_map(|field| field.as_str()).chain([error]).any(says_empty)
}

fn says_empty(message: &str) -> bool {
    let message = message.to_lowercase();
    let words =
        message.split(|c: char| !c.is_alphabetic() && c != '_').filter(|word| !FILLERS.contains(word));
    let letters = String::from_iter(words).replace('_', "");
    let letters = letters.trim_end_matches("error").trim_end_matches("exception");
    EMPTY.split(' ').any(|known| known == letters)
}

/// Judges `enqueue`, `dequeue` and `drain`. Each dequeue of unknown outcome may have taken one
/// element, a drain of unknown outcome all of them. Unknown if nothing was taken, if more is
/// missing than was taken, or if an element is missing and may still be inside or in such a drain.
///
/// An element is lost only if the queue was emptied afterwards: by a drain, or by a dequeue that
/// found nothing, both called after everything was enqueued. (Jepsen's clients say that they found
/// nothing by failing the dequeue.) Otherwise the element may still be inside, which is a reason to
/// doubt and no proof.
pub fn total_queue() -> impl Checker {
    let known = &["enqueue", "dequeue", "drain"];
    loss_checker(NAME, known, |operations, mut finals, findings| {
        let mut queues: Keyed<Queue> = Keyed::default();
        for operation in operations.iter() {
            finals.note(&operation);
            let Some(key) = operation.op.key() else { continue };
            let queue = queues.entry(key.clone()).or_default();
            match (&operation.op, &operation.outcome) {
                (Op::Enqueue { .. }, OpOutcome::Fail) => {}
                (Op::Enqueue { value, .. }, outcome) => {
                    let element = queue.element(value);
                    element.attempts += 1;
                    if let OpOutcome::Ok(_) = outcome {
                        element.acknowledged.push(operation.id);
                        queue.enqueued = queue.enqueued.max(operation.ret.unwrap_or(operation.call));
                    }
                }
                (Op::Dequeue { .. }, OpOutcome::Ok(Ret::Value(Value::Nil))) => {
                    queue.emptied = queue.emptied.max(Some(operation.call));
                }
                (Op::Dequeue { .. }, OpOutcome::Fail) if found_nothing(operation.meta.error.as_deref()) => {
                    queue.emptied = queue.emptied.max(Some(operation.call));
                }
                (Op::Dequeue { .. }, OpOutcome::Ok(Ret::Value(value))) => {
                    queue.element(value).taken.push(operation.id);
                }
                (Op::Drain { .. }, OpOutcome::Ok(Ret::Value(Value::List(all)))) => {
                    queue.emptied = queue.emptied.max(Some(operation.call));
                    all.iter().for_each(|value| queue.element(value).taken.push(operation.id));
                }
                (Op::Dequeue { .. }, OpOutcome::Info) => queue.open_dequeues += 1,
                (Op::Drain { .. }, OpOutcome::Info) => queue.open_drains += 1,
                _ => {}
            }
        }
        let (mut taken, mut recovered, mut again, mut missing) = (0_u64, 0_u64, 0_u64, 0_u64);
        for (key, queue) in &queues {
            let mut missing_here = Vec::new();
            let is_empty = queue.emptied.is_some_and(|emptied| emptied > queue.enqueued);
            for value in &queue.order {
                let element = &queue.elements[value];
                let (out, into) = (element.taken.len() as u64, element.attempts);
                taken += out;
                again += out.saturating_sub(into.max(1));
                recovered += out.min(into).saturating_sub(element.acknowledged.len() as u64);
                if into == 0 {
                    findings.guilty(
                        "unexpected",
                        element.taken.clone(),
                        format!("{value} was dequeued from key {key} and was never enqueued"),
                        json!({"key": key, "value": value}),
                    );
                }
                if out < element.acknowledged.len() as u64 {
                    missing_here.push((value, element));
                }
            }
            let (count, open) = (missing_here.len(), queue.open_dequeues);
            missing += count as u64;
            if is_empty && queue.open_drains == 0 && count > open {
                if !finals.prove_loss(key, findings) {
                    continue;
                }
                let more = match open {
                    0 => String::new(),
                    _ => {
                        format!(" ({count} are missing, and dequeues of unknown outcome took {open} at most)")
                    }
                };
                for (value, element) in missing_here {
                    findings.guilty(
                        "lost",
                        element.acknowledged.clone(),
                        format!(
                            "{value} was enqueued into key {key}, acknowledged, and never dequeued{more}"
                        ),
                        json!({"key": key, "value": value}),
                    );
                }
            } else if count > 0 && queue.open_drains > 0 {
                findings.doubt(format!(
                    "elements of key {key} are missing, but a drain of unknown outcome may have taken them"
                ));
            } else if count > 0 && !is_empty {
                findings.doubt(format!(
                    "elements of key {key} are missing, but it was not emptied after the last enqueue"
                ));
            }
        }
        for (name, count) in
            [("taken", taken), ("recovered", recovered), ("duplicated", again), ("missing", missing)]
        {
            findings.stat(name, count);
        }
        if taken == 0 {
            findings.too_little("nothing was taken");
        } else if missing > taken {
            findings.doubt("more is missing than was taken");
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{check, history};
    use super::*;
    use crate::Validity::*;

    #[test]
    fn a_dequeue_may_fail_because_there_is_nothing() {
        for (error, empty) in [
            (None, true),
            (Some(":empty"), true),
            (Some("Queue is EMPTY"), true),
            (Some("exhausted"), true),
            (Some("The queue 3 is empty."), true),
            (Some("EmptyQueueException"), true),
            (Some("NOT_FOUND no messages available"), true),
            (Some(r#"404 {"code": 7, "detail": "nothing to dequeue"}"#), true),
            (Some("not the leader"), false),
            (Some("connection pool exhausted"), false),
            (Some("RESOURCE_EXHAUSTED "), false),
            (Some("Empty reply from server"), false),
            (Some("no message from the leader in 5 s"), false),
            (Some(r#"503 {"error": "nothing listens on port 80"}"#), false),
            (Some("queue is not empty"), false),
        ] {
            assert_eq!(found_nothing(error), empty, "{error:?}");
        }
    }

    #[test]
    fn lost_only_if_it_cannot_be_inside() {
        let key = || Value::from(1);
        let enq = |process, value: i64, ok: bool| {
            (process, 0, 5, Op::Enqueue { key: key(), value: value.into() }, ok.then_some(Ret::Done))
        };
        let deq = |process, call, value: Option<Value>| {
            (process, call, call + 2, Op::Dequeue { key: key() }, value.map(Ret::Value))
        };
        let drain = |call, all: &[i64]| {
            let all: Value = all.iter().map(|v| Value::Int(*v)).collect();
            (9, call, call + 2, Op::Drain { key: key() }, Some(Ret::Value(all)))
        };
        let judge = |all: &[_]| check(&total_queue(), &history(all));
        let names = |all: &[&str]| all.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
        let fine = [enq(0, 1, true), enq(1, 2, false), drain(10, &[2, 1])];
        assert_eq!(judge(&fine), (Valid, vec![]));
        let lost = [enq(0, 1, true), enq(1, 2, true), drain(10, &[2])];
        assert_eq!(judge(&lost), (Invalid, names(&["lost"])));
        let inside = [enq(0, 1, true), enq(1, 2, true), deq(2, 10, Some(2.into()))];
        assert_eq!(judge(&inside).0, Unknown);
        let emptied = [inside.to_vec(), vec![deq(3, 20, Some(Value::Nil))]].concat();
        assert_eq!(judge(&emptied), (Invalid, names(&["lost"])));
        let open = [emptied.clone(), vec![deq(4, 12, None)]].concat();
        assert_eq!(judge(&open).0, Valid);
        let too_many = [vec![enq(5, 3, true)], open.to_vec()].concat();
        assert_eq!(judge(&too_many), (Invalid, names(&["lost", "lost"])));
        assert_eq!(judge(&[enq(0, 1, true), drain(10, &[1, 7])]), (Invalid, names(&["unexpected"])));
        assert_eq!(judge(&[enq(0, 1, true), drain(10, &[1, 1])]).0, Valid);
        assert_eq!(judge(&[]).0, Unknown);
    }
}
