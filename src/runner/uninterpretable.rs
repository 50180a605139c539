//! The responses that reported success and gave no result. Pure.
//!
//! Their operations have an unknown outcome, which no checker objects to, although each may be a wrong answer.

use super::doubt::{Cause, Doubt};
use checkers::Op;
use std::ops::Range;

/// So many responses without a length are kept, to be compared with the times of the faults.
const MOST_UNFRAMED: usize = 10_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Uninterpretable {
    /// How many were certainly complete, and the first of them.
    complete: Option<(usize, String)>,
    /// Those that ended with their connection, as a response also does that a fault cuts short.
    unframed: Vec<(Range<u64>, String)>,
}

impl Uninterpretable {
    pub(super) fn note(&mut self, op: &Op, why: String, during: Range<u64>, is_complete: bool) {
        let example = || format!("`{op}`: {why}");
        if is_complete {
            self.complete.get_or_insert_with(|| (0, example())).0 += 1;
        } else if self.unframed.len() < MOST_UNFRAMED {
            self.unframed.push((during, example()));
        }
    }

    /// `may_be_cut` says whether something may have cut a connection at that time.
    pub(super) fn doubt(&self, may_be_cut: impl Fn(&Range<u64>) -> bool) -> Option<Doubt> {
        let unframed = self.unframed.iter().filter(|(during, _)| !may_be_cut(during));
        let count = unframed.clone().count() + self.complete.as_ref().map_or(0, |(count, _)| *count);
        let first = self.complete.iter().map(|it| &it.1).chain(unframed.map(|it| &it.1)).next()?;
        let what = if count == 1 {
            "a successful response".to_owned()
        } else {
            format!("{count} successful responses")
        };
        let message = format!(
            "{what} could not be interpreted, and a wrong answer would look the same; the first was to {first}"
        );
        Some(Doubt::new(Cause::System, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_response_without_a_length_is_excused_by_a_fault() {
        let (mut all, op) = (Uninterpretable::default(), Op::Delete { key: 1.into() });
        let in_fault = |during: &Range<u64>| during.end < 10;
        all.note(&op, "cut".to_owned(), 3..4, false);
        assert_eq!(all.doubt(in_fault), None);
        all.note(&op, "torn".to_owned(), 20..21, false);
        assert!(all.doubt(in_fault).unwrap().message.ends_with("torn"));
        all.note(&op, "garbage".to_owned(), 3..4, true);
        let message = all.doubt(in_fault).unwrap().message;
        assert!(message.starts_with("2 successful responses") && message.ends_with("garbage"), "{message}");
    }
}
