//! The section `system` of a test file. Its first field says what the others mean.
//!
//! ```text
//! {protocol: basic-paxos}, {name: paxos-kv, …}      the bundled cluster's settings
//! {name: etcd, settings: …}                         a system in the box, with changes
//! {name: my-kv, start: …, read: …}                  a system that the file declares
//! ```

use super::{BUNDLED, SystemSpec, declared::Declared, own, shipped::Shipped};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeSeed, IntoDeserializer, MapAccess, value::MapAccessDeserializer},
};
use sorted::Map;
use std::fmt;

pub(crate) fn serialize<S: Serializer>(spec: &SystemSpec, s: S) -> Result<S::Ok, S::Error> {
    match &spec.declared {
        Some(declared) => declared.serialize(s),
        // All other settings are those of the bundled cluster.
        None if spec.is_foreign() => Map::from([("name", &spec.name)]).serialize(s),
        None => spec.serialize(s),
    }
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<SystemSpec, D::Error> {
    d.deserialize_map(Section)
}

/// The definition of a built-in system.
pub(super) fn built_in(name: &str) -> Option<Result<Declared, serde_yaml::Error>> {
    Shipped::find(name).map(|system| serde_yaml::from_str(system.spec).map(|Boxed(declared)| declared))
}

struct Section;

impl<'de> de::Visitor<'de> for Section {
    type Value = SystemSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the settings of a system")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<SystemSpec, A::Error> {
        let first = map.next_key::<String>()?;
        if first.as_deref() != Some("name") {
            return SystemSpec::deserialize(MapAccessDeserializer::new(Rest { first, map }));
        }
        let name: String = map.next_value()?;
        if name == BUNDLED {
            return SystemSpec::deserialize(MapAccessDeserializer::new(map));
        }
        if own().is_some_and(|own| own.name() == name) {
            return match map.next_key::<String>()? {
                None => Ok(SystemSpec::named(&name)),
                Some(field) => Err(de::Error::unknown_field(&field, &["name"])),
            };
        }
        let base = built_in(&name).transpose().map_err(de::Error::custom)?.unwrap_or_default();
        let declared = Box::new(base.read(name.clone(), map)?);
        Ok(SystemSpec { declared: Some(declared), ..SystemSpec::named(&name) })
    }
}

/// The file of a system in the box: all that a section says but its name.
struct Boxed(Declared);

impl<'de> Deserialize<'de> for Boxed {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Fields;
        impl<'de> de::Visitor<'de> for Fields {
            type Value = Declared;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("the settings of a system")
            }
            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Declared, A::Error> {
                Declared::default().read(String::new(), map)
            }
        }
        d.deserialize_map(Fields).map(Boxed)
    }
}

/// A map whose first key was read already.
struct Rest<A> {
    first: Option<String>,
    map: A,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Rest<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        match self.first.take() {
            Some(key) => seed.deserialize(key.into_deserializer()).map(Some),
            None => self.map.next_key_seed(seed),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}
