//! `ready: {log: PATTERN}`, for a node that has no port to ask: it is ready once it has logged a line.

use hosts::store::Store;
use nemesis::NodeName;
use parking_lot::Mutex;
use regex::bytes::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::File,
    io::{Read, Seek, SeekFrom},
    sync::OnceLock,
};

/// How many bytes of a log one probe reads.
const BLOCK: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LogProbe {
    log: String,
}

impl LogProbe {
    pub(super) fn pattern(&self) -> Result<Regex, String> {
        let built = RegexBuilder::new(&self.log).unicode(false).multi_line(true).crlf(true).build();
        built.map_err(|error| format!("`log` is not a regular expression: {error}"))
    }
}

#[derive(Debug)]
enum Progress {
    /// No line before this offset counts.
    From(u64),
    Matched,
}

/// How far the log of each node has been searched.
#[derive(Debug, Default)]
pub(crate) struct NodeLogs {
    pub(crate) store: OnceLock<Store>,
    nodes: Mutex<BTreeMap<NodeName, Progress>>,
}

impl NodeLogs {
    /// A node is about to start, so what it has logged before does not count.
    pub(super) fn starts(&self, node: &NodeName) {
        let length =
            self.store.get().and_then(|store| store.node_log(node).metadata().ok()).map(|file| file.len());
        self.nodes.lock().insert(node.clone(), Progress::From(length.unwrap_or(0)));
    }

    pub(super) fn search(&self, probe: &LogProbe, node: &NodeName) -> Result<(), String> {
        let mut nodes = self.nodes.lock();
        let progress = nodes.entry(node.clone()).or_insert(Progress::From(0));
        let Progress::From(offset) = progress else { return Ok(()) };
        let (path, mut text) = (self.store.get().ok_or("its log is not kept")?.node_log(node), Vec::new());
        let read = File::open(path).and_then(|mut file| {
            file.seek(SeekFrom::Start(*offset))?;
            file.take(BLOCK).read_to_end(&mut text)
        });
        read.map_err(|error| format!("cannot read its log: {error}"))?;
        if probe.pattern()?.is_match(&text) {
            *progress = Progress::Matched;
            return Ok(());
        }
        // The last line may not be complete.
        let whole = text.iter().rposition(|byte| *byte == b'\n').map(|at| at as u64 + 1);
        *offset += whole.unwrap_or(text.len() as u64 / BLOCK * BLOCK);
        Err(format!("it has logged no line that matches `{}`", probe.log))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_counts_until_the_next_start() {
        let (directory, node, logs) =
            (tempfile::tempdir().unwrap(), NodeName::from("w"), NodeLogs::default());
        let path =
            logs.store.get_or_init(|| Store::create(directory.path(), "t", "now").unwrap()).node_log(&node);
        let is_ready = |log: &str| {
            std::fs::write(&path, log).unwrap();
            logs.search(&LogProbe { log: r"^\w+ ready\.$".to_owned() }, &node).is_ok()
        };
        assert_eq!(["a\nw rea", "a\nw ready.\n", "a\nw ready.\nb\n"].map(is_ready), [false, true, true]);
        logs.starts(&node);
        assert_eq!(["a\nw ready.\nb\nc\n", "a\nw ready.\nb\nc\nw ready.\r\n"].map(is_ready), [false, true]);
    }
}
