//! `responses.jsonl`: the raw responses of a run, kept apart so that the history stays small.

use crate::adapter::{Node, exchange::Exchange};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{BufRead, BufReader, BufWriter, Write},
    path::{Path, PathBuf},
    sync::OnceLock,
};

pub(crate) const FILE: &str = "responses.jsonl";

/// An operation, by its process and the time of its invocation.
pub(crate) type Invocation = (u64, u64);

#[derive(Serialize, Deserialize)]
struct Line {
    process: u64,
    time: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    response: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
}

/// Writes the file, once there is something to write. Errors cost only the responses.
pub(crate) struct Responses {
    path: PathBuf,
    file: OnceLock<Option<Mutex<BufWriter<File>>>>,
    /// Node names by address, including the addresses under which nodes know each other.
    names: BTreeMap<String, String>,
}

impl Responses {
    pub(crate) fn new(path: PathBuf, nodes: &[Node]) -> Self {
        let peers = nodes.iter().flat_map(|node| &node.peers).map(|peer| (&peer.name, &peer.ports));
        let all = nodes.iter().map(|node| (&node.name, &node.ports)).chain(peers);
        let names = all
            .flat_map(|(name, ports)| ports.values().map(|address| (address.to_string(), name.to_string())));
        Responses { path, file: OnceLock::new(), names: names.collect() }
    }

    pub(crate) fn record(&self, (process, time): Invocation, exchange: Exchange) {
        if exchange == Exchange::default() {
            return;
        }
        let node = exchange.node.map(|node| self.names.get(&node).cloned().unwrap_or(node));
        let file = self.file.get_or_init(|| {
            File::create(&self.path).ok().map(|file| Mutex::new(BufWriter::with_capacity(1 << 16, file)))
        });
        let line = Line { process, time, response: exchange.response, node };
        if let (Some(file), Ok(mut line)) = (file, serde_json::to_vec(&line)) {
            line.push(b'\n');
            let _ = file.lock().write_all(&line);
        }
    }

    pub(crate) fn flush(&self) {
        if let Some(Some(file)) = self.file.get() {
            let _ = file.lock().flush();
        }
    }
}

/// What a run's directory has about these operations.
pub(crate) fn read(directory: &Path, wanted: &BTreeSet<Invocation>) -> BTreeMap<Invocation, Exchange> {
    let lines = File::open(directory.join(FILE))
        .into_iter()
        .flat_map(|file| BufReader::new(file).lines().map_while(Result::ok));
    let all = lines.filter_map(|line| serde_json::from_str::<Line>(&line).ok());
    all.map(|Line { process, time, response, node }| {
        ((process, time), Exchange { response, node, ..Exchange::default() })
    })
    .filter(|(key, _)| wanted.contains(key))
    .collect()
}
