//! Where the paths of the tester's machine are in a portable copy. Files keep their positions relative to each
//! other, so that imports still work. Pure.

use super::{
    Project,
    collect::Collection,
    kinds::{self, Omission},
    references::is_compose_file,
};
use std::{
    collections::BTreeMap,
    path::{Component, Path, PathBuf},
};

pub(super) struct Layout {
    /// The original directories that become the top of the copy and its working directory.
    top: PathBuf,
    here: PathBuf,
    /// The paths that are written differently in the copy. `None` stands for the relative form of the same path.
    moved: BTreeMap<PathBuf, Option<String>>,
}

/// An absolute path without `.` and `..`.
pub(super) fn normalized(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |plain, part| match part {
        Component::ParentDir => plain.parent().unwrap_or(&plain).to_owned(),
        part => plain.join(part),
    })
}

fn common_ancestor<'a>(a: &'a Path, b: &'a Path) -> &'a Path {
    a.ancestors().find(|it| b.starts_with(it)).unwrap_or(a)
}

/// It begins with a dot, so that a program is not looked for on the `PATH`.
pub(super) fn relative(path: &Path, from: &Path) -> String {
    let shared = common_ancestor(path, from).iter().count();
    let mut parts = PathBuf::from(if path.starts_with(from) { "." } else { "" });
    parts.extend(from.iter().skip(shared).map(|_| ".."));
    parts.extend(path.iter().skip(shared));
    parts.to_string_lossy().into_owned()
}

/// Replaces a path where it stands alone or begins a longer one.
pub(crate) fn replace_path(text: &str, path: &Path, with: &str) -> String {
    let is_name = |c: char| c.is_alphanumeric() || "_-".contains(c);
    let (old, mut out, mut done) = (path.to_string_lossy(), String::new(), 0);
    for (at, _) in text.match_indices(&*old).filter(|_| path.parent().is_some()) {
        let (before, after) = (&text[..at], &text[at + old.len()..]);
        let is_continuation = before.ends_with(|c| is_name(c) || ".}".contains(c))
            || before.ends_with('/') && !before.ends_with("//");
        if !is_continuation && !after.strip_prefix('.').unwrap_or(after).starts_with(is_name) {
            out.extend([&text[done..at], with]);
            done = at + old.len();
        }
    }
    out + &text[done..]
}

impl Layout {
    pub(super) fn of(collection: &Collection, project: &Project) -> Layout {
        let (files, original) = (&collection.files, &*project.working_directory);
        let of_files = files.keys().filter_map(|file| file.parent()).reduce(common_ancestor);
        let is_used =
            collection.uses_working_directory || files.keys().any(|it| it.parent() == Some(original));
        let here = of_files.filter(|it| !is_used && !it.starts_with(original)).unwrap_or(original);
        let top = common_ancestor(here, of_files.unwrap_or(here));
        let mut moved = BTreeMap::new();
        // A directory such as `/app` may also begin the path of a URL.
        let directories = project.directories().filter(|it| it.iter().count() > 2);
        for path in directories.chain(files.keys()).chain(&collection.directories) {
            let is_elsewhere = project.directories().any(|it| it == path) && !path.starts_with(top);
            moved.insert(path.clone(), is_elsewhere.then(|| ".".to_owned()));
        }
        for (path, why) in &collection.omitted {
            let has_place = path.starts_with(here) || files.keys().any(|file| file.starts_with(path));
            let name = match why {
                Omission::Program => Some(kinds::name(path).to_owned()),
                _ => (!has_place).then(|| format!("./external/{}", kinds::name(path))),
            };
            if name.is_some() {
                let written = relative(path, original);
                let forms = [written.trim_start_matches("./"), &written];
                moved.extend(forms.map(|form| (PathBuf::from(form), name.clone())));
            }
            moved.insert(path.clone(), name);
        }
        // A test file that was named through `..` gives its neighbours such paths.
        for path in files.keys().filter(|path| !path.starts_with(original)) {
            moved.insert(original.join(relative(path, original)), None);
        }
        Layout { top: top.to_owned(), here: here.to_owned(), moved }
    }

    pub(super) fn place(&self, path: &Path, root: &Path) -> Option<PathBuf> {
        Some(root.iter().chain(path.strip_prefix(&self.top).ok()?).collect())
    }

    pub(super) fn working_directory(&self, root: &Path) -> PathBuf {
        self.place(&self.here, root).unwrap_or_else(|| root.to_owned())
    }

    pub(super) fn is_below_test(&self, path: &Path) -> bool {
        path.starts_with(&self.here)
    }

    /// What a report calls a path.
    pub(super) fn name(&self, path: &Path) -> String {
        let name = self.moved.get(path).cloned().flatten().unwrap_or_else(|| relative(path, &self.here));
        name.trim_start_matches("./").to_owned()
    }

    pub(super) fn rewrite(&self, text: &str) -> String {
        self.rewrite_from(&self.here, text)
    }

    /// For a template of the test. A command that changes its directory cannot use relative paths.
    pub(super) fn rewrite_template(&self, text: &str) -> String {
        let moves = text.split([' ', '\n', ';', '(', '&']).any(|word| word == "cd");
        let copied = self.moved.iter().rev().filter(|(_, name)| moves && name.is_none());
        self.rewrite(&copied.fold(text.to_owned(), |text, (path, _)| {
            replace_path(&text, path, &format!("{{{{ env.PWD }}}}/{}", self.name(&normalized(path))))
        }))
    }

    pub(super) fn rewrite_file(&self, file: &Path, text: &str) -> String {
        if kinds::is_dockerfile(file) {
            return text.to_owned();
        } else if is_compose_file(file, text) {
            // Only the source of a mount is certain to be a path of this machine, and not of a container.
            let line = |line: &str| match line.split_once(":/") {
                Some((source, rest)) => {
                    format!("{}:/{rest}", self.rewrite_from(file.parent().unwrap_or(file), source))
                }
                None => line.to_owned(),
            };
            return text.split_inclusive('\n').map(line).collect();
        }
        let text = self.rewrite(text);
        match text.strip_prefix("#!").filter(|rest| rest.starts_with(char::is_alphabetic)) {
            Some(interpreter) => format!("#!/usr/bin/env -S {interpreter}"),
            None => text,
        }
    }

    fn rewrite_from(&self, from: &Path, text: &str) -> String {
        // In reverse order, a path comes before the directories above it.
        self.moved.iter().rev().fold(text.to_owned(), |text, (path, name)| {
            replace_path(&text, path, &name.clone().unwrap_or_else(|| relative(&normalized(path), from)))
        })
    }
}
