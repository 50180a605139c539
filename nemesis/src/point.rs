//! Names the places in a program at which it changes its data directory. Pure.
//!
//! ```text
//! write(data/version-2/log.1a4), the first call since that file was created
//!     ─▶ write data/version-#/log.# after create
//! ```
//! A name has no call count and no generated number, so it means the same place in every run.

use serde::{Deserialize, Serialize};
use std::fmt;

/// A class of system calls on a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Call {
    /// `open` with `O_CREAT` or `O_TRUNC`, `mkdir`, `link` and `symlink`.
    Create,
    /// `write` and its positional and vectored forms, `copy_file_range` and `sendfile`.
    Write,
    /// `fsync`, `fdatasync` and `msync`.
    Sync,
    /// `truncate`, `ftruncate` and `fallocate`.
    Truncate,
    /// `rename`. The file is the destination.
    Rename,
    /// `unlink` and `rmdir`.
    Unlink,
    /// `read` and its positional and vectored forms. It is no crash point, and only `read-error` can begin there.
    Read,
}

impl Call {
    const ALL: [Call; 7] =
        [Call::Create, Call::Write, Call::Sync, Call::Truncate, Call::Rename, Call::Unlink, Call::Read];

    /// Its name in plans and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Call::Create => "create",
            Call::Write => "write",
            Call::Sync => "sync",
            Call::Truncate => "truncate",
            Call::Rename => "rename",
            Call::Unlink => "unlink",
            Call::Read => "read",
        }
    }
}

/// The previous call on a file, or `start` if there was none since the node started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "&'static str")]
pub struct After(pub Option<Call>);

impl From<After> for &'static str {
    fn from(after: After) -> Self {
        after.0.map_or("start", Call::name)
    }
}

impl TryFrom<String> for After {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let mut all = Call::ALL.map(Some).into_iter().chain([None]).map(After);
        all.find(|after| <&str>::from(*after) == text).ok_or_else(|| {
            format!("`{text}` is not a value of `after`; use start, {}", Call::ALL.map(Call::name).join(", "))
        })
    }
}

/// A crash point: a call, its file with generated parts masked, and the previous call on that file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Point {
    pub(crate) file: String,
    pub(crate) call: Call,
    pub(crate) after: After,
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} after {}", self.call.name(), self.file, <&str>::from(self.after))
    }
}

/// Replaces numbers and random names by `#`.
pub fn mask(path: &str) -> String {
    let mut masked = String::with_capacity(path.len());
    let mut rest = path;
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphanumeric()) {
        masked += &rest[..start];
        rest = &rest[start..];
        if starts_with_uuid(rest) {
            // A group of four digits may have letters only, and a random suffix may follow directly.
            masked += "#-#-#-#-#";
            rest = rest[UUID.len()..].trim_start_matches(|c: char| c.is_ascii_alphanumeric());
            continue;
        }
        // The random part of a temporary name may have underscores.
        let temporary = rest.starts_with("tmp") && !rest.starts_with("tmp_");
        let in_word = |c: char| c.is_ascii_alphanumeric() || temporary && c == '_';
        let (word, tail) = rest.split_at(rest.find(|c| !in_word(c)).unwrap_or(rest.len()));
        if temporary && word.len() >= "tmpXXXXXX".len() {
            masked += "tmp#";
        } else if is_generated(word) {
            masked.push('#');
        } else {
            for c in word.chars().map(|c| if c.is_ascii_digit() { '#' } else { c }) {
                if c != '#' || !masked.ends_with('#') {
                    masked.push(c);
                }
            }
        }
        rest = tail;
    }
    masked + rest
}

const UUID: &str = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx";

fn starts_with_uuid(text: &str) -> bool {
    let fits = |(byte, form): (u8, u8)| if form == b'-' { byte == b'-' } else { byte.is_ascii_hexdigit() };
    text.len() >= UUID.len() && text.bytes().zip(UUID.bytes()).all(fits)
}

/// Whether a word is a hexadecimal number, or mixes cases and digits as random names do.
fn is_generated(word: &str) -> bool {
    let bytes = word.as_bytes();
    let hexadecimal = bytes.iter().all(u8::is_ascii_hexdigit);
    let class = |byte: &u8| (byte.is_ascii_digit(), byte.is_ascii_uppercase());
    let changes = bytes[1..].windows(2).filter(|pair| class(&pair[0]) != class(&pair[1])).count();
    // Camel case changes too, but less often for its length.
    let random = changes >= 3 && 3 * changes >= bytes.len();
    random || is_scrambled(word) || hexadecimal && (bytes.len() >= 8 || bytes.iter().any(u8::is_ascii_digit))
}

/// Whether a word mixes cases without being camel case, as `DNAS5jep` does.
fn is_scrambled(word: &str) -> bool {
    let is_lower = |c: char| c.is_ascii_lowercase();
    let has_digit_inside =
        word.as_bytes().windows(2).any(|it| it[0].is_ascii_digit() && it[1].is_ascii_lowercase());
    let mut syllables = word.split(|c| !is_lower(c)).filter(|run| !run.is_empty());
    let capitals = word.bytes().filter(u8::is_ascii_uppercase).count();
    word.len() == 8
        && capitals > 0
        && (has_digit_inside
            || capitals > 2 && syllables.any(|run| run.len() < 2 || !run.contains(['a', 'e', 'i', 'o', 'u'])))
}

/// Checks the value of a key `file`, and returns it as a pattern.
pub(crate) fn pattern(file: &str) -> Result<String, String> {
    if file.is_empty() || file.starts_with('/') || file.starts_with("../") {
        return Err(format!(
            "`file` is `{file}`; it must be a path below the node's data directory, such as `*/log.#`"
        ));
    }
    Ok(file.trim_start_matches("./").to_owned())
}

/// Whether a pattern matches a path, either as it is or with its generated parts masked.
pub fn selects_file(pattern: &str, path: &str) -> bool {
    matches(pattern, path) || matches(pattern, &mask(path))
}

/// Whether a pattern matches a whole path. `*` matches any text, and a leading `*/` also no directory.
pub(crate) fn matches(pattern: &str, path: &str) -> bool {
    glob(pattern, path) || pattern.strip_prefix("*/").is_some_and(|name| glob(name, path))
}

pub(crate) fn glob(pattern: &str, text: &str) -> bool {
    let Some((first, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = rest.rsplit_once('*').unwrap_or(("", rest));
    let inner = text.strip_prefix(first).and_then(|text| text.strip_suffix(last));
    inner.is_some_and(|inner| {
        middle.split('*').try_fold(inner, |text, part| Some(text.split_once(part)?.1)).is_some()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_names_with_few_changes_of_case_are_masked() {
        for name in ["DNAS5jep", "abc7kqWE", "QWERTYbc"] {
            assert_eq!(mask(&format!("S-R3F-{name}/tav.idx")), "S-R#F-#/tav.idx");
        }
        for name in ["MANIFEST", "RaftMeta", "WALIndex", "snapshot"] {
            assert_eq!(mask(name), name);
        }
    }

    #[test]
    fn generated_parts_of_a_name_are_masked_and_words_are_kept() {
        for (path, masked) in [
            ("data/version-2/log.1a4", "data/version-#/log.#"),
            ("wal/0000000000000000-00000000000000af.wal", "wal/#-#.wal"),
            ("member/snap/db", "member/snap/db"),
            ("ib_logfile101", "ib_logfile#"),
            ("WiredTigerLog.0000000001", "WiredTigerLog.#"),
            ("HardState.tmp", "HardState.tmp"),
            ("tmpk_x9wqpz", "tmp#"),
            ("state.aB3xYz", "state.#"),
            ("s/0f8fad5b-beef-469f-a165-70867728950eMedeeu.old", "s/#-#-#-#-#.old"),
            ("größe/7", "größe/#"),
            (".", "."),
        ] {
            assert_eq!(mask(path), masked);
            assert!(matches(masked, &mask(path)), "{masked} does not match itself");
        }
    }

    #[test]
    fn a_pattern_matches_the_whole_path() {
        for (pattern, path, expected) in [
            ("*/log.#", "data/version-#/log.#", true),
            ("*/log.#", "log.#", true),
            ("*/log.#", "data/catalog.#", false),
            ("log.#", "data/log.#", false),
            ("a*b*c", "a/x/b/c", true),
            ("a*b*c", "ac", false),
            ("ab*ba", "aba", false),
            ("*", ".", true),
        ] {
            assert_eq!(matches(pattern, path), expected, "{pattern} {path}");
        }
    }
}
