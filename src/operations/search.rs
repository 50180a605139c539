//! Searches for an order of some operations of one key, of which only some are required.
//!
//! An operation that is not required may take effect, within its interval and with its result, or be
//! skipped. So if there is no order, there is none for any set between the required ones and all.

use super::{Declared, model::weight, normalized};
use checkers::{Budget, Op, OpOutcome, Operation, Ret};
use serde_json::Value as Json;
use std::collections::HashMap;

/// Effort is counted in looks at an operation. An evaluation of the model costs this many, and more
/// for large values, which also bounds the memory.
const EVALUATION: usize = 20;

/// The end of an operation that may take effect at any later time.
const OPEN: u64 = u64::MAX;

pub(super) fn result(operation: &Operation) -> Option<&Json> {
    match &operation.outcome {
        OpOutcome::Ok(Ret::Custom(result)) => Some(result),
        _ => None,
    }
}

/// Whether it succeeded no later than `last`.
pub(super) fn has_returned(operation: &Operation, last: &Operation) -> bool {
    matches!(operation.outcome, OpOutcome::Ok(_))
        && (operation.ret, operation.ret_index) <= (last.ret, last.ret_index)
}

struct Call<'a> {
    op: &'a Op,
    /// The same for equal operations.
    class: usize,
    /// An index of `Search::values`.
    result: Option<usize>,
    start: u64,
    end: u64,
    /// Of an open call, the previous one that is interchangeable with it, and goes first.
    twin: Option<usize>,
    /// The latest end of the calls up to this one that are not open.
    reach: u64,
}

/// One operation of an order.
#[derive(Clone, Copy)]
pub(super) struct Step {
    /// Its index among the operations of the search.
    pub(super) at: usize,
    pub(super) changes_state: bool,
}

pub(super) enum Outcome {
    /// One of the shortest.
    Order(Vec<Step>),
    Impossible,
    TooHard,
}

/// Where a partial order has led, apart from the open calls that it has used.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Position {
    state: usize,
    /// The latest start of a call in the order. Calls that ended earlier can no longer follow.
    now: u64,
    /// The calls in the order that have not ended by `now`, sorted.
    running: Vec<usize>,
}

#[derive(Clone, Default)]
struct Node {
    position: Position,
    open: Vec<usize>,
    /// How many required calls it lacks.
    missing: usize,
    from: Option<(usize, Step)>,
}

/// What an operation returns in a state, if that is declared, and the next state.
type Transition = (Option<usize>, usize);

pub(super) struct Search<'a> {
    declared: &'a Declared,
    budget: &'a Budget,
    calls: Vec<Call<'a>>,
    /// States and results. The first is the state at the start.
    values: Vec<Json>,
    indexes: HashMap<Json, usize>,
    /// By state and class. `None` if an expression fails there.
    transitions: HashMap<(usize, usize), Option<Transition>>,
    /// The effort so far.
    pub(super) spent: usize,
}

impl<'a> Search<'a> {
    /// `operations` are in the order of their invocation. Those that had not returned when `last` did
    /// are open, and must not be required.
    pub(super) fn new(
        declared: &'a Declared,
        start: &Json,
        operations: &[&'a Operation],
        last: &Operation,
        budget: &'a Budget,
    ) -> Self {
        let (calls, values, indexes, transitions) = Default::default();
        let mut search = Search { declared, budget, calls, values, indexes, transitions, spent: 0 };
        search.intern(normalized(start));
        let (mut classes, mut twins, mut reach) = (HashMap::new(), HashMap::new(), 0);
        for (at, o) in operations.iter().enumerate() {
            let class = *classes.entry(&o.op).or_insert(at);
            let result = result(o).map(|result| search.intern(normalized(result)));
            let end = o.ret.filter(|_| has_returned(o, last));
            let twin = if end.is_none() { twins.insert((class, result), at) } else { None };
            reach = reach.max(end.unwrap_or(0));
            let end = end.unwrap_or(OPEN);
            search.calls.push(Call { op: &o.op, class, result, start: o.call, end, twin, reach });
        }
        search
    }

    fn intern(&mut self, value: Json) -> usize {
        *self.indexes.entry(value).or_insert_with_key(|value| {
            self.values.push(value.clone());
            self.values.len() - 1
        })
    }

    /// The state after a call, unless it would have had another result.
    fn step(&mut self, state: usize, at: usize) -> Option<usize> {
        let Call { op, class, result, .. } = self.calls[at];
        if !self.transitions.contains_key(&(state, class)) {
            let before = &self.values[state];
            self.spent += EVALUATION + weight(before) / 16;
            let both = self.declared.returns(before, op).ok().zip(self.declared.next(before, op).ok());
            let both = both.map(|(returns, next)| (returns.map(|it| self.intern(it)), self.intern(next)));
            self.transitions.insert((state, class), both);
        }
        let (returns, next) = self.transitions[&(state, class)]?;
        returns.zip(result).is_none_or(|(returns, result)| returns == result).then_some(next)
    }

    /// Searches breadth first, until the effort of all searches together reaches `limit`.
    pub(super) fn order(&mut self, required: &[bool], limit: usize) -> Outcome {
        let missing = required.iter().filter(|required| **required).count();
        if missing == 0 {
            return Outcome::Order(Vec::new());
        }
        self.spent += required.len();
        let open: Vec<usize> = (0..self.calls.len()).filter(|at| self.calls[*at].end == OPEN).collect();
        let mut nodes = vec![Node { missing, ..Node::default() }];
        let mut seen = HashMap::from([(Position::default(), vec![0])]);
        let mut parent = 0;
        while let Some(node) = nodes.get(parent).cloned() {
            if self.spent > limit || self.budget.is_cancelled() {
                return Outcome::TooHard;
            }
            for at in self.candidates(&node, &open, required) {
                let Some(state) = self.step(node.position.state, at) else { continue };
                let step = Step { at, changes_state: state != node.position.state };
                if !required[at] && !step.changes_state {
                    continue;
                }
                let missing = node.missing - usize::from(required[at]);
                let child = Node { missing, from: Some((parent, step)), ..self.after(&node, at, state) };
                if missing == 0 {
                    let path = std::iter::successors(child.from, |(parent, _)| nodes[*parent].from);
                    let mut order: Vec<Step> = path.map(|(_, step)| step).collect();
                    order.reverse();
                    return Outcome::Order(order);
                }
                // A node that has used fewer open calls to get here can do all that this one can.
                let rivals = seen.entry(child.position.clone()).or_default();
                self.spent += 2 + rivals.len() + child.open.len() + child.position.running.len();
                if !rivals.iter().any(|rival| nodes[*rival].open.iter().all(|at| child.open.contains(at))) {
                    rivals.push(nodes.len());
                    nodes.push(child);
                }
            }
            parent += 1;
        }
        Outcome::Impossible
    }

    /// The calls that real time allows next.
    fn candidates(&mut self, node: &Node, open: &[usize], required: &[bool]) -> Vec<usize> {
        let Position { now, running, .. } = &node.position;
        let first = self.calls.partition_point(|call| call.reach < *now);
        let (mut all, mut deadline) = (Vec::new(), OPEN);
        for at in open.iter().copied().take_while(|at| *at < first).chain(first..self.calls.len()) {
            let call = &self.calls[at];
            self.spent += 1;
            if call.start > deadline {
                break;
            }
            let is_used = running.contains(&at) || node.open.contains(&at);
            if call.end >= *now && !is_used && call.twin.is_none_or(|twin| node.open.contains(&twin)) {
                deadline = if required[at] { deadline.min(call.end) } else { deadline };
                all.push(at);
            }
        }
        all
    }

    fn after(&self, node: &Node, at: usize, state: usize) -> Node {
        let (mut open, mut running) = (node.open.clone(), node.position.running.clone());
        let now = node.position.now.max(self.calls[at].start);
        let used = if self.calls[at].end == OPEN { &mut open } else { &mut running };
        used.insert(used.partition_point(|other| *other < at), at);
        running.retain(|at| self.calls[*at].end >= now);
        Node { position: Position { state, now, running }, open, ..Node::default() }
    }

    /// Up to `most` results of one required call with which there is an order, if there is none with its own.
    /// `None` if that is too hard to tell.
    pub(super) fn allowed_results(
        mut self,
        at: usize,
        required: &[bool],
        most: usize,
        limit: usize,
    ) -> Option<Vec<Json>> {
        // This tries the call in every state in which it can take effect.
        let Outcome::Impossible = self.order(required, limit) else { return None };
        let tried = self.transitions.iter().filter(|((_, class), _)| *class == self.calls[at].class);
        let mut results: Vec<usize> = tried.filter_map(|(_, transition)| (*transition)?.0).collect();
        results.sort_unstable();
        results.dedup();
        let mut allowed = Vec::new();
        for result in results {
            if allowed.len() == most {
                break;
            }
            self.calls[at].result = Some(result);
            match self.order(required, limit) {
                Outcome::Order(_) => allowed.push(self.values[result].clone()),
                Outcome::Impossible => {}
                Outcome::TooHard => return None,
            }
        }
        Some(allowed)
    }
}
