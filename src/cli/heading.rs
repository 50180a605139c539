//! The headings under which help groups flags.

pub(super) const SYSTEM: &str = "System under test";
pub(super) const LOAD: &str = "Workload and faults";
pub(super) const CHECKING: &str = "Checking";
pub(super) const BUNDLED: &str = "Bundled cluster (paxos-kv)";
pub(super) const RUNS: &str = "Seeds and repetition";
pub(super) const OUTPUT: &str = "Output";
pub(super) const KUBERNETES: &str = "Kubernetes";
pub(super) const EVENTUAL: &str = "With --protocol eventual";
pub(super) const MAELSTROM: &str = "Maelstrom's flags";

/// In the order of the help.
const COMMON: [&str; 5] = [SYSTEM, LOAD, CHECKING, RUNS, OUTPUT];
/// These follow, and only `--help` shows them.
const SPECIAL: [&str; 4] = [BUNDLED, EVENTUAL, KUBERNETES, MAELSTROM];

/// Orders the flags of a command that starts a system by heading, and leaves the special ones out of `-h`.
pub(super) fn arrange(command: clap::Command) -> clap::Command {
    if command.get_arguments().all(|arg| arg.get_help_heading() != Some(SYSTEM)) {
        return command;
    }
    // `sim` is for the bundled cluster only.
    let kept = (command.get_name() == "sim").then_some(BUNDLED);
    COMMON.into_iter().chain(SPECIAL).fold(command, |command, heading| {
        let hidden = SPECIAL.contains(&heading) && kept != Some(heading);
        let under = command.get_arguments().filter(|arg| arg.get_help_heading() == Some(heading));
        let ids: Vec<clap::Id> = under.map(|arg| arg.get_id().clone()).collect();
        // `mut_arg` moves its flag to the end.
        ids.iter().fold(command, |command, id| {
            command.mut_arg(id, |arg| if hidden { arg.hide_short_help(true) } else { arg })
        })
    })
}
