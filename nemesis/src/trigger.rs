//! Faults that wait for an event instead of a time: the key `when`.
//!
//! ```yaml
//! - {fault: kill, target: one, when: crash-point}
//! - {fault: kill, target: n1, when: {call: write, file: "*/log.#", after: create}}
//! - {fault: pause, target: leader, when: {log: "applying snapshot"}}
//! - {fault: partition, shape: isolate-leader, when: leader-change}
//! ```

use crate::{
    AnyFault, FaultKind, Plan, Planned, Span,
    fault::is_one,
    point::{self, After, Call, Point},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// How long a call is held before the fault, so that other threads can send their replies.
pub(crate) const HOLD: Span = Span::ms(50);
const LONGEST_HOLD: Span = Span::ms(60_000);

/// The faults that can be triggered by a file system call.
const AT_CALLS: [FaultKind; 4] =
    [FaultKind::Kill, FaultKind::PowerFailure, FaultKind::TornWrite, FaultKind::Pause];

const FORMS: &str = "crash-point, leader-change, {call: CALL, file: PATTERN} or {log: PATTERN}";

/// The event at which a fault begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Trigger {
    /// The file system call at which the fewest faults have begun so far.
    CrashPoint,
    /// Another node claims to lead.
    LeaderChange,
    /// A particular file system call.
    #[serde(untagged)]
    Call(CallPattern),
    /// A node logs a line.
    #[serde(untagged)]
    Log {
        /// A regular expression that matches part of the line.
        log: String,
    },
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
    /// The pattern of one point and no other.
    pub(crate) fn of(point: &Point, nth: u32, hold: Span) -> Self {
        CallPattern { call: point.call, file: point.file.clone(), after: Some(point.after), nth, hold }
    }

    /// Whether it selects a call at this point. `path` is the file's name before masking.
    pub(crate) fn selects(&self, point: &Point, path: &str) -> bool {
        self.call == point.call
            && self.after.is_none_or(|after| after == point.after)
            && (point::matches(&self.file, &point.file) || point::matches(&self.file, path))
    }
}

impl Trigger {
    /// Whether the nodes' file system calls must be trapped for it.
    pub fn traps_files(&self) -> bool {
        matches!(self, Trigger::CrashPoint | Trigger::Call(_))
    }
}

/// The end of a fault's description: `at write log.# after create`.
impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trigger::CrashPoint => f.write_str("at a crash point"),
            Trigger::LeaderChange => f.write_str("at a leader change"),
            Trigger::Log { log } => write!(f, "at the log line /{log}/"),
            Trigger::Call(CallPattern { call, file, after, nth, .. }) => {
                write!(f, "at {} {file}", call.name())?;
                after.iter().try_for_each(|after| write!(f, " after {}", <&str>::from(*after)))?;
                if *nth > 1 { write!(f, " (call {nth})") } else { Ok(()) }
            }
        }
    }
}

/// The keys of both forms that are maps.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Keys {
    call: Option<Call>,
    file: Option<String>,
    after: Option<After>,
    nth: Option<u32>,
    hold: Option<Span>,
    log: Option<String>,
}

impl TryFrom<Keys> for Trigger {
    type Error = String;

    fn try_from(keys: Keys) -> Result<Self, String> {
        let outside = |file: &str| file.is_empty() || file.starts_with('/') || file.starts_with("../");
        match keys {
            Keys { log: Some(log), .. } if log.is_empty() => Err("`log` is empty".to_owned()),
            Keys { log: Some(log), call: None, file: None, after: None, nth: None, hold: None } => {
                Ok(Trigger::Log { log })
            }
            Keys { log: Some(_), .. } => {
                Err("`log` cannot be combined with `call`, `file`, `after`, `nth` or `hold`".to_owned())
            }
            Keys { call: None, .. } => Err(format!("`when` needs `call` or `log`; it is one of {FORMS}")),
            Keys { nth: Some(0), .. } => Err("`nth` counts from 1".to_owned()),
            Keys { hold: Some(hold), .. } if hold > LONGEST_HOLD => {
                Err(format!("`hold` is {hold}; it must be at most {LONGEST_HOLD}"))
            }
            Keys { file: Some(file), .. } if outside(&file) => Err(format!(
                "`file` is `{file}`; it must be a path below the node's data directory, such as `*/log.#`"
            )),
            Keys { call: Some(call), file, after, nth, hold, .. } => Ok(Trigger::Call(CallPattern {
                call,
                file: file.as_deref().map_or("*", |file| file.trim_start_matches("./")).to_owned(),
                after,
                nth: nth.unwrap_or(1),
                hold: hold.unwrap_or(HOLD),
            })),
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
        if self.when.traps_files() && !AT_CALLS.iter().any(|allowed| kind == *allowed) {
            let allowed = AT_CALLS.map(FaultKind::name).join(", ");
            return Some(format!("`{kind}` cannot be triggered by a file system call; only {allowed} can"));
        }
        self.fault.mistake()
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
            ("{fault: mine, options: {a: 1}, when: {log: 'a|b'}}", "mine one at the log line /a|b/"),
            ("{fault: partition, shape: halves, when: leader-change}", "partition halves at a leader change"),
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
            ("kill", "{}", "needs `call` or `log`"),
            ("kill", "{call: fsync}", "`sync`"),
            ("kill", "{call: write, after: open}", "use start, create"),
            ("kill", "{call: write, nth: 0}", "counts from 1"),
            ("kill", "{call: write, hold: 2h}", "at most"),
            ("kill", "{call: write, file: /var/log}", "data directory"),
            ("kill", "{call: write, path: x}", "unknown field `path`"),
            ("kill", "{log: x, nth: 2}", "cannot be combined"),
            ("kill", "{log: ''}", "is empty"),
            ("stop", "crash-point", "only kill, power-failure"),
            ("partition", "leader-change", "needs a `shape`"),
            ("restart, set: {a: 1}", "leader-change", "`rolling` or `set`"),
        ] {
            let error = read(&format!("{{fault: {fault}, when: {when}}}")).unwrap_err();
            assert!(error.contains(why), "{fault} {when}: {error}");
        }
    }
}
