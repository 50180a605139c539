//! `tribunal try`: starts a declared system, and uses each of its operations, its faults and the
//! checker program once.

mod script;

use super::{Options, Refused, blueprint, defendant, doctor, open_store, trial};
use crate::{
    adapter::{Adapter, Node, Session, exchange, hooks::RunHooks, life_cycle::ReplicaState},
    analysis::{judge::read_history, program::Program},
    runner::{
        clock::Clock,
        journal::{Book, Journal},
        progress::Progress,
        run::{
            self, NoProgress, Trial,
            keys::{Allocator, Sent},
            warm_up::warm_up,
        },
        worker::Shared,
    },
    scenario::{Test, plan::RunPlan},
    systems::{
        declared::Declared,
        declared::{DeclaredAdapter, Trace},
    },
    time,
};
use anyhow::{Context, Result};
use checkers::{Budget, Checker, Header, Kind, Meta, Op, Process, Verdict};
use nemesis::{AnyKind, Planned, Receipt, Schedule};
use script::{Script, Step};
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
    /// The kind of the last response's status.
    pub status: Option<exchange::Status>,
    /// Whether the test's own workload sends such operations.
    pub is_used: bool,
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
    /// The first requests of the warm-up, if it has refused the test before anything else was sent.
    pub warm_up: Vec<String>,
    /// Whether any of them had a response.
    pub has_response: bool,
    /// Which port the clients use, in words.
    pub port: Option<String>,
    /// Those of the `settled` probes, and whether they held in the end.
    pub settled: Option<(Vec<String>, Result<(), String>)>,
    /// What the declared `agreement` gives for each replica.
    pub(crate) states: Vec<(String, Result<ReplicaState, String>)>,
    pub faults: Vec<Receipt<AnyKind>>,
    /// What went wrong beside the operations and the faults.
    pub troubles: Vec<String>,
    /// What only a longer run could show to be a mistake.
    pub warning: Option<String>,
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
    let state = Arc::new(adapter);
    let adapter: Arc<dyn Adapter> = state.clone();
    run::refuse_unsupported_operations(&plan, &*adapter)?;
    if let Some(why) = doctor::test_refusal(scenario, &plan.faults.needs()) {
        return Err(Refused(why).into());
    }
    super::kubernetes::check(&plan).await?;
    let (store, started) = open_store(&plan, options)?;
    state.stored_in(&store);
    let _scrubber = store.scrubber();
    let progress = Progress::new(options.quiet, &store.file("tribunal.log"));
    let around = blueprint(&plan, &adapter, &store, options)?;
    let defendant = defendant(scenario.cluster.on, around, adapter.clone(), &plan).await?;
    state.runs_on(&defendant);
    let trial = Trial { hooks: state.clone(), ..trial(plan, adapter, defendant, &store, started, options) };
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
        let shared = run::shared(&trial, &journal, clock);
        let operations = tokio::select! {
            sent = send_operations(&trial, shared, &state, &trace, &mut tried) => sent,
            why = state.rejected() => return Err(Refused(why).into()),
        };
        match operations {
            Err(error) if error.is::<Refused>() || error.is::<NoProgress>() => {
                tried.troubles.push(error.to_string())
            }
            other => other?,
        }
        if !tried.asked.is_empty() {
            tried.settled = settle(&*state, &trial, &trace).await;
            tried.states = replica_states(&*state, &trial).await;
            inject(&trial, &journal, clock, &progress, &mut tried).await;
        }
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
    tried.warning = state.likely_pages();
    let mistake = state.mistake().await.or_else(|| state.unanswered());
    let is_new = |why: &String| !tried.troubles.iter().any(|told| told.contains(why));
    tried.troubles.extend(mistake.filter(is_new));
    if let Some(command) = scenario.check_command().filter(|_| !tried.asked.is_empty()) {
        let file = store.file("history.jsonl");
        let program = Program { command, history: &file, limit: scenario.bounds.check.0 };
        tried.check = Some(program.check(&read_history(&file)?, &Budget::unlimited()));
    }
    Ok(tried)
}

/// Chooses keys and sends the script. Then it makes the warm-up of a run, so that the same rules apply.
async fn send_operations(
    trial: &Trial,
    mut shared: Shared,
    adapter: &DeclaredAdapter,
    trace: &Trace,
    tried: &mut Tried,
) -> Result<()> {
    const SHOWN: usize = 4;
    let test = &trial.plan.scenario;
    let keys = async {
        let allocator = Allocator::begin(trial, &shared, script::KEYS + 1).await?;
        run::preload::preload(trial, &shared, &allocator).await?;
        allocator.finish().await
    };
    let keys = keys.await.inspect_err(|_| {
        // The responses may hold the user's data. The refusal quotes one that does not.
        let (trace, mut seen) = (trace.lock(), std::collections::BTreeSet::new());
        let requests = trace.iter().filter(|line| line.starts_with("request") && seen.insert(*line));
        tried.warm_up = requests.take(SHOWN).cloned().collect();
        tried.has_response = trace.iter().any(|line| line.starts_with("response"));
    })?;
    let mut script = script::script(test, &keys, adapter.samples(test, script::MISSING));
    tried.asked = script.rest.recorded.iter().filter(|sent| sent.process.is_some()).map(Asked::of).collect();
    ask(trial, &shared, &mut script, trace, &mut tried.asked).await?;
    let has_worked = |f: &&str| {
        let mut outcomes = tried.asked.iter().filter(|it| it.is_used && it.op.f() == *f).peekable();
        outcomes.peek().is_none() || outcomes.any(|it| matches!(it.outcome, Outcome::Ok(..)))
    };
    // What is shown already would only be waited for.
    let Some(mapping) = trial.hooks.mapping().filter(|_| test.operations().iter().all(has_worked)) else {
        return Ok(());
    };
    if script.is_separate {
        mapping.start(shared.workload);
    }
    // A checker program gets the script alone, which ends with reads.
    let header = Header::new(test.name.clone(), 0, "", vec![]);
    let (journal, _writer) = Journal::open(&Book::Memory(Default::default()), &header, shared.clock, None)?;
    shared.journal = journal;
    script.rest.install(test, &shared);
    warm_up(trial, &Arc::new(shared), &script.rest).await
}

impl Asked {
    fn of(Sent { op, outcome, exchange, .. }: &Sent) -> Asked {
        let is_failed = matches!(outcome, Outcome::Fail(_));
        Asked {
            op: op.clone(),
            trace: exchange.response.iter().map(|response| format!("response {response}")).collect(),
            outcome: outcome.clone(),
            status: exchange.status,
            is_used: true,
            lacking: exchange.lacking.clone(),
            has_response: exchange.response.is_some(),
            has_sql_error: is_failed
                && !exchange.statements.is_empty()
                && exchange.refusal != Some(exchange::Refusal::Conflict),
        }
    }
}

async fn ask(
    trial: &Trial,
    shared: &Shared,
    script: &mut Script,
    trace: &Trace,
    all: &mut Vec<Asked>,
) -> Result<()> {
    let (sender, journal) = (shared.sender.as_ref(), &shared.journal);
    let scenario = &trial.plan.scenario;
    let (op_timeout, set_up) = (scenario.load.op_timeout.0, scenario.bounds.set_up);
    let members = trial.defendant.members();
    let taken = || std::mem::take(&mut *trace.lock());
    let (mut kept, mut steps) = (BTreeMap::new(), script.steps.clone().into_iter());
    while let Some(Step { workload, op, is_used }) = steps.next().or_else(|| follow_up(scenario, script, all))
    {
        // The lock may be somebody else's.
        if ["use", "release"].contains(&op.f()) && scenario.own_operations().is_none() && !holds_lock(all) {
            continue;
        }
        // A follower may refuse what its leader serves.
        let mut nodes: Vec<Node> =
            scenario.client_nodes().into_iter().map(|at| members[at].clone()).collect();
        for left in (0..nodes.len()).rev() {
            let session = Session::first(&nodes, workload, op_timeout);
            let mut client = match kept.remove(&(workload, is_used, left)) {
                Some(client) => client,
                None => {
                    let client = timeout(set_up.0, trial.adapter.connect(&session))
                        .await
                        .with_context(|| format!("no client was ready within {set_up}"))?
                        .map_err(anyhow::Error::msg)?;
                    let client = crate::padding::wrap(client, shared.value_size.filter(|_| is_used));
                    match sender {
                        Some(sender) => sender.wrap(client, &session),
                        None => client,
                    }
                }
            };
            drop(taken());
            let number = shared.new_process();
            let process = Process::Client(number);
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
                kept.insert((workload, is_used, left), client);
            }
            if left == 0 || kind != Kind::Fail {
                let mut trace = taken();
                for statement in &exchange.statements {
                    trace.push(format!("request  {}", statement.sql));
                    trace.extend(
                        (!statement.result.is_empty()).then(|| format!("response {}", statement.result)),
                    );
                }
                let node = (nodes.len() - 1 - left) % shared.voters;
                let sent =
                    Sent { op, outcome, exchange, node, process: Some(number), took: Default::default() };
                all.push(Asked { trace, is_used, ..Asked::of(&sent) });
                if !script.is_separate {
                    shared
                        .rehearsal
                        .iter()
                        .for_each(|it| it.observe(&sent.op, &sent.outcome, &sent.exchange));
                    script.rest.recorded.push(sent);
                }
                break;
            }
            nodes.rotate_left(1);
        }
    }
    Ok(())
}

fn holds_lock(asked: &[Asked]) -> bool {
    let last = asked.iter().rfind(|it| it.op.f() == "acquire").map(|it| &it.outcome);
    matches!(last, Some(Outcome::Ok(ret, _)) if *ret != checkers::Ret::Value(false.into()))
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
fn follow_up(scenario: &Test, script: &Script, asked: &[Asked]) -> Option<Step> {
    let sent = asked.iter().map(|asked| match &asked.outcome {
        Outcome::Ok(checkers::Ret::Custom(result), _) => (&asked.op, Some(result)),
        _ => (&asked.op, None),
    });
    let op = scenario.own_operations()?.follow_up(
        script.key,
        script.rest.layout.values_above,
        &sent.collect::<Vec<_>>(),
    )?;
    Some(Step { workload: scenario.workload().name(), op, is_used: true })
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
