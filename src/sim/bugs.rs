//! The planted bugs of the bundled cluster, and the test that reveals each.

use crate::{
    diagnostic::Diagnostic,
    scenario::{ANY, NemesisSpec, Scenario, TestFile},
};
use anyhow::Result;
use paxos_kv::bugs::{Bug, UnknownBug};
pub use paxos_kv::bugs::{BugInfo, BugInfo as Known, catalogue, catalogue as known};

/// One of them.
///
/// # Errors
/// If there is none of this name.
pub fn find(name: &str) -> Result<&'static BugInfo, UnknownBug> {
    paxos_kv::bugs::find(name).map(Bug::info)
}

/// The test that is named, or that of the bug with its plan and protocol, or the default; with the
/// bug planted. `any` draws the test of that name.
pub fn test_of(
    test: Option<&str>,
    bug: Option<&str>,
    default: &str,
    any: impl FnOnce() -> Scenario,
) -> Result<Scenario, Diagnostic> {
    file_of(test, bug, default, any)?.finish()
}

/// [`test_of`] before validation, so that flags can be applied.
pub(crate) fn file_of(
    test: Option<&str>,
    bug: Option<&str>,
    default: &str,
    any: impl FnOnce() -> Scenario,
) -> Result<TestFile, Diagnostic> {
    let bug = bug.map(find).transpose().map_err(|unknown| Diagnostic::plain(unknown.to_string()))?;
    let of_bug = bug.as_ref().map(|bug| bug.workload);
    let mut file = match test.or(of_bug).unwrap_or(default) {
        ANY => TestFile::drawn(any()),
        name => TestFile::load(name)?,
    };
    if let Some(bug) = bug {
        file.set("system.bug", Some(Some(bug.name.to_owned())), |s| &mut s.system.bug);
        file.set("nemesis", test.is_none().then(|| NemesisSpec::Named(bug.plan.to_owned())), |s| {
            &mut s.nemesis
        });
    }
    Ok(file)
}

/// The scenario in which a bug is looked for; without the bug it is its control.
pub fn scenario(bug: &BugInfo, planted: bool, seed: u64) -> Result<Scenario> {
    let mut s = Scenario::load(bug.workload)?;
    s.nemesis = NemesisSpec::Named(bug.plan.to_owned());
    s.system.bug = planted.then(|| bug.name.to_owned());
    s.name =
        if planted { format!("bug-{}", bug.name) } else { format!("control-{}-{}", bug.workload, bug.plan) };
    s.seed = Some(seed);
    Ok(s)
}
