//! The Docker engine, through its command line: every command can be typed by a person.
//!
//! Nothing waits for an engine for ever: one that hangs, or is far away and gone, is an error like
//! any other.

use std::{process::Stdio, time::Duration};
use tokio::{io::AsyncWriteExt, process::Command};

/// How long the engine may take for a command.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// How long it may take for a command that may have to fetch an image first.
const FETCHING: Duration = Duration::from_secs(600);
/// How long building an image from this program may take, and whatever a compose file wants built
/// or fetched.
pub const BUILDING: Duration = Duration::from_secs(900);

/// Runs `docker …` and returns its standard output without the end of the line; an error shows the
/// command and what it said.
pub async fn docker<S: AsRef<str>>(arguments: &[S]) -> Result<String, String> {
    let arguments: Vec<&str> = arguments.iter().map(AsRef::as_ref).collect();
    printed(&arguments, &docker_output(&arguments, None).await?)
}

/// Runs `docker …` within `limit` or the usual time, whatever its exit code.
pub(super) async fn docker_output(
    arguments: &[&str],
    limit: Option<Duration>,
) -> Result<std::process::Output, String> {
    let mut command = Command::new("docker");
    command.args(arguments);
    let fetches = matches!(arguments.first(), Some(&("create" | "run" | "pull")));
    output(command, &shown(arguments), limit.unwrap_or(if fetches { FETCHING } else { PATIENCE })).await
}

/// The standard output of a command that has succeeded.
pub(super) fn printed(arguments: &[&str], out: &std::process::Output) -> Result<String, String> {
    if !out.status.success() {
        let said = String::from_utf8_lossy(&out.stderr);
        // What follows the first line is how to use it.
        return Err(format!(
            "`{}` failed: {}",
            shown(arguments),
            said.trim().lines().next().unwrap_or_default()
        ));
    }
    Ok(String::from_utf8_lossy(&out.stdout).trim_end().to_owned())
}

/// A command for a message. A node's variables and arguments are left out, since they may be secrets.
fn shown(arguments: &[&str]) -> String {
    match arguments {
        ["create", "--name", name, ..] => format!("docker create --name {name} …"),
        ["exec", ..] => "docker exec …".to_owned(),
        _ => format!("docker {}", arguments.join(" ")),
    }
}

/// Runs a command that speaks to the engine and returns what it said, within a limit; after that it
/// is ended.
pub(super) async fn output(
    command: Command,
    shown: &str,
    limit: Duration,
) -> Result<std::process::Output, String> {
    output_given(command, None, shown, limit).await
}

/// [`output`] with a text on standard input.
pub(super) async fn output_given(
    mut command: Command,
    input: Option<&str>,
    shown: &str,
    limit: Duration,
) -> Result<std::process::Output, String> {
    // Not of our process group: a Ctrl-C must not end what is needed to heal.
    command
        .stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() })
        .process_group(0)
        .kill_on_drop(true);
    let run = async {
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        let pipe = child.stdin.take().zip(input);
        let write = async {
            if let Some((mut pipe, input)) = pipe {
                // A command that reads less reports why.
                let _ = pipe.write_all(input.as_bytes()).await;
            }
        };
        tokio::join!(write, child.wait_with_output()).1
    };
    match tokio::time::timeout(limit, run).await {
        Ok(out) => out.map_err(|e| format!("cannot run `{shown}`: {e}")),
        Err(_) => Err(format!(
            "`{shown}` did not end within {} s: the engine does not respond; see `docker version` and DOCKER_HOST",
            limit.as_secs()
        )),
    }
}

/// Whether an engine answers, asked on a thread that may wait.
pub async fn answers() -> Result<(), String> {
    let asked = tokio::task::spawn_blocking(crate::machine::docker).await;
    asked.unwrap_or_else(|e| Err(format!("the Docker engine could not be queried: {e}")))
}

/// Whether Docker or Podman refused to create a network because its subnet is in use.
pub(super) fn subnet_is_taken(error: &str) -> bool {
    error.contains("overlap") || error.contains("is already used")
}

/// Whether the output of `docker info --format '{{json .}}'` is that of a rootless Docker or Podman.
pub(crate) fn is_rootless(info: &[u8]) -> bool {
    let info: serde_json::Value = serde_json::from_slice(info).unwrap_or_default();
    let mut options = info["SecurityOptions"].as_array().into_iter().flatten();
    options.any(|option| option == "name=rootless") || info["host"]["security"]["rootless"] == true
}

/// Whether this machine has no route to the engine's containers, which are in a virtual machine or a user namespace.
pub(super) async fn is_out_of_reach() -> Result<bool, String> {
    let info = docker(&["info", "--format", "{{json .}}"]).await?;
    let is_desktop = serde_json::from_str(&info)
        .is_ok_and(|info: serde_json::Value| info["OperatingSystem"] == "Docker Desktop");
    Ok(!cfg!(target_os = "linux") || is_desktop || is_rootless(info.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hung_engine_is_given_up() {
        let mut command = Command::new("sleep");
        command.arg("60");
        let why = output(command, "docker ps", Duration::from_millis(50)).await.unwrap_err();
        assert!(why.contains("`docker ps` did not end within"), "{why}");
    }

    #[test]
    fn docker_and_podman_are_both_understood() {
        assert!(subnet_is_taken("Pool overlaps with other one on this address space"));
        assert!(subnet_is_taken("subnet 10.214.0.0/24 is already used on the host or by another config"));
        assert!(!subnet_is_taken("permission denied"));
        assert!(is_rootless(br#"{"SecurityOptions": ["name=cgroupns", "name=rootless"]}"#));
        assert!(is_rootless(br#"{"host": {"security": {"rootless": true}}}"#));
        assert!(!is_rootless(br#"{"SecurityOptions": ["name=cgroupns"]}"#));
    }
}
