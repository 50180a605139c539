//! Counts the acknowledged writes that a violation has lost or duplicated. It never decides whether there is one. Pure.

use super::accesses::{Access, accesses};
use checkers::{Anomaly, Key, Op, OpOutcome, Operation, Value, Verdict};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

/// The same bug may by chance do this many times the expected damage, and lose so many further writes.
const CHANCE: (u64, u64) = (3, 2);

/// So many `writes` were lost or duplicated, `of` those that were at risk. This is a stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Damage {
    pub(crate) writes: u64,
    pub(crate) of: u64,
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{writes: {}, of: {}}}", self.writes, self.of)
    }
}

/// The time of an invocation, and the operation's id.
type Call = (u64, usize);

/// The operations on one key, in the order of their invocations.
#[derive(Default)]
struct Accesses {
    /// The acknowledged writes that replace its value, each with the time of its acknowledgement.
    replacements: BTreeMap<Call, u64>,
    /// For each value, when it was sent, and the latest time at which that or an earlier write of it can take effect.
    values: BTreeMap<Value, Vec<(u64, u64)>>,
    /// The acknowledged elements of a list, each with the time of its acknowledgement and its operation.
    elements: Vec<(Value, u64, usize)>,
    /// Each with the times of its invocation and its return.
    reads: Vec<(Value, u64, u64)>,
}

impl Accesses {
    fn by_key(operations: &[Operation]) -> BTreeMap<Key, Accesses> {
        let mut keys = BTreeMap::<Key, Accesses>::new();
        for it in operations {
            let (ret, end) = match &it.outcome {
                OpOutcome::Ok(ret) => (Some(ret), it.ret),
                OpOutcome::Info => (None, None),
                OpOutcome::Fail => continue,
            };
            for (key, access) in accesses(&it.op, ret) {
                let own = keys.entry(key).or_default();
                match access {
                    Access::Set(value) => {
                        let writes = own.values.entry(value).or_default();
                        let earlier = writes.last().map_or(0, |(_, end)| *end);
                        writes.push((it.call, earlier.max(end.unwrap_or(u64::MAX))));
                        own.replacements.extend(end.map(|end| ((it.call, it.id), end)));
                    }
                    // The checkers of sets and counters count their own losses.
                    Access::Add(_) if matches!(it.op, Op::Add { .. }) => {}
                    Access::Add(element) => own.elements.extend(end.map(|end| (element, end, it.id))),
                    Access::Read(value) => own.reads.extend(end.map(|end| (value, it.call, end))),
                }
            }
        }
        keys
    }

    /// When the value of a read was last sent, and by when it had taken effect. Both are 0 for the initial value.
    fn source(&self, value: &Value, returned: u64) -> (u64, u64) {
        let writes = self.values.get(value).map_or(&[][..], Vec::as_slice);
        writes[..writes.partition_point(|(sent, _)| *sent <= returned)].last().copied().unwrap_or_default()
    }

    /// The writes that a later read lacks, each with the invocation of the first such read.
    fn lost(&self) -> Vec<(usize, u64)> {
        let (mut open, mut lost) = (self.replacements.clone(), Vec::new());
        for (value, sent, returned) in &self.reads {
            let from = self.source(value, *returned).1.saturating_add(1).min(*sent);
            let missed = open.extract_if((from, 0)..(*sent, 0), |_, end| *end < *sent);
            lost.extend(missed.map(|((_, id), _)| (id, *sent)));
        }
        if let Some((value, sent, _)) = self.reads.last() {
            let found = BTreeSet::from_iter(if let Value::List(all) = value { &all[..] } else { &[] });
            let missed = self.elements.iter().filter(|(it, end, _)| end < sent && !found.contains(it));
            lost.extend(missed.map(|(.., id)| (*id, *sent)));
        }
        lost
    }

    /// Whether a read from this time on has found a value that was sent by `until`.
    fn has_kept(&self, until: u64, from: u64) -> bool {
        let mut later = self.reads.iter().filter(|(_, sent, _)| *sent >= from);
        later.any(|(value, _, returned)| self.source(value, *returned).0 <= until)
    }
}

/// How far the reads of counters were out of their bounds, at most for each key.
fn counter_errors<'a>(anomalies: impl Iterator<Item = &'a Anomaly>) -> u64 {
    let mut by_key = BTreeMap::<String, u64>::new();
    for Anomaly { details, .. } in anomalies.filter(|it| it.name == "out-of-bounds") {
        let bound = |name: &str| details[name].as_str()?.parse::<i64>().ok();
        if let (Some(value), Some(low), Some(high)) = (details["value"].as_i64(), bound("low"), bound("high"))
        {
            let most = by_key.entry(details["key"].to_string()).or_default();
            *most = value.abs_diff(value.max(low).min(high)).max(*most);
        }
    }
    by_key.values().fold(0, |sum, it| sum.saturating_add(*it))
}

impl Damage {
    /// Its name among the statistics of the guards.
    pub(crate) const STAT: &str = "damage";

    pub(crate) fn of_run(operations: &[Operation], verdicts: &[&Verdict]) -> Damage {
        let keys = Accesses::by_key(operations);
        let counted = verdicts.iter().filter_map(|it| it.stats.get("lost_operations")?.as_array()).flatten();
        let mut lost = BTreeMap::from_iter(counted.filter_map(|id| Some((id.as_u64()? as usize, 0))));
        lost.extend(keys.values().flat_map(Accesses::lost));
        let duplicates =
            verdicts.iter().filter_map(|it| it.stats.get("anomaly_counts")?["duplicated"].as_u64());
        let anomalies = verdicts.iter().flat_map(|it| &it.anomalies);
        let others = duplicates.max().unwrap_or(0).saturating_add(counter_errors(anomalies));

        // Writes after the last lost one were not at risk, and one that was replaced unread may have been lost too.
        let is_lost = |it: &Operation| lost.contains_key(&it.id);
        let last = operations.iter().filter(|it| is_lost(it)).map(|it| (it.call, lost[&it.id])).max();
        let (until, noticed) = last.filter(|_| others == 0).unwrap_or((u64::MAX, 0));
        let unread = keys.values().filter(|it| !it.has_kept(until, noticed));
        let unread = BTreeSet::from_iter(unread.flat_map(|it| it.replacements.keys().map(|(_, id)| *id)));
        let is_kept = |it: &Operation| {
            let is_write = match &it.op {
                Op::Add { .. } | Op::Enqueue { .. } | Op::Push { .. } | Op::Custom { .. } => true,
                op => accesses(op, None).iter().any(|(_, access)| !matches!(access, Access::Read(_))),
            };
            is_write && matches!(it.outcome, OpOutcome::Ok(_)) && it.call <= until && !unread.contains(&it.id)
        };
        let at_risk = operations.iter().filter(|it| is_lost(it) || is_kept(it)).count();
        Damage { writes: others.saturating_add(lost.len() as u64), of: at_risk as u64 }
    }

    pub(crate) fn per(self, faults: u64) -> Damage {
        Damage { writes: self.writes.div_ceil(faults.max(1)), of: self.of.div_ceil(faults.max(1)) }
    }

    /// The most damage, and the most writes at risk. A bug that loses a fixed number of writes thus gets a small share.
    pub(crate) fn widest(self, other: Damage) -> Damage {
        Damage { writes: self.writes.max(other.writes), of: self.of.max(other.of) }
    }

    /// Whether the bug that did this damage could do the other, which may have had more writes at risk.
    pub(crate) fn allows(self, other: Damage) -> bool {
        let growth = (other.of as f64 / self.of.max(1) as f64).max(1.0);
        other.writes as f64 <= CHANCE.0 as f64 * self.writes.max(1) as f64 * growth + CHANCE.1 as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use checkers::{Meta, Ret, jsonl};
    use serde_json::json;

    /// One acknowledged operation after the other.
    fn history(all: impl IntoIterator<Item = (String, Ret)>) -> Vec<Operation> {
        let operation = |(id, (text, ret)): (usize, (String, Ret))| Operation {
            id,
            process: 0,
            op: jsonl::operation(serde_yaml::from_str(&text).unwrap()).unwrap(),
            outcome: OpOutcome::Ok(ret),
            call: 2 * id as u64 + 1,
            ret: Some(2 * id as u64 + 2),
            call_index: 0,
            ret_index: None,
            meta: Meta::default(),
        };
        all.into_iter().enumerate().map(operation).collect()
    }

    fn write(value: i64) -> (String, Ret) {
        (format!("{{f: write, key: {}, value: {value}}}", value % 2), Ret::Done)
    }

    fn read(key: i64, value: Option<i64>) -> (String, Ret) {
        (format!("{{f: read, key: {key}}}"), Ret::Value(value.map_or(Value::Nil, Value::Int)))
    }

    #[test]
    fn a_register_loses_each_write_after_the_value_that_it_returns() {
        let after_ten = |rest: Vec<(String, Ret)>| {
            let Damage { writes, of } = Damage::of_run(&history((1..=10).map(write).chain(rest)), &[]);
            (writes, of)
        };
        assert_eq!(after_ten(vec![read(0, Some(10)), read(1, Some(9))]), (0, 10));
        assert_eq!(after_ten(vec![read(0, Some(8)), read(0, Some(8)), read(1, Some(9)), write(11)]), (1, 10));
        assert_eq!(after_ten(vec![read(0, None), read(1, None)]), (10, 10));
        // Key 1 is replaced before it is read, so it counts neither as lost nor as kept.
        assert_eq!(after_ten(vec![read(0, None), write(11), read(1, Some(11))]), (5, 5));
    }

    #[test]
    fn lists_sets_and_counters_have_their_losses_and_duplicates() {
        let append = |value| (format!("{{f: txn, value: [[append, 1, {value}]]}}"), Ret::Txn([].into()));
        let found = Ret::Txn([Value::List([Value::Int(1)].into())].into());
        let list =
            history((1..=4).map(append).chain([("{f: txn, value: [[r, 1, null]]}".to_owned(), found)]));
        assert_eq!(Damage::of_run(&list, &[]), Damage { writes: 3, of: 4 });

        let adds = history((1..=8).map(|value| (format!("{{f: add, key: 1, value: {value}}}"), Ret::Done)));
        let with = |name: &str, stat| {
            let mut verdict = Verdict::from_anomalies("set", []);
            verdict.stats.insert(name.to_owned(), stat);
            Damage::of_run(&adds, &[&verdict])
        };
        assert_eq!(with("lost_operations", json!([3, 4])), Damage { writes: 2, of: 5 });
        assert_eq!(with("anomaly_counts", json!({"duplicated": 3})), Damage { writes: 3, of: 8 });
        let details = json!({"key": 1, "value": 2, "low": "8", "high": "9"});
        let low = Anomaly { details, ..Anomaly::new("out-of-bounds", "", []) };
        let counter = Verdict::from_anomalies("counter", [low.clone(), low]);
        assert_eq!(Damage::of_run(&adds, &[&counter]), Damage { writes: 6, of: 8 });
    }

    #[test]
    fn chance_and_a_longer_load_are_allowed_but_a_greater_share_is_not() {
        for (saved, today, expected) in [
            ((1, 60), (3, 9), true),
            ((1, 60), (9, 9), false),
            ((1, 9), (200, 200), false),
            ((9, 9), (200, 200), true),
            ((12, 60), (30, 60), true),
            ((12, 60), (200, 200), false),
            ((0, 60), (50, 60), false),
        ] {
            let [saved, today] = [saved, today].map(|(writes, of)| Damage { writes, of });
            assert_eq!(saved.allows(today), expected, "{saved} {today}");
        }
    }
}
