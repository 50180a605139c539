//! Masks logs while they grow. A watchdog that is killed together with the tester, as in a container, cannot do so afterwards.
//!
//! The run still reads these logs, and so may the test's commands. So only secrets that are known and distinctive are masked.

use super::{SECRETS, Spellings, TOKENS, literals::is_distinctive};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

/// The most bytes of one log that are searched at a time.
const BLOCK: u64 = 4 << 20;

#[derive(Default)]
pub(super) struct GrowingLogs {
    secrets: Spellings,
    /// How many of all secrets have been considered for those.
    known: usize,
    /// How many bytes of each log have been searched.
    searched: BTreeMap<PathBuf, u64>,
}

impl GrowingLogs {
    /// Masks the lines that the logs of these runs have gained.
    pub(super) fn mask(&mut self, folders: &[PathBuf]) {
        for secret in &SECRETS.read().secrets()[self.known..] {
            self.known += 1;
            // The rest of a secret with several lines would not be recognised once its first line is masked.
            if is_distinctive(secret) && !secret.contains('\n') {
                self.secrets.insert(secret.clone());
                self.searched.clear();
            }
        }
        if self.secrets.longest() == 0 && TOKENS.read().longest() == 0 {
            return;
        }
        let before = std::mem::take(&mut self.searched);
        for folder in folders {
            let nodes = fs::read_dir(folder.join("nodes")).into_iter().flatten().flatten();
            for log in nodes.map(|entry| entry.path()).chain([folder.join("clients.log")]) {
                let is_log = log.extension() == Some("log".as_ref()) && !log.is_symlink();
                // The run's end masks all once more, and reports what fails then.
                if is_log && let Ok(end) = self.mask_from(&log, before.get(&log).copied().unwrap_or(0)) {
                    self.searched.insert(log, end);
                }
            }
        }
    }

    /// Returns the end of the last whole line.
    fn mask_from(&self, log: &Path, searched: u64) -> io::Result<u64> {
        let file = File::options().read(true).write(true).open(log)?;
        let length = file.metadata()?.len();
        // A log that has shrunk was fetched anew.
        let start = if length < searched { 0 } else { searched };
        let mut text = vec![0; (length - start).min(BLOCK) as usize];
        file.read_exact_at(&mut text, start)?;
        let endless_line = if text.len() as u64 == BLOCK { text.len() } else { 0 };
        text.truncate(text.iter().rposition(|byte| *byte == b'\n').map_or(endless_line, |last| last + 1));
        let tokens =
            Vec::from_iter(TOKENS.read().find(&text).into_iter().map(|(at, it, _)| at..at + it.len()));
        for place in self.secrets.find(&text).into_iter().map(|(place, _)| place).chain(tokens) {
            file.write_all_at(&vec![b'*'; place.len()], start + place.start as u64)?;
        }
        Ok(start + text.len() as u64)
    }
}
