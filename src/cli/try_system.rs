//! `tribunal try SYSTEM`: the first thing to run with a system of one's own.
//!
//! ```text
//! write of 1 to key 1
//!   request  POST http://127.0.0.1:17001/kv/1 {"value":1}
//!   answer   200 {}
//!   ok
//! ```

mod held;
mod next;
mod render;

use super::{
    Failure, OrArguments,
    flags::{ClusterFlags, CommonFlags, HostFlags, Purpose, StoreFlag, SystemFlags, TestFlags, default_file},
    gain_privileges, runtime,
};
use crate::{
    diagnostic::Diagnostic,
    exit,
    scenario::{NemesisSection, Test, TestFile, compose, plan::RunPlan, system::RunContext},
    systems::declared::Declared,
    trial::{Options, ask::ask_once, refuse_anywhere},
};
use render::render;
use serde_json::json;
use std::path::Path;
use workloads::WorkloadSpec;

#[derive(Debug, clap::Args)]
#[command(
    mut_arg("nodes", |arg| arg.help("How many nodes to start [default: as in `run`, or 1 of a built-in system]")),
    mut_arg("store", |arg| arg.help("The directory in which the nodes' logs are stored [default: store]")),
)]
pub(super) struct Args {
    /// A file that declares a system, or the name of a built-in one [default: tribunal.yaml]
    #[arg(value_name = "FILE|NAME")]
    named: Option<String>,
    /// The same, as the other commands take it
    #[arg(long, value_name = "FILE|NAME", conflicts_with = "named", hide = true)]
    system: Option<String>,
    #[command(flatten)]
    hosts: HostFlags,
    #[command(flatten)]
    cluster: ClusterFlags,
    #[command(flatten)]
    store: StoreFlag,
}

impl Args {
    fn system(&self) -> &str {
        self.named.as_ref().or(self.system.as_ref()).expect("`main` has set one of them")
    }
}

pub(super) fn main(mut args: Args) -> Result<u8, Failure> {
    if args.named.is_none() && args.system.is_none() {
        let why = "there is no tribunal.yaml here: name a test file or a built-in system, or write one with `tribunal init`";
        args.named = Some(default_file().ok_or(anyhow::anyhow!(why)).or_arguments()?);
    }
    let (scenario, of_run) = resolve(&args).or_arguments()?;
    if scenario.system.get::<Declared>().is_none() {
        return Err(Failure::Arguments(anyhow::anyhow!(
            "`try` does not apply to {}, since no file declares its requests: use `run`",
            scenario.system.name
        )));
    }
    if let Some(why) = compose::mistake(&scenario) {
        return Err(Failure::Arguments(anyhow::anyhow!(why)));
    }
    refuse_anywhere(&RunPlan::new(&of_run.test, 0).or_arguments()?)?;
    gain_privileges(scenario.cluster.on)?;
    let tried = runtime()?.block_on(async {
        let options = Options { quiet: true, ..Options::new(args.store.get())? };
        ask_once(&scenario, &options).await
    })?;
    let (text, understood) =
        render(&tried, scenario.own_operations(), scenario.is_eventual(), scenario.profile().sends_requests);
    out!("{}", hosts::secrets::mask_message(&text));
    if understood {
        let test = match of_run.has_own_workload && Path::new(args.system()).is_file() {
            true => vec![args.system()],
            false => vec!["--system", args.system(), "--workload", &scenario.workload.name],
        };
        let given = std::env::args_os().skip(2).map(|word| word.to_string_lossy().into_owned());
        outln!("Next: {}", next::command(&test, given, scenario.has_existing_nodes()));
    }
    Ok(if understood { exit::VALID } else { exit::UNKNOWN })
}

/// The test as `run` would take it.
struct OfRun {
    test: Test,
    /// Whether the system supports the workload of its file. Otherwise `run` must be given another.
    has_own_workload: bool,
}

fn resolve(args: &Args) -> Result<(Test, OfRun), Diagnostic> {
    let system =
        SystemFlags { system: Some(args.system().to_owned()), file_system: None, hosts: args.hosts.clone() };
    let common = CommonFlags { cluster: args.cluster.clone(), ..CommonFlags::default() };
    let mut test =
        TestFlags { purpose: Purpose::Try, system, common, ..TestFlags::default() }.configure(0)?;
    let other_workload = supported_workload(&test.with_defaults());
    other_workload.iter().for_each(|name| test.set_workload(name));
    let of_run =
        OfRun { test: finish_for_any_command(test.clone())?, has_own_workload: other_workload.is_none() };
    test.scenario.name = "try".to_owned();
    // One key shows whether the system takes such keys.
    test.scenario.workload.preload = test.scenario.workload.preload.map(|count| count.min(1));
    let faults = each_declared_fault(&test.with_defaults());
    test.set("load.time-limit", faults.is_some().then_some(nemesis::Span::ms(60_000)), |s| {
        &mut s.load.time_limit
    });
    test.set("nemesis", Some(NemesisSection::Named(faults.unwrap_or("none".to_owned()))), |s| &mut s.nemesis);
    let mut single = test.clone();
    // The nodes of a user's system may turn out to share nothing, which a run would refuse.
    if !test.sets("cluster.nodes") && !of_run.test.profile().names_no_peers {
        single.scenario.cluster.nodes = 1;
    }
    Ok((single.finish().or_else(|_| test.finish())?, of_run))
}

/// The system may tolerate no fault of the default plan. That is no mistake in its file, since `explore` needs no plan.
fn finish_for_any_command(mut test: TestFile) -> Result<Test, Diagnostic> {
    test.clone().finish().or_else(|mistake| {
        if test.sets("nemesis") {
            return Err(mistake);
        }
        test.set("nemesis", Some(NemesisSection::Named("none".to_owned())), |s| &mut s.nemesis);
        test.finish()
    })
}

/// A plan with one short step for each of `system.faults`, aimed as the test's plan aims it, or else
/// at the first node with clients. An action has a step for each such node, since only some may accept it.
fn each_declared_fault(test: &Test) -> Option<String> {
    let (mut declared, plan) = (test.system.definition().faults(&RunContext::default()), test.plan().ok());
    declared.retain(|fault| {
        let kind = nemesis::AnyKind::Custom(fault.name().to_owned());
        let is_tried =
            !test.cannot_undo(&kind) || plan.as_ref().is_some_and(|plan| plan.kinds().contains(&kind));
        if !is_tried {
            errln!("warning: the fault `{kind}` has no `undo`, so it is tried only if `nemesis` names it");
        }
        is_tried
    });
    let nodes = Vec::from_iter(
        test.client_nodes().into_iter().filter_map(|at| test.node_names().into_iter().nth(at)),
    );
    let steps = declared.iter().flat_map(|fault| {
        let planned =
            plan.as_ref().and_then(|plan| plan.custom().find(|planned| planned.fault == fault.name()));
        let on = |node: Option<&String>| json!({"fault": fault.name(), "target": node});
        let faults = match planned {
            Some(planned) => {
                vec![json!({"fault": planned.fault, "target": planned.target, "options": planned.options})]
            }
            None if fault.is_maintenance() && nodes.len() > 1 => nodes.iter().map(Some).map(on).collect(),
            None => vec![on(nodes.first())],
        };
        faults.into_iter().map(|fault| json!({"at": "1ms", "for": "2s", "do": fault}))
    });
    (!declared.is_empty()).then(|| json!({"steps": steps.collect::<Vec<_>>()}).to_string())
}

/// A workload whose operations the system has, if its file names none and the default needs others.
fn supported_workload(test: &Test) -> Option<String> {
    let speaks = test.system.get::<Declared>()?.speaks();
    let is_supported = |operations: Vec<&str>| operations.iter().all(|op| speaks.contains(op));
    if test.workload != Default::default() || is_supported(test.operations()) {
        return None;
    }
    let other = test.registry().workloads.iter().find(|workload| {
        let spec = WorkloadSpec { name: workload.name.clone(), ..WorkloadSpec::default() };
        is_supported(workload.part.operations(&spec))
    });
    other.map(|workload| workload.name.clone())
}

#[cfg(test)]
mod tests {
    use crate::trial::ask::{Asked, Tried};
    use checkers::{Op, Ret, Value};
    use workloads::Outcome;

    fn render(asked: Vec<Asked>) -> (String, bool) {
        super::render(&Tried { asked, ..Tried::default() }, None, false, true)
    }

    #[test]
    fn what_was_not_understood_is_named() {
        let (write, read) = (
            Op::Write { key: 1.into(), value: 1.into() },
            Op::Read { key: 1.into(), mode: Default::default() },
        );
        let asked = |op: &Op, answer: &str, outcome| Asked {
            has_sql_error: false,
            is_used: true,
            status: answer.starts_with('4').then_some(crate::adapter::exchange::Status::Rejection(409)),
            op: op.clone(),
            trace: vec!["request  GET http://127.0.0.1:7001/kv/1".to_owned(), format!("response {answer}")],
            outcome,
            lacking: None,
            has_response: true,
        };
        let (text, understood) = render(vec![
            asked(&write, "200 {}", Outcome::ok(Ret::Done)),
            asked(&read, "200 {\"value\":1}", Outcome::ok(Ret::Value(Value::Nil))),
            asked(&read, "503 busy", Outcome::Info("503 busy".to_owned())),
            asked(&write, "409 taken", Outcome::Info("409 taken".to_owned())),
        ]);
        assert!(!understood);
        insta::assert_snapshot!(text);
        assert!(render(vec![asked(&write, "200 {}", Outcome::ok(Ret::Done))]).1);
    }
}
