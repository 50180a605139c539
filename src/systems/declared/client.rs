//! The client of a system that declares requests: runs the steps of an operation in order.
//!
//! An operation is `fail` only if none of its steps can have taken effect.

use super::{
    DeclaredAdapter, OPERATIONS, Request, arguments,
    credentials::Source,
    env,
    logins::Login,
    question::{Purpose, Question, Unclear},
    request::Steps,
    response::Response,
    settled,
    variables::{Kept, TOKEN},
    words,
};
use crate::{
    adapter::{Session, client_number, exchange},
    time,
};
use async_trait::async_trait;
use checkers::{Op, Ret};
use minijinja::{
    Value,
    value::{Serde, merge_maps},
};
use std::{sync::Arc, time::Duration};
use workloads::{Client, Outcome};

/// How many logins one operation may be sent under: the client's, one that another of its connections
/// has made since, and a new one.
const LOGINS: u32 = 3;

pub(super) struct RequestClient {
    question: Question,
    /// Its number, if it is a client of the load.
    number: Option<usize>,
    login: Option<Arc<Login>>,
    /// How long an operation may wait for a login. It needs the rest of its time for itself, since a timeout
    /// leaves its outcome unknown.
    patience: Duration,
}

/// A request connects by itself; a client of a node that does not listen shall fail here instead.
pub(super) async fn connect(adapter: &DeclaredAdapter, session: &Session) -> Result<Box<dyn Client>, String> {
    let question = Question::new(adapter, &session.home)?;
    let calls = adapter.spec.requests.values().any(|steps| steps.all[0].call.is_some());
    let address = if calls { &question.grpc_address } else { &question.http_address };
    let dialled = tokio::net::TcpStream::connect(address).await;
    dialled.map_err(|e| format!("cannot connect to {}: {e}", session.home.name))?;
    // A retry may begin after half of the time.
    let patience = session.op_timeout / if session.retries > 0 { 4 } else { 2 };
    let mut client = RequestClient::new(question, client_number::current(), patience);
    client.log_in().await?;
    Ok(Box::new(client))
}

/// How far an operation has come.
#[derive(Default)]
struct Progress<'a> {
    /// Whether a step that may change something has been answered.
    changed: bool,
    /// The last step that has a result.
    result: Option<(&'a Request, Response)>,
}

impl RequestClient {
    pub(super) fn new(question: Question, number: Option<usize>, patience: Duration) -> Self {
        RequestClient { question, number, login: None, patience }
    }

    async fn log_in(&mut self) -> Result<Arc<Login>, String> {
        if let Some(login) = &self.login {
            return Ok(login.clone());
        }
        let login = self.question.state.logins.obtain(&self.question).await?;
        self.question.jar = login.jar.clone();
        Ok(self.login.insert(login).clone())
    }

    /// Notes how the server took a login. Returns whether to try again under another one.
    fn note(&mut self, login: &Arc<Login>, name: &str, unclear: Option<&Unclear>) -> bool {
        let logins = &self.question.state.logins;
        match unclear {
            None if self.question.spec.session.is_some() => {
                logins.accepted(self.question.client, login, name)
            }
            Some(Unclear::LoggedOut { why, certain }) => {
                logins.refused(&self.question, login, name, why);
                self.login = None;
                return *certain;
            }
            _ => {}
        }
        false
    }

    /// Whether a request of `settled` holds.
    pub(super) async fn probe(&mut self, request: &Request) -> Result<(), String> {
        let mut may_repeat = true;
        loop {
            let login = self.log_in().await?;
            let scope = merge_maps([self.question.nodes.clone(), Value::from(login.kept.clone())]);
            match self.question.send(request, &scope, Purpose::Settled).await {
                Ok(response) if response.is_success() || !settled::needs_success(request.ok.as_ref()) => {
                    self.note(&login, "settled", None);
                    return Ok(());
                }
                Ok(response) => return Err(response.summary()),
                Err(why) if self.note(&login, "settled", Some(&why)) && may_repeat => may_repeat = false,
                Err(why) => return Err(why.to_string()),
            }
        }
    }

    /// Runs an operation, and again if it was refused for want of a login before it changed anything.
    async fn run_logged_in<'a>(
        &mut self,
        op: &Op,
        steps: &'a Steps,
        progress: &mut Progress<'a>,
    ) -> Result<(), Unclear> {
        let deadline = time::now() + self.patience.as_nanos() as u64;
        let (mut left, late) = (LOGINS, || "it was not sent, since the client is logging in".to_owned());
        loop {
            let (login, is_new) = match self.login.clone() {
                Some(login) => (login, false),
                None => {
                    let patience = Duration::from_nanos(deadline.saturating_sub(time::now()));
                    let login = time::timeout(patience, self.log_in()).await;
                    let login = login.unwrap_or_else(|| Err(late())).map_err(Unclear::Fail)?;
                    let is_new = login.node == self.question.node.name;
                    (login, is_new)
                }
            };
            let ran = self.run(op, steps, login.kept.clone(), progress).await;
            left -= 1;
            let repeats = self.note(&login, op.f(), ran.as_ref().err());
            if !repeats || progress.changed || is_new || left == 0 || time::now() >= deadline {
                return ran;
            }
            progress.result = None;
        }
    }

    async fn run<'a>(
        &self,
        op: &Op,
        steps: &'a Steps,
        mut kept: Kept,
        progress: &mut Progress<'a>,
    ) -> Result<(), Unclear> {
        let state = &self.question.state;
        let own =
            matches!(op, Op::Custom { .. }) && (state.declaration.is_some() || !OPERATIONS.contains(&op.f()));
        let purpose = match op {
            _ if steps.listed || own => Purpose::Step,
            Op::Acquire { .. } => Purpose::Acquire,
            _ if ["use", "release"].contains(&op.f()) => Purpose::Holder,
            _ => Purpose::Single,
        };
        let is_of_lock = !own && ["acquire", "use", "release"].contains(&op.f());
        let lock = |name: &str| op.key().filter(|_| is_of_lock && !state.variables.is_of_setup(name));
        for name in state.variables.inherited_by(op.f()) {
            let value = state.logins.lasting(self.number, lock(name), |all| all.get(name).cloned());
            kept.extend(value.map(|value| (name.clone(), value)));
        }
        if let Op::Custom { value, .. } = op
            && op.f() == "use"
            && !own
            && !state.variables.is_kept(TOKEN)
        {
            kept.insert(TOKEN.to_owned(), Value::from(Serde(value)));
        }
        let arguments = merge_maps([arguments::of(op), self.question.nodes.clone()]);
        let with = |kept: &Kept| match kept.is_empty() {
            true => arguments.clone(),
            false => merge_maps([arguments.clone(), Value::from(kept.clone())]),
        };
        let mut scope = with(&kept);
        for (index, step) in steps.all.iter().enumerate() {
            if let Some(condition) = &step.condition
                && !condition.0.value(&scope).map_err(Unclear::Fail)?.is_true()
            {
                continue;
            }
            if let Some(name) = state.variables.lacking(step, &steps.all[..index], &kept) {
                return Err(Unclear::Fail(
                    match steps.all[..index].iter().any(|it| it.keep.contains_key(name)) {
                        true => format!(
                            "request {} needs `{name}`, but `keep` found no value for it; guard the request with `if: {name}`",
                            index + 1
                        ),
                        false => format!("it was not sent, since this client has kept no `{name}`"),
                    },
                ));
            }
            // The last step is what the operation is for, whatever its method.
            let safe = index + 1 < steps.all.len() && self.question.is_safe(step);
            let doubt = |why| if safe { Unclear::Fail(why) } else { Unclear::Info(why) };
            let mut response =
                self.question.send(step, &scope, purpose).await.map_err(|unclear| match unclear {
                    Unclear::Info(why) => doubt(why),
                    Unclear::LoggedOut { why, certain } => {
                        Unclear::LoggedOut { why, certain: certain || safe }
                    }
                    failed => failed,
                })?;
            progress.changed |= !safe && step.repeat.is_none();
            let unreadable = |why| doubt(exchange::uninterpretable(self.question.access.redact(why)));
            if !step.keep.is_empty() && !is_refusal(purpose, step, &response) {
                state
                    .variables
                    .keep(step, &mut response, &mut kept, Source::Operation)
                    .map_err(unreadable)?;
                for name in step.keep.keys().filter(|name| state.variables.lasts(name)) {
                    state
                        .logins
                        .lasting(self.number, lock(name), |all| all.insert(name.clone(), kept[name].clone()));
                }
                scope = with(&kept);
            }
            let done =
                step.done.as_ref().map_or(Ok(false), |done| response.holds(done)).map_err(unreadable)?;
            if step.result().is_some() || purpose == Purpose::Acquire {
                progress.result = Some((step, response));
            }
            if done {
                break;
            }
        }
        Ok(())
    }

    /// Keeps the fencing token that an `acquire` has returned.
    fn keep_token(&self, op: &Op, ret: &Ret) {
        let state = &self.question.state;
        if let (Op::Acquire { .. }, Ret::Value(token)) = (op, ret)
            && *token != false.into()
            && !state.variables.is_kept(TOKEN)
        {
            state.logins.lasting(self.number, op.key(), |all| {
                all.insert(TOKEN.to_owned(), Value::from(Serde(token)))
            });
        }
    }

    fn result(&self, op: &Op, step: Option<(&Request, Response)>) -> Result<Ret, String> {
        if let (Op::Acquire { .. }, Some((step, response))) = (op, &step)
            && is_refusal(Purpose::Acquire, step, response)
        {
            return Ok(Ret::Value(false.into()));
        }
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
        if let (Some((step, response)), Ret::Value(checkers::Value::List(_)) | Ret::Custom(_)) = (&step, &ret)
            && op.f() != "poll"
        {
            self.question.state.repeats.observe(op, step, response);
            if self.question.is_traced() {
                self.question.state.repeats.look_for_pages(op, step, response);
            }
        }
        self.keep_token(op, &ret);
        Ok(ret)
    }
}

/// Whether a response to `acquire` says that another client holds the lock.
fn is_refusal(purpose: Purpose, step: &Request, response: &Response) -> bool {
    let is_false = |value| response.value(value).is_ok_and(|value| value == Value::from(false));
    purpose == Purpose::Acquire && (response.is_locked() || step.value.iter().any(is_false))
}

#[async_trait]
impl Client for RequestClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let (spec, state) = (self.question.spec.clone(), self.question.state.clone());
        let Some(steps) = spec.requests.get(op.f()) else {
            return Outcome::Fail(format!("no request is declared for `{}`", op.f()));
        };
        let (mut progress, mapping) = (Progress::default(), &state.mapping);
        mapping.begin(op);
        let ran = self.run_logged_in(op, steps, &mut progress).await;
        let redact = |text| self.question.access.redact(text);
        match ran {
            Ok(()) => {
                let result =
                    self.result(op, progress.result).map_err(redact).map_err(exchange::uninterpretable);
                result.inspect_err(|why| mapping.unreadable(why)).map_or_else(Outcome::Info, Outcome::ok)
            }
            Err(Unclear::Info(why) | Unclear::LoggedOut { why, certain: false }) => {
                Outcome::Info(redact(why))
            }
            Err(why) if progress.changed => {
                Outcome::Info(redact(format!("{why}, after a request that may have taken effect")))
            }
            Err(why) => {
                mapping.failed();
                Outcome::Fail(redact(why.to_string()))
            }
        }
    }
}

#[cfg(test)]
mod login_tests;
#[cfg(test)]
mod tests;
