//! When faults were in force, by the notices of the nemesis in a history.
//!
//! ```text
//! nemesis info kill {"step":3,"phase":"start","fault":"kill leader",…}
//! nemesis info kill {"step":3,"phase":"stop",…}
//! ```

use std::collections::BTreeMap;

use crate::{History, Kind, Op, Process};

/// A fault begins, or its healing does.
pub(super) struct Notice {
    pub(super) time: u64,
    pub(super) kind: String,
    /// In words.
    pub(super) fault: String,
    /// The fault's number.
    pub(super) step: u64,
    pub(super) begins: bool,
}

/// In the order of time.
pub(super) fn notices(history: &History) -> impl Iterator<Item = Notice> + '_ {
    let told = |at: &usize| history.events.process(*at as u32) == Process::Nemesis;
    (0..history.events.len()).filter(told).filter_map(|at| {
        let event = history.events.get(at);
        let Op::Custom { f, value, .. } = &event.op else { return None };
        let begins = match value["phase"].as_str()? {
            "start" => true,
            "stop" => false,
            _ => return None,
        };
        (event.kind == Kind::Info).then(|| Notice {
            time: event.time,
            kind: f.to_string(),
            fault: value["fault"].as_str().unwrap_or(f).to_owned(),
            step: value["step"].as_u64().unwrap_or(u64::MAX),
            begins,
        })
    })
}

/// From when to when any fault was in force, in order and apart from each other.
pub(super) fn in_force(history: &History) -> Vec<(u64, u64)> {
    let mut open: BTreeMap<u64, u64> = BTreeMap::new();
    let mut spans: Vec<(u64, u64)> = Vec::new();
    let mut since = 0;
    for notice in notices(history) {
        if notice.begins {
            since = if open.is_empty() { notice.time } else { since };
            open.insert(notice.step, notice.time);
        } else if open.remove(&notice.step).is_some() && open.is_empty() {
            spans.push((since, notice.time));
        }
    }
    if !open.is_empty() {
        spans.push((since, u64::MAX));
    }
    spans
}
