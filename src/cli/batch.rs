//! Reports several runs as one: as text, as JUnit XML, and to GitHub.
//!
//! ```text
//! 20 runs: 18 valid, 1 invalid, 1 unknown
//!
//!   INVALID  register-kill seed 7  linearizable: read of key 8 returned 669, but …
//!            tribunal run store/register-kill/20260102T030405.918Z/test.yaml
//! ```

pub(super) use crate::shell::quoted;
use crate::{
    analysis::judge::Results,
    campaign::RunSummary,
    exit,
    report::{columns::paragraph, junit, markdown::list},
    shards::record::word,
    sort::CompactSort,
};
use anyhow::Result;
use quick_junit::TestSuite;
use std::{fmt::Write as _, fs::OpenOptions, io::Write as _, path::Path};

/// The commands that repeat a run or its findings.
fn commands(run: &RunSummary) -> impl Iterator<Item = String> {
    let files = run.folder.iter().flat_map(|folder| run.test_files.iter().map(|file| folder.join(file)));
    files.map(|file| run_command(&file)).chain(run.again.clone())
}

/// The command that runs a test file.
pub(super) fn run_command(file: &Path) -> String {
    format!("{} run {}", super::program(), quoted(&file.to_string_lossy()))
}

/// A path for the terminal: relative, if it is below the working directory.
pub(super) fn shown(path: &(impl AsRef<Path> + ?Sized)) -> &Path {
    let path = path.as_ref();
    let relative = std::env::current_dir().ok().and_then(|here| path.strip_prefix(here).ok());
    // In a command, a leading dash would make it a flag.
    relative.filter(|relative| !relative.to_string_lossy().starts_with('-')).unwrap_or(path)
}

/// Writes `junit.xml` into the store: all runs, whatever came of them. Where all were refused there
/// is nothing to keep, and no store is made.
pub(super) fn write_junit(all: &[RunSummary], suites: Vec<TestSuite>, store: &Path) -> Result<()> {
    if all.iter().all(|run| run.exit_code == exit::BAD_ARGUMENTS) {
        return Ok(());
    }
    super::store::write_junit(store, &junit::document(suites))
}

/// What [`write_junit`] needs of a run.
pub(super) fn suite(run: &RunSummary, results: Option<&Results>) -> TestSuite {
    junit::suite_of(&results.ok_or_else(|| (run.title(), &*run.reason)))
}

/// The warnings of all runs, the most frequent first. One that only some runs have says how many.
fn warnings(all: &[RunSummary]) -> Vec<String> {
    const MOST: usize = 10;
    let (made, mut counts) = (Vec::from_iter(all.iter().filter(|run| run.folder.is_some())), Vec::new());
    for warning in made.iter().flat_map(|run| &run.warnings) {
        if counts.iter().all(|(known, _)| *known != warning) {
            counts.push((warning, made.iter().filter(|run| run.warnings.contains(warning)).count()));
        }
    }
    counts.compact_sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let shown = MOST.max(counts.partition_point(|(_, count)| *count == made.len()));
    let words = |(warning, count): &(&String, usize)| match *count == made.len() {
        true => (*warning).clone(),
        false => format!("{warning} (in {count} of {} runs)", made.len()),
    };
    let more = (counts.len() > shown)
        .then(|| format!("{} more are in the results of the runs", counts.len() - shown));
    counts.iter().take(shown).map(words).chain(more).collect()
}

/// All runs in a few lines; those that are not valid with the command that runs them again.
pub(super) fn summarise(all: &[RunSummary], unit: &str) -> String {
    let mut out = format!("{} {unit}: ", all.iter().map(RunSummary::runs).sum::<u64>());
    let codes = [exit::VALID, exit::INVALID, exit::UNKNOWN, exit::MISSED, exit::BAD_ARGUMENTS, exit::FAILED];
    let count = |code: u8| all.iter().filter(|row| row.exit_code == code).map(RunSummary::runs).sum::<u64>();
    let counted =
        codes.into_iter().map(|code| (count(code), word(code).to_lowercase())).filter(|(n, _)| *n > 0);
    out += &counted.map(|(n, word)| format!("{n} {word}")).collect::<Vec<_>>().join(", ");
    out.push('\n');
    out.extend(warnings(all).into_iter().map(|warning| format!("warning: {warning}\n")));
    for row in all.iter().filter(|row| row.exit_code != exit::VALID) {
        let said = format!("{}: {}", row.title(), row.reason);
        out += &format!("\n{}", paragraph(&said, &format!("  {:8} ", word(row.exit_code)), "           "));
        for command in commands(row) {
            let _ = writeln!(out, "           {command}");
        }
    }
    out
}

/// The same in Markdown, as a table.
pub(super) fn markdown(all: &[RunSummary]) -> String {
    let cell = |text: &str| text.replace('|', "\\|").replace('\n', " ");
    let mut out = "| verdict | test | seed | reason | again |\n|---|---|---|---|---|\n".to_owned();
    for row in all {
        let seed = row.known_seed().map(|seed| seed.to_string()).unwrap_or_default();
        let again: Vec<String> = commands(row).map(|command| format!("`{}`", cell(&command))).collect();
        let (word, test, reason) = (word(row.exit_code), &row.name, cell(&row.reason));
        let _ = writeln!(out, "| {word} | {test} | {seed} | {reason} | {} |", again.join(" "));
    }
    let warnings = list(warnings(all).into_iter().map(|warning| format!("Warning: {warning}.")));
    if warnings.is_empty() { out } else { format!("{out}\n{warnings}") }
}

/// Tells GitHub's job: a table in its summary, and an annotation for each run that is not valid.
/// Nothing elsewhere.
pub(super) fn tell_github(all: &[RunSummary]) -> Result<()> {
    tell_github_with(&markdown(all), all)
}

/// The same with a summary of the caller's, in Markdown.
pub(super) fn tell_github_with(summary: &str, all: &[RunSummary]) -> Result<()> {
    if let Some(file) = std::env::var_os("GITHUB_STEP_SUMMARY").filter(|file| !file.is_empty()) {
        let mut file = OpenOptions::new().create(true).append(true).open(Path::new(&file))?;
        file.write_all(hosts::secrets::mask_credentials(summary).as_bytes())?;
    }
    for row in all.iter().filter(|row| row.exit_code != exit::VALID) {
        annotate(&format!("{} {}", word(row.exit_code), row.title()), &row.reason);
    }
    Ok(())
}

/// Adds an error to the annotations of GitHub's job, if this is one.
pub(super) fn annotate(title: &str, message: &str) {
    if std::env::var_os("GITHUB_ACTIONS").is_some_and(|set| set == "true") {
        // https://docs.github.com/actions/reference/workflow-commands-for-github-actions
        errln!("::error title={title}::{}", message.replace('%', "%25").replace('\n', "%0A"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_valid_is_told_with_its_reason() {
        let folder = tempfile::tempdir().unwrap();
        let results = crate::report::sample::run(folder.path()).0;
        let refused = exit::Refused("no root | no netns".to_owned()).into();
        let again = format!("tribunal run {} --seed 7", quoted("it's mine.yaml"));
        let failed = RunSummary { again: Some(again), ..RunSummary::failed("other", 7, &refused) };
        let all = [RunSummary::of(&results), failed];
        insta::assert_snapshot!(format!("{}\n{}", summarise(&all, "runs"), markdown(&all)));
        let suites = vec![suite(&all[0], Some(&results)), suite(&all[1], None)];
        write_junit(&all, suites, &folder.path().join("new")).unwrap();
        assert_eq!(exit::worst(all.iter().map(|run| run.exit_code)), exit::INVALID);
    }
}
