//! Recognises passwords that are also words of Tribunal's own messages, such as `test` and `postgres`.

use super::names;
use parking_lot::Mutex;
use std::{collections::BTreeMap, fs::File, io, ops::Range, os::unix::fs::FileExt};

/// How many bytes of the program are searched at a time.
const BLOCK: usize = 1 << 20;

/// Whether a secret is a plain word that occurs in this program. The program is the only complete list of
/// the words in its messages.
pub(super) fn contains(secret: &str) -> bool {
    static KNOWN: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());
    let is_word = secret.bytes().all(|byte| byte.is_ascii_alphabetic());
    is_word
        && *KNOWN.lock().entry(secret.to_owned()).or_insert_with(|| is_in_program(secret).unwrap_or(false))
}

fn is_in_program(word: &str) -> io::Result<bool> {
    let program = File::open(std::env::current_exe()?)?;
    let (length, mut buffer) = (program.metadata()?.len(), vec![0; BLOCK + word.len()]);
    for start in (0..length).step_by(BLOCK) {
        let block = &mut buffer[..(length - start).min((BLOCK + word.len()) as u64) as usize];
        program.read_exact_at(block, start)?;
        if memchr::memmem::find(block, word.as_bytes()).is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a word of a text is the password of a URL, or the value of a name such as `password`. Pure.
pub(super) fn is_credential(text: &str, word: Range<usize>) -> bool {
    let (before, after) = (&text[..word.start], &text[word.end..]);
    let quotes = ['"', '\'', '\\', ' '];
    let name = before.trim_end_matches(quotes).strip_suffix([':', '=']).unwrap_or_default();
    let name = name.trim_end_matches(quotes);
    let is_value =
        (names::is_secret(name) || name.ends_with("PASS")) && !after.starts_with(char::is_alphanumeric);
    is_value || before.ends_with(':') && after.starts_with('@')
}
