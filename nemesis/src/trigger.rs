//! Faults that wait for an event instead of a time: the key `when`.
//!
//! ```yaml
//! - {fault: kill, target: one, when: crash-point}
//! - {fault: kill, target: n1, when: {call: write, file: "*/log.#", after: create}}
//! - {fault: pause, target: leader, when: {log: "applying snapshot"}}
//! - {fault: partition, shape: isolate-leader, when: leader-change}
//! - {fault: drop-reply, when: {request: COMMIT, to: db}}
//! ```

use crate::{
    AnyFault, FaultKind, Plan, Planned, Shape, Span, Target,
    fault::is_one,
    message::{MessagePattern, Side},
    point::{self, After, Call, Point},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// How long a call is held before the fault, so that other threads can send their replies.
pub(crate) const HOLD: Span = Span::ms(50);
const LONGEST_HOLD: Span = Span::ms(60_000);

/// The faults that can be triggered by a file system call.
const AT_CALLS: [FaultKind; 5] =
    [FaultKind::Kill, FaultKind::PowerFailure, FaultKind::TornWrite, FaultKind::Pause, FaultKind::Partition];

const FORMS: &str = "crash-point, message-point, leader-change, {call: CALL, file: PATTERN}, \
    {request: NAME}, {reply: NAME} or {log: PATTERN}";

/// The event at which a fault begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Trigger {
    /// The file system call at which the fewest faults have begun so far.
    CrashPoint,
    /// Another node claims to lead.
    LeaderChange,
    /// The message between nodes at which the fault has begun least often so far.
    MessagePoint,
    /// A particular file system call.
    #[serde(untagged)]
    Call(CallPattern),
    /// A node logs a line.
    #[serde(untagged)]
    Log {
        /// A regular expression that matches part of the line.
        log: String,
    },
    /// A particular message between nodes.
    #[serde(untagged)]
    Message(MessagePattern),
}

/// Selects file system calls in a node's data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct CallPattern {
    /// The class of the call.
    pub call: Call,
    /// The path below the data directory. `*` matches any text, and `#` a number.
    pub file: String,
    /// The previous call on that file, if it matters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<After>,
    /// Which matching call fires, counted from when the trigger is armed.
    #[serde(skip_serializing_if = "is_one")]
    pub nth: u32,
    /// How long the call is held before the fault begins.
    pub hold: Span,
}

impl CallPattern {
    /// Whether it selects a call at this point. `path` is the file's name before masking.
    pub(crate) fn selects(&self, point: &Point, path: &str) -> bool {
        self.call == point.call
            && self.after.is_none_or(|after| after == point.after)
            && (point::matches(&self.file, &point.file) || point::selects_file(&self.file, path))
    }
}

impl Trigger {
    /// Whether the nodes' file system calls must be trapped for it.
    pub fn traps_files(&self) -> bool {
        matches!(self, Trigger::CrashPoint | Trigger::Call(_))
    }

    /// Whether the nodes' reads must be trapped too.
    #[doc(hidden)]
    pub fn traps_reads(&self) -> bool {
        matches!(self, Trigger::Call(CallPattern { call: Call::Read, .. }))
    }

    /// Whether the messages between nodes must be read for it.
    pub fn reads_messages(&self) -> bool {
        matches!(self, Trigger::MessagePoint | Trigger::Message(_))
    }
}

/// The end of a fault's description: `at write log.# after create`.
impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trigger::CrashPoint => f.write_str("at a crash point"),
            Trigger::LeaderChange => f.write_str("at a leader change"),
            Trigger::MessagePoint => f.write_str("at a message point"),
            Trigger::Message(pattern) => write!(f, "at {pattern}"),
            Trigger::Log { log } => write!(f, "at the log line /{log}/"),
            Trigger::Call(CallPattern { call, file, after, nth, .. }) => {
                write!(f, "at {} {file}", call.name())?;
                after.iter().try_for_each(|after| write!(f, " after {}", <&str>::from(*after)))?;
                if *nth > 1 { write!(f, " (call {nth})") } else { Ok(()) }
            }
        }
    }
}

/// The keys of all forms that are maps.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    call: Option<Call>,
    file: Option<String>,
    after: Option<String>,
    nth: Option<u32>,
    hold: Option<Span>,
    log: Option<String>,
    request: Option<Name>,
    reply: Option<Name>,
    from: Option<String>,
    to: Option<String>,
    batched: Option<bool>,
}

/// The name of a request, or its position.
#[derive(Deserialize)]
#[serde(untagged, expecting = "the name of a request, such as COMMIT, or its position on its connection")]
enum Name {
    Words(String),
    Position(std::num::NonZeroU32),
}

impl Keys {
    /// Refuses the keys that do not belong to the form with this key.
    fn only(&self, form: &str, others: &[&str]) -> Result<(), String> {
        let given = [
            ("call", self.call.is_some()),
            ("file", self.file.is_some()),
            ("after", self.after.is_some()),
            ("nth", self.nth.is_some()),
            ("hold", self.hold.is_some()),
            ("request", self.request.is_some()),
            ("reply", self.reply.is_some()),
            ("from", self.from.is_some()),
            ("to", self.to.is_some()),
            ("batched", self.batched.is_some()),
        ];
        let stray = given.iter().find(|(key, is_given)| *is_given && *key != form && !others.contains(key));
        stray.map_or(Ok(()), |(key, _)| Err(format!("`{form}` cannot be combined with `{key}`")))
    }

    fn message(&self, form: &str, side: Side, name: &Name) -> Result<Trigger, String> {
        self.only(form, &["after", "nth", "from", "to", "batched"])?;
        let words = |key: &str, text: &str| match text.split_whitespace().collect::<Vec<_>>().join(" ") {
            words if words.is_empty() => Err(format!("`{key}` is empty")),
            words => Ok(words),
        };
        let name = match name {
            Name::Words(name) => words(form, name)?,
            Name::Position(position) => position.to_string(),
        };
        let after = self.after.as_deref().map(|after| words("after", after)).transpose()?;
        let (from, to, nth) = (self.from.clone(), self.to.clone(), self.nth.unwrap_or(1));
        Ok(Trigger::Message(MessagePattern {
            side,
            name,
            after,
            from,
            to,
            nth,
            batched: self.batched == Some(true),
        }))
    }
}

impl TryFrom<Keys> for Trigger {
    type Error = String;

    fn try_from(keys: Keys) -> Result<Self, String> {
        match &keys {
            Keys { log: Some(log), .. } if log.is_empty() => Err("`log` is empty".to_owned()),
            Keys { log: Some(log), .. } => keys.only("log", &[]).map(|()| Trigger::Log { log: log.clone() }),
            Keys { nth: Some(0), .. } => Err("`nth` counts from 1".to_owned()),
            Keys { request: Some(name), .. } => keys.message("request", Side::Request, name),
            Keys { reply: Some(name), .. } => keys.message("reply", Side::Reply, name),
            Keys { call: None, .. } => {
                Err(format!("`when` needs `call`, `request`, `reply` or `log`; it is one of {FORMS}"))
            }
            Keys { hold: Some(hold), .. } if *hold > LONGEST_HOLD => {
                Err(format!("`hold` is {hold}; it must be at most {LONGEST_HOLD}"))
            }
            Keys { call: Some(call), file, after, nth, hold, .. } => {
                keys.only("call", &["file", "after", "nth", "hold"])?;
                let after = after.clone().map(After::try_from).transpose()?;
                if after.and_then(|it| it.0).is_some_and(|it| (it == Call::Read) != (*call == Call::Read)) {
                    return Err("a read comes after `start` or `read`, and no other call comes after `read`"
                        .to_owned());
                }
                Ok(Trigger::Call(CallPattern {
                    call: *call,
                    file: point::pattern(file.as_deref().unwrap_or("*"))?,
                    after,
                    nth: nth.unwrap_or(1),
                    hold: hold.unwrap_or(HOLD),
                }))
            }
        }
    }
}

impl<'de> Deserialize<'de> for Trigger {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Forms;
        impl<'de> de::Visitor<'de> for Forms {
            type Value = Trigger;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(FORMS)
            }
            fn visit_str<E: de::Error>(self, name: &str) -> Result<Trigger, E> {
                match name {
                    "crash-point" => Ok(Trigger::CrashPoint),
                    "message-point" => Ok(Trigger::MessagePoint),
                    "leader-change" => Ok(Trigger::LeaderChange),
                    _ => Err(E::custom(format!("`{name}` is not a trigger; use {FORMS}"))),
                }
            }
            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<Trigger, A::Error> {
                let keys = Keys::deserialize(de::value::MapAccessDeserializer::new(map))?;
                keys.try_into().map_err(de::Error::custom)
            }
        }
        d.deserialize_any(Forms)
    }
}

/// Reads `when`, which must not be null: the fault would silently be a timed one.
pub(crate) fn present<'de, D: Deserializer<'de>>(d: D) -> Result<Option<Trigger>, D::Error> {
    Trigger::deserialize(d).map(Some)
}

/// A fault with `when`. Made by [`AnyFault::when`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Triggered {
    /// The fault, which has no trigger itself.
    pub fault: Box<AnyFault>,
    /// The event at which it begins.
    pub when: Trigger,
}

impl Triggered {
    pub(crate) fn mistake(&self) -> Option<String> {
        if self.fault.restart().is_some() {
            return Some("`when` cannot be combined with `rolling` or `set`".to_owned());
        }
        let kind = self.fault.kind();
        if let Some(error) = self.fault.io_error() {
            return self.fault.mistake().or_else(|| match &self.when {
                Trigger::Call(pattern) if error.calls().contains(&pattern.call) => None,
                _ => {
                    let calls = Vec::from_iter(error.calls().iter().map(|call| call.name())).join(", ");
                    Some(format!(
                        "`{error}` needs one of these as `call` in `when`: {calls}. `explore --phases io-errors` \
                         takes it through every crash point"
                    ))
                }
            });
        }
        if self.when.traps_reads() {
            return Some(format!("`{kind}` cannot be triggered by a read; only read-error can"));
        }
        if self.when.traps_files() && !AT_CALLS.iter().any(|allowed| kind == *allowed) {
            let allowed = AT_CALLS.map(FaultKind::name).join(", ");
            return Some(format!(
                "`{kind}` cannot be triggered by a file system call; only {allowed}, disk-full, disk-stays-full, disk-error and short-write can"
            ));
        }
        match (&*self.fault, &self.when) {
            (AnyFault::Message(_), when) if !when.reads_messages() => {
                Some(format!("`{kind}` needs a message in `when`"))
            }
            (AnyFault::Message(fault), Trigger::Message(pattern)) if fault.fault.side() < pattern.side => {
                Some(format!("`{kind}` acts on a request: use `when: {{request: …}}`"))
            }
            _ => self.fault.mistake(),
        }
    }

    /// Whether it hits the node that sent the request at which it begins.
    pub(crate) fn hits_sender(&self) -> bool {
        self.when.reads_messages() && self.has_open_target()
    }

    /// Whether the event may choose its target. Most partitions between nodes have only a shape.
    pub(crate) fn has_open_target(&self) -> bool {
        let takes_target =
            |shape: Shape| shape.of_clients() || shape == Shape::IsolateOne && !self.when.reads_messages();
        let has_target = self.fault.kind() != FaultKind::Partition
            || self.fault.built_in().and_then(|fault| fault.shape).is_some_and(takes_target);
        has_target && *self.fault.target() == Target::One
    }

    pub(crate) fn describe(&self) -> String {
        let Triggered { fault, when } = self;
        match (&**fault, when) {
            (AnyFault::Message(fault), Trigger::Message(pattern)) => {
                let verb = if fault.fault.drops() { "drop" } else { "delay" };
                let message = MessagePattern { side: fault.fault.side(), ..pattern.clone() };
                format!("{verb} {message}{}", fault.ending_in_words())
            }
            (AnyFault::BuiltIn(_) | AnyFault::Custom(_), _)
                if self.hits_sender() && fault.kind() != FaultKind::Partition =>
            {
                format!("{} the sender {when}", fault.kind())
            }
            _ => format!("{} {when}", fault.describe()),
        }
    }
}

impl Serialize for Triggered {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        // Flattening an `AnyFault`, which may be a `Triggered`, would need endlessly nested serializers.
        #[derive(Serialize)]
        struct Flat<'a, F> {
            #[serde(flatten)]
            fault: F,
            when: &'a Trigger,
        }
        let when = &self.when;
        match &*self.fault {
            AnyFault::BuiltIn(fault) => Flat { fault, when }.serialize(s),
            AnyFault::Custom(fault) => Flat { fault, when }.serialize(s),
            AnyFault::Restart(fault) => Flat { fault, when }.serialize(s),
            AnyFault::Damage(fault) => Flat { fault, when }.serialize(s),
            AnyFault::Message(fault) => Flat { fault, when }.serialize(s),
            AnyFault::Surge(fault) => Flat { fault, when }.serialize(s),
            AnyFault::Call(fault) => Flat { fault, when }.serialize(s),
            AnyFault::Triggered(_) => Err(serde::ser::Error::custom("a fault has two triggers")),
        }
    }
}

impl AnyFault {
    /// The same fault with this trigger, in place of any that it has.
    #[must_use]
    pub fn when(self, when: Trigger) -> AnyFault {
        AnyFault::Triggered(Triggered { fault: Box::new(self.untriggered().clone()), when })
    }

    /// The event at which it begins, if it has one.
    pub fn trigger(&self) -> Option<&Trigger> {
        if let AnyFault::Triggered(triggered) = self { Some(&triggered.when) } else { None }
    }

    /// The same fault without a trigger.
    pub fn untriggered(&self) -> &AnyFault {
        if let AnyFault::Triggered(triggered) = self { &triggered.fault } else { self }
    }
}

impl Plan<AnyFault> {
    /// The triggers of its faults.
    pub fn triggers(&self) -> impl Iterator<Item = &Trigger> {
        self.faults().filter_map(AnyFault::trigger)
    }

    /// Whether the nodes' file system calls must be trapped for it.
    pub fn traps_files(&self) -> bool {
        self.triggers().any(Trigger::traps_files)
    }

    /// Whether the messages between nodes must be read for it.
    pub fn reads_messages(&self) -> bool {
        self.faults().any(Planned::reads_messages)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(fault: &str) -> Result<AnyFault, String> {
        let fault: AnyFault = serde_yaml::from_str(fault).map_err(|e| e.to_string())?;
        fault.mistake().map_or(Ok(fault), Err)
    }

    #[test]
    fn every_form_is_described_and_survives_being_stored() {
        for (text, described) in [
            ("{fault: kill, when: crash-point}", "kill one at a crash point"),
            ("{fault: pause, target: leader, when: {call: sync}}", "pause leader at sync *"),
            (
                "{fault: kill, target: n1, when: {call: write, file: '*/log.#', after: start, nth: 2, hold: 0s}}",
                "kill n1 at write */log.# after start (call 2)",
            ),
            ("{fault: disk-full, when: {call: rename}}", "disk-full one at rename *"),
            ("{fault: disk-stays-full, when: {call: truncate}}", "disk-stays-full one at truncate *"),
            ("{fault: read-error, when: {call: read, after: read}}", "read-error one at read * after read"),
            ("{fault: short-write, target: n2, when: {call: write}}", "short-write n2 at write *"),
            ("{fault: mine, options: {a: 1}, when: {log: 'a|b'}}", "mine one at the log line /a|b/"),
            ("{fault: partition, shape: halves, when: leader-change}", "partition halves at a leader change"),
            ("{fault: drop-reply, when: message-point}", "drop-reply at a message point"),
            ("{fault: drop-reply, with: any, when: message-point}", "drop-reply at a message point"),
            ("{fault: drop-reply, with: 502, when: {reply: PUT}}", "drop the reply to PUT with status 502"),
            (
                "{fault: drop-request, with: close, when: {request: 1}}",
                "drop request 1 with an orderly close",
            ),
            ("{fault: drop-reply, when: {request: 'POST  /charges'}}", "drop the reply to POST /charges"),
            (
                "{fault: delay-request, when: {request: 3, to: db, nth: 2}}",
                "delay request 3 (any→db) (match 2)",
            ),
            (
                "{fault: kill, when: {reply: COMMIT, after: UPDATE jobs, from: api, to: db}}",
                "kill the sender at the reply to COMMIT after UPDATE jobs (api→db)",
            ),
            ("{fault: pause, target: db, when: {request: 9+}}", "pause db at request 9+"),
        ] {
            let fault = read(text).unwrap();
            assert_eq!(fault.describe(), described);
            assert_eq!(read(&serde_yaml::to_string(&fault).unwrap()).unwrap(), fault);
            assert_eq!(serde_json::from_value::<AnyFault>(serde_json::json!(fault)).unwrap(), fault);
        }
    }

    #[test]
    fn what_cannot_be_honoured_is_refused() {
        for (fault, when, why) in [
            ("kill", "crashpoint", "not a trigger"),
            ("kill", "null", "expected crash-point"),
            ("kill", "{}", "needs `call`, `request`, `reply` or `log`"),
            ("kill", "{request: A, reply: A}", "cannot be combined with `reply`"),
            ("kill", "{request: A, hold: 1s}", "cannot be combined with `hold`"),
            ("kill", "{call: write, to: db}", "cannot be combined with `to`"),
            ("kill", "{request: ' '}", "is empty"),
            ("kill", "{request: 0}", "its position"),
            ("drop-reply, with: 503", "{reply: A}", "had no effect"),
            ("drop-request, with: 412", "{request: A}", "cannot be injected"),
            ("drop-request, with: null", "{request: A}", "must be reset, close"),
            ("delay-reply, with: close", "{reply: A}", "`with` belongs to"),
            ("kill, with: 502", "{reply: A}", "`with` belongs to"),
            ("drop-request", "{reply: A}", "acts on a request"),
            ("drop-reply, target: db", "{reply: A}", "`from` and `to`"),
            ("delay-reply, link: {delay: 1s}", "{reply: A}", "`for`"),
            ("kill", "{call: fsync}", "`sync`"),
            ("kill", "{call: write, after: open}", "use start, create"),
            ("kill", "{call: write, nth: 0}", "counts from 1"),
            ("kill", "{call: write, hold: 2h}", "at most"),
            ("kill", "{call: write, file: /var/log}", "data directory"),
            ("kill", "{call: write, path: x}", "unknown field `path`"),
            ("kill", "{log: x, nth: 2}", "cannot be combined"),
            ("kill", "{log: ''}", "is empty"),
            ("disk-full", "{call: sync}", "write, create, rename"),
            ("disk-error", "crash-point", "--phases io-errors"),
            ("disk-full, disk: {space-bytes: 1}", "{call: write}", "takes no `disk`"),
            ("read-error", "{call: write}", "`when`: read"),
            ("read-error", "{call: read, after: sync}", "after `start` or `read`"),
            ("kill", "{call: read}", "only read-error"),
            ("sync-error", "{call: sync}", "only in a crash image"),
            ("stop", "crash-point", "only kill, power-failure"),
            ("partition", "leader-change", "needs a `shape`"),
            ("restart, set: {a: 1}", "leader-change", "`rolling` or `set`"),
        ] {
            let error = read(&format!("{{fault: {fault}, when: {when}}}")).unwrap_err();
            assert!(error.contains(why), "{fault} {when}: {error}");
        }
    }
}
