//! Names the messages between services, and the faults that only apply to those. Pure.
//!
//! ```yaml
//! - {fault: drop-reply, when: {request: POST /charges}}
//! - {fault: kill, when: {reply: COMMIT, after: INSERT INTO orders, from: api, to: db}}
//! ```
//! A name has no values and no count, so it means the same place in the application in every run.

use crate::{
    AnyKind, Fault, Link, Planned, Target,
    ending::{Ending, With},
    fault,
    point::glob,
};
use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};
use std::fmt;

/// Which half of an exchange a message is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Side {
    /// What the node that opened the connection sends.
    Request,
    /// What it receives.
    Reply,
}

/// What a host has read of a request. It has no values and no credentials.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Request {
    /// Such as `POST /charges`, or a position on its connection.
    #[serde(rename = "request")]
    pub name: String,
    /// For the end of a transaction: its last write, or else its last statement.
    pub after: Option<String>,
    /// Whether it seems to change the receiver's state for good.
    pub writes: bool,
}

impl Request {
    /// A request that stands by itself.
    pub fn new(name: impl Into<String>, writes: bool) -> Self {
        Request { name: name.into(), after: None, writes }
    }
}

/// The messages that a program writes at once. A fault at one of them holds or loses them all.
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Batch {
    /// The one that patterns prefer: a client's last write or else its last request, or a server's first message.
    pub main: Option<Request>,
    /// The rest, in order.
    pub others: Vec<Request>,
    /// Whether the client would take an HTTP/1 response in their place for the answer to `main`.
    pub takes_status: bool,
}

impl Batch {
    /// A batch of these messages.
    pub fn new(main: Option<Request>, others: impl IntoIterator<Item = Request>) -> Self {
        Batch { main, others: Vec::from_iter(others), takes_status: false }
    }
}

/// A request or its reply, between two roles.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MessagePoint {
    /// The role that sends the request. `None` in a system without roles.
    pub from: Option<String>,
    /// The role that receives it.
    pub to: Option<String>,
    /// The request.
    #[serde(flatten)]
    pub request: Request,
    /// The request itself, or its reply.
    pub side: Side,
}

impl MessagePoint {
    /// The pattern that aims at this point again.
    pub(crate) fn pattern(&self, nth: u32) -> MessagePattern {
        let MessagePoint { from, to, request: Request { name, after, .. }, side } = self.clone();
        MessagePattern { side, name, after, from, to, nth, batched: false }
    }
}

impl fmt::Display for MessagePoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.pattern(1).fmt(f)
    }
}

/// Selects messages between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessagePattern {
    /// The request itself, or its reply.
    pub side: Side,
    /// The first words of the request's name. `*` matches any text.
    pub name: String,
    /// The same for the statement before the end of a transaction, if it matters.
    pub after: Option<String>,
    /// The role or node that sends the request, if it matters.
    pub from: Option<String>,
    /// The role or node that receives it, if it matters.
    pub to: Option<String>,
    /// Which matching message fires, counted from when the trigger is armed.
    pub nth: u32,
    /// Whether all messages of a write are as good as its main one.
    pub(crate) batched: bool,
}

/// How well a message matches a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fit {
    Exact,
    /// It is not the main message of its write, or its path goes on with ids. Releases up to `a20c754` did not
    /// match these, so they count only in a run without an exact match.
    Loose,
}

impl MessagePattern {
    /// Whether it selects a message at this point, on a connection that was opened along `link`.
    pub(crate) fn fit(&self, point: &MessagePoint, link: &Link, is_main: bool) -> Option<Fit> {
        let is_end = |wanted: &Option<String>, role: &Option<String>, node: &str| {
            wanted.as_deref().is_none_or(|wanted| wanted == node || Some(wanted) == role.as_deref())
        };
        let follows = |wanted: &String| point.request.after.as_ref().is_some_and(|it| begins(it, wanted));
        let is_there = self.side == point.side
            && is_end(&self.from, &point.from, &link.from)
            && is_end(&self.to, &point.to, &link.to)
            && self.after.as_ref().is_none_or(follows);
        let mut shortened = std::iter::successors(is_there.then_some(&*point.request.name), |name| {
            name.strip_suffix(['/', '#']).filter(|rest| rest.contains('/'))
        });
        let left_out = shortened.position(|name| begins(name, &self.name))?;
        Some(if left_out == 0 && (is_main || self.batched) { Fit::Exact } else { Fit::Loose })
    }
}

/// Whether the first words of a name match a pattern, in any case.
fn begins(name: &str, pattern: &str) -> bool {
    let (name, pattern) = (name.to_ascii_lowercase(), pattern.to_ascii_lowercase());
    glob(&pattern, &name) || glob(&format!("{pattern} *"), &name)
}

/// `the reply to COMMIT after INSERT INTO orders (api→db)`.
impl fmt::Display for MessagePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_position = self.name.starts_with(|c: char| c.is_ascii_digit());
        f.write_str(match (self.side, is_position) {
            (Side::Request, true) => "request ",
            (Side::Request, false) => "the request ",
            (Side::Reply, true) => "the reply to request ",
            (Side::Reply, false) => "the reply to ",
        })?;
        f.write_str(&self.name)?;
        self.after.iter().try_for_each(|after| write!(f, " after {after}"))?;
        if self.from.is_some() || self.to.is_some() {
            let [from, to] = [&self.from, &self.to].map(|end| end.as_deref().unwrap_or("any"));
            write!(f, " ({from}→{to})")?;
        }
        if self.nth > 1 { write!(f, " (match {})", self.nth) } else { Ok(()) }
    }
}

impl Serialize for MessagePattern {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        let mut keys = s.serialize_map(None)?;
        keys.serialize_entry(if self.side == Side::Request { "request" } else { "reply" }, &self.name)?;
        for (key, value) in [("after", &self.after), ("from", &self.from), ("to", &self.to)] {
            value.iter().try_for_each(|value| keys.serialize_entry(key, value))?;
        }
        if self.batched {
            keys.serialize_entry("batched", &true)?;
        }
        if self.nth > 1 {
            keys.serialize_entry("nth", &self.nth)?;
        }
        keys.end()
    }
}

/// What can be done to a single message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum MessageKind {
    /// The request never arrives.
    DropRequest,
    /// The request takes effect, and its sender never learns that.
    DropReply,
    /// The request arrives late.
    DelayRequest,
    /// The reply arrives late.
    DelayReply,
}

impl MessageKind {
    /// All kinds.
    pub const ALL: &'static [MessageKind] =
        &[Self::DropRequest, Self::DropReply, Self::DelayRequest, Self::DelayReply];

    /// The kind that plans call so.
    pub fn named(name: &str) -> Option<MessageKind> {
        Self::ALL.iter().copied().find(|kind| kind.name() == name)
    }

    /// Its name in plans and reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::DropRequest => "drop-request",
            Self::DropReply => "drop-reply",
            Self::DelayRequest => "delay-request",
            Self::DelayReply => "delay-reply",
        }
    }

    /// What it does, in one line.
    pub const fn doc(self) -> &'static str {
        match self {
            Self::DropRequest => {
                "lose a request between nodes, and end its connection (when: {request: COMMIT})"
            }
            Self::DropReply => {
                "lose the reply to a request that took effect (with: reset, close or a status such as 502)"
            }
            Self::DelayRequest => "hold a request between nodes until the interval ends",
            Self::DelayReply => "hold the reply to a request until the interval ends",
        }
    }

    /// The messages that it applies to.
    pub const fn side(self) -> Side {
        match self {
            Self::DropRequest | Self::DelayRequest => Side::Request,
            Self::DropReply | Self::DelayReply => Side::Reply,
        }
    }

    /// The kind that loses messages on this side.
    #[doc(hidden)]
    pub const fn dropping(side: Side) -> MessageKind {
        if matches!(side, Side::Request) { Self::DropRequest } else { Self::DropReply }
    }

    /// Whether the message is lost, as opposed to late.
    pub const fn drops(self) -> bool {
        matches!(self, Self::DropRequest | Self::DropReply)
    }
}

/// A fault on the message that its trigger selects.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct MessageFault {
    /// What is done.
    pub fault: MessageKind,
    /// The node that sent the request, once the trigger has fired.
    #[serde(skip)]
    pub(crate) target: Target,
    #[serde(skip_serializing_if = "fault::is_one")]
    pub(crate) weight: u32,
    /// `None` for a delay, and for a drop that ends in a reset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) with: Option<With>,
}

impl MessageFault {
    /// How the exchange ends. `None` for a delay, and for `with: any`.
    pub fn ending(&self) -> Option<Ending> {
        if let With::Only(ending) = self.endings()? { Some(ending) } else { None }
    }

    /// `None` for a delay.
    pub(crate) fn endings(&self) -> Option<With> {
        self.fault.drops().then(|| self.with.unwrap_or(With::Only(Ending::Reset)))
    }

    /// The end of its description, such as ` with status 502`.
    pub(crate) fn ending_in_words(&self) -> String {
        match self.ending() {
            Some(Ending::Close) => " with an orderly close".to_owned(),
            Some(Ending::Status(status)) => format!(" with status {status}"),
            Some(Ending::Reset) | None => String::new(),
        }
    }
}

impl crate::AnyFault {
    /// The same fault with the ending that its trigger has chosen, if it drops a message.
    #[doc(hidden)]
    #[must_use]
    pub fn ending_with(mut self, ending: Option<Ending>) -> Self {
        let plain =
            if let Self::Triggered(triggered) = &mut self { &mut *triggered.fault } else { &mut self };
        if let (Self::Message(fault), Some(ending)) = (plain, ending) {
            fault.with = (ending != Ending::Reset).then_some(With::Only(ending));
        }
        self
    }
}

impl Planned for MessageFault {
    type Kind = AnyKind;

    fn kind(&self) -> AnyKind {
        AnyKind::Custom(self.fault.name().to_owned())
    }
    fn target(&self) -> &Target {
        &self.target
    }
    fn weight(&self) -> u32 {
        self.weight
    }
    fn built_in(&self) -> Option<&Fault> {
        None
    }
    fn mistake(&self) -> Option<String> {
        if let Some(status) =
            self.ending().filter(|it| it.means_not_applied() && self.fault.side() == Side::Reply)
        {
            return Some(format!(
                "`drop-reply` cannot send {status}, which tells a client that its request had no effect; use \
                 `drop-request`, or 500, 502 or 504"
            ));
        }
        (self.weight == 0).then(|| fault::ZERO_WEIGHT.to_owned())
    }
    fn describe(&self) -> String {
        format!("{}{}", self.fault.name(), self.ending_in_words())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_the_first_words_of_a_name() {
        for (name, pattern, expected) in [
            ("INSERT INTO orders", "insert", true),
            ("INSERT INTO orders", "INSERT INTO order", false),
            ("POST /orders/#/cancel", "POST /orders", false),
            ("POST /orders/#/cancel", "POST /orders*", true),
            ("POST /orders/#/cancel", "* /orders/*/cancel", true),
            ("SETNX", "SET", false),
            ("9+", "9", false),
        ] {
            assert_eq!(begins(name, pattern), expected, "{name} {pattern}");
        }
    }
}
