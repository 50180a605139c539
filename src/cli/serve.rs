//! `tribunal serve`: the store in a browser, on this machine only.
//!
//! ```text
//! /                           all runs, with a filter
//! /compare?base=…&new=…       two of them
//! /run/register/2026…/…       the files of a run; its report, or how far it is
//! ```

use super::{Failure, runtime};
use crate::exit;
use crate::{
    compare::{self, Margins},
    sort::CompactSort,
};
use anyhow::Context;
use axum::{
    Router,
    body::Body,
    extract::{self, Query, Request, State},
    middleware::{self, Next},
    routing::any,
};
use http::{HeaderMap, Response, StatusCode, header};
use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde::Deserialize;
use std::{
    collections::HashMap,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio_util::io::ReaderStream;

const STYLE: &str = include_str!("../report/style.css");
/// The last lines of a run's log that are shown while the run goes on.
const LINES: usize = 30;

/// Where to look, and where to be looked at.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The directory in which runs are stored
    #[arg(long, default_value = "store", value_name = "DIR")]
    store: PathBuf,
    /// The port on 127.0.0.1; 0 picks a free one
    #[arg(long, default_value_t = 7007)]
    port: u16,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let store = args.store.canonicalize();
    let store = Arc::new(store.with_context(|| format!("there is no store at {}", args.store.display()))?);
    runtime()?.block_on(async {
        let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, args.port)).await;
        let listener = listener.with_context(|| format!("cannot listen on port {}", args.port))?;
        outln!("http://{}", listener.local_addr()?);
        tokio::select! {
            served = axum::serve(listener, router(store)) => served?,
            _ = tokio::signal::ctrl_c() => {}
        }
        Ok(exit::VALID)
    })
}

type Store = State<Arc<PathBuf>>;
type Parameters = Query<HashMap<String, String>>;

fn router(store: Arc<PathBuf>) -> Router {
    Router::new()
        .route("/", any(list))
        .route("/compare", any(comparison))
        .route("/run/{*path}", any(file))
        .fallback(async || refuse(StatusCode::NOT_FOUND, "there is no such page"))
        .layer(middleware::from_fn(local_only))
        .with_state(store)
}

async fn local_only(request: Request, next: Next) -> Response<Body> {
    if !is_local(request.headers()) {
        return refuse(StatusCode::FORBIDDEN, "only requests from this machine are served");
    }
    next.run(request).await
}

fn answer(status: StatusCode, kind: &str, body: Body) -> Response<Body> {
    let answer = Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, kind)
        .header("X-Content-Type-Options", "nosniff")
        // A report needs its own styles and scripts. What a system under test has written into it,
        // or beside it, must not ask for other runs.
        .header(
            "Content-Security-Policy",
            "default-src 'none'; style-src 'unsafe-inline'; script-src 'unsafe-inline'; form-action 'self'",
        )
        .body(body);
    answer.unwrap_or_else(|_| Response::new(Body::empty()))
}

fn refuse(status: StatusCode, why: &str) -> Response<Body> {
    answer(status, "text/plain; charset=utf-8", Body::from(why.to_owned()))
}

/// Whether the browser asked for this machine by one of its own names. A foreign name that resolves
/// to 127.0.0.1 could let its page read the store (DNS rebinding).
fn is_local(headers: &HeaderMap) -> bool {
    let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
    let name = host.rsplit_once(':').map_or(host, |(name, _)| name);
    ["localhost", "127.0.0.1"].contains(&name)
}

fn page(title: &str, refresh: bool, main: &Markup) -> Response<Body> {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                @if refresh { meta http-equiv="refresh" content="2"; }
                title { (title) " · Tribunal" }
                style { (PreEscaped(STYLE)) }
            }
            body { main { (main) } }
        }
    };
    answer(StatusCode::OK, "text/html; charset=utf-8", Body::from(page.into_string()))
}

/// What the list says of a run.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Run {
    valid: serde_json::Value,
    missed_objectives: Vec<String>,
    /// Of a comparison, in place of `valid`.
    exit_code: Option<u8>,
    /// Of a benchmark.
    curves: Vec<Curve>,
    seed: Option<u64>,
    system: String,
    load_start_ns: u64,
    load_end_ns: u64,
    #[serde(skip)]
    path: String,
    /// Whether something was written down in the last minute.
    #[serde(skip)]
    goes_on: bool,
}

#[derive(Deserialize)]
struct Curve {
    missed: bool,
}

impl Run {
    fn seed(&self) -> String {
        self.seed.map(|seed| seed.to_string()).unwrap_or_default()
    }

    fn word(&self) -> &'static str {
        let is_missed = !self.missed_objectives.is_empty() || self.curves.iter().any(|curve| curve.missed);
        match &self.valid {
            serde_json::Value::Null if self.exit_code.is_some() => match self.exit_code {
                Some(exit::VALID) => "valid",
                Some(exit::INVALID) => "invalid",
                Some(exit::MISSED) => "missed",
                _ => "unknown",
            },
            serde_json::Value::Null if self.goes_on => "running",
            serde_json::Value::Null => "ended without results",
            serde_json::Value::Bool(true) if is_missed => "missed",
            serde_json::Value::Bool(true) => "valid",
            serde_json::Value::Bool(false) => "invalid",
            _ => "unknown",
        }
    }
}

/// The results of the commands that make several runs.
const CAMPAIGNS: [&str; 4] =
    ["explore.json", crate::isolation::table::FILE, compare::summary::FILE, crate::bench::summary::FILE];

/// All runs, the newest first.
fn runs(store: &Path) -> Vec<Run> {
    let folders = |of: &Path| {
        let entries = std::fs::read_dir(of).into_iter().flatten().flatten();
        entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).collect::<Vec<_>>()
    };
    let mut all = Vec::new();
    for test in folders(store) {
        for run in folders(&test.path()) {
            let read = |name: &str| std::fs::read(run.path().join(name));
            let campaign = CAMPAIGNS.into_iter().find_map(|file| read(file).ok());
            if campaign.is_none() && !run.path().join("test.yaml").is_file() {
                continue;
            }
            let text = campaign.or_else(|| read("results.json").ok()).unwrap_or_default();
            let mut known: Run = serde_json::from_slice(&text).unwrap_or_default();
            let [test, time] = [&test, &run].map(|entry| entry.file_name().to_string_lossy().into_owned());
            known.path = format!("{test}/{time}");
            let written = run.path().join("tribunal.log").metadata().and_then(|log| log.modified());
            let age = written.ok().and_then(|at| at.elapsed().ok());
            known.goes_on = age.is_some_and(|age| age < Duration::from_secs(60));
            all.push((time, known));
        }
    }
    all.compact_sort_by(|a, b| b.0.cmp(&a.0));
    all.into_iter().map(|(_, run)| run).collect()
}

async fn list(State(store): Store, Query(asked): Parameters) -> Response<Body> {
    let filter = asked.get("q").map(String::as_str).unwrap_or_default();
    // `valid` is a part of `invalid`.
    let verdicts = ["valid", "invalid", "unknown", "missed", "running"];
    let found = |run: &&Run| {
        let text = format!("{} {} {}", run.path, run.seed(), run.system);
        let has = |word| if verdicts.contains(&word) { run.word() == word } else { text.contains(word) };
        filter.split_whitespace().all(has)
    };
    let read = tokio::task::spawn_blocking(move || runs(&store)).await;
    let runs = read.unwrap_or_default();
    let shown: Vec<&Run> = runs.iter().filter(found).take(1000).collect();
    let main = html! {
        section {
            h1 { "Runs" }
            form { input name="q" value=(filter) placeholder="invalid etcd" aria-label="filter runs by keywords"; " " button { "filter" } " " (shown.len()) " of " (runs.len()) }
            form action="/compare" {
                table.rows {
                    thead { tr { @for title in ["verdict", "run", "system", "seed", "seconds", "base", "new"] { th { (title) } } } }
                    tbody {
                        @for run in shown {
                            tr {
                                td data-title="verdict" { span class=(run.word()) { (run.word()) } }
                                td data-title="run" { a href=(format!("/run/{}/", run.path)) { (run.path) } }
                                td data-title="system" { (run.system) }
                                td data-title="seed" { (run.seed()) }
                                td data-title="seconds" { (run.load_end_ns.saturating_sub(run.load_start_ns) / 1_000_000_000) }
                                @for side in ["base", "new"] {
                                    td data-title=(side) { input type="radio" name=(side) value=(run.path) aria-label=(format!("{side}: {}", run.path)); }
                                }
                            }
                        }
                    }
                }
                button { "compare" }
            }
        }
    };
    page("runs", runs.iter().any(|run| run.word() == "running"), &main)
}

async fn comparison(State(store): Store, Query(asked): Parameters) -> Response<Body> {
    let side = |name: &str| asked.get(name).and_then(|path| inside(&store, path));
    let (Some(base), Some(new)) = (side("base"), side("new")) else {
        return refuse(StatusCode::BAD_REQUEST, "choose a run as base and another one as new");
    };
    let compared =
        tokio::task::spawn_blocking(move || compare::stored::compare([&base, &new], &Margins::default()))
            .await;
    let text = match compared {
        Ok(Ok(comparison)) => {
            return answer(
                StatusCode::OK,
                "text/html; charset=utf-8",
                Body::from(compare::page::render(&comparison)),
            );
        }
        Ok(Err(error)) => format!("{error:#}"),
        Err(error) => error.to_string(),
    };
    page(
        "compare",
        false,
        &html! { section { h1 { "Compared" } pre { (text) } p { a href="/" { "all runs" } } } },
    )
}

/// A path of the store, if it does not lead out of it.
fn inside(store: &Path, path: &str) -> Option<PathBuf> {
    let path = store.join(path.trim_start_matches('/')).canonicalize().ok()?;
    path.starts_with(store).then_some(path)
}

async fn file(
    State(store): Store,
    path: Result<extract::Path<String>, extract::rejection::PathRejection>,
) -> Response<Body> {
    let Some((found, path)) = path.ok().and_then(|path| Some((inside(&store, &path)?, path))) else {
        return refuse(StatusCode::NOT_FOUND, "there is no such file");
    };
    // Only reports are pages; all other files are text.
    let (found, kind) = match found.is_dir() {
        true if !found.join("report.html").is_file() => return going_on(&path, &found),
        true => (found.join("report.html"), "text/html; charset=utf-8"),
        false => (found, "text/plain; charset=utf-8"),
    };
    match tokio::fs::File::open(&found).await {
        // Histories may be larger than memory.
        Ok(file) => answer(StatusCode::OK, kind, Body::from_stream(ReaderStream::new(file))),
        Err(error) => refuse(StatusCode::NOT_FOUND, &error.to_string()),
    }
}

/// A run without a report: what its log says so far.
fn going_on(name: &str, folder: &Path) -> Response<Body> {
    let log = std::fs::read_to_string(folder.join("tribunal.log")).unwrap_or_default();
    let lines: Vec<&str> = log.lines().collect();
    let last = lines[lines.len().saturating_sub(LINES)..].join("\n");
    let bytes = std::fs::metadata(folder.join("history.jsonl")).map_or(0, |known| known.len());
    let main = html! {
        section {
            h1 { (name) }
            p { "There is no report yet. " (bytes / 1024) " KiB of history were recorded." }
            pre { (last) }
            p { a href="/" { "all runs" } }
        }
    };
    page(name, true, &main)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_path_leads_out_of_the_store() {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().canonicalize().unwrap();
        let store = root.join("store");
        std::fs::create_dir_all(store.join("test/run")).unwrap();
        std::fs::write(root.join("secret"), "s").unwrap();
        std::fs::write(store.join("test/run/test.yaml"), "").unwrap();
        std::os::unix::fs::symlink(root.join("secret"), store.join("test/run/link")).unwrap();
        assert!(inside(&store, "test/run/test.yaml").is_some());
        for out in ["../secret", "/../secret", "test/run/link", "test/../../secret", "/etc/passwd"] {
            assert_eq!(inside(&store, out), None, "{out}");
        }
        assert_eq!(
            runs(&store).iter().map(|run| (run.word(), &*run.path)).collect::<Vec<_>>(),
            [("ended without results", "test/run")]
        );
    }

    #[tokio::test]
    async fn every_route_has_its_status_and_checks_the_host() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let directory = tempfile::tempdir().unwrap();
        let store = directory.path().canonicalize().unwrap().join("store");
        std::fs::create_dir_all(store.join("a b")).unwrap();
        std::fs::write(store.join("a b/log"), "").unwrap();
        std::fs::write(store.join("../secret"), "").unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(axum::serve(listener, router(store.into())).into_future());
        for (path, status) in [
            ("/?q=%ff&q", 200),
            ("/compare", 400),
            ("/run/a%20b/", 200),
            ("/run/a%20b/log", 200),
            ("/run/", 404),
            ("/run/%ff", 404),
            ("/run/..%2fsecret", 404),
            ("/other", 404),
        ] {
            for (host, status) in [("localhost", status), ("other.example", 403)] {
                let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
                stream
                    .write_all(format!("GET {path} HTTP/1.0\r\nHost: {host}\r\n\r\n").as_bytes())
                    .await
                    .unwrap();
                let mut response = String::new();
                stream.read_to_string(&mut response).await.unwrap();
                assert!(
                    response.starts_with(&format!("HTTP/1.0 {status}")) && response.contains("nosniff"),
                    "{path}: {response}"
                );
            }
        }
    }

    #[test]
    fn comparisons_and_benchmarks_are_listed_with_their_verdicts() {
        let store = tempfile::tempdir().unwrap();
        for (run, file, text) in [
            ("a-compare/3", "compare.json", r#"{"exit_code": 3, "runs": []}"#),
            ("a-compare/2", "compare.json", r#"{"exit_code": 0, "runs": []}"#),
            ("a-bench/1", "bench.json", r#"{"valid": true, "seed": 1, "curves": [{"missed": true}]}"#),
        ] {
            std::fs::create_dir_all(store.path().join(run)).unwrap();
            std::fs::write(store.path().join(run).join(file), text).unwrap();
        }
        let listed =
            Vec::from_iter(runs(store.path()).iter().map(|run| format!("{} {}", run.word(), run.path)));
        assert_eq!(listed, ["missed a-compare/3", "valid a-compare/2", "missed a-bench/1"]);
    }

    #[test]
    fn other_names_of_this_machine_are_refused() {
        let asked = |host: &str| is_local(&HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]));
        assert!(asked("127.0.0.1:7007") && asked("localhost:7007") && asked("localhost"));
        assert!(!asked("evil.example:7007") && !asked("127.0.0.1.evil.example"));
    }
}
