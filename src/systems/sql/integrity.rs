//! Decides whose fault it is when a server reports corruption, or returns a value that cannot be decoded. Pure.

use super::connection::{Cause, Error};
use crate::adapter::exchange::{Corruption, cut};
use nemesis::{AnyKind, FaultKind, MessageKind};

#[derive(Default)]
pub(super) struct Integrity {
    /// The first fault that may have damaged data.
    damage: Option<AnyKind>,
    pub(super) mistake: Option<String>,
    pub(super) warning: Option<String>,
    pub(super) doubt: Option<String>,
}

impl Integrity {
    /// A database must survive a crash or a power failure, so these excuse nothing. A user's fault may do anything.
    pub(super) fn on_fault(&mut self, kind: AnyKind) {
        let damages = |kind: FaultKind| kind.damages() || kind.fails_writes() || kind == FaultKind::TornWrite;
        let is_of_message = MessageKind::ALL.iter().any(|it| it.name() == kind.name());
        if kind.built_in().map_or(!is_of_message, damages) {
            self.damage.get_or_insert(kind);
        }
    }

    /// The anomaly that an error is, if any. `replaced` names the user's statements that may have caused it.
    pub(super) fn judge(&mut self, error: &Error, replaced: &[String]) -> Option<Corruption> {
        let (text, corruption) = (cut(&error.to_string()), error.corruption());
        match (error.cause, &self.damage) {
            (Cause::Internal, damage) => {
                let kept = if damage.is_some() { &mut self.warning } else { &mut self.doubt };
                kept.get_or_insert(format!("the server reported an internal error: {text}"));
            }
            (Cause::Corrupt, Some(fault)) => {
                self.warning =
                    Some(format!("after the fault `{fault}`, the server detected the damage: {text}"));
            }
            _ if corruption.is_some() && !replaced.is_empty() => {
                let names = replaced.join("`, `");
                self.mistake.get_or_insert(format!("{text}\ncheck `{names}` in `sql.statements`"));
            }
            _ => return corruption,
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_report_after_damage_is_correct_and_the_users_statements_accuse_nobody() {
        for (cause, fault, replaced, expected) in [
            (Cause::Corrupt, "power-failure", false, [true, false, false]),
            (Cause::Corrupt, "kill", true, [false, true, false]),
            (Cause::Corrupt, "bit-flip", true, [false, false, true]),
            (Cause::Corrupt, "truncate", false, [false, false, true]),
            (Cause::Corrupt, "my-own", false, [false, false, true]),
            (Cause::Undecodable, "bit-flip", false, [true, false, false]),
            (Cause::Undecodable, "kill", true, [false, true, false]),
            (Cause::Internal, "kill", false, [false; 3]),
            (Cause::Internal, "bit-flip", false, [false, false, true]),
            (Cause::Conflict, "kill", true, [false; 3]),
        ] {
            let mut it = Integrity::default();
            it.on_fault(fault.to_owned().into());
            let anomaly = it.judge(&Error::new(cause, ""), replaced.then(|| "read".to_owned()).as_slice());
            assert_eq!(
                [anomaly.is_some(), it.mistake.is_some(), it.warning.is_some()],
                expected,
                "{cause:?} {fault}"
            );
            assert_eq!(it.doubt.is_some(), (cause, fault) == (Cause::Internal, "kill"));
        }
    }
}
