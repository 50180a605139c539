//! `shards/K-of-N-ATTEMPT.jsonl` in a store: a header, then a line for each run that has ended.
//!
//! Lines are only appended, so a shard that is killed leaves a record with runs missing.

use super::campaign::Campaign;
use crate::{campaign::RunSummary, diagnostic::notice, exit};
use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::Write,
    path::{Component, Path, PathBuf},
};

/// The directory of the records, within a store.
pub(crate) const DIRECTORY: &str = "shards";
const SCHEMA: u64 = 1;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Header {
    schema: u64,
    /// From 1.
    pub(crate) shard: usize,
    /// Tells a retry of the shard from a copy of its record.
    pub(crate) attempt: String,
    /// The absolute path of the store, as the files of its runs mention it.
    pub(crate) store: PathBuf,
    pub(crate) campaign: Campaign,
}

impl Header {
    pub(super) fn new(campaign: Campaign, shard: usize, store: PathBuf) -> Header {
        Header { schema: SCHEMA, shard, attempt: hosts::owner::fresh_run(), store, campaign }
    }

    /// The record's path within a store.
    pub(super) fn file(&self) -> PathBuf {
        Path::new(DIRECTORY)
            .join(format!("{}-of-{}-{}.jsonl", self.shard, self.campaign.shards, self.attempt))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Record {
    pub(crate) header: Header,
    /// By cell and seed. A later line replaces an earlier one.
    pub(crate) entries: BTreeMap<(usize, u64), RunSummary>,
}

impl Record {
    /// Ignores a last line that is incomplete: the shard was killed while it wrote that.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Record> {
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let first: serde_json::Value =
            serde_json::from_slice(lines.next().unwrap_or_default()).context("line 1 is not a header")?;
        match first["schema"].as_u64() {
            Some(SCHEMA) => {}
            Some(other) => bail!("it has schema {other}, and this version of Tribunal reads {SCHEMA}"),
            None => bail!("line 1 is not a header"),
        }
        let header: Header = serde_json::from_value(first).context("line 1 is not a header")?;
        let Header { shard, attempt, campaign, .. } = &header;
        ensure!(
            campaign.is_possible() && (1..=campaign.shards).contains(shard) && hosts::owner::is_run(attempt),
            "line 1 describes no possible shard"
        );
        let planned: Vec<(usize, u64)> = campaign.planned(*shard).collect();
        let mut entries = BTreeMap::new();
        for (line, number) in lines.zip(2..) {
            let entry: RunSummary = match serde_json::from_slice(line) {
                Err(_) if !line.ends_with(b"\n") => break,
                entry => entry.with_context(|| format!("line {number} is damaged"))?,
            };
            let run = (entry.cell, entry.seed);
            ensure!(planned.binary_search(&run).is_ok(), "line {number} is about a run of another shard");
            ensure!(is_possible(&entry), "line {number} has an impossible exit code or directory");
            entries.insert(run, entry);
        }
        Ok(Record { header, entries })
    }

    pub(super) fn text(&self) -> Result<String> {
        let entries = self.entries.values().map(line);
        [line(&self.header)].into_iter().chain(entries).collect()
    }

    pub(crate) fn finished(&self) -> impl Iterator<Item = &RunSummary> {
        self.entries.values().filter(|entry| entry.finished)
    }
}

/// A run's directory within `store`. A run that has failed names it only in its reason, to point to a log.
pub(crate) fn directory(run: &RunSummary, store: &Path) -> Option<PathBuf> {
    let mentioned = || {
        let (_, rest) = run.reason.split_once(&format!("{}/", store.display()))?;
        let path: PathBuf = Path::new(rest.split_whitespace().next()?).iter().take(2).collect();
        is_run_directory(&path).then_some(path)
    };
    run.folder.clone().or_else(mentioned)
}

fn is_possible(run: &RunSummary) -> bool {
    match &run.folder {
        Some(folder) => is_run_directory(folder) && run.exit_code <= exit::MISSED,
        None => run.exit_code >= exit::BAD_ARGUMENTS,
    }
}

fn is_run_directory(path: &Path) -> bool {
    matches!(path.components().collect::<Vec<_>>()[..], [Component::Normal(_), Component::Normal(_)])
}

/// The verdict of an exit code.
pub(crate) fn word(exit_code: u8) -> &'static str {
    match exit_code {
        exit::VALID => "VALID",
        exit::INVALID => "INVALID",
        exit::UNKNOWN => "UNKNOWN",
        exit::MISSED => "MISSED",
        exit::BAD_ARGUMENTS => "REFUSED",
        _ => "FAILED",
    }
}

fn line(value: &impl Serialize) -> Result<String> {
    Ok(serde_json::to_string(value)? + "\n")
}

/// `TEST/TIME`: the last two parts of a run's directory.
pub(crate) fn within_store(folder: &Path) -> PathBuf {
    folder.iter().skip(folder.iter().count().saturating_sub(2)).collect()
}

/// The records in a store.
pub(crate) fn files(store: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(store.join(DIRECTORY)).into_iter().flatten().flatten();
    let is_record = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "jsonl");
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_record).collect();
    files.sort();
    files
}

/// Writes the record of the shard that this process runs.
pub(crate) struct Recorder(parking_lot::Mutex<File>);

impl Recorder {
    pub(crate) fn start(store: &Path, campaign: Campaign, shard: usize) -> Result<Recorder> {
        let start = || {
            fs::create_dir_all(store.join(DIRECTORY))?;
            let header = Header::new(campaign, shard, store.canonicalize()?);
            // No reader sees a record without its header.
            let path = store.join(header.file());
            let mut file = File::create(path.with_extension("part"))?;
            file.write_all(line(&header)?.as_bytes())?;
            fs::rename(path.with_extension("part"), path)?;
            anyhow::Ok(Recorder(file.into()))
        };
        start().with_context(|| {
            format!("cannot write in {}: choose a writable directory with --store", store.display())
        })
    }

    /// A failure ends no run: `merge` then finds the run missing.
    pub(crate) fn add(&self, run: &RunSummary) {
        let reason = hosts::secrets::mask_message(&run.reason).into_owned();
        let entry = RunSummary { reason, folder: run.folder.as_deref().map(within_store), ..run.clone() };
        if let Err(error) = line(&entry).and_then(|line| Ok(self.0.lock().write_all(line.as_bytes())?)) {
            notice(format!("cannot write the record of this shard: {error:#}"));
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::{super::campaign::tests::campaign, *};

    /// A shard of two, with the exit code of each seed that has ended.
    pub(in crate::shards) fn record(shard: usize, ended: &[(u64, u8)]) -> Record {
        let entry = |&(seed, exit_code): &(u64, u8)| {
            let folder = Some(format!("register/{seed}").into());
            ((0, seed), RunSummary { seed, exit_code, finished: true, folder, ..RunSummary::default() })
        };
        Record {
            header: Header::new(campaign(2), shard, "/store".into()),
            entries: ended.iter().map(entry).collect(),
        }
    }

    #[test]
    fn a_record_that_was_cut_off_keeps_its_complete_lines() {
        let whole = record(1, &[(1, exit::INVALID), (3, exit::VALID)]);
        let text = whole.text().unwrap();
        assert_eq!(Record::parse(text.as_bytes()).unwrap(), whole);
        let cut = Record::parse(&text.as_bytes()[..text.len() - 5]).unwrap();
        assert_eq!(cut.entries.into_keys().collect::<Vec<_>>(), [(0, 1)]);
    }

    #[test]
    fn a_failed_run_has_the_directory_that_its_reason_names() {
        let directory = |reason: &str| {
            directory(&RunSummary { reason: reason.to_owned(), ..RunSummary::default() }, "/s".as_ref())
        };
        assert_eq!(directory("n1 exited; see /s/kv/20260101/nodes/n1.log\n"), Some("kv/20260101".into()));
        assert_eq!(directory("see /s/../etc/passwd"), None);
        assert_eq!(directory("no root"), None);
    }

    #[test]
    fn what_no_shard_writes_is_refused() {
        let text = record(1, &[(1, exit::VALID)]).text().unwrap();
        for (old, new, why) in [
            ("\"schema\":1", "\"schema\":2", "schema 2"),
            ("\"shard\":1", "\"shard\":0", "no possible shard"),
            ("\"shard\":1", "\"shard\":2", "another shard"),
            ("register/1", "../1", "impossible"),
            ("\"register/1\"", "null", "impossible"),
            ("\"cell\"", "cell", "line 2 is damaged"),
        ] {
            let error = Record::parse(text.replace(old, new).as_bytes()).unwrap_err().to_string();
            assert!(error.contains(why), "{new}: {error}");
        }
    }
}
