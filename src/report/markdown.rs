//! Markdown for the summaries of CI jobs.

/// Text that may come from the system or the test, on one line and without markup.
pub(crate) fn escaped(text: &str) -> String {
    let escape = |c: char| match c {
        '\\' | '`' | '*' | '_' | '[' | ']' | '<' | '>' | '|' | '&' | '~' | '#' | '$' => format!("\\{c}"),
        c if c.is_control() => " ".to_owned(),
        c => c.to_string(),
    };
    text.chars().map(escape).collect()
}

pub(crate) fn list(items: impl Iterator<Item = String>) -> String {
    items.map(|item| format!("- {}\n", escaped(&item))).collect()
}
