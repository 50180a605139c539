//! Parses and applies `--set`, `--bin` and `--claims`.

use crate::{
    diagnostic::Diagnostic,
    passwords,
    scenario::{Protocol, TestFile, aliases, ambiguous_duration, claims},
    systems::{declared::Declared, declared::PASSWORD_VARIABLE},
};
use checkers::transactions::ConsistencyModel;

/// Applies `--bin`.
pub(super) fn apply_bin(bin: &str, test: &mut TestFile) -> Result<(), Diagnostic> {
    let system = &mut test.scenario.system;
    let changed = system.edit::<Declared, _>(|declared| declared.run(bin));
    let refusal = || Err(format!("`--bin` needs `--system`: {} is this program itself", system.name));
    changed.unwrap_or_else(refusal).map_err(Diagnostic::plain)?;
    test.mark("system.path");
    Ok(())
}

/// A command-line argument as it may be printed: a password is replaced by its environment variable.
pub(super) fn redacted(argument: String) -> String {
    match argument.split_once("password=") {
        Some((flag @ ("" | "--set="), _)) => format!("{flag}password-env={PASSWORD_VARIABLE}"),
        _ => passwords::masked(&argument),
    }
}

/// `NAME=VALUE`, with the value as in a test file.
pub(super) fn setting(text: &str) -> Result<(String, serde_json::Value), String> {
    let (name, value) = text.split_once('=').ok_or("it must be NAME=VALUE")?;
    if name == "password" {
        // Not YAML: `#`, `:` and leading zeros are part of it.
        return Ok((name.to_owned(), value.into()));
    }
    serde_yaml::from_str(value).map(|value| (name.to_owned(), value)).map_err(|e| e.to_string())
}

/// Applies `--set`. Call it after the flags that stand for single settings, such as `--protocol`.
pub(super) fn apply(set: &[(String, serde_json::Value)], test: &mut TestFile) -> Result<(), Diagnostic> {
    // The bundled cluster's settings are keys of its section, and some have flags.
    for (name, value) in if test.scenario.system.is_bundled() { set } else { &[] } {
        let key = format!("system.{}", aliases::canonical("system", name));
        let twice = test.flag_sets(&key).then(|| format!("`{name}` is set twice, by flags or the matrix"));
        let value = serde_yaml::to_value(value).unwrap_or_default();
        if let Some(why) = twice.or_else(|| ambiguous_duration(&name.as_str().into(), &value, false)) {
            return Err(Diagnostic::plain(why));
        }
        test.mark(&key);
    }
    set.iter().for_each(|(name, _)| test.mark(&format!("system.settings.{name}")));
    test.scenario.system.set(&set.iter().cloned().collect()).map_err(Diagnostic::plain)
}

/// The protocol among `--set`, on which the default test depends.
pub(super) fn protocol(set: &[(String, serde_json::Value)]) -> Option<Protocol> {
    serde_json::from_value(set.iter().find(|(name, _)| name == "protocol")?.1.clone()).ok()
}

/// Of several models, one must imply the others.
pub(super) fn apply_claim(models: &[String], test: &mut TestFile) -> Result<(), String> {
    if models.is_empty() {
        return Ok(());
    }
    let model = |name: &String| name.parse::<ConsistencyModel>().ok();
    let implies =
        |a: &String, b: &String| a == b || model(a).zip(model(b)).is_some_and(|(a, b)| a.implies(b));
    let strongest = models.iter().find(|a| models.iter().all(|b| implies(a, b)));
    test.scenario.system.claim(strongest.ok_or_else(|| {
        format!("none of {} implies the others; make one run for each", models.join(", "))
    })?)?;
    test.mark("system.claims");
    // The system may choose the workload.
    let s = test.with_defaults();
    s.workload_mistake().or_else(|| claims::unverified(&s)).map_or(Ok(()), Err)
}
