//! What a run finds out beyond its [`Record`](super::record::Record), which is a released struct and cannot grow.

use super::doubt::Doubt;

#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// In the order in which they arose.
    pub(crate) doubts: Vec<Doubt>,
}

impl Notes {
    /// The doubts as `Record::troubles` lists them.
    pub(crate) fn troubles(&self) -> impl Iterator<Item = String> {
        self.doubts.iter().map(|doubt| doubt.message.clone())
    }
}
