//! The directory of `--findings`: its files, the mark that a search leaves in it, and the refusal of a wrong one.

use super::{FindingFile, Saved, Today};
use crate::scenario::read_text;
use anyhow::{Context, Result, bail};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// It has a line for each test that was searched, and one for each campaign that has saved a finding. This is a stored
/// format.
pub(crate) const MARK: &str = "searched.txt";
/// The share of their characters that two names have in common if one may be a mistyped form of the other.
const RESEMBLANCE: f64 = 0.7;

pub(crate) fn test_line(test: &str) -> String {
    format!("test: {test}")
}

pub(crate) fn campaign_line(id: &str) -> String {
    format!("saved-by: {id}")
}

pub(crate) fn mark(directory: &Path) -> String {
    read_text(&directory.join(MARK).to_string_lossy()).unwrap_or_default()
}

pub(crate) fn is_marked(directory: &Path, line: &str) -> bool {
    mark(directory).trim_start_matches('\u{feff}').lines().any(|it| it.trim() == line.trim())
}

fn is_yaml(path: &Path) -> bool {
    path.extension().is_some_and(|it| it.eq_ignore_ascii_case("yaml") || it.eq_ignore_ascii_case("yml"))
}

fn entries(directory: &Path) -> Result<Vec<PathBuf>> {
    let all = fs::read_dir(directory).and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut all: Vec<PathBuf> = all.with_context(|| format!("cannot read {}", directory.display()))?;
    all.retain(|path| !path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b".")));
    all.sort();
    Ok(all)
}

/// The findings in a directory. A file that cannot be read is an error, since skipping it could pass a build.
fn read(directory: &Path, today: &Today<'_>) -> Result<Vec<Saved>> {
    let mut all: Vec<Saved> = Vec::new();
    for path in entries(directory)? {
        if path.is_dir() && entries(&path)?.iter().any(|it| is_yaml(it)) {
            bail!(
                "{} would not be replayed; name the directory that has the files themselves",
                path.display()
            );
        } else if is_yaml(&path) {
            let text = read_text(&path.to_string_lossy()).map_err(anyhow::Error::msg);
            let file = text.and_then(|text| FindingFile::parse(&text));
            let file = file.with_context(|| format!("cannot read the finding {}", path.display()))?;
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            if all.iter().any(|other| other.name == name) {
                bail!("two findings in {} are called `{name}`", directory.display());
            }
            all.push(Saved::new(name, Some(path), file, today));
        }
    }
    // Another system would pass their replays, and they would count as fixed.
    let (line, mark) = (test_line(&today.subject.name), mark(directory));
    let owner =
        mark.trim_start_matches('\u{feff}').lines().find_map(|it| it.trim().strip_prefix(&test_line("")));
    if let Some(owner) = owner.filter(|_| !all.is_empty() && !is_marked(directory, &line)) {
        bail!(
            "the findings in {} are those of the test {owner}, and this is {}. If it is the same test, add the line `{line}` to {}",
            directory.display(),
            today.subject.name,
            directory.join(MARK).display()
        );
    }
    Ok(all)
}

/// The findings of a gate. It would pass any build in a directory that has nothing to do with its test.
pub(crate) fn read_for_gate(directory: &Path, today: &Today<'_>) -> Result<Vec<Saved>> {
    let all = if directory.exists() { read(directory, today)? } else { Vec::new() };
    let (name, line) = (&today.subject.name, test_line(&today.subject.name));
    // One that neither applies nor is known is undecided, and says why.
    let counts = |it: &Saved| !it.is_known() || today.apply(&it.file).is_ok();
    if all.iter().any(counts) || is_marked(directory, &line) {
        return Ok(all);
    }
    let lack = match directory.exists() {
        true => format!(
            "{} has no finding that applies to {name}, and no mark of its search",
            directory.display()
        ),
        false => format!("there is no directory {}", directory.display()),
    };
    if let Some(used) = resembling(directory) {
        bail!(
            "{lack}; did you mean {}? If not, add the line `{line}` to {}",
            used.display(),
            directory.join(MARK).display()
        );
    }
    bail!(
        "{lack}. If the test has no finding yet, search once without `--phases findings` and commit the directory, \
         or add the line `{line}` to {}",
        directory.join(MARK).display()
    )
}

/// The findings of a search. A mistyped name would leave out all of them.
pub(crate) fn read_for_search(directory: &Path, today: &Today<'_>) -> Result<Vec<Saved>> {
    if directory.exists() {
        return read(directory, today);
    }
    let Some(used) = resembling(directory) else { return Ok(Vec::new()) };
    let (new, used) = (directory.display(), used.display());
    bail!("there is no directory {new}; did you mean {used}? To begin a new one, run `mkdir -p {new}` first")
}

fn is_used(directory: &Path) -> bool {
    let is_finding = |path: &PathBuf| {
        is_yaml(path)
            && read_text(&path.to_string_lossy()).is_ok_and(|text| FindingFile::parse(&text).is_ok())
    };
    directory.join(MARK).is_file() || entries(directory).unwrap_or_default().iter().any(is_finding)
}

/// A used directory whose path differs from this one only slightly, and in one component.
fn resembling(directory: &Path) -> Option<PathBuf> {
    let name = |path: &Path| Some(path.file_name()?.to_string_lossy().to_lowercase());
    directory.ancestors().find_map(|part| {
        let (own, parent, rest) = (name(part)?, part.parent()?, directory.strip_prefix(part).ok()?);
        let is_similar = |other: &PathBuf| {
            name(other).is_some_and(|it| strsim::normalized_damerau_levenshtein(&it, &own) >= RESEMBLANCE)
        };
        let similar = entries(&Path::new(".").join(parent)).ok()?.into_iter().filter(is_similar);
        let mut all = similar
            .filter_map(|it| Some(PathBuf::from_iter(parent.join(it.file_name()?).join(rest).components())));
        all.find(|it| it != directory && is_used(it))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slightly_different_path_resembles_a_used_directory() {
        let top = tempfile::tempdir().unwrap();
        let used = top.path().join("tests/findings");
        fs::create_dir_all(&used).unwrap();
        let similar = |path: &str| resembling(&top.path().join(path));
        assert_eq!(similar("tests/finding"), None);
        fs::write(used.join(MARK), "\u{feff}test: kv\r\n").unwrap();
        assert!(is_marked(&used, &test_line("kv")) && !is_marked(&used, &test_line("k")));
        for typo in ["tests/finding", "tests/Findings/", "tests/fidnings", "test/findings"] {
            assert_eq!(similar(typo).as_ref(), Some(&used), "{typo}");
        }
        for other in ["tests/findings", "tests/bugs", "tests/findings-of-queue", "other/findings"] {
            assert_eq!(similar(other), None, "{other}");
        }
    }
}
