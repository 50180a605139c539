//! The flags that choose the keys and values of a workload.

use super::heading;
use crate::scenario::TestFile;
use workloads::{Distribution, ValueSize};

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Shape {
    /// Number of keys in use at any moment
    #[arg(long, visible_alias = "key-count", value_name = "N", help_heading = heading::LOAD)]
    keys: Option<u32>,
    /// How operations are spread over the keys: uniform, zipfian or zipfian:EXPONENT
    #[arg(long, visible_alias = "key-distribution", value_name = "NAME", help_heading = heading::LOAD)]
    distribution: Option<Distribution>,
    /// Write strings of this size in place of small integers, for example 256 or 4KiB
    #[arg(long, value_name = "BYTES", help_heading = heading::LOAD)]
    value_size: Option<ValueSize>,
}

impl Shape {
    pub(super) fn apply(&self, test: &mut TestFile) {
        test.set("workload.keys", self.keys, |s| &mut s.workload.keys);
        test.set("workload.distribution", self.distribution, |s| &mut s.workload.distribution);
        test.set("workload.value-size", self.value_size.map(Some), |s| &mut s.workload.value_size);
    }
}
