//! How grave it is that a run has no verdict. No match here has a wildcard, so a new kind of guard, cause of a doubt or
//! reason of a checker does not compile without a decision. Pure.

use crate::{
    analysis::{
        guards::{Guard, GuardKind},
        verdict,
    },
    runner::doubt::Cause,
};
use checkers::{Undecided, Verdict};

/// What keeps a run from a verdict, from the most harmless. The gravest one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lack {
    /// A planned fault did not happen.
    MissedFault,
    /// Too little was served or checked.
    TooLittle,
    /// The tester or the machine got in the way.
    Accident,
    /// The machine seems to have kept a node down, or the system did not fail over in time.
    Outage,
    /// A crash, a failed checker, a possible loss, or another doubt about the system.
    Suspicion,
}

impl Lack {
    pub(crate) fn of_guard(guard: &Guard) -> Lack {
        use GuardKind::*;
        if guard.outage {
            return match guard.cause {
                // What a log suggests about an exit is a guess.
                Some(Cause::Machine) if !guard.exited => Lack::Outage,
                Some(Cause::Machine | Cause::Tester | Cause::System) | None => Lack::Suspicion,
            };
        }
        match guard.kind {
            NoSuccessDuringFaults if guard.is_missed_failover() => Lack::Outage,
            FaultWithoutEffect | TriggerUnfired | StepMissed => Lack::MissedFault,
            LowCoverage | LongOutage | ClientsUnserved | TesterStalled | NoSuccess => Lack::TooLittle,
            NoSuccessBeforeFaults | NoSuccessDuringFaults | NoSuccessAfterFaults => Lack::TooLittle,
            NoOverlap | NoWriteObserved | NoResend | NoLinkDelay | StepLeftOut => Lack::TooLittle,
            StoppedEarly | Interrupted | JournalFailed | FaultFailed | FaultUnhealed => Lack::Accident,
            Trouble => match guard.cause {
                Some(Cause::Tester | Cause::Machine) => Lack::Accident,
                Some(Cause::System) | None => Lack::Suspicion,
            },
        }
    }

    /// That of a checker which is unknown, or which has doubts beside its anomalies.
    pub(super) fn of_checker(undecided: &Verdict) -> Lack {
        match Undecided::of(undecided) {
            Undecided::TooLittle => Lack::TooLittle,
            Undecided::OverBudget => Lack::Accident,
            // Slow is not wrong.
            Undecided::Suspicious if verdict::checks_objectives(undecided) => Lack::TooLittle,
            Undecided::Suspicious => Lack::Suspicion,
        }
    }
}
