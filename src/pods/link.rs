//! The tester's side of one shard: a `kubectl exec` that carries the order in and the runs out.

use super::{
    manifest::CONTAINER,
    wire::{self, ALIVE, BEAT, EXIT, Order, RECORD, STOP, Silence},
};
use crate::{
    exit,
    shards::{
        campaign::{Campaign, Kind},
        gather,
        record::{Record, word},
    },
};
use anyhow::{Result, anyhow, bail};
use hosts::kubernetes::Kubectl;
use std::{
    fs,
    io::{self, BufRead, BufReader, Read, Write},
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Child, Stdio},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

/// How long a pod may be silent.
const PATIENCE: Duration = Duration::from_secs(60);

/// What all shards share.
pub(crate) struct Work {
    pub(crate) campaign: Campaign,
    /// Without `--shard`.
    pub(crate) order: Order,
    pub(crate) inputs: Vec<u8>,
    /// Stop all shards at the first run that is not valid.
    pub(crate) fail_fast: bool,
    /// The store of shard K arrives in the subdirectory K.
    pub(crate) incoming: PathBuf,
    pub(crate) stop: AtomicBool,
}

/// How a shard ended.
#[derive(Debug, Default)]
pub(super) struct Delivery {
    pub(super) record: Option<Record>,
    /// Its exit code, or the signal that ended it; `None` if the connection broke first.
    pub(super) exit: Option<String>,
    /// The last error of the pod, of `kubectl` or of the transfer.
    pub(super) error: Option<String>,
    /// Whether that error is one of the request, which no repetition would cure.
    pub(super) refused: bool,
}

/// Runs a shard in a pod, and blocks until it has ended.
pub(super) fn run(kubectl: &Kubectl, pod: &str, shard: usize, work: &Work) -> Delivery {
    let mut command = kubectl.command(&["exec", "-i", pod, "-c", CONTAINER, "--", "tribunal", "shard"]);
    // Ctrl-C must not end it: the shard's last runs are still to come.
    command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    match command.spawn() {
        Ok(child) => converse(child, shard, work),
        Err(error) => {
            Delivery { error: Some(format!("cannot start kubectl: {error}")), ..Delivery::default() }
        }
    }
}

fn converse(mut child: Child, shard: usize, work: &Work) -> Delivery {
    let piped = "it is piped";
    let (input, output) = (child.stdin.take().expect(piped), child.stdout.take().expect(piped));
    let (errors, label) =
        (child.stderr.take().expect(piped), format!("shard {shard}/{}", work.campaign.shards));
    let (silence, done) = (Silence::default(), AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(|| instruct(input, shard, work, &done));
        let said = scope.spawn(|| relay(errors, &label));
        let watchdog = scope.spawn(|| {
            let mut silent = false;
            while !done.load(Relaxed) && !silent {
                thread::sleep(BEAT);
                silent = silence.beat() > PATIENCE;
            }
            // Time for the pod to see its input end.
            for _ in 0..50 {
                if matches!(child.try_wait(), Ok(None)) {
                    thread::sleep(BEAT / 10);
                }
            }
            let _ = child.kill().and_then(|()| child.wait());
            silent.then(|| format!("its pod was silent for {PATIENCE:?}"))
        });
        let mut delivery = Delivery::default();
        let mut output = silence.of(output);
        let incoming = work.incoming.join(shard.to_string());
        let note = |name: &str, text: &[u8]| delivery.note(name, text, shard, work);
        let received = fs::create_dir_all(&incoming)
            .map_err(Into::into)
            .and_then(|()| wire::receive(&mut output, &incoming, note));
        done.store(true, Relaxed);
        let (silent, said) = (watchdog.join().ok().flatten(), said.join().ok().flatten());
        let broken = received.err().map(|error| format!("{error:#}"));
        delivery.error = if delivery.refused { broken } else { silent.or(said).or(broken) };
        delivery.refused |= delivery.exit == Some(exit::BAD_ARGUMENTS.to_string());
        delivery
    })
}

/// Sends the order, the inputs and then heartbeats.
fn instruct(mut input: impl Write, shard: usize, work: &Work, done: &AtomicBool) -> io::Result<()> {
    let mut order = work.order.clone();
    order.arguments.insert(1, format!("--shard={shard}/{}", work.campaign.shards));
    input.write_all((serde_json::to_string(&order)? + "\n").as_bytes())?;
    input.write_all(&work.inputs)?;
    while !done.load(Relaxed) {
        input.write_all(&[if work.stop.load(Relaxed) { STOP } else { ALIVE }])?;
        thread::sleep(BEAT);
    }
    Ok(())
}

/// Prints the pod's standard error, and returns the first line of its last error.
fn relay(errors: impl Read, label: &str) -> Option<String> {
    let mut last = None;
    for line in BufReader::new(errors).split(b'\n').map_while(Result::ok) {
        let line = String::from_utf8_lossy(&line).replace(super::INPUTS, "");
        if !line.trim().is_empty() && !line.contains("results so far: ") {
            errln!("{label}: {line}");
        }
        if line.to_lowercase().starts_with("error") {
            last = Some(line.trim_start_matches("error: ").to_owned());
        }
    }
    last
}

impl Delivery {
    /// Takes in a message, and returns whether more will come.
    fn note(&mut self, name: &str, text: &[u8], shard: usize, work: &Work) -> Result<bool> {
        if name == EXIT {
            self.exit = Some(String::from_utf8_lossy(text).into_owned());
        } else if name == RECORD {
            let record =
                Record::parse(text).map_err(|error| anyhow!("its record is unreadable: {error:#}"))?;
            let other = (record.header.shard != shard).then(|| "it is another shard".to_owned());
            if let Some(how) = other.or_else(|| work.campaign.differs_in_outline(&record.header.campaign)) {
                self.refused = true;
                bail!("the tester and the program in the image plan different campaigns: {how}");
            }
            let is_new = |run| {
                self.record.as_ref().and_then(|old| old.entries.get(run)).is_none_or(|old| !old.finished)
            };
            for (_, entry) in record.entries.iter().filter(|(run, entry)| entry.finished && is_new(*run)) {
                let (test, verdict) = (&work.campaign.tests[entry.cell], word(entry.exit_code));
                errln!("shard {shard}/{}: {test} seed {}: {verdict}", work.campaign.shards, entry.seed);
                let ends_all = match work.campaign.command {
                    Kind::Run => entry.exit_code != exit::VALID,
                    Kind::Explore => entry.exit_code == exit::INVALID,
                };
                work.stop.fetch_or(work.fail_fast && ends_all, Relaxed);
            }
            // If the tester is killed, `merge` can still read what has arrived.
            gather::keep(self.record.insert(record), &work.incoming.join(shard.to_string()))?;
        }
        Ok(self.exit.is_none())
    }
}
