//! What the sender of a request sees when that request or its reply is dropped: the key `with`. Pure.
//!
//! Clients treat these differently. For example, many report a reset to their caller, but retry after a 502.

use crate::Side;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::Value as Json;
use std::fmt;

/// Statuses that leave it open whether a request took effect.
const AMBIGUOUS: [u16; 3] = [502, 500, 504];
/// Statuses that a client may take to mean that it did not.
const NOT_APPLIED: [u16; 3] = [503, 429, FORBIDDEN];
/// Clients need not recover from this one, so it is sent only if a test names it.
const FORBIDDEN: u16 = 403;

/// The statuses that can truthfully replace a message.
fn at(side: Side) -> impl Iterator<Item = u16> {
    NOT_APPLIED.into_iter().filter(move |_| side == Side::Request).chain(AMBIGUOUS)
}

/// How the exchange of a dropped message ends for the sender of the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "Json")]
#[non_exhaustive]
pub enum Ending {
    /// The connection is reset.
    Reset,
    /// The connection is closed in an orderly way, without a reply.
    Close,
    /// An HTTP/1 response with this status arrives.
    Status(u16),
}

impl Ending {
    /// An ending with this status, if a gateway could send it without knowing the server's data.
    #[doc(hidden)]
    pub fn status(status: u16) -> Result<Ending, String> {
        if AMBIGUOUS.contains(&status) || NOT_APPLIED.contains(&status) {
            return Ok(Ending::Status(status));
        }
        Err(format!("the status {status} cannot be injected; use 403, 429, 500, 502, 503 or 504"))
    }

    /// The reason phrase and the page of an injected response.
    #[doc(hidden)]
    pub fn error_page(status: u16) -> (&'static str, String) {
        let reason = match status {
            403 => "Forbidden",
            429 => "Too Many Requests",
            502 => "Bad Gateway",
            503 => "Service Unavailable",
            504 => "Gateway Timeout",
            _ => "Internal Server Error",
        };
        (reason, format!("<html><body><h1>{status} {reason}</h1></body></html>\r\n"))
    }

    /// Whether both are resets, closes or statuses.
    #[doc(hidden)]
    pub fn is_like(self, other: Ending) -> bool {
        std::mem::discriminant(&self) == std::mem::discriminant(&other)
    }

    pub(crate) fn is_status(self) -> bool {
        matches!(self, Ending::Status(_))
    }

    pub(crate) fn means_not_applied(self) -> bool {
        matches!(self, Ending::Status(status) if NOT_APPLIED.contains(&status))
    }

    /// What happened to a dropped message, for its receipt.
    pub(crate) fn effect(self) -> String {
        match self {
            Ending::Reset => "its connection was reset".to_owned(),
            Ending::Close => "its connection was closed without a reply".to_owned(),
            Ending::Status(status) => format!("its sender was answered with HTTP status {status}"),
        }
    }
}

/// As a plan writes it.
impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ending::Reset => f.write_str("reset"),
            Ending::Close => f.write_str("close"),
            Ending::Status(status) => status.fmt(f),
        }
    }
}

impl Serialize for Ending {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        if let Ending::Status(status) = self { s.serialize_u16(*status) } else { s.collect_str(self) }
    }
}

impl TryFrom<Json> for Ending {
    type Error = String;

    fn try_from(value: Json) -> Result<Self, String> {
        match &*value.as_str().map_or_else(|| value.to_string(), str::to_owned) {
            "reset" => Ok(Ending::Reset),
            "close" => Ok(Ending::Close),
            text => Ending::status(text.parse().map_err(|_| {
                format!("`with` is `{text}`; it must be reset, close, any, or an HTTP status such as 502")
            })?),
        }
    }
}

/// The value of `with`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", try_from = "Json")]
pub(crate) enum With {
    /// The ending that has been tried least at the message.
    Any,
    #[serde(untagged)]
    Only(Ending),
}

impl With {
    /// Reads the key, which must not be null: the message would silently end in a reset.
    pub(crate) fn present<'de, D: serde::Deserializer<'de>>(d: D) -> Result<Option<With>, D::Error> {
        With::deserialize(d).map(Some)
    }
}

impl TryFrom<Json> for With {
    type Error = String;

    fn try_from(value: Json) -> Result<Self, String> {
        if value == "any" { Ok(With::Any) } else { value.try_into().map(With::Only) }
    }
}

/// The HTTP statuses among which `with: any` chooses.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct Statuses {
    /// `None` for all but 403.
    listed: Option<Vec<u16>>,
    /// Those from which the test concludes that a write had no effect.
    failures: Vec<u16>,
    /// Those that the test takes for the server's own answer.
    answers: Vec<u16>,
}

impl Statuses {
    /// The functions say whether a status can meet the test's conditions `fail` and `ok`.
    pub fn new(listed: Option<Vec<u16>>, fails: &dyn Fn(u16) -> bool, is_ok: &dyn Fn(u16) -> bool) -> Self {
        let [failures, answers] =
            [fails, is_ok].map(|holds| at(Side::Request).filter(|it| holds(*it)).collect());
        Statuses { listed, failures, answers }
    }

    /// Whether the test would draw a wrong conclusion from this status in place of such a message.
    pub fn would_mislead(&self, side: Side, status: u16) -> bool {
        self.answers.contains(&status) || side == Side::Reply && self.failures.contains(&status)
    }

    /// The statuses that are left out only for that reason.
    pub fn withheld(&self, side: Side) -> Vec<u16> {
        at(side).filter(|it| self.is_listed(*it) && self.would_mislead(side, *it)).collect()
    }

    fn is_listed(&self, status: u16) -> bool {
        self.listed.as_ref().map_or(status != FORBIDDEN, |all| all.contains(&status))
    }

    /// The endings of a message in the order in which they are tried, which begins with one of each sort.
    pub(crate) fn endings(&self, side: Side, takes_status: bool) -> Vec<Ending> {
        let is_allowed = |it: &u16| takes_status && self.is_listed(*it) && !self.would_mislead(side, *it);
        let mut statuses = at(side).filter(is_allowed).map(Ending::Status);
        [Ending::Reset].into_iter().chain(statuses.next()).chain([Ending::Close]).chain(statuses).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_that_means_not_applied_never_replaces_a_reply() {
        for (listed, fails, side, expected) in [
            (None, 0, Side::Reply, "reset 502 close 500 504"),
            (None, 502, Side::Reply, "reset 500 close 504"),
            (None, 502, Side::Request, "reset 503 close 429 502 500 504"),
            (Some(vec![403, 504]), 0, Side::Request, "reset 403 close 504"),
            (Some(vec![403, 503]), 0, Side::Reply, "reset close"),
        ] {
            let statuses = Statuses::new(listed, &|status| status == fails, &|_| false);
            let endings = Vec::from_iter(statuses.endings(side, true).iter().map(Ending::to_string));
            assert_eq!(endings.join(" "), expected);
            assert_eq!(statuses.endings(side, false), [Ending::Reset, Ending::Close]);
        }
    }
}
