//! Runs a program to its end, for a limited time.

use crate::program;
use std::process::Command;

/// Runs it and returns its standard output; an error shows the command, how it ended and what it
/// said.
pub(super) fn run(argv: &[String], input: Option<&str>) -> Result<String, String> {
    let shown = argv.join(" ");
    let [program, arguments @ ..] = argv else { return Err("nothing to run".to_owned()) };
    let out = program::output_given(Command::new(program).args(arguments), input, program::PATIENCE)
        .map_err(|why| format!("cannot run `{shown}`: {why}"))?;
    if !out.status.success() {
        let said = String::from_utf8_lossy(&out.stderr);
        let input = input.map(|i| format!(" given\n{i}")).unwrap_or_default();
        return Err(format!("`{shown}`{input} failed ({}): {}", out.status, said.trim()));
    }
    Ok(String::from_utf8_lossy(&out.stdout).into_owned())
}

#[cfg(test)]
mod tests {
    use super::run;

    #[test]
    fn administrators_programs_are_found() {
        let path = run(&["sh", "-c", "echo $PATH"].map(str::to_owned), None).unwrap();
        assert!(path.trim().split(':').any(|folder| folder == "/usr/sbin"), "{path}");
    }
}
