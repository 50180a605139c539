//! The reference page of commands and flags.

use super::{code, table};
use crate::cli::{Cli, EXIT_CODES};
use clap::{Arg, Command, CommandFactory, builder::StyledStr};

const SPELLINGS: &str = "Commands accept each other's names for the same idea. For example, `--nemesis`, `--plan`, `--faults` and\n\
    `--fault` all choose faults, and a command with `--budget` takes `--time-limit` as the same total. The value is\n\
    always that of the command's own flag, so `explore --nemesis` takes kinds of faults and not a plan file.";

pub(super) fn page() -> String {
    let mut root = Cli::command().disable_help_subcommand(true);
    root.build();
    let index = visible(&root)
        .map(|command| [format!("[{0}](#tribunal-{0})", command.get_name()), text(command.get_about())]);
    let run = root.find_subcommand("run").unwrap();
    let sections: String = visible(&root).map(|command| section(command, run)).collect();
    format!(
        "# Command line\n\n{}\n\n{EXIT_CODES}\n\n{SPELLINGS}\n\n{sections}",
        table(["Command", "Description"], index)
    )
}

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|command| !command.is_hide_set())
}

fn text(help: Option<&StyledStr>) -> String {
    help.map(ToString::to_string).unwrap_or_default()
}

/// Flags that `run` describes in the same words are only named.
fn section(command: &Command, run: &Command) -> String {
    let mut usage = command.clone().render_usage().to_string();
    usage.extend(command.get_visible_aliases().map(|alias| format!("\nAlias: {alias}")));
    usage.extend(command.get_after_help().map(|help| format!("\n\n{help}")));
    let name = command.get_bin_name().unwrap();
    // The index describes the commands of the first level.
    let is_nested = name.split(' ').count() > 2;
    let about = if is_nested { format!("{}.\n\n", text(command.get_about())) } else { String::new() };
    let mut out = format!("## {name}\n\n{about}```text\n{usage}\n```\n\n");
    let mut arguments: Vec<&Arg> =
        command.get_arguments().filter(|arg| !arg.is_hide_set() && arg.get_id() != "help").collect();
    let of_run = Vec::from_iter(run.get_arguments().filter(|arg| !arg.is_hide_set()).map(row));
    let is_shared = |arg: &Arg| arg.get_long().is_some() && of_run.contains(&row(arg));
    let shared = arguments.extract_if(.., |arg| !std::ptr::eq(command, run) && is_shared(arg));
    let shared = code(shared.map(|arg| format!("--{}", arg.get_long().unwrap())));
    let mut groups = Vec::new();
    while let Some(heading) = arguments.first().copied().map(Arg::get_help_heading) {
        let rows = arguments.extract_if(.., |arg| arg.get_help_heading() == heading).map(row);
        groups.push((heading, Vec::from_iter(rows)));
    }
    // Only `run` has enough flags for a table under each heading.
    if !std::ptr::eq(command, run) && !groups.is_empty() {
        groups = vec![(None, groups.into_iter().flat_map(|(_, rows)| rows).collect())];
    }
    for (heading, rows) in groups {
        out += &(table([heading.unwrap_or("Argument"), "Description"], rows) + "\n\n");
    }
    if !shared.is_empty() {
        out += &format!("These flags work as for [`run`](#tribunal-run): {shared}.\n\n");
    }
    out.extend(visible(command).map(|command| section(command, run)));
    out
}

fn row(arg: &Arg) -> [String; 2] {
    let mut names = vec![arg.to_string()];
    names.extend(arg.get_short().map(|short| format!("-{short}")));
    names.extend(arg.get_visible_aliases().into_iter().flatten().map(|alias| format!("--{alias}")));
    let mut help = text(arg.get_long_help().or(arg.get_help()));
    let values = code(
        arg.get_possible_values().iter().filter(|value| !value.is_hide_set()).map(|value| value.get_name()),
    );
    let defaults = code(arg.get_default_values().iter().map(|value| value.to_string_lossy()));
    for (label, list) in [("values", values), ("default", defaults)] {
        if arg.get_action().takes_values() && !list.is_empty() {
            help += &format!(" [{label}: {list}]");
        }
    }
    [code(names), help]
}
