//! This process's command line as words, for commands that are derived from it.

use anyhow::{Result, anyhow};

/// The words after the program's name.
pub(super) fn program_arguments() -> Result<Vec<String>> {
    let text = |word: std::ffi::OsString| word.into_string().map_err(|word| anyhow!("{word:?} is not UTF-8"));
    std::env::args_os().skip(1).map(text).collect()
}

/// Removes `flags` with their values, and `switches`. What follows `--` stays.
pub(super) fn without(words: Vec<String>, flags: &[&str], switches: &[&str]) -> Vec<String> {
    let (mut words, mut kept) = (words.into_iter(), Vec::new());
    while let Some(word) = words.next() {
        let name = word.split('=').next().unwrap_or_default();
        if word == "--" {
            kept.push(word);
            kept.extend(words.by_ref());
        } else if flags.contains(&word.as_str()) {
            words.next();
        } else if !flags.contains(&name) && !switches.contains(&name) {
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
    }
}
