//! Chooses the campaign that `--continue` means. A search continues only a search, and a gate only a gate.

use super::{
    Subject,
    earlier::{RESULTS, results},
};
use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// What `explore.json` says about the command of a campaign.
#[derive(Deserialize)]
struct Head {
    name: String,
    is_gate: Option<bool>,
    #[serde(default)]
    not_tried: Vec<NotTried>,
}

#[derive(Deserialize)]
struct NotTried {
    why: String,
}

/// Whether the campaign in a directory is a gate if the subject is one. That of another test is refused.
fn is_of_same_kind(directory: &Path, subject: &Subject) -> Result<bool> {
    let Head { name, is_gate, not_tried } = results(directory)?;
    ensure!(
        name == subject.name,
        "it is a campaign of the test `{name}`, and this one is `{}`. Give each test its own campaign; if the test \
         was only renamed, add the line `name: {name}` to it",
        subject.name
    );
    // Release 0.3.0 stored only that a gate has left out all five phases of a search.
    let left_out = not_tried.iter().filter(|it| it.why == "not among --phases").count();
    Ok(is_gate.unwrap_or(left_out == 5) == subject.only_replays())
}

/// The campaigns directly below a directory, the latest first. Each is named by its time.
fn below(directory: &Path) -> Result<Vec<PathBuf>> {
    let all = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let mut all = Vec::from_iter(all.filter(|it| it.join(RESULTS).is_file()));
    all.sort_by(|a, b| b.cmp(a));
    Ok(all)
}

/// `own` is where the test's campaigns go, which may have none yet. Any other path without one may be mistyped.
pub(crate) fn choose(path: &Path, own: &Path, subject: &Subject) -> Result<Option<PathBuf>> {
    let plain = |path: &Path| std::path::absolute(path).ok().map(|it| PathBuf::from_iter(it.components()));
    let is_own = plain(path) == plain(own);
    if is_own && !path.exists() {
        return Ok(None);
    }
    let path = path.canonicalize().context("there is no such directory")?;
    let mut directory = path.parent().filter(|_| path.ends_with(RESULTS)).unwrap_or(&path);
    if directory.join(RESULTS).is_file() {
        if is_of_same_kind(directory, subject)? {
            return Ok(Some(directory.to_owned()));
        }
        // `store/latest` may lead to a gate that ran after the search.
        directory = match directory.parent().filter(|it| it.file_name() == own.file_name()) {
            Some(parent) => parent,
            None if subject.only_replays() => return Ok(None),
            None => bail!(
                "it only replayed findings, and has none of a search; name the search's campaign, or leave out `--continue`"
            ),
        };
    }
    let all = below(directory)?;
    ensure!(is_own || !all.is_empty(), "it has no {RESULTS}; name a directory such as store/NAME-explore");
    for campaign in all {
        if is_of_same_kind(&campaign, subject)? {
            return Ok(Some(campaign.canonicalize()?));
        }
    }
    Ok(None)
}
