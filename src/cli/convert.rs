//! `tribunal convert IN OUT`: a stored history in another format.
//!
//! ```console
//! $ tribunal convert history.edn history.jsonl      Jepsen's, to our own
//! $ tribunal convert store/latest history.edn       a run of ours, to Jepsen's
//! ```
//!
//! Judges nothing: a history that is malformed as a whole is converted too.

use super::{Failure, OrArguments, check::input::Input};
use crate::exit;
use anyhow::{Context, anyhow, bail};
use checkers::{
    History,
    formats::{self, Format, Options},
};
use std::{
    fs::File,
    io::{BufWriter, Write},
    path::{Path, PathBuf},
};

/// What to convert, and into what.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// A history or a run's directory, as for `check`, or `-` for standard input
    input: PathBuf,
    /// The file to write, or `-` for standard output
    output: PathBuf,
    /// The format to write: jsonl, edn or json [default: the extension of OUTPUT]
    #[arg(long)]
    to: Option<String>,
    /// Whether the values of an edn or json history are key-value pairs [default: detected]
    #[arg(long)]
    keyed: Option<bool>,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let format = target(&args).or_arguments()?;
    let options = Options { keyed: args.keyed, ..Options::default() };
    let loaded = Input::locate(&args.input).and_then(|input| input.load(&options)).or_arguments()?;
    if let Some(why) = &loaded.incomplete {
        errln!("note: {why}");
    }
    if let Some(initial) = &loaded.initial {
        errln!("note: missing keys read as {initial}; check the result with --initial '{initial}'");
    }
    let (history, from) = (loaded.history, loaded.format);
    match write(&args.output, &history, format) {
        // The reader has had enough.
        Err(error) if is_closed_pipe(&error) => return Ok(exit::VALID),
        written => written?,
    }
    errln!("{} events converted from {from} to {format}", history.events.len());
    Ok(exit::VALID)
}

fn is_closed_pipe(error: &anyhow::Error) -> bool {
    let causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    causes.into_iter().any(|cause| cause.kind() == std::io::ErrorKind::BrokenPipe)
}

/// The format to write.
fn target(args: &Args) -> anyhow::Result<Format> {
    if let Some(name) = &args.to {
        return name.parse().map_err(|error| anyhow!("--to: {error}"));
    }
    let extension = args.output.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
    match extension.parse() {
        Ok(format) => Ok(format),
        Err(_) => bail!(
            "{}: its name does not say in which format to write; end it in .jsonl, .edn or .json, or use --to",
            args.output.display()
        ),
    }
}

/// Writes a file as a whole or not at all; pipes and devices as they come.
fn write(path: &Path, history: &History, format: Format) -> anyhow::Result<()> {
    let context = || format!("cannot write {}", path.display());
    if path.as_os_str() == "-" {
        return fill(std::io::stdout().lock(), history, format).with_context(context);
    }
    if path.exists() && !path.is_file() {
        return fill(File::create(path).with_context(context)?, history, format).with_context(context);
    }
    let mut name = path.as_os_str().to_owned();
    name.push(format!(".{}.part", std::process::id()));
    let part = PathBuf::from(name);
    let file = File::create_new(&part).with_context(context)?;
    let written = fill(file, history, format).and_then(|()| Ok(std::fs::rename(&part, path)?));
    if written.is_err() {
        // What was written so far is of no use; that it cannot be removed is the smaller trouble.
        let _ = std::fs::remove_file(&part);
    }
    written.with_context(context)
}

fn fill<W: Write>(w: W, history: &History, format: Format) -> anyhow::Result<()> {
    let mut w = BufWriter::with_capacity(1 << 18, w);
    formats::write(&mut w, history, format)?;
    Ok(w.flush()?)
}
