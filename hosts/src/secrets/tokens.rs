//! Finds any of many tokens in one pass over a text. Pure.

use std::{collections::BTreeMap, ops::Bound};

/// In bytes. A shorter token would match ordinary text.
pub const SHORTEST_TOKEN: usize = 8;
/// The filter has 2 to the power of this many entries.
const FILTER_BITS: u32 = 22;
/// Above the numbers of all other secrets.
const FIRST_NUMBER: usize = 1_000_000;

pub(super) struct Tokens {
    /// Each with a number that never changes.
    all: BTreeMap<Vec<u8>, usize>,
    /// Whether a token begins with the bytes that have this [`hash`].
    filter: Vec<bool>,
    longest: usize,
}

fn hash(beginning: u64) -> usize {
    (beginning.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> (64 - FILTER_BITS)) as usize
}

impl Tokens {
    pub(super) const fn new() -> Self {
        Tokens { all: BTreeMap::new(), filter: Vec::new(), longest: 0 }
    }

    pub(super) fn longest(&self) -> usize {
        self.longest
    }

    pub(super) fn all(&self) -> Vec<String> {
        Vec::from_iter(self.all.keys().map(|token| String::from_utf8_lossy(token).into_owned()))
    }

    pub(super) fn contains(&self, token: &str) -> bool {
        self.all.contains_key(token.as_bytes())
    }

    pub(super) fn insert(&mut self, token: &str) {
        let Some(beginning) = token.as_bytes().first_chunk::<SHORTEST_TOKEN>() else { return };
        if self.filter.is_empty() {
            self.filter = vec![false; 1 << FILTER_BITS];
        }
        self.filter[hash(u64::from_be_bytes(*beginning))] = true;
        self.longest = self.longest.max(token.len());
        let number = FIRST_NUMBER + self.all.len();
        self.all.entry(token.into()).or_insert(number);
    }

    /// The longest token that a text begins with.
    fn at(&self, mut text: &[u8]) -> Option<(&[u8], usize)> {
        while text.len() >= SHORTEST_TOKEN {
            let (token, number) =
                self.all.range::<[u8], _>((Bound::Unbounded, Bound::Included(text))).next_back()?;
            if text.starts_with(token) {
                return Some((token, *number));
            }
            text = &text[..token.iter().zip(text).take_while(|(a, b)| a == b).count()];
        }
        None
    }

    /// The offset, the bytes and the number of each token in a text, from the left. Tokens may overlap, but none is
    /// within another.
    pub(super) fn find(&self, text: &[u8]) -> Vec<(usize, &[u8], usize)> {
        let (mut found, mut window, mut covered) = (Vec::new(), 0_u64, 0);
        let text = if self.all.is_empty() { &[] } else { text };
        for (end, byte) in (1..).zip(text) {
            window = window << 8 | u64::from(*byte);
            if end >= SHORTEST_TOKEN
                && self.filter[hash(window)]
                && let Some((token, number)) = self.at(&text[end - SHORTEST_TOKEN..])
                && end - SHORTEST_TOKEN + token.len() > covered
            {
                found.push((end - SHORTEST_TOKEN, token, number));
                covered = end - SHORTEST_TOKEN + token.len();
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_token_is_found_among_many_with_one_beginning() {
        let mut tokens = Tokens::new();
        (0..1000).for_each(|number| tokens.insert(&format!("eyJhbGciOi.{number}")));
        ["short", "päßwörd"].into_iter().for_each(|token| tokens.insert(token));
        let text = "eyJhbGciOi.12x eyJhbGciOi.9999 eyJhbGciOi. short äpäßwördeyJhbGciOi.0";
        let found =
            tokens.find(text.as_bytes()).into_iter().map(|(at, _, number)| (at, number - FIRST_NUMBER));
        assert_eq!(Vec::from_iter(found), [(0, 12), (15, 999), (51, 1000), (61, 0)]);
    }
}
