//! Finds the files that a test names, and those that these name or import in turn.

use super::{
    Project,
    kinds::{self, Omission, has_extension, is_among},
    layout::normalized,
    references::{self, Reference},
};
use hosts::secrets::literals::credential_files;
use serde_yaml::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

const MOST_FILES: usize = 500;
/// In bytes. A small file that a script names is taken for its configuration, and a larger one for data.
const SMALL: usize = 16 << 10;
const LARGEST_TEXT: usize = 1 << 20;
const LARGEST_PROGRAM: u64 = 20 << 20;

pub(super) struct File {
    pub(super) bytes: Vec<u8>,
    pub(super) is_executable: bool,
}

impl File {
    pub(super) fn text(&self) -> Option<&str> {
        str::from_utf8(&self.bytes).ok().filter(|text| !text.contains('\0'))
    }
}

/// All paths are absolute.
#[derive(Default)]
pub(super) struct Collection {
    pub(super) files: BTreeMap<PathBuf, File>,
    pub(super) omitted: BTreeMap<PathBuf, Omission>,
    /// The directories that the test names, which must exist even if they are empty.
    pub(super) directories: BTreeSet<PathBuf>,
    /// The scripts that are symbolic links, with their targets, beside which they find their imports.
    pub(super) links: BTreeMap<PathBuf, PathBuf>,
    /// The variables that the files take from the tester's environment or from a `.env` file.
    pub(super) variables: BTreeSet<String>,
    /// Whether the test has found anything by a relative path.
    pub(super) uses_working_directory: bool,
    project: Project,
    /// The directories in which a relative name may be meant.
    places: BTreeSet<PathBuf>,
    /// Each with the file that has it, or `None` for the test.
    references: BTreeSet<(Option<PathBuf>, Reference)>,
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
}

/// Whether it is a list, has a list of objects at its top, or has objects by number, as an export of data does.
fn has_records(json: &serde_json::Value) -> bool {
    let is_record = |(key, it): (&String, &serde_json::Value)| {
        it[0].is_object() || it.is_object() && key.parse::<u64>().is_ok()
    };
    json.is_array() || json.as_object().is_some_and(|fields| fields.iter().any(is_record))
}

/// Whether a file whose name suggests code or configuration holds exported data.
fn is_export(path: &Path, text: &str) -> bool {
    if has_extension(path, "sql") {
        let is_dump = text.lines().take(5).any(|line| line.starts_with("--") && line.contains(" dump"));
        return (is_dump || text.len() > SMALL)
            && (text.contains("INSERT INTO") || text.contains("FROM stdin"));
    }
    has_extension(path, "yaml yml")
        && serde_yaml::from_str::<Vec<serde_yaml::Mapping>>(text).is_ok_and(|it| !it.is_empty())
}

impl Collection {
    /// Also removes `system.path` from the test, unless programs from that directory are copied.
    pub(super) fn of(test: &mut Value, project: &Project) -> Collection {
        let here = &project.working_directory;
        let mut all = Collection { project: project.clone(), ..Collection::default() };
        let (mut line, mut last_key) = (String::new(), String::new());
        references::visit_test(test, &mut |key, text| {
            if key == "ssh-key" {
                all.omitted.insert(normalized(&here.join(&*text)), Omission::Secret);
            }
            all.references.extend(references::paths(text).map(|it| (None, it)));
            let is_new = std::mem::replace(&mut last_key, key.to_owned()) != key;
            line += &format!(" {} {text}", if is_new { key } else { "" });
        });
        all.references.extend(references::entry_points(&line).into_iter().map(|it| (None, it)));
        let compose =
            test["cluster"]["compose"].as_str().map(|it| hosts::docker::compose::files(&here.join(it)));
        let programs = project.program_files.iter().filter(|it| project.contains(it) && kinds::is_source(it));
        programs.chain(compose.iter().flatten()).for_each(|file| all.add_file(&normalized(file), true));
        all.follow_all();
        all.fill_directories();
        all.omit_credential_files(&line);
        if let Some(path) = test["system"]["path"].as_str().map(|it| normalized(&here.join(it)))
            && !all.files.keys().any(|file| file.parent() == Some(&path))
            && let Some(system) = test["system"].as_mapping_mut()
        {
            system.shift_remove("path");
            all.directories.remove(&path);
            all.omitted.insert(path, Omission::ProgramDirectory);
        }
        all
    }

    /// A program may list a directory that the test names, as with migrations, so that nothing refers to its files.
    fn fill_directories(&mut self) {
        let mut unused = self.directories.clone();
        unused.retain(|it| {
            !self.project.working_directory.starts_with(it)
                && !self.files.keys().any(|file| file.starts_with(it))
        });
        for directory in unused {
            self.add_tree(&directory, &|file| has_extension(file, "sql"));
            if entries(&directory).any(|it| it.is_file() && !self.files.contains_key(&it)) {
                self.omitted.insert(directory, Omission::Data);
            }
        }
    }

    fn omit_credential_files(&mut self, test: &str) {
        let texts = self.files.values().filter_map(File::text).chain([test]);
        let names = BTreeSet::from_iter(texts.flat_map(credential_files).map(str::to_owned));
        let secret = self.files.extract_if(.., |path, _| names.contains(kinds::name(path)));
        self.omitted.extend(secret.map(|(path, _)| (path, Omission::Secret)));
    }

    /// What the test gets from its environment and from the secret files that stay behind, in the form of a `.env`
    /// file. Another file or an error message may repeat a credential from there.
    pub(super) fn private_settings(&self) -> String {
        let secret =
            self.omitted.iter().filter(|(_, why)| **why == Omission::Secret).map(|(path, _)| path.clone());
        let files = secret.chain(self.project.directories().map(|directory| directory.join(".env")));
        let small = files.filter(|it| it.metadata().is_ok_and(|it| it.is_file() && it.len() <= SMALL as u64));
        let texts = small.filter_map(|path| {
            let text = fs::read_to_string(&path).ok()?;
            let is_one_value = !kinds::is_env_file(&path) && text.split_whitespace().count() == 1;
            Some(if is_one_value { format!("SECRET={text}") } else { text })
        });
        let inherited =
            self.variables.iter().filter_map(|name| Some(format!("{name}={}", std::env::var(name).ok()?)));
        // Elsewhere, a key is more often that of a map.
        Vec::from_iter(texts.chain(inherited)).join("\n").replace("_KEY=", "_SECRET=")
    }

    /// A new place can give an earlier reference a meaning, so this goes on until nothing is new.
    fn follow_all(&mut self) {
        let mut done = BTreeSet::new();
        loop {
            let (places, pending) = (self.places.len(), &self.references - &done);
            if pending.is_empty() {
                return;
            }
            pending.iter().for_each(|(origin, reference)| self.follow(origin.as_deref(), reference));
            done.extend(pending);
            if self.places.len() > places {
                done.clear();
            }
        }
    }

    fn follow(&mut self, origin: Option<&Path>, reference: &Reference) {
        let here = self.project.working_directory.clone();
        let own = origin.and_then(Path::parent).unwrap_or(&here);
        let places = Vec::from_iter([own.to_owned(), here.clone()].into_iter().chain(self.places.clone()));
        let find = |name: &str| {
            places.iter().map(|it| it.join(name)).find(|it| it.exists()).map(|it| normalized(&it))
        };
        match reference {
            Reference::Path(word) => {
                // The beginning may be a variable, or a directory in a container.
                let has_prefix = word.starts_with('$') || origin.is_some() && word.starts_with('/');
                let tails = word.match_indices('/').filter(|_| has_prefix).map(|(at, _)| &word[at + 1..]);
                let mut tails =
                    tails.filter_map(find).filter(|it| kinds::is_source(it) || kinds::is_secret(it));
                if let Some(path) = find(word).or_else(|| tails.next()) {
                    self.add_named(&path, word, origin.is_none());
                }
            }
            Reference::Module(name) => {
                let count = self.files.len();
                for module in Path::new(name).ancestors().filter(|it| it.file_name().is_some()) {
                    let module = module.display();
                    let files = [format!("{module}.py"), format!("{module}/__main__.py")];
                    files.iter().filter_map(|it| find(it)).for_each(|file| self.add_file(&file, false));
                    // Frameworks load the modules of a package by convention, without an import.
                    if let Some(package) =
                        find(&format!("{module}/__init__.py")).as_deref().and_then(Path::parent)
                    {
                        self.add_tree(package, &|file| has_extension(file, "py html"));
                    }
                }
                self.uses_working_directory |= origin.is_none() && self.files.len() > count;
            }
            Reference::Mount(word) => match (find(word), word.split_once('*')) {
                (Some(path), _) if !self.is_own(&path) => {}
                (Some(file), _) if file.is_file() => self.add_file(&file, true),
                // Of a whole project, only what its commands refer to is taken.
                (Some(directory), _) if !own.starts_with(&directory) && !here.starts_with(&directory) => {
                    self.add_tree(&directory, &kinds::is_source);
                    if entries(&directory).any(|it| it.is_file() && !self.files.contains_key(&it)) {
                        self.omitted.insert(directory.clone(), Omission::Data);
                    }
                    self.directories.insert(directory);
                }
                (None, Some((start, end))) => {
                    let matches =
                        |it: &PathBuf| kinds::name(it).starts_with(start) && kinds::name(it).ends_with(end);
                    entries(own).filter(matches).for_each(|file| self.add_file(&file, false));
                }
                _ => {}
            },
            Reference::Build(manifest, extensions) => {
                if let Some(directory) = find(manifest).as_deref().and_then(Path::parent) {
                    self.add_tree(directory, &|file| has_extension(file, extensions));
                }
            }
        }
    }

    /// Whether it is of the user's own making, as opposed to installed.
    fn is_own(&self, path: &Path) -> bool {
        let is_environment = |it: &Path| {
            is_among(kinds::name(it), "node_modules site-packages dist-packages .pyenv .nvm .cargo .local")
                || ["pyvenv.cfg", "conda-meta"].iter().any(|marker| it.join(marker).exists())
        };
        let is_above_project = |it: &Path| self.project.directories().any(|own| own.starts_with(it));
        (self.project.contains(path) || !kinds::is_of_operating_system(path) && !path.starts_with("/opt"))
            && !path.ancestors().take_while(|it| !is_above_project(it)).any(is_environment)
    }

    fn add_named(&mut self, path: &Path, word: &str, is_in_test: bool) {
        let (is_inside, is_absolute) = (self.project.contains(path), word.starts_with('/'));
        let is_path = word.contains(['/', '.']);
        if !is_inside && (kinds::is_of_operating_system(path) || path.is_dir() && path.iter().count() <= 2) {
            return;
        }
        self.uses_working_directory |= is_in_test && is_path && !is_absolute;
        if path.is_dir() {
            let is_own = self.is_own(path) && !entries(path).any(|it| has_extension(&it, "dist-info"));
            self.places
                .extend((is_own && (is_in_test || is_inside || !is_absolute)).then(|| path.to_owned()));
            if is_in_test && is_own && (is_inside || !is_absolute) {
                self.directories.insert(path.to_owned());
            } else if is_in_test && is_path {
                self.omitted.insert(path.to_owned(), Omission::External);
            }
        } else if is_path || is_executable(path) || kinds::is_source(path) {
            self.add_file(path, is_in_test);
        }
    }

    fn add_tree(&mut self, directory: &Path, is_wanted: &dyn Fn(&Path) -> bool) {
        for path in entries(directory).filter(|it| !kinds::name(it).starts_with('.')) {
            if !path.is_dir() {
                if is_wanted(&path) {
                    self.add_file(&path, false);
                }
            } else if !path.is_symlink()
                && self.is_own(&path)
                // These mark the output of a build and of a campaign.
                && !["CACHEDIR.TAG", "junit.xml"].iter().any(|marker| path.join(marker).exists())
            {
                self.add_tree(&path, is_wanted);
            }
        }
    }

    /// A file `is_input` if the test names it, or gives it to a container. Others may only happen to be mentioned.
    fn add_file(&mut self, path: &Path, is_input: bool) {
        let is_settled = self.omitted.get(path).is_some_and(|why| !is_input || *why != Omission::Data);
        if is_settled || self.files.contains_key(path) || !path.is_file() {
            return;
        }
        match self.read(path, is_input) {
            Ok(file) => {
                let is_scanned = kinds::is_source(path) || file.bytes.starts_with(b"#!");
                if let Some(text) = file.text().filter(|_| is_scanned) {
                    let found = references::of_file(path, text).into_iter();
                    self.references.extend(found.map(|it| (Some(path.to_owned()), it)));
                    let set = references::variables(text).filter(|name| std::env::var_os(name).is_some());
                    self.variables.extend(set.map(str::to_owned));
                }
                self.places.extend(path.parent().filter(|_| is_input).map(Path::to_owned));
                self.omitted.remove(path);
                self.files.insert(path.to_owned(), file);
                if let Some(target) = fs::read_link(path).ok().filter(|_| is_scanned) {
                    let target = normalized(&path.with_file_name(target));
                    self.add_file(&target, is_input);
                    self.links.insert(path.to_owned(), target);
                }
            }
            Err(why) => {
                if kinds::is_env_file(path) {
                    let text = fs::read_to_string(path).unwrap_or_default();
                    self.variables.extend(kinds::assignments(&text).map(|(name, _)| name.to_owned()));
                }
                self.omitted.insert(path.to_owned(), why);
            }
        }
    }

    fn read(&self, path: &Path, is_input: bool) -> Result<File, Omission> {
        let real = path.canonicalize().map_err(|_| Omission::Unreadable)?;
        let (is_executable, is_inside) = (is_executable(path), self.project.contains(path));
        let installed =
            if is_executable && !kinds::is_code(path) { Omission::Program } else { Omission::External };
        let is_large = path.metadata().is_ok_and(|it| it.len() > LARGEST_PROGRAM);
        let is_near = is_inside || kinds::is_code(path) || is_input && kinds::is_source(path);
        match () {
            () if kinds::is_secret(&real) || kinds::is_secret(path) => return Err(Omission::Secret),
            () if !self.is_own(path) || path.is_symlink() && !self.is_own(&real) => return Err(installed),
            () if !is_near || is_large && is_executable => return Err(installed),
            () if kinds::is_data(&real) => return Err(Omission::Data),
            () if is_large || self.files.len() >= MOST_FILES => return Err(Omission::TooLarge),
            () => {}
        }
        let file = File { bytes: fs::read(path).map_err(|_| Omission::Unreadable)?, is_executable };
        let is_configuration = has_extension(path, "json xml")
            && file.bytes.len() <= SMALL
            && !serde_json::from_slice(&file.bytes).is_ok_and(|json| has_records(&json));
        match file.text() {
            Some(text) if text.contains("-----BEGIN") && text.contains("PRIVATE KEY") => {
                Err(Omission::Secret)
            }
            // A JSON Web Key.
            Some(text) if has_extension(path, "json jwk") && text.contains(r#""kty""#) => {
                Err(Omission::Secret)
            }
            Some(text) if !is_input && is_export(path, text) => Err(Omission::Data),
            Some(text) if text.len() > LARGEST_TEXT => Err(Omission::TooLarge),
            Some(text)
                if is_input || kinds::is_source(path) || is_configuration || text.starts_with("#!") =>
            {
                Ok(file)
            }
            None if is_executable && file.bytes.starts_with(b"\x7fELF") => Ok(file),
            None if has_extension(path, "jar class so wasm pb protoset") => Ok(file),
            None if is_executable => Err(Omission::Program),
            _ => Err(Omission::Data),
        }
    }
}
