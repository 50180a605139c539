//! The part of a report that says how to cause the failure again, and what that needs. Pure.

use super::{Report, block, code};
use crate::{
    explore::record::reported::Reported,
    portable::{Omission, TEST_FILE},
    shell::quoted,
    shrink::Rate,
    version::VERSION,
};

/// How many of the attached files are named.
const NAMED_FILES: usize = 30;
/// Without a budget, a search of crash images or I/O errors goes on for at least this many seconds.
const SHORTEST_SEARCH: u64 = 60;

/// What the search for a finding takes over from its campaign.
pub(crate) struct Flags<'a> {
    pub(crate) seed: u64,
    pub(crate) faults: &'a [String],
    pub(crate) ignore: &'a [String],
    /// Whether the same search has other findings, at which it must not stop.
    pub(crate) has_others: bool,
}

pub(crate) fn command(finding: &Reported, flags: &Flags<'_>) -> String {
    let Some(search) = &finding.search else {
        let Rate { failures, runs } = finding.reproduced;
        // A single failure says little about the rate. These seeds are expected to give three.
        let is_uncertain = failures == 1 || (1..runs).contains(&failures);
        let seeds =
            is_uncertain.then(|| format!(" --seeds 1..{} --fail-fast", (3 * runs).div_ceil(failures)));
        return format!("tribunal run {TEST_FILE}{}", seeds.unwrap_or_default());
    };
    let list = |flag: &str, names: &[String]| {
        (!names.is_empty())
            .then(|| format!("{flag} {}", Vec::from_iter(names.iter().map(|it| quoted(it))).join(",")))
    };
    let took = finding.found_after_seconds;
    let words = [
        Some(format!("tribunal explore {TEST_FILE} --phases {}", search.phase.flag_name())),
        list("--faults", if search.faults.is_empty() { flags.faults } else { &search.faults }),
        list("--ignore", flags.ignore),
        Some(format!("--seed {}", flags.seed)),
        (took > SHORTEST_SEARCH).then(|| format!("--budget {}m", (2 * took).div_ceil(60).max(5))),
        search.is_of_first_start.then(|| "--fail-on-first-start".to_owned()),
        (!flags.has_others).then(|| "--fail-fast".to_owned()),
    ];
    Vec::from_iter(words.into_iter().flatten()).join(" ")
}

fn advice(omission: Omission) -> &'static str {
    match omission {
        Omission::Secret => "may hold secrets or keys. Put your own there.",
        Omission::Data => "holds data. If the system needs that, put your own there.",
        Omission::TooLarge => "exceeds the limits on attached files.",
        Omission::Unreadable => "could not be read.",
        Omission::Program => "is a program that must be on the `PATH`.",
        Omission::ProgramDirectory => "had the system's programs. Put yours on the `PATH`.",
        Omission::External => {
            "is installed or outside the project. If the system needs it, link yours there."
        }
    }
}

impl Report<'_> {
    pub(super) fn reproduction(&self) -> Vec<String> {
        let method = match &self.finding.search {
            Some(_) => "It injects these kinds of faults at each of the system's file system calls in turn."
                .to_owned(),
            None => super::super::reproduction(self.finding).unwrap_or_default(),
        };
        let placeholders = self
            .test
            .variables
            .iter()
            .filter_map(|(name, value)| Some(format!("{name}={} ", value.as_ref()?)));
        let command = String::from_iter(placeholders) + &self.command;
        let mut parts = vec![
            "## To reproduce it".to_owned(),
            format!(
                "This was found by Tribunal {VERSION}, a black-box tester. With Tribunal and the system installed, run \
                 this in the directory of this report:"
            ),
            block("sh", &format!("(cd {} && {command})", quoted(&self.directory))),
            format!(
                "The command exits with 1 on a violation, with 0 on a pass, and with 2 if it has no verdict. {method}"
            ),
        ];
        parts.extend(self.requirements());
        let mut files = Vec::from_iter(self.test.files().map(|file| code(&file)));
        let more = files.split_off(files.len().min(NAMED_FILES)).len();
        files.extend((more > 0).then(|| format!("{more} more files")));
        let files = if files.is_empty() { String::new() } else { files.join(", ") + " and " };
        parts.push(format!("{} has {files}the test, `{TEST_FILE}`:", code(&self.directory)));
        parts.push(block("yaml", &self.test.test));
        parts
    }

    fn requirements(&self) -> Vec<String> {
        let variables =
            self.test.variables.iter().filter(|(_, value)| value.is_none()).map(|(name, _)| code(name));
        let omitted = self.test.omitted().map(|(name, why)| format!("{} {}", code(&name), advice(why)));
        let lists: [(&str, Vec<String>); 3] = [
            ("Set these environment variables first:", variables.collect()),
            ("The test refers to these paths, which were left out:", omitted.collect()),
            (
                "In these files, passwords and tokens were replaced with placeholders such as `redacted1`:",
                self.test.redacted.iter().map(|name| code(name)).collect(),
            ),
        ];
        let lists = lists.into_iter().filter(|(_, items)| !items.is_empty());
        lists.map(|(introduction, items)| format!("{introduction}\n\n- {}", items.join("\n- "))).collect()
    }
}
