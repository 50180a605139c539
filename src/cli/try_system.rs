//! `tribunal try SYSTEM`: the first thing to run with a system of one's own.
//!
//! ```text
//! write of 1 to key 1
//!   request  POST http://127.0.0.1:17001/kv/1 {"value":1}
//!   answer   200 {}
//!   ok
//! ```

use super::{Failure, OrArguments, batch::quoted, heading, runtime, settings::Settings};
use crate::{
    diagnostic::Diagnostic,
    exit,
    scenario::{NemesisSpec, On, Scenario, TestFile},
    trial::{
        Options,
        ask::{Asked, ask_once},
    },
};
use checkers::{Op, Ret, Value};
use std::path::PathBuf;
use workloads::{Outcome, WorkloadSpec};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// A file that declares a system, or the name of a built-in one
    #[arg(value_name = "FILE|NAME")]
    system: String,
    /// How many nodes to start [default: as the file says, or 1]
    #[arg(long, help_heading = heading::SYSTEM)]
    nodes: Option<u32>,
    /// Where the nodes run [default: as the file says]
    #[arg(long, help_heading = heading::SYSTEM)]
    on: Option<On>,
    #[command(flatten)]
    settings: Settings,
    /// The directory in which the nodes' logs are stored
    #[arg(long, default_value = "store", value_name = "DIR", help_heading = heading::OUTPUT)]
    store: PathBuf,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let scenario = resolve(&args).or_arguments()?;
    let Some(declared) = scenario.system.declared() else {
        return Err(Failure::Arguments(anyhow::anyhow!(
            "`try` does not apply to {}, since no file declares its requests: use `run`",
            scenario.system.name
        )));
    };
    if scenario.cluster.on == On::Netns {
        hosts::machine::become_root().map_err(|why| anyhow::anyhow!("`--on netns`: {why}")).or_arguments()?;
    }
    let asked = runtime()?.block_on(async {
        let options = Options { quiet: true, ..Options::new(&args.store)? };
        ask_once(&scenario, &options).await
    })?;
    let (text, understood) = render(&asked);
    out!("{text}");
    if understood {
        outln!("{}", next_step(&scenario, &declared.speaks(), &quoted(&args.system)));
    }
    Ok(if understood { exit::VALID } else { exit::UNKNOWN })
}

fn resolve(args: &Args) -> Result<Scenario, Diagnostic> {
    let mut test = TestFile::of_system(&args.system)?;
    test.scenario.name = "try".to_owned();
    test.set("nemesis", Some(NemesisSpec::Named("none".to_owned())), |s| &mut s.nemesis);
    test.set("cluster.on", args.on, |s| &mut s.cluster.on);
    test.set("cluster.nodes", args.nodes, |s| &mut s.cluster.nodes);
    args.settings.apply(&mut test)?;
    let mut single = test.clone();
    if !test.sets("cluster.nodes") {
        single.scenario.cluster.nodes = 1;
    }
    single.finish().or_else(|_| test.finish())
}

/// Names a workload whose operations the system supports: that of its file, if possible.
fn next_step(scenario: &Scenario, speaks: &[&str], system: &str) -> String {
    let others = scenario.registry().workloads.iter().map(|workload| {
        let spec = WorkloadSpec { name: workload.name.clone(), ..WorkloadSpec::default() };
        (&workload.name, workload.part.operations(&spec))
    });
    let mut all = [(&scenario.workload.name, scenario.operations())].into_iter().chain(others);
    match all.find(|(_, operations)| operations.iter().all(|op| speaks.contains(op))) {
        Some((workload, _)) => format!("Next: {} run {workload} --system {system}", super::program()),
        None => "No workload has only these operations; leave one out, as in `workload: {mix: {cas: 0}}`."
            .to_owned(),
    }
}

/// What happened, and whether all of it was understood.
fn render(asked: &[Asked]) -> (String, bool) {
    let mut out = String::new();
    let mut to_mend = Vec::new();
    let mut written: Vec<&Op> = Vec::new();
    for Asked { op, trace, outcome } in asked {
        out += &format!("{op}\n");
        trace.iter().for_each(|line| out += &format!("  {line}\n"));
        let (how, mend) = match outcome {
            Outcome::Ok(Ret::Done, _) => ("ok".to_owned(), None),
            Outcome::Ok(ret, _) => {
                let wrong = match (op, ret, written.iter().find(|write| write.key() == op.key())) {
                    (Op::Read { .. }, Ret::Value(read), Some(Op::Add { value, .. })) => {
                        // The key may be a set or a counter.
                        let seen = matches!(read, Value::List(all) if all.contains(value))
                            || matches!(read, Value::Int(1..));
                        (!seen).then(|| {
                            format!("{op}: {value} was added and {read} was read: is `value` right?")
                        })
                    }
                    (Op::Read { .. }, Ret::Value(read), Some(Op::Write { value: written, .. }))
                        if written != read =>
                    {
                        Some(format!("{op}: {written} was written and {read} was read: is `value` right?"))
                    }
                    _ => None,
                };
                (format!("ok: {ret}"), wrong)
            }
            Outcome::Fail(why) => (format!("fail, it did not happen: {why}"), None),
            Outcome::Info(why) => (
                format!("unknown, it may have happened: {why}"),
                Some(format!(
                    "{op}: classify this response with `ok` if it succeeded, or with `fail` if it had no effect"
                )),
            ),
        };
        if let (Op::Write { .. } | Op::Add { .. }, Outcome::Ok(..)) = (op, outcome) {
            written.push(op);
        }
        out += &format!("  {how}\n\n");
        to_mend.extend(mend);
    }
    if to_mend.is_empty() && !asked.iter().any(|asked| matches!(asked.outcome, Outcome::Ok(..))) {
        to_mend.push("no operation succeeded".to_owned());
    }
    if to_mend.is_empty() {
        out += "Each operation was understood.\n";
    } else {
        out += "To fix:\n";
        to_mend.iter().for_each(|mend| out += &format!("  {mend}\n"));
    }
    (out, to_mend.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_not_understood_is_named() {
        let (write, read) = (
            Op::Write { key: 1.into(), value: 1.into() },
            Op::Read { key: 1.into(), mode: Default::default() },
        );
        let asked = |op: &Op, answer: &str, outcome| Asked {
            op: op.clone(),
            trace: vec!["request  GET http://127.0.0.1:7001/kv/1".to_owned(), format!("response {answer}")],
            outcome,
        };
        let (text, understood) = render(&[
            asked(&write, "200 {}", Outcome::ok(Ret::Done)),
            asked(&read, "200 {\"value\":1}", Outcome::ok(Ret::Value(Value::Nil))),
            asked(&read, "503 busy", Outcome::Info("503 busy".to_owned())),
        ]);
        assert!(!understood);
        insta::assert_snapshot!(text);
        assert!(render(&[asked(&write, "200 {}", Outcome::ok(Ret::Done))]).1);
    }
}
