//! Explains anomalies by statements and rows. Their `details` have the fields of any anomaly of transactions.

use super::{
    ROWS_PER_KEY, Statement,
    absences::Absence,
    agreement::Contradiction,
    group::{Loaded, Step},
    kind::Kind,
};
use crate::{
    Anomaly,
    transactions::{Transactions, explain, judge::FoundCycle, reasons::Reasons},
};
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;

pub(super) struct Explainer<'a> {
    pub(super) loaded: &'a Loaded,
    pub(super) absences: &'a BTreeMap<(u32, u32), Absence>,
}

impl Explainer<'_> {
    pub(super) fn cycle(
        &self,
        lists: &Transactions,
        reasons: &mut Reasons<'_>,
        found: &FoundCycle,
    ) -> Anomaly {
        let name = Kind::Cycle(found.phenomenon).name().to_owned();
        let mut anomaly = Anomaly { name, ..explain::cycle(lists, reasons, found) };
        self.reword(&mut anomaly);
        anomaly
    }

    pub(super) fn contradiction(&self, lists: &Transactions, found: &Contradiction) -> Anomaly {
        let (mut txns, mut marked) = (Vec::new(), Vec::new());
        for (id, at) in &found.places {
            if !txns.contains(id) {
                txns.push(*id);
            }
            marked.push((txns.iter().position(|it| it == id), at));
        }
        let name = found.kind.name();
        let mut anomaly = Anomaly::new(
            name,
            format!("{name}, among the rows of key {}: {}", self.loaded.txn(txns[0]).key, found.words),
            txns.iter().map(|id| *id as usize),
        );
        anomaly.operations.sort_unstable();
        anomaly.details =
            json!({"cycle": false, "operation": txns[0], "nodes": explain::nodes_json(lists, &txns)});
        self.reword(&mut anomaly);
        anomaly.details["reads"] = json!(marked);
        anomaly
    }

    /// Replaces the reads and appends of an anomaly by the statements that they stand for.
    pub(super) fn reword(&self, anomaly: &mut Anomaly) {
        let (mut txns, mut picture) = (Vec::new(), String::new());
        for node in anomaly.details["nodes"].as_array_mut().into_iter().flatten() {
            let Some(id) = node["operation"].as_u64().map(|id| id as u32) else { continue };
            let txn = self.loaded.txn(id);
            let labels = Vec::from_iter(txn.steps.iter().map(label));
            txns.push(id);
            picture +=
                &format!("T{} = operation {id}, key {}: [{}]\n", txns.len(), txn.key, labels.join("; "));
            node["mops"] = labels.into();
        }
        anomaly.picture = Some(picture);
        anomaly.details["reads"] = json!([]);
        let Some(Json::Array(edges)) = anomaly.details.get_mut("edges") else { return };
        let mut clauses = Vec::new();
        for edge in edges {
            let [from, to] = ["from", "to"].map(|end| edge[end].as_u64().unwrap_or_default() as usize);
            self.reword_edge(edge, (from, to), &txns);
            clauses.push(format!(
                "T{} < T{}, because {}",
                from + 1,
                to + 1,
                edge["reason"].as_str().unwrap_or_default()
            ));
        }
        anomaly.message =
            format!("{}, a cycle of dependencies: {}: a contradiction", anomaly.name, clauses.join("; "));
    }

    /// `None` if the edge stays as it is, since it comes from the order in time.
    fn reword_edge(&self, edge: &mut Json, (from, to): (usize, usize), txns: &[u32]) -> Option<()> {
        let (a, b, name_a, name_b) = (*txns.get(from)?, *txns.get(to)?, from + 1, to + 1);
        let (key, kind) = (self.loaded.txn(a).key, edge["kind"].as_str()?.to_owned());
        let write =
            |number: i64| self.loaded.groups[&key].writes.get(&number).map(|((_, at), it)| (*at, *it));
        let Some(k) = edge["key"].as_i64().map(|row| row.saturating_sub(key * ROWS_PER_KEY)) else {
            let Absence { at, k, write: number } = *self.absences.get(&(a, b)).filter(|_| kind == "rw")?;
            let (read, (written, write)) = (self.loaded.txn(a).steps[at].statement, write(number)?);
            edge["reason"] = format!(
                "T{name_a}'s `{read}` did not find row {k}, which matches after T{name_b}'s `{write}`"
            )
            .into();
            (edge["predicate"], edge["read"], edge["write"]) = (true.into(), at.into(), written.into());
            return Some(());
        };
        let number = edge["values"].as_array()?.last()?.as_i64()?;
        let (written, write) = write(number)?;
        let read = |reader: u32, has_write: bool| {
            self.loaded.txn(reader).steps.iter().position(|step| {
                step.rows.iter().flatten().any(|row| row.k == k && row.writes.contains(&number) == has_write)
            })
        };
        let (reason, read) = match &*kind {
            "ww" => (format!("T{name_b}'s `{write}` replaced T{name_a}'s version of row {k}"), None),
            "wr" => (format!("T{name_b} found row {k} as it was after T{name_a}'s `{write}`"), read(b, true)),
            _ => (format!("T{name_a} found row {k} as it was before T{name_b}'s `{write}`"), read(a, false)),
        };
        (edge["reason"], edge["read"], edge["write"]) = (reason.into(), read.into(), written.into());
        Some(())
    }
}

/// A statement with its rows, each as the list of its writes: `select a sk=1 -> [4 9] [6]`.
fn label(Step { statement, rows }: &Step) -> String {
    match (statement, rows.as_deref()) {
        (Statement::Insert(..), _) | (_, None) => statement.to_string(),
        (_, Some([])) => format!("{statement} -> no row"),
        (_, Some(rows)) => {
            let lists = rows.iter().map(|row| format!(" {:?}", row.writes).replace(',', ""));
            format!("{statement} ->{}", String::from_iter(lists))
        }
    }
}
