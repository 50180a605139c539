//! Keeps what a read has returned before any write out of messages. A read that ignores its key returns the user's records.
//! Pure.

use super::probe::Sent;
use crate::adapter::exchange::Status;
use regex::{Captures, Regex};
use std::sync::LazyLock;

/// What precedes a quoted response.
const RESPONSE: &str = "\n  response ";

/// A word, and what follows it if it names a field.
static WORD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r#"(?<word>\w+)(?<field>" *:)?"#).expect("the pattern is valid"));

/// The message, whose quoted responses have `…` for each word of content that one of these earlier reads has returned.
pub(super) fn withhold(message: &str, earlier: &[Sent]) -> String {
    let mut content = Vec::new();
    for sent in earlier.iter().filter(|sent| sent.exchange.status == Some(Status::Success)) {
        let key = sent.op.key().map(ToString::to_string);
        let response = sent.exchange.response.as_deref().unwrap_or_default();
        content.extend(values(response).filter(|word| Some(*word) != key.as_deref()));
    }
    let (own, quoted) = message.split_at(message.find(RESPONSE).unwrap_or(message.len()));
    let withheld = WORD.replace_all(quoted, |found: &Captures<'_>| {
        let word = &found["word"];
        // A later response may be cut short within the word.
        let is_cut = quoted[found.get_match().end()..].chars().next().is_none_or(|next| "…\n".contains(next));
        let is_earlier = content.iter().any(|it| *it == word || is_cut && it.starts_with(word));
        if is_earlier && found.name("field").is_none() { "…".to_owned() } else { found[0].to_owned() }
    });
    own.to_owned() + &withheld
}

/// The words of a response, apart from its status, the names of its fields and JSON's constants.
fn values(response: &str) -> impl Iterator<Item = &str> {
    let words = WORD.captures_iter(response).skip(1).filter(|found| found.name("field").is_none());
    words.map(|found| found.get_match().as_str()).filter(|word| !["null", "true", "false"].contains(word))
}
