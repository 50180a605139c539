//! Which build of Tribunal this is. `build.rs` supplies the facts.

use serde::{Deserialize, Serialize};

/// The version, followed by the commit in parentheses where it is known.
pub(crate) const VERSION: &str = env!("TRIBUNAL_BUILD_VERSION");

/// A build of Tribunal, as stored results name it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Build {
    pub(crate) version: String,
    pub(crate) commit: Option<String>,
    /// Cargo's `opt-level`.
    pub(crate) opt_level: String,
}

impl Build {
    pub(crate) fn current() -> Build {
        let commit = env!("TRIBUNAL_BUILD_COMMIT");
        Build {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            commit: (!commit.is_empty()).then(|| commit.to_owned()),
            opt_level: env!("TRIBUNAL_BUILD_OPT_LEVEL").to_owned(),
        }
    }

    pub(crate) fn is_unoptimised(&self) -> bool {
        self.opt_level == "0"
    }

    /// Why measurements by this build mislead, if they do.
    pub(crate) fn speed_warning(&self) -> Option<&'static str> {
        self.is_unoptimised().then_some(
            "This is an unoptimised debug build: the tester and the bundled cluster are several times \
             slower than they can be. Measure with `cargo run --release` or an installed binary.",
        )
    }
}

/// Whether two values of [`VERSION`] can be the same program. An unknown commit matches any.
pub(crate) fn may_be_same(one: &str, other: &str) -> bool {
    one.split(' ').zip(other.split(' ')).all(|(one, other)| one == other)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builds_differ_by_version_or_by_known_commits() {
        assert!(may_be_same("0.2.0 (abc)", "0.2.0 (abc)"));
        assert!(may_be_same("0.2.0 (abc)", "0.2.0") && may_be_same("0.2.0", "0.2.0 (abc)"));
        assert!(!may_be_same("0.2.0 (abc)", "0.2.0 (def)"));
        assert!(!may_be_same("0.1.0", "0.2.0 (abc)") && !may_be_same("", "0.2.0"));
    }

    #[test]
    fn only_level_zero_is_unoptimised() {
        let warns = |level: &str| Build { opt_level: level.to_owned(), ..Build::current() }.speed_warning();
        assert_eq!(["0", "1", "3", "s"].map(|level| warns(level).is_some()), [true, false, false, false]);
    }
}
