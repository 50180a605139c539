//! Finds secrets in a text, however they were quoted, wrapped or cut short. Pure.
//!
//! Quotings nest, and every library has its own, so their results cannot be listed. Instead, each character of a
//! secret may be escaped, and quotes, backslashes and line breaks may stand between two of them.

use super::escapes::{INTRODUCERS, may_begin, readings};
use std::{cmp::Reverse, collections::BTreeSet, ops::Range};

/// How many bytes of a secret are recognised next to an ellipsis, and as its beginning without one.
const MARKED_PART: usize = 6;
const UNMARKED_PART: usize = 12;
/// A shorter word would be found across the quotes and lines of ordinary text.
const SHORTEST_SPLIT_WORD: usize = 8;
const ELLIPSES: [&str; 2] = ["…", "..."];
/// What quoting and wrapping insert.
const FILLERS: [u8; 5] = *b"'\"\\\r\n";
/// The length of `\U0001f511`.
const LONGEST_ESCAPE: usize = 10;

/// Bounds the search for so many bytes of a secret.
fn longest_spelling(bytes: usize) -> usize {
    256 + 32 * bytes
}

#[derive(Default)]
pub(super) struct Spellings {
    /// A secret's number is its index.
    secrets: Vec<String>,
    /// Whether a spelling may begin with two bytes.
    beginnings: Vec<[bool; 256]>,
    /// For each code below 256, the numbers of the secrets that it may begin.
    by_first: Vec<Vec<usize>>,
}

impl Spellings {
    pub(super) const fn new() -> Self {
        Spellings { secrets: Vec::new(), beginnings: Vec::new(), by_first: Vec::new() }
    }

    pub(super) fn secrets(&self) -> &[String] {
        &self.secrets
    }

    /// The most bytes that one spelling has.
    pub(super) fn longest(&self) -> usize {
        self.secrets.iter().map(|secret| longest_spelling(secret.len())).max().unwrap_or(0)
    }

    pub(super) fn insert(&mut self, secret: String) {
        if secret.is_empty() || self.secrets.contains(&secret) {
            return;
        }
        self.beginnings.resize(256, [false; 256]);
        let mut allow =
            |first: u8, second: u8| self.beginnings[usize::from(first)][usize::from(second)] = true;
        ELLIPSES.map(str::as_bytes).into_iter().for_each(|bytes| allow(bytes[0], bytes[1]));
        let first = secret.as_bytes()[0];
        for byte in 0..=u8::MAX {
            let is_second = secret.len() == 1 || advance(&secret, 1, byte.into()).is_some();
            if is_second || is_filler(byte.into(), first) || INTRODUCERS.contains(&byte) {
                allow(first, byte);
            }
            INTRODUCERS.into_iter().filter(|it| may_begin(*it, byte)).for_each(|it| allow(it, byte));
        }
        self.by_first.resize(256, Vec::new());
        for (byte, numbers) in (0..).zip(&mut self.by_first) {
            numbers.extend(advance(&secret, 0, byte).map(|_| self.secrets.len()));
        }
        self.secrets.push(secret);
    }

    /// The place and the number of each secret in a text, from the left. Places may overlap, but none is within
    /// another.
    pub(super) fn find(&self, text: &[u8]) -> Vec<(Range<usize>, usize)> {
        let (mut found, mut at, beginnings) = (Vec::new(), 0, &self.beginnings[..]);
        let length = if beginnings.is_empty() { 0 } else { text.len() };
        // Whole data directories pass through this loop, also in unoptimised builds.
        while at < length {
            let next = if at + 1 < length { text[at + 1] } else { 0 };
            if beginnings[text[at] as usize][next as usize] {
                self.find_at(text, at, &mut found);
            }
            at += 1;
        }
        // Of two secrets in one place, the shorter is there in full.
        found.sort_by_key(|(place, number)| (place.start, Reverse(place.end), self.secrets[*number].len()));
        found.dedup_by(|(later, _), (earlier, _)| later.end <= earlier.end);
        found
    }

    fn find_at(&self, text: &[u8], at: usize, found: &mut Vec<(Range<usize>, usize)>) {
        let mut note = |start: usize, number: usize, from: usize| {
            let length = spelled(&self.secrets[number], from, &text[start..]);
            found.extend(length.map(|length| (start..start + length, number)));
        };
        for (code, _) in readings(text, at) {
            match self.by_first.get(code as usize) {
                Some(numbers) => numbers.iter().for_each(|number| note(at, *number, 0)),
                None => (0..self.secrets.len()).for_each(|number| note(at, number, 0)),
            }
        }
        // In a row of dots, only the end can precede a secret.
        let cut =
            ellipsis(&text[at..]).map(|length| at + length).filter(|end| ellipsis(&text[*end..]).is_none());
        let Some(start) = cut else { return };
        let first = readings(text, start);
        for (number, secret) in self.secrets.iter().enumerate() {
            for from in 0..=secret.len().saturating_sub(MARKED_PART) {
                if first.iter().any(|(code, _)| advance(secret, from, *code).is_some()) {
                    note(start, number, from);
                }
            }
        }
    }
}

/// The length of the ellipsis with which a text begins.
fn ellipsis(text: &[u8]) -> Option<usize> {
    ELLIPSES.iter().find(|it| text.starts_with(it.as_bytes())).map(|it| it.len())
}

/// Whether a text was cut here, or within the escape that begins here.
fn is_cut(rest: &[u8]) -> bool {
    let reach = if rest.first().is_some_and(|byte| INTRODUCERS.contains(byte)) { LONGEST_ESCAPE } else { 1 };
    (0..reach.min(rest.len())).any(|at| ellipsis(&rest[at..]).is_some())
}

/// The next offset in a secret, if `code` stands for what it has at `at`.
fn advance(secret: &str, at: usize, code: u32) -> Option<usize> {
    let byte = secret.as_bytes()[at];
    if byte.is_ascii() {
        let is_space = || u8::try_from(code).is_ok_and(|code| code == b'+' || code.is_ascii_whitespace());
        return (code == u32::from(byte) || byte.is_ascii_whitespace() && is_space()).then_some(at + 1);
    }
    let is_meant = |character: &char| {
        // The first half of a surrogate pair counts as a filler.
        let last_unit = character.encode_utf16(&mut [0; 2]).last().copied().map(u32::from);
        code == u32::from(*character) || Some(code) == last_unit
    };
    let character = secret.get(at..).and_then(|rest| rest.chars().next()).filter(is_meant);
    character.map(|it| at + it.len_utf8()).or((code == u32::from(byte)).then_some(at + 1))
}

/// Whether quoting or wrapping may have put `code` after a byte of a secret. Some formats double a sign: `$$`.
fn is_filler(code: u32, previous: u8) -> bool {
    match u8::try_from(code) {
        Ok(byte) => {
            FILLERS.contains(&byte) || byte == previous && (byte.is_ascii_punctuation() || byte == b' ')
        }
        Err(_) => (0xd800..0xdc00).contains(&code),
    }
}

/// Whether a text departs from the first letters and digits of a secret before any escape. Nearly all candidates do.
fn differs_plainly(secret: &[u8], text: &[u8]) -> bool {
    let plain = secret.iter().take(MARKED_PART).take_while(|byte| byte.is_ascii_alphanumeric());
    let mut places = 0..text.len();
    for expected in plain {
        let is_escape = |at: usize| text.get(at + 1).is_some_and(|next| may_begin(text[at], *next));
        let is_quote = |at: usize| FILLERS.contains(&text[at]) && !is_escape(at);
        match places.find(|at| !is_quote(*at)) {
            Some(at) if is_escape(at) || text[at].is_ascii_whitespace() => return false,
            Some(at) if text[at] == *expected => {}
            _ => return true,
        }
    }
    false
}

/// How many bytes at the beginning of a text spell a secret from the offset `from` on, or a telling part of it.
fn spelled(secret: &str, from: usize, text: &[u8]) -> Option<usize> {
    let bytes = secret.as_bytes();
    if bytes.len() < SHORTEST_SPLIT_WORD && bytes.iter().all(u8::is_ascii_alphanumeric) {
        return text.starts_with(&bytes[from..]).then_some(bytes.len() - from);
    }
    if differs_plainly(&bytes[from..], text) {
        return None;
    }
    // Paths and addresses begin like others that are no secrets.
    let is_distinctive = !bytes.iter().take(UNMARKED_PART).any(|byte| b"/.:".contains(byte));
    // Each state is an offset in the text and one in the secret.
    let (mut states, mut part) = (BTreeSet::from([(0, from)]), None);
    while let Some((at, done)) = states.pop_first() {
        let previous = (done > from).then(|| bytes[done - 1]);
        if previous.is_some_and(|it| it.is_ascii_whitespace())
            && bytes[done].is_ascii_whitespace()
            && done + 1 < bytes.len()
        {
            states.insert((at, done + 1));
        }
        for (code, end) in readings(text, at).into_iter().rev() {
            if end > longest_spelling(done - from) {
                continue;
            }
            // The first byte of `Ã` equals its code point, so both have to be tried.
            let by_byte = (code == u32::from(bytes[done])).then_some(done + 1);
            let by_character = advance(secret, done, code).filter(|_| text[at].is_ascii());
            for next in by_character.into_iter().chain(by_byte) {
                if next == bytes.len() {
                    return Some(end);
                }
                let is_telling = next - from >= UNMARKED_PART && is_distinctive
                    || next - from >= MARKED_PART && is_cut(&text[end..]);
                if is_telling && secret.is_char_boundary(next) {
                    part = part.max(Some(end));
                }
                states.insert((end, next));
            }
            if previous.is_some_and(|previous| is_filler(code, previous)) {
                states.insert((end, done));
                if code == u32::from('\n') {
                    let indent = text[end..].iter().take_while(|byte| b" \t".contains(byte)).count();
                    states.insert((end + indent, done));
                }
            }
        }
    }
    part
}

#[cfg(test)]
mod tests {
    use super::*;
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use rand::{RngExt, SeedableRng, seq::IndexedRandom};

    fn masked(secret: &str, text: &str) -> String {
        let (mut spellings, mut bytes) = (Spellings::new(), text.as_bytes().to_vec());
        spellings.insert(secret.to_owned());
        spellings.find(text.as_bytes()).into_iter().for_each(|(place, _)| bytes[place].fill(0));
        bytes.dedup_by(|a, b| (*a, *b) == (0, 0));
        String::from_utf8(bytes).unwrap().replace('\0', "***")
    }

    #[test]
    fn random_secrets_are_found_under_three_quotings() {
        let quotings: [fn(&str) -> String; 9] = [
            |text| shlex::try_quote(text).unwrap().into_owned(),
            |text| format!("'{}'", text.replace('\'', r"'\''")),
            |text| serde_json::to_string(text).unwrap(),
            |text| serde_yaml::to_string(text).unwrap(),
            |text| format!("{text:?}"),
            |text| text.escape_default().to_string(),
            |text| text.as_bytes().escape_ascii().to_string(),
            |text| utf8_percent_encode(text, NON_ALPHANUMERIC).to_string(),
            |text| {
                text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&#34;").replace('\'', "&#x27;")
            },
        ];
        let alphabet = Vec::from_iter((' '..='~').chain("'\"\\%&^éÃ→🔑".chars()));
        let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(1);
        for _ in 0..3000 {
            let mut draw = || String::from_iter((0..4).map(|_| alphabet.choose(&mut random).unwrap()));
            // No quoting changes these letters, which show whether a part is left.
            let secret = format!("{}QQ{}{}ZZ{}", draw(), draw(), draw(), draw());
            let mut text = format!("key={secret};");
            for _ in 0..random.random_range(0..=3) {
                text = quotings.choose(&mut random).unwrap()(&text);
            }
            let left = masked(secret.trim(), &text);
            assert!(
                left.contains("key") && !left.contains("QQ") && !left.contains("ZZ"),
                "{secret}\n{text}\n{left}"
            );
        }
    }

    #[test]
    fn wrapped_and_shortened_secrets_are_found() {
        for (text, expected) in [
            ("a Zebra^Qu\n    artz9  $on-ice b", "a *** b"),
            ("a Zebra^Quartz9\n  $on-ice b", "a *** b"),
            ("a Zebra%5eQuartz9+$$on-ice b", "a *** b"),
            ("a Zebra^Q… b", "a ***… b"),
            ("a ...9  $on-ice b", "a ...*** b"),
            ("a Zebra^Quartz, b", "a ***, b"),
        ] {
            assert_eq!(masked("Zebra^Quartz9  $on-ice", text), expected);
        }
        assert_eq!(masked("key-🔑-ring", r"key-\ud83d\udd11-ring"), "***");
    }

    #[test]
    fn text_that_only_resembles_a_secret_is_kept() {
        for (secret, text) in [
            ("postgres123", "postgres, postgres 123, post…"),
            ("http://127.0.0.1:7001", "http://127.0.0.1:7002"),
            ("5432", "54\n32"),
            ("abcdefgh", r#"["abcd", "efgh"]"#),
        ] {
            assert_eq!(masked(secret, text), text);
        }
    }
}
