//! This process's command line as words, for commands that are derived from it.

use super::{settings::redacted, spellings};
use crate::shell::quoted;
use anyhow::{Result, anyhow};

/// The words after the program's name.
pub(super) fn program_arguments() -> Result<Vec<String>> {
    let text = |word: std::ffi::OsString| word.into_string().map_err(|word| anyhow!("{word:?} is not UTF-8"));
    std::env::args_os().skip(1).map(text).collect()
}

/// This process's command for a shell, without the flags `dropped`, with the words `added`, and without passwords.
pub(super) fn this_command(dropped: &[&str], added: &[&str]) -> String {
    command(std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()), dropped, added)
}

/// The same with other arguments than those of this process.
pub(super) fn command(given: impl Iterator<Item = String>, dropped: &[&str], added: &[&str]) -> String {
    let mut words = without(given.map(redacted).collect(), dropped, &[]);
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    words.splice(end..end, added.iter().map(ToString::to_string));
    words.iter().fold(super::program().to_owned(), |command, word| format!("{command} {}", quoted(word)))
}

/// Removes `flags` in any spelling with their values, and `switches`. What follows `--` stays.
pub(super) fn without(words: Vec<String>, flags: &[&str], switches: &[&str]) -> Vec<String> {
    let command = words.first().cloned().unwrap_or_default();
    let is_flag = |word: &str| flags.iter().any(|flag| spellings::names(&command, flag, word));
    let (mut words, mut kept) = (words.into_iter(), Vec::new());
    while let Some(word) = words.next() {
        let name = word.split('=').next().unwrap_or_default();
        if word == "--" {
            kept.push(word);
            kept.extend(words.by_ref());
        } else if is_flag(&word) {
            words.next();
        } else if !is_flag(name) && !switches.contains(&name) {
            kept.push(word);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    #[test]
    fn flags_are_removed_in_both_spellings_but_not_from_a_nodes_arguments() {
        let words =
            "run --copy a --seeds 1..2 --copy=b --json t.yaml -- --copy c".split(' ').map(str::to_owned);
        let kept = super::without(words.collect(), &["--copy", "--seed"], &["--json"]);
        assert_eq!(kept.join(" "), "run --seeds 1..2 t.yaml -- --copy c");
        let words = "sim --seed 3 --faults=kill --rate 5".split(' ').map(str::to_owned);
        assert_eq!(super::without(words.collect(), &["--seeds", "--plan"], &[]).join(" "), "sim --rate 5");
    }
}
