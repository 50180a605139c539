//! The section `system` of a test file. Its first field says what the others mean.
//!
//! ```text
//! {protocol: basic-paxos}, {name: paxos-kv, …}      the bundled cluster's settings
//! {name: etcd, settings: …}                         a system in the box, with changes
//! {name: my-kv, start: …, read: …}                  a system that the file declares
//! {name: my-kv, settings: …}                        a system that the program has registered
//! ```

use super::{
    BUNDLED, Bundled,
    declared::Declared,
    shipped::{SYSTEMS, Shipped},
};
use crate::{
    diagnostic::Diagnostic,
    scenario::{Document, SystemSection, system::Definition},
};
use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeSeed, IntoDeserializer, MapAccess, value::MapAccessDeserializer},
};
use std::{fmt, sync::Arc};

/// The section of a document; the bundled cluster if it has none.
pub(crate) fn read(document: &Document) -> Result<SystemSection, Diagnostic> {
    #[derive(Deserialize)]
    struct OnlySystem {
        #[serde(default = "bundled", deserialize_with = "deserialize")]
        system: SystemSection,
    }
    fn bundled() -> SystemSection {
        Bundled::default().into()
    }
    document.deserialize().map(|OnlySystem { system }| system)
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<SystemSection, D::Error> {
    d.deserialize_map(Section)
}

/// The systems that every program has.
pub(crate) fn all_built_in() -> Vec<Arc<dyn Definition>> {
    let named = |name: &str| {
        deserialize(serde_json::json!({"name": name})).expect("built-in systems are well-formed")
    };
    let names = [BUNDLED].into_iter().chain(SYSTEMS.iter().map(|system| system.name));
    names.map(|name| named(name).definition()).collect()
}

/// The definition of a built-in system.
pub(super) fn built_in(name: &str) -> Option<Result<Declared, serde_yaml::Error>> {
    Shipped::find(name).map(|system| serde_yaml::from_str(system.spec).map(|Boxed(declared)| declared))
}

struct Section;

impl<'de> de::Visitor<'de> for Section {
    type Value = SystemSection;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the settings of a system")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<SystemSection, A::Error> {
        let first = map.next_key::<String>()?;
        if first.as_deref() != Some("name") {
            return Bundled::deserialize(MapAccessDeserializer::new(Rest { first, map })).map(Into::into);
        }
        let name: String = map.next_value()?;
        if name == BUNDLED {
            return Bundled::deserialize(MapAccessDeserializer::new(map)).map(Into::into);
        }
        let base = built_in(&name).transpose().map_err(de::Error::custom)?.unwrap_or_default();
        Ok(SystemSection::of(Arc::new(base.read(name, map)?)))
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
