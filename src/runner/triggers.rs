//! Connects the triggers of a plan to a run: the nodes' logs, and the record of what fired.

use crate::{runner::run::Trial, scenario::logs};
use nemesis::{Firing, LogFollower, Logs, MessageCount, Nemesis, NodeName, PointCount};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufRead, BufReader, Read, Seek, SeekFrom},
    path::PathBuf,
    sync::Arc,
};

/// Of a longer line, each piece of this many bytes is matched by itself.
const LONGEST_LINE: u64 = 1 << 16;
/// The most lines that are read at once, so that a node that floods its log cannot stall the run.
const LINES_AT_ONCE: usize = 10_000;

/// What the triggers of a run saw and did.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Triggers {
    /// The crash points that nodes reached during the load.
    pub points: Vec<PointCount>,
    /// The message points that were reached during the load.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) messages: Vec<MessageCount>,
    /// The triggers that fired, in that order.
    pub fired: Vec<Firing>,
}

impl Triggers {
    pub(crate) fn of(trial: &Trial, nemesis: &Nemesis) -> Self {
        let points = trial.tripwire.iter().flat_map(|tripwire| tripwire.points()).collect();
        // A reused cluster may have a tap that this run has not asked for.
        let tap = trial.defendant.clone().as_cluster().tap().filter(|_| trial.options.needs_tap(&trial.plan));
        let messages = tap.map(|tap| tap.points()).unwrap_or_default();
        Triggers { points, messages, fired: nemesis.firings() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.points.is_empty() && self.messages.is_empty() && self.fired.is_empty()
    }
}

/// Gives a nemesis what its triggers listen to.
pub(super) fn connect(nemesis: Nemesis, trial: &Trial) -> Nemesis {
    let files = trial.plan.nodes.iter().cloned().zip(trial.logs.iter().cloned()).collect();
    let nemesis = nemesis.with_logs(Arc::new(LogFiles(files)));
    trial.tripwire.iter().cloned().fold(nemesis, Nemesis::with_tripwire)
}

struct LogFiles(BTreeMap<NodeName, PathBuf>);

impl Logs for LogFiles {
    fn follow(&self, node: &NodeName, pattern: &str) -> Result<LogFollower, String> {
        let pattern = logs::set(&[pattern.to_owned()]).map_err(|error| error.to_string())?;
        let path = self.0.get(node).ok_or_else(|| format!("{node} has no log"))?;
        let at_end = File::open(path).and_then(|mut file| file.seek(SeekFrom::End(0)).map(|_| file));
        let mut log =
            BufReader::new(at_end.map_err(|error| format!("cannot read {}: {error}", path.display()))?);
        let mut line = Vec::new();
        Ok(Box::new(move || {
            for _ in 0..LINES_AT_ONCE {
                let room = LONGEST_LINE - line.len() as u64;
                log.by_ref().take(room).read_until(b'\n', &mut line).ok()?;
                if !line.ends_with(b"\n") && line.len() < LONGEST_LINE as usize {
                    // The rest of the line is still to be written.
                    return None;
                }
                let whole = std::mem::take(&mut line);
                let text = whole.strip_suffix(b"\n").unwrap_or(&whole);
                let text = text.strip_suffix(b"\r").unwrap_or(text);
                if pattern.is_match(text) {
                    return Some(String::from_utf8_lossy(text).into_owned());
                }
            }
            None
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    #[test]
    fn only_whole_lines_that_are_written_after_arming_match() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        writeln!(file, "snapshot 1").unwrap();
        let logs = LogFiles([("n1".into(), file.path().to_owned())].into());
        let mut next = logs.follow(&"n1".into(), r"^snapshot \d+$").unwrap();
        write!(file, "{}\nno snapshot 2\nsnapshot 3", "x".repeat(200_000)).unwrap();
        assert_eq!(next(), None);
        write!(file, "4\r\n").unwrap();
        assert_eq!((next().as_deref(), next()), (Some("snapshot 34"), None));
    }
}
