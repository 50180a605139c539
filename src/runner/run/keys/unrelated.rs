//! Notices that the default number of nodes has started servers that know nothing of each other.
//!
//! Each would have data of its own, and a checker would report stale reads. Stateless replicas of one database are a
//! valid test, so the number cannot simply be changed.

use super::{
    first_write::{FirstWrite, PATIENCE},
    messages,
    probe::Probe,
    vacancy::Reads,
};
use crate::{exit::Refused, runner::worker::HOLD_BACK, scenario::Test, time::sleep};
use checkers::{Op, Ret};

/// Whether nothing in the test says that its nodes form a cluster.
pub(super) fn is_possible(test: &Test) -> bool {
    !test.context.names_nodes
        && test.profile().names_no_peers
        && test.has_own_nodes()
        && test.cluster.compose.is_none()
        && test.client_nodes().len() > 1
}

/// Refuses the test if no other node has seen the first write.
pub(super) async fn refuse(
    test: &Test,
    first: &mut FirstWrite<'_>,
    reads: Option<&Reads<'_>>,
) -> Result<(), Refused> {
    let Some(write) = first.acknowledged().cloned() else { return Ok(()) };
    let (shared, nodes) = (first.shared, first.shared.voters);
    let is_late = test.is_eventual() || test.allows_late_effects();
    let until = shared.clock.now() + if is_late { test.bounds.set_up.ns() } else { PATIENCE };
    // Without a read: an operation, and its result on a node that has not seen the write.
    let witness = match (&write.op, write.result()) {
        (Op::Generate { .. }, Some(id)) => Some((write.op.clone(), id.clone())),
        _ => messages::fetch(test, first.key),
    };
    // A declared operation such as `ticket` shows by its own result whether it is the first.
    let repeated = test.own_operations().filter(|_| witness.is_none() && !is_late).and_then(|own| {
        let fresh = own.returns(own.initial(), &write.op).ok()??;
        let again = own.returns(&own.next(own.initial(), &write.op).ok()?, &write.op).ok()??;
        (fresh != again).then(|| (write.op.clone(), Ret::Custom(fresh)))
    });
    // An identifier or a lock would be taken by the second attempt.
    let is_final = repeated.is_some() || matches!(write.op, Op::Generate { .. } | Op::Acquire { .. });
    let witness = witness.or(repeated);
    let mut unaware = std::collections::BTreeSet::new();
    for node in (0..nodes).filter(|node| *node != write.node).cycle() {
        let is_aware = match (reads, &witness, &write.op) {
            (Some(reads), ..) => {
                let look = reads.look_once(&mut Probe::new(shared, node), first.key).await;
                look.is_served().then(|| !reads.has_empty_results(&look))
            }
            (None, Some((op, fresh)), _) => {
                first.probe = Probe::new(shared, node);
                first.send(op.clone()).await.result().map(|ret| messages::differ(ret, fresh))
            }
            (None, None, Op::Acquire { .. }) => {
                let mut probe = Probe::new(shared, node);
                let sent = probe.send(write.op.clone()).await;
                let is_refused = sent.result().map(|ret| *ret == Ret::Value(false.into()));
                first.sent.push(sent);
                is_refused
            }
            _ => return Ok(()),
        };
        match is_aware {
            Some(true) => return Ok(()),
            Some(false) => drop(unaware.insert(node)),
            None => {}
        }
        if unaware.len() == nodes - 1 && is_final || shared.clock.now() >= until {
            break;
        }
        sleep(HOLD_BACK).await;
    }
    if unaware.is_empty() {
        return Ok(());
    }
    Err(Refused(format!(
        "the test does not give `nodes`, so {nodes} were started, but they share nothing: no other node has seen a \
         `{}` through {}\n  to test one server, add the line `cluster: {{nodes: 1}}`\n  to test a cluster, tell each \
         node of its `peers`, or add `cluster: {{nodes: {nodes}}}` if they should find each other",
        write.op.f(),
        shared.members[write.node].name
    )))
}
