//! Shortens the keys and values of a counterexample to their last digits. Pure.
//!
//! Those of a random range have ten digits and differ only in the last few, so `1786491043` is shown as `…1043`.

use crate::analysis::finding::Finding;
use checkers::Anomaly;
use regex::{Captures, Regex};
use serde_json::Value as Json;
use std::{borrow::Cow, collections::BTreeSet, sync::LazyLock};

/// Fewer numbers are easily told apart, and can then be searched for as they stand.
const FEWEST_NUMBERS: usize = 4;
/// How many leading digits are left out at least, and at most.
const SHORTEST_PREFIX: usize = 4;
const LONGEST_PREFIX: usize = 6;
/// The fields that are quoted from the system, or that say where to look in it.
const VERBATIM: [&str; 4] = ["headline", "response", "statements", "logs"];
/// The fields that hold keys and values as numbers.
const NUMERIC: [&str; 3] = ["key", "values", "elements"];

static NUMBER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?-u:\b)[0-9]{10}(?-u:\b)").expect("the pattern is valid"));

/// The anomaly as it is shown, and the sentence that explains its abbreviation, if it has one.
pub(super) fn abbreviated(anomaly: &Anomaly) -> (Cow<'_, Anomaly>, Option<String>) {
    let Some(prefix) = common_prefix(anomaly) else { return (Cow::Borrowed(anomaly), None) };
    let mut short = anomaly.clone();
    short.message = in_text(&short.message, &prefix);
    in_json(&mut short.details, "", &prefix);
    (Cow::Owned(short), Some(format!("In keys and values, … stands for {prefix}.")))
}

fn common_prefix(anomaly: &Anomaly) -> Option<String> {
    let labels = Finding::of(anomaly).into_iter().flat_map(|finding| finding.operations).map(|row| row.label);
    let texts = Vec::from_iter(labels.chain([anomaly.message.clone()]));
    let numbers =
        BTreeSet::from_iter(texts.iter().flat_map(|text| NUMBER.find_iter(text)).map(|it| it.as_str()));
    let (lowest, highest) = (numbers.first()?, numbers.last()?);
    let shared = lowest.bytes().zip(highest.bytes()).take_while(|(a, b)| a == b).count();
    let helps = numbers.len() >= FEWEST_NUMBERS && shared >= SHORTEST_PREFIX;
    helps.then(|| lowest[..shared.min(LONGEST_PREFIX)].to_owned())
}

fn in_text(text: &str, prefix: &str) -> String {
    let short = |number: &Captures<'_>| match number[0].strip_prefix(prefix) {
        Some(rest) => format!("…{rest}"),
        None => number[0].to_owned(),
    };
    NUMBER.replace_all(text, short).into_owned()
}

fn in_json(json: &mut Json, field: &str, prefix: &str) {
    match json {
        _ if VERBATIM.contains(&field) => {}
        Json::String(text) => *text = in_text(text, prefix),
        Json::Number(number) if NUMERIC.contains(&field) && number.to_string().starts_with(prefix) => {
            *json = in_text(&number.to_string(), prefix).into();
        }
        Json::Array(items) => items.iter_mut().for_each(|item| in_json(item, field, prefix)),
        Json::Object(fields) => fields.iter_mut().for_each(|(name, value)| in_json(value, name, prefix)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn many_numbers_of_one_range_lose_their_common_digits() {
        let mut anomaly =
            Anomaly::new("lost", "key 1786490000 has [1786491001, 1786491002], not 1786501043", []);
        anomaly.details = json!({"key": 1786490000, "call": 1786490000, "response": "200 1786491001"});
        let (short, legend) = abbreviated(&anomaly);
        assert_eq!(short.message, "key …490000 has […491001, …491002], not …501043");
        assert_eq!(
            short.details,
            json!({"key": "…490000", "call": 1786490000, "response": "200 1786491001"})
        );
        assert_eq!(legend.unwrap(), "In keys and values, … stands for 1786.");
    }

    #[test]
    fn few_or_unrelated_numbers_stay_whole() {
        for message in
            ["key 1786490000 has 1786491001", "1786490000 1786490001 1786490002 2000000000", "1 2 3 4"]
        {
            let anomaly = Anomaly::new("lost", message, []);
            assert_eq!(abbreviated(&anomaly), (Cow::Borrowed(&anomaly), None));
        }
    }
}
