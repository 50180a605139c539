//! A mistake in a test file, as a compiler would report it.
//!
//! ```text
//! my-test.yaml:4:3: unknown field `op-timout`
//!    4 |   op-timout: 1s
//!      |   ^ did you mean `op-timeout`? expected one of `clients`, `rate`, …
//! ```
//! YAML readers know where a mapping began, not always where the offending word stands; since
//! messages name the word in backticks, it is looked up in the text.

use crate::passwords;
use std::fmt;

/// How many characters of a line are quoted.
const LONGEST_LINE: usize = 400;

/// A mistake with its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    place: Option<Place>,
    message: String,
    hint: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    file: String,
    line: usize,
    column: usize,
    /// The line without passwords, and how many of its characters precede the mistake.
    text: String,
    indent: usize,
}

impl std::error::Error for Diagnostic {}

impl Diagnostic {
    /// A mistake that has no place in a file.
    pub fn plain(message: impl Into<String>) -> Self {
        Diagnostic { place: None, message: message.into(), hint: String::new() }
    }

    /// A mistake at a line and column.
    pub(crate) fn at(file: &str, text: &str, (line, column): (usize, usize), message: String) -> Self {
        let message =
            passwords::masked_as_in(text.lines().nth(line.saturating_sub(1)).unwrap_or_default(), message);
        Diagnostic { place: Some(Place::new(file, text, line, column)), message, hint: String::new() }
    }

    /// What is wrong, without the place.
    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) fn with_hint(self, hint: Option<&str>) -> Self {
        Diagnostic { hint: hint.map_or(self.hint, str::to_owned), ..self }
    }

    /// A mistake that the YAML reader found.
    pub fn of_yaml(file: &str, text: &str, error: &serde_yaml::Error) -> Self {
        Diagnostic::near(file, text, error, error.location().map_or((1, 1), |l| (l.line(), l.column())))
    }

    /// An error in an edited copy of `text`, located by the path of keys that it begins with.
    pub(crate) fn of_edited_yaml(file: &str, text: &str, error: &serde_yaml::Error) -> Self {
        let message = error.to_string();
        let path = message.split_once(": ").map_or("", |(path, _)| path);
        let keys = path.split('.').filter_map(|key| key.split('[').next()).filter(|key| !key.is_empty());
        let place = keys.fold((1, 1), |place, key| find(text, key, place.0).unwrap_or(place));
        Diagnostic::near(file, text, error, place)
    }

    fn near(file: &str, text: &str, error: &serde_yaml::Error, (line, column): (usize, usize)) -> Self {
        let full = error.to_string();
        // The place stands in front of the message already.
        let message = full.split(" at line ").next().unwrap_or(&full).to_owned();
        let (head, expected) = match message.split_once(", expected ") {
            Some((head, expected)) => (head.to_owned(), format!("expected {expected}")),
            None => (message.clone(), String::new()),
        };
        let expected = in_words(expected);
        let wrong = backticked(&head).or_else(|| quoted(&head));
        let near = match (wrong, &expected) {
            (Some(wrong), expected) if !expected.is_empty() => did_you_mean(wrong, &all_backticked(expected)),
            _ => String::new(),
        };
        let (line, column) = wrong.and_then(|w| find(text, w, line)).unwrap_or((line, column));
        let hint =
            format!("{}{expected}", near.strip_prefix("; ").map(|n| format!("{n} ")).unwrap_or_default());
        let hint = pasted(text, line).unwrap_or(hint);
        Diagnostic { hint, ..Diagnostic::at(file, text, (line, column), head) }
    }

    /// A mistake that was found after reading; the word in backticks is looked up in the text.
    pub fn at_mention(file: &str, text: &str, message: String) -> Self {
        let phrase = backticked(&message).unwrap_or_default();
        // `kill n9` may stand as two words in two places: the last one is the one that is wrong.
        let words = std::iter::once(phrase).chain(phrase.split(' ').rev());
        let place = words.filter(|w| !w.is_empty()).find_map(|w| find(text, w, 1));
        Diagnostic::at(file, text, place.unwrap_or((1, 1)), message)
    }
}

impl Place {
    fn new(file: &str, text: &str, line: usize, column: usize) -> Self {
        let shown = text.lines().nth(line.saturating_sub(1)).unwrap_or_default();
        let (before, masked) = (column.saturating_sub(1), passwords::masked(shown));
        let is_unchanged = shown.chars().take(before).eq(masked.chars().take(before));
        let shift =
            if is_unchanged { 0 } else { masked.chars().count() as isize - shown.chars().count() as isize };
        let text = masked.chars().take(LONGEST_LINE).collect();
        Place { file: file.to_owned(), line, column, text, indent: before.saturating_add_signed(shift) }
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(place) = &self.place else { return f.write_str(&self.message) };
        let Place { file, line, column, text, indent } = place;
        writeln!(f, "{file}:{line}:{column}: {}", self.message)?;
        writeln!(f, "{line:4} | {text}")?;
        write!(f, "     | {}^ {}", " ".repeat((*indent).min(LONGEST_LINE)), self.hint)
    }
}

/// What copying from a web page has left in or just before a line, and is hard to see there.
fn pasted(text: &str, line: usize) -> Option<String> {
    (1..).zip(text.lines()).take(line).skip(line.saturating_sub(2)).find_map(|(number, line)| {
        let what = match line.trim_start_matches(' ') {
            line if line.starts_with('\t') => "is indented with a tab; YAML needs spaces",
            line if line.starts_with("```") => "is a Markdown fence; remove it",
            line if line.starts_with('\u{a0}') || line.contains(":\u{a0}") => {
                "has a non-breaking space; use a plain one"
            }
            _ => return None,
        };
        Some(format!("line {number} {what}"))
    })
}

/// Rust's names of types mean nothing to the author of a test file.
fn in_words(expected: String) -> String {
    match expected.strip_prefix("expected ") {
        Some("u8" | "u16" | "u32" | "u64" | "usize") => "expected a whole number".to_owned(),
        Some("f32" | "f64") => "expected a number".to_owned(),
        Some("a boolean" | "bool") => "expected true or false".to_owned(),
        Some(other) if other.starts_with("struct ") => "expected a mapping".to_owned(),
        _ => expected,
    }
}

/// Prints a notice on standard error, once however many runs the process makes.
pub(crate) fn notice(text: String) {
    static SHOWN: parking_lot::Mutex<Vec<String>> = parking_lot::Mutex::new(Vec::new());
    let mut shown = SHOWN.lock();
    if !shown.contains(&text) {
        errln!("note: {text}");
        shown.push(text);
    }
}

/// `; did you mean …?` if a name is close to the word, otherwise nothing.
pub fn did_you_mean(word: &str, names: &[&str]) -> String {
    let score = |n: &&&str| (strsim::jaro_winkler(n, word) * 1000.0) as u32;
    match names.iter().max_by_key(score) {
        Some(name) if score(&name) > 780 => format!("; did you mean `{name}`?"),
        _ => String::new(),
    }
}

fn backticked(text: &str) -> Option<&str> {
    text.split('`').nth(1)
}

fn quoted(text: &str) -> Option<&str> {
    text.split('"').nth(1)
}

fn all_backticked(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

/// Where a word stands on its own, from a line on; columns and lines count from 1.
fn find(text: &str, word: &str, from: usize) -> Option<(usize, usize)> {
    let part = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
    let in_line = |line: &str| {
        line.match_indices(word).map(|(at, _)| at).find(|&at| {
            let before = line[..at].chars().next_back();
            let after = line[at + word.len()..].chars().next();
            !before.is_some_and(part) && !after.is_some_and(part)
        })
    };
    let lines: Vec<&str> = text.lines().collect();
    let start = from.saturating_sub(1).min(lines.len());
    let hit = |i: usize| in_line(lines[i]).map(|at| (i + 1, lines[i][..at].chars().count() + 1));
    (start..lines.len()).chain(0..start).find_map(hit)
}
