//! Tells the tokens and cookies that a server issues from ordinary values such as ids, and masks them.

use super::{Request, html, path};
use hosts::secrets::{
    self,
    names::{self, may_be_credential},
};
use minijinja::Value;
use regex::Regex;
use reqwest::Url;
use serde_json::Value as Json;
use std::sync::LazyLock;

/// Which request a value came from.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) enum Source {
    Operation,
    /// `session` or `init`.
    Setup,
    /// A request of those that sends a password.
    Login,
}

fn is_credential(name: &str, source: Source) -> bool {
    names::is_http_credential(name, source >= Source::Setup)
}

/// Whether a text under this name looks like a random token, and not like an id, an address or a time.
fn looks_random(name: &str, text: &str) -> bool {
    let is_uuid = text.len() == 36 && text.split('-').map(str::len).eq([8, 4, 4, 4, 12]);
    let is_id = ["id", "ids", "account", "accounts", "user", "name"]
        .iter()
        .any(|end| name.to_lowercase().ends_with(end));
    text.len() >= 16
        && (!is_uuid || may_be_credential(name))
        && !is_id
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=._-~|".contains(&byte))
        && !text.starts_with('/')
}

fn hide(token: &str) {
    if token.len() >= secrets::SHORTEST_TOKEN {
        let decoded = percent_encoding::percent_decode_str(token).decode_utf8_lossy();
        let escaped = [token.replace('/', "\\/"), token.replace('+', "&#43;").replace('=', "&#x3D;")];
        let encoded = ["", path::KEPT].map(|kept| path::encode(token, kept));
        [token, &decoded]
            .into_iter()
            .chain(escaped.iter().chain(&encoded).map(String::as_str))
            .for_each(secrets::add_token);
    } else if token.parse::<f64>().is_err() {
        secrets::add_encoded(token);
    }
}

/// A short or numeric cookie is taken for a preference, unless its name says otherwise: masking `en` or
/// `light` would garble the results.
pub(super) fn hide_cookie(name: &str, value: &str) {
    let is_long = value.len() >= secrets::SHORTEST_TOKEN && value.parse::<f64>().is_err();
    if is_long || is_credential(name, Source::Setup) && !name.to_lowercase().contains("cookie") {
        hide(value);
    }
}

/// Masks the tokens in a URL that a login leads to.
pub(super) fn hide_in_url(url: &Url) {
    let parameters = url.path().split(';').skip(1).chain(url.query()).chain(url.fragment());
    for (name, value) in parameters.flat_map(|all| all.split('&')).filter_map(|pair| pair.split_once('=')) {
        let value = percent_encoding::percent_decode_str(value).decode_utf8_lossy();
        let is_named = is_credential(name, Source::Login) || may_be_credential(name);
        if is_named && value.len() >= secrets::SHORTEST_TOKEN && !value.starts_with('/')
            || looks_random(name, &value)
        {
            hide(&value);
        }
    }
    let segments = Vec::from_iter(url.path().split('/'));
    for pair in segments.windows(2) {
        // Without digits it is more likely the name of a page.
        if looks_random(pair[0].trim_end_matches('s'), pair[1]) && pair[1].contains(char::is_numeric) {
            hide(pair[1]);
        }
    }
}

/// Masks the tokens in a response, also those that nothing keeps.
pub(super) fn hide_in_body(body: &str, source: Source) {
    match serde_json::from_str(body) {
        Ok(json) => {
            hide_in_json("", &json, source);
            hide_wholes(&json);
        }
        Err(_) if body.contains('<') => {
            let forms = html::forms(body);
            let actions =
                forms.iter().filter(|form| source >= Source::Setup && form.action.contains(['?', ';']));
            let actions = actions.filter_map(|form| Url::parse("http://host/").ok()?.join(&form.action).ok());
            actions.for_each(|url| hide_in_url(&url));
            let fields = forms.iter().flat_map(|form| &form.fields);
            fields
                .filter(|field| is_credential(&field.name, source))
                .filter(|field| field.value.len() >= secrets::SHORTEST_TOKEN)
                .for_each(|field| hide(&field.value));
        }
        Err(_) => hide_in_json("", &body.trim().into(), source),
    }
}

fn hide_in_json(name: &str, json: &Json, source: Source) {
    match json {
        Json::String(text) if text.len() < secrets::SHORTEST_TOKEN => {}
        Json::String(text)
            if is_credential(name, source) || source == Source::Login && looks_random(name, text) =>
        {
            hide(text);
        }
        Json::Array(list) => list.iter().for_each(|element| hide_in_json(name, element, source)),
        Json::Object(fields) => fields.iter().for_each(|(name, json)| hide_in_json(name, json, source)),
        _ => {}
    }
}

/// Masks each token of which a part is masked, such as the last digits that a server returns as a hint. Once that part
/// had been replaced, the rest would no longer be recognised.
fn hide_wholes(json: &Json) {
    match json {
        Json::String(text) if looks_random("key", text) && secrets::mask(text) != *text => hide(text),
        Json::Array(list) => list.iter().for_each(hide_wholes),
        Json::Object(fields) => fields.values().for_each(hide_wholes),
        _ => {}
    }
}

/// The variables that requests send as credentials, with their attributes: `login.token`.
#[derive(Debug, Default)]
pub(super) struct Sent(Vec<(String, String)>);

impl Sent {
    pub(super) fn of(system: &super::Declared) -> Sent {
        static PARAMETER: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"[?&]([A-Za-z0-9_.-]+)=\{\{ *([A-Za-z0-9_.]+)").expect("the pattern is valid")
        });
        let mut all = Vec::new();
        for request in &system.all_requests() {
            let fields = request
                .fields()
                .flat_map(|(name, tree)| tree.templates().into_iter().map(move |it| (name, it)));
            for (name, template) in system.headers(request).chain(fields) {
                all.extend(template.paths().into_iter().map(|path| (name.clone(), path)));
            }
            let query =
                request.line().into_iter().flat_map(|(_, it)| PARAMETER.captures_iter(it.written.source()));
            all.extend(query.map(|found| (found[1].to_owned(), found[2].to_owned())));
        }
        all.retain(|(name, _)| is_credential(name, Source::Setup) || may_be_credential(name));
        all.sort();
        all.dedup();
        Sent(all)
    }

    /// Masks a kept value if its name, its expression or its use says that it is a credential.
    pub(super) fn hide_kept(&self, name: &str, expression: &str, value: &Value, source: Source) {
        let last = expression.trim_end_matches(['\'', '"', ']', ')']).rsplit(['.', '[', '(']).next();
        let is_named = is_credential(name, source) || last.is_some_and(|last| is_credential(last, source));
        value.as_str().filter(|_| is_named).into_iter().for_each(hide);
        for (place, path) in &self.0 {
            let is_token = |text: &&str| {
                is_credential(place, source) || source >= Source::Setup && looks_random(place, text)
            };
            let mut parts = path.split('.');
            if parts.next() == Some(name) {
                let part = parts.try_fold(value.clone(), |value, name| value.get_attr(name).ok());
                part.as_ref().and_then(Value::as_str).filter(is_token).into_iter().for_each(hide);
            }
        }
    }
}

impl Request {
    /// Whether its body has a password, or anything else from the environment.
    pub(super) fn sends_password(&self) -> bool {
        self.fields().any(|(name, _)| names::may_be_password(name))
            || self.before().iter().any(|it| it.wants("env") || it.paths().contains("settings.password"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_masked_and_ids_are_not() {
        let body = r#"{"access_token": "tok-11aa22bb", "token_type": "BearerToken", "t": "zz91c0ffee5eed77aa10",
            "user": {"id": "65f1c0ffee5eed77aa10bb21", "home": "0b6f1a52-7c1e-4d0a-9d55-0c2f6b1e9a11",
            "created": "2024-05-01T12:00:00Z", "email": "someone@example.org"}}"#;
        hide_in_body(body, Source::Login);
        assert_eq!(
            secrets::mask(body),
            body.replace("tok-11aa22bb", "***").replace("zz91c0ffee5eed77aa10", "***")
        );
        let page = r#"<input name="csrfmiddlewaretoken" value="Qm9vbXNoYWth"><input name="token" value="fence-000017">"#;
        hide_in_body(page, Source::Operation);
        assert_eq!(secrets::mask(page), page.replace("Qm9vbXNoYWth", "***"));
        [("theme", "light"), ("seen", "1714564800"), ("x", "s%3Aab/cd.ef")]
            .iter()
            .for_each(|(n, v)| hide_cookie(n, v));
        assert_eq!(secrets::mask("light 1714564800 s:ab/cd.ef"), "light 1714564800 ***");
    }

    #[test]
    fn tokens_in_urls_and_keys_are_masked() {
        for (url, masked) in [
            (
                "/callback?code=c0ffee%2B77&next=/dashboard/overview",
                "/callback?code=***&next=/dashboard/overview",
            ),
            ("/home;jsessionid=5EED0001AA#access_token=5eed0002aa", "/home;jsessionid=***#access_token=***"),
            ("/enter/5eed0003aabbccddeeff/account-overview-page", "/enter/***/account-overview-page"),
            ("/users/5eed0004aabbccddeeff?tab=overview", "/users/5eed0004aabbccddeeff?tab=overview"),
        ] {
            hide_in_url(&format!("http://a{url}").parse().unwrap());
            assert_eq!(secrets::mask(url), masked);
        }
        let text = "system: {name: x, at: ['a:1'], read: {get: '/{{ team }}?n=1&key={{ k }}', value: body}}";
        let test = crate::installed::file("test", text).unwrap().scenario;
        let sent = Sent::of(test.system.get().unwrap());
        let [key, team] = [1, 2].map(|n| format!("5eed000{n}-0000-4000-8000-0c2f6b1e9a11"));
        sent.hide_kept("k", "body.k", &key.as_str().into(), Source::Setup);
        sent.hide_kept("team", "body.team", &team.as_str().into(), Source::Setup);
        assert_eq!(secrets::mask(&format!("{key} {team}")), format!("*** {team}"));
    }

    #[test]
    fn a_token_is_masked_whole_beside_its_hint() {
        let body = r#"{"sha1": "7e57aa00bb11cc22dd33ee44", "token_last_eight": "dd33ee44", "name": "ci"}"#;
        hide_in_body(body, Source::Setup);
        assert_eq!(secrets::mask(body), r#"{"sha1": "***", "token_last_eight": "***", "name": "ci"}"#);
    }
}
