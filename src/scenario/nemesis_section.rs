//! The section `nemesis` of a test file. `faults` resolves it to a plan.

use super::{faults, rounds::RoundsSection};
use nemesis::{
    AnyFault, LinkShape, Plan, Span,
    plan::{Explicit, Lane},
};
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
    /// Written out, with the key `rounds`.
    InRounds(Box<Plan<AnyFault>>, Box<RoundsSection>),
}

/// The keys of a [`Plan`], which is released and cannot get another field, and `rounds`. Flattening it would lose the
/// position of an error.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", rename = "Plan")]
struct Written {
    doc: String,
    start_after: Span,
    links: LinkShape,
    lanes: Vec<Lane<AnyFault>>,
    steps: Vec<Explicit<AnyFault>>,
    repeat_every: Span,
    one_at_a_time: bool,
    rounds: Option<RoundsSection>,
}

#[derive(Serialize)]
struct WithRounds<'a> {
    #[serde(flatten)]
    plan: &'a Plan<AnyFault>,
    rounds: &'a RoundsSection,
}

impl NemesisSection {
    /// A plan that is written out.
    pub(crate) fn of(plan: &Plan<AnyFault>) -> Self {
        NemesisSection::Inline(Box::new(plan.clone()))
    }

    pub(crate) fn with_rounds(plan: &Plan<AnyFault>, rounds: Option<RoundsSection>) -> Self {
        let in_rounds = |rounds| NemesisSection::InRounds(Box::new(plan.clone()), Box::new(rounds));
        rounds.map_or_else(|| NemesisSection::of(plan), in_rounds)
    }

    pub(crate) fn rounds(&self) -> Option<&RoundsSection> {
        if let NemesisSection::InRounds(_, rounds) = self { Some(rounds) } else { None }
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
            NemesisSection::InRounds(plan, rounds) => WithRounds { plan, rounds }.serialize(s),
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
                let Written { doc, start_after, links, lanes, steps, repeat_every, one_at_a_time, rounds } =
                    Written::deserialize(de::value::MapAccessDeserializer::new(map))?;
                let plan = Plan { doc, start_after, links, lanes, steps, repeat_every, one_at_a_time };
                Ok(NemesisSection::with_rounds(&plan, rounds))
            }
        }
        d.deserialize_any(Either)
    }
}
