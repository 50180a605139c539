//! What all shards of a campaign have in common, and which runs belong to each.

use crate::scenario::{Test, limits, plan::RunPlan};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::ops::RangeInclusive;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Run,
    /// Each shard is one search, which counts as one run.
    Explore,
}

impl Kind {
    /// The file with the verdict, in the directory of a run.
    pub(crate) fn results(self) -> &'static str {
        match self {
            Kind::Run => "results.json",
            Kind::Explore => "explore.json",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Campaign {
    pub(crate) command: Kind,
    pub(crate) shards: usize,
    /// The name of the test in each cell of the matrix.
    pub(crate) tests: Vec<String>,
    /// The name of the system in each cell.
    pub(crate) systems: Vec<String>,
    pub(crate) first_seed: u64,
    pub(crate) last_seed: u64,
    /// A hash of the tests with all flags applied.
    pub(crate) digest: String,
}

impl Campaign {
    /// `tests` has the first test of each cell. `settings` is whatever else decides the verdict.
    pub(crate) fn new(
        command: Kind,
        shards: usize,
        tests: &[Test],
        seeds: &RangeInclusive<u64>,
        settings: &str,
    ) -> Campaign {
        // Machines check a project out in different places.
        let here = std::env::current_dir().ok().filter(|here| here.parent().is_some());
        let here = here.map_or("./".to_owned(), |here| format!("{}/", here.display()));
        let mut hash = Sha256::new_with_prefix(settings);
        for test in tests {
            // A plan has the contents of the fault plan's file in place of its name.
            let plan = RunPlan::new(test, *seeds.start());
            let text = serde_yaml::to_string(plan.as_ref().map_or(test, |plan| &plan.scenario));
            hash.update(text.unwrap_or_default().replace(&here, "./"));
        }
        Campaign {
            command,
            shards,
            tests: tests.iter().map(|test| test.name.clone()).collect(),
            systems: tests.iter().map(|test| test.system.name.clone()).collect(),
            first_seed: *seeds.start(),
            last_seed: *seeds.end(),
            digest: hash.finalize()[..8].iter().map(|byte| format!("{byte:02x}")).collect(),
        }
    }

    fn seeds(&self) -> u64 {
        self.last_seed.saturating_sub(self.first_seed).saturating_add(1)
    }

    /// The number of runs in all shards.
    pub(crate) fn runs(&self) -> u64 {
        match self.command {
            Kind::Run => self.seeds().saturating_mul(self.tests.len() as u64),
            Kind::Explore => self.shards as u64,
        }
    }

    /// Whether a command line could have asked for it.
    pub(super) fn is_possible(&self) -> bool {
        let most = limits::RUNS.saturating_mul(self.shards as u64);
        !self.tests.is_empty()
            && self.first_seed <= self.last_seed
            && (1..=limits::RUNS).contains(&(self.shards as u64))
            && self.runs() <= most
    }

    /// The number of runs in a shard, which counts from 1.
    pub(crate) fn runs_in(&self, shard: usize) -> u64 {
        self.runs().saturating_sub(shard as u64 - 1).div_ceil(self.shards as u64)
    }

    /// The cell and the seed of each run in a shard.
    pub(crate) fn planned(&self, shard: usize) -> impl Iterator<Item = (usize, u64)> + '_ {
        (0..self.runs_in(shard)).map(move |nth| match self.command {
            Kind::Run => {
                let at = shard as u64 - 1 + nth * self.shards as u64;
                ((at / self.seeds()) as usize, self.first_seed + at % self.seeds())
            }
            Kind::Explore => (0, self.first_seed),
        })
    }

    /// How it differs from another campaign, apart from the digest.
    pub(crate) fn differs_in_outline(&self, other: &Campaign) -> Option<String> {
        let seeds = |of: &Campaign| format!("{}..{}", of.first_seed, of.last_seed);
        let lists = |what: &str, a: &[String], b: &[String]| {
            (a != b).then(|| format!("the {what} are {} and {}", a.join(", "), b.join(", ")))
        };
        if self.command != other.command {
            Some("one is of `run` and one of `explore`".to_owned())
        } else if self.shards != other.shards {
            Some(format!("they have {} and {} shards", self.shards, other.shards))
        } else if seeds(self) != seeds(other) {
            let hint = "give all shards the same --seed or --seeds";
            Some(format!("the seeds are {} and {} ({hint})", seeds(self), seeds(other)))
        } else {
            lists("tests", &self.tests, &other.tests)
                .or_else(|| lists("systems", &self.systems, &other.systems))
        }
    }

    /// How it differs from another campaign.
    pub(crate) fn differs(&self, other: &Campaign) -> Option<String> {
        let settings = || "their test files, flags or versions of Tribunal differ".to_owned();
        self.differs_in_outline(other).or_else(|| (self.digest != other.digest).then(settings))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::installed;

    /// Seeds 1 to 4 of one test.
    pub(in crate::shards) fn campaign(shards: usize) -> Campaign {
        Campaign::new(Kind::Run, shards, &[installed::load("register").unwrap()], &(1..=4), "")
    }

    #[test]
    fn shards_take_turns_over_cells_and_seeds() {
        let matrix = Campaign { tests: vec!["a".into(), "b".into()], ..campaign(3) };
        let planned = |shard| matrix.planned(shard).collect::<Vec<_>>();
        assert_eq!(planned(1), [(0, 1), (0, 4), (1, 3)]);
        assert_eq!(planned(2), [(0, 2), (1, 1), (1, 4)]);
        assert_eq!(planned(3), [(0, 3), (1, 2)]);
        assert_eq!(campaign(5).runs_in(5), 0);
    }

    #[test]
    fn any_setting_makes_another_campaign() {
        let mut test = installed::load("register").unwrap();
        test.load.rate += 1.0;
        let faster = Campaign::new(Kind::Run, 2, &[test], &(1..=4), "");
        assert_eq!(campaign(2).differs(&campaign(2)), None);
        assert_eq!(campaign(2).differs_in_outline(&faster), None);
        assert!(campaign(2).differs(&faster).is_some());
        assert!(campaign(2).differs(&campaign(3)).is_some());
    }
}
