//! `echo`: what was said comes back.
//!
//! ```text
//! echo "a" -> "a"     as it must be        echo "a" -> "b"     another-echo
//! ```
//!
//! Maelstrom's workload `echo`, the first that a new node is tried with.

use serde_json::json;

use super::checker_for;
use crate::{Checker, Op, OpOutcome, Ret, history::value::with_integers, registry::Entry};

const NAME: &str = "echo";

pub(crate) const ENTRY: Entry =
    Entry::new(NAME, "every response repeats its request's payload", || Box::new(echo()));

/// Judges custom operations `echo`. Unknown if none succeeded.
pub fn echo() -> impl Checker {
    let known = &["echo"];
    checker_for(NAME, known, |operations, findings| {
        let mut answered = 0_u64;
        for operation in operations.iter() {
            let (Op::Custom { value, .. }, OpOutcome::Ok(answer)) = (&operation.op, &operation.outcome)
            else {
                continue;
            };
            let Ret::Custom(back) = answer else {
                findings.doubt(format!("the response to operation {} was not recorded", operation.id));
                continue;
            };
            answered += 1;
            if with_integers(back) != with_integers(value) {
                let message = format!("operation {} sent {value} and received {back}", operation.id);
                findings.guilty(
                    "another-echo",
                    vec![operation.id],
                    message,
                    json!({"said": value, "came": back}),
                );
            }
        }
        if answered == 0 {
            findings.too_little("no request got a response");
        }
        findings.stat("answered", answered);
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{check, history};
    use super::*;
    use crate::Validity::*;

    #[test]
    fn only_the_same_is_an_echo() {
        let echo_of = |said: i64, back: Option<i64>| {
            let op = Op::Custom { f: NAME.into(), key: None, value: said.into() };
            (0, 10 * said as u64, 10 * said as u64 + 5, op, back.map(|back| Ret::Custom(back.into())))
        };
        assert_eq!(check(&echo(), &history(&[])).0, Unknown);
        assert_eq!(check(&echo(), &history(&[echo_of(1, Some(1)), echo_of(2, None)])), (Valid, vec![]));
        let wrong = [echo_of(1, Some(1)), echo_of(2, Some(1))];
        assert_eq!(check(&echo(), &history(&wrong)), (Invalid, vec!["another-echo".to_owned()]));
    }
}
