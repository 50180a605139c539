//! `workload.value-size`: a client sends each value as a string of that size, and turns it back.
//!
//! ```text
//! history: write 7      system: "v7-24-kQ3xZp0bLr8TfA2mWc"
//! ```
//! The history stays small. The filler is pseudo-random, so it hardly compresses, and follows from
//! the number: a value that comes back changed stays a string, which no operation has written.

use async_trait::async_trait;
use checkers::{Mop, Op, Ret, Value};
use rand::{Rng, SeedableRng};
use rand_chacha::ChaCha8Rng;
use workloads::{Client, Outcome, ValueSize};

/// The workloads whose values have no meaning to the system.
pub(crate) const WORKLOADS: [&str; 6] = ["register", "convergence", "set", "queue", "append", "wr"];

const LETTERS: &[u8; 62] = b"0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

fn pad(number: i64, size: usize) -> String {
    let mut text = format!("v{number}-{size}-");
    let mut filler = vec![0; size.saturating_sub(text.len())];
    ChaCha8Rng::seed_from_u64(number as u64).fill_bytes(&mut filler);
    text.extend(filler.iter().map(|byte| char::from(LETTERS[usize::from(*byte) % LETTERS.len()])));
    text
}

/// The number and the size at the start of a padded value, whatever follows them.
pub(crate) fn header(text: &str) -> Option<(i64, usize)> {
    let (number, rest) = text.strip_prefix('v')?.split_once('-')?;
    Some((number.parse().ok()?, rest.split_once('-')?.0.parse().ok()?))
}

/// The number of a padded value that is intact.
pub(crate) fn unpad(text: &str) -> Option<i64> {
    let (number, size) = header(text)?;
    (size <= text.len() && pad(number, size) == text).then_some(number)
}

fn padded(op: &Op, size: usize) -> Op {
    let pad = |value: &mut Value| {
        if let Value::Int(number) = value {
            *value = pad(*number, size).into();
        }
    };
    let mut op = op.clone();
    match &mut op {
        Op::Write { value, .. } | Op::Add { value, .. } | Op::Enqueue { value, .. } => pad(value),
        Op::Cas { expected, new, .. } => [expected, new].into_iter().for_each(pad),
        Op::Txn { mops } => {
            for mop in std::sync::Arc::make_mut(mops) {
                if let Mop::Write { value, .. } | Mop::Append { value, .. } = mop {
                    pad(value);
                }
            }
        }
        _ => {}
    }
    op
}

fn plain(value: &Value) -> Value {
    match value {
        Value::Text(text) => unpad(text).map_or_else(|| value.clone(), Value::Int),
        Value::List(list) => list.iter().map(plain).collect(),
        _ => value.clone(),
    }
}

struct Padding {
    client: Box<dyn Client>,
    size: usize,
}

pub(crate) fn wrap(client: Box<dyn Client>, size: Option<ValueSize>) -> Box<dyn Client> {
    match size {
        Some(size) => Box::new(Padding { client, size: size.bytes() }),
        None => client,
    }
}

#[async_trait]
impl Client for Padding {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let mut outcome = self.client.invoke(&padded(op, self.size)).await;
        match &mut outcome {
            Outcome::Ok(Ret::Value(value) | Ret::Swapped { found: Some(value), .. }, _) => {
                *value = plain(value)
            }
            Outcome::Ok(Ret::Txn(reads), _) => *reads = reads.iter().map(plain).collect(),
            _ => {}
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn only_an_intact_value_is_turned_back(number in 0..1_000_000_000i64, size in 16..300usize, at: usize) {
            let text = pad(number, size);
            prop_assert_eq!((text.len(), unpad(&text)), (size, Some(number)));
            let at = at % size;
            prop_assert_eq!(unpad(&text[..at]), None);
            prop_assert_eq!(unpad(&format!("{}_{}", &text[..at], &text[at + 1..])), None);
        }
    }
}
