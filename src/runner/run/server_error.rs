//! Notices a case that the server always answers with an internal error, as one does that lets a conflict escape as an
//! exception. Such writes have an unknown outcome, so no checker would see the system get that case wrong.

use super::keys::{Probe, Sent};
use crate::{
    adapter::{exchange::Status, hooks::is_read},
    runner::{key_layout::map_keys, worker::Shared},
    scenario::Test,
    time::sleep,
};
use checkers::{Op, Value};
use std::time::Duration;
use workloads::Outcome;

/// How often the case is sent again. A server that fails half of its requests at random rarely fails all of these.
const ATTEMPTS: usize = 10;
const PAUSE: Duration = Duration::from_millis(250);
/// How many operations are drawn in search of an unused value.
const DRAWS: usize = 200;

/// What to change, if the last operation of a script has met such a case. `writer` is a node that took a write earlier.
pub(super) async fn lasting(
    test: &Test,
    shared: &Shared,
    script: &[Sent],
    writer: Option<usize>,
) -> Option<String> {
    let (last, earlier) = script.split_last().filter(|(last, _)| is_internal_error(last))?;
    let is_write = |op: &Op| test.own_operations().map_or(!is_read(op), |own| !own.is_final_read(op.f()));
    // A follower may answer every write like this.
    let has_written = |it: &Sent| it.node == last.node && it.result().is_some() && is_write(&it.op);
    if !is_write(&last.op) || writer != Some(last.node) && !earlier.iter().any(has_written) {
        return None;
    }
    let mut probe = Probe::new(shared, last.node);
    for _ in 0..ATTEMPTS {
        let op = same_case(test, shared, earlier, &last.op)?;
        sleep(PAUSE).await;
        let sent = probe.send(op).await;
        sent.record(shared).await;
        if !is_internal_error(&sent) {
            return None;
        }
    }
    // If reads fail too, the server is down, and may come back.
    let Some(checkers::Key::Int(key)) = last.op.key() else { return None };
    let read = shared.arrivals.final_ops().into_iter().find(|op| !is_write(op))?;
    probe.send(map_keys(read, |_| *key)).await.result()?;
    Some(format!(
        "this `{}` always gets an internal error, and a write of unknown outcome can hide a loss: correct the request \
         or the server, or name the response in `ok` if it is a result, or in `fail` if the request has had no effect{}",
        last.op.f(),
        last.quoted()
    ))
}

fn is_internal_error(sent: &Sent) -> bool {
    matches!(sent.outcome, Outcome::Info(_)) && sent.exchange.status == Some(Status::InternalError)
}

/// An operation of the same case that may follow `op`, whether or not that has taken effect.
fn same_case(test: &Test, shared: &Shared, earlier: &[Sent], op: &Op) -> Option<Op> {
    let unused = || -> Option<Value> {
        (0..DRAWS).find_map(|_| match shared.arrivals.any(u64::MAX, "") {
            Op::Write { value, .. } | Op::Cas { new: value, .. } => Some(value),
            _ => None,
        })
    };
    match (test.own_operations(), op.clone()) {
        (None, Op::Write { key, .. }) => Some(Op::Write { key, value: unused()? }),
        (None, Op::Cas { key, expected, .. }) => Some(Op::Cas { key, expected, new: unused()? }),
        (None, delete @ Op::Delete { .. }) => Some(delete),
        (None, _) => None,
        // Only what the model refuses can be sent twice.
        (Some(own), op) => {
            let mut applied = earlier.iter().filter(|it| it.op.key() == op.key() && it.result().is_some());
            let state = applied.try_fold(own.initial().clone(), |state, it| own.next(&state, &it.op).ok())?;
            own.next(&state, &op).is_ok_and(|next| next == state).then_some(op)
        }
    }
}
