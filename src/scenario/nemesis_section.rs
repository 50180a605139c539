//! The section `nemesis` of a test file. `faults` resolves it to a plan.

use super::faults;
use nemesis::{AnyFault, Plan};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::fmt;

/// A fault plan by name, or in full.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum NemesisSection {
    /// A built-in plan, a user-defined fault or a file's path; several are separated by commas. Text
    /// in braces is a plan itself.
    Named(String),
    /// Written out.
    Inline(Box<Plan<AnyFault>>),
}

impl NemesisSection {
    /// A plan that is written out.
    pub(crate) fn of(plan: &Plan<AnyFault>) -> Self {
        NemesisSection::Inline(Box::new(plan.clone()))
    }
}

impl Default for NemesisSection {
    fn default() -> Self {
        NemesisSection::Named("chaos".to_owned())
    }
}

impl Serialize for NemesisSection {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self {
            NemesisSection::Named(name) => match faults::literal(name) {
                Some(Ok(plan)) => plan.serialize(s),
                _ => s.serialize_str(name),
            },
            NemesisSection::Inline(plan) => plan.serialize(s),
        }
    }
}

impl<'de> Deserialize<'de> for NemesisSection {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Either;
        impl<'de> de::Visitor<'de> for Either {
            type Value = NemesisSection;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the name of a fault plan, or a plan")
            }
            fn visit_str<E: de::Error>(self, s: &str) -> Result<NemesisSection, E> {
                Ok(NemesisSection::Named(s.to_owned()))
            }
            fn visit_seq<A: de::SeqAccess<'de>>(self, list: A) -> Result<NemesisSection, A::Error> {
                let names = Vec::<String>::deserialize(de::value::SeqAccessDeserializer::new(list))?;
                if names.is_empty() {
                    return Err(de::Error::custom(
                        "the list of fault plans is empty; write `none` for no faults",
                    ));
                }
                Ok(NemesisSection::Named(names.join(",")))
            }
            fn visit_map<A: de::MapAccess<'de>>(self, map: A) -> Result<NemesisSection, A::Error> {
                let plan = Plan::deserialize(de::value::MapAccessDeserializer::new(map))?;
                Ok(NemesisSection::of(&plan))
            }
        }
        d.deserialize_any(Either)
    }
}
