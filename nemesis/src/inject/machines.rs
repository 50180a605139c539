//! Extends a fault of a disk to all nodes that share that disk.

use super::{Nemesis, Running};
use crate::{FaultKind, IoError, NodeName, Planned};

impl Nemesis {
    /// The nodes that a fault on `wanted` must hit. It cannot spare one of them, so it is skipped while another
    /// fault holds one.
    pub(super) async fn whole_machines(
        &self,
        fault: &impl Planned,
        wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<Vec<NodeName>, String> {
        use FaultKind::{DiskError, DiskFull, PowerFailure, SlowDisk, TornWrite};
        let hits_disk = match fault.built_in() {
            Some(fault) => matches!(fault.fault, PowerFailure | TornWrite | SlowDisk | DiskFull | DiskError),
            None => IoError::named(run.receipt.kind.name()) == Some(IoError::DiskStaysFull),
        };
        if !hits_disk {
            return Ok(wanted);
        }
        for node in &wanted {
            if !run.machines.iter().any(|machine| machine.contains(node)) {
                run.machines.push(self.cluster.nodes_on_disk_of(node).await);
            }
        }
        match run.machines.iter().filter(|machine| machine.len() > 1).flatten().find(|it| self.is_held(it)) {
            Some(node) => Err(format!("skipped: {node} shares the disk, and is held by another fault")),
            None => Ok(run.machines.concat()),
        }
    }
}
