//! The section `logs` of a test file.

use regex::bytes::{RegexSet, RegexSetBuilder};
use serde::{Deserialize, Serialize};

/// What must not be in a node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "struct LogsSpec")]
pub(crate) struct LogsSection {
    /// Lines that match one of these regular expressions are findings. None at all: the logs are
    /// left alone.
    pub(crate) patterns: Vec<String>,
    /// Unless they match one of these.
    pub(crate) ignore: Vec<String>,
}

/// What no program says that is well, in the languages that databases are written in. Each is the
/// beginning of a death.
const DEFAULT_PATTERNS: [&str; 8] = [
    // Rust.
    r"thread '.*' (\(\d+\) )?panicked at",
    r"fatal runtime error: ",
    // Go.
    r"^panic: ",
    r"^fatal error: ",
    r"^WARNING: DATA RACE",
    // C and C++.
    r"SIGSEGV|[Ss]egmentation fault",
    r"^==\d+==ERROR: \w+Sanitizer|^WARNING: ThreadSanitizer",
    r"Assertion [`'].*' failed",
];

impl Default for LogsSection {
    fn default() -> Self {
        LogsSection { patterns: DEFAULT_PATTERNS.map(String::from).to_vec(), ignore: vec![] }
    }
}

impl LogsSection {
    /// Whether it is what is done when nothing is asked for.
    pub(crate) fn is_default(&self) -> bool {
        *self == LogsSection::default()
    }

    /// What is wrong with it, if anything.
    pub(crate) fn mistake(&self) -> Option<String> {
        let wrong = |pattern: &String| {
            let error = set(std::slice::from_ref(pattern)).err()?.to_string();
            let reason = error.lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned();
            Some(format!("`{pattern}` is not a regular expression: {reason}"))
        };
        // A search validates thousands of tests, and compiling the defaults would take most of that time.
        let all = self.patterns.iter().chain(&self.ignore);
        all.filter(|pattern| !DEFAULT_PATTERNS.contains(&pattern.as_str())).find_map(wrong)
    }
}

/// Logs are bytes: `\w` and `\d` mean those of ASCII.
pub(crate) fn set(patterns: &[String]) -> Result<RegexSet, regex::Error> {
    RegexSetBuilder::new(patterns).unicode(false).build()
}
