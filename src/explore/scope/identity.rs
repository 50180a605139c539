//! Recognises the test and the program of a campaign, so that results on another build are never added to its own.

use super::{Subject, earlier::Identity};
use crate::{
    pods::inputs::variables,
    portable::Project,
    scenario::{Environment, Test, system::RunContext},
    shards::campaign::{Campaign, Kind},
};
use sha2::{Digest, Sha256};
use std::{fs::File, io::Read, path::Path};

impl Identity {
    /// `flags` are those that choose what is explored, and `tester` is this program's file.
    pub(crate) fn of(subject: &Subject, flags: &str, tester: &Path, project: &Project) -> Identity {
        let test = subject.as_given();
        let digest = Campaign::new(Kind::Explore, 1, std::slice::from_ref(test), &(0..=0), flags).digest;
        Identity { test: digest, program: program(test, tester, project) }
    }
}

/// A hash of the program's version, and of the files and variables that the test's commands name. Paths are left out,
/// since machines check a project out in different places. `None` if it has no version, or does not run on this machine.
fn program(test: &Test, tester: &Path, project: &Project) -> Option<String> {
    let is_local =
        matches!(test.cluster.on, Environment::Process | Environment::Netns) && test.has_own_nodes();
    let system =
        Some(test.system.definition()).filter(|_| is_local || test.cluster.on == Environment::Sim)?;
    let program =
        system.program(&RunContext { program: tester.to_owned(), ..RunContext::default() }).ok()??;
    let mut hash = Sha256::new_with_prefix(program.version?);
    let checker = test.check_command().unwrap_or_default().iter().map(Into::into);
    for file in project.program_files.iter().cloned().chain(checker).chain([program.path.into()]) {
        checksum(&file).inspect(|sum| hash.update(sum.to_le_bytes()));
    }
    for name in variables(&serde_yaml::to_string(test).ok()?, |_| Some(String::new())).into_keys() {
        hash.update(std::env::var(&name).ok().filter(|_| name != "PWD").unwrap_or_default());
    }
    Some(hash.finalize()[..8].iter().map(|byte| format!("{byte:02x}")).collect())
}

fn checksum(path: &Path) -> Option<u32> {
    let mut file = path.is_file().then(|| File::open(path))?.ok()?;
    let (mut hasher, mut buffer) = (crc32fast::Hasher::new(), vec![0; 1 << 20]);
    loop {
        match file.read(&mut buffer).ok()? {
            0 => return Some(hasher.finalize()),
            length => hasher.update(&buffer[..length]),
        }
    }
}
