//! Quotes words for a POSIX shell, in generated scripts and in the commands that reports print.

mod references;

pub(crate) use references::References;

/// A word that the shell takes literally. A NUL is kept, so starting a process with it fails.
pub(crate) fn quoted(word: &str) -> String {
    shlex::Quoter::new().allow_nul(true).quote(word).expect("only a NUL can be refused").into_owned()
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn a_real_shell_reads_each_word_back() {
        for word in ["", "plain", "it's \"a\" $HOME `id` \\", "a=b,{c,d} ~ * #", "two\nlines!^", "é→)"] {
            // Start scripts also use words within a command substitution, and are then quoted as a whole.
            let script = format!("printf %s \"$(printf %s {})\"", quoted(word));
            let nested = format!("sh -c {}", quoted(&script));
            let output = std::process::Command::new("sh").args(["-c", &nested]).output().unwrap();
            assert_eq!(String::from_utf8_lossy(&output.stdout), word);
        }
    }
}
