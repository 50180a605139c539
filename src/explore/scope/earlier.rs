//! What a campaign leaves in `explore.json` for a later one to continue from, and the reading of it.

use super::FINDINGS;
use crate::{campaign::Sighting, scenario::Test};
use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeSet,
    fs,
    path::{Component, Path, PathBuf},
};

const RESULTS: &str = "explore.json";

/// What two campaigns must have in common for their results to add up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// A hash of the test, and of the flags that choose what is explored.
    pub(crate) test: String,
    /// A hash of the program. `None` if only its image or its addresses are known.
    pub(crate) program: Option<String>,
}

/// The work of a campaign and of all that it has continued. This is a stored format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) identity: Identity,
    pub(crate) campaigns: u32,
    pub(crate) seconds: u64,
    /// Those that have a verdict.
    pub(crate) probes: BTreeSet<String>,
    /// The kinds that have taken effect.
    pub(crate) faults: BTreeSet<String>,
    /// The other requirements that have been met, in words. Unlike `faults`, this has only runs with a verdict.
    #[serde(default)]
    pub(crate) evidence: BTreeSet<String>,
    /// How many turns the swarm has had.
    pub(crate) swarm_turns: u64,
    pub(crate) election_ms: Option<u64>,
    /// The runs in which a node exited or stayed down without a finding.
    #[serde(default)]
    pub(crate) outages: usize,
    /// What looked like a failure and has no file to replay. More time does not make that a pass.
    pub(crate) suspicion: Option<String>,
}

/// A finding or an unconfirmed failure, as `explore.json` has it.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct StoredFinding {
    pub(crate) id: usize,
    #[serde(flatten)]
    pub(crate) sighting: Sighting,
    pub(crate) faults: Vec<String>,
    pub(crate) test_file: String,
    pub(crate) test: String,
    pub(crate) report_file: Option<String>,
    pub(crate) first_run: Option<PathBuf>,
    #[serde(default)]
    pub(crate) finished: bool,
    #[serde(default)]
    pub(crate) confirmed: bool,
}

#[derive(Deserialize)]
struct Stored {
    schema: u32,
    seed: u64,
    progress: Option<Progress>,
    findings: Vec<StoredFinding>,
    #[serde(default)]
    unconfirmed: Vec<StoredFinding>,
}

/// The campaign that is continued.
#[derive(Clone, Debug)]
pub(crate) struct Earlier {
    pub(crate) directory: PathBuf,
    pub(crate) seed: u64,
    pub(crate) progress: Progress,
    pub(crate) findings: Vec<(StoredFinding, Test)>,
}

impl Earlier {
    /// The campaign in a directory, or the latest of those directly below it. `load` reads a finding's test file.
    pub(crate) fn read(
        path: &Path,
        identity: &Identity,
        load: &dyn Fn(&Path) -> Result<Test>,
    ) -> Result<Earlier> {
        let directory = find(path)?;
        let file = directory.join(RESULTS);
        let parse = || -> Result<Stored> {
            Ok(serde_json::from_str(fs::read_to_string(&file)?.trim_start_matches('\u{feff}'))?)
        };
        let stored = parse().with_context(|| format!("cannot read {}", file.display()))?;
        ensure!(stored.schema == 1, "its results have schema {}, which is of a later release", stored.schema);
        let Some(mut progress) = stored.progress else {
            bail!("it is of a release that did not record its progress; `tribunal run` replays its findings")
        };
        ensure!(
            progress.identity.test == identity.test,
            "it explored another test, or had other --workload, --faults, --phases, --ignore or --shard"
        );
        ensure!(
            progress.identity.program == identity.program,
            "the program has changed since then; start a new campaign, and replay the files in {} with `tribunal run`",
            directory.join(FINDINGS).display()
        );
        if identity.program.is_none() {
            // They may be verdicts on another build.
            (progress.probes, progress.faults, progress.evidence) = Default::default();
        }
        let with_test = |finding: StoredFinding| {
            let parts = Vec::from_iter(Path::new(&finding.test_file).components());
            let is_own =
                matches!(parts[..], [Component::Normal(first), Component::Normal(_)] if first == FINDINGS);
            ensure!(is_own, "`{}` is not a file in {FINDINGS}/", finding.test_file);
            let file = directory.join(&finding.test_file);
            let replay = || format!("finding {} cannot be replayed from {}", finding.id, file.display());
            let (text, test) =
                (fs::read_to_string(&file).with_context(replay)?, load(&file).with_context(replay)?);
            Ok((StoredFinding { test: text, ..finding }, test))
        };
        let findings =
            stored.findings.into_iter().chain(stored.unconfirmed).map(with_test).collect::<Result<_>>()?;
        Ok(Earlier { directory, seed: stored.seed, progress, findings })
    }

    /// Copies the crash images of its findings to a new campaign, which can then be continued without this one.
    pub(crate) fn copy_images(&self, campaign: &Path) -> Result<()> {
        for image in self.findings.iter().filter_map(|(_, test)| test.recover_from.as_ref()) {
            // An image includes the modes and the links of its files.
            let copied = std::process::Command::new("cp")
                .args(["-a", "--"])
                .arg(image)
                .arg(campaign.join(FINDINGS))
                .output()?;
            ensure!(
                copied.status.success(),
                "cannot copy {}: {}",
                image.display(),
                String::from_utf8_lossy(&copied.stderr).trim()
            );
        }
        Ok(())
    }
}

fn find(path: &Path) -> Result<PathBuf> {
    let path = path.canonicalize().context("there is no such directory")?;
    let directory = path.parent().filter(|_| path.ends_with(RESULTS)).unwrap_or(&path);
    if directory.join(RESULTS).is_file() {
        return Ok(directory.to_owned());
    }
    // The directory of a campaign is named by its time.
    let below = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let latest = below.filter(|it| it.join(RESULTS).is_file()).max();
    Ok(latest
        .with_context(|| format!("it has no {RESULTS}; name a directory such as store/NAME-explore"))?
        .canonicalize()?)
}
