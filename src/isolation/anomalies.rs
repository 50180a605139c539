//! The rows of the isolation table: what each anomaly means, what looks for it, and which models forbid it. Pure.

use crate::{
    adapter::exchange::Corruption,
    systems::sql::schedule::{LOST, NO_SERIAL_ORDER, OTV},
};
use checkers::{
    properties::MISSED_OWN_WRITE,
    transactions::{ConsistencyModel, PHENOMENA, Phenomenon, predicate},
};

/// Every model forbids these.
pub(super) const FLOOR: [&str; 2] = [LOST, MISSED_OWN_WRITE];

/// The anomalies that always have a row, with their usual names and their meanings.
pub(super) const USUAL: [(&str, &str, &str); 13] = [
    ("G0", "dirty write", "Two transactions overwrite each other's uncommitted writes"),
    ("G1a", "aborted read", "A transaction reads a write that is then rolled back"),
    ("G1b", "intermediate read", "A transaction reads a value that its writer then replaces"),
    ("G1c", "circular flow", "Two transactions each see the other's writes"),
    (OTV, "vanishing write", "A reader sees one write of a transaction, then misses another"),
    ("PMP", "phantom", "A row enters or leaves a WHERE clause within one transaction"),
    ("lost-update", "P4", "Two transactions read a row, and both overwrite it"),
    ("internal", "", "A read differs from what its transaction read and wrote before"),
    ("G-single", "read skew", "A transaction runs partly before another, and partly after it"),
    ("G-single-predicate", "", "Read skew in which a WHERE clause misses a row"),
    ("G-nonadjacent", "long fork", "Transactions disagree about the order of two others"),
    ("G2-item", "write skew", "Transactions each change a row that the other has read"),
    ("G2", "predicate write skew", "Transactions each add a row that the other's WHERE clause missed"),
];

const RARE: [(&str, &str); 11] = [
    (LOST, "A committed write is missing in the end"),
    (MISSED_OWN_WRITE, "A transaction does not see what it has written"),
    ("G-cursor", "A transaction reads a row, then overwrites a newer version"),
    ("G-nonadjacent-predicate", "G-nonadjacent in which a WHERE clause misses a row"),
    ("incompatible-order", "Transactions see histories of a row that cannot both be true"),
    ("duplicate-elements", "A write took effect twice"),
    ("wrong-row", "A statement returns a row that does not match, or was never written"),
    ("unique-violation", "Two rows have the same value in a unique column"),
    (NO_SERIAL_ORDER, "No order of a schedule's transactions gives its results"),
    (Corruption::REPORTED, "The server says that its data is damaged"),
    (Corruption::UNDECODABLE, "A read returns something that no statement wrote"),
];

/// The variants of a cycle that need an order in time, by the ends of their names.
const TIMED: [(&str, &str); 2] = [
    ("-process", "the order of a session's transactions counts"),
    ("-realtime", "the order in real time counts"),
];

/// In the order of the table's rows.
pub(super) fn all() -> impl Iterator<Item = &'static str> {
    let others =
        predicate::anomalies().chain([NO_SERIAL_ORDER, Corruption::REPORTED, Corruption::UNDECODABLE]);
    FLOOR.into_iter().chain(USUAL.iter().map(|it| it.0)).chain(others.filter(|name| !is_usual(name)))
}

pub(super) fn is_usual(name: &str) -> bool {
    USUAL.iter().any(|it| it.0 == name)
}

pub(super) fn meaning(name: &str) -> String {
    let own =
        USUAL.iter().map(|it| (it.0, it.2)).chain(RARE).find(|it| it.0 == name).map(|it| it.1.to_owned());
    let timed =
        || TIMED.iter().find_map(|(end, order)| Some(format!("{}, if {order}", name.strip_suffix(end)?)));
    let of_checker = || {
        let meaning = PHENOMENA.iter().find(|it| it.name == name)?.meaning;
        Some(meaning[..1].to_uppercase() + &meaning[1..])
    };
    own.or_else(timed).or_else(of_checker).unwrap_or_default()
}

pub(super) fn is_corruption(name: &str) -> bool {
    [Corruption::REPORTED, Corruption::UNDECODABLE].contains(&name)
}

/// Whether a workload's checker looks for it.
pub(super) fn is_sought(name: &str, has_predicates: bool) -> bool {
    use Phenomenon::{G2, G2Process, G2Realtime};
    is_corruption(name)
        || FLOOR.contains(&name)
        || match has_predicates {
            true => predicate::anomalies().any(|it| it == name),
            false => PHENOMENA
                .iter()
                .any(|it| it.name == name && ![G2, G2Process, G2Realtime].contains(&it.phenomenon)),
        }
}

pub(crate) fn forbids(model: ConsistencyModel, name: &str) -> bool {
    match name {
        OTV => {
            model.forbids(Phenomenon::GSingle)
                || "monotonic-atomic-view".parse().is_ok_and(|it| model.implies(it))
        }
        NO_SERIAL_ORDER => model.forbids(Phenomenon::G2),
        _ => predicate::forbids(model, name).unwrap_or(is_corruption(name) || FLOOR.contains(&name)),
    }
}
