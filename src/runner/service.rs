//! What the nodes have served so far: who answers reads and writes, since when, and how fast. Pure.

use super::{
    record::Stint,
    shares::Shares,
    traffic::{Fate, Traffic},
};
use std::collections::BTreeMap;
use workloads::Outcome;

const SECOND: u64 = 1_000_000_000;
/// An operation that begins this soon after it is due has not waited for a client.
const PROMPT: u64 = SECOND / 20;
/// How many latencies are kept.
const LATENCIES: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    Read,
    Write,
}

impl Access {
    pub(crate) fn plural(self) -> &'static str {
        if self == Access::Read { "reads" } else { "writes" }
    }
}

/// Reads or writes that a healthy system serves: at one node, by its index, or else at any.
pub(super) type Duty = (Access, Option<usize>);

/// What a load has shown about the rate that the system sustains.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Capacity {
    /// Answers per second in the best two seconds.
    pub(crate) peak: f64,
    /// The share of the operations that did not wait for a free client.
    pub(crate) prompt: f64,
    /// The share of the operations with an unknown outcome, for the kind that has most.
    pub(crate) unanswered: f64,
}

#[derive(Default)]
pub(crate) struct Service {
    /// The invocation times of the first and the last success.
    served: BTreeMap<Duty, (u64, u64)>,
    /// The invocation time of the last operation of the load that has certainly failed.
    pub(super) refused: BTreeMap<Access, u64>,
    /// The last error of each access at each node.
    errors: BTreeMap<(Access, usize), String>,
    pub(super) writes: u64,
    /// Kept during a load that has faults.
    pub(super) traffic: Option<Traffic>,
    /// Of all errors, and of unknown outcomes alone. Frequent refusals, as for a lack of funds, would hide a rise of those.
    pub(super) shares: [Shares; 2],
    pub(super) stuck_keys: super::stuck_keys::StuckKeys,
    /// How many operations of each kind have failed in a conflict.
    pub(super) conflicts: BTreeMap<String, u64>,
    /// Whether the last operation of the load was answered, and had not waited for a client.
    pub(super) is_prompt: bool,
    /// What became of each kind of operation of the load.
    kinds: BTreeMap<String, Stint>,
    /// How many of them began promptly.
    prompt: u64,
    /// Answers to the load, by second.
    answers: BTreeMap<u64, u32>,
    /// Those of the first successes.
    latencies: Vec<u64>,
    /// The steps after which the first success of each node matters, with their times.
    awaited: Vec<(usize, u64)>,
    /// For each node, when it first succeeded after each of those.
    returns: BTreeMap<usize, Vec<u64>>,
}

impl Service {
    /// `node` is `None` if the client may have turned to another.
    pub(super) fn succeeded(&mut self, access: Access, node: Option<usize>, call: u64, ret: u64) {
        for duty in [(access, None), (access, node)] {
            let (_, last) = self.served.entry(duty).or_insert((call, call));
            *last = call.max(*last);
        }
        if let Some(node) = node.filter(|_| !self.awaited.is_empty()) {
            let returns = self.returns.entry(node).or_default();
            returns.resize(self.awaited.partition_point(|(_, since)| *since <= call).max(returns.len()), ret);
        }
        self.writes += u64::from(access == Access::Write);
        self.latencies.extend((self.latencies.len() < LATENCIES).then(|| ret.saturating_sub(call)));
    }

    pub(super) fn count_share(
        &mut self,
        operation: (&str, Access),
        node: usize,
        call: u64,
        (outcome, fate): (&Outcome, Fate),
    ) {
        let [errors, unknown] = &mut self.shares;
        errors.count(operation, node, call, fate);
        unknown.count(
            operation,
            node,
            call,
            if matches!(outcome, Outcome::Fail(_)) { Fate::Declined } else { fate },
        );
    }

    pub(super) fn await_returns(&mut self, step: usize, now: u64) {
        self.awaited.push((step, now));
    }

    /// Each awaited step, with a node and the time of that node's first success since.
    pub(super) fn returns(&self) -> impl Iterator<Item = (usize, usize, u64)> {
        self.returns.iter().flat_map(|(node, times)| {
            self.awaited.iter().zip(times).map(|((step, _), ns)| (*step, *node, *ns))
        })
    }

    pub(super) fn failed(&mut self, access: Access, node: usize, error: String) {
        self.errors.insert((access, node), error);
    }

    /// Counts an operation of the load, which waited so long for a client and ended at `ret`.
    pub(super) fn count(&mut self, kind: &str, outcome: &Outcome, waited: u64, ret: u64) {
        let counts = match self.kinds.get_mut(kind) {
            Some(counts) => counts,
            None => self.kinds.entry(kind.to_owned()).or_default(),
        };
        *match outcome {
            Outcome::Ok(..) => &mut counts.ok,
            Outcome::Fail(_) => &mut counts.refused,
            Outcome::Info(_) => &mut counts.unanswered,
        } += 1;
        let is_answered = !matches!(outcome, Outcome::Info(_));
        self.is_prompt = waited < PROMPT && is_answered;
        self.prompt += u64::from(waited < PROMPT);
        *self.answers.entry(ret / SECOND).or_default() += u32::from(is_answered);
    }

    fn asked(&self) -> u64 {
        self.kinds.values().map(asked).sum()
    }

    /// The share of the `planned` operations, or else of those asked, that succeeded, for the kind that fares worst.
    pub(super) fn least_served(&self, planned: Option<f64>) -> f64 {
        let shares = self.kinds.values().map(|counts| counts.ok as f64 / asked(counts) as f64);
        shares.fold(1.0, f64::min) * planned.map_or(1.0, |planned| (self.asked() as f64 / planned).min(1.0))
    }

    /// What worked before some time. Only what each of the `nodes` served is demanded of each:
    /// otherwise it depends on a role, which may move.
    pub(super) fn duties(&self, nodes: usize, before: u64) -> Vec<Duty> {
        let worked = |duty: &Duty| self.served.get(duty).is_some_and(|(first, _)| *first < before);
        let of = |access: Access| {
            let each: Vec<Duty> = (0..nodes).map(|node| (access, Some(node))).collect();
            if each.iter().all(worked) { each } else { Vec::from_iter(Some((access, None)).filter(worked)) }
        };
        [Access::Read, Access::Write].into_iter().flat_map(of).collect()
    }

    /// When the last operation was invoked that met a duty.
    pub(super) fn last(&self, duty: Duty) -> u64 {
        self.served.get(&duty).map_or(0, |(_, last)| *last)
    }

    /// Whether each access of these duties has succeeded since the heal, or was refused after the nodes were up. Such a
    /// refusal may be by design, as for a sold-out product.
    pub(super) fn answers(&self, duties: &[Duty], healed: u64, is_up: u64) -> bool {
        duties.iter().all(|(access, _)| {
            self.last((*access, None)) >= healed || self.refused.get(access) >= Some(&is_up)
        })
    }

    /// The duties that no operation since some time has met.
    pub(super) fn unmet(&self, duties: &[Duty], since: u64) -> Vec<Duty> {
        duties.iter().copied().filter(|duty| self.last(*duty) < since).collect()
    }

    /// The last errors at the nodes of these duties.
    pub(super) fn errors(&self, duties: &[Duty]) -> Vec<String> {
        let is_of = |(access, node): (Access, usize)| {
            duties.contains(&(access, Some(node))) || duties.contains(&(access, None))
        };
        let mut all =
            Vec::from_iter(self.errors.iter().filter(|(of, _)| is_of(**of)).map(|(_, why)| why.clone()));
        all.sort();
        all.dedup();
        all
    }

    /// How long the system may need to work off the requests that clients have given up, in nanoseconds.
    pub(super) fn backlog(&self) -> u64 {
        let mut latencies = self.latencies.clone();
        latencies.sort_unstable();
        let unanswered = self.kinds.values().map(|counts| counts.unanswered).sum();
        latencies.get(latencies.len() / 2).map_or(0, |median| median.saturating_mul(unanswered))
    }

    pub(super) fn capacity(&self) -> Option<Capacity> {
        let with_next = |(second, count): (&u64, &u32)| count + self.answers.get(&(second + 1)).unwrap_or(&0);
        let unanswered = self.kinds.values().map(|counts| counts.unanswered as f64 / asked(counts) as f64);
        (self.asked() > 0).then(|| Capacity {
            peak: f64::from(self.answers.iter().map(with_next).max().unwrap_or(0)) / 2.0,
            prompt: self.prompt as f64 / self.asked() as f64,
            unanswered: unanswered.fold(0.0, f64::max),
        })
    }
}

fn asked(counts: &Stint) -> u64 {
    counts.ok + counts.refused + counts.unanswered
}

#[cfg(test)]
mod tests {
    use super::{Access::*, *};

    #[test]
    fn a_node_owes_only_what_all_nodes_served_before_the_faults() {
        let mut service = Service::default();
        for (access, node, at) in [(Read, 0, 1), (Read, 1, 2), (Write, 0, 3), (Write, 1, 20), (Read, 1, 21)] {
            service.succeeded(access, Some(node), at, at);
        }
        let duties = service.duties(2, 10);
        assert_eq!(duties, [(Read, Some(0)), (Read, Some(1)), (Write, None)]);
        assert_eq!(service.unmet(&duties, 15), [(Read, Some(0))]);
        assert_eq!(service.duties(2, 2), [(Read, None)]);
    }

    #[test]
    fn a_node_that_only_serves_reads_does_not_answer_yet() {
        let (mut service, duties) = (Service::default(), [(Read, Some(0)), (Write, Some(0))]);
        service.succeeded(Write, Some(0), 1, 1);
        service.succeeded(Read, Some(0), 20, 20);
        service.refused.insert(Write, 15);
        assert!(!service.answers(&duties, 10, 20) && service.answers(&duties, 10, 15));
        service.succeeded(Write, None, 30, 30);
        assert!(service.answers(&duties, 10, 20));
    }

    #[test]
    fn frequent_refusals_do_not_hide_a_rise_of_unknown_outcomes() {
        let mut service = Service::default();
        let served = (Outcome::ok(checkers::Ret::Done), Fate::Succeeded);
        let [refused, unknown] = [Outcome::Fail, Outcome::Info].map(|it| (it(String::new()), Fate::Failed));
        for (at, (outcome, fate)) in (0..60).zip([&served, &refused].into_iter().cycle()) {
            service.count_share(("transfer", Write), 0, at, (outcome, *fate));
        }
        service.shares.iter_mut().for_each(Shares::on_fault);
        for (at, (outcome, fate)) in (60..240).zip([&served, &refused, &unknown].into_iter().cycle()) {
            service.count_share(("transfer", Write), 0, at, (outcome, *fate));
        }
        let is_raised = |it: &Shares| {
            it.series("transfer", crate::runner::shares::Place::AllNodes, 60)[0].raised().is_some()
        };
        assert_eq!(service.shares.each_ref().map(is_raised), [false, true]);
    }

    #[test]
    fn a_slow_start_does_not_lower_the_peak() {
        let mut service = Service::default();
        (0..50).for_each(|_| service.count("write", &Outcome::Info(String::new()), SECOND, 0));
        (0..200).for_each(|at| {
            service.count("write", &Outcome::ok(checkers::Ret::Done), 0, 15 * SECOND + at * SECOND / 100)
        });
        assert_eq!(service.capacity(), Some(Capacity { peak: 100.0, prompt: 0.8, unanswered: 0.2 }));
        assert_eq!(service.least_served(Some(500.0)), 0.4);
    }
}
