//! `tribunal shard`: the pod's side of a campaign.

use super::{
    HOME, INPUTS, STORE,
    wire::{self, BEAT, EXIT, HEARTBEAT, Order, RECORD, STOP, Sender, Silence},
};
use crate::{
    exit,
    shards::{
        gather::escape_for,
        record::{self, Record},
    },
    version::{VERSION, may_be_same},
};
use anyhow::{Context, Result, bail, ensure};
use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, ErrorKind, Read, Write},
    path::Path,
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

/// Set for the command that a pod runs: the end of its standard input is then an interrupt.
pub(crate) const SUPERVISED: &str = "TRIBUNAL_SHARD";
/// How long a pod waits for the tester to come.
const UNCLAIMED: Duration = Duration::from_secs(300);
/// How long it waits for a heartbeat.
const LEASE: Duration = Duration::from_secs(30);
/// The file that is locked while the shard runs.
const CLAIM: &str = "claim";

/// The container's command. It keeps the pod alive for as long as [`serve`] runs.
pub(crate) fn hold() -> Result<()> {
    for _ in 0..UNCLAIMED.as_secs() {
        match File::open(Path::new(HOME).join(CLAIM)) {
            Ok(claim) => return Ok(claim.lock_shared()?),
            Err(_) => thread::sleep(Duration::from_secs(1)),
        }
    }
    bail!("no tester came within {UNCLAIMED:?}")
}

/// Runs the shard that standard input asks for, and sends its runs to standard output.
pub(crate) fn serve() -> Result<()> {
    let _claim = claim().context("this command is for the pods of `--pods`, and runs once in each")?;
    let silence = Silence::default();
    let mut input = BufReader::new(silence.of(io::stdin()));
    thread::spawn(move || {
        while silence.beat() < LEASE {
            thread::sleep(BEAT);
        }
        // The pod ends with this process, and the shard with the pod.
        std::process::exit(i32::from(exit::FAILED));
    });
    let mut output = Sender::new(io::stdout());
    let mut child = start(&mut input, &mut output)?;
    let mut interrupt = child.stdin.take();
    let listener = thread::spawn(move || {
        for byte in input.bytes().map_while(Result::ok) {
            interrupt.take_if(|_| byte == STOP);
        }
    });
    let mut sent = None;
    let status = loop {
        ensure!(!listener.is_finished(), "the tester is gone");
        let status = child.try_wait()?;
        send_news(&mut output, &mut sent)?;
        match status {
            Some(status) => break status,
            None => thread::sleep(BEAT),
        }
    };
    output.message(EXIT, status.code().map_or(status.to_string(), |code| code.to_string()).as_bytes())?;
    // The pod stays until the tester hangs up. Its decompressor may hold a message back until more arrives.
    while !listener.is_finished() && output.message(HEARTBEAT, b"").is_ok() {
        thread::sleep(BEAT / 10);
    }
    Ok(())
}

fn claim() -> Result<File> {
    let part = Path::new(HOME).join(CLAIM).with_extension("part");
    let file = File::create_new(&part)?;
    file.lock()?;
    fs::hard_link(part, Path::new(HOME).join(CLAIM))?;
    Ok(file)
}

fn start(input: &mut (impl BufRead + Send), output: &mut Sender<impl Write>) -> Result<Child> {
    let mut line = String::new();
    input.read_line(&mut line)?;
    // An error of the parser could quote a secret.
    let order: Order =
        serde_json::from_str(&line).ok().context("the tester is another version of Tribunal")?;
    ensure!(
        may_be_same(&order.version, VERSION),
        "the image has Tribunal {VERSION}, and the tester is {}",
        order.version
    );
    let directory = Path::new(INPUTS).join(order.directory.strip_prefix("/")?);
    fs::create_dir_all(&directory)?;
    thread::scope(|scope| {
        let unpacking = scope.spawn(|| {
            let mut archive = input.take(order.input_bytes);
            wire::receive(&mut archive, INPUTS.as_ref(), |_, _| Ok(true))?;
            anyhow::Ok(io::copy(&mut archive, &mut io::sink())?)
        });
        while !unpacking.is_finished() {
            output.message(HEARTBEAT, b"")?;
            thread::sleep(BEAT / 10);
        }
        unpacking.join().ok().context("unpacking the inputs panicked")?
    })?;
    let (command, rest) = order.arguments.split_first().context("the order has no command")?;
    let mut shard = Command::new(std::env::current_exe()?);
    shard.args([command, "--store", STORE, "--json"]).args(rest).current_dir(directory);
    shard.envs(order.environment).env(SUPERVISED, "1");
    shard.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().context("cannot start the shard")
}

/// Sends the runs that have changed since the record `sent`, and then the new record.
fn send_news(output: &mut Sender<impl Write>, sent: &mut Option<Record>) -> Result<()> {
    let text = record::files(STORE.as_ref()).first().map(fs::read).transpose()?;
    let record = text.as_deref().map(Record::parse).transpose()?;
    let (Some(text), Some(record)) = (text, record.filter(|record| sent.as_ref() != Some(record))) else {
        return Ok(output.message(HEARTBEAT, b"")?);
    };
    for (run, entry) in &record.entries {
        let is_new = sent.as_ref().is_none_or(|sent| sent.entries.get(run) != Some(entry));
        let Some(folder) = record::directory(entry, &record.header.store).filter(|_| is_new) else {
            continue;
        };
        send(output, &folder, entry.finished)?;
        if entry.finished {
            // Only frees space.
            let _ = hosts::store::remove_tree(Path::new(STORE).join(folder));
        }
    }
    let text = String::from_utf8_lossy(&text).replace(&format!(" --store {STORE} --json"), "");
    output.message(RECORD, text.replace(INPUTS, "").as_bytes())?;
    *sent = Some(record);
    Ok(())
}

/// Sends a file or a directory of the store. A search that has not finished keeps its `runs`.
fn send(output: &mut Sender<impl Write>, name: &Path, finished: bool) -> io::Result<()> {
    let path = Path::new(STORE).join(name);
    let mut attempt = || {
        let kind = fs::symlink_metadata(&path)?.file_type();
        if kind.is_dir() {
            output.file(&path, name)?;
            let inner = fs::read_dir(&path)?.flatten().map(|entry| entry.file_name());
            let mut wanted = inner.filter(|inner| finished || inner != "runs");
            return wanted.try_for_each(|inner| send(output, &name.join(inner), finished));
        }
        if !kind.is_file() {
            return Ok(());
        }
        // Test files and reports get the paths that the inputs have on the tester's machine.
        let has_paths = escape_for(&path).is_some() || path.extension().is_some_and(|end| end == "yaml");
        match (finished && has_paths).then(|| fs::read_to_string(&path)) {
            Some(Ok(text)) if text.contains(INPUTS) => fs::write(&path, text.replace(INPUTS, ""))?,
            _ => {}
        }
        output.file(&path, name)
    };
    match attempt() {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => Ok(()),
        other => other,
    }
}
