//! The files that a system's commands mention, by which a campaign recognises that the system has changed.

use super::{Declared, Template, template};
use regex::Regex;
use serde_json::json;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::LazyLock,
};

impl Declared {
    /// Stored campaigns have a hash of these in order, so the files that are whole words stay in front.
    pub(super) fn mentioned_files(&self) -> Vec<PathBuf> {
        let (parts, templates) = (self.parts(), self.command_templates());
        let mut all: Vec<PathBuf> = parts.iter().flat_map(Declared::named_files).collect();
        let (mut seen, directory) = (BTreeSet::new(), std::env::current_dir().unwrap_or_default());
        for part in parts.iter().filter(|_| !self.runs_only_built_in_commands()) {
            let scope = part.scope(&part.sample(3), "run", json!({}));
            let words = |word: &Template| {
                template::command(std::slice::from_ref(word), &scope)
                    .unwrap_or_else(|_| vec![word.source().to_owned()])
            };
            let texts = templates.iter().flat_map(words).filter(|text| seen.insert(text.clone()));
            for file in texts.flat_map(|text| files_in(&text, &directory)) {
                if !all.contains(&file) {
                    all.push(file);
                }
            }
        }
        all
    }
}

/// The existing files in an argument, the value of a variable or a script, except logs, pid files and redirected output.
fn files_in(text: &str, directory: &Path) -> Vec<PathBuf> {
    static OUTPUT: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?:>+|tee (?:-a)?) *[^ \n;&|]+").expect("the pattern is valid"));
    let text = OUTPUT.replace_all(text, " ");
    let mut words =
        Vec::from_iter(text.split(|c: char| c.is_whitespace() || "'\"`;&|()<=,:@[]{}".contains(c)));
    words.retain(|word| !word.is_empty());
    let entered = words.windows(2).filter(|pair| pair[0] == "cd").map(|pair| directory.join(pair[1]));
    let directories = Vec::from_iter([directory.to_owned()].into_iter().chain(entered));
    // A name may contain spaces or separators.
    let names = [&*text].into_iter().chain(text.split(['=', '\'', '"'])).chain(words);
    let names = names.map(|name| match name.strip_prefix('-') {
        Some(option) => option.get(1..).unwrap_or_default(),
        None => name.strip_prefix("$PWD/").unwrap_or(name),
    });
    let paths = names.flat_map(|name| directories.iter().map(move |directory| directory.join(name)));
    paths
        .filter(|path| path.extension().is_none_or(|it| it != "log" && it != "pid"))
        .filter(|path| path.is_file() && !["/proc", "/sys", "/dev"].iter().any(|it| path.starts_with(it)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_found_however_it_is_attached_unless_it_is_output() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("app")).unwrap();
        for name in ["a.json", "my conf", "out.txt", "app.log", "app/b"] {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        for (text, expected) in [
            ("--config=a.json", "a.json"),
            ("-ca.json", "a.json"),
            ("-Dconfig=file:./a.json,other", "a.json"),
            ("serve --log=app.log --log-config=a.json", "a.json"),
            ("@a.json", "a.json"),
            ("--config=my conf", "my conf"),
            ("serve -c 'my conf' >>out.txt 2>&1", "my conf"),
            ("serve $(cat<$PWD/a.json /proc/uptime)| tee -a out.txt", "a.json"),
            ("cd app && exec ./b", "app/b"),
        ] {
            let found = BTreeSet::from_iter(files_in(text, directory.path()));
            assert_eq!(found, [directory.path().join(expected)].into(), "{text}");
        }
    }

    #[test]
    fn variables_and_other_commands_count_and_no_file_is_added_twice() {
        let system = "{name: s, start: [cat, ./build.rs, --config=Cargo.toml], env: {A: LICENSE}, init: [cat, deny.toml], client: [cat]}";
        let test = crate::installed::parse("test", &format!("system: {system}")).unwrap();
        let files = test.system.definition().program_files();
        let names = Vec::from_iter(files.iter().filter_map(|file| file.file_name()?.to_str()));
        assert_eq!(names, ["cat", "build.rs", "cat", "deny.toml", "Cargo.toml", "LICENSE"]);
    }
}
