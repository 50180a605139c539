//! Runs tests whose nodes start from a crash image: a stored one for `recover-from`, or one in memory.

use super::{Options, blueprint, defendant, open_store, trial};
use crate::{
    adapter::{Adapter, guarded::Guarded, hooks::ManualStart},
    analysis::judge::{self, Results},
    exit::Refused,
    report,
    runner::{
        doubt::{Cause, Doubt},
        image::{CrashImage, ImageRun, Task},
        journal::{self, Book, Kept},
        logs,
        notes::Notes,
        options::{RunOptions, Waits},
        progress::Progress,
        run::{self, Trial},
    },
    scenario::{
        Environment, Test,
        plan::RunPlan,
        system::{Prepared, RunContext},
    },
};
use anyhow::{Context, Result, bail};
use checkers::{Header, History};
use hosts::{Blueprint, images::Site, store::Store};
use std::{fs, path::Path, sync::Arc, time::SystemTime};

const HISTORY: &str = "history.jsonl";

/// Milliseconds since 1970.
pub(crate) fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64)
}

/// Reads the image of `recover-from`, and checks that it fits the test.
pub(crate) fn read(plan: &RunPlan) -> Result<Option<CrashImage>, Refused> {
    let test = &plan.scenario;
    test.recover_from.as_deref().map(|directory| read_from(directory, test)).transpose().map_err(refused)
}

/// [`read`], and claims the image's directory and ports if it needs them and has no `site`.
pub(super) fn load(plan: &RunPlan, site: Option<Arc<Site>>) -> Result<Option<ImageRun>, Refused> {
    read(plan)?.map(|image| claim(image, &plan.scenario, site)).transpose().map_err(refused)
}

fn refused(error: anyhow::Error) -> Refused {
    Refused(format!("`recover-from`: {error:#}"))
}

fn read_from(directory: &Path, test: &Test) -> Result<CrashImage> {
    let image = CrashImage::load(directory)?;
    let manifest = &image.manifest;
    if manifest.nodes != test.node_names() || manifest.workload != test.workload.name {
        let (workload, nodes) = (&manifest.workload, manifest.nodes.join(", "));
        bail!(
            "the image was recorded with the workload {workload} on {nodes}, and the test must have the same"
        );
    }
    if manifest.is_masked {
        bail!("secrets in the image's files were overwritten, so a failure to recover would prove nothing");
    }
    Ok(image)
}

fn claim(image: CrashImage, test: &Test, site: Option<Arc<Site>>) -> Result<ImageRun> {
    let manifest = &image.manifest;
    let site = match (site, &manifest.site) {
        (None, Some(site)) => Some(Arc::new(
            Site::create(&site.directory, &site.ports)
                .context("the system recovers only with the directory and the ports that it had")?,
        )),
        (given, _) => given,
    };
    let leases_ns = manifest.lease_time(test, now_ms()).as_nanos() as u64;
    Ok(ImageRun { image: Arc::new(image), site, is_in_place: false, task: Task::Check { leases_ns } })
}

/// The run as the system is told of it: the recorded one.
pub(super) fn context(run: &ImageRun, own: RunContext) -> RunContext {
    RunContext { name: run.image.manifest.run.clone(), seed: run.image.manifest.seed, ..own }
}

/// Puts the image's files where the nodes will find them.
pub(super) async fn place(run: &ImageRun, around: Blueprint) -> Result<Blueprint> {
    let (owned, data) = (run.clone(), around.store.file("data"));
    let write = move || match &owned.site {
        Some(_) if owned.is_in_place => Ok(()),
        Some(site) => site.load(&owned.image.files),
        None => owned.image.files.write(&data),
    };
    tokio::task::spawn_blocking(write).await??;
    let recorder =
        if let Task::Record(recording) = &run.task { Some(recording.recorder.clone()) } else { None };
    Ok(around.with_site(run.site.clone(), recorder))
}

/// Makes a run and checks it as any other. Its history and the nodes' logs replace those in `store`, and nothing
/// else is written. With `memory`, the caller can watch the history grow, and late effects are not awaited.
pub(crate) async fn execute_unstored(
    plan: RunPlan,
    run: ImageRun,
    memory: Option<Kept>,
    store: Store,
    options: Options,
) -> Result<(Results, Notes)> {
    let own =
        RunContext { nodes: plan.nodes.clone(), program: options.program.clone(), ..RunContext::default() };
    let prepared = plan.scenario.system.definition().prepare(&plan.scenario, &context(&run, own));
    let Prepared { adapter, hooks } = prepared.map_err(|why| Refused(why.to_string()))?;
    let guarded = Arc::new(Guarded::new(adapter).starting_in(plan.scenario.node_directory()));
    let adapter: Arc<dyn Adapter> = guarded.clone();
    let around =
        blueprint(&plan, &adapter, &store, &options)?.context("the tester does not start the nodes")?;
    let around = place(&run, around).await?;
    let cluster = defendant(Environment::Process, Some(around), adapter.clone(), &plan).await?;
    let mut trial = Trial {
        hooks,
        book: memory.clone().map_or(Book::File(store.file(HISTORY)), Book::Memory),
        image: Some(run),
        options: RunOptions::of_search(Waits::ForLosses),
        ..trial(plan, adapter, cluster, &store, String::new(), &options)
    };
    trial.hooks.stored_in(&store);
    if let Some(log) = trial.hooks.client_log() {
        trial.logs.push(log.get_or_init(|| store.file("clients.log")).clone());
    }
    trial.logs.iter().chain([&store.file(HISTORY)]).for_each(|file| drop(fs::remove_file(file)));
    let record = run::run(&trial, &Progress::none()).await.map_err(super::without_secrets)?;
    guarded.trouble().into_iter().for_each(|why| trial.doubt(Doubt::new(Cause::Tester, why)));
    let start = |node| {
        trial.hooks.manual_start(node).or_else(|| Some(ManualStart::of(&trial.adapter.command(node)?)))
    };
    let starts = trial.defendant.uncut().iter().filter_map(start).collect();
    let notes = Notes { starts, ..trial.take_notes() };
    let (plan, of_run) = (trial.plan.clone(), trial.options.clone());
    let check = move || {
        let nodes = plan.scenario.node_names();
        if let Some(events) = memory {
            let header = Header::new(plan.scenario.name.clone(), plan.seed, "", nodes.clone());
            store.write(HISTORY, journal::bytes(&History::new(header, events.lock().clone()))?)?;
        }
        // A node need not log anything in so short a run.
        logs::record_findings(
            &store,
            &nodes,
            &plan.scenario.logs,
            true,
            &record.deliberate_exits,
            &mut Default::default(),
        )?;
        let results =
            judge::check_stored(&store.file(HISTORY), &plan, record, &notes, &of_run, store.folder())?;
        Ok((results, notes))
    };
    tokio::task::spawn_blocking(check).await?
}

/// Gives the last run of [`execute_unstored`] a directory of its own, with its history, its logs and a report.
pub(crate) fn keep(results: &mut Results, plan: &RunPlan, scratch: &Store, options: &Options) -> Result<()> {
    let mut plan = plan.clone();
    plan.scenario.recover_from = None;
    let (store, _) = open_store(&plan, options)?;
    fs::copy(scratch.file(HISTORY), store.file(HISTORY))?;
    let scrubber = store.scrubber();
    for node in plan.nodes.iter().filter(|node| scratch.node_log(node).exists()) {
        fs::copy(scratch.node_log(node), store.node_log(node))?;
    }
    drop(scrubber);
    results.folder = store.folder().display().to_string();
    store.write("results.json", serde_json::to_vec_pretty(results)?)?;
    report::write_all(results, &plan, &store).pop().map_or(Ok(()), |why| bail!(why))
}
