//! The client of a system that declares requests: runs the steps of an operation in order.
//!
//! An operation is `fail` only if none of its steps can have taken effect.

use super::{
    DeclaredAdapter, OPERATIONS, Request, arguments, env,
    question::{Purpose, Question, Unclear},
    request::Steps,
    response::Response,
    words,
};
use crate::adapter::Session;
use async_trait::async_trait;
use checkers::{Op, Ret};
use minijinja::{Value, value::merge_maps};
use std::collections::BTreeMap;
use workloads::{Client, Outcome};

struct RequestClient {
    question: Question,
}

/// A request connects by itself; a client of a node that does not listen shall fail here instead.
pub(super) async fn connect(adapter: &DeclaredAdapter, session: &Session) -> Result<Box<dyn Client>, String> {
    let question = Question::new(adapter, &session.home)?;
    let calls = adapter.spec.requests.values().any(|steps| steps.all[0].call.is_some());
    let address = if calls { &question.grpc_address } else { &question.http_address };
    let dialled = tokio::net::TcpStream::connect(address).await;
    dialled.map_err(|e| format!("cannot connect to {}: {e}", session.home.name))?;
    Ok(Box::new(RequestClient { question }))
}

/// How far an operation has come.
#[derive(Default)]
struct Progress<'a> {
    /// Whether a step that may change something has been answered.
    changed: bool,
    kept: BTreeMap<String, Value>,
    /// The last step that has a result.
    result: Option<(&'a Request, Response)>,
}

impl RequestClient {
    async fn run<'a>(&self, op: &Op, steps: &'a Steps, progress: &mut Progress<'a>) -> Result<(), Unclear> {
        let own = matches!(op, Op::Custom { .. })
            && (self.question.state.declaration.is_some() || !OPERATIONS.contains(&op.f()));
        let purpose = if steps.listed || own { Purpose::Step } else { Purpose::Single };
        let arguments = arguments::of(op);
        let mut scope = merge_maps([arguments.clone(), self.question.nodes.clone()]);
        for (index, step) in steps.all.iter().enumerate() {
            if let Some(condition) = &step.condition
                && !condition.0.value(&scope).map_err(Unclear::Fail)?.is_true()
            {
                continue;
            }
            if let Some(name) = self.lacking(step, &steps.all[..index], &progress.kept) {
                return Err(Unclear::Fail(format!(
                    "step {} needs `{name}`, but `keep` found no value for it; guard the step with `if: {name}`",
                    index + 1
                )));
            }
            // The last step is what the operation is for, whatever its method.
            let safe = index + 1 < steps.all.len() && self.is_safe(step);
            let doubt = |why| if safe { Unclear::Fail(why) } else { Unclear::Info(why) };
            let mut response =
                self.question.send(step, &scope, purpose).await.map_err(|unclear| match unclear {
                    Unclear::Info(why) => doubt(why),
                    failed => failed,
                })?;
            progress.changed |= !safe;
            if !step.keep.is_empty() {
                for (name, expression) in &step.keep {
                    progress.kept.insert(name.clone(), response.value(expression).map_err(doubt)?);
                }
                let kept = Value::from(progress.kept.clone());
                response.add(kept.clone());
                scope = merge_maps([kept, arguments.clone(), self.question.nodes.clone()]);
            }
            let done = step.done.as_ref().map_or(Ok(false), |done| response.holds(done)).map_err(doubt)?;
            if step.result().is_some() {
                progress.result = Some((step, response));
            }
            if done {
                break;
            }
        }
        Ok(())
    }

    fn is_safe(&self, step: &Request) -> bool {
        step.safe.unwrap_or_else(|| match &step.call {
            Some(call) => self.question.spec.method(call).is_ok_and(|method| super::grpc::is_safe(&method)),
            None => {
                step.line().is_some_and(|(method, _)| ["GET", "HEAD", "OPTIONS", "TRACE"].contains(&method))
            }
        })
    }

    /// A kept variable without a value that the path or a header would use. Sent empty, or not at all,
    /// `If-Match` would no longer protect the write.
    fn lacking<'a>(
        &self,
        step: &Request,
        earlier: &'a [Request],
        kept: &BTreeMap<String, Value>,
    ) -> Option<&'a String> {
        let names = earlier.iter().flat_map(|step| step.keep.keys());
        names.filter(|name| kept.get(*name).is_none_or(|value| value.is_undefined() || value.is_none())).find(
            |name| {
                let path = step.line().map(|(_, path)| &path.written);
                let mut texts = self.question.spec.headers(step).map(|(_, value)| value).chain(path);
                texts.any(|text| text.wants(name) && !text.has_fallback())
            },
        )
    }

    fn result(&self, op: &Op, step: Option<(&Request, Response)>) -> Result<Ret, String> {
        let mut told =
            step.as_ref().map_or(Ok(serde_json::json!({})), |(step, response)| response.told(step))?;
        told.as_object_mut()
            .into_iter()
            .flatten()
            .for_each(|(_, value)| env::conceal(value, self.question.state.declaration.as_deref()));
        let ret = words::answered(op, &told)?;
        self.question.state.mapping.observe(op, &ret, || match &step {
            Some((step, response)) => (self.question.access.redact(response.summary()), response.lacks(step)),
            None => (String::new(), None),
        });
        Ok(ret)
    }
}

#[async_trait]
impl Client for RequestClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Some(steps) = self.question.spec.requests.get(op.f()) else {
            return Outcome::Fail(format!("no request is declared for `{}`", op.f()));
        };
        let redact = |text| self.question.access.redact(text);
        let mut progress = Progress::default();
        let mapping = &self.question.state.mapping;
        mapping.begin(op);
        match self.run(op, steps, &mut progress).await {
            Ok(()) => {
                let result = self.result(op, progress.result).map_err(redact);
                result.inspect_err(|why| mapping.unreadable(why)).map_or_else(Outcome::Info, Outcome::ok)
            }
            Err(Unclear::Fail(why)) if progress.changed => {
                Outcome::Info(redact(format!("{why}, after a step that may have taken effect")))
            }
            Err(Unclear::Fail(why)) => Outcome::Fail(redact(why)),
            Err(Unclear::Info(why)) => Outcome::Info(redact(why)),
        }
    }
}

#[cfg(test)]
mod tests;
