//! A copy of a test, with the files that it needs, that runs in another directory and can be given to others.
//!
//! `references` reads what a text refers to, `collect` follows that on disk, `kinds` and `credentials` decide what
//! must stay behind, and `layout` gives each path its place in the copy.

mod collect;
mod credentials;
mod layout;
mod references;
#[cfg(test)]
mod tests;
mod variables;

use crate::{
    file_kinds as kinds,
    pods::inputs,
    scenario::{Test, brief},
};
use anyhow::{Context, Result};
use collect::{Collection, File};
use credentials::Credentials;
pub(crate) use kinds::Omission;
use layout::Layout;
pub(crate) use layout::replace_path;
use serde_yaml::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};
use variables::Values;

/// The name of the copy's test file.
pub(crate) const TEST_FILE: &str = "reproduce.yaml";

/// Where the files of a test are. All paths are absolute.
#[derive(Clone, Default)]
pub(crate) struct Project {
    pub(crate) working_directory: PathBuf,
    pub(crate) test_directory: Option<PathBuf>,
    /// The files that the system's commands name once their templates are filled in.
    pub(crate) program_files: Vec<PathBuf>,
}

impl Project {
    /// `argument` is the one that names the test.
    pub(crate) fn of(test: &Test, argument: Option<&str>) -> Project {
        let test_file = argument.and_then(|file| fs::canonicalize(file).ok()).filter(|file| file.is_file());
        let here = test.working_directory.clone().or_else(|| std::env::current_dir().ok());
        Project {
            working_directory: here.unwrap_or_default(),
            test_directory: test_file.as_deref().and_then(Path::parent).map(Path::to_owned),
            program_files: test.system.definition().program_files(),
        }
    }

    fn directories(&self) -> impl Iterator<Item = &PathBuf> {
        self.test_directory.iter().chain([&self.working_directory]).filter(|it| it.parent().is_some())
    }

    fn contains(&self, path: &Path) -> bool {
        self.directories().any(|directory| path.starts_with(directory))
    }
}

pub(crate) struct PortableTest {
    /// The text of [`TEST_FILE`].
    pub(crate) test: String,
    /// The environment variables that it reads, each with the value that the copied files expect, if any.
    pub(crate) variables: BTreeMap<String, Option<String>>,
    /// The files in which credentials were replaced.
    pub(crate) redacted: BTreeSet<String>,
    collection: Collection,
    layout: Layout,
    credentials: Credentials,
}

impl PortableTest {
    /// `text` is that of a stored test.
    pub(crate) fn of(text: &str, project: &Project) -> Result<PortableTest> {
        let mut test: Value = serde_yaml::from_str(text)?;
        // They get the same placeholders as in the other files.
        crate::scenario::secrets::restore(&mut test);
        test.as_mapping_mut().context("the test is empty")?.shift_remove("working-directory");
        let has_compose = test["cluster"]["compose"].is_string();
        let mut collection = Collection::of(&mut test, project);
        let layout = Layout::of(&collection, project);
        references::visit_test(&mut test, &mut |_, text| *text = layout.rewrite_template(text));
        let test = brief::block(&test)?;
        let texts = collection.files.iter().filter_map(|(path, file)| Some((&**path, file.text()?)));
        let private = collection.private_settings();
        let credentials =
            Credentials::find(texts.chain([(Path::new(TEST_FILE), &*test), (Path::new(".env"), &*private)]));
        let mut redacted = BTreeSet::new();
        let mut redact = |path: &Path, name: String, text: &str| {
            let clean = credentials.redact(path, text);
            redacted.extend((clean != text).then_some(name));
            clean
        };
        let test = redact(TEST_FILE.as_ref(), TEST_FILE.to_owned(), &test);
        for (path, mut file) in std::mem::take(&mut collection.files) {
            if let Some(text) = file.text() {
                file.bytes =
                    redact(&path, layout.name(&path), &layout.rewrite_file(path.as_path(), text)).into();
            }
            if credentials::has_known_secret(&String::from_utf8_lossy(&file.bytes)) {
                collection.omitted.insert(path, Omission::Secret);
            } else {
                collection.files.insert(path, file);
            }
        }
        let texts = collection.files.values().filter_map(File::text).chain([&*test]);
        let values = Values::new(&credentials, texts);
        // Compose refuses a project whose env file is missing.
        let is_needed = |path: &PathBuf, _: &mut Omission| {
            has_compose && kinds::is_env_file(path) && layout.is_below_test(path)
        };
        for (path, _) in Vec::from_iter(collection.omitted.extract_if(.., is_needed)) {
            let written = fs::read_to_string(&path).unwrap_or_default();
            let (clean, open) = values.env_file(&written);
            let is_given =
                |name: &&str| !open.iter().any(|it| it == name) && std::env::var_os(name).is_none();
            for name in kinds::assignments(&written).map(|(name, _)| name).filter(is_given) {
                collection.variables.remove(name);
            }
            collection.variables.extend(open);
            redacted.insert(layout.name(&path));
            collection.files.insert(path, File { bytes: clean.into(), is_executable: false });
        }
        let of_files =
            collection.variables.iter().filter(|name| !test.contains(&format!("{name}: "))).cloned();
        let names = inputs::variables(&test, |_| Some(String::new()))
            .into_keys()
            .filter(|name| name != "PWD")
            .chain(of_files);
        let value = |name: &str| {
            let public = || values.public(name, &std::env::var(name).ok()?);
            credentials.placeholder_of_variable(name).or_else(public)
        };
        let variables = names.map(|name| (name.clone(), value(&name))).collect();
        Ok(PortableTest { test, variables, redacted, collection, layout, credentials })
    }

    /// Where the test is and runs, if the copy is in `root`. Files that it reaches through `..` are above that.
    pub(crate) fn working_directory(&self, root: &Path) -> PathBuf {
        self.layout.working_directory(root)
    }

    /// The names of the copied files, relative to the test.
    pub(crate) fn files(&self) -> impl Iterator<Item = String> {
        self.collection.files.keys().map(|path| self.layout.name(path))
    }

    /// What the test refers to and the copy lacks, under the names by which the copy looks for it.
    pub(crate) fn omitted(&self) -> impl Iterator<Item = (String, Omission)> {
        self.collection.omitted.iter().map(|(path, why)| (self.layout.name(path), *why))
    }

    /// A command's word or a message, with the paths and the credentials that the copy has.
    pub(crate) fn translate(&self, text: &str) -> String {
        self.credentials.redact_message(&self.layout.rewrite(text))
    }

    pub(crate) fn write(&self, root: &Path) -> Result<()> {
        let write = |path: PathBuf, bytes: &[u8], is_executable: bool| {
            let mode = fs::Permissions::from_mode(if is_executable { 0o755 } else { 0o644 });
            fs::create_dir_all(path.parent().unwrap_or(root))
                .and_then(|()| fs::write(&path, bytes))
                .and_then(|()| fs::set_permissions(&path, mode))
                .with_context(|| format!("cannot write {}", path.display()))
        };
        for (path, file) in &self.collection.files {
            write(
                self.layout.place(path, root).context("a file has no place")?,
                &file.bytes,
                file.is_executable,
            )?;
        }
        for (link, target) in &self.collection.links {
            let is_copied = [link, target].iter().all(|it| self.collection.files.contains_key(*it));
            if let Some((place, parent)) =
                self.layout.place(link, root).zip(link.parent()).filter(|_| is_copied)
            {
                fs::remove_file(&place)?;
                std::os::unix::fs::symlink(layout::relative(target, parent), place)?;
            }
        }
        let mut directories = self.collection.directories.iter().filter_map(|it| self.layout.place(it, root));
        directories.try_for_each(fs::create_dir_all)?;
        write(self.working_directory(root).join(TEST_FILE), self.test.as_bytes(), false)
    }
}
