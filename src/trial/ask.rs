//! `tribunal try`: starts a declared system, and uses each of its operations, its faults and the
//! checker program once.

use super::{Options, Refused, blueprint, defendant, doctor, open_store, trial};
use crate::{
    adapter::{Adapter, Node, Session, exchange, hooks::RunHooks, keys::shift, life_cycle::ReplicaState},
    analysis::{judge::read_history, program::Program},
    runner::{
        clock::Clock,
        journal::Journal,
        progress::Progress,
        run::{self, Trial},
        worker::declared::Sender,
    },
    scenario::{Test, plan::RunPlan, system::Data},
    systems::{
        declared::Declared,
        declared::{DeclaredAdapter, Trace},
    },
    time,
};
use anyhow::{Context, Result};
use checkers::{Budget, Checker, Header, Kind, Meta, Op, Process, Verdict};
use nemesis::{AnyKind, Planned, Receipt, Schedule};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use workloads::Outcome;

/// What came of one operation that was asked by itself.
pub(crate) struct Asked {
    /// The operation.
    pub op: Op,
    /// What was sent and what came back.
    pub trace: Vec<String>,
    /// How that was understood.
    pub outcome: Outcome,
    /// The expression for its result, if the response has none of its fields.
    pub lacking: Option<String>,
    pub has_response: bool,
    /// Whether one of its SQL statements failed, for another reason than a conflict.
    pub has_sql_error: bool,
}

/// All that was tried.
#[derive(Default)]
pub(crate) struct Tried {
    /// Whether `init` ran.
    pub initialized: bool,
    /// The requests and responses of `init`, and of the first login.
    pub init: Vec<String>,
    pub session: Vec<String>,
    pub asked: Vec<Asked>,
    /// Which port the clients use, in words.
    pub port: Option<String>,
    /// Those of the `settled` probes, and whether they held in the end.
    pub settled: Option<(Vec<String>, Result<(), String>)>,
    /// What the declared `agreement` gives for each replica.
    pub(crate) states: Vec<(String, Result<ReplicaState, String>)>,
    pub faults: Vec<Receipt<AnyKind>>,
    /// What went wrong beside the operations and the faults.
    pub troubles: Vec<String>,
    pub check: Option<Verdict>,
}

/// Tries a test whose plan has each fault to try once.
///
/// # Errors
/// If a node does not serve in time, or no client can be connected.
pub(crate) async fn ask_once(scenario: &Test, options: &Options) -> Result<Tried> {
    let plan = RunPlan::new(scenario, 0)?;
    let system = scenario.system.get::<Declared>().context("the system is not declared in a file")?;
    let trace = Trace::default();
    let adapter = DeclaredAdapter::new(system.clone(), plan.run_name(), Some(trace.clone()));
    let adapter = adapter.for_run(0, scenario);
    // Low keys may hold a user's data, and what this command writes may outlive it.
    let outlives = scenario.is_deployed() || scenario.profile().data == Data::Persistent;
    let unused = || rand::random_range(1_000_000..1_000_000_000);
    let key = if outlives { unused() } else { 0 };
    let ops: Vec<_> = match scenario.own_operations() {
        None => adapter
            .samples(scenario, unused())
            .into_iter()
            .map(|(workload, op)| (workload, shift(op, key)))
            .collect(),
        Some(declared) => {
            let workload = scenario.workload().name();
            adapter.state.mapping.start(workload);
            declared.script(key).into_iter().map(|op| (workload, op)).collect()
        }
    };
    let state = Arc::new(adapter);
    let adapter: Arc<dyn Adapter> = state.clone();
    if scenario.own_operations().is_some() {
        run::refuse_unsupported_operations(&plan, &*adapter)?;
    }
    if let Some(why) = doctor::test_refusal(scenario, &plan.faults.needs()) {
        return Err(Refused(why).into());
    }
    super::kubernetes::check(&plan).await?;
    let sender = scenario
        .own_operations()
        .map(|declared| Sender::new(declared.clone(), adapter.clone(), system.speaker().is_none()));
    let (store, started) = open_store(&plan, options)?;
    state.stored_in(&store);
    let _scrubber = store.scrubber();
    let progress = Progress::new(options.quiet, &store.file("tribunal.log"));
    let around = blueprint(&plan, &adapter, &store, options)?;
    let defendant = defendant(scenario.cluster.on, around, adapter.clone(), &plan).await?;
    state.runs_on(&defendant);
    let trial = trial(plan, adapter, defendant, &store, started, options);
    let tried = async {
        run::start(scenario, &trial.defendant, &trial.adapter).await?;
        if let Some(warning) = state.check_space(trial.defendant.uncut()).await.map_err(Refused)? {
            errln!("warning: {warning}");
        }
        let (clock, nodes) = (Clock::start(), trial.plan.nodes.iter().map(ToString::to_string).collect());
        let header = Header::new(scenario.name.clone(), 0, trial.started.clone(), nodes);
        let (journal, writer) = Journal::open(&trial.book, &header, clock, None)?;
        let mut tried = Tried { initialized: trial.adapter.initializes(), ..Tried::default() };
        tried.init = state.init_trace.lock().clone();
        trace.lock().clear();
        let homes = Vec::from_iter(scenario.client_nodes().first().map(|at| &trial.defendant.members()[*at]));
        tried.port = homes.first().and_then(|node| state.describe_port(node));
        tokio::select! {
            () = state.log_in(&homes) => tried.session = std::mem::take(&mut trace.lock()),
            why = state.rejected() => return Err(Refused(why).into()),
        }
        tried.asked = ask(&trial, (ops, key), sender.as_ref(), &trace, &journal).await?;
        tried.settled = settle(&*state, &trial, &trace).await;
        tried.states = replica_states(&*state, &trial).await;
        inject(&trial, &journal, clock, &progress, &mut tried).await;
        writer.close()?;
        anyhow::Ok(tried)
    };
    let tried = tried.await;
    progress.done();
    let left = state.clean_up(trial.defendant.members()).await;
    for left in left.into_iter().chain(trial.defendant.tear_down().await) {
        errln!("warning: {left}");
    }
    let mut tried = tried?;
    tried.troubles.extend(state.mistake().await.or_else(|| state.unanswered()));
    if let Some(command) = scenario.check_command() {
        let file = store.file("history.jsonl");
        let program = Program { command, history: &file, limit: scenario.bounds.check.0 };
        tried.check = Some(program.check(&read_history(&file)?, &Budget::unlimited()));
    }
    Ok(tried)
}

async fn ask(
    trial: &Trial,
    (ops, key): (Vec<(&'static str, Op)>, i64),
    sender: Option<&Arc<Sender>>,
    trace: &Trace,
    journal: &Journal,
) -> Result<Vec<Asked>> {
    let scenario = &trial.plan.scenario;
    let (op_timeout, set_up) = (scenario.load.op_timeout.0, scenario.bounds.set_up);
    let members = trial.defendant.members();
    let taken = || std::mem::take(&mut *trace.lock());
    let (mut all, mut kept, mut processes) = (Vec::new(), BTreeMap::new(), 0..);
    let mut ops = ops.into_iter();
    while let Some((workload, op)) = ops.next().or_else(|| follow_up(scenario, key, &all)) {
        // A follower may refuse what its leader serves.
        let mut nodes: Vec<Node> =
            scenario.client_nodes().into_iter().map(|at| members[at].clone()).collect();
        for left in (0..nodes.len()).rev() {
            let session = Session::first(&nodes, workload, op_timeout);
            let mut client = match kept.remove(&(workload, left)) {
                Some(client) => client,
                None => {
                    let client = timeout(set_up.0, trial.adapter.connect(&session))
                        .await
                        .with_context(|| format!("no client was ready within {set_up}"))?
                        .map_err(anyhow::Error::msg)?;
                    match sender {
                        Some(sender) => sender.wrap(client, &session),
                        None => client,
                    }
                }
            };
            drop(taken());
            let process = Process::Client(processes.next().unwrap_or_default());
            let meta = Meta { node: Some(session.home.name.clone()), ..Meta::default() };
            journal.record(process, Kind::Invoke, op.clone(), None, meta.clone());
            let limit = sender.map_or(op_timeout, |sender| sender.deadline(&op, op_timeout));
            let (answer, exchange) = exchange::capture(timeout(limit, client.invoke(&op))).await;
            let outcome = answer.unwrap_or_else(|_| Outcome::Info("no response in time".to_owned()));
            let (kind, ret) = match &outcome {
                Outcome::Ok(ret, _) => (Kind::Ok, Some(ret.clone())),
                Outcome::Fail(_) => (Kind::Fail, None),
                Outcome::Info(_) => (Kind::Info, None),
            };
            journal.record(process, kind, op.clone(), ret, meta);
            if kind != Kind::Info {
                kept.insert((workload, left), client);
            }
            if left == 0 || kind != Kind::Fail {
                let mut trace = taken();
                for statement in &exchange.statements {
                    trace.push(format!("request  {}", statement.sql));
                    trace.extend(
                        (!statement.result.is_empty()).then(|| format!("response {}", statement.result)),
                    );
                }
                let has_response = exchange.response.is_some();
                let has_sql_error = kind == Kind::Fail
                    && !exchange.statements.is_empty()
                    && exchange.refusal != Some(exchange::Refusal::Conflict);
                all.push(Asked {
                    has_sql_error,
                    op,
                    trace,
                    outcome,
                    lacking: exchange.lacking,
                    has_response,
                });
                break;
            }
            nodes.rotate_left(1);
        }
    }
    Ok(all)
}

async fn replica_states(hooks: &dyn RunHooks, trial: &Trial) -> Vec<(String, Result<ReplicaState, String>)> {
    let Some(probe) = hooks.agreement().filter(|probe| probe.is_declared()) else { return vec![] };
    let mut all = Vec::new();
    for node in trial.defendant.uncut().iter().filter(|node| probe.covers(node)) {
        let state = time::timeout(trial.plan.scenario.bounds.set_up.0, probe.state(node)).await;
        all.push((node.name.to_string(), state.unwrap_or(Err("no response".to_owned()))));
    }
    all
}

/// Asks the `settled` probes until they hold. Returns the last round.
async fn settle(
    hooks: &dyn RunHooks,
    trial: &Trial,
    trace: &Trace,
) -> Option<(Vec<String>, Result<(), String>)> {
    let deadline = time::now() + trial.plan.scenario.bounds.set_up.ns();
    loop {
        trace.lock().clear();
        let held = hooks.settled(trial.defendant.uncut()).await?;
        if held.is_ok() || time::now() >= deadline {
            return Some((std::mem::take(&mut trace.lock()), held));
        }
        time::sleep(Duration::from_millis(250)).await;
    }
}

/// A declared operation that takes the result of an earlier one, or gives such a result.
fn follow_up(scenario: &Test, key: i64, asked: &[Asked]) -> Option<(&'static str, Op)> {
    let sent = asked.iter().map(|asked| match &asked.outcome {
        Outcome::Ok(checkers::Ret::Custom(result), _) => (&asked.op, Some(result)),
        _ => (&asked.op, None),
    });
    Some((scenario.workload().name(), scenario.own_operations()?.follow_up(key, &sent.collect::<Vec<_>>())?))
}

/// Injects and heals the faults one after the other. The nodes must be ready again after each.
async fn inject(trial: &Trial, journal: &Journal, clock: Clock, progress: &Progress, tried: &mut Tried) {
    let nemesis = run::nemesis(trial, journal, clock, progress);
    for step in &trial.plan.schedule.steps {
        // The further steps of an action are for the case that a node declines it.
        if tried.faults.iter().any(|it| it.kind == step.fault.kind() && it.effect.seen) {
            continue;
        }
        let schedule = Schedule { steps: vec![step.clone()], one_at_a_time: true };
        tried.faults.extend(nemesis.run_any(&schedule, clock.now(), CancellationToken::new()).await);
        let ready = run::all_ready(&trial.defendant, &trial.adapter, trial.plan.scenario.bounds.heal.0).await;
        if let Err(why) = ready {
            tried.troubles.push(format!("after the fault `{}`: {why}", step.fault.kind()));
            break;
        }
    }
    if !tried.faults.is_empty() {
        tried
            .troubles
            .extend(nemesis.heal_everything().await.iter().map(|error| format!("healing: {error}")));
    }
}
