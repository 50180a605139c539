//! Masks what nodes have written if the tester ends before it has done so itself, as it does at SIGKILL.
//!
//! The watchdog is this program, started once more. It learns the secrets and the folders from its standard input, and
//! masks the folders that are still watched when that closes. Until then it masks their logs as they grow.

use super::{SECRETS, TOKENS, growing_logs::GrowingLogs};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::{
    fs::{File, TryLockError},
    io::{self, BufRead, Write},
    os::unix::{ffi::OsStrExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{ChildStdin, Command, Stdio},
    sync::OnceLock,
    time::Duration,
};

/// The environment variable that makes this program the watchdog.
const MARK: &str = "TRIBUNAL_WATCHDOG";
/// While a node that has outlived the tester keeps a log open, it is masked so many times, after ever longer pauses.
const ROUNDS: u32 = 60;
const PAUSE: Duration = Duration::from_millis(200);
/// How often growing logs are masked.
const FOLLOW_EVERY: Duration = Duration::from_millis(100);

static INPUT: OnceLock<Mutex<Option<ChildStdin>>> = OnceLock::new();

#[derive(Serialize, Deserialize)]
pub(super) enum Order {
    Secret(String),
    Token(String),
    /// With the bytes of a path.
    Watch(Vec<u8>),
    Release(Vec<u8>),
}

/// Has no effect until a folder is watched. The watchdog then gets all that is known.
pub(super) fn tell(order: &Order) {
    if let Some(input) = INPUT.get() {
        send(&mut input.lock(), order);
    }
}

fn send(input: &mut Option<ChildStdin>, order: &Order) {
    let line = serde_json::to_string(order).expect("an order is plain data") + "\n";
    if let Some(Err(error)) = input.as_mut().map(|input| input.write_all(line.as_bytes())) {
        *input = None;
        warn(&error);
    }
}

fn warn(error: &io::Error) {
    errln!("warning: if this process is killed, the nodes' logs may keep secrets: {error}");
}

fn start() -> io::Result<Option<ChildStdin>> {
    // On Linux this still names the program after a build has replaced its file.
    let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
    let mut command = Command::new(program);
    command.arg0("tribunal-watchdog").env(MARK, "1").current_dir("/");
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    // A signal to the tester's process group must not reach it.
    let mut child = command.process_group(0).spawn()?;
    let input = child.stdin.take();
    std::thread::spawn(move || child.wait());
    Ok(input)
}

/// While it exists, a folder of a [`crate::store::Store`] is masked if this process ends.
#[derive(Debug)]
pub struct Watch(Vec<u8>);

impl Watch {
    /// `folder` must be absolute.
    pub fn new(folder: &Path) -> Watch {
        let mut is_first = false;
        INPUT.get_or_init(|| {
            is_first = true;
            Mutex::new(start().inspect_err(warn).ok().flatten())
        });
        if is_first {
            let (secrets, tokens) = (SECRETS.read().secrets().to_vec(), TOKENS.read().all());
            let known = secrets.into_iter().map(Order::Secret).chain(tokens.into_iter().map(Order::Token));
            known.for_each(|order| tell(&order));
        }
        let folder = folder.as_os_str().as_bytes().to_vec();
        tell(&Order::Watch(folder.clone()));
        Watch(folder)
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        tell(&Order::Release(std::mem::take(&mut self.0)));
    }
}

/// Opens a log for another program. The lock that comes with it tells the watchdog when the last writer is gone.
pub fn open_log(path: &Path) -> io::Result<File> {
    let log = File::options().create(true).append(true).open(path)?;
    // Without locks, the watchdog only loses its reason to wait.
    let _ = log.try_lock_shared();
    Ok(log)
}

fn has_writer(folder: &Path) -> bool {
    let entries = walkdir::WalkDir::new(folder).max_depth(3).into_iter().flatten();
    let mut logs =
        entries.filter(|it| it.file_type().is_file() && it.path().extension().is_some_and(|it| it == "log"));
    logs.any(|log| {
        File::open(log.path()).is_ok_and(|log| matches!(log.try_lock(), Err(TryLockError::WouldBlock)))
    })
}

/// Serves as the watchdog and ends the process, if it was started to be one. Call it before `main`, which may be a user's.
pub fn serve_if_asked() {
    if std::env::var_os(MARK).is_none() {
        return;
    }
    static FOLDERS: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());
    std::thread::spawn(|| {
        let mut logs = GrowingLogs::default();
        loop {
            std::thread::sleep(FOLLOW_EVERY);
            let folders = FOLDERS.lock().clone();
            logs.mask(&folders);
        }
    });
    let path = |bytes: &[u8]| PathBuf::from(std::ffi::OsStr::from_bytes(bytes));
    for line in io::stdin().lock().lines().map_while(Result::ok) {
        match serde_json::from_str(&line) {
            Ok(Order::Secret(secret)) => super::add(secret),
            Ok(Order::Token(token)) => super::add_token(&token),
            Ok(Order::Watch(folder)) => FOLDERS.lock().push(path(&folder)),
            Ok(Order::Release(folder)) => {
                let mut folders = FOLDERS.lock();
                if let Some(at) = folders.iter().position(|it| *it == path(&folder)) {
                    folders.swap_remove(at);
                }
            }
            // The tester was killed within a line.
            Err(_) => {}
        }
    }
    let mut folders = std::mem::take(&mut *FOLDERS.lock());
    for round in 0..ROUNDS {
        if folders.is_empty() {
            break;
        }
        std::thread::sleep(PAUSE * round);
        folders.retain(|folder| {
            // Some writers, such as `docker logs`, hold no lock and end a moment later.
            let is_written = has_writer(folder) || round == 0;
            crate::store::scrub(folder);
            is_written
        });
    }
    std::process::exit(0);
}
