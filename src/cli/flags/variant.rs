//! Applies `--base` and `--new`, each of which stands for a flag that holds on one side of a comparison.

use super::{Cell, TestFlags};
use crate::{
    cli::settings::{redacted, setting},
    installed,
    scenario::TestFile,
    systems::declared::Declared,
};
use anyhow::{Result, anyhow, bail};
use std::{path::Path, str::FromStr};

/// One way in which a variant differs from its test.
#[derive(Clone, Debug)]
pub(in crate::cli) struct Change {
    name: String,
    value: String,
}

impl FromStr for Change {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Change, Self::Err> {
        match text.split_once('=') {
            // An unset shell variable must not turn a variant into the default.
            Some((_, "")) => Err("the value is empty; for an empty string, write NAME=\"''\""),
            Some((name, value)) => Ok(Change { name: name.to_owned(), value: value.to_owned() }),
            None => Err("write bin=DIR, image=IMAGE, compose=FILE, system=FILE or SETTING=VALUE"),
        }
    }
}

impl Change {
    fn text(&self) -> String {
        format!("{}={}", self.name, self.value)
    }

    /// Whether it stands for `--system`, or for a `--bin` that is a Maelstrom node.
    pub(in crate::cli) fn names_system(&self) -> bool {
        self.name == "system" || self.name == "bin" && !Path::new(&self.value).is_dir()
    }

    /// A variant as reports name it, without passwords.
    pub(in crate::cli) fn label(all: &[Change]) -> String {
        let words = Vec::from_iter(all.iter().map(|change| redacted(change.text())));
        if words.is_empty() { "the test as it is".to_owned() } else { words.join(" ") }
    }
}

impl TestFlags {
    /// The test with these flags and changes. A change overrides the flag that it stands for.
    pub(in crate::cli) fn variant(&self, changes: &[Change]) -> Result<TestFile> {
        let mut flags = self.clone();
        let named = |name: &str| Vec::from_iter(changes.iter().filter(|change| change.name == name));
        if let Some(twice) = changes.iter().find(|change| named(&change.name).len() > 1) {
            bail!("`{}` is given twice", twice.name);
        }
        if let [system] = named("system")[..] {
            flags.system.system = Some(system.value.clone());
        }
        let test = flags.load(installed::default_test)?.scenario;
        let settings = test.system.definition().settings();
        for change @ Change { name, value } in changes {
            let (hosts, set) = (&mut flags.system.hosts, &mut flags.common.cluster.set);
            let is_setting = settings.iter().any(|(known, _)| known == name);
            set.retain(|(common, _)| common != name);
            match name.as_str() {
                "system" => {}
                "bin" => hosts.bin = Some(value.clone()),
                "image" if !is_setting => hosts.kubernetes.node_image = Some(value.clone()),
                "compose" if !is_setting => {
                    hosts.compose = Some(value.into());
                    if hosts.service.is_empty() {
                        hosts.service.clone_from(&test.cluster.services);
                    }
                }
                _ => set
                    .push(setting(&change.text()).map_err(|why| anyhow!("in the value of `{name}`: {why}"))?),
            }
        }
        if flags.system.hosts.compose.is_none() && !flags.system.hosts.service.is_empty() {
            bail!("`--service` needs `--compose` or `compose=FILE`");
        }
        let [cell] = &Cell::all(&flags, &test.matrix)?[..] else {
            bail!(
                "a comparison runs one cell of `matrix`; choose it with --system, --protocol, --nemesis or --nodes"
            );
        };
        let file = cell.args.configure(0)?;
        let declared = file.scenario.system.get::<Declared>();
        let directory = named("system").first().and_then(|system| Path::new(&system.value).parent());
        if let Some(name) =
            declared.zip(directory).and_then(|(system, directory)| system.shadowed_file(directory))
        {
            bail!(
                "`{name}` would be taken from the working directory and not from the variant's; run from another directory"
            );
        }
        if let Some(program) =
            declared.filter(|_| !named("bin").is_empty()).and_then(Declared::program_despite_path)
        {
            bail!(
                "`bin` only extends the PATH, so the test would still run {}; name the program without a directory in \
                 `start`, or put its path in a setting",
                program.display()
            );
        }
        Ok(file)
    }
}
