//! What the runs of one test have found out about how long its system keeps data that nothing writes.

use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OldData {
    Witness,
    Preloaded,
}

/// Ages are in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct Retention {
    survives: BTreeMap<OldData, u64>,
    vanishes: BTreeMap<OldData, u64>,
}

impl Retention {
    /// Whether data of this age vanishes without a fault, if that is known.
    pub(crate) fn expires(&self, data: OldData, age: u64) -> Option<bool> {
        let vanishes = self.vanishes.get(&data).is_some_and(|known| *known <= age);
        (vanishes || self.survives.get(&data).is_some_and(|known| *known >= age)).then_some(vanishes)
    }

    pub(crate) fn learn(&mut self, data: OldData, age: u64, expires: bool) {
        let known = if expires { &mut self.vanishes } else { &mut self.survives }.entry(data).or_insert(age);
        *known = if expires { age.min(*known) } else { age.max(*known) };
    }
}
