//! Reads the manual's Markdown: its pages, and their code blocks with the comments before them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Every Markdown file below a directory of the repository.
pub(crate) fn below(directory: impl AsRef<Path>) -> Vec<PathBuf> {
    let entries = fs::read_dir(root().join(directory)).unwrap().map(|entry| entry.unwrap().path());
    let entries = entries.filter(|path| !path.ends_with("target") && !path.ends_with("store"));
    let files = entries.flat_map(|path| if path.is_dir() { below(path) } else { vec![path] });
    let mut pages: Vec<_> = files.filter(|path| path.extension().is_some_and(|e| e == "md")).collect();
    pages.sort();
    pages
}

pub(crate) struct Block {
    pub(crate) language: String,
    pub(crate) text: String,
    /// From lines `<!-- NAME: VALUE -->` directly above the block.
    pub(crate) marks: BTreeMap<String, String>,
}

impl Block {
    pub(crate) fn commands(&self) -> impl Iterator<Item = &str> {
        self.text.lines().filter(|_| self.language == "console").filter_map(|line| line.strip_prefix("$ "))
    }
}

/// The prose of a page, and its code blocks.
pub(crate) fn read(page: &Path) -> (String, Vec<Block>) {
    let text = fs::read_to_string(page).unwrap();
    let (mut prose, mut blocks, mut marks) = (String::new(), Vec::new(), BTreeMap::new());
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let body = lines.by_ref().take_while(|line| line.trim() != "```");
            let text = body.flat_map(|line| [line, "\n"]).collect();
            blocks.push(Block { language: language.to_owned(), text, marks: std::mem::take(&mut marks) });
        } else if let Some((name, value)) = mark(line) {
            marks.insert(name.to_owned(), value.to_owned());
        } else {
            assert!(marks.is_empty(), "{}: no code block follows {marks:?}", page.display());
            prose.extend([line, "\n"]);
        }
    }
    (prose, blocks)
}

fn mark(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.strip_prefix("<!-- ")?.strip_suffix(" -->")?.split_once(": ")?;
    ["file", "exit", "prints", "skip", "output", "in", "stage"].contains(&name).then_some((name, value))
}
