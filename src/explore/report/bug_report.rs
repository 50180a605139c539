//! A finding as Markdown, for a maintainer who does not know Tribunal. Pure.

mod crash;
mod reproduction;
pub(super) mod responses;

use crate::{
    adapter::Program,
    explore::record::reported::{Crash, Reported},
    portable::{PortableTest, replace_path},
    report::text::counterexample,
};
pub(super) use reproduction::{Flags, command};
use responses::Responses;
use std::path::PathBuf;

/// How many rows a table has at most.
const LISTED: usize = 10;

fn backticks(text: &str, least: usize) -> String {
    "`".repeat(least.max(text.split(|c| c != '`').map(str::len).max().unwrap_or(0) + 1))
}

/// Text of the system as inline code, which is also safe in a table.
pub(crate) fn code(text: &str) -> String {
    let escape = |c: char| if c.is_control() { c.escape_default().collect() } else { c.to_string() };
    let (text, quote): (String, _) = (text.chars().map(escape).collect(), backticks(text, 1));
    let space = if quote.len() > 1 { " " } else { "" };
    format!("{quote}{space}{text}{space}{quote}")
}

fn block(language: &str, text: &str) -> String {
    let fence = backticks(text, 3);
    format!("{fence}{language}\n{}\n{fence}", text.trim_end())
}

fn cell(text: &str) -> String {
    code(text).replace('|', "\\|")
}

/// All that a report is made of.
pub(super) struct Report<'a> {
    pub(super) finding: &'a Reported,
    pub(super) system: &'a str,
    pub(super) program: Option<Program>,
    pub(super) responses: Option<Responses>,
    /// The test that causes the failure, the command that runs it, and its directory relative to the report.
    pub(super) test: &'a PortableTest,
    pub(super) command: String,
    pub(super) directory: String,
    /// The directories of this machine that the system's messages may name.
    pub(super) campaign: PathBuf,
    pub(super) home: PathBuf,
}

impl Report<'_> {
    fn crash(&self) -> Option<&Crash> {
        self.finding.bug_report.as_ref()?.crash.as_ref()
    }

    fn has_losses(&self) -> bool {
        self.crash().is_some_and(|crash| !crash.losses.lost.is_empty())
    }

    fn heading(&self) -> Vec<String> {
        let title =
            if self.has_losses() { "Acknowledged writes are lost" } else { &self.finding.sighting.title };
        let title = title.replace(|c: char| c.is_control() || "<>[]`".contains(c), " ");
        let version = self.program.as_ref().map(|program| {
            let path = program.path.rsplit('/').next().unwrap_or_default().to_owned();
            let text =
                program.version.clone().unwrap_or_else(|| Program { path, ..program.clone() }.to_string());
            code(&text.replace('\t', " "))
        });
        let version = version.unwrap_or("not known; the test has no `version` command".to_owned());
        vec![format!("# {}: {title}", code(self.system)), format!("Version: {version}")]
    }

    fn events(&self) -> Vec<String> {
        let finding = self.finding;
        let faults = match &finding.bug_report {
            Some(report) => report.faults.clone(),
            None => finding.faults.iter().map(|fault| code(fault)).collect(),
        };
        let (workload, nodes) = (code(&finding.workload), super::count(finding.nodes, "node"));
        let injected =
            if faults.is_empty() { "No fault was injected." } else { "These faults were injected:" };
        let mut parts = vec![
            "## What happened".to_owned(),
            format!(
                "Clients ran the workload {workload} on {nodes}, and every request and response was recorded. {injected}"
            ),
            Vec::from_iter(faults.iter().zip(1..).map(|(fault, number)| format!("{number}. {fault}")))
                .join("\n"),
        ];
        parts.extend(finding.rounds.iter().map(|rounds| format!("The test has {rounds}.")));
        if faults.iter().any(|text| text.contains('#')) {
            parts.push("In a name, `#` stands for a number or a generated part.".to_owned());
        }
        parts.extend(self.crash().into_iter().flat_map(Crash::acknowledged));
        if !self.has_losses() {
            // Paths are replaced before the lines of the counterexample are wrapped or cut.
            let example = finding.sighting.example.as_deref().and_then(|it| serde_json::to_string(it).ok());
            let example = example.and_then(|json| serde_json::from_str(&self.without_paths(&json)).ok());
            let example = example.as_ref().or(finding.sighting.example.as_deref()).map(counterexample);
            parts.push(block(
                "text",
                &format!("{}\n\n{}", finding.sighting.headline, example.unwrap_or_default()),
            ));
        }
        parts.extend(super::clocks(finding).filter(|_| finding.search.is_none()));
        parts.extend(finding.wait.iter().map(|wait| format!("{wait}.")));
        parts
    }

    fn calls(&self) -> Vec<String> {
        let Some(report) = &self.finding.bug_report else { return Vec::new() };
        let mut parts = vec!["## The last system calls".to_owned(), block("text", &report.calls.join("\n"))];
        if let Some(image) = self.finding.image.as_ref().filter(|image| image.points.len() > 1) {
            parts.push("It failed in the same way at these calls:".to_owned());
            parts.push(block("text", &image.points.join("\n")));
        }
        if let Some(crash) = &report.crash {
            parts.push("## The crash model".to_owned());
            parts.extend(crash.model_in_words());
        }
        parts
    }

    fn without_paths(&self, text: &str) -> String {
        replace_path(&self.test.translate(&replace_path(text, &self.campaign, "store")), &self.home, "~")
    }

    pub(super) fn markdown(&self) -> String {
        let responses = self.responses.as_ref().map(Responses::section).unwrap_or_default();
        let account = [self.heading(), self.events(), responses, self.calls()].concat();
        let mut parts =
            Vec::from_iter(account.iter().map(|part| self.without_paths(&hosts::secrets::mask(part))));
        // Commands are not masked as a whole, which would break them if a password is a word such as `copy`.
        parts.extend(self.reproduction());
        if let Some(crash) = self.crash().filter(|crash| !crash.is_pinned) {
            let files = code(&crash.files);
            parts.extend([
                "## To inspect the damage".to_owned(),
                format!(
                    "The reproduction does not need {files}, which has the data directories as the crash left them. If \
                     you have that too, this script starts the system on a copy, without Tribunal. It cannot show that \
                     a fix prevents the damage."
                ),
                block("sh", &crash.script(&self.finding.workload, self.test, &self.directory)),
            ]);
        }
        parts.extend((!self.finding.caveats.is_empty()).then(|| "## Notes".to_owned()));
        parts.extend(self.finding.caveats.iter().map(ToString::to_string));
        parts.retain(|part| !part.is_empty());
        parts.join("\n\n") + "\n"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_of_the_system_stays_text() {
        assert_eq!(code("a`b\n<i>"), "`` a`b\\n<i> ``");
        assert_eq!(block("text", "```\n# x"), "````text\n```\n# x\n````");
    }
}
