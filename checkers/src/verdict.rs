//! `Verdict`: what a checker found, data first, prose second.
//!
//! ```text
//! Valid  <  Unknown  <  Invalid        merging is max; merging none is Unknown
//! true      "unknown"   false          in JSON
//! ```
//!
//! One proof of guilt outweighs any number of acquittals, and a doubt outweighs an acquittal. No
//! severity beyond that.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Map, Value as Json};

/// Whether the history is one that the system may produce.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Validity {
    /// It is.
    Valid,
    /// It could not be decided, or there was too little to decide on.
    Unknown,
    /// It is not, and here is the evidence.
    Invalid,
}

impl Validity {
    /// The worst of all; of none [`Validity::Unknown`], since nothing was judged.
    pub fn merge(all: impl IntoIterator<Item = Validity>) -> Validity {
        all.into_iter().max().unwrap_or(Validity::Unknown)
    }
}

impl fmt::Display for Validity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Validity::Valid => "valid",
            Validity::Unknown => "unknown",
            Validity::Invalid => "invalid",
        })
    }
}

impl Serialize for Validity {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Validity::Valid => serializer.serialize_bool(true),
            Validity::Unknown => serializer.serialize_str("unknown"),
            Validity::Invalid => serializer.serialize_bool(false),
        }
    }
}

impl<'de> Deserialize<'de> for Validity {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl de::Visitor<'_> for Visitor {
            type Value = Validity;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("true, false or \"unknown\"")
            }
            fn visit_bool<E: de::Error>(self, valid: bool) -> Result<Validity, E> {
                Ok(if valid { Validity::Valid } else { Validity::Invalid })
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<Validity, E> {
                match text {
                    "unknown" => Ok(Validity::Unknown),
                    _ => Err(E::invalid_value(de::Unexpected::Str(text), &self)),
                }
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

/// Why a checker has not decided, from the most harmless reason.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Undecided {
    /// The history has too little to check.
    TooLittle,
    /// The search ran out of time or memory.
    OverBudget,
    /// The checker failed, or saw what may be a violation. This also stands for a reason that was not given.
    Suspicious,
}

impl Undecided {
    const STAT: &str = "undecided_because";

    /// The reason of a verdict that is unknown, or that has doubts beside its anomalies.
    pub fn of(verdict: &Verdict) -> Undecided {
        let stored = verdict.stats.get(Self::STAT).and_then(|json| Undecided::deserialize(json).ok());
        stored.unwrap_or(Undecided::Suspicious)
    }

    /// Stores the reason in a verdict, unless that is valid.
    pub fn mark(self, verdict: &mut Verdict) {
        if verdict.validity == Validity::Valid || self == Undecided::Suspicious {
            verdict.stats.remove(Self::STAT);
        } else {
            verdict.stats.insert(Self::STAT.to_owned(), serde_json::json!(self));
        }
    }

    /// An unknown verdict for this reason.
    pub fn verdict(self, checker: &str, words: impl Into<String>) -> Verdict {
        let mut verdict = Verdict::unknown(checker, words);
        self.mark(&mut verdict);
        verdict
    }
}

/// One thing that should not have been.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Anomaly {
    /// Its name in the literature.
    pub name: String,
    /// In words, for a person who did not run the test.
    pub message: String,
    /// The ids of the operations that show it, the smallest set that could be found.
    pub operations: Vec<usize>,
    /// The same as data; each checker documents its own.
    pub details: Json,
    /// A picture of it, in plain text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub picture: Option<String>,
}

impl Anomaly {
    /// An anomaly that the operations with these ids show.
    pub fn new(
        name: impl Into<String>,
        message: impl Into<String>,
        operations: impl IntoIterator<Item = usize>,
    ) -> Self {
        let operations = operations.into_iter().collect();
        Anomaly { name: name.into(), message: message.into(), operations, details: Json::Null, picture: None }
    }
}

/// What one checker, or several together, have found.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Verdict {
    /// In JSON the field `valid`, and the first one.
    #[serde(rename = "valid")]
    pub validity: Validity,
    /// Who says so.
    pub checker: String,
    /// Why it is unknown; for an invalid one a summary.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What should not have been. Empty unless invalid.
    #[serde(default)]
    pub anomalies: Vec<Anomaly>,
    /// What the checker counted.
    #[serde(default)]
    pub stats: Map<String, Json>,
}

impl Verdict {
    /// Nothing to complain about.
    pub fn valid(checker: impl Into<String>) -> Self {
        Verdict {
            validity: Validity::Valid,
            checker: checker.into(),
            reason: None,
            anomalies: Vec::new(),
            stats: Map::new(),
        }
    }

    /// Invalid if there are anomalies, and valid if there are none.
    pub fn from_anomalies(checker: impl Into<String>, anomalies: impl IntoIterator<Item = Anomaly>) -> Self {
        let anomalies: Vec<Anomaly> = anomalies.into_iter().collect();
        let reason = match &anomalies[..] {
            [] => return Verdict::valid(checker),
            [only] => only.name.clone(),
            [first, ..] => format!("{} anomalies, the first: {}", anomalies.len(), first.name),
        };
        Verdict { validity: Validity::Invalid, anomalies, ..Verdict::unknown(checker, reason) }
    }

    /// It could not be decided, for this reason.
    pub fn unknown(checker: impl Into<String>, reason: impl Into<String>) -> Self {
        Verdict { validity: Validity::Unknown, reason: Some(reason.into()), ..Verdict::valid(checker) }
    }

    /// Several verdicts as one: the worst validity, all anomalies, all reasons under their
    /// checkers' names, and all stats likewise.
    pub fn merge(checker: impl Into<String>, verdicts: impl IntoIterator<Item = Verdict>) -> Verdict {
        let mut merged = Verdict::valid(checker);
        let mut validities = Vec::new();
        let mut reasons = Vec::new();
        for verdict in verdicts {
            validities.push(verdict.validity);
            if let Some(reason) = verdict.reason {
                reasons.push(format!("{}: {reason}", verdict.checker));
            }
            merged.anomalies.extend(verdict.anomalies);
            merged.stats.insert(verdict.checker, Json::Object(verdict.stats));
        }
        if validities.is_empty() {
            reasons.push("nothing was checked".into());
        }
        merged.validity = Validity::merge(validities);
        merged.reason = (!reasons.is_empty()).then(|| reasons.join("; "));
        merged
    }
}

/// Not more of a text than a person wants to read.
pub(crate) fn short(text: String) -> String {
    const MOST: usize = 400;
    match text.char_indices().nth(MOST) {
        Some((end, _)) => format!("{}… ({} more characters)", &text[..end], text[end..].chars().count()),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_wins_and_nothing_is_unknown() {
        use Validity::*;
        assert_eq!(Validity::merge([]), Unknown);
        assert_eq!(Validity::merge([Valid, Valid]), Valid);
        assert_eq!(Validity::merge([Valid, Unknown]), Unknown);
        assert_eq!(Validity::merge([Unknown, Invalid, Valid]), Invalid);
        assert_eq!(Verdict::merge("all", []).validity, Unknown);
    }

    #[test]
    fn json_begins_with_valid() {
        let verdict = Verdict::unknown("linearizable", "cancelled");
        let text = serde_json::to_string(&verdict).unwrap();
        assert!(
            text.starts_with(r#"{"valid":"unknown","checker":"linearizable","reason":"cancelled""#),
            "{text}"
        );
        assert_eq!(serde_json::from_str::<Verdict>(&text).unwrap(), verdict);
        for (validity, text) in [(Validity::Valid, "true"), (Validity::Invalid, "false")] {
            assert_eq!(serde_json::to_string(&validity).unwrap(), text);
            assert_eq!(serde_json::from_str::<Validity>(text).unwrap(), validity);
        }
        assert!(serde_json::from_str::<Validity>("\"maybe\"").is_err());
    }

    #[test]
    fn merging_keeps_everything_under_its_name() {
        let mut bad = Verdict::valid("a");
        bad.validity = Validity::Invalid;
        bad.stats.insert("keys".into(), 3.into());
        let merged = Verdict::merge("all", [bad, Verdict::unknown("b", "too long")]);
        assert_eq!(merged.validity, Validity::Invalid);
        assert_eq!(merged.reason.as_deref(), Some("b: too long"));
        assert_eq!(merged.stats["a"]["keys"], 3);
    }
}
