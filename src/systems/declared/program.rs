//! The clients of a system `program`: a process of the author's for each, in any language.
//!
//! ```text
//! → {"hello":1,"node":"127.0.0.1:7001","process":0,…}      ← {"hello":1}
//! → {"f":"write","key":1,"value":5}                        ← {"type":"ok"}
//! → {"f":"read","key":1}                                   ← {"type":"ok","value":5}
//! ```
//! One line each way, one operation at a time. No answer in time, a line that is no answer, and the
//! end of the process leave the outcome unknown, so that an exception in a client does no harm.

use super::{DeclaredAdapter, RunState, Trace, pipes::Pipes, words};
use crate::{
    adapter::{Session, client_number, exchange},
    systems::support::access::Access,
};
use async_trait::async_trait;
use checkers::Op;
use hosts::secrets::{mask, mask_by_name, mask_output};
use serde_json::{Value as Json, json};
use std::{
    process::{Command, Stdio},
    sync::Arc,
};
use workloads::{Client, Outcome};

pub(super) struct ProgramClient {
    pipes: Pipes,
    access: Arc<Access>,
    trace: Option<Trace>,
    state: Arc<RunState>,
}

/// A client program that has not been started.
pub(super) struct Launch {
    command: Command,
    hello: Json,
    access: Arc<Access>,
    trace: Option<Trace>,
    state: Arc<RunState>,
}

/// Starts one and greets it.
pub(super) async fn connect(adapter: &DeclaredAdapter, session: &Session) -> Result<Box<dyn Client>, String> {
    Ok(Box::new(Launch::new(adapter, session)?.start().await?))
}

impl Launch {
    pub(super) fn new(adapter: &DeclaredAdapter, session: &Session) -> Result<Launch, String> {
        let node = &session.home;
        let scope =
            adapter.spec.scope(node, &adapter.run, json!({"client": client_number::current().unwrap_or(0)}));
        let others: Vec<String> = session.others.iter().map(|node| adapter.address(node)).collect();
        let hello = json!({
            "hello": 1,
            "node": adapter.address(node),
            "name": &*node.name,
            "others": others,
            "process": session.process,
            "run": adapter.run,
            "workload": session.workload,
            "timeout_ms": session.op_timeout.as_millis() as u64,
            "settings": *adapter.spec.settings,
        });
        Ok(Launch {
            command: adapter.spec.local_command(&adapter.spec.client, &scope)?,
            hello,
            access: adapter.access()?.clone(),
            trace: adapter.trace.clone(),
            state: adapter.state.clone(),
        })
    }

    pub(super) async fn start(self) -> Result<ProgramClient, String> {
        let Launch { mut command, hello, access, trace, state } = self;
        let program = command.get_program().to_string_lossy().into_owned();
        let arguments = command.get_args().map(|word| word.to_string_lossy().into_owned());
        let line = [program.clone()].into_iter().chain(arguments).collect::<Vec<_>>().join(" ");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let failed = |e: std::io::Error| format!("cannot run the client `{program}`: {e}");
        if let Some(log) = state.client_log.get() {
            command.stderr(hosts::secrets::watchdog::open_log(log).map_err(failed)?);
        }
        let process = hosts::spawner::spawn(command).await.map_err(failed)?;
        let pipes = Pipes::new(process, line, state.surplus.clone()).map_err(failed)?;
        let mut client = ProgramClient { pipes, access, trace, state };
        let said = client.exchange(&hello).await?;
        if said["hello"] != 1 {
            return Err(format!("the client `{program}` responded {said} to hello, not {{\"hello\":1}}"));
        }
        Ok(client)
    }
}

impl ProgramClient {
    pub(super) async fn exchange(&mut self, line: &Json) -> Result<Json, String> {
        let note = |line: String| {
            self.trace.iter().for_each(|t| t.lock().push(mask_by_name(&line).into_owned()));
        };
        note(format!("request  {line}"));
        let (answer, json) = self.pipes.exchange(line).await?;
        note(format!("response {answer}"));
        exchange::response(|| self.access.redact(answer.clone()));
        json.map_err(|why| {
            // Any other line may be a library's message about a fault.
            exchange::describe(!answer.trim_start().starts_with('{'), false);
            exchange::uninterpretable(why)
        })
    }
}

#[async_trait]
impl Client for ProgramClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        self.state.mapping.begin(op);
        let said = self.exchange(&words::asked(op)).await;
        masked(said.map_or_else(Outcome::Info, |said| outcome(op, said, &self.state)))
    }
}

/// The outcome without secrets in its reason.
pub(super) fn masked(outcome: Outcome) -> Outcome {
    match outcome {
        Outcome::Fail(why) => Outcome::Fail(mask_output(&why).into_owned()),
        Outcome::Info(why) => Outcome::Info(mask_output(&why).into_owned()),
        answered => answered,
    }
}

/// `value`, if a read's result seems to be in another field: `value` is that of the request, and the response has
/// fields that no response needs.
fn lacks(op: &Op, said: &Json) -> Option<&'static str> {
    const USUAL: [&str; 5] = ["request", "type", "value", "node", "error"];
    let is_read = matches!(op, Op::Read { .. } | Op::Dequeue { .. } | Op::Txn { .. });
    let has_more = said.as_object()?.keys().any(|name| !USUAL.contains(&name.as_str()));
    (is_read && has_more && said["value"] == words::asked(op)["value"]).then_some("value")
}

/// What a program's response says about an operation.
pub(super) fn outcome(op: &Op, mut said: Json, state: &RunState) -> Outcome {
    for field in ["value", "found"] {
        said.get_mut(field)
            .into_iter()
            .for_each(|value| super::env::conceal(value, state.declaration.as_deref()));
    }
    if let Some(node) = said["node"].as_str() {
        exchange::served_by(&mask(node));
    }
    let why = || said["error"].as_str().unwrap_or("the client gave no reason").to_owned();
    match said["type"].as_str() {
        Some("ok") => words::answered(op, &said)
            .inspect(|ret| {
                state.mapping.observe(op, ret, || (mask(&said.to_string()).into_owned(), lacks(op, &said)))
            })
            .inspect_err(|why| state.mapping.unreadable(&exchange::uninterpretable(mask(why).into_owned())))
            .map_or_else(Outcome::Info, Outcome::ok),
        Some("fail") => {
            state.mapping.failed();
            Outcome::Fail(why())
        }
        Some("info") => Outcome::Info(why()),
        _ => Outcome::Info(format!("the client printed {said}, whose `type` is not ok, fail or info")),
    }
}
