//! From a name or a file to a [`Test`]. A [`TestFile`] remembers which keys were written, so
//! that defaults can depend on the system and flags can be applied before validation.

mod sections;

use super::{
    Environment, NemesisSection, SystemSection, TESTS, Test, aliases,
    bounds::Extensible,
    faults, legacy,
    registry::Registry,
    system::{Definition, Given},
    unused, working_directory,
    yaml::{self, Document},
    zoo::Exhibit,
};
use crate::diagnostic::{self, Diagnostic};
use sections::{deserialize, normalize};
use serde_yaml::{Mapping, Value};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use workloads::WorkloadSpec;

/// A test that has been read but not validated.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestFile {
    pub(crate) scenario: Test,
    document: Document,
    /// The keys that flags have set.
    flags: Vec<String>,
    /// Whether the user wrote it, as opposed to a built-in or drawn test.
    from_user: bool,
    /// The directory of the file that declares the system.
    directory: Option<PathBuf>,
}

impl TestFile {
    /// A file, a built-in test, or a workload with all defaults: the first that exists.
    pub(crate) fn load(name: &str, registry: &Arc<Registry>) -> Result<TestFile, Diagnostic> {
        if Path::new(name).is_file() {
            return TestFile::read(name, registry);
        }
        if let Some((_, text)) = TESTS.iter().chain(workloads::files::ZOO).find(|test| test.0 == name) {
            let mut file =
                TestFile::new(Document::parse(&format!("workloads/{name}.yaml"), text)?, registry)?;
            file.scenario.context.exhibit = Exhibit::find(name);
            return Ok(file);
        }
        if yaml::is_path(name) {
            return TestFile::read(name, registry);
        }
        if is_workload(name, registry) {
            return TestFile::new(
                Document::parse(name, &format!("{{name: {name}, workload: {name}}}"))?,
                registry,
            );
        }
        let workloads = registry.workloads.names().into_iter();
        let mut names: Vec<&str> = TESTS.iter().map(|t| t.0).collect();
        names.extend(workloads.filter(|name| TESTS.iter().all(|test| test.0 != *name)));
        let hint = match diagnostic::did_you_mean(name, &names) {
            none if none.is_empty() => {
                format!(" (available: {}, or give the path of a test file)", names.join(", "))
            }
            hint => hint,
        };
        Err(Diagnostic::plain(format!("there is no test `{name}`{hint}")))
    }

    /// The default test of a built-in system, or the file that declares a system.
    pub(crate) fn of_system(name: &str, registry: &Arc<Registry>) -> Result<TestFile, Diagnostic> {
        let names = registry.systems.names();
        if names.contains(&name) {
            return TestFile::of_text(name, &serde_json::json!({"system": name}).to_string(), registry);
        }
        if !yaml::is_path(name) {
            return Err(Diagnostic::plain(format!(
                "there is no system `{name}`{} (available: {}, or give the path of a file that declares one)",
                diagnostic::did_you_mean(name, &names),
                names.join(", ")
            )));
        }
        let file = TestFile::load(name, registry)?;
        if !file.sets("system") {
            return Err(Diagnostic::plain(format!("{name} declares no system: it has no section `system`")));
        }
        Ok(file)
    }

    /// A test that was generated, with every value chosen.
    pub(crate) fn drawn(scenario: Test) -> TestFile {
        TestFile { scenario, flags: vec!["nemesis".into(), "load.time-limit".into()], ..TestFile::default() }
    }

    fn read(name: &str, registry: &Arc<Registry>) -> Result<TestFile, Diagnostic> {
        let text = yaml::read(name)
            .map_err(|e| Diagnostic::plain(format!("cannot read the test file {name}: {e}")))?;
        let mut document = Document::parse(name, &text)?;
        if document.is_blank() {
            return Err(Diagnostic::plain(format!(
                "the test file {name} is empty; `tribunal init` writes one"
            )));
        }
        let path = Some(Path::new(name)).filter(|path| path.is_file());
        let directory = path.and_then(Path::parent).map(Path::to_owned);
        let recorded = working_directory::resolve(&mut document.root);
        for directory in directory.iter().chain(&recorded) {
            locate_files(&mut document.root, directory);
        }
        let mut file = TestFile { directory, ..TestFile::of_user(document, registry)? };
        let beside_file = |word: &str| beside(path?.parent()?, word).filter(|path| Path::new(path).is_file());
        file.scenario.locate_check(&beside_file);
        if let (Some(image), Some(directory)) = (&mut file.scenario.recover_from, &file.directory) {
            *image = std::path::absolute(directory.join(&image)).unwrap_or_else(|_| image.clone());
        }
        if file.scenario.name.is_empty() {
            let stem = path.and_then(Path::file_stem).map(|stem| stem.to_string_lossy().into_owned());
            file.scenario.name = stem.unwrap_or_else(|| "test".to_owned());
        }
        Ok(file)
    }

    /// Reads a test from text. `file` is for messages.
    pub(crate) fn of_text(file: &str, text: &str, registry: &Arc<Registry>) -> Result<TestFile, Diagnostic> {
        TestFile::new(Document::parse(file, text)?, registry)
    }

    /// Reads a test that the author of a program wrote.
    pub(crate) fn parse_with(text: &str, registry: &Arc<Registry>) -> Result<TestFile, Diagnostic> {
        TestFile::of_user(Document::parse("test", text)?, registry)
    }

    fn of_user(mut document: Document, registry: &Arc<Registry>) -> Result<TestFile, Diagnostic> {
        if let Some(name) = registry.default_workload()
            && let Value::Mapping(section) =
                document.root.entry("workload".into()).or_insert(Mapping::new().into())
            && !section.contains_key("operations")
        {
            section.entry("name".into()).or_insert(name.into());
        }
        if let Some(Value::Mapping(section)) = document.root.get_mut("system")
            && section.contains_key("embedded")
        {
            section.entry("name".into()).or_insert("embedded".into());
        }
        if let (Some(system), Some(Value::Mapping(section))) =
            (registry.default_system(), document.root.get_mut("system"))
            && (["settings", "claims", "failover", "allow-side-effects", "has-records"]
                .iter()
                .any(|key| section.contains_key(key))
                || section.keys().eq(["file-system"]))
        {
            section.entry("name".into()).or_insert(system.name().into());
        }
        Ok(TestFile { from_user: true, ..TestFile::new(document, registry)? })
    }

    /// Turns a test that names no system to the program's own, if it has one. Returns whether it did.
    pub(crate) fn use_default_system(&mut self) -> bool {
        let named = !self.scenario.system.is_bundled() || self.chooses_system();
        let own = self.scenario.registry().default_system().filter(|_| !named).cloned();
        own.map(|own| self.scenario.system = SystemSection::of(own)).is_some()
    }

    /// Whether the user wrote it.
    pub(crate) fn is_users(&self) -> bool {
        self.from_user
    }

    /// The absolute path of a file that is next to the one that declares the system.
    pub(crate) fn locate(&self, path: &str) -> Option<String> {
        let directories = self.directory.iter().chain(&self.scenario.working_directory);
        directories.filter_map(|directory| beside(directory, path)).find(|path| Path::new(path).is_file())
    }

    /// The same for a directory.
    pub(crate) fn locate_directory(&self, path: &str) -> Option<String> {
        beside(self.directory.as_ref()?, path).filter(|path| Path::new(path).is_dir())
    }

    pub(crate) fn new(mut document: Document, registry: &Arc<Registry>) -> Result<TestFile, Diagnostic> {
        document.root.values_mut().for_each(super::secrets::restore);
        let migrated = normalize(&mut document.root).and_then(|()| legacy::migrate(&mut document.root));
        if let Some(notice) = migrated.map_err(|why| document.error(why))? {
            diagnostic::notice(format!("{}: {notice}", document.file));
        }
        let scenario = deserialize(&document, registry)?;
        Ok(TestFile { scenario, document, ..TestFile::default() })
    }

    /// Runs this test against another system. The other sections of a system's file apply where this
    /// test is silent, and throughout if this test is only the name of a workload.
    pub(crate) fn against(mut self, mut system: TestFile) -> Result<TestFile, Diagnostic> {
        let file_system =
            if self.sets("system.file-system") { &self } else { &system }.scenario.system.file_system;
        if !system.from_user || self.document.root.is_empty() {
            // A bare name keeps the settings that the test has for that same system.
            if system.directory.is_some()
                || system.sets("name")
                || system.scenario.system.name != self.scenario.system.name
            {
                self.scenario.system = system.scenario.system;
                self.scenario.system.file_system = file_system;
                self.scenario.context.exhibit = None;
                self.directory = system.directory;
            }
            return Ok(self);
        }
        let registry = self.scenario.registry().clone();
        // Its paths are relative to its own file.
        let same_workload = system.scenario.workload.name == self.scenario.workload.name;
        let their_check = system.scenario.workload.check.clone().filter(|_| same_workload);
        let Test { name, doc, workload, .. } = self.scenario;
        let (mine, theirs) = (&mut self.document.root, &mut system.document.root);
        mine.remove("system");
        theirs.remove("matrix");
        if system.scenario.workload.name != workload.name {
            // These are the settings of another workload.
            theirs.remove("workload");
        }
        let only_workload = !self.from_user && is_workload(&name, &registry);
        let (mut first, second) =
            if only_workload { (theirs.clone(), &*mine) } else { (mine.clone(), &*theirs) };
        for (section, value) in second {
            let known = first.entry(section.clone()).or_insert(value.clone());
            if let (Some(known), Some(keys), true) =
                (known.as_mapping_mut(), value.as_mapping(), section != "nemesis")
            {
                for (key, value) in keys {
                    let [section, name] = [section, key].map(|name| name.as_str().unwrap_or_default());
                    if aliases::get(section, known, name).is_none() {
                        known.insert(key.clone(), value.clone());
                    }
                }
            }
        }
        system.document.root = first;
        system.scenario = Test { name, doc, ..deserialize(&system.document, &registry)? };
        system.scenario.system.file_system = file_system;
        system.scenario.workload.name = workload.name;
        system.mark("workload.name");
        system.scenario.workload.check = workload.check.or(their_check);
        Ok(system)
    }

    /// Whether the test or a flag sets a key, such as `load.rate`.
    pub(crate) fn sets(&self, key: &str) -> bool {
        self.flag_sets(key) || self.document.get(key).is_some()
    }

    pub(crate) fn flag_sets(&self, key: &str) -> bool {
        self.flags.iter().any(|flag| flag == key)
    }

    /// Whether the user set a key, by a flag or in a file of their own. A stored `test.yaml` lists
    /// every key, whether its run used it or not.
    pub(crate) fn user_sets(&self, key: &str) -> bool {
        let listed = |key: &str| self.document.get(key).is_some();
        let stored =
            ["doc", "seed", "fail-fast", "load.max-wait", "bounds.check-memory-mb"].into_iter().all(listed);
        self.flag_sets(key) || self.from_user && !stored && listed(key)
    }

    /// Overrides a key with the value of a flag, if the flag was given.
    pub(crate) fn set<T>(&mut self, key: &'static str, flag: Option<T>, field: fn(&mut Test) -> &mut T) {
        if let Some(value) = flag {
            *field(&mut self.scenario) = value;
            self.mark(key);
        }
    }

    /// The same for a setting of the system, if that is a `D`.
    pub(crate) fn set_in<D: Definition + Clone, T>(
        &mut self,
        key: &str,
        flag: Option<T>,
        field: fn(&mut D) -> &mut T,
    ) {
        if let Some(value) = flag {
            self.scenario.system.edit(|system| *field(system) = value);
            self.mark(key);
        }
    }

    /// Records that a flag has set a key.
    pub(crate) fn mark(&mut self, key: &str) {
        self.flags.push(key.to_owned());
    }

    /// Whether the user's own file has a `system` section.
    pub(crate) fn chooses_system(&self) -> bool {
        self.from_user && self.sets("system")
    }

    /// Replaces the workload by the one of this name or alias.
    pub(crate) fn set_workload(&mut self, name: &str) {
        let name = workload_name(name).to_owned();
        if !self.from_user && name != self.scenario.workload.name {
            self.scenario.workload.set_spec(WorkloadSpec::default());
        }
        if name != self.scenario.workload.name {
            self.scenario.forget_operations();
        }
        self.scenario.workload.name = name;
        self.mark("workload.name");
    }

    /// The test with the defaults that depend on its system.
    pub(crate) fn with_defaults(&self) -> Test {
        let mut s = self.scenario.clone();
        s.context.names_nemesis = self.user_sets("nemesis");
        s.context.flagged.clone_from(&self.flags);
        s.context.names_nodes = self.sets("cluster.nodes");
        for (key, bound) in [("bounds.set-up", Extensible::SetUp), ("bounds.heal", Extensible::Heal)] {
            let is_extensible = s.cluster.on == Environment::Kubernetes || s.cluster.compose.is_some();
            if is_extensible && self.user_sets(key) && !s.bounds.is_fixed(bound) {
                s.bounds.fixed.push(bound);
            }
        }
        if s.cluster.services.len() > 1 && !self.sets("cluster.nodes") {
            s.cluster.nodes = s.cluster.services.len() as u32;
        }
        // Nodes that are not started here are not the tester's to break.
        if !self.sets("nemesis") && (s.system.inspect().ports().is_empty() || s.recover_from.is_some()) {
            s.nemesis = NemesisSection::Named("none".to_owned());
        }
        s.system.definition().apply_defaults(&mut s, &Given(self));
        if let (total @ 1.., false) =
            (s.roles().iter().map(|role| role.nodes).sum(), self.sets("cluster.nodes"))
        {
            s.cluster.nodes = total;
        }
        if !self.sets("load.clients") && s.load.clients == self.scenario.load.clients {
            s.load.clients = s.load.clients.max(s.cluster.nodes);
        }
        if !self.sets("load.time-limit") && s.load.time_limit == self.scenario.load.time_limit {
            s.load.time_limit = faults::default_time_limit(&s);
        }
        s.context.default_time_limit = (!self.sets("load.time-limit")).then_some(s.load.time_limit);
        s
    }

    /// Applies the defaults and validates.
    pub(crate) fn finish(&self) -> Result<Test, Diagnostic> {
        let scenario = self.with_defaults();
        if let Some(why) = scenario.lost_secrets() {
            return Err(Diagnostic::plain(why));
        }
        let Some(mistake) = self.mistake(&scenario) else { return Ok(scenario) };
        // The error points into the file only if it is there without the flags too.
        let alone = deserialize(&self.document, scenario.registry()).map(|scenario| TestFile {
            scenario,
            flags: vec![],
            ..self.clone()
        });
        match alone.is_ok_and(|alone| alone.mistake(&alone.with_defaults()).as_ref() == Some(&mistake)) {
            true => Err(self.document.error(mistake)),
            false => Err(Diagnostic::plain(mistake)),
        }
    }

    fn mistake(&self, scenario: &Test) -> Option<String> {
        let mistake = scenario.mistake().or_else(|| scenario.bundled_mistake());
        mistake.or_else(|| unused::key(scenario, &|key| self.user_sets(key)))
    }
}

fn workload_name(name: &str) -> &str {
    workloads::ALIASES.iter().find(|(alias, _)| *alias == name).map_or(name, |(_, workload)| workload)
}

fn is_workload(name: &str, registry: &Registry) -> bool {
    registry.workloads.get(workload_name(name)).is_some()
}

/// Rewrites the paths of files that are next to the test file.
fn locate_files(root: &mut Mapping, directory: &Path) {
    let steps = root.get_mut("nemesis").and_then(|plan| plan.get_mut("steps")?.as_sequence_mut());
    for bin in
        steps.into_iter().flatten().filter_map(|step| step.get_mut("do")?.get_mut("set")?.get_mut("bin"))
    {
        if let Some(found) = bin.as_str().and_then(|path| beside(directory, path)) {
            *bin = found.into();
        }
    }
    let keys: [&[&str]; 7] = [
        &["system", "grpc", "include"],
        &["nemesis"],
        &["cluster", "compose"],
        &["cluster", "ssh-key"],
        &["matrix", "system"],
        &["matrix", "nemesis"],
        &["system", "path"],
    ];
    for path in keys {
        let value = root.get_mut(path[0]).and_then(|v| path[1..].iter().try_fold(v, |v, key| v.get_mut(key)));
        let values = match value {
            Some(Value::Sequence(list)) => list.iter_mut().collect(),
            one => Vec::from_iter(one),
        };
        let may_be_name = ["nemesis", "matrix"].contains(&path[0]);
        for value in values {
            let written = value.as_str().filter(|word| !may_be_name || yaml::is_path(word));
            // Several plans are stored as one text.
            let Some(words) = written.map(|text| text.split(|c| c == ',' && path == ["nemesis"])) else {
                continue;
            };
            let locate = |word: &str| {
                Some(word)
                    .filter(|word| !may_be_name || yaml::is_path(word))
                    .and_then(|word| beside(directory, word))
            };
            *value = words
                .map(|word| locate(word).unwrap_or(word.to_owned()))
                .collect::<Vec<_>>()
                .join(",")
                .into();
        }
    }
}

/// The absolute form of a path that exists in `directory` and not in the working directory.
fn beside(directory: &Path, path: &str) -> Option<String> {
    let there = directory.join(path).canonicalize().ok()?;
    let Ok(here) = Path::new(path).canonicalize() else {
        return std::path::absolute(directory.join(path)).ok()?.to_str().map(str::to_owned);
    };
    if here != there && here.is_file() {
        diagnostic::notice(format!(
            "`{path}` is taken from the working directory, not from {}",
            directory.display()
        ));
    }
    None
}
