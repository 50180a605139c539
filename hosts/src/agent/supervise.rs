//! Nodes that an agent starts and watches: where the controller cannot be their parent, on hosts
//! behind ssh.

use crate::{
    process_tree::{self, ProcessTree},
    program::ended,
};
use parking_lot::Mutex;
use std::{collections::BTreeMap, os::unix::process::CommandExt, path::Path, process::Command};

/// The nodes of one agent, by their names.
#[derive(Default)]
pub(super) struct Nodes(Mutex<BTreeMap<String, ProcessTree>>);

impl Nodes {
    /// Starts one. Answers its process id.
    pub(super) fn start(
        &self,
        run: &str,
        name: &str,
        argv: &[String],
        env: Vec<(String, String)>,
        log: &Path,
    ) -> Result<u32, String> {
        let [program, arguments @ ..] = argv else { return Err("nothing to start".to_owned()) };
        if let Some(child) = self.lock().get_mut(name)
            && matches!(child.try_wait(), Ok(None))
        {
            return Ok(child.pid() as u32);
        }
        // We are the program that a host was given.
        let own = std::env::current_exe().map_err(|e| e.to_string())?;
        let mut command = if program == "tribunal" { Command::new(own) } else { Command::new(program) };
        command.args(arguments).envs(env).process_group(0);
        let log = process_tree::prepare(&mut command, run, log)?;
        let child = command.spawn().map_err(|e| format!("cannot run `{program}`: {e}"))?;
        let pid = child.id();
        self.lock().insert(name.to_owned(), ProcessTree::new(child, log));
        Ok(pid)
    }

    /// Sends a signal to the processes of one.
    pub(super) fn signal(&self, name: &str, signal: &str) -> Result<(), String> {
        let send = match signal {
            "KILL" => ProcessTree::kill,
            "TERM" => ProcessTree::terminate,
            "STOP" => ProcessTree::pause,
            "CONT" => ProcessTree::resume,
            other => return Err(format!("no agent sends the signal {other}")),
        };
        let mut nodes = self.lock();
        let child = nodes.get_mut(name).ok_or_else(|| format!("{name} was never started"))?;
        if matches!(child.try_wait(), Ok(Some(_))) {
            return Ok(());
        }
        send(child).map_err(|e| e.to_string())
    }

    /// What the operating system says of one.
    pub(super) fn state(&self, name: &str) -> (String, String) {
        let mut nodes = self.lock();
        let Some(child) = nodes.get_mut(name) else {
            return ("dead".to_owned(), "never started".to_owned());
        };
        match child.try_wait() {
            Ok(Some(status)) => ("dead".to_owned(), ended(status)),
            _ => {
                let paused = child.is_paused();
                ((if paused { "paused" } else { "running" }).to_owned(), child.pid().to_string())
            }
        }
    }

    pub(super) fn kill_all(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> parking_lot::MutexGuard<'_, BTreeMap<String, ProcessTree>> {
        self.0.lock()
    }
}
