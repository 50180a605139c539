//! `tribunal init`: writes a commented test file, with a starter system where it needs one.

mod compose;

use super::{Failure, OrArguments, batch::quoted, program};
use crate::exit;
use anyhow::{Context, Result, anyhow, bail};
use std::{
    fs,
    io::Write,
    path::{Path, PathBuf},
};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// How the tester reaches your system
    #[arg(default_value = "http")]
    kind: Kind,
    /// For compose: the Compose file [default: the one in the working directory]
    #[arg(value_name = "COMPOSE-FILE")]
    compose: Option<PathBuf>,
    /// For compose: the services that clients talk to [default: guessed]
    #[arg(long, value_delimiter = ',', value_name = "NAME")]
    service: Vec<String>,
    /// The test file to write. Starter files go beside it, and no file is overwritten
    #[arg(long, short, default_value = "tribunal.yaml", value_name = "FILE")]
    output: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum Kind {
    /// HTTP requests, with a starter service in Python
    Http,
    /// gRPC calls from a .proto file, with a bundled node as the starter service
    Grpc,
    /// A client program, with a starter client and service in Python
    Client,
    /// A storage engine in a program of its own, with SQLite as the starter
    Embedded,
    /// Several services with background jobs, with Flask, Celery, Redis and PostgreSQL as the starter
    Application,
    /// HTTP requests to the services of an existing Compose file
    Compose,
}

const SERVICE: (&str, &str) = ("starter_service.py", include_str!("init/starter_service.py"));
const CLIENT: (&str, &str) = ("starter_client.py", include_str!("init/starter_client.py"));
const PROTO: (&str, &str) = ("starter.proto", include_str!("init/starter.proto"));
const ENGINE: [(&str, &str); 2] = [
    ("sqlite_store.py", include_str!("../../examples/engines/sqlite_store.py")),
    ("embedded.py", include_str!("../../examples/engines/embedded.py")),
];
const APPLICATION: [(&str, &str); 2] = [
    ("shop.py", include_str!("../../examples/jobs/shop.py")),
    ("postgres.sh", include_str!("../../examples/jobs/postgres.sh")),
];
const WORKLOAD: &str = include_str!("init/workload.yaml");
const REQUESTS: &str = include_str!("init/requests.yaml");

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    if args.kind != Kind::Compose && (args.compose.is_some() || !args.service.is_empty()) {
        let why = "a Compose file and --service are for `init compose`; name the test file with --output";
        return Err(Failure::Arguments(anyhow!(why)));
    }
    let (text, starters) = match args.kind {
        Kind::Http => ([WORKLOAD, include_str!("init/http.yaml"), REQUESTS].concat(), &[SERVICE][..]),
        Kind::Client => ([WORKLOAD, include_str!("init/client.yaml")].concat(), &[SERVICE, CLIENT][..]),
        Kind::Grpc => (include_str!("init/grpc.yaml").replace("PROGRAM", &own_path()?), &[PROTO][..]),
        Kind::Embedded => (include_str!("../../examples/engines/sqlite.yaml").to_owned(), &ENGINE[..]),
        Kind::Application => (include_str!("../../examples/jobs/jobs.yaml").to_owned(), &APPLICATION[..]),
        Kind::Compose => (
            compose::test_file(args.compose.as_deref(), &args.service, &args.output).or_arguments()?,
            &[][..],
        ),
    };
    let name = args.output.to_string_lossy();
    let name = quoted(&if name.contains(['/', '.']) { name.into_owned() } else { format!("./{name}") });
    let commands =
        format!("{0} try {name}\n{0} run {name}\n{0} explore {name} --budget 5m --fail-fast", program());
    let text = format!("# A test for Tribunal. `tribunal schema` describes every key.\n\n{text}");
    let mut files = vec![(args.output.clone(), text.as_str())];
    for (name, text) in starters {
        let path = args.output.with_file_name(name);
        // An earlier `init` may have written it.
        if !fs::read(&path).is_ok_and(|bytes| bytes == text.as_bytes()) {
            files.push((path, text));
        }
    }
    write_new(&files).or_arguments()?;
    let first = if args.kind == Kind::Compose {
        "Change the operations and requests to those of your service, then"
    } else if args.kind == Kind::Application {
        "Install PostgreSQL and Redis, run `pip install flask 'celery[redis]' 'psycopg[binary]'`, and then"
    } else {
        "Next"
    };
    outln!("{first}:\n  {}", commands.replace('\n', "\n  "));
    Ok(exit::VALID)
}

/// This program as a YAML string: by its name if the `PATH` leads to it.
fn own_path() -> Result<String> {
    let path = std::env::current_exe().context("cannot find the path of this program")?;
    let installed = hosts::program::find("tribunal").and_then(|found| found.canonicalize().ok());
    Ok(serde_json::to_string(if installed.as_ref() == Some(&path) { Path::new("tribunal") } else { &path })?)
}

/// Writes none of the files if one exists.
fn write_new(files: &[(PathBuf, &str)]) -> Result<()> {
    if let Some((path, _)) = files.iter().find(|(path, _)| path.symlink_metadata().is_ok()) {
        bail!("{} exists, so nothing was written; choose another place with --output", path.display());
    }
    for (path, text) in files {
        let write = || {
            fs::create_dir_all(path.parent().unwrap_or(Path::new("")))?;
            fs::File::create_new(path)?.write_all(text.as_bytes())
        };
        write().with_context(|| format!("cannot write {}", path.display()))?;
        outln!("Wrote {}", path.display());
    }
    Ok(())
}
