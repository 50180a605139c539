//! What the schedules and the workloads have shown about one isolation level, and its verdict. Pure.

use super::{Guarantee, Load, anomalies};
use crate::{
    analysis::{durability, finding::ranked, integrity, judge::Results},
    report::link,
    systems::sql::{Isolation, schedule},
};
use checkers::{
    Anomaly, Validity, Verdict,
    transactions::{ConsistencyModel, predicate},
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The well-known models, from the strongest down. The checker's lattice has more, which JSON lists as `may_hold`.
pub(super) const LADDER: [&str; 8] = [
    "strict-serializable",
    "serializable",
    "snapshot-isolation",
    "repeatable-read",
    "consistent-view",
    "cursor-stability",
    "read-committed",
    "read-uncommitted",
];

/// A workload with its results, or with the reason why it has none.
pub(crate) type Run = (Load, Result<Results, String>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) enum Cell {
    #[serde(rename = "seen")]
    Seen,
    #[serde(rename = "not seen")]
    NotSeen,
    #[serde(rename = "not tested")]
    NotTested,
}

#[derive(Debug, Serialize)]
pub(crate) struct Level {
    pub(crate) level: &'static str,
    /// Whether it keeps its guarantee.
    pub(crate) valid: Validity,
    pub(crate) documented: &'static str,
    pub(crate) source: &'static str,
    /// The strongest of the well-known models whose anomalies were all looked for, and not seen.
    pub(crate) strongest: Option<&'static str>,
    pub(crate) may_hold: Vec<&'static str>,
    /// How often each anomaly was seen, and which of them the guarantee forbids.
    pub(crate) anomalies: BTreeMap<String, u64>,
    pub(crate) forbidden: Vec<&'static str>,
    /// Those of the usual rows, and of the other anomalies that it has.
    pub(crate) cells: BTreeMap<&'static str, Cell>,
    pub(crate) schedules: schedule::Report,
    #[serde(flatten)]
    pub(crate) runs: Runs,
    /// Why the level has no verdict.
    pub(crate) reason: Option<String>,
}

/// The workloads of a level, taken together.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Runs {
    pub(crate) committed: u64,
    pub(crate) aborted: u64,
    pub(crate) unknown: u64,
    pub(crate) warnings: Vec<String>,
    /// The reports of `append` and of `predicate`, relative to the table's folder.
    pub(crate) report: Option<String>,
    pub(crate) predicate_report: Option<String>,
    /// One of each anomaly.
    #[serde(skip)]
    pub(crate) examples: Vec<Anomaly>,
    #[serde(skip)]
    counts: BTreeMap<String, u64>,
    /// The anomalies that a complete run has looked for.
    #[serde(skip)]
    sought: BTreeSet<&'static str>,
    /// Why the first run that was not valid was not.
    #[serde(skip)]
    objection: Option<String>,
}

fn stat<T: Default + for<'de> Deserialize<'de>>(verdict: &Verdict, name: &str) -> T {
    verdict.stats.get(name).and_then(|json| T::deserialize(json).ok()).unwrap_or_default()
}

impl Runs {
    pub(crate) fn of(all: &[Run]) -> Runs {
        let mut runs = Runs::default();
        for (load, results) in all {
            match results {
                Ok(results) => runs.add(*load, results),
                Err(why) => runs.objection = runs.objection.or(Some(why.clone())),
            }
        }
        runs
    }

    fn add(&mut self, load: Load, results: &Results) {
        self.committed += results.operations.ok;
        self.aborted += results.operations.fail;
        self.unknown += results.operations.info;
        self.warnings.retain(|it| !results.record.warnings.contains(it));
        self.warnings.extend(results.record.warnings.iter().cloned());
        let (report, checker) = match load {
            Load::Append => (&mut self.report, "list-append"),
            Load::Predicate => (&mut self.predicate_report, predicate::NAME),
        };
        *report = link(Some(results.folder.as_ref()));
        if results.valid != Validity::Valid {
            self.objection.get_or_insert(
                results.verdicts().first().and_then(|it| it.reason.clone()).unwrap_or_default(),
            );
        }
        for anomaly in results.checkers.get(integrity::NAME).into_iter().flat_map(|it| &it.anomalies) {
            *self.counts.entry(anomaly.name.clone()).or_default() += 1;
            self.add_example(anomaly);
        }
        for verdict in durability::CHECKERS.iter().filter_map(|name| results.checkers.get(*name)) {
            self.learn(verdict, load, false);
        }
        let is_complete = results.checkers.values().all(|it| it.validity != Validity::Unknown);
        results.checkers.get(checker).into_iter().for_each(|verdict| self.learn(verdict, load, is_complete));
    }

    fn learn(&mut self, verdict: &Verdict, load: Load, is_complete: bool) {
        for (name, count) in stat::<BTreeMap<String, u64>>(verdict, "anomaly_counts") {
            *self.counts.entry(name).or_default() += count;
        }
        let (allowed, undecided): (Vec<Anomaly>, BTreeSet<String>) =
            (stat(verdict, "findings"), stat(verdict, "undecided"));
        ranked(verdict).into_iter().chain(&allowed).for_each(|anomaly| self.add_example(anomaly));
        let sought = anomalies::all().filter(|name| anomalies::is_sought(name, load == Load::Predicate));
        self.sought.extend(sought.filter(|name| is_complete && !undecided.contains(*name)));
    }

    fn add_example(&mut self, anomaly: &Anomaly) {
        if self.examples.iter().all(|it| it.name != anomaly.name) {
            self.examples.push(anomaly.clone());
        }
    }
}

impl Level {
    pub(crate) fn of(
        level: Isolation,
        guarantee: &Guarantee,
        schedules: schedule::Report,
        runs: Runs,
    ) -> Level {
        let mut counts = runs.counts.clone();
        schedules.seen.iter().for_each(|it| *counts.entry(it.anomaly.to_owned()).or_default() += 1);
        let is_forbidden =
            |name: &&str| counts.contains_key(*name) && anomalies::forbids(guarantee.model, name);
        let mut it = Level {
            level: level.name(),
            valid: Validity::Unknown,
            documented: guarantee.model.name(),
            source: guarantee.source,
            strongest: None,
            may_hold: Vec::new(),
            forbidden: anomalies::all().filter(is_forbidden).collect(),
            anomalies: counts,
            cells: BTreeMap::new(),
            schedules,
            runs,
            reason: None,
        };
        let cells = anomalies::all().map(|name| (name, it.cell(name)));
        it.cells = cells.filter(|(name, cell)| anomalies::is_usual(name) || *cell == Cell::Seen).collect();
        let holding = Vec::from_iter(
            ConsistencyModel::all().filter(|model| model.is_judged() && it.open(*model).is_empty()),
        );
        it.strongest = LADDER.into_iter().find(|name| holding.iter().any(|model| model.name() == *name));
        let is_strongest =
            |model: &&ConsistencyModel| holding.iter().all(|it| it == *model || !it.implies(**model));
        it.may_hold = holding.iter().filter(is_strongest).map(|model| model.name()).collect();
        if it.forbidden.iter().any(|name| guarantee.is_promised || anomalies::is_corruption(name)) {
            return Level { valid: Validity::Invalid, ..it };
        }
        let reason = it.doubt(guarantee.model);
        Level { valid: if reason.is_some() { Validity::Unknown } else { Validity::Valid }, reason, ..it }
    }

    pub(crate) fn cell(&self, name: &str) -> Cell {
        let schedules = &self.schedules;
        let is_tried =
            schedules.tried.contains(name) || name == schedule::NO_SERIAL_ORDER && schedules.run > 0;
        match () {
            () if self.anomalies.contains_key(name) => Cell::Seen,
            () if self.runs.sought.contains(name) || is_tried && !schedules.undecided.contains(name) => {
                Cell::NotSeen
            }
            () => Cell::NotTested,
        }
    }

    /// The anomalies that a model forbids, and that were seen or not tested.
    fn open(&self, model: ConsistencyModel) -> Vec<&'static str> {
        // The rare anomalies of predicates count only for a model that says something about phantoms.
        let matters = |name: &&str| {
            self.cells.contains_key(name) || anomalies::is_sought(name, anomalies::forbids(model, "PMP"))
        };
        anomalies::all()
            .filter(|name| self.cell(name) != Cell::NotSeen && anomalies::forbids(model, name))
            .filter(matters)
            .collect()
    }

    /// Why a level that has broken no promise does not pass.
    fn doubt(&self, model: ConsistencyModel) -> Option<String> {
        if !self.forbidden.is_empty() {
            return Some(format!(
                "it is not {model}, but the dialect's manual does not describe this product or engine. Say what \
                 it promises with --claims {}=MODEL",
                self.level.replace(' ', "-")
            ));
        }
        let undecided =
            self.schedules.undecided.iter().copied().filter(|name| anomalies::forbids(model, name));
        let mut open = BTreeSet::from_iter(undecided.chain(self.open(model)));
        if open.iter().any(|name| anomalies::is_usual(name)) {
            open.retain(|name| anomalies::is_usual(name));
        }
        let untested =
            (!open.is_empty()).then(|| format!("not fully tested: {}", Vec::from_iter(open).join(", ")));
        self.runs.objection.clone().or(untested)
    }

    /// The level as one case of a JUnit report.
    pub(crate) fn verdict(&self) -> Verdict {
        let seen = self.schedules.seen.iter().filter(|it| self.forbidden.contains(&it.anomaly));
        let anomaly = |it: &schedule::Sighting| Anomaly {
            picture: Some(it.sql.clone()),
            ..Anomaly::new(it.anomaly, &it.title, [])
        };
        let violation = (self.valid == Validity::Invalid)
            .then(|| format!("not {}: {}", self.documented, self.forbidden.join(", ")));
        Verdict {
            validity: self.valid,
            reason: violation.or(self.reason.clone()),
            anomalies: seen.map(anomaly).collect(),
            ..Verdict::valid(self.level)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::isolation::table::Table;
    use serde_json::json;

    fn schedules() -> schedule::Report {
        schedule::Report { run: 1, tried: [schedule::OTV, "PMP", "G2"].into(), ..Default::default() }
    }

    /// A level that is held to snapshot isolation, whose complete runs of `loads` have seen an anomaly or none.
    fn level(schedules: schedule::Report, loads: &[Load], seen: Option<&str>, is_promised: bool) -> Level {
        let (mut runs, mut verdict) = (Runs::default(), Verdict::valid(""));
        verdict.stats.extend(seen.map(|name| ("anomaly_counts".to_owned(), json!({name: 1}))));
        loads.iter().for_each(|load| runs.learn(&verdict, *load, true));
        let guarantee = Guarantee { model: "snapshot-isolation".parse().unwrap(), source: "", is_promised };
        Level::of(Isolation::RepeatableRead, &guarantee, schedules, runs)
    }

    const BOTH: &[Load] = &[Load::Append, Load::Predicate];

    #[test]
    fn the_strongest_model_is_the_first_that_no_anomaly_violates() {
        for (seen, strongest, valid) in [
            (None, "strict-serializable", Validity::Valid),
            (Some("G2-realtime"), "serializable", Validity::Valid),
            (Some("G2-item"), "snapshot-isolation", Validity::Valid),
            (Some("G2"), "snapshot-isolation", Validity::Valid),
            (Some("PMP"), "repeatable-read", Validity::Invalid),
            (Some("G-single"), "cursor-stability", Validity::Invalid),
            (Some("lost-update"), "read-committed", Validity::Invalid),
        ] {
            let level = level(schedules(), BOTH, seen, true);
            assert_eq!((level.strongest, level.valid), (Some(strongest), valid), "{level:?}");
        }
    }

    #[test]
    fn a_model_is_neither_named_nor_passed_unless_its_anomalies_were_looked_for() {
        let items = level(Default::default(), &[Load::Append], None, true);
        assert_eq!((items.cell("G2-item"), items.cell("G2")), (Cell::NotSeen, Cell::NotTested));
        assert_eq!((items.strongest, items.valid), (Some("cursor-stability"), Validity::Unknown));
        let undecided =
            level(schedule::Report { undecided: ["PMP"].into(), ..schedules() }, BOTH, None, true);
        assert_eq!(Table::verdict(&[level(schedules(), BOTH, None, true), undecided]), Validity::Unknown);
        assert_eq!(level(Default::default(), &[], None, true).strongest, None);
        assert_eq!(Table::verdict(&[]), Validity::Unknown);
    }

    #[test]
    fn another_product_is_accused_only_of_corruption() {
        let verdicts = [None, Some("PMP"), Some("undecodable-value")]
            .map(|seen| level(schedules(), BOTH, seen, false).valid);
        assert_eq!(verdicts, [Validity::Valid, Validity::Unknown, Validity::Invalid]);
    }

    #[test]
    fn the_terminal_shows_a_forbidden_schedule_before_the_table() {
        let text = |repeatable_read: Level| {
            let levels = vec![
                repeatable_read,
                Level {
                    level: "serializable",
                    documented: "serializable",
                    ..level(schedules(), BOTH, None, true)
                },
            ];
            let table = Table {
                valid: Table::verdict(&levels),
                schema: 1,
                server: "PostgreSQL 15.0".into(),
                engine: Some("heap".into()),
                has_manual: true,
                url: "postgres://user@host:5432/db".into(),
                tls: false,
                seed: 1,
                folder: "store/isolation/TIME".into(),
                levels,
                not_offered: BTreeMap::new(),
            };
            crate::isolation::report::text(
                &table,
                table.folder.as_ref(),
                false,
                (table.valid != Validity::Valid).then_some("COMMAND"),
            )
        };
        insta::assert_snapshot!("table-valid", text(level(schedules(), BOTH, Some("G2-item"), true)));
        let seen = vec![schedule::Sighting {
            anomaly: "PMP",
            title: "a second query sees a new row".into(),
            variant: "by index".into(),
            read_only: true,
            sql: "SELECT k FROM t; -- T1\nINSERT INTO t VALUES (1); -- T2\nSELECT k FROM t; -- T1".into(),
        }];
        let weaker = level(schedule::Report { seen, ..schedules() }, BOTH, None, true);
        insta::assert_snapshot!("table-invalid", text(Level { source: "its manual", ..weaker }));
    }

    #[test]
    fn every_row_has_a_meaning() {
        assert_eq!(anomalies::all().find(|name| anomalies::meaning(name).is_empty()), None);
    }
}
