//! Texts that must not appear in anything the tester prints or stores.
//!
//! The set belongs to the process, like the environment that the secrets come from. Mask foreign text
//! where it enters, and before it is shortened.

mod files;
mod own_words;
mod tokens;

pub(crate) use files::scrub_own_words;
pub use files::{scrub, scrub_data};
use parking_lot::RwLock;
use std::borrow::Cow;
pub use tokens::SHORTEST_TOKEN;
use tokens::Tokens;

/// Longest first, each with a number that never changes.
static SECRETS: RwLock<Vec<(String, usize)>> = RwLock::new(Vec::new());

/// Those that servers have issued. There may be thousands.
static TOKENS: RwLock<Tokens> = RwLock::new(Tokens::new());

/// Masks this text from now on.
pub fn add(secret: String) {
    let mut all = SECRETS.write();
    if !secret.is_empty() && all.iter().all(|(known, _)| *known != secret) {
        let (at, number) = (all.partition_point(|(known, _)| known.len() >= secret.len()), all.len());
        all.insert(at, (secret, number));
    }
}

/// Masks a token or a cookie from now on, unless it has fewer than [`SHORTEST_TOKEN`] bytes. Unlike with
/// [`add`], masking does not get slower with their number.
pub fn add_token(token: &str) {
    if !TOKENS.read().contains(token) {
        TOKENS.write().insert(token);
    }
}

/// The text with `***` in place of each secret.
pub fn mask(text: &str) -> Cow<'_, str> {
    replace(text, |_, _| Some("***".to_owned()))
}

/// [`mask`] for a message in Tribunal's own words, in which foreign text has been masked already.
///
/// A password such as `test` or `postgres` is also one of those words, and masking it there would garble the
/// message and give the password away. It is masked only where it stands as a credential.
pub fn mask_message(text: &str) -> Cow<'_, str> {
    let mut text = TOKENS.read().replace(text, |_, _| Some("***".to_owned()));
    for (secret, _) in SECRETS.read().iter() {
        if text.contains(secret.as_str()) {
            let masked = match own_words::contains(secret) {
                true => own_words::mask_as_credential(&text, secret),
                false => text.replace(secret.as_str(), "***"),
            };
            if masked != text {
                text = Cow::Owned(masked);
            }
        }
    }
    text
}

/// The text with what `with` returns for each secret that it contains and that secret's number.
pub fn replace(text: &str, with: impl Fn(&str, usize) -> Option<String>) -> Cow<'_, str> {
    // A token may have another secret in it, such as the user's name.
    let mut text = TOKENS.read().replace(text, &with);
    for (secret, number) in SECRETS.read().iter() {
        if text.contains(secret.as_str())
            && let Some(replacement) = with(secret, *number)
        {
            text = Cow::Owned(text.replace(secret.as_str(), &replacement));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_secret_is_masked() {
        add("hunter2".to_owned());
        add("hunter2-and-more".to_owned());
        for mask in [mask, mask_message] {
            assert_eq!(mask("a hunter2-and-more, a hunter2"), "a ***, a ***");
        }
    }

    #[test]
    fn a_password_that_is_an_own_word_is_masked_in_messages_only_as_a_credential() {
        // Reversed, so that this program does not contain the word.
        let foreign: String = "hsifdrowsym".chars().rev().collect();
        ["ephemeral".to_owned(), foreign.clone()].into_iter().for_each(add);
        let own = "an ephemeral container, ephemerally, at ephemeral://ephemeral@host";
        assert_eq!(mask_message(own), own);
        assert_eq!(mask("ephemeral"), "***");
        assert_eq!(mask_message(&format!("a {foreign}")), "a ***");
        for credential in ["x://me:ephemeral@host", "PGPASSWORD=ephemeral", r#"{"password": "ephemeral"}"#] {
            assert_eq!(mask_message(credential), credential.replace("ephemeral", "***"));
        }
    }
}
