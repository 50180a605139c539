//! Finds and reads the history that a path stands for: a file, standard input, or a directory of
//! Tribunal, Jepsen, Maelstrom or etcd's robustness tests.

use super::encoding;
use crate::runner::progress;
use anyhow::{Context, Result, bail};
use checkers::{
    Cut,
    formats::{self, Loaded, Options},
};
use indicatif::ProgressBar;
use std::{
    fmt,
    io::{self, BufRead, BufReader, Read},
    path::{Path, PathBuf},
};

/// The files in which a directory may keep its history, the most detailed first.
const NAMES: [&str; 6] =
    ["history.jsonl", "history.edn", "history.json", "history.txt", "operations.json", "jepsen.log"];

/// Where a history is.
pub(crate) struct Input {
    /// The file, or the directory if the history is spread over several files.
    path: PathBuf,
    files: Vec<PathBuf>,
    /// The directory of the run, which may describe the test.
    pub(super) directory: Option<PathBuf>,
    /// Whether the user named the run, and not only its history.
    pub(super) whole_run: bool,
}

impl fmt::Display for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if is_stdin(&self.path) { f.write_str("standard input") } else { self.path.display().fmt(f) }
    }
}

pub(super) fn is_stdin(path: &Path) -> bool {
    path.as_os_str() == "-"
}

fn plain_or_compressed(directory: &Path, name: &str) -> Option<PathBuf> {
    [name.to_owned(), format!("{name}.gz")]
        .into_iter()
        .map(|name| directory.join(name))
        .find(|file| file.exists())
}

impl Input {
    pub(crate) fn locate(path: &Path) -> Result<Input> {
        if is_stdin(path) || !path.is_dir() {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.ends_with(".fressian") {
                bail!(
                    "{} is in Jepsen's binary Fressian format; check history.edn or history.txt",
                    path.display()
                );
            }
            let directory = NAMES.contains(&name.trim_end_matches(".gz")).then(|| path.with_file_name("."));
            return Ok(Input { path: path.into(), files: vec![path.into()], directory, whole_run: false });
        }
        let run = |shown, files| Input { path: shown, files, directory: Some(path.into()), whole_run: true };
        if let Some(file) = NAMES.iter().find_map(|name| plain_or_compressed(path, name)) {
            return Ok(run(file.clone(), vec![file]));
        }
        let entries = path.read_dir().with_context(|| format!("cannot read {}", path.display()))?.flatten();
        let clients = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("client-"));
        let mut files: Vec<_> =
            clients.filter_map(|client| plain_or_compressed(&client.path(), "operations.json")).collect();
        files.sort();
        if !files.is_empty() {
            return Ok(run(path.into(), files));
        }
        let hint = if path.join("latest").exists() {
            format!("; it holds several runs, so name one, such as {}", path.join("latest").display())
        } else if path.join("test.jepsen").exists() {
            "; test.jepsen is binary and is not read: have Jepsen write history.edn from it".to_owned()
        } else {
            String::new()
        };
        bail!("{} has no history ({}, or one of these with .gz){hint}", path.display(), NAMES.join(", "))
    }

    /// The file, if another program can read it as it is.
    pub(super) fn plain_file(&self) -> Option<&Path> {
        Some(&*self.path).filter(|path| path.extension().is_some_and(|extension| extension == "jsonl"))
    }

    /// The text of the history, and a bar that shows how much of it was read.
    pub(super) fn open(&self) -> Result<(ProgressBar, impl BufRead + use<>)> {
        let bytes = self.files.iter().filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum();
        let bar = progress::of_work(&format!("reading {self}"), Some(bytes));
        let mut text: Box<dyn Read> = Box::new(io::empty());
        for path in &self.files {
            let file: Box<dyn Read> = match is_stdin(path) {
                true => Box::new(io::stdin()),
                false => Box::new(bar.wrap_read(hosts::store::open(path)?)),
            };
            text = Box::new(text.chain(encoding::decode(file).with_context(|| format!("in {self}"))?));
        }
        Ok((bar, BufReader::with_capacity(1 << 16, text)))
    }

    /// Reads the history, and prints notes on how it was interpreted.
    pub(crate) fn load(&self, options: &Options) -> Result<Loaded> {
        let (bar, text) = self.open()?;
        let loaded = formats::load(text, options);
        bar.finish_and_clear();
        // The error's text already includes its source.
        let loaded = loaded.map_err(|error| anyhow::anyhow!("in {self}: {error}"))?;
        if options.keyed.is_some() && !loaded.takes_keyed {
            bail!("--keyed does not apply to {self}, which names its keys explicitly");
        }
        self.note_cut(loaded.history.cut.as_ref());
        for note in &loaded.notes {
            errln!("note: {self}: {note}");
        }
        Ok(loaded)
    }

    /// Says that the file was cut off, if it was.
    pub(super) fn note_cut(&self, cut: Option<&Cut>) {
        note_torn(self.to_string().as_ref(), cut);
    }
}

/// Says on standard error where a history is cut off, if it is.
pub fn note_torn(path: &Path, cut: Option<&Cut>) {
    if let Some(Cut { line, reason, .. }) = cut {
        errln!("note: {} is cut off at line {line}: {reason}; going on with what is before", path.display());
    }
}
