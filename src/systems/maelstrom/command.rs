//! From `--bin` to the shell command that runs a node.

use crate::shell::quoted;
use std::{
    fs::File,
    io::{BufRead, BufReader, Read},
    os::unix::fs::PermissionsExt,
    path::Path,
};

/// The command for `bin`, which is a file, as for Maelstrom, or a command line. A file in the working
/// directory takes precedence over a program on the `PATH`.
///
/// # Errors
/// The program does not exist or cannot be run.
pub(crate) fn resolve(bin: &str) -> Result<String, String> {
    let bin = bin.trim();
    let split = bin.split_once(char::is_whitespace).filter(|_| !Path::new(bin).is_file());
    let (program, arguments) = split.unwrap_or((bin, ""));
    if program.is_empty() {
        return Err("a Maelstrom node needs `--bin`: its file or its command".to_owned());
    }
    let file = Path::new(".").join(program);
    let Some(metadata) = file.metadata().ok().filter(|metadata| metadata.is_file()) else {
        let for_the_shell = program.contains(['$', '~', '\'', '"', '`', '\\', '*']);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let exists =
            for_the_shell || std::env::split_paths(&path).any(|directory| directory.join(program).is_file());
        return exists
            .then(|| bin.to_owned())
            .ok_or_else(|| format!("`--bin`: there is no file or program `{program}`"));
    };
    let command = format!("{} {arguments}", quoted(&file.to_string_lossy()));
    if metadata.permissions().mode() & 0o111 != 0 {
        return Ok(command);
    }
    let first_line =
        File::open(&file).ok().and_then(|file| BufReader::new(file.take(256)).lines().next()?.ok());
    match first_line.as_deref().and_then(|line| line.strip_prefix("#!")) {
        Some(interpreter) => Ok(format!("{interpreter} {command}")),
        None => Err(format!(
            "`--bin`: {program} is not executable; use `chmod +x`, or put its interpreter before it"
        )),
    }
}
