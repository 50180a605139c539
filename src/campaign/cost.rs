//! What one run has taken of the machine. Pure.

use crate::runner::{
    record::Record,
    resources::{TESTER, Usage},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Cost {
    /// Those of its nodes and client programs during the load, on average.
    pub(crate) cores: f64,
    /// Those of the tester, which all runs at the same time share.
    pub(crate) tester_cores: f64,
    /// The sum of their peaks, in bytes.
    pub(crate) memory: u64,
    /// The share of the operations that a free client sent late.
    pub(crate) late: f64,
}

impl Cost {
    /// `None` if the nodes were not measured.
    pub(super) fn of(record: &Record) -> Option<Cost> {
        let resources = &record.resources;
        let (tester, nodes): (Vec<&Usage>, Vec<&Usage>) =
            resources.processes.iter().partition(|it| it.name == TESTER);
        let cores = |of: &[&Usage]| of.iter().filter_map(|it| resources.mean(&it.cpu, (0, u64::MAX))).sum();
        let memory = nodes.iter().filter_map(|it| it.memory.iter().flatten().max()).sum();
        let late = record.late_starts as f64 / record.load_operations.max(1) as f64;
        (memory > 0).then(|| Cost { cores: cores(&nodes), tester_cores: cores(&tester), memory, late })
    }
}
