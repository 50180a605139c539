//! Programs of this machine: where they are, how they are run for a limited time, and how they
//! ended.

use rustix::process::{Pid, Signal, kill_process_group};
use std::{
    ffi::OsString,
    io::{self, Read, Write},
    os::unix::process::{CommandExt, ExitStatusExt},
    path::PathBuf,
    process::{Command, ExitStatus, Output, Stdio},
    sync::mpsc,
    time::Duration,
};

/// How long a program that only tries or removes something may take.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);
/// How many bytes a program may print on each of its streams.
const MOST_OUTPUT: u64 = 64 << 20;

/// Where programs are looked for, by us and by what we run: on the path, and where administrators'
/// programs are, which an ordinary login has not on its path.
pub fn path() -> OsString {
    let mut path = std::env::var_os("PATH").unwrap_or_default();
    let more = ["/usr/sbin", "/sbin"].map(PathBuf::from);
    let known: Vec<PathBuf> = std::env::split_paths(&path).collect();
    for folder in more.iter().filter(|folder| !known.contains(folder)) {
        if !path.is_empty() {
            path.push(":");
        }
        path.push(folder);
    }
    path
}

/// Where a program is, if it is on the path (or where administrators' programs are).
pub fn find(name: &str) -> Option<PathBuf> {
    std::env::split_paths(&path()).map(|folder| folder.join(name)).find(|p| p.is_file())
}

/// Runs a command to its end, for a limited time and amount of output; after that it is killed, with
/// what it has started.
pub fn output(command: &mut Command, limit: Duration) -> Result<Output, String> {
    output_given(command, None, limit)
}

/// [`output`] for a command that may get a text on its standard input.
pub(crate) fn output_given(
    command: &mut Command,
    input: Option<&str>,
    limit: Duration,
) -> Result<Output, String> {
    command.stdin(if input.is_some() { Stdio::piped() } else { Stdio::null() });
    // A group of its own: what a shell has started would keep the pipes open.
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
    let mut child = command.env("PATH", path()).spawn().map_err(|e| e.to_string())?;
    let group = Pid::from_raw(child.id() as i32);
    let kill = move || {
        if let Some(group) = group {
            // It may have ended in this moment.
            let _ = kill_process_group(group, Signal::KILL);
        }
    };
    let read = move |pipe: &mut dyn Read| {
        let mut bytes = Vec::new();
        if pipe.take(MOST_OUTPUT + 1).read_to_end(&mut bytes)? as u64 <= MOST_OUTPUT {
            return Ok(bytes);
        }
        kill();
        Err(io::Error::other(format!("it printed more than the limit of {} MiB", MOST_OUTPUT >> 20)))
    };
    let (mut stdout, mut stderr) = child.stdout.take().zip(child.stderr.take()).expect("they are piped");
    if let Some((mut stdin, input)) = child.stdin.take().zip(input.map(str::to_owned)) {
        // A program that does not read all of it says why by its exit.
        std::thread::spawn(move || stdin.write_all(input.as_bytes()));
    }
    let (done, ended) = mpsc::channel();
    std::thread::spawn(move || {
        let stderr = std::thread::spawn(move || read(&mut stderr));
        let (stdout, stderr, status) =
            (read(&mut stdout), stderr.join().expect("it does not panic"), child.wait());
        done.send(status.and_then(|status| Ok(Output { status, stdout: stdout?, stderr: stderr? })))
    });
    match ended.recv_timeout(limit) {
        Ok(out) => out.map_err(|e| e.to_string()),
        Err(_) => {
            kill();
            Err(format!("it did not end within {} s", limit.as_secs_f32()))
        }
    }
}

/// Runs a command and returns what it said if it failed.
pub fn quiet(command: &mut Command) -> Result<String, String> {
    let out = output(command, PATIENCE)?;
    if out.status.success() {
        return Ok(String::from_utf8_lossy(&out.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&out.stderr);
    Err(said.lines().next().unwrap_or("it failed without output").trim().to_owned())
}

/// How a process ended, in words.
pub fn ended(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("killed by signal {signal}"),
        (None, Some(code)) => format!("exit code {code}"),
        (None, None) => "ended".to_owned(),
    }
}

/// The state letter of a process: `T` for stopped.
pub fn state_letter(pid: u32) -> Option<char> {
    if cfg!(target_os = "linux") {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        return stat.rsplit_once(')')?.1.trim_start().chars().next();
    }
    let out = Command::new("ps").args(["-o", "state=", "-p", &pid.to_string()]).output().ok()?;
    String::from_utf8_lossy(&out.stdout).trim().chars().next()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_output_is_cut_off() {
        for script in ["cat /dev/zero", "cat /dev/zero >&2"] {
            let why = output(Command::new("sh").args(["-c", script]), Duration::from_secs(600)).unwrap_err();
            assert_eq!(why, "it printed more than the limit of 64 MiB");
        }
    }

    #[test]
    fn what_hangs_is_ended_with_what_it_has_started() {
        let mut hanging = Command::new("sh");
        hanging.args(["-c", "sleep 60; true"]);
        let why = output(&mut hanging, Duration::from_millis(50)).unwrap_err();
        assert_eq!(why, "it did not end within 0.05 s");
    }

    #[test]
    fn a_long_input_blocks_neither_the_output_nor_the_limit() {
        let input = "x".repeat(1 << 20);
        let out = output_given(&mut Command::new("cat"), Some(&input), Duration::from_secs(600)).unwrap();
        assert_eq!(out.stdout, input.as_bytes());
        let unread = output_given(Command::new("sleep").arg("60"), Some(&input), Duration::from_millis(50));
        assert_eq!(unread.unwrap_err(), "it did not end within 0.05 s");
    }
}
