//! Replaces the passwords and tokens that are written out in a test or its files. A value gets the same placeholder
//! in every file, so that a client and a server that both have it still agree.

use super::kinds::syntax;
use crate::sort::CompactSort;
use hosts::secrets::literals::{is_distinctive, literals};
use regex::Match;
use std::{cmp::Reverse, path::Path};

/// The values, longest first.
pub(super) struct Credentials(Vec<String>);

/// Whether a text has a secret that the test has read from its environment, in any spelling.
pub(super) fn has_known_secret(text: &str) -> bool {
    hosts::secrets::mask_message(text) != text
}

impl Credentials {
    pub(super) fn find<'a>(files: impl Iterator<Item = (&'a Path, &'a str)>) -> Credentials {
        let (mut all, mut known) = (Vec::new(), hosts::secrets::credentials());
        known.extend(hosts::secrets::variables().into_values());
        for (file, text) in files {
            let of_variables =
                known.iter().map(String::as_str).filter(|it| is_distinctive(it) && text.contains(it));
            for value in
                literals(syntax(file), text).iter().map(Match::as_str).chain(of_variables).map(str::to_owned)
            {
                if !all.contains(&value) {
                    all.push(value);
                }
            }
        }
        all.compact_sort_by_key(|value| Reverse(value.len()));
        Credentials(all)
    }

    /// A long value may be a key that the program decodes, so its placeholder keeps its length and its encoding.
    pub(super) fn placeholder(&self, value: &str) -> Option<String> {
        let (number, length) =
            (self.0.iter().position(|it| it == value)? + 1, value.trim_end_matches('=').len());
        Some(match value.len() {
            ..32 => format!("redacted{number}"),
            _ if value.bytes().all(|it| it.is_ascii_hexdigit()) => format!("{number:0length$}"),
            _ => format!("{:A<length$}{}", format!("redacted{number}"), &value[length..]),
        })
    }

    /// Whether a word in lower case is a placeholder.
    pub(super) fn is_placeholder(&self, word: &str) -> bool {
        self.0.iter().filter_map(|value| self.placeholder(value)).any(|it| it.eq_ignore_ascii_case(word))
    }

    pub(super) fn placeholder_of_variable(&self, name: &str) -> Option<String> {
        self.placeholder(hosts::secrets::variables().get(name)?)
    }

    /// A distinctive value is replaced everywhere, and an ordinary word only where it stands as a credential.
    pub(super) fn redact(&self, file: &Path, text: &str) -> String {
        let mut clean = text.to_owned();
        for found in literals(syntax(file), text).iter().rev() {
            if let Some(placeholder) = self.placeholder(found.as_str()) {
                clean.replace_range(found.range(), &placeholder);
            }
        }
        let distinctive = self.0.iter().filter(|value| is_distinctive(value));
        distinctive
            .fold(clean, |text, value| text.replace(value, &self.placeholder(value).unwrap_or_default()))
    }

    pub(super) fn redact_message(&self, text: &str) -> String {
        self.redact(Path::new(""), text)
    }
}
