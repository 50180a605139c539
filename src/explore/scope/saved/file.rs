//! The file of a saved finding. This is a stored format. Pure.

use super::{Place, Point, Site, differences::Differences, private_values, signature};
use crate::{
    analysis::damage::Damage,
    campaign::{Sighting, Symptom},
    explore::scope::{Model, Stage, Subject, node_errors::error_in},
    scenario::{Document, Environment, NemesisSection, Test, brief},
    shrink::{Rate, are_related, call_of},
};
use anyhow::{Result, bail, ensure};
use nemesis::{AnyFault, Plan, Planned, Trigger};
use serde::{Deserialize, Serialize};
use serde_yaml::Value;

const VERSION: u32 = 2;
/// Keeps the file short. A failure at a further site becomes another finding.
const MOST_SITES: usize = 20;
const HEADER: &str = "# `tribunal explore TEST --findings DIRECTORY` replays this finding.\n\
    # To accept it until it is fixed, add a line with the key `known` and your reason.\n";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct FindingFile {
    /// The version of the format.
    finding: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) known: Option<String>,
    /// Whether the user accepts that the program no longer touches its file or sends its message.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) gone: bool,
    checker: String,
    anomaly: String,
    /// The other anomalies of its failures.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    also: Vec<Symptom>,
    pub(crate) workload: String,
    /// Those that its load had.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) operations: Vec<String>,
    /// Its faults, if they hit running nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) nemesis: Option<Value>,
    /// With `nemesis`, the [`signature`] of the error with which a node failed to recover.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) error: Option<String>,
    /// Its faults, if it is of crash images or I/O errors. `failed` is the rate of the first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) crashes: Vec<Site>,
    #[serde(default)]
    pub(super) differs: Differences,
    /// That of a simulation, which repeats exactly, or of a recording whose failure other seeds did not repeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) seed: Option<u64>,
    /// It has no failures if the finding has not recurred.
    pub(crate) failed: Rate,
    /// The hash of the program that it was found in, until it has recurred there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) build: Option<String>,
    /// The most damage that one fault has done. Format 1 has none, and neither has a finding about a node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) extent: Option<Damage>,
    /// The findings whose point was gone when their fault found this one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) moved_from: Vec<String>,
}

/// What a file is made from.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) test: Box<Test>,
    /// Empty if the plan of the test has the faults.
    pub(crate) sites: Vec<Site>,
    pub(crate) rate: Rate,
    /// The anomalies at its sites.
    pub(crate) symptoms: Vec<Symptom>,
    /// That of the recording which failed, if replays may need it.
    pub(crate) seed: Option<u64>,
}

impl Source {
    pub(crate) fn live(test: &Test, rate: Rate) -> Source {
        let seed = test.seed.filter(|_| rate.failures == 0);
        Source { test: Box::new(test.clone()), sites: Vec::new(), rate, symptoms: Vec::new(), seed }
    }
}

impl FindingFile {
    /// If its faults have an absolute path or a secret that cannot be left out, the file has no faults and no rate. It
    /// then stays undecided.
    pub(crate) fn new(seen: &Sighting, also: &[Symptom], source: &Source, subject: &Subject) -> Self {
        let (Source { test, sites, rate, symptoms, seed }, symptom) = (source, &seen.symptom);
        let also = std::collections::BTreeSet::from_iter(also.iter().chain(symptoms));
        let is_its = |it: &&Test| it.workload.name == test.workload.name;
        // A replay may have a workload that the search does not. It then differs from the test in nothing but its faults.
        let base = subject.workloads.iter().find(is_its).unwrap_or(test);
        let (plan, mut crashes) = (test.plan().unwrap_or_else(|_| Plan::empty()), Vec::<Site>::new());
        for site in sites {
            if crashes.len() < MOST_SITES && !crashes.iter().any(|it| it.covers(site)) {
                crashes.push(site.clone());
            }
        }
        let cuts_power = plan.faults().any(|it| it.kind().built_in().is_some_and(|kind| kind.cuts_power()))
            || crashes.first().is_some_and(|it| it.crash.max(it.recovers_from) > Some(Model::Kill));
        let nemesis = match plan.faults().next().is_none() && plan.links == Default::default() {
            true => NemesisSection::Named("none".to_owned()),
            false => NemesisSection::with_rounds(
                &Plan { doc: String::new(), ..plan },
                test.nemesis.rounds().cloned(),
            ),
        };
        let file = FindingFile {
            finding: VERSION,
            known: None,
            gone: false,
            checker: symptom.checker.clone(),
            anomaly: symptom.anomaly.clone(),
            also: also.into_iter().filter(|it| !are_related(it, symptom)).cloned().collect(),
            workload: test.workload.name.clone(),
            operations: test.operations().into_iter().map(str::to_owned).collect(),
            nemesis: serde_yaml::to_value(nemesis).ok().filter(|_| crashes.is_empty()),
            error: error_in(seen).filter(|_| crashes.is_empty()).map(|it| signature(&it)),
            crashes,
            differs: Differences::between(base, test, subject, cuts_power),
            seed: test.seed.filter(|_| test.cluster.on == Environment::Sim).or(*seed),
            failed: *rate,
            build: None,
            extent: None,
            moved_from: Vec::new(),
        };
        private_values::hidden(&file, subject).unwrap_or_else(|| FindingFile {
            nemesis: file.nemesis.as_ref().map(|_| "none".into()),
            differs: Differences::default(),
            failed: Rate::default(),
            ..file.clone()
        })
    }

    pub(crate) fn parse(text: &str) -> Result<FindingFile> {
        let text = text.trim_start_matches('\u{feff}');
        ensure!(!text.trim().is_empty(), "it is empty; restore it, or delete it");
        Document::check_limits("its YAML", text)?;
        let value: Value = serde_yaml::from_str(text)?;
        match value.get("finding") {
            None => {
                bail!("it lacks the key `finding`; a test file belongs elsewhere, and `tribunal run` runs it")
            }
            Some(version) => {
                ensure!(
                    (1..=VERSION).any(|known| *version == known),
                    "`finding` is not a number from 1 to {VERSION}; the file may be of a later release"
                )
            }
        }
        let is_denial = |text: &str| ["", "no", "off", "false"].contains(&&*text.trim().to_lowercase());
        let is_reason = |it: &Value| it.is_number() || it.as_str().is_some_and(|text| !is_denial(text));
        ensure!(
            value.get("known").is_none_or(is_reason),
            "`known` needs a reason, such as `known: issue 123`; put one that begins with `#` in quotes"
        );
        let file: FindingFile = serde_yaml::from_str(text)?;
        let Rate { failures, runs } = file.failed;
        ensure!(failures <= runs, "`failed` has more failures than runs");
        ensure!(file.nemesis.is_some() == file.crashes.is_empty(), "it needs either `nemesis` or `crashes`");
        let is_whole = |it: &Site| it.at.is_some() && (it.crash.is_some() || it.io_error.is_some());
        ensure!(file.crashes.iter().all(is_whole), "each of `crashes` needs `at`, and `crash` or `io-error`");
        let mistake = file.nemesis.as_ref().and_then(|_| file.plan().err()).or(file.differs.mistake());
        mistake.map_or(Ok(file), |why| bail!(why))
    }

    pub(crate) fn text(&self) -> Result<String, serde_yaml::Error> {
        let (mut file, plan) = (self.clone(), self.plan().ok());
        let means_the_same = |short: &Value| serde_yaml::from_value(short.clone()).ok() == plan;
        file.nemesis = file.nemesis.map(|whole| brief::without_defaults(whole, &[], &means_the_same));
        Ok(HEADER.to_owned() + &brief::block(&serde_yaml::to_value(file)?)?)
    }

    pub(super) fn plan(&self) -> Result<NemesisSection, String> {
        match serde_yaml::from_value(self.nemesis.clone().unwrap_or_default()) {
            Ok(NemesisSection::Named(name)) if name != "none" => {
                Err("`nemesis` must be `none` or a plan".to_owned())
            }
            other => other.map_err(|why| format!("in `nemesis`: {why}")),
        }
    }

    /// The faults of its plan.
    pub(crate) fn faults(&self) -> Vec<AnyFault> {
        match self.plan() {
            Ok(NemesisSection::Inline(plan) | NemesisSection::InRounds(plan, _)) => {
                plan.faults().cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    pub(crate) fn symptom(&self) -> Symptom {
        Symptom { checker: self.checker.clone(), anomaly: self.anomaly.clone() }
    }

    pub(crate) fn symptoms(&self) -> Vec<Symptom> {
        [self.symptom()].into_iter().chain(self.also.iter().cloned()).collect()
    }

    pub(crate) fn unmarked(self) -> FindingFile {
        FindingFile { known: None, ..self }
    }

    pub(crate) fn has_recurred(&self) -> bool {
        self.failed.failures > 0
    }

    /// Whether a failure with this damage per fault can be one of this finding.
    pub(crate) fn allows(&self, damage: Damage) -> bool {
        self.extent.is_none_or(|extent| extent.allows(damage))
    }

    /// The files and the messages at which its faults fired, or which lost data.
    pub(crate) fn places(&self) -> Vec<Place> {
        let of_trigger = |trigger: &Trigger| match trigger {
            Trigger::Call(call) => Some(Place::File(call.file.clone())),
            Trigger::Message(message) => Some(Place::Message(message.name.clone())),
            _ => None,
        };
        let mut all = Vec::from_iter(self.faults().iter().filter_map(|it| of_trigger(it.trigger()?)));
        for site in &self.crashes {
            let file = site.at.as_ref().and_then(Point::file).map(str::to_owned);
            let is_of_first_start = site.stage == Stage::FirstStart;
            all.extend(file.map(if is_of_first_start { Place::AnyFile } else { Place::File }));
            all.extend(site.file().map(|file| Place::AnyFile(file.to_owned())));
        }
        all
    }

    /// Whether replaying this one also replays the other, and marking this one as known also excuses the other.
    pub(crate) fn includes(&self, other: &FindingFile) -> bool {
        are_related(&self.symptom(), &other.symptom())
            && other.extent.is_none_or(|extent| self.known.is_none() || self.allows(extent))
            && match other.crashes.first() {
                Some(site) => self.crashes.iter().any(|own| own.covers(site)),
                None => self.plan() == other.plan() && self.workload == other.workload,
            }
    }

    /// A name that says what fails and why, and has nothing that depends on the seed.
    pub(crate) fn name(&self) -> String {
        let of_fault = |fault: &AnyFault| match (call_of(fault), fault.trigger()) {
            (Some(call), _) => format!("{} {}", fault.kind(), call.file),
            (_, Some(Trigger::Message(message))) => format!("{} {}", fault.kind(), message.name),
            _ => fault.kind().to_string(),
        };
        let mut cause = Vec::from_iter(self.faults().iter().map(of_fault));
        cause.sort();
        cause.dedup();
        cause.extend(
            self.crashes.first().map(|it| format!("{} {}", it.fault_name(), it.file().unwrap_or_default())),
        );
        let cause =
            if cause.is_empty() { format!("{} without faults", self.workload) } else { cause.join(" ") };
        let text: String =
            format!("{} {cause}", self.anomaly).to_ascii_lowercase().chars().take(100).collect();
        let words = text.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
        Vec::from_iter(words).join("-")
    }
}
