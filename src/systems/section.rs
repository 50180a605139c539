//! The section `system` of a test file. Its first field says what the others mean.
//!
//! ```text
//! {protocol: basic-paxos}, {name: paxos-kv, …}      the bundled cluster's settings
//! {name: etcd, settings: …}                         a system in the box, with changes
//! {name: my-kv, start: …, read: …}                  a system that the file declares
//! {name: my-kv, settings: …}                        a system that the program has registered
//! ```

mod edit;

use super::{BUNDLED, SystemSpec, declared::Declared, shipped::Shipped};
use crate::scenario::system_spec::Registered;
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeSeed, IntoDeserializer, MapAccess, value::MapAccessDeserializer},
};
use std::{fmt, sync::Arc};

impl SystemSpec {
    pub(crate) fn write_section<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        match self.declared() {
            Some(declared) => declared.serialize(s),
            None if self.is_bundled() => self.serialize(s),
            None => Registered::of(self).serialize(s),
        }
    }

    pub(crate) fn read_section<'de, D: Deserializer<'de>>(d: D) -> Result<SystemSpec, D::Error> {
        d.deserialize_map(Section)
    }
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
        let base = built_in(&name).transpose().map_err(de::Error::custom)?.unwrap_or_default();
        Ok(SystemSpec::of(Arc::new(base.read(name, map)?)))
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
