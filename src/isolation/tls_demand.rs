//! Keeps the TLS that a URL demands from being lost to a mistyped separator, another parameter, a variable or a
//! file. Pure.

use super::{
    parameters::{Key, Meaning, Tls, meaning},
    sources::{Collected, Source},
    url::Url,
};
use crate::systems::sql::Dialect;

/// The keys whose values are those of [`Tls::named`].
const MODES: [Key; 3] = [Key::TlsMode, Key::TlsSwitch, Key::Verification];
const OTHERS: [Key; 4] = [Key::Ca, Key::Certificate, Key::Identity, Key::ChannelBinding];

/// Whether a value has swallowed a parameter that matters, as `ci?sslmode=require` has.
fn hides_parameter(dialect: Dialect, text: &str, is_password: bool) -> bool {
    let is_of_name = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    text.match_indices('=').any(|(at, _)| {
        let before = text[..at].trim_end_matches(is_of_name);
        let name = &text[before.len()..at];
        let value = text[at + 1..].split(['?', ';', '#', '&', ',', ' ', '=']).next().unwrap_or_default();
        // The separator may be missing altogether.
        let is_of_tls = (0..name.len()).any(|start| {
            matches!(meaning(dialect, &name[start..], value), Meaning::Sets(key, _) if MODES.contains(&key) || OTHERS.contains(&key))
        });
        let is_ignored = matches!(meaning(dialect, name, value), Meaning::Harmless | Meaning::Unknown { matters: false });
        !value.is_empty() && (is_of_tls || !is_password && !is_ignored && before.ends_with(['?', ';', '#']))
    })
}

/// Refuses a URL in which a parameter would be read as part of another value.
pub(super) fn refuse_hidden_parameters(url: &Url) -> Result<(), String> {
    let parts = url.parts.iter().filter(|(name, _)| *name != "password").map(|(name, value)| (*name, value));
    for (name, value) in parts.chain(url.query.iter().map(|it| (&*it.name, &it.value))) {
        let is_password = matches!(meaning(url.dialect, name, value), Meaning::Sets(Key::Password, _));
        if hides_parameter(url.dialect, value, is_password) {
            return Err(format!(
                "the URL's `{name}` contains another parameter: write `?` before the first parameter, and `&` before \
                 each further one"
            ));
        }
    }
    Ok(())
}

fn mode_in_url(all: &Collected, key: Key) -> Option<Tls> {
    Tls::named(&all.given.get(&key).filter(|given| given.source == Source::Url)?.value)
}

/// Refuses the TLS parameters of a URL that its others would cancel. `all` has only the URL's values so far.
pub(super) fn reconcile_parameters(url: &Url, all: &mut Collected) {
    for parameter in &url.query {
        let Meaning::Sets(key, value) = meaning(url.dialect, &parameter.name, &parameter.value) else {
            continue;
        };
        if value.is_empty() && MODES.contains(&key) {
            all.refused.push(format!("`{}` has no value", parameter.name));
        }
        let mode = mode_in_url(all, Key::TlsMode).or(mode_in_url(all, Key::TlsSwitch));
        let is_cancelled = match (key, Tls::named(value), mode_in_url(all, key)) {
            (Key::TlsMode | Key::ChannelBinding, Some(asked), Some(last)) => {
                asked >= Tls::Required && last < asked
            }
            (Key::TlsSwitch, Some(asked), _) => {
                asked >= Tls::Required && mode.is_some_and(|it| it < Tls::Required)
            }
            (Key::Verification, Some(asked), Some(last)) => {
                asked >= Tls::Issued && (last < Tls::Issued || mode == Some(Tls::Off))
            }
            _ => continue,
        };
        if is_cancelled {
            all.refused.push(format!(
                "`{}` demands more TLS than another parameter allows: keep one",
                parameter.name
            ));
        } else if let Some(given) = all.given.get_mut(&key)
            && Tls::named(&given.value)
                .is_some_and(|last| last >= Tls::Required && Some(last) < Tls::named(value))
        {
            // Flags such as `ssl_verify_identity` and `ssl_verify_cert` add up.
            value.clone_into(&mut given.value);
        }
    }
}

/// Discards the modes of variables and files that are weaker than what the URL implies. A mode in the URL takes
/// precedence anyway. Without a client key, the URL's `sslcert` is the certificate to trust.
pub(super) fn discard_weaker_modes(all: &mut Collected, has_client_key: bool) {
    let in_url = |key| all.given.get(&key).is_some_and(|given| given.source == Source::Url);
    let has_ca = in_url(Key::Ca) || in_url(Key::Certificate) && !has_client_key && all.get(Key::Ca).is_none();
    let needs_tls = [Key::Ca, Key::Certificate, Key::Identity].into_iter().any(in_url)
        || mode_in_url(all, Key::ChannelBinding) == Some(Tls::Required);
    let demanded = match mode_in_url(all, Key::Verification) {
        Some(verified) if verified >= Tls::Issued => verified,
        None if has_ca => Tls::Verified,
        _ if needs_tls => Tls::Required,
        _ => return,
    };
    all.given.retain(|key, given| {
        let is_weaker = MODES.contains(key)
            && given.source != Source::Url
            && Tls::named(&given.value).is_some_and(|tls| tls < demanded);
        if is_weaker {
            all.notes.push(format!(
                "the {} in {} is not used, since the URL demands more",
                key.described(),
                given.origin
            ));
        }
        !is_weaker
    });
}
