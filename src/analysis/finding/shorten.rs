//! Keeps long values out of results and reports. The history has them in full.

use checkers::Verdict;
use serde_json::Value as Json;

/// A line with more characters keeps only so many at its start and at its end.
const LONGEST: usize = 2_000;
const KEPT: (usize, usize) = (600, 300);

/// Shortens every text of a verdict.
pub(super) fn verdict(verdict: &mut Verdict) {
    verdict.reason.iter_mut().for_each(text);
    verdict.stats.values_mut().for_each(json);
    for anomaly in &mut verdict.anomalies {
        anomaly.picture.iter_mut().chain([&mut anomaly.message]).for_each(text);
        json(&mut anomaly.details);
    }
}

fn json(value: &mut Json) {
    match value {
        Json::String(string) => text(string),
        Json::Array(items) => items.iter_mut().for_each(json),
        Json::Object(fields) => fields.values_mut().for_each(json),
        _ => {}
    }
}

fn text(text: &mut String) {
    let line = |line: &str| match line.chars().count() {
        ..=LONGEST => line.to_owned(),
        length => {
            let (start, end) = (line.chars().take(KEPT.0), line.chars().skip(length - KEPT.1));
            let gap = format!("… ({} more characters) …", length - KEPT.0 - KEPT.1);
            start.chain(gap.chars()).chain(end).collect()
        }
    };
    if text.len() > LONGEST {
        *text = text.split_inclusive('\n').map(line).collect();
    }
}

#[cfg(test)]
mod tests {
    use crate::{analysis::finding::note, report};
    use checkers::{Budget, Entry, Settings, edn, formats};

    #[test]
    fn a_long_value_does_not_make_a_long_report() {
        let text = format!("[0 :invoke :read nil] [0 :ok :read \"first{}last\"]", "<é>".repeat(100_000));
        let history = edn::read(text.as_bytes(), &formats::Options::default()).unwrap();
        let checker = Entry::find("linearizable").unwrap().build(&Settings::default()).unwrap();
        let mut verdict = checker.check(&history, &Budget::unlimited());
        note(&mut verdict, history.paired().unwrap(), None);
        let json = serde_json::to_string(&verdict).unwrap();
        for report in [report::html::check(&verdict, "h.edn"), report::text::verdict(&verdict, ""), json] {
            assert!(report.len() < 100_000 && report.contains("first"), "{} bytes", report.len());
        }
    }
}
