//! Requests that do not pass the key name an object outside of the random range, which may be the user's.

use super::messages;
use crate::{
    exit::Refused,
    operations::Rule,
    scenario::{Test, keyspace::CONSENT},
};

pub(super) fn ignores_keys(test: &Test) -> bool {
    !test.operations().iter().any(|f| test.system.definition().passes_key(f))
}

/// Refuses an operation that would replace or remove what such an object holds. No read shows that it holds nothing: a
/// record may be archived, and a fetch takes the message that it finds.
pub(super) fn refuse_destruction(test: &Test, operations: &[&str]) -> Result<(), Refused> {
    let system = test.system.definition();
    let has_few_values =
        |f: &str| test.own_operations().and_then(|own| own.rule(f)).is_some_and(Rule::has_few_values);
    let may_destroy = |f: &&&str| {
        is_destructive(test, f) && !system.passes_key(f)
            || has_few_values(f) && system.changes_object_of_value(f)
    };
    match operations.iter().find(may_destroy) {
        None => Ok(()),
        Some(f) => Err(Refused(format!(
            "`{f}` does not send the whole key, so it may replace or remove data of yours: name the object after the \
             key, as in `test-{{{{ key }}}}`, or {CONSENT}"
        ))),
    }
}

fn is_destructive(test: &Test, f: &str) -> bool {
    let Some(own) = test.own_operations() else { return ["write", "cas", "delete", "dequeue"].contains(&f) };
    let is_fetch = || messages::fetch(test, 0).is_some_and(|(op, _)| op.f() == f);
    own.rule(f).is_some_and(|rule| rule.needs_key() && (rule.replaces_state() || rule.writes() && is_fetch()))
}
