//! Events as Jepsen prints them, in `history.txt` and in its log.
//!
//! ```text
//! 3  :info  :write  5  an error, which may continue on the next lines
//! INFO [2026-01-02 03:04:05,678] jepsen worker 3 - jepsen.util 3  :ok  :read  5
//! ```

use super::Edn;
use crate::history::formats::{
    Datum,
    forms::{Stop, Syntax},
};

/// The observer's event for the log line with which a test starts.
pub(crate) const TEST_STARTS: &str = "Running test:";
/// The observer's event for the log line after which Maelstrom performs its final reads.
pub(crate) const RECOVERY: &str = "Waiting for recovery...";

/// The logger's name is within this many bytes of the start of a log line.
const LOG_PREFIX: usize = 200;

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty())
}

/// Whether a line starts with a process and an event type.
pub(crate) fn is_event(line: &[u8]) -> bool {
    let mut words = words(line);
    let process = words.next().is_some_and(|word| word[0].is_ascii_alphanumeric() || word[0] == b':');
    process && matches!(words.next(), Some(b":invoke" | b":ok" | b":fail" | b":info"))
}

/// The end of the line that contains `at`, including its line break.
fn line_end(text: &[u8], at: usize, ended: bool) -> Result<usize, Stop> {
    match text[at..].iter().position(|byte| matches!(byte, b'\n' | b'\r')) {
        Some(length) => Ok(at + length + 1),
        None if ended => Ok(text.len()),
        None => Err(Stop::More),
    }
}

/// Parses an event of `history.txt`.
pub(super) fn event(text: &[u8], ended: bool) -> Result<(Datum<'_>, usize), Stop> {
    parse(text, ended, true)
}

fn parse(text: &[u8], ended: bool, multiline_errors: bool) -> Result<(Datum<'_>, usize), Stop> {
    let (mut items, mut at) = (Vec::with_capacity(5), 0);
    while items.len() < 4 {
        let (item, end) = match Edn::form(text, at, ended) {
            // The nemesis prints arbitrary objects; these are kept as text.
            Err(Stop::Bad { .. }) if items.len() == 3 && items[0] == Datum::Keyword("nemesis") => {
                (Datum::Nil, at)
            }
            parsed => parsed?,
        };
        items.push(item);
        at = end;
    }
    let mut end = line_end(text, at, ended)?;
    let has_error = text[at..end].starts_with(b"\t") || !text[at..end].trim_ascii().is_empty();
    if multiline_errors && has_error {
        loop {
            let next = line_end(text, end, ended)?;
            // An error may contain a printed map, whose lines look like ` :type :fail`.
            let line = &text[end..next];
            if next == end
                || is_event(line) && words(line).nth(2).is_some() && words(line).next() != Some(b":type")
            {
                break;
            }
            end = next;
        }
    }
    let error = text[at..end].trim_ascii();
    if !error.is_empty() {
        items.push(Datum::Text(String::from_utf8_lossy(error)));
    }
    Ok((Datum::List(items), end))
}

/// The message of a line that one of Jepsen's loggers wrote.
fn message(line: &[u8]) -> Option<&[u8]> {
    let head = &line[..line.len().min(LOG_PREFIX)];
    let logger =
        head.windows(8).position(|part| part[0].is_ascii_whitespace() && &part[1..] == b"jepsen.")? + 1;
    let has_level = head[..logger].windows(4).any(|part| matches!(part, b"INFO" | b"WARN"));
    let rest = line[logger + words(&line[logger..]).next()?.len()..].trim_ascii_start();
    has_level.then(|| rest.strip_prefix(b"- ").unwrap_or(rest).trim_ascii_start())
}

/// Whether the text has a line of Jepsen's log.
pub(crate) fn is_log(text: &[u8]) -> bool {
    text.split(|byte| matches!(byte, b'\n' | b'\r')).any(|line| message(line).is_some())
}

fn marker(message: &[u8]) -> Option<&'static str> {
    [TEST_STARTS, RECOVERY].into_iter().find(|marker| message.starts_with(marker.as_bytes()))
}

/// The syntax of Jepsen's log: everything but events counts as blank.
pub(crate) struct Log;

impl Syntax for Log {
    const SEPARATED: bool = false;

    fn blanks(text: &[u8], mut at: usize, ended: bool) -> Result<usize, Stop> {
        while at < text.len() {
            let end = line_end(text, at, ended)?;
            match message(&text[at..end]) {
                Some(message) if is_event(message) || marker(message).is_some() => {
                    return Ok(end - message.len());
                }
                _ => at = end,
            }
        }
        Ok(at)
    }

    fn form<'a>(text: &'a [u8], at: usize, ended: bool) -> Result<(Datum<'a>, usize), Stop> {
        Edn::form(text, at, ended)
    }

    fn event(text: &[u8], ended: bool) -> Result<(Datum<'_>, usize), Stop> {
        match marker(text) {
            Some(marker) => {
                Ok((Datum::List(["observer", "info", marker].map(Datum::Symbol).into()), marker.len()))
            }
            None => parse(text, ended, false),
        }
    }

    fn is_item(_: &[u8]) -> bool {
        false
    }
}
