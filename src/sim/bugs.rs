//! The planted bugs of the bundled cluster, and the test that reveals each.

#[doc(hidden)]
pub use crate::compat::functions::{bug_scenario as scenario, test_of};
use crate::{
    diagnostic::Diagnostic,
    installed,
    scenario::{ANY, NemesisSection, Test, TestFile},
    systems::Bundled,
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
/// bug planted, and not yet validated. `any` draws the test of that name.
pub(crate) fn file_of(
    test: Option<&str>,
    bug: Option<&str>,
    default: &str,
    any: impl FnOnce() -> Test,
) -> Result<TestFile, Diagnostic> {
    let bug = bug.map(find).transpose().map_err(|unknown| Diagnostic::plain(unknown.to_string()))?;
    let of_bug = bug.as_ref().map(|bug| bug.workload);
    let mut file = match test.or(of_bug).unwrap_or(default) {
        ANY => TestFile::drawn(any()),
        name => TestFile::load(name, installed::registry())?,
    };
    if let Some(bug) = bug {
        file.set_in("system.bug", Some(Some(bug.name.to_owned())), |s: &mut Bundled| &mut s.bug);
        if test.is_none() {
            file.scenario.nemesis = NemesisSection::Named(bug.plan.to_owned());
        }
    }
    Ok(file)
}

/// The scenario in which a bug is looked for; without the bug it is its control.
pub(crate) fn revealing_test(bug: &BugInfo, planted: bool, seed: u64) -> Result<Test> {
    let mut s = installed::load(bug.workload)?;
    s.nemesis = NemesisSection::Named(bug.plan.to_owned());
    s.system.edit(|system: &mut Bundled| system.bug = planted.then(|| bug.name.to_owned()));
    s.name =
        if planted { format!("bug-{}", bug.name) } else { format!("control-{}-{}", bug.workload, bug.plan) };
    s.seed = Some(seed);
    Ok(s)
}
