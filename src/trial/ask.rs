//! Starts a declared system and sends it single operations, for `tribunal try`.

use super::{Options, Refused, blueprint, defendant, doctor, open_store};
use crate::{
    adapter::{Adapter, Session},
    runner::{progress::Progress, run},
    scenario::{Scenario, plan::TestPlan},
    systems::declared::{DeclaredAdapter, Trace},
};
use anyhow::{Context, Result};
use checkers::Op;
use std::{collections::BTreeMap, sync::Arc};
use workloads::Outcome;

/// What came of one operation that was asked by itself.
pub(crate) struct Asked {
    /// The operation.
    pub op: Op,
    /// What was sent and what came back.
    pub trace: Vec<String>,
    /// How that was understood.
    pub outcome: Outcome,
}

/// Starts the nodes of a declared system and asks each operation that it speaks once.
///
/// # Errors
/// If a node does not serve in time, or no client can be connected.
pub(crate) async fn ask_once(scenario: &Scenario, options: &Options) -> Result<Vec<Asked>> {
    let plan = TestPlan::new(scenario, 0)?;
    let declared =
        plan.scenario.system.declared().cloned().context("the system is not declared in a file")?;
    let trace = Trace::default();
    let adapter = DeclaredAdapter::new(declared, format!("try-{}", std::process::id()), Some(trace.clone()));
    let ops = adapter.samples();
    let adapter: Arc<dyn Adapter> = Arc::new(adapter);
    if let Some(why) = doctor::refusal(&scenario.cluster, &plan.faults.needs()) {
        return Err(Refused(why).into());
    }
    let (store, _) = open_store(&plan, options)?;
    let progress = Progress::new(options.quiet, &store.file("tribunal.log"));
    let around = blueprint(&plan, &adapter, &store, options)?;
    let defendant = defendant(scenario.cluster.on, around, adapter.clone(), &plan).await?;
    let asked = async {
        run::start(scenario, &defendant, &adapter).await?;
        let taken = || std::mem::take(&mut *trace.lock());
        let (mut all, mut kept) = (Vec::new(), BTreeMap::new());
        for (workload, op) in ops {
            // A follower may refuse what its leader serves.
            let mut nodes: Vec<_> =
                scenario.client_nodes().into_iter().map(|at| defendant.members()[at].clone()).collect();
            for left in (0..nodes.len()).rev() {
                let session = Session::first(&nodes, workload, scenario.load.op_timeout.0);
                let mut client = match kept.remove(&(workload, left)) {
                    Some(client) => client,
                    None => tokio::time::timeout(scenario.bounds.set_up.0, adapter.connect(&session))
                        .await
                        .with_context(|| format!("no client was ready within {}", scenario.bounds.set_up))?
                        .map_err(anyhow::Error::msg)?,
                };
                drop(taken());
                let answer = tokio::time::timeout(session.op_timeout, client.invoke(&op)).await;
                let outcome = answer.unwrap_or_else(|_| Outcome::Info("no response in time".to_owned()));
                if !matches!(outcome, Outcome::Info(_)) {
                    kept.insert((workload, left), client);
                }
                if left == 0 || !matches!(outcome, Outcome::Fail(_)) {
                    all.push(Asked { op, trace: taken(), outcome });
                    break;
                }
                nodes.rotate_left(1);
            }
        }
        anyhow::Ok(all)
    };
    let asked = asked.await;
    progress.done();
    for left in defendant.tear_down().await {
        errln!("warning: {left}");
    }
    asked
}
