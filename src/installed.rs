//! The parts that this program has, and tests that are bound to them.

use crate::{
    diagnostic::Diagnostic,
    scenario::{Document, Test, TestFile, registry::Registry},
    systems::section,
};
use std::sync::{Arc, LazyLock, OnceLock};

/// The registry of the command line, which a process has only one of.
static INSTALLED: OnceLock<Arc<Registry>> = OnceLock::new();

/// The parts that every program has.
pub(crate) fn built_in() -> &'static Arc<Registry> {
    static BUILT_IN: LazyLock<Arc<Registry>> = LazyLock::new(|| {
        Arc::new(Registry::new(section::all_built_in(), section::read).expect("built-in names are distinct"))
    });
    &BUILT_IN
}

/// The parts that the command line knows.
pub(crate) fn registry() -> &'static Arc<Registry> {
    INSTALLED.get().unwrap_or_else(|| built_in())
}

/// Makes these the parts of the command line. The first call wins: a program has one `main`.
pub(crate) fn install(registry: Arc<Registry>) {
    let _ = INSTALLED.set(registry);
}

/// The test of a file without keys, before the defaults that depend on its system are applied.
pub(crate) fn default_test() -> Test {
    TestFile::new(Document::default(), registry()).expect("every key has a default").scenario
}

/// A validated test: a file, a built-in test, or a workload with all defaults.
pub(crate) fn load(name_or_file: &str) -> Result<Test, Diagnostic> {
    TestFile::load(name_or_file, registry())?.finish()
}

/// A test from text, not yet validated. `name` is for messages.
pub(crate) fn file(name: &str, text: &str) -> Result<TestFile, Diagnostic> {
    TestFile::of_text(name, text, registry())
}

/// The same, validated.
pub(crate) fn parse(name: &str, text: &str) -> Result<Test, Diagnostic> {
    file(name, text)?.finish()
}
