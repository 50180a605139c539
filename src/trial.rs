//! One trial from end to end: plan, cluster, run, verdict, reports.
//!
//! ```text
//! execute(test, options) ─▶ Results        (and the run's folder)
//! ```

pub(crate) mod ask;
pub mod doctor;
mod expiry;
pub(crate) mod helper;
pub(crate) mod images;
pub(crate) mod kubernetes;
mod on_cluster;
mod replay;
pub(crate) mod standby;
pub(crate) mod swarm;

#[doc(hidden)]
pub use crate::compat::functions::{drive_null, put_on_trial, run_test, run_test as try_bundled};
pub use crate::exit::Refused;
use crate::{
    adapter::{Adapter, Nodes, Program},
    analysis::judge::{self, Results},
    report,
    runner::{
        doubt::Doubt,
        journal::Book,
        notes::Notes,
        options::RunOptions,
        progress::Progress,
        record::Record,
        responses,
        run::{self, Trial},
    },
    scenario::{Environment, Test, compose, plan::RunPlan, system::RunContext, untrapped},
    sim,
    systems::null::Null,
    trial::helper::serve_if_asked,
};
use anyhow::{Context, Result};
use checkers::Validity;
use hosts::{
    Blueprint, TestedCluster, clean, docker, external::External, netns, owner::fresh_run, process, ssh,
    store::Store,
};
use nemesis::{AnyFault, Capability, Planned, Trigger};
use rand::RngExt;
use std::{path::PathBuf, sync::Arc, time::SystemTime};
use tokio::sync::watch;

/// How a trial is carried out, as opposed to what it is.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where runs are kept.
    pub store: PathBuf,
    /// Draw no progress.
    pub quiet: bool,
    /// Stop at the first violation instead of at the time limit.
    pub fail_fast: bool,
    /// Judge linearizability while the run goes on.
    pub online: bool,
    /// Becomes true when the run shall end early.
    pub interrupt: watch::Receiver<bool>,
    /// The program that runs the bundled cluster's nodes.
    pub program: PathBuf,
}

impl Options {
    /// Runs kept in `store`, progress drawn, never interrupted, nodes run by this very program.
    ///
    /// The agents and nodes of a trial are this very program, started again: in such a process this
    /// never returns, see [`serve_if_asked`].
    ///
    /// # Errors
    /// If the path of this program is unknown.
    pub fn new(store: impl Into<PathBuf>) -> Result<Self> {
        serve_if_asked();
        Ok(Options {
            store: store.into(),
            quiet: false,
            fail_fast: false,
            online: false,
            interrupt: watch::channel(false).1,
            program: std::env::current_exe().context("cannot find the path of this program")?,
        })
    }
}

const ONLY_BUNDLED: &str = "only the bundled cluster can be simulated: use `on: process`";

/// Refuses what no machine could do, for `--dry-run`. Without seccomp it also refuses what this one cannot.
pub(crate) fn refuse_anywhere(plan: &RunPlan) -> Result<()> {
    let (test, on) = (&plan.scenario, plan.scenario.cluster.on);
    if on == Environment::Sim {
        sim::unsupported(plan).map_or(Ok(()), |why| Err(Refused(why)))?;
    } else {
        refuse_unsupported(
            plan,
            &*test.system.adapter(PathBuf::new(), String::new(), plan.seed, &plan.nodes),
        )?;
    }
    if let Some(why) = untrapped::reason(test).and_then(|_| refusal_here(plan)) {
        return Err(Refused(why).into());
    }
    match doctor::refusal_anywhere(on, &plan.faults.needs()) {
        Some(why) if test.context.names_nemesis => return Err(Refused(why).into()),
        // A built-in test may be meant for the simulator, and can still be looked at.
        Some(why) => crate::diagnostic::notice(format!("a run would be refused: {why}")),
        None => {}
    }
    Ok(())
}

/// Refuses what the system does not support on real nodes.
fn refuse_unsupported(plan: &RunPlan, adapter: &dyn Adapter) -> Result<()> {
    run::refuse_unsupported_operations(plan, adapter)?;
    let (needs, name) = (plan.faults.needs(), adapter.name());
    let why = if adapter.ports().is_empty() && !needs.is_empty() {
        let own = if plan
            .scenario
            .faults(&RunContext::default())
            .is_ok_and(|all| all.own().any(|it| plan.scenario.built_in_action(&it.name).is_none()))
        {
            " or only user-defined faults"
        } else {
            ""
        };
        format!(
            "the plan has faults, but the tester does not start the nodes of {name}: use `nemesis: none`{own}"
        )
    } else if adapter.ports().is_empty() && plan.scenario.cluster.on != Environment::Process {
        format!(
            "`on: {}` would have no effect: the tester does not start the nodes of {name}",
            plan.scenario.cluster.on
        )
    } else if adapter.ports().is_empty() && plan.faults.triggers().any(|when| *when != Trigger::LeaderChange)
    {
        format!("`when: {{log: …}}` needs the nodes' logs, but the tester does not start the nodes of {name}")
    } else if let Some(why) = plan.unsupported_trigger(plan.scenario.cluster.on) {
        why
    } else if plan.scenario.cluster.compose.is_some()
        && plan.faults.reads_messages()
        && needs.contains(&Capability::Scramble)
    {
        "under Compose, a plan with message points cannot also duplicate, reorder or corrupt packets"
            .to_owned()
    } else if let Some(why) = compose::mistake(&plan.scenario) {
        why
    } else if !plan.scenario.matrix.is_empty() {
        "`matrix` is expanded by the command line; this function makes one run".to_owned()
    } else if needs.contains(&Capability::Promote) && !adapter.promotes() {
        format!("the plan has the fault `promote`, and {name} does not define how to promote a node")
    } else if needs.contains(&Capability::Members)
        && let Some(why) = fixed_members(plan, adapter)
    {
        format!("the plan has the fault `remove-member`, and {why}")
    } else {
        return Ok(());
    };
    Err(Refused(why).into())
}

/// Why the members of a real cluster cannot be changed, if so.
fn fixed_members(plan: &RunPlan, adapter: &dyn Adapter) -> Option<String> {
    let system = &plan.scenario.system;
    match adapter.membership() {
        None if system.is_bundled() => {
            Some("paxos-kv changes its members only under multi-paxos, with one group".to_owned())
        }
        None => Some(format!(
            "{} does not define how to change its members: declare a fault for that in `system.faults`",
            system.name
        )),
        Some(_) if plan.voters < 2 => Some("the only member cannot be removed".to_owned()),
        Some(members) if members.rejoins_empty() && plan.scenario.cluster.on == Environment::Docker => {
            Some(format!(
                "a node of {} rejoins with another command, which a container cannot: use process, netns or ssh",
                system.name
            ))
        }
        Some(_) => None,
    }
}

/// The program that the nodes will run.
fn program(s: &Test, options: &Options) -> Result<Option<Program>> {
    let c = &s.cluster;
    let services: Vec<String> =
        s.roles().into_iter().map(|role| role.name).chain(c.services.clone()).collect();
    let compose = c.compose.as_ref().map(|file| format!("{} of {}", services.join(", "), file.display()));
    let image =
        s.roles().into_iter().find(|role| role.clients).and_then(|role| role.image).or(c.image.clone());
    let image = image.or(s.tribunal_image().map(str::to_owned));
    let hosts = (c.on == Environment::Ssh && !s.profile().embedded)
        .then(|| format!("{} on {}", s.system.name, c.hosts.join(", ")));
    if let Some(path) =
        compose.or(kubernetes::attached(s)).or(image.map(|image| format!("image {image}"))).or(hosts)
    {
        return Ok(Some(Program { path, version: None, crc32: None }));
    }
    let run = RunContext { program: options.program.clone(), ..RunContext::default() };
    Ok(s.system.definition().program(&run).map_err(|why| Refused(why.to_string()))?)
}

/// Refuses what this machine cannot do, before anything is made.
async fn refuse_the_impossible(plan: &RunPlan, adapter: &dyn Adapter) -> Result<()> {
    refuse_unsupported(plan, adapter)?;
    if adapter.ports().is_empty() {
        return Ok(());
    }
    if plan.scenario.kubernetes().is_some() {
        return Ok(kubernetes::check(plan).await.map(drop)?);
    }
    let plan = plan.clone();
    // Trying takes its time, on a thread that serves no tasks.
    match tokio::task::spawn_blocking(move || refusal_here(&plan)).await? {
        Some(why) => Err(Refused(why).into()),
        None => Ok(()),
    }
}

/// Why this machine cannot carry out a plan outside Kubernetes, if so.
fn refusal_here(plan: &RunPlan) -> Option<String> {
    let test = &plan.scenario;
    let without_traps = || {
        let why = plan.faults.traps_files().then(|| doctor::traps_files(test.cluster.on))?.err()?;
        Some(format!("the plan has a fault that is triggered by file system calls, and {why}"))
    };
    doctor::cluster_refusal(&test.cluster, &plan.faults.needs())
        .or_else(without_traps)
        .or_else(|| {
            doctor::conflict_refusal(&plan.faults).filter(|_| test.cluster.on == Environment::Process)
        })
        .or_else(|| untrapped::DirectLinks::of(test)?.refusal(&plan.faults))
}

/// A seed for a run that was given none.
pub fn fresh_seed() -> u64 {
    // Short enough to be typed.
    u64::from(rand::rng().random::<u32>())
}

/// Runs a test against the system that it names.
pub(crate) async fn execute(scenario: &Test, options: &Options) -> Result<Results> {
    execute_with(scenario, options, &RunOptions::default(), None).await
}

/// [`execute`] for a search, on a cluster from `standby` if `of_run` allows that.
pub(crate) async fn execute_with(
    scenario: &Test,
    options: &Options,
    of_run: &RunOptions,
    standby: Option<&standby::Standby>,
) -> Result<Results> {
    loop {
        match attempt(scenario, options, of_run, standby).await {
            Err(error) if error.is::<standby::NeedsNewCluster>() => {}
            ended => return ended,
        }
    }
}

async fn attempt(
    scenario: &Test,
    options: &Options,
    of_run: &RunOptions,
    standby: Option<&standby::Standby>,
) -> Result<Results> {
    let plan = RunPlan::new(scenario, scenario.seed.unwrap_or_else(fresh_seed))?;
    scenario.unreachable_throughput().map_or(Ok(()), |why| Err(Refused(why)))?;
    let on = plan.scenario.cluster.on;
    if on == Environment::Sim {
        return simulate(plan, options).await;
    }
    let program = match on {
        Environment::Docker => docker::PROGRAM.into(),
        // The agent's own program.
        Environment::Ssh | Environment::Kubernetes => "tribunal".into(),
        _ => options.program.clone(),
    };
    let run = RunContext { name: plan.run_name(), seed: plan.seed, nodes: plan.nodes.clone(), program };
    let image = images::load(&plan, of_run.site.clone())?;
    let run = image.iter().fold(run, |run, image| images::context(image, run));
    let system = plan.scenario.system.definition();
    let prepared = system.prepare(&plan.scenario, &run).map_err(|why| Refused(why.to_string()))?;
    let mut interrupt = options.interrupt.clone();
    tokio::select! {
        biased;
        refused = refuse_the_impossible(&plan, &*prepared.adapter) => refused?,
        () = run::interrupted(&mut interrupt) => {}
    }
    let (store, started) = open_store(&plan, options)?;
    tracing::debug!(run = run.name, directory = %store.folder().display(), "starting");
    let run = on_cluster::Run { plan, image, store, started, options, of_run };
    run.carry_out(prepared, standby).await.map_err(without_secrets)
}

fn without_secrets(error: anyhow::Error) -> anyhow::Error {
    reworded(error, |message| hosts::secrets::mask_message(message).into_owned())
}

/// The same kind of error with another message.
fn reworded(error: anyhow::Error, change: impl FnOnce(&str) -> String) -> anyhow::Error {
    let original = format!("{error:#}");
    match change(&original) {
        message if message == original => error,
        message if error.is::<Refused>() => Refused(message).into(),
        message => match error.downcast::<Doubt>() {
            Ok(doubt) => Doubt { message, ..doubt }.into(),
            Err(error) if error.is::<run::NoProgress>() => run::NoProgress(message).into(),
            Err(_) => anyhow::Error::msg(message),
        },
    }
}

/// Drives the in-process store that answers at once, writes the history down and does not judge it.
/// Returns operations per second of the load: what the tester itself costs.
///
/// # Errors
/// If the run cannot be carried out or written down.
pub(crate) async fn measure_tester(scenario: &Test, options: &Options) -> Result<f64> {
    let plan = RunPlan::new(scenario, scenario.seed.unwrap_or_else(fresh_seed))?;
    let (store, started) = open_store(&plan, options)?;
    let progress = Progress::new(options.quiet, &store.file("tribunal.log"));
    let adapter: Arc<dyn Adapter> = Arc::new(Null::default());
    let defendant = Arc::new(External::new(Arc::new(Nodes(adapter.clone())), plan.nodes.clone()));
    let options = Options { fail_fast: false, online: false, ..options.clone() };
    let record = run::run(&trial(plan, adapter, defendant, &store, started, &options), &progress).await?;
    let seconds = (record.load_end_ns - record.load_start_ns) as f64 / 1e9;
    Ok(record.load_operations as f64 / seconds)
}

fn open_store(plan: &RunPlan, options: &Options) -> Result<(Store, String)> {
    let now = time_of_day();
    let store = Store::create(&options.store, &plan.scenario.slug(), &folder_name(&now))?;
    plan.scenario.learn_secrets();
    store.write("test.yaml", plan.scenario.in_full("")?)?;
    Ok((store, now))
}

/// As in `2026-01-31T12:00:00.000Z`.
pub(crate) fn time_of_day() -> String {
    humantime::format_rfc3339_millis(SystemTime::now()).to_string()
}

/// A time of day as the name of a run's folder.
pub(crate) fn folder_name(time: &str) -> String {
    time.replace(['-', ':'], "")
}

fn trial(
    plan: RunPlan,
    adapter: Arc<dyn Adapter>,
    defendant: Arc<dyn TestedCluster>,
    store: &Store,
    started: String,
    options: &Options,
) -> Trial {
    Trial {
        logs: plan.nodes.iter().map(|node| store.node_log(node)).collect(),
        started,
        interrupt: options.interrupt.clone(),
        fail_fast: options.fail_fast,
        online: options.online,
        ..Trial::new(plan, adapter, defendant, Book::File(store.file("history.jsonl")), judge::SO_FAR)
    }
}

/// Says what is known to stand in the way of a pass.
fn warn(plan: &RunPlan, options: &Options) {
    static SHOWN: parking_lot::Mutex<std::collections::BTreeSet<String>> =
        parking_lot::Mutex::new(std::collections::BTreeSet::new());
    // Without progress output, nothing tells to which of many runs a repeated warning belongs.
    let unbounded = judge::needs_whole_history(plan).filter(|_| plan.scenario.online || options.online);
    let unbounded = unbounded
        .map(|what| format!("`online` does not bound memory after the load: {what} the whole history"));
    let all = plan.warnings().into_iter().chain(unbounded);
    for warning in all.filter(|warning| !options.quiet || SHOWN.lock().insert(warning.clone())) {
        errln!("warning: {warning}");
    }
}

/// Puts the simulated cluster on trial, in virtual time.
async fn simulate(plan: RunPlan, options: &Options) -> Result<Results> {
    if let Some(why) = sim::unsupported(&plan) {
        return Err(Refused(why).into());
    }
    warn(&plan, options);
    let (store, _) = open_store(&plan, options)?;
    let progress = Progress::new(options.quiet, &store.file("tribunal.log"));
    let program = program(&plan.scenario, options)?;
    let (options, test, history) = (options.clone(), plan.clone(), store.file("history.jsonl"));
    // It keeps a core busy: not on a thread that serves tasks.
    let ran = tokio::task::spawn_blocking(move || {
        let Options { interrupt, fail_fast, online, .. } = options;
        let means = sim::Means { progress: &progress, interrupt, fail_fast, online, only: None };
        let (run, notes) = sim::execute_with_notes(&test, means);
        let written = sim::bytes(&run.history).and_then(|bytes| std::fs::write(&history, bytes));
        written.with_context(|| format!("cannot write {}", history.display()))?;
        anyhow::Ok((run, notes, progress))
    });
    let (run, notes, progress) = ran.await??;
    progress.ends();
    let broken = run.record.inside.as_ref().is_some_and(|inside| inside.validity == Validity::Invalid);
    match run.failed {
        // Nodes that break their invariants may well never serve.
        Some(error) if !broken => Err(error),
        _ => {
            conclude(plan, store, Record { program, ..run.record }, notes, RunOptions::default(), &progress)
                .await
        }
    }
}

/// What the cluster of a plan is prepared from; `None` if its nodes are not started here.
fn blueprint(
    plan: &RunPlan,
    adapter: &Arc<dyn Adapter>,
    store: &Store,
    options: &Options,
) -> Result<Option<Blueprint>> {
    if adapter.ports().is_empty() {
        return Ok(None);
    }
    let around = Blueprint::new(
        Arc::new(Nodes(adapter.clone())),
        plan.nodes.clone(),
        store.clone(),
        plan.seed,
        fresh_run(),
        plan.scenario.cluster.hosts(),
        plan.faults.needs(),
        options.program.clone(),
    )?;
    let around = around
        .with_file_system(plan.scenario.system.file_system())
        .with_shared_directories(plan.scenario.shared_directories())
        .with_compose(compose::options(&plan.scenario))
        .with_proxied_peers(plan.scenario.cluster.proxy_peers);
    Ok(Some(around.with_roles(plan.scenario.roles()).with_interrupt(options.interrupt.clone())))
}

/// The cluster on trial. Its nodes are not started yet.
async fn defendant(
    on: Environment,
    around: Option<Blueprint>,
    adapter: Arc<dyn Adapter>,
    plan: &RunPlan,
) -> Result<Arc<dyn TestedCluster>> {
    let Some(around) = around else {
        let external = External::new(Arc::new(Nodes(adapter)), plan.nodes.clone());
        let asks = |fault: &AnyFault| fault.needs_leader() || fault.trigger() == Some(&Trigger::LeaderChange);
        return Ok(Arc::new(external.probing_leader(plan.faults.faults().any(asks))));
    };
    if matches!(on, Environment::Netns | Environment::Docker) {
        clean::sweep().await;
    }
    Ok(Arc::new(match on {
        Environment::Process => process::prepare(around).await?,
        Environment::Netns => netns::prepare(around).await?,
        Environment::Docker => return Ok(docker::prepare(around).await.map_err(as_refusal)?.supervised()),
        Environment::Ssh => ssh::prepare(around).await?,
        Environment::Kubernetes => {
            let deployment =
                kubernetes::deployment(plan).context("the context, namespace or image is not named")?;
            return Ok(Arc::new(deployment.prepare(around).await.map_err(kubernetes::as_refusal)?));
        }
        Environment::Sim => return Err(Refused(ONLY_BUNDLED.to_owned()).into()),
    }))
}

fn as_refusal(error: anyhow::Error) -> anyhow::Error {
    if error.is::<docker::compose::Refusal>() { Refused(error.to_string()).into() } else { error }
}

/// Judges a run that is over, and writes down what came of it.
async fn conclude(
    plan: RunPlan,
    store: Store,
    record: Record,
    notes: Notes,
    of_run: RunOptions,
    progress: &Progress,
) -> Result<Results> {
    progress.phase("checking");
    // The checkers keep a core busy for as long as they like: not on a thread that serves tasks.
    let (results, plan, store) = tokio::task::spawn_blocking(move || {
        let results =
            judge::check_stored(&store.file("history.jsonl"), &plan, record, &notes, &of_run, store.folder());
        (results, plan, store)
    })
    .await?;
    let results = results?;
    if results.valid == Validity::Valid {
        let _ = std::fs::remove_file(store.file(responses::FILE));
    }
    // From here on nothing can take the verdict away: not even a disk that is full.
    let saved = serde_json::to_vec_pretty(&results).map_err(Into::into);
    let saved = saved.and_then(|json| store.write("results.json", json));
    progress.done();
    let undrawn = report::write_all(&results, &plan, &store);
    for trouble in saved.err().map(|error| format!("{error:#}")).into_iter().chain(undrawn) {
        errln!("warning: {trouble}");
    }
    Ok(results)
}
