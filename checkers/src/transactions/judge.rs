//! From transactions to everything that is wrong with them: infer, connect, search.
//!
//! ```text
//! Transactions ── by key, in parallel ──> edges, findings
//!       edges ──> Graph ──> suspects ──> one component after the other, in parallel ──> cycles
//! ```
//!
//! No verdict: which of it a model forbids is said in `verdict`.

use rayon::prelude::*;
use serde_json::{Map, json};

use super::{
    Options, atomic,
    components::{Level, Suspects, suspects},
    cycles::{Class, Cycle},
    graph::{Edge, Graph, touching},
    input::{Datatype, Transactions, TxnOutcome},
    keys::{Inference, KeyIndex, Learned},
    list_append::ListAppend,
    models::{ConsistencyModel, Phenomenon},
    orders::{self, Answer, Demand},
    rw_register::{KeyAssumptions, RwRegister},
    search::Search,
    writers::NONE,
};
use crate::Budget;

/// A cycle, what it is, and how large the component is that it lies in.
#[derive(Clone, Debug)]
pub(super) struct FoundCycle {
    pub(super) phenomenon: Phenomenon,
    pub(super) cycle: Cycle,
    pub(super) component: usize,
}

/// All that was found.
pub(super) struct Found {
    /// What was assumed of keys.
    pub(super) keys: KeyAssumptions,
    /// What is found if keys are assumed to be as the claimed model makes them, where that is more:
    /// it speaks against this model only.
    pub(super) by_claim: Option<Box<Found>>,
    pub(super) learned: Learned,
    /// Whether there is an order of versions that keeps the claimed model.
    pub(super) order: Answer,
    /// The worst first, those of one kind in the order of their components.
    pub(super) cycles: Vec<FoundCycle>,
    /// What may be there and was not reached within the allowance.
    pub(super) undecided: Vec<Phenomenon>,
    pub(super) cancelled: bool,
    pub(super) stats: Map<String, serde_json::Value>,
}

/// The steps that are taken for an order of versions at least, and more for longer histories.
const ORDER_STEPS: u64 = 5_000_000;
/// How many transactions are listed as members of components.
const MEMBERS: usize = 200_000;
/// The steps that are shared out among the components, for each class.
const SHARED_STEPS: u64 = 200_000_000;
/// No component gets more than this of them, but a walk or more through all of it in any case.
const MOST_SHARED: u64 = 2_000_000;

impl Found {
    /// How many there are of each kind, sorted by kind.
    pub(super) fn counts(&self) -> Vec<(Phenomenon, usize)> {
        let mut counts: Vec<(Phenomenon, usize)> = self.learned.findings.counts().collect();
        for cycles in self.cycles.chunk_by(|a, b| a.phenomenon == b.phenomenon) {
            counts.push((cycles[0].phenomenon, cycles.len()));
        }
        counts.sort_unstable();
        counts
    }

    /// Whether nothing was found that the model forbids, and nothing may have been missed.
    fn is_innocent(&self, model: ConsistencyModel) -> bool {
        !self
            .counts()
            .iter()
            .map(|count| count.0)
            .chain(self.undecided.iter().copied())
            .any(|kind| model.forbids(kind))
    }
}

/// Finds all there is.
pub(super) fn judge(txns: &Transactions, index: &KeyIndex, options: &Options, budget: &Budget) -> Found {
    let model = options.consistency_model;
    let mut found = judge_claim(txns, index, options, budget);
    // Stronger models forbid the cycles that a fractured read is in.
    if model.forbids(Phenomenon::FracturedRead) && !model.forbids(Phenomenon::GSingle) {
        atomic::fractured(txns).into_iter().for_each(|finding| found.learned.findings.push(finding));
    }
    found
}

fn judge_claim(txns: &Transactions, index: &KeyIndex, options: &Options, budget: &Budget) -> Found {
    let model = options.consistency_model;
    let keys = options.keys.closed();
    let claimed = match txns.datatype {
        Datatype::ListAppend => keys,
        Datatype::RwRegister => keys.and(KeyAssumptions::of(model)),
    };
    // Where nothing is found with more edges, nothing is found with fewer.
    let mut strict = judge_by(txns, index, claimed, Some(model), vec![], budget);
    if strict.order == Answer::Unknown && keeps_more(txns, index, model, budget) {
        strict.order = Answer::Some;
    }
    let nothing = strict.counts().is_empty() && strict.undecided.is_empty() && strict.order == Answer::Some;
    if claimed == keys || nothing && strict.learned.cut_keys.is_empty() {
        return strict;
    }
    let mut found = judge_by(txns, index, keys, None, vec![], budget);
    let guilty = found.counts().iter().any(|(kind, _)| model.forbids(*kind));
    found.by_claim = (!guilty).then(|| Box::new(strict));
    found
}

/// Whether the history keeps a stronger model, as most systems do. That is easier to find: real
/// time tells most of the order.
fn keeps_more(txns: &Transactions, index: &KeyIndex, model: ConsistencyModel, budget: &Budget) -> bool {
    let stronger = Demand::strongest(model);
    if stronger == model {
        return false;
    }
    let found = judge_by(txns, index, KeyAssumptions::of(stronger), Some(stronger), vec![], budget);
    found.order == Answer::Some && found.is_innocent(stronger) && found.learned.cut_keys.is_empty()
}

/// Finds all there is in lists that have further dependencies.
pub(super) fn with_edges(
    txns: &Transactions,
    index: &KeyIndex,
    further: Vec<Edge>,
    budget: &Budget,
) -> Found {
    judge_by(txns, index, KeyAssumptions::default(), None, further, budget)
}

/// Finds all there is if keys are as assumed.
fn judge_by(
    txns: &Transactions,
    index: &KeyIndex,
    keys: KeyAssumptions,
    claim: Option<ConsistencyModel>,
    further: Vec<Edge>,
    budget: &Budget,
) -> Found {
    let mut pieces: Vec<Learned> = match txns.datatype {
        Datatype::ListAppend => learned(index.infer(|| ListAppend::new(txns, index)), |piece| piece.learned),
        Datatype::RwRegister => {
            learned(index.infer(|| RwRegister::new(txns, index, keys)), |piece| piece.learned)
        }
    };
    let mut edges: Vec<_> = pieces.iter_mut().map(|piece| std::mem::take(&mut piece.edges)).collect();
    edges.extend([touching(txns), further]);
    let mut all = Learned::default();
    for piece in pieces {
        all.crowds.extend(piece.crowds);
        all.findings.append(piece.findings);
        let read = all.readers.len() as u32;
        all.versions.extend(piece.versions.into_iter().map(|mut version| {
            version.readers.0 += read;
            version
        }));
        all.readers.extend(piece.readers);
        all.ambiguous.extend(piece.ambiguous);
        all.cut_keys.extend(piece.cut_keys);
    }
    let graph = Graph::new(txns.len(), edges, &all.crowds);
    let suspects = suspects(txns, &graph);
    let cut = suspects.iter().flat_map(|suspects| &suspects.cut);
    all.cut_keys.extend(cut.map(|crowd| all.crowds[*crowd].key));
    let mut found = Found {
        keys,
        by_claim: None,
        learned: all,
        order: Answer::Some,
        cycles: Vec::new(),
        undecided: Vec::new(),
        cancelled: budget.is_cancelled(),
        stats: Map::new(),
    };
    count(&mut found.stats, txns, &graph, suspects.as_ref());
    let no_cycle = suspects.is_none();
    if let Some(suspects) = suspects {
        search_levels(txns, &suspects, budget, &mut found);
    }
    if let Some(model) = claim
        && found.is_innocent(model)
    {
        found.order = order(txns, &graph, &found.learned, model, no_cycle, budget);
    }
    found
}

/// Whether versions of which the order is not known have one that keeps the model.
fn order(
    txns: &Transactions,
    graph: &Graph,
    learned: &Learned,
    model: ConsistencyModel,
    no_cycle: bool,
    budget: &Budget,
) -> Answer {
    let Some(demand) = Demand::of(model).filter(|_| !learned.versions.is_empty()) else {
        return Answer::Some;
    };
    let most = ORDER_STEPS + 8 * txns.mops.len() as u64;
    let search = |demand| orders::search(txns, graph, learned, demand, most, &|| budget.is_cancelled());
    // What most systems keep, whatever they claim: then the order is as good as known.
    let strict = Demand { snapshots: false, processes: true, realtime: true };
    let first = if no_cycle { search(strict) } else { Answer::Unknown };
    if first == Answer::Some || demand == strict { first } else { search(demand) }
}

fn learned<S: Inference>(pieces: Vec<S>, of: fn(S) -> Learned) -> Vec<Learned> {
    pieces.into_iter().map(of).collect()
}

fn count(
    stats: &mut Map<String, serde_json::Value>,
    txns: &Transactions,
    graph: &Graph,
    suspects: Option<&Suspects>,
) {
    let of = |outcome| txns.outcome.iter().filter(|o| **o == outcome).count();
    stats.insert("transactions".into(), txns.len().into());
    stats.insert("ok".into(), of(TxnOutcome::Ok).into());
    stats.insert("info".into(), of(TxnOutcome::Info).into());
    stats.insert("fail".into(), of(TxnOutcome::Fail).into());
    stats.insert("micro_operations".into(), txns.mops.len().into());
    stats.insert("keys".into(), txns.keys.len().into());
    let [ww, wr, rw, _] = graph.counts;
    stats.insert("edges".into(), json!({"ww": ww, "wr": wr, "rw": rw}));
    let sizes = |level: Level| suspects.map_or(0, |suspects| suspects.components[level as usize].len());
    let components = json!({
        "plain": sizes(Level::Plain), "process": sizes(Level::Process), "realtime": sizes(Level::Realtime),
    });
    stats.insert("components".into(), components);
    stats.insert("component_members".into(), members(txns, suspects));
}

/// The transactions of each component whose cycles need no order in time.
fn members(txns: &Transactions, suspects: Option<&Suspects>) -> serde_json::Value {
    let mut left = MEMBERS;
    let of = |suspects: &Suspects, component: &[u32]| -> Vec<usize> {
        component.iter().map(|node| txns.operation[suspects.nodes[*node as usize] as usize]).collect()
    };
    let Some(suspects) = suspects else { return json!([]) };
    let mut members = Vec::new();
    for component in &suspects.components[Level::Plain as usize] {
        if component.len() <= left {
            left -= component.len();
            members.push(of(suspects, component));
        }
    }
    json!(members)
}

/// Level by level, since what was found without the order in time need not be found again with it.
fn search_levels(txns: &Transactions, suspects: &Suspects, budget: &Budget, found: &mut Found) {
    let n = suspects.nodes.len();
    // By node, how many classes are worse than the worst that was found around it.
    let mut worse = vec![Class::ALL.len(); n];
    let mut place = vec![NONE; n];
    let mut steps = 0;
    for level in [Level::Plain, Level::Process, Level::Realtime] {
        let components = &suspects.components[level as usize];
        place.fill(NONE);
        for component in components {
            component.iter().enumerate().for_each(|(i, node)| place[*node as usize] = i as u32);
        }
        let shared = (SHARED_STEPS / components.len().max(1) as u64).min(MOST_SHARED);
        let results: Vec<InComponent> = components
            .par_iter()
            .map(|component| {
                let classes = match level {
                    Level::Plain => Class::ALL.len(),
                    _ => component.iter().map(|node| worse[*node as usize]).min().unwrap_or(0),
                };
                let worth_it = match level {
                    Level::Realtime => component.iter().any(|node| suspects.late[*node as usize]),
                    _ => true,
                };
                if classes == 0 || !worth_it {
                    return InComponent::default();
                }
                in_component(txns, suspects, component, &place, level, &Class::ALL[..classes], shared, budget)
            })
            .collect();
        for (component, result) in components.iter().zip(results) {
            steps += result.steps;
            found.cancelled |= result.cancelled;
            for phenomenon in result.undecided {
                if !found.undecided.contains(&phenomenon) {
                    found.undecided.push(phenomenon);
                }
            }
            for cycle in result.cycles {
                let (class, level) = cycle.classify();
                component
                    .iter()
                    .for_each(|node| worse[*node as usize] = worse[*node as usize].min(class as usize));
                found.cycles.push(FoundCycle {
                    phenomenon: class.phenomenon(level),
                    cycle: cycle.rotated(),
                    component: component.len(),
                });
            }
        }
    }
    found.cycles.sort_by_key(|cycle| cycle.phenomenon);
    found.stats.insert("steps".into(), steps.into());
}

#[derive(Default)]
struct InComponent {
    cycles: Vec<Cycle>,
    undecided: Vec<Phenomenon>,
    cancelled: bool,
    steps: u64,
}

#[allow(clippy::too_many_arguments)] // one call, and each is needed
fn in_component(
    txns: &Transactions,
    suspects: &Suspects,
    component: &[u32],
    place: &[u32],
    level: Level,
    classes: &[Class],
    shared: u64,
    budget: &Budget,
) -> InComponent {
    let part = suspects.part(txns, component, place);
    let mut search = Search::new(&part, level);
    let allowance = shared + 16 * (part.graph.edges() + part.nodes.len()) as u64;
    let mut result = InComponent::default();
    let stop = || budget.is_cancelled();
    for &class in classes {
        let found = search.shortest(class, allowance, &stop);
        match found.cycle {
            Some(cycle) => {
                let known = |c: &Cycle| c.classify() == cycle.classify();
                if !result.cycles.iter().any(known) {
                    result.cycles.push(cycle);
                }
            }
            None if found.cut => result.undecided.push(class.phenomenon(level)),
            None => {}
        }
    }
    if result.cycles.is_empty() && level == Level::Plain {
        result.cycles.extend(search.any());
    }
    result.cancelled = budget.is_cancelled();
    result.steps = search.steps;
    result
}
