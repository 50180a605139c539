//! The forms in which a program may repeat a secret. Pure.

use super::SHORTEST;
use base64::{
    Engine,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};

/// A secret as it is, in hexadecimal and in base64. [`super::add`] covers the quoting of each.
pub(super) fn encodings(secret: &str) -> Vec<String> {
    let secret = secret.trim();
    let mut all = vec![secret.to_owned()];
    // The lines of a key file.
    all.extend(secret.lines().map(str::trim).filter(|line| line.len() >= 16).map(str::to_owned));
    all.extend(Some(echoed(secret).trim().to_owned()).filter(|text| text.len() >= SHORTEST));
    let hex: String = secret.bytes().map(|byte| format!("{byte:02x}")).collect();
    all.extend([hex.to_uppercase(), hex, STANDARD.encode(secret), STANDARD_NO_PAD.encode(secret)]);
    // Inside a longer text, as in `user:password`: the characters that depend on the secret alone.
    for offset in 0..3_usize {
        let shifted = [&[0; 2][..offset], secret.as_bytes()].concat();
        let own = (offset * 8).div_ceil(6)..shifted.len() * 8 / 6;
        all.extend(
            [STANDARD_NO_PAD, URL_SAFE_NO_PAD].map(|code| code.encode(&shifted)[own.clone()].to_owned()),
        );
    }
    all
}

/// A text as the `echo` of a POSIX shell prints it, which interprets backslashes.
fn echoed(text: &str) -> String {
    let interpret = |part: &str| {
        let escapes = "abefnrtv".chars().zip("\x07\x08\x1b\x0c\n\r\t\x0b".chars());
        escapes.fold(part.to_owned(), |part, (letter, control)| {
            part.replace(&format!("\\{letter}"), &control.to_string())
        })
    };
    Vec::from_iter(text.split(r"\\").map(interpret)).join("\\")
}
