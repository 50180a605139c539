//! Text that fits a terminal: sentences broken between words, and tables with broken cells.
//!
//! ```text
//!   from s  to s  what was done      what was seen
//!      2.9   4.2  partition halves:  6 of 8 links silent,
//!                 n1 n2 | n3         64 B held
//! ```

/// Reports are at most so many characters wide, unless a single word is longer.
pub(crate) const WIDTH: usize = 80;

/// The indentation of the lines of a log that a message quotes.
pub(super) const QUOTED: &str = "    ";

pub(super) fn is_quoted(line: &str) -> bool {
    line.starts_with(QUOTED)
}

/// Columns of words, and behind them columns of figures.
pub(crate) struct Table {
    pub(crate) header: Vec<&'static str>,
    pub(crate) rows: Vec<Vec<String>>,
    pub(crate) numbers: usize,
}

fn length(text: &str) -> usize {
    text.chars().count()
}

/// Breaks a text between words into lines of `width` characters. A longer word has a line of its
/// own.
pub(crate) fn lines(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    let mut begun = false;
    for word in text.split(' ') {
        let line = lines.last_mut().expect("there is one at first");
        if begun && length(line) + 1 + length(word) > width {
            lines.push(word.to_owned());
            continue;
        }
        if begun {
            line.push(' ');
        }
        *line += word;
        begun = true;
    }
    lines
}

/// A paragraph with `first` before its first line and as much room before the others as `others`
/// says. The lines of a log that it quotes stay whole.
pub(crate) fn paragraph(text: &str, first: &str, others: &str) -> String {
    let room = WIDTH.saturating_sub(length(first).max(length(others)));
    let mut out = String::new();
    let wrapped = text
        .split('\n')
        .flat_map(|line| if is_quoted(line) { vec![line.to_owned()] } else { lines(line, room) });
    for (i, line) in wrapped.enumerate() {
        out += format!("{}{line}", if i == 0 { first } else { others }).trim_end();
        out.push('\n');
    }
    out
}

/// Texts beside their labels, one below the other. Empty texts are left out.
pub(crate) fn fields(all: &[(&str, String)]) -> String {
    let shown = all.iter().filter(|(_, text)| !text.is_empty());
    let width = shown.clone().map(|(label, _)| length(label) + 2).max().unwrap_or(0);
    let field = |(label, text): &(&str, String)| {
        paragraph(text, &format!("  {:width$}", format!("{label}:")), &" ".repeat(width + 2))
    };
    shown.map(field).collect()
}

/// A table whose first columns are words and whose last `numbers` columns are figures.
pub(crate) fn table(header: &[&str], rows: &[Vec<String>], numbers: usize) -> String {
    fitted(header, rows, numbers, usize::MAX)
}

/// The same, at most `most` characters wide: the widest columns of words are broken.
pub(crate) fn fitted(header: &[&str], rows: &[Vec<String>], numbers: usize, most: usize) -> String {
    let words = header.len() - numbers;
    let widest = |i: usize, of: &dyn Fn(&str) -> usize| {
        let cells = rows.iter().map(|row| row[i].as_str()).chain([header[i]]);
        cells.map(of).max().unwrap_or(0)
    };
    let longest_word = |cell: &str| cell.split(' ').map(length).max().unwrap_or(0);
    let mut widths: Vec<usize> = (0..header.len()).map(|i| widest(i, &length)).collect();
    let least: Vec<usize> = (0..header.len()).map(|i| widest(i, &longest_word)).collect();
    while widths.iter().map(|width| width + 2).sum::<usize>() > most {
        let broken = (0..words).filter(|i| widths[*i] > least[*i]).max_by_key(|i| widths[*i]);
        let Some(broken) = broken else { break };
        widths[broken] -= 1;
    }
    let mut out = String::new();
    let head: Vec<String> = header.iter().map(|cell| (*cell).to_owned()).collect();
    for row in std::iter::once(&head).chain(rows) {
        let cells: Vec<Vec<String>> =
            row.iter().zip(&widths).map(|(cell, width)| lines(cell, *width)).collect();
        for at in 0..cells.iter().map(Vec::len).max().unwrap_or(0) {
            let mut line = String::new();
            for (i, cell) in cells.iter().enumerate() {
                let part = cell.get(at).map_or("", String::as_str);
                let pad = " ".repeat(widths[i].saturating_sub(length(part)));
                line += "  ";
                line += &if i < words { format!("{part}{pad}") } else { format!("{pad}{part}") };
            }
            out += line.trim_end();
            out.push('\n');
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_are_broken_between_words_only() {
        let long = "word ".repeat(40) + &"x".repeat(200);
        let text = paragraph(&long, "  ", "    ");
        let fits = |line: &str| length(line) <= WIDTH || line.trim() == "x".repeat(200);
        assert!(text.lines().all(fits), "{text}");
        assert_eq!(text.split_whitespace().collect::<Vec<_>>(), long.split_whitespace().collect::<Vec<_>>());
        assert_eq!(paragraph("", "  ", ""), "\n");
    }

    #[test]
    fn a_quoted_log_keeps_its_lines() {
        let log = format!("{}end\nlast", "word ".repeat(30));
        let text = paragraph(&format!("n1 exited{}\nnext", hosts::quote_log(&log)), "", "  ");
        let expected =
            format!("n1 exited\n    the end of its log:\n      {}\n  next\n", log.replace('\n', "\n      "));
        assert_eq!(text, expected);
    }

    #[test]
    fn wide_columns_are_broken_and_nothing_is_lost() {
        let row = |what: &str, n: &str| vec!["1.5".to_owned(), what.to_owned(), n.to_owned()];
        let rows = [row(&"n1→n2 ".repeat(30), "7"), row("short", "12345")];
        let text = fitted(&["from s", "what", "count"], &rows, 1, WIDTH);
        assert!(text.lines().all(|line| length(line) <= WIDTH), "{text}");
        assert_eq!(text.matches("n1→n2").count(), 30);
        assert!(text.lines().last().is_some_and(|line| line.ends_with("12345")), "{text}");
    }
}
