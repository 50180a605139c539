//! Reads YAML as editors and scripts write it: from pipes, with byte order marks, merge keys and
//! `x-` keys that hold anchors.

use super::{
    aliases::{self, ALIASES},
    yaml_scan,
};
use crate::diagnostic::Diagnostic;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_yaml::{Mapping, Value};
use std::{collections::BTreeMap, io::Read, path::Path};

const MAX_BYTES: u64 = 4 << 20;
/// The same for the text that aliases stand for.
const MAX_EXPANDED: usize = 16 << 20;
/// The parser has the same limit, but applies it only after a scan that is quadratic in the depth.
const MAX_DEPTH: usize = 128;

/// What pipes have delivered, by path: a pipe can be read only once, and each run loads its test.
static PIPED: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// Whether an argument is a path rather than the name of something built in.
pub(super) fn is_path(name: &str) -> bool {
    name == "-" || name.contains(['/', '.'])
}

/// The text of a file, or of standard input for `-`.
pub(crate) fn read(name: &str) -> Result<String, String> {
    let path = Path::new(if name == "-" { "/dev/stdin" } else { name });
    let mut piped = PIPED.lock();
    if let Some(text) = piped.get(name) {
        return Ok(text.clone());
    }
    let file = hosts::store::open(path).map_err(|e| e.root_cause().to_string())?;
    let mut bytes = Vec::new();
    file.take(MAX_BYTES + 1).read_to_end(&mut bytes).map_err(|e| e.to_string())?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(format!("it is larger than the limit of {} MiB", MAX_BYTES >> 20));
    }
    let text = decode(bytes).ok_or("it is not UTF-8 text; save it as UTF-8")?;
    if !path.is_file() || path.starts_with("/dev") {
        piped.insert(name.to_owned(), text.clone());
    }
    Ok(text)
}

/// UTF-8, or UTF-16 with a byte order mark, which Windows PowerShell writes.
fn decode(bytes: Vec<u8>) -> Option<String> {
    let unit = match bytes[..] {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8(bytes).ok(),
    };
    let (pairs, []) = bytes.as_chunks() else { return None };
    char::decode_utf16(pairs.iter().copied().map(unit)).map(Result::ok).collect()
}

/// A YAML mapping that can be edited before it is deserialized. Errors point into the original text.
#[derive(Clone, Debug, Default)]
pub(crate) struct Document {
    pub(super) file: String,
    text: String,
    pub(super) root: Mapping,
    /// `root` as it was parsed, serialized.
    unedited: String,
}

impl Document {
    /// Refuses a text that the parser would take too long over, or report badly.
    pub(crate) fn check_limits(file: &str, text: &str) -> Result<(), Diagnostic> {
        let scan = yaml_scan::scan(text);
        if scan.depth > MAX_DEPTH {
            return Err(Diagnostic::plain(format!(
                "{file}: nested deeper than the limit of {MAX_DEPTH} levels"
            )));
        }
        if let Some((line, column)) = scan.template {
            let why = "a template must be in quotes, since YAML reads `{{` as a mapping; write \"{{ … }}\"";
            return Err(Diagnostic::at(file, text, (line, column), why.to_owned()));
        }
        if yaml_scan::expands_beyond(text, MAX_EXPANDED) {
            return Err(Diagnostic::plain(format!(
                "{file}: with its aliases expanded, it is larger than the limit of {} MiB",
                MAX_EXPANDED >> 20
            )));
        }
        Ok(())
    }

    pub(super) fn parse(file: &str, text: &str) -> Result<Document, Diagnostic> {
        let text = text.trim_start_matches('\u{feff}');
        Document::check_limits(file, text)?;
        let wrong = |error: serde_yaml::Error| {
            let hint = error.location().and_then(|at| yaml_scan::unquoted_template(text, at.line()));
            Diagnostic::of_yaml(file, text, &error).with_hint(hint)
        };
        let root: Option<Mapping> = serde_yaml::from_str(text).map_err(wrong)?;
        let unedited = serde_yaml::to_string(&root).map_err(wrong)?;
        let mut root = root.unwrap_or_default();
        merge(&mut root).map_err(|why| Diagnostic::at_mention(file, text, why))?;
        drop_extensions(&mut root);
        root.values_mut().filter_map(Value::as_mapping_mut).for_each(drop_extensions);
        let document = Document { file: file.to_owned(), text: text.to_owned(), root, unedited };
        match document.root.iter().find_map(|(key, value)| ambiguous_duration(key, value, false)) {
            Some(why) => Err(document.error(why)),
            None => Ok(document),
        }
    }

    /// A document that was not read from text.
    pub(crate) fn of(root: Mapping) -> Document {
        Document { file: "test".to_owned(), root, ..Document::default() }
    }

    /// Whether the text has nothing but comments. `{}` is not blank.
    pub(super) fn is_blank(&self) -> bool {
        self.root.is_empty() && self.unedited.trim() != "{}"
    }

    /// The value at a path such as `load.rate`.
    pub(super) fn get(&self, path: &str) -> Option<&Value> {
        let mut keys = path.split('.');
        let section = keys.next()?;
        keys.try_fold(self.root.get(section)?, |value, key| aliases::get(section, value.as_mapping()?, key))
    }

    /// An error at the first word that the message has in backticks.
    pub(super) fn error(&self, mut message: String) -> Diagnostic {
        for (section, alias, key) in ALIASES {
            let written = self.root.get(section).is_some_and(|keys| keys.get(alias).is_some());
            if written && message.starts_with(&format!("`{key}`")) {
                message = message.replacen(key, alias, 1);
            }
        }
        Diagnostic::at_mention(&self.file, &self.text, message)
    }

    pub(crate) fn deserialize<T: DeserializeOwned>(&self) -> Result<T, Diagnostic> {
        let edited = serde_yaml::to_string(&self.root).map_err(|e| self.error(e.to_string()))?;
        if edited == self.unedited {
            serde_yaml::from_str(&self.text).map_err(|e| Diagnostic::of_yaml(&self.file, &self.text, &e))
        } else {
            serde_yaml::from_str(&edited).map_err(|e| Diagnostic::of_edited_yaml(&self.file, &self.text, &e))
        }
    }
}

/// Resolves `<<` from the leaves up. `Value::apply_merge` leaves a merge of a merge unresolved.
fn merge(map: &mut Mapping) -> Result<(), String> {
    fn below(value: &mut Value) -> Result<(), String> {
        match value {
            Value::Mapping(map) => merge(map),
            Value::Sequence(list) => list.iter_mut().try_for_each(below),
            _ => Ok(()),
        }
    }
    map.values_mut().try_for_each(below)?;
    let sources = match map.shift_remove("<<") {
        Some(Value::Sequence(list)) => list,
        one => one.into_iter().collect(),
    };
    for source in sources {
        let Value::Mapping(source) = source else {
            return Err("`<<` merges a mapping or a list of mappings".to_owned());
        };
        for (key, value) in source {
            map.entry(key).or_insert(value);
        }
    }
    Ok(())
}

fn drop_extensions(map: &mut Mapping) {
    map.retain(|key, _| !key.as_str().is_some_and(|key| key.starts_with("x-")));
}

/// A bare number is seconds, but the author of `delay: 100` or `p99: 50` is likely to mean
/// milliseconds. `short` says that the value is below such a key.
pub(crate) fn ambiguous_duration(key: &Value, value: &Value, short: bool) -> Option<String> {
    const SHORT: [&str; 6] = ["delay", "jitter", "sync-delay", "heartbeat", "lease", "election"];
    let name = key.as_str().unwrap_or_default();
    let short = short || SHORT.contains(&name) || name.ends_with("latency");
    match value {
        // The keys below these are the user's own.
        _ if [
            "settings",
            "options",
            "json",
            "headers",
            "files",
            "ports",
            "operations",
            "initial",
            "message",
            "metadata",
            "keep",
        ]
        .contains(&name) =>
        {
            None
        }
        Value::Mapping(map) => map.iter().find_map(|(key, value)| ambiguous_duration(key, value, short)),
        Value::Sequence(list) => list.iter().find_map(|value| ambiguous_duration(key, value, short)),
        Value::Number(n) if short && n.as_f64() >= Some(10.0) => {
            Some(format!("`{name}` is {n} without a unit, which is ambiguous here; write {n}ms or {n}s"))
        }
        _ => None,
    }
}
