//! Texts that must not appear in anything the tester prints or stores.
//!
//! The set belongs to the process, like the environment that the secrets come from. Mask foreign text
//! where it enters, and before it is shortened.

mod encodings;
mod escapes;
mod files;
mod growing_logs;
#[doc(hidden)]
pub mod literals;
#[doc(hidden)]
pub mod names;
mod own_words;
mod spellings;
mod tokens;
#[doc(hidden)]
pub mod watchdog;

pub use files::{scrub, scrub_data};
pub(crate) use files::{scrub_logs, scrub_own_words};
use parking_lot::{Mutex, RwLock};
use spellings::Spellings;
use std::{borrow::Cow, cmp::Reverse, collections::BTreeMap, ops::Range};
pub use tokens::SHORTEST_TOKEN;
use tokens::Tokens;
use watchdog::Order;

const MASK: &str = "***";
/// A shorter secret would match all over ordinary text.
#[doc(hidden)]
pub const SHORTEST: usize = 4;

static SECRETS: RwLock<Spellings> = RwLock::new(Spellings::new());

/// Those of them that are so distinctive that they can be masked in a whole file of results.
static CREDENTIALS: RwLock<Spellings> = RwLock::new(Spellings::new());

/// The environment variables that hold secrets, with their values.
static VARIABLES: RwLock<BTreeMap<String, String>> = RwLock::new(BTreeMap::new());

/// Those that servers have issued. There may be thousands.
static TOKENS: RwLock<Tokens> = RwLock::new(Tokens::new());

/// Masks this text from now on, also where it is quoted, escaped, wrapped or cut short.
pub fn add(secret: String) {
    if !SECRETS.read().secrets().contains(&secret) {
        SECRETS.write().insert(secret.clone());
        watchdog::tell(&Order::Secret(secret));
    }
}

/// [`add`] for each encoding of a secret. False if it is too short for that.
#[doc(hidden)]
pub fn add_encoded(secret: &str) -> bool {
    let is_long = secret.trim().len() >= SHORTEST;
    if is_long {
        encodings::encodings(secret).into_iter().for_each(add);
    }
    is_long
}

/// Masks a value that [`literals`] has found. A short word or a number may also stand for something else, so it is masked
/// only where it stands as a credential.
#[doc(hidden)]
pub fn add_credential(value: &str) {
    // A URL has its password escaped, and a program may print it without.
    let decoded = percent_encoding::percent_decode_str(value).decode_utf8_lossy();
    for form in [value, &decoded] {
        if literals::is_telling(form) {
            add_encoded(form);
        }
        if literals::is_distinctive(form) && form.parse::<f64>().is_err() {
            CREDENTIALS.write().insert(form.trim().to_owned());
        }
    }
}

/// The distinctive values that [`add_credential`] was given, longest first.
#[doc(hidden)]
pub fn credentials() -> Vec<String> {
    let mut all = CREDENTIALS.read().secrets().to_vec();
    all.sort_by_key(|secret| Reverse(secret.len()));
    all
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
        watchdog::tell(&Order::Token(token.to_owned()));
    }
}

/// The text with `***` in place of each secret.
pub fn mask(text: &str) -> Cow<'_, str> {
    mask_with(text, |_, _, _| Some(MASK.to_owned()))
}

/// [`mask`] for what a program has printed. It may spell out credentials that nothing else has named, as in a URL.
#[doc(hidden)]
pub fn mask_output(text: &str) -> Cow<'_, str> {
    let masked = mask(text);
    let places = literals::in_output(&masked);
    starred(masked, places)
}

/// The last step before anything is printed or stored, which masks only distinctive credentials.
#[doc(hidden)]
pub fn mask_credentials(text: &str) -> Cow<'_, str> {
    let places = CREDENTIALS.read().find(text.as_bytes());
    starred(text.into(), Vec::from_iter(places.into_iter().map(|(place, _)| place)))
}

/// The text with a mask at these places, which are in order.
fn starred(text: Cow<'_, str>, places: Vec<Range<usize>>) -> Cow<'_, str> {
    if places.is_empty() {
        return text;
    }
    let (mut out, mut done) = (String::new(), 0);
    for place in places {
        out.extend([&text[done..text.floor_char_boundary(place.start).max(done)], MASK]);
        done = text.ceil_char_boundary(place.end).max(done);
    }
    Cow::Owned(out + &text[done..])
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
    replace_all(text, |place, secret| {
        let spelled = &text[place];
        with(spelled, if let Secret::Token(number) = secret { number } else { number(spelled) })
    })
}

/// `with` gets the text, the place of a secret in it, and that secret. Tokens are always masked.
fn mask_with(text: &str, with: impl Fn(&str, Range<usize>, &str) -> Option<String>) -> Cow<'_, str> {
    replace_all(text, |place, secret| match secret {
        Secret::Token(_) => Some(MASK.to_owned()),
        Secret::Added(secret) => with(text, place, secret),
    })
}

#[derive(Clone, Copy)]
enum Secret<'a> {
    /// With its number.
    Token(usize),
    Added(&'a str),
}

/// All secrets are found before any is replaced, since one may contain or overlap another.
fn replace_all(text: &str, with: impl Fn(Range<usize>, Secret<'_>) -> Option<String>) -> Cow<'_, str> {
    let (tokens, spellings) = (TOKENS.read(), SECRETS.read());
    let issued = tokens.find(text.as_bytes()).into_iter();
    let issued = issued.map(|(at, token, number)| (at..at + token.len(), Secret::Token(number)));
    let added = spellings.find(text.as_bytes()).into_iter();
    let mut all = Vec::from_iter(
        issued.chain(added.map(|(place, at)| (place, Secret::Added(&spellings.secrets()[at])))),
    );
    all.sort_by_key(|(place, _)| (place.start, Reverse(place.end)));
    let (mut out, mut done) = (String::new(), 0);
    for (place, secret) in all {
        let place = text.floor_char_boundary(place.start).max(done)..text.ceil_char_boundary(place.end);
        if !place.is_empty()
            && let Some(replacement) = with(place.clone(), secret)
        {
            out.extend([&text[done..place.start], &replacement]);
            done = place.end;
        }
    }
    if done == 0 { Cow::Borrowed(text) } else { Cow::Owned(out + &text[done..]) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_masked_in_each_encoding() {
        use base64::{Engine, engine::general_purpose::STANDARD};
        let secret = "s3/cr\"ét +&?>x";
        add_encoded(secret);
        for text in [
            secret,
            "s3%2Fcr%22%C3%A9t%20%2B%26%3F%3Ex",
            "s3%2fcr%22%c3%a9t%20%2b%26%3f%3ex",
            "s3%2Fcr%22%C3%A9t+%2B%26%3F%3Ex",
            r#"s3/cr\"\u00e9t +&?>x"#,
            r#"s3\/cr\"ét +&?>x"#,
            &STANDARD.encode(secret),
            "73332f637222c3a974202b263f3e78",
            "s3%252Fcr%2522%25C3%25A9t%2520%252B%2526%253F%253Ex",
            r#"s3/cr\\\"ét +&?>x"#,
            r#"s3/cr"\xc3\xa9t +&?>x"#,
        ] {
            assert_eq!(mask(text), "***", "{text}");
        }
        for user in ["a:", "ab:", "abc:"] {
            let masked = mask(&STANDARD.encode(format!("{user}{secret}!"))).into_owned();
            assert!(masked.len() < 16, "{masked}");
        }
    }

    #[test]
    fn an_ordinary_word_is_masked_only_as_a_credential() {
        ["walrus", "w4lrus%21"].into_iter().for_each(add_credential);
        assert_eq!(mask_output("a walrus, password=walrus, w4lrus!"), "a walrus, password=***, ***");
        assert_eq!(mask_credentials(r#"{"a": "w4lrus%21", "walrus": 1}"#), r#"{"a": "***", "walrus": 1}"#);
    }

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

    #[test]
    fn nothing_is_left_of_secrets_that_contain_or_overlap_each_other() {
        ["aaaa1111bbbb", "1111bbbb2222cccc", "inner-0001"].into_iter().for_each(add_token);
        ["x7-inner-0001-y7", "cccc-9z"].map(str::to_owned).into_iter().for_each(add);
        assert_eq!(mask("<aaaa1111bbbb2222cccc-9z> <x7-inner-0001-y7>"), "<*********> <***>");
    }
}
