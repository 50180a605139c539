//! The cookies of one client (RFC 6265).
//!
//! All nodes count as one site, so `Domain` and `Secure` are ignored: tests reach nodes by their addresses,
//! and often without TLS.

use super::credentials;
use http::{HeaderMap, header::SET_COOKIE};
use minijinja::{
    Value,
    value::{Enumerator, Object},
};
use parking_lot::Mutex;
use std::{
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

/// A jar with more drops its oldest cookie, as browsers do.
const MOST: usize = 180;

struct Cookie {
    name: String,
    value: String,
    path: String,
    expires: Option<SystemTime>,
}

/// In templates it is the variable `cookies`.
#[derive(Default)]
pub(super) struct Jar(Mutex<Vec<Cookie>>);

impl Cookie {
    /// A `Set-Cookie` header of the response to a request for `requested`.
    fn parse(header: &str, requested: &str, now: SystemTime) -> Option<Cookie> {
        let parsed = cookie::Cookie::parse(header).ok()?;
        let directory = requested.rsplit_once('/').map(|(directory, _)| directory);
        let path = [parsed.path(), directory].into_iter().flatten().find(|path| path.starts_with('/'));
        let expires = match parsed.max_age() {
            Some(age) => now.checked_add(age.try_into().unwrap_or(Duration::ZERO)),
            None => parsed.expires_datetime().map(SystemTime::from),
        };
        Some(Cookie {
            name: parsed.name().to_owned(),
            value: parsed.value().to_owned(),
            path: path.unwrap_or("/").to_owned(),
            expires,
        })
    }

    fn is_live(&self, now: SystemTime) -> bool {
        self.expires.is_none_or(|expires| expires > now)
    }

    fn applies_to(&self, path: &str) -> bool {
        let rest = path.strip_prefix(&self.path);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || self.path.ends_with('/'))
    }
}

impl Jar {
    /// Takes the cookies of the response to a request for `path`, and masks them from now on.
    pub(super) fn store(&self, headers: &HeaderMap, path: &str, now: SystemTime) {
        let texts =
            headers.get_all(SET_COOKIE).iter().map(|header| String::from_utf8_lossy(header.as_bytes()));
        for cookie in texts.filter_map(|text| Cookie::parse(&text, path, now)) {
            let mut all = self.0.lock();
            all.retain(|old| old.is_live(now) && (&old.name, &old.path) != (&cookie.name, &cookie.path));
            if cookie.is_live(now) {
                credentials::hide_cookie(&cookie.name, cookie.value.trim_matches('"'));
                all.push(cookie);
            }
            if all.len() > MOST {
                all.remove(0);
            }
        }
    }

    /// The `Cookie` header of a request for `path`, if it has one.
    pub(super) fn header(&self, path: &str, now: SystemTime) -> Option<String> {
        let all = self.0.lock();
        let mut sent: Vec<&Cookie> = all.iter().filter(|it| it.is_live(now) && it.applies_to(path)).collect();
        sent.sort_by_key(|cookie| std::cmp::Reverse(cookie.path.len()));
        let pairs: Vec<String> =
            sent.iter().map(|cookie| format!("{}={}", cookie.name, cookie.value)).collect();
        (!pairs.is_empty()).then(|| pairs.join("; "))
    }
}

impl Object for Jar {
    /// The value as a script in a page would decode it.
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let (name, all, now) = (name.as_str()?, self.0.lock(), SystemTime::now());
        let find = |name: &str| all.iter().rfind(|cookie| cookie.name == name && cookie.is_live(now));
        let value = find(name).or_else(|| find(&name.replace('_', "-")))?.value.trim_matches('"');
        Some(percent_encoding::percent_decode_str(value).decode_utf8_lossy().into_owned().into())
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.lock().iter().map(|cookie| cookie.name.as_str().into()).collect())
    }
}

impl fmt::Debug for Jar {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cookies")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cookie_is_sent_on_its_path_until_it_is_replaced_or_expires() {
        let now = humantime::parse_rfc3339("2024-05-01T12:00:00Z").unwrap();
        for (set, path, expected) in [
            (&["a=1; Path=/; Secure; Domain=example.org", "b=2"][..], "/auth/me", Some("b=2; a=1")),
            (&["b=2"], "/authors", None),
            (&["a=1; path=/", "a=\"x=y\"; Path=/"], "/", Some("a=\"x=y\"")),
            (&["a=1; Path=/", "a=; Path=/; Max-Age=0"], "/", None),
            (&["a=1; Path=/", "a=; Path=/; expires=Thu, 01-Jan-70 00:00:01 GMT"], "/", None),
            (&["a=1; Path=/; Expires=Wed, 01 May 2024 12:00:05 GMT"], "/", None),
            (&["a=1; Path=/; Expires=Wed, 01 May 2024 12:00:15 GMT"], "/", Some("a=1")),
            (&["a=1; Path=/; Max-Age=60; Expires=Mon, 01 Jan 0001 00:00:00 GMT"], "/", Some("a=1")),
            (&["a=1; Path=/; Max-Age=5", "nonsense", "=2"], "/", None),
        ] {
            let jar = Jar::default();
            jar.store(
                &set.iter().map(|text| (SET_COOKIE, text.parse().unwrap())).collect(),
                "/auth/login",
                now,
            );
            assert_eq!(jar.header(path, now + Duration::from_secs(10)).as_deref(), expected, "{set:?}");
        }
    }
}
