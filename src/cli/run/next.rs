//! Chooses the command with which the report of a run ends.

use crate::{
    analysis::{
        guards::{self, Guard, GuardKind},
        judge::Results,
    },
    cli::{
        batch::{run_command, shown},
        program,
    },
    exit,
    scenario::Test,
    shell::quoted,
    systems::declared::Declared,
};

/// `None` after a pass.
pub(super) fn command(test: &Test, results: &Results) -> Option<String> {
    let directory = shown(&results.folder);
    let file = directory.join("test.yaml");
    let again = run_command(&file);
    Some(match results.exit_code() {
        exit::VALID => return None,
        exit::INVALID if test.recover_from.is_none() && results.record.all_faults().len() > 1 => {
            format!("{} shrink {}", program(), quoted(&directory.to_string_lossy()))
        }
        exit::UNKNOWN if test.recover_from.is_none() => {
            let tripped = results.checkers.get(guards::NAME).map(Guard::all_in).unwrap_or_default();
            let has = |kind: GuardKind| tripped.iter().any(|guard| guard.kind == kind);
            match () {
                () if has(GuardKind::Interrupted) => again,
                () if has(GuardKind::NoSuccess) && test.system.get::<Declared>().is_some() => {
                    format!("{} try {}", program(), quoted(&file.to_string_lossy()))
                }
                () if has(GuardKind::TesterStalled) && test.load.rate >= 2.0 => {
                    format!("{again} --rate {}", (test.load.rate / 2.0).floor())
                }
                () => again + " --verbose",
            }
        }
        _ => again + " --verbose",
    })
}
