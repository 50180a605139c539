//! Calls `kubectl`, always with an explicit context and namespace.

use super::pod::Pod;
use crate::{agents::Agent, spawner};
use serde_json::Value;
use std::{
    fmt,
    process::{Child, Command, Output, Stdio},
    sync::Arc,
    time::Duration,
};
use tokio::io::AsyncWriteExt;

/// The time limit of one call.
const LIMIT: Duration = Duration::from_secs(60);

/// One namespace of one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kubectl {
    context: String,
    namespace: String,
}

impl Kubectl {
    /// Check the names with [`Kubectl::mistake`] before the first call.
    pub fn new(context: &str, namespace: &str) -> Self {
        Kubectl { context: context.to_owned(), namespace: namespace.to_owned() }
    }

    /// What is wrong with the names. `kubectl` would take an empty one for the current one.
    pub fn mistake(&self) -> Option<String> {
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if self.context.trim().is_empty() {
            Some("`context` is empty; the current context is never used implicitly".to_owned())
        } else if !(1..=63).contains(&self.namespace.len()) || !self.namespace.chars().all(plain) {
            Some(format!("`{}` is not a namespace: use lower-case letters, digits and `-`", self.namespace))
        } else {
            None
        }
    }

    /// The namespace.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The command with these arguments.
    pub fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("kubectl");
        command.arg(format!("--context={}", self.context)).arg(format!("--namespace={}", self.namespace));
        command.args(arguments);
        command
    }

    /// Runs it to its end, and returns its standard output.
    ///
    /// # Errors
    /// If it fails or takes more than a minute.
    pub async fn run(&self, arguments: &[&str], input: Option<&str>) -> Result<String, String> {
        Ok(self.run_with_warnings(arguments, input).await?.0)
    }

    /// [`Kubectl::run`], with the standard error as well.
    pub(super) async fn run_with_warnings(
        &self,
        arguments: &[&str],
        input: Option<&str>,
    ) -> Result<(String, String), String> {
        self.mistake().map_or(Ok(()), Err)?;
        let mut command = tokio::process::Command::from(self.command(arguments));
        // In its own group, so that Ctrl-C does not end a call that cleans up.
        command.process_group(0).kill_on_drop(true);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().map_err(|error| format!("cannot run `kubectl`: {error}"))?;
        let stdin = child.stdin.take();
        let write = async move {
            if let (Some(mut stdin), Some(input)) = (stdin, input) {
                // If it exits early, its standard error says why.
                let _ = stdin.write_all(input.as_bytes()).await;
            }
        };
        let what = format!("`kubectl {}` with {self}", arguments.first().unwrap_or(&""));
        let ended =
            tokio::time::timeout(LIMIT, async { tokio::join!(write, child.wait_with_output()).1 }).await;
        let ended = ended.map_err(|_| format!("{what} did not end within {LIMIT:?}"))?;
        let Output { status, stdout, stderr } = ended.map_err(|error| format!("{what}: {error}"))?;
        let [stdout, stderr] = [stdout, stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        if status.success() {
            return Ok((stdout, stderr));
        }
        // Lines of klog, such as `E0131 12:00:00 …`, repeat the error for each attempt.
        let is_log =
            |line: &&str| line.get(1..5).is_some_and(|date| date.bytes().all(|b| b.is_ascii_digit()));
        let lines: Vec<&str> = stderr.lines().filter(|line| !is_log(line)).collect();
        Err(format!("{what} failed: {}", lines.join(" ").trim()))
    }

    /// Runs a command that prints one JSON document.
    pub(super) async fn json(&self, arguments: &[&str]) -> Result<Value, String> {
        let text = self.run(arguments, None).await?;
        serde_json::from_str(&text).map_err(|error| format!("`kubectl` printed invalid JSON: {error}"))
    }

    /// The pods that match a label selector.
    ///
    /// # Errors
    /// If they cannot be listed.
    pub async fn pods(&self, selector: &str) -> Result<Vec<Pod>, String> {
        Ok(Pod::list(&self.json(&["get", "pods", "--output=json", &format!("--selector={selector}")]).await?))
    }

    /// Why this `kubectl` cannot attach to pods, if its version says so.
    pub async fn too_old_to_attach(&self) -> Option<String> {
        // A wrapper may not tell its version. The dry run of the first ephemeral container decides then.
        too_old_to_attach(&self.json(&["version", "--client", "--output=json"]).await.ok()?)
    }

    /// Connects to the agent that is the command of a running container.
    pub(super) async fn agent(&self, pod: &str, container: &str) -> Result<Arc<Agent>, String> {
        let command = self.command(&["attach", "--stdin", "--quiet", pod, "--container", container]);
        let opened = Agent::open(&format!("the agent in the pod {pod}"), command).await;
        opened.map(Arc::new).map_err(|error| format!("{error:#}"))
    }

    /// Starts a call that lasts, such as a watch.
    pub(super) async fn spawn(&self, arguments: &[&str], output: Stdio) -> Result<Background, String> {
        let mut command = self.command(arguments);
        command.stdin(Stdio::null()).stdout(output).stderr(Stdio::null());
        let child =
            spawner::spawn(command).await.map_err(|error| format!("cannot run `kubectl`: {error}"))?;
        Ok(Background(child))
    }
}

/// Before 1.32, `kubectl patch` knows only the subresources `status` and `scale`.
fn too_old_to_attach(version: &Value) -> Option<String> {
    let number =
        |key: &str| version["clientVersion"][key].as_str()?.trim_end_matches('+').parse::<u32>().ok();
    let (major, minor) = (number("major")?, number("minor")?);
    ((major, minor) < (1, 32))
        .then(|| format!("attaching needs kubectl 1.32 or later, and this is {major}.{minor}"))
}

impl fmt::Display for Kubectl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the context `{}` in the namespace `{}`", self.context, self.namespace)
    }
}

/// A `kubectl` that ends when it is dropped.
pub(super) struct Background(pub(super) Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attaching_needs_a_recent_kubectl() {
        let is_too_old = |minor: &str| {
            too_old_to_attach(&serde_json::json!({"clientVersion": {"major": "1", "minor": minor}})).is_some()
        };
        assert_eq!(
            ["9", "31", "31+", "32", "34+", ""].map(is_too_old),
            [true, true, true, false, false, false]
        );
    }

    #[tokio::test]
    async fn names_that_would_fall_back_to_the_current_ones_are_refused() {
        for (context, namespace) in [("", "test"), (" ", "test"), ("c", ""), ("c", "a/b"), ("c", "Test")] {
            let kubectl = Kubectl::new(context, namespace);
            assert_eq!(kubectl.run(&["version", "--client"], None).await, Err(kubectl.mistake().unwrap()));
        }
        assert_eq!(Kubectl::new("arn:aws:eks:eu/x", "test-1").mistake(), None);
    }
}
