//! Guesses from the logs of a run whether a node has installed a snapshot. That is only for the report.

use regex::bytes::Regex;
use std::{
    fs::File,
    io::{BufRead, BufReader},
    path::PathBuf,
    sync::LazyLock,
};

/// A node that starts "loads" or "restores" its own snapshot, so those words are no sign.
static SIGN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?i-u)\b(install(s|ed|ing)?|appl(y|ies|ied|ying)|receiv(es?|ed|ing)|getting)[a-z _']{0,30}snapshot|full resync";
    Regex::new(pattern).expect("the pattern is valid")
});

/// The first words in these logs that suggest it.
pub(super) fn find(logs: impl IntoIterator<Item = PathBuf>) -> Option<String> {
    let files = logs.into_iter().filter_map(|log| File::open(log).ok());
    files
        .flat_map(|file| BufReader::new(file).split(b'\n').map_while(Result::ok))
        .find_map(|line| in_line(&line))
}

fn in_line(line: &[u8]) -> Option<String> {
    SIGN.find(line).map(|words| String::from_utf8_lossy(words.as_bytes()).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_that_a_node_takes_or_loads_by_itself_is_no_install() {
        for (line, expected) in [
            (r#"{"msg":"applied snapshot","index":7}"#, Some("applied snapshot")),
            ("raft: Installed remote snapshot", Some("Installed remote snapshot")),
            ("installing the leader's snapshot at 7", Some("installing the leader's snapshot")),
            ("* Full resync from master", Some("Full resync")),
            ("start to snapshot (applied: 101, lastsnap: 0)", None),
            ("restored from snapshot", None),
        ] {
            assert_eq!(in_line(line.as_bytes()).as_deref(), expected, "{line}");
        }
    }
}
