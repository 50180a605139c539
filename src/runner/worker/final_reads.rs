//! The final reads through one connection, repeated while the system is still catching up.

use super::{Connection, FINAL, HOLD_BACK, Shared, is_told};
use crate::time::sleep;
use checkers::{Kind, Meta, Op, Process, properties::FINAL_READS_CUT_SHORT};
use std::sync::Arc;
use workloads::Outcome;

/// Sends each operation through one node until it is answered, or the time is up. Returns how many
/// stayed unanswered.
///
/// The reads of a key are repeated while one of them lacks a write. That ends once no final read, of
/// any key or node, has shown anything new for a third of the time. Checkers report a loss only then.
pub async fn final_reads(shared: Arc<Shared>, node: usize, mut ops: Vec<Op>, until: u64) -> usize {
    let began = shared.clock.now();
    let patience = until.saturating_sub(began) / 3;
    let mut reader = Reader { shared: &shared, node, until, connection: None };
    let mut is_repeat = false;
    loop {
        let mut lagging = Vec::new();
        for (done, op) in ops.iter().enumerate() {
            let was_sent = shared.clock.now() < until;
            let Some(lags) = reader.lags(op).await else {
                note_cut_short(&shared);
                // Those that were not repeated have an answer from the last round.
                return if is_repeat { usize::from(was_sent) } else { ops.len() - done };
            };
            lagging.extend(lags.then(|| op.key().cloned()));
        }
        lagging.sort();
        ops.retain(|op| lagging.binary_search(&op.key().cloned()).is_ok());
        let changed = shared.catch_up.lock().last_change().unwrap_or(began);
        if ops.is_empty() || is_repeat && shared.clock.now() >= changed + patience {
            return 0;
        }
        is_repeat = true;
        sleep(5 * HOLD_BACK).await;
    }
}

/// Tells the checkers, which have only the history, that the final reads prove no loss.
pub(crate) fn note_cut_short(shared: &Shared) {
    let op = Op::Custom { f: FINAL_READS_CUT_SHORT.into(), key: None, value: serde_json::Value::Null };
    shared.journal.record(Process::Observer, Kind::Info, op, None, Meta::default());
}

struct Reader<'a> {
    shared: &'a Shared,
    node: usize,
    until: u64,
    connection: Option<Connection>,
}

impl Reader<'_> {
    /// Whether the response to an operation lacks a write. `None` if there is none in time.
    async fn lags(&mut self, op: &Op) -> Option<bool> {
        let (shared, name) = (self.shared, &self.shared.members[self.node].name);
        let mut unused = None;
        while shared.clock.now() < self.until {
            let (process, mut client) = match self.connection.take() {
                Some(connection) => connection,
                None => {
                    let process = unused.take().unwrap_or_else(|| shared.new_process());
                    match shared.connect(&shared.session(process, self.node, false)).await {
                        Ok(client) => (process, client),
                        Err(_) => {
                            unused = Some(process);
                            sleep(HOLD_BACK).await;
                            continue;
                        }
                    }
                }
            };
            let meta = Meta { node: Some(name.clone()), phase: Some(FINAL.into()), ..Meta::default() };
            let outcome = shared.ask(&mut *client, process, op.clone(), meta).await;
            if is_told(&outcome) {
                self.connection = Some((process, client));
                let Outcome::Ok(ret, _) = &outcome else { return Some(false) };
                shared.catch_up.lock().note(name, op, ret, shared.clock.now());
                return Some(shared.arrivals.lags(op, ret));
            }
            sleep(HOLD_BACK).await;
        }
        None
    }
}
