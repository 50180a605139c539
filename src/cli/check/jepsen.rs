//! What a store directory of Jepsen or Maelstrom says about its test.
//!
//! `jepsen.log` begins with the test's options. They are printed with objects that are not EDN, so
//! the few that matter are found by pattern.

use checkers::transactions::ConsistencyModel;
use regex::Regex;
use std::{fs::File, io::Read, path::Path};

/// How much of `jepsen.log` is searched, in bytes.
const LOG_HEAD: u64 = 1 << 17;
/// How much of `results.edn` is read, in bytes.
const MAX_RESULTS: u64 = 64 << 20;

/// The parameters of a test, as far as they were recorded.
#[derive(Default)]
pub(super) struct JepsenTest {
    /// The checker of its workload, where the operations alone would suggest another.
    pub(super) checker: Option<&'static str>,
    pub(super) consistency_models: Vec<ConsistencyModel>,
    pub(super) total_amount: Option<i64>,
    pub(super) negative_balances: bool,
    /// The initial value of its register.
    pub(super) initial: Option<i64>,
    /// Whether Jepsen found it valid.
    pub(super) passed: Option<bool>,
}

fn head(file: &Path, limit: u64) -> String {
    let mut bytes = Vec::new();
    let read =
        file.is_file() && File::open(file).and_then(|file| file.take(limit).read_to_end(&mut bytes)).is_ok();
    if read { String::from_utf8_lossy(&bytes).into_owned() } else { String::new() }
}

/// The first group of the first match.
fn capture<'t>(text: &'t str, pattern: &str) -> Option<&'t str> {
    if text.is_empty() {
        return None;
    }
    let pattern = Regex::new(&pattern.replace(' ', "[[:space:]]+")).expect("the patterns are constants");
    Some(pattern.captures(text)?.get(1)?.as_str())
}

/// The part of `jepsen.log` before the first operation or result. The results that end the log have
/// some keys of the test map, with other meanings: their `:model` is the final state.
fn preamble(log: &str) -> &str {
    let end = Regex::new(r"Analy(zing|sis)|:valid\?|:configs|:final-paths|[[:space:]]:invoke[[:space:]]");
    &log[..end.expect("the pattern is a constant").find(log).map_or(log.len(), |end| end.start())]
}

impl JepsenTest {
    pub(super) fn read(directory: &Path) -> JepsenTest {
        let log = head(&directory.join("jepsen.log"), LOG_HEAD);
        let log = preamble(&log);
        let results = head(&directory.join("results.edn"), MAX_RESULTS);
        // Runs are stored as `store/NAME/TIME`, and Maelstrom names a test after its workload.
        let absolute = directory.canonicalize().unwrap_or_default();
        let name = absolute.parent().and_then(Path::file_name).and_then(|name| name.to_str());
        let checker = match capture(log, r#":workload [:"]([a-z-]+)"#).or(name) {
            Some("g-counter" | "pn-counter") => Some("final-counter"),
            Some("long-fork") => Some("long-fork"),
            Some("causal-reverse" | "comments") => Some("causal-reverse"),
            _ => None,
        };
        let models = capture(log, r":consistency-models (?:\[|\(|#\{)([^\])}]*)")
            .or_else(|| capture(log, r":expected-consistency-model (:[a-z-]+)"))
            .or_else(|| capture(log, r"--consistency-models ([a-z,-]+)"));
        let models = models.unwrap_or_default().split([' ', ',', ':', '\n', '\r']);
        let number = |pattern| capture(log, pattern).and_then(|number| number.parse().ok());
        // Jepsen prints the overall verdict first or last, and indents nested ones further.
        let overall =
            results.lines().find_map(|line| line.strip_prefix(['{', ' '])?.strip_prefix(":valid? "));
        JepsenTest {
            checker,
            consistency_models: models.filter_map(|model| model.parse().ok()).collect(),
            total_amount: number(r":total-amount ([0-9]+)"),
            negative_balances: log.contains(":negative-balances? true"),
            initial: number(r":model (?:#[A-Za-z.]+)?\{:value (-?[0-9]+)\}"),
            passed: overall.map(|verdict| verdict.starts_with("true")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_test_map_gives_the_initial_value() {
        let initial = |test_map: &str, end: &str| {
            let directory = tempfile::tempdir().unwrap();
            let log = format!("INFO jepsen.core: Running test:\n {{:name \"kv\"{test_map}}}\n{end}");
            std::fs::write(directory.path().join("jepsen.log"), log).unwrap();
            JepsenTest::read(directory.path()).initial
        };
        for end in [
            "INFO jepsen.core: Analyzing...\nINFO jepsen.core: {:model {:value 9}, :valid? true}",
            "INFO jepsen.core: {:configs ({:model #knossos.model.CASRegister{:value 9}}), :valid? true}",
            "INFO jepsen.util: 0\t:invoke\t:read\tnil\nINFO jepsen.core: {:model {:value 9}}",
        ] {
            assert_eq!([initial("", end), initial(" :model {:value nil}", end)], [None, None], "{end}");
            assert_eq!(initial(" :model {:value 4}", end), Some(4), "{end}");
        }
    }
}
