//! What the program writes to its two outputs. A reader that is gone ends no run, and no system
//! under test commands the terminal.
//!
//! ```text
//! out! outln!      standard output: data          errln!      standard error: progress and errors
//! ```
//! The macros of the standard library panic when the other end of a pipe is closed; the lints of
//! this crate forbid them.

use std::{
    borrow::Cow,
    fmt,
    io::{IsTerminal, Write},
};

/// Text whose control characters are shown instead of obeyed, as JSON writes them (`\u001b`). Line
/// ends and tabs stay.
pub fn plain(text: &str) -> Cow<'_, str> {
    let commands = |c: char| {
        // Those that turn the direction of writing make a text look like another one.
        let turns = matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
        turns || (c.is_control() && c != '\n' && c != '\t')
    };
    if !text.contains(commands) {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if commands(c) { out += &format!("\\u{:04x}", c as u32) } else { out.push(c) }
    }
    Cow::Owned(out)
}

/// Writes a text with `end` behind it. A reader that is gone is no error.
pub fn write(mut to: impl Write, text: fmt::Arguments<'_>, end: &str) {
    let text = text.to_string();
    // There is no place left to report a failure to.
    let _ = to
        .write_all(plain(&crate::secrets::mask_credentials(&text)).as_bytes())
        .and_then(|()| to.write_all(end.as_bytes()))
        .and_then(|()| to.flush());
}

/// Writes a report to standard output. On a terminal each line is shown as `style` says: by the
/// numbers of an SGR sequence (ECMA-48, 8.3.117), unless `NO_COLOR` is set.
pub fn painted(text: &str, style: impl Fn(&str) -> Option<&'static str>) {
    let mut out = std::io::stdout().lock();
    let paints = out.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|set| set.is_empty());
    let mut all = String::with_capacity(text.len());
    for line in plain(&crate::secrets::mask_credentials(text)).split_inclusive('\n') {
        match style(line.trim_end()).filter(|_| paints && !line.trim().is_empty()) {
            Some(style) => all += &format!("\x1b[{style}m{}\x1b[0m\n", line.trim_end()),
            None => all += line,
        }
    }
    // As in `write`: there is no place left to report a failure to.
    let _ = out.write_all(all.as_bytes()).and_then(|()| out.flush());
}

/// Like `print!`.
#[macro_export]
macro_rules! out {
    ($($text:tt)*) => { $crate::console::write(std::io::stdout().lock(), format_args!($($text)*), "") };
}

/// Like `println!`.
#[macro_export]
macro_rules! outln {
    ($($text:tt)*) => { $crate::console::write(std::io::stdout().lock(), format_args!($($text)*), "\n") };
}

/// Like `eprintln!`, without secrets.
#[macro_export]
macro_rules! errln {
    ($($text:tt)*) => {
        $crate::console::write(
            std::io::stderr().lock(),
            format_args!("{}", $crate::secrets::mask_message(&format!($($text)*))),
            "\n",
        )
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_cannot_colour_the_verdict() {
        let mut terminal = Vec::new();
        write(
            &mut terminal,
            format_args!("n1 says: {}\n\tend", "\x1b[32mVALID\x1b[0m\r\u{9b}2J\u{202e}"),
            "",
        );
        let shown = String::from_utf8(terminal).unwrap();
        assert_eq!(shown, "n1 says: \\u001b[32mVALID\\u001b[0m\\u000d\\u009b2J\\u202e\n\tend");
    }
}
