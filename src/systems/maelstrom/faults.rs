//! Decides whether a message that was held up between two nodes is lost.

use serde::{Deserialize, Serialize};
use std::time::{Duration, SystemTime};

/// A message that takes this much longer than its link's delay was held up.
pub(super) const HELD: Duration = Duration::from_millis(300);

/// When faults of some kind were last in force.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Window {
    in_force: u32,
    ended: Option<SystemTime>,
}

impl Window {
    /// Takes note of a phase of a fault.
    pub(super) fn update(&mut self, phase: &str) {
        match phase {
            "start" => self.in_force += 1,
            "stop" => {
                *self = Window { in_force: self.in_force.saturating_sub(1), ended: Some(SystemTime::now()) }
            }
            _ => {}
        }
    }

    fn covers(self, sent: SystemTime) -> bool {
        self.in_force > 0 || Some(sent) < self.ended
    }
}

/// What a line knows about faults. A cut link holds bytes back instead of dropping them, so a line
/// must tell that from a tester that is merely slow.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Faults {
    /// Partitions and packet loss.
    pub(super) lossy: Window,
    pub(super) any: Window,
}

/// What becomes of a message that has crossed a link.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Delivered,
    /// Delivered, but held up by the tester itself.
    Late,
    Lost,
}

impl Faults {
    /// The fate of a message that took `excess` longer than its link's delay.
    pub(super) fn fate(self, sent: SystemTime, excess: Duration) -> Fate {
        if excess >= HELD && self.lossy.covers(sent) {
            Fate::Lost
        } else if excess >= HELD && !self.any.covers(sent) {
            Fate::Late
        } else {
            Fate::Delivered
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_that_a_lossy_fault_held_is_lost() {
        let hour = Duration::from_secs(3600);
        let (before, after) = (SystemTime::now() - hour, SystemTime::now() + hour);
        let mut faults = Faults::default();
        assert_eq!(faults.fate(before, hour), Fate::Late);
        faults.any.update("start");
        assert_eq!(faults.fate(before, hour), Fate::Delivered, "a pause loses nothing");
        faults.lossy.update("start");
        assert_eq!(faults.fate(before, HELD), Fate::Lost);
        assert_eq!(faults.fate(before, HELD / 2), Fate::Delivered);
        faults.any.update("stop");
        faults.lossy.update("stop");
        assert_eq!(faults.fate(before, hour), Fate::Lost);
        assert_eq!(faults.fate(after, hour), Fate::Late);
    }
}
