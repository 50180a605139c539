//! What a run finds out beyond its [`Record`](super::record::Record), which is a released struct and cannot grow.

use super::{doubt::Doubt, explanations::HarmlessLines};

#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// In the order in which they arose.
    pub(crate) doubts: Vec<Doubt>,
    /// From the starts of this run that succeeded.
    pub(crate) harmless_lines: HarmlessLines,
}

impl Notes {
    /// The doubts as `Record::troubles` lists them.
    pub(crate) fn troubles(&self) -> impl Iterator<Item = String> {
        self.doubts.iter().map(|doubt| doubt.message.clone())
    }
}
