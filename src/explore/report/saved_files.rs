//! Keeps the directory of `--findings` up to date while a campaign runs.
//!
//! A file appears whole or not at all, and a better form of it is written before the old one is removed. Other
//! campaigns and the user may write to the directory at the same time.

use crate::{
    campaign::Symptom,
    diagnostic::notice,
    explore::{
        conclude::{saved::SavedState, summary::Summary},
        scope::{
            Settings,
            saved::{FindingFile, directory, unused_name},
        },
    },
    scenario::read_text,
    shrink::are_related,
};
use anyhow::{Context, Result, ensure};
use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs,
    io::{ErrorKind, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

/// The directory of a campaign that has a copy of each file that it has saved or changed.
const NEW_FINDINGS: &str = "new-findings";
const MARK_HEADER: &str = "# Commit this file. It shows `tribunal explore --phases findings` that this is the directory of a test.\n";

/// What a file that the campaign has written stands for.
#[derive(PartialEq)]
enum Origin {
    Finding(usize),
    /// The name of a finding of the campaign that is continued.
    Earlier(String),
}

struct Written {
    origin: Origin,
    symptom: Symptom,
    /// The name that it was to have, without the number that another file may have made necessary.
    name: String,
    path: PathBuf,
    /// Without the user's lines.
    text: String,
}

pub(crate) struct SavedFiles<'a> {
    settings: &'a Settings,
    written: Mutex<Vec<Written>>,
    /// The files in [`NEW_FINDINGS`].
    copies: Mutex<BTreeMap<OsString, String>>,
}

/// A hidden file with this text, which is on the disk.
fn prepared(directory: &Path, text: &str) -> Result<NamedTempFile> {
    fs::create_dir_all(directory)?;
    let mut file =
        tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o666)).tempfile_in(directory)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn replace(path: &Path, text: &str) -> Result<()> {
    let path = path.canonicalize().unwrap_or(path.to_owned());
    prepared(path.parent().unwrap_or(&path), text)?.persist(&path).map_err(|it| it.error)?;
    Ok(())
}

fn text_of(path: &Path) -> Result<String> {
    read_text(&path.to_string_lossy()).map_err(anyhow::Error::msg)
}

/// The new text of a file, followed by the lines that the user has added to the old one. `None` after any other edit.
fn with_added_lines(old: &str, edited: &str, new: &str) -> Option<String> {
    let added = edited.lines().filter(|line| !old.lines().any(|it| it == *line));
    let text = added.fold(new.to_owned(), |text, line| text + line + "\n");
    let has_all = old.lines().all(|line| edited.lines().any(|it| it == line));
    (has_all && FindingFile::parse(&text).is_ok()).then_some(text)
}

/// Adds what a campaign has measured to a file that it has not written. Returns the new text.
fn complete(path: &Path, measured: &FindingFile) -> Result<String> {
    let old = text_of(path)?;
    let mut wanted = FindingFile::parse(&old)?;
    let mut lines = Vec::from_iter(old.lines().map(str::to_owned));
    if !wanted.has_recurred() && measured.has_recurred() {
        (wanted.failed, wanted.build) = (measured.failed, None);
        lines.retain(|line| !line.starts_with("failed:") && !line.starts_with("build:"));
        lines.push(format!("failed: {{failures: {}, runs: {}}}", wanted.failed.failures, wanted.failed.runs));
    }
    if let (None, Some(extent)) = (wanted.extent, measured.extent) {
        wanted.extent = Some(extent);
        lines.push(format!("extent: {extent}"));
    }
    let end = if old.contains("\r\n") { "\r\n" } else { "\n" };
    let text = lines.join(end) + end;
    // A file in another style, such as one line in braces, is written anew.
    let text = if FindingFile::parse(&text).is_ok_and(|it| it == wanted) { text } else { wanted.text()? };
    if text != old {
        replace(path, &text)?;
    }
    Ok(text)
}

impl<'a> SavedFiles<'a> {
    pub(crate) fn new(settings: &'a Settings) -> Self {
        SavedFiles { settings, written: Mutex::default(), copies: Mutex::default() }
    }

    /// Saves the findings of a summary, and enters in it where each one is. What fails is tried again the next time.
    pub(crate) fn update(&self, summary: &mut Summary) {
        let Some(directory) = &self.settings.findings else { return };
        let (mut written, mut copies) = (self.written.lock(), BTreeMap::new());
        let mut former = std::mem::take(&mut *written);
        let mut is_complete = true;
        for state in &mut summary.saved_findings {
            if let Some((path, measured)) = state.file.as_ref().zip(state.completed.as_ref()) {
                let result = complete(path, measured);
                let change = match &result {
                    Ok(_) => {
                        format!("{} now has what its replays have measured; commit that.", path.display())
                    }
                    Err(error) => {
                        format!("What its replays have measured cannot be added to its file: {error:#}.")
                    }
                };
                state.detail = format!("{}\n{change}", state.detail);
                let name = path.file_name().unwrap_or_default().to_owned();
                copies.extend(result.or_else(|_| measured.text()).map(|text| (name, text)));
            }
            let Some(content) = state.content.clone() else { continue };
            let result = self.save(directory, state, &content, &mut former, &mut written);
            let name = OsString::from(format!("{}.yaml", state.name));
            let copy = self.settings.directory.join(NEW_FINDINGS).join(&name);
            let place = match &result {
                Ok(path) => format!("It is saved as {}.", path.display()),
                Err(error) => format!(
                    "It cannot be saved in {}: {error:#}. Its copy is {}.",
                    directory.display(),
                    copy.display()
                ),
            };
            state.detail = format!("{place} {}", state.detail).trim_end().to_owned();
            is_complete &= result.is_ok();
            state.file = result.ok();
            copies.extend(content.text().map(|text| (name, text)));
        }
        // These have turned out to be fixed, known, or the same as another finding.
        for old in former {
            let is_unedited = text_of(&old.path).is_ok_and(|text| text == old.text);
            if !(is_complete && is_unedited && fs::remove_file(&old.path).is_ok()) {
                written.push(old);
            }
        }
        // The mark would let a gate pass, although an unconfirmed failure has no file that it could replay.
        let has_searched =
            summary.finished && !summary.interrupted && !summary.is_gate && summary.unconfirmed.is_empty();
        let lines = [
            has_searched.then(|| directory::test_line(&summary.name)),
            (!written.is_empty()).then(|| directory::campaign_line(&summary.progress.id)),
        ];
        let marked = self.mark(directory, lines.into_iter().flatten(), &mut copies);
        for error in
            [marked, self.copy(copies)].into_iter().filter_map(Result::err).filter(|_| summary.finished)
        {
            notice(format!("{error:#}"));
        }
    }

    /// Writes a finding, or improves the file that it has among the `former` ones.
    fn save(
        &self,
        directory: &Path,
        state: &mut SavedState,
        content: &FindingFile,
        former: &mut Vec<Written>,
        written: &mut Vec<Written>,
    ) -> Result<PathBuf> {
        let (origin, name) = match state.finding {
            Some(id) if self.settings.saved.iter().all(|it| it.name != state.name) => {
                (Origin::Finding(id), content.name())
            }
            _ => (Origin::Earlier(state.name.clone()), state.name.clone()),
        };
        let (text, symptom) = (content.text()?, content.symptom());
        let own = former.iter().position(|it| it.origin == origin && are_related(&it.symptom, &symptom));
        let file = match own {
            Some(at) => written.push_mut(former.remove(at)),
            None => {
                let path = self.create(directory, &origin, &name, &text)?;
                written.push_mut(Written { origin, symptom, name: name.clone(), path, text: text.clone() })
            }
        };
        if file.text != text {
            let edited = if file.path.exists() { text_of(&file.path)? } else { file.text.clone() };
            if let Some(whole) = with_added_lines(&file.text, &edited, &text) {
                if file.name == name {
                    replace(&file.path, &whole)?;
                } else {
                    let path = self.create(directory, &file.origin, &name, &whole)?;
                    let _ = fs::remove_file(std::mem::replace(&mut file.path, path));
                }
                (file.name, file.text) = (name, text);
            }
        }
        state.name = file.path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Ok(file.path.clone())
    }

    /// Writes a file under a name that no other has.
    fn create(&self, directory: &Path, origin: &Origin, name: &str, text: &str) -> Result<PathBuf> {
        ensure!(Path::new(name).file_name() == Some(name.as_ref()), "`{name}` is not the name of a file");
        let is_taken = |name: &str| {
            let mut others =
                self.settings.saved.iter().filter(|it| *origin != Origin::Earlier(it.name.clone()));
            let exists = |extension| directory.join(format!("{name}.{extension}")).symlink_metadata().is_ok();
            others.any(|it| it.name.eq_ignore_ascii_case(name)) || exists("yaml") || exists("yml")
        };
        let mut file = prepared(directory, text)?;
        loop {
            let path = directory.join(format!("{}.yaml", unused_name(name, &is_taken)));
            match file.persist_noclobber(&path) {
                Ok(_) => return Ok(path),
                Err(it) if it.error.kind() == ErrorKind::AlreadyExists => file = it.file,
                Err(it) => return Err(it.error.into()),
            }
        }
    }

    /// Appends the lines that the mark lacks.
    fn mark(
        &self,
        directory: &Path,
        lines: impl Iterator<Item = String>,
        copies: &mut BTreeMap<OsString, String>,
    ) -> Result<()> {
        let (path, old) = (directory.join(directory::MARK), directory::mark(directory));
        let new: String =
            lines.filter(|it| !directory::is_marked(directory, it)).map(|it| it + "\n").collect();
        let start = match old.chars().last() {
            _ if new.is_empty() => "",
            None => MARK_HEADER,
            Some('\n') => "",
            Some(_) => "\n",
        };
        if !new.is_empty() || self.copies.lock().contains_key(std::ffi::OsStr::new(directory::MARK)) {
            copies.insert(directory::MARK.into(), format!("{old}{start}{new}"));
        }
        if new.is_empty() {
            return Ok(());
        }
        let file = fs::File::options().create(true).append(true).open(&path);
        let appended = file.and_then(|mut it| it.write_all(format!("{start}{new}").as_bytes()));
        appended.with_context(|| format!("cannot write {}", path.display()))
    }

    /// Makes these the files in [`NEW_FINDINGS`].
    fn copy(&self, wanted: BTreeMap<OsString, String>) -> Result<()> {
        let (directory, mut copies) = (self.settings.directory.join(NEW_FINDINGS), self.copies.lock());
        for (name, text) in &wanted {
            if copies.get(name) != Some(text) {
                let path = directory.join(name);
                replace(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
                copies.insert(name.clone(), text.clone());
            }
        }
        copies.retain(|name, _| wanted.contains_key(name) || fs::remove_file(directory.join(name)).is_err());
        Ok(())
    }
}
