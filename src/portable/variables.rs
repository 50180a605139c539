//! Decides which values of environment variables a copy may have. Pure.
//!
//! No rule can tell a secret from its value. So a value is passed on only if it reveals nothing new: each of its words
//! is in the copied files anyway.

use super::{
    credentials::Credentials,
    kinds::{assignments, is_among},
};
use hosts::secrets::{literals::PUBLIC, names::is_secret_variable};
use std::{collections::BTreeSet, path::Path};

/// More numbers may be an address.
const MOST_NUMBERS: usize = 2;

pub(super) struct Values<'a> {
    credentials: &'a Credentials,
    /// Those of the copy, in lower case.
    words: BTreeSet<String>,
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()).map(str::to_lowercase)
}

impl<'a> Values<'a> {
    /// `texts` are those of the copy.
    pub(super) fn new<'t>(credentials: &'a Credentials, texts: impl Iterator<Item = &'t str>) -> Self {
        let usual = [PUBLIC, "on off localhost http https"];
        Values {
            credentials,
            words: texts.flat_map(words).chain(usual.into_iter().flat_map(words)).collect(),
        }
    }

    /// What the copy may say that a variable is. It needs no quotes.
    pub(super) fn public(&self, name: &str, value: &str) -> Option<String> {
        if let Some(placeholder) = self.credentials.placeholder(value).filter(|_| is_secret_variable(name)) {
            return Some(placeholder);
        } else if is_secret_variable(name) {
            return is_among(value, PUBLIC).then(|| value.to_owned());
        }
        let value = self.credentials.redact(Path::new(".env"), value);
        let (numbers, others): (Vec<_>, Vec<_>) = words(&value).partition(|word| word.parse::<u16>().is_ok());
        let is_known = |word: &String| self.words.contains(word) || self.credentials.is_placeholder(word);
        let is_public = numbers.len() <= MOST_NUMBERS
            && others.iter().all(is_known)
            && value.chars().all(|c| c.is_ascii_alphanumeric() || "_.:/@,=+-".contains(c))
            && !super::credentials::has_known_secret(&value);
        is_public.then_some(value)
    }

    /// An env file with only such values, and the variables that it takes from the environment instead.
    pub(super) fn env_file(&self, text: &str) -> (String, Vec<String>) {
        let (mut clean, mut open) = (String::new(), Vec::new());
        for (name, value) in assignments(text) {
            let value = self.public(name, value).unwrap_or_else(|| {
                open.push(name.to_owned());
                format!("${{{name}}}")
            });
            clean += &format!("{name}={value}\n");
        }
        (clean, open)
    }
}
