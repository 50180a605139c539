//! How much of the load was really tested: the share of what was planned that the system answered.
//!
//! ```text
//! planned (due during the load) = succeeded + refused + unanswered + never asked
//! possible                      = those that clients had time to ask, had none waited in vain
//! a client's share              = of the operations that it asked, and of its time, the smaller
//! ```
//! A system that is asked for more than it can serve is slow, not untested: it is held against what
//! was possible.
//! A fault explains why little was answered. It does not make an untested run a pass: below
//! [`ENOUGH`] the guards say "unknown", whatever the cause. Pure.

use super::guards::{Guard, GuardKind};
use crate::{
    runner::record::{Record, Stint},
    scenario::plan::RunPlan,
};
use checkers::{Op, OpOutcome, Operation};
use serde::Serialize;
use sorted::Map;
use std::collections::BTreeMap;

/// The least share of the planned operations that must succeed, in total and of each kind.
pub(crate) const ENOUGH: f64 = 0.4;
/// The least share of its operations and of its time that each client must be served.
pub(crate) const ENOUGH_FOR_A_CLIENT: f64 = 0.1;
/// The least share of all that was planned that must succeed, of each kind: also where the system
/// refuses operations by design, or is asked for more than it can serve.
pub(crate) const ENOUGH_AT_LEAST: f64 = 0.1;
/// The largest share of the load during which faults may have stopped all service.
const LONGEST_OUTAGE: f64 = 0.8;
/// The largest share of the load during which the tester itself may have stood still.
pub(crate) const STANDSTILL: f64 = 0.1;

/// What became of the planned operations of one kind, or of all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Part {
    /// Operations that were due during the load. In a closed loop: that would have been asked if
    /// the clients had never waited in vain.
    pub planned: u64,
    /// As many of them as the clients had time to ask, had none of them waited in vain.
    pub possible: u64,
    /// Those that succeeded.
    pub ok: u64,
    /// Those that were refused: they definitely did not happen.
    pub refused: u64,
    /// `ok` as a share of `possible`, from 0 to 1. Refusals by design do not count as possible.
    pub answered: f64,
}

/// How much of the load was really tested.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Coverage {
    /// All operations.
    pub all: Part,
    /// Each kind of operation.
    pub by_operation: Map<String, Part>,
    /// Each client's share, from 0 to 1: of the operations that it asked or of its time, the
    /// smaller.
    pub clients: Vec<f64>,
    /// Why the system refuses operations by design, if it does.
    pub refuses_by_design: Option<String>,
    /// The share of the load's time, from 0 to 1, spent in long gaps without a success that
    /// overlap a fault.
    pub outage: f64,
    /// The share of the load's time in leader faults that the tester stretched. A system need not
    /// serve while it fails over, so the required share of operations is lower by as much.
    #[serde(skip)]
    pub(crate) stretched: f64,
    /// How many writing transactions were sent, and how many of them succeeded.
    #[serde(skip)]
    pub(crate) writing_txns: (u64, u64),
    /// How many operations failed in a conflict. They count as refused by design.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) conflicts: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// What became of the operations of a load, which are added one at a time.
pub(crate) struct Served {
    start: u64,
    end: u64,
    deadline: u64,
    /// By kind: how many were asked, succeeded and were refused.
    counts: BTreeMap<String, [u64; 3]>,
    writing_txns: (u64, u64),
    /// From when to when successes followed each other too closely for an outage.
    busy: BTreeMap<u64, u64>,
    /// Those of the first successes.
    latencies: Vec<u64>,
}

impl Served {
    const LATENCIES: usize = 10_000;
    /// Shorter gaps are no outage, unless the load is shorter than twice this.
    const GAP: u64 = 1_000_000_000;

    pub(crate) fn new(record: &Record) -> Served {
        let (start, end) = (record.load_start_ns, record.deadline_ns.unwrap_or(record.load_end_ns));
        let (deadline, (counts, busy, latencies)) =
            (record.deadline_ns.unwrap_or(u64::MAX), Default::default());
        let mut served = Served { start, end, deadline, counts, writing_txns: (0, 0), busy, latencies };
        served.note_success(start);
        served.note_success(end);
        served
    }

    pub(crate) fn add(&mut self, operation: &Operation) {
        // A backlog that is worked off after the load has ended met no faults.
        if operation.meta.phase.is_some() || operation.call >= self.deadline {
            return;
        }
        let [asked, ok, refused] = match self.counts.get_mut(operation.op.f()) {
            Some(counts) => counts,
            None => self.counts.entry(operation.op.f().to_owned()).or_default(),
        };
        *asked += 1;
        *refused += u64::from(operation.outcome == OpOutcome::Fail);
        *ok += u64::from(matches!(operation.outcome, OpOutcome::Ok(_)));
        if operation.op.class() == Op::WRITING_TXN {
            self.writing_txns.0 += 1;
            self.writing_txns.1 += u64::from(matches!(operation.outcome, OpOutcome::Ok(_)));
        }
        if let (OpOutcome::Ok(_), Some(ret)) = (&operation.outcome, operation.ret) {
            self.latencies.extend((self.latencies.len() < Self::LATENCIES).then(|| ret - operation.call));
            self.note_success(ret.min(self.end));
        }
    }

    fn note_success(&mut self, at: u64) {
        let gap = Self::GAP.min(self.end.saturating_sub(self.start) / 2);
        let next = self.busy.range(at..).next().map(|(from, _)| *from).filter(|from| from - at <= gap);
        let to = next.and_then(|from| self.busy.remove(&from)).unwrap_or(at);
        match self.busy.range_mut(..at).next_back().filter(|(_, until)| at.saturating_sub(**until) <= gap) {
            Some((_, until)) => *until = to.max(*until),
            None => drop(self.busy.insert(at, to)),
        }
    }

    /// Computes [`Coverage::outage`]. Counting operations is not enough: a fast system answers seconds
    /// of backlog in the moment after a heal.
    fn outage(mut self, record: &Record, planned: u64) -> f64 {
        self.latencies.sort_unstable();
        // A low rate or a slow system explains gaps up to this length.
        let latency = self.latencies.get(self.latencies.len() / 10).unwrap_or(&0);
        let length = self.end.saturating_sub(self.start);
        let usual = (5 * length / planned.max(1)).max(3 * latency).max(Self::GAP).min(length / 2);
        let faults = record.all_faults();
        let faulty =
            |(from, to): &(&u64, &u64)| faults.iter().any(|f| f.start_ns < **to && **from < f.end_ns);
        let gaps =
            self.busy.values().zip(self.busy.keys().skip(1)).filter(faulty).map(|(from, to)| to - from);
        share(gaps.filter(|gap| *gap > usual).sum::<u64>() as f64, length as f64)
    }
}

fn share(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { (part / whole).clamp(0.0, 1.0) } else { 0.0 }
}

impl Coverage {
    /// The coverage of a run by its record and its operations; `None` of a run that kept no account
    /// of what was planned.
    pub fn of(record: &Record, operations: &[Operation]) -> Option<Coverage> {
        let mut load = Served::new(record);
        operations.iter().for_each(|operation| load.add(operation));
        Coverage::of_load(record, load)
    }

    /// The coverage that the guards hold a run of this plan to.
    pub(crate) fn of_run(plan: &RunPlan, record: &Record, load: Served) -> Option<Coverage> {
        Coverage::of_load(record, load).map(|all| Coverage { stretched: plan.stretched_share(), ..all })
    }

    pub(crate) fn of_load(record: &Record, load: Served) -> Option<Coverage> {
        if record.planned.is_empty() {
            return None;
        }
        let by_design = record.refuses_by_design.is_some();
        let time = record.load_end_ns.saturating_sub(record.load_start_ns) as f64;
        let served = |stint: &Stint| 1.0 - share(stint.unserved_ns as f64, time);
        let client = |stint: &Stint| {
            let refused = if by_design { 0 } else { stint.refused };
            let asked = stint.ok + refused + stint.unanswered;
            let of_operations = if asked == 0 { 1.0 } else { share(stint.ok as f64, asked as f64) };
            of_operations.min(served(stint))
        };
        let clients: Vec<f64> = record.clients.iter().map(client).collect();
        let mean = record.clients.iter().map(served).sum::<f64>() / record.clients.len().max(1) as f64;
        let mut by_operation: Map<String, Part> = Map::new();
        for (kind, planned) in &record.planned {
            // A client that waits in vain asks nothing meanwhile.
            let planned =
                if record.closed_loop && mean > 0.0 { (*planned as f64 / mean) as u64 } else { *planned };
            by_operation.insert(kind.clone(), Part { planned, ..Part::default() });
        }
        for (kind, [_, ok, refused]) in &load.counts {
            let part = by_operation.entry(kind.clone()).or_default();
            (part.ok, part.refused) = (*ok, *refused);
        }
        let mut all = Part::default();
        let answered = |part: &Part, conflicts: u64| {
            let refused = if by_design { part.refused } else { conflicts.min(part.refused) };
            share(part.ok as f64, part.possible.saturating_sub(refused) as f64)
        };
        for (kind, part) in &mut by_operation {
            let asked = load.counts.get(kind).map_or(0, |[asked, ..]| *asked) as f64;
            let possible = if mean > 0.0 && asked > 0.0 { (asked / mean) as u64 } else { part.planned };
            // Waiting is measured, not planned: a little less is all.
            part.possible = if possible * 10 < part.planned * 9 { possible } else { part.planned };
            part.answered = answered(part, record.conflicts.get(kind).copied().unwrap_or(0));
            all.planned += part.planned;
            all.possible += part.possible;
            all.ok += part.ok;
            all.refused += part.refused;
        }
        let conflicts = record.conflicts.values().sum();
        all.answered = answered(&all, conflicts);
        let refuses_by_design = record.refuses_by_design.clone();
        let writing_txns = load.writing_txns;
        let outage = load.outage(record, all.planned);
        Some(Coverage {
            all,
            by_operation,
            clients,
            refuses_by_design,
            outage,
            stretched: 0.0,
            writing_txns,
            conflicts,
        })
    }

    /// Why so little was tested that a pass would mean nothing; empty if enough was.
    pub fn too_little(&self) -> Vec<String> {
        self.guards().into_iter().map(|guard| guard.message).collect()
    }

    /// The same as guards.
    pub(crate) fn guards(&self) -> Vec<Guard> {
        let mut reasons = Vec::new();
        let enough = ENOUGH * (1.0 - self.stretched);
        let demand = |what: &str, part: &Part| {
            let shown = part.words(what);
            if part.answered < enough {
                return Some(format!("{shown}; a pass needs {}", percent(enough)));
            }
            let succeeded = share(part.ok as f64, part.planned as f64);
            (succeeded < ENOUGH_AT_LEAST).then(|| {
                format!(
                    "{} of the {} planned {what} succeeded; a pass needs {}, however slow the system is, and \
                     whatever it refuses by design",
                    percent(succeeded),
                    part.planned,
                    percent(ENOUGH_AT_LEAST)
                )
            })
        };
        match demand("operations", &self.all) {
            Some(reason) => reasons.push(Guard::new(GuardKind::LowCoverage, reason)),
            None => reasons.extend(self.by_operation.iter().filter_map(|(kind, part)| {
                let reason = demand(&format!("`{kind}` operations"), part)?;
                Some(Guard::new(GuardKind::LowCoverage, reason).of_operation(kind))
            })),
        }
        // Conflicts abort writing transactions, so only the floor applies to them.
        let (sent, ok) = self.writing_txns;
        if reasons.is_empty() && (ok as f64) < ENOUGH_AT_LEAST * sent as f64 {
            let least = percent(ENOUGH_AT_LEAST);
            let reason = format!("{ok} of the {sent} writing transactions succeeded; a pass needs {least}");
            reasons.push(Guard::new(GuardKind::LowCoverage, reason).of_operation(Op::WRITING_TXN));
        }
        if self.outage > LONGEST_OUTAGE {
            let (outage, most) = (percent(self.outage), percent(LONGEST_OUTAGE));
            let reason = format!("no operation succeeded during {outage} of the load; a pass allows {most}");
            reasons.push(Guard::new(GuardKind::LongOutage, reason));
        }
        let alone: Vec<String> = (0..self.clients.len())
            .filter(|client| self.clients[*client] < ENOUGH_FOR_A_CLIENT)
            .map(|client| client.to_string())
            .collect();
        if !alone.is_empty() {
            let clients = if alone.len() == 1 { "client" } else { "clients" };
            let reason = format!(
                "{} of {} clients were hardly ever served ({clients} {}): each needs responses to {} of \
                 its requests, and for {} of the time",
                alone.len(),
                self.clients.len(),
                alone.join(", "),
                percent(ENOUGH_FOR_A_CLIENT),
                percent(ENOUGH_FOR_A_CLIENT)
            );
            reasons.push(Guard::new(GuardKind::ClientsUnserved, reason));
        }
        reasons
    }

    /// One or two sentences for reports.
    pub fn words(&self) -> String {
        let kinds: Vec<String> = self
            .by_operation
            .iter()
            .filter(|_| self.by_operation.len() > 1)
            .map(|(kind, part)| format!("{kind} {}", percent(part.answered)))
            .collect();
        let kinds = if kinds.is_empty() { String::new() } else { format!(" ({})", kinds.join(", ")) };
        let mut words = format!("{}{kinds}", self.all.words("operations"));
        if let Some(least) = self.clients.iter().copied().reduce(f64::min) {
            words += &format!("; every client succeeded at least {} of the time", percent(least));
        }
        if let (Some(why), true) = (&self.refuses_by_design, self.all.refused > 0) {
            words += &format!("; {} refused by design: {why}", self.all.refused);
        } else if self.conflicts > 0 {
            words += &format!("; {} failed in conflicts, and are not counted", self.conflicts);
        }
        words
    }
}

impl Part {
    fn words(&self, what: &str) -> String {
        let succeeded = format!("{} of the {} ", percent(self.answered), self.possible);
        match self.possible < self.planned {
            true => {
                format!("{succeeded}{what} succeeded that there was time for; {} were planned", self.planned)
            }
            false => format!("{succeeded}planned {what} succeeded"),
        }
    }
}

/// A share as people read it, rounded down so that what is not all is never "100 %".
fn percent(share: f64) -> String {
    let tenths = (share * 1000.0 + 1e-6).floor();
    if tenths % 10.0 == 0.0 { format!("{} %", tenths / 10.0) } else { format!("{:.1} %", tenths / 10.0) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    fn coverage(planned: u64, ok: u64, refused: u64, clients: &[Stint], by_design: bool) -> Coverage {
        let record = Record {
            planned: [("read".to_owned(), planned)].into(),
            clients: clients.to_vec(),
            load_end_ns: 10 * SECOND,
            refuses_by_design: by_design.then(|| "followers refuse".to_owned()),
            ..Record::default()
        };
        let mut coverage = Coverage::of(&record, &[]).unwrap();
        let part = Part { planned, possible: planned, ok, refused, answered: 0.0 };
        let counted = planned - if by_design { refused } else { 0 };
        coverage.all = Part { answered: share(ok as f64, counted as f64), ..part };
        coverage.by_operation.insert("read".to_owned(), coverage.all);
        coverage
    }

    fn stint(ok: u64, unanswered: u64, unserved_s: u64) -> Stint {
        Stint { ok, unanswered, refused: 0, unserved_ns: unserved_s * SECOND }
    }

    #[test]
    fn enough_of_what_was_planned_must_succeed() {
        assert_eq!(coverage(1000, 400, 0, &[], false).too_little(), Vec::<String>::new());
        let reasons = coverage(1000, 399, 0, &[], false).too_little();
        assert_eq!(reasons, ["39.9 % of the 1000 planned operations succeeded; a pass needs 40 %"]);
        let stretched =
            |ok| Coverage { stretched: 0.25, ..coverage(1000, ok, 0, &[], false) }.too_little().len();
        assert_eq!((stretched(301), stretched(299)), (0, 1));
    }

    #[test]
    fn refusals_by_design_are_forgiven_as_long_as_enough_succeeded() {
        assert_eq!(coverage(1000, 230, 770, &[], false).too_little().len(), 1);
        assert_eq!(coverage(1000, 230, 770, &[], true).too_little(), Vec::<String>::new());
        let reasons = coverage(1000, 99, 901, &[], true).too_little();
        assert!(reasons[0].contains("9.9 % of the 1000 planned"), "{reasons:?}");
    }

    #[test]
    fn conflicts_are_forgiven_but_other_failures_are_not() {
        let reasons = |conflicts: u64| {
            let (planned, conflicts) =
                ([("txn".to_owned(), 1000)].into(), [("txn".to_owned(), conflicts)].into());
            let record = Record { planned, conflicts, load_end_ns: SECOND, ..Record::default() };
            let mut load = Served::new(&record);
            load.counts.insert("txn".to_owned(), [1000, 200, 800]);
            Coverage::of_load(&record, load).unwrap().too_little().len()
        };
        assert_eq!([800, 500, 499].map(reasons), [0, 0, 1]);
    }

    #[test]
    fn reading_transactions_do_not_make_up_for_writing_ones() {
        let with =
            |ok| Coverage { writing_txns: (400, ok), ..coverage(1000, 640, 0, &[], false) }.too_little();
        assert_eq!(with(40), [""; 0]);
        assert_eq!(with(39), ["39 of the 400 writing transactions succeeded; a pass needs 10 %"]);
    }

    #[test]
    fn a_slow_system_is_held_against_what_was_possible() {
        let operation = |id: usize, ok: bool| Operation {
            id,
            process: 0,
            op: checkers::Op::Read { key: checkers::Value::Nil, mode: checkers::ReadMode::Default },
            outcome: if ok { OpOutcome::Ok(checkers::Ret::Done) } else { OpOutcome::Info },
            call: 0,
            ret: None,
            call_index: 0,
            ret_index: None,
            meta: checkers::Meta::default(),
        };
        // Of ten seconds the clients waited two in vain.
        let judge = |planned: u64, ok: usize, unanswered: usize| {
            let record = Record {
                planned: [("read".to_owned(), planned)].into(),
                clients: vec![stint(ok as u64, unanswered as u64, 2)],
                load_end_ns: 10 * SECOND,
                ..Record::default()
            };
            let operations: Vec<Operation> = (0..ok + unanswered).map(|id| operation(id, id < ok)).collect();
            let coverage = Coverage::of(&record, &operations).unwrap();
            (coverage.all.possible, coverage.too_little().len())
        };
        assert_eq!(judge(1000, 300, 20), (400, 0));
        // So slow that little was tested.
        assert_eq!(judge(1000, 90, 2), (115, 1));
        assert_eq!(judge(1000, 990, 10), (1000, 0));
    }

    #[test]
    fn a_client_needs_answers_and_time() {
        let clients = [stint(100, 0, 0), stint(0, 10, 9), stint(100, 0, 10), stint(0, 3, 1), stint(0, 0, 0)];
        let coverage = coverage(1000, 900, 0, &clients, false);
        assert_eq!(coverage.clients, [1.0, 0.0, 0.0, 0.0, 1.0]);
        let reasons = coverage.too_little();
        assert!(
            reasons[0].starts_with("3 of 5 clients were hardly ever served (clients 1, 2, 3)"),
            "{reasons:?}"
        );
    }

    #[test]
    fn a_closed_loop_plans_for_the_time_in_which_it_waited_in_vain() {
        let record = Record {
            planned: [("read".to_owned(), 100)].into(),
            clients: vec![stint(100, 0, 8)],
            load_end_ns: 10 * SECOND,
            closed_loop: true,
            ..Record::default()
        };
        assert_eq!(Coverage::of(&record, &[]).unwrap().all.planned, 500);
    }

    #[test]
    fn what_is_not_all_is_not_called_all() {
        assert_eq!([0.9999, 1.0, 0.5, 0.1234].map(percent), ["99.9 %", "100 %", "50 %", "12.3 %"]);
    }
}
