//! A finding as Markdown, for a maintainer who does not know Tribunal. Pure.

use crate::{
    explore::{
        record::{
            losses::Losses,
            reported::{BugReport, Crash, Reported},
        },
        scope::Model,
    },
    shell::References,
};
use checkers::jsonl;
use hosts::FileSystem;
use serde_json::json;
use std::path::PathBuf;

/// How many lost keys are listed, and how many characters of a value.
const LISTED: usize = 10;
const LONGEST_VALUE: usize = 120;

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

impl Crash {
    fn acknowledged(&self) -> Vec<String> {
        let Losses { acknowledged_writes, lost, .. } = &self.losses;
        let count = (*acknowledged_writes > 0)
            .then(|| format!("Writes acknowledged before the crash: {acknowledged_writes}."));
        let Some(share) = self.losses.in_words() else { return Vec::from_iter(count) };
        let cell = |value: &checkers::Value| {
            let text = json!(value).to_string();
            let cut = text.char_indices().rev().nth(LONGEST_VALUE).map(|(at, _)| format!("…{}", &text[at..]));
            code(&cut.unwrap_or(text)).replace('|', "\\|")
        };
        let mut table = "| Key | Acknowledged | Read after the restart |\n|---|---|---|".to_owned();
        for it in lost.iter().take(LISTED) {
            table += &format!("\n| {} | {} | {} |", cell(&it.key), cell(&it.acknowledged), cell(&it.read));
        }
        let more = (lost.len() > LISTED).then(|| format!("The table has the first {LISTED}. "));
        let legend = format!("{}`null` means that the key is absent.", more.unwrap_or_default());
        vec![format!("{} **{share}.**", count.unwrap_or_default()), table, legend]
    }

    fn model_in_words(&self) -> Vec<String> {
        let data = match self.model {
            Model::Kill => {
                return vec!["The processes are killed, as by `kill -9`. Everything that they wrote survives, synced or not.".to_owned()];
            }
            Model::PowerFailure => {
                "Only data that a completed `fsync`, `fdatasync`, `msync` or synchronous write covers survives."
            }
            Model::TornWrite => {
                "Synced data survives. Since its last sync, the size of a file and each of its 4 KiB pages have reached the \
                 disk independently, so an append can leave zeros. An overwritten page can be torn between 512-byte sectors."
            }
        };
        let entries = match self.file_system {
            FileSystem::Ordered => {
                "A creation, rename or deletion survives once any later sync has completed, as on ext4."
            }
            FileSystem::Strict => {
                "A creation, rename or deletion survives only once its directory has been synced, and an append can be torn too. \
                 POSIX allows that, but it may never happen on ext4."
            }
            _ => "Every creation, rename and deletion survives.",
        };
        let files = Vec::from_iter(self.lost_data_in.iter().take(LISTED).map(|file| code(file))).join(", ");
        let lost = [
            (!files.is_empty(), format!("Unsynced data was lost in {files}.")),
            (
                self.undone_entries > 0,
                format!("Unsynced changes of directories that were undone: {}.", self.undone_entries),
            ),
        ];
        let lost = lost.into_iter().filter_map(|(applies, text)| applies.then_some(text));
        [format!("The power fails. {data} {entries}")].into_iter().chain(lost).collect()
    }

    /// What an embedded program is sent: its first line, and reads of the lost keys.
    fn input(&self, hello: &str, workload: &str, shell: &mut References) -> String {
        let mut readers = Vec::from_iter(self.losses.lost.iter().take(LISTED).map(|lost| &lost.reader));
        readers.dedup();
        let requests = readers.into_iter().zip(1..).map(|(op, number)| {
            let mut request = jsonl::words(op);
            request.extend([
                ("request".into(), json!(number)),
                ("process".into(), json!(0)),
                ("workload".into(), json!(workload)),
            ]);
            json!(request).to_string()
        });
        let lines: String = [hello.to_owned()]
            .into_iter()
            .chain(requests)
            .map(|line| format!(" \\\n  {}", shell.word(&line)))
            .collect();
        // Some programs end with their input, before they have answered.
        format!("(printf '%s\\n'{lines}; sleep 3) |\n  ")
    }

    fn script(&self, workload: &str) -> String {
        let mut shell = References::new(hosts::secrets::variables());
        let mut path = |path: &PathBuf| shell.word(&path.to_string_lossy());
        let copy = if self.is_pinned {
            format!("copy={}; mkdir -p \"$copy\"", path(&self.site))
        } else {
            "copy=$(mktemp -d)".to_owned()
        };
        let mut lines =
            vec![format!("files={}", path(&self.files)), copy, "cp -a \"$files\"/. \"$copy\"".to_owned()];
        lines.push(format!("cd {}", path(&self.working_directory)));
        shell.define("copy", &self.site.to_string_lossy());
        let is_alone = self.starts.iter().map(|start| start.commands.len()).sum::<usize>() == 1;
        for start in &self.starts {
            let user = start.user.as_ref().map(|user| shell.word(user));
            lines.extend(user.iter().map(|user| format!("chown -R {user} \"$copy\"")));
            let mut prefix = Vec::from_iter(user.map(|user| format!("runuser -u {user} --")));
            prefix.extend((!start.environment.is_empty()).then(|| "env".to_owned()));
            for (name, value) in &start.environment {
                prefix.push(format!("{}={}", shell.word(name), shell.word(value)));
            }
            let input =
                start.input.as_ref().map(|hello| self.input(hello, workload, &mut shell)).unwrap_or_default();
            for command in &start.commands {
                let words = prefix.iter().cloned().chain(command.iter().map(|word| shell.word(word)));
                lines.push(format!(
                    "{input}{}{}",
                    words.collect::<Vec<_>>().join(" "),
                    if is_alone { "" } else { " &" }
                ));
            }
        }
        Vec::from_iter(shell.requirements().chain(lines)).join("\n")
    }
}

impl BugReport {
    pub(crate) fn calls(&self) -> &[String] {
        &self.calls
    }

    /// `test` is the test file that reproduces it, and `points` are all at which it was seen.
    pub(crate) fn markdown(&self, test: &str, points: &[String]) -> String {
        let (system, workload) = (code(&self.system), code(&self.workload));
        let program = self.program.as_ref().map(|text| code(&text.replace('\t', " ")));
        let program = program.unwrap_or("not known; the test has no `version` command".to_owned());
        let has_losses = self.crash.as_ref().is_some_and(|crash| !crash.losses.lost.is_empty());
        let title = if has_losses { "Acknowledged writes are lost" } else { &self.title };
        let mut parts = vec![
            format!("# {system}: {}", title.replace(|c: char| c.is_control() || "<>[]`".contains(c), " ")),
            format!("Version: {program}"),
            "## What happened".to_owned(),
            format!("Clients ran the workload {workload}, and every request and response was recorded."),
            self.faults
                .iter()
                .zip(1..)
                .map(|(fault, number)| format!("{number}. {fault}"))
                .collect::<Vec<_>>()
                .join("\n"),
        ];
        if self.faults.iter().chain(points).any(|text| text.contains('#')) {
            parts.push("In the name of a file, `#` stands for a number or a generated part.".to_owned());
        }
        parts.extend(self.crash.iter().flat_map(Crash::acknowledged));
        if !has_losses {
            parts.push(block("text", &self.detail));
        }
        parts.extend(["## The last system calls".to_owned(), block("text", &self.calls.join("\n"))]);
        if points.len() > 1 {
            parts.push("It failed in the same way at these calls:".to_owned());
            parts.push(block("text", &points.join("\n")));
        }
        if let Some(crash) = &self.crash {
            parts.push("## The crash model".to_owned());
            parts.extend(crash.model_in_words());
            parts.push("## To reproduce it".to_owned());
            parts.push(
                "`$files` has the data directories as the crash left them. This starts the system on a copy:"
                    .to_owned(),
            );
        }
        let script = self.crash.as_ref().map(|crash| block("sh", &crash.script(&self.workload)) + "\n\n");
        let mut notes = vec!["## Notes".to_owned()];
        notes.extend(self.caveats.iter().map(ToString::to_string));
        notes.push(
            "This was found by Tribunal, a black-box tester. `tribunal run` repeats it with this test file:"
                .to_owned(),
        );
        notes.push(block("yaml", test));
        // The script is not masked as a whole, which would break it if a password is a word such as `copy`.
        let masked = |parts: &[String]| hosts::secrets::mask(&parts.join("\n\n")).into_owned();
        format!("{}\n\n{}{}\n", masked(&parts), script.unwrap_or_default(), masked(&notes))
    }
}

impl Reported {
    /// The path and the text of its Markdown report.
    pub(crate) fn markdown(&self) -> Option<(&String, String)> {
        let points = self.image.as_ref().map_or(&[][..], |image| &image.points);
        Some((self.report_file.as_ref()?, self.bug_report.as_ref()?.markdown(&self.test, points)))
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
