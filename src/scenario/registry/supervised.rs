//! Runs a user's checker so that a panic or an endless loop gives the verdict unknown.

use crate::adapter::guarded::said;
use checkers::{Budget, Checker, History, Validity, Verdict};
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, mpsc},
    time::Duration,
};

/// How long a checker has to return after its budget is cancelled.
const GRACE: Duration = Duration::from_secs(1);

pub(super) struct Supervised(pub(super) Arc<dyn Checker>);

impl Checker for Supervised {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn check(&self, history: &History, budget: &Budget) -> Verdict {
        // The thread is abandoned if it does not return, so it cannot borrow.
        let (checker, history, its_budget) = (self.0.clone(), history.clone(), budget.clone());
        let (done, result) = mpsc::channel();
        std::thread::spawn(move || {
            done.send(catch_unwind(AssertUnwindSafe(|| checker.check(&history, &its_budget)))).is_ok()
        });
        let why = loop {
            let cancelled = budget.is_cancelled();
            match result.recv_timeout(GRACE) {
                Ok(Ok(verdict)) if verdict.validity == Validity::Valid && !verdict.anomalies.is_empty() => {
                    break "the checker reported anomalies in a valid verdict".to_owned();
                }
                // Under another name it could replace that checker's verdict.
                Ok(Ok(verdict)) => return Verdict { checker: self.name().to_owned(), ..verdict },
                Ok(Err(panic)) => break format!("the checker panicked: {}", said(&*panic)),
                Err(_) if cancelled => break "the checker did not return".to_owned(),
                Err(_) => {}
            }
        };
        Verdict::unknown(self.name(), why)
    }
}
