//! Runs the commands of a test file on this machine: probes, set-up and faults.

use crate::{program, spawner};
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group};
use std::{
    io::{self, Write},
    os::{fd::OwnedFd, unix::process::CommandExt},
    process::{Child, ChildStdin, Command, ExitStatus, Stdio},
    sync::Arc,
    time::Duration,
};
use tokio::{io::AsyncReadExt, net::unix::pipe::Receiver, task::JoinHandle, time};

/// The most bytes kept of each output stream.
const LONGEST: usize = 64 << 10;
/// How long to wait for the end of the output after the exit. A daemon that the command has started
/// may keep the pipes open.
const DRAIN: Duration = Duration::from_millis(200);

/// What a command did.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Finished {
    /// How it ended.
    pub status: ExitStatus,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
    /// Whether `stdout` is all that it printed. Only the last 64 KiB are kept, and a process that it has left
    /// running may still print more.
    pub has_whole_stdout: bool,
}

impl Finished {
    /// How it ended, with the last lines of its output.
    pub fn summary(&self) -> String {
        let (stdout, stderr) =
            (crate::secrets::mask_output(&self.stdout), crate::secrets::mask_output(&self.stderr));
        let lines: Vec<&str> =
            stdout.lines().chain(stderr.lines()).map(str::trim).filter(|l| !l.is_empty()).collect();
        let end: String = lines[lines.len().saturating_sub(3)..].join(" | ").chars().take(400).collect();
        let ended = program::ended(self.status);
        if end.is_empty() { ended } else { format!("{ended}: {end}") }
    }
}

/// Runs a command to its end. If `limit` passes or the future is dropped first, its process group is
/// killed. What it leaves running in the background after it has exited is left alone.
///
/// # Errors
/// If it cannot be started, or times out.
pub async fn run(mut command: Command, limit: Duration) -> Result<Finished, String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let failed = |error: io::Error| format!("cannot run `{name}`: {error}");
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = spawner::spawn(command).await.map_err(failed)?;
    let (out, err) = (child.stdout.take().map(OwnedFd::from), child.stderr.take().map(OwnedFd::from));
    let mut running = Running(Some(child));
    let (out, err) = (Capture::start(out).map_err(failed)?, Capture::start(err).map_err(failed)?);
    let exited = time::timeout(limit, running.wait()).await;
    let status = exited.map_err(|_| format!("`{name}` did not end within {limit:?}"))?.map_err(failed)?;
    let ((stdout, has_whole_stdout), (stderr, _)) = tokio::join!(out.finish(), err.finish());
    Ok(Finished { status, stdout, stderr, has_whole_stdout })
}

/// A child that has not been reaped.
struct Running(Option<Child>);

impl Running {
    async fn wait(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.0.as_mut().map(Child::try_wait).transpose()?.flatten() {
                self.0 = None;
                return Ok(status);
            }
            time::sleep(Duration::from_millis(5)).await;
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
            std::thread::spawn(move || child.wait());
        }
    }
}

/// The last bytes of a pipe, which is read until it closes. The reader returns whether it has kept all.
struct Capture(Arc<Mutex<Vec<u8>>>, JoinHandle<bool>);

impl Capture {
    fn start(pipe: Option<OwnedFd>) -> io::Result<Capture> {
        let mut pipe = Receiver::from_owned_fd(pipe.expect("it is piped"))?;
        let kept = Arc::new(Mutex::new(Vec::new()));
        let bytes = kept.clone();
        let reader = tokio::spawn(async move {
            let (mut buffer, mut is_whole) = (vec![0; 8192], true);
            while let Ok(read @ 1..) = pipe.read(&mut buffer).await {
                let mut bytes = bytes.lock();
                bytes.extend(&buffer[..read]);
                let excess = bytes.len().saturating_sub(LONGEST);
                bytes.drain(..excess);
                is_whole &= excess == 0;
            }
            is_whole
        });
        Ok(Capture(kept, reader))
    }

    async fn finish(self) -> (String, bool) {
        let is_whole = matches!(time::timeout(DRAIN, self.1).await, Ok(Ok(true)));
        (String::from_utf8_lossy(&self.0.lock()).into_owned(), is_whole)
    }
}

/// A command that runs when this value is dropped or this process ends, even by SIGKILL, unless it is
/// cancelled first.
#[derive(Debug)]
pub struct OnExit(ChildStdin);

/// Waits for a line. If its input closes first, it runs its arguments, for a limited time where
/// timeout(1) exists.
const WATCHDOG: &str = r#"trap '' HUP INT TERM
read -r _ && exit
trap - TERM
command -v timeout >/dev/null && exec timeout -s KILL "$0" "$@"
exec "$@""#;

impl OnExit {
    /// Starts the process that waits.
    ///
    /// # Errors
    /// If there is no shell.
    pub fn new(command: &Command, limit: Duration) -> io::Result<OnExit> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", WATCHDOG, &limit.as_secs().max(1).to_string()]);
        shell.arg(command.get_program()).args(command.get_args());
        shell.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let mut child = shell.spawn()?;
        let input = child.stdin.take().expect("it is piped");
        std::thread::spawn(move || child.wait());
        Ok(OnExit(input))
    }

    /// The command will not run.
    pub fn cancel(mut self) {
        let _ = self.0.write_all(b"\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    fn shell(script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        command
    }

    #[tokio::test]
    async fn output_and_exit_code_are_returned() {
        let finished = run(shell("echo out; echo err >&2; exit 3"), LIMIT).await.unwrap();
        assert_eq!(finished.summary(), "exit code 3: out | err");
        let error = run(Command::new("/nonexistent"), LIMIT).await.unwrap_err();
        assert!(error.starts_with("cannot run `/nonexistent`"), "{error}");
    }

    #[tokio::test]
    async fn a_command_that_hangs_times_out() {
        let error = run(shell("sleep 60; true"), Duration::from_millis(50)).await.unwrap_err();
        assert_eq!(error, "`sh` did not end within 50ms");
    }

    #[tokio::test]
    async fn a_background_process_does_not_hold_up_its_command() {
        let finished = run(shell("sleep 60 & echo $!"), LIMIT).await.unwrap();
        let daemon = Pid::from_raw(finished.stdout.trim().parse().unwrap()).unwrap();
        rustix::process::kill_process(daemon, Signal::KILL).expect("it was left running");
    }
}
