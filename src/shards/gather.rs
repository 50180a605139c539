//! Reads the stores of shards, and copies their runs into one store. The sources are not changed.

use super::{
    campaign::{Campaign, Kind},
    record::{self, DIRECTORY, Record, within_store},
};
use crate::{campaign::RunSummary, exit};
use anyhow::{Context, Result, bail, ensure};
use checkers::Validity;
use hosts::store::Store;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// A record, and the store that has its runs.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) store: PathBuf,
    pub(crate) record: Record,
}

/// The records in these stores, which must be of one campaign. Of the copies of a record, the most
/// complete one is taken.
pub(crate) fn read(stores: &[PathBuf]) -> Result<(Campaign, Vec<Source>)> {
    let mut sources: BTreeMap<(usize, String), Source> = BTreeMap::new();
    let mut first: Option<(PathBuf, Campaign)> = None;
    for store in stores {
        fs::read_dir(store).with_context(|| format!("cannot read the store {}", store.display()))?;
        let files = record::files(store);
        ensure!(
            !files.is_empty(),
            "{} has no record in `{DIRECTORY}`: name the directory that `run --shard` or `explore --shard` had as --store",
            store.display()
        );
        for file in files {
            let record = read_record(&file)?;
            let (other, campaign) =
                first.get_or_insert_with(|| (file.clone(), record.header.campaign.clone()));
            if let Some(how) = campaign.differs(&record.header.campaign) {
                bail!("{} and {} are of different campaigns: {how}", other.display(), file.display());
            }
            let key = (record.header.shard, record.header.attempt.clone());
            if sources.get(&key).is_none_or(|known| progress(&known.record) < progress(&record)) {
                sources.insert(key, Source { store: store.clone(), record });
            }
        }
    }
    let (_, campaign) = first.context("no store was named")?;
    Ok((campaign, sources.into_values().collect()))
}

fn read_record(file: &Path) -> Result<Record> {
    let bytes = fs::read(file).map_err(anyhow::Error::from);
    bytes.and_then(|bytes| Record::parse(&bytes)).with_context(|| format!("cannot read {}", file.display()))
}

fn progress(record: &Record) -> (usize, usize, bool) {
    let found = record.entries.values().any(|entry| entry.exit_code == exit::INVALID);
    (record.finished().count(), record.entries.len(), found)
}

impl Source {
    /// Copies the runs into `store`, an absolute path. Returns the record with their directories there.
    pub(crate) fn copy_runs(&self, store: &Path) -> Result<Record> {
        let mut record = self.record.clone();
        if self.store.canonicalize()? == store {
            return Ok(record);
        }
        let earlier =
            read_record(&store.join(record.header.file())).map(|earlier| earlier.entries).unwrap_or_default();
        for (run, entry) in &mut record.entries {
            let Some(folder) = record::directory(entry, &record.header.store) else { continue };
            let results = record.header.campaign.command.results();
            let copied = earlier
                .get(run)
                .filter(|earlier| earlier.finished)
                .and_then(|earlier| earlier.folder.clone());
            if let Some(copied) = copied.filter(|copied| store.join(copied).join(results).is_file()) {
                entry.folder = Some(copied);
            } else if self.store.join(&folder).is_dir() {
                let name =
                    |part: Option<&std::ffi::OsStr>| part.unwrap_or_default().to_string_lossy().into_owned();
                let target = Store::create(store, &name(folder.iter().next()), &name(folder.file_name()))?;
                fs::remove_dir(target.file("nodes"))?;
                let moved = (record.header.store.join(&folder), target.folder().to_owned());
                copy(&self.store.join(&folder), target.folder(), &moved)?;
                entry.reason = entry.reason.replace(&*moved.0.to_string_lossy(), &moved.1.to_string_lossy());
                entry.folder = entry.folder.take().map(|_| within_store(target.folder()));
            }
        }
        record.header.store = store.to_owned();
        Ok(record)
    }
}

/// Copies files and directories, but no links. The reports get the new path of `moved` for the old.
pub(crate) fn copy(from: &Path, to: &Path, moved: &(PathBuf, PathBuf)) -> Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
        let entry = entry?;
        let (from, to, kind) = (entry.path(), to.join(entry.file_name()), entry.file_type()?);
        if kind.is_dir() {
            copy(&from, &to, moved)?;
        } else if kind.is_file() {
            let text = escape_for(&from).and_then(|escape| {
                let [old, new] = [&moved.0, &moved.1].map(|path| escape(&path.to_string_lossy()));
                Some(fs::read_to_string(&from).ok()?.replace(&old, &new))
            });
            let copied = text.map_or_else(|| fs::copy(&from, &to).map(drop), |text| fs::write(&to, text));
            copied.with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))?;
        }
    }
    Ok(())
}

/// How a report writes a path; `None` for other files.
pub(crate) fn escape_for(file: &Path) -> Option<fn(&str) -> String> {
    match file.file_name()?.to_str()? {
        "results.json" | "explore.json" => Some(|text| {
            let quoted = serde_json::Value::from(text).to_string();
            quoted[1..quoted.len() - 1].to_owned()
        }),
        "junit.xml" | "report.html" => Some(|text| maud::html! { (text) }.into_string()),
        _ => None,
    }
}

/// Keeps a record in a store, so that the store can be merged in turn.
pub(crate) fn keep(record: &Record, store: &Path) -> Result<()> {
    let file = store.join(record.header.file());
    // Its shard may still be writing it.
    if read_record(&file).is_ok_and(|known| known == *record || progress(&known) > progress(record)) {
        return Ok(());
    }
    fs::create_dir_all(store.join(DIRECTORY))?;
    fs::write(&file, record.text()?).with_context(|| format!("cannot write {}", file.display()))
}

/// Lowers an entry to the verdict in its directory. Without one there, it is no pass.
pub(crate) fn verify(entry: &mut RunSummary, store: &Path, kind: Kind) {
    #[derive(Deserialize)]
    struct Stored {
        valid: Validity,
    }
    let Some(folder) = &entry.folder else { return };
    let file = folder.join(kind.results());
    let stored =
        fs::read(store.join(&file)).ok().and_then(|bytes| serde_json::from_slice::<Stored>(&bytes).ok());
    let (code, why) = match stored {
        Some(Stored { valid }) => (exit::of(valid), format!("{} says that it is {valid}", file.display())),
        None => {
            entry.folder = None;
            (exit::UNKNOWN, format!("{} is missing or damaged", file.display()))
        }
    };
    if exit::worst([entry.exit_code, code]) != entry.exit_code {
        (entry.exit_code, entry.reason) = (code, why);
    }
}
