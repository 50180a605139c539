//! Shares the clusters that may run at once among the search, the shrinking of findings and their confirmation.

use parking_lot::{Condvar, Mutex};
use std::thread::{self, ThreadId};

/// What a thread asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Claim {
    /// A cluster for one run of the search.
    #[default]
    Search,
    /// A cluster for one run of a shrink.
    Shrink,
    /// The whole machine, for any number of runs on this thread.
    Alone,
    /// No cluster, but the search leaves most of them free. A shrink would otherwise wait before each of its steps.
    Priority,
}

#[derive(Default)]
struct State {
    limit: usize,
    held: Vec<Claim>,
    waiting: Vec<Claim>,
    /// Who got the last cluster.
    last: Claim,
    /// The thread that has the machine to itself.
    owner: Option<ThreadId>,
    /// The threads that hold a [`Claim::Priority`].
    shrinkers: Vec<ThreadId>,
}

impl State {
    fn count(&self, claim: Claim) -> usize {
        self.held.iter().filter(|held| **held == claim).count()
    }

    fn admits(&self, claim: Claim) -> bool {
        use Claim::{Alone, Priority, Search, Shrink};
        let (searching, running) = (self.count(Search), self.count(Search) + self.count(Shrink));
        // The search always keeps one cluster. If there is only one, the two take turns.
        let is_search_due = searching == 0 && (self.limit > 1 || self.last != Search);
        match claim {
            Priority => true,
            _ if self.owner.is_some() => false,
            Alone => running == 0,
            _ if running >= self.limit || self.waiting.contains(&Alone) => false,
            Search => self.count(Priority) == 0 || is_search_due || searching < self.limit / 3,
            Shrink => !(is_search_due && self.waiting.contains(&Search)),
        }
    }
}

pub(crate) struct Slots {
    state: Mutex<State>,
    changed: Condvar,
}

/// A claim that has been granted, until this is dropped.
pub(crate) struct Slot<'a>(&'a Slots, Claim);

impl Slots {
    pub(super) fn new(limit: usize) -> Slots {
        Slots { state: Mutex::new(State { limit, ..State::default() }), changed: Condvar::new() }
    }

    /// Blocks until the claim is granted. `None` if this thread has the whole machine already.
    pub(super) fn claim(&self, claim: Claim) -> Option<Slot<'_>> {
        let (mut state, me) = (self.state.lock(), thread::current().id());
        if state.owner == Some(me) {
            return None;
        }
        // The search waits for a shrink's turn, which would never come if the shrink itself were the one waiting.
        let claim =
            if claim == Claim::Search && state.shrinkers.contains(&me) { Claim::Shrink } else { claim };
        state.waiting.push(claim);
        self.changed.wait_while(&mut state, |state| !state.admits(claim));
        remove_one(&mut state.waiting, claim);
        state.held.push(claim);
        match claim {
            Claim::Alone => state.owner = Some(me),
            Claim::Search | Claim::Shrink => state.last = claim,
            Claim::Priority => state.shrinkers.push(me),
        }
        self.changed.notify_all();
        Some(Slot(self, claim))
    }

    pub(super) fn limit(&self) -> usize {
        self.state.lock().limit
    }

    pub(super) fn set_limit(&self, limit: usize) {
        self.state.lock().limit = limit;
        self.changed.notify_all();
    }

    /// How many runs one shrink could start now without waiting for the search.
    pub(super) fn width(&self) -> usize {
        let state = self.state.lock();
        (state.limit.saturating_sub(state.count(Claim::Search)) / state.count(Claim::Priority).max(1)).max(1)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        remove_one(&mut state.held, self.1);
        state.owner.take_if(|_| self.1 == Claim::Alone);
        state.shrinkers.retain(|it| self.1 != Claim::Priority || *it != thread::current().id());
        self.0.changed.notify_all();
    }
}

fn remove_one(claims: &mut Vec<Claim>, claim: Claim) {
    if let Some(at) = claims.iter().position(|other| *other == claim) {
        claims.swap_remove(at);
    }
}

#[cfg(test)]
mod tests {
    use super::{Claim::*, *};
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

    #[test]
    fn a_shrink_gets_most_clusters_but_never_stops_the_search() {
        let admitted = |limit, held: &[Claim], last| {
            let state =
                State { limit, held: held.to_vec(), waiting: vec![Search, Shrink], last, ..State::default() };
            [Search, Shrink].map(|claim| state.admits(claim))
        };
        assert_eq!(admitted(4, &[Priority, Search], Shrink), [false, true]);
        assert_eq!(admitted(4, &[Priority, Shrink, Shrink], Search), [true, false]);
        assert_eq!(admitted(1, &[Priority], Shrink), [true, false]);
        assert_eq!(admitted(1, &[Priority], Search), [false, true]);
    }

    #[test]
    fn a_shrink_that_also_searches_does_not_wait_for_itself() {
        let (done, has_ended) = std::sync::mpsc::channel();
        thread::spawn(move || {
            let slots = Slots::new(1);
            let _priority = slots.claim(Priority);
            (0..2).for_each(|_| drop(slots.claim(Search)));
            done.send(())
        });
        assert_eq!(has_ended.recv_timeout(std::time::Duration::from_secs(60)), Ok(()));
    }

    #[test]
    fn the_limit_holds_and_a_confirmation_runs_alone() {
        for limit in [1, 3] {
            let (slots, running) = (Slots::new(limit), AtomicUsize::new(0));
            let work = |claim: Claim| {
                for _ in 0..200 {
                    let _priority = (claim != Search).then(|| slots.claim(Priority));
                    let _slot = slots.claim(claim);
                    running.fetch_add(1, SeqCst);
                    thread::yield_now();
                    assert!(claim != Alone || slots.claim(Shrink).is_none());
                    assert!(running.fetch_sub(1, SeqCst) <= if claim == Alone { 1 } else { limit });
                }
            };
            crate::campaign::run_jobs(
                [Search, Search, Shrink, Shrink, Alone, Alone].into_iter(),
                6,
                work,
                |()| true,
            );
        }
    }
}
