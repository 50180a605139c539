//! The runs of a campaign in which a node exited or stayed down, and that was not reported as a violation. Pure.
//!
//! What excuses such a run is a guess, so it cannot count as merely untested.

use crate::{analysis::guards::Guard, runner::doubt::Cause};
use serde::Serialize;
use std::path::PathBuf;

/// One such run, or one crash image.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Outage {
    /// What the run tried.
    pub(crate) what: String,
    pub(crate) cause: Cause,
    /// What happened, with the ends of the nodes' logs.
    pub(crate) messages: Vec<String>,
    /// The run's directory, if it has results.
    pub(crate) folder: Option<PathBuf>,
}

impl Outage {
    /// That of a run with these guards, if any is about an outage.
    pub(super) fn of<'a>(
        what: String,
        guards: impl IntoIterator<Item = &'a Guard>,
        folder: Option<PathBuf>,
    ) -> Option<Outage> {
        let guards = Vec::from_iter(guards.into_iter().filter(|guard| guard.outage));
        // The last one knows most, since it has seen the attempts to start the node again.
        let cause = guards.last()?.cause.unwrap_or(Cause::System);
        Some(Outage {
            what,
            cause,
            messages: guards.iter().map(|guard| guard.message.clone()).collect(),
            folder,
        })
    }

    /// `probe: kill one node (suspected: the machine)`.
    pub(super) fn title(&self) -> String {
        let suspect = match self.cause {
            Cause::Tester => "the tester",
            Cause::Machine => "the machine",
            Cause::System => "the system under test",
        };
        format!("{} (suspected: {suspect})", self.what)
    }
}

/// Why a campaign with these outages, and so many in those that it continues, is no pass. A single one may be an
/// accident of the machine.
pub(super) fn doubt(outages: &[Outage], earlier: usize) -> Option<String> {
    let count = outages.len() + earlier;
    let scope = if earlier > 0 { format!(" ({earlier} in earlier campaigns)") } else { String::new() };
    (count > 1)
        .then(|| format!("a node exited or stayed down {count} times{scope}, without a certain explanation"))
}
