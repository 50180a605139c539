//! Several runs as one: so many at once, and what came of all of them.
//!
//! ```text
//! 20 runs: 18 valid, 1 invalid, 1 unknown
//!
//!   INVALID  register-kill seed 7  linearizable: read of key 8 returned 669, but …
//!            tribunal run store/register-kill/20260102T030405.918Z/test.yaml
//! ```

use crate::{
    analysis::judge::Results,
    exit::{self, Refused},
    report::{columns::paragraph, junit, summary},
    shards::record::word,
};
use anyhow::{Context, Result};
use std::{fmt::Write as _, fs::OpenOptions, io::Write as _, path::Path};
use tokio::{sync::watch, task::JoinSet};

/// Does `work` for each job, `at_once` of them at the same time. Returns the outcomes in the order
/// of the jobs. No job is begun after an interrupt, or after `go_on` has seen an outcome and said
/// no.
pub(super) async fn each<J, T, F>(
    jobs: impl IntoIterator<Item = J>,
    at_once: usize,
    interrupt: &watch::Receiver<bool>,
    work: impl Fn(J) -> F,
    mut go_on: impl FnMut(&T) -> bool,
) -> Result<Vec<T>>
where
    T: Send + 'static,
    F: Future<Output = T> + Send + 'static,
{
    let mut waiting = jobs.into_iter().enumerate();
    let mut running = JoinSet::new();
    let mut ended = Vec::new();
    let mut more = true;
    loop {
        while more && running.len() < at_once && !*interrupt.borrow() {
            let Some((order, job)) = waiting.next() else { break };
            let work = work(job);
            running.spawn(async move { (order, work.await) });
        }
        let Some(joined) = running.join_next().await else { break };
        let (order, outcome) = joined?;
        more &= go_on(&outcome);
        ended.push((order, outcome));
    }
    ended.sort_by_key(|(order, _)| *order);
    Ok(ended.into_iter().map(|(_, outcome)| outcome).collect())
}

/// A run that has ended, one way or another.
pub(super) struct Ended {
    pub(super) test: String,
    pub(super) seed: u64,
    pub(super) outcome: Result<Results, Failed>,
    /// The command that makes it again.
    again: String,
}

/// Why a run has no results.
pub(super) struct Failed {
    code: u8,
    pub(super) why: String,
}

impl Ended {
    pub(super) fn judged(results: Results) -> Ended {
        let again = format!("{} run {}", super::program(), quoted(&format!("{}/test.yaml", results.folder)));
        Ended { test: results.test.clone(), seed: results.seed, outcome: Ok(results), again }
    }

    pub(super) fn without_results(test: String, seed: u64, error: anyhow::Error, again: String) -> Ended {
        let code = if error.is::<Refused>() { exit::BAD_ARGUMENTS } else { exit::FAILED };
        Ended { test, seed, outcome: Err(Failed { code, why: format!("{error:#}") }), again }
    }

    pub(super) fn code(&self) -> u8 {
        self.outcome.as_ref().map_or_else(|failed| failed.code, Results::exit_code)
    }

    fn for_junit(&self) -> junit::Run<'_> {
        let name = || format!("{} seed {}", self.test, self.seed);
        self.outcome.as_ref().map_err(|failed| (name(), failed.why.as_str()))
    }

    pub(super) fn row(&self) -> Row {
        Row {
            code: self.code(),
            name: self.test.clone(),
            seed: Some(self.seed),
            runs: 1,
            reason: self.outcome.as_ref().map_or_else(|failed| failed.why.clone(), summary),
            again: vec![self.again.clone()],
        }
    }
}

/// What a summary says about a run, or about the runs that a shard lacks.
pub(super) struct Row {
    pub(super) code: u8,
    pub(super) name: String,
    pub(super) seed: Option<u64>,
    /// How many runs it stands for.
    pub(super) runs: u64,
    pub(super) reason: String,
    /// The commands that repeat it.
    pub(super) again: Vec<String>,
}

impl Row {
    fn title(&self) -> String {
        self.seed.map_or(self.name.clone(), |seed| format!("{} seed {seed}", self.name))
    }
}

/// A word as a shell takes it.
pub(super) fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./=:,@%+".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Writes `junit.xml` into the store: all runs, whatever came of them. Where all were refused there
/// is nothing to keep, and no store is made.
pub(super) fn write_junit(all: &[Ended], store: &Path) -> Result<()> {
    if all.iter().all(|ended| ended.code() == exit::BAD_ARGUMENTS) {
        return Ok(());
    }
    let runs: Vec<junit::Run<'_>> = all.iter().map(Ended::for_junit).collect();
    std::fs::create_dir_all(store)?;
    let file = store.join("junit.xml");
    std::fs::write(&file, junit::render(&runs)).with_context(|| format!("cannot write {}", file.display()))
}

/// All runs in a few lines; those that are not valid with the command that runs them again.
pub(super) fn summarise(all: &[Row], unit: &str) -> String {
    let mut out = format!("{} {unit}: ", all.iter().map(|row| row.runs).sum::<u64>());
    let codes = [exit::VALID, exit::INVALID, exit::UNKNOWN, exit::MISSED, exit::BAD_ARGUMENTS, exit::FAILED];
    let count = |code: u8| all.iter().filter(|row| row.code == code).map(|row| row.runs).sum::<u64>();
    let counted =
        codes.into_iter().map(|code| (count(code), word(code).to_lowercase())).filter(|(n, _)| *n > 0);
    out += &counted.map(|(n, word)| format!("{n} {word}")).collect::<Vec<_>>().join(", ");
    out.push('\n');
    for row in all.iter().filter(|row| row.code != exit::VALID) {
        let said = format!("{}: {}", row.title(), row.reason);
        out += &format!("\n{}", paragraph(&said, &format!("  {:8} ", word(row.code)), "           "));
        for command in &row.again {
            let _ = writeln!(out, "           {command}");
        }
    }
    out
}

/// The same in Markdown, as a table.
fn markdown(all: &[Row]) -> String {
    let cell = |text: &str| text.replace('|', "\\|").replace('\n', " ");
    let mut out = "| verdict | test | seed | reason | again |\n|---|---|---|---|---|\n".to_owned();
    for row in all {
        let seed = row.seed.map(|seed| seed.to_string()).unwrap_or_default();
        let again: Vec<String> = row.again.iter().map(|command| format!("`{}`", cell(command))).collect();
        let (word, test, reason) = (word(row.code), &row.name, cell(&row.reason));
        let _ = writeln!(out, "| {word} | {test} | {seed} | {reason} | {} |", again.join(" "));
    }
    out
}

/// Tells GitHub's job: a table in its summary, and an annotation for each run that is not valid.
/// Nothing elsewhere.
pub(super) fn tell_github(all: &[Row]) -> Result<()> {
    if let Some(file) = std::env::var_os("GITHUB_STEP_SUMMARY").filter(|file| !file.is_empty()) {
        let mut file = OpenOptions::new().create(true).append(true).open(Path::new(&file))?;
        file.write_all(markdown(all).as_bytes())?;
    }
    if std::env::var_os("GITHUB_ACTIONS").is_some_and(|set| set == "true") {
        for row in all.iter().filter(|row| row.code != exit::VALID) {
            // https://docs.github.com/actions/reference/workflow-commands-for-github-actions
            let escaped = row.reason.replace('%', "%25").replace('\n', "%0A");
            errln!("::error title={} {}::{escaped}", word(row.code), row.title());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_valid_is_told_with_its_reason() {
        let folder = tempfile::tempdir().unwrap();
        let results = crate::report::sample::run(folder.path()).0;
        let refused = Refused("no root | no netns".to_owned()).into();
        let again = format!("tribunal run {} --seed 7", quoted("it's mine.yaml"));
        let all = [Ended::judged(results), Ended::without_results("other".to_owned(), 7, refused, again)];
        let rows = all.each_ref().map(Ended::row);
        insta::assert_snapshot!(format!("{}\n{}", summarise(&rows, "runs"), markdown(&rows)));
        write_junit(&all, &folder.path().join("new")).unwrap();
        assert_eq!(exit::worst(all.iter().map(Ended::code)), exit::INVALID);
    }

    #[tokio::test]
    async fn no_more_is_begun_when_one_says_so() {
        let (_stop, interrupt) = watch::channel(false);
        let work = |n: u32| async move { n };
        let all = each(0..100, 3, &interrupt, work, |n| *n != 10).await.unwrap();
        assert!(all.contains(&10) && all.len() < 15, "{all:?}");
        assert!(all.is_sorted());
    }
}
