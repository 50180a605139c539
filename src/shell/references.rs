//! Writes shell words that read their secrets from the environment, for scripts that are shown to others.
//!
//! Secrets are taken out before a word is quoted. Where a template has encoded one, the script encodes it too.

use super::quoted;
use base64::{Engine, engine::general_purpose::STANDARD};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::{cmp::Reverse, collections::BTreeSet};

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const TO_JSON: &str = r#"sed -e 's/[\\"]/\\&/g' -e '$!s/$/\\n/' | tr -d '\n'"#;
const TO_URL: &str = r"od -An -v -tx1 | tr -d ' \n' | sed 's/../%&/g'";
const TO_BASE64: &str = r"base64 | tr -d '\n'";

/// A text, and the shell expression that gives it.
#[derive(Clone)]
struct Reference {
    text: String,
    expression: String,
    /// The variable that the reader has to set for it.
    variable: Option<String>,
}

/// Quotes the words of one script.
pub(crate) struct References {
    all: Vec<Reference>,
    used: BTreeSet<String>,
}

impl References {
    /// `secrets` are the names and values of environment variables.
    pub(crate) fn new(secrets: impl IntoIterator<Item = (String, String)>) -> References {
        let mut all = Vec::new();
        for (name, value) in secrets {
            let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
            let mut forms = vec![
                (value.clone(), format!("\"${name}\"")),
                (
                    utf8_percent_encode(&value, RESERVED).to_string(),
                    format!("\"$(printf %s \"${name}\" | {TO_URL})\""),
                ),
            ];
            // A setting may be JSON, and is sent to an embedded program within JSON.
            let (mut text, mut expression) = forms[0].clone();
            for _ in 0..2 {
                text = text.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
                expression = format!("\"$(printf '%s\\n' {expression} | {TO_JSON})\"");
                forms.push((text.clone(), expression.clone()));
            }
            let reference = |(text, expression)| Reference { text, expression, variable: Some(name.clone()) };
            all.extend(forms.into_iter().map(reference));
        }
        References { all, used: BTreeSet::new() }
    }

    /// Replaces a text from now on with a variable that the script itself sets.
    pub(crate) fn define(&mut self, variable: &str, text: &str) {
        self.all.push(Reference {
            text: text.to_owned(),
            expression: format!("\"${variable}\""),
            variable: None,
        });
    }

    /// A word that the shell expands to `text`.
    pub(crate) fn word(&mut self, text: &str) -> String {
        if text.is_empty() { quoted("") } else { self.part(text) }
    }

    /// The lines that stop the script unless the variables of its words are set.
    pub(crate) fn requirements(&self) -> impl Iterator<Item = String> {
        self.used.iter().map(|name| format!(": \"${{{name}:?set it to the secret that the test used}}\""))
    }

    fn part(&mut self, text: &str) -> String {
        if text.is_empty() {
            return String::new();
        }
        let Some(found) = self.longest_in(text).cloned().or_else(|| self.base64_in(text)) else {
            return quoted(&hosts::secrets::mask(text));
        };
        self.used.extend(found.variable);
        Vec::from_iter(text.split(&found.text).map(|part| self.part(part))).join(&found.expression)
    }

    fn longest_in(&self, text: &str) -> Option<&Reference> {
        let present = self.all.iter().filter(|it| !it.text.is_empty() && text.contains(&it.text));
        present.min_by_key(|it| Reverse(it.text.len()))
    }

    /// A run of base64 that has a secret in it, such as that of `user:password`.
    fn base64_in(&mut self, text: &str) -> Option<Reference> {
        text.split(|c: char| !c.is_ascii_alphanumeric() && !"+/".contains(c)).find_map(|run| {
            let padded = format!("{run:=<0$}", run.len().next_multiple_of(4));
            let decoded = String::from_utf8(STANDARD.decode(&padded).ok()?).ok()?;
            self.longest_in(&decoded).filter(|_| text.contains(&padded) && !decoded.contains('\0'))?;
            let expression = format!("\"$(printf %s {} | {TO_BASE64})\"", self.part(&decoded));
            Some(Reference { text: padded, expression, variable: None })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use std::process::Command;

    #[test]
    fn a_real_shell_puts_the_secret_back_or_asks_for_it() {
        for secret in ["Okapi^Basalt9", " it's \"Basalt\" \\ $x `é`\\", "-Basalt\nkey\n"] {
            for text in [
                format!("KEY={secret},{secret}"),
                json!({"key": secret, "inner": json!([secret]).to_string()}).to_string(),
                format!("--login={}", STANDARD.encode(format!("me:{secret}"))),
            ] {
                let mut references = References::new([("WORD".to_owned(), secret.to_owned())]);
                let word = references.word(&text);
                let script = format!("{}\nprintf %s {word}", String::from_iter(references.requirements()));
                let run =
                    |value| Command::new("sh").args(["-c", &script]).env("WORD", value).output().unwrap();
                assert!(!script.contains("Basalt") && !run("").status.success(), "{script}");
                assert_eq!(String::from_utf8_lossy(&run(secret).stdout), text, "{script}");
            }
        }
    }
}
