//! Named values from a test file or the command line: a system's settings, a workload's options.

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// Named values.
///
/// ```
/// use workloads::Config;
///
/// let defaults = Config::new().with("seats", 10).with("refunds", false);
/// let config = defaults.overridden(&Config::new().with("seats", 3))?;
/// assert_eq!(config.get::<u32>("seats")?, 3);
/// assert!(config.get::<u32>("refunds").is_err());
/// assert!(defaults.overridden(&Config::new().with("saets", 3)).is_err());
/// # Ok::<(), workloads::ConfigError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Config(BTreeMap<String, Json>);

/// Why a system or a workload refuses a configuration. The command line exits with 254.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// No value has this name.
    #[error("`{name}` is unknown ({})", alternatives(.name, .known))]
    #[non_exhaustive]
    Unknown {
        /// The name that was given.
        name: String,
        /// The names that exist.
        known: Vec<String>,
    },
    /// A value has the wrong type or is out of range.
    #[error("`{name}`: {reason}")]
    #[non_exhaustive]
    Invalid {
        /// The name of the value.
        name: String,
        /// What is wrong with it.
        reason: String,
    },
    /// The test asks for something that cannot be done.
    #[error("{0}")]
    Unsupported(String),
}

fn alternatives(name: &str, known: &[String]) -> String {
    match known.iter().find(|known| strsim::damerau_levenshtein(known, name) <= 2) {
        Some(near) => format!("did you mean `{near}`?"),
        None if known.is_empty() => "there are none".to_owned(),
        None => format!("expected one of {}", known.join(", ")),
    }
}

impl ConfigError {
    /// A [`ConfigError::Invalid`].
    pub fn invalid(name: impl Into<String>, reason: impl ToString) -> Self {
        ConfigError::Invalid { name: name.into(), reason: reason.to_string() }
    }
}

impl Config {
    /// No values.
    pub fn new() -> Self {
        Config::default()
    }

    /// Adds or replaces a value.
    #[must_use]
    pub fn with(mut self, name: impl Into<String>, value: impl Into<Json>) -> Self {
        self.0.insert(name.into(), value.into());
        self
    }

    /// One value.
    ///
    /// # Errors
    /// If it is missing or is not a `T`.
    pub fn get<T: DeserializeOwned>(&self, name: &str) -> Result<T, ConfigError> {
        let unknown =
            || ConfigError::Unknown { name: name.to_owned(), known: self.0.keys().cloned().collect() };
        T::deserialize(self.0.get(name).ok_or_else(unknown)?)
            .map_err(|error| ConfigError::invalid(name, error))
    }

    /// A copy in which `changes` replace the values of the same names.
    ///
    /// # Errors
    /// If `changes` has any other name.
    pub fn overridden(&self, changes: &Config) -> Result<Config, ConfigError> {
        changes.iter().try_fold(self.clone(), |all, (name, value)| {
            self.get::<Json>(name).map(|_| all.with(name, value.clone()))
        })
    }

    /// Names and values, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Json)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// Whether there are no values.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<(String, Json)> for Config {
    fn from_iter<I: IntoIterator<Item = (String, Json)>>(values: I) -> Self {
        Config(values.into_iter().collect())
    }
}
