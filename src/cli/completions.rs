//! `tribunal completions SHELL`: a completion script on stdout.

use super::{Cli, Failure};
use crate::exit;
use clap::CommandFactory;

#[derive(Debug, clap::Args)]
#[command(after_help = "For example, in ~/.bashrc: source <(tribunal completions bash)")]
pub(super) struct Args {
    /// The shell
    shell: clap_complete::Shell,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    // The generators would offer hidden commands too.
    let all = Cli::command();
    let shown = all.get_subcommands().filter(|command| !command.is_hide_set()).cloned();
    let mut command = clap::Command::new("tribunal").version(crate::version::VERSION).subcommands(shown);
    // A program that embeds the tester has a name of its own.
    let program = std::path::PathBuf::from(std::env::args_os().next().unwrap_or_default());
    let name = program.file_name().and_then(|name| name.to_str()).unwrap_or("tribunal");
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut command, name, &mut script);
    out!("{}", String::from_utf8_lossy(&script));
    Ok(exit::VALID)
}
