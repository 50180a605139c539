//! Carries out actions during a recording, so that crash images are also taken in the middle of them.

use super::{Trial, faults::custom_faults};
use crate::{runner::image::Recording, time};
use nemesis::{CustomFault, Injector, Span, Step};
use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

/// The load before each action, which gives it new data to work on.
const PAUSE: Duration = Duration::from_millis(600);

/// Repeats the actions in turn until it is dropped. `has_tried_all` is set once each has had a turn.
pub(super) async fn repeat(trial: &Trial, run: &str, recording: &Recording, has_tried_all: &AtomicBool) {
    let Recording { actions, is_acting, .. } = recording;
    let faults = custom_faults(trial, run.to_owned(), actions);
    let mut steps = trial.plan.nodes.iter().cycle().enumerate();
    for _ in (0..).take_while(|_| !actions.is_empty()) {
        for name in actions {
            time::sleep(PAUSE).await;
            // Perhaps only the leader accepts it.
            for (id, node) in steps.by_ref().take(trial.plan.nodes.len()) {
                let step = Step {
                    id,
                    at: Span::ms(0),
                    until: Span::ms(0),
                    fault: CustomFault::new(name),
                    choice: id as u64,
                };
                let target = std::slice::from_ref(node);
                is_acting.store(true, Relaxed);
                let done = faults.inject(&step, target).await.and(faults.heal(&step, target).await);
                is_acting.store(false, Relaxed);
                let (has_succeeded, results) = (done.is_ok(), &mut trial.notes.lock().actions);
                if results.get(name).is_none_or(Result::is_err) {
                    results.insert(name.clone(), done.map_err(|why| why.to_string()));
                }
                if has_succeeded {
                    break;
                }
            }
        }
        has_tried_all.store(true, Relaxed);
    }
    std::future::pending().await
}
