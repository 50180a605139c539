//! The headings under which help groups flags.

pub(super) const SYSTEM: &str = "System under test";
pub(super) const LOAD: &str = "Workload and faults";
pub(super) const CHECKING: &str = "Checking";
pub(super) const BUNDLED: &str = "Bundled cluster (paxos-kv)";
pub(super) const RUNS: &str = "Seeds and repetition";
pub(super) const OUTPUT: &str = "Output";
pub(super) const KUBERNETES: &str = "Kubernetes";
