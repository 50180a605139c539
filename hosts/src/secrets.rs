//! Texts that must not appear in anything the tester prints or stores.
//!
//! The set belongs to the process, like the environment that the secrets come from. Mask foreign text
//! where it enters, and before it is shortened.

mod escapes;
mod files;
mod own_words;
mod spellings;
mod tokens;

pub(crate) use files::scrub_own_words;
pub use files::{scrub, scrub_data};
use parking_lot::{Mutex, RwLock};
use spellings::Spellings;
use std::{borrow::Cow, collections::BTreeMap, ops::Range};
pub use tokens::SHORTEST_TOKEN;
use tokens::Tokens;

const MASK: &str = "***";

static SECRETS: RwLock<Spellings> = RwLock::new(Spellings::new());

/// The environment variables that hold secrets, with their values.
static VARIABLES: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// Those that servers have issued. There may be thousands.
static TOKENS: RwLock<Tokens> = RwLock::new(Tokens::new());

/// Masks this text from now on, also where it is quoted, escaped, wrapped or cut short.
pub fn add(secret: String) {
    SECRETS.write().insert(secret);
}

/// [`add`] for the value of an environment variable, whose name can then be shown in its place.
#[doc(hidden)]
pub fn add_variable(name: &str, value: &str) {
    add(value.trim().to_owned());
    VARIABLES.write().insert(name.to_owned(), value.to_owned());
}

/// The names and values that [`add_variable`] was given.
#[doc(hidden)]
pub fn variables() -> BTreeMap<String, String> {
    VARIABLES.read().clone()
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
    mask_with(text, |_, _, _| Some(MASK.to_owned()))
}

/// [`mask`] for a request that is shown to the user, with `$NAME` in place of the value of a variable.
#[doc(hidden)]
pub fn mask_by_name(text: &str) -> Cow<'_, str> {
    let variables = variables();
    mask_with(text, |text, place, secret| {
        let continues = text[place.end..].starts_with(|c: char| c.is_alphanumeric() || c == '_');
        Some(match variables.iter().find(|(_, value)| value.trim() == secret) {
            Some((name, _)) if continues => format!("${{{name}}}"),
            Some((name, _)) => format!("${name}"),
            None => MASK.to_owned(),
        })
    })
}

/// [`mask`] for a message in Tribunal's own words, in which foreign text has been masked already.
///
/// A password such as `test` or `postgres` is also one of those words, and masking it there would garble the
/// message and give the password away. It is masked only where it stands as a credential.
pub fn mask_message(text: &str) -> Cow<'_, str> {
    mask_with(text, |text, place, secret| {
        (!own_words::contains(secret) || own_words::is_credential(text, place)).then(|| MASK.to_owned())
    })
}

/// The text with what `with` returns for each secret that it contains, as it is spelled there, and a number.
/// Each spelling has its own number, which never changes.
pub fn replace(text: &str, with: impl Fn(&str, usize) -> Option<String>) -> Cow<'_, str> {
    static NUMBERS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());
    let number = |spelling: &str| {
        let mut numbers = NUMBERS.lock();
        let next = numbers.len();
        *numbers.entry(spelling.to_owned()).or_insert(next)
    };
    let text = TOKENS.read().replace(text, &with);
    replace_spellings(text, |text, place, _| with(&text[place.clone()], number(&text[place])))
}

fn mask_with(text: &str, with: impl Fn(&str, Range<usize>, &str) -> Option<String>) -> Cow<'_, str> {
    // Tokens come first, since one may have another secret in it, such as the user's name.
    let text = TOKENS.read().replace(text, |_, _| Some(MASK.to_owned()));
    replace_spellings(text, with)
}

/// `with` gets the text, the place of a secret in it, and that secret.
fn replace_spellings(
    text: Cow<'_, str>,
    with: impl Fn(&str, Range<usize>, &str) -> Option<String>,
) -> Cow<'_, str> {
    let (spellings, mut out, mut done) = (SECRETS.read(), String::new(), 0);
    for (place, number) in spellings.find(text.as_bytes()) {
        let place = text.floor_char_boundary(place.start).max(done)..text.ceil_char_boundary(place.end);
        if let Some(replacement) = with(&text, place.clone(), &spellings.secrets()[number]) {
            out.extend([&text[done..place.start], &replacement]);
            done = place.end;
        }
    }
    if done == 0 { text } else { Cow::Owned(out + &text[done..]) }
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
