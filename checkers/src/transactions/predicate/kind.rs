//! The anomalies of transactions with predicates, and the consistency models that forbid them.

use crate::transactions::{ConsistencyModel, PHENOMENA, Phenomenon};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// It shows in the rows that were returned.
    Item(Phenomenon),
    /// A cycle of this shape that has a predicate anti-dependency.
    Cycle(Phenomenon),
    /// Predicate-many-preceders (Bailis et al., VLDB 2013): a row enters or leaves a predicate between two
    /// statements of a transaction.
    Pmp,
    /// A statement returned a row that it could not have found in any state of the table.
    WrongRow,
    UniqueViolation,
}

const CYCLES: [(Phenomenon, &str); 9] = [
    (Phenomenon::GSingle, "G-single-predicate"),
    (Phenomenon::GSingleProcess, "G-single-predicate-process"),
    (Phenomenon::GSingleRealtime, "G-single-predicate-realtime"),
    (Phenomenon::GNonadjacent, "G-nonadjacent-predicate"),
    (Phenomenon::GNonadjacentProcess, "G-nonadjacent-predicate-process"),
    (Phenomenon::GNonadjacentRealtime, "G-nonadjacent-predicate-realtime"),
    (Phenomenon::G2Item, "G2"),
    (Phenomenon::G2ItemProcess, "G2-process"),
    (Phenomenon::G2ItemRealtime, "G2-realtime"),
];

impl Kind {
    fn all() -> impl Iterator<Item = Kind> {
        let items = PHENOMENA.iter().filter(|entry| CYCLES.iter().all(|(_, name)| *name != entry.name));
        let items = items.map(|entry| Kind::Item(entry.phenomenon));
        items.chain(CYCLES.map(|(shape, _)| Kind::Cycle(shape))).chain([
            Kind::Pmp,
            Kind::WrongRow,
            Kind::UniqueViolation,
        ])
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Item(phenomenon) => phenomenon.name(),
            Kind::Cycle(shape) => CYCLES.iter().find(|it| it.0 == shape).map_or(shape.name(), |it| it.1),
            Kind::Pmp => "PMP",
            Kind::WrongRow => "wrong-row",
            Kind::UniqueViolation => "unique-violation",
        }
    }

    pub(super) fn violates(self, model: ConsistencyModel) -> bool {
        // Repeatable read forbids the cycles of items, and allows phantoms.
        let covers_predicates = model.forbids(Phenomenon::G2) || !model.forbids(Phenomenon::G2Item);
        match self {
            Kind::Item(phenomenon) => model.forbids(phenomenon),
            Kind::Cycle(shape) => covers_predicates && model.forbids(shape),
            // One statement precedes the write that changed the matches, and the other follows it.
            Kind::Pmp => Kind::Cycle(Phenomenon::GSingle).violates(model),
            Kind::WrongRow | Kind::UniqueViolation => model.is_judged(),
        }
    }
}

/// The names of all anomalies of transactions, with and without predicates.
pub fn anomalies() -> impl Iterator<Item = &'static str> {
    Kind::all().map(Kind::name)
}

/// Whether a model forbids one of the [`anomalies`]. `None` for any other name.
pub fn forbids(model: ConsistencyModel, anomaly: &str) -> Option<bool> {
    Kind::all().find(|kind| kind.name() == anomaly).map(|kind| kind.violates(model))
}
