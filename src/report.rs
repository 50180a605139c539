//! The faces of a run's results: text for the terminal, one self-contained HTML page, JUnit for CI,
//! histograms.
//!
//! ```text
//! Results ── content::of ─┬─ brief::render    stdout
//!                         ├─ text::render     stdout, with --verbose
//!                         ├─ html::of_run     report.html
//!          ├─ junit::render    junit.xml
//!          └─ latency-*.hgrm   HdrHistogram's percentile format
//! ```
//! Drawing comes after the verdict is saved and cannot change it.

mod abbreviation;
pub(crate) mod brief;
pub(crate) mod chart;
pub(crate) mod columns;
pub(crate) mod content;
mod counterexample;
mod cycle;
mod distribution;
mod effects;
pub mod html;
pub mod junit;
mod layout;
pub(crate) mod markdown;
mod messages;
mod overview;
mod points;
mod recovery;
mod replicas;
pub(crate) mod scale;
mod statements;
pub mod text;
mod timeline;
mod words;

pub use crate::compat::functions::draw;
use crate::{analysis::judge::Results, exit, scenario::plan::RunPlan};
use anyhow::Result;
use content::Content;
pub(crate) use content::some;
use hosts::store::Store;
pub(crate) use overview::colour;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use std::path::Path;

/// Why the verdict is what it is, in a line.
pub(crate) fn summary(results: &Results) -> String {
    let Content { headline, summary, mut reasons, .. } = content::of(results);
    if results.exit_code() == exit::VALID {
        summary
    } else {
        headline.unwrap_or_else(|| reasons.swap_remove(0))
    }
}

/// Writes every face but the text into the run's folder. Returns what could not be drawn.
pub(crate) fn write_all(results: &Results, plan: &RunPlan, store: &Store) -> Vec<String> {
    let faces: [(&str, Result<()>); 3] = [
        ("report.html", html::of_run(results, plan, store).and_then(|page| store.write("report.html", page))),
        ("junit.xml", store.write("junit.xml", junit::render(&[Ok(results)]))),
        ("latency histograms", histograms(results, store)),
    ];
    faces
        .into_iter()
        .filter_map(|(name, drawn)| drawn.err().map(|e| format!("cannot write {name}: {e:#}")))
        .collect()
}

/// One file for each path and each operation, in the format that HdrHistogram's plotter reads, in
/// milliseconds.
fn histograms(results: &Results, store: &Store) -> Result<()> {
    let p = &results.performance;
    for series in p.by_f.iter().chain(&p.by_path) {
        let name = series.path.as_ref().or(series.f.as_ref());
        let Some(name) = name.filter(|_| series.ok > 0) else { continue };
        let mut text = Vec::new();
        series.response.write_hgrm(&mut text)?;
        store.write(&format!("latency-{}.hgrm", file_name(name)), text)?;
    }
    Ok(())
}

/// The link from the directory of a campaign or a benchmark to the report of one of its runs.
pub(crate) fn link(run: Option<&Path>) -> Option<String> {
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    let name = |path: &Path| Some(utf8_percent_encode(path.file_name()?.to_str()?, ESCAPED).to_string());
    Some(format!("runs/{}/{}/report.html", name(run?.parent()?)?, name(run?)?))
}

/// A name as part of a file's name.
pub(crate) fn file_name(name: &str) -> String {
    name.chars().map(|c| if c.is_alphanumeric() || c == '-' { c } else { '_' }).collect()
}

/// Data as text that may stand in a script of a page, whatever it contains.
fn esc(data: &serde_json::Value) -> String {
    data.to_string().replace('<', "\\u003c")
}

/// A number with its thousands apart: `12,345`.
pub(crate) fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Seconds as people say them.
fn seconds(ns: u64) -> String {
    let seconds = ns as f64 / 1e9;
    if seconds >= 10.0 { format!("{seconds:.0} s") } else { format!("{seconds:.1} s") }
}

/// Where an operation was asked, by its id.
type AskedAt<'a> = &'a dyn Fn(usize) -> Option<String>;

/// Nanoseconds as milliseconds with three significant digits or so: `0.123`, `4.56`, `789`.
pub(crate) fn ms(ns: u64) -> String {
    let ms = ns as f64 / 1e6;
    match ms {
        x if x < 1.0 => format!("{x:.3}"),
        x if x < 10.0 => format!("{x:.2}"),
        x if x < 100.0 => format!("{x:.1}"),
        x => format!("{x:.0}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn thousands_stand_apart() {
        let told = [0, 999, 1000, 1_234_567].map(super::count);
        assert_eq!(told, ["0", "999", "1,000", "1,234,567"]);
    }
}

/// A small run made by hand, for the tests of every face.
#[cfg(test)]
pub(crate) mod sample {
    use crate::{
        analysis::judge::{self, Results},
        runner::record::{Leader, Record},
        scenario::plan::RunPlan,
    };
    use checkers::{Event, Header, Kind, Meta, Op, Process, ReadMode, Ret, Value, jsonl};
    use hosts::store::Store;
    use nemesis::{Effect, FaultKind, Receipt};
    use std::path::Path;

    const MS: u64 = 1_000_000;

    /// Two clients, a write that is acknowledged and a read that does not see it; a pause that was
    /// observed.
    pub(crate) fn run(folder: &Path) -> (Results, RunPlan, Store) {
        let store = Store::create(folder, "sample", "20260101T000000Z").expect("a folder");
        let mut file = Vec::new();
        let nodes = vec!["n1".to_owned(), "n2".to_owned()];
        jsonl::write_header(&mut file, &Header::new("sample", 7, "2026-01-01T00:00:00Z", nodes))
            .expect("a header");
        for (index, (ms, process, kind, value)) in EVENTS.into_iter().enumerate() {
            let key = Value::Int(1);
            let op = match process {
                2 => Op::Read { key, mode: ReadMode::Default },
                _ => Op::Write { key, value: Value::Int(5) },
            };
            let ret = (kind == Kind::Ok).then(|| value.map_or(Ret::Done, |v| Ret::Value(Value::Int(v))));
            let path = (kind == Kind::Ok).then(|| if process == 2 { "lease-read" } else { "1-rtt" }.into());
            let meta = Meta { path, intended: (kind == Kind::Invoke).then_some(ms * MS), ..Meta::default() };
            let (index, time, process) = (index as u64, ms * MS, Process::Client(process));
            jsonl::write_event(&mut file, &Event { index, time, process, kind, op, ret, meta })
                .expect("an event");
        }
        store.write("history.jsonl", file).expect("a history");
        let scenario =
            crate::installed::parse("sample", "{name: sample, nemesis: none}").expect("a scenario");
        let plan = RunPlan::new(&scenario, 7).expect("a plan");
        let leader = |ms: u64, node: &str| Leader { since_ns: ms * MS, node: node.to_owned() };
        let record = Record {
            faults: vec![pause()],
            load_start_ns: 0,
            load_end_ns: 60 * MS,
            leaders: vec![leader(0, "n1"), leader(30, "n2")],
            ..Record::default()
        };
        let folder = Path::new("store/sample/20260101T000000Z");
        let results = judge::check_stored(
            &store.file("history.jsonl"),
            &plan,
            record,
            &Default::default(),
            &Default::default(),
            folder,
        )
        .expect("a verdict");
        (results, plan, store)
    }

    fn pause() -> Receipt {
        Receipt {
            step: 0,
            kind: FaultKind::Pause,
            fault: "pause leader".to_owned(),
            targets: vec!["n1".to_owned()],
            links: vec![],
            on: "n1".to_owned(),
            start_ns: 12 * MS,
            end_ns: 40 * MS,
            effect: Effect::seen("n1 is stopped and does not answer"),
            healed: Effect::seen("answers again"),
            majority: true,
            error: None,
            unhealed: false,
        }
    }

    /// Three replicas, one of which was cut off and came last.
    pub(crate) fn replicas(folder: &Path) -> Results {
        const HISTORY: &[u8] =
            include_bytes!("../checkers/tests/histories/valid-convergence-one-replica-comes-last.jsonl");
        let store = Store::create(folder, "sample", "20260101T000000Z").expect("a folder");
        store.write("history.jsonl", HISTORY).expect("a history");
        let test =
            "{name: sample, nemesis: none, workload: {name: convergence}, objectives: {converge-within: 1s}}";
        let scenario = crate::installed::parse("sample", test).expect("a scenario");
        let plan = RunPlan::new(&scenario, 7).expect("a plan");
        let cut = Receipt {
            kind: FaultKind::Partition,
            fault: "partition isolate-one".to_owned(),
            on: "n1 n2 | n3".to_owned(),
            start_ns: 1500 * MS,
            end_ns: 3000 * MS,
            ..pause()
        };
        let record = Record { faults: vec![cut], load_end_ns: 4000 * MS, ..Record::default() };
        let folder = Path::new("store/sample/20260101T000000Z");
        judge::check_stored(
            &store.file("history.jsonl"),
            &plan,
            record,
            &Default::default(),
            &Default::default(),
            folder,
        )
        .expect("a verdict")
    }

    const EVENTS: [(u64, u64, Kind, Option<i64>); 6] = [
        (1, 2, Kind::Invoke, None),
        (2, 1, Kind::Invoke, None),
        (5, 1, Kind::Ok, None),
        (6, 2, Kind::Ok, Some(5)),
        (50, 2, Kind::Invoke, None),
        (53, 2, Kind::Ok, Some(4)),
    ];
}
