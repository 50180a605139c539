//! What a report says about a crash image: the lost keys, the crash model, and a script that opens the image. Pure.

use super::{LISTED, cell, code};
use crate::{
    explore::{
        record::{losses::Losses, reported::Crash},
        scope::Model,
    },
    portable::{PortableTest, replace_path},
    shell::{References, quoted},
};
use checkers::jsonl;
use hosts::FileSystem;
use serde_json::json;

/// How many characters of a value are shown.
const LONGEST_VALUE: usize = 120;
/// Stands for the copy of the image in a word, until that is quoted.
const COPY: &str = "\0copy";

impl Crash {
    pub(super) fn acknowledged(&self) -> Vec<String> {
        let Losses { acknowledged_writes, lost, .. } = &self.losses;
        let count = (*acknowledged_writes > 0)
            .then(|| format!("Writes acknowledged before the crash: {acknowledged_writes}."));
        let Some(share) = self.losses.in_words() else { return Vec::from_iter(count) };
        let cell = |value: &checkers::Value| {
            let text = json!(value).to_string();
            let cut = text.char_indices().rev().nth(LONGEST_VALUE).map(|(at, _)| format!("…{}", &text[at..]));
            cell(&cut.unwrap_or(text))
        };
        let mut table = "| Key | Acknowledged | Read after the restart |\n|---|---|---|".to_owned();
        for it in lost.iter().take(LISTED) {
            table += &format!("\n| {} | {} | {} |", cell(&it.key), cell(&it.acknowledged), cell(&it.read));
        }
        let more = (lost.len() > LISTED).then(|| format!("The table has the first {LISTED}. "));
        let legend = format!("{}`null` means that the key is absent.", more.unwrap_or_default());
        vec![format!("{} **{share}.**", count.unwrap_or_default()), table, legend]
    }

    pub(super) fn model_in_words(&self) -> Vec<String> {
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

    /// `directory` is the working directory of `test`, relative to the report.
    pub(super) fn script(&self, workload: &str, test: &PortableTest, directory: &str) -> String {
        let mut shell = References::new(hosts::secrets::variables());
        let portable = |word: &str| test.translate(&replace_path(word, &self.site, COPY));
        let mut lines = vec![
            "copy=$(mktemp -d)".to_owned(),
            format!("cp -a {}/. \"$copy\"", quoted(&self.files)),
            format!("cd {}", quoted(directory)),
        ];
        shell.define("copy", COPY);
        let is_alone = self.starts.iter().map(|start| start.commands.len()).sum::<usize>() == 1;
        for start in &self.starts {
            let user = start.user.as_ref().map(|user| shell.word(user));
            lines.extend(user.iter().map(|user| format!("chown -R {user} \"$copy\"")));
            let mut prefix = Vec::from_iter(user.map(|user| format!("runuser -u {user} --")));
            prefix.extend((!start.environment.is_empty()).then(|| "env".to_owned()));
            for (name, value) in &start.environment {
                prefix.push(match value.split_once(':').filter(|_| name == "PATH") {
                    Some((own, _)) => format!("PATH={}:\"$PATH\"", shell.word(&portable(own))),
                    None => format!("{}={}", shell.word(name), shell.word(&portable(value))),
                });
            }
            let input = start
                .input
                .as_ref()
                .map(|hello| self.input(&portable(hello), workload, &mut shell))
                .unwrap_or_default();
            for command in &start.commands {
                let words =
                    prefix.iter().cloned().chain(command.iter().map(|word| shell.word(&portable(word))));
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
