//! Confirms that a system which no longer serves does so again on a new cluster.

use super::{Options, execute_with};
use crate::{
    runner::{
        doubt::{Cause, Doubt},
        hangs::Hang,
        options::RunOptions,
        progress::Progress,
    },
    scenario::Test,
};
use hosts::store::Store;

/// The most replays.
const REPLAYS: usize = 2;

/// Gives the hang a doubt unless it recurs. The replays are stored below the run.
pub(super) async fn confirm(
    hang: &mut Hang,
    test: &Test,
    store: &Store,
    options: &Options,
    progress: &Progress,
) {
    if hang.doubt.is_some() {
        return;
    }
    let once = RunOptions { skips_replay: true, ..RunOptions::default() };
    let options = Options { store: store.file("replays"), quiet: true, ..options.clone() };
    for replay in (1..=REPLAYS).take_while(|_| !*options.interrupt.borrow()) {
        progress.phase(&format!("{}: replay {replay} of at most {REPLAYS} on a new cluster", hang.what()));
        let again = Box::pin(execute_with(test, &options, &once, None))
            .await
            .ok()
            .and_then(|results| results.record.hang);
        if again.is_some_and(|again| again.doubt.is_none()) {
            hang.has_recurred = true;
            return;
        }
    }
    hang.doubt = Some(Doubt::new(Cause::System, "it did not recur on a new cluster"));
}
