//! The findings that a campaign replays first: those in the directory of `--findings`, and those of an earlier build.

mod differences;
pub(crate) mod directory;
mod file;
mod place;
mod private_values;
mod site;

use super::{ErrorPlan, Model, Phase, Stage, Subject, repertoire::Repertoire};
use crate::{
    analysis::damage::Damage,
    campaign::Symptom,
    scenario::{NemesisSection, Test, plan::RunPlan},
    shrink::are_related,
};
use anyhow::Result;
pub(crate) use file::{FindingFile, Source};
use nemesis::Planned;
pub(crate) use place::Place;
pub(crate) use site::{Point, Site, signature};
use std::{path::PathBuf, time::Duration};

/// For how long a replay looks for a point if the test has no time limit, and at most.
const USUAL_LOOK: Duration = Duration::from_secs(16);
const LONGEST_LOOK: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Saved {
    /// The name of its file, without the extension.
    pub(crate) name: String,
    /// `None` if it comes from the campaign that is continued.
    pub(crate) path: Option<PathBuf>,
    pub(crate) file: FindingFile,
    /// The error says why it cannot be applied to today's test.
    pub(crate) replay: Result<Replay, String>,
    /// False for an unconfirmed failure of the campaign that is continued.
    pub(crate) is_established: bool,
}

/// A finding as it applies to today's test.
#[derive(Clone, Debug)]
pub(crate) struct Replay {
    /// It has no faults if the finding is of crash images or I/O errors.
    pub(crate) test: Test,
    /// The crashes that follow its I/O errors.
    pub(crate) models: Vec<Model>,
    /// The load after which a point that has not been reached counts as gone.
    pub(crate) longest_load: Duration,
}

/// What a finding is applied to.
pub(crate) struct Today<'a> {
    pub(crate) subject: &'a Subject,
    /// The test without faults for a workload that the subject lacks.
    pub(crate) with_workload: &'a dyn Fn(&str) -> Result<Test>,
    pub(crate) ignore: &'a [String],
    pub(crate) fail_on_first_start: bool,
}

impl Saved {
    pub(crate) fn new(
        name: String,
        path: Option<PathBuf>,
        mut file: FindingFile,
        today: &Today<'_>,
    ) -> Saved {
        let replay = match today.ignore.iter().find(|name| file.symptom().is_called(name)) {
            // Its replays would pass whether or not it is fixed.
            Some(name) => {
                file.known.get_or_insert(format!("--ignore {name}"));
                Err("its anomaly is ignored".to_owned())
            }
            None => today.apply(&file),
        };
        Saved { name, path, file, replay, is_established: true }
    }

    pub(crate) fn is_known(&self) -> bool {
        self.file.known.is_some()
    }

    /// Whether it has failed again after it was found. Otherwise nothing is known about its rate or its cause.
    pub(crate) fn has_recurred(&self) -> bool {
        self.file.has_recurred()
    }

    /// Whether it has yet to recur, and this is the build in which it was found.
    pub(crate) fn may_recur_on(&self, build: Option<&str>) -> bool {
        !self.has_recurred() && build.is_some() && self.file.build.as_deref() == build
    }

    /// The damage by which it differs from a known finding with the same cause.
    pub(crate) fn wanted_damage(&self) -> Option<Damage> {
        self.file.extent.filter(|_| !self.is_known())
    }

    pub(crate) fn fails_anywhere(&self) -> bool {
        self.file.crashes.first().is_some_and(Site::is_anywhere)
    }

    /// Whether its last replay has the longest load, because a change may only have postponed its bug.
    pub(crate) fn needs_long_replay(&self) -> bool {
        self.file.crashes.first().is_none_or(|site| site.stage != Stage::FirstStart)
    }

    pub(crate) fn shows(&self, symptom: &Symptom) -> bool {
        self.file.symptoms().iter().any(|own| are_related(own, symptom))
    }
}

impl Today<'_> {
    pub(super) fn apply(&self, file: &FindingFile) -> Result<Replay, String> {
        let (subject, name) = (self.subject, &file.workload);
        let base = match subject.workloads.iter().find(|test| test.workload.name == *name) {
            Some(test) => test.clone(),
            None => (self.with_workload)(name)
                .map_err(|why| format!("the test cannot run the workload {name}: {why:#}"))?,
        };
        let longest_load = match base.context.default_time_limit {
            Some(_) => USUAL_LOOK,
            None => base.load.time_limit.0.min(LONGEST_LOOK),
        };
        let file = private_values::restored(file, subject)?;
        let (own_operations, own_clients) = (base.operations(), base.load.clients);
        let mut test =
            Test { name: subject.test().name.clone(), seed: None, ..file.differs.apply(base, subject)? };
        let is_allowed = |name: &str| own_operations.contains(&name) || !subject.is_fixed("workload.mix");
        let is_run = |name: &str| test.operations().contains(&name) && is_allowed(name);
        if let Some(name) = file.operations.iter().find(|name| !is_run(name)) {
            return Err(format!("the test no longer has the operation `{name}`"));
        } else if test.load.clients > own_clients && subject.is_fixed("load.clients") {
            return Err(format!("it needs {} clients, and the test has fewer", test.load.clients));
        }
        if !file.crashes.is_empty() {
            return Ok(Replay { models: self.check_sites(&test, &file.crashes)?, test, longest_load });
        }
        test.nemesis = file.plan()?;
        test.ignore_removal_noise();
        self.check_plan(&test)?;
        Ok(Replay { test, models: Vec::new(), longest_load })
    }

    /// A finding's file never allows a fault that the test and the flags would not.
    fn check_plan(&self, test: &Test) -> Result<(), String> {
        if let Some(why) = test.mistake().or_else(|| test.bundled_mistake()) {
            return Err(why);
        }
        let (NemesisSection::Inline(plan) | NemesisSection::InRounds(plan, _)) = &test.nemesis else {
            return Ok(());
        };
        let planned = RunPlan::new(test, 0).map_err(|why| why.to_string())?;
        for kind in plan.faults().map(Planned::kind) {
            let is_named = self.subject.named_faults.iter().any(|name| name == kind.name());
            if let Some(why) = test.not_explored(&kind, is_named) {
                return Err(format!("`{kind}` is left out, since {why}"));
            } else if !planned.faults.kinds().contains(&kind) {
                return Err(format!("the system no longer claims to tolerate `{kind}`"));
            }
        }
        planned.left_out().into_iter().next().map_or(Ok(()), Err)
    }

    /// Returns the crashes that may follow an I/O error.
    fn check_sites(&self, test: &Test, sites: &[Site]) -> Result<Vec<Model>, String> {
        let mut models = vec![Model::Kill];
        for site in sites {
            if site.stage == Stage::FirstStart && !self.fail_on_first_start {
                return Err("a crash during the first start needs --fail-on-first-start".to_owned());
            }
            let crashes = site.crash.into_iter().chain(site.recovers_from).map(|it| it.fault().name());
            let faults = Vec::from_iter(crashes.chain(site.io_error.map(|it| it.name())).map(str::to_owned));
            let phase = if site.io_error.is_some() { Phase::IoErrors } else { Phase::CrashImages };
            let (repertoire, _) = Repertoire::new(test, &faults, &[phase])?;
            match site.io_error {
                Some(_) => models.extend(repertoire.errors.map(|ErrorPlan { models, .. }| models)?),
                None => drop(repertoire.images?),
            }
        }
        models.sort();
        models.dedup();
        models.retain(|it| test.system.definition().tolerates(it.fault(), test).is_ok());
        Ok(models)
    }
}

/// The name itself, or with the lowest number that makes it unique.
pub(crate) fn unused_name(name: &str, is_taken: &dyn Fn(&str) -> bool) -> String {
    let numbered = (2..).map(|number| format!("{name}-{number}"));
    [name.to_owned()].into_iter().chain(numbered).find(|it| !is_taken(it)).unwrap_or_default()
}
