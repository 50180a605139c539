//! What a campaign leaves in `explore.json` for a later one to continue from, and the reading of it.

use super::{
    FINDINGS,
    saved::{FindingFile, Saved, Site, Source, Today, directory, unused_name},
};
use crate::{
    campaign::Sighting,
    scenario::{NemesisSection, Test},
    shrink::Rate,
};
use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Component, Path, PathBuf},
};

pub(super) const RESULTS: &str = "explore.json";

/// What two campaigns must have in common for their results to add up.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// A hash of the test, and of the flags that choose what is explored.
    pub(crate) test: String,
    /// A hash of the program. `None` if it has no version, or runs in an image or on another host.
    pub(crate) program: Option<String>,
}

impl Identity {
    /// Whether the evidence of a campaign with this stored identity holds for today's.
    fn is_same_as(&self, today: &Identity) -> bool {
        today.program.is_some() && self == today
    }
}

/// The work of a campaign and of all that it has continued. This is a stored format.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub(crate) identity: Identity,
    /// The name under which the last campaign marks the directory in which it has saved findings.
    #[serde(default)]
    pub(crate) id: String,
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
    /// Those of them that were on other builds.
    #[serde(default)]
    pub(crate) expired_swarm_turns: u64,
    pub(crate) election_ms: Option<u64>,
    /// The runs in which a node exited or stayed down without a finding.
    #[serde(default)]
    pub(crate) outages: usize,
    /// What looked like a failure and has no file to replay. More time does not make that a pass.
    pub(crate) suspicion: Option<String>,
    /// The replays of each saved finding, by its name.
    #[serde(default)]
    pub(crate) replays: BTreeMap<String, Rate>,
    #[serde(default)]
    pub(crate) last_tried: LastTried,
}

/// The number of the campaign that last tried each entry of the table. It outlasts the evidence.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LastTried {
    pub(crate) runs: Numbers,
    pub(crate) images: Numbers,
    pub(crate) io_errors: Numbers,
}

/// An entry that has never been tried is missing, or has 0.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Numbers(pub(crate) BTreeMap<String, u32>);

impl Numbers {
    pub(crate) fn of(&self, name: impl FnOnce() -> Option<String>) -> u32 {
        (!self.0.is_empty()).then(name).flatten().and_then(|name| self.0.get(&name).copied()).unwrap_or(0)
    }

    pub(crate) fn oldest(&self) -> u32 {
        self.0.values().min().copied().unwrap_or(0)
    }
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
    /// Whether it has decided the verdict of any campaign.
    #[serde(default)]
    pub(crate) established: bool,
    #[serde(default)]
    reproduced: Rate,
    pub(crate) portable: Option<FindingFile>,
    saved_as: Option<String>,
}

/// An entry of `saved_findings`.
#[derive(Deserialize)]
struct StoredState {
    name: String,
    file: Option<PathBuf>,
    content: Option<FindingFile>,
}

#[derive(Deserialize)]
struct Stored {
    schema: u32,
    seed: u64,
    progress: Option<Progress>,
    findings: Vec<StoredFinding>,
    #[serde(default)]
    unconfirmed: Vec<StoredFinding>,
    #[serde(default)]
    saved_findings: Vec<StoredState>,
}

/// The campaign that is continued.
#[derive(Clone, Debug)]
pub(crate) struct Earlier {
    pub(crate) directory: PathBuf,
    pub(crate) seed: u64,
    pub(crate) progress: Progress,
    /// Whether it had the same test, program and flags. Otherwise `progress` has no evidence.
    pub(crate) is_same_build: bool,
    /// The suspicion that has expired with its evidence.
    pub(crate) expired: Option<String>,
    /// Those that are replayed from their test files, which only the same build can be.
    pub(crate) findings: Vec<(StoredFinding, Test)>,
    /// Those that are applied to today's test, each with its name and with whether it is established.
    portable: Vec<(String, FindingFile, bool)>,
    /// Its id, and the files that it has saved.
    written: (String, Vec<FindingFile>),
}

impl Earlier {
    /// The campaign in a directory. `load` reads a finding's test file.
    pub(crate) fn read(
        directory: &Path,
        identity: &Identity,
        load: &dyn Fn(&Path) -> Result<Test>,
    ) -> Result<Earlier> {
        let directory = directory.to_owned();
        let mut stored: Stored = results(&directory)?;
        ensure!(stored.schema == 1, "its results have schema {}, which is of a later release", stored.schema);
        let Some(mut progress) = stored.progress else {
            bail!("it is of a release that did not record its progress; `tribunal run` replays its findings")
        };
        let written = stored.saved_findings.iter().filter_map(|it| it.file.as_ref().and(it.content.clone()));
        let written = (progress.id.clone(), written.collect());
        stored.findings.iter_mut().for_each(|it| it.established = true);
        let (is_same_build, mut expired) = (progress.identity.is_same_as(identity), None);
        if !is_same_build {
            let Progress { campaigns, seconds, swarm_turns, last_tried, suspicion, .. } = progress;
            (progress, expired) = (
                Progress {
                    campaigns,
                    seconds,
                    swarm_turns,
                    expired_swarm_turns: swarm_turns,
                    last_tried,
                    ..Progress::default()
                },
                suspicion,
            );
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
        let mut portable = Vec::from_iter(
            stored.saved_findings.into_iter().filter_map(|it| Some((it.name, it.content?, true))),
        );
        let mut findings = Vec::new();
        for finding in stored.findings.into_iter().chain(stored.unconfirmed) {
            match finding.portable.clone() {
                Some(file) if !is_same_build => {
                    portable.push((finding.saved_as.unwrap_or(file.name()), file, finding.established))
                }
                file => {
                    portable.retain(|(_, other, _)| file.as_ref() != Some(other));
                    findings.push(with_test(finding)?);
                }
            }
        }
        Ok(Earlier {
            directory,
            seed: stored.seed,
            progress,
            is_same_build,
            expired,
            findings,
            portable,
            written,
        })
    }

    /// Adds its findings to the saved ones in a directory, unless one of those has them or their test files can be
    /// replayed. A gate has only the findings of its directory.
    pub(crate) fn hand_over(&mut self, saved: &mut Vec<Saved>, findings: Option<&Path>, today: &Today<'_>) {
        if today.subject.only_replays() {
            self.findings.clear();
            return;
        }
        // A new checkout lacks both the files and the mark. If only a file is missing, the user has deleted it.
        let is_marked = |it| directory::is_marked(it, &directory::campaign_line(&self.written.0));
        let written = self.written.1.iter().filter(|_| findings.is_some_and(is_marked));
        // Replays can decide the others.
        let dismissed = Vec::from_iter(written.filter(|it| !it.has_recurred() || today.apply(it).is_err()));
        let is_saved = |saved: &[Saved], file: &FindingFile| {
            saved.iter().map(|it| &it.file).chain(dismissed.iter().copied()).any(|it| it.includes(file))
        };
        self.findings.retain(|(it, _)| !it.portable.as_ref().is_some_and(|file| is_saved(saved, file)));
        for (stored, test) in self.findings.extract_if(.., |_| !self.is_same_build) {
            let file = FindingFile::new(&stored.sighting, &[], &source(&stored, test), today.subject);
            self.portable.push((file.name(), file, stored.established));
        }
        for (name, file, is_established) in std::mem::take(&mut self.portable) {
            if !is_saved(saved, &file) {
                let name =
                    unused_name(&name, &|name| saved.iter().any(|it| it.name.eq_ignore_ascii_case(name)));
                saved.push(Saved { is_established, ..Saved::new(name, None, file, today) });
            }
        }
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

/// Reads the results of the campaign in a directory.
pub(super) fn results<T: DeserializeOwned>(directory: &Path) -> Result<T> {
    let file = directory.join(RESULTS);
    let parse = || -> Result<T> {
        Ok(serde_json::from_str(fs::read_to_string(&file)?.trim_start_matches('\u{feff}'))?)
    };
    parse().with_context(|| format!("cannot read {}", file.display()))
}

/// What a finding of an earlier release needs, by its test file and its image.
fn source(stored: &StoredFinding, mut test: Test) -> Source {
    let manifest = test.recover_from.take().and_then(|image| fs::read(image.join("image.json")).ok());
    let manifest = manifest.and_then(|bytes| serde_json::from_slice(&bytes).ok());
    let Some(site) = manifest.and_then(|it| Site::of_manifest(&it)) else {
        return Source::live(&test, stored.reproduced);
    };
    (test.nemesis, test.load.time_limit) =
        (NemesisSection::Named("none".to_owned()), nemesis::Span::ms(4_000));
    // The replays of one image say nothing about how often the program leaves such an image.
    Source { sites: vec![site], ..Source::live(&test, Rate { failures: stored.confirmed.into(), runs: 1 }) }
}
